//! Finds the causes of slowness in the measurements. `docs/doctor.md` states the thresholds.

use std::collections::BTreeSet;

use admin::traffic::{BusyClient, Second, SlowCommand};
use console::units::rounded_size;

use super::evidence::{ExaminedNode, Frame, MILLISECOND, SECOND, time};

const FLOOD: &str = "flooding-client";
const MORE_CPU: &str =
    "Check that its host has a free core and does not throttle it, or reduce the load.";

/// Number of consecutive measurements that tell a problem from noise.
const LASTING: usize = 3;
/// By how much the times of two nodes may differ for one event.
const SLACK: u64 = 2 * SECOND;

const SLOW_COMMANDS: u64 = 100 * MILLISECOND;
const SLOW_SYNC: u64 = 25 * MILLISECOND;
const STALLED_SYNC: u64 = 250 * MILLISECOND;
const SLOW_ROUND_TRIP: u64 = 20 * MILLISECOND;
const SLOW_STAGE: u64 = 100 * MILLISECOND;
/// The work in a second from which a node answers late, and from which it is overloaded.
const BUSY: u64 = 400 * MILLISECOND;
const OVERLOADED: u64 = 800 * MILLISECOND;
/// What one client floods a node with in a second.
const FLOOD_BYTES: u64 = 32 << 20;
const FLOOD_COMMANDS: u64 = 100_000;
/// Fewer commands suffice if they come in long pipelines, or if so many are under way on average.
const RELENTLESS_COMMANDS: u64 = 500;
const LONG_PIPELINE: u64 = 64;
const IN_FLIGHT: u64 = 256;
const HOT_ACCESSES: u64 = 1_000;
const HOT_PERCENT: u64 = 30;

/// How long ago something began and ended.
#[derive(Clone, Copy, Default)]
pub struct Period {
    began: u64,
    pub ended: u64,
}

impl Period {
    fn contains(self, ago: u64) -> bool {
        ago + SLACK >= self.ended && ago <= self.began + SLACK
    }

    fn and(self, other: Period) -> Period {
        Period { began: self.began.max(other.began), ended: self.ended.min(other.ended) }
    }

    pub fn is_over(self) -> bool {
        self.ended > 2 * SLACK
    }
}

#[derive(Default)]
pub struct Finding {
    pub kind: String,
    pub cause: String,
    /// Lines that say what to do.
    pub advice: Vec<String>,
    /// The nodes that may lag because of it.
    pub delayed: Vec<String>,
    pub period: Period,
}

impl Finding {
    pub fn new(kind: &str, cause: String, advice: &str) -> Finding {
        let advice = advice.lines().map(str::to_owned).collect();
        Finding { kind: kind.to_owned(), cause, advice, ..Finding::default() }
    }

    fn during<'a>(self, period: Period, delayed: impl IntoIterator<Item = &'a str>) -> Finding {
        Finding { period, delayed: delayed.into_iter().map(str::to_owned).collect(), ..self }
    }
}

/// Returns the causes. Later checks skip the seconds in which they would only see a symptom.
pub fn all(nodes: &[ExaminedNode]) -> Vec<Finding> {
    let mut found =
        Vec::from_iter(flood(nodes, |second, client| rate(client.received, second) >= FLOOD_BYTES));
    let has_flood = !found.is_empty();
    found.extend(slow_disks(nodes, &found));
    found.extend(slow_commands(nodes));
    found.extend(slow_links(nodes));
    if !has_flood {
        found.extend(flood(nodes, |second, client| {
            let commands = rate(client.commands, second);
            let is_relentless = (client.depth() >= LONG_PIPELINE
                && client.waited >= second.span / 4)
                || client.depth() * client.waited > IN_FLIGHT * second.span;
            rate(client.sent, second) >= FLOOD_BYTES
                || (client.pipelines() && commands >= FLOOD_COMMANDS)
                || (is_relentless
                    && commands >= RELENTLESS_COMMANDS
                    && !explains(&found, second.ago))
        }));
    }
    if let Some(key) = hot_key(nodes) {
        let floods = |it: &&mut Finding| it.kind == FLOOD && it.period.contains(key.period.ended);
        match found.iter_mut().find(floods) {
            Some(flood) => flood.cause += &format!(" Meanwhile, {}", key.cause),
            None => found.push(key),
        }
    }
    found.extend(overload(nodes, &found));
    found.extend(slow_replication(nodes, &found));
    found
}

