//! Support for native functions, which are written in Rust and called by scripts. A native function
//! works directly on Lua values. It must never run Lua code, so it ignores metamethods, and its
//! errors are raised by Lua code after it has returned.
//!
//! From level 14 on, Lua calls native functions directly. At lower levels, calls go through mlua
//! and `wrap` in `sandbox/guards.lua`, whose work is metered. `wrap` passes the argument count
//! followed by the arguments, or by one table if there are many. It receives `true` and the
//! results, or the result count and a table of results, or `false` and an error.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;

use lua::{Frame, State, Table, Value};
use mlua::{Lua, MultiValue};

use super::budget::{Budget, Exhausted, FLOAT_PRINT_PRICE, VALUE_PRICE};
use super::{Definitions, json, replies};
use crate::string_collisions::{Collisions, LONG_STRING_BYTES};

/// Maximum number of arguments or results that `wrap` passes without a table.
pub const MAX_UNPACKED_VALUES: usize = 40;

/// The maximum number of results, which is the most that Lua lets `wrap` unpack.
const MAX_RESULTS: usize = 7997;

/// The maximum recursion depth in Rust, for nested tables and for pattern matching.
pub const MAX_DEPTH: usize = 200;

/// The base price of calling a native function, in steps.
pub const CALL_PRICE: usize = 30;

pub type Native = fn(&mut Call) -> NativeResult;

/// The names and implementations of a library's functions.
pub type Library = &'static [(&'static str, Native)];

pub type NativeResult<T = ()> = Result<T, NativeError>;

/// The error that a function raises.
#[derive(Debug)]
pub enum NativeError {
    Message(String),
    /// An invalid argument: its zero-based index, and the reason.
    Argument(usize, String),
    /// An error reply, which is raised as a table.
    Reply(Vec<u8>),
}

impl NativeError {
    pub fn reply(text: &str) -> NativeError {
        NativeError::Reply(format!("ERR {text}").into_bytes())
    }
}

impl From<String> for NativeError {
    fn from(text: String) -> NativeError {
        NativeError::Message(text)
    }
}

impl From<&str> for NativeError {
    fn from(text: &str) -> NativeError {
        text.to_owned().into()
    }
}

impl From<Exhausted> for NativeError {
    fn from(_: Exhausted) -> NativeError {
        "out of steps".into()
    }
}

/// With valid keys and no allocator limit, the only possible mlua error is a stack overflow. mlua's
/// own message is discarded because it may contain addresses, which differ between nodes.
impl From<mlua::Error> for NativeError {
    fn from(_: mlua::Error) -> NativeError {
        "stack overflow".into()
    }
}

/// All state outside Lua that a script can change. It is reset for each run.
#[derive(Debug, Default)]
pub struct RunSettings {
    pub is_resp3: bool,
    /// The state of `math.random`.
    pub random: u64,
    pub json: json::Options,
    pub definitions: Definitions,
    /// Size of the definitions, in bytes.
    pub definition_bytes: usize,
    pub collisions: RefCell<Collisions>,
}

impl RunSettings {
    /// Creates a Lua string. At level 9, also charges for the hash collisions of a long string.
    #[inline]
    pub fn intern<'a>(
        &self,
        state: State<'a>,
        budget: &Budget,
        bytes: &[u8],
    ) -> NativeResult<Value<'a>> {
        let string = state.string(bytes);
        if let (LONG_STRING_BYTES.., None, Value::String(text)) =
            (bytes.len(), budget.bytes(), string)
        {
            budget.spend(self.collisions.borrow_mut().price(text.bytes()))?;
        }
        Ok(string)
    }
}

/// The state shared by all native functions of one Lua state.
#[derive(Debug, Default)]
pub struct Context {
    pub budget: Budget,
    settings: RefCell<RunSettings>,
}

