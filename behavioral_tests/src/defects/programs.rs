//! The programs that were built with switches, and how they are run. A run must never last
//! forever.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::detector::{Run, Target};
use super::switches::VARIABLE;
use super::trial::Position;
use super::verdict::{self, DefectVerdict, Ended};
use super::workspace::{TestProgram, Workspace};
use super::{Defect, Detector};
use crate::subject::Subject;

/// Maximum run time of a detector. It is killed after that. Beside other work, it may get little of
/// a processor.
const LIMIT: Duration = Duration::from_secs(2_400);
/// Interval at which a running detector is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The simulator and the test programs, as far as the chosen defects need them.
#[derive(Debug)]
pub struct Programs {
    workspace: Workspace,
    simulator: Option<PathBuf>,
    tests: BTreeMap<Target, TestProgram>,
}

impl Programs {
    /// Builds the detectors of these defects, and prints how long that takes.
    ///
    /// # Errors
    /// If the copy does not compile.
    pub fn build(workspace: Workspace, defects: &[&Defect]) -> Result<Programs> {
        let mut needs_simulator = false;
        let mut targets = BTreeSet::new();
        for defect in defects {
            match &defect.detector {
                Detector::Simulate { .. } => needs_simulator = true,
                Detector::Test(test) => drop(targets.insert(test.target.name.as_str())),
            }
        }
        let mut simulator = None;
        if needs_simulator {
            simulator = Some(timed("the simulator", || workspace.simulator())?);
        }
        let mut tests = BTreeMap::new();
        if !targets.is_empty() {
            tests = timed("the tests", || workspace.tests(&targets))?;
        }
        Ok(Programs { workspace, simulator, tests })
    }

    /// Performs a run for the named defect. The simulator runs `threads` seeds at a time.
    ///
    /// # Errors
    /// If the program does not exist, or cannot be started.
    pub fn run(
        &self,
        run: &Run,
        name: &str,
        position: Position,
        threads: usize,
    ) -> Result<DefectVerdict> {
        let (subject, option, value) = match run {
            Run::Seed(subject, seed) => (subject, "--seed", seed.to_string()),
            Run::Seeds(subject, last) => (subject, "--seeds", format!("1..{}", last + 1)),
            Run::Test(test) => {
                let program = self.tests.get(&test.target);
                let program = program.with_context(|| format!("{run}: no such test target"))?;
                let mut command = Command::new(&program.executable);
                command.current_dir(&program.directory);
                command.args([&test.name, "--exact", "--include-ignored"]);
                return Ok(verdict::of_test(&test.name, &self.end_of(command, name, position)?));
            }
        };
        let mut command = self.simulation(*subject)?;
        command.args([option, &value, "--threads", &threads.to_string()]);
        Ok(verdict::of_simulation(&self.end_of(command, name, position)?))
    }

    /// Returns how many of these seeds show a violation.
    ///
    /// # Errors
    /// If the simulator itself fails.
    pub fn hits(
        &self,
        subject: Subject,
        seeds: &Range<u64>,
        name: &str,
        position: Position,
    ) -> Result<usize> {
        let mut command = self.simulation(subject)?;
        command.args(["--count", "--seeds", &format!("{seeds:?}")]);
        let ended = self.end_of(command, name, position)?;
        if let DefectVerdict::Broken(why) = verdict::of_simulation(&ended) {
            bail!(why);
        }
        Ok(ended.output.lines().filter_map(verdict::failed_seed).count())
    }

    fn simulation(&self, subject: Subject) -> Result<Command> {
        let mut command = Command::new(self.simulator.as_ref().context("no simulator was built")?);
        command.arg("--brief").args(subject.options());
        Ok(command)
    }

    /// Runs a command until it ends or [`LIMIT`] has passed, and keeps its output in a file.
    fn end_of(&self, mut command: Command, name: &str, position: Position) -> Result<Ended> {
        let (switched_on, suffix) = match position {
            Position::On => (name, ""),
            Position::Off => ("", ".off"),
        };
        let output = self.workspace.output(&format!("{name}{suffix}"))?;
        let file = File::create(&output)?;
        let mut child = command
            .env(VARIABLE, switched_on)
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()
            .with_context(|| format!("cannot run {command:?}"))?;
        let end = Instant::now() + LIMIT;
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            if Instant::now() >= end {
                child.kill()?;
                break child.wait()?;
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        let bytes = fs::read(output)?;
        Ok(Ended { code: status.code(), output: String::from_utf8_lossy(&bytes).into_owned() })
    }
}

fn timed<T>(what: &str, build: impl FnOnce() -> Result<T>) -> Result<T> {
    println!("building {what}");
    let begun = Instant::now();
    let built = build()?;
    println!("    {:.0} s", begun.elapsed().as_secs_f64());
    Ok(built)
}
