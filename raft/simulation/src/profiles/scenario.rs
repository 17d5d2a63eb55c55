//! The settings by which the seeds of a profile differ from ordinary ones.

use servers::storage::retention::Policy;
use states::Micros;

use super::{Fault, Profile, Trigger};

/// How the nodes of a seed are deployed, and what its profile adds.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// The profile.
    pub profile: Option<Profile>,
    /// The faults, each as often as it is listed.
    pub faults: Vec<Fault>,
    /// The events that faults follow.
    pub triggers: Vec<Trigger>,
    /// Average time between two faults that follow no event, in microseconds.
    pub interval: u64,
    /// Whether disks are lost even if no intact majority remains.
    pub is_reckless: bool,
    /// Whether one node starts seconds after the others.
    pub starts_late: bool,
    /// Whether nodes create their own directories, as with the library.
    pub has_hashed_ids: bool,
    /// Whether nodes have different priorities.
    pub has_priorities: bool,
    /// Whether a process asks the others before it starts, as with `raft serve`.
    pub asks_peers: bool,
    /// Chance that such a question or its answer is lost, and that it is late, out of 10,000.
    pub unreliable_answers: u32,
    /// Whether empty hosts form the cluster.
    pub bootstraps: bool,
    /// Number of further listed hosts, at which another cluster may run.
    pub foreign_hosts: usize,
    /// Whether nodes with such a list have the id of their cluster pinned.
    pub is_pinned: bool,
    /// Least time between two replacements of a member's directory, in microseconds.
    pub replacement_interval: u64,
    /// Bytes of data that each lane of a link carries in a second, if that is limited.
    pub bandwidth: Option<u64>,
    /// The history that nodes retain.
    pub retention: Option<Policy>,
    /// Time that the restore of a snapshot may take in addition, in microseconds.
    pub restore_time: u64,
    /// Whether the nodes with odd ids take no snapshots.
    pub has_long_logs: bool,
    /// Whether the run consists of episodes in which a minority has persistent faults.
    pub has_sick_minority: bool,
    /// Whether the run consists of bursts of load.
    pub has_overload: bool,
    /// Bytes of unanswered requests from which a follower forwards no more, if that is limited.
    pub forward_window: Option<usize>,
    /// The hosts whose syncs always take about the longest time, one bit each. The others are quick.
    pub slow_disks: Option<u32>,
    /// The witness, if there is one.
    pub witness: Option<Witness>,
}

/// A host that is configured as a witness.
#[derive(Clone, Copy, Debug)]
pub struct Witness {
    /// Its position in the cluster.
    pub host: usize,
    /// Its budget, in bytes.
    pub budget: u64,
    /// The time after which a leader may abandon a data node.
    pub abandon_after: Option<Micros>,
}

impl Scenario {
    pub(crate) fn starts_empty(&self) -> bool {
        self.has_hashed_ids || self.bootstraps
    }
}
