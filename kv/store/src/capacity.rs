//! How much the store may hold, from level 10 on: what operators have set, the memory of the
//! voters, and the limits that follow from these. All of it is replicated state.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Level, NodeId};

use crate::protocol::arguments::{self, Arguments};
use crate::protocol::limits::{MAX_REPLY, MAX_REQUEST, MAX_UNSTAGED};

/// Marks the chunk of a snapshot with the [`Capacity`].
pub(crate) const MARK: &[u8] = b"capacity";

/// Precedes each voter under pressure in that chunk.
const PRESSED: &[u8] = b"pressed";
/// Precedes each member there whose memory does not count for the limit.
const UNCOUNTED: &[u8] = b"uncounted";
/// Precedes the debt there, unless that is 0.
const DEBT: &[u8] = b"debt";

const MIB: u64 = 1 << 20;

/// The bytes by which any request may exceed the limit, however small that is.
pub(crate) const LEAST_OVERSHOOT: u64 = 17 * MIB;

/// Memory of a node that is not for the data, whatever their size.
const FOR_THE_PROGRAM: u64 = 64 * MIB;

/// On a small node, the data get this part of the rest. A transaction can keep an old copy of
/// them, and a command may need as much again while it runs.
const PARTS: u64 = 4;

/// On a large node, these needs are a smaller share. The data get half of its memory, as far as
/// that leaves this much.
const BESIDES_A_HALF: u64 = 1024 * MIB;

/// A request may take this part of a member's memory: the client's connection, the log, the staged
/// parts, their sum, the value and a snapshot may each hold a copy.
pub const PARTS_FOR_REQUEST: u64 = 16;

/// Returns the size of the largest request that a member with so much memory can take.
pub fn largest_request(memory: u64) -> usize {
    (memory / PARTS_FOR_REQUEST).clamp(MAX_UNSTAGED as u64, MAX_REQUEST as u64) as usize
}

/// Maximum number of nodes whose memory is recorded.
pub(crate) const MAX_HOSTS: usize = 256;

/// The keys that an eviction may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Among {
    All,
    Expiring,
}

/// The keys that an eviction takes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum First {
    LeastRecent,
    LeastFrequent,
    Any,
    NextToExpire,
}

/// The policies under their names in Redis. Snapshots hold the names.
const POLICIES: [(&str, Option<(Among, First)>); 8] = [
    ("volatile-lru", Some((Among::Expiring, First::LeastRecent))),
    ("volatile-lfu", Some((Among::Expiring, First::LeastFrequent))),
    ("volatile-random", Some((Among::Expiring, First::Any))),
    ("volatile-ttl", Some((Among::Expiring, First::NextToExpire))),
    ("allkeys-lru", Some((Among::All, First::LeastRecent))),
    ("allkeys-lfu", Some((Among::All, First::LeastFrequent))),
    ("allkeys-random", Some((Among::All, First::Any))),
    ("noeviction", None),
];

/// What happens at the memory limit.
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

    /// The name in Redis.
    pub fn name(self) -> &'static str {
        POLICIES[self.0].0
    }

    /// Returns whether keys make room for others.
    pub fn evicts(self) -> bool {
        self.victims().is_some()
    }

    /// Returns whether the choice of victims depends on what is read.
    pub fn follows_reads(self) -> bool {
        matches!(self.victims(), Some((_, First::LeastRecent | First::LeastFrequent)))
    }

    pub(crate) fn victims(self) -> Option<(Among, First)> {
        POLICIES[self.0].1
    }
}

/// `maxmemory` and `maxmemory-policy`, as far as somebody has stated them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Setting {
    /// The limit in bytes. With 0, the memory of the voters decides.
    pub bytes: Option<u64>,
    /// What happens at the limit.
    pub policy: Option<Policy>,
}

impl Setting {
    /// Takes from `other` what this does not state.
    pub fn or(self, other: Setting) -> Setting {
        Setting { bytes: self.bytes.or(other.bytes), policy: self.policy.or(other.policy) }
    }

    pub(crate) fn words(self) -> [Vec<u8>; 2] {
        [self.bytes.map_or_else(Vec::new, word), self.policy.map_or("", Policy::name).into()]
    }

    pub(crate) fn take(words: &mut Arguments) -> Option<Setting> {
        let (bytes, policy) = (words.next()?, words.next()?);
        Some(Setting {
            bytes: if bytes.is_empty() { None } else { Some(number(bytes)?) },
            policy: if policy.is_empty() { None } else { Some(Policy::named(policy)?) },
        })
    }
}

