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
const CLOCK_DRIFT_DIVISOR: u64 = 100;

/// A leader's read lease state: whether it must wait for a previous leader's lease to expire, and
/// whether it has given up its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct ReadLeaseState {
    /// When any lease of a previous leader will have expired, so that this leader may start to
    /// commit. `None` if there is nothing to wait for.
    commits_deferred_until: Option<Time>,
    /// Whether this leader has given up its lease for the rest of its term, because it asked
    /// another node to take over leadership.
    is_relinquished: bool,
}

impl ReadLeaseState {
    /// Creates the lease state of a newly elected leader, which defers commits until any previous
    /// leader's lease has expired. There is no wait if `is_successor`, meaning that leadership was
    /// transferred to this node: a leader transfers only after it has given up its own lease and
    /// all earlier ones have expired.
    pub fn start(replica: &mut Replica, is_successor: bool) -> ReadLeaseState {
        let longest = committed_and_pending_memberships(replica)
            .map(|members| members.lease)
            .max()
            .unwrap_or(0);
        if longest == 0 || is_successor {
            return ReadLeaseState { commits_deferred_until: None, is_relinquished: false };
        }
        let wait = Micros(longest + longest.div_ceil(CLOCK_DRIFT_DIVISOR));
        replica.record_decision(Decision::Defers(wait));
        ReadLeaseState { commits_deferred_until: Some(replica.now + wait), is_relinquished: false }
    }

    /// Returns whether the leader must not commit yet, because a previous leader may still hold a
    /// read lease. Clears the deadline once it has passed.
    pub fn must_defer_commits(&mut self, now: Time) -> bool {
        self.commits_deferred_until.take_if(|until| *until <= now);
        self.commits_deferred_until.is_some()
    }

    /// Returns when a previous leader's lease will have expired so that commits may start, or
    /// `None` if commits are not deferred.
    pub fn commits_deferred_until(&self) -> Option<Time> {
        self.commits_deferred_until
    }

    /// Gives up the read lease for the rest of this term, because leadership is being transferred.
    pub fn relinquish(&mut self) {
        self.is_relinquished = true;
    }
}

/// How much of the leader's valid read lease has elapsed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LeaseAge {
    /// Less than half of the lease has elapsed.
    Fresh,
    /// At least half of the lease has elapsed. It is still valid, but should be renewed.
    NeedsRenewal,
}

impl Leader {
    /// Answers the pending reads if the leader holds a valid read lease. Returns whether a
    /// heartbeat round should be sent to renew the lease.
    pub(in crate::leader) fn serve_reads_with_lease(&mut self, replica: &mut Replica) -> bool {
        if !self.reads.has_reads_awaiting_next_round() {
            return false;
        }
        let Some(lease) = self.valid_lease_age(replica) else { return false };
        for id in self.reads.take_waiting() {
            replica.answer_request(id, Answer::ReadAt(replica.commit_index));
        }
        lease == LeaseAge::NeedsRenewal && self.reads.may_start_round(replica.now)
    }

    /// Returns whether the leader holds a read lease of which less than half has elapsed.
    pub(crate) fn has_fresh_lease(&self, replica: &Replica) -> bool {
        self.valid_lease_age(replica) == Some(LeaseAge::Fresh)
    }

    /// Returns the age of the leader's read lease, or `None` if it holds no valid lease.
    fn valid_lease_age(&self, replica: &Replica) -> Option<LeaseAge> {
        if self.extensions.leases.is_relinquished || replica.commit_index < self.no_op_index {
            return None;
        }
        // Use the shortest duration, so that a longer lease applies only once it is committed.
        let length = committed_and_pending_memberships(replica)
            .map(|members| members.lease)
            .min()
            .unwrap_or(0);
        let age = replica.now - self.heartbeat_rounds.last_confirmed_send_time()?;
        let lease = if age < Micros(length / 2) { LeaseAge::Fresh } else { LeaseAge::NeedsRenewal };
        (age < Micros(length - length.div_ceil(CLOCK_DRIFT_DIVISOR))).then_some(lease)
    }
}

/// Returns the membership in effect at the commit index, and all later ones in the log.
fn committed_and_pending_memberships(replica: &Replica) -> impl Iterator<Item = &Membership> {
    replica.log.memberships_from(replica.commit_index)
}
