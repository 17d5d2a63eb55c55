//! Runs many seeds on all cores, stops at the first that fails, and reports the failure with a
//! command that repeats it. A batch also fails if some fault or situation never came up in it.

use std::any::Any;
use std::fmt;
use std::io::{self, Write};
use std::num::NonZero;
use std::ops::{Range, RangeInclusive};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::str::FromStr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use servers::machine::StateMachine;
use servers::machine::typed::large_thread;

use crate::counters::Named;
use crate::coverage::{MIN_SEEDS_FOR_COVERAGE, Mark, STARVED, STRANDED, TIMER_SITUATIONS};
use crate::profiles::Profile;
use crate::settings::Kind;
use crate::shrink::shrink;
use crate::{Failure, Plan, Report, Workload, run, run_traced};

/// Default number of inputs that the servers of a seed take.
pub const STEPS: u64 = 20_000;

/// Number of seeds from which on a batch must reach all faults and triggers of its profile.
const PROFILE_BATCH: u64 = 100;

/// What a large batch may lack.
struct Allowance {
    impossible: &'static [Mark],
    /// Percentage of the seeds that may commit too little under faults, and the name of the rest.
    starved: (u64, &'static str),
}

const IN_MEMORY: Allowance =
    Allowance { impossible: &[], starved: (3, "97 % of seeds that commit enough under faults") };
/// Such a machine applies whole entries, has nothing due by time, and waits for its own node's disk.
const ON_DISK: Allowance = Allowance {
    impossible: &[Mark::InParts, Mark::ReadHeld, Mark::Aged],
    starved: (4, "96 % of seeds that commit enough under faults"),
};

/// Possible sizes of a simulated cluster.
const NODES: RangeInclusive<usize> = 1..=7;

/// Which seeds to run, and how.
#[derive(Clone, Debug)]
pub struct Seeds {
    /// The seeds.
    pub range: Range<u64>,
    /// Number of inputs that the servers of each seed take.
    pub steps: u64,
    /// Kinds of faults to leave out.
    pub without: Vec<Kind>,
    /// Number of nodes of every cluster, at least one. `None`: each seed generates it.
    pub nodes: Option<usize>,
    /// Number of seeds run at the same time; each uses one core.
    pub threads: usize,
    /// Whether to look for a smaller plan when one fails.
    pub shrinking: bool,
}

/// Why a batch of seeds did not pass.
#[derive(Debug)]
pub enum Failed {
    /// A plan that cannot be read.
    Plan(String),
    /// A seed failed.
    Seed(Box<FailedSeed>),
    /// All seeds passed, but these situations or faults came up in none of them.
    Missed(Vec<&'static str>, Box<Report>),
}

/// A seed that failed.
#[derive(Debug)]
pub struct FailedSeed {
    /// The plan that failed.
    pub plan: Plan,
    /// How it failed.
    pub failure: Failure,
    /// A smaller plan that fails, too; the same one if there is none.
    pub smaller: Plan,
}

impl Seeds {
    /// Prepares a run of these seeds (half-open) with [`STEPS`] inputs each, on all cores.
    pub fn new(range: Range<u64>) -> Seeds {
        let threads = thread::available_parallelism().map_or(1, NonZero::get);
        Seeds { range, steps: STEPS, without: Vec::new(), nodes: None, threads, shrinking: true }
    }

    /// The plan for one of the seeds.
    pub fn plan(&self, seed: u64) -> Plan {
        Plan { seed, steps: self.steps, without: self.without.clone(), nodes: self.nodes }
    }

