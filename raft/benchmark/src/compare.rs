//! `raft bench compare`: measures our clusters and Redis in turn, on the same machine and disk.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use config::Transport;
use console::exit::{self, Failure};
use console::{print, signals};
use serde::Serialize;

use crate::directory::BenchDirectory;
use crate::fill;
use crate::machine::Processes;
use crate::options::{Compare, Load};
use crate::redis::Redis;
use crate::report::{format_micros, format_rounded, percent, table};
use crate::requests::Operation::{self, Get, Set};
use crate::rounds::{self, Round, RoundsSummary};
use crate::samples::{self, Sample};
use crate::series::{Point, Series, panel_spec};
use crate::test_servers::{self, Server, TestCluster};

/// Operation, number of clients, and requests in flight on each.
const LOADS: [(Operation, usize, usize); 8] = [
    (Set, 1, 1),
    (Set, 50, 1),
    (Set, 256, 1),
    (Set, 50, 16),
    (Set, 256, 16),
    (Get, 1, 1),
    (Get, 50, 1),
    (Get, 50, 16),
];

/// Number of rounds, how many of them must be clean, and the length of each load and of its warm-up
/// in milliseconds.
const FULL: (usize, usize, u64, u64) = (5, 3, 4_000, 1_000);
const QUICK: (usize, usize, u64, u64) = (3, 2, 1_000, 300);

/// Maximum number of attempts to measure a point of a plot. The point is left out if the machine
/// did other work during all of them.
const TRIES: u64 = 3;

/// Our clusters, and after them Redis if it is installed.
type Servers = Vec<Box<dyn Server>>;

/// Results of one load on one of our clusters and on Redis. The JSON output has the same fields.
#[derive(Clone, Debug, Serialize)]
struct Row {
    operation: &'static str,
    clients: usize,
    pipeline: usize,
    transport: String,
    /// Number of rounds that must be clean.
    enough: usize,
    rounds: Vec<Round>,
    verdict: Option<RoundsSummary>,
}

/// Runs the subcommand.
pub fn compare(options: Compare) -> anyhow::Result<()> {
    signals::end_at_first().context("cannot wait for signals")?;
    let place = BenchDirectory::new(options.data.as_deref())?;
    let mut rows = Vec::new();
    let measured = measure(&options, &place, &mut rows);
    if !rows.is_empty() {
        options.output.print(|| text(&rows), &rows)?;
    }
    measured?;
    if let Some(directory) = &options.plots {
        draw(&options, &place, directory)?;
    }
    if rows.iter().filter_map(|row| row.verdict).any(|verdict| verdict.theirs.is_none()) {
        let text = "redis-server is not installed, so there is nothing to compare with; install it \
             with: apt-get install redis-server";
        return Err(Failure::new(exit::UNAVAILABLE, text).into());
    }
    Ok(())
}

fn transports(options: &Compare) -> Vec<Transport> {
    if options.transport.is_empty() {
        vec![Transport::default()]
    } else {
        options.transport.clone()
    }
}

fn start(options: &Compare, place: &BenchDirectory) -> anyhow::Result<Servers> {
    let mut servers = Servers::new();
    for transport in transports(options) {
        let setup = test_servers::default_builder(3, Some(transport));
        let mut hosted = TestCluster::start(place, setup, options.spread)?;
        hosted.set_lease(options.lease)?;
        servers.push(Box::new(hosted));
    }
    if let Some(redis) = Redis::start(place)? {
        servers.push(Box::new(redis));
    }
    for server in &mut servers {
        fill::fill(server.addresses()?[0], &Load::default())?;
    }
    Ok(servers)
}

fn sample(servers: &mut Servers, number: usize, load: Load) -> anyhow::Result<Sample> {
    let addresses = servers[number].addresses()?;
    let mut ids: Vec<Vec<u32>> = servers.iter().map(|server| server.processes()).collect();
    let processes = Processes { servers: ids.remove(number), aside: ids.concat() };
    samples::sample(&Load { addresses, processes, ..load }, &servers[number].name())
}

/// Measures all rounds. Each has new servers, so that they hold the same in memory in every round.
/// After an error, `rows` contains the results so far.
fn measure(options: &Compare, place: &BenchDirectory, rows: &mut Vec<Row>) -> anyhow::Result<()> {
    let (mut rounds, mut enough, time, warm_up) = if options.quick { QUICK } else { FULL };
    if let Some(asked) = options.rounds {
        (rounds, enough) = (asked, asked.div_ceil(2));
    }
    let [time, warm_up] = [time, warm_up].map(Duration::from_millis);
    let transports = transports(options);
    for round in 0..rounds as u64 {
        let mut servers = start(options, place)?;
        if round == 0 && options.output.is_table() {
            let descriptions = servers.iter().map(|server| server.description());
            print::line(descriptions.collect::<Vec<_>>().join("\n"))?;
        }
        for (at, (operation, clients, pipeline)) in LOADS.into_iter().enumerate() {
            if round == 0 {
                rows.extend(transports.iter().map(|transport| Row {
                    operation: operation.name(),
                    clients,
                    pipeline,
                    transport: transport.to_string(),
                    enough,
                    rounds: Vec::new(),
                    verdict: None,
                }));
            }
            let load = Load { operation, clients, pipeline, time, ..Load::default() };
            let load = Load { warm_up: Some(warm_up), seed: round, ..load };
            let samples = samples::sample_each(round, servers.len(), |number| {
                sample(&mut servers, number, load.clone())
            })?;
            let (ours, theirs) = samples.split_at(transports.len());
            for (row, ours) in rows[at * transports.len()..].iter_mut().zip(ours) {
                row.rounds.push(Round { ours: *ours, theirs: theirs.first().copied() });
                row.verdict = rounds::verdict(&row.rounds, enough);
            }
        }
        servers.into_iter().try_for_each(|server| server.end())?;
    }
    Ok(())
}

