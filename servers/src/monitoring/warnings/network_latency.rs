//! Finds out whether the other nodes are too far away for the election timeout.

use std::cmp::Reverse;
use std::collections::VecDeque;

use messages::NodeId;
use states::{Micros, Time, quorum};

use super::checks::{LONG_CLEAR_DELAY, SHORT_DELAY, View};
use super::log_suppression::Finding;
use super::{POLL_INTERVAL, PollInputs};
use crate::group::api::Status;
use crate::monitoring::observer::RoundTrips;

/// How long a measured round trip is kept. The shortest one shows the distance, the others the
/// load.
const SAMPLE_LIFETIME: Micros = Micros(6_000_000);
/// Number of round trips that must fit into an election timeout, and the number that is advised.
const MIN_ROUND_TRIPS: u64 = 3;
const ADVISED_ROUND_TRIPS: u64 = 10;

/// The recent round trips to the other nodes.
#[derive(Debug, Default)]
pub(super) struct PeerRoundTrips(VecDeque<(Time, NodeId, RoundTrips)>);

impl PeerRoundTrips {
    pub fn update(&mut self, now: Time, facts: &PollInputs) {
        while self.0.pop_front_if(|(at, ..)| *at + SAMPLE_LIFETIME <= now).is_some() {}
        // A slow command delays every reply, so the shortest one would not show the distance.
        if facts.busy_until + POLL_INTERVAL > now && facts.busy_until > Time(0) {
            return;
        }
        self.0.extend(facts.peers.iter().filter_map(|(id, it)| Some((now, *id, it.round_trips?))));
    }

    /// Returns the shortest recent round trip to `node`. A single sample is ignored, since either
    /// node may have been paused during it.
    fn round_trip_to(&self, node: NodeId) -> Option<Micros> {
        let own = self.0.iter().filter(|(_, id, _)| *id == node).map(|(.., times)| *times);
        own.reduce(RoundTrips::merged_with).filter(|all| all.count > 1).map(|all| all.least)
    }

    /// Returns the round trip to the nearest majority, if it is too long for this election timeout.
    pub fn excessive_round_trip(&self, status: &Status, election: Micros) -> Option<Micros> {
        let to = |node| if node == status.id { Some(Micros(0)) } else { self.round_trip_to(node) };
        let Reverse(time) =
            quorum::highest_reached_by_quorum(&status.membership, |node| to(node).map(Reverse))?;
        (MIN_ROUND_TRIPS * time.0 > election.0).then_some(time)
    }
}

/// Finds that the round trip to a majority is too long for the election timeout. A follower leaves
/// this check to its leader: the follower has only timed votes, which also wait for a disk.
pub(super) fn check_round_trip(view: &View<'_>) -> Vec<Finding> {
    let follows = view.status.leader.is_some_and(|leader| leader != view.status.id);
    let Some(Micros(time)) = view.excessive_round_trip.filter(|_| !follows) else {
        return Vec::new();
    };
    let millis = time.div_ceil(1_000);
    let heartbeat = millis.next_multiple_of(10);
    let election = ADVISED_ROUND_TRIPS * heartbeat;
    let timeout = 3 * election.div_ceil(1_000);
    vec![Finding {
        what: "the round-trip time has been too long for the election timeout".to_owned(),
        why: format!(
            "a majority responds after {millis} ms. On all nodes, set raft.election to \
             {election}ms, raft.heartbeat to {heartbeat}ms, and client.timeout to at least \
             {timeout}s"
        ),
        over: "the round-trip time measured by this node is no longer too long".to_owned(),
        calm: LONG_CLEAR_DELAY,
        ..Finding::new("distant", None, SHORT_DELAY)
    }]
}
