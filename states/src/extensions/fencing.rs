//! A data directory that was replaced never counts again, even while its process runs.
//!
//! From level 11 on, the entry for which a recovering node waits
//! ([`crate::extensions::recovering`]) is a *fence* that names the node. The entry's index becomes
//! the *generation* of the node's directory, and stamps its replies. A reply counts only if the
//! receiver's log has no later fence for its sender.
//!
//! A quorum without the node has the fence before the new directory counts. So a candidate without
//! the fence cannot win, and one with it ignores the old directory. Must never wait for the fence's
//! commit before applying it: a candidate may hold it without knowing that it is committed.

use std::sync::Arc;

use messages::{LogIndex, Message, NodeId, Stamped};

use crate::Replica;

impl Replica {
    /// Returns the generation of this node's data directory.
    pub fn generation(&self) -> LogIndex {
        self.hard_state.generation
    }

    /// Returns whether this generation of another node has been replaced.
    pub(crate) fn is_fenced(&self, node: NodeId, generation: LogIndex) -> bool {
        generation < self.log.fence(node)
    }

    /// Starts to recover if the fence at this index replaces this node's directory. Ignoring its
    /// own vote would not do: the others cannot tell this node from its replacement when they grant
    /// their votes.
    pub(crate) fn on_fence(&mut self, fence: LogIndex) {
        if self.generation() < fence {
            self.forget();
        }
    }

    /// Adds this node's generation to a reply that counts in quorums.
    pub(crate) fn stamped(&self, message: Message) -> Message {
        let generation = self.generation();
        if generation == LogIndex(0) || !is_counted(&message) {
            return message;
        }
        Message::Stamped(Stamped { generation, reply: message.into() })
    }
}

/// Separates a message from its sender's generation, which is `None` unless it counts in quorums.
pub(crate) fn unstamp(message: Message) -> (Message, Option<LogIndex>) {
    if !is_counted(message.unstamped()) {
        (message, None)
    } else if let Message::Stamped(Stamped { generation, reply }) = message {
        (Arc::unwrap_or_clone(reply), Some(generation))
    } else {
        (message, Some(LogIndex(0)))
    }
}

fn is_counted(message: &Message) -> bool {
    matches!(message, Message::PreVoteReply(_) | Message::RequestVoteReply(_))
        || is_for_leader(message)
}

/// Returns whether this is a follower's reply to its leader.
pub(crate) fn is_for_leader(message: &Message) -> bool {
    matches!(
        message,
        Message::AppendEntriesReply(_) | Message::HeartbeatReply(_) | Message::SnapshotReply(_)
    )
}
