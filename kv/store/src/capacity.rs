//! The memory limit of the store, from level 10 on: the settings of operators, the memory that
//! voters have reported, and the limits derived from both. All of it is replicated state.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Level, NodeId};

use crate::protocol::arguments::{self, Arguments};
use crate::protocol::limits::{MAX_REPLY, MAX_REQUEST, MAX_UNSTAGED, MIN_STEPS};

/// Marks the snapshot chunk that holds the [`Capacity`].
pub(crate) const MARK: &[u8] = b"capacity";

/// In the capacity chunk, precedes the id of each voter that is under memory pressure.
const PRESSURE_MARK: &[u8] = b"pressed";
/// In the capacity chunk, precedes each member whose memory does not count for the limit.
const UNCOUNTED_MARK: &[u8] = b"uncounted";
/// In the capacity chunk, precedes the eviction debt. It is omitted if the debt is 0.
const DEBT_MARK: &[u8] = b"debt";

const MIB: u64 = 1 << 20;

/// The number of bytes by which a request may exceed the memory limit, even if the limit is tiny.
pub(crate) const MIN_OVERSHOOT: u64 = 17 * MIB;

/// The memory that a node needs for the program itself, regardless of the size of the data.
const PROGRAM_OVERHEAD: u64 = 64 * MIB;

/// On a small node, the memory left after [`PROGRAM_OVERHEAD`] is divided by this to get the limit.
/// A transaction can keep an old copy of the data, and a command may need as much again.
const SMALL_NODE_DIVISOR: u64 = 4;

/// On a large node, the data may use half of the memory, provided that this many bytes remain.
/// Temporary copies take a smaller share there than on a small node.
const LARGE_NODE_RESERVE: u64 = 1024 * MIB;

/// A member's memory is divided by this to get the maximum request size. The client's connection,
/// the log, the staged parts, the joined request, the value and a snapshot may each hold a copy.
pub const REQUEST_MEMORY_DIVISOR: u64 = 16;

/// Returns the size of the largest request that a member with `memory` bytes can accept.
pub fn largest_request(memory: u64) -> usize {
    (memory / REQUEST_MEMORY_DIVISOR).clamp(MAX_UNSTAGED as u64, MAX_REQUEST as u64) as usize
}

/// Maximum number of nodes whose memory is recorded.
pub(crate) const MAX_HOSTS: usize = 256;

/// Which keys an eviction policy may remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvictionScope {
    All,
    Expiring,
}

/// Which keys an eviction policy removes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvictionOrder {
    LeastRecent,
    LeastFrequent,
    Any,
    NextToExpire,
}

/// The policies under their names in Redis. Snapshots hold the names.
const POLICIES: [(&str, Option<(EvictionScope, EvictionOrder)>); 8] = [
    ("volatile-lru", Some((EvictionScope::Expiring, EvictionOrder::LeastRecent))),
    ("volatile-lfu", Some((EvictionScope::Expiring, EvictionOrder::LeastFrequent))),
    ("volatile-random", Some((EvictionScope::Expiring, EvictionOrder::Any))),
    ("volatile-ttl", Some((EvictionScope::Expiring, EvictionOrder::NextToExpire))),
    ("allkeys-lru", Some((EvictionScope::All, EvictionOrder::LeastRecent))),
    ("allkeys-lfu", Some((EvictionScope::All, EvictionOrder::LeastFrequent))),
    ("allkeys-random", Some((EvictionScope::All, EvictionOrder::Any))),
    ("noeviction", None),
];

/// The `maxmemory-policy`, which decides what happens at the memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy(usize);

impl Default for Policy {
    fn default() -> Policy {
        Policy(POLICIES.len() - 1)
    }
}

