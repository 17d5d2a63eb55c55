//! Read leases: for a short time after a quorum has acknowledged a heartbeat round, the leader
//! serves reads without contacting the followers (LeaseGuard: Davis, Demirbas and Deng, SIGMOD
//! 2026). Elections are unchanged. Instead, a new leader commits nothing while a previous leader
//! may still hold a lease.
//!
//! A lease read must never expose uncommitted entries. A lease must be measured from when the
//! heartbeat round was sent, never from when a reply arrived.
//!
//! Lease reads are never stale, for this reason:
//!
//! - A lease starts when the leader sends a heartbeat round that a quorum then acknowledges.
//! - Each member of that quorum acknowledged the round before it voted in any later term, and at
//!   least one of them voted for the next leader.
//! - So the next leader was elected after the round was sent, and the old lease expires at most one
//!   lease duration after the election.
//! - The new leader commits nothing until then, so the old leader knows every committed entry for
//!   as long as its lease lasts.

use messages::Membership;

use crate::leader::Leader;
use crate::{Answer, Decision, Micros, Replica, Time};

/// The safety margin for clock drift, as a divisor of the lease duration. The holder shortens its
/// lease by 1 % and a new leader waits 1 % longer, so clock rates may differ by up to 2 %.
const RATES: u64 = 100;

/// A leader's read lease state: whether it must wait for a previous leader's lease to expire, and
/// whether it has given up its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct Leases {
    /// When any lease of a previous leader will have expired, so that this leader may start to
    /// commit. `None` if there is nothing to wait for.
    defers_until: Option<Time>,
    /// Whether this leader has given up its lease for the rest of its term, because it asked
    /// another node to take over leadership.
    are_over: bool,
}

impl Leases {
    /// Creates the lease state of a newly elected leader, which defers commits until any previous
    /// leader's lease has expired. There is no wait if `is_successor`, meaning that leadership was
    /// transferred to this node: a leader transfers only after it has given up its own lease and
    /// all earlier ones have expired.
    pub fn start(replica: &mut Replica, is_successor: bool) -> Leases {
        let longest = stated(replica).map(|members| members.lease).max().unwrap_or(0);
        if longest == 0 || is_successor {
            return Leases { defers_until: None, are_over: false };
        }
        let wait = Micros(longest + longest.div_ceil(RATES));
        replica.decide(Decision::Defers(wait));
        Leases { defers_until: Some(replica.now + wait), are_over: false }
    }

    /// Returns whether the leader must not commit yet, because a previous leader may still hold a
    /// read lease. Clears the deadline once it has passed.
    pub fn defer(&mut self, now: Time) -> bool {
        self.defers_until.take_if(|until| *until <= now);
        self.defers_until.is_some()
    }

    /// Returns when a previous leader's lease will have expired so that commits may start, or
    /// `None` if commits are not deferred.
    pub fn deferred_until(&self) -> Option<Time> {
        self.defers_until
    }

    /// Gives up the read lease for the rest of this term, because leadership is being transferred.
    pub fn end(&mut self) {
        self.are_over = true;
    }
}

/// How much of the leader's valid read lease has elapsed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lease {
    /// Less than half of the lease has elapsed.
    Fresh,
    /// At least half of the lease has elapsed. It is still valid, but should be renewed.
    Aging,
}

impl Leader {
    /// Answers the pending reads if the leader holds a valid read lease. Returns whether a
    /// heartbeat round should be sent to renew the lease.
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

    /// Returns whether the leader holds a read lease of which less than half has elapsed.
    pub(crate) fn has_fresh_lease(&self, replica: &Replica) -> bool {
        self.lease(replica) == Some(Lease::Fresh)
    }

    /// Returns the age of the leader's read lease, or `None` if it holds no valid lease.
    fn lease(&self, replica: &Replica) -> Option<Lease> {
        if self.extensions.leases.are_over || replica.commit_index < self.no_op {
            return None;
        }
        // Use the shortest duration, so that a longer lease applies only once it is committed.
        let length = stated(replica).map(|members| members.lease).min().unwrap_or(0);
        let age = replica.now - self.rounds.quorum_sent()?;
        let lease = if age < Micros(length / 2) { Lease::Fresh } else { Lease::Aging };
        (age < Micros(length - length.div_ceil(RATES))).then_some(lease)
    }
}

/// Returns the membership in effect at the commit index, and all later ones in the log.
fn stated(replica: &Replica) -> impl Iterator<Item = &Membership> {
    replica.log.memberships_from(replica.commit_index)
}