impl Row {
    fn cells(&self) -> Vec<String> {
        let Row { operation, clients, pipeline, .. } = self;
        let depth = if *pipeline == 1 { String::new() } else { format!(" × {pipeline}") };
        let mut cells = vec![format!("{operation} {clients}{depth}"), self.transport.clone()];
        let Some(RoundsSummary { ours, theirs, ratio, noisy, clean, rounds, .. }) = self.verdict
        else {
            return cells;
        };
        let of_theirs = |figure: fn(Sample) -> String| theirs.map_or("-".to_owned(), figure);
        let both =
            |figure: fn(Sample) -> String| format!("{} / {}", figure(ours), of_theirs(figure));
        let most =
            |figure: fn(Sample) -> f64| percent(figure(ours).max(theirs.map_or(0.0, figure)));
        cells.extend([
            format_rounded(ours.rate),
            of_theirs(|sample| format_rounded(sample.rate)),
            match ratio {
                _ if noisy => "noisy".to_owned(),
                Some(ratio) => format!("{:.2} ({:.2}–{:.2})", ratio.median, ratio.min, ratio.max),
                None => "-".to_owned(),
            },
            both(|sample| format_micros(sample.p50)),
            both(|sample| format_micros(sample.p99)),
            both(|sample| format!("{:.1}", sample.cpu)),
            most(|sample| sample.foreign),
            most(|sample| sample.stolen),
            format!("{clean}/{rounds}"),
        ]);
        cells
    }
}

fn text(rows: &[Row]) -> String {
    let header = [
        "load", "over", "ours/s", "Redis/s", "ratio", "p50", "p99", "CPU µs", "foreign", "stolen",
        "clean",
    ];
    let mut lines = table(&header, rows.iter().map(Row::cells), 2);
    lines.push(
        "64-byte values, 10,000 keys; medians of the rounds without noise, ours / Redis; ratio \
         within a round (lowest–highest); CPU time of all processes per operation"
            .to_owned(),
    );
    if rows.iter().filter_map(|row| row.verdict).any(|verdict| verdict.noisy) {
        lines.push(
            "noisy: other processes used over 15 % of a core, or the hypervisor over 4 %, in too \
             many rounds; such rows include all rounds, and are not reliable"
                .to_owned(),
        );
    }
    lines.join("\n")
}

/// Plots throughput and p99 over the number of clients, and over the number of requests in flight.
/// Each plot has new servers.
fn draw(options: &Compare, place: &BenchDirectory, directory: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(directory)
        .with_context(|| format!("cannot create {}", directory.display()))?;
    let clients: fn(usize) -> Load = |clients| Load { clients, ..Load::default() };
    let pipeline: fn(usize) -> Load = |pipeline| Load { pipeline, ..Load::default() };
    for (file, cause, most, load) in [
        ("clients.svg", "clients, 1 SET in flight on each", 1_024, clients),
        ("pipeline.svg", "SETs in flight on each of 50 clients", 256, pipeline),
    ] {
        let mut servers = start(options, place)?;
        let mut series = Series { series: "", points: Vec::new(), ended: None };
        let causes = std::iter::successors(Some(1), |cause| Some(cause * 2));
        for cause in causes.take_while(|cause| *cause <= most) {
            for number in 0..servers.len() {
                let found = samples::first_clean(TRIES, |seed| {
                    let (time, warm_up) = (Duration::from_secs(2), Duration::from_millis(500));
                    let load = Load { time, warm_up: Some(warm_up), seed, ..load(cause) };
                    sample(&mut servers, number, load)
                })?;
                let load = Some(servers[number].name());
                let at = cause.to_string();
                series.points.push(Point { at, load, sample: Some(found), ..Point::default() });
            }
        }
        servers.into_iter().try_for_each(|server| server.end())?;
        let panels = [
            panel_spec("SET, operations a second", &[("rate", "")], 1.0),
            panel_spec("SET, p99 in ms", &[("p99", "")], 1e-3),
        ];
        let path = directory.join(file);
        series.draw(cause, &[], panels, &path)?;
        let noisy = match series.points.iter().filter(|point| point.is_noisy()).count() {
            0 => String::new(),
            noisy => format!(" ({noisy} of {} points left out: noisy)", series.points.len()),
        };
        if options.output.is_table() {
            print::line(format!("{}{noisy}", path.display()))?;
        }
    }
    Ok(())
}
