//! Seeds defects one after the other and prints which were found. Every detector must first pass
//! without a defect, otherwise one that always fails would seem to find everything.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Result, ensure};
use library::simulation::Named;

use super::detector::hits;
use super::verdict::Verdict;
use super::workspace::Workspace;
use super::{Defect, Detector};
use crate::subject::Subject;

/// Minimum number of hits in 100 seeds for a defect that a profile must find.
const MIN_HITS: usize = 5;

/// Number of defects by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Defects that were found within their budgets.
    pub found: usize,
    /// Defects that were not found.
    pub missed: usize,
    /// Defects whose patch, build or detector failed.
    pub broken: usize,
}

/// Runs the detectors of these defects on the unchanged copy, where all must pass. The simulator
/// runs `seeds` seeds there, in any case.
///
/// # Errors
/// If a detector does not pass.
pub fn check_healthy(workspace: &Workspace, defects: &[Defect], seeds: u64) -> Result<()> {
    let simulation = Detector::Simulate { seeds, subject: Subject::default() };
    let of_defect = |defect: &Defect| match &defect.detector {
        Detector::Simulate { subject, .. } => Detector::Simulate { seeds, subject: *subject },
        test @ Detector::Test { .. } => test.clone(),
    };
    let detectors: BTreeSet<Detector> = defects.iter().map(of_defect).chain([simulation]).collect();
    let target = |detector: &Detector| match detector {
        Detector::Simulate { .. } => None,
        Detector::Test { target, .. } => Some(target.clone()),
    };
    let targets: BTreeSet<String> = detectors.iter().filter_map(target).collect();
    workspace.tests(&targets.iter().map(String::as_str).collect())?; // all at once is faster
    for detector in detectors {
        let verdict = detector.run(workspace, "without-a-defect")?;
        ensure!(
            verdict == Verdict::Missed,
            "without any defect, `{detector}` should pass: {verdict:?}\n{}",
            std::fs::read_to_string(workspace.output("without-a-defect")?)?
        );
    }
    Ok(())
}

/// Seeds each defect, runs its detector, removes the defect, and prints a row of the table.
pub fn run(workspace: &Workspace, defects: &[Defect]) -> Tally {
    let mut tally = Tally::default();
    println!(
        "{:<38} {:<9} {:<11} {:>7}  rule, and what was said",
        "defect", "", "after", "seconds"
    );
    for defect in defects {
        let begun = Instant::now();
        let verdict =
            seeded(workspace, defect).unwrap_or_else(|error| Verdict::Broken(format!("{error:#}")));
        let (word, after, said) = match &verdict {
            Verdict::Found { after, by } => ("found", after.as_str(), by.as_str()),
            Verdict::Missed => ("NOT FOUND", "", ""),
            Verdict::Broken(why) => ("BROKEN", "", why.as_str()),
        };
        let seconds = begun.elapsed().as_secs_f64();
        println!("{:<38} {word:<9} {after:<11} {seconds:>7.1}  {}", defect.name, defect.rule);
        match &verdict {
            Verdict::Found { .. } => tally.found += 1,
            Verdict::Missed => tally.missed += 1,
            Verdict::Broken(_) => tally.broken += 1,
        }
        match verdict {
            Verdict::Found { .. } => println!("    {}", clip(said)),
            Verdict::Missed => println!("    should be found by: {}", defect.detector),
            Verdict::Broken(_) => println!("    {said}"),
        }
    }
    tally
}

/// Prints, for each defect that a profile must find, how many of the 100 seeds from `first` on do.
/// Returns whether all have enough hits.
///
/// # Errors
/// If those seeds fail without a defect, or a patch or the simulator is broken.
pub fn measure(workspace: &Workspace, defects: &[Defect], first: u32) -> Result<bool> {
    let seeds = u64::from(first)..u64::from(first) + 100;
    let measured = defects.iter().filter_map(|defect| match defect.detector {
        Detector::Simulate { subject, .. } => Some((defect, subject, subject.profile?)),
        Detector::Test { .. } => None,
    });
    let profiles =
        BTreeSet::from_iter(measured.clone().map(|(_, subject, profile)| (subject, profile)));
    ensure!(!profiles.is_empty(), "no profile must find any of these defects");
    for (subject, profile) in profiles {
        let failed = hits(workspace, subject, &seeds, "without-a-defect")?;
        ensure!(failed == 0, "without any defect, {failed} seeds of {} fail", profile.name());
    }
    println!("{:<38} {:<12} hits in seeds {seeds:?}", "defect", "profile");
    let mut suffice = true;
    for (defect, subject, profile) in measured {
        let found =
            workspace.seed(defect).and_then(|()| hits(workspace, subject, &seeds, &defect.name));
        workspace.mend(defect)?;
        let found = found?;
        println!("{:<38} {:<12} {found}", defect.name, profile.name());
        suffice &= found >= MIN_HITS;
    }
    Ok(suffice)
}

fn seeded(workspace: &Workspace, defect: &Defect) -> Result<Verdict> {
    let verdict =
        workspace.seed(defect).and_then(|()| defect.detector.run(workspace, &defect.name));
    workspace.mend(defect)?;
    verdict
}

/// Returns the first line of a text, cut to the width of the table.
fn clip(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    line.chars().take(110).collect()
}
