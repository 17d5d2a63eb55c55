//! `growth commands`: the CPU time of every command and of every function of Lua's libraries, as a
//! multiple of what a Redis needs that syncs every write.
//!
//! - `cases`: the format of `commands.txt`; `coverage`: checks that it leaves nothing out;
//! - `template`: turns a case into requests; `subject`: sends them to a server, and times it;
//! - `proxy`: a proxy in front of our server; `report`: the results.

mod cases;
mod coverage;
mod proxy;
mod report;
mod subject;
mod template;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use benchmark::redis::Redis;
use benchmark::report::in_micros;
use benchmark::test_servers::{TestCluster, default_builder};
use console::progress::Progress;
use structopt::StructOpt;
use testbed::builder::{Settings, Setup};

use self::cases::{Case, Section};
use self::proxy::Proxy;
use self::report::Measured;
use self::subject::{Refused, Subject};
use self::template::{Interface, Pipeline};
use crate::Common;

const CASES: &str = include_str!("commands/commands.txt");

/// Redis never rewrites its log here, so the nodes take no snapshots.
const SETTINGS: Settings =
    &[("RAFT_STORAGE_SNAPSHOT", "1024GiB"), ("RAFT_CLIENT_MAX_CLIENTS", "11000")];

/// The largest size with `--quick`.
const MAX_QUICK_SIZE: usize = 10_000;

/// Number of rounds, of which the cheapest counts: other work on the machine only adds time.
const ROUNDS: usize = 3;

/// CPU time that a server should spend on a round.
const ROUND: Duration = Duration::from_millis(8);

/// Maximum number of times that one pipeline repeats a case, and its maximum size in bytes.
const MAX_DEPTH: usize = 1_000;
const MAX_PIPELINE_BYTES: usize = 4 << 20;

/// Maximum number of times that a round sends its pipeline.
const MAX_PASSES: usize = 4;

/// Compares the CPU time of every command and Lua function with that of Redis
#[derive(Debug, StructOpt)]
#[structopt(after_help = "EXAMPLE:\n    growth commands --quick --only pfcount,string.find")]
pub struct Options {
    /// Measures only the sections with these names, and the cases that contain these texts
    #[structopt(long, value_name = "TEXT,...", use_delimiter = true)]
    only: Vec<String>,
    /// Measures the cases in this file instead of the built-in ones
    #[structopt(long, value_name = "FILE", parse(from_os_str))]
    cases: Option<PathBuf>,
    /// Sends commands on data in a pipeline, a transaction or a script, or through the proxy
    #[structopt(long, value_name = "INTERFACE", default_value = "pipeline")]
    through: Interface,
    /// Number of nodes, of which the leader is measured
    #[structopt(long, value_name = "N", default_value = "1")]
    nodes: u16,
    #[structopt(flatten)]
    common: Common,
}

impl Options {
    fn selects(&self, section: &Section, case: &Case) -> bool {
        let is_named = |text: &String| section.name == *text || case.title.contains(text);
        (self.only.is_empty() || self.only.iter().any(is_named)) && self.through.accepts(case)
    }
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    let text = match &options.cases {
        Some(path) => fs::read_to_string(path).with_context(|| path.display().to_string())?,
        None => CASES.to_owned(),
    };
    let catalog = cases::parse(&text)?;
    let directory = options.common.directory()?;
    let setup = default_builder(options.nodes, options.common.hosting.transport);
    let mut hosted = TestCluster::start(&directory, Setup { settings: SETTINGS, ..setup }, false)?;
    let redis = Redis::start(&directory)?.context("redis-server is not installed")?;
    let (leader, _) = hosted.leader_and_follower()?;
    let process = hosted.cluster.nodes[leader - 1].pid().context("the leader has exited")?;
    let node = hosted.address(leader)?;
    let proxy = (options.through == Interface::Proxy).then(|| Proxy::start(&directory, node));
    let proxy = proxy.transpose()?;
    let address = proxy.as_ref().map_or(node, Proxy::address);
    let servers = [(address, process), (redis.address, redis.id())];
    if options.cases.is_none() {
        coverage::check_commands(&catalog)?;
        coverage::check_lua(&catalog, servers[0].0)?;
    }

