//! No acknowledged count is lost when leaders, and then all nodes, are killed.

use behavioral_tests::counts::{self, Plan, Report, violations};

use crate::common::cluster::builder;

const COUNTS: usize = 2_000;

fn run(sessions: bool) -> Report {
    let report = counts::run(&Plan {
        cluster: builder(3, &[]),
        counts: COUNTS as u64,
        clients: 8,
        sessions,
        leader_kills: 2,
        kills_of_all: 2,
    });
    let report = report.unwrap_or_else(|error| panic!("{error:#}"));
    assert_eq!(report.answers.len(), COUNTS);
    report
}

#[test]
#[ignore = "slow"]
fn two_killed_leaders_and_two_kills_of_all_lose_no_count() {
    let report = run(false);
    let found = violations(&report.answers, report.uncertain, &report.finals);
    assert!(found.is_empty(), "{found:?}\n{report}");
    assert!(report.uncertain > 0, "the kills interrupted no client\n{report}");
}

/// The final counter equals the number of increments reported as applied, and none that was
/// reported as not applied ever takes effect.
#[test]
#[ignore = "slow"]
fn in_sessions_every_count_counts_once() {
    let report = run(true);
    let found = violations(&report.answers, 0, &report.finals);
    assert!(found.is_empty(), "{found:?}\n{report}");
    let [lost, _, repeated] = report.in_sessions;
    assert!(lost > 0 && repeated > 0, "the kills interrupted no client\n{report}");
}

#[test]
fn what_was_counted_and_perhaps_counted_bounds_the_final_value() {
    let none: [&str; 0] = [];
    assert_eq!(violations(&[1, 3, 2], 0, &[3, 3, 3]), none);
    assert_eq!(violations(&[1, 5, 2], 2, &[4, 5]), none);
    let lost = violations(&[1, 2, 3], 4, &[3, 2]);
    assert_eq!(
        lost,
        [
            "1 counts are lost: the final value 2 lies below 3 acknowledged",
            "the final value fell from 3 to 2",
            "1 answers lie outside 1 to the final value 2",
        ]
    );
    let many = violations(&[1, 2], 1, &[4]);
    assert_eq!(
        many,
        ["1 counts are too many: the final value 4 lies above 2 acknowledged + 1 uncertain"]
    );
}

#[test]
fn an_answer_given_twice_or_never_possible_is_found() {
    assert_eq!(
        violations(&[2, 1, 2, 2], 0, &[4]),
        ["2 answers were given before, the lowest is 2"]
    );
    assert_eq!(violations(&[0, 2], 0, &[2]), ["1 answers lie outside 1 to the final value 2"]);
}
