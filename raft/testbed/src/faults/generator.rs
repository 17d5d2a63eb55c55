//! Generates the next fault. Must never apply it.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::links::Cut;

/// The part of a cluster that a fault affects. At most one fault of each sort is active at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultCategory {
    /// The links between nodes.
    Network,
    /// The nodes' processes.
    Process,
    /// Whatever the further faults of [`FaultTarget`](super::FaultTarget) affect.
    Further,
}

impl FaultCategory {
    pub const ALL: [FaultCategory; 3] =
        [FaultCategory::Network, FaultCategory::Process, FaultCategory::Further];
}

/// The kinds of fault that every cluster supports.
pub const KINDS: [&str; 15] = [
    "halves",
    "isolate one",
    "isolate leader",
    "bridge",
    "one way",
    "flapping",
    "delay",
    "throttle",
    "kill one",
    "kill leader",
    "kill majority",
    "kill all",
    "pause one",
    "pause leader",
    "rolling restart",
];

/// The facts about a cluster on which the choice of a fault depends.
#[derive(Clone, Debug)]
pub struct ClusterFacts {
    /// Number of nodes.
    pub nodes: usize,
    /// The leader, if known.
    pub leader: Option<usize>,
    /// Names of the further faults that the cluster offers.
    pub further: Vec<&'static str>,
}

/// A fault that was generated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The part of the cluster that it affects.
    pub sort: FaultCategory,
    /// Name of the kind of fault.
    pub kind: &'static str,
    /// The action, with its targets.
    pub deed: FaultAction,
}

/// The action of a fault. Links are pairs of nodes (from, to).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultAction {
    /// Cuts links.
    Cut(Vec<(usize, usize)>, Cut),
    /// Cuts and heals links in turn; each state lasts for the given time.
    Flap(Vec<(usize, usize)>, Cut, Duration),
    /// Delays all bytes on links.
    Delay(Vec<(usize, usize)>, Duration),
    /// Limits links to a number of bytes per second.
    Throttle(Vec<(usize, usize)>, u64),
    /// Sends SIGKILL to nodes.
    Kill(Vec<usize>),
    /// Sends SIGSTOP to a node.
    Pause(usize),
    /// Restarts nodes with SIGTERM, one after the other.
    RestartGently(Vec<usize>),
    /// Begins a further fault, by its name, on a node.
    Further(&'static str, usize),
}

/// Generates a fault of the given sort; `None` if the cluster has no such faults.
pub fn generate(random: &mut StdRng, sort: FaultCategory, facts: &ClusterFacts) -> Option<Fault> {
    match sort {
        FaultCategory::Network => network(random, facts),
        FaultCategory::Process => Some(process(random, facts)),
        FaultCategory::Further => {
            let kind = *facts.further.choose(random)?;
            Some(Fault { sort, kind, deed: FaultAction::Further(kind, any(random, facts)) })
        }
    }
}

fn network(random: &mut StdRng, facts: &ClusterFacts) -> Option<Fault> {
    if facts.nodes < 2 {
        return None;
    }
    let cut = if random.random_range(0..4) == 0 { Cut::Refused } else { Cut::Silent };
    let (kind, deed) = match random.random_range(0..9) {
        0 => ("halves", FaultAction::Cut(between(&halves(random, facts)), cut)),
        1 => ("isolate one", FaultAction::Cut(around(any(random, facts), facts), cut)),
        2 => ("isolate leader", FaultAction::Cut(around(leader(random, facts), facts), cut)),
        3 if facts.nodes > 2 => ("bridge", FaultAction::Cut(bridge(random, facts), cut)),
        3 | 4 => ("one way", FaultAction::Cut(one_way(random, facts), cut)),
        5 | 6 => {
            let links = some_links(random, facts);
            let half_period = Duration::from_millis(random.random_range(50..300));
            ("flapping", FaultAction::Flap(links, cut, half_period))
        }
        7 => {
            let delay = Duration::from_millis(random.random_range(20..150));
            ("delay", FaultAction::Delay(some_links(random, facts), delay))
        }
        _ => {
            let rate = 10_u64.pow(random.random_range(3..6)) * random.random_range(1..10);
            ("throttle", FaultAction::Throttle(some_links(random, facts), rate))
        }
    };
    Some(Fault { sort: FaultCategory::Network, kind, deed })
}

