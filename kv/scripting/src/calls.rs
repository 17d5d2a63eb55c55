//! What a run calls in Rust: the functions of the libraries, and the shortcuts of level 11. A
//! shortcut raises no errors: it declines, and then the function that it stands in for runs.

use lua::{Callee, Frame, Request, Scalar, Stack, Value};
use mlua::{Lua, MultiValue};

use super::budget::{Budget, VALUE};
use super::native::{CALL, Call, Context, Library, Native, Outcome};
use super::redis::{Commands, REQUESTS};
use super::{compiler, json, msgpack, numbers, redis, registration, strings, structs};

pub const LIBRARIES: &[(&str, Library)] = &[
    ("string", strings::STRING),
    ("table", &[("concat", strings::concat)]),
    ("math", numbers::MATH),
    ("bit", numbers::BIT),
    ("redis", redis::REDIS),
    ("cjson", json::CJSON),
    ("cmsgpack", msgpack::CMSGPACK),
    ("struct", structs::STRUCT),
    ("sandbox", HIDDEN),
];

/// The functions that only the sandbox calls.
const HIDDEN: Library = &[
    ("metamethod", has_metamethod),
    ("made", made),
    ("loadstring", compiler::loadstring),
    ("register_function", registration::register),
    ("gmatch", strings::gmatch),
    ("gsub", strings::gsub),
    ("cut", strings::cut),
];

/// Those that it has from level 14 on, each with the name that its errors give.
const ONLY_DIRECT: [(&str, &str, Native); 3] = [
    ("next_match", "gmatch", strings::next_match),
    ("split", "cut", strings::split),
    ("join", "concat", strings::join),
];

// As `sandbox/shortcuts.lua` numbers them.
const COMMAND: i32 = 1;
const UNPACK: i32 = 2;

/// Maximum number of elements that get their memory before they are paid for.
const MAX_RESERVED: usize = 1024;

/// A function that is called directly.
#[derive(Clone, Copy, Debug)]
pub enum Direct {
    /// With the name that its errors give.
    Native(&'static str, Native),
    /// One of [`REQUESTS`].
    Request(u8),
}

/// Returns the functions that are called directly, and their numbers by library and name.
pub fn number_directs(lua: &Lua) -> mlua::Result<(Vec<Direct>, mlua::Table)> {
    let natives = LIBRARIES.iter().flat_map(|&(library, natives)| {
        natives.iter().map(move |&(name, native)| (library, name, Direct::Native(name, native)))
    });
    let requests = REQUESTS.map(|(name, request)| ("redis", name, Direct::Request(request)));
    let others =
        ONLY_DIRECT.map(|(field, name, native)| ("sandbox", field, Direct::Native(name, native)));
    let (mut directs, numbers) = (Vec::new(), lua.create_table()?);
    for (library, _) in LIBRARIES {
        numbers.raw_set(*library, lua.create_table()?)?;
    }
    // `loadstring` compiles through mlua, which must know the coroutine that pays for that.
    for (library, name, direct) in natives.chain(requests).chain(others) {
        if name != "loadstring" {
            numbers.raw_get::<mlua::Table>(library)?.raw_set(name, directs.len())?;
            directs.push(direct);
        }
    }
    Ok((directs, numbers))
}

/// What one run calls.
pub struct Calls<'a> {
    pub lua: &'a Lua,
    pub context: &'a Context,
    pub directs: &'a [Direct],
    pub commands: Commands<'a>,
}

impl Callee for Calls<'_> {
    fn call(&mut self, number: usize, frame: Frame) -> bool {
        match self.directs[number] {
            Direct::Native(name, native) => self.context.call(self.lua, name, frame, native),
            Direct::Request(kind) => {
                self.context.call(self.lua, "call", frame, |call| self.commands.ask(call, kind))
            }
        }
    }

    fn pay(&mut self) -> bool {
        self.context.budget.spend(0).is_ok()
    }

    fn shortcut(&mut self, number: i32, stack: &mut Stack, is_discarded: bool) -> Option<()> {
        let budget = &self.context.budget;
        budget.spend(CALL).ok()?;
        match number {
            COMMAND => {
                let is_resp3 = self.context.settings().is_resp3;
                self.commands.shortcut(stack, budget, is_resp3, is_discarded)
            }
            UNPACK => msgpack::shortcut(stack, budget),
            _ => None,
        }
    }

    fn request(&mut self, lua: &Lua, (kind, count, values): Request) -> mlua::Result<MultiValue> {
        Ok(self
            .context
            .call_wrapped(lua, "call", count, &values, |call| self.commands.ask(call, kind)))
    }
}

/// Pays for a scalar, and pushes it.
pub fn push(stack: &mut Stack, budget: &Budget, value: Scalar) -> Option<()> {
    let size = if let Scalar::String(bytes) = value { bytes.len() } else { 0 };
    budget.spend_bytes(size).and_then(|()| budget.reserve(size)).ok()?;
    stack.push(value)
}

/// Pays for a table, and pushes it.
pub fn push_table(stack: &mut Stack, budget: &Budget, elements: usize, fields: u8) -> Option<()> {
    budget.spend(2 * VALUE).ok()?;
    stack.push_table(elements.min(MAX_RESERVED), fields)
}

/// Pays for a long string that Lua has made itself.
fn made(call: &mut Call) -> Outcome {
    let string = call.bytes(0)?;
    Ok(call.budget.spend(call.settings.collisions.get_mut().price(string))?)
}

fn has_metamethod(call: &mut Call) -> Outcome {
    let Value::Table(table) = call.value(0) else { return Ok(()) };
    let Some(metatable) = table.metatable() else { return Ok(()) };
    call.push(Value::Boolean(!metatable.get(call.value(1)).is_nil()))
}
