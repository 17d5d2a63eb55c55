//! Merges the warnings and the archive reports of all nodes, for `raft status` and `raft doctor`.

use std::cmp::Reverse;

use admin::protocol::archives::{self, ArchiveStatus};
use backup::selection::until::time;
use client::status::{ClusterStatus, TroubleStatus};
use console::text;
use messages::Level;
use states::WallTime;

/// The kinds of warnings that concern the whole cluster, and that all nodes report alike.
const CLUSTER_WIDE_KINDS: [&str; 3] = ["link", archives::SILENT, archives::FAILING];

/// Returns the problems that any node reports, each once. The leader's reports come first, so other
/// nodes' reports on the same problem are left out.
pub fn warnings(
    leader: Option<&ClusterStatus>,
    answers: &[&ClusterStatus],
    asked: &ClusterStatus,
) -> Vec<TroubleStatus> {
    let mut found: Vec<TroubleStatus> = Vec::new();
    let all = leader.into_iter().chain(answers.iter().copied()).chain([asked]);
    for warning in all.flat_map(|answer| &answer.troubles) {
        let is_known = |known: &TroubleStatus| {
            let is_same = known.kind == warning.kind || warning.kind == "unreached";
            match &warning.about {
                Some(_) => is_same && known.about == warning.about,
                None => {
                    is_same
                        && (known.node == warning.node
                            || CLUSTER_WIDE_KINDS.contains(&&*warning.kind))
                }
            }
        };
        if !found.iter().any(is_known) {
            found.push(warning.clone());
        }
    }
    if let Some(health) = leader.and_then(|leader| leader.health.as_ref()) {
        found.iter_mut().for_each(|it| drop_outdated_tolerance(&mut it.text, health.survives));
    }
    found
}

/// Removes the fault tolerance from the end of a warning, unless it still holds. A warning outlasts
/// its cause by some seconds, and keeps its last text.
fn drop_outdated_tolerance(text: &mut String, survives: i64) {
    if let Some((problem, tolerance)) = text.rsplit_once("; the cluster survives ")
        && !tolerance.starts_with(&format!("{survives} "))
    {
        text.truncate(problem.len());
    }
}

/// Explains that nodes of this version refuse clients at the cluster's level, if they do. A leader of
/// an older version does not know that.
pub fn level_problem(status: &ClusterStatus) -> Option<String> {
    let (level, needed) = (status.level?, Level::OLDEST_SERVED);
    (status.leader.is_some() && level < needed.0).then(|| {
        format!(
            "the cluster is at level {level}, and this version refuses clients below level {needed}"
        )
    })
}

/// Returns the newest report for each archive. A node that was down may have an outdated report, so
/// a report that the archive is broken takes precedence.
pub fn newest_reports<'a>(all: impl Iterator<Item = &'a ArchiveStatus>) -> Vec<&'a ArchiveStatus> {
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|it| (&it.place, it.restorable_us.map(|[_, to]| Reverse(to))));
    all.dedup_by_key(|it| &it.place);
    all
}

/// Returns a line for each archive with the time range that it can restore.
pub fn archive_lines<'a>(all: impl Iterator<Item = &'a ArchiveStatus>) -> Vec<String> {
    let line = |report: &ArchiveStatus| {
        let place = text::plain(&report.place);
        let Some([from, to]) = report.restorable_us else {
            return format!("archive {place} cannot restore the latest writes");
        };
        let [from, to] = [from, to].map(WallTime);
        let note = if report.cannot_delete { "; its old files cannot be deleted" } else { "" };
        format!("archive {place} restores from {} to {}{note}", time(from), time(to))
    };
    newest_reports(all).into_iter().map(line).collect()
}
