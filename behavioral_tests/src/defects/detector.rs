//! The test or simulation that must find a defect, as the header of a patch names it.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Result, bail};
use library::simulation::{Named, Profile};

use crate::subject::Subject;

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
    Test(Test),
}

/// A single test.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Test {
    /// The test target.
    pub target: Target,
    /// The full name of the test in this target.
    pub name: String,
}

/// A test target of cargo.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// Name of the package.
    pub package: String,
    /// Name of the target in this package.
    pub name: String,
}

/// One execution of a detector's program.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Run {
    /// The simulator with this seed.
    Seed(Subject, u64),
    /// The simulator with the seeds from 1 to this one, until one fails.
    Seeds(Subject, u64),
    /// A test.
    Test(Test),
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
            ["cargo", "test", "-p", package, "--test", target, name] => {
                let target = Target { package: package.to_owned(), name: target.to_owned() };
                Ok(Detector::Test(Test { target, name: name.to_owned() }))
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
            Detector::Test(test) => test.fmt(f),
        }
    }
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Test { target, name } = self;
        write!(f, "cargo test -p {} --test {} {name}", target.package, target.name)
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Run::Seed(_, seed) => write!(f, "seed {seed}"),
            Run::Seeds(_, last) => write!(f, "seeds 1 to {last}"),
            Run::Test(test) => write!(f, "`{test}`"),
        }
    }
}
