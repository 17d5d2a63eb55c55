//! The leader's handling of followers that may have lost persisted votes and entries.
//! [`crate::extensions::recovering`] explains the rule and why it is safe.
//!
//! The leader must never count such a follower towards a quorum until the follower has stored an
//! entry that was appended after the leader learned of its recovery, and that a quorum without the
//! follower has committed.

use messages::{LogIndex, LogPosition, Message, NodeId, Payload, RecoveringReply, Round};

use super::readmission::{Readmission, ReadmissionBarrier};
use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::{Decision, Replica, quorum};

impl Leader {
    /// Checks a reply that is tagged as coming from a recovering follower, and starts a readmission
    /// if this recovery is new to the leader. Returns whether the reply should be processed.
    ///
    /// Returns false for a delayed reply from a recovery that has since completed, because its
    /// acknowledgement must not count. With fencing, also returns false while the leader still
    /// hears from another process with the same node id.
    pub(in crate::leader) fn admit_recovering_reply(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        marked: &RecoveringReply,
    ) -> bool {
        let Some(progress) = self.progress.get(&from) else { return true };
        if let Some(present) =
            progress.readmission.filter(|it| it.recovery_id == marked.recovery_id)
        {
            return !present.is_complete();
        }
        // Stay with the process that is already answering. Otherwise two processes with the same
        // node id would displace each other forever.
        let has_answered = progress.readmission.is_some() || progress.acked_round() > Round(0);
        if !replica.config.is_plain_protocol()
            && has_answered
            && self.is_recently_heard(replica, from)
        {
            return false;
        }
        self.start_readmission(replica, from, marked);
        true
    }

    /// Checks a follower's reply that is neither tagged as recovering nor from a fenced data
    /// directory, and returns whether it should be processed. Returns false while the follower's
    /// readmission is incomplete. The reply itself may complete the readmission, or cancel one for
    /// which no fence entry has been appended yet.
    pub(in crate::leader) fn admit_non_recovering_reply(
        &mut self,
        replica: &Replica,
        from: NodeId,
        reply: &Message,
    ) -> bool {
        let Some(progress) = self.progress.get_mut(&from) else { return true };
        if !replica.config.is_plain_protocol() {
            progress.last_contact_while_counted_at = Some(replica.now);
        }
        if let Some(readmission) = &mut progress.readmission {
            if !matches!(reply, Message::HeartbeatReply(_)) {
                readmission.on_durable_acknowledgement();
            }
            if readmission.needs_fence_entry(replica) {
                // The original data directory is still in use, so cancel its replacement.
                progress.reset_replication_state(replica, None);
            }
        }
        progress.counts_towards_quorum()
    }

    /// Tells a follower the last position that it acknowledged in this term, when it seems to have
    /// lost those entries. The cause may also be a delayed reply, so only the follower can
    /// determine whether it really lost data.
    pub(in crate::leader) fn remind_of_last_acked_position(
        &mut self,
        replica: &mut Replica,
        follower: NodeId,
    ) {
        if !replica.config.is_plain_protocol() {
            let index = self.match_index(follower).unwrap_or_default();
            let term = replica.log.term_at(index).unwrap_or_default();
            replica.send(follower, Message::Remind(LogPosition { term, index }));
        }
    }

    /// Stops counting a recovering follower towards quorums, resets its replication progress, and
    /// chooses the entry that it must store to be readmitted.
    fn start_readmission(
        &mut self,
        replica: &mut Replica,
        follower: NodeId,
        marked: &RecoveringReply,
    ) {
        let Some(progress) = self.progress.get_mut(&follower) else { return };
        let is_first_leader = self.no_op_index == LogIndex(1)
            && replica.log.latest_fence_index(follower) == LogIndex(0);
        // In a new cluster, nothing has been acknowledged yet, so nothing can be lost. But this
        // leader may have been deposed without noticing, so the follower must agree that the
        // cluster is new.
        let is_new_cluster = is_first_leader
            && replica.commit_index == LogIndex(0)
            && !marked.knows_cluster_is_not_new;
        // The cluster's first leader has seen every acknowledgement. If there was none from this
        // follower, it may just be starting late for the first time.
        let is_late_start = is_first_leader && progress.match_index() == LogIndex(0);
        let emptied = (marked.started_with_empty_log && !is_late_start)
            || progress
                .readmission
                .is_some_and(|it| it.lost_data_directory && it.needs_fence_entry(replica));
        let next = replica.log.last().index.next();
        let barrier = if is_new_cluster {
            ReadmissionBarrier::NotRequired
        } else {
            ReadmissionBarrier::Entry(next)
        };
        progress.reset_replication_state(
            replica,
            Some(Readmission::new(marked.recovery_id, emptied, barrier)),
        );
        if !is_new_cluster && !is_late_start {
            replica.record_decision(Decision::Distrusts(follower));
        }
    }