fn process(random: &mut StdRng, facts: &ClusterFacts) -> Fault {
    let mut nodes: Vec<usize> = all(facts).collect();
    nodes.shuffle(random);
    let majority = facts.nodes / 2 + 1;
    let (kind, deed) = match random.random_range(0..8) {
        0 => ("kill one", FaultAction::Kill(vec![any(random, facts)])),
        1 | 2 => ("kill leader", FaultAction::Kill(vec![leader(random, facts)])),
        3 => ("kill majority", FaultAction::Kill(nodes[..majority].to_vec())),
        4 => ("kill all", FaultAction::Kill(nodes)),
        5 => ("pause one", FaultAction::Pause(any(random, facts))),
        6 => ("pause leader", FaultAction::Pause(leader(random, facts))),
        _ => ("rolling restart", FaultAction::RestartGently(nodes)),
    };
    Fault { sort: FaultCategory::Process, kind, deed }
}

fn all(facts: &ClusterFacts) -> std::ops::RangeInclusive<usize> {
    1..=facts.nodes
}

fn any(random: &mut StdRng, facts: &ClusterFacts) -> usize {
    random.random_range(all(facts))
}

fn leader(random: &mut StdRng, facts: &ClusterFacts) -> usize {
    facts.leader.unwrap_or_else(|| any(random, facts))
}

/// Divides the nodes at random into two groups, neither of them empty.
fn halves(random: &mut StdRng, facts: &ClusterFacts) -> [Vec<usize>; 2] {
    let mut nodes: Vec<usize> = all(facts).collect();
    nodes.shuffle(random);
    let rest = nodes.split_off(random.random_range(1..facts.nodes));
    [nodes, rest]
}

/// Returns the links, in both directions, between nodes of different groups.
pub fn between(groups: &[Vec<usize>]) -> Vec<(usize, usize)> {
    let mut links = Vec::new();
    for (at, group) in groups.iter().enumerate() {
        for (_, other) in groups.iter().enumerate().filter(|(other, _)| *other != at) {
            links.extend(group.iter().flat_map(|from| other.iter().map(|to| (*from, *to))));
        }
    }
    links
}

/// Returns the links, in both directions, between a node and all others.
fn around(node: usize, facts: &ClusterFacts) -> Vec<(usize, usize)> {
    let others = all(facts).filter(|other| *other != node).collect();
    between(&[vec![node], others])
}

/// Returns the links between two random groups that stay connected only through one further node.
fn bridge(random: &mut StdRng, facts: &ClusterFacts) -> Vec<(usize, usize)> {
    let bridge = any(random, facts);
    let mut others: Vec<usize> = all(facts).filter(|node| *node != bridge).collect();
    others.shuffle(random);
    let rest = others.split_off(random.random_range(1..others.len()));
    between(&[others, rest])
}

/// Returns all links from a node, all links to a node, or a single link.
fn one_way(random: &mut StdRng, facts: &ClusterFacts) -> Vec<(usize, usize)> {
    let node =
        if random.random_range(0..2) == 0 { leader(random, facts) } else { any(random, facts) };
    let around = around(node, facts);
    match random.random_range(0..3) {
        0 => around.into_iter().filter(|(from, _)| *from == node).collect(),
        1 => around.into_iter().filter(|(_, to)| *to == node).collect(),
        _ => around.choose(random).into_iter().copied().collect(),
    }
}

/// Returns all links, the links of one node in both directions, or a single link.
fn some_links(random: &mut StdRng, facts: &ClusterFacts) -> Vec<(usize, usize)> {
    let around = around(any(random, facts), facts);
    match random.random_range(0..3) {
        0 => between(&all(facts).map(|node| vec![node]).collect::<Vec<_>>()),
        1 => around,
        _ => around.choose(random).into_iter().copied().collect(),
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.kind)?;
        match &self.deed {
            FaultAction::Cut(links, cut) => write!(f, "{} {}", list(links), how(*cut)),
            FaultAction::Flap(links, cut, half) => {
                write!(f, "{} {}, each {} ms", list(links), how(*cut), half.as_millis())
            }
            FaultAction::Delay(links, delay) => {
                write!(f, "{} {} ms", list(links), delay.as_millis())
            }
            FaultAction::Throttle(links, rate) => write!(f, "{} {rate} B/s", list(links)),
            FaultAction::Kill(nodes) | FaultAction::RestartGently(nodes) => {
                let nodes: Vec<String> = nodes.iter().map(usize::to_string).collect();
                write!(f, "node {}", nodes.join(" "))
            }
            FaultAction::Pause(node) | FaultAction::Further(_, node) => write!(f, "node {node}"),
        }
    }
}

