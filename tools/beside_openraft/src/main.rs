//! Measures the library and openraft in turn, and prints a table. The method is in
//! `docs/internals/benchmarks.md`.

mod cluster;
mod node;
mod os;
mod with_library;
mod with_openraft;
mod workload;

use std::num::NonZeroUsize;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::cluster::Round;
use crate::node::System;

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "usage: beside-openraft DIRECTORY [ROUNDS [CALLERS...]]";
const DEFAULT_ROUNDS: usize = 5;
const DEFAULT_CALLERS: [usize; 3] = [1, 256, 4096];
/// Ours comes first.
const SYSTEMS: [System; 3] =
    [System::Library, System::OpenraftPipelined, System::OpenraftSequential];

fn main() -> Result<()> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [flag, settings] if flag == "--node" => node::run(serde_json::from_str(settings)?),
        _ if cfg!(debug_assertions) => bail!("a debug build is too slow to measure: add --release"),
        [directory, numbers @ ..] if !directory.starts_with('-') => {
            let numbers = numbers.iter().map(|it| it.parse().map(NonZeroUsize::get));
            let numbers: Vec<usize> = numbers.collect::<Result<_, _>>().context(USAGE)?;
            let callers = numbers.get(1..).filter(|it| !it.is_empty()).unwrap_or(&DEFAULT_CALLERS);
            compare(directory.as_ref(), *numbers.first().unwrap_or(&DEFAULT_ROUNDS), callers)
        }
        _ => bail!(USAGE),
    }
}

fn compare(directory: &Path, rounds: usize, loads: &[usize]) -> Result<()> {
    os::require_disk(directory).with_context(|| directory.display().to_string())?;
    let mut rows = Vec::new();
    for &callers in loads {
        let mut results = SYSTEMS.map(|_| Vec::new());
        for round in 0..rounds {
            for turn in 0..SYSTEMS.len() {
                let index = (round + turn) % SYSTEMS.len();
                let name = format!("{} × {callers}", SYSTEMS[index].name());
                let result = cluster::measure(SYSTEMS[index], callers, directory)
                    .with_context(|| name.clone())?;
                eprintln!("round {}: {name}: {:.0} writes/s", round + 1, result.rate);
                results[index].push(result);
            }
        }
        for (index, system) in SYSTEMS.iter().enumerate() {
            let median = |of: fn(&Round) -> f64| spread(results[index].iter().map(of))[1];
            rows.push(format!(
                "| {callers} | {} | {:.0} | {:.2} ms | {:.1} µs | {} |",
                system.name(),
                median(|it| it.rate),
                median(|it| it.p99_ms),
                median(|it| it.cpu_micros),
                if index == 0 { String::new() } else { ratio(&results[0], &results[index]) },
            ));
        }
    }
    println!("| callers | system | writes/s | p99 | CPU of all nodes | our rate ÷ its rate |");
    println!("| -: | -- | -: | -: | -: | -- |\n{}", rows.join("\n"));
    Ok(())
}

/// Compares round by round, since the machine's speed drifts.
fn ratio(ours: &[Round], theirs: &[Round]) -> String {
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
