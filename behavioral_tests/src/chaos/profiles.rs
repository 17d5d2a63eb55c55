//! Named choices of a cluster, workloads and faults, and the combinations that cannot work.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::faults::FaultTiming;

use super::by_name;
use super::faults::{Fault, Partition};
use super::kinds::{self, CARELESS, CLOCKS};
use super::workloads::Kind;

/// Duration of the random faults of one round, if a run has several rounds.
pub(super) const PHASE: Duration = Duration::from_secs(30);

type Constructor = fn() -> Profile;

const PROFILES: [(&str, Constructor); 7] = [
    ("random", random),
    ("proxy", proxy),
    ("soak", soak),
    ("mixed", mixed),
    ("counts", counts),
    ("failover", failover),
    ("partitions", partitions),
];

/// What a run does.
#[derive(Clone, Debug)]
pub struct Profile {
    /// Number of nodes.
    pub nodes: u16,
    /// Whether the last node is a witness.
    pub has_witness: bool,
    /// Whether the history, the cache, the stream and the jobs go through `raft proxy`.
    pub has_proxy: bool,
    /// Settings of all nodes. Workloads add those that they need.
    pub settings: &'static [(&'static str, &'static str)],
    /// The password of clients. The whole process logs in with it from the start of the run.
    pub password: Option<&'static str>,
    /// Leaders' lease for reads.
    pub lease: Duration,
    /// The workloads, which all run at the same time.
    pub workloads: BTreeSet<Kind>,
    /// The fault of each round. The list is repeated until the run ends.
    pub faults: Vec<Fault>,
    /// When the run ends.
    pub length: Length,
    /// Minimum time from the end of a round's fault to the next round.
    pub calm: Duration,
    /// Longest duration of one random fault.
    pub longest: Duration,
    /// Pause between two random faults of the same sort.
    pub quiet: Range<Duration>,
    /// Kinds of random faults to leave out.
    pub without: BTreeSet<&'static str>,
}

/// When a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// No round begins after this time.
    Time(Duration),
    /// After so many passes through the list of faults.
    Passes(usize),
}

impl Profile {
    /// Returns the profile with this name.
    ///
    /// # Errors
    /// Lists the names, if this is none of them.
    pub fn named(name: &str) -> Result<Profile, String> {
        by_name(&PROFILES, name).map(|profile| profile())
    }

    /// Returns the kinds of random faults that can occur.
    pub fn random_kinds(&self) -> BTreeSet<&'static str> {
        let kinds = kinds::all().into_iter().filter(|_| self.faults.contains(&Fault::Random));
        kinds.filter(|kind| !self.without.contains(kind)).collect()
    }

    /// Returns whether the run is one round of random faults, from its start to its end.
    pub(super) fn is_one_round(&self) -> bool {
        let is_timed = matches!(self.length, Length::Time(_));
        self.faults == [Fault::Random] && self.calm.is_zero() && is_timed
    }

    /// Refuses the combinations in which a correct cluster would fail, or a check would be empty.
    ///
    /// # Errors
    /// With the reason.
    pub fn validate(&self) -> Result<()> {
        let has = |kind| self.workloads.contains(&kind);
        ensure!(
            !has(Kind::Heavy) || self.workloads.len() == 1,
            "heavy must be the only workload, since it fills the memory and overloads the cluster"
        );
        ensure!(
            !(has(Kind::Heavy) || has(Kind::Sessions)) || !self.random_kinds().contains(CLOCKS),
            "heavy and sessions depend on when keys and sessions expire; add --without clocks"
        );
        ensure!(
            !has(Kind::Backups) || has(Kind::Counters),
            "backups are checked by the values of counters; add that workload"
        );
        ensure!(
            !has(Kind::Availability) || !self.faults.contains(&Fault::SlowLeader),
            "slow-leader may stall writes for longer than availability permits"
        );
        ensure!(
            !has(Kind::Audit) || CARELESS.iter().all(|kind| !self.random_kinds().contains(kind)),
            "audit expects every node to be a regular member; add --without lists,old-hosts"
        );
        ensure!(
            !has(Kind::Growth) || cfg!(target_os = "linux"),
            "growth needs Linux, since it measures the nodes through /proc"
        );
        ensure!(
            !self.has_witness
                || self.faults.iter().all(|fault| matches!(fault, Fault::None | Fault::Random)),
            "with a witness, the faults are none or random: the others need every node to serve"
        );
        Ok(())
    }
}

