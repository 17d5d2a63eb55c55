//! Who listens to which channels, from level 10 on. It is replicated state, since `PUBLISH` counts
//! the subscribers of all nodes. Each node states its counts within an *epoch*. Whenever it is in
//! doubt, it closes its subscribers and begins another, and that erases the counts of the last.

use messages::NodeId;

use crate::memory::element::Element;
use crate::memory::sorted_map::{Sorted, numbers, of_numbers};
use crate::protocol::arguments;

/// Marks a chunk of a snapshot with subscriptions.
pub(crate) const MARK: &[u8] = b"subscriptions";

/// Begins the key of a node's epoch. The other keys begin with an [`Audience`].
const EPOCHS: u8 = 3;

/// Number of epochs from which on those that are over are forgotten.
const MOST_EPOCHS: usize = 256;

/// What a client subscribes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audience {
    /// A channel of `PUBLISH`.
    Channel = 0,
    /// All such channels that match.
    Pattern = 1,
    /// A channel of `SPUBLISH`.
    Shard = 2,
}

impl Audience {
    /// All, in the order of their numbers.
    pub const ALL: [Audience; 3] = [Audience::Channel, Audience::Pattern, Audience::Shard];

    fn key(self, name: &[u8]) -> Vec<u8> {
        [&[self as u8], name].concat()
    }
}

/// A span in which a node's counts hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch {
    /// The node.
    pub node: NodeId,
    /// Differs from the node's other epochs.
    pub number: u64,
    /// Microseconds without a leader after which the node closes its subscribers.
    pub timeout: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Subscriptions {
    /// For each name, its nodes and their counts in turns. For each node, its epoch.
    map: Sorted,
}

fn counts(value: &[u8]) -> impl Iterator<Item = [u64; 2]> {
    value.chunks(16).map(numbers)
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

    pub fn count(&self, audience: Audience, name: &[u8]) -> usize {
        self.map.get(&audience.key(name)).map_or(0, total)
    }

    /// Iterates over the names that have subscribers, each with their number.
    pub fn names(&self, audience: Audience) -> impl Iterator<Item = (&[u8], usize)> {
        self.map.behind(&[audience as u8]).map(|each| (each.member, total(each.value)))
    }

    pub fn count_names(&self, audience: Audience) -> usize {
        self.map.places(&[audience as u8]).len()
    }

    /// Iterates over the last epoch of each node, with whether it is over.
    fn all_epochs(&self) -> impl Iterator<Item = (Epoch, bool)> {
        self.map.behind(&[EPOCHS]).map(|Element { member, value }| {
            let ([node], [number, timeout, is_over]) = (numbers(member), numbers(value));
            (Epoch { node: NodeId(node), number, timeout }, is_over > 0)
        })
    }

    /// Returns the epochs that are not over.
    pub fn epochs(&self) -> Vec<Epoch> {
        self.all_epochs().filter_map(|(epoch, is_over)| (!is_over).then_some(epoch)).collect()
    }

    /// Makes an epoch the present one of its node. Returns whether it is new; `None` if it is over.
    pub fn enter(&mut self, epoch: Epoch) -> Option<bool> {
        let known = self.all_epochs().find(|(known, _)| *known == epoch);
        if let Some((_, is_over)) = known {
            return (!is_over).then_some(false);
        }
        if self.all_epochs().count() >= MOST_EPOCHS {
            let over = Vec::from_iter(self.all_epochs().filter(|(_, is_over)| *is_over));
            over.iter().for_each(|(epoch, _)| self.map.delete(&key_of(epoch.node)));
        }
        self.restart(epoch, false);
        Some(true)
    }

    /// Ends an epoch for good, if it is the present one of its node. Returns whether it was.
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
        self.map.put(&key_of(node), &of_numbers(&[number, timeout, is_over.into()]));
    }

    /// Counts one more subscriber of a node, or one fewer.
    pub fn step(&mut self, node: NodeId, audience: Audience, name: &[u8], adds: bool) {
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
            self.map.put(key, &of_numbers(all.as_flattened()))
        }
    }

    /// 0 while there are none.
    pub fn digest(&self) -> u64 {
        self.map.digest(0)
    }

    /// Returns the chunks of a snapshot, which are made when they are taken.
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
