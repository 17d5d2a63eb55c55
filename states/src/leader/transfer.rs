//! Transferring leadership (thesis, section 3.10): a voter that has the whole log is asked to stand
//! for election at once. Must never ask while a voter's program may not know that such a candidate
//! is not to be refused: the candidate would depose this leader, and nobody would lead. Nor may the
//! leader ask before it has committed an entry of its own: an earlier leader might hold a lease
//! until then.

use std::cmp::Reverse;

use messages::{Level, Message, NodeId};

use super::Leader;
use super::progress::Progress;
use crate::{Answer, Decision, Replica, Time};

/// A leadership that is being transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Transfer {
    to: NodeId,
    /// Whether the request named the successor. Otherwise another voter may take its place.
    is_named: bool,
    /// When the successor was last asked to stand.
    asked: Option<Time>,
    /// When this node gives up, and leads on.
    until: Time,
}

impl Leader {
    /// Returns the node that is to lead next.
    pub(crate) fn successor(&self) -> Option<NodeId> {
        self.transfer.as_ref().map(|transfer| transfer.to)
    }

    /// Returns whether another voter was asked to lead. That voter must have the whole log then.
    pub(super) fn has_asked_successor(&self) -> bool {
        self.transfer.as_ref().is_some_and(|transfer| transfer.asked.is_some())
    }

    /// Begins to transfer leadership to `to`, or to the best successor.
    pub(crate) fn on_transfer(&mut self, replica: &mut Replica, to: Option<NodeId>) -> Answer {
        if let Some(refusal) = self.ignorant_voter(replica) {
            return refusal;
        }
        let successor = match to {
            Some(to) => {
                replica.peers().into_iter().find(|it| *it == to && self.could_lead(replica, to))
            }
            None => self.best_successor(replica),
        };
        let Some(successor) = successor else { return Answer::NoSuccessor };
        self.begin_transfer(replica, successor, to.is_some());
        Answer::Transferring(successor)
    }

    fn begin_transfer(&mut self, replica: &Replica, to: NodeId, is_named: bool) {
        let until = replica.now + replica.config.election;
        self.transfer = Some(Box::new(Transfer { to, is_named, asked: None, until }));
    }

    /// Returns the voter that has most of the log. Voters to which a transfer has failed come last,
    /// and take turns: they may have a fault that this leader does not know of.
    fn best_successor(&self, replica: &Replica) -> Option<NodeId> {
        let failure = |peer: &NodeId| self.failed_successors.iter().position(|it| it == peer);
        let able = replica.peers().into_iter().filter(|peer| self.could_lead(replica, *peer));
        able.max_by_key(|peer| (Reverse(failure(peer)), self.matched(*peer)))
    }

    /// Returns whether a voter would stand for election, as far as this leader knows.
    pub(super) fn stands_for_election(&self, replica: &Replica, voter: NodeId) -> bool {
        self.kind_of(replica, voter).can_lead()
            && !self.extensions.give_way.observations.cannot_lead.contains(&voter)
    }

    /// Returns the refusal that names a voter whose program may not know what a leadership transfer
    /// is. From level 9 on, no such program takes part.
    fn ignorant_voter(&self, replica: &Replica) -> Option<Answer> {
        if replica.log.level() >= Level::NINTH {
            return None;
        }
        replica.peers().into_iter().find_map(|peer| match self.level_of(peer) {
            Some(level) => (level < Level::NINTH).then_some(Answer::Outdated(peer, level)),
            None => Some(Answer::Unheard(peer)),
        })
    }

    /// Returns whether this voter stands for election, answers, has room on its disk, has forgotten
    /// nothing, and stays a voter.
    pub(super) fn could_lead(&self, replica: &Replica, peer: NodeId) -> bool {
        let stays = self.remaining_voters(replica.membership()).contains(&peer);
        let counts = self.progress.get(&peer).is_some_and(Progress::counts);
        let is_able = counts && !self.is_full(peer) && self.stands_for_election(replica, peer);
        stays && is_able && self.hears(replica, peer)
    }

    /// Ends a transfer whose time is over. If the successor was asked or has become unable to lead,
    /// the next voter is tried. One that was only too slow had most of the log, so no other is faster.
    fn end_overdue_transfer(&mut self, replica: &mut Replica) {
        let Some(failed) = self.transfer.take_if(|it| replica.now >= it.until) else { return };
        replica.decide(Decision::LeadsOn(failed.to));
        self.failed_successors.retain(|voter| *voter != failed.to);
        self.failed_successors.push(failed.to);
        if !failed.is_named
            && (failed.asked.is_some() || !self.could_lead(replica, failed.to))
            && let Some(next) = self.best_successor(replica)
            && !self.failed_successors.contains(&next)
        {
            self.begin_transfer(replica, next, false);
        }
    }

    /// Asks the successor to stand as soon as it has the whole log, or gives up.
    pub(super) fn advance_transfer(&mut self, replica: &mut Replica) {
        self.end_overdue_transfer(replica);
        if self.may_still_roll_back(replica) {
            return;
        }
        let Some(transfer) = &mut self.transfer else { return };
        let (to, asked) = (transfer.to, transfer.asked);
        let matched = self.progress.get(&to).map(Progress::matched);
        let has_all =
            matched == Some(replica.log.last().index) && replica.commit_index >= self.no_op;
        if has_all && asked.is_none_or(|asked| replica.now >= asked + replica.config.heartbeat) {
            transfer.asked = Some(replica.now);
            self.extensions.leases.end();
            replica.decide(Decision::HandsOver(to));
            replica.send(to, Message::TimeoutNow);
        }
    }
}
