//! `growth series`: measures how the cost of our server grows with each of several causes, such
//! as the number of keys. Each value of a cause has a new cluster, so that nothing of earlier
//! measurements is in its log and memory.

mod cases;
mod large_data;
mod loads;
mod snapshots;
mod startup_time;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use console::exit::{self, Failure};
use console::print;
use structopt::StructOpt;

use self::cases::{CASES, Case, NAMES};
use crate::Common;
use benchmark::directory::BenchDirectory;
use benchmark::machine;
use benchmark::options::Load;
use benchmark::samples::{self, Sample};
use benchmark::series::{Point, Series};
use benchmark::test_servers::{Server, TestCluster};

/// Number of requests in flight on each client, in loads with more than one.
const DEPTH: usize = 16;

/// Measures how performance scales with value size, log length, and the number of keys, nodes,
/// connections and sessions
#[derive(Debug, StructOpt)]
#[structopt(after_help = "EXAMPLE:\n    growth series --only size,idle --plots plots")]
pub struct Options {
    /// Measures only these series: size, keys, nodes, where, idle, once, sessions, restart,
    /// snapshot, catchup; and the long ones: time, gigabyte, gigabytes [default: all but the long
    /// ones]
    #[structopt(long, value_name = "NAME,...", use_delimiter = true, hide_possible_values = true, possible_values = &NAMES)]
    only: Vec<String>,
    /// Draws each series as an SVG file in DIR
    #[structopt(long, value_name = "DIR", parse(from_os_str))]
    plots: Option<PathBuf>,
    #[structopt(flatten)]
    common: Common,
}

/// The cluster for one value of a cause, and the series that is measured.
pub struct Bed<'a> {
    hosted: TestCluster,
    place: &'a BenchDirectory,
    leader: usize,
    follower: usize,
    quick: bool,
    series: &'a mut Series,
}

/// Runs the subcommand. If a series fails, the next ones are still measured, as other clusters may
/// fare better. Only a failure before the very first point ends the subcommand.
pub fn run(options: &Options) -> anyhow::Result<()> {
    if let Some(directory) = &options.plots {
        fs::create_dir_all(directory).map_err(|error| {
            let text = format!("cannot create --plots {}: {error}", directory.display());
            Failure::new(exit::CANNOT_CREATE, text)
        })?;
    }
    let place = options.common.directory()?;
    let is_wanted = |case: &&Case| match &options.only[..] {
        [] => !case.is_long,
        named => named.iter().any(|name| name == case.name),
    };
    let mut all = Vec::new();
    let mut ended = Ok(());
    for case in CASES.iter().filter(is_wanted) {
        let mut series = Series { series: case.name, points: Vec::new(), ended: None };
        if let Err(error) = measure(options, &place, case, &mut series) {
            if series.points.is_empty() && all.is_empty() {
                return Err(error);
            }
            series.ended = Some(error.to_string());
            ended = ended.and(Err(error));
        }
        if options.common.output.is_table() {
            print::line(series.text(case.cause, case.columns, case.note) + "\n")?;
        }
        all.push((series, case));
    }
    if !options.common.output.is_table() {
        let all: Vec<&Series> = all.iter().map(|(series, _)| series).collect();
        print::line(serde_json::to_string(&all)?)?;
    }
    for (series, case) in all.iter().filter(|(series, _)| !series.points.is_empty()) {
        let Some(directory) = &options.plots else { break };
        let path = directory.join(format!("growth-{}.svg", series.series));
        series.draw(case.cause, case.columns, case.panels, &path)?;
        if options.common.output.is_table() {
            print::line(path.display())?;
        }
    }
    ended
}

/// Measures a series, for one value of its cause after another. After an error, `series` contains
/// the points so far.
fn measure(
    Options { common: options, .. }: &Options,
    place: &BenchDirectory,
    case: &Case,
    series: &mut Series,
) -> anyhow::Result<()> {
    let most = if options.quick { case.quick } else { u64::MAX };
    let tries = if case.is_repeated && !options.quick { 2 } else { 1 };
    for cause in case.causes.iter().copied().filter(|cause| *cause <= most) {
        let known = series.points.len();
        for _ in 0..tries {
            series.points.truncate(known);
            let setup = (case.cluster)(cause, options.hosting.transport);
            let mut hosted = TestCluster::start(place, setup, false)?;
            let (leader, follower) = hosted.leader_and_follower()?;
            let mut bed = Bed { hosted, place, leader, follower, quick: options.quick, series };
            (case.measure)(&mut bed, cause)?;
            bed.hosted.cluster.shut_down()?;
            if series.ended.is_some() {
                return Ok(());
            }
            if !series.points[known..].iter().any(Point::is_noisy) {
                break;
            }
        }
    }
    Ok(())
}

impl Bed<'_> {
    /// Returns a load of plain `SET` commands for the leader.
    fn load(&self) -> anyhow::Result<Load> {
        let (time, warm_up) = if self.quick { (500, 200) } else { (2_000, 500) };
        Ok(Load {
            addresses: vec![self.hosted.address(self.leader)?],
            processes: self.hosted.measured_processes(),
            time: Duration::from_millis(time),
            warm_up: Some(Duration::from_millis(warm_up)),
            ..Load::default()
        })
    }

    /// Measures the cluster with a load. A noisy sample is taken again, unless it is to be quick.
    fn sample(&self, load: &Load) -> anyhow::Result<Sample> {
        samples::first_clean(if self.quick { 1 } else { 2 }, |seed| {
            samples::sample(&Load { seed, ..load.clone() }, &self.hosted.description())
        })
    }

    /// Returns the resident memory of the leader in bytes.
    fn memory(&self) -> f64 {
        let id = self.hosted.cluster.nodes[self.leader - 1].pid();
        id.and_then(machine::resident_memory).unwrap_or_default() as f64
    }

    /// Adds a point. `load` is the name of the load during the measurement, with its sample.
    fn add(
        &mut self,
        at: impl ToString,
        cause: Option<u64>,
        load: Option<(String, Sample)>,
        figures: &[(&'static str, f64)],
    ) {
        let (load, sample) = load.unzip();
        let figures = figures.iter().copied().collect();
        self.series.points.push(Point { at: at.to_string(), cause, load, sample, figures });
    }
}
