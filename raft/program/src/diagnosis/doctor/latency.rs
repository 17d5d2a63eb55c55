//! Decides whether clients have waited too long, when, and in which stage. `docs/doctor.md` states
//! the thresholds.

use admin::server::record::{Felt, percentile};
use console::units::duration_text;

use super::distance;
use super::evidence::{Evidence, ExaminedNode, Frame, MILLISECOND, SECOND, format_micros, median};

/// The latency threshold for nodes with a negligible round-trip time.
pub const BASE_THRESHOLD: u64 = 50 * MILLISECOND;
/// Number of round trips to allow for each request, since it may wait for one replication round to
/// end before its own begins.
const ROUND_TRIPS_PER_REQUEST: u64 = 2;
/// Size of the sliding window, in seconds. Latency is bad if half of a window's seconds are above
/// the threshold, and at least [`MIN_SLOW_SECONDS`].
const WINDOW_SECONDS: usize = 10;
pub const MIN_SLOW_SECONDS: usize = 3;
/// By how much a single request must exceed the threshold to count as a stall. Stalled clients send
/// few requests, which percentiles miss, so latency is also bad if the longest stalls of each
/// second add up to [`MIN_TOTAL_STALL`].
const STALL_MARGIN: u64 = 150 * MILLISECOND;
const MIN_TOTAL_STALL: u64 = 500 * MILLISECOND;
/// Tolerance when matching the times of two measurements of the same event.
const TIME_TOLERANCE: u64 = 1_500 * MILLISECOND;

/// The latency at one node.
struct NodeLatency<'a> {
    node: &'a ExaminedNode,
    threshold: u64,
    /// The frames in which the node's clients waited too long, excluding noise.
    slow: Vec<&'a Frame>,
}

impl<'a> NodeLatency<'a> {
    fn of(evidence: &Evidence, node: &'a ExaminedNode) -> NodeLatency<'a> {
        let allowance = ROUND_TRIPS_PER_REQUEST * distance::request_baseline(evidence, node.name());
        let threshold = BASE_THRESHOLD + allowance;
        let is_above = |frame: &&Frame| {
            let Felt { counts, failed, longest, tail, .. } = &frame.felt;
            let p99 = tail.or(percentile(counts, 99)).map(|it| it.min(*longest));
            p99 > Some(threshold) || 100 * failed >= requests(counts)
        };
        let is_stall = |frame: &&Frame| frame.felt.longest > threshold + STALL_MARGIN;
        let frames = node.measured.frames.iter();
        let active = Vec::from_iter(frames.filter(|it| !it.felt.counts.is_empty()));
        let lasts = active.windows(active.len().clamp(1, WINDOW_SECONDS)).any(|stretch| {
            stretch.iter().copied().filter(is_above).count()
                >= MIN_SLOW_SECONDS.max(stretch.len() / 2)
        });
        let stalls = active.iter().copied().filter(is_stall);
        let has_stalls =
            stalls.map(|it| it.felt.longest - allowance).sum::<u64>() >= MIN_TOTAL_STALL;
        let is_slow =
            |it: &&Frame| (lasts && is_above(it)) || ((lasts || has_stalls) && is_stall(it));
        NodeLatency { node, threshold, slow: active.into_iter().filter(is_slow).collect() }
    }
}

/// The latency at all nodes.
pub struct Latency<'a> {
    evidence: &'a Evidence,
    nodes: Vec<NodeLatency<'a>>,
}

impl<'a> Latency<'a> {
    pub fn of(evidence: &'a Evidence) -> Latency<'a> {
        let nodes = evidence.nodes.iter().map(|node| NodeLatency::of(evidence, node)).collect();
        Latency { evidence, nodes }
    }

    /// Iterates over the frames of all nodes in which clients waited too long.
    pub fn slow_frames(&self) -> impl Iterator<Item = &'a Frame> + Clone {
        self.nodes.iter().flat_map(|it| it.slow.iter().copied())
    }

