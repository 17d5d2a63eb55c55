//! A data directory as if its retained files were still live. Must never change it.

use std::io;

use crate::storage::Disk;
use crate::storage::files::disk::{InitialContent, RETAINED};
use crate::storage::format::segment::SegmentId;

/// A read-only disk that shows retained files under their former names.
pub struct WithRetained<D> {
    disk: D,
    /// Retained segments with a lower number are hidden.
    pub(in crate::storage) first: u64,
}

impl<D: Disk> WithRetained<D> {
    /// Shows all retained files that precede the live log.
    pub fn new(disk: &D) -> WithRetained<D> {
        WithRetained { disk: disk.another(), first: 0 }
    }
}

/// Reads a file under its live name, or else its retained name. The live name is tried first, so
/// that a concurrent rename does no harm.
fn read_live_or_retained<T>(name: &str, read: impl Fn(&str) -> io::Result<T>) -> io::Result<T> {
    read(name).or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => read(&format!("{name}{RETAINED}")),
        _ => Err(error),
    })
}

fn refuse<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl<D: Disk> Disk for WithRetained<D> {
    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.disk.list()?;
        let live = names.iter().filter_map(|name| SegmentId::parse(name)).min();
        let shown = self.first..live.map_or(0, |id| id.sequence);
        let is_shown = |name| SegmentId::parse(name).is_none_or(|id| shown.contains(&id.sequence));
        let former = names.iter().map(|name| {
            name.strip_suffix(RETAINED)
                .filter(|former| is_shown(*former))
                .unwrap_or(name)
                .to_owned()
        });
        Ok(former.collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        read_live_or_retained(name, |name| self.disk.read(name))
    }

    fn read_at(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        read_live_or_retained(name, |name| self.disk.read_at(name, offset, length))
    }

    fn another(&self) -> Self {
        WithRetained { disk: self.disk.another(), first: self.first }
    }

    fn describe(&self, name: &str) -> String {
        self.disk.describe(&present_name(&self.disk, name))
    }

    fn create(&mut self, _: &str, _: u64) -> io::Result<InitialContent> {
        refuse()
    }

    fn prepare(&mut self, _: u64) -> bool {
        false
    }

    fn write_at(&mut self, _: &str, _: u64, _: &[u8]) -> io::Result<()> {
        refuse()
    }

    fn sync(&mut self, _: &str) -> io::Result<()> {
        refuse()
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        refuse()
    }

    fn rename(&mut self, _: &str, _: &str) -> io::Result<()> {
        refuse()
    }

    fn remove(&mut self, _: &str) -> io::Result<()> {
        refuse()
    }
}

/// Returns the name that a file has now.
pub(in crate::storage) fn present_name(disk: &impl Disk, name: &str) -> String {
    read_live_or_retained(name, |name| disk.size(name).map(|_| name.to_owned()))
        .unwrap_or_else(|_| name.into())
}
