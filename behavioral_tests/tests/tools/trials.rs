//! The runs that a seeded defect gets: the recorded seed, its budget, and the control without it.

use std::cell::RefCell;

use behavioral_tests::defects::Defect;
use behavioral_tests::defects::detector::Run;
use behavioral_tests::defects::trial::{Position, Trials};
use behavioral_tests::defects::verdict::DefectVerdict;

const SIMULATE: &str = "simulate within 50 seeds";
const TEST: &str = "cargo test -p any --test all one";

fn defect(name: &str, detector: &str) -> Defect {
    let diff = "--- a/states/src/one.rs\n";
    Defect::parse(name, &format!("Wrong.\nRule: any\nFound by: {detector}\n{diff}")).unwrap()
}

fn found(seed: Option<u64>) -> DefectVerdict {
    DefectVerdict::Found { seed, by: "stale".to_owned() }
}

/// A detector in which these seeds fail. The test fails if any seed does.
fn verdict(run: &Run, failing: &[u64]) -> DefectVerdict {
    let first = failing.iter().find(|seed| match run {
        Run::Seed(_, only) => *seed == only,
        Run::Seeds(_, last) => *seed <= last,
        Run::Test(_) => true,
    });
    first.map_or(DefectVerdict::Missed, |seed| {
        found((!matches!(run, Run::Test(_))).then_some(*seed))
    })
}

/// Returns the verdict and the runs, if these seeds fail with the defect and without it.
fn tried(
    detector: &str,
    recorded: Option<u64>,
    on: &[u64],
    off: &[u64],
) -> (DefectVerdict, String) {
    let runs = RefCell::new(Vec::new());
    let trials = Trials::new(|run: &Run, _: &str, position| {
        runs.borrow_mut().push(format!("{run} {position:?}"));
        verdict(run, if position == Position::On { on } else { off })
    });
    let verdict = trials.verdict(&defect("one", detector), recorded);
    (verdict, runs.take().join(", "))
}

#[test]
fn the_recorded_seed_comes_before_the_budget() {
    for (recorded, failing, verdict, runs) in [
        (Some(50), &[3, 50][..], found(Some(50)), "seed 50 On, seed 50 Off"),
        (Some(9), &[3], found(Some(3)), "seed 9 On, seeds 1 to 50 On, seed 3 Off"),
        (None, &[3], found(Some(3)), "seeds 1 to 50 On, seed 3 Off"),
        (Some(9), &[], DefectVerdict::Missed, "seed 9 On, seeds 1 to 50 On"),
        (Some(51), &[51], DefectVerdict::Missed, "seeds 1 to 50 On"),
    ] {
        assert_eq!(tried(SIMULATE, recorded, failing, &[]), (verdict, runs.to_owned()));
    }
}

#[test]
fn a_failure_that_needs_no_defect_is_no_find() {
    assert_eq!(tried(TEST, None, &[3], &[]).0, found(None));
    for (detector, run) in [(SIMULATE, "seed 3".to_owned()), (TEST, format!("`{TEST}`"))] {
        let broken = DefectVerdict::Broken(format!("{run} also fails without a defect: stale"));
        assert_eq!(tried(detector, None, &[3], &[3]).0, broken);
    }
}

#[test]
fn defects_share_a_control_only_if_seed_and_profile_are_the_same() {
    let controls = RefCell::new(Vec::new());
    let trials = Trials::new(|run: &Run, name: &str, position| match position {
        Position::On => verdict(run, &[3, 4]),
        Position::Off => {
            controls.borrow_mut().push(name.to_owned());
            DefectVerdict::Missed
        }
    });
    let twins = "simulate twins within 50 seeds";
    let defects = [("a", SIMULATE, 3), ("b", SIMULATE, 3), ("c", SIMULATE, 4), ("d", twins, 3)];
    for (name, detector, seed) in defects {
        assert_eq!(trials.verdict(&defect(name, detector), Some(seed)), found(Some(seed)));
    }
    assert_eq!(controls.take(), ["a", "c", "d"]);
}
