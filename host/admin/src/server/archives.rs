//! What a node knows of its cluster's archives. Archivers report to every member, outside of the
//! log. A node keeps the last report in a file, so that it still misses the archiver after a restart,
//! a restore or a takeover. Restore drills report in the same way.

mod drills;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use console::text;
use servers::group::api::Trouble;
use servers::os::clock;
use states::{Micros, Time};

use self::drills::Drills;
use crate::protocol::archives::{
    ArchiveStatus, Damage, DrillReport, FAILING, FILE, SILENT, save_json,
};
use crate::protocol::exposition::{Page, seconds};
use crate::protocol::resp::Reply;
use crate::server::node::Admin;

/// Time without a report after which an archiver counts as gone.
const TIMEOUT: Micros = Micros(30_000_000);
/// Interval at which the file is renewed.
const SAVE_INTERVAL: Micros = Micros(60_000_000);
const MOST_ARCHIVES: usize = 16;

/// The reports that a node has received.
#[derive(Default)]
pub(crate) struct Archives {
    /// By place, each with the time at which it came.
    reports: BTreeMap<String, (Time, ArchiveStatus)>,
    failing_since: Option<Time>,
    saved: Option<Time>,
    /// The kinds of the warnings that were logged last.
    logged: [Option<&'static str>; 2],
    drills: Drills,
}

impl Archives {
    /// Reads the last report. It counts as new, since the archiver could not reach a stopped node.
    pub fn load(data: &Path, cluster: &str) -> Archives {
        let mut archives = Archives { drills: Drills::load(data), ..Archives::default() };
        if let Some(report) = ArchiveStatus::stored_in(data) {
            // The archive of a predecessor has none of this cluster's writes.
            let restorable_us = report.restorable_us.filter(|_| report.cluster == cluster);
            archives.note(ArchiveStatus { problem: None, restorable_us, ..report }, clock::now());
        }
        archives
    }

    fn note(&mut self, report: ArchiveStatus, now: Time) {
        self.reports
            .retain(|_, (heard, known)| now - *heard < TIMEOUT && known.cluster == report.cluster);
        if self.reports.len() == MOST_ARCHIVES {
            self.reports.pop_first();
        }
        self.reports.insert(report.place.clone(), (now, report));
        let is_failing = self.reports.values().any(|(_, report)| report.problem.is_some());
        self.failing_since = is_failing.then(|| self.failing_since.unwrap_or(now));
    }

    fn last(&self) -> Option<&(Time, ArchiveStatus)> {
        self.reports.values().max_by_key(|(heard, _)| *heard)
    }

    fn has_outdated_archiver(&self) -> bool {
        self.reports.values().any(|(_, report)| report.is_outdated())
    }

    /// Returns the report to keep over a restart: the latest, but rather that of an archiver of an
    /// older version, which must go on holding the level back.
    fn to_keep(&self) -> Option<ArchiveStatus> {
        let kept =
            self.reports.values().max_by_key(|(heard, report)| (report.is_outdated(), *heard));
        kept.map(|(_, report)| report.clone())
    }

    /// Returns the reports, without the range of an archive whose damage the archiver has not seen.
    pub fn all(&self) -> Vec<ArchiveStatus> {
        let corrected = |(_, report): &(Time, ArchiveStatus)| {
            let is_damaged =
                self.drills.damage_unknown_to(report).any(|it| it.archive == report.place);
            let restorable_us = report.restorable_us.filter(|_| !is_damaged);
            ArchiveStatus { restorable_us, ..report.clone() }
        };
        self.reports.values().map(corrected).collect()
    }

    /// Returns the warning about the archivers, and that about the drills.
    pub fn warnings(&self, now: Time) -> [Option<Trouble>; 2] {
        [self.warning_about_archiver(now), self.drills.warning(clock::wall())]
    }

    fn warning_about_archiver(&self, now: Time) -> Option<Trouble> {
        let warning = |kind, since: Time, text: String| {
            Some(Trouble { kind, about: None, lasts: (now - since).0, text: text::plain(&text) })
        };
        let (heard, ArchiveStatus { place, .. }) = self.last()?;
        if now - *heard >= TIMEOUT {
            let text = format!(
                "the archiver of {place} has been silent for {} s, so new writes may not be backed \
                 up; start it, or run `raft archive --forget`",
                (now - *heard).0 / 1_000_000
            );
            return warning(SILENT, *heard, text);
        }
        let mut reports = self.reports.values().map(|(_, report)| report);
        let (place, problem) = reports.find_map(|it| Some((&it.place, it.problem.as_ref()?)))?;
        warning(FAILING, self.failing_since?, format!("the archiver of {place} fails: {problem}"))
    }

