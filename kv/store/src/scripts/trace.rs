//! The commands that the scripts of one request have called, for `MONITOR` and for tracking.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::protocol::arguments::{self, Arguments};

/// The command name of a traced request, and the prefix of its reply.
pub(crate) const TRACED: &[u8] = b"raft.trace";

/// The maximum size of all recorded calls, and the overhead that is counted for each, in bytes.
const MAX_BYTES: usize = 1 << 20;
const CALL_OVERHEAD: usize = 64;

/// The calls of a request.
#[derive(Debug, Default)]
pub struct Trace {
    /// Each call is encoded as its database followed by its arguments.
    calls: Vec<Vec<u8>>,
    bytes: usize,
    /// Whether some calls were dropped because of the size limit.
    pub is_partial: bool,
}

impl Trace {
    /// Iterates over the calls, each with its database.
    pub fn calls(&self) -> impl Iterator<Item = (u8, Arguments<'_>)> {
        self.calls.iter().filter_map(|call| Some((*call.first()?, Arguments::decode(&call[1..])?)))
    }

    /// Splits the reply to a traced request into its calls and the reply for the client.
    pub fn split(reply: &[u8]) -> Option<(Trace, &[u8])> {
        let (&[is_partial, a, b, c, d], rest) = reply.strip_prefix(TRACED)?.split_first_chunk()?;
        let (calls, rest) = rest.split_at_checked(u32::from_le_bytes([a, b, c, d]) as usize)?;
        let (bytes, calls) = (calls.len(), Arguments::decode(calls).into_iter().flatten());
        Some((
            Trace { calls: calls.map(Vec::from).collect(), bytes, is_partial: is_partial > 0 },
            rest,
        ))
    }
}

/// Holds the trace while a traced request runs. It needs a lock because queries have only a shared
/// reference to the store.
#[derive(Debug, Default)]
pub(crate) struct Tracer(Mutex<Option<Trace>>);

impl Tracer {
    fn trace(&self) -> MutexGuard<'_, Option<Trace>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn is_on(&self) -> bool {
        self.trace().is_some()
    }

    pub fn begin(&self) {
        *self.trace() = Some(Trace::default());
    }

    pub fn note(&self, database: u8, request: &Arguments) {
        let Some(trace) = &mut *self.trace() else { return };
        if trace.bytes + request.size() > MAX_BYTES {
            trace.is_partial = true;
            return;
        }
        let mut call = vec![database];
        request.encode(&mut call);
        trace.bytes += CALL_OVERHEAD + call.len();
        trace.calls.push(call);
    }

    /// Puts the trace before the reply that starts at `begin`. Returns its size.
    pub fn end(&self, reply: &mut Vec<u8>, begin: usize) -> usize {
        let Trace { calls, is_partial, bytes } = self.trace().take().unwrap_or_default();
        let calls = arguments::encode(calls.iter().map(Vec::as_slice));
        let length = (calls.len() as u32).to_le_bytes();
        reply.splice(begin..begin, [TRACED, &[is_partial.into()], &length, &calls].concat());
        bytes
    }
}
