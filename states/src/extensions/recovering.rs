//! Recovery of a node that may have lost votes and entries which it had persisted, because its disk
//! was wiped or restored from an older copy.
//!
//! A quorum that relies on lost votes or acknowledgements is not a real quorum. So a *recovering*
//! node receives the log, but counts towards no quorum and votes for nobody.
//!
//! # When recovery ends
//!
//! The leader readmits the node once the node has stored a *barrier entry*. That is an entry which
//! the leader appended *after* it first heard from this incarnation of the node, and which a quorum
//! that excludes the node has stored. This is safe whatever the node did before it lost its data:
//!
//! - It may have helped to commit an entry, in this term or an earlier one. That entry precedes the
//!   barrier in the leader's log, so the node has it again.
//! - It may have helped to elect a leader in a later term. That leader would also have needed the
//!   vote of a member of the barrier's quorum, and after voting, that member could not have stored
//!   an entry of this term. So there is no such leader.
//! - It may have voted for a candidate of a later term that has not won yet. That candidate lacks
//!   the barrier, so no member of the barrier's quorum votes for it, and it cannot get a majority.
//!
//! # New clusters
//!
//! The exception is a *blank* node, which cannot tell a wiped disk from a new cluster: its ids are
//! derived from names, its log is empty, and it has seen no sign of a committed entry. Blank nodes
//! elect a first leader as usual. That leader readmits them immediately, as long as it has
//! committed nothing.
//!
//! A vote from an older release does not say for which log it was granted, so a delayed one could
//! elect a blank node. A blank node therefore becomes a candidate only after winning a pre-vote
//! whose round number identifies its current incarnation.

use messages::{
    AppendEntriesReply, AppendOutcome, LogIndex, LogPosition, Message, NodeId, RecoveringReply,
    Round, Term, Trust,
};
use rand::RngExt;

use crate::extensions::fencing;
use crate::random::SplitMix64;
use crate::{Decision, HardState, Log, Replica};

/// The in-memory state of a node's recovery from data loss. Whether the node is recovering at all
/// is persisted in [`HardState`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Recovery {
    /// A random id for the current recovery. It changes with each restart and each new recovery, so
    /// that a readmission meant for an earlier one is ignored.
    recovery_id: u64,
    /// Whether the node started recovering with an empty log. Cleared when the recovery ends.
    started_with_empty_log: bool,
}

impl Recovery {
    /// Creates the state of a node that has just started with this hard state and log.
    pub fn new(seed: u64, hard_state: HardState, log: &Log) -> Recovery {
        let started_with_empty_log =
            hard_state.recovering_from_data_loss && log.last() == LogPosition::ZERO;
        Recovery { recovery_id: SplitMix64::new(!seed).random(), started_with_empty_log }
    }
}

impl Replica {
    /// Returns whether this node may have lost persisted votes or entries, and has not been
    /// readmitted by a leader yet. Such a node counts towards no quorum.
    pub fn is_recovering(&self) -> bool {
        self.hard_state().recovering_from_data_loss
    }

    /// Returns whether this node may start an election. It must be a voter of a kind that can lead,
    /// and not be halted, recovering from data loss (except in a new cluster), or forbidden by its
    /// server to campaign.
    pub(crate) fn may_campaign(&self) -> bool {
        self.is_voter()
            && self.node_kind().can_lead()
            && !self.fitness.campaigning_disabled
            && !self.must_remain_follower()
    }

    /// Returns whether this node may only be a follower, because it has halted or is recovering
    /// from data loss. A recovering node that may belong to a new cluster is exempt, because it can
    /// only win the votes of other empty nodes.
    pub(crate) fn must_remain_follower(&self) -> bool {
        self.is_halted() || (self.is_recovering() && !self.may_be_in_new_cluster())
    }

    /// Returns whether this node may start an election before its election timeout, either because
    /// it suspects that the leader is down or because leadership is being transferred to it. A node
    /// that may have lost data may not.
    pub(crate) fn may_campaign_before_timeout(&self) -> bool {
        self.may_campaign()
            && !self.is_recovering()
            && !self.is_vote_unsafe_after_data_loss(self.log.last())
    }

    /// Returns the round number for pre-votes that are sent after an election timeout. It is 0,
    /// unless the node is recovering. Then it is derived from the recovery id, so that replies to
    /// an earlier incarnation do not match. That value is never 0, and fits the signed integers of
    /// other languages.
    pub(crate) fn pre_vote_round_for_timeout(&self) -> Round {
        Round(if self.is_recovering() { (self.data_loss_recovery.recovery_id >> 1) | 1 } else { 0 })
    }

    /// Returns whether this node must refuse its vote to a candidate whose log ends at `last`,
    /// because the candidate may lack entries that this node acknowledged and then lost.
    ///
    /// A candidate with an empty log is refused unless the cluster may be new. Any other candidate
    /// is refused while this node is recovering. Both are also refused while they may lack entries
    /// that this node truncated at startup.
    pub(crate) fn is_vote_unsafe_after_data_loss(&self, last: LogPosition) -> bool {
        let is_excluded = match last {
            LogPosition::ZERO => !self.may_be_in_new_cluster(),
            _ => self.is_recovering(),
        };
        is_excluded || self.candidate_may_lack_truncated_tail(last)
    }

    /// Returns whether this node is *blank*: its log is empty, and it has no evidence that the
    /// cluster existed before.
    fn may_be_in_new_cluster(&self) -> bool {
        self.log.last() == LogPosition::ZERO && !self.hard_state.cluster_established
    }