fn explains(found: &[Finding], ago: u64) -> bool {
    found.iter().any(|it| it.period.contains(ago))
}

fn percent(of_second: u64) -> u64 {
    100 * of_second.min(SECOND) / SECOND
}

fn rate(count: u64, second: &Second) -> u64 {
    count.saturating_mul(SECOND) / second.span.max(SECOND)
}

/// Takes measurements by age, each with a value if it is bad. Returns the period of all lasting runs
/// of bad ones, and a value from the middle of the newest.
fn lasting<T: Copy>(measured: impl Iterator<Item = (u64, Option<T>)>) -> Option<(Period, T)> {
    let measured = Vec::from_iter(measured);
    let mut runs = measured.split(|(_, bad)| bad.is_none()).filter(|run| run.len() >= LASTING);
    let newest = runs.next()?;
    let began = runs.next_back().unwrap_or(newest).last()?.0;
    Some((Period { began, ended: newest[0].0 }, newest[newest.len() / 2].1?))
}

/// Likewise for a value that is bad from a limit on. Frames without it do not end a run.
fn exceeds(
    node: &ExaminedNode,
    limit: u64,
    found: &[Finding],
    value: impl Fn(&Frame) -> Option<u64>,
) -> Option<(Period, u64)> {
    lasting(node.measured.frames.iter().filter_map(|frame| {
        let bad = Some(value(frame)?).filter(|it| *it >= limit && !explains(found, frame.ago));
        Some((frame.ago, bad))
    }))
}

/// Returns a finding for each name of a command.
fn slow_commands(nodes: &[ExaminedNode]) -> Vec<Finding> {
    let mut slow = Vec::from_iter(nodes.iter().flat_map(|node| {
        let seconds = node.measured.seconds.iter().filter(|it| it.slow_time >= SLOW_COMMANDS);
        seconds.filter_map(move |second| Some((node.name(), second, second.slowest.as_ref()?)))
    }));
    slow.sort_by_key(|&(.., command)| &command.name);
    slow.chunk_by(|one, other| one.2.name == other.2.name).filter_map(slow_command).collect()
}

fn slow_command(slow: &[(&str, &Second, &SlowCommand)]) -> Option<Finding> {
    let periods =
        slow.iter().map(|(_, it, _)| Period { began: it.ago + it.slow_time, ended: it.ago });
    let longest = slow.iter().map(|(.., it)| it.took).max()?;
    // Every node executes a write, but only one knows its client.
    let copies = slow.iter().filter(|(.., it)| it.took >= longest / 4);
    let (node, _, command) = copies.max_by_key(|(.., it)| (it.client.is_some(), it.took))?;
    let name = command.name.to_uppercase().replace('|', " ");
    let (what, remedy) = match name.starts_with("EVAL") || name.starts_with("FCALL") {
        true => (format!("a long script ({name})"), "Split its work into shorter calls."),
        false => (name, "Handle less data at a time, for example with scans or ranges."),
    };
    let client =
        command.client.as_ref().map_or_else(String::new, |it| format!(" from client {it}"));
    let took = time(command.took);
    let cause =
        format!("{what}{client} ran for {took} on node {node}, while all other requests waited.");
    let advice = format!("{remedy} SLOWLOG GET on node {node} shows the arguments.");
    let delayed = slow.iter().map(|(node, ..)| *node);
    Some(Finding::new("slow-command", cause, &advice).during(periods.reduce(Period::and)?, delayed))
}