impl Context {
    pub fn settings(&self) -> RefMut<'_, RunSettings> {
        self.settings.borrow_mut()
    }

    /// Returns a table of the library's functions, for `wrap`.
    pub fn export(self: &Rc<Context>, lua: &Lua, library: Library) -> mlua::Result<mlua::Table> {
        let table = lua.create_table()?;
        for &(name, native) in library {
            let context = Rc::clone(self);
            let function = lua.create_function(move |lua, (count, values)| {
                Ok(context.call_wrapped(lua, name, count, &values, native))
            })?;
            table.raw_set(name, function)?;
        }
        Ok(table)
    }

    /// Handles a call made through `wrap`, using the convention in the module documentation.
    pub fn call_wrapped(
        &self,
        lua: &Lua,
        name: &str,
        count: usize,
        arguments: &MultiValue,
        native: impl FnOnce(&mut Call) -> NativeResult,
    ) -> MultiValue {
        let (status, mut results) = Frame::with_mlua_arguments(lua, arguments, |frame| {
            let settings = &mut *self.settings();
            let mut call = Call::new(lua, &self.budget, settings, frame, MAX_UNPACKED_VALUES);
            if let (true, Value::Table(all)) = (count > MAX_UNPACKED_VALUES, call.frame.argument(0))
            {
                (call.count, call.packed_arguments) = (count, Some(all));
            }
            let succeeded = call.run(name, native);
            match call.overflow_results {
                Some((count, table)) if succeeded => {
                    call.frame.push(Value::Table(table));
                    mlua::Value::Number(count as f64)
                }
                _ => mlua::Value::Boolean(succeeded),
            }
        });
        results.push_front(status);
        results
    }

    /// Handles a direct call, and returns whether it succeeded. On failure, the frame's only result
    /// is the error.
    #[inline]
    pub fn call(
        &self,
        lua: &Lua,
        name: &str,
        frame: Frame,
        native: impl FnOnce(&mut Call) -> NativeResult,
    ) -> bool {
        let settings = &mut *self.settings();
        Call::new(lua, &self.budget, settings, frame, MAX_RESULTS).run(name, |call| {
            native(call)?;
            call.overflow_results.map_or(Ok(()), |_| Err("too many results to unpack".into()))
        })
    }
}

/// One call of a function. Its values live for `'a`.
pub struct Call<'c, 'a> {
    pub lua: &'c Lua,
    pub state: State<'a>,
    pub budget: &'c Budget,
    pub settings: &'c mut RunSettings,
    /// Number of arguments.
    pub count: usize,
    frame: Frame<'a>,
    /// The arguments, if `wrap` has put them in a table.
    packed_arguments: Option<Table<'a>>,
    /// Maximum number of results in the frame.
    max_frame_results: usize,
    /// The result count and a table of all results, once there are too many for the frame.
    overflow_results: Option<(usize, Table<'a>)>,
}

impl<'c, 'a> Call<'c, 'a> {
    #[inline]
    fn new(
        lua: &'c Lua,
        budget: &'c Budget,
        settings: &'c mut RunSettings,
        frame: Frame<'a>,
        max_frame_results: usize,
    ) -> Call<'c, 'a> {
        let (state, count) = (frame.state, frame.argument_count());
        Call {
            lua,
            state,
            budget,
            settings,
            count,
            frame,
            packed_arguments: None,
            max_frame_results,
            overflow_results: None,
        }
    }

    #[inline]
    fn run(&mut self, name: &str, native: impl FnOnce(&mut Call) -> NativeResult) -> bool {
        let paid = self.budget.spend(CALL_PRICE + self.count).map_err(NativeError::from);
        paid.and_then(|()| native(self)).map_err(|failure| self.fail(name, failure)).is_ok()
    }

    /// Replaces the results by an error.
    #[cold]
    fn fail(&mut self, name: &str, failure: NativeError) {
        let state = self.state;
        let problem = match failure {
            NativeError::Message(text) => state.string(text.as_bytes()),
            NativeError::Argument(at, text) => {
                state.string(format!("bad argument #{} to '{name}' ({text})", at + 1).as_bytes())
            }
            NativeError::Reply(text) => replies::tagged_table(state, "err", state.string(&text)),
        };
        drop(self.frame.drain_results());
        self.frame.push(problem);
    }

    /// Returns an argument, counted from 0; nil if there is none.
    #[inline]
    pub fn value(&self, at: usize) -> Value<'a> {
        match self.packed_arguments {
            None => self.frame.argument(at),
            Some(all) => all.element(at as i64 + 1),
        }
    }

    /// Returns the error for an argument whose type is not `kind`.
    #[cold]
    pub fn type_error(&self, at: usize, kind: &str) -> NativeError {
        let given = if at < self.count { self.value(at).type_name() } else { "no value" };
        NativeError::Argument(at, format!("{kind} expected, got {given}"))
    }

    /// Converts a string or a number to a string, as Lua does. Returns `None` for other types.
    #[inline]
    pub fn text_of(&self, value: Value<'a>) -> Result<Option<&'a [u8]>, Exhausted> {
        if let Value::String(text) = value {
            return Ok(Some(text.bytes()));
        }
        self.budget.spend(FLOAT_PRINT_PRICE)?;
        Ok(self.state.to_text(value).map(lua::Text::bytes))
    }

    #[inline]
    pub fn bytes(&self, at: usize) -> NativeResult<&'a [u8]> {
        self.text_of(self.value(at))?.ok_or_else(|| self.type_error(at, "string"))
    }

    #[inline(always)]
    pub fn number(&self, at: usize) -> NativeResult<f64> {
        let Value::Number(number) = self.value(at) else { return self.converted_number(at) };
        self.budget.spend(2)?;
        Ok(number)
    }

