//! Tells the distance between two nodes, which clients must accept, from a link that has become slow.

use super::evidence::{Evidence, Frame, MILLISECOND, SECOND};

/// The defaults of `raft.election`, and of how many round trips it should hold.
const ELECTION: u64 = 300 * MILLISECOND;
const TRIPS_PER_ELECTION: u64 = 10;
/// A shorter round trip is no distance.
const NEAR: u64 = 5 * MILLISECOND;
/// A round trip that was always there counts as distance up to this, whatever the settings are.
const USUAL_DISTANCE: u64 = 100 * MILLISECOND;
/// The times in a second from which a node answers all heartbeats late: that in which it works or is
/// stopped, and that in which it waits for a CPU.
const SATURATED: u64 = 750 * MILLISECOND;
const STARVED: u64 = 300 * MILLISECOND;
/// Number of seconds whose shortest round trip is the present one.
const PRESENT: usize = 5;

/// Returns the time that the network took for the fastest heartbeat in a leader's frame. A heartbeat
/// waits for no disk, but it does for a busy node at either end.
pub fn round_trip(evidence: &Evidence, leader: &str, peer: &str, frame: &Frame) -> Option<u64> {
    let trip = frame.least_trip(peer)?;
    // A lack of CPU is no explanation while another follower answers much faster.
    let stands_out = frame.links.iter().filter_map(|it| it.least).any(|it| it < trip / 4);
    let delay = |it: &Frame| {
        let host = it.host;
        let stopped = host.throttled.max(host.paused.saturating_sub(host.starved));
        let is_saturated = host.ran.max(it.busy) + stopped >= SATURATED;
        let is_starved = host.starved >= STARVED && !stands_out;
        match (is_saturated, is_starved) {
            (true, _) => 2 * host.lag,
            (false, true) => host.lag / 2,
            (false, false) => 0,
        }
    };
    let ends = evidence.nodes.iter().filter(|node| [leader, peer].contains(&node.name()));
    let delays = ends.filter_map(|node| {
        let frames = node.measured.frames.iter();
        frames.filter(|it| it.ago.abs_diff(frame.ago) <= 2 * SECOND + trip).map(delay).max()
    });
    trip.checked_sub(delays.sum()).filter(|rest| *rest > 0)
}

/// Returns the round trip between a leader and a peer that is no fault: the present one if the
/// settings are made for it, or else the one that they have had since they started.
pub fn between(evidence: &Evidence, leader: &str, peer: &str) -> u64 {
    let election = evidence.frames().find_map(|it| it.timer).map_or(ELECTION, |[_, whole]| whole);
    let by_election = election / TRIPS_PER_ELECTION;
    let by_both =
        evidence.frames().find_map(|it| it.heartbeat).unwrap_or(u64::MAX).min(by_election);
    let frames_of = |name| {
        let nodes = evidence.nodes.iter().filter(move |node| node.name() == name);
        nodes.flat_map(|node| &node.measured.frames)
    };
    let links = [(leader, peer), (peer, leader)].into_iter().flat_map(|(from, to)| {
        frames_of(from).flat_map(|frame| &frame.links).filter(move |link| link.name == to)
    });
    let always = links.filter_map(|link| link.distance.or(link.least)).min();
    let trips = frames_of(leader).filter_map(|frame| round_trip(evidence, leader, peer, frame));
    let suits = |setting: u64| move |trip: &u64| *trip <= setting + setting / 4;
    let present = trips.take(PRESENT).min().filter(suits(by_both));
    present
        .max(always.filter(suits(by_election.max(USUAL_DISTANCE))))
        .filter(|it| *it >= NEAR)
        .unwrap_or(0)
}

/// Returns the distance from the leader to a majority, plus that from this node to the leader.
pub fn of_requests(evidence: &Evidence, node: &str) -> u64 {
    let Some(leader) = &evidence.status.leader else { return 0 };
    let voters = evidence.status.members.iter().filter(|member| member.voter);
    let mut distances = Vec::from_iter(voters.map(|it| between(evidence, leader, &it.name)));
    distances.sort_unstable();
    distances.get(distances.len() / 2).unwrap_or(&0) + between(evidence, leader, node)
}
