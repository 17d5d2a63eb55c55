//! Where a store leaves what a Redis that replicates it must get: a copy of one moment, and then the
//! effects of all later requests. It is closed rather than have a hole, or grow without a bound.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use crate::types::export_target::{Target, Unsupported};

/// Size from which on a part of the effects takes no more, in bytes.
const PART: usize = 64 << 10;

/// The parts of an RDB file.
pub type Parts = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// Why an outlet takes no more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// Nobody reads it any more.
    Left,
    /// More effects wait than it may hold.
    Full,
    /// A snapshot has replaced the store.
    Gap,
    /// The wall clocks have moved against the log time, so times to live end at other times of day
    /// than it was told.
    ClocksMoved,
    /// The store is half loaded from another server.
    Loading,
    /// The store has something that the target cannot hold.
    Unsupported(Unsupported),
}

/// What an outlet is for.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// The number by which an entry of the log names it.
    pub ticket: u64,
    /// The server that reads it.
    pub target: Target,
    /// Whether what that cannot hold is left out.
    pub drops: bool,
    /// Size of the effects that may wait, in bytes.
    pub most: usize,
}

/// The way from a store to one replica.
pub struct Outlet {
    /// What it is for.
    pub terms: Terms,
    content: Mutex<Content>,
}

#[derive(Default)]
struct Content {
    copies: Option<[Parts; 2]>,
    effects: VecDeque<Vec<u8>>,
    waiting: usize,
    produced: u64,
    closed: Option<CloseReason>,
    reader: Option<Waker>,
}

impl Content {
    fn wake(&mut self) {
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    fn close(&mut self, why: CloseReason) {
        (self.effects, self.waiting) = (VecDeque::new(), 0);
        self.closed.get_or_insert(why);
        self.wake();
    }
}

impl fmt::Debug for Outlet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.terms.fmt(f)
    }
}

impl Outlet {
    pub(super) fn new(terms: Terms) -> Outlet {
        Outlet { terms, content: Mutex::default() }
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn poll<T>(&self, cx: &mut Context, take: impl FnOnce(&mut Content) -> Option<T>) -> Poll<T> {
        let mut content = self.content();
        content.reader = Some(cx.waker().clone());
        take(&mut content).map_or(Poll::Pending, Poll::Ready)
    }

    /// Takes the copy. It comes twice, since its size must be known before it is sent.
    pub fn poll_copies(&self, cx: &mut Context) -> Poll<Result<[Parts; 2], CloseReason>> {
        self.poll(cx, |it| it.copies.take().map(Ok).or_else(|| it.closed.clone().map(Err)))
    }

    /// Takes the oldest effects.
    pub fn poll_effects(&self, cx: &mut Context) -> Poll<Vec<u8>> {
        self.poll(cx, |it| it.effects.pop_front().inspect(|part| it.waiting -= part.len()))
    }

    /// Is ready once the outlet is closed.
    pub fn poll_closed(&self, cx: &mut Context) -> Poll<CloseReason> {
        self.poll(cx, |it| it.closed.clone())
    }

    /// Returns the size of all effects so far, which a replica calls its offset.
    pub fn produced(&self) -> u64 {
        self.content().produced
    }

    /// Returns the size of those that were not taken.
    pub fn waiting(&self) -> usize {
        self.content().waiting
    }

    /// Drops the effects that wait, and takes no more. The first reason stays.
    pub fn close(&self, why: CloseReason) {
        self.content().close(why);
    }

    /// Adds whole commands. Returns whether the outlet is still open.
    pub fn push(&self, pieces: &[&[u8]]) -> bool {
        let (mut content, size) = (self.content(), pieces.iter().map(|it| it.len()).sum::<usize>());
        if content.waiting + size > self.terms.most {
            content.close(CloseReason::Full);
        }
        if content.closed.is_none() && size > 0 {
            let mut part = content.effects.pop_back_if(|it| it.len() < PART).unwrap_or_default();
            pieces.iter().for_each(|piece| part.extend_from_slice(piece));
            content.effects.push_back(part);
            content.waiting += size;
            content.produced += size as u64;
            content.wake();
        }
        content.closed.is_none()
    }

    pub(crate) fn begin(&self, copies: [Parts; 2]) {
        let mut content = self.content();
        content.copies = content.closed.is_none().then_some(copies);
        content.wake();
    }
}