    pub fn log_changes(&mut self, now: Time) {
        for (warning, logged) in self.warnings(now).into_iter().zip(&mut self.logged) {
            let kind = warning.as_ref().map(|warning| warning.kind);
            match (warning, std::mem::replace(logged, kind)) {
                (Some(warning), earlier) if earlier != kind => log::warn!("{}", warning.text),
                (None, Some(earlier)) => log::info!("the backup warning {earlier} has cleared"),
                _ => {}
            }
        }
    }
}

/// The result of a report that was accepted.
#[derive(Default)]
struct Noted {
    /// The files are to be renewed.
    must_save: bool,
    /// What the archiver has yet to learn from drills.
    damage: Vec<Damage>,
}

impl Admin {
    /// Executes `RAFT.BACKUP REPORT`, or `RAFT.BACKUP FORGET` if there is no report.
    pub async fn note_archive(self: &Arc<Self>, json: Option<&[u8]>) -> Reply {
        let noted = json.map_or_else(|| Some(self.forget_reports()), |json| self.note_report(json));
        let Some(Noted { must_save, damage }) = noted else {
            let text = "ERR expected the report of this cluster's archiver or drill";
            return Reply::Error(text.into());
        };
        if must_save {
            let admin = Arc::clone(self);
            let saved = self.settings.pool.run(move || admin.save_reports()).await;
            if let Err(error) = saved.unwrap_or_else(|error| Err(std::io::Error::other(error))) {
                return Reply::Error(format!("ERR cannot save the report: {error}"));
            }
        }
        match damage.is_empty() {
            true => Reply::Status("OK".into()),
            false => Reply::Bulk(serde_json::to_vec(&damage).expect("texts and numbers")),
        }
    }

    fn forget_reports(&self) -> Noted {
        let mut archives = self.archives();
        *archives = Archives { logged: archives.logged, ..Archives::default() };
        self.mailbox.set_outdated_archiver(false);
        Noted { must_save: true, ..Noted::default() }
    }

    /// Returns `None` if the report is refused.
    fn note_report(&self, json: &[u8]) -> Option<Noted> {
        let json = Some(json).filter(|json| json.len() <= ArchiveStatus::MAX_SIZE)?;
        let (cluster, now) = (format!("{:016x}", self.settings.names.cluster.0), clock::now());
        let mut archives = self.archives();
        if let Ok(report) = serde_json::from_slice::<DrillReport>(json) {
            archives.drills.note(Some(report).filter(|it| it.cluster == cluster)?, clock::wall());
            return Some(Noted { must_save: true, ..Noted::default() });
        }
        let report = serde_json::from_slice::<ArchiveStatus>(json).ok();
        let report = report.filter(|it| it.cluster == cluster)?;
        let damage = archives.drills.damage_unknown_to(&report).cloned().collect();
        let was_outdated = archives.has_outdated_archiver();
        // A node that restarts without a leader gets no reports, and shows the saved one.
        let has_range = |it: &ArchiveStatus| it.restorable_us.is_some();
        let known = archives.reports.get(&report.place);
        let is_news = known.is_some_and(|(_, known)| has_range(known) != has_range(&report));
        archives.note(report, now);
        let has_changed = archives.has_outdated_archiver() != was_outdated;
        if has_changed {
            self.mailbox.set_outdated_archiver(!was_outdated);
        }
        let must_save = has_changed
            || is_news
            || archives.saved.is_none_or(|saved| now - saved >= SAVE_INTERVAL);
        if must_save {
            archives.saved = Some(now);
        }
        Some(Noted { must_save, damage })
    }

    fn save_reports(&self) -> io::Result<()> {
        static SAVING: Mutex<()> = Mutex::new(());
        let _alone = SAVING.lock();
        let last = self.archives().to_keep();
        let drills = Some(self.archives().drills.clone()).filter(|it| *it != Drills::default());
        save_json(&self.settings.data, FILE, last.as_ref())?;
        save_json(&self.settings.data, drills::FILE, drills.as_ref())
    }

    /// Returns the metrics of the drills, and of the archive that reaches furthest.
    pub fn archive_metrics(&self) -> String {
        let (mut page, all) = (Page::default(), self.archives().all());
        self.archives().drills.add_metrics(&mut page);
        if !all.is_empty() {
            let ranges = all.iter().filter_map(|report| report.restorable_us);
            let [from, to] = ranges.max_by_key(|[_, to]| *to).unwrap_or_default();
            page.gauge("raft_archived_from_seconds", "Unix time from which the archive restores.")
                .is(seconds(from));
            page.gauge(
                "raft_archived_until_seconds",
                "Unix time up to which it does; 0 if broken.",
            )
            .is(seconds(to));
        }
        page.text
    }

    pub(crate) fn archives(&self) -> MutexGuard<'_, Archives> {
        self.archives.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_a_warning_unless_another_archiver_has_taken_over() {
        let at = |second: u64| Time(second * 1_000_000);
        let report = |place: &str, problem: Option<&str>| ArchiveStatus {
            place: place.into(),
            problem: problem.map(Into::into),
            ..ArchiveStatus::default()
        };
        let kind = |archives: &Archives, second| {
            archives.warning_about_archiver(at(second)).map(|it| it.kind)
        };
        let mut archives = Archives::default();
        assert_eq!(kind(&archives, 1_000), None);
        archives.note(report("a", Some("full\x1b")), at(0));
        archives.note(report("b", None), at(10));
        assert!(
            archives.warning_about_archiver(at(11)).unwrap().text.ends_with("a fails: full\\u{1b}")
        );
        archives.note(report("b", None), at(35));
        assert_eq!((kind(&archives, 64), archives.all().len()), (None, 1));
        assert_eq!([65, 1_000_000].map(|second| kind(&archives, second)), [Some(SILENT); 2]);
    }
}
