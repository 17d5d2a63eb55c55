//! Interprets how a detector ended. A defect only counts as found if the simulator reports a
//! violation, an assertion of the program fails, or the named test fails. Errors of the detector
//! itself must never count.

/// How a detector ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended {
    /// The exit code. `None` if a signal or the time limit ended the detector.
    pub code: Option<i32>,
    /// Everything that the detector printed.
    pub output: String,
}

/// Whether a defect was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DefectVerdict {
    /// The detector found the defect.
    Found {
        /// The seed that failed. `None` for a test.
        seed: Option<u64>,
        /// The violation, or the name of the test.
        by: String,
    },
    /// The detector passed in spite of the defect.
    Missed,
    /// Unknown, as the patch, the build or the detector failed, with the reason.
    Broken(String),
}

/// The directories with the sources of the simulator, its checker and its clients.
const SIMULATOR: [&str; 3] = ["raft/simulation/", "raft/linearizability/", "behavioral_tests/"];

/// The simulated disk, which asserts that the program syncs before it puts a snapshot in place.
const DISK: &str = "raft/simulation/src/disk.rs";

/// Whether a seed failed on a panic that is the simulator's own error.
fn is_simulator_crash(violation: &str) -> bool {
    violation.split_once("panicked at ").is_some_and(|(_, place)| {
        SIMULATOR.iter().any(|directory| place.starts_with(directory)) && !place.starts_with(DISK)
    })
}

/// Interprets a run of the simulator.
pub fn of_simulation(ended: &Ended) -> DefectVerdict {
    let mut failures = ended.output.lines().filter_map(failed_seed);
    if let Some((seed, what)) = failures.clone().find(|(_, what)| is_simulator_crash(what)) {
        return DefectVerdict::Broken(format!(
            "the simulator itself failed in seed {seed}: {what}"
        ));
    }
    match ended.code {
        Some(0) => DefectVerdict::Missed,
        Some(1) => match failures.next() {
            Some((seed, what)) => DefectVerdict::Found { seed: Some(seed), by: what.to_owned() },
            None => DefectVerdict::Broken("the simulator failed without a seed".to_owned()),
        },
        Some(code) => DefectVerdict::Broken(format!("the simulator exited with {code}")),
        None => DefectVerdict::Broken(
            "the simulator was ended by a signal or the time limit".to_owned(),
        ),
    }
}

/// Parses the seed and the violation from a line like `seed 17: stale: …`.
pub(super) fn failed_seed(line: &str) -> Option<(u64, &str)> {
    let (seed, what) = line.strip_prefix("seed ")?.split_once(": ")?;
    Some((seed.parse().ok()?, what))
}

/// Interprets a run of a single test.
pub fn of_test(name: &str, ended: &Ended) -> DefectVerdict {
    let said =
        |what: &str| ended.output.lines().any(|line| line == format!("test {name} ... {what}"));
    match ended.code {
        Some(0) if said("ok") => DefectVerdict::Missed,
        Some(0) => DefectVerdict::Broken(format!("there is no test {name}")),
        Some(101) if said("FAILED") => DefectVerdict::Found { seed: None, by: name.to_owned() },
        Some(code) => DefectVerdict::Broken(format!("the test's program exited with {code}")),
        None => {
            DefectVerdict::Broken("the test was ended by a signal or the time limit".to_owned())
        }
    }
}
