//! What holds a node's thread up: its own work, or its host. Times are in microseconds.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use servers::os::{cgroups, clock, lazy_timer, polled_kernel_file};
use states::{Micros, Time};

use crate::server::metrics::process;

/// Time between two checks that the thread is responsive.
const TICK: Duration = Duration::from_millis(20);
/// The runtime's timers round up to milliseconds.
const TIMER_SLACK: Micros = Micros(2_000);

/// The measurements of one frame of the record. Those that the system does not provide are 0.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Host {
    /// The longest time for which the thread did not look at its sockets.
    pub lag: u64,
    /// The longest part of such a time in which it did not run.
    pub pause: u64,
    /// The sum of these parts.
    pub paused: u64,
    /// The thread's CPU time.
    pub ran: u64,
    /// The time for which it was ready to run, but had no CPU.
    pub starved: u64,
    /// The time for which a CPU quota held the process back, summed over all CPUs.
    pub throttled: u64,
    /// The process's page faults that needed the disk.
    pub faults: u64,
    /// The new TCP segments of the whole network namespace.
    pub segments: u64,
    /// The segments that it has sent again.
    pub retransmitted: u64,
}

/// Turns the system's totals into measurements for each frame. Must stay on the node's thread.
#[derive(Debug, Default)]
pub(super) struct Meter {
    totals: Option<[u64; 6]>,
    host: Host,
}

impl Meter {
    pub fn note_lag(&mut self, Micros(lag): Micros, Micros(pause): Micros) {
        self.host.lag = self.host.lag.max(lag);
        self.host.pause = self.host.pause.max(pause);
        self.host.paused += pause;
    }

    /// Returns what was measured since the last call.
    pub fn take(&mut self) -> Host {
        let read = |path: &Path| polled_kernel_file(path).unwrap_or_default();
        let snmp = read("/proc/self/net/snmp".as_ref());
        let totals = [
            Some(clock::thread_time().0),
            process::processor_wait(),
            Some(throttled(read)),
            process::major_faults(),
            tcp_counter(&snmp, "OutSegs"),
            tcp_counter(&snmp, "RetransSegs"),
        ];
        let totals = totals.map(Option::unwrap_or_default);
        let before = self.totals.replace(totals).unwrap_or(totals);
        let [ran, starved, throttled, faults, segments, retransmitted] =
            std::array::from_fn(|at| totals[at].saturating_sub(before[at]));
        let lags = std::mem::take(&mut self.host);
        Host { ran, starved, throttled, faults, segments, retransmitted, ..lags }
    }
}

/// Measures how late the thread runs a timer, since sockets wait just as long. Never returns.
///
/// `announce` gets the time by which a responsive thread has looked at its sockets again. `note` gets
/// each delay beyond that, and the part of it in which the thread did not run. While `is_quiet`,
/// the thread is not woken for this, and only delays beyond [`lazy_timer::SLACK`] are noticed.
pub(crate) async fn watch_lag(
    is_quiet: impl Fn() -> bool,
    announce: impl Fn(Time),
    note: impl Fn(Micros, Micros),
) {
    let lap = |(due, ran): (Time, Time)| {
        let now = (clock::now(), clock::thread_time());
        let (lag, Micros(work)) = (now.0 - due, now.1 - ran);
        note(lag, Micros(lag.0.saturating_sub(work)));
        now
    };
    loop {
        let is_quiet = is_quiet();
        let longest = if is_quiet { TICK + lazy_timer::SLACK } else { TICK };
        let (due, ran) = (clock::now() + longest.into() + TIMER_SLACK, clock::thread_time());
        announce(due);
        match is_quiet {
            true => lazy_timer::sleep(TICK).await,
            false => tokio::time::sleep(TICK).await,
        }
        if clock::now() > due {
            let woken = lap((due, ran));
            // The runtime may have polled its sockets before the delay. What has arrived in it must
            // be read before the next announcement.
            tokio::task::yield_now().await;
            lap(woken);
        }
    }
}

/// Returns the throttled time of all cgroups above the process that have a quota. The statistics of
/// the others are not read, since the kernel sums them over all groups below.
fn throttled(read: impl Fn(&Path) -> String) -> u64 {
    let versions =
        [("cpu.max", "throttled_usec ", 1), ("cpu.cfs_quota_us", "throttled_time ", 1_000)];
    let of_group = |group: &Path, (quota, field, per_micro): (&str, &str, u64)| {
        read(&group.join(quota)).split_whitespace().next()?.parse::<u64>().ok()?;
        let statistics = read(&group.join("cpu.stat"));
        let total = statistics.lines().find_map(|line| line.strip_prefix(field))?;
        Some(total.parse::<u64>().ok()? / per_micro)
    };
    let groups = cgroups::directories(&read(cgroups::MEMBERSHIP.as_ref()), "cpu");
    groups.iter().flat_map(|group| versions.map(|it| of_group(group, it))).flatten().sum()
}

/// Each protocol has a line of names, and then one of values.
fn tcp_counter(snmp: &str, name: &str) -> Option<u64> {
    let mut lines = snmp.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
    lines.next()?.zip(lines.next()?).find(|(known, _)| *known == name)?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttling_counts_in_both_versions_and_above_the_process() {
        let files = [
            ("/proc/self/cgroup", "3:cpu,cpuacct:/docker/1f\n0::/pod/node\n"),
            ("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "5000\n"),
            ("/sys/fs/cgroup/cpu/cpu.stat", "nr_throttled 1\nthrottled_time 7000\n"),
            ("/sys/fs/cgroup/pod/cpu.max", "5000 100000\n"),
            ("/sys/fs/cgroup/pod/cpu.stat", "usage_usec 1\nthrottled_usec 30\n"),
            ("/sys/fs/cgroup/pod/node/cpu.max", "max 100000\n"),
            ("/sys/fs/cgroup/pod/node/cpu.stat", "throttled_usec 500\n"),
        ];
        let read = |path: &Path| {
            let found = files.iter().find(|(name, _)| Path::new(name) == path);
            found.map_or("", |(_, text)| text).to_owned()
        };
        assert_eq!(throttled(read), 37);
    }

    #[test]
    fn a_counter_of_tcp_is_found_by_its_name() {
        let snmp = "Ip: OutSegs\nIp: 1\nTcp: MaxConn OutSegs RetransSegs\nTcp: -1 900 8\n";
        assert_eq!(
            ["OutSegs", "RetransSegs"].map(|it| tcp_counter(snmp, it)),
            [Some(900), Some(8)]
        );
    }
}
