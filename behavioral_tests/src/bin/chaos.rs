//! Causes real faults in a real cluster while clients record what they see: nodes are killed,
//! paused, restarted, cut off and replaced, links are slow, disks fail, fill up or are lost, files
//! are damaged, clocks jump, lists are edited, and old hosts return. Exits 1 if the history is not
//! linearizable, a node ended without a reason, a healthy majority stalled, too few operations were
//! acknowledged, or the cluster does not recover; the directory is then kept.
//! `--seed` repeats which faults are drawn, not their effects. Builds `raft` first, or
//! takes `--raft PATH`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use behavioral_tests::chaos::options::FaultOptions;
use behavioral_tests::chaos::{self, Plan, kinds};
use behavioral_tests::cluster_options::{ClusterOptions, conclude};
use behavioral_tests::command_line;
use console::argument_parsers;
use structopt::StructOpt;
use structopt::clap::AppSettings;

/// Injects faults into a cluster of real processes, and checks that what clients see is
/// linearizable
#[derive(Debug, StructOpt)]
#[structopt(
    name = "chaos",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    chaos --minutes 3 --nodes 5 --without disk-full,clocks"
)]
struct Options {
    /// Duration in minutes, 0.05 to 10000
    #[structopt(long, value_name = "M", default_value = "3", parse(try_from_str = minutes))]
    minutes: f64,
    /// Number of nodes, 3 to 9
    #[structopt(long, value_name = "N", default_value = "5", parse(try_from_str = nodes))]
    nodes: u16,
    /// Makes the last node a witness, 40 ms away and with 128 MiB of memory
    #[structopt(long)]
    witness: bool,
    /// Longest duration of one fault, 1s to 15s
    #[structopt(long, value_name = "DURATION", default_value = "3s", parse(try_from_str = longest))]
    longest: Duration,
    /// Leaders' lease for reads
    #[structopt(long, value_name = "DURATION", default_value = "25ms", parse(try_from_str = argument_parsers::duration))]
    lease: Duration,
    #[structopt(flatten)]
    faults: FaultOptions,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

fn main() -> ExitCode {
    conclude("chaos", run(command_line::read()))
}

fn minutes(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|minutes| (0.05..=10_000.0).contains(minutes));
    number.ok_or_else(|| format!("'{text}': expected 0.05 to 10000"))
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
    let (program, seed, without) = options.faults.prepare(&options.cluster)?;
    let given = ClusterOptions { raft: Some(program), data: options.cluster.data.clone() };
    let (cluster, directory) = given.cluster(options.nodes, "chaos-")?;
    let plan = Plan {
        cluster: cluster.witness(options.witness),
        directory: std::path::absolute(directory.path())?,
        seed,
        time: Duration::from_secs_f64(options.minutes * 60.0),
        longest: options.longest,
        lease: options.lease,
        without,
    };
    println!("data            {}", plan.directory.display());
    println!("seed            {}", plan.seed);
    let checked = chaos::run(&plan).and_then(|report| {
        println!("{report}");
        ensure!(report.failures.is_empty(), "{}", report.failures.join("; "));
        Ok(())
    });
    if checked.is_err() {
        directory.keep();
        println!(
            "kept            {}: faults.txt, history.txt, nN.stderr",
            plan.directory.display()
        );
        println!("again           {}", command(&options, plan.seed));
    }
    checked
}

fn command(options: &Options, seed: u64) -> String {
    let mut command = format!(
        "cargo run --release -p behavioral_tests --bin chaos -- --minutes {} --nodes {} --lease {}us \
         --longest {}ms --seed {seed}",
        options.minutes,
        options.nodes,
        options.lease.as_micros(),
        options.longest.as_millis()
    );
    if options.witness {
        command.push_str(" --witness");
    }
    if let Some(without) = &options.faults.without {
        let without: Vec<String> = without.iter().map(|kind| kinds::word(kind)).collect();
        command.push_str(&format!(" --without {}", without.join(",")));
    }
    if let Some(raft) = &options.cluster.raft {
        command.push_str(&format!(" --raft {}", raft.display()));
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, structopt::clap::Error> {
        Options::from_iter_safe(["chaos"].into_iter().chain(line.split_whitespace()))
    }

    #[test]
    fn three_minutes_on_five_nodes_unless_told_otherwise() {
        let options = read("").expect("options");
        assert_eq!((options.minutes, options.nodes, options.faults.seed), (3.0, 5, None));
        assert_eq!(
            (options.faults.without, options.cluster.raft, options.cluster.data),
            (None, None, None)
        );
    }

    #[test]
    fn the_command_for_another_time_says_what_this_one_did() {
        let line = "--minutes 0.5 --nodes 3 --witness --seed 7 --without disk-full,clocks --raft /bin/raft";
        let again = command(&read(line).expect("options"), 7);
        let (_, words) = again.split_once(" -- ").expect("words of the program");
        let words = format!("{:?}", read(words).expect("options"));
        assert_eq!(words, format!("{:?}", read(line).expect("options")));
    }

    #[test]
    fn what_cannot_be_done_is_refused() {
        for line in [
            "--minutes 0.01",
            "--minutes NaN",
            "--nodes 2",
            "--nodes 10",
            "--longest 50ms",
            "--without weather",
            "--without clocks disk-full",
            "--data",
        ] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