    /// Marks this node as recovering at startup, because it may have lost votes or entries.
    /// `may_be_new` is true if nothing outside the log shows that the cluster existed before. Must
    /// be called before the node handles any input.
    pub fn init_as_recovering(&mut self, may_be_new: bool) {
        self.hard_state.recovering_from_data_loss = true;
        self.hard_state.cluster_established |= !may_be_new;
        self.data_loss_recovery.started_with_empty_log = self.log.last() == LogPosition::ZERO;
    }

    /// Records that the cluster has committed an entry, and so is not new. The flag is only set if
    /// this node is recovering or its log is empty, since it matters only then.
    pub(crate) fn mark_cluster_not_new(&mut self) {
        self.hard_state.cluster_established |=
            self.is_recovering() || self.log.last() == LogPosition::ZERO;
    }

    /// Raises the commit index to `position` at startup, if the log contains that entry. The node
    /// then keeps the entry even if a node restored from an older copy helps to elect a leader that
    /// lacks it. Must be called before the node handles any input.
    pub fn init_commit_index(&mut self, position: LogPosition) {
        if self.log.contains_position(position) {
            self.commit_index = self.commit_index.max(position.index);
        }
    }

    /// Checks the leader's claim that this node has acknowledged the log up to `promised`. If the
    /// log lacks that entry, the disk holds an older copy, and the node enters recovery.
    pub(crate) fn start_recovery_if_entry_lost(&mut self, promised: LogPosition) {
        let is_there = match self.log.term_at(promised.index) {
            Some(term) => promised.term == Term(0) || term == promised.term,
            None => promised.index <= self.log.base().index,
        };
        if !is_there {
            self.start_recovery();
        }
    }

    /// Puts this node into recovery because it may have lost persisted votes or entries. It counts
    /// towards no quorum until a leader readmits it.
    pub(crate) fn start_recovery(&mut self) {
        self.hard_state.cluster_established = true;
        if !self.is_recovering() {
            self.hard_state.recovering_from_data_loss = true;
            // A new id voids any delayed `Trust` message for an earlier recovery.
            self.data_loss_recovery.recovery_id =
                self.data_loss_recovery.recovery_id.wrapping_add(1);
            self.record_decision(Decision::Forgetful);
        }
    }

    /// Handles the leader's [`Trust`] message, which readmits this node to quorums: ends the
    /// recovery, and acknowledges the message once that is persisted. A recovering node ignores a
    /// message that is meant for another recovery or directory generation.
    ///
    /// A node that is no longer recovering acknowledges again, because its first acknowledgement
    /// may have been lost, and the leader does not count the node until it gets one.
    pub(crate) fn accept_readmission(
        &mut self,
        leader: NodeId,
        Trust { recovery_id: run, generation }: Trust,
    ) {
        if self.is_recovering() {
            if run != self.data_loss_recovery.recovery_id
                || generation != self.log.latest_fence_index(self.id)
            {
                return;
            }
            if self.log.last().index > LogIndex(1) {
                // Readmission is not worth reporting in a new cluster.
                self.record_decision(Decision::Trusted);
            }
            self.hard_state.data_directory_generation = generation;
            self.finish_recovery();
            // The node may have voted in this term and lost the record. If that vote was for
            // another candidate, that candidate has lost, and one more vote could not have made it
            // win. Recording a vote for the leader keeps the node from voting again, which rules
            // out a second leader in this term.
            if self.hard_state().voted_for.is_none() {
                self.vote_for(leader);
            }
        }
        let outcome = AppendOutcome::Matched(self.match_index);
        self.send_when_durable(leader, Message::AppendEntriesReply(AppendEntriesReply { outcome }));
    }

    /// Ends this node's recovery from data loss, so that it votes and counts towards quorums again.
    pub(crate) fn finish_recovery(&mut self) {
        self.hard_state.recovering_from_data_loss = false;
        self.data_loss_recovery.started_with_empty_log = false;
    }

    /// Prepares an outgoing message so that the receiver can tell whether to count it.
    ///
    /// If this node is recovering, a reply to the leader is wrapped in [`Message::RecoveringReply`],
    /// which counts towards no quorum. Older releases cannot decode the wrapper, so they do not
    /// count it either. All other messages go through [`Self::tag_with_generation`].
    pub(crate) fn tag_with_recovery_state(&self, message: Message) -> Message {
        if !(self.is_recovering() && fencing::is_reply_to_leader(&message)) {
            return self.tag_with_generation(message);
        }
        let (knows_cluster_is_not_new, started_with_empty_log) =
            (self.hard_state.cluster_established, self.data_loss_recovery.started_with_empty_log);
        Message::RecoveringReply(RecoveringReply {
            recovery_id: self.data_loss_recovery.recovery_id,
            reply: message.into(),
            knows_cluster_is_not_new,
            started_with_empty_log,
        })
    }
}

/// Returns whether a message, of any term, proves that the cluster has committed at least one
/// entry.
pub(crate) fn proves_cluster_has_committed(message: &Message) -> bool {
    matches!(message, Message::AppendEntries(append) if append.commit > LogIndex(0))
        || matches!(message, Message::LentEntries(lent) if lent.commit > LogIndex(0))
        || matches!(message, Message::Heartbeat(it) if it.commit > LogIndex(0) || it.term_start.is_committed)
}
