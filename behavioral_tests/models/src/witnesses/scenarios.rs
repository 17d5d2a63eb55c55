//! The scenarios and their bounds.

use messages::{Level, NodeId, Term};
use states::Config;

use super::cluster::Action::{self, Campaign, Change, Exchange, Wait, Write};
use super::cluster::Cluster;
use crate::node::{TIMEOUT, is_election};
use crate::process::{Directory, Process, Setup};

/// A cluster, and the bounds of what happens to it.
#[derive(Debug)]
pub(super) struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// What it is about.
    pub about: &'static str,
    pub level: Level,
    pub voters: u64,
    /// Number of nodes after the voters, which are learners.
    pub learners: u64,
    pub witnesses: &'static [u64],
    /// Number of commands with which a witness's budget is used up.
    pub budget: u64,
    pub abandons: bool,
    /// A leader's writes become durable by an action of their own.
    pub disks_lag: bool,
    /// The voters after a membership change that a leader may begin; empty for none.
    pub next_voters: &'static [u64],
    /// What happens before the exploration begins.
    pub prelude: &'static [Action],
    pub bounds: Bounds,
    /// A situation that must come up, or the bounds are too tight.
    pub goal: fn(&Cluster) -> bool,
}

/// How often each action may happen.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) struct Bounds {
    pub campaigns: u8,
    pub writes: u8,
    pub waits: u8,
    pub snapshots: u8,
    pub restarts: u8,
    pub lost_disks: u8,
}

impl Bounds {
    pub fn spend(&mut self, action: Action) {
        match action {
            Action::Campaign(_) => self.campaigns -= 1,
            Action::Write(_) => self.writes -= 1,
            Action::Wait(_) => self.waits -= 1,
            Action::Compact(_) => self.snapshots -= 1,
            Action::Restart(_) => self.restarts -= 1,
            Action::Empty(_) => self.lost_disks -= 1,
            Action::Exchange(..) | Action::Sync(_) | Action::Change(_) => {}
        }
    }
}

impl Scenario {
    /// Starts a node of the new cluster.
    pub fn process(&self, id: u64) -> Process {
        let budget = (self.budget, self.abandons.then_some(TIMEOUT));
        let setup = Setup {
            id: NodeId(id),
            voters: self.voters,
            witness: self.witnesses.contains(&id).then_some(budget),
            disk_lags: self.disks_lag,
            hears: |input| !is_election(input),
        };
        let config = Config {
            append_bytes: 1,
            kept_bytes: 0,
            pinned_bytes: 0,
            first_level: self.level,
            ..Config::default()
        };
        Process::new(setup, config, 0, Directory::New)
    }
}

/// The checks of each state include elections, so most scenarios need none of their own.
const ONCE: Bounds =
    Bounds { campaigns: 0, writes: 1, waits: 0, snapshots: 0, restarts: 0, lost_disks: 0 };

const BASE: Scenario = Scenario {
    name: "",
    about: "",
    level: Level::NEWEST,
    voters: 3,
    learners: 0,
    witnesses: &[3],
    budget: u64::MAX,
    abandons: false,
    disks_lag: false,
    next_voters: &[],
    prelude: &[],
    bounds: ONCE,
    goal: has_released_a_command,
};

