//! Sectors of a simulated node's disk that cannot be read, or that a power failure has torn.

use rand::RngExt;
use servers::machine::StateMachine;
use servers::storage::{self, superblock};
use states::random::SplitMix64;

use super::Node;
use crate::disk::SECTOR;

impl<M: StateMachine> Node<M> {
    /// Makes a sector of its log, of a snapshot or of its superblock unreadable, if all is synced.
    /// Returns the place.
    pub(crate) fn break_sector(&mut self, random: &mut SplitMix64) -> Option<String> {
        let mut files = self.files_to_rot(random)?;
        files.push((superblock::FILE.to_owned(), 1));
        let (name, length) = files.swap_remove(random.random_range(0..files.len()));
        let sector = random.random_range(0..length) as usize / SECTOR;
        self.disk.break_sector(&name, sector);
        (self.flips.in_files, self.flips.has_bad_sector) = (true, true);
        self.flips.in_log |= !name.ends_with(".snap");
        Some(format!("sector {sector} of {name}"))
    }

    /// Arranges for the node's next start to find a torn write.
    pub(crate) fn plan_torn_write(&mut self) {
        self.flips.is_torn = true;
    }

    /// Leaves garbage after the end of its log, if that is planned. Returns whether it has. Nothing
    /// is lost by that, but the node cannot know.
    pub(crate) fn tear_write(&mut self) -> bool {
        if !std::mem::take(&mut self.flips.is_torn) || self.disk.unsynced() > 0 {
            return false;
        }
        let newest = storage::inspect(&self.disk).ok().and_then(|mut found| found.segments.pop());
        let Some(newest) = newest.filter(|it| it.used < it.length) else { return false };
        let end = newest.used as usize;
        self.disk.corrupt_sector(&newest.file, end / SECTOR, |it| it[end % SECTOR..].fill(0xAA));
        true
    }
}
