//! Runs the key-value store in simulated clusters: many seeds, or a single one with its last
//! events. Exits 1 if a seed fails, and prints the commands that repeat it and, if there is one, a
//! smaller plan that fails as well. Also exits 1 if a large batch misses a kind of fault or a
//! situation, or if a batch leaves too many operations undecided.

use std::cell::Cell;
use std::ops::Range;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::time::Instant;
use std::{iter, thread};

use behavioral_tests::command_line;
use behavioral_tests::subject::Subject;
use library::simulation::{
    Checked, Failed, FailedSeed, Kind, Named, Plan, Profile, Report, Seeds, Tally, kinds, nodes,
    running, shrink, take_trace,
};
use structopt::StructOpt;
use structopt::clap::AppSettings;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The value of a single option. The alias is needed, as structopt reads `Vec` as an option that
/// takes several values.
type Kinds = Vec<Kind>;
type Profiles = Vec<Profile>;

/// Runs the key-value store in simulated clusters, each of which follows from its seed
#[derive(Debug, StructOpt)]
#[structopt(
    name = "simulate",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLES:\n    simulate --seeds 1..301\n    simulate --profile all --seeds 1..21\n    simulate --seed 17 --steps 4000 --without loss,crash"
)]
struct Options {
    /// Range of seeds, without its end [default: 1..101]
    #[structopt(long, value_name = "A..B", conflicts_with = "seed", parse(try_from_str = range))]
    seeds: Option<Range<u64>>,
    /// Runs a single seed and prints its last events
    #[structopt(long, value_name = "N", parse(try_from_str = seed))]
    seed: Option<u64>,
    /// Runs the seeds with each of these profiles, or with `all`
    #[structopt(long, value_name = "NAME,...", parse(try_from_str = profiles))]
    profile: Option<Profiles>,
    /// Runs a small state machine on disk instead of the store
    #[structopt(long)]
    on_disk: bool,
    /// Number of inputs for the servers of each cluster [default: 20000, with a profile 5000]
    #[structopt(long, value_name = "N")]
    steps: Option<u64>,
    /// Number of nodes in each cluster [default: drawn from the seed]
    #[structopt(long, value_name = "N", parse(try_from_str = nodes))]
    nodes: Option<usize>,
    /// Kinds of faults to leave out
    #[structopt(long, value_name = "KIND,...", parse(try_from_str = kinds))]
    without: Option<Kinds>,
    /// Number of seeds that run at the same time [default: the number of cores]
    #[structopt(long, value_name = "N")]
    threads: Option<usize>,
    /// Does not look for a smaller plan when a seed fails, nor print the events of one that passes
    #[structopt(long)]
    brief: bool,
    /// Goes on after a seed has failed, and prints only the violations and their number
    #[structopt(long)]
    count: bool,
}

impl Options {
    fn seeds(self) -> Seeds {
        let alone = self.seed.map(|seed| seed..seed + 1);
        let usual = Seeds::new(alone.or(self.seeds).unwrap_or(1..101));
        Seeds {
            steps: self.steps.or(self.profile.map(|_| Profile::STEPS)).unwrap_or(usual.steps),
            without: self.without.unwrap_or_default(),
            nodes: self.nodes,
            threads: self.threads.unwrap_or(usual.threads),
            shrinking: !self.brief,
            ..usual
        }
    }
}

fn profiles(names: &str) -> Result<Profiles, String> {
    let profile = |name| {
        let known = Vec::from_iter(Profile::ALL.iter().map(|profile| profile.name())).join(", ");
        Profile::by_name(name).ok_or_else(|| format!("'{name}': expected all, or some of {known}"))
    };
    if names == "all" { Ok(Profile::ALL.into()) } else { names.split(',').map(profile).collect() }
}

fn range(text: &str) -> Result<Range<u64>, String> {
    let ends = text.split_once("..");
    let range = ends.and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    let range = range.filter(|range| range.start <= range.end);
    range.ok_or_else(|| format!("'{text}': expected A..B, such as 1..301"))
}

/// Parses a seed. The largest number is refused, as the range of seeds ends after it.
fn seed(text: &str) -> Result<u64, String> {
    let seed = text.parse().ok().filter(|seed| *seed < u64::MAX);
    seed.ok_or_else(|| format!("'{text}': expected a number below {}", u64::MAX))
}

