//! Faults of the medium: durable data changes without a write.

use super::{Extent, SECTOR, SimulatedDisk, SimulatedFile};

impl SimulatedDisk {
    /// Changes the durable content of a file from `offset` on.
    ///
    /// # Panics
    /// If the file does not exist or is shorter than `offset`.
    pub fn corrupt(&self, name: &str, offset: usize, change: impl FnOnce(&mut [u8])) {
        let mut platter = self.lock();
        let file = platter.file(name).expect("a file to corrupt");
        change(&mut file.cached[offset..]);
        file.durable = file.cached.clone();
    }

    /// Makes each read of a sector fail, for as long as its file exists.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn break_sector(&self, name: &str, sector: usize) {
        self.lock().file(name).expect("a file to break").bad_sector = Some(sector);
    }

    /// Whether a file has a sector that cannot be read, or may have one again after a crash.
    pub(crate) fn has_bad_sector(&self) -> bool {
        let platter = self.lock();
        let mut files = platter.names.values().chain(platter.durable_names.values());
        files.any(|id| platter.files.get(id).is_some_and(|file| file.bad_sector.is_some()))
    }

    /// Shortens a file durably.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn truncate(&self, name: &str, length: usize) {
        let mut platter = self.lock();
        let file = platter.file(name).expect("a file to truncate");
        file.cached.truncate(length);
        file.durable = file.cached.clone();
        file.written.clear();
        file.dirty.clear();
    }

    /// All files by name, each with its length without the zeros at its end.
    pub fn used_lengths(&self) -> Vec<(String, usize)> {
        let platter = self.lock();
        let used = |file: &SimulatedFile| {
            file.cached.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
        };
        let names = platter.names.iter();
        names.map(|(name, id)| (name.clone(), used(&platter.files[id]))).collect()
    }

    /// Changes a sector durably. Returns its range.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn corrupt_sector(
        &self,
        name: &str,
        sector: usize,
        change: impl FnOnce(&mut [u8]),
    ) -> Extent {
        let mut platter = self.lock();
        let file = platter.id(name).expect("a file to corrupt");
        let content = platter.files.get_mut(&file).expect("a name's file");
        let bytes = content.sector(sector);
        change(&mut content.cached[bytes.clone()]);
        content.settle();
        Extent { file, bytes }
    }

    /// Swaps two sectors. Returns their ranges.
    ///
    /// # Panics
    /// If there are no such files.
    pub fn swap_sectors(&self, one: (&str, usize), other: (&str, usize)) -> [Extent; 2] {
        let content = |(name, sector)| {
            let mut bytes = Vec::new();
            self.corrupt_sector(name, sector, |content| bytes = content.to_vec());
            bytes
        };
        let (first, second) = (content(one), content(other));
        let write = |(name, sector), bytes: &[u8]| {
            self.corrupt_sector(name, sector, |content| {
                let length = content.len().min(bytes.len());
                content[..length].copy_from_slice(&bytes[..length]);
            })
        };
        [write(one, &second), write(other, &first)]
    }

    /// Gives a sector the content that it had before its last sync; `choice` selects the sector.
    /// Returns `None` if no earlier content is known.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn revert_sector(&self, name: &str, choice: u64) -> Option<Extent> {
        let mut platter = self.lock();
        let file = platter.id(name).expect("a file to age");
        let content = platter.files.get_mut(&file).expect("a name's file");
        let older = content.older.clone().filter(|older| !older.is_empty())?;
        let (sector, earlier) = older.iter().nth(choice as usize % older.len())?;
        let bytes = content.sector(*sector);
        let length = earlier.len().min(bytes.len());
        content.cached[bytes.clone()][..length].copy_from_slice(&earlier[..length]);
        content.settle();
        Some(Extent { file, bytes })
    }

    /// Shortens a file durably. Returns everything from its new end on.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn truncate_at(&self, name: &str, length: usize) -> Extent {
        self.truncate(name, length);
        let file = self.lock().id(name).expect("a file that was truncated");
        Extent { file, bytes: length..usize::MAX }
    }

    /// Removes a file durably. Returns its range.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn remove_durably(&self, name: &str) -> Extent {
        let mut platter = self.lock();
        let file = platter.names.remove(name).expect("a file to lose");
        platter.durable_names.remove(name);
        Extent { file, bytes: 0..usize::MAX }
    }
}

impl SimulatedFile {
    fn sector(&self, sector: usize) -> std::ops::Range<usize> {
        let length = self.cached.len();
        (sector * SECTOR).min(length)..((sector + 1) * SECTOR).min(length)
    }

    /// Makes what reads return durable.
    fn settle(&mut self) {
        self.durable = self.cached.clone();
        self.written.clear();
        self.dirty.clear();
    }
}
