//! Runs workloads on a real cluster under real faults; see `docs/internals/chaos.md`. Exits 1 if a
//! check fails; the directory is then kept. `--seed` repeats which faults are chosen, not their
//! effects. Builds `raft` first, or takes `--raft PATH`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{self, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;
use std::{env, fs};

use anyhow::{Result, ensure};
use behavioral_tests::chaos::faults::Fault;
use behavioral_tests::chaos::profiles::{Length, Profile};
use behavioral_tests::chaos::workloads::Kind;
use behavioral_tests::chaos::{self, Plan, kinds, needs};
use behavioral_tests::cluster_options::{ClusterOptions, conclude};
use behavioral_tests::command_line;
use behavioral_tests::operator::run_to_end;
use console::{argument_parsers, signals};
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Runs workloads on a cluster of real processes under faults, and checks what they see
#[derive(Debug, StructOpt)]
#[structopt(
    name = "chaos",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLES:\n    chaos --minutes 3 --nodes 5 --without disk-full,clocks\n    \
                  chaos --profile soak --minutes 90 --from ../old/raft\n    \
                  chaos --profile partitions --workloads history --times 4"
)]
struct Options {
    /// Defaults for the other options: random, proxy, soak, mixed, counts, failover or partitions
    #[structopt(long, value_name = "NAME", default_value = "random", parse(try_from_str = Profile::named))]
    profile: Profile,
    /// Workloads, which run at the same time
    #[structopt(long, value_name = "NAME", require_delimiter = true, parse(try_from_str = Kind::named))]
    workloads: Vec<Kind>,
    /// Faults, one for each round in turn
    #[structopt(long, value_name = "NAME", require_delimiter = true, parse(try_from_str = Fault::named))]
    faults: Vec<Fault>,
    /// Duration in minutes, 0.05 to 100000
    #[structopt(long, value_name = "M", parse(try_from_str = minutes))]
    minutes: Option<f64>,
    /// Number of passes through the faults, instead of a duration
    #[structopt(long, value_name = "N", conflicts_with = "minutes")]
    times: Option<std::num::NonZeroUsize>,
    /// Number of nodes, 3 to 9
    #[structopt(long, value_name = "N", parse(try_from_str = nodes))]
    nodes: Option<u16>,
    /// Makes the last node a witness, 40 ms away and with 128 MiB of memory
    #[structopt(long)]
    witness: bool,
    /// Leaders' lease for reads
    #[structopt(long, value_name = "DURATION", parse(try_from_str = argument_parsers::duration))]
    lease: Option<Duration>,
    /// Longest duration of one random fault, 1s to 15s
    #[structopt(long, value_name = "DURATION", parse(try_from_str = longest))]
    longest: Option<Duration>,
    /// Kinds of random faults to leave out
    #[structopt(long, value_name = "KIND", require_delimiter = true, parse(try_from_str = kinds::named))]
    without: Vec<&'static str>,
    /// Seed for the choice of faults and loads [default: random]
    #[structopt(long, value_name = "N")]
    seed: Option<u64>,
    /// Starts on this older `raft`, 0.6.0 or later, and upgrades before the faults
    #[structopt(long, value_name = "PATH", parse(from_os_str))]
    from: Option<PathBuf>,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

impl Options {
    /// Returns the named profile with the changes that the other options make.
    fn profile(&self) -> Profile {
        let mut profile = self.profile.clone();
        if !self.workloads.is_empty() {
            profile.workloads = self.workloads.iter().copied().collect();
        }
        if !self.faults.is_empty() {
            profile.faults.clone_from(&self.faults);
        }
        let time = self.minutes.map(|it| Length::Time(Duration::from_secs_f64(it * 60.0)));
        let passes = self.times.map(|it| Length::Passes(it.get()));
        profile.without.extend(&self.without);
        Profile {
            length: time.or(passes).unwrap_or(profile.length),
            nodes: self.nodes.unwrap_or(profile.nodes),
            has_witness: self.witness,
            lease: self.lease.unwrap_or(profile.lease),
            longest: self.longest.unwrap_or(profile.longest),
            ..profile
        }
    }
}

fn main() -> ExitCode {
    conclude("chaos", run(command_line::read()))
}

fn minutes(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|minutes| (0.05..=100_000.0).contains(minutes));
    number.ok_or_else(|| format!("'{text}': expected 0.05 to 100000"))
}

