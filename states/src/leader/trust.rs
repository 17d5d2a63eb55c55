//! Followers that may have forgotten votes and entries ([`crate::forgetful`] has the rule, and why
//! it is safe). Must never count one before it has an entry that was appended after this leader
//! heard of its forgetfulness, and that a quorum without it has committed.

use messages::{Level, LogIndex, LogPosition, Message, NodeId, Payload, Trust};

use super::Leader;
use crate::{Decision, Replica};

impl Leader {
    /// Notes that a follower was forgetful when it sent a reply. Returns whether the reply says
    /// anything: if the follower counts by now, it is a late one, and what it promised does not
    /// count.
    pub(super) fn on_forgetful(&mut self, replica: &mut Replica, from: NodeId, run: u64) -> bool {
        match self.progress.get(&from) {
            Some(progress) if !progress.is_known_forgetful(run) => {
                self.distrust(replica, from, run);
                true
            }
            Some(progress) => !progress.counts(),
            None => true,
        }
    }

    /// Returns whether a reply without the mark of a forgetful follower counts.
    pub(super) fn believes(&mut self, from: NodeId, reply: &Message) -> bool {
        let is_promise = !matches!(reply, Message::HeartbeatReply(_));
        self.progress.get_mut(&from).is_none_or(|progress| progress.on_plain_reply(is_promise))
    }

    /// Reminds a follower, which seems to lack them, of the entries that it has acknowledged in
    /// this term. A late reply may be the reason, so only the follower knows whether that is so.
    pub(super) fn remind(&mut self, replica: &mut Replica, follower: NodeId) {
        if self.level_of(follower).is_some_and(|level| level >= Level::NINTH) {
            let index = self.matched(follower).unwrap_or_default();
            let term = replica.log.term_at(index).unwrap_or_default();
            replica.send(follower, Message::Remind(LogPosition { term, index }));
        }
    }

    fn distrust(&mut self, replica: &mut Replica, follower: NodeId, run: u64) {
        let Some(progress) = self.progress.get_mut(&follower) else { return };
        let next = replica.log.last().index.next();
        // In a new cluster nobody has acknowledged anything yet.
        let is_new = self.no_op == LogIndex(1) && replica.commit_index == LogIndex(0);
        // The first leader knows of all that was ever acknowledged: this may be a late first start.
        let is_late = self.no_op == LogIndex(1) && progress.matched() == LogIndex(0);
        progress.distrust(run, if is_new { LogIndex(0) } else { next }, next, replica.now);
        if !is_new && !is_late {
            replica.decide(Decision::Distrusts(follower));
        }
    }

    /// Trusts followers again that have everything which they may have forgotten, and tells them
    /// until they know.
    pub(super) fn restore_trust(&mut self, replica: &mut Replica) {
        for (peer, progress) in &mut self.progress {
            let was_doubtful = progress.is_doubtful();
            if let Some(run) = progress.restore_trust(replica) {
                replica.send(*peer, Message::Trust(Trust { run }));
                if was_doubtful && replica.commit_index > LogIndex(1) {
                    replica.decide(Decision::Trusts(*peer));
                }
            }
        }
        let last = replica.log.last().index;
        let needs_entry = self.progress.values().any(|progress| progress.waits_for_entry(last));
        if needs_entry && self.refusal(replica, &Payload::NoOp).is_none() {
            self.append(replica, Payload::NoOp);
        }
    }

    /// Handles a reply to entries, a heartbeat or a snapshot.
    pub(super) fn on_reply(&mut self, replica: &mut Replica, from: NodeId, reply: &Message) {
        match reply {
            Message::AppendEntriesReply(reply) => {
                self.on_append_entries_reply(replica, from, reply.outcome.clone());
            }
            Message::HeartbeatReply(reply) => self.on_heartbeat_reply(replica, from, reply),
            Message::SnapshotReply(reply) => self.on_snapshotted(replica, from, reply.position),
            Message::PreVote(_)
            | Message::PreVoteReply(_)
            | Message::RequestVote(_)
            | Message::RequestVoteReply(_)
            | Message::AppendEntries(_)
            | Message::Heartbeat(_)
            | Message::TimeoutNow
            | Message::Forgetful(_)
            | Message::Remind(_)
            | Message::Trust(_)
            | Message::AskForEntries(_)
            | Message::LentEntries(_) => {
                replica.decide(Decision::Impossible(from, "another message where a reply belongs"));
            }
        }
    }
}
