//! Records the commands and replies of clients for the linearizability checker. Must never make an
//! outcome more certain than it was, nor omit an operation that may have had an effect.
//!
//! An operation is recorded before it is sent, with an unknown outcome, and its reply is added
//! later: so the history can be checked at any moment, even while clients are running. Operations
//! that certainly had no effect are omitted: refusals that guarantee it, commands that were not
//! sent, and reads without a reply. Keys that no client will use any more can be checked before the
//! rest; their operations are then removed.

mod command_parser;
mod connection;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use linearizability::kv::{self, Bytes, Checked, Command, Operation};
use linearizability::{Event, Linearizability};

pub use connection::{CommandOutcome, Connection};
pub use session::Session;

/// The operations of all clients on a cluster that had no keys at first.
#[derive(Debug)]
pub struct History {
    start: Instant,
    processes: AtomicU64,
    kept: Mutex<Kept>,
    /// Result for the operations that [`History::check_and_prune`] has checked. Locked before
    /// `kept`, and for as long as a check takes.
    checked_before: Mutex<Checked>,
}

#[derive(Debug, Default)]
struct Kept {
    /// Operations by number, in the order in which they were sent.
    events: BTreeMap<u64, Event<Operation>>,
    next: u64,
    unchecked: Unchecked,
    /// Operations that `check_and_prune` has checked and not found linearizable, kept for people to
    /// read.
    unexplained: Vec<Event<Operation>>,
}

/// Keys that cannot be checked, because a command that the checker does not know has changed them,
/// or because their operations were removed.
#[derive(Debug)]
enum Unchecked {
    Keys(BTreeSet<Bytes>),
    /// All keys: a command that removes every key may still take effect at any time.
    All,
}

impl Default for Unchecked {
    fn default() -> Unchecked {
        Unchecked::Keys(BTreeSet::new())
    }
}

/// Result of checking a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckResult {
    /// The checker's verdict, with the numbers of operations and keys that it covers.
    pub checked: Checked,
    /// Number of keys that were not checked, because commands that the checker does not know have
    /// changed them, or because an operation names them together with such a key.
    pub unchecked_keys: usize,
    /// Duration of the check.
    pub took: Duration,
}

impl History {
    /// Creates an empty history.
    pub fn new() -> Arc<History> {
        let nothing = Checked {
            verdict: Linearizability::Linearizable,
            operations: 0,
            keys: 0,
            components: 0,
        };
        Arc::new(History {
            start: Instant::now(),
            processes: AtomicU64::new(1),
            kept: Mutex::default(),
            checked_before: Mutex::new(nothing),
        })
    }

    /// Returns the number of recorded operations, without those that
    /// [`check_and_prune`](History::check_and_prune) has removed.
    pub fn len(&self) -> usize {
        self.kept().events.len()
    }

    /// Returns whether [`len`](History::len) is 0.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the recorded operations, with those that
    /// [`check_and_prune`](History::check_and_prune) has not found linearizable. Times are in
    /// nanoseconds since the history was created.
    pub fn events(&self) -> Vec<Event<Operation>> {
        let kept = self.kept();
        kept.unexplained.iter().chain(kept.events.values()).cloned().collect()
    }

    /// Returns the keys with this prefix that recorded operations name.
    pub fn keys(&self, prefix: &[u8]) -> BTreeSet<Bytes> {
        let kept = self.kept();
        let keys = kept.events.values().flat_map(keys_of);
        keys.filter(|key| key.starts_with(prefix)).map(<[u8]>::to_vec).collect()
    }

    /// Returns whether [`check_and_prune`](History::check_and_prune) has checked operations and not
    /// found them linearizable, which includes checks that were given up. Never waits for a check.
    pub fn has_violation(&self) -> bool {
        !self.kept().unexplained.is_empty()
    }

    /// Checks all operations up to now.
    pub fn verify(&self) -> CheckResult {
        let start = Instant::now();
        let checked_before = lock_ignoring_poison(&self.checked_before);
        let (events, unchecked_keys) = checkable(&self.kept());
        let checked = both(&checked_before, kv::check(&events));
        CheckResult { checked, unchecked_keys, took: start.elapsed() }
    }

    /// Checks the operations on keys with this prefix, and removes them from the history; only
    /// those not found linearizable are kept, apart from the rest. Does nothing if they cannot be
    /// checked separately. Meant for keys that no client uses any more: later operations on them
    /// are not checked.
    pub fn check_and_prune(&self, prefix: &[u8]) {
        let mut checked_before = lock_ignoring_poison(&self.checked_before);
        let Some(events) = self.take(prefix) else { return };
        let checked = kv::check(&events);
        if checked.verdict != Linearizability::Linearizable {
            self.kept().unexplained.extend(events);
        }
        *checked_before = both(&checked_before, checked);
    }

