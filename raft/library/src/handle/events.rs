//! The commands that a node applies, as a stream.

use servers::group::apply::applier::Change;
use servers::node::applied_feed::Subscription;
use servers::node::mailbox::Mailbox;

use crate::application::codec;
use crate::{Application, Handle};

/// A change to a node's state machine, as delivered by [`Events`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<C> {
    /// The node has applied a command.
    #[non_exhaustive]
    Applied {
        /// The command's [revision](crate::At::revision): a unique number that increases along the
        /// log, and is the same on all nodes.
        revision: u64,
        /// The command.
        command: C,
    },
    /// The stream has just started or has skipped some commands, so the subscriber must read the
    /// state again. That read may already reflect the events that follow. To detect this, record
    /// the last applied revision in the state.
    Reset,
}

/// A stream of the commands that a node applies. Created by [`Handle::events`].
#[derive(Debug)]
pub struct Events<A> {
    handle: Handle<A>,
    source: Option<(Subscription, Mailbox)>,
}

impl<A: Application> Handle<A> {
    /// Subscribes to the commands that this node applies from now on, in log order.
    ///
    /// The first event is always a [`Reset`](Event::Reset). Another `Reset` is sent when the node
    /// installs a snapshot or replaces corrupted data, or when the subscriber falls too far behind,
    /// because the node never waits for subscribers. All subscribers share one buffer of 16 MiB, or
    /// an eighth of the [memory budget](crate::Builder::memory) if that is less.
    pub fn events(&self) -> Events<A> {
        Events { handle: self.clone(), source: self.mailbox().map(subscribe) }
    }
}

impl<A: Application> Events<A> {
    /// Waits for the next event. Returns `None` once the node has stopped. This method is cancel
    /// safe.
    pub async fn next(&mut self) -> Option<Event<A::Command>> {
        Some(event::<A>(&self.next_change().await?))
    }

    /// Like [`next`](Self::next), but also returns the command's reply. The reply is `None` for a
    /// [`Reset`](Event::Reset), or if it [cannot be decoded](crate::ProposeError::UnreadableReply).
    pub async fn next_with_reply(&mut self) -> Option<(Event<A::Command>, Option<A::Reply>)> {
        let change = self.next_change().await?;
        Some(match (event::<A>(&change), change) {
            (event @ Event::Applied { .. }, Change::Applied { reply, .. }) => {
                (event, codec::decode::<A, _>(&reply).ok())
            }
            _ => (Event::Reset, None),
        })
    }

    async fn next_change(&mut self) -> Option<Change> {
        loop {
            if let Some((subscription, mailbox)) = &mut self.source {
                tokio::select! {
                    biased;
                    change = subscription.next() => return Some(change),
                    _ = mailbox.ended() => {}
                }
            }
            self.source = Some(subscribe(self.handle.running.next_node().await?));
        }
    }
}

fn subscribe(mailbox: Mailbox) -> (Subscription, Mailbox) {
    (mailbox.feed().subscribe(), mailbox)
}

fn event<A: Application>(change: &Change) -> Event<A::Command> {
    let Change::Applied { revision, command, .. } = change else { return Event::Reset };
    codec::decode::<A, _>(command)
        .map_or(Event::Reset, |command| Event::Applied { revision: *revision, command })
}