impl Policy {
    /// The names of all policies.
    pub fn names() -> impl Iterator<Item = &'static str> {
        POLICIES.iter().map(|(name, _)| *name)
    }

    /// Finds a policy by its name, in any case.
    pub fn named(name: &[u8]) -> Option<Policy> {
        Policy::names().position(|known| name.eq_ignore_ascii_case(known.as_bytes())).map(Policy)
    }

    /// Returns the name of the policy in Redis.
    pub fn name(self) -> &'static str {
        POLICIES[self.0].0
    }

    /// Returns whether the policy evicts keys at the memory limit.
    pub fn evicts(self) -> bool {
        self.eviction_rule().is_some()
    }

    /// Returns whether the policy chooses keys by their reads, as LRU and LFU do.
    pub fn needs_read_tracking(self) -> bool {
        matches!(
            self.eviction_rule(),
            Some((_, EvictionOrder::LeastRecent | EvictionOrder::LeastFrequent))
        )
    }

    pub(crate) fn eviction_rule(self) -> Option<(EvictionScope, EvictionOrder)> {
        POLICIES[self.0].1
    }
}

/// The values of `maxmemory` and `maxmemory-policy`. A field is `None` if it was not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Setting {
    /// The limit in bytes. With 0, the limit is derived from the memory of the voters.
    pub bytes: Option<u64>,
    /// The eviction policy.
    pub policy: Option<Policy>,
}

impl Setting {
    /// Fills the unset fields from `other`.
    pub fn or(self, other: Setting) -> Setting {
        Setting { bytes: self.bytes.or(other.bytes), policy: self.policy.or(other.policy) }
    }

    pub(crate) fn words(self) -> [Vec<u8>; 2] {
        [
            self.bytes.map_or_else(Vec::new, encode_decimal),
            self.policy.map_or("", Policy::name).into(),
        ]
    }

    pub(crate) fn take(words: &mut Arguments) -> Option<Setting> {
        let (bytes, policy) = (words.next()?, words.next()?);
        Some(Setting {
            bytes: if bytes.is_empty() { None } else { Some(parse_decimal(bytes)?) },
            policy: if policy.is_empty() { None } else { Some(Policy::named(policy)?) },
        })
    }
}

/// What a voter has reported about its memory and its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterReport {
    /// The memory that its process may take, in bytes.
    pub memory: u64,
    /// The memory settings in the voter's configuration.
    pub configured: Setting,
}

impl VoterReport {
    pub(crate) fn words(self) -> impl Iterator<Item = Vec<u8>> {
        [encode_decimal(self.memory)].into_iter().chain(self.configured.words())
    }

    pub(crate) fn take(words: &mut Arguments) -> Option<VoterReport> {
        Some(VoterReport {
            memory: parse_decimal(words.next()?)?,
            configured: Setting::take(words)?,
        })
    }

    /// Returns how many bytes of data this node can hold without running out of memory, whatever
    /// clients do.
    pub fn safe_limit(self) -> u64 {
        let of_large = (self.memory / 2).min(self.memory.saturating_sub(LARGE_NODE_RESERVE));
        (self.memory.saturating_sub(PROGRAM_OVERHEAD) / SMALL_NODE_DIVISOR)
            .max(of_large)
            .max(8 * MIB)
    }
}

/// The replicated state from which the memory limit is derived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// The most recent settings, from `CONFIG SET` or from a voter's configuration.
    pub setting: Setting,
    /// The voters that have reported their memory.
    pub hosts: BTreeMap<NodeId, VoterReport>,
    /// A lower bound for the limit derived from the voters' memory. It is somewhat more than the
    /// store held when the first voter reported, so that an upgrade does not stop writes.
    min_derived_limit: u64,
    /// Number of keys that were ever evicted.
    pub evicted: u64,
    /// The voters that have reported memory pressure, from level 11 on. While there is one, the
    /// store counts as full.
    pub under_pressure: BTreeSet<NodeId>,
    /// The memory of learners, and of voters that are too small for the data, from level 11 on. It
    /// limits the size of requests, but not the size of the data.
    pub uncounted: BTreeMap<NodeId, u64>,
    /// The eviction debt, from level 12 on: the bytes that requests have added above the limit and
    /// that eviction has not freed yet.
    pub(crate) debt: u64,
}

impl Capacity {
    /// Returns the part of the debt that reduces the memory available to further requests. From
    /// level 13 on, ordinary requests keep the debt within [`MIN_OVERSHOOT`], so none is refused
    /// because of it.
    pub(crate) fn blocking_debt(&self, level: Level) -> usize {
        let tolerated = if level >= Level::THIRTEENTH { MIN_OVERSHOOT } else { 0 };
        self.debt.saturating_sub(tolerated) as usize
    }

