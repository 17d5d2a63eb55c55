//! How scripts call functions in Rust. A function works on Lua's own values, and must never run Lua
//! code, so it uses no metamethods. Lua code raises its errors, once it has returned.
//!
//! From level 14 on, Lua calls it directly. Before, calls go through `wrap` in `sandbox/guards.lua`
//! and mlua, whose work counts. `wrap` passes the number of arguments, and then these, or one table
//! if they are many. It gets `true` and the results, or their number and a table, or `false` and an
//! error.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;

use lua::{Frame, State, Table, Value};
use mlua::{Lua, MultiValue};

use super::budget::{Budget, Exhausted, FRACTION, VALUE};
use super::{Definitions, json, replies};
use crate::string_collisions::{Collisions, LONG};

/// Maximum number of arguments or results that `wrap` passes without a table.
pub const FEW: usize = 40;

/// Maximum number of results, which is what Lua lets `wrap` unpack.
const MAX_RESULTS: usize = 7997;

/// Maximum depth of a recursion in Rust: of nested tables, and of patterns.
pub const MAX_DEPTH: usize = 200;

/// The price of a call.
pub const CALL: usize = 30;

pub type Native = fn(&mut Call) -> Outcome;

/// Functions by their names.
pub type Library = &'static [(&'static str, Native)];

pub type Outcome<T = ()> = Result<T, Failure>;

/// The error that a function raises.
#[derive(Debug)]
pub enum Failure {
    Message(String),
    /// What is wrong with an argument, counted from 0.
    Argument(usize, String),
    /// An error reply, which is raised as a table.
    Reply(Vec<u8>),
}

impl Failure {
    pub fn reply(text: &str) -> Failure {
        Failure::Reply(format!("ERR {text}").into_bytes())
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Failure {
        Failure::Message(text)
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Failure {
        text.to_owned().into()
    }
}

impl From<Exhausted> for Failure {
    fn from(_: Exhausted) -> Failure {
        "out of steps".into()
    }
}

/// With valid keys and no limit on its allocator, Lua can lack only stack. mlua's text may hold
/// addresses.
impl From<mlua::Error> for Failure {
    fn from(_: mlua::Error) -> Failure {
        "stack overflow".into()
    }
}

/// All that a script can change outside of Lua. Each run gets a new one.
#[derive(Debug, Default)]
pub struct RunSettings {
    pub is_resp3: bool,
    /// The state of `math.random`.
    pub random: u64,
    pub json: json::Options,
    pub definitions: Definitions,
    /// Size of the definitions, in bytes.
    pub defined: usize,
    pub collisions: RefCell<Collisions>,
}

impl RunSettings {
    /// Makes a string, and pays for Lua's search for an equal one.
    #[inline]
    pub fn intern<'a>(
        &self,
        state: State<'a>,
        budget: &Budget,
        bytes: &[u8],
    ) -> Outcome<Value<'a>> {
        let string = state.string(bytes);
        if let (LONG.., None, Value::String(text)) = (bytes.len(), budget.bytes(), string) {
            budget.spend(self.collisions.borrow_mut().price(text.bytes()))?;
        }
        Ok(string)
    }
}

