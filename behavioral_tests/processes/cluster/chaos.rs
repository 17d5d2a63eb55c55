//! A short run of the tool `chaos`, with only those faults that need no further programs or
//! permissions, and the conditions under which it reports a run as failed.

use std::time::Duration;

use behavioral_tests::chaos::profiles::{Length, Profile};
use behavioral_tests::chaos::workloads::history;
use behavioral_tests::chaos::{self, Plan, Report, kinds};
use linearizability::Linearizability;

use crate::common::cluster::builder;
use crate::common::program;

/// Short faults must cause elections.
const QUICK: [(&str, &str); 2] = [("RAFT_HEARTBEAT", "50ms"), ("RAFT_ELECTION", "300ms")];

pub fn run(profile: Profile, settings: &[(&'static str, &'static str)]) -> Report {
    let directory = tempfile::tempdir().expect("a folder");
    let report = chaos::run(&Plan {
        cluster: builder(profile.nodes.into(), settings),
        profile,
        program: program().into(),
        upgrades: false,
        directory: directory.path().to_owned(),
        seed: 1,
        interrupt: Default::default(),
    });
    report.unwrap_or_else(|error| panic!("{error:#}"))
}

#[test]
#[ignore = "slow"]
fn what_clients_see_while_links_and_processes_fail_is_linearizable() {
    let profile = Profile {
        nodes: 3,
        length: Length::Time(Duration::from_secs(10)),
        without: kinds::FURTHER.into(),
        ..Profile::named("random").expect("a profile")
    };
    let report = run(profile, &QUICK);
    // The rate depends on the tests that run beside this one.
    let is_rate = |failure: &String| failure.contains("operations a second");
    assert!(report.failures.iter().all(is_rate), "{report:#?}");
    assert!(report.acknowledged >= 300, "too few operations: {report:#?}");
    assert!(report.faults.values().sum::<u64>() > 3, "too few faults: {report:#?}");
}

#[test]
fn a_run_is_bad_that_is_not_linearizable_or_not_checked_or_proves_little() {
    let bad = Linearizability::NotLinearizable("INCR a -> 2".into());
    for (acknowledged, verdict, said) in [
        (1_000, Linearizability::Linearizable, None),
        (1_000, bad, Some("not linearizable: INCR a -> 2")),
        (1_000, Linearizability::Unknown, Some("the history is too large to check")),
        (
            990,
            Linearizability::Linearizable,
            Some("only 99 operations a second were acknowledged, 100 at least"),
        ),
    ] {
        let failures = history::failures(&verdict, acknowledged, Duration::from_secs(10));
        assert_eq!(failures.first().map(String::as_str), said);
    }
}