    /// Runs the seeds. A panic is a failure like any other, unless panics end the process; then a
    /// panic hook can get the plan from [`running`].
    ///
    /// # Errors
    /// The first seed that failed, with a smaller plan that fails as well; or what never came up in
    /// a batch of [`MIN_SEEDS_FOR_COVERAGE`] seeds or more with all kinds of faults.
    pub fn run<W: Workload>(&self, workload: impl Fn() -> W + Sync) -> Result<Report, Failed> {
        let next = AtomicU64::new(self.range.start);
        let total = Mutex::new(Report::default());
        let failed: Mutex<Option<(Plan, Box<Failure>)>> = Mutex::new(None);
        let work = || {
            while failed.lock().expect("no panic under it").is_none() {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= self.range.end {
                    return;
                }
                let plan = self.plan(seed);
                match Seeds::attempt(&workload, &plan) {
                    Ok(report) => total.lock().expect("no panic under it").add(&report),
                    Err(failure) => {
                        *failed.lock().expect("no panic under it") = Some((plan, failure));
                    }
                }
            }
        };
        thread::scope(|scope| {
            for _ in 0..self.threads.max(1) {
                large_thread("seeds").spawn_scoped(scope, work).expect("a thread");
            }
        });
        if let Some((plan, failure)) = failed.into_inner().expect("no panic under it") {
            let smaller = if self.shrinking {
                // Shrinking can take minutes, and a test harness would hold back `eprintln!`.
                let told = format!("{plan} fails: {}", failure.violation);
                drop(writeln!(io::stderr(), "{told}\nlooking for a smaller plan that fails"));
                let bounded = Plan { steps: failure.steps.min(plan.steps), ..plan.clone() };
                shrink(&bounded, |smaller| Seeds::attempt(&workload, smaller).is_err())
            } else {
                plan.clone()
            };
            return Err(Failed::Seed(Box::new(FailedSeed { plan, failure: *failure, smaller })));
        }
        let total = total.into_inner().expect("no panic under it");
        match workload().profile() {
            None if workload().machine().hosting_mut().on_disk().is_some() => {
                self.check_batch(ON_DISK, total)
            }
            None => self.check_coverage(total),
            Some(profile) => self.check_profile(profile, total),
        }
    }

    fn count(&self) -> u64 {
        self.range.end.saturating_sub(self.range.start)
    }

    /// Whether more than this percentage of the seeds came into a situation.
    fn exceeds(&self, total: &Report, situation: &str, percent: u64) -> bool {
        total.coverage.extra().get(situation).is_some_and(|it| 100 * it > percent * self.count())
    }

    fn check_profile(&self, profile: Profile, total: Report) -> Result<Report, Failed> {
        let missed = profile.required().filter(|name| !total.faults.extra().contains_key(name));
        let is_missed = |name: &&str| !total.coverage.extra().contains_key(name);
        let missed = missed.chain(profile.situations().iter().copied().filter(is_missed));
        let stranded = self.exceeds(&total, STRANDED, 70).then_some("30 % of seeds that recover");
        let missed = Vec::from_iter(missed.chain(stranded));
        if self.count() < PROFILE_BATCH || self.nodes.is_some() || missed.is_empty() {
            return Ok(total);
        }
        Err(Failed::Missed(missed, Box::new(total)))
    }

    /// Runs one plan; a panic is a failure like any other, unless panics end the process.
    ///
    /// # Errors
    /// The property that did not hold.
    pub fn attempt<W: Workload>(
        workload: impl Fn() -> W,
        plan: &Plan,
    ) -> Result<Report, Box<Failure>> {
        RUNNING.set(Some(plan.clone()));
        let outcome = catch_unwind(AssertUnwindSafe(|| run(&workload, plan)));
        let outcome = outcome.unwrap_or_else(|panic| {
            let violation = format!("assert: {}", panic_text(panic.as_ref()));
            // Only for the trace.
            drop(catch_unwind(AssertUnwindSafe(|| run_traced(workload(), plan))));
            Err(Box::new(Failure::without_final_state(violation, workload(), plan)))
        });
        RUNNING.set(None);
        outcome
    }

    /// Checks that a large batch with all kinds of faults has met every fault and every situation.
    ///
    /// # Errors
    /// The faults and situations that never came up.
    pub fn check_coverage(&self, total: Report) -> Result<Report, Failed> {
        self.check_batch(IN_MEMORY, total)
    }

