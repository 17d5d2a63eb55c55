//! `raft bench failover`: measures how long a cluster accepts no writes when its leader dies, hangs
//! or is restarted, and how long the clients of the other nodes wait.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Context;
use console::exit::{self, Failure};
use console::signals;
use rustix::process::Signal;
use serde_json::json;

use crate::directory::BenchDirectory;
use crate::generator::Generator;
use crate::options::{Failover, Fault, Load};
use crate::report::{format_micros, in_micros};
use crate::requests::MAX_KEYS;
use crate::test_servers::{self, Server, TestCluster};

/// Time without an acknowledged write after which a cluster counts as dead.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Bounds between the ranges of the histogram, in milliseconds.
const BOUNDS: [u64; 12] = [5, 10, 20, 30, 50, 100, 200, 300, 500, 1_000, 2_000, 5_000];
/// Maximum length of a bar in the histogram, in characters.
const BAR: usize = 40;

/// What a fault did to the clients of the other nodes.
struct Gap {
    /// Time from the fault until a write was acknowledged that was due later, in milliseconds.
    first: f64,
    /// Longest wait of a client, in milliseconds.
    longest: f64,
}

/// Runs the subcommand.
pub fn failover(options: Failover) -> anyhow::Result<()> {
    signals::end_at_first().context("cannot wait for signals")?;
    if options.cluster < 3 {
        let text = "--cluster: with fewer than 3 nodes, there is no majority without the leader";
        return Err(Failure::new(exit::USAGE, text).into());
    }
    let place = BenchDirectory::new(options.hosting.data.as_deref())?;
    let setup = test_servers::default_builder(options.cluster, options.hosting.transport);
    let mut hosted = TestCluster::start(&place, setup, false)?;
    hosted.set_lease(options.lease)?;
    let mut gaps = Vec::new();
    let mut errors = BTreeMap::new();
    let mut ended = Ok(());
    for number in 0..options.times {
        match once(&mut hosted, options.fault, number as u64, &mut errors) {
            Ok(gap) => gaps.push(gap),
            Err(error) => {
                ended = Err(error.context(format!("after {number} of {} faults", options.times)));
                break;
            }
        }
    }
    if !gaps.is_empty() {
        let fault = options.fault.to_string();
        let cluster = hosted.description();
        let first: Vec<f64> = gaps.iter().map(|gap| gap.first).collect();
        let longest: Vec<f64> = gaps.iter().map(|gap| gap.longest).collect();
        let shares = [0.5, 0.9, 1.0];
        let [median, p90, worst] = shares.map(|share| quantile(&first, share));
        let waits = shares.map(|share| quantile(&longest, share));
        let json = json!({
            "fault": fault,
            "cluster": cluster,
            "times": gaps.len(),
            "median_ms": median,
            "p90_ms": p90,
            "worst_ms": worst,
            "all_ms": first,
            "longest_wait_ms": { "median": waits[0], "p90": waits[1], "worst": waits[2], "all": longest },
            "errors": errors,
        });
        let text = || {
            let [median, p90, worst] =
                [median, p90, worst].map(|millis| format_micros(millis * 1e3));
            let waits = waits.map(|millis| format_micros(millis * 1e3));
            let errors = errors.iter().map(|(word, count)| format!("{count} × {word}"));
            let errors = errors.reduce(|all, one| format!("{all}, {one}"));
            format!(
                "{fault} of the leader to the first acknowledged write, {} times\n{cluster}\n\
                 median {median} · p90 {p90} · worst {worst}{}\n\
                 longest wait of a client of the other nodes: median {} · p90 {} · worst {}\n\
                 errors: {}",
                gaps.len(),
                histogram(&first),
                waits[0],
                waits[1],
                waits[2],
                errors.as_deref().unwrap_or("none")
            )
        };
        options.output.print(text, &json)?;
    }
    hosted.cluster.shut_down()?;
    ended
}