/// All scenarios.
pub(super) static SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "W0",
        about: "2+1: release and lending, while the leader's disk lags",
        disks_lag: true,
        bounds: Bounds { campaigns: 1, restarts: 1, ..ONCE },
        goal: has_released_in_a_later_term,
        ..BASE
    },
    Scenario {
        name: "W1",
        about: "2+1: release and lending over two elections",
        bounds: Bounds { campaigns: 2, ..ONCE },
        goal: has_released_in_a_later_term,
        ..BASE
    },
    Scenario {
        name: "W2",
        about: "2+1: the budget is used up, and the leader drops its log",
        budget: 1,
        bounds: Bounds { writes: 3, snapshots: 1, restarts: 1, ..ONCE },
        goal: |cluster| {
            cluster.nodes.iter().any(|it| !it.replica().data_nodes_blocking_writes().is_empty())
        },
        ..BASE
    },
    Scenario {
        name: "W3",
        about: "2+1: a data node is abandoned, and returns",
        budget: 1,
        abandons: true,
        bounds: Bounds { writes: 2, waits: 2, snapshots: 1, restarts: 1, ..ONCE },
        goal: has_left_behind,
        ..BASE
    },
    Scenario {
        name: "W4",
        about: "2+1: any node loses its disk, at any moment, and is fenced",
        budget: 1,
        bounds: Bounds { campaigns: 1, waits: 1, lost_disks: 1, ..ONCE },
        goal: has_readmitted,
        ..BASE
    },
    Scenario {
        name: "W5",
        about: "2+1: two lost disks, and nodes may be abandoned",
        budget: 1,
        abandons: true,
        bounds: Bounds { waits: 2, lost_disks: 2, ..ONCE },
        goal: has_readmitted,
        ..BASE
    },
    Scenario { name: "W6", about: "4+1: release", disks_lag: true, ..FIVE },
    Scenario {
        name: "W7",
        about: "4+1: two data nodes are abandoned, from where they lack a command",
        budget: 1,
        abandons: true,
        prelude: &[Write(1), Exchange(1, 2), Exchange(1, 5), Wait(1)],
        bounds: Bounds { writes: 0, ..ONCE },
        goal: has_left_behind,
        ..FIVE
    },
    Scenario {
        name: "W8",
        about: "n4 replaces a data node of 2+1, which may be rolled back",
        learners: 1,
        next_voters: &[1, 3, 4],
        bounds: Bounds { waits: 2, ..ONCE },
        goal: has_changed,
        ..BASE
    },
    Scenario {
        name: "W9",
        about: "n4 replaces the witness of 2+1",
        learners: 1,
        witnesses: &[3, 4],
        next_voters: &[1, 2, 4],
        goal: has_changed,
        ..BASE
    },
    Scenario {
        name: "W10",
        about: "a witness replaces the leader of three data nodes",
        learners: 1,
        witnesses: &[4],
        next_voters: &[2, 3, 4],
        goal: has_changed,
        ..BASE
    },
    Scenario {
        name: "W11",
        about: "4+1 becomes 2+1, from where n2 lacks a released command",
        next_voters: &[1, 2, 5],
        prelude: &[Write(1), Exchange(1, 3), Exchange(1, 4), Exchange(1, 5)],
        bounds: Bounds { writes: 0, ..ONCE },
        goal: has_changed,
        ..FIVE
    },
    Scenario {
        name: "W12",
        about: "2+1: a disk is lost at the budget, and the leader drops its log",
        budget: 1,
        bounds: Bounds { writes: 2, waits: 1, snapshots: 1, restarts: 1, lost_disks: 1, ..ONCE },
        goal: has_readmitted,
        ..BASE
    },
    Scenario {
        name: "W13",
        about: "n4 joins 2+1, and the change is reverted while a data node is silent",
        learners: 1,
        next_voters: &[1, 2, 3, 4],
        bounds: Bounds { waits: 2, ..ONCE },
        goal: has_reverted,
        ..BASE
    },
    Scenario {
        name: "W14",
        about: "n4 replaces a data node of 2+1: one leader ends the change, and another reverts it",
        ..STALLED
    },
    Scenario {
        name: "W15",
        about: "the same at level 12, where the old data nodes must first hold the log",
        level: Level::TWELFTH,
        goal: has_reverted,
        ..STALLED
    },
];

/// n4 is to replace n2. Only n1 has the entry that ends the change, and n2 stands for election.
const STALLED: Scenario = Scenario {
    learners: 1,
    next_voters: &[1, 3, 4],
    prelude: &[Change(1), Exchange(1, 4), Exchange(1, 2), Campaign(2)],
    bounds: Bounds { writes: 0, waits: 2, ..ONCE },
    goal: has_reverted_an_ended_change,
    ..BASE
};

const FIVE: Scenario = Scenario { voters: 5, witnesses: &[5], ..BASE };

/// The first two entries state the level and the roles.
fn has_released_a_command(cluster: &Cluster) -> bool {
    cluster
        .nodes
        .iter()
        .any(|it| it.replica().is_witness() && it.replica().log().base().index.0 > 2)
}

fn has_released_in_a_later_term(cluster: &Cluster) -> bool {
    cluster
        .nodes
        .iter()
        .any(|it| it.replica().is_witness() && it.replica().log().base().term > Term(1))
}

/// Whether the witness has dropped entries that an abandoned node lacks.
fn has_left_behind(cluster: &Cluster) -> bool {
    let log = |id: &NodeId| cluster.replica(id.0).log();
    let dropped = cluster.roles.witnesses.iter().map(|id| log(id).base().index).max();
    cluster.roles.abandoned.iter().any(|id| Some(log(id).last().index) < dropped)
}

fn has_readmitted(cluster: &Cluster) -> bool {
    cluster.nodes.iter().any(|it| it.replica().directory_generation().0 > 0)
}

fn has_changed(cluster: &Cluster) -> bool {
    let members = &cluster.members;
    members.version >= 2 && members.learners.is_empty() && !members.is_joint()
}

/// Whether the first voters are back after a joint configuration. Version 1 has added the learner.
fn has_reverted(cluster: &Cluster) -> bool {
    let members = &cluster.members;
    members.version == 3 && !members.voters.contains(&NodeId(4))
}

/// Whether one log ends the change, and another reverts it.
fn has_reverted_an_ended_change(cluster: &Cluster) -> bool {
    let members = || cluster.nodes.iter().map(|node| node.replica().membership());
    let after_joint = || members().filter(|members| members.version == 3);
    after_joint().any(|members| members.voters.contains(&NodeId(4)))
        && after_joint().any(|members| !members.voters.contains(&NodeId(4)))
}
