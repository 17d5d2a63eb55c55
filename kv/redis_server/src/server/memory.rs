//! A node's view of the cluster's memory limit, and its warnings about it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use config::limits::Limit;
use console::units::rounded_size;
use log::{info, warn};
use messages::{NodeId, Operation};
use servers::group::api::{Batch, Trouble};
use states::Time;
use store::arguments::Arguments;
use store::capacity::{Capacity, VoterReport};
use store::memory_commands::{self, Gauge};
use store::scope::Scope;

use super::RedisServer;
use super::memory_pressure::MemoryPressure;
use super::replicas::MAX_REPLICAS;

/// A node warns when the data exceeds this percentage of the limit.
const WARNING_START_PERCENT: u64 = 80;
/// The warning ends when the data falls below this percentage of the limit.
const WARNING_END_PERCENT: u64 = 75;

/// The buffers of all clients together may use a node's memory divided by this.
const CLIENT_BUDGET_DIVISOR: u64 = 8;
/// Lower bound of the clients' budget while there is no memory pressure.
const MIN_CLIENT_BUDGET_BYTES: u64 = 32 << 20;
/// Under memory pressure, the budget for clients is further divided by this.
const PRESSURE_DIVISOR: u64 = 8;

/// This node's memory size, and its store's memory usage when it was last polled.
#[derive(Default)]
pub struct Memory {
    /// This node's memory size and configured limit; `None` if the server was not given them.
    pub host: Cell<Option<VoterReport>>,
    /// The data may date from a level that had no memory limit.
    pub predates_limits: Cell<bool>,
    pub pressure: Rc<MemoryPressure>,
    /// Held by the one connection that may retry a write that waits for eviction. The others queue.
    pub eviction_turn: tokio::sync::Mutex<()>,
    last_gauge: RefCell<Gauge>,
    /// Since when the store is nearly full.
    nearly_full_since: RefCell<Option<Time>>,
    /// Since when this node has had too little memory for the data, and the limit that its memory
    /// allows.
    shortfall: Cell<Option<(Time, u64)>>,
}

impl Memory {
    /// Returns the memory budget of all clients together, in bytes.
    pub fn client_budget(&self) -> usize {
        let bytes = self.host.get().map_or(u64::MAX, |host| host.memory) / CLIENT_BUDGET_DIVISOR;
        let parts = if self.pressure.is_active() { PRESSURE_DIVISOR } else { 1 };
        usize::try_from(bytes.max(MIN_CLIENT_BUDGET_BYTES) / parts).unwrap_or(usize::MAX)
    }

    /// Returns how many bytes of changes may wait for one replica.
    pub fn replica_budget(&self) -> usize {
        (self.client_budget() / MAX_REPLICAS).max(MIN_CLIENT_BUDGET_BYTES as usize)
    }

    /// Returns the store's memory usage and limits, as they were last polled.
    pub fn gauge(&self) -> Gauge {
        self.last_gauge.borrow().clone()
    }

    /// Returns how many bytes of data a new member must be able to hold.
    pub fn needed_capacity(&self) -> u64 {
        let Gauge { used, capacity, .. } = &*self.last_gauge.borrow();
        capacity.needed_by_new_node(*used).unwrap_or(0)
    }

    /// Keeps a batch's reads, except `TOUCH`, from affecting the eviction order, for `CLIENT
    /// NO-TOUCH`.
    pub fn apply_no_touch(&self, batch: &mut Batch) {
        if !self.last_gauge.borrow().capacity.policy().needs_read_tracking() {
            return;
        }
        for operation in &mut batch.operations {
            let Operation::Query(query) = operation else { continue };
            let mut request = Arguments::decode_unchecked(query);
            Scope::take(&mut request);
            if !request.shift().eq_ignore_ascii_case(b"touch") {
                *query = memory_commands::untracked_query(query).into();
            }
        }
    }

    /// Stores a new gauge, and logs changes of the limit and of the warning.
    pub fn update_gauge(&self, gauge: Gauge, now: Time) {
        let terms = |capacity: &Capacity| (capacity.limit(), capacity.policy());
        if terms(&gauge.capacity) != terms(&self.last_gauge.borrow().capacity) {
            log_limit(&gauge.capacity);
        }
        let was_nearly_full = self.nearly_full_since.borrow().is_some();
        let percent = if was_nearly_full { WARNING_END_PERCENT } else { WARNING_START_PERCENT };
        // A cache is meant to be at its limit, so only what cannot be evicted counts.
        let is_above = |limit| gauge.unevictable() > limit / 100 * percent;
        let is_nearly_full = gauge.is_full() || gauge.capacity.limit().is_some_and(is_above);
        self.pressure.is_logged.set(!gauge.capacity.under_pressure.is_empty());
        self.last_gauge.replace(gauge);
        if is_nearly_full != was_nearly_full {
            self.nearly_full_since.replace(is_nearly_full.then_some(now));
            match self.warning(now) {
                Some(warning) => warn!("{}", warning.text),
                None => info!("the data is within the memory limit again"),
            }
        }
    }

