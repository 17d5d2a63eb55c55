//! The output buffer for a Redis replica of this store. It receives a point-in-time copy, and then
//! the effects of all later requests. It is closed if it would miss an effect or exceed its size
//! limit.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use crate::types::export_target::{Target, Unsupported};

/// The size in bytes at which a part of the effects is full, so that a new part begins.
const PART_SIZE: usize = 64 << 10;

/// The parts of an RDB file.
pub type Parts = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// The reason why a replica's output buffer was closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// The replica has disconnected.
    Left,
    /// The buffered effects have exceeded the size limit.
    Full,
    /// A snapshot has replaced the store.
    Gap,
    /// The wall clocks have moved relative to the log time, so the expiry times that the replica
    /// received are wrong.
    ClocksMoved,
    /// The store is only partly loaded from another server.
    Loading,
    /// The store has something that the target cannot hold.
    Unsupported(Unsupported),
}

/// The options of a replica's output buffer.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaOptions {
    /// The number by which a log entry refers to this buffer.
    pub ticket: u64,
    /// The version of the server that reads the output.
    pub target: Target,
    /// Whether data that the target does not support are skipped, instead of closing the buffer.
    pub skips_unsupported: bool,
    /// Maximum size of the buffered effects, in bytes.
    pub max_buffered_bytes: usize,
}

/// The buffer through which a store sends its data and effects to one replica.
pub struct ReplicaOutput {
    /// The options that the buffer was opened with.
    pub terms: ReplicaOptions,
    state: Mutex<OutputState>,
}

#[derive(Default)]
struct OutputState {
    copies: Option<[Parts; 2]>,
    effects: VecDeque<Vec<u8>>,
    waiting: usize,
    produced: u64,
    closed: Option<CloseReason>,
    reader: Option<Waker>,
}

impl OutputState {
    fn wake(&mut self) {
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    fn close(&mut self, why: CloseReason) {
        (self.effects, self.waiting) = (VecDeque::new(), 0);
        self.closed.get_or_insert(why);
        self.wake();
    }
}

impl fmt::Debug for ReplicaOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.terms.fmt(f)
    }
}

impl ReplicaOutput {
    pub(super) fn new(terms: ReplicaOptions) -> ReplicaOutput {
        ReplicaOutput { terms, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, OutputState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn poll<T>(
        &self,
        cx: &mut Context,
        take: impl FnOnce(&mut OutputState) -> Option<T>,
    ) -> Poll<T> {
        let mut state = self.state();
        state.reader = Some(cx.waker().clone());
        take(&mut state).map_or(Poll::Pending, Poll::Ready)
    }

    /// Takes the point-in-time copy. There are two identical iterators, because the size must be
    /// computed before the copy is sent.
    pub fn poll_copies(&self, cx: &mut Context) -> Poll<Result<[Parts; 2], CloseReason>> {
        self.poll(cx, |it| it.copies.take().map(Ok).or_else(|| it.closed.clone().map(Err)))
    }

    /// Takes the oldest effects.
    pub fn poll_effects(&self, cx: &mut Context) -> Poll<Vec<u8>> {
        self.poll(cx, |it| it.effects.pop_front().inspect(|part| it.waiting -= part.len()))
    }

    /// Returns `Ready` once the buffer is closed.
    pub fn poll_closed(&self, cx: &mut Context) -> Poll<CloseReason> {
        self.poll(cx, |it| it.closed.clone())
    }

    /// Returns the size of all effects so far, which a replica calls its offset.
    pub fn produced(&self) -> u64 {
        self.state().produced
    }

    /// Returns the size of the effects that are still buffered.
    pub fn waiting(&self) -> usize {
        self.state().waiting
    }

    /// Drops the buffered effects and rejects further ones. If it is called again, the first reason
    /// is kept.
    pub fn close(&self, why: CloseReason) {
        self.state().close(why);
    }

    /// Appends complete commands. Returns whether the buffer is still open.
    pub fn push(&self, pieces: &[&[u8]]) -> bool {
        let (mut state, size) = (self.state(), pieces.iter().map(|it| it.len()).sum::<usize>());
        if state.waiting + size > self.terms.max_buffered_bytes {
            state.close(CloseReason::Full);
        }
        if state.closed.is_none() && size > 0 {
            let mut part = state.effects.pop_back_if(|it| it.len() < PART_SIZE).unwrap_or_default();
            pieces.iter().for_each(|piece| part.extend_from_slice(piece));
            state.effects.push_back(part);
            state.waiting += size;
            state.produced += size as u64;
            state.wake();
        }
        state.closed.is_none()
    }

    pub(crate) fn begin(&self, copies: [Parts; 2]) {
        let mut state = self.state();
        state.copies = state.closed.is_none().then_some(copies);
        state.wake();
    }
}
