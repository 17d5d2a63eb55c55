//! Tells when a read of one object may have a new result.

use bytes::Bytes;
use messages::LogIndex;
use states::Time;

use super::handle::Handle;
use super::wire::{self, Read, Request, Write};
use super::{Batteries, Error, Kind};
use crate::{Event, Events, Untyped};

/// Notifications that an object may have changed. Created by [`Batteries::changes`].
#[derive(Debug)]
pub struct Changes {
    object: Handle,
    key: Option<Bytes>,
    events: Events<Untyped>,
    /// The reply to the last look at a queue's length, and what the node had applied before it.
    last_length: Option<(Bytes, LogIndex)>,
}

impl Batteries {
    /// Subscribes to the possible changes of an object, or only of one text key of a map. Read the
    /// object again after each notification. The first one comes at once.
    pub fn changes(&self, kind: Kind, name: &str, key: Option<&str>) -> Changes {
        let (object, key) = (Handle::new(self, kind, name), key.map(|it| wire::encode(&it).into()));
        Changes { object, key, events: self.events(), last_length: None }
    }
}

impl Changes {
    /// Waits for the next notification. Returns `None` once the node has stopped. This is cancel
    /// safe.
    pub async fn next(&mut self) -> Option<()> {
        let is_queue = self.object.kind() == Kind::Queue;
        loop {
            let event = tokio::select! {
                biased;
                event = self.events.next() => event?,
                _ = wait_for_new_length(&self.object, &mut self.last_length), if is_queue => {
                    return Some(());
                }
            };
            if !matches!(&event, Event::Applied { command, .. } if !self.is_written_by(command)) {
                self.last_length = None;
                return Some(());
            }
        }
    }

    fn is_written_by(&self, command: &[u8]) -> bool {
        let name = self.object.name();
        let is_own = |key: &Bytes| self.key.as_ref().is_none_or(|own| own == key);
        wire::decode::<Request<Write>>(command).is_some_and(|(_, target, write)| match write {
            Write::Commit(commit) => {
                commit.writes.iter().any(|(map, key, _)| map == name && is_own(key))
                    || commit.steps.iter().any(|step| step.object().1 == name)
            }
            Write::Put(key, _) | Write::PutIf(key, ..) => target == name && is_own(&key),
            _ => target == name,
        })
    }
}

/// Notices an item whose lease has ended, since that returns to its queue without a command.
async fn wait_for_new_length(
    queue: &Handle,
    last: &mut Option<(Bytes, LogIndex)>,
) -> Result<(), Error> {
    loop {
        let node = queue.batteries().node().await?;
        if let Some((_, applied)) = last {
            node.applied_beyond(*applied, Time(u64::MAX)).await;
        }
        let applied = node.published().status().applied_index;
        let length = queue.batteries().query_locally(queue.request(Read::Length)?).await?;
        if last.replace((length.clone(), applied)).is_none_or(|(old, _)| old != length) {
            return Ok(());
        }
    }
}