/// What the functions of one Lua state share.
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

    /// Answers a call of `wrap`.
    pub fn call_wrapped(
        &self,
        lua: &Lua,
        name: &str,
        count: usize,
        arguments: &MultiValue,
        native: impl FnOnce(&mut Call) -> Outcome,
    ) -> MultiValue {
        let (status, mut results) = Frame::through_mlua(lua, arguments, |frame| {
            let settings = &mut *self.settings();
            let mut call = Call::new(lua, &self.budget, settings, frame, FEW);
            if let (true, Value::Table(all)) = (count > FEW, call.frame.argument(0)) {
                (call.count, call.packed) = (count, Some(all));
            }
            let succeeded = call.run(name, native);
            match call.many {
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

    /// Answers a direct call, and returns whether it succeeded. If not, the result is the error.
    #[inline]
    pub fn call(
        &self,
        lua: &Lua,
        name: &str,
        frame: Frame,
        native: impl FnOnce(&mut Call) -> Outcome,
    ) -> bool {
        let settings = &mut *self.settings();
        Call::new(lua, &self.budget, settings, frame, MAX_RESULTS).run(name, |call| {
            native(call)?;
            call.many.map_or(Ok(()), |_| Err("too many results to unpack".into()))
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
    packed: Option<Table<'a>>,
    /// Maximum number of results in the frame.
    room: usize,
    /// The number of results and their table, once they are more.
    many: Option<(usize, Table<'a>)>,
}

impl<'c, 'a> Call<'c, 'a> {
    #[inline]
    fn new(
        lua: &'c Lua,
        budget: &'c Budget,
        settings: &'c mut RunSettings,
        frame: Frame<'a>,
        room: usize,
    ) -> Call<'c, 'a> {
        let (state, count) = (frame.state, frame.count());
        Call { lua, state, budget, settings, count, frame, packed: None, room, many: None }
    }

    #[inline]
    fn run(&mut self, name: &str, native: impl FnOnce(&mut Call) -> Outcome) -> bool {
        let paid = self.budget.spend(CALL + self.count).map_err(Failure::from);
        paid.and_then(|()| native(self)).map_err(|failure| self.fail(name, failure)).is_ok()
    }

    /// Replaces the results by an error.
    #[cold]
    fn fail(&mut self, name: &str, failure: Failure) {
        let state = self.state;
        let problem = match failure {
            Failure::Message(text) => state.string(text.as_bytes()),
            Failure::Argument(at, text) => {
                state.string(format!("bad argument #{} to '{name}' ({text})", at + 1).as_bytes())
            }
            Failure::Reply(text) => replies::tagged(state, "err", state.string(&text)),
        };
        drop(self.frame.drain());
        self.frame.push(problem);
    }

    /// Returns an argument, counted from 0; nil if there is none.
    #[inline]
    pub fn value(&self, at: usize) -> Value<'a> {
        match self.packed {
            None => self.frame.argument(at),
            Some(all) => all.element(at as i64 + 1),
        }
    }

    /// Returns the error for an argument of another type than `kind`.
    #[cold]
    pub fn expected(&self, at: usize, kind: &str) -> Failure {
        let given = if at < self.count { self.value(at).type_name() } else { "no value" };
        Failure::Argument(at, format!("{kind} expected, got {given}"))
    }

    /// Returns a string, or a number as Lua prints it.
    #[inline]
    pub fn text_of(&self, value: Value<'a>) -> Result<Option<&'a [u8]>, Exhausted> {
        if let Value::String(text) = value {
            return Ok(Some(text.bytes()));
        }
        self.budget.spend(FRACTION)?;
        Ok(self.state.to_text(value).map(lua::Text::bytes))
    }

    #[inline]
    pub fn bytes(&self, at: usize) -> Outcome<&'a [u8]> {
        self.text_of(self.value(at))?.ok_or_else(|| self.expected(at, "string"))
    }

    #[inline(always)]
    pub fn number(&self, at: usize) -> Outcome<f64> {
        let Value::Number(number) = self.value(at) else { return self.converted_number(at) };
        self.budget.spend(2)?;
        Ok(number)
    }

    fn converted_number(&self, at: usize) -> Outcome<f64> {
        let value = self.value(at);
        let price = if let Value::String(text) = value { VALUE + text.bytes().len() } else { 2 };
        self.budget.spend(price)?;
        value.to_number().ok_or_else(|| self.expected(at, "number"))
    }

    /// Returns an argument within the range of 32 bits, so that no sum of such overflows.
    #[inline]
    pub fn integer(&self, at: usize) -> Outcome<i64> {
        Ok((self.number(at)? as i32).into())
    }

    #[inline]
    pub fn integer_or(&self, at: usize, default: i64) -> Outcome<i64> {
        if self.value(at).is_nil() { Ok(default) } else { self.integer(at) }
    }

    #[inline]
    pub fn new_string(&self, bytes: &[u8]) -> Outcome<Value<'a>> {
        self.budget.spend_bytes(bytes.len())?;
        self.budget.reserve(bytes.len())?;
        self.settings.intern(self.state, self.budget, bytes)
    }

    pub fn new_table(&self) -> Outcome<Table<'a>> {
        self.budget.spend(2 * VALUE)?;
        Ok(self.state.table(0, 0))
    }

    /// Sets a field whose key comes from outside.
    #[inline]
    pub fn set(&self, table: Table<'a>, key: Value<'a>, value: Value<'a>) -> Outcome {
        self.budget.spend(2 * VALUE)?;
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
    pub fn push(&mut self, value: Value<'a>) -> Outcome {
        self.budget.spend(VALUE)?;
        self.add(value);
        Ok(())
    }

    #[inline(always)]
    fn add(&mut self, value: Value<'a>) {
        if self.many.is_none() && self.frame.pushed() < self.room {
            self.frame.push(value);
        } else {
            self.add_to_many(value);
        }
    }

    fn add_to_many(&mut self, value: Value<'a>) {
        let state = self.state;
        let (count, table) = self.many.get_or_insert_with(|| {
            let table = state.table(self.room, 0);
            (1..)
                .zip(self.frame.drain())
                .for_each(|(at, value)| state.set_element(table, at, value));
            (self.room, table)
        });
        *count += 1;
        state.set_element(*table, *count, value);
    }

    #[inline(always)]
    pub fn push_number(&mut self, number: impl Into<f64>) -> Outcome {
        self.push(Value::Number(number.into()))
    }

    pub fn push_bytes(&mut self, bytes: &[u8]) -> Outcome {
        self.push(self.new_string(bytes)?)
    }

    /// Adds a short text of the function's own, whose bytes are not paid for.
    pub fn push_message(&mut self, text: &str) -> Outcome {
        self.budget.spend(VALUE)?;
        self.add(self.state.string(text.as_bytes()));
        Ok(())
    }

    /// Appends bytes to a string that is being made.
    #[inline]
    pub fn append(&self, out: &mut Vec<u8>, bytes: &[u8]) -> Outcome {
        Ok(self.budget.append(out, bytes)?)
    }
}

/// Iterates over the fields of a table, and pays for each.
#[inline]
pub fn fields<'a>(
    state: State<'a>,
    table: Table<'a>,
    budget: &Budget,
) -> impl Iterator<Item = Result<(Value<'a>, Value<'a>), Exhausted>> {
    state.fields(table).map(|field| budget.spend(VALUE).map(|()| field))
}

/// Returns the number of a table's keys, and the highest if all are positive integers.
pub fn shape<'a>(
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

/// Like a fraction of zero, which would call the C library.
fn is_integer(number: f64) -> bool {
    number as i64 as f64 == number || (number.is_finite() && number.abs() >= i64::MAX as f64)
}

/// Returns memory for a string that is being made. Most need no more.
pub fn buffer() -> Vec<u8> {
    Vec::with_capacity(128)
}
