//! Metadata about an archive's full backups. A file name only shows that an upload began, so a
//! backup counts only once it is recorded here with the actual size of its file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::catalog::{Catalog, ListedPiece, Piece};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Quality {
    /// Another node has confirmed its digest, or there was no way to compare it.
    Good,
    /// The backup is complete, but no other node has confirmed its digest.
    Unverified,
    Damaged,
}

/// The size and quality of each full backup, by file name. They are stored in the head.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FullBackups(BTreeMap<String, (u64, Quality)>);

impl FullBackups {
    pub fn record(&mut self, (full, size): ListedPiece, quality: Quality) {
        self.0.insert(full.name(), (size, quality));
    }

    /// Returns a backup's recorded quality, or `None` if the file must be read to determine it.
    pub fn quality(&self, (full, size): ListedPiece) -> Option<Quality> {
        let (recorded, quality) = *self.0.get(&full.name())?;
        (recorded == size).then_some(quality)
    }

    pub fn is_complete(&self, full: ListedPiece) -> bool {
        matches!(self.quality(full), Some(Quality::Good | Quality::Unverified))
    }

    pub fn is_unverified(&self, full: ListedPiece) -> bool {
        self.quality(full) == Some(Quality::Unverified)
    }

    /// Returns the newest backup that was recorded as complete.
    pub fn newest(&self) -> Option<Piece> {
        let mut complete = self.0.iter().filter(|(_, (_, quality))| *quality != Quality::Damaged);
        Piece::parse(complete.next_back()?.0)
    }

    /// Forgets the files that no longer exist. Ignores an empty listing, which may be a failed
    /// request.
    pub fn retain(&mut self, listed: &Catalog) {
        let names = Vec::from_iter(listed.full_backups().map(|((full, _), _)| full.name()));
        self.0.retain(|name, _| names.is_empty() || names.contains(name));
    }
}