fn longest(text: &str) -> Result<Duration, String> {
    let time =
        argument_parsers::duration(text).ok().filter(|time| (1..=15).contains(&time.as_secs()));
    time.ok_or_else(|| format!("'{text}': expected 1s to 15s"))
}

fn nodes(text: &str) -> Result<u16, String> {
    let number = text.parse().ok().filter(|nodes| (3..=9).contains(nodes));
    number.ok_or_else(|| format!("'{text}': expected 3 to 9"))
}

fn run(options: Options) -> Result<()> {
    let profile = options.profile();
    profile.validate()?;
    let program = prepare(&options.cluster, &profile.random_kinds())?;
    let first = path::absolute(options.from.as_deref().unwrap_or(&program))?;
    for program in [&first, &program] {
        run_to_end(Command::new(program).arg("--version"))?;
    }
    let given = ClusterOptions { raft: Some(first), ..options.cluster };
    let (cluster, directory) = given.cluster(profile.nodes, "chaos-")?;
    let has_plots = profile.workloads.contains(&Kind::Growth);
    let plan = Plan {
        profile,
        cluster,
        program,
        upgrades: options.from.is_some(),
        directory: path::absolute(directory.path())?,
        seed: options.seed.unwrap_or_else(|| rand::random_range(0..1_000_000)),
        interrupt: signals::end_at_first()?,
    };
    println!("directory {}\nseed      {}", plan.directory.display(), plan.seed);
    let checked = chaos::run(&plan).and_then(|report| {
        ensure!(report.failures.is_empty(), "{}", report.failures.join("; "));
        Ok(())
    });
    if checked.is_err() {
        directory.keep();
        println!("FAILED    logs, faults.txt and data are in {}", plan.directory.display());
        println!("again     with the same options and --seed {}", plan.seed);
    } else if has_plots {
        directory.keep();
        fs::remove_dir_all(plan.data())?;
        println!("passed    plots and logs are in {}", plan.directory.display());
    } else {
        println!("passed");
    }
    checked
}

/// Returns the program `raft`. If the faults need mounts of their own, this process first starts
/// again with such.
fn prepare(cluster: &ClusterOptions, kinds: &BTreeSet<&str>) -> Result<PathBuf> {
    needs::check_programs(kinds)?;
    let program = path::absolute(cluster.program()?)?;
    if needs::lacks_own_mounts(kinds) {
        let mut arguments: Vec<OsString> = env::args_os().skip(1).collect();
        if cluster.raft.is_none() {
            arguments.splice(..0, ["--raft".into(), program.clone().into_os_string()]);
        }
        needs::enter_own_mounts(&arguments)?;
    }
    Ok(program)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Profile, structopt::clap::Error> {
        let words = ["chaos"].into_iter().chain(line.split_whitespace());
        Options::from_iter_safe(words).map(|options| options.profile())
    }

    #[test]
    fn three_minutes_on_five_nodes_unless_told_otherwise() {
        let profile = read("").expect("options");
        assert_eq!((profile.length, profile.nodes), (Length::Time(Duration::from_secs(180)), 5));
        assert!(profile.without.is_empty());
    }

    #[test]
    fn options_change_a_profile() {
        let line =
            "--profile soak --workloads cache --faults none,kill-all --times 2 --without clocks";
        let profile = read(line).expect("options");
        assert_eq!(profile.workloads, [Kind::Cache].into());
        assert_eq!(profile.faults, [Fault::None, Fault::KillAll]);
        assert_eq!((profile.length, profile.without.len()), (Length::Passes(2), 3));
    }

    #[test]
    fn what_cannot_be_done_is_refused() {
        for line in [
            "--minutes 0.01",
            "--minutes NaN",
            "--minutes 1 --times 1",
            "--nodes 2",
            "--nodes 10",
            "--longest 50ms",
            "--profile weather",
            "--workloads weather",
            "--faults weather",
            "--without weather",
            "--without clocks disk-full",
            "--data",
        ] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
