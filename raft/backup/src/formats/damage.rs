//! Damage within the files of an archive. A listing cannot show it, so the archiver learns of it from
//! drills: through the nodes, and through a marker file, since a drill may not reach the nodes or may
//! lack the permission to write.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::catalog::{Catalog, Piece};

/// The ending of a marker's name, which says all that the marker has to say.
const MARKER: &str = ".damaged";
/// Number of reports that are remembered. A node keeps one for each of at most 32 places.
const MOST_REPORTS: usize = 64;

/// What a drill has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    pub id: u32,
    /// `None` if files are missing.
    pub file: Option<Piece>,
}

impl Report {
    /// Returns the name of its marker. Missing files need none.
    pub fn marker(&self) -> Option<String> {
        Some(format!("{}.{:08x}{MARKER}", self.file?.name(), self.id))
    }

    pub fn of_marker(name: &str) -> Option<Report> {
        let (file, id) = name.strip_suffix(MARKER)?.rsplit_once('.')?;
        Some(Report { id: u32::from_str_radix(id, 16).ok()?, file: Some(Piece::parse(file)?) })
    }
}

/// What an archiver has learnt from drills. The head keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownDamage {
    /// The names of the damaged files.
    files: BTreeSet<String>,
    /// The IDs of the reports, the newest last. A file may have been stored again since its report.
    pub reports: Vec<u32>,
}

impl KnownDamage {
    /// Returns whether the report is new.
    pub fn note(&mut self, report: Report) -> bool {
        if self.reports.contains(&report.id) {
            return false;
        }
        if self.reports.len() == MOST_REPORTS {
            self.reports.remove(0);
        }
        self.reports.push(report.id);
        self.files.extend(report.file.map(|file| file.name()));
        true
    }

    pub fn contains(&self, piece: Piece) -> bool {
        !self.files.is_empty() && self.files.contains(&piece.name())
    }

    /// Notes that a file was stored again.
    pub fn forget(&mut self, piece: Piece) {
        self.files.remove(&piece.name());
    }

    /// Forgets the files that are gone. A listing without any may only be a failed request.
    pub fn retain(&mut self, listed: &Catalog) {
        if listed.furthest().is_some() {
            self.files.retain(|name| Piece::parse(name).is_some_and(|piece| listed.has(piece)));
        }
    }
}
