//! Damage within the files of an archive. A listing cannot show it, so the archiver learns of it from
//! drills: through the nodes, and through a marker file, since a drill may not reach the nodes or may
//! lack the permission to write.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::catalog::{Catalog, Piece};

/// The suffix of a marker file, whose name holds the whole report.
const MARKER_SUFFIX: &str = ".damaged";
/// Maximum number of reports to remember. A node keeps one for each of at most 32 places.
const MAX_REPORTS: usize = 64;

/// A drill's report of damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    pub id: u32,
    /// The damaged file, or `None` if files are missing.
    pub file: Option<Piece>,
}

impl Report {
    /// Returns the name of the report's marker file. A report of missing files needs none.
    pub fn marker(&self) -> Option<String> {
        Some(format!("{}.{:08x}{MARKER_SUFFIX}", self.file?.name(), self.id))
    }

    pub fn from_marker_name(name: &str) -> Option<Report> {
        let (file, id) = name.strip_suffix(MARKER_SUFFIX)?.rsplit_once('.')?;
        Some(Report { id: u32::from_str_radix(id, 16).ok()?, file: Some(Piece::parse(file)?) })
    }
}

/// The damage that an archiver has learned of from drills. It is stored in the head.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownDamage {
    /// The names of the damaged files.
    files: BTreeSet<String>,
    /// The IDs of the handled reports, the newest last. They are needed because a file may have
    /// been stored again since it was reported.
    pub reports: Vec<u32>,
}

impl KnownDamage {
    /// Records a report, and returns whether it is new.
    pub fn note(&mut self, report: Report) -> bool {
        if self.reports.contains(&report.id) {
            return false;
        }
        if self.reports.len() == MAX_REPORTS {
            self.reports.remove(0);
        }
        self.reports.push(report.id);
        self.files.extend(report.file.map(|file| file.name()));
        true
    }

    pub fn contains(&self, piece: Piece) -> bool {
        !self.files.is_empty() && self.files.contains(&piece.name())
    }

    /// Forgets the damage of a file that has been stored again.
    pub fn forget(&mut self, piece: Piece) {
        self.files.remove(&piece.name());
    }

    /// Forgets the files that no longer exist. Ignores an empty listing, which may be a failed
    /// request.
    pub fn retain(&mut self, listed: &Catalog) {
        if listed.furthest_piece().is_some() {
            self.files.retain(|name| Piece::parse(name).is_some_and(|piece| listed.has(piece)));
        }
    }
}
