//! Dispatches a script's calls into Rust: the library functions, and the shortcuts (fast paths)
//! added in level 11. A shortcut never raises an error. Instead it declines, and the regular
//! function runs.

use lua::{Frame, Request, RunCallbacks, Scalar, Stack, Value};
use mlua::{Lua, MultiValue};

use super::budget::{Budget, VALUE_PRICE};
use super::native::{CALL_PRICE, Call, Context, Library, Native, NativeResult};
use super::redis::{CommandExecutor, REQUESTS};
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
    ("sandbox", SANDBOX_FUNCTIONS),
];

/// The functions that only the sandbox calls.
const SANDBOX_FUNCTIONS: Library = &[
    ("metamethod", has_metamethod),
    ("made", charge_new_string),
    ("loadstring", compiler::loadstring),
    ("register_function", registration::register),
    ("gmatch", strings::gmatch),
    ("gsub", strings::gsub),
    ("cut", strings::cut),
];

/// Sandbox functions that exist only from level 14 on: the field name, the name used in error
/// messages, and the function.
const DIRECT_ONLY_FUNCTIONS: [(&str, &str, Native); 3] = [
    ("next_match", "gmatch", strings::next_match),
    ("split", "cut", strings::split),
    ("join", "concat", strings::join),
];

// These numbers must match those in `sandbox/shortcuts.lua`.
const COMMAND_SHORTCUT: i32 = 1;
const UNPACK_SHORTCUT: i32 = 2;

/// The maximum number of table elements to preallocate before they have been charged for.
const MAX_PREALLOCATED_ELEMENTS: usize = 1024;

/// A function that Lua calls directly, bypassing mlua.
#[derive(Clone, Copy, Debug)]
pub enum DirectFunction {
    /// A library function, with the name used in its error messages.
    Native(&'static str, Native),
    /// One of [`REQUESTS`].
    Request(u8),
}

/// Returns the list of directly called functions, and a Lua table that maps each library and
/// function name to an index in that list.
pub fn number_direct_functions(lua: &Lua) -> mlua::Result<(Vec<DirectFunction>, mlua::Table)> {
    let natives = LIBRARIES.iter().flat_map(|&(library, natives)| {
        natives
            .iter()
            .map(move |&(name, native)| (library, name, DirectFunction::Native(name, native)))
    });
    let requests =
        REQUESTS.map(|(name, request)| ("redis", name, DirectFunction::Request(request)));
    let others = DIRECT_ONLY_FUNCTIONS
        .map(|(field, name, native)| ("sandbox", field, DirectFunction::Native(name, native)));
    let (mut direct_functions, numbers) = (Vec::new(), lua.create_table()?);
    for (library, _) in LIBRARIES {
        numbers.raw_set(*library, lua.create_table()?)?;
    }
    // `loadstring` is excluded because it compiles through mlua, which must know the calling
    // coroutine so that the work is charged to it.
    for (library, name, direct) in natives.chain(requests).chain(others) {
        if name != "loadstring" {
            numbers.raw_get::<mlua::Table>(library)?.raw_set(name, direct_functions.len())?;
            direct_functions.push(direct);
        }
    }
    Ok((direct_functions, numbers))
}

/// Handles the calls into Rust for one run.
pub struct CallDispatcher<'a> {
    pub lua: &'a Lua,
    pub context: &'a Context,
    pub direct_functions: &'a [DirectFunction],
    pub commands: CommandExecutor<'a>,
}

impl RunCallbacks for CallDispatcher<'_> {
    fn call(&mut self, number: usize, frame: Frame) -> bool {
        match self.direct_functions[number] {
            DirectFunction::Native(name, native) => {
                self.context.call(self.lua, name, frame, native)
            }
            DirectFunction::Request(kind) => self
                .context
                .call(self.lua, "call", frame, |call| self.commands.handle_request(call, kind)),
        }
    }

    fn pay(&mut self) -> bool {
        self.context.budget.spend(0).is_ok()
    }

    fn shortcut(&mut self, number: i32, stack: &mut Stack, is_discarded: bool) -> Option<()> {
        let budget = &self.context.budget;
        budget.spend(CALL_PRICE).ok()?;
        match number {
            COMMAND_SHORTCUT => {
                let is_resp3 = self.context.settings().is_resp3;
                self.commands.shortcut(stack, budget, is_resp3, is_discarded)
            }
            UNPACK_SHORTCUT => msgpack::shortcut(stack, budget),
            _ => None,
        }
    }

    fn request(&mut self, lua: &Lua, (kind, count, values): Request) -> mlua::Result<MultiValue> {
        Ok(self.context.call_wrapped(lua, "call", count, &values, |call| {
            self.commands.handle_request(call, kind)
        }))
    }
}

/// Charges for a scalar, and pushes it.
pub fn push(stack: &mut Stack, budget: &Budget, value: Scalar) -> Option<()> {
    let size = if let Scalar::String(bytes) = value { bytes.len() } else { 0 };
    budget.spend_bytes(size).and_then(|()| budget.reserve(size)).ok()?;
    stack.push(value)
}

/// Charges for a new table, and pushes it.
pub fn push_table(stack: &mut Stack, budget: &Budget, elements: usize, fields: u8) -> Option<()> {
    budget.spend(2 * VALUE_PRICE).ok()?;
    stack.push_table(elements.min(MAX_PREALLOCATED_ELEMENTS), fields)
}

/// Charges for a long string that Lua itself has created.
fn charge_new_string(call: &mut Call) -> NativeResult {
    let string = call.bytes(0)?;
    Ok(call.budget.spend(call.settings.collisions.get_mut().price(string))?)
}

fn has_metamethod(call: &mut Call) -> NativeResult {
    let Value::Table(table) = call.value(0) else { return Ok(()) };
    let Some(metatable) = table.metatable() else { return Ok(()) };
    call.push(Value::Boolean(!metatable.get(call.value(1)).is_nil()))
}
