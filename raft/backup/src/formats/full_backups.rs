//! What is known of an archive's full backups beyond their names. A name only shows that an upload
//! began, so a backup counts once it is recorded with the size that its file has.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::catalog::{Catalog, Piece, Stored};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Quality {
    /// Another node has confirmed its digest, or there was no way to compare it.
    Good,
    /// It is complete, but no other node has confirmed its digest.
    Unverified,
    Damaged,
}

/// The size and the quality of each full backup, by its name. The head keeps them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FullBackups(BTreeMap<String, (u64, Quality)>);

impl FullBackups {
    pub fn record(&mut self, (full, size): Stored, quality: Quality) {
        self.0.insert(full.name(), (size, quality));
    }

    /// Returns `None` if the file must be read to know that.
    pub fn quality(&self, (full, size): Stored) -> Option<Quality> {
        let (recorded, quality) = *self.0.get(&full.name())?;
        (recorded == size).then_some(quality)
    }

    pub fn is_complete(&self, full: Stored) -> bool {
        matches!(self.quality(full), Some(Quality::Good | Quality::Unverified))
    }

    pub fn is_unverified(&self, full: Stored) -> bool {
        self.quality(full) == Some(Quality::Unverified)
    }

    /// Returns the newest one that was complete.
    pub fn newest(&self) -> Option<Piece> {
        let mut complete = self.0.iter().filter(|(_, (_, quality))| *quality != Quality::Damaged);
        Piece::parse(complete.next_back()?.0)
    }

    /// Forgets the files that are gone. A listing without any may only be a failed request.
    pub fn retain(&mut self, listed: &Catalog) {
        let names = Vec::from_iter(listed.fulls().map(|((full, _), _)| full.name()));
        self.0.retain(|name, _| names.is_empty() || names.contains(name));
    }
}