/// Makes the leader fail once. Adds the errors that clients got, and the connections that they
/// lost. When it returns, all nodes follow a leader again.
fn once(
    hosted: &mut TestCluster,
    fault: Fault,
    seed: u64,
    errors: &mut BTreeMap<String, u64>,
) -> anyhow::Result<Gap> {
    let cluster = &mut hosted.cluster;
    let (leader, ..) = cluster.wait_for_leader(Instant::now())?;
    let others = cluster.nodes.iter().filter(|node| node.number != leader);
    let others: Vec<SocketAddr> =
        others.map(|node| node.address.parse()).collect::<Result<_, _>>()?;
    // Each follower is sent a write every millisecond. With 500 connections to each, none waits for
    // another before the next leader is there.
    let load = Load {
        clients: 500 * others.len(),
        rate: Some(1_000.0 * others.len() as f64),
        addresses: others,
        size: 8,
        keys: MAX_KEYS,
        seed,
        ..Load::default()
    };
    let generator = Generator::new(&load)?;
    let strike = || match fault {
        Fault::Kill => cluster.node(leader).send_kill(),
        Fault::Pause => cluster.node(leader).pause(),
        Fault::Stop => cluster.node(leader).signal(Signal::TERM).map(drop),
    };
    let (first, results) = generator.measure_outage(strike, TIMEOUT)?;
    let first = first.ok_or_else(|| {
        let text = format!("no write was acknowledged within {} s of the fault", TIMEOUT.as_secs());
        Failure::new(exit::UNAVAILABLE, text)
    })?;
    for (word, count) in results.errors.into_iter().chain(results.lost) {
        *errors.entry(word).or_default() += count;
    }
    match fault {
        Fault::Kill => drop(cluster.node(leader).kill()?),
        Fault::Pause => cluster.node(leader).resume()?,
        Fault::Stop => cluster.node(leader).stop()?,
    }
    if fault != Fault::Pause {
        cluster.start_node(leader)?;
    }
    cluster.wait_until_all_follow()?;
    Ok(Gap { first: in_micros(first) / 1e3, longest: results.longest_wait as f64 / 1e6 })
}

/// Returns the number that this share of some numbers does not exceed.
fn quantile(numbers: &[f64], share: f64) -> f64 {
    let mut sorted = numbers.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[((sorted.len() as f64 * share).ceil() as usize).max(1) - 1]
}

/// Returns a line for each range, from the first to the last that is not empty.
fn histogram(all_ms: &[f64]) -> String {
    let place = |millis: &f64| BOUNDS.iter().filter(|bound| *millis >= **bound as f64).count();
    let mut counts = [0; BOUNDS.len() + 1];
    all_ms.iter().for_each(|millis| counts[place(millis)] += 1);
    let is_filled = |count: &usize| *count > 0;
    let first = counts.iter().position(is_filled).unwrap_or_default();
    let last = counts.iter().rposition(is_filled).unwrap_or_default();
    let line = |place: usize| {
        let range = match place {
            0 => format!("under {} ms", BOUNDS[0]),
            place if place == BOUNDS.len() => format!("over {} ms", BOUNDS[place - 1]),
            place => format!("{}–{} ms", BOUNDS[place - 1], BOUNDS[place]),
        };
        let (count, all) = (counts[place], all_ms.len());
        let bar = "█".repeat((count * BAR.min(all)).div_ceil(all));
        format!("\n{range:>14} {bar} {count}")
    };
    (first..=last).map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_time_is_in_one_range() {
        let text = histogram(&[4.0, 12.0, 19.9, 20.0, 9_000.0]);
        let lines: Vec<&str> = text.lines().skip(1).map(str::trim_start).collect();
        assert_eq!(lines.len(), 13, "{text}");
        assert_eq!(lines[..4], ["under 5 ms █ 1", "5–10 ms  0", "10–20 ms ██ 2", "20–30 ms █ 1"]);
        assert_eq!(lines[12], "over 5000 ms █ 1");
    }

    #[test]
    fn the_worst_is_never_left_out() {
        let gaps: Vec<f64> = (1..=10).map(|n| f64::from(n) * 10.0).collect();
        assert_eq!([0.5, 0.9, 1.0].map(|share| quantile(&gaps, share)), [50.0, 90.0, 100.0]);
        assert_eq!(quantile(&[7.0], 0.5), 7.0);
    }
}
