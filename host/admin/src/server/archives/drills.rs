//! What a node knows of restore drills. A drill is a short process that Prometheus cannot scrape, so
//! it reports its outcome to every member. Each place has its own result.

use std::path::Path;

use console::text;
use serde::{Deserialize, Serialize};
use servers::group::api::Trouble;
use states::WallTime;

use crate::protocol::archives::{ArchiveStatus, Damage, DrillReport, read_json};
use crate::protocol::exposition::{Page, seconds};

/// The file in the data directory that keeps [`Drills`].
pub const FILE: &str = "last-drill.json";

/// Maximum number of places whose result is kept.
const MOST_PLACES: usize = 32;

/// Times are microseconds since 1970, by this node's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drills {
    /// The last drill that passed, at any place.
    last_success_us: u64,
    /// Ordered by the time of their last drill.
    #[serde(default)]
    places: Vec<LastDrill>,
}

/// The last drill of one place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LastDrill {
    report: DrillReport,
    time_us: u64,
    last_success_us: u64,
}

/// Version 0.5.0 kept one failure for all places: its time, and the text of the warning.
#[derive(Deserialize)]
struct SingleResult {
    failure: (u64, String),
}

fn name(report: &DrillReport) -> &str {
    report.place.as_ref().unwrap_or(&report.drilled)
}

/// A result that 0.5.0 has stored has only the name that the user has typed.
fn is_same_place(one: &DrillReport, other: &DrillReport) -> bool {
    match one.place.as_ref().zip(other.place.as_ref()) {
        Some((one, other)) => one == other,
        None => one.drilled == other.drilled,
    }
}

impl Drills {
    pub fn load(data: &Path) -> Drills {
        Drills::of_json(&read_json(data, FILE).unwrap_or_default())
    }

    fn of_json(json: &serde_json::Value) -> Drills {
        let mut drills = Drills::deserialize(json).unwrap_or_default();
        if let Ok(SingleResult { failure: (time_us, text) }) = SingleResult::deserialize(json)
            && let Some(rest) = text.strip_prefix("the last restore drill of ")
            && let Some((drilled, why)) = rest.split_once(" has failed: ")
        {
            let (drilled, failure) = (drilled.to_owned(), Some(why.to_owned()));
            let report = DrillReport { drilled, failure, ..DrillReport::default() };
            drills.places.push(LastDrill {
                report,
                time_us,
                last_success_us: drills.last_success_us,
            });
        }
        drills
    }

    /// Replaces the result of the report's place. A success also replaces those of the archives and
    /// backups in that place, which may be deleted before anyone drills them again.
    pub fn note(&mut self, mut report: DrillReport, now: WallTime) {
        let earlier = self.places.extract_if(.., |it| is_same_place(&it.report, &report)).last();
        let mut last_success_us = earlier.as_ref().map_or(0, |it| it.last_success_us);
        if report.failure.is_none() {
            (self.last_success_us, last_success_us) = (now.0, now.0);
            self.places.retain(|it| it.report.parent.as_deref() != Some(name(&report)));
        } else if report.damage.is_none() {
            report.damage = earlier.and_then(|it| it.report.damage);
        }
        if self.places.len() >= MOST_PLACES {
            let oldest_success = self.places.iter().position(|it| it.report.failure.is_none());
            self.places.remove(oldest_success.unwrap_or(0));
        }
        self.places.push(LastDrill { report, time_us: now.0, last_success_us });
    }

    fn failed(&self) -> impl DoubleEndedIterator<Item = &LastDrill> {
        self.places.iter().filter(|it| it.report.failure.is_some())
    }

    /// Returns the damage that drills have found, and of which an archiver does not know yet.
    pub fn damage_unknown_to(&self, archiver: &ArchiveStatus) -> impl Iterator<Item = &Damage> {
        let all = self.failed().filter_map(|it| it.report.damage.as_ref());
        all.filter(|damage| !archiver.known_damage.contains(&damage.id))
    }

    /// Describes the newest failure, and names the other places whose last drill has failed.
    pub fn warning(&self, now: WallTime) -> Option<Trouble> {
        let mut failed = self.failed().rev();
        let LastDrill { report, time_us, .. } = failed.next()?;
        let why = report.failure.as_ref()?;
        let mut text = format!("the last restore drill of {} has failed: {why}", name(report));
        text.extend(failed.map(|it| format!("; that of {} has also failed", name(&it.report))));
        let (lasts, text) = (now.0.saturating_sub(*time_us), text::plain(&text));
        Some(Trouble { kind: "drill-failed", about: None, lasts, text })
    }

    /// Returns the time of the last success. Other places do not make up for one that fails.
    fn success_us(&self) -> u64 {
        self.failed().map(|it| it.last_success_us).min().unwrap_or(self.last_success_us)
    }

    /// Adds nothing unless a drill has reported, so that no alert fires where none is scheduled.
    pub fn add_metrics(&self, page: &mut Page) {
        if *self != Drills::default() {
            page.gauge("raft_drill_success_timestamp_seconds", "Unix time of the last good drill.")
                .is(seconds(self.success_us()));
            let each = self.places.iter().map(|it| (name(&it.report), seconds(it.last_success_us)));
            page.gauge("raft_drill_place_success_timestamp_seconds", "The same for each place.")
                .by("place", each);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(drills: &mut Drills, place: &str, failure: Option<&str>, now: u64) {
        let report = DrillReport {
            drilled: place.into(),
            place: Some(format!("{place} on host")),
            parent: place.strip_suffix("/file").map(|parent| format!("{parent} on host")),
            failure: failure.map(Into::into),
            ..DrillReport::default()
        };
        drills.note(report, WallTime(now));
    }

    fn warning(drills: &Drills) -> Option<String> {
        drills.warning(WallTime(0)).map(|it| it.text)
    }

    #[test]
    fn only_a_drill_of_the_same_place_or_its_parent_ends_a_failure() {
        let mut drills = Drills::default();
        note(&mut drills, "/a", None, 1);
        note(&mut drills, "/b/file", Some("damaged"), 2);
        note(&mut drills, "/a", Some("missing"), 3);
        note(&mut drills, "/a/file", None, 4);
        (0..2 * MOST_PLACES).for_each(|other| note(&mut drills, &format!("/{other}"), None, 5));
        let of_a = "the last restore drill of /a on host has failed: missing";
        assert_eq!(
            warning(&drills).unwrap(),
            format!("{of_a}; that of /b/file on host has also failed")
        );
        note(&mut drills, "/b", None, 6);
        assert_eq!((warning(&drills).as_deref(), drills.success_us()), (Some(of_a), 1));
        note(&mut drills, "/a", None, 7);
        assert_eq!((warning(&drills), drills.success_us()), (None, 7));
    }

    #[test]
    fn the_file_of_0_5_0_keeps_its_failure_and_its_last_success() {
        let load = |failure: &str| {
            let json = format!(r#"{{"last_success_us":5,"failure":{failure}}}"#);
            Drills::of_json(&serde_json::from_str(&json).unwrap())
        };
        assert_eq!((warning(&load("null")), load("null").success_us()), (None, 5));
        let text = "the last restore drill of /a has failed: damaged";
        let mut drills = load(&format!(r#"[7,"{text}"]"#));
        note(&mut drills, "/b", None, 8);
        assert_eq!((warning(&drills).as_deref(), drills.success_us()), (Some(text), 5));
        note(&mut drills, "/a", None, 9);
        assert_eq!(warning(&drills), None);
    }
}