    /// Returns whether a write that adds this many bytes need not wait for eviction.
    pub fn has_evicted_enough_for(&self, bytes: usize, level: Level) -> bool {
        self.blocking_debt(level) <= Limits::of(self.limit()).overshoot.saturating_sub(bytes)
    }

    /// Returns the memory that a member has reported most recently.
    pub fn memory_of(&self, node: NodeId) -> Option<u64> {
        self.uncounted.get(&node).copied().or_else(|| Some(self.hosts.get(&node)?.memory))
    }

    /// Returns how many bytes all staged requests may have together.
    pub(crate) fn max_staged_bytes(&self) -> u64 {
        let all =
            self.hosts.values().map(|host| host.memory).chain(self.uncounted.values().copied());
        (all.min().unwrap_or(0) / REQUEST_MEMORY_DIVISOR).min(4 * MAX_REQUEST as u64)
    }

    pub(crate) fn record_uncounted_memory(&mut self, node: NodeId, memory: Option<u64>) {
        self.uncounted.remove(&node);
        if self.uncounted.len() < MAX_HOSTS {
            self.uncounted.extend(memory.map(|memory| (node, memory)));
        }
    }

    /// Returns the voter with the least memory.
    pub fn smallest_voter(&self) -> Option<(NodeId, VoterReport)> {
        self.hosts.iter().map(|(node, host)| (*node, *host)).min_by_key(|(_, host)| host.memory)
    }

    /// Returns how many bytes of data a new node must be able to hold: the `used` bytes, but at most
    /// nine tenths of what the smallest voter can, since hosts of one kind differ a little. It is
    /// `None` until a voter reports its memory.
    pub fn needed_by_new_node(&self, used: u64) -> Option<u64> {
        self.smallest_voter().map(|(_, host)| (host.safe_limit() / 10 * 9).min(used))
    }

    /// Returns the limit that an operator has set explicitly, in bytes.
    pub fn explicit_limit(&self) -> Option<u64> {
        self.setting.bytes.filter(|bytes| *bytes > 0)
    }

    /// Returns the limit in force, in bytes. It is `None` until a limit is set or a voter reports
    /// its memory.
    pub fn limit(&self) -> Option<u64> {
        self.explicit_limit()
            .or_else(|| Some(self.smallest_voter()?.1.safe_limit().max(self.min_derived_limit)))
    }

    /// Returns the policy in force.
    pub fn policy(&self) -> Policy {
        self.setting.policy.unwrap_or_default()
    }

    pub(crate) fn set(&mut self, setting: Setting) {
        self.setting = setting.or(self.setting);
        if self.explicit_limit().is_some() {
            self.min_derived_limit = 0;
        }
    }

    /// Records a voter's report. A configured value applies only if it differs from the voter's
    /// last report, so that a mere restart does not undo `CONFIG SET`. The configuration of a new
    /// voter applies only to unset values.
    pub(crate) fn record_report(&mut self, node: NodeId, host: VoterReport, used: usize) {
        if self.hosts.is_empty() {
            self.min_derived_limit = (used + used / 4) as u64;
        }
        let new = host.configured;
        match self.hosts.get(&node).map(|before| before.configured) {
            None if self.hosts.len() >= MAX_HOSTS => return,
            None => self.setting = self.setting.or(new),
            Some(old) => {
                if old.bytes != new.bytes {
                    self.setting.bytes = new.bytes;
                }
                if old.policy != new.policy {
                    self.setting.policy = new.policy;
                }
            }
        }
        self.hosts.insert(node, host);
        self.uncounted.remove(&node);
    }

    /// Returns the [`lowered_limit`](Self::lowered_limit), unless the operator intended it. That is
    /// the case if a known voter has `maxmemory` configured and has not lost memory.
    pub fn unintended_lower_limit(
        &self,
        node: NodeId,
        host: VoterReport,
        used: u64,
    ) -> Option<u64> {
        let is_edited =
            |old: &VoterReport| old.memory <= host.memory && host.configured.bytes.is_some();
        if self.hosts.get(&node).is_some_and(is_edited) {
            return None;
        }
        self.lowered_limit(node, host, used)
    }

