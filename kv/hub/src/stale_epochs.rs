//! Ends the subscription epochs that no node maintains: this node's own earlier one, and on the
//! leader those of unreachable nodes. A node closes its subscribers after its timeout, and twice
//! that time passes before they are no longer counted. Clients' locks rely on this.

use messages::Term;
use servers::group::api::{PeerStatus, Status};
use states::{Role, Time};
use store::subscriptions::Epoch;

use crate::PROBE_INTERVAL;

/// What a leader knows of the other nodes.
pub struct LeaderView {
    /// The leader's term.
    pub term: Term,
    /// The other members.
    pub peers: Vec<PeerStatus>,
}

impl LeaderView {
    /// Returns `None` unless this is the status of a leader.
    pub fn of(Status { role, term, peers, .. }: Status) -> Option<LeaderView> {
        (role == Role::Leader).then_some(LeaderView { term, peers })
    }
}

/// Detects the subscription epochs that their node no longer maintains.
#[derive(Default)]
pub struct StaleEpochs {
    /// The epochs whose subscriptions the log currently counts.
    pub epochs: Vec<Epoch>,
    /// The term in which this node leads, and when that was first seen.
    leading_since: Option<(Term, Time)>,
    next_check: Time,
    in_flight: usize,
}

impl StaleEpochs {
    pub fn deadline(&self, own: Epoch) -> Option<Time> {
        (self.in_flight == 0 && self.epochs.iter().any(|epoch| *epoch != own))
            .then_some(self.next_check)
    }

    /// Returns the epochs that have been stale for long enough, and must now be ended.
    pub fn find_expired(
        &mut self,
        own: Epoch,
        now: Time,
        lead: impl FnOnce() -> Option<LeaderView>,
    ) -> Vec<Epoch> {
        if self.deadline(own).is_none_or(|due| now < due) {
            return Vec::new();
        }
        let (term, peers) = lead().map(|LeaderView { term, peers }| (term, peers)).unzip();
        let before = self.leading_since.filter(|(known, _)| Some(*known) == term);
        self.leading_since = before.or(term.map(|term| (term, now)));
        let led = self.leading_since.map_or(0, |(_, since)| (now - since).0);
        let silence = |node| {
            let peer = peers.iter().flatten().find(|peer| peer.id == node);
            peer.and_then(|peer| peer.heard_ago).map_or(led, |ago| ago.min(led))
        };
        let is_gone = |epoch: &&Epoch| match epoch.node == own.node {
            true => **epoch != own,
            false => silence(epoch.node) / 2 > epoch.timeout,
        };
        let gone = Vec::from_iter(self.epochs.iter().filter(is_gone).copied());
        (self.next_check, self.in_flight) = (now + PROBE_INTERVAL, gone.len());
        gone
    }

    pub fn on_outcome(&mut self) {
        self.in_flight -= 1;
    }
}
