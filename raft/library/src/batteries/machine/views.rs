//! Views: copies of all objects at one moment, which transactions read while writes go on.
//!
//! A view shares its blocks with the state machine, so it costs memory only as those are replaced.
//! It is handed over inside the process, since the reply to a query can only be bytes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;

use super::Objects;
use super::blocks::Blocks;
use crate::batteries::Error;
use crate::batteries::wire::Pair;

/// Number of bytes of later writes after which a transaction's snapshot expires. This bounds the
/// memory that old snapshots add to that of the data.
pub const MAX_SNAPSHOT_LAG: u64 = 256 << 20;
/// What a write counts besides its own bytes.
const WRITE_OVERHEAD: u64 = 64;

/// The views that are waiting for a state machine of this process, by their ids.
static REQUESTS: Mutex<BTreeMap<u64, Weak<Slot>>> = Mutex::new(BTreeMap::new());

type Slot = Mutex<Option<Contents>>;

#[derive(Debug)]
pub struct Contents {
    pub objects: Objects,
    /// Copies of maps that also have the transaction's own writes.
    pub drafts: BTreeMap<Bytes, Blocks<Pair>>,
}

#[derive(Debug, Default)]
pub struct View(Arc<Slot>);

/// Lets a query with this id fill a view, until this is dropped.
pub struct ViewRequest(pub u64);

impl Drop for ViewRequest {
    fn drop(&mut self) {
        lock(&REQUESTS).remove(&self.0);
    }
}

impl View {
    pub fn request(&self) -> ViewRequest {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        lock(&REQUESTS).insert(id, Arc::downgrade(&self.0));
        ViewRequest(id)
    }

    pub fn read<T>(
        &self,
        read: impl FnOnce(&mut Contents) -> Result<T, Error>,
    ) -> Result<T, Error> {
        read(lock(&self.0).as_mut().ok_or(Error::SnapshotExpired)?)
    }
}

/// The views that a state machine has filled.
#[derive(Debug, Default)]
pub struct Views {
    written: u64,
    /// Each view with the value that `written` had at its time, oldest first.
    filled: Mutex<VecDeque<(u64, Weak<Slot>)>>,
}

/// A copy of a state machine has filled none.
impl Clone for Views {
    fn clone(&self) -> Views {
        Views::default()
    }
}

impl Views {
    /// Fills the view with this id, if it is waiting. A node may run a query again, and its last
    /// run counts.
    pub fn fill(&self, id: u64, objects: Objects) {
        let requests = lock(&REQUESTS);
        let Some(slot) = requests.get(&id).and_then(Weak::upgrade) else { return };
        *lock(&slot) = Some(Contents { objects, drafts: BTreeMap::new() });
        let mut filled = lock(&self.filled);
        if filled.len() == filled.capacity() {
            filled.retain(|(_, slot)| slot.strong_count() > 0);
            let live = filled.len();
            filled.reserve(live);
        }
        filled.push_back((self.written, Arc::downgrade(&slot)));
    }

    /// Counts a write, and empties the views that are now too old.
    pub fn on_write(&mut self, bytes: usize) {
        self.written += bytes as u64 + WRITE_OVERHEAD;
        let filled = self.filled.get_mut().unwrap_or_else(PoisonError::into_inner);
        let is_too_old = |(since, _): &mut (u64, _)| self.written - *since > MAX_SNAPSHOT_LAG;
        while let Some((_, slot)) = filled.pop_front_if(is_too_old) {
            slot.upgrade().inspect(|slot| *lock(slot) = None);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