    fn converted_number(&self, at: usize) -> NativeResult<f64> {
        let value = self.value(at);
        let price =
            if let Value::String(text) = value { VALUE_PRICE + text.bytes().len() } else { 2 };
        self.budget.spend(price)?;
        value.to_number().ok_or_else(|| self.type_error(at, "number"))
    }

    /// Returns an argument clamped to 32 bits, so that sums of such arguments cannot overflow.
    #[inline]
    pub fn integer(&self, at: usize) -> NativeResult<i64> {
        Ok((self.number(at)? as i32).into())
    }

    #[inline]
    pub fn integer_or(&self, at: usize, default: i64) -> NativeResult<i64> {
        if self.value(at).is_nil() { Ok(default) } else { self.integer(at) }
    }

    #[inline]
    pub fn new_string(&self, bytes: &[u8]) -> NativeResult<Value<'a>> {
        self.budget.spend_bytes(bytes.len())?;
        self.budget.reserve(bytes.len())?;
        self.settings.intern(self.state, self.budget, bytes)
    }

    pub fn new_table(&self) -> NativeResult<Table<'a>> {
        self.budget.spend(2 * VALUE_PRICE)?;
        Ok(self.state.table(0, 0))
    }

    /// Sets a table field whose key comes from untrusted input, and rejects invalid keys.
    #[inline]
    pub fn set(&self, table: Table<'a>, key: Value<'a>, value: Value<'a>) -> NativeResult {
        self.budget.spend(2 * VALUE_PRICE)?;
        match key {
            Value::Nil => return Err("table index is nil".into()),
            Value::Number(number) if number.is_nan() => return Err("table index is NaN".into()),
            Value::Table(_) => return Err("a table cannot be the key of a table".into()),
            key => self.state.set(table, key, value),
        }
        Ok(())
    }

    /// Adds a result.
    #[inline(always)]
    pub fn push(&mut self, value: Value<'a>) -> NativeResult {
        self.budget.spend(VALUE_PRICE)?;
        self.add_result(value);
        Ok(())
    }

    #[inline(always)]
    fn add_result(&mut self, value: Value<'a>) {
        if self.overflow_results.is_none() && self.frame.result_count() < self.max_frame_results {
            self.frame.push(value);
        } else {
            self.add_overflow_result(value);
        }
    }

    fn add_overflow_result(&mut self, value: Value<'a>) {
        let state = self.state;
        let (count, table) = self.overflow_results.get_or_insert_with(|| {
            let table = state.table(self.max_frame_results, 0);
            (1..)
                .zip(self.frame.drain_results())
                .for_each(|(at, value)| state.set_element(table, at, value));
            (self.max_frame_results, table)
        });
        *count += 1;
        state.set_element(*table, *count, value);
    }

    #[inline(always)]
    pub fn push_number(&mut self, number: impl Into<f64>) -> NativeResult {
        self.push(Value::Number(number.into()))
    }

    pub fn push_bytes(&mut self, bytes: &[u8]) -> NativeResult {
        self.push(self.new_string(bytes)?)
    }

    /// Adds a short fixed message as a result, without charging for its bytes.
    pub fn push_message(&mut self, text: &str) -> NativeResult {
        self.budget.spend(VALUE_PRICE)?;
        self.add_result(self.state.string(text.as_bytes()));
        Ok(())
    }

    /// Appends bytes to a string under construction, and charges for them.
    #[inline]
    pub fn append(&self, out: &mut Vec<u8>, bytes: &[u8]) -> NativeResult {
        Ok(self.budget.append(out, bytes)?)
    }
}

/// Iterates over the fields of a table, and charges for each.
#[inline]
pub fn fields<'a>(
    state: State<'a>,
    table: Table<'a>,
    budget: &Budget,
) -> impl Iterator<Item = Result<(Value<'a>, Value<'a>), Exhausted>> {
    state.fields(table).map(|field| budget.spend(VALUE_PRICE).map(|()| field))
}

/// Returns the number of a table's keys, and the highest if all are positive integers.
pub fn count_keys<'a>(
    state: State<'a>,
    table: Table<'a>,
    budget: &Budget,
) -> Result<(usize, Option<usize>), Exhausted> {
    fields(state, table, budget).try_fold((0, Some(0)), |(count, highest), field| {
        let index = match field?.0 {
            Value::Number(index) if index >= 1.0 && is_integer(index) => Some(index as usize),
            _ => None,
        };
        Ok((count + 1, highest.zip(index).map(|(highest, index)| index.max(highest))))
    })
}

/// Equivalent to `number.fract() == 0.0`, but avoids a call to the C library.
fn is_integer(number: f64) -> bool {
    number as i64 as f64 == number || (number.is_finite() && number.abs() >= i64::MAX as f64)
}

/// Returns a buffer for building a string, with enough capacity for most strings.
pub fn new_buffer() -> Vec<u8> {
    Vec::with_capacity(128)
}