    /// Returns the highest number of slow frames at any one node.
    pub fn slow_seconds(&self) -> usize {
        self.nodes.iter().map(|it| it.slow.len()).max().unwrap_or(0)
    }

    /// Returns whether a measurement that ended `ago` microseconds ago coincides with a slow frame,
    /// and so may explain it.
    pub fn is_slow_at(&self, ago: u64) -> bool {
        let covers = |it: &Frame| {
            ago + TIME_TOLERANCE >= it.ago && ago <= it.ago + it.felt.longest + TIME_TOLERANCE
        };
        self.slow_frames().any(covers)
    }

    /// Returns a line with the latency statistics of all nodes together, and then a line for each
    /// slow node.
    pub fn lines(&self) -> Vec<String> {
        let period = duration_text(self.evidence.period);
        let Some(figures) = format_statistics(self.evidence.frames()) else {
            return vec![format!("Client latency: no request was measured in the last {period}.")];
        };
        let thresholds = self.nodes.iter().map(|it| it.threshold);
        let [least, most] =
            [thresholds.clone().min(), thresholds.max()].map(Option::unwrap_or_default);
        let threshold = match most == least {
            true => format_micros(most),
            false => format!(
                "{} to {}, depending on the node's distance",
                format_micros(least),
                format_micros(most)
            ),
        };
        let all =
            format!("Client latency in the last {period}: {figures}. Threshold: {threshold}.");
        [all].into_iter().chain(self.nodes.iter().filter_map(|it| self.slow_line(it))).collect()
    }

    fn slow_line(&self, NodeLatency { node, slow, .. }: &NodeLatency) -> Option<String> {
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
        let mut what = format!("the slowest requests typically took {}", format_micros(waited));
        if let failed @ 1.. = slow.iter().map(|it| it.felt.failed).sum::<u64>() {
            what += &format!(", and {failed} failed");
        }
        Some(format!(
            "Too slow on node {name} for {seconds:.0} s: {what}. The time was spent {place}."
        ))
    }

    /// Returns the stage that delayed the requests of these frames, and its node. Returns `None` if
    /// all stages together account for too little of the time `waited`.
    fn slowest_stage(&self, slow: &[&Frame], waited: u64) -> Option<(&'static str, &'a str)> {
        type Stage = (&'static str, fn(&Frame) -> u64);
        // The order matters: each stage's time may include the times of the stages listed before
        // it.
        const STAGES: [Stage; 5] = [
            ("apply", |it| it.time_without_pause(&it.stages.apply)),
            ("socket", |it| it.host.lag),
            ("sync", |it| it.stages.sync.longest_lower_bound()),
            ("queue", |it| it.stages.queue.longest_lower_bound()),
            ("replication", |it| it.stages.replication.longest_lower_bound()),
        ];
        let longest = STAGES.into_iter().filter_map(|(stage, took)| {
            let of_node = |node: &'a ExaminedNode| {
                let around = |slow: &&Frame| {
                    let frames = node.measured.frames.iter();
                    let near = frames.filter(|it| it.ago.abs_diff(slow.ago) <= TIME_TOLERANCE);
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

/// Formats the latency statistics of these frames, or returns `None` if they have no requests.
fn format_statistics<'a>(frames: impl Iterator<Item = &'a Frame>) -> Option<String> {
    let (mut counts, mut failed, mut longest) = (Vec::new(), 0, 0);
    for Frame { felt, .. } in frames {
        counts.extend(&felt.counts);
        (failed, longest) = (failed + felt.failed, longest.max(felt.longest));
    }
    counts.sort_unstable();
    let [median, p99] = [percentile(&counts, 50)?, percentile(&counts, 99)?];
    let [median, p99, longest] = [median, p99, longest].map(|it| format_micros(it.min(longest)));
    let count = requests(&counts);
    let requests = if count == 1 { "request" } else { "requests" };
    let failed = if failed > 0 { format!(", {failed} failed") } else { String::new() };
    Some(format!("median {median}, p99 {p99}, maximum {longest} ({count} {requests}{failed})"))
}
