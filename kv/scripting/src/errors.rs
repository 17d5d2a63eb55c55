//! The messages and source positions of script errors.

use lua::{ActivationRecord, State, Value};
use mlua::Lua;

use super::replies;

/// Substrings of the errors for limits that are stricter here than in Redis. A script that fails
/// with one of them is treated as having exceeded a limit.
const LIMIT_ERROR_TEXTS: [&str; 6] = [
    "stack overflow",
    "excessive nesting",
    "too many nested data",
    "Too many nested tables",
    "pattern too complex",
    "cannot be the key of a table",
];

/// Maximum number of frames that the sandbox puts above a script's own.
const MAX_SANDBOX_FRAMES: i32 = 24;

/// The error with which a run has ended.
pub struct ErrorReport {
    pub text: Vec<u8>,
    /// The source position, as `chunk:line`.
    pub place: Option<Vec<u8>>,
}

impl ErrorReport {
    /// Reads what `report` of `sandbox/run.lua` has returned.
    pub fn read(report: Value) -> ErrorReport {
        let part = |index| {
            let Value::Table(parts) = report else { return None };
            let Value::String(part) = parts.element(index) else { return None };
            Some(replies::until_nul(part.bytes()).to_vec())
        };
        let text = part(1).unwrap_or_else(|| b"ERR error in error handling".to_vec());
        ErrorReport { text, place: part(2) }
    }
}

pub fn is_limit_error(text: &[u8]) -> bool {
    LIMIT_ERROR_TEXTS.iter().any(|limit| memchr::memmem::find(text, limit.as_bytes()).is_some())
}

/// Rewrites an error to look as if the sandbox's functions were written in C, as they are in Redis.
/// Also returns its source position in the script. A message longer than `longest` bytes is not
/// rewritten.
pub fn locate(lua: &Lua, problem: mlua::Value, longest: usize) -> (mlua::Value, Option<String>) {
    lua::with_state(lua, |state| {
        let (callee, caller) = innermost_call(state);
        let at_line = |name: &[u8], line| format!("{}:{line}", String::from_utf8_lossy(name));
        let place = caller.as_ref().map(|(caller, line)| at_line(caller.source(), *line));
        let own = match state.adopt(lua, &problem) {
            Value::String(text) if text.bytes().len() <= longest => {
                text.bytes().strip_prefix(b"sandbox:")
            }
            _ => None,
        };
        let own = own.and_then(|rest| rest.splitn(2, |byte| *byte == b' ').nth(1));
        let Some(message) = own.map(String::from_utf8_lossy) else { return (problem, place) };
        let mut text =
            caller.map_or_else(String::new, |(it, line)| at_line(it.short_source(), line) + ": ");
        match message.split_once("'original'") {
            Some((before, after)) => {
                let mut callee = callee;
                let name =
                    String::from_utf8_lossy(callee.as_mut().map_or(b"?", ActivationRecord::name));
                text.extend([before, "'", &name, "'", after]);
            }
            None => text.push_str(&message),
        }
        (state.export(lua, state.string(text.as_bytes())), place)
    })
}

/// Returns the function that the script called last, and the calling script function with its
/// current line. The latter is `None` if a protected call lies between the two.
fn innermost_call(
    state: State<'_>,
) -> (Option<ActivationRecord<'_>>, Option<(ActivationRecord<'_>, usize)>) {
    let mut callee = None;
    for mut frame in (1..MAX_SANDBOX_FRAMES).map_while(|level| ActivationRecord::at(state, level)) {
        match frame.line() {
            Some(line) if frame.source() != b"=sandbox" => return (callee, Some((frame, line))),
            Some(_) => {}
            None if frame.is_protected_call() => break,
            None => {
                if frame.name() == b"xpcall" {
                    break;
                }
            }
        }
        callee = Some(frame);
    }
    (callee, None)
}
