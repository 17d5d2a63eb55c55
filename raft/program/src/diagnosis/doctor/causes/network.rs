//! Causes of latency in the network between the nodes.

use std::collections::BTreeSet;

use admin::server::record::Host;
use messages::NodeKind;

use super::super::distance;
use super::super::evidence::{
    Evidence, ExaminedNode, Frame, Link, MILLISECOND, SECOND, format_micros,
};
use super::super::latency::BASE_THRESHOLD;
use super::{CauseSearch, Finding, Period, combine_observations};
use crate::diagnosis::link_faults::LinkFault;

/// By how much a round trip must exceed the baseline for the link to count as slow.
const SLOW_ROUND_TRIP: u64 = 20 * MILLISECOND;
/// How long a peer must be unheard to count as silent. Each node reports to each other once a second.
const SILENCE: u64 = 2 * SECOND;
/// For how long the last messages to a silent host are retransmitted in quick succession.
const RETRANSMISSION_BURST: u64 = 4 * SECOND;
/// Retransmissions per second that a silent host explains after that, mostly of connection requests.
const RETRANSMISSIONS_PER_SILENT_HOST: u64 = 10;

/// Detects packet loss: at least two retransmitted segments per second, and 1% of all. The
/// threshold is higher for a node that stalls or is short of CPU, since its late acknowledgements
/// cause some retransmissions without any loss.
pub fn packet_loss(search: &CauseSearch) -> Option<Finding> {
    const STALL_KINDS: [&str; 4] = ["cpu-throttled", "paging", "paused", "slow-command"];
    let stalls = search.found.iter().filter(|it| STALL_KINDS.contains(&&*it.kind));
    retransmissions(search, |frame, lost, all| {
        let is_stalled = stalls.clone().any(|it| it.period.contains(frame.ago));
        let percent = if is_stalled || frame.host.starved >= SECOND / 2 { 3 } else { 1 };
        lost >= 2 && 100 * lost >= percent * all
    })
}

/// Detects packet loss below the threshold of [`packet_loss`], since the host's other traffic may
/// hide the share that the nodes lose. Every host retransmits occasionally, so this counts only if
/// clients waited and nothing else explains it.
pub fn minor_packet_loss(search: &CauseSearch) -> Option<Finding> {
    retransmissions(search, |&Frame { ago, .. }, lost, _| {
        lost > 0 && search.latency.is_slow_at(ago) && !search.explains(ago)
    })
}

/// Returns how many of a frame's retransmissions may have gone to hosts that were down or cut off.
/// The kernel counts them for all destinations together.
fn retransmissions_to_silent_hosts(evidence: &Evidence, node: &str, frame: &Frame) -> u64 {
    let frames = evidence.nodes.iter().filter(|it| it.name() == node);
    let frames = frames.flat_map(|it| &it.measured.frames);
    let of_peer = |peer: &Link| {
        // A silence shows only in later frames, and its retransmissions outlast it a little.
        let near = frames.clone().filter(|it| it.ago <= frame.ago + SILENCE);
        let began = near.filter_map(|it| {
            let link = it.links.iter().find(|link| link.name == peer.name)?;
            let heard = link.heard.unwrap_or(u64::MAX);
            let is_last = it.ago < SILENCE && evidence.is_silent(&link.name);
            // A host that refuses connections is up, and causes no retransmissions.
            let fault = link.failure.as_deref().map(|reason| LinkFault::of(reason, false));
            let is_silent = (heard >= SILENCE || is_last) && fault != Some(LinkFault::NotListening);
            is_silent.then(|| it.ago.saturating_add(heard)).filter(|began| *began >= frame.ago)
        });
        match began.min() {
            None => 0,
            Some(began) if began - frame.ago <= RETRANSMISSION_BURST => u64::MAX,
            Some(_) => RETRANSMISSIONS_PER_SILENT_HOST,
        }
    };
    frame.links.iter().map(of_peer).fold(0, u64::saturating_add)
}

fn retransmissions(
    search: &CauseSearch,
    holds: impl Fn(&Frame, u64, u64) -> bool,
) -> Option<Finding> {
    let seen = search.in_frames(|node, frame| {
        let Host { segments, retransmitted, .. } = frame.host;
        let lost = match retransmitted {
            0 => return None,
            all => {
                all.saturating_sub(retransmissions_to_silent_hosts(search.evidence, node, frame))
            }
        };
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
    let finding = combine_observations("packet-loss", &seen, cause, advice)?;
    let period = finding.period;
    Some(finding.during(period, search.all_nodes()))
}

pub fn slow_link(search: &CauseSearch) -> Option<Finding> {
    let evidence = search.evidence;
    let of_leader = |leader: &ExaminedNode| {
        let name = leader.name();
        let peers = evidence.status.members.iter().map(|it| &*it.name).filter(|it| *it != name);
        let seen = Vec::from_iter(peers.clone().filter_map(|peer| {
            let limit =
                distance::baseline_round_trip(evidence, name, peer) * 3 / 2 + SLOW_ROUND_TRIP;
            let symptoms = leader.measured.frames.iter().filter_map(|frame| {
                distance::round_trip(evidence, name, peer, frame).filter(|it| *it >= limit)?;
                let trip = frame.min_round_trip(peer)?;
                Some((frame.ago, (trip, format!("{} to node {peer}", format_micros(trip)))))
            });
            search.summarize(peer, symptoms)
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
        combine_observations("slow-link", &seen, cause, &advice)
    };
    evidence.nodes.iter().filter_map(of_leader).min_by_key(|it| it.period.ended)
}

pub fn election(search: &CauseSearch) -> Option<Finding> {
    let pairs = search.evidence.nodes.iter().flat_map(|node| {
        node.measured.frames.array_windows().map(move |[new, old]| (node.name(), new, old))
    });
    // Skip the frames from a node's startup, which have a span of zero.
    let changes = pairs.filter(|(_, new, old)| {
        let has_changed = new.stand.term != old.stand.term || new.stand.leader.is_none();
        old.felt.span > 0 && has_changed && search.is_relevant(new.ago)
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

pub fn slow_replication(search: &CauseSearch) -> Option<Finding> {
    let leader = search.evidence.status.leader.as_ref()?;
    let limit = BASE_THRESHOLD / 2 + 2 * distance::request_baseline(search.evidence, leader);
    let seen = search.in_frames(|node, frame| {
        let took = frame.stages.replication.longest_lower_bound();
        let counts = search.latency.is_slow_at(frame.ago) && !search.explains(frame.ago);
        (counts && took >= limit)
            .then(|| (took, format!("node {node} waits {}", format_micros(took))))
    });
    let cause = |nodes| {
        format!("{nodes} for a majority, although no slow disk or round trip was measured.")
    };
    let advice = "Check the bandwidth and the packet loss of the links between the nodes.";
    let finding = combine_observations("slow-replication", &seen, cause, advice)?;
    let period = finding.period;
    Some(finding.during(period, search.all_nodes()))
}