    /// Advances the readmission of all recovering followers. Notifies those that have caught up,
    /// repeatedly until they acknowledge it, and appends the no-op or fence entries that the others
    /// need as their barrier.
    pub(in crate::leader) fn advance_readmissions(&mut self, replica: &mut Replica) {
        let (mut needs_entry, mut unfenced) = (false, Vec::new());
        for (peer, progress) in &mut self.progress {
            let matched = progress.match_index();
            let Some(readmission) = &mut progress.readmission else { continue };
            let was_catching_up = readmission.is_catching_up();
            if let Some(trust) = readmission.take_due_trust_message(replica, matched) {
                progress.last_contact_while_counted_at = Some(replica.now);
                replica.send(*peer, Message::Trust(trust));
                if was_catching_up && replica.commit_index > LogIndex(1) {
                    replica.record_decision(Decision::Trusts(*peer));
                }
            }
            needs_entry |=
                readmission.needs_barrier_entry(replica) && matched == replica.log.last().index;
            if readmission.needs_fence_entry(replica) {
                unfenced.push((*peer, *readmission));
            }
        }
        if needs_entry && self.proposal_rejection(replica, &Payload::NoOp).is_none() {
            self.append(replica, Payload::NoOp);
        }
        for (node, Readmission { recovery_id, lost_data_directory: directory_was_empty, .. }) in
            unfenced
        {
            let fence = Payload::Fence { node, directory_was_empty };
            if self.may_append_fence_for(replica, node)
                && self.proposal_rejection(replica, &fence).is_none()
            {
                let barrier = ReadmissionBarrier::Fence(self.append(replica, fence).index);
                let fenced = Some(Readmission::new(recovery_id, directory_was_empty, barrier));
                self.progress.entry(node).and_modify(|progress| progress.readmission = fenced);
            }
        }
    }

    /// Returns whether the leader should append a fence entry that invalidates a member's old data
    /// directory. The old directory must have been silent for an election timeout, and both its
    /// replacement and a quorum without the member must be responding.
    ///
    /// A fence that cannot be committed would only lock out a directory that might still come back.
    /// Safety does not depend on this check.
    fn may_append_fence_for(&self, replica: &Replica, node: NodeId) -> bool {
        let answers = |peer| {
            self.progress
                .get(&peer)
                .and_then(Progress::supported_level_and_report_time)
                .is_some_and(|(level, at)| {
                    level >= replica.log.level() && replica.now <= at + replica.config.election
                })
        };
        let counts = |peer| self.progress.get(&peer).is_some_and(Progress::counts_towards_quorum);
        let counted_at = self.progress[&node].last_contact_while_counted_at;
        replica.membership().is_member(node)
            && counted_at.is_none_or(|at| replica.now >= at + replica.config.election)
            && answers(node)
            && quorum::is_quorum(replica.membership(), |voter| {
                voter == replica.id || (counts(voter) && answers(voter))
            })
    }

    /// Passes a follower's reply to an append, heartbeat or snapshot on to the matching handler.
    pub(in crate::leader) fn dispatch_follower_reply(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: &Message,
    ) {
        match reply {
            Message::AppendEntriesReply(reply) => {
                self.on_append_entries_reply(replica, from, reply.outcome.clone());
            }
            Message::HeartbeatReply(reply) => self.on_heartbeat_reply(replica, from, reply),
            Message::SnapshotReply(reply) => self.on_snapshot_reply(replica, from, reply.position),
            Message::PreVote(_)
            | Message::PreVoteReply(_)
            | Message::RequestVote(_)
            | Message::RequestVoteReply(_)
            | Message::AppendEntries(_)
            | Message::Heartbeat(_)
            | Message::TimeoutNow
            | Message::ReplyWithGeneration(_)
            | Message::RecoveringReply(_)
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_)
            | Message::AskForEntries(_)
            | Message::LentEntries(_) => {
                replica.record_decision(Decision::Impossible(
                    from,
                    "another message where a reply belongs",
                ));
            }
        }
    }
}