fn slow_disks(nodes: &[ExaminedNode], found: &[Finding]) -> Option<Finding> {
    let slow = Vec::from_iter(nodes.iter().filter_map(|node| {
        let longest = |frame: &Frame| frame.stages.sync.mean().map(|_| frame.stages.sync.longest());
        let mut frames = node.measured.frames.iter().filter(|it| !explains(found, it.ago));
        let stall = frames.find_map(|frame| {
            let took = longest(frame).filter(|took| *took >= SECOND)?;
            Some((Period { began: frame.ago + 2 * took, ended: frame.ago }, took))
        });
        let (how, (period, took)) =
            match exceeds(node, SLOW_SYNC, found, |it| it.stages.sync.mean()) {
                Some(steady) => ("", steady),
                None => ("at times over ", exceeds(node, STALLED_SYNC, found, longest).or(stall)?),
            };
        Some((node.name(), period, format!("{how}{} on node {}", time(took), node.name())))
    }));
    let (period, times) = together(&slow)?;
    let cause = format!("a disk sync takes {times}. Each write waits for the disks of a majority.");
    let advice =
        "Check with `iostat -x 1` what else uses the disk, or move the data to a faster one.";
    Some(Finding::new("slow-disk", cause, advice).during(period, slow.iter().map(|it| it.0)))
}

fn together(parts: &[(&str, Period, String)]) -> Option<(Period, String)> {
    let texts = Vec::from_iter(parts.iter().map(|(.., text)| &**text));
    Some((parts.iter().map(|(_, period, _)| *period).reduce(Period::and)?, texts.join(", and ")))
}

/// A heartbeat waits for no disk, but it does for a busy node at either end.
fn slow_links(nodes: &[ExaminedNode]) -> Option<Finding> {
    let of_leader = |leader: &ExaminedNode| {
        let links = leader.measured.frames.iter().flat_map(|frame| &frame.links);
        let peers = BTreeSet::from_iter(links.map(|link| &*link.name));
        let slow = Vec::from_iter(peers.iter().filter_map(|&peer| {
            let ends = nodes.iter().filter(|node| [peer, leader.name()].contains(&node.name()));
            let frames = ends.flat_map(|node| &node.measured.frames);
            let (period, trip) = exceeds(leader, SLOW_ROUND_TRIP, &[], |frame| {
                let trip = frame.links.iter().find(|link| link.name == peer)?.least?;
                // A lack of CPU is no explanation while another follower answers much faster.
                let stands_out =
                    frame.links.iter().filter_map(|it| it.least).any(|it| it < trip / 4);
                let delay = |it: &Frame| it.busy + if stands_out { 0 } else { it.starved };
                let mut busy = frames.clone().filter(|it| delay(it) >= BUSY);
                let is_late = busy.any(|it| it.ago.abs_diff(frame.ago) <= SLACK + trip);
                Some(if is_late { 0 } else { trip })
            })?;
            Some((peer, period, format!("{} to node {peer}", time(trip))))
        }));
        let ((period, times), name) = (together(&slow)?, leader.name());
        let cause = format!("a network round trip from node {name} takes {times}.");
        let advice = match slow.len() > 1 && slow.len() == peers.len() {
            true => format!(
                "Check the network of node {name}. If the others are closer to each other, let one \
                 of them lead with `raft transfer`."
            ),
            false => {
                "Check the network between them, and the load of the follower's host. Until then, \
                 connect clients to the leader."
                    .into()
            }
        };
        Some(Finding::new("slow-link", cause, &advice).during(period, slow.iter().map(|it| it.0)))
    };
    newest(nodes, of_leader)
}

fn newest(
    nodes: &[ExaminedNode],
    check: impl Fn(&ExaminedNode) -> Option<Finding>,
) -> Option<Finding> {
    nodes.iter().filter_map(check).min_by_key(|it| it.period.ended)
}

