//! Ends the epochs that nobody keeps up: this node's own earlier one, and at the leader those of
//! nodes that are silent. A node closes its subscribers after its timeout, so twice that passes
//! before they are no longer counted. Locks rest on that.

use messages::Term;
use servers::group::api::{PeerStatus, Status};
use states::{Role, Time};
use store::subscriptions::Epoch;

use crate::PULSE;

/// What a leader knows of the other nodes.
pub struct Lead {
    /// Its term.
    pub term: Term,
    /// The other members.
    pub peers: Vec<PeerStatus>,
}

impl Lead {
    /// Returns `None` unless this is the status of a leader.
    pub fn of(Status { role, term, peers, .. }: Status) -> Option<Lead> {
        (role == Role::Leader).then_some(Lead { term, peers })
    }
}

#[derive(Default)]
pub struct Silent {
    /// The epochs that the log counts.
    pub epochs: Vec<Epoch>,
    /// The term in which this node leads, and when that was first seen.
    leads: Option<(Term, Time)>,
    next: Time,
    under_way: usize,
}

impl Silent {
    pub fn deadline(&self, own: Epoch) -> Option<Time> {
        (self.under_way == 0 && self.epochs.iter().any(|epoch| *epoch != own)).then_some(self.next)
    }

    /// Returns the epochs to end now.
    pub fn find(
        &mut self,
        own: Epoch,
        now: Time,
        lead: impl FnOnce() -> Option<Lead>,
    ) -> Vec<Epoch> {
        if self.deadline(own).is_none_or(|due| now < due) {
            return Vec::new();
        }
        let (term, peers) = lead().map(|Lead { term, peers }| (term, peers)).unzip();
        let before = self.leads.filter(|(known, _)| Some(*known) == term);
        self.leads = before.or(term.map(|term| (term, now)));
        let led = self.leads.map_or(0, |(_, since)| (now - since).0);
        let silence = |node| {
            let peer = peers.iter().flatten().find(|peer| peer.id == node);
            peer.and_then(|peer| peer.heard_ago).map_or(led, |ago| ago.min(led))
        };
        let is_gone = |epoch: &&Epoch| match epoch.node == own.node {
            true => **epoch != own,
            false => silence(epoch.node) / 2 > epoch.timeout,
        };
        let gone = Vec::from_iter(self.epochs.iter().filter(is_gone).copied());
        (self.next, self.under_way) = (now + PULSE, gone.len());
        gone
    }

    pub fn on_outcome(&mut self) {
        self.under_way -= 1;
    }
}