    /// Removes the operations on keys with this prefix from the history and returns them; `None` if
    /// they cannot be checked separately.
    fn take(&self, prefix: &[u8]) -> Option<Vec<Event<Operation>>> {
        let mut kept = self.kept();
        let Kept { events, unchecked, .. } = &mut *kept;
        let Unchecked::Keys(unchecked) = unchecked else { return None };
        let meant = |event: &Event<Operation>| keys_of(event).any(|key| key.starts_with(prefix));
        let apart = |event: &Event<Operation>| {
            keys_of(event).all(|key| key.starts_with(prefix) && !unchecked.contains(key))
        };
        if !events.values().filter(|event| meant(event)).all(apart) {
            return None;
        }
        let taken: Vec<_> = events.extract_if(.., |_, event| meant(event)).collect();
        unchecked.extend(taken.iter().flat_map(|(_, event)| keys_of(event)).map(<[u8]>::to_vec));
        Some(taken.into_iter().map(|(_, event)| event).filter(may_matter).collect())
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        lock_ignoring_poison(&self.kept)
    }

    /// Records commands that are about to be sent. Returns their numbers.
    fn ask(&self, process: u64, commands: &[Command]) -> Range<u64> {
        let invoked = self.now();
        let mut kept = self.kept();
        let first = kept.next;
        kept.next += commands.len() as u64;
        let events = commands.iter().map(|command| {
            let operation = Operation { commands: vec![command.clone()], replies: None };
            Event { process, invoked, returned: None, operation }
        });
        kept.events.extend((first..).zip(events));
        first..kept.next
    }

    /// Records the reply to an operation.
    fn answer(&self, number: u64, reply: kv::Reply) {
        let returned = self.now();
        if let Some(event) = self.kept().events.get_mut(&number) {
            event.returned = Some(returned);
            event.operation.replies = Some(vec![reply]);
        }
    }

    /// Removes an operation that was not sent, or was refused without effect.
    fn forget(&self, number: u64) {
        self.kept().events.remove(&number);
    }

    /// Excludes keys from all later checks.
    fn leave_out(&self, keys: impl IntoIterator<Item = Bytes>) {
        if let Unchecked::Keys(unchecked) = &mut self.kept().unchecked {
            unchecked.extend(keys);
        }
    }

    /// Excludes keys after a command that removes all of them and that the checker does not know.
    /// `done` says whether it has certainly been executed: then the keys named so far are excluded,
    /// otherwise all keys for ever.
    fn leave_out_all(&self, done: bool) {
        let mut kept = self.kept();
        let Kept { events, unchecked, .. } = &mut *kept;
        match unchecked {
            Unchecked::Keys(keys) if done => {
                keys.extend(events.values().flat_map(keys_of).map(<[u8]>::to_vec));
            }
            _ => *unchecked = Unchecked::All,
        }
    }
}

/// Locks a mutex, even if a thread has panicked while holding it: the history stays usable, since
/// operations are recorded before they are sent.
pub(crate) fn lock_ignoring_poison<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the operations that can be checked, and the number of keys that cannot.
fn checkable(kept: &Kept) -> (Vec<Event<Operation>>, usize) {
    let events: Vec<_> = kept.events.values().filter(|event| may_matter(event)).collect();
    let is_out = |key: &[u8], out: &BTreeSet<&[u8]>| match &kept.unchecked {
        Unchecked::Keys(keys) => keys.contains(key) || out.contains(key),
        Unchecked::All => true,
    };
    let mut out = BTreeSet::new();
    // An operation on several keys can only be checked if all of them can, so exclusion spreads to
    // the other keys.
    loop {
        let before = out.len();
        for event in &events {
            if keys_of(event).any(|key| is_out(key, &out)) {
                out.extend(keys_of(event));
            }
        }
        if out.len() == before {
            break;
        }
    }
    let whole = events.iter().filter(|event| !keys_of(event).any(|key| out.contains(key)));
    (whole.map(|event| (*event).clone()).collect(), out.len())
}

/// Combines the results for two sets of keys.
fn both(one: &Checked, other: Checked) -> Checked {
    let verdict = match (&one.verdict, other.verdict) {
        (Linearizability::NotLinearizable(why), _) => Linearizability::NotLinearizable(why.clone()),
        (_, Linearizability::NotLinearizable(why)) => Linearizability::NotLinearizable(why),
        (Linearizability::Linearizable, Linearizability::Linearizable) => {
            Linearizability::Linearizable
        }
        _ => Linearizability::Unknown,
    };
    Checked {
        verdict,
        operations: one.operations + other.operations,
        keys: one.keys + other.keys,
        components: one.components + other.components,
    }
}

fn keys_of(event: &Event<Operation>) -> impl Iterator<Item = &[u8]> {
    event.operation.commands.iter().flat_map(Command::keys)
}

/// Returns whether an operation matters to the checker. A read without a reply does not.
fn may_matter(event: &Event<Operation>) -> bool {
    event.operation.replies.is_some() || event.operation.commands.iter().any(Command::is_write)
}

impl CheckResult {
    /// Returns whether a single copy of the data could have given all replies.
    pub fn is_linearizable(&self) -> bool {
        self.checked.verdict == Linearizability::Linearizable
    }
}

#[cfg(test)]
mod tests;
