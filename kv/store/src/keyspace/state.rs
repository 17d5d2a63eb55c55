//! The replicated, per-request and node-local state of a store. The effect of a log entry must
//! depend only on the entry and the [`Replicated`] state.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use messages::Level;

use crate::backlog::Backlog;
use crate::capacity::{Capacity, Limits};
use crate::events::Events;
use crate::events::counts::Count;
use crate::events::keys::{Classes, NotificationState};
use crate::feed::Feed;
use crate::keyspace::database::Databases;
use crate::keyspace::journal::Journal;
use crate::keyspace::meter::Meter;
use crate::keyspace::recent_reads::RecentReads;
use crate::keyspace::removals::Removals;
use crate::keyspace::replica_writer::Effects;
use crate::lanes::{Lanes, Recording};
use crate::link::Link;
use crate::memory::deadline::Clock;
use crate::memory::hasher::Hasher;
use crate::parameters::Parameters;
use crate::protocol::scope::Scope;
use crate::scripts::Scripts;
use crate::scripts::step_budget::StepBudget;
use crate::scripts::trace::Tracer;
use crate::staged_requests::StagedRequests;
use crate::subscriptions::Subscriptions;
use crate::users::mirror::UserMirror;
use crate::users::registry::Users;

/// The state that is identical on all nodes after the same entry. Snapshots and digests list every
/// field, so a new field does not compile until they handle it.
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
    /// Microseconds by which the wall clocks are ahead of the log time, as last recorded in the
    /// log. `sync_wall_clock` copies it into `now`.
    pub logged_wall_offset: i64,
    /// Versions of removed keys, for `WATCH` of absent keys.
    pub removals: Removals,
    /// Revision of the command that is being applied or was applied last. No key has a higher
    /// version.
    pub revision: u64,
    pub capacity: Capacity,
    /// The limits derived from `capacity`.
    pub limits: Limits,
    pub parameters: Parameters,
    pub subscriptions: Subscriptions,
    /// The classes of key events that subscribers receive.
    pub notified: Classes,
    pub feed: Feed,
    pub link: Link,
    pub staged: StagedRequests,
    pub backlog: Backlog,
    pub lanes: Lanes,
}

/// The request that is being applied, and the budgets of its entry. Each entry starts from the
/// default, so nothing here can outlive a snapshot.
#[derive(Debug, Default)]
pub struct Request {
    pub scope: Scope,
    pub random_counters: RandomCounters,
    /// The [work](super::work_costs) of commands at level 9 that has not been charged to a script
    /// yet.
    pub work: AtomicUsize,
    pub allowance: StepBudget,
    pub entry_meter: Meter,
    /// Whether a request of a log entry is running, as opposed to a query.
    pub is_applying: bool,
    /// The memory in use when the request began, excluding the eviction debt of earlier requests.
    /// It is 0 unless keys can be evicted.
    pub used_before: usize,
    /// Number of keys that the entry's requests have evicted beyond their individual quotas.
    pub shared_evictions: usize,
    /// Whether a request of the entry was deferred until more keys are evicted. Later requests must
    /// not overtake it.
    pub awaits_eviction: bool,
    /// Whether the entry has passed admission, and so counts towards the [`Backlog`].
    pub is_admitted: bool,
    /// Whether that backlog was too large when the entry began.
    pub is_behind_backlog: bool,
    /// Whether a request of the entry was deferred because of the backlog. Later requests must not
    /// overtake it.
    pub is_overloaded: bool,
    /// Whether a request of the entry is blocked waiting for data. Later requests must not overtake
    /// it.
    pub is_blocked: bool,
    /// Set while the commands of a proxied connection run.
    pub recording: Option<Recording>,
    /// Number of deadlines that the current request has set.
    pub deadlines_set: usize,
    pub journal: Journal,
    /// Whether the request is a retry for a client that has been blocked.
    pub has_waited: bool,
    pub tracer: Tracer,
    /// One bit for each database that the request has flushed, for the audit log.
    pub flushed: u16,
}

impl Request {
    /// Resets everything for a new entry. Only the journal's buffer is kept, which is empty between
    /// requests.
    pub fn begin_entry(&mut self) {
        *self = Request { journal: std::mem::take(&mut self.journal), ..Request::default() };
    }
}

/// Counts the random numbers generated since the request began, so that successive ones in a script
/// or a pipeline differ.
#[derive(Debug, Default)]
pub struct RandomCounters {
    /// Separate counts for reads and for writes, because not every node runs a read.
    pub counts: [AtomicU64; 2],
    /// Whether a write is running, or a read that a writing script has called.
    pub is_writing: bool,
}

/// What differs between nodes: their listeners, replicas and queries. It is private to `keyspace`,
/// so command handlers cannot read it.
#[derive(Debug, Default)]
pub(super) struct Local {
    /// Publishes the users to this node's server.
    pub mirror: UserMirror,
    pub query_meter: Meter,
    pub reads: RecentReads,
    /// Look-ups that have found no key. One command may make several for the same key.
    pub failed_lookups: Count,
    pub notifications: NotificationState,
    pub events: Events,
    pub effects: Effects,
    /// Distinguishes this store from the earlier and later stores that share its event queue.
    pub generation: u64,
    /// Whether an entry has been applied. A store that is still being restored emits no events.
    pub is_serving: bool,
}
