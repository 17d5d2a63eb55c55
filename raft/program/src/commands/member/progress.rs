//! Watches a change of the members until it has ended, and shows how far a new member has got.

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
/// Time between two lines about a change that takes longer.
const TOLD: Duration = Duration::from_secs(2);
/// Time without an answer of a leader after which the command gives up.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// Shows how a change goes on, until it has ended.
///
/// # Errors
/// If the leader has taken the change back, or a new member cannot be promoted for a long time.
pub fn until_it_ends(before: &ClusterStatus, plan: &Plan) -> anyhow::Result<()> {
    let mut cluster =
        Cluster::new(Some(&plan.addresses(before).join(",")))?.with_id(&before.cluster);
    let (begun, mut told) = (Instant::now(), Instant::now());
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
        if told.elapsed() >= TOLD {
            told = Instant::now();
            print::line(format!("node {} has {}", new.name, now.describe(begin, since.elapsed())))?;
        }
    }
}

/// What a new member has of what it needs: first, perhaps, of a snapshot in bytes, then of the log
/// in entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Progress {
    is_snapshot: bool,
    has: u64,
    of: u64,
}

impl Progress {
    fn read(status: &ClusterStatus, new: &MemberStatus) -> Progress {
        if let Some(part) = new.snapshot {
            return Progress { is_snapshot: true, has: part.bytes, of: part.of };
        }
        let last = status.members.iter().filter_map(|member| member.last).max().unwrap_or(0);
        Progress { is_snapshot: false, has: new.matched.unwrap_or(0), of: last }
    }

    /// Describes it, with the pace since an earlier moment.
    fn describe(self, before: Progress, span: Duration) -> String {
        let Progress { is_snapshot, has, of } = self;
        let amount = match is_snapshot {
            true => format!("{} of {} of a snapshot", rounded_size(has), rounded_size(of)),
            false => format!("{has} of {of} entries"),
        };
        let pace = has.saturating_sub(before.has) as f64 / span.as_secs_f64();
        if pace < 1.0 {
            return amount;
        }
        let left = of.saturating_sub(has) as f64 / pace;
        let pace = if is_snapshot { rounded_size(pace as u64) } else { format!("{pace:.0}") };
        format!("{amount}, {pace} per second, {left:.0} s left")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_how_much_is_there_how_fast_it_comes_and_how_long_it_takes() {
        let log = |has| Progress { is_snapshot: false, has, of: 5_000 };
        let two = Duration::from_secs(2);
        assert_eq!(
            log(3_000).describe(log(1_000), two),
            "3000 of 5000 entries, 1000 per second, 2 s left"
        );
        assert_eq!(log(3_000).describe(log(3_000), two), "3000 of 5000 entries");
        let snapshot = |mib: u64| Progress { is_snapshot: true, has: mib << 20, of: 96 << 20 };
        assert_eq!(
            snapshot(64).describe(snapshot(0), two),
            "64.0 MiB of 96.0 MiB of a snapshot, 32.0 MiB per second, 1 s left"
        );
    }
}
