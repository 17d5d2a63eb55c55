//! A short run of the tool `chaos`, with only those faults that need no further programs or
//! permissions, and the conditions under which it reports a run as failed.

use std::collections::BTreeMap;
use std::time::Duration;

use behavioral_tests::chaos::{self, Ends, Plan, Report, kinds};
use linearizability::Verdict;
use linearizability::kv::Checked;
use testbed::history::CheckResult;
use testbed::load;

use crate::common::cluster::builder;

/// Short faults must cause elections.
const QUICK: [(&str, &str); 2] = [("RAFT_HEARTBEAT", "50ms"), ("RAFT_ELECTION", "300ms")];

#[test]
#[ignore = "slow"]
fn what_clients_see_while_links_and_processes_fail_is_linearizable() {
    let directory = tempfile::tempdir().expect("a folder");
    let report = chaos::run(&Plan {
        cluster: builder(3, &QUICK),
        directory: directory.path().to_owned(),
        seed: 1,
        time: Duration::from_secs(10),
        lease: Duration::from_millis(25),
        longest: Duration::from_secs(3),
        without: kinds::FURTHER.into(),
    });
    let report = report.unwrap_or_else(|error| panic!("{error:#}"));
    // The rate depends on the tests that run beside this one.
    let is_rate = |failure: &String| failure.contains("operations a second");
    assert!(report.failures.iter().all(is_rate), "{:#?}\n{report}", report.failures);
    assert!(report.load.acknowledged >= 300, "too few operations\n{report}");
    assert!(report.faults.values().sum::<u64>() > 3, "too few faults\n{report}");
}

/// Returns the report of a run of ten seconds with this number of acknowledged operations.
fn ten_seconds(acknowledged: u64, verdict: Verdict) -> Report {
    Report {
        load: load::Report {
            time: Duration::from_secs(10),
            outcomes: BTreeMap::from([("ok".to_owned(), acknowledged)]),
            acknowledged,
            longest_gap: Duration::ZERO,
            slowed: false,
        },
        faults: BTreeMap::new(),
        ends: Ends::default(),
        longest_stall: Duration::from_secs(10),
        back: Some(Duration::ZERO),
        findings: CheckResult {
            checked: Checked { verdict, operations: 0, keys: 0, components: 0 },
            unchecked_keys: 0,
            took: Duration::ZERO,
        },
        failures: Vec::new(),
    }
}

#[test]
fn a_run_is_bad_that_is_not_linearizable_or_not_checked_or_proves_little() {
    let bad = Verdict::NotLinearizable("INCR a -> 2".into());
    for (acknowledged, verdict, said) in [
        (1_000, Verdict::Linearizable, None),
        (1_000, bad, Some("not linearizable: INCR a -> 2")),
        (1_000, Verdict::Unknown, Some("the history is too large to check")),
        (
            990,
            Verdict::Linearizable,
            Some("only 99 operations a second were acknowledged, 100 at least"),
        ),
    ] {
        let mut report = ten_seconds(acknowledged, verdict);
        report.check();
        assert_eq!(report.failures.iter().map(String::as_str).next(), said);
    }
}

#[test]
fn a_run_is_bad_in_which_a_healthy_majority_stalls() {
    let mut report = ten_seconds(1_000, Verdict::Linearizable);
    report.longest_stall += Duration::from_secs(1);
    report.check();
    assert_eq!(report.failures, ["a healthy majority acknowledged no write for 11.0s"]);
}