    fn check_batch(&self, allowance: Allowance, total: Report) -> Result<Report, Failed> {
        let Allowance { impossible, starved } = allowance;
        let timeless = TIMER_SITUATIONS.iter().all(|mark| total.coverage.of(*mark) == 0);
        let asked =
            |name: &&str| !timeless || TIMER_SITUATIONS.iter().all(|mark| mark.name() != *name);
        let situations = total
            .coverage
            .missed()
            .filter(asked)
            .filter(|name| impossible.iter().all(|mark| mark.name() != *name));
        let excused = [
            self.exceeds(&total, STARVED, starved.0).then_some(starved.1),
            self.exceeds(&total, STRANDED, 5).then_some("95 % of seeds that recover"),
        ];
        let missed = situations.chain(total.faults.missed()).chain(excused.into_iter().flatten());
        let missed = Vec::from_iter(missed);
        let is_whole = self.count() >= MIN_SEEDS_FOR_COVERAGE
            && self.without.is_empty()
            && self.nodes.is_none();
        if !is_whole || missed.is_empty() {
            return Ok(total);
        }
        Err(Failed::Missed(missed, Box::new(total)))
    }
}

thread_local! {
    static RUNNING: std::cell::RefCell<Option<Plan>> = const { std::cell::RefCell::new(None) };
}

/// The plan that runs on this thread.
pub fn running() -> Option<Plan> {
    RUNNING.with_borrow(Clone::clone)
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string)).unwrap_or_default()
}

impl fmt::Display for Plan {
    /// As options of the program `simulate`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--seed {} --steps {}", self.seed, self.steps)?;
        if let Some(nodes) = self.nodes {
            write!(f, " --nodes {nodes}")?;
        }
        let names: Vec<&str> = self.without.iter().map(|kind| kind.name()).collect();
        if names.is_empty() { Ok(()) } else { write!(f, " --without {}", names.join(",")) }
    }
}

impl FromStr for Plan {
    type Err = String;

    /// Reads what `Display` writes.
    fn from_str(text: &str) -> Result<Plan, String> {
        let mut plan = Plan::new(0, STEPS);
        let mut words = text.split_whitespace();
        while let Some(option) = words.next() {
            let value = words.next().ok_or_else(|| format!("{option} wants a value"))?;
            let number = || value.parse().map_err(|_| format!("{option} wants a number: {value}"));
            match option {
                "--seed" => plan.seed = number()?,
                "--steps" => plan.steps = number()?,
                "--without" => plan.without = kinds(value)?,
                "--nodes" => plan.nodes = Some(nodes(value)?),
                _ => {
                    let known = "--seed, --steps, --nodes or --without";
                    return Err(format!("expected {known}, not {option}"));
                }
            }
        }
        Ok(plan)
    }
}

/// Reads the number of nodes of a cluster.
///
/// # Errors
/// If the text is not a number from 1 to 7.
pub fn nodes(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|nodes| NODES.contains(nodes));
    number.ok_or_else(|| format!("a cluster has 1 to 7 nodes, not {text}"))
}

/// Reads names of kinds of faults, separated by commas.
///
/// # Errors
/// The first unknown name, with a list of the known ones.
pub fn kinds(names: &str) -> Result<Vec<Kind>, String> {
    let kind = |name: &str| {
        Kind::by_name(name).ok_or_else(|| {
            let known: Vec<&str> = Kind::ALL.iter().map(|kind| kind.name()).collect();
            format!("no kind of trouble is called {name:?}; there are {}", known.join(", "))
        })
    };
    names.split(',').map(kind).collect()
}

impl fmt::Display for Failure {
    /// The last events, the generated settings, the nodes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.trace {
            writeln!(f, "{line}")?;
        }
        writeln!(f, "\ndrawn: {}\n", self.trouble)?;
        for node in &self.nodes {
            writeln!(f, "{node}")?;
        }
        Ok(())
    }
}

impl fmt::Display for FailedSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FailedSeed { plan, failure, smaller } = self;
        writeln!(f, "{failure}\nseed {}: {}", plan.seed, failure.violation)?;
        writeln!(f, "repeat:  {plan}")?;
        if smaller == plan { Ok(()) } else { writeln!(f, "smaller: {smaller}") }
    }
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failed::Plan(error) => error.fmt(f),
            Failed::Seed(seed) => seed.fmt(f),
            Failed::Missed(names, _) => {
                write!(f, "never came up in the whole batch: {}", names.join("; "))
            }
        }
    }
}

impl std::error::Error for Failed {}
