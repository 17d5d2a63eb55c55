//! Tries the chosen defects, one on each core, and prints each verdict as soon as it is known.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::path::Path;
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use library::simulation::Named;

use super::programs::Programs;
use super::record::Record;
use super::switches::Switches;
use super::trial::{Position, Trials};
use super::verdict::DefectVerdict;
use super::workspace::Workspace;
use super::{Defect, Detector};

/// Minimum number of hits in 100 seeds for a defect that a profile must find.
const MIN_HITS: usize = 5;

/// Copies the sources with switches for all defects, so that any choice among them reuses the
/// build. Also returns why a defect has no switch, by its name.
fn switched_copy(root: &Path, all: &[Defect]) -> Result<(Workspace, BTreeMap<String, String>)> {
    let mut switches = Switches::default();
    let mut refused = BTreeMap::new();
    for defect in all {
        if let Err(error) = switches.add(&defect.patch, root) {
            refused.insert(defect.name.clone(), format!("{error:#}"));
        }
    }
    Ok((Workspace::copy(root, &switches.sources())?, refused))
}

/// Tries the `chosen` ones among `all` defects, and passes each verdict to `on_verdict`.
///
/// # Errors
/// If the copy cannot be made or does not compile, or `on_verdict` fails.
pub fn run(
    root: &Path,
    all: &[Defect],
    chosen: &[&Defect],
    record: &Record,
    mut on_verdict: impl FnMut(&Defect, DefectVerdict) -> Result<()>,
) -> Result<()> {
    let (workspace, refused) = switched_copy(root, all)?;
    let programs = Programs::build(workspace, chosen)?;
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let threads = (cores / chosen.len()).max(1);
    let trials = Trials::new(|run: &_, name: &_, position| {
        let verdict = programs.run(run, name, position, threads);
        verdict.unwrap_or_else(|error| DefectVerdict::Broken(format!("{error:#}")))
    });
    let verdict_of = |defect: &Defect| match refused.get(&defect.name) {
        Some(why) => DefectVerdict::Broken(why.clone()),
        None => trials.verdict(defect, record.get(&defect.name).copied()),
    };
    let queue = Mutex::new(longest_first(chosen, record).into_iter());
    let next = || queue.lock().expect("no panic under it").next();
    println!("\n{:>7} {:<42} {:<9} {:>5} {:>7}  rule", "", "defect", "", "seed", "seconds");
    thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for sender in vec![sender; cores] {
            scope.spawn(move || {
                std::iter::from_fn(next).try_for_each(|defect| {
                    let begun = Instant::now();
                    sender.send((defect, verdict_of(defect), begun.elapsed())).ok()
                })
            });
        }
        results.into_iter().zip(1..).try_for_each(|((defect, verdict, took), number)| {
            print_row(&format!("{number}/{}", chosen.len()), defect, &verdict, took);
            on_verdict(defect, verdict)
        })
    })
}

/// Begins with the defects that need a search, so that no core is left with a long one at the end.
fn longest_first<'a>(defects: &[&'a Defect], record: &Record) -> Vec<&'a Defect> {
    let mut sorted = defects.to_vec();
    sorted.sort_by_key(|defect| match defect.detector {
        Detector::Simulate { seeds, .. } if !record.contains_key(&defect.name) => Reverse(seeds),
        Detector::Test(_) => Reverse(1),
        Detector::Simulate { .. } => Reverse(0),
    });
    sorted
}

fn print_row(progress: &str, defect: &Defect, verdict: &DefectVerdict, took: Duration) {
    let (word, seed, detail) = match verdict {
        DefectVerdict::Found { seed, by } => ("found", *seed, clip(by)),
        DefectVerdict::Missed => {
            ("NOT FOUND", None, format!("should be found by: {}", defect.detector))
        }
        DefectVerdict::Broken(why) => ("BROKEN", None, why.clone()),
    };
    let seed = seed.map(|seed| seed.to_string()).unwrap_or_default();
    let (name, rule, seconds) = (&defect.name, &defect.rule, took.as_secs_f64());
    println!("{progress:>7} {name:<42} {word:<9} {seed:>5} {seconds:>7.1}  {rule}");
    println!("{:>11} {detail}", "");
}

/// Returns the first line of a text, cut to the width of the table.
fn clip(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    line.chars().take(110).collect()
}

/// Prints, for each chosen defect that a profile must find, how many of the 100 seeds from `first`
/// on do. Returns whether all have enough hits.
///
/// # Errors
/// If those seeds fail without a defect, or a patch or the simulator is broken.
pub fn measure(root: &Path, all: &[Defect], chosen: &[&Defect], first: u32) -> Result<bool> {
    let seeds = u64::from(first)..u64::from(first) + 100;
    let measured = chosen.iter().filter_map(|defect| match defect.detector {
        Detector::Simulate { subject, .. } => Some((*defect, subject, subject.profile?.name())),
        Detector::Test(_) => None,
    });
    let defects = Vec::from_iter(measured.clone().map(|(defect, ..)| defect));
    ensure!(!defects.is_empty(), "no profile must find any of these defects");
    let (workspace, refused) = switched_copy(root, all)?;
    if let Some(why) = defects.iter().find_map(|defect| refused.get(&defect.name)) {
        bail!("{why}");
    }
    let programs = Programs::build(workspace, &defects)?;
    println!("\n{:<42} {:<16} hits in seeds {seeds:?}", "defect", "profile");
    let mut controlled = BTreeSet::new();
    let mut suffice = true;
    for (Defect { name, .. }, subject, profile) in measured {
        if controlled.insert(subject) {
            let failed = programs.hits(subject, &seeds, name, Position::Off)?;
            ensure!(failed == 0, "without any defect, {failed} seeds of {profile} fail");
        }
        let found = programs.hits(subject, &seeds, name, Position::On)?;
        println!("{name:<42} {profile:<16} {found}");
        suffice &= found >= MIN_HITS;
    }
    Ok(suffice)
}
