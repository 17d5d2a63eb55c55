//! How scripts call functions in Rust, by way of `wrap` in `sandbox/guards.lua`.
//!
//! A function gets the number of its arguments, and then these, or one table if they are many: mlua
//! can hold only some thousand values at a time. It returns `true` and its results, or their number
//! and a table, or `false` and an error for Lua to raise: mlua's own errors are no strings. It must
//! never run Lua code, so it uses no metamethods.

use std::borrow::Cow;
use std::cell::{RefCell, RefMut};
use std::rc::Rc;

use mlua::{BorrowedBytes, IntoLua, Lua, MultiValue, Table, Value};

use super::budget::{Budget, Exhausted, FRACTION, VALUE};
use super::{Definitions, json, replies};
use crate::string_collisions::{Collisions, LONG};

/// Maximum number of arguments or results that are passed without a table.
pub const FEW: usize = 40;

/// Maximum depth of a recursion in Rust: of nested tables, and of patterns.
pub const MAX_DEPTH: usize = 200;

/// The price of a call.
pub const CALL: usize = 30;

/// Functions by their names.
pub type Library = &'static [(&'static str, fn(&mut Call) -> Outcome)];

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
    pub fn intern(&self, lua: &Lua, budget: &Budget, bytes: &[u8]) -> Outcome<Value> {
        let string = lua.create_string(bytes)?;
        if bytes.len() >= LONG && budget.bytes().is_none() {
            budget.spend(self.collisions.borrow_mut().price(&string.as_bytes()))?;
        }
        Ok(Value::String(string))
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

    /// Returns a table of the library's functions.
    pub fn export(self: &Rc<Context>, lua: &Lua, library: Library) -> mlua::Result<Table> {
        let table = lua.create_table()?;
        for &(name, native) in library {
            let context = Rc::clone(self);
            let function = lua.create_function(move |lua, (count, values)| {
                context.call(lua, name, count, values, native)
            })?;
            table.raw_set(name, function)?;
        }
        Ok(table)
    }

    pub fn call(
        &self,
        lua: &Lua,
        name: &str,
        count: usize,
        arguments: MultiValue,
        native: impl FnOnce(&mut Call) -> Outcome,
    ) -> mlua::Result<MultiValue> {
        let (budget, settings) = (&self.budget, &mut *self.settings());
        let mut call = Call {
            lua,
            budget,
            settings,
            count,
            arguments,
            results: MultiValue::new(),
            many: None,
        };
        let paid = budget.spend(CALL + count).map_err(Failure::from);
        let problem = match (paid.and_then(|()| lua::as_host(|| native(&mut call))), call.many) {
            (Ok(()), Some((count, table))) => return lua.pack_multi((count, table)),
            (Ok(()), None) => {
                call.results.push_front(Value::Boolean(true));
                return Ok(call.results);
            }
            (Err(Failure::Message(text)), _) => text.into_lua(lua)?,
            (Err(Failure::Argument(at, text)), _) => {
                format!("bad argument #{} to '{name}' ({text})", at + 1).into_lua(lua)?
            }
            (Err(Failure::Reply(text)), _) => {
                replies::tagged(lua, "err", lua.create_string(text)?)?
            }
        };
        lua.pack_multi((false, problem))
    }
}

/// One call of a function.
pub struct Call<'a> {
    pub lua: &'a Lua,
    pub budget: &'a Budget,
    pub settings: &'a mut RunSettings,
    /// Number of arguments.
    pub count: usize,
    arguments: MultiValue,
    results: MultiValue,
    /// The number of results and their table, once they are many.
    many: Option<(usize, Table)>,
}

