//! The seeded defects: every patch applies to the current sources and can be switched. Also the
//! record of seeds, and what counts as a find.

use std::fs;
use std::path::{Path, PathBuf};

use behavioral_tests::defects::detector::{Target, Test};
use behavioral_tests::defects::switches::Switches;
use behavioral_tests::defects::verdict::{DefectVerdict, Ended, of_simulation, of_test};
use behavioral_tests::defects::{DIRECTORY, Defect, Detector, load, named, record};
use behavioral_tests::subject::Subject;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace").to_owned()
}

const GOOD: &str = "The term is not kept.
Over two lines.

Rule: paper, Figure 2
Found by: simulate within 50 seeds

--- a/states/src/one.rs
+++ b/states/src/one.rs
@@ -1,3 +1,3 @@
 one
-two
+2
 three
";

/// Fails when a change of the sources leaves a patch that no longer applies.
#[test]
fn every_patch_applies_to_the_sources_and_can_be_switched() {
    let mut switches = Switches::default();
    for defect in load(&root()).unwrap() {
        switches.add(&defect.patch, &root()).unwrap();
        for (file, text) in defect.patch.applied(&root()).unwrap() {
            let before = fs::read_to_string(root().join(file)).unwrap();
            let (old, new) = (before.lines().count(), text.lines().count());
            assert!(old.abs_diff(new) <= 6, "{}: a defect is small", defect.name);
        }
    }
}

#[test]
fn every_recorded_seed_belongs_to_a_defect_of_the_simulator() {
    let defects = load(&root()).unwrap();
    for name in record::read(&root()).unwrap().keys() {
        let detector = &named(&defects, name).unwrap().detector;
        assert!(matches!(detector, Detector::Simulate { .. }), "{name} is found by a test");
    }
}

#[test]
fn the_record_is_read_as_it_was_written() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join(DIRECTORY)).unwrap();
    let seeds = record::Record::from([("no-sync".to_owned(), 3), ("storm".to_owned(), 17)]);
    record::write(root.path(), &seeds).unwrap();
    assert_eq!(record::read(root.path()).unwrap(), seeds);
}

#[test]
fn a_defect_is_read_from_its_file() {
    let defect = Defect::parse("term", GOOD).unwrap();
    assert_eq!(defect.summary, "The term is not kept. Over two lines.");
    assert_eq!(defect.rule, "paper, Figure 2");
    assert_eq!(defect.detector, Detector::Simulate { seeds: 50, subject: Subject::default() });
    let test: Detector = "cargo test -p any --test paper figure_7".parse().unwrap();
    let target = Target { package: "any".to_owned(), name: "paper".to_owned() };
    assert_eq!(test, Detector::Test(Test { target, name: "figure_7".to_owned() }));
    for detector in [test, defect.detector] {
        assert_eq!(detector.to_string().parse::<Detector>().unwrap(), detector);
    }
}

#[test]
fn an_incomplete_file_is_refused() {
    for (part, by, complaint) in [
        ("The term is not kept.\nOver two lines.\n", "", "no line that says what is wrong"),
        ("Rule: paper, Figure 2\n", "", "no line `Rule: …`"),
        ("Found by: simulate within 50 seeds\n", "", "no line `Found by: …`"),
        ("simulate within 50 seeds", "simulate within ten seeds", "ten is no number"),
        ("simulate within", "simulate weather within", "weather is no profile"),
        ("simulate within 50 seeds", "reading", "is neither"),
        ("Rule: paper", "Rule: paper\nRule: paper", "two lines `Rule:`"),
        ("seeds\n", "seeds\nBudget: 3\n", "what is \"Budget: 3\"?"),
        ("--- a/states/src/one.rs\n", "", "no diff"),
        ("a/states/src/one.rs", "a/unit_tests/src/one.rs", "is no production source"),
        ("a/states/src/one.rs", "a/states/src/../tests/one.rs", "is no production source"),
    ] {
        assert!(GOOD.contains(part), "{part}");
        let error = Defect::parse("term", &GOOD.replacen(part, by, 1)).unwrap_err();
        assert!(format!("{error:#}").contains(complaint), "{error:#}, not {complaint}");
    }
}

