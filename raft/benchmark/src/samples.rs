//! Samples, which are the figures of one server under one load, and how several servers are
//! measured in turn.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow};
use console::exit::{self, Failure};
use serde::Serialize;

use crate::generator;
use crate::machine::Usage;
use crate::options::Load;
use crate::report::in_micros;
use crate::results::LoadResults;

/// Figures of one server under one load. There is none if the server failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Sample {
    /// Operations per second.
    pub rate: f64,
    /// Median latency, in microseconds.
    pub p50: f64,
    /// 99th percentile of the latencies, in microseconds.
    pub p99: f64,
    /// CPU time of all processes of the server per operation, in microseconds.
    pub cpu: f64,
    /// Share of a core used by the generator.
    pub generator: f64,
    /// Share of a core used by other work.
    pub foreign: f64,
    /// Share of the whole machine taken by a hypervisor.
    pub stolen: f64,
    /// Whether other work or a hypervisor took so much that the sample should not be quoted.
    pub noisy: bool,
    /// The longest latency, in microseconds.
    #[serde(skip)]
    pub longest: f64,
    /// Length of the measured time.
    #[serde(skip)]
    pub time: Duration,
}

impl Sample {
    /// Returns the figures of a load, or `None` if the servers' CPU time is not known.
    pub fn of(results: &LoadResults) -> Option<Sample> {
        let usage = results.usage?;
        let Usage { generator, foreign, stolen, .. } = usage;
        Some(Sample {
            rate: results.rate(),
            p50: results.latency_quantile(0.5),
            p99: results.latency_quantile(0.99),
            cpu: in_micros(results.cpu_per_operation()?),
            generator,
            foreign,
            stolen,
            noisy: usage.is_noisy(),
            longest: results.latency_quantile(1.0),
            time: results.time,
        })
    }

    /// Returns this sample as one that is quoted together with another: it is noisy if either is.
    pub fn with_noise_of(self, other: &Sample) -> Sample {
        Sample {
            foreign: self.foreign.max(other.foreign),
            stolen: self.stolen.max(other.stolen),
            noisy: self.noisy || other.noisy,
            ..self
        }
    }
}

/// Measures a server, which error messages call `name`. Fails if it cannot be reached, loses
/// connections, does not answer, or answers nothing but errors.
pub fn sample(load: &Load, name: &str) -> anyhow::Result<Sample> {
    checked(load, name, &generator::run(load)?)
}

/// Measures a server for as long as `work` runs, but no longer than the load's time.
pub fn sample_during<T>(
    load: &Load,
    name: &str,
    work: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(T, Sample)> {
    let stop = AtomicBool::new(false);
    let (done, results) = thread::scope(|scope| {
        let loading = scope.spawn(|| generator::run_until(load, &stop));
        let done = work();
        stop.store(true, Ordering::Relaxed);
        (done, loading.join())
    });
    let done = done?;
    let results = results.map_err(|_| anyhow!("{name}: the load generator panicked"))??;
    Ok((done, checked(load, name, &results)?))
}

fn checked(load: &Load, name: &str, results: &LoadResults) -> anyhow::Result<Sample> {
    let what = || format!("{name}, {}", load.name());
    if let Some(problem) = results.problem() {
        return Err(Failure::new(exit::UNAVAILABLE, format!("{}: {problem}", what())).into());
    }
    Sample::of(results).with_context(|| format!("{}: nothing was measured", what()))
}

/// Takes samples until the machine does no other work during one, but at most `tries`, and returns
/// the last one. The seed is the number of the attempt, from 1.
pub fn first_clean(
    tries: u64,
    mut sample: impl FnMut(u64) -> anyhow::Result<Sample>,
) -> anyhow::Result<Sample> {
    for seed in 1..tries {
        let taken = sample(seed)?;
        if !taken.noisy {
            return Ok(taken);
        }
    }
    sample(tries)
}

/// Measures each of several servers once, and returns the samples by their numbers. In every second
/// round the last server comes first, so that the first turn is not always the same server's.
pub fn sample_each(
    round: u64,
    servers: usize,
    mut sample: impl FnMut(usize) -> anyhow::Result<Sample>,
) -> anyhow::Result<Vec<Sample>> {
    let mut order: Vec<usize> = (0..servers).collect();
    order.rotate_right((round % 2) as usize);
    let samples = order.into_iter().map(|number| Ok((number, sample(number)?)));
    Ok(samples.collect::<anyhow::Result<BTreeMap<_, _>>>()?.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_noisy_sample_is_taken_again_and_a_clean_one_is_not() {
        for (noisy, tries) in [(&[false][..], 1), (&[true, false], 2), (&[true, true, true], 3)] {
            let mut seen = 0;
            let last = first_clean(3, |seed| {
                seen += 1;
                assert_eq!(seed, seen as u64);
                Ok(Sample { noisy: noisy[seen - 1], rate: seed as f64, ..Sample::default() })
            });
            assert_eq!((seen, last.expect("taken").rate), (tries, tries as f64));
        }
        assert!(
            first_clean(3, |seed| anyhow::bail!("{seed}")).is_err_and(|e| e.to_string() == "1")
        );
    }

    #[test]
    fn servers_take_turns_and_samples_keep_their_places() {
        for (round, expected) in [(0, [0, 1, 2]), (1, [2, 0, 1])] {
            let mut order = Vec::new();
            let samples = sample_each(round, 3, |number| {
                order.push(number);
                Ok(Sample { rate: number as f64, ..Sample::default() })
            });
            let rates: Vec<f64> = samples.expect("taken").iter().map(|one| one.rate).collect();
            assert_eq!((order, rates), (expected.to_vec(), vec![0.0, 1.0, 2.0]));
        }
    }
}
