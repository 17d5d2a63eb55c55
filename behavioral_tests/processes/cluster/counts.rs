//! No acknowledged count is lost when leaders, and then all nodes, are killed.

use behavioral_tests::chaos::profiles::Profile;
use behavioral_tests::chaos::workloads::counts::violations;

use super::chaos::run;

/// In sessions, the final counter also equals the number of increments reported as applied, and
/// none that was reported as not applied ever takes effect.
#[test]
#[ignore = "slow"]
fn two_killed_leaders_and_two_kills_of_all_lose_no_count() {
    let report = run(Profile::named("counts").expect("a profile"), &[]);
    assert!(report.failures.is_empty(), "{report:#?}");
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
