//! Merges the warnings and the archive reports of all nodes, for `raft status` and `raft doctor`.

use std::cmp::Reverse;

use admin::protocol::archives::{self, ArchiveStatus};
use backup::selection::until::time;
use client::status::{ClusterStatus, TroubleStatus};
use console::text;
use states::WallTime;

/// The kinds of warnings that all nodes report alike.
const OF_CLUSTER: [&str; 3] = ["link", archives::SILENT, archives::FAILING];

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
                    is_same && (known.node == warning.node || OF_CLUSTER.contains(&&*warning.kind))
                }
            }
        };
        if !found.iter().any(is_known) {
            found.push(warning.clone());
        }
    }
    found
}

/// Returns one report for each archive. Nodes that were away may have older ones, so a report that
/// the archive is broken counts first.
pub fn newest_reports<'a>(all: impl Iterator<Item = &'a ArchiveStatus>) -> Vec<&'a ArchiveStatus> {
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|it| (&it.place, it.restorable_us.map(|[_, to]| Reverse(to))));
    all.dedup_by_key(|it| &it.place);
    all
}

/// Says for each archive from when to when it can be restored.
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