    /// Returns the warning of a store that is nearly full.
    pub fn warning(&self, now: Time) -> Option<Trouble> {
        let (since, gauge) = ((*self.nearly_full_since.borrow())?, self.last_gauge.borrow());
        let limit = gauge.capacity.limit()?;
        let (policy, kept) = (gauge.capacity.policy(), rounded_size(gauge.unevictable()));
        let state = match (gauge.is_full(), policy.evicts()) {
            (true, _) => "writes are refused".to_owned(),
            (false, false) => "at the limit, writes are refused".to_owned(),
            (false, true) => format!(
                "{} cannot evict {kept} of it, so at the limit all other keys are evicted, and then \
                 writes are refused",
                policy.name()
            ),
        };
        let text = format!(
            "the data uses {} of {}; {state}: delete keys, or raise maxmemory",
            rounded_size(gauge.used),
            rounded_size(limit)
        );
        Some(Trouble { kind: "memory", about: None, lasts: (now - since).0, text })
    }

    /// Notes whether this node is too small for the data, and logs a change.
    pub fn update_shortfall(&self, node: NodeId, now: Time) {
        let Gauge { used, capacity, .. } = &*self.last_gauge.borrow();
        let allowed =
            self.host.get().and_then(|host| capacity.unintended_lower_limit(node, host, *used));
        let since = self.shortfall.get().map(|(since, _)| since);
        self.shortfall.set(allowed.map(|allowed| (since.unwrap_or(now), allowed)));
        match (since, self.shortfall_warning(now)) {
            (None, Some(warning)) => warn!("{}", warning.text),
            (Some(_), None) => info!("this node has enough memory for the cluster's data again"),
            _ => {}
        }
    }

    /// Returns the warning of a node that is too small for the data.
    pub fn shortfall_warning(&self, now: Time) -> Option<Trouble> {
        let (since, allowed) = self.shortfall.get()?;
        let [allowed, used] = [allowed, self.last_gauge.borrow().used].map(rounded_size);
        let text = format!(
            "this node is too small for the data: its memory or storage.maxmemory allows \
             {allowed}, but the data uses {used}. The cluster's limit is unchanged, so this node \
             may run out of memory: add memory, delete keys, or lower maxmemory with CONFIG SET"
        );
        Some(Trouble { kind: "small-node", about: None, lasts: (now - since).0, text })
    }

    /// Returns the rows for `raft status`, given the bytes that the clients' buffers currently use.
    pub fn limits(&self, of_clients: usize) -> [Limit; 2] {
        let Gauge { used, capacity, .. } = &*self.last_gauge.borrow();
        let row = |name: &str, used, limit, key: &str, then: &str| Limit {
            name: name.into(),
            used: Some(used),
            limit,
            unit: "bytes".into(),
            also: None,
            key: Some(key.into()),
            then: then.into(),
        };
        let then = if capacity.policy().evicts() { "keys are evicted" } else { "refused: OOM" };
        let (most, dropped) =
            (self.client_budget() as u64, "the client with the largest buffers is disconnected");
        [
            row("data", *used, capacity.limit(), "storage.maxmemory", then),
            row("buffers_of_clients", of_clients as u64, Some(most), "node.memory", dropped),
        ]
    }
}

/// Logs the limit in force, and where it comes from.
fn log_limit(capacity: &Capacity) {
    let (Some(limit), Some((_, smallest))) = (capacity.limit(), capacity.smallest_voter()) else {
        return;
    };
    let [limit_text, memory, safe] =
        [limit, smallest.memory, smallest.safe_limit()].map(rounded_size);
    let policy = capacity.policy().name();
    if limit > smallest.safe_limit() {
        warn!(
            "maxmemory is {limit_text} ({policy}), but the smallest voter has {memory}, which can \
             safely hold only {safe}"
        );
    } else if capacity.explicit_limit().is_some() {
        info!("maxmemory is {limit_text} ({policy})");
    } else {
        info!("maxmemory is {limit_text} ({policy}), since the smallest voter has {memory}");
    }
}

impl RedisServer {
    /// Updates this node's memory size.
    pub fn set_host_memory(&self, memory: u64) {
        self.memory.host.update(|host| host.map(|host| VoterReport { memory, ..host }));
    }

    /// Returns `used_memory` as it was last polled.
    pub fn used_memory(&self) -> u64 {
        self.memory.gauge().used
    }

    /// Returns whether the process is close to running out of memory.
    pub fn is_short_of_memory(&self) -> bool {
        self.memory.pressure.is_active()
    }

    /// Returns the limits of the data and of the clients' buffers.
    pub(crate) fn memory_limits(&self) -> [Limit; 2] {
        self.memory.limits(self.client_bytes.get())
    }
}
