//! Fencing: once a node's data directory has been replaced, the old one never counts towards a
//! quorum again, even if a process is still running on it.
//!
//! From feature level 11 on, the entry that a recovering node waits for
//! ([`crate::extensions::recovering`]) is a *fence entry* that names the node. The index of that
//! entry becomes the *generation* of the node's new directory, and the node tags its replies with
//! it. The receiver counts a reply only if its own log has no later fence entry for the sender.
//!
//! This is safe because a quorum that excludes the node stores the fence before the new directory
//! counts. A candidate without the fence therefore cannot win, and a candidate with the fence
//! ignores the old directory.
//!
//! A fence must take effect as soon as it is in the log, not only when it is committed, because a
//! candidate may hold the fence without knowing that it is committed.

use std::sync::Arc;

use messages::{LogIndex, Message, NodeId, ReplyWithGeneration};

use crate::Replica;

impl Replica {
    /// Returns the generation of this node's data directory: the index of the fence entry with
    /// which the node was last readmitted after losing data, or 0 if there is none.
    pub fn directory_generation(&self) -> LogIndex {
        self.hard_state.data_directory_generation
    }

    /// Returns whether `node`'s data directory of this generation has been replaced, which is so if
    /// the log has a later fence entry for the node. Replies from it must not be counted.
    pub(crate) fn is_fenced(&self, node: NodeId, generation: LogIndex) -> bool {
        generation < self.log.latest_fence_index(node)
    }

    /// Puts this node into recovery if the fence entry at index `fence`, which names this node, is
    /// newer than its data directory. Merely not counting its own vote would not be enough, because
    /// other nodes cannot tell this node from its replacement when they grant their votes.
    pub(crate) fn start_recovery_if_fenced(&mut self, fence: LogIndex) {
        if self.directory_generation() < fence {
            self.start_recovery();
        }
    }

    /// Wraps a reply that counts towards quorums in [`Message::ReplyWithGeneration`], with the generation of
    /// this node's data directory. Returns the message unchanged if it is of another type, or if
    /// the generation is 0.
    pub(crate) fn tag_with_generation(&self, message: Message) -> Message {
        let generation = self.directory_generation();
        if generation == LogIndex(0) || !counts_towards_quorum(&message) {
            return message;
        }
        Message::ReplyWithGeneration(ReplyWithGeneration { generation, reply: message.into() })
    }
}

/// Removes the generation tag from a reply that counts towards quorums. Returns the reply and the
/// generation of the sender's data directory, which is 0 if there was no tag. Other messages are
/// returned unchanged, with `None`.
pub(crate) fn split_generation_tag(message: Message) -> (Message, Option<LogIndex>) {
    if !counts_towards_quorum(message.without_generation()) {
        (message, None)
    } else if let Message::ReplyWithGeneration(ReplyWithGeneration { generation, reply }) = message
    {
        (Arc::unwrap_or_clone(reply), Some(generation))
    } else {
        (message, Some(LogIndex(0)))
    }
}

/// Returns whether the message is a reply to a vote or pre-vote request, or a reply to a leader.
fn counts_towards_quorum(message: &Message) -> bool {
    matches!(message, Message::PreVoteReply(_) | Message::RequestVoteReply(_))
        || is_reply_to_leader(message)
}

/// Returns whether this is a follower's reply to its leader.
pub(crate) fn is_reply_to_leader(message: &Message) -> bool {
    matches!(
        message,
        Message::AppendEntriesReply(_) | Message::HeartbeatReply(_) | Message::SnapshotReply(_)
    )
}
