//! The test or simulation that must find a defect, and how it runs on the copy of the sources. It
//! must never run forever, nor leave a process behind.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use library::simulation::{Named, Profile};

use super::verdict::{self, Ended, Verdict};
use super::workspace::{Workspace, package_of};
use crate::subject::Subject;

/// Maximum run time of a detector. It is killed after that. Beside other work, it may get little of
/// a processor.
const LIMIT: Duration = Duration::from_secs(2_400);
/// Interval at which a running detector is checked.
const LOOK: Duration = Duration::from_millis(5);

/// The test or simulation that must find a defect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detector {
    /// `simulate [on-disk] [PROFILE] within N seeds`: seeds 1 to N of the simulator.
    Simulate {
        /// Number of seeds.
        seeds: u64,
        /// Their machine and profile.
        subject: Subject,
    },
    /// `cargo test -p PACKAGE --test TARGET NAME`: where random search misses the defect.
    Test {
        /// The test target.
        target: String,
        /// The full name of the test in this target.
        name: String,
    },
}

impl FromStr for Detector {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Detector> {
        let words: Vec<&str> = text.split_whitespace().collect();
        match words[..] {
            ["simulate", ref named @ .., "within", seeds, "seeds"] => {
                let on_disk = named.first() == Some(&"on-disk");
                let name =
                    Some(named[usize::from(on_disk)..].join(" ")).filter(|it| !it.is_empty());
                let profile = name
                    .map(|it| Profile::by_name(&it).context(format!("{it} is no profile")))
                    .transpose()?;
                let seeds = seeds.parse().with_context(|| format!("{seeds} is no number"))?;
                Ok(Detector::Simulate { seeds, subject: Subject { on_disk, profile } })
            }
            ["cargo", "test", "-p", package, "--test", target, name]
                if package == package_of(target) =>
            {
                Ok(Detector::Test { target: target.to_owned(), name: name.to_owned() })
            }
            _ => bail!(
                "{text:?} is neither `simulate [on-disk] [PROFILE] within N seeds` nor \
                 `cargo test -p PACKAGE --test TARGET NAME`"
            ),
        }
    }
}

impl fmt::Display for Detector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Detector::Simulate { seeds, subject } => {
                let words = [
                    Some("simulate"),
                    subject.on_disk.then_some("on-disk"),
                    subject.profile.map(Profile::name),
                ];
                words.iter().flatten().try_for_each(|word| write!(f, "{word} "))?;
                write!(f, "within {seeds} seeds")
            }
            Detector::Test { target, name } => {
                write!(f, "cargo test -p {} --test {target} {name}", package_of(target))
            }
        }
    }
}

impl Detector {
    /// Builds the copy as it is and runs the detector on it. `output` names the text file that
    /// keeps what the detector prints.
    ///
    /// # Errors
    /// If the copy does not compile, or the detector cannot be started.
    pub fn run(&self, workspace: &Workspace, output: &str) -> Result<Verdict> {
        let output = workspace.output(output)?;
        match self {
            Detector::Simulate { seeds, subject } => {
                let command = simulation(workspace, *subject, &(1..seeds + 1))?;
                Ok(verdict::of_simulation(&end_of(command, &output)?))
            }
            Detector::Test { target, name } => {
                let programs = workspace.tests(&BTreeSet::from([target.as_str()]))?;
                let program = &programs[target];
                let mut command = Command::new(&program.executable);
                command.current_dir(&program.folder).args([name, "--exact", "--include-ignored"]);
                Ok(verdict::of_test(name, &end_of(command, &output)?))
            }
        }
    }
}

/// Builds the copy as it is, and returns how many of these seeds show a violation.
///
/// # Errors
/// If the copy does not compile, or the simulator itself fails.
pub fn hits(
    workspace: &Workspace,
    subject: Subject,
    seeds: &Range<u64>,
    output: &str,
) -> Result<usize> {
    let mut command = simulation(workspace, subject, seeds)?;
    command.arg("--count");
    let ended = end_of(command, &workspace.output(output)?)?;
    if let Verdict::Broken(why) = verdict::of_simulation(&ended) {
        bail!(why);
    }
    Ok(ended.output.lines().filter_map(verdict::failed_seed).count())
}

fn simulation(workspace: &Workspace, subject: Subject, seeds: &Range<u64>) -> Result<Command> {
    let mut command = Command::new(workspace.simulator()?);
    command.args(["--brief", "--seeds", &format!("{seeds:?}")]);
    command.args(subject.options());
    Ok(command)
}

/// Runs a command until it ends or [`LIMIT`] has passed.
fn end_of(mut command: Command, output: &Path) -> Result<Ended> {
    let file = File::create(output)?;
    let mut child = command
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
        std::thread::sleep(LOOK);
    };
    let bytes = fs::read(output)?;
    Ok(Ended { code: status.code(), output: String::from_utf8_lossy(&bytes).into_owned() })
}
