//! Hands applied commands to subscribers. Must never wait for one, and never skip a command without
//! a [`Change::Reset`] in its place.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::Notify;

use crate::group::apply::applier::Change;
use crate::os::panics::lock;

/// Maximum size of the commands that wait for one subscriber, in bytes.
const BACKLOG: usize = 16 << 20;

/// The subscribers of one node.
#[derive(Debug, Default)]
pub struct Feed(Mutex<Vec<Weak<Subscription>>>);

/// The changes that wait for one subscriber.
#[derive(Debug, Default)]
pub struct Subscription {
    queue: Mutex<Queue>,
    news: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    changes: VecDeque<Change>,
    bytes: usize,
}

impl Feed {
    /// Returns a subscription that begins with a reset.
    pub fn subscribe(&self) -> Arc<Subscription> {
        let subscription = Arc::<Subscription>::default();
        subscription.add(&[Change::Reset]);
        lock(&self.0).push(Arc::downgrade(&subscription));
        subscription
    }

    pub(super) fn has_subscribers(&self) -> bool {
        let mut subscriptions = lock(&self.0);
        subscriptions.retain(|subscription| subscription.strong_count() > 0);
        !subscriptions.is_empty()
    }

    pub(super) fn publish(&self, changes: &[Change]) {
        if !changes.is_empty() {
            lock(&self.0).iter().filter_map(Weak::upgrade).for_each(|each| each.add(changes));
        }
    }
}

impl Subscription {
    /// Waits for the next change. Cancel safe.
    pub async fn next(&self) -> Change {
        loop {
            if let Some(change) = self.take() {
                return change;
            }
            self.news.notified().await;
        }
    }

    fn take(&self) -> Option<Change> {
        let mut queue = lock(&self.queue);
        queue.changes.pop_front().inspect(|change| queue.bytes -= size(change))
    }

    fn add(&self, changes: &[Change]) {
        let mut queue = lock(&self.queue);
        for change in changes {
            if queue.bytes + size(change) > BACKLOG {
                *queue = Queue { changes: [Change::Reset].into(), bytes: size(&Change::Reset) };
            }
            queue.bytes += size(change);
            queue.changes.push_back(change.clone());
        }
        self.news.notify_one();
    }
}

fn size(change: &Change) -> usize {
    match change {
        Change::Applied { command, .. } => size_of::<Change>() + command.len(),
        Change::Reset => size_of::<Change>(),
    }
}
