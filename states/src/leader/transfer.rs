//! Transferring leadership (thesis, section 3.10): a voter that has the whole log is asked to stand
//! for election at once. Must never ask while a voter's program may not know that such a candidate
//! is not to be refused: the candidate would depose this leader, and nobody would lead. Nor may the
//! leader ask before it has committed an entry of its own: an earlier leader might hold a lease
//! until then.

use messages::{Level, Message, NodeId};

use super::Leader;
use super::progress::Progress;
use crate::{Answer, Decision, Replica, Time};

/// A leadership that is being transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Transfer {
    to: NodeId,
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

    /// Begins to transfer leadership to `to`, or to the voter that has most of the log.
    pub(crate) fn on_transfer(&mut self, replica: &mut Replica, to: Option<NodeId>) -> Answer {
        if let Some(refusal) = self.ignorant_voter(replica) {
            return refusal;
        }
        let able = replica.peers().into_iter().filter(|peer| self.could_lead(replica, *peer));
        let best = match to {
            Some(to) => able.into_iter().find(|peer| *peer == to),
            None => able.max_by_key(|peer| self.matched(*peer)),
        };
        let Some(to) = best else { return Answer::NoSuccessor };
        let until = replica.now + replica.config.election;
        self.transfer = Some(Box::new(Transfer { to, asked: None, until }));
        Answer::Transferring(to)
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

    /// Returns whether this voter is a data node, answers, has room on its disk, has forgotten
    /// nothing, and stays a voter.
    fn could_lead(&self, replica: &Replica, peer: NodeId) -> bool {
        let stays = self.remaining_voters(replica.membership()).contains(&peer);
        let counts = self.progress.get(&peer).is_some_and(Progress::counts);
        let is_able = counts && !self.is_full(peer) && self.kind_of(replica, peer).can_lead();
        stays && is_able && self.hears(replica, peer)
    }

    /// Asks the successor to stand as soon as it has the whole log, or gives up.
    pub(super) fn advance_transfer(&mut self, replica: &mut Replica) {
        let Some(transfer) = &mut self.transfer else { return };
        let (to, asked) = (transfer.to, transfer.asked);
        if replica.now >= transfer.until {
            self.transfer = None;
            replica.decide(Decision::LeadsOn(to));
            return;
        }
        let matched = self.progress.get(&to).map(Progress::matched);
        let has_all =
            matched == Some(replica.log.last().index) && replica.commit_index >= self.no_op;
        if has_all && asked.is_none_or(|asked| replica.now >= asked + replica.config.heartbeat) {
            transfer.asked = Some(replica.now);
            self.leases.end();
            replica.decide(Decision::HandsOver(to));
            replica.send(to, Message::TimeoutNow);
        }
    }
}