fn list(links: &[(usize, usize)]) -> String {
    let links: Vec<String> = links.iter().map(|(from, to)| format!("{from}>{to}")).collect();
    links.join(" ")
}

fn how(cut: Cut) -> &'static str {
    match cut {
        Cut::Silent => "silent",
        Cut::Refused => "refused",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use rand::SeedableRng;

    use super::*;

    fn facts(nodes: usize) -> ClusterFacts {
        ClusterFacts { nodes, leader: Some(1), further: vec!["full disk"] }
    }

    fn drawn(nodes: usize) -> Vec<Fault> {
        let mut random = StdRng::seed_from_u64(1);
        let sorts = FaultCategory::ALL.into_iter().cycle().take(3_000);
        sorts.filter_map(|sort| generate(&mut random, sort, &facts(nodes))).collect()
    }

    fn cuts(fault: &Fault) -> BTreeSet<(usize, usize)> {
        match &fault.deed {
            FaultAction::Cut(links, _) | FaultAction::Flap(links, ..) => {
                links.iter().copied().collect()
            }
            _ => BTreeSet::new(),
        }
    }

    #[test]
    fn every_kind_is_drawn_and_names_only_what_is_there() {
        for nodes in 2..=7 {
            let mut kinds = BTreeMap::new();
            for fault in drawn(nodes) {
                *kinds.entry(fault.kind).or_insert(0) += 1;
                for (from, to) in cuts(&fault) {
                    assert!(from != to && from.max(to) <= nodes && from.min(to) >= 1, "{fault:?}");
                }
            }
            let expected = if nodes == 2 { 15 } else { 16 };
            assert_eq!(kinds.len(), expected, "{kinds:?}");
            assert!(kinds.values().all(|count| *count >= 50), "{kinds:?}");
        }
    }

    #[test]
    fn one_node_has_no_links_to_lose() {
        assert!(drawn(1).iter().all(|fault| fault.sort != FaultCategory::Network));
    }

    #[test]
    fn halves_do_not_hear_each_other_and_each_node_hears_its_own_half() {
        for fault in drawn(5).iter().filter(|fault| fault.kind == "halves") {
            let cut = cuts(fault);
            let half: BTreeSet<usize> =
                (1..=5).filter(|node| *node == 1 || !cut.contains(&(1, *node))).collect();
            assert!((1..5).contains(&half.len()), "{fault}");
            for (from, to) in (1..=5).flat_map(|from| (1..=5).map(move |to| (from, to))) {
                let parted = half.contains(&from) != half.contains(&to);
                assert_eq!(cut.contains(&(from, to)), parted, "{fault}");
            }
        }
    }

    #[test]
    fn a_bridge_is_the_only_node_that_hears_all() {
        for fault in drawn(5).iter().filter(|fault| fault.kind == "bridge") {
            let cut = cuts(fault);
            let whole = (1..=5).filter(|node| !cut.iter().any(|(from, _)| from == node));
            assert_eq!(whole.count(), 1, "{fault}");
            assert!(cut.iter().all(|(from, to)| cut.contains(&(*to, *from))), "{fault}");
        }
    }

    #[test]
    fn a_one_way_cut_leaves_the_other_way() {
        for fault in drawn(5).iter().filter(|fault| fault.kind == "one way") {
            let cut = cuts(fault);
            assert!(!cut.is_empty());
            assert!(cut.iter().all(|(from, to)| !cut.contains(&(*to, *from))), "{fault}");
        }
    }

    #[test]
    fn the_leader_is_meant_where_it_is_named() {
        for fault in drawn(5) {
            match (fault.kind, &fault.deed) {
                ("isolate leader", _) => assert_eq!(cuts(&fault).len(), 8, "{fault}"),
                ("kill leader", FaultAction::Kill(nodes)) => assert_eq!(nodes[..], [1]),
                ("pause leader", FaultAction::Pause(node)) => assert_eq!(*node, 1),
                ("kill majority", FaultAction::Kill(nodes)) => assert_eq!(nodes.len(), 3),
                _ => {}
            }
        }
    }
}
