//! The internal commands and queries by which servers maintain the memory limit, from level 10 on.
//! They are not in the command table, so no client can send them.

use messages::{Level, NodeId};

use crate::capacity::{self, Capacity, Setting, VoterReport};
use crate::events::keys::Classes;
use crate::keyspace::store::Store;
use crate::link::Status;
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
use crate::parameters::{self, Parameters};
use crate::protocol::arguments::{self, Arguments};
use crate::state_machine::event_commands::NotificationSettings;

const SET: &[u8] = b"raft.limit";
const HOST: &[u8] = b"raft.host";
const MEMORY: &[u8] = b"raft.memory";
const PRESSURE: &[u8] = b"raft.pressure";
const TOUCH: &[u8] = b"raft.touch";
pub(super) const UNTRACKED_QUERY: &[u8] = b"raft.untouching";
/// The word that encodes [`Gauge::can_evict`].
const CAN_EVICT: &[u8] = b"evicts";
/// Precede [`Gauge::evictable`] and [`Gauge::parameters`].
const EVICTABLE: &[u8] = b"evictable";
const PARAMETERS: &[u8] = b"shared";

/// The query whose reply is a [`Gauge`].
pub const GAUGE_QUERY: &[u8] = b"\x01\x0araft.gauge";

/// The query that collects this node's reads since the last such query. Its reply is the command
/// that reports them, or empty if there are none.
pub const READS: &[u8] = b"\x01\x0araft.reads";

pub(super) fn encode(name: &[u8], words: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let words = Vec::from_iter([name.to_vec()].into_iter().chain(words));
    arguments::encode(words.iter().map(Vec::as_slice))
}

/// Returns the command that applies the fields of `setting` that are set.
pub fn set(setting: Setting) -> Vec<u8> {
    encode(SET, setting.words())
}

/// Returns the command that records a voter's report. With `None`, it records that the node is not
/// a voter.
pub fn report_host(node: NodeId, host: Option<VoterReport>) -> Vec<u8> {
    let id = capacity::encode_decimal(node.0);
    encode(HOST, [id].into_iter().chain(host.into_iter().flat_map(VoterReport::words)))
}

/// Returns the command that records or forgets the memory of a member, without effect on the limit.
pub fn report_memory(node: NodeId, memory: Option<u64>) -> Vec<u8> {
    encode(MEMORY, [node.0].into_iter().chain(memory).map(capacity::encode_decimal))
}

/// Returns the command that records whether a voter is short of memory.
pub fn pressure(node: NodeId, is_short: bool) -> Vec<u8> {
    encode(PRESSURE, [node.0, is_short.into()].map(capacity::encode_decimal))
}

/// Wraps a query so that its reads do not count for eviction.
pub fn untracked_query(query: &[u8]) -> Vec<u8> {
    arguments::encode([UNTRACKED_QUERY, query])
}

/// Executes a command of this module. Returns `None` for any other request.
pub(super) fn apply(store: &mut Store, mut request: Arguments) -> Option<()> {
    match (request.next()?, request.len()) {
        (SET, 2) => {
            let setting = Setting::take(&mut request)?;
            store.change_capacity(|capacity| capacity.set(setting));
            store.evict_batch();
        }
        (HOST, 1) => {
            let node = capacity::parse_node_id(request.shift())?;
            store.change_capacity(|capacity| _ = capacity.hosts.remove(&node));
        }
        (HOST, 4) => {
            let (node, used) = (capacity::parse_node_id(request.shift())?, store.used_memory());
            let host = VoterReport::take(&mut request)?;
            store.change_capacity(|capacity| capacity.record_report(node, host, used));
        }
        (MEMORY, 1 | 2) if store.state.level >= Level::ELEVENTH => {
            let node = capacity::parse_node_id(request.shift())?;
            store
                .state
                .capacity
                .record_uncounted_memory(node, capacity::parse_decimal(request.shift()));
        }
        (PRESSURE, 2) if store.state.level >= Level::ELEVENTH => {
            let (node, pressed) = (
                capacity::parse_node_id(request.shift())?,
                &mut store.state.capacity.under_pressure,
            );
            _ = if request.shift() == b"1" { pressed.insert(node) } else { pressed.remove(&node) };
        }
        (TOUCH, 1) => store.apply_read_report(request.shift())?,
        _ => return None,
    }
    Some(())
}

