//! The three parts of a store. What an entry does must follow from the entry and the [`Replicated`]
//! part alone.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use messages::Level;

use crate::capacity::{Capacity, Limits};
use crate::events::Events;
use crate::events::counts::Count;
use crate::events::keys::{Classes, Noting};
use crate::feed::Feed;
use crate::keyspace::database::Databases;
use crate::keyspace::journal::Journal;
use crate::keyspace::meter::Meter;
use crate::keyspace::recent_reads::Reads;
use crate::keyspace::removals::Removals;
use crate::keyspace::replica_writer::Effects;
use crate::link::Link;
use crate::memory::deadline::Clock;
use crate::memory::hasher::Hasher;
use crate::parameters::Parameters;
use crate::protocol::scope::Scope;
use crate::scripts::Scripts;
use crate::scripts::step_budget::Allowance;
use crate::scripts::trace::Tracer;
use crate::staged_requests::Staged;
use crate::subscriptions::Subscriptions;
use crate::users::mirror::Mirror;
use crate::users::registry::Users;

/// What all nodes share after the same entry. Snapshots and digests name each field, so a new one
/// does not compile until they handle it.
#[derive(Debug, Default)]
pub struct Replicated {
    pub databases: Databases,
    pub scripts: Scripts,
    /// Below [`Level::NINTH`], each node has a hasher of its own, and so its own order of keys.
    pub hasher: Hasher,
    pub users: Arc<Users>,
    /// The level by whose rules commands are applied.
    pub level: Level,
    /// The time of the last entry.
    pub now: Clock,
    /// Microseconds by which the wall clocks are ahead of the log time, as the log recorded it
    /// last. `now` adopts it in `follow_wall`.
    pub logged_ahead: i64,
    /// Versions of removed keys, for `WATCH` of absent keys.
    pub removals: Removals,
    /// Revision of the command that is being applied or was applied last. No key has a higher
    /// version.
    pub revision: u64,
    pub capacity: Capacity,
    /// What follows from `capacity`.
    pub limits: Limits,
    pub parameters: Parameters,
    pub subscriptions: Subscriptions,
    /// The events of keys that subscribers get.
    pub notified: Classes,
    pub feed: Feed,
    pub link: Link,
    pub staged: Staged,
}

/// The request that is being applied, and the budgets of its entry. Each entry starts from the
/// default, so nothing here can outlive a snapshot.
#[derive(Debug, Default)]
pub struct Request {
    pub scope: Scope,
    pub draws: Draws,
    /// The [work](super::work_costs) of commands at level 9, until a script pays for it.
    pub work: AtomicUsize,
    pub allowance: Allowance,
    pub of_entry: Meter,
    /// Whether a request of an entry runs, and not a query.
    pub is_applying: bool,
    /// The bytes that were in use when it began, without those that earlier requests have left to
    /// eviction. It is 0 unless keys can be evicted.
    pub used_before: usize,
    /// Number of keys that the entry's requests have evicted beyond their own shares.
    pub evicted_in_common: usize,
    /// Whether one of them was refused until more are evicted. The later ones must not overtake it.
    pub awaits_eviction: bool,
    /// Whether one of them must wait for data. The later ones must not overtake it either.
    pub is_blocked: bool,
    /// Number of deadlines that it has set.
    pub deadlines_set: usize,
    pub journal: Journal,
    /// Whether it is for a client that has waited with it.
    pub has_slept: bool,
    pub tracer: Tracer,
    /// A bit for each database that it has flushed, for the audit trail.
    pub flushed: u16,
}

impl Request {
    /// Keeps only the buffer of the journal, which is empty between requests.
    pub fn begin_entry(&mut self) {
        *self = Request { journal: std::mem::take(&mut self.journal), ..Request::default() };
    }
}

/// The draws since the last command began, so that those of a script or a pipeline differ.
#[derive(Debug, Default)]
pub struct Draws {
    /// Those of reads and those of writes: not every node runs a read.
    pub counts: [AtomicU64; 2],
    /// Whether a write runs, or a read that such a script has called.
    pub is_writing: bool,
}

/// What differs between nodes: their listeners, replicas and queries. It is private to `keyspace`,
/// so command handlers cannot read it.
#[derive(Debug, Default)]
pub(super) struct Local {
    /// Shows the users to this node's server.
    pub mirror: Mirror,
    pub of_queries: Meter,
    pub reads: Reads,
    /// Look-ups that have found no key. One command may make several for the same key.
    pub failed_lookups: Count,
    pub noting: Noting,
    pub events: Events,
    pub effects: Effects,
    /// Tells this store from the others that share its events.
    pub successor: u64,
    /// Whether an entry has come. A store that is only being restored tells no events.
    pub is_serving: bool,
}