fn minutes(count: u64) -> Length {
    Length::Time(Duration::from_secs(60 * count))
}

/// Three nodes with the default settings.
fn base(workloads: &[Kind], faults: &[Fault], length: Length) -> Profile {
    let FaultTiming { lasts, quiet } = FaultTiming::default();
    Profile {
        nodes: 3,
        has_witness: false,
        has_proxy: false,
        settings: &[],
        password: None,
        lease: Duration::ZERO,
        workloads: workloads.iter().copied().collect(),
        faults: faults.to_vec(),
        length,
        calm: Duration::ZERO,
        longest: lasts.end,
        quiet,
        without: BTreeSet::new(),
    }
}

fn random() -> Profile {
    Profile {
        nodes: 5,
        // With small segments, a disk is soon full, and the log often continues in a new file.
        settings: &[("RAFT_STORAGE_SEGMENT", "1MiB")],
        lease: Duration::from_millis(25),
        ..base(&[Kind::History, Kind::Availability], &[Fault::Random], minutes(3))
    }
}

fn proxy() -> Profile {
    Profile { has_proxy: true, ..random() }
}

/// Nothing that these workloads keep grows with the duration.
fn soak() -> Profile {
    use Kind::{Audit, Backups, Cache, Counters, Growth, Jobs, Streams};
    let workloads = [Growth, Counters, Cache, Streams, Jobs, Audit, Backups];
    Profile {
        nodes: 5,
        has_proxy: true,
        // The limits are small, so that a light load reaches each of them within minutes.
        settings: &[
            ("RAFT_CLUSTER_SECRET", "5f0c9e1b7a3d48c2b6e49d07f1a8c35e"),
            ("RAFT_MEMORY", "512MiB"),
            ("RAFT_STORAGE_SEGMENT", "1MiB"),
            ("RAFT_STORAGE_SNAPSHOT", "2MiB"),
            ("RAFT_HEARTBEAT", "100ms"),
            ("RAFT_ELECTION", "600ms"),
        ],
        password: Some("soak"),
        calm: PHASE,
        quiet: Duration::from_secs(1)..Duration::from_secs(7),
        without: CARELESS.into(),
        ..base(&workloads, &[Fault::Random], minutes(30))
    }
}

fn mixed() -> Profile {
    let faults = [&[Fault::None; 11][..], &[Fault::SlowLeader]].concat();
    base(&[Kind::Heavy], &faults, minutes(3))
}

fn counts() -> Profile {
    use Fault::{KillAll, KillLeader, KillLeaderLast};
    let faults = [KillLeader, KillLeader, KillAll, KillLeaderLast];
    base(&[Kind::Counts, Kind::Sessions], &faults, Length::Passes(1))
}

fn failover() -> Profile {
    let faults = [Fault::KillLeader, Fault::PauseLeader, Fault::IsolateLeader];
    base(&[Kind::Bystanders], &faults, Length::Passes(10))
}

fn partitions() -> Profile {
    use Partition::{Bridge, DeafLeader, MuteLeader, OneWay, StaleBridge};
    let faults = [Bridge, OneWay, MuteLeader, DeafLeader, StaleBridge].map(Fault::Partition);
    Profile { nodes: 5, ..base(&[], &faults, Length::Passes(20)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_is_valid() {
        for (name, profile) in PROFILES.into_iter().filter(|_| cfg!(target_os = "linux")) {
            profile().validate().expect(name);
        }
    }

    #[test]
    fn an_impossible_combination_is_refused() {
        use Kind::{Audit, Backups, Cache, Heavy, Sessions};
        for workloads in [&[Heavy, Cache][..], &[Heavy], &[Sessions], &[Backups], &[Audit]] {
            let profile = base(workloads, &[Fault::Random], minutes(1));
            assert!(profile.validate().is_err(), "{workloads:?}");
        }
    }
}