fn main() -> ExitCode {
    let options: Options = command_line::read();
    let (is_alone, counts) = (options.seed.is_some(), options.count);
    let (profiles, on_disk) = (options.profile.clone(), options.on_disk);
    let seeds = options.seeds();
    let mut passes = true;
    for profile in profiles.map_or(vec![None], |all| all.into_iter().map(Some).collect()) {
        profile.inspect(|profile| println!("{:<12}{}", "profile", profile.name()));
        let subject = Subject { on_disk, profile };
        passes &= if counts { count(&seeds, subject) } else { simulate(&seeds, subject, is_alone) };
    }
    if passes { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the violation of each seed that fails. Returns whether all passed.
fn count(seeds: &Seeds, subject: Subject) -> bool {
    let remaining = Mutex::new(seeds.range.clone());
    let work = || {
        iter::from_fn(|| remaining.lock().expect("no panic under it").next())
            .filter_map(|seed| run_alone(&seeds.plan(seed), subject))
            .inspect(|violation| println!("{violation}"))
            .count()
    };
    let failed: usize = thread::scope(|scope| {
        let workers = Vec::from_iter((0..seeds.threads.max(1)).map(|_| scope.spawn(work)));
        workers.into_iter().map(|worker| worker.join().expect("a worker does not panic")).sum()
    });
    println!("{failed} of {} seeds failed", seeds.range.end - seeds.range.start);
    failed == 0
}

/// Runs the seeds and prints the result. If `is_alone`, prints the last events of the only seed,
/// too. Returns whether all passed.
fn simulate(seeds: &Seeds, subject: Subject, is_alone: bool) -> bool {
    let shrinking = seeds.shrinking;
    std::panic::set_hook(Box::new(move |panic| on_panic(&panic.to_string(), subject, shrinking)));
    let begun = Instant::now();
    let (report, failed) = match subject.run(seeds) {
        Ok(report) => (Some(report), None),
        Err(Failed::Missed(names, report)) => {
            (Some((*report).clone()), Some(Failed::Missed(names, report)))
        }
        Err(failed) => (None, Some(failed)),
    };
    if let Some(report) = report {
        if is_alone && shrinking {
            print_trace(seeds, subject);
        }
        print_report(seeds, &report, begun.elapsed().as_secs_f64());
        if failed.is_none() && !is_alone && is_inconclusive(report.judged) {
            println!("\nover {MAX_UNDECIDED_PERCENT} % of the operations are undecided");
            return false;
        }
    }
    let Some(failed) = failed else { return true };
    println!("\n{failed}");
    if let Failed::Seed(failed) = failed {
        print_commands(&failed, subject);
    }
    false
}

/// Share of a batch's operations that the linearizability checker may give up on.
const MAX_UNDECIDED_PERCENT: u64 = 10;

fn is_inconclusive(Checked { good, undecided }: Checked) -> bool {
    undecided * 100 > (good + undecided) * MAX_UNDECIDED_PERCENT
}

/// Repeats a seed that has passed, and prints its last events.
fn print_trace(seeds: &Seeds, subject: Subject) {
    let plan = seeds.plan(seeds.range.start);
    if subject.trace(&plan) {
        take_trace().iter().for_each(|line| println!("{line}"));
    }
}

/// The options that repeat a plan.
fn options_of(plan: &Plan, subject: Subject) -> String {
    [subject.options(), vec![&plan.to_string()]].concat().join(" ")
}

fn print_commands(failed: &FailedSeed, subject: Subject) {
    let command = "cargo run --release -p behavioral_tests --bin simulate --";
    println!("\nrepeat:  {command} {}", options_of(&failed.plan, subject));
    if failed.smaller != failed.plan {
        println!("smaller: {command} {}", options_of(&failed.smaller, subject));
    }
}

thread_local! {
    /// The plan that this thread repeats because it has panicked.
    static REPEATED: Cell<Option<Plan>> = const { Cell::new(None) };
}

/// Reports a failed assertion of the program as a failed seed. As panics end the process in a
/// release, the plan is repeated before that with a trace, on another thread, and smaller plans run
/// in processes of their own.
fn on_panic(panic: &str, subject: Subject, shrinking: bool) {
    let Some(plan) = REPEATED.take() else {
        let Some(plan) = running() else { return eprintln!("{panic}") };
        let repeated = plan.clone();
        let again = std::thread::spawn(move || {
            REPEATED.set(Some(repeated.clone()));
            subject.trace(&repeated)
        });
        drop(again.join());
        return eprintln!("{plan} did not fail again: {panic}");
    };
    let failure = subject.untold(format!("assert: {panic}"), &plan);
    let fails = |plan: &Plan| run_alone(plan, subject).is_some();
    let smaller = if shrinking { shrink(&plan, fails) } else { plan.clone() };
    let failed = FailedSeed { plan, failure, smaller };
    println!("\n{failed}");
    print_commands(&failed, subject);
    std::process::exit(1);
}

/// Runs a plan in a process of its own. Returns the line with its violation, if it fails.
fn run_alone(plan: &Plan, subject: Subject) -> Option<String> {
    let program = std::env::current_exe().expect("the program's own path");
    let mut command = Command::new(program);
    command.args(options_of(plan, subject).split_whitespace()).arg("--brief");
    let output = command.output().expect("the program starts");
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().find(|line| line.starts_with("seed ")).map(str::to_owned);
    (!output.status.success()).then(|| line.unwrap_or(format!("{plan}: {}", output.status)))
}

fn print_report(seeds: &Seeds, report: &Report, seconds: f64) {
    let line = |name: &str, value: String| println!("{name:<12}{value}");
    let count = |name: &str, value: u64| line(name, value.to_string());
    count("seeds", seeds.range.end - seeds.range.start);
    line("steps", format!("{} ({:.0}/s)", report.steps, report.steps as f64 / seconds));
    count("turns", report.turns);
    count("commits", report.commits);
    count("elections", report.elections);
    count("frames", report.frames);
    count("crashes", report.crashes);
    count("answered", report.outcomes.done);
    count("refused", report.outcomes.refused);
    count("uncertain", report.outcomes.uncertain);
    count("checked", report.judged.good);
    count("undecided", report.judged.undecided);
    line("digest", format!("{:016x}", report.digest));
    print_tally("faults", &report.faults);
    print_tally("starts on damaged disks", &report.damaged);
    print_tally("situations", &report.coverage);
    println!();
}

fn print_tally<K: Named>(title: &str, tally: &Tally<K>) {
    println!("\n{title}");
    let rows = tally.iter().map(|(value, count)| (value.name(), count));
    for (name, count) in rows.chain(tally.extra().clone()).filter(|(_, count)| *count > 0) {
        println!("  {count:>9}  {name}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Seeds, structopt::clap::Error> {
        let words = ["simulate"].into_iter().chain(line.split_whitespace());
        Options::from_iter_safe(words).map(Options::seeds)
    }

    #[test]
    fn a_batch_may_leave_a_tenth_undecided() {
        let verdicts = [(0, 0), (90, 10), (89, 11)]
            .map(|(good, undecided)| is_inconclusive(Checked { good, undecided }));
        assert_eq!(verdicts, [false, false, true]);
    }

    #[test]
    fn what_is_not_said_is_as_for_any_batch() {
        let (read, usual) = (read("").expect("options"), Seeds::new(1..101));
        assert_eq!(format!("{read:?}"), format!("{usual:?}"));
    }

    #[test]
    fn a_failed_plan_is_repeated_by_its_own_words() {
        let plain = Plan::new(17, 4_000);
        let bare = Plan { without: Kind::ALL.into(), nodes: Some(3), ..plain.clone() };
        for plan in [plain, bare] {
            let seeds = read(&format!("{plan} --brief")).expect("options");
            assert_eq!((seeds.range.clone(), seeds.shrinking), (17..18, false));
            assert_eq!(seeds.plan(17), plan);
        }
    }

    #[test]
    fn seeds_that_cannot_be_run_are_refused() {
        assert_eq!(read("--seeds 1..301 --threads 2").expect("options").range, 1..301);
        for line in [
            "--seeds 7",
            "--seeds 1..x",
            "--seeds 9..1",
            "--seed 18446744073709551615",
            "--seed 1 --seeds 1..3",
            "--nodes 8",
            "--profile weather",
            "--without weather",
            "--without loss crash",
        ] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
