//! Hands applied commands to subscribers, which share one buffer. Must never wait for a subscriber,
//! and never skip a command without a [`Change::Reset`] in its place.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::Notify;

use crate::group::apply::applier::Change;
use crate::os::panics::lock;

/// Maximum size of the changes that wait, in bytes. The newest one stays, however large it is.
const MAX_BACKLOG_BYTES: u64 = 16 << 20;
/// Memory that a change takes besides its bytes: its slot, spare slots and two allocations.
const OVERHEAD: usize = 2 * size_of::<Change>() + 64;

/// The changes of one node that some subscriber has not read. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Feed(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    buffer: Mutex<Buffer>,
    news: Notify,
}

#[derive(Debug, Default)]
struct Buffer {
    changes: VecDeque<Change>,
    /// The sequence number of the first change in `changes`.
    first: u64,
    bytes: u64,
    limit: u64,
    cursors: Vec<Weak<AtomicU64>>,
}

/// One subscriber's place in the feed.
#[derive(Debug)]
pub struct Subscription {
    feed: Feed,
    /// The sequence number of the subscriber's next change.
    cursor: Arc<AtomicU64>,
    is_new: bool,
}

impl Feed {
    /// Returns a subscription that begins with a reset.
    pub fn subscribe(&self) -> Subscription {
        let mut buffer = lock(&self.0.buffer);
        let cursor = Arc::new(AtomicU64::new(buffer.end()));
        buffer.cursors.push(Arc::downgrade(&cursor));
        Subscription { feed: self.clone(), cursor, is_new: true }
    }

    /// Sets the size of the buffer, up to [`MAX_BACKLOG_BYTES`].
    pub(super) fn limit(&self, bytes: u64) {
        lock(&self.0.buffer).limit = bytes.min(MAX_BACKLOG_BYTES);
    }

    pub(super) fn has_subscribers(&self) -> bool {
        let mut buffer = lock(&self.0.buffer);
        buffer.cursors.retain(|cursor| cursor.strong_count() > 0);
        !buffer.cursors.is_empty()
    }

    /// Adds the changes of a turn, and frees those that all have read.
    pub(super) fn publish(&self, changes: Vec<Change>) {
        let (mut buffer, has_news) = (lock(&self.0.buffer), !changes.is_empty());
        buffer.bytes += changes.iter().map(size).sum::<u64>();
        buffer.changes.extend(changes);
        buffer.trim();
        drop(buffer);
        if has_news {
            self.0.news.notify_waiters();
        }
    }
}

impl Buffer {
    fn end(&self) -> u64 {
        self.first + self.changes.len() as u64
    }

    fn trim(&mut self) {
        let cursors = self.cursors.iter().filter_map(Weak::upgrade);
        let needed = cursors.map(|it| it.load(Ordering::Relaxed)).min().unwrap_or(self.end());
        while (self.first < needed || (self.bytes > self.limit && self.changes.len() > 1))
            && let Some(change) = self.changes.pop_front()
        {
            (self.first, self.bytes) = (self.first + 1, self.bytes - size(&change));
        }
    }
}

impl Subscription {
    /// Waits for the next change. Cancel safe.
    pub async fn next(&mut self) -> Change {
        if std::mem::take(&mut self.is_new) {
            return Change::Reset;
        }
        loop {
            let news = self.feed.0.news.notified();
            if let Some(change) = self.take() {
                return change;
            }
            news.await;
        }
    }

    /// Takes the next change. A subscriber that has missed changes gets a reset, and continues with
    /// the newest, or it would soon miss more.
    fn take(&self) -> Option<Change> {
        let (buffer, cursor) = (lock(&self.feed.0.buffer), self.cursor.load(Ordering::Relaxed));
        let (change, next) = match cursor.checked_sub(buffer.first) {
            Some(place) => (buffer.changes.get(place as usize)?.clone(), cursor + 1),
            None => (Change::Reset, buffer.end() - 1),
        };
        self.cursor.store(next, Ordering::Relaxed);
        Some(change)
    }
}

fn size(change: &Change) -> u64 {
    match change {
        Change::Applied { command, reply, .. } => (OVERHEAD + command.len() + reply.len()) as u64,
        Change::Reset => OVERHEAD as u64,
    }
}
