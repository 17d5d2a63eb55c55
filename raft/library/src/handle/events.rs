//! The commands that a node applies, as a stream.

use servers::group::apply::applier::Change;
use servers::node::applied_feed::Subscription;
use servers::node::mailbox::Mailbox;

use crate::application::codec;
use crate::{Application, Handle};

/// A change of a node's state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<C> {
    /// The node has applied a command.
    #[non_exhaustive]
    Applied {
        /// The command's [revision](crate::At::revision), which is the same on all nodes.
        revision: u64,
        /// The command.
        command: C,
    },
    /// Commands were skipped, so read the state again. What you read may already include the next
    /// events; a state that records its last revision can tell.
    Reset,
}

/// The result of [`Handle::events`].
#[derive(Debug)]
pub struct Events<A> {
    handle: Handle<A>,
    source: Option<(Subscription, Mailbox)>,
}

impl<A: Application> Handle<A> {
    /// Returns the commands that this node applies from now on, in order.
    ///
    /// The first event is a [`Reset`](Event::Reset). Another one comes when the node gets a snapshot
    /// or heals, or when the reader falls too far behind: the node never waits for it. All readers share
    /// one buffer of 16 MiB, or an eighth of the [memory](crate::Builder::memory) if that is less.
    pub fn events(&self) -> Events<A> {
        Events { handle: self.clone(), source: self.mailbox().map(subscribe) }
    }
}

impl<A: Application> Events<A> {
    /// Waits for the next event. Returns `None` when the node has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Event<A::Command>> {
        Some(event::<A>(&self.next_change().await?))
    }

    /// Like [`next`](Self::next), with the command's reply. There is none for a
    /// [`Reset`](Event::Reset), or if it [cannot be read](crate::ProposeError::UnreadableReply).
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