#[test]
fn a_patch_applies_where_its_lines_are_and_nowhere_else() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir_all(directory.path().join("states/src")).unwrap();
    let file = directory.path().join("states/src/one.rs");
    let defect = Defect::parse("term", GOOD).unwrap();
    for (before, after) in [
        ("one\ntwo\nthree\n", Some("one\n2\nthree\n")),
        ("zero\none\ntwo\nthree\n", Some("zero\none\n2\nthree\n")),
        ("one\nTwo\nthree\n", None),
        ("one\n2\nthree\n", None),
        ("one\ntwo\nfour\n", None),
    ] {
        fs::write(&file, before).unwrap();
        match (defect.patch.applied(directory.path()), after) {
            (Ok(found), Some(after)) => {
                assert_eq!(found, [("states/src/one.rs".to_owned(), after.to_owned())].into());
            }
            (Err(error), None) => {
                assert!(format!("{error:#}").contains("no longer applies"), "{error:#}");
            }
            (found, _) => panic!("{before:?}: {found:?}"),
        }
        assert_eq!(fs::read_to_string(&file).unwrap(), before, "nothing is written");
    }
}

fn ended(code: Option<i32>, output: &str) -> Ended {
    Ended { code, output: output.to_owned() }
}

/// Only a violation that the simulator reports is a find. A run that ends in any other way proves
/// nothing.
#[test]
fn a_find_of_the_simulator_names_its_seed() {
    let found = of_simulation(&ended(Some(1), "n1 …\n\nseed 17: stale: an answer\nrepeat: …\n"));
    let by = "stale: an answer".to_owned();
    assert_eq!(found, DefectVerdict::Found { seed: Some(17), by });
    for file in ["states/src/log.rs", "raft/simulation/src/disk.rs"] {
        let output = format!("seed 2: assert: panicked at {file}:9:9:\ngap");
        let verdict = of_simulation(&ended(Some(1), &output));
        assert!(matches!(verdict, DefectVerdict::Found { .. }), "{verdict:?}");
    }
    assert_eq!(of_simulation(&ended(Some(0), "seeds       40\n")), DefectVerdict::Missed);
    for (code, output) in [
        (None, "seed 17: stale: an answer"),
        (Some(101), "seed 17 did not fail again: panicked"),
        (Some(2), "simulate: unknown option"),
        (Some(1), "seeds cannot fail like this: 1"),
        (Some(1), "seed 4: assert: panicked at raft/simulation/src/lib.rs:60:9:\nno"),
        (Some(1), "seed 3: stale\nseed 4: assert: panicked at behavioral_tests/src/lib.rs:6:9:"),
    ] {
        let verdict = of_simulation(&ended(code, output));
        assert!(matches!(verdict, DefectVerdict::Broken(_)), "{output}: {verdict:?}");
    }
}

/// A test finds a defect only if it ran and failed. A test program also exits with 0 if it has no
/// test of that name.
#[test]
fn a_find_of_a_test_names_it() {
    let failed = "running 1 test\ntest a::b ... FAILED\n";
    let found = of_test("a::b", &ended(Some(101), failed));
    let by = "a::b".to_owned();
    assert_eq!(found, DefectVerdict::Found { seed: None, by });
    assert_eq!(of_test("a::b", &ended(Some(0), "test a::b ... ok\n")), DefectVerdict::Missed);
    for (code, output) in [
        (Some(0), "running 0 tests\n"),
        (Some(101), "test a::c ... FAILED\n"),
        (Some(101), "error: unknown flag"),
        (None, failed),
    ] {
        let verdict = of_test("a::b", &ended(code, output));
        assert!(matches!(verdict, DefectVerdict::Broken(_)), "{output}: {verdict:?}");
    }
}
