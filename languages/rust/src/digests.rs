//! Whether the nodes' machines agree: each node sends the digest of its state after every
//! thousandth entry. Must never say that a node differs unless a majority of the members agree on
//! another digest.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use messages::NodeId;
use tokio::sync::Notify;

/// Number of entries between two digests.
const EVERY: u64 = 1_000;
/// Number of indices whose digests are remembered.
const REMEMBERED: usize = 16;

/// The digests of all nodes. Clones share them.
#[derive(Clone, Default)]
pub struct Digests(Arc<SharedDigests>);

#[derive(Default)]
struct SharedDigests {
    /// This node's digest after the last command.
    latest: AtomicU64,
    state: Mutex<State>,
    new: Notify,
}

#[derive(Default)]
struct State {
    /// This node's digest and those of the others, by index.
    known: BTreeMap<u64, Known>,
    /// Digests of this node that were not sent yet.
    unsent: Vec<(u64, u64)>,
}

#[derive(Default)]
struct Known {
    own: Option<u64>,
    others: BTreeMap<NodeId, u64>,
}

impl Digests {
    /// Notes this node's digest after a command.
    pub fn set_latest(&self, digest: u64) {
        self.0.latest.store(digest, Ordering::Relaxed);
    }

    /// Returns this node's digest after the last command.
    pub fn latest(&self) -> u64 {
        self.0.latest.load(Ordering::Relaxed)
    }

    /// Notes this node's digest after the entry with this index, if it is one that is compared.
    pub fn note(&self, index: u64, digest: u64) {
        if index == 0 || !index.is_multiple_of(EVERY) {
            return;
        }
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.at(index).own = Some(digest);
        state.unsent.push((index, digest));
        drop(state);
        self.0.new.notify_one();
    }

    /// Notes another node's digest.
    pub fn hear(&self, from: NodeId, index: u64, digest: u64) {
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.at(index).others.insert(from, digest);
        drop(state);
        self.0.new.notify_one();
    }

    /// Waits until a digest is to be sent or compared. Returns this node's new digests with their
    /// indices, and the index where a majority of `members` nodes has another one.
    pub async fn news(&self, members: usize) -> (Vec<(u64, u64)>, Option<u64>) {
        self.0.new.notified().await;
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        let differs = |(index, known): (&u64, &Known)| known.differs(members).then_some(*index);
        let differing = state.known.iter().find_map(differs);
        (std::mem::take(&mut state.unsent), differing)
    }
}

impl State {
    fn at(&mut self, index: u64) -> &mut Known {
        if self.known.len() >= REMEMBERED && !self.known.contains_key(&index) {
            self.known.pop_first();
        }
        self.known.entry(index).or_default()
    }
}

impl Known {
    fn differs(&self, members: usize) -> bool {
        let Some(own) = self.own else { return false };
        let count = |digest: &u64| self.others.values().filter(|other| *other == digest).count();
        self.others.values().any(|digest| *digest != own && count(digest) > members / 2)
    }
}