/// A report of a store's memory use and cluster-wide settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gauge {
    /// The bytes that count towards the limit.
    pub used: u64,
    /// The state from which the limit is derived.
    pub capacity: Capacity,
    /// The settings of keyspace notifications and the change feed.
    pub notifications: NotificationSettings,
    /// The status of the migration link.
    pub link: Status,
    /// When the link last received data, in milliseconds since the UNIX epoch.
    pub fed_at: Option<u64>,
    /// Whether there is a key that the policy may evict.
    pub can_evict: bool,
    /// The part of `used` that the policy may evict.
    pub evictable: u64,
    /// The parameters of the nodes' servers.
    pub parameters: Parameters,
}

impl Gauge {
    /// Returns the bytes that the policy never evicts.
    pub fn unevictable(&self) -> u64 {
        self.used.saturating_sub(self.evictable)
    }

    /// Returns whether writes that add data are refused because of the limit.
    pub fn is_full(&self) -> bool {
        !self.can_evict && self.capacity.limit().is_some_and(|limit| self.used > limit)
    }

    /// Decodes the reply to [`GAUGE_QUERY`].
    pub fn decode(reply: &[u8]) -> Option<Gauge> {
        let (head, rest) = reply.split_at_checked(3 * 8)?;
        let [used, notified, feed_bytes] = decode_numbers(head);
        let telling = NotificationSettings {
            notified: Some(Classes(notified as u16)),
            feed_bytes: Some(feed_bytes),
        };
        let mut rest = Arguments::decode(rest)?;
        let mut capacity = Arguments::decode(rest.next()?)?.strip_name(capacity::MARK)?;
        let (capacity, link) = (Capacity::take(&mut capacity)?, Status::parse(&mut rest)?);
        let after = |mark: &[u8]| rest.clone().skip_while(|word| *word != mark).nth(1);
        let mut parameters = Arguments::decode(after(PARAMETERS)?)?.strip_name(parameters::MARK)?;
        Some(Gauge {
            evictable: capacity::parse_decimal(after(EVICTABLE)?)?,
            parameters: Parameters::take(&mut parameters)?,
            used,
            capacity,
            notifications: telling,
            link,
            can_evict: rest.clone().any(|word| word == CAN_EVICT),
            fed_at: rest.next().and_then(capacity::parse_decimal),
        })
    }
}

pub(super) fn put_gauge(store: &Store, reply: &mut Vec<u8>) {
    reply.extend(encode_numbers(&[
        store.used_memory() as u64,
        store.state.notified.0.into(),
        store.state.feed.max_bytes,
    ]));
    let can_evict = store.can_evict().then(|| CAN_EVICT.to_vec());
    let mut words = Vec::from_iter(store.state.link.words().into_iter().chain(can_evict));
    words.extend([EVICTABLE.to_vec(), capacity::encode_decimal(store.evictable() as u64)]);
    words.extend([PARAMETERS.to_vec(), store.state.parameters.encode()]);
    reply.extend(encode(&store.state.capacity.encode(), words));
}

pub(super) fn put_reads(store: &Store, reply: &mut Vec<u8>) {
    let report = store.take_reads();
    if !report.is_empty() {
        reply.extend(encode(TOUCH, [report]));
    }
}

impl Store {
    /// Returns the steps that the requests of the current entry have taken.
    pub fn steps_of_entry(&self) -> usize {
        self.request.entry_meter.earlier_steps()
    }
}
