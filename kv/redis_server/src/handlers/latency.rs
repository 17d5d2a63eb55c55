//! `LATENCY`: this node's latency spikes, and latency histograms of commands.

use std::collections::BTreeSet;

use store::reply;

use crate::connection_state::{Call, ConnectionState, quoted};
use crate::server::runtime_config::LATENCY_THRESHOLD;

pub const HELP: &[&str] = &[
    "LATENCY <subcommand> [<argument> ...]",
    "LATEST: the last and the highest spike at this node. The only event is 'command'.",
    "HISTORY <event>, GRAPH <event>: the latest spikes, as numbers or as bars.",
    "DOCTOR: a summary of them, of where the time goes, and of warnings.",
    "RESET [<event> ...]: forgets them.",
    "HISTOGRAM [<command> ...]: how many calls took how long.",
];

const EVENT_NAME: &[u8] = b"command";
/// Length of the longest bar of a graph.
const MAX_BAR_LENGTH: i64 = 40;

pub fn latest(_: &mut ConnectionState, call: Call) {
    let spikes = call.node.server.spikes.borrow();
    let Some(&(second, took)) = spikes.latest.back() else { return reply::array(call.out, 0) };
    reply::array(call.out, 1);
    reply::array(call.out, 4);
    reply::bulk(call.out, EVENT_NAME);
    [second, took, spikes.highest].into_iter().for_each(|number| reply::integer(call.out, number));
}

pub fn history(_: &mut ConnectionState, mut call: Call) {
    if call.arguments.shift() != EVENT_NAME {
        return reply::array(call.out, 0);
    }
    let spikes = call.node.server.spikes.borrow();
    reply::array(call.out, spikes.latest.len());
    for &(second, took) in &spikes.latest {
        reply::array(call.out, 2);
        reply::integer(call.out, second);
        reply::integer(call.out, took);
    }
}

pub fn graph(state: &mut ConnectionState, mut call: Call) {
    let (server, event) = (call.node.server, call.arguments.shift());
    let (spikes, now) = (server.spikes.borrow(), server.unix_seconds());
    if event != EVENT_NAME || spikes.latest.is_empty() {
        let text = format!("ERR No samples available for event {}", quoted(event));
        return reply::error(call.out, &text);
    }
    let line = |&(second, took): &(i64, i64)| {
        let bar = "#".repeat((took * MAX_BAR_LENGTH / spikes.highest).max(1) as usize);
        format!("{:>6} s ago {took:>6} ms {bar}\n", now - second)
    };
    state.protocol.put_text(&spikes.latest.iter().map(line).collect::<String>(), call.out);
}

pub fn doctor(state: &mut ConnectionState, call: Call) {
    let spikes = call.node.server.spikes.borrow();
    let mut text =
        match (spikes.latest.len(), call.node.server.runtime_config.get(LATENCY_THRESHOLD)) {
            (0, 0) => {
                "To record spikes: CONFIG SET latency-monitor-threshold <milliseconds>\n".into()
            }
            (0, threshold) => format!("No request took {threshold} ms or more.\n"),
            (count, _) => format!("Spikes: {count}, the highest of {} ms.\n", spikes.highest),
        };
    let millis = |micros: u64| format!("{:.2} ms", micros as f64 / 1e3);
    for (name, times) in call.node.fetched.stages.iter().flat_map(|stages| stages.named()) {
        if let Some(mean) = times.mean() {
            let [mean, bound] = [mean, 1 << (times.counts().len() - 1)].map(millis);
            text += &format!("Stage {name} since the start: {mean} on average, at most {bound}.\n");
        }
    }
    if let Some(entry) = call.node.server.slowlog().entries.iter().max_by_key(|it| it.command.took)
    {
        let (name, took) = (entry.command.name.to_uppercase(), millis(entry.command.took));
        text += &format!("The slowest command in SLOWLOG is {name}, with {took}.\n");
    }
    for warning in (call.node.status)().troubles.iter() {
        text += &format!("Warning: {}\n", warning.text);
    }
    text += "This covers one node. `raft doctor` examines the cluster, and names the cause.\n";
    state.protocol.put_text(&text, call.out);
}

pub fn reset(_: &mut ConnectionState, mut call: Call) {
    let is_meant = call.arguments.len() == 0 || call.arguments.any(|event| event == EVENT_NAME);
    reply::boolean(call.out, is_meant && !call.node.server.spikes.take().latest.is_empty());
}

pub fn histogram(state: &mut ConnectionState, call: Call) {
    let asked: BTreeSet<Vec<u8>> = call.arguments.map(<[u8]>::to_ascii_lowercase).collect();
    let is_asked = |name: &str| asked.is_empty() || asked.contains(name.as_bytes());
    let mut commands = call.node.server.statistics.borrow().commands();
    commands.retain(|name, calls| {
        calls.count > 0 && (is_asked(name) || name.split('|').next().is_some_and(is_asked))
    });
    state.protocol.put_map(commands.len(), call.out);
    for (name, calls) in commands {
        let mut steps: Vec<_> = calls.times.cumulative().filter(|(_, count)| *count > 0).collect();
        steps.dedup_by_key(|(_, count)| *count);
        reply::bulk(call.out, name.as_bytes());
        state.protocol.put_map(2, call.out);
        reply::bulk(call.out, b"calls");
        reply::integer(call.out, calls.count as i64);
        reply::bulk(call.out, b"histogram_usec");
        state.protocol.put_map(steps.len(), call.out);
        for (bound, count) in steps {
            reply::integer(call.out, bound as i64);
            reply::integer(call.out, count as i64);
        }
    }
}
