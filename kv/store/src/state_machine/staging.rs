//! The commands by which a node brings a large request into the log in parts, from level 11 on
//! ("Large requests" in `docs/internals/design.md`). Only the last one may change data.

use messages::Level;

use super::memory_commands::encode;
use crate::capacity::{encode_decimal, parse_decimal};
use crate::keyspace::store::Store;
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::limits::MAX_REQUEST;
use crate::protocol::reply;
use crate::protocol::scope::Scope;
pub use crate::staged_requests::IDLE_SECONDS;

const BEGIN: &[u8] = b"raft.stage";
const PART: &[u8] = b"raft.part";
const RUN: &[u8] = b"raft.run";
const DISCARD: &[u8] = b"raft.unstage";

/// Bytes by which a request may exceed a limit once its node has added its scope and its author.
pub const ENVELOPE: usize = 64 << 10;

/// The reply to [`begin`] while other staged requests use up the available memory.
pub const NO_ROOM: &[u8] =
    b"-TRYAGAIN other large requests are in progress; not applied, safe to repeat\r\n";

/// The reply to [`part`] and [`run`] if earlier parts are missing.
pub const INTERRUPTED: &[u8] =
    b"-TRYAGAIN the transfer of this large request was interrupted; not applied, safe to repeat\r\n";

/// Returns the command that reserves room for a request. Its reply is an id.
pub fn begin(size: usize) -> Vec<u8> {
    encode(BEGIN, [encode_decimal(size as u64)])
}

/// Returns the command that adds the next part.
pub fn part(id: u64, offset: usize, bytes: &[u8]) -> Vec<u8> {
    arguments::encode([PART, &encode_decimal(id), &encode_decimal(offset as u64), bytes])
}

/// Returns the command that executes the staged `request`. It has the same scope, so that a session
/// stores even a refusal under the right user.
pub fn run(id: u64, request: &[u8]) -> Vec<u8> {
    Scope::take(&mut Arguments::decode_unchecked(request))
        .unwrap_or_default()
        .wrap(&encode(RUN, [encode_decimal(id)]))
}

/// Returns the command that drops a request, if it is still there.
pub fn discard(id: u64) -> Vec<u8> {
    encode(DISCARD, [encode_decimal(id)])
}

/// If `command` runs a staged request, removes and returns that request.
#[inline]
pub(super) fn take(store: &mut Store, command: &[u8]) -> Option<Vec<u8>> {
    if store.state.staged.is_empty() {
        return None;
    }
    let mut request = Arguments::decode_unchecked(command);
    Scope::take(&mut request);
    store.state.staged.take(parse_decimal(request.strip_name(RUN)?.shift())?)
}

/// Executes a command of this module. Returns `None` for any other request.
pub(super) fn apply(store: &mut Store, mut request: Arguments, out: &mut Vec<u8>) -> Option<()> {
    let (state, name) = (&mut store.state, request.next()?);
    let first = parse_decimal(request.next()?).filter(|_| state.level >= Level::ELEVENTH)?;
    match (name, request.len()) {
        (BEGIN, 0) if first <= (MAX_REQUEST + ENVELOPE) as u64 => {
            let fits = state.staged.reserved() + first <= state.capacity.max_staged_bytes();
            if fits || state.staged.is_empty() {
                state.staged.begin(state.revision, first, state.now.time);
                reply::integer(out, state.revision as i64);
            } else {
                out.extend_from_slice(NO_ROOM);
            }
        }
        (PART, 2) => {
            let offset = parse_decimal(request.shift())?;
            match state.staged.append(first, offset, request.shift(), state.now.time) {
                Some(()) => reply::ok(out),
                None => out.extend_from_slice(INTERRUPTED),
            }
        }
        (RUN, 0) => out.extend_from_slice(INTERRUPTED),
        (DISCARD, 0) => {
            state.staged.discard(first);
            reply::ok(out);
        }
        _ => return None,
    }
    Some(())
}
