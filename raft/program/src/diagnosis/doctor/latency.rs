//! Decides whether clients have waited too long, when, and in which stage. `docs/doctor.md` states
//! the thresholds.

use admin::server::record::{Felt, percentile};
use console::units::duration_text;

use super::distance;
use super::evidence::{Evidence, ExaminedNode, Frame, MILLISECOND, SECOND, median, time};

/// The threshold between nodes without any distance.
pub const THRESHOLD: u64 = 50 * MILLISECOND;
/// A request may wait for a round of the protocol to end before its own begins.
const TRIPS: u64 = 2;
/// Latency is bad if half of this many seconds are above the threshold, and at least [`LASTING`].
const STRETCH: usize = 10;
pub const LASTING: usize = 3;
/// Stalled clients send few requests, which percentiles miss. So latency is also bad if single
/// requests exceed the threshold by this much, and the longest of each second add up to [`STALLS`].
const STALL: u64 = 150 * MILLISECOND;
const STALLS: u64 = 500 * MILLISECOND;
/// By how much the times of two measurements may differ for one event.
const SLACK: u64 = 1_500 * MILLISECOND;

/// The latency at one node.
struct AtNode<'a> {
    node: &'a ExaminedNode,
    threshold: u64,
    /// The seconds in which its clients waited too long, unless they are only noise.
    slow: Vec<&'a Frame>,
}

impl<'a> AtNode<'a> {
    fn of(evidence: &Evidence, node: &'a ExaminedNode) -> AtNode<'a> {
        let allowance = TRIPS * distance::of_requests(evidence, node.name());
        let threshold = THRESHOLD + allowance;
        let is_above = |frame: &&Frame| {
            let Felt { counts, failed, longest, tail, .. } = &frame.felt;
            let p99 = tail.or(percentile(counts, 99)).map(|it| it.min(*longest));
            p99 > Some(threshold) || 100 * failed >= requests(counts)
        };
        let is_stall = |frame: &&Frame| frame.felt.longest > threshold + STALL;
        let frames = node.measured.frames.iter();
        let active = Vec::from_iter(frames.filter(|it| !it.felt.counts.is_empty()));
        let lasts = active.windows(active.len().clamp(1, STRETCH)).any(|stretch| {
            stretch.iter().copied().filter(is_above).count() >= LASTING.max(stretch.len() / 2)
        });
        let stalls = active.iter().copied().filter(is_stall);
        let has_stalls = stalls.map(|it| it.felt.longest - allowance).sum::<u64>() >= STALLS;
        let is_slow =
            |it: &&Frame| (lasts && is_above(it)) || ((lasts || has_stalls) && is_stall(it));
        AtNode { node, threshold, slow: active.into_iter().filter(is_slow).collect() }
    }
}

/// The latency at all nodes.
pub struct Latency<'a> {
    evidence: &'a Evidence,
    nodes: Vec<AtNode<'a>>,
}

impl<'a> Latency<'a> {
    pub fn of(evidence: &'a Evidence) -> Latency<'a> {
        let nodes = evidence.nodes.iter().map(|node| AtNode::of(evidence, node)).collect();
        Latency { evidence, nodes }
    }

    /// Iterates over the frames of all nodes in which clients waited too long.
    pub fn slow_frames(&self) -> impl Iterator<Item = &'a Frame> + Clone {
        self.nodes.iter().flat_map(|it| it.slow.iter().copied())
    }

    /// Returns the number of such frames at the node that has most.
    pub fn slow_seconds(&self) -> usize {
        self.nodes.iter().map(|it| it.slow.len()).max().unwrap_or(0)
    }

    /// Returns whether a measurement that ended so long ago may explain why clients waited.
    pub fn is_slow_at(&self, ago: u64) -> bool {
        let covers = |it: &Frame| ago + SLACK >= it.ago && ago <= it.ago + it.felt.longest + SLACK;
        self.slow_frames().any(covers)
    }

