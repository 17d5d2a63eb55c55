//! The subscriber counts of all channels, from level 10 on. They are replicated state, since
//! `PUBLISH` counts the subscribers of all nodes. Each node reports its counts within an *epoch*.
//! If a node cannot be sure that its counts are right, it disconnects its subscribers and begins a
//! new epoch, which erases the old counts.

use messages::NodeId;

use crate::memory::element::Element;
use crate::memory::sorted_map::{SortedMap, decode_numbers, encode_numbers};
use crate::protocol::arguments;

/// Marks a chunk of a snapshot with subscriptions.
pub(crate) const MARK: &[u8] = b"subscriptions";

/// Begins the key of a node's epoch. The other keys begin with an [`SubscriptionKind`].
const EPOCHS: u8 = 3;

/// The number of stored epochs at which the ended ones are dropped.
const MAX_EPOCHS: usize = 256;

/// What a client subscribes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubscriptionKind {
    /// A channel of `PUBLISH`.
    Channel = 0,
    /// A pattern that matches channels of `PUBLISH`.
    Pattern = 1,
    /// A channel of `SPUBLISH`.
    Shard = 2,
}

impl SubscriptionKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [SubscriptionKind; 3] =
        [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard];

    fn key(self, name: &[u8]) -> Vec<u8> {
        [&[self as u8], name].concat()
    }
}

/// A period during which a node's subscriber counts are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch {
    /// The node.
    pub node: NodeId,
    /// A number that distinguishes this epoch from the node's other epochs.
    pub number: u64,
    /// Microseconds without a leader after which the node closes its subscribers.
    pub timeout: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Subscriptions {
    /// Maps each name to alternating node ids and counts, and each node to its epoch.
    map: SortedMap,
}

fn counts(value: &[u8]) -> impl Iterator<Item = [u64; 2]> {
    value.chunks(16).map(decode_numbers)
}

fn total(value: &[u8]) -> usize {
    counts(value).map(|[_, count]| count as usize).sum()
}

fn key_of(node: NodeId) -> Vec<u8> {
    [&[EPOCHS][..], &node.0.to_le_bytes()].concat()
}

impl Subscriptions {
    pub fn memory(&self) -> usize {
        self.map.memory()
    }

    pub fn count(&self, audience: SubscriptionKind, name: &[u8]) -> usize {
        self.map.get(&audience.key(name)).map_or(0, total)
    }

    /// Iterates over the names that have subscribers, each with its subscriber count.
    pub fn names(&self, audience: SubscriptionKind) -> impl Iterator<Item = (&[u8], usize)> {
        self.map.with_prefix(&[audience as u8]).map(|each| (each.member, total(each.value)))
    }

    pub fn count_names(&self, audience: SubscriptionKind) -> usize {
        self.map.places(&[audience as u8]).len()
    }

    /// Iterates over the last epoch of each node, with whether it is over.
    fn all_epochs(&self) -> impl Iterator<Item = (Epoch, bool)> {
        self.map.with_prefix(&[EPOCHS]).map(|Element { member, value }| {
            let ([node], [number, timeout, is_over]) =
                (decode_numbers(member), decode_numbers(value));
            (Epoch { node: NodeId(node), number, timeout }, is_over > 0)
        })
    }

    /// Returns the epochs that are not over.
    pub fn epochs(&self) -> Vec<Epoch> {
        self.all_epochs().filter_map(|(epoch, is_over)| (!is_over).then_some(epoch)).collect()
    }

    /// Makes an epoch the current one of its node. Returns whether it is new, or `None` if it has
    /// already ended.
    pub fn enter(&mut self, epoch: Epoch) -> Option<bool> {
        let known = self.all_epochs().find(|(known, _)| *known == epoch);
        if let Some((_, is_over)) = known {
            return (!is_over).then_some(false);
        }
        if self.all_epochs().count() >= MAX_EPOCHS {
            let over = Vec::from_iter(self.all_epochs().filter(|(_, is_over)| *is_over));
            over.iter().for_each(|(epoch, _)| self.map.delete(&key_of(epoch.node)));
        }
        self.restart(epoch, false);
        Some(true)
    }

    /// Ends an epoch permanently if it is the current one of its node, and returns whether it was.
    pub fn end(&mut self, epoch: Epoch) -> bool {
        let is_present = self.epochs().contains(&epoch);
        if is_present {
            self.restart(epoch, true);
        }
        is_present
    }

    fn restart(&mut self, Epoch { node, number, timeout }: Epoch, is_over: bool) {
        let names = self.map.elements(0..self.map.place(&[EPOCHS]));
        let own = names.filter(|each| counts(each.value).any(|[of, _]| of == node.0));
        for key in Vec::from_iter(own.map(|each| each.member.to_vec())) {
            self.change(&key, node, |_| 0);
        }
        self.map.put(&key_of(node), &encode_numbers(&[number, timeout, is_over.into()]));
    }

    /// Counts one more subscriber of a node, or one fewer.
    pub fn adjust_count(
        &mut self,
        node: NodeId,
        audience: SubscriptionKind,
        name: &[u8],
        adds: bool,
    ) {
        self.change(&audience.key(name), node, |count| {
            count.saturating_add_signed(if adds { 1 } else { -1 })
        });
    }

    fn change(&mut self, key: &[u8], node: NodeId, change: impl FnOnce(u64) -> u64) {
        let mut all = Vec::from_iter(counts(self.map.get(key).unwrap_or_default()));
        let count =
            change(all.extract_if(.., |[of, _]| *of == node.0).map(|[_, count]| count).sum());
        all.extend((count > 0).then_some([node.0, count]));
        if all.is_empty() {
            self.map.delete(key)
        } else {
            self.map.put(key, &encode_numbers(all.as_flattened()))
        }
    }

    /// Returns a digest of all subscriptions, or 0 if there are none.
    pub fn digest(&self) -> u64 {
        self.map.digest(0)
    }

    /// Returns the snapshot chunks, which are encoded lazily.
    pub fn chunks(&self, room: usize) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        let (map, mut next) = (self.map.clone(), (self.map.len() > 0).then_some(0));
        std::iter::from_fn(move || {
            let mut bytes = Vec::new();
            next = map.encode(next?, room, &mut bytes);
            Some(arguments::encode([MARK, &bytes]))
        })
    }

    pub fn read(&mut self, chunk: &[u8]) -> Option<()> {
        self.map.decode(chunk)
    }
}
