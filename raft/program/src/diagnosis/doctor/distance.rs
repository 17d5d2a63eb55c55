//! Distinguishes the normal round-trip time between distant nodes, which clients must accept, from
//! a link that has become slow.

use super::evidence::{Evidence, Frame, MILLISECOND, SECOND};

/// The default of `raft.election`.
const DEFAULT_ELECTION_TIMEOUT: u64 = 300 * MILLISECOND;
/// Number of round trips that should fit into an election timeout.
const TRIPS_PER_ELECTION: u64 = 10;
/// Round trips shorter than this are treated as zero distance.
const MIN_DISTANCE: u64 = 5 * MILLISECOND;
/// A round trip up to this long counts as distance if it was never shorter, regardless of the
/// settings.
const MAX_USUAL_DISTANCE: u64 = 100 * MILLISECOND;
/// Time per second spent working or stopped, from which a node answers all heartbeats late.
const SATURATED_THRESHOLD: u64 = 750 * MILLISECOND;
/// Time per second spent waiting for a CPU, from which a node answers all heartbeats late.
const STARVED_THRESHOLD: u64 = 300 * MILLISECOND;
/// Number of recent seconds whose shortest round trip is taken as the current one.
const RECENT_SECONDS: usize = 5;

/// Returns the network's share of the fastest heartbeat round trip in a leader's frame. A heartbeat
/// does not wait for a disk, but it does wait for a busy node at either end.
pub fn round_trip(evidence: &Evidence, leader: &str, peer: &str, frame: &Frame) -> Option<u64> {
    let trip = frame.min_round_trip(peer)?;
    // A lack of CPU does not explain the delay if another follower answers much faster.
    let stands_out = frame.links.iter().filter_map(|it| it.least).any(|it| it < trip / 4);
    let delay = |it: &Frame| {
        let host = it.host;
        let stopped = host.throttled.max(host.paused.saturating_sub(host.starved));
        let is_saturated = host.ran.max(it.busy) + stopped >= SATURATED_THRESHOLD;
        let is_starved = host.starved >= STARVED_THRESHOLD && !stands_out;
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

/// Returns the baseline round trip between a leader and a peer, which does not count as a fault:
/// the current one if the timeouts are configured for it, or else the shortest one since they
/// started.
pub fn baseline_round_trip(evidence: &Evidence, leader: &str, peer: &str) -> u64 {
    let election = evidence
        .frames()
        .find_map(|it| it.timer)
        .map_or(DEFAULT_ELECTION_TIMEOUT, |[_, whole]| whole);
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
    let present = trips.take(RECENT_SECONDS).min().filter(suits(by_both));
    present
        .max(always.filter(suits(by_election.max(MAX_USUAL_DISTANCE))))
        .filter(|it| *it >= MIN_DISTANCE)
        .unwrap_or(0)
}

/// Returns the baseline latency of a request at `node`: the round trip from the leader to a
/// majority, plus the round trip from `node` to the leader.
pub fn request_baseline(evidence: &Evidence, node: &str) -> u64 {
    let Some(leader) = &evidence.status.leader else { return 0 };
    let voters = evidence.status.members.iter().filter(|member| member.voter);
    let mut distances =
        Vec::from_iter(voters.map(|it| baseline_round_trip(evidence, leader, &it.name)));
    distances.sort_unstable();
    distances.get(distances.len() / 2).unwrap_or(&0) + baseline_round_trip(evidence, leader, node)
}
