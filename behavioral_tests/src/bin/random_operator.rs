//! Runs the [`random_operator`] for many seeds, or replays a list of steps. Exits 1 and keeps the
//! files of each run that fails. Builds `raft` first, or takes `--raft PATH`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{self, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use behavioral_tests::cluster_options::conclude;
use behavioral_tests::random_operator::{Layout, Plan, Report, Script, Setup, Weights, search};
use behavioral_tests::{command_line, program};
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Follows the manual's procedures in a random order on real processes, mixed with faults
#[derive(StructOpt)]
#[structopt(
    name = "random_operator",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLES:\n    random_operator --seeds 1..41 --jobs 4 --release ../old/raft\n    \
                  random_operator --seeds 7 --shorten\n    \
                  random_operator --replay 'sites,secret takeover:3 restore:8'"
)]
struct Options {
    /// The program `raft`, instead of a release build of the sources
    #[structopt(long, value_name = "PATH", parse(from_os_str))]
    raft: Option<PathBuf>,
    /// The program of the last release, with which some seeds then begin
    #[structopt(long, value_name = "PATH", parse(from_os_str))]
    release: Option<PathBuf>,
    /// Seeds, and ranges without their end, such as 3,10..20
    #[structopt(long, value_name = "LIST", default_value = "1..5", use_delimiter = true, parse(try_from_str = seeds))]
    seeds: Vec<Range<u64>>,
    /// The number of steps for each seed
    #[structopt(long, value_name = "N", default_value = "20")]
    steps: usize,
    /// Runs a shape and its steps as a run has printed them, instead of seeds; may be repeated
    #[structopt(long, value_name = "SCRIPT", number_of_values = 1)]
    replay: Vec<Script>,
    /// The number of runs at once
    #[structopt(long, value_name = "N", default_value = "2")]
    jobs: std::num::NonZeroUsize,
    /// Begins no further run after this many minutes
    #[structopt(long, value_name = "N")]
    minutes: Option<u64>,
    /// Shortens one script for each kind of failure
    #[structopt(long)]
    shorten: bool,
    /// Changes how often steps are chosen, as in restore=30,freeze=0
    #[structopt(long, value_name = "LIST")]
    weights: Option<Weights>,
    /// The layouts that seeds choose from; one that is repeated is chosen more often
    #[structopt(
        long,
        value_name = "LIST",
        default_value = "three,five,witness,sites,sites,init",
        use_delimiter = true
    )]
    layouts: Vec<Layout>,
    /// Stores backups and archives under this rclone path, instead of in a directory
    #[structopt(long, value_name = "PLACE")]
    remote: Option<String>,
}

fn seeds(text: &str) -> Result<Range<u64>> {
    let range = match text.split_once("..") {
        Some((first, end)) => first.parse()?..end.parse()?,
        None => text.parse().map(|seed: u64| seed..seed.saturating_add(1))?,
    };
    ensure!(!range.is_empty(), "{text} has no seed");
    Ok(range)
}

fn main() -> ExitCode {
    conclude("random_operator", run(command_line::read()))
}

/// The runs that have failed in the same way.
struct Group {
    runs: Vec<String>,
    shortest: Script,
}

fn run(options: Options) -> Result<()> {
    let setup = Setup {
        program: path::absolute(options.raft.map_or_else(program::build, Ok)?)?,
        release: options.release.map(path::absolute).transpose()?,
        remote: options.remote,
        weights: options.weights.unwrap_or_default(),
        layouts: options.layouts,
    };
    let seeds = if options.replay.is_empty() { options.seeds } else { Vec::new() };
    let random =
        seeds.into_iter().flatten().map(|seed| Plan::Random { seed, steps: options.steps });
    let (start, jobs) = (Instant::now(), options.jobs.get());
    let has_time = |_: &Plan| options.minutes.is_none_or(|it| start.elapsed().as_secs() / 60 < it);
    let plans = options.replay.into_iter().map(Plan::Replay).chain(random).take_while(has_time);

    let (mut runs, mut longest_pause, mut groups) = (0, Duration::ZERO, BTreeMap::new());
    let mut is_complete = true;
    search::run_all(&setup, plans, jobs, |plan, report| {
        runs += 1;
        longest_pause = longest_pause.max(report.longest_pause.map_or(Duration::ZERO, |it| it.0));
        if let Plan::Replay(script) = plan {
            is_complete &=
                report.failure.is_some() || report.script.steps.len() == script.steps.len();
        }
        record(plan, report, &mut groups);
    })?;

    let failed: usize = groups.values().map(|group| group.runs.len()).sum();
    println!(
        "{} of {runs} runs passed; writes paused for at most {longest_pause:.1?}",
        runs - failed
    );
    for (kind, Group { runs, mut shortest }) in groups {
        println!("\n{kind}\n    {}", runs.join(", "));
        if options.shorten {
            shortest =
                search::shorten(&setup, shortest, &kind, jobs).context("while shortening")?;
        }
        println!("    --replay '{shortest}'");
    }
    ensure!(failed == 0, "{failed} of {runs} runs failed");
    ensure!(is_complete, "some steps were left out, since they did not apply at their turn");
    Ok(())
}

/// Prints the result of a run, and adds a failure to its group.
fn record(plan: &Plan, report: Report, groups: &mut BTreeMap<String, Group>) {
    let name = match plan {
        Plan::Random { seed, .. } => format!("seed {seed}"),
        Plan::Replay(_) => "replay".to_owned(),
    };
    let Report { script, longest_pause, elapsed, failure } = report;
    let verdict = if failure.is_some() { "FAILED" } else { "passed" };
    let pause =
        longest_pause.map(|(pause, step)| format!("; longest pause {pause:.1?}, in {step}"));
    let (steps, pause) = (script.steps.len(), pause.unwrap_or_default());
    println!("{name} {verdict} after {steps} steps and {elapsed:.0?}{pause}\n    {script}");
    let Some(failure) = failure else { return };
    failure.message.lines().for_each(|line| println!("    {line}"));
    println!("    see {}", failure.directory.path().join("journal.log").display());
    let new_group = || Group { runs: Vec::new(), shortest: script.clone() };
    let group = groups.entry(failure.kind()).or_insert_with(new_group);
    group.runs.push(name);
    if steps < group.shortest.steps.len() {
        group.shortest = script;
    }
    failure.directory.keep();
}
