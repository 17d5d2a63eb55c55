//! Makes a function of a client's source. Must never load a client's bytecode, which Lua trusts.

use lua::Value;
use mlua::chunk::ChunkMode;
use mlua::{Error, Function, Lua};

use super::budget::Budget;
use super::guards;
use super::native::{Call, Outcome};

/// Maximum size of a source, in bytes.
const MAX_SOURCE: usize = 512 << 10;

/// Maximum number of [`branches`] in a source.
const MAX_BRANCHES: usize = 8192;

/// The first byte of bytecode.
const ESCAPE: u8 = 27;

/// Number of bytes that a message quotes at most of a chunk's name.
const QUOTED: usize = 80;

/// Counts the words for whose chains Lua's compiler needs quadratic time.
fn branches(source: &[u8]) -> usize {
    let words = source.split(|byte| !byte.is_ascii_alphabetic());
    words.filter(|word| matches!(*word, b"and" | b"or" | b"elseif" | b"break")).count()
}

/// Returns the price of compiling a source, in steps.
pub fn price(source: &[u8]) -> usize {
    1000 + source.len() * 8 + branches(source).min(MAX_BRANCHES).pow(2) / 20
}

/// Returns the function, which cannot run until it gets an environment with guards, or a message.
pub fn compile(lua: &Lua, source: &[u8], name: &str, budget: &Budget) -> Result<Function, String> {
    if source.len() > MAX_SOURCE {
        return Err(format!("source exceeds {} KiB", MAX_SOURCE >> 10));
    }
    if source.first() == Some(&ESCAPE) {
        return Err("bytecode is not accepted".into());
    }
    if branches(source) > MAX_BRANCHES {
        return Err(format!("more than {MAX_BRANCHES} of 'and', 'or', 'elseif' and 'break'"));
    }
    let too_complex = || "function or expression too complex".to_owned();
    let load = |chunk: &[u8], mode| lua.load(chunk).set_name(name).set_mode(mode).into_function();
    let plain = load(source, ChunkMode::Text).map_err(|error| match error {
        Error::SyntaxError { message, .. } => message,
        _ => too_complex(),
    })?;
    let dump = plain.dump(false);
    match guards::insert(&dump, budget.rules()).ok_or_else(too_complex)? {
        guarded if guarded == dump => Ok(plain),
        guarded => load(&guarded, ChunkMode::Binary).map_err(|_| too_complex()),
    }
}

/// `loadstring`, but for the function's environment.
pub fn loadstring(call: &mut Call) -> Outcome {
    let source = call.bytes(0)?;
    // Dearer than for a library, which is compiled only once.
    call.budget.spend(4 * price(source))?;
    let name = call.bytes(usize::from(!call.value(1).is_nil()))?;
    let name = String::from_utf8_lossy(&name[..name.len().min(QUOTED)]).replace('\0', " ");
    match compile(call.lua, source, &name, call.budget) {
        Ok(function) => call.push(call.state.adopt(call.lua, &mlua::Value::Function(function))),
        Err(message) => call.push(Value::Nil).and_then(|()| call.push_message(&message)),
    }
}
