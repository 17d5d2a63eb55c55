//! Compiles a client's Lua source. Bytecode from a client must never be loaded, because Lua does
//! not validate it.

use lua::Value;
use mlua::chunk::ChunkMode;
use mlua::{Error, Function, Lua};

use super::budget::Budget;
use super::guards;
use super::native::{Call, NativeResult};

/// Maximum size of a source, in bytes.
const MAX_SOURCE_BYTES: usize = 512 << 10;

/// The maximum result of [`count_branches`] for a source.
const MAX_BRANCHES: usize = 8192;

/// The first byte of bytecode.
const BYTECODE_MARKER: u8 = 27;

/// The maximum number of bytes of a chunk's name that an error message quotes.
const MAX_CHUNK_NAME_BYTES: usize = 80;

/// Counts the keywords that take Lua's compiler quadratic time when they are chained.
fn count_branches(source: &[u8]) -> usize {
    let words = source.split(|byte| !byte.is_ascii_alphabetic());
    words.filter(|word| matches!(*word, b"and" | b"or" | b"elseif" | b"break")).count()
}

/// Returns the price of compiling a source, in steps.
pub fn price(source: &[u8]) -> usize {
    1000 + source.len() * 8 + count_branches(source).min(MAX_BRANCHES).pow(2) / 20
}

/// Compiles `source` and inserts guards. Returns the function and the size of its bytecode, or an
/// error message. The function cannot run until it is given an environment that defines the guards.
pub fn compile(
    lua: &Lua,
    source: &[u8],
    name: &str,
    budget: &Budget,
) -> Result<(Function, usize), String> {
    if source.len() > MAX_SOURCE_BYTES {
        return Err(format!("source exceeds {} KiB", MAX_SOURCE_BYTES >> 10));
    }
    if source.first() == Some(&BYTECODE_MARKER) {
        return Err("bytecode is not accepted".into());
    }
    if count_branches(source) > MAX_BRANCHES {
        return Err(format!("more than {MAX_BRANCHES} of 'and', 'or', 'elseif' and 'break'"));
    }
    let too_complex = || "function or expression too complex".to_owned();
    let load = |chunk: &[u8], mode| lua.load(chunk).set_name(name).set_mode(mode).into_function();
    let plain = load(source, ChunkMode::Text).map_err(|error| match error {
        Error::SyntaxError { message, .. } => message,
        _ => too_complex(),
    })?;
    let dump = plain.dump(false);
    let guarded = guards::insert(&dump, budget.rules()).ok_or_else(too_complex)?;
    let function = match guarded == dump {
        true => plain,
        false => load(&guarded, ChunkMode::Binary).map_err(|_| too_complex())?,
    };
    Ok((function, guarded.len()))
}

/// Implements `loadstring`, except that the sandbox sets the new function's environment.
pub fn loadstring(call: &mut Call) -> NativeResult {
    let source = call.bytes(0)?;
    // This costs more than compiling a library, because a library is compiled only once.
    call.budget.spend(4 * price(source))?;
    let name = call.bytes(usize::from(!call.value(1).is_nil()))?;
    let name =
        String::from_utf8_lossy(&name[..name.len().min(MAX_CHUNK_NAME_BYTES)]).replace('\0', " ");
    match compile(call.lua, source, &name, call.budget) {
        Ok((function, _)) => {
            call.push(call.state.adopt(call.lua, &mlua::Value::Function(function)))
        }
        Err(message) => call.push(Value::Nil).and_then(|()| call.push_message(&message)),
    }
}