/// What a voter has told of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterReport {
    /// The memory that its process may take, in bytes.
    pub memory: u64,
    /// What its configuration states.
    pub configured: Setting,
}

impl VoterReport {
    pub(crate) fn words(self) -> impl Iterator<Item = Vec<u8>> {
        [word(self.memory)].into_iter().chain(self.configured.words())
    }

    pub(crate) fn take(words: &mut Arguments) -> Option<VoterReport> {
        Some(VoterReport { memory: number(words.next()?)?, configured: Setting::take(words)? })
    }

    /// Returns how many bytes of data this node can hold whatever clients do.
    pub fn safe_limit(self) -> u64 {
        let of_large = (self.memory / 2).min(self.memory.saturating_sub(BESIDES_A_HALF));
        (self.memory.saturating_sub(FOR_THE_PROGRAM) / PARTS).max(of_large).max(8 * MIB)
    }
}

/// All that decides the memory limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// What was set last, by `CONFIG SET` or in a configuration.
    pub setting: Setting,
    /// The voters that have told their memory.
    pub hosts: BTreeMap<NodeId, VoterReport>,
    /// The least limit that the voters' memory leads to: somewhat more than the store held when the
    /// first one told it. So an upgrade stops no writes.
    floor: u64,
    /// Number of keys that were ever evicted.
    pub evicted: u64,
    /// From level 11 on, the voters that have told that they are short of memory. The store is full
    /// meanwhile.
    pub pressed: BTreeSet<NodeId>,
    /// From level 11 on, memory that limits only the size of requests: that of learners, and of
    /// voters that are too small for the data.
    pub uncounted: BTreeMap<NodeId, u64>,
    /// From level 12 on, the bytes that requests have added above the limit, and that eviction has
    /// not made up for yet.
    pub(crate) debt: u64,
}

impl Capacity {
    /// Returns the part of the debt that is taken from the room of further requests. From level 13
    /// on, ordinary requests keep the debt within [`LEAST_OVERSHOOT`], so that none is refused for it.
    pub(crate) fn blocking_debt(&self, level: Level) -> usize {
        let tolerated = if level >= Level::THIRTEENTH { LEAST_OVERSHOOT } else { 0 };
        self.debt.saturating_sub(tolerated) as usize
    }

    /// Returns whether a write that adds this many bytes need not wait for eviction.
    pub fn has_evicted_enough_for(&self, bytes: usize, level: Level) -> bool {
        self.blocking_debt(level) <= Limits::of(self.limit()).overshoot.saturating_sub(bytes)
    }

    /// Returns the memory that a member has told last.
    pub fn memory_of(&self, node: NodeId) -> Option<u64> {
        self.uncounted.get(&node).copied().or_else(|| Some(self.hosts.get(&node)?.memory))
    }

    /// Returns how many bytes all staged requests may have together.
    pub(crate) fn room_for_staged(&self) -> u64 {
        let all =
            self.hosts.values().map(|host| host.memory).chain(self.uncounted.values().copied());
        (all.min().unwrap_or(0) / PARTS_FOR_REQUEST).min(4 * MAX_REQUEST as u64)
    }

    pub(crate) fn learn_uncounted(&mut self, node: NodeId, memory: Option<u64>) {
        self.uncounted.remove(&node);
        if self.uncounted.len() < MAX_HOSTS {
            self.uncounted.extend(memory.map(|memory| (node, memory)));
        }
    }

    /// Returns the voter with the least memory.
    pub fn smallest(&self) -> Option<(NodeId, VoterReport)> {
        self.hosts.iter().map(|(node, host)| (*node, *host)).min_by_key(|(_, host)| host.memory)
    }

    /// Returns the limit that somebody has set, in bytes.
    pub fn chosen(&self) -> Option<u64> {
        self.setting.bytes.filter(|bytes| *bytes > 0)
    }

    /// Returns the limit in force, in bytes; `None` until one is set or a voter tells its memory.
    pub fn limit(&self) -> Option<u64> {
        self.chosen().or_else(|| Some(self.smallest()?.1.safe_limit().max(self.floor)))
    }

    /// Returns the policy in force.
    pub fn policy(&self) -> Policy {
        self.setting.policy.unwrap_or_default()
    }

    pub(crate) fn set(&mut self, setting: Setting) {
        self.setting = setting.or(self.setting);
        if self.chosen().is_some() {
            self.floor = 0;
        }
    }

