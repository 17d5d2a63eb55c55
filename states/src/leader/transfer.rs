//! Leadership transfer (thesis, section 3.10): once the chosen successor has the whole log, the
//! leader sends it TimeoutNow, which makes it start an election immediately.
//!
//! TimeoutNow must never be sent while some voter may run software that does not support transfers.
//! That voter would reject the candidate, the candidate would still depose this leader, and the
//! cluster would have no leader. Nor may it be sent before this leader has committed an entry of
//! its own term, because until then an earlier leader might still hold a read lease.

use std::cmp::Reverse;

use messages::{Level, Message, NodeId};

use super::Leader;
use super::progress::Progress;
use crate::{Answer, Decision, Replica, State, Time};

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct LeadershipTransfer {
    /// The successor: the voter that is to become leader.
    to: NodeId,
    /// Whether the request explicitly named the successor. If not, the leader chose it, and may try
    /// another voter if the transfer fails.
    is_explicit_target: bool,
    /// When TimeoutNow was last sent to the successor; `None` if it has not been sent yet.
    timeout_now_sent_at: Option<Time>,
    /// When this node aborts the transfer and continues as leader.
    deadline: Time,
}

impl Leader {
    /// Returns the target of the leadership transfer in progress, if there is one.
    pub(crate) fn transfer_target(&self) -> Option<NodeId> {
        self.transfer.as_ref().map(|transfer| transfer.to)
    }

    /// Returns whether the leadership transfer in progress has sent TimeoutNow. From then on no
    /// entries may be appended, because the successor must have the whole log.
    pub(super) fn has_sent_timeout_now(&self) -> bool {
        self.transfer.as_ref().is_some_and(|transfer| transfer.timeout_now_sent_at.is_some())
    }

    /// Starts a leadership transfer to `to`, or to the best successor if `to` is `None`. Returns
    /// the chosen successor, or the reason why no transfer is possible.
    pub(crate) fn on_transfer_request(
        &mut self,
        replica: &mut Replica,
        to: Option<NodeId>,
    ) -> Answer {
        if replica.config.is_plain_protocol() {
            return Answer::LevelTooLow(replica.id, Level::FIRST);
        }
        let successor = match to {
            Some(to) => replica
                .other_voters()
                .into_iter()
                .find(|it| *it == to && self.is_eligible_successor(replica, to)),
            None => self.best_successor(replica),
        };
        let Some(successor) = successor else { return Answer::NoTransferTarget };
        self.begin_transfer(replica, successor, to.is_some());
        Answer::TransferringLeadership(successor)
    }

    /// Records a leadership transfer to `to`, with a deadline of one election timeout. `is_explicit_target`
    /// is true if the request explicitly named that node.
    fn begin_transfer(&mut self, replica: &Replica, to: NodeId, is_explicit_target: bool) {
        let deadline = replica.now + replica.config.election;
        self.transfer = Some(Box::new(LeadershipTransfer {
            to,
            is_explicit_target,
            timeout_now_sent_at: None,
            deadline,
        }));
    }

    /// Chooses the target of a leadership transfer: the eligible voter with the highest match
    /// index. Voters to which a transfer has failed may have a fault that this leader does not know
    /// of, so they come last, with the least recent failure first.
    fn best_successor(&self, replica: &Replica) -> Option<NodeId> {
        let failure = |peer: &NodeId| self.failed_transfer_targets.iter().position(|it| it == peer);
        let able = replica
            .other_voters()
            .into_iter()
            .filter(|peer| self.is_eligible_successor(replica, *peer));
        able.max_by_key(|peer| (Reverse(failure(peer)), self.match_index(*peer)))
    }

    /// Returns whether a voter is able to campaign, as far as this leader knows: it is a kind of
    /// node that can lead, and the server has not reported it as unable to.
    pub(super) fn can_campaign(&self, replica: &Replica, voter: NodeId) -> bool {
        self.kind_of(replica, voter).can_lead()
            && !self.extensions.stall_detector.observations.cannot_lead.contains(&voter)
    }

    /// Returns whether a peer is eligible as the target of a leadership transfer: it can campaign,
    /// was heard from recently, has disk space, is not recovering from data loss, and remains a
    /// voter after any membership change in progress.
    pub(crate) fn is_eligible_successor(&self, replica: &Replica, peer: NodeId) -> bool {
        let stays = self.voters_after_change(replica.membership()).contains(&peer);
        let counts = self.progress.get(&peer).is_some_and(Progress::counts_towards_quorum);
        let is_able = counts && !self.is_disk_full(peer) && self.can_campaign(replica, peer);
        stays && is_able && self.is_recently_heard(replica, peer)
    }

    /// Aborts the leadership transfer if its deadline has passed.
    ///
    /// If the leader chose the successor itself, and that node was sent TimeoutNow or is no longer
    /// eligible, a transfer to the next best untried voter begins. There is no retry if the
    /// successor was merely too slow to catch up: it had the most entries, so no other would be
    /// faster.
    fn abort_transfer_if_timed_out(&mut self, replica: &mut Replica) {
        let Some(failed) = self.transfer.take_if(|it| replica.now >= it.deadline) else { return };
        replica.record_decision(Decision::LeadsOn(failed.to));
        self.failed_transfer_targets.retain(|voter| *voter != failed.to);
        self.failed_transfer_targets.push(failed.to);
        if !failed.is_explicit_target
            && (failed.timeout_now_sent_at.is_some()
                || !self.is_eligible_successor(replica, failed.to))
            && let Some(next) = self.best_successor(replica)
            && !self.failed_transfer_targets.contains(&next)
        {
            self.begin_transfer(replica, next, false);
        }
    }

    /// Drives the leadership transfer in progress: aborts it if it has timed out, and otherwise
    /// sends TimeoutNow once the successor has the whole log, again after each heartbeat interval.
    pub(super) fn advance_transfer(&mut self, replica: &mut Replica) {
        self.abort_transfer_if_timed_out(replica);
        if self.may_still_roll_back_joint_config(replica) {
            return;
        }
        let Some(transfer) = &mut self.transfer else { return };
        let (to, asked) = (transfer.to, transfer.timeout_now_sent_at);
        let matched = self.progress.get(&to).map(Progress::match_index);
        let has_all =
            matched == Some(replica.log.last().index) && replica.commit_index >= self.no_op_index;
        if has_all && asked.is_none_or(|asked| replica.now >= asked + replica.config.heartbeat) {
            transfer.timeout_now_sent_at = Some(replica.now);
            self.send_timeout_now(replica, to);
        }
    }

    fn send_timeout_now(&mut self, replica: &mut Replica, to: NodeId) {
        self.extensions.leases.relinquish();
        replica.record_decision(Decision::HandsOver(to));
        replica.send(to, Message::TimeoutNow);
    }

    /// Steps down, because a backlog of entries keeps a transfer from finishing. The successor may lose
    /// its election, but the new term stops that backlog from passing for a sign of a leader.
    pub(crate) fn resign(mut self, replica: &mut Replica, successor: NodeId) -> State {
        if replica.config.is_plain_protocol()
            || !replica.other_voters().contains(&successor)
            || self.may_still_roll_back_joint_config(replica)
        {
            return State::Leader(self);
        }
        self.roll_back_joint_config(replica);
        if replica.commit_index >= self.no_op_index {
            self.send_timeout_now(replica, successor);
        }
        self.step_down_with_election_backoff(replica)
    }
}
