//! Watches a membership change until it is complete, and shows a new member's progress.

use std::thread;
use std::time::{Duration, Instant};

use admin::client::members::{self, Plan};
use client::cluster::Cluster;
use client::status::{self, ClusterStatus, MemberStatus};
use console::exit::{self, Failure};
use console::units::rounded_size;
use console::{print, text};

use super::RETRY_TIMEOUT;

/// Interval between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between progress lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How long the command keeps waiting while no leader answers.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// Prints the progress of a membership change until it is complete.
///
/// # Errors
/// Fails if the leader has rolled the change back, or a new member cannot be promoted for long.
pub fn wait_until_done(before: &ClusterStatus, plan: &Plan) -> anyhow::Result<()> {
    let mut cluster =
        Cluster::new(Some(&plan.addresses(before).join(",")))?.with_id(&before.cluster);
    let (begun, mut last_report) = (Instant::now(), Instant::now());
    let mut first: Option<(Instant, Progress)> = None;
    let (mut blocked_since, mut heard) = (None, begun);
    loop {
        thread::sleep(POLL_INTERVAL);
        // While a leader is removed, there may be none for a moment.
        let status = match status::ask_leader(&mut cluster) {
            Ok(status) => status,
            Err(_) if heard.elapsed() < SILENCE_TIMEOUT => continue,
            Err(failure) => {
                let text = format!(
                    "the change was ordered and may still complete, but cannot be watched: {failure}"
                );
                return Err(Failure::new(exit::UNAVAILABLE, text).into());
            }
        };
        heard = Instant::now();
        if plan.is_done(&status)? {
            let (seconds, voters) =
                (begun.elapsed().as_secs_f64(), members::describe_voters(&status));
            return Ok(print::line(format!("done after {seconds:.1} s: {voters}"))?);
        }
        let Some(new) = plan.new_voter(&status) else { continue };
        let problem = plan.promotion_problem(&status);
        blocked_since = blocked_since.or(Some(Instant::now())).filter(|_| problem.is_some());
        if let Some(problem) = problem
            && blocked_since.is_some_and(|since| since.elapsed() >= RETRY_TIMEOUT)
        {
            return Err(Failure::new(exit::UNAVAILABLE, text::plain(&problem)).into());
        }
        let now = Progress::read(&status, new);
        let same = first.filter(|(_, first)| first.is_snapshot == now.is_snapshot);
        let (since, begin) = *first.insert(same.unwrap_or_else(|| (Instant::now(), now)));
        if last_report.elapsed() >= REPORT_INTERVAL {
            last_report = Instant::now();
            print::line(format!("node {} has {}", new.name, now.describe(begin, since.elapsed())))?;
        }
    }
}

/// How far a new member has caught up: first in bytes of a snapshot, if it needs one, and then in
/// log entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Progress {
    is_snapshot: bool,
    done: u64,
    of: u64,
}

impl Progress {
    fn read(status: &ClusterStatus, new: &MemberStatus) -> Progress {
        if let Some(part) = new.snapshot {
            return Progress { is_snapshot: true, done: part.bytes, of: part.of };
        }
        let last = status.members.iter().filter_map(|member| member.last).max().unwrap_or(0);
        Progress { is_snapshot: false, done: new.matched.unwrap_or(0), of: last }
    }

    /// Describes the progress, with the rate since `before`, which was measured `span` ago.
    fn describe(self, before: Progress, span: Duration) -> String {
        let Progress { is_snapshot, done, of } = self;
        let amount = match is_snapshot {
            true => format!("{} of {} of a snapshot", rounded_size(done), rounded_size(of)),
            false => format!("{done} of {of} entries"),
        };
        let rate = done.saturating_sub(before.done) as f64 / span.as_secs_f64();
        if rate < 1.0 {
            return amount;
        }
        let left = of.saturating_sub(done) as f64 / rate;
        let rate = if is_snapshot { rounded_size(rate as u64) } else { format!("{rate:.0}") };
        format!("{amount}, {rate} per second, {left:.0} s left")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_how_much_is_there_how_fast_it_comes_and_how_long_it_takes() {
        let log = |done| Progress { is_snapshot: false, done, of: 5_000 };
        let two = Duration::from_secs(2);
        assert_eq!(
            log(3_000).describe(log(1_000), two),
            "3000 of 5000 entries, 1000 per second, 2 s left"
        );
        assert_eq!(log(3_000).describe(log(3_000), two), "3000 of 5000 entries");
        let snapshot = |mib: u64| Progress { is_snapshot: true, done: mib << 20, of: 96 << 20 };
        assert_eq!(
            snapshot(64).describe(snapshot(0), two),
            "64.0 MiB of 96.0 MiB of a snapshot, 32.0 MiB per second, 1 s left"
        );
    }
}
