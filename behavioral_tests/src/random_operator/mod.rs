//! An operator who follows the manual's procedures in a random order, on real processes, while faults
//! occur and an application writes. Each procedure has tests of its own on a new cluster; this finds
//! what fails on a cluster with a history.
//!
//! - `shape`: the cluster that a run begins with; `steps`: the procedures and faults;
//! - `deployment`: the hosts, and what the operator knows of them; their `settings` and `credentials`;
//! - `commands`: subcommands, each with only its host's settings; `status`: what one of them prints;
//! - `application`, its `proxy` and its `ledger`: the writes; `checks`: what must hold after each step;
//! - [`search`]: many runs at once, and the shortening of one that fails.
//!
//! A step's choices depend only on its number and on the earlier steps, never on who leads or on
//! timing. A run therefore repeats the same commands, although the nodes' timing differs.

mod application;
mod checks;
mod commands;
mod credentials;
mod deployment;
mod ledger;
mod proxy;
pub mod search;
mod settings;
mod shape;
mod status;
mod steps;

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::deployment::Deployment;
pub use self::shape::{Layout, Shape};
pub use self::steps::{Step, Weights};
use crate::directory::DataDirectory;

/// What all runs have in common.
#[derive(Debug)]
pub struct Setup {
    /// The program `raft` under test.
    pub program: PathBuf,
    /// The program of the last release, for clusters that begin with it.
    pub release: Option<PathBuf>,
    /// An rclone path under which each run stores its backups, instead of a directory.
    pub remote: Option<String>,
    /// How often each kind of step is chosen.
    pub weights: Weights,
    /// The layouts that seeds choose from.
    pub layouts: Vec<Layout>,
}

/// A shape and a list of steps. Its text form can be replayed.
#[derive(Clone, Debug)]
pub struct Script {
    /// The cluster at the beginning.
    pub shape: Shape,
    /// The steps, of which those that do not apply to the cluster at their turn are left out.
    pub steps: Vec<Step>,
}

/// What a run does.
#[derive(Clone, Debug)]
pub enum Plan {
    /// The shape and the steps follow from a seed.
    Random {
        /// The seed.
        seed: u64,
        /// The number of steps.
        steps: usize,
    },
    /// The steps are given.
    Replay(Script),
}

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// The steps that were begun.
    pub script: Script,
    /// The longest time without an acknowledged write, and its step. Steps that stop the cluster by
    /// design, such as a restore, do not count.
    pub longest_pause: Option<(Duration, Step)>,
    /// The duration of the run.
    pub elapsed: Duration,
    /// Why the run has failed, if it has.
    pub failure: Option<Failure>,
}

/// A check that has failed.
#[derive(Debug)]
pub struct Failure {
    /// The name of the step.
    pub step: &'static str,
    /// What was wrong. The first line says what kind of failure it is.
    pub message: String,
    /// The hosts' files and logs, and the journal of all commands.
    pub directory: DataDirectory,
}

impl Failure {
    /// Returns a text that is equal for failures of the same kind.
    pub fn kind(&self) -> String {
        let summary = self.message.lines().next().unwrap_or_default();
        format!("{}: {summary}", self.step)
    }
}

/// Runs a plan. The processes never outlive the calling thread.
///
/// # Errors
/// If the run cannot be set up. Failed checks are in the report.
pub fn run(setup: &Setup, plan: &Plan) -> Result<Report> {
    let start = Instant::now();
    let directory = DataDirectory::temporary("random_operator-")?;
    let (shape, source) = match plan {
        Plan::Random { seed, steps } => {
            let mut random = StdRng::seed_from_u64(*seed);
            let shape = Shape::generate(&mut random, &setup.layouts, setup.release.is_some());
            (shape, StepSource::Random { random: Box::new(random), remaining: *steps })
        }
        Plan::Replay(script) => (script.shape, StepSource::Given(script.steps.iter())),
    };
    let script = Script { shape, steps: Vec::new() };
    let mut report = Report { script, longest_pause: None, elapsed: Duration::ZERO, failure: None };
    if let Some(error) = operate(setup, directory.path(), source, &mut report)? {
        let step = report.script.steps.last().map_or("bootstrap", |step| step.name());
        report.failure = Some(Failure { step, message: format!("{error:#}"), directory });
    }
    report.elapsed = start.elapsed();
    Ok(report)
}

/// Runs the steps until one fails, and returns its error.
fn operate(
    setup: &Setup,
    directory: &Path,
    mut source: StepSource,
    report: &mut Report,
) -> Result<Option<anyhow::Error>> {
    let mut deployment = Deployment::new(setup, report.script.shape, directory)?;
    let mut result = deployment.bootstrap();
    while result.is_ok()
        && let Some(step) = source.next(&deployment)
    {
        report.script.steps.push(step);
        result = step.run(&mut deployment).map(|pause| {
            if pause > report.longest_pause.map(|(longest, _)| longest) {
                report.longest_pause = pause.map(|pause| (pause, step));
            }
        });
    }
    Ok(result.inspect_err(|error| deployment.note(format_args!("FAILED: {error:#}"))).err())
}

enum StepSource<'a> {
    Random { random: Box<StdRng>, remaining: usize },
    Given(std::slice::Iter<'a, Step>),
}

impl StepSource<'_> {
    fn next(&mut self, deployment: &Deployment) -> Option<Step> {
        match self {
            StepSource::Random { random, remaining } => {
                *remaining = remaining.checked_sub(1)?;
                deployment.setup.weights.choose(deployment, random)
            }
            StepSource::Given(steps) => steps.find(|step| step.applies_to(deployment)).copied(),
        }
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.shape)?;
        self.steps.iter().try_for_each(|step| write!(f, " {step}"))
    }
}

impl FromStr for Script {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Script> {
        let mut words = text.split_whitespace();
        let shape = words.next().context("expected a shape, and then steps")?.parse()?;
        Ok(Script { shape, steps: words.map(str::parse).collect::<Result<_>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_read_as_it_was_printed() {
        let text = "sites,tls,pinned,from-release takeover:7 restore:512";
        assert_eq!(text.parse::<Script>().unwrap().to_string(), text);
        for wrong in ["", "six,tls", "three,tls restore", "three,tls dance:1", "sites,open"] {
            assert!(wrong.parse::<Script>().is_err(), "{wrong}");
        }
    }
}