fn flood(nodes: &[ExaminedNode], floods: impl Fn(&Second, &BusyClient) -> bool) -> Option<Finding> {
    newest(nodes, |node| {
        let (period, (second, client)) = lasting(node.measured.seconds.iter().map(|second| {
            let client = second.client.as_ref().filter(|client| floods(second, client));
            (second.ago, Some(second).zip(client))
        }))?;
        let (name, id) = (node.name(), client.id);
        let (others, remedy) = match client.connections {
            ..=1 => (String::new(), format!("CLIENT KILL ID {id} on node {name} disconnects it")),
            count => (
                format!(" ({count} connections from that host)"),
                format!("CLIENT LIST on node {name} shows its connections"),
            ),
        };
        let cause = format!(
            "client {}{others} floods node {name} with {} commands and {} per second, {}% of the node's commands.",
            client.label.clone().unwrap_or_else(|| id.to_string()),
            rate(client.commands, second),
            rounded_size(rate(client.received + client.sent, second)),
            100 * client.commands / second.commands.max(1),
        );
        let advice = format!("Limit its rate, or shorten its pipelines. {remedy}.");
        Some(
            Finding::new(FLOOD, cause, &advice)
                .during(period, nodes.iter().map(ExaminedNode::name)),
        )
    })
}

/// A node without clients sees only writes, so a key is compared with the busiest node's accesses.
fn hot_key(nodes: &[ExaminedNode]) -> Option<Finding> {
    let seconds = nodes.iter().flat_map(|node| &node.measured.seconds);
    newest(nodes, |node| {
        let (period, (key, accesses, percent)) =
            lasting(node.measured.seconds.iter().map(|second| {
                let hot = second.key.as_ref().and_then(|key| {
                    let meanwhile =
                        seconds.clone().filter(|it| it.ago.abs_diff(second.ago) <= SECOND / 2);
                    let all = meanwhile.map(|it| rate(it.accesses, it)).max()?;
                    let accesses = rate(key.accesses, second);
                    let percent = (100 * accesses).checked_div(all)?;
                    (accesses >= HOT_ACCESSES && percent >= HOT_PERCENT)
                        .then_some((key, accesses, percent))
                });
                (second.ago, hot)
            }))?;
        let cause = format!(
            "the hot key {} in database {} gets about {accesses} accesses per second on node {}, {percent}% of all.",
            key.name.as_deref().unwrap_or("(name not shown)"),
            key.database,
            node.name(),
        );
        let advice = "Cache it in the clients, spread its reads over the nodes, or combine its writes. \
                      `redis-cli --hotkeys` lists more keys.";
        Some(Finding::new("hot-key", cause, advice).during(period, []))
    })
}

fn overload(nodes: &[ExaminedNode], found: &[Finding]) -> Option<Finding> {
    newest(nodes, |node| {
        let name = node.name();
        let (period, cause) = match exceeds(node, OVERLOADED, found, |it| Some(it.busy)) {
            Some((period, busy)) => {
                let percent = percent(busy);
                (period, format!("node {name} is busy {percent}% of the time."))
            }
            None => {
                let (period, wait) = exceeds(node, SLOW_STAGE, found, |it| it.stages.queue.mean())?;
                (period, format!("requests wait {} before node {name} takes them.", time(wait)))
            }
        };
        Some(Finding::new("overload", cause, MORE_CPU).during(period, [name]))
    })
}

fn slow_replication(nodes: &[ExaminedNode], found: &[Finding]) -> Option<Finding> {
    newest(nodes, |node| {
        let (period, took) = exceeds(node, SLOW_STAGE, found, |it| it.stages.replication.mean())?;
        let starved = nodes.iter().find_map(|node| {
            let (_, wait) =
                exceeds(node, BUSY, &[], |it| period.contains(it.ago).then_some(it.starved))?;
            Some(format!("node {} waits for a CPU {}% of the time.", node.name(), percent(wait)))
        });
        if let Some(cause) = starved {
            return Some(
                Finding::new("overload", cause, MORE_CPU)
                    .during(period, nodes.iter().map(ExaminedNode::name)),
            );
        }
        let cause = format!(
            "node {} waits {} for a majority, although no slow disk or round trip was measured.",
            node.name(),
            time(took)
        );
        let advice = "Check the bandwidth and the packet loss of the links between the nodes.";
        Some(
            Finding::new("slow-replication", cause, advice)
                .during(period, nodes.iter().map(ExaminedNode::name)),
        )
    })
}