    /// Records what a voter tells. Its configuration counts where that has changed, so that a mere
    /// restart undoes no `CONFIG SET`. That of a new node counts where nothing is set.
    pub(crate) fn learn(&mut self, node: NodeId, host: VoterReport, used: usize) {
        if self.hosts.is_empty() {
            self.floor = (used + used / 4) as u64;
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

    /// Returns the [`lowered_limit`](Self::lowered_limit), unless that is intended: a voter's
    /// `maxmemory` was edited, and it has not lost memory.
    pub fn shortfall(&self, node: NodeId, host: VoterReport, used: u64) -> Option<u64> {
        let is_edited =
            |old: &VoterReport| old.memory <= host.memory && host.configured.bytes.is_some();
        if self.hosts.get(&node).is_some_and(is_edited) {
            return None;
        }
        self.lowered_limit(node, host, used)
    }

    /// Returns the limit to which a node would lower the present one by telling of its host, if that
    /// is less than the `used` bytes.
    pub fn lowered_limit(&self, node: NodeId, host: VoterReport, used: u64) -> Option<u64> {
        let (needed, mut after) = (self.limit()?.min(used), self.clone());
        after.learn(node, host, used as usize);
        after.limit().filter(|limit| *limit < needed)
    }

    /// The chunk of a snapshot; none while all is as in a new store.
    pub(crate) fn chunk(&self) -> Option<Vec<u8>> {
        (*self != Capacity::default()).then(|| self.encode())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut words = vec![MARK.to_vec(), word(self.floor), word(self.evicted)];
        words.extend(self.setting.words());
        for (node, host) in &self.hosts {
            words.push(word(node.0));
            words.extend(host.words());
        }
        words.extend(self.pressed.iter().flat_map(|node| [PRESSED.to_vec(), word(node.0)]));
        for (node, memory) in &self.uncounted {
            words.extend([UNCOUNTED.to_vec(), word(node.0), word(*memory)]);
        }
        if self.debt > 0 {
            words.extend([DEBT.to_vec(), word(self.debt)]);
        }
        arguments::encode(words.iter().map(Vec::as_slice))
    }

    /// Decodes what follows the mark; `None` if it is invalid.
    pub(crate) fn take(words: &mut Arguments) -> Option<Capacity> {
        let (floor, evicted) = (number(words.next()?)?, number(words.next()?)?);
        let (setting, mut hosts) = (Setting::take(words)?, BTreeMap::new());
        let (mut pressed, mut uncounted, mut debt) = (BTreeSet::new(), BTreeMap::new(), 0);
        while let Some(first) = words.next() {
            if first == PRESSED {
                pressed.insert(node(words.next()?)?);
            } else if first == UNCOUNTED {
                uncounted.insert(node(words.next()?)?, number(words.next()?)?);
            } else if first == DEBT {
                debt = number(words.next()?)?;
            } else {
                hosts.insert(node(first)?, VoterReport::take(words)?);
            }
        }
        Some(Capacity { setting, hosts, floor, evicted, pressed, uncounted, debt })
    }
}

pub(crate) fn word(number: u64) -> Vec<u8> {
    number.to_string().into_bytes()
}

pub(crate) fn number(word: &[u8]) -> Option<u64> {
    str::from_utf8(word).ok()?.parse().ok()
}

pub(crate) fn node(word: &[u8]) -> Option<NodeId> {
    number(word).map(NodeId)
}

/// The limits that follow from a memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of data above which writes are refused, or keys evicted.
    pub data: usize,
    /// Bytes by which one request may take the data above that.
    pub overshoot: usize,
    /// Maximum size of a string, and of the replies to one request or batch, in bytes.
    pub reply: usize,
    /// Maximum memory that a request needs while it runs, in bytes. Below level 12, its own bytes and
    /// its reply do not count, and each of its commands may need as much.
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
    /// Returns the limits for a memory limit of so many bytes, or for none.
    pub fn of(limit: Option<u64>) -> Limits {
        let data = limit.unwrap_or(u64::MAX).min(1 << 60);
        Limits {
            data: data as usize,
            overshoot: (data / 8).max(LEAST_OVERSHOOT) as usize,
            reply: (data / 2).clamp(17 * MIB, MAX_REPLY as u64) as usize,
            scratch: data.clamp(32 * MIB, (data / 4).clamp(256 * MIB, 2048 * MIB)) as usize,
            steps: (data * 4).clamp(1 << 26, 1 << 29) as u32,
        }
    }
}