    /// Returns the limit that would apply after this report, if it is below both the current limit
    /// and the `used` bytes.
    pub fn lowered_limit(&self, node: NodeId, host: VoterReport, used: u64) -> Option<u64> {
        let (needed, mut after) = (self.limit()?.min(used), self.clone());
        after.record_report(node, host, used as usize);
        after.limit().filter(|limit| *limit < needed)
    }

    /// Returns the snapshot chunk, or `None` if the state equals that of a new store.
    pub(crate) fn chunk(&self) -> Option<Vec<u8>> {
        (*self != Capacity::default()).then(|| self.encode())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut words = vec![
            MARK.to_vec(),
            encode_decimal(self.min_derived_limit),
            encode_decimal(self.evicted),
        ];
        words.extend(self.setting.words());
        for (node, host) in &self.hosts {
            words.push(encode_decimal(node.0));
            words.extend(host.words());
        }
        words.extend(
            self.under_pressure
                .iter()
                .flat_map(|node| [PRESSURE_MARK.to_vec(), encode_decimal(node.0)]),
        );
        for (node, memory) in &self.uncounted {
            words.extend([
                UNCOUNTED_MARK.to_vec(),
                encode_decimal(node.0),
                encode_decimal(*memory),
            ]);
        }
        if self.debt > 0 {
            words.extend([DEBT_MARK.to_vec(), encode_decimal(self.debt)]);
        }
        arguments::encode(words.iter().map(Vec::as_slice))
    }

    /// Decodes the words after [`MARK`]. Returns `None` if they are invalid.
    pub(crate) fn take(words: &mut Arguments) -> Option<Capacity> {
        let (min_derived_limit, evicted) =
            (parse_decimal(words.next()?)?, parse_decimal(words.next()?)?);
        let (setting, mut hosts) = (Setting::take(words)?, BTreeMap::new());
        let (mut pressed, mut uncounted, mut debt) = (BTreeSet::new(), BTreeMap::new(), 0);
        while let Some(first) = words.next() {
            if first == PRESSURE_MARK {
                pressed.insert(parse_node_id(words.next()?)?);
            } else if first == UNCOUNTED_MARK {
                uncounted.insert(parse_node_id(words.next()?)?, parse_decimal(words.next()?)?);
            } else if first == DEBT_MARK {
                debt = parse_decimal(words.next()?)?;
            } else {
                hosts.insert(parse_node_id(first)?, VoterReport::take(words)?);
            }
        }
        Some(Capacity {
            setting,
            hosts,
            min_derived_limit,
            evicted,
            under_pressure: pressed,
            uncounted,
            debt,
        })
    }
}

pub(crate) fn encode_decimal(number: u64) -> Vec<u8> {
    number.to_string().into_bytes()
}

pub(crate) fn parse_decimal(word: &[u8]) -> Option<u64> {
    str::from_utf8(word).ok()?.parse().ok()
}

pub(crate) fn parse_node_id(word: &[u8]) -> Option<NodeId> {
    parse_decimal(word).map(NodeId)
}

/// The limits that follow from a memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of data above which writes are refused, or keys evicted.
    pub data: usize,
    /// Bytes by which one request may grow the data beyond `data`.
    pub overshoot: usize,
    /// Maximum size of a string, and of the replies to one request or batch, in bytes.
    pub reply: usize,
    /// Maximum temporary memory of a running request, in bytes. Below level 12, the request itself
    /// and its reply do not count, and the limit applies to each command separately.
    pub scratch: usize,
    /// Maximum work of one request, in steps.
    pub steps: u32,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits::of(None)
    }
}

impl Limits {
    /// Returns the limits for a memory limit in bytes. `None` means unlimited.
    pub fn of(limit: Option<u64>) -> Limits {
        let data = limit.unwrap_or(u64::MAX).min(1 << 60);
        Limits {
            data: data as usize,
            overshoot: (data / 8).max(MIN_OVERSHOOT) as usize,
            reply: (data / 2).clamp(17 * MIB, MAX_REPLY as u64) as usize,
            scratch: data.clamp(32 * MIB, (data / 4).clamp(256 * MIB, 2048 * MIB)) as usize,
            steps: (data * 4).clamp(MIN_STEPS.into(), 1 << 29) as u32,
        }
    }
}