    let max_size = if options.common.quick { MAX_QUICK_SIZE } else { usize::MAX };
    let (mut results, mut progress) = (Vec::new(), Progress::default());
    for section in &catalog.sections {
        let selected = section.cases.iter().filter(|case| options.selects(section, case));
        let selected = Vec::from_iter(selected);
        for &size in section.sizes.iter().filter(|size| **size <= max_size && !selected.is_empty())
        {
            let title = format!("{} of {size}", section.name);
            progress.begin(&title);
            let [ours, theirs] = servers.map(|server| Subject::prepare(server, section, size));
            let mut subjects = [ours.context(title.clone())?, theirs.context(title.clone())?];
            for case in &selected {
                let (ours, redis) = measure(&mut subjects, case, options.through)
                    .with_context(|| format!("{title}: {}", case.title))?;
                let (section, replicates) = (section.name.clone(), case.replicates);
                let case = case.title.clone();
                results.push(Measured { section, size, case, replicates, ours, redis });
            }
        }
    }
    drop(progress);
    ensure!(!results.is_empty(), "no case matches");
    drop(proxy);
    hosted.cluster.shut_down()?;
    let json = serde_json::to_value(&results)?;
    options.common.output.print(|| report::text(&results), &json)
}

/// Returns the CPU time of one repetition of a case in microseconds, for our server and for Redis.
/// The latter is `None` if that version of Redis lacks the command.
fn measure(
    [ours, redis]: &mut [Subject; 2],
    case: &Case,
    interface: Interface,
) -> anyhow::Result<(f64, Option<f64>)> {
    let mut own = Rounds::plan(ours, case, interface)??;
    let mut other = match Rounds::plan(redis, case, interface)? {
        Ok(rounds) => Some(rounds),
        Err(refused) if refused.is_unknown_command() => None,
        Err(refused) => return Err(refused).context("Redis"),
    };
    for _ in 0..ROUNDS {
        own.run(ours)?;
        other.iter_mut().try_for_each(|rounds| rounds.run(redis))?;
    }
    Ok((own.micros_each(), other.map(|rounds| rounds.micros_each())))
}

/// The rounds of one case on one server.
struct Rounds {
    pipeline: Pipeline,
    /// How often a round sends the pipeline.
    passes: usize,
    cheapest: Duration,
}

impl Rounds {
    /// Finds out how many repetitions fill a round.
    fn plan(
        subject: &mut Subject,
        case: &Case,
        interface: Interface,
    ) -> anyhow::Result<Result<Rounds, Refused>> {
        let mut pipeline = subject.pipeline(case, interface, 1);
        let max_depth = (MAX_PIPELINE_BYTES / pipeline.bytes.len()).clamp(1, MAX_DEPTH);
        let (mut depth, mut passes) = (1, 1);
        // The time of a lone request is mostly that of waking up and syncing, so this takes steps.
        for _ in 0..3 {
            let time = match subject.time(&pipeline, 1)? {
                Ok(time) if time < ROUND / 2 => time.max(ROUND / MAX_DEPTH as u32),
                Ok(_) => break,
                Err(refused) => return Ok(Err(refused)),
            };
            let repetitions = (depth as f64 * ROUND.div_duration_f64(time)) as usize;
            depth = repetitions.min(max_depth);
            passes = (repetitions / depth).min(MAX_PASSES);
            pipeline = subject.pipeline(case, interface, depth);
        }
        Ok(Ok(Rounds { pipeline, passes, cheapest: Duration::MAX }))
    }

    fn run(&mut self, subject: &mut Subject) -> anyhow::Result<()> {
        self.cheapest = subject.time(&self.pipeline, self.passes)??.min(self.cheapest);
        Ok(())
    }

    fn micros_each(&self) -> f64 {
        in_micros(self.cheapest) / (self.passes * self.pipeline.repetitions) as f64
    }
}
