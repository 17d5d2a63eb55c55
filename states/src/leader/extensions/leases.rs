//! Leases, with which a leader answers reads by itself for a short time after a quorum has answered
//! (LeaseGuard: Davis, Demirbas and Deng, SIGMOD 2026). Elections stay as they are. Instead, a new
//! leader commits nothing while an earlier one may hold a lease. Must never show anything that is
//! not committed, nor count from the time at which an answer arrived.
//!
//! Why nobody reads what is out of date: a lease counts from when a round was sent that a quorum
//! echoed. Each member of that quorum echoed the round before voting in a later term, and one of
//! them has voted for the next leader. So the next leader is elected after that round was sent, and
//! the lease ends at most its length after the election. Until then nothing is committed that the
//! old leader does not know.

use messages::Membership;

use crate::leader::Leader;
use crate::{Answer, Decision, Micros, Replica, Time};

/// Leases allow for clocks of nodes whose rates differ by up to two parts in this many.
const RATES: u64 = 100;

/// What a leader knows of leases, its own and those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct Leases {
    /// While an earlier leader may hold a lease: the time from which entries are committed again.
    defers_until: Option<Time>,
    /// This node has asked another node to lead, and holds no lease for the rest of its term.
    are_over: bool,
}

impl Leases {
    /// Begins a term. `is_successor` says that the leader of the term before has asked this node to
    /// lead, which it does only when its own lease, and all before it, are over.
    pub fn start(replica: &mut Replica, is_successor: bool) -> Leases {
        let longest = stated(replica).map(|members| members.lease).max().unwrap_or(0);
        if longest == 0 || is_successor {
            return Leases { defers_until: None, are_over: false };
        }
        let wait = Micros(longest + longest.div_ceil(RATES));
        replica.decide(Decision::Defers(wait));
        Leases { defers_until: Some(replica.now + wait), are_over: false }
    }

    /// Returns whether nothing may be committed yet.
    pub fn defer(&mut self, now: Time) -> bool {
        self.defers_until.take_if(|until| *until <= now);
        self.defers_until.is_some()
    }

    /// Returns when entries are committed again; `None` if commits are not deferred.
    pub fn deferred_until(&self) -> Option<Time> {
        self.defers_until
    }

    /// Gives up all leases of this term, since another node is to lead.
    pub fn end(&mut self) {
        self.are_over = true;
    }
}

/// The lease that a leader holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lease {
    Fresh,
    /// Half of the lease has passed, so the next lease is to be asked for.
    Aging,
}

impl Leader {
    /// Answers the waiting reads if this node holds a lease. Returns whether the next lease is to
    /// be asked for.
    pub(in crate::leader) fn read_by_lease(&mut self, replica: &mut Replica) -> bool {
        if !self.reads.wait_for_round() {
            return false;
        }
        let Some(lease) = self.lease(replica) else { return false };
        for id in self.reads.take_waiting() {
            replica.answer(id, Answer::ReadAt(replica.commit_index));
        }
        lease == Lease::Aging && self.reads.may_ask(replica.now)
    }

    pub(crate) fn has_fresh_lease(&self, replica: &Replica) -> bool {
        self.lease(replica) == Some(Lease::Fresh)
    }

    fn lease(&self, replica: &Replica) -> Option<Lease> {
        if self.extensions.leases.are_over || replica.commit_index < self.no_op {
            return None;
        }
        // A change of the length counts once it is committed.
        let length = stated(replica).map(|members| members.lease).min().unwrap_or(0);
        let age = replica.now - self.rounds.quorum_sent()?;
        let lease = if age < Micros(length / 2) { Lease::Fresh } else { Lease::Aging };
        (age < Micros(length - length.div_ceil(RATES))).then_some(lease)
    }
}

/// Returns the members at the commit index, and all that are stated later.
fn stated(replica: &Replica) -> impl Iterator<Item = &Membership> {
    replica.log.memberships_from(replica.commit_index)
}