impl Call<'_> {
    /// Returns an argument, counted from 0; nil if there is none.
    pub fn value(&self, at: usize) -> Outcome<Value> {
        self.lend(at).map(Cow::into_owned)
    }

    /// Like [`value`](Call::value), without a copy where that is possible.
    #[inline]
    pub fn lend(&self, at: usize) -> Outcome<Cow<'_, Value>> {
        match self.arguments.front() {
            Some(Value::Table(all)) if self.count > FEW => Ok(Cow::Owned(all.raw_get(at + 1)?)),
            _ => Ok(self.arguments.get(at).map_or(Cow::Owned(Value::Nil), Cow::Borrowed)),
        }
    }

    /// Lets the results have the memory of the arguments. There must be no result yet.
    pub fn drop_arguments(&mut self) {
        self.arguments.clear();
        std::mem::swap(&mut self.arguments, &mut self.results);
    }

    /// Returns the error for an argument of another type than `kind`.
    pub fn expected(&self, at: usize, kind: &str) -> Failure {
        let given = self.value(at).ok().filter(|_| at < self.count);
        Failure::Argument(
            at,
            format!("{kind} expected, got {}", given.as_ref().map_or("no value", type_name)),
        )
    }

    /// Returns a string, or a number as Lua prints it.
    pub fn text_of(&self, value: Value) -> Outcome<Option<BorrowedBytes>> {
        if !value.is_string() {
            self.budget.spend(FRACTION)?;
        }
        Ok(self.lua.coerce_string(value)?.map(|string| string.as_bytes()))
    }

    pub fn bytes(&self, at: usize) -> Outcome<BorrowedBytes> {
        self.text_of(self.value(at)?)?.ok_or_else(|| self.expected(at, "string"))
    }

    pub fn number(&self, at: usize) -> Outcome<f64> {
        let value = self.value(at)?;
        self.budget.spend(value.as_string().map_or(2, |text| VALUE + text.as_bytes().len()))?;
        self.lua.coerce_number(value)?.ok_or_else(|| self.expected(at, "number"))
    }

    /// Returns an argument within the range of 32 bits, so that no sum of such overflows.
    pub fn integer(&self, at: usize) -> Outcome<i64> {
        Ok((self.number(at)? as i32).into())
    }

    pub fn integer_or(&self, at: usize, default: i64) -> Outcome<i64> {
        if self.value(at)?.is_nil() { Ok(default) } else { self.integer(at) }
    }

    pub fn new_string(&self, bytes: &[u8]) -> Outcome<Value> {
        self.budget.spend_bytes(bytes.len())?;
        self.budget.reserve(bytes.len())?;
        self.settings.intern(self.lua, self.budget, bytes)
    }

    pub fn new_table(&self) -> Outcome<Table> {
        self.budget.spend(2 * VALUE)?;
        Ok(self.lua.create_table()?)
    }

    /// Sets a field whose key comes from outside.
    pub fn set(&self, table: &Table, key: Value, value: Value) -> Outcome {
        self.budget.spend(2 * VALUE)?;
        match key {
            Value::Nil => Err("table index is nil".into()),
            Value::Number(number) if number.is_nan() => Err("table index is NaN".into()),
            Value::Table(_) => Err("a table cannot be the key of a table".into()),
            key => Ok(table.raw_set(key, value)?),
        }
    }

    /// Adds a result.
    #[inline]
    pub fn push(&mut self, value: impl IntoLua) -> Outcome {
        self.budget.spend(VALUE)?;
        if self.results.len() == FEW {
            self.many = Some((FEW, self.lua.create_sequence_from(self.results.drain(..))?));
        }
        match &mut self.many {
            Some((count, table)) => {
                *count += 1;
                table.raw_seti(*count, value)?;
            }
            None => self.results.push_back(value.into_lua(self.lua)?),
        }
        Ok(())
    }

    pub fn push_bytes(&mut self, bytes: &[u8]) -> Outcome {
        self.push(self.new_string(bytes)?)
    }

    /// Appends bytes to a string that is being made.
    pub fn append(&self, out: &mut Vec<u8>, bytes: &[u8]) -> Outcome {
        Ok(self.budget.append(out, bytes)?)
    }
}

/// Returns the number that a value is. Lua 5.1 has no integers, but mlua makes some.
pub fn number_of(value: &Value) -> Option<f64> {
    value.as_number().or(value.as_integer().map(|integer| integer as f64))
}

pub fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}

/// Iterates over the fields of a table, and pays for each.
pub fn fields(table: &Table, budget: &Budget) -> impl Iterator<Item = Outcome<(Value, Value)>> {
    table.pairs().map(|field| {
        budget.spend(VALUE)?;
        Ok(field?)
    })
}

/// Returns the number of a table's keys, and the highest if all are positive integers.
pub fn shape(table: &Table, budget: &Budget) -> Outcome<(usize, Option<usize>)> {
    fields(table, budget).try_fold((0, Some(0)), |(count, highest), field| {
        let index = number_of(&field?.0).filter(|index| *index >= 1.0 && index.fract() == 0.0);
        Ok((count + 1, highest.zip(index).map(|(highest, index)| (index as usize).max(highest))))
    })
}
