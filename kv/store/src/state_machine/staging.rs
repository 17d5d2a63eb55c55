//! The commands by which a node brings a large request into the log in parts, from level 11 on.
//! Only the last one may change data.

// Design notes:
//
// The client's node *stages* a request above 16 MiB
// (`kv/redis_server/src/connection/large_requests.rs`). `raft.stage` reserves room in the store,
// each `raft.part` adds 2 MiB, and `raft.run` applies their sum as if it had been in that entry.
// These are ordinary writes, so each takes effect once across leader changes.
//
// - Why not larger entries? Frames, segments and queues would all have to grow, and every client
//   would wait while one crosses a link.
// - Why are the parts replicated state? A snapshot may fall between two of them.
// - Who checks the size? Every member tells the log its memory. The client's node reads that
//   linearizably before it logs anything.
// - What if that node dies? The store drops the parts after 30 s of log time without another one.
//   If only the connection ends, the transfer's own task drops them.
// - What if a session's command is refused? It may be a retry, so the node asks for its outcome
//   instead. That closes an unused number, so a temporary refusal becomes `UNCERTAIN`.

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
