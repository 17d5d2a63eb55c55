//! The changes of a map, as a stream.

use std::collections::VecDeque;
use std::marker::PhantomData;

use bytes::Bytes;

use super::value::decode;
use super::wire::commit::CommitOutcome;
use super::wire::{self, Refusal, Request, Write};
use super::{Error, Kind, Map, Value};
use crate::{Event, Events, Untyped};

/// A change of a [`Map`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<K, V> {
    /// The key was set to this value.
    Inserted(K, V),
    /// A key was removed.
    Removed(K),
    /// Any key may have changed, so read the map again. That read may already show the next changes.
    Reset,
}

/// The changes that one node applies to a map, in their order. Created by [`Map::watch`].
#[derive(Debug)]
pub struct Watch<K, V> {
    name: Bytes,
    events: Events<Untyped>,
    /// Changes that are decoded from the log but not yet returned. A transaction can make several.
    waiting: VecDeque<(Bytes, Option<Bytes>)>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Value, V: Value> Map<K, V> {
    /// Subscribes to the changes from now on. The first is a [`Change::Reset`]. Another one follows if
    /// the map is cleared, or if the node's [events](crate::Handle::events) have a gap.
    pub fn watch(&self) -> Watch<K, V> {
        let (name, events) = (self.0.name().clone(), self.0.batteries().events());
        Watch { name, events, waiting: VecDeque::new(), types: PhantomData }
    }
}

impl<K: Value, V: Value> Watch<K, V> {
    /// Waits for the next change. Returns `None` once the node has stopped. This is cancel safe.
    pub async fn next(&mut self) -> Option<Result<Change<K, V>, Error>> {
        loop {
            if let Some((key, value)) = self.waiting.pop_front() {
                return Some(decode(key).and_then(|key| match value {
                    Some(value) => Ok(Change::Inserted(key, decode(value)?)),
                    None => Ok(Change::Removed(key)),
                }));
            }
            let is_reset = match self.events.next_with_reply().await? {
                (Event::Applied { command, .. }, Some(reply)) => {
                    self.queue_changes(&command, &reply)
                }
                _ => true,
            };
            if is_reset {
                return Some(Ok(Change::Reset));
            }
        }
    }

    /// Queues the changes that a command has made to this map. Returns whether the command cleared
    /// the map.
    fn queue_changes(&mut self, command: &[u8], reply: &[u8]) -> bool {
        let Some((Kind::Map, name, write)) = wire::decode::<Request<Write>>(command) else {
            return false;
        };
        let bool_reply = wire::decode::<Result<bool, Refusal>>(reply).and_then(Result::ok);
        match write {
            Write::Commit(commit) if reply == wire::answer(CommitOutcome::Committed) => {
                let own = commit.writes.into_iter().filter(|(map, ..)| *map == self.name);
                self.waiting.extend(own.map(|(_, key, value)| (key, value)));
            }
            _ if name != self.name => {}
            // The reply says whether the key had a value.
            Write::Put(key, value) if bool_reply.is_some_and(|had| had || value.is_some()) => {
                self.waiting.push_back((key, value));
            }
            Write::PutIf(key, old, new) if bool_reply == Some(true) && old != new => {
                self.waiting.push_back((key, new));
            }
            Write::Clear => return reply == wire::answer(()),
            _ => {}
        }
        false
    }
}
