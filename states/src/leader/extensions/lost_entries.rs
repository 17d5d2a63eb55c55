//! A leader whose heartbeats arrive and whose entries do not, as behind a link with too small an
//! MTU, steps down and lets the others go first. Must never take silence for a loss: a follower that
//! is busy, or has a slow disk or link, is silent too. Must never step down unless the others are a
//! quorum by themselves: until then, this leader still answers reads.

use messages::NodeId;

use crate::leader::Leader;
use crate::{Decision, Micros, Replica, State, Time, quorum};

/// Number of election timeouts over which losses must recur, without any progress in between.
const TIMEOUT: u64 = 3;
/// Number of election timeouts for which the former leader lets the others go first. Several nodes
/// may have the same fault, and each needs seconds to find that out.
const YIELD: u64 = 200;
/// Number of election timeouts by which the former leader puts off its elections meanwhile. It
/// doubles with each further failure: the others may have failed once too, and have slower clocks.
const FIRST_DELAY: u64 = 4;
/// Upper limit of that number.
const LONGEST_DELAY: u64 = 32;

/// The first and the last time that data for a follower was certainly lost since its last progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) struct Losses(Option<(Time, Time)>);

impl Losses {
    pub fn add(&mut self, now: Time) {
        self.0.get_or_insert((now, now)).1 = now;
    }

    pub fn clear(&mut self) {
        self.0 = None;
    }

    /// Returns the time of the last loss if losses have recurred for too long.
    fn persistent(self, replica: &Replica) -> Option<Time> {
        let (first, last) = self.0?;
        (last > first + Micros(TIMEOUT * replica.config.election.0)).then_some(last)
    }
}

impl Leader {
    /// Records that the lane for entries to this follower did not even take an empty append.
    pub(crate) fn on_poll_not_sent(&mut self, follower: NodeId, now: Time) {
        self.progress.entry(follower).and_modify(|progress| progress.losses.add(now));
    }

    /// Forgets the losses of followers that are silent or full, which explains a loss.
    pub(in crate::leader) fn excuse_losses(&mut self, replica: &Replica) {
        for follower in replica.followers() {
            if !self.can_store(replica, follower) {
                self.progress.entry(follower).and_modify(|progress| progress.losses.clear());
            }
        }
    }

    /// Returns whether losses keep this leader's entries from a quorum that is otherwise well.
    pub(in crate::leader) fn reaches_no_quorum(&self, replica: &Replica) -> bool {
        let last_loss = |voter| self.progress.get(&voter)?.losses.persistent(replica);
        // After an older loss, the next attempt may be slow and still succeed.
        let is_recent = |at| replica.now < at + replica.config.election;
        let is_well = |voter| self.can_store(replica, voter) && self.counts(voter) == Some(true);
        let is_reached =
            |voter| voter == replica.id || (is_well(voter) && last_loss(voter).is_none());
        replica.peers().into_iter().filter_map(last_loss).any(is_recent)
            && !quorum::agrees(replica.membership(), is_reached)
            && quorum::agrees(replica.membership(), is_well)
    }

    /// Steps down. No transfer is possible, since a successor would need the whole log.
    pub(in crate::leader) fn yield_to_others(self, replica: &mut Replica) -> State {
        replica.decide(Decision::LostQuorum);
        replica.yield_delay = match replica.yields(replica.now) {
            true => (2 * replica.yield_delay).min(LONGEST_DELAY),
            false => FIRST_DELAY,
        };
        replica.yields_until = replica.now + Micros(YIELD * replica.config.election.0);
        State::Follower(self.into_follower(replica))
    }

    fn can_store(&self, replica: &Replica, follower: NodeId) -> bool {
        self.hears(replica, follower) && !self.is_full(follower)
    }
}
