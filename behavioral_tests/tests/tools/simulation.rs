//! Runs a few seeds of the simulator with `cargo test`. The program `simulate` runs any number.

use behavioral_tests::keys::Keys;
use behavioral_tests::subject::Subject;
use library::simulation::{
    Failed, Kind, MIN_SEEDS_FOR_COVERAGE, Mark, Plan, Profile, Report, Seeds,
};

/// Number of inputs that the servers of each seed take.
const STEPS: u64 = 8_000;

fn report(range: std::ops::Range<u64>) -> Report {
    let seeds = Seeds { steps: STEPS, ..Seeds::new(range) };
    seeds.run(Keys::default).unwrap_or_else(|failed| panic!("{failed}"))
}

#[test]
fn a_seed_with_a_machine_on_disk_holds_and_always_does_the_same() {
    let seeds = Seeds { steps: Profile::STEPS, ..Seeds::new(1..3) };
    let subject = Subject { on_disk: true, profile: Some(Profile::EmptyNodes) };
    let run = || subject.run(&seeds).unwrap_or_else(|failed| panic!("{failed}"));
    let first = run();
    assert!(first.coverage.of(Mark::SnapshotInstalled) > 0, "{first:?}");
    assert_eq!(first, run());
}

#[test]
fn a_seed_always_does_the_same() {
    let first = report(25..27);
    assert_eq!(first, report(25..27));
    assert_ne!(first.digest, report(27..29).digest, "another seed does something else");
}

#[test]
#[ignore = "slow"]
fn a_plan_says_how_many_nodes_there_are_and_can_be_read_again() {
    let seeds = Seeds { nodes: Some(3), steps: 1_000, ..Seeds::new(20..21) };
    let plan = seeds.plan(20);
    assert_eq!(plan.to_string(), "--seed 20 --steps 1000 --nodes 3");
    assert_eq!(plan.to_string().parse::<Plan>(), Ok(plan));
    let other = Seeds { nodes: Some(5), ..seeds.clone() };
    let digest = |seeds: &Seeds| seeds.run(Keys::default).expect("it holds").digest;
    assert_ne!(digest(&seeds), digest(&other));
    let refused = "--seed 1 --nodes 8".parse::<Plan>();
    assert_eq!(refused, Err("a cluster has 1 to 7 nodes, not 8".into()));
}

#[test]
#[ignore = "slow"]
fn a_batch_that_never_came_into_a_situation_fails() {
    let narrow = report(1..2); // a single seed never meets all situations
    let batch = Seeds::new(1..1 + MIN_SEEDS_FOR_COVERAGE);
    let Err(Failed::Missed(missed, _)) = batch.check_coverage(narrow.clone()) else {
        panic!("it passed")
    };
    assert!(missed.contains(&"cluster of seven"), "a situation: {missed:?}");
    assert!(missed.contains(&"slow-frames"), "a kind of trouble: {missed:?}");
    let mut timeless = narrow.clone();
    timeless.coverage = Default::default();
    let Err(Failed::Missed(missed, _)) = batch.check_coverage(timeless.clone()) else {
        panic!("it passed")
    };
    let of_time = "read waited for the time to be told";
    assert!(!missed.contains(&of_time), "nothing in the machine waits for time: {missed:?}");
    timeless.coverage.add(Mark::Aged);
    let Err(Failed::Missed(missed, _)) = batch.check_coverage(timeless) else {
        panic!("it passed")
    };
    assert!(missed.contains(&of_time), "something does: {missed:?}");
    let some = Seeds::new(1..MIN_SEEDS_FOR_COVERAGE);
    let tamed = Seeds { without: vec![Kind::Loss], ..batch.clone() };
    let alike = Seeds { nodes: Some(3), ..batch };
    for seeds in [some, tamed, alike] {
        assert_eq!(
            seeds.check_coverage(narrow.clone()).expect("nothing is asked of these"),
            narrow
        );
    }
}