    /// Returns the figures of all nodes together, and then a line for each slow node.
    pub fn lines(&self) -> Vec<String> {
        let period = duration_text(self.evidence.period);
        let Some(figures) = figures(self.evidence.frames()) else {
            return vec![format!("Client latency: no request was measured in the last {period}.")];
        };
        let thresholds = self.nodes.iter().map(|it| it.threshold);
        let [least, most] =
            [thresholds.clone().min(), thresholds.max()].map(Option::unwrap_or_default);
        let threshold = match most == least {
            true => time(most),
            false => format!("{} to {}, depending on the node's distance", time(least), time(most)),
        };
        let all =
            format!("Client latency in the last {period}: {figures}. Threshold: {threshold}.");
        [all].into_iter().chain(self.nodes.iter().filter_map(|it| self.slow_line(it))).collect()
    }

    fn slow_line(&self, AtNode { node, slow, .. }: &AtNode) -> Option<String> {
        let (name, waited) =
            (node.name(), median(slow.clone(), |it| it.felt.longest)?.felt.longest);
        let place = match self.slowest_stage(slow, waited) {
            Some((stage, node)) => format!("in the stage {stage} on node {node}"),
            None if self.evidence.status.leader.as_deref() == Some(name) => {
                "outside the measured stages".to_owned()
            }
            None => format!("between node {name} and the leader, or outside the measured stages"),
        };
        let seconds = slow.iter().map(|it| it.felt.span).sum::<u64>() as f64 / SECOND as f64;
        let mut what = format!("the slowest requests typically took {}", time(waited));
        if let failed @ 1.. = slow.iter().map(|it| it.felt.failed).sum::<u64>() {
            what += &format!(", and {failed} failed");
        }
        Some(format!(
            "Too slow on node {name} for {seconds:.0} s: {what}. The time was spent {place}."
        ))
    }

    /// Returns the stage that held these frames' requests up, and its node, unless all stages
    /// together are far from what they `waited`.
    fn slowest_stage(&self, slow: &[&Frame], waited: u64) -> Option<(&'static str, &'a str)> {
        type Stage = (&'static str, fn(&Frame) -> u64);
        // Each may include the time of those before it.
        const STAGES: [Stage; 5] = [
            ("apply", |it| it.own_time(&it.stages.apply)),
            ("socket", |it| it.host.lag),
            ("sync", |it| it.stages.sync.high()),
            ("queue", |it| it.stages.queue.high()),
            ("replication", |it| it.stages.replication.high()),
        ];
        let longest = STAGES.into_iter().filter_map(|(stage, took)| {
            let of_node = |node: &'a ExaminedNode| {
                let around = |slow: &&Frame| {
                    let frames = node.measured.frames.iter();
                    let near = frames.filter(|it| it.ago.abs_diff(slow.ago) <= SLACK);
                    near.map(took).max().unwrap_or(0)
                };
                Some((stage, node.name(), median(slow.iter().map(around).collect(), |it| *it)?))
            };
            self.evidence.nodes.iter().filter_map(of_node).max_by_key(|(.., took)| *took)
        });
        let longest = Vec::from_iter(longest);
        let times = longest.iter().map(|(.., took)| *took);
        let most = times.clone().max().filter(|_| 3 * times.sum::<u64>() >= waited)?;
        longest.iter().find(|(.., took)| 3 * took >= most).map(|&(stage, node, _)| (stage, node))
    }
}

fn requests(counts: &[(u64, u64)]) -> u64 {
    counts.iter().map(|(_, count)| count).sum()
}

/// Describes the requests of these frames, if there were any.
fn figures<'a>(frames: impl Iterator<Item = &'a Frame>) -> Option<String> {
    let (mut counts, mut failed, mut longest) = (Vec::new(), 0, 0);
    for Frame { felt, .. } in frames {
        counts.extend(&felt.counts);
        (failed, longest) = (failed + felt.failed, longest.max(felt.longest));
    }
    counts.sort_unstable();
    let [median, p99] = [percentile(&counts, 50)?, percentile(&counts, 99)?];
    let [median, p99, longest] = [median, p99, longest].map(|it| time(it.min(longest)));
    let count = requests(&counts);
    let requests = if count == 1 { "request" } else { "requests" };
    let failed = if failed > 0 { format!(", {failed} failed") } else { String::new() };
    Some(format!("median {median}, p99 {p99}, maximum {longest} ({count} {requests}{failed})"))
}
