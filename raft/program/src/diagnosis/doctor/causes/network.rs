//! Causes between the nodes.

use std::collections::BTreeSet;

use admin::server::record::Host;
use messages::NodeKind;

use super::super::distance;
use super::super::evidence::{ExaminedNode, Frame, MILLISECOND, SECOND, time};
use super::super::latency::THRESHOLD;
use super::{Finding, Period, Search, together};

/// What a round trip takes beyond the distance if the link is slow.
const SLOW_ROUND_TRIP: u64 = 20 * MILLISECOND;

/// At least two segments in a second, and one in a hundred. A node that is short of CPU or stalls
/// acknowledges late, which causes some retransmissions without any loss.
pub fn packet_loss(search: &Search) -> Option<Finding> {
    const STALLS: [&str; 4] = ["cpu-throttled", "paging", "paused", "slow-command"];
    let stalls = search.found.iter().filter(|it| STALLS.contains(&&*it.kind));
    retransmissions(search, |frame, lost, all| {
        let is_stalled = stalls.clone().any(|it| it.period.contains(frame.ago));
        let percent = if is_stalled || frame.host.starved >= SECOND / 2 { 3 } else { 1 };
        lost >= 2 && 100 * lost >= percent * all
    })
}

/// Other traffic of the host may hide the share that the nodes lose. But every host retransmits now
/// and then, so this counts only if clients waited and nothing else explains it.
pub fn some_loss(search: &Search) -> Option<Finding> {
    retransmissions(search, |&Frame { ago, .. }, lost, _| {
        lost > 0 && search.latency.is_slow_at(ago) && !search.explains(ago)
    })
}

fn retransmissions(search: &Search, holds: impl Fn(&Frame, u64, u64) -> bool) -> Option<Finding> {
    let seen = search.in_frames(|node, frame| {
        let Host { segments, retransmitted: lost, .. } = frame.host;
        let all = segments + lost;
        let share = 100.0 * lost as f64 / all as f64;
        let text = || format!("{share:.1}% at node {node}");
        holds(frame, lost, all).then(|| (1_000 * lost / all, text()))
    });
    let cause = |hosts| {
        format!(
            "the network loses packets. The share of TCP segments that are retransmitted is \
             {hosts}."
        )
    };
    let advice = "Check the links between the nodes, for example with `mtr` and `ip -s link`. `ss -ti` \
                  shows which connections retransmit.";
    let finding = together("packet-loss", &seen, cause, advice)?;
    let period = finding.period;
    Some(finding.during(period, search.all_nodes()))
}

pub fn slow_link(search: &Search) -> Option<Finding> {
    let evidence = search.evidence;
    let of_leader = |leader: &ExaminedNode| {
        let name = leader.name();
        let peers = evidence.status.members.iter().map(|it| &*it.name).filter(|it| *it != name);
        let seen = Vec::from_iter(peers.clone().filter_map(|peer| {
            let limit = distance::between(evidence, name, peer) * 3 / 2 + SLOW_ROUND_TRIP;
            let signs = leader.measured.frames.iter().filter_map(|frame| {
                distance::round_trip(evidence, name, peer, frame).filter(|it| *it >= limit)?;
                let trip = frame.least_trip(peer)?;
                Some((frame.ago, (trip, format!("{} to node {peer}", time(trip)))))
            });
            search.weigh(peer, signs)
        }));
        let is_slow_to_all = seen.len() > 1 && seen.len() == peers.count();
        let has_successor = evidence.candidates().any(|node| node != name);
        let serves_clients = seen.iter().any(|it| evidence.kind_of(it.node) == NodeKind::Data);
        let check = match () {
            () if is_slow_to_all && has_successor => format!(
                "Check the network of node {name}. If the others are closer to each other, make \
                 one of them the leader with `raft transfer`."
            ),
            () if serves_clients => {
                "Check the network between them, and the load of the follower's host. Until then, \
                 connect clients to the leader."
                    .into()
            }
            () => "Check the network between them, and the load of the other host.".into(),
        };
        let advice = check
            + "\nIf the nodes are this far apart by design, raise raft.heartbeat to at least the round \
               trip, and raft.election to ten times that, on all nodes.";
        let cause = |times| format!("a network round trip from node {name} takes {times}.");
        together("slow-link", &seen, cause, &advice)
    };
    evidence.nodes.iter().filter_map(of_leader).min_by_key(|it| it.period.ended)
}

pub fn election(search: &Search) -> Option<Finding> {
    let pairs = search.evidence.nodes.iter().flat_map(|node| {
        node.measured.frames.array_windows().map(move |[new, old]| (node.name(), new, old))
    });
    // The frames of a node's start have no span.
    let changes = pairs.filter(|(_, new, old)| {
        let has_changed = new.stand.term != old.stand.term || new.stand.leader.is_none();
        old.felt.span > 0 && has_changed && search.concerns(new.ago)
    });
    let period = Period::of(changes.clone().map(|(_, new, _)| new.ago))?;
    let period = Period { began: period.began + SECOND, ..period };
    let meanwhile = search.evidence.frames().filter(|it| period.contains(it.ago));
    let mut terms = meanwhile.map(|it| it.stand.term);
    if let Some(leader) = &search.evidence.status.leader
        && terms.next().is_some_and(|first| terms.all(|term| term == first))
    {
        let nodes = BTreeSet::from_iter(changes.map(|(node, ..)| node));
        let cause = format!(
            "node {} lost contact with node {leader}, which kept leading.",
            Vec::from_iter(nodes).join(" and node ")
        );
        let advice = "Check the network between them. Until then, connect clients to the leader.";
        return Some(Finding::new("lost-contact", cause, advice).during(period, []));
    }
    let (cause, command) = match &search.evidence.status.leader {
        Some(leader) => {
            (format!("there was an election, and node {leader} is now the leader."), "why-leader")
        }
        None => ("the nodes are trying to elect a leader.".to_owned(), "why-no-leader"),
    };
    let advice =
        format!("Requests wait during an election. `raft {command}` explains what caused it.");
    Some(Finding::new("election", cause, &advice).during(period, []))
}

pub fn slow_replication(search: &Search) -> Option<Finding> {
    let leader = search.evidence.status.leader.as_ref()?;
    let limit = THRESHOLD / 2 + 2 * distance::of_requests(search.evidence, leader);
    let seen = search.in_frames(|node, frame| {
        let took = frame.stages.replication.high();
        let counts = search.latency.is_slow_at(frame.ago) && !search.explains(frame.ago);
        (counts && took >= limit).then(|| (took, format!("node {node} waits {}", time(took))))
    });
    let cause = |nodes| {
        format!("{nodes} for a majority, although no slow disk or round trip was measured.")
    };
    let advice = "Check the bandwidth and the packet loss of the links between the nodes.";
    let finding = together("slow-replication", &seen, cause, advice)?;
    let period = finding.period;
    Some(finding.during(period, search.all_nodes()))
}
