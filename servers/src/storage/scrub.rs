//! Scrubbing: rereads the files of a running node, to find damage while the node still has its data
//! in memory. Must never mistake the node's concurrent changes for damage: files are removed and
//! replaced, and the log grows.

use std::io;
use std::path::Path;

use messages::{ClusterId, LogPosition};

use crate::storage::format::segment::SegmentId;
use crate::storage::format::snapshot::{self, Reader};
use crate::storage::manifest::{Manifest, SharedManifest};
use crate::storage::recovery::segment_ids;
use crate::storage::segment_reader::{BatchReader, READ_BYTES};
use crate::storage::{Damage, Disk, OpenError, superblock};

/// A length that exceeds that of any file.
const WHOLE_FILE: u64 = 1 << 60;

/// The damage that was found in a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The snapshots that are damaged or missing.
    pub snapshots: Vec<(LogPosition, Damage)>,
    /// Damage that would keep the node from starting.
    pub log: Option<Damage>,
    /// The number of the oldest segment that the directory holds or should hold, if that is known.
    pub first_segment: Option<u64>,
}

impl Damage {
    /// Returns the number of the damaged segment; `None` if the file is not a segment.
    pub(crate) fn segment(&self) -> Option<u64> {
        let name = Path::new(&self.file).file_name()?.to_str()?;
        SegmentId::parse(name).map(|id| id.sequence)
    }
}

/// Verifies the files of a running node. `P` is called to pause between reads, and returns whether
/// to continue.
pub struct Scrubber<D, P> {
    pub(super) disk: D,
    pub(super) cluster: ClusterId,
    pub(super) manifest: SharedManifest,
    pub(super) pause: P,
}

impl<D: Disk, P: FnMut() -> bool> Scrubber<D, P> {
    /// Reads the snapshot that covers the log up to a position, or else all files.
    pub fn read(mut self, only: Option<LogPosition>) -> Found {
        let all = || snapshot::all(&self.disk).unwrap_or_default();
        let positions = only.map_or_else(all, |position| vec![position]);
        let check = |position| {
            let damage = self.file(&snapshot::name(position), Self::snapshot).err()?;
            Some((position, damage))
        };
        let mut snapshots: Vec<_> = positions.into_iter().filter_map(check).collect();
        let log = only.is_none().then(|| self.check_log().err()).flatten();
        let missing = self.missing();
        snapshots.extend(missing.snapshots);
        Found { snapshots, log: missing.log.or(log), ..missing }
    }

    /// Checks, with a few small reads, that no file is missing and that the writer's open files
    /// still have their names. Writes to a deleted or replaced file succeed.
    pub fn probe(mut self) -> Found {
        let missing = self.missing();
        Found { log: missing.log.or_else(|| self.open_files().err()), ..missing }
    }

    /// Returns the files that were needed both before and after a listing that lacks them.
    fn missing(&self) -> Found {
        let before = self.manifest();
        let Ok(names) = self.disk.list().or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(Vec::new()),
            _ => Err(error),
        }) else {
            return Found::default();
        };
        let after = self.manifest();
        let missing = |name: String| {
            let what = "the file is missing";
            (!names.contains(&name)).then(|| Damage {
                file: self.disk.describe(&name),
                offset: 0,
                what,
            })
        };
        let newest = before.snapshot.filter(|_| before.snapshot == after.snapshot);
        let newest =
            newest.and_then(|position| Some((position, missing(snapshot::name(position))?)));
        let segments = before.segments.iter().filter(|id| after.segments.contains(id));
        let superblock = before.superblock.map(|_| superblock::FILE.to_owned());
        let database =
            before.database.filter(|it| Some(it) == after.database.as_ref()).map(|(name, _)| name);
        let log = segments.map(|id| id.name()).chain(superblock).chain(database).find_map(missing);
        let listed = names.iter().filter_map(|name| SegmentId::parse(name));
        let first_segment = listed.chain(before.segments).map(|id| id.sequence).min();
        Found { snapshots: Vec::from_iter(newest), log, first_segment }
    }

    /// Checks the files that the writer has open. Reads bypass the page cache only after an error,
    /// so an idle node does not read its disk.
    fn open_files(&mut self) -> Result<(), Damage> {
        let Manifest { segments, last_batch, .. } = self.manifest();
        if self.superblock().is_err() {
            self.file(superblock::FILE, |this, _| this.superblock())?;
        }
        let Some(&id) = segments.last() else { return Ok(()) };
        let probe = |disk: &D| BatchReader::open(disk, id, || true)?.probe(last_batch);
        if probe(&self.disk).is_err() {
            self.file(&id.name(), |this, _| probe(&this.disk))?;
        }
        Ok(())
    }

    fn manifest(&self) -> Manifest {
        self.manifest.lock().clone()
    }

    fn superblock(&self) -> Result<(), OpenError> {
        self.manifest().superblock.map_or(Ok(()), |written| written.verify(&self.disk))
    }

    /// Reads a file from the disk itself, and not from the page cache. Returns `None` if it is
    /// gone, or cannot be read for a reason that is not its own. Damage counts if it is seen twice.
    fn file<T>(
        &mut self,
        name: &str,
        read: impl Fn(&mut Self, &str) -> Result<T, OpenError>,
    ) -> Result<Option<T>, Damage> {
        let mut once = || {
            self.disk.uncache(name, WHOLE_FILE);
            let result = read(self, name);
            self.disk.uncache(name, WHOLE_FILE);
            self.disk.close(name);
            match result {
                Ok(found) => Ok(Some(found)),
                Err(OpenError::Damaged(damage)) => Err(damage),
                Err(_) => Ok(None),
            }
        };
        once().or_else(|_| once())
    }

    fn snapshot(&mut self, name: &str) -> Result<(), OpenError> {
        let mut reader = Reader::open(&self.disk, name, self.cluster)?;
        if snapshot::name(reader.meta().position) != name {
            return Err(reader.damage("the file holds another snapshot"));
        }
        let mut since_pause = 0;
        while let Some(chunk) = reader.next_chunk()? {
            since_pause += chunk.len();
            if since_pause >= READ_BYTES {
                since_pause = 0;
                if !(self.pause)() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Reads the segments from the newest on: each must end where the next one begins.
    fn check_log(&mut self) -> Result<(), Damage> {
        self.file(superblock::FILE, |this, _| this.superblock())?;
        let Manifest { segments, synced: mut end, .. } = self.manifest();
        let newest = segments.last().map_or(0, |id| id.sequence);
        let ids = segment_ids(&self.disk).unwrap_or_default();
        for id in ids.into_iter().rev().filter(|id| id.sequence <= newest) {
            let base = self.file(&id.name(), |this, _| this.segment(id, end))?;
            let Some(base) = base else { break }; // older ones are removed first
            end = base;
        }
        Ok(())
    }

    /// Reads a segment up to the offset `end` of the log. Returns the offset at which it begins.
    fn segment(&mut self, id: SegmentId, end: u64) -> Result<u64, OpenError> {
        let mut batches = BatchReader::open(&self.disk, id, &mut self.pause)?;
        batches.probe(None)?;
        while batches.offset() < end {
            batches.read()?;
        }
        Ok(batches.head.base)
    }
}
