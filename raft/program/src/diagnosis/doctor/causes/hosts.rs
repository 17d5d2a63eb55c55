//! Causes of latency on a node's host: its CPU, its memory and its disk.

use admin::server::record::Host;

use super::super::evidence::{Frame, MILLISECOND, SECOND, format_micros};
use super::{CauseSearch, Finding, combine_observations, percent};

pub const OVERLOAD: &str = "overload";

/// Throttled time per second from which a CPU quota is reported.
const THROTTLED_THRESHOLD: u64 = 100 * MILLISECOND;
/// Time per second spent waiting for a CPU from which a node is short of CPU.
const STARVED_THRESHOLD: u64 = 200 * MILLISECOND;
/// Time per second spent running or waiting for a CPU from which a node is overloaded.
const OVERLOAD_THRESHOLD: u64 = 700 * MILLISECOND;
/// Minimum length of a pause that is not just scheduling delay.
const MIN_PAUSE: u64 = 40 * MILLISECOND;
/// Number of major page faults per second from which a pause is attributed to paging.
const PAGE_FAULT_THRESHOLD: u64 = 20;
const SLOW_SYNC: u64 = 25 * MILLISECOND;
const STALLED_SYNC: u64 = 100 * MILLISECOND;
/// A write rate that any disk achieves, in bytes per microsecond.
const MIN_DISK_RATE: u64 = 50;

#[derive(PartialEq, Eq)]
enum Pause {
    Throttled,
    Paging,
    Starved,
    Stopped,
}

/// Returns why the node's thread did not run, if it was paused for long.
fn pause(frame: &Frame) -> Option<Pause> {
    let Host { pause, paused, throttled, faults, starved, .. } = frame.host;
    match () {
        () if pause < MIN_PAUSE => None,
        () if 2 * throttled >= paused => Some(Pause::Throttled),
        () if faults >= PAGE_FAULT_THRESHOLD => Some(Pause::Paging),
        () if 2 * starved >= paused => Some(Pause::Starved),
        () => Some(Pause::Stopped),
    }
}

fn is_throttled(frame: &Frame) -> bool {
    frame.host.throttled >= THROTTLED_THRESHOLD || pause(frame) == Some(Pause::Throttled)
}

pub fn throttled(search: &CauseSearch) -> Option<Finding> {
    let seen = search.in_frames(|node, frame| {
        let share = percent(frame.per_second(frame.host.throttled));
        is_throttled(frame).then(|| (share, format!("node {node} for {share}% of the time")))
    });
    let advice = "Raise or remove the CPU limit of its container or service.";
    combine_observations(
        "cpu-throttled",
        &seen,
        |nodes| format!("a CPU quota throttles {nodes}."),
        advice,
    )
}

pub fn paging(search: &CauseSearch) -> Option<Finding> {
    let seen = search.in_frames(|node, frame| {
        let faults = frame.per_second(frame.host.faults);
        let text = || format!("node {node} pages memory in from disk {faults} times per second");
        (pause(frame)? == Pause::Paging).then(|| (faults, text()))
    });
    let advice = "Its host or container is short of memory. Give it more, or turn swapping off.";
    combine_observations("paging", &seen, |nodes| nodes + ".", advice)
}

pub fn paused(search: &CauseSearch) -> Option<Finding> {
    let seen = search.in_frames(|node, frame| {
        let longest = frame.host.pause;
        let text = || format!("node {node} was paused for {} at a time", format_micros(longest));
        (pause(frame)? == Pause::Stopped).then(|| (longest, text()))
    });
    let advice = "Check what is pausing the process or its virtual machine: a signal, a debugger, \
         a snapshot, or stolen CPU time.";
    combine_observations("paused", &seen, |nodes| nodes + ".", advice)
}

/// Detects that other processes take the CPU, regardless of the node's own load.
pub fn cpu_contention(search: &CauseSearch) -> Option<Finding> {
    lacks_cpu(search, |frame, ran, starved| {
        starved >= 2 * ran && (starved >= STARVED_THRESHOLD || pause(frame) == Some(Pause::Starved))
    })
}

pub fn overload(search: &CauseSearch) -> Option<Finding> {
    lacks_cpu(search, |frame, ran, starved| {
        (ran + starved >= OVERLOAD_THRESHOLD || starved >= STARVED_THRESHOLD)
            && !search.explains(frame.ago)
    })
}

fn lacks_cpu(search: &CauseSearch, holds: impl Fn(&Frame, u64, u64) -> bool) -> Option<Finding> {
    let seen = search.in_frames(|node, frame| {
        let [ran, starved] = [frame.host.ran, frame.host.starved].map(|it| frame.per_second(it));
        let (busy, waits) = (percent(ran), percent(starved));
        let text = || format!("node {node} (busy {busy}%, waiting for a CPU {waits}%)");
        (!is_throttled(frame) && holds(frame, ran, starved)).then(|| (ran + starved, text()))
    });
    let advice = "Check that each node has a free core, or reduce the load. INFO commandstats shows \
                  what clients send.";
    combine_observations(
        OVERLOAD,
        &seen,
        |nodes| format!("there is not enough CPU time on {nodes}."),
        advice,
    )
}

pub fn slow_disk(search: &CauseSearch) -> Option<Finding> {
    let seconds = search.evidence.nodes.iter().flat_map(|node| &node.measured.seconds);
    let seen = search.in_frames(|node, frame| {
        let near = seconds.clone().filter(|it| it.ago.abs_diff(frame.ago) <= SECOND);
        let written = near.flat_map(|it| {
            [it.client.as_ref().map(|it| it.received), it.large.as_ref().map(|it| it.received)]
        });
        let (sync, writing) =
            (&frame.stages.sync, written.flatten().max().unwrap_or(0) / MIN_DISK_RATE);
        let (mean, excuse) = (sync.mean()?, frame.host.pause * 3 / 2);
        if mean >= SLOW_SYNC + excuse + writing / sync.count() {
            return Some((mean, format!("{} on node {node}", format_micros(mean))));
        }
        let text = || {
            format!("at times over {} on node {node}", format_micros(sync.longest_lower_bound()))
        };
        (frame.time_without_pause(sync) >= STALLED_SYNC + writing).then(|| (mean, text()))
    });
    let cause =
        |times| format!("a disk sync takes {times}. Each write waits for the disks of a majority.");
    let advice = "Use `iostat -x 1` to check what else is using the disk, or move the data to a \
                  faster disk.";
    combine_observations("slow-disk", &seen, cause, advice)
}
