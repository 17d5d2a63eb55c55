//! Measures the library, openraft and hiqlite in turn, and prints a table. The method is in
//! `docs/internals/benchmarks.md`.

mod cluster;
mod node;
mod os;
mod with_hiqlite;
mod with_library;
mod with_openraft;
mod workload;

use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::node::{Measurement, System};

const USAGE: &str = "usage: peers DIRECTORY [ROUNDS]";
const DEFAULT_ROUNDS: usize = 5;

/// The number of callers, and the systems that they write to. Ours comes first.
const COMPARISONS: [(usize, [System; 3]); 3] = [
    (1, [System::Library, System::OpenraftPipelined, System::OpenraftSequential]),
    (256, [System::Library, System::OpenraftPipelined, System::OpenraftSequential]),
    (64, [System::SqliteExample, System::HiqliteSynced, System::HiqliteDefault]),
];

fn main() -> Result<()> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [flag, settings] if flag == "--node" => node::run(serde_json::from_str(settings)?),
        _ if cfg!(debug_assertions) => bail!("a debug build is too slow to measure: add --release"),
        [flag, ..] if flag.starts_with('-') => bail!(USAGE),
        [directory] => compare(directory.as_ref(), DEFAULT_ROUNDS),
        [directory, rounds] => {
            let rounds: std::num::NonZeroUsize = rounds.parse().context(USAGE)?;
            compare(directory.as_ref(), rounds.get())
        }
        _ => bail!(USAGE),
    }
}

fn compare(directory: &Path, rounds: usize) -> Result<()> {
    os::require_disk(directory).with_context(|| directory.display().to_string())?;
    let mut rows = Vec::new();
    for (callers, systems) in COMPARISONS {
        let mut results = systems.map(|_| Vec::new());
        for round in 0..rounds {
            for turn in 0..systems.len() {
                let index = (round + turn) % systems.len();
                let name = format!("{} × {callers}", systems[index].name());
                let result = cluster::measure(systems[index], callers, directory)
                    .with_context(|| name.clone())?;
                eprintln!("round {}: {name}: {:.0} writes/s", round + 1, result.rate);
                results[index].push(result);
            }
        }
        for (index, system) in systems.iter().enumerate() {
            let [_, rate, _] = spread(results[index].iter().map(|result| result.rate));
            let [_, p99, _] = spread(results[index].iter().map(|result| result.p99_ms));
            let ratio =
                if index == 0 { String::new() } else { ratio(&results[0], &results[index]) };
            let name = system.name();
            rows.push(format!("| {callers} | {name} | {rate:.0} | {p99:.2} ms | {ratio} |"));
        }
    }
    println!("| callers | system | writes/s | p99 | our rate ÷ its rate |");
    println!("|---:|---|---:|---:|---|\n{}", rows.join("\n"));
    Ok(())
}

/// Compares round by round, since the machine's speed drifts.
fn ratio(ours: &[Measurement], theirs: &[Measurement]) -> String {
    let ratios = ours.iter().zip(theirs).map(|(ours, theirs)| ours.rate / theirs.rate);
    let [least, median, most] = spread(ratios);
    format!("{median:.2} ({least:.2}–{most:.2})")
}

/// Returns the minimum, the median and the maximum.
fn spread(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    let last = values.len() - 1;
    [values[0], values[last / 2].midpoint(values[last.div_ceil(2)]), values[last]]
}
