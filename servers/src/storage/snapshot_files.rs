//! Snapshot files: taken chunk by chunk, received part by part, and read for other nodes.
//! Synchronous: the caller decides when each step runs. Must never install a file: the log's owner
//! does that, in order with the log's writes.

mod checkpoints;
mod initial_snapshot;
mod reading;
mod reserved_space;

use std::io;
use std::sync::{Arc, Weak};

use messages::{
    ClusterId, Entry, LogIndex, LogPosition, NodeId, NodeKind, SnapshotMeta, SnapshotPart,
};
use states::DiskReadRange;

pub use self::checkpoints::Checkpoint;
pub(crate) use self::initial_snapshot::put;
use crate::machine::Chunks;
use crate::storage::fetcher::Fetcher;
use crate::storage::files::disk::UNFINISHED;
use crate::storage::format::snapshot::{self, Encoder, Reader};
use crate::storage::manifest::SharedManifest;
use crate::storage::retention::{DiskUsage, Retention, RetentionInputs};
use crate::storage::scrub::Scrubber;
use crate::storage::{Disk, OpenError, Options, WalError};

/// Maximum number of bytes that are written before a sync, so that the log's own syncs never wait
/// for more.
const SYNC_INTERVAL_BYTES: u64 = 256 << 10;

/// Replaces `SYNC_INTERVAL_BYTES` while no log write waits, or while the log must not outgrow a
/// snapshot. Each sync of a growing file costs a commit of the file system's journal.
const FAST_SYNC_INTERVAL_BYTES: u64 = 8 << 20;

/// A snapshot file that is complete and durable, and ready to be installed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Whole {
    /// What the snapshot covers.
    pub meta: SnapshotMeta,
    /// Temporary name of the file.
    pub(crate) name: String,
    /// Size of the file in bytes.
    pub size: u64,
    /// If it is a checkpoint: the directory that it names.
    pub(crate) database: Option<String>,
}

/// A snapshot that was installed, and the files that are no longer needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledSnapshot {
    /// The snapshot.
    pub whole: Whole,
    /// Files to remove, in this order. Each removal must be durable before the next one, so that a
    /// crash leaves no gap in the log.
    pub obsolete: Vec<String>,
}

/// Result of storing a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Offset up to which the file has arrived.
    pub wanted: u64,
    /// The snapshot, if it is complete, durable and verified.
    pub whole: Option<Whole>,
    /// Reason why the bytes received so far were dropped, if they were.
    pub lost: Option<String>,
}

/// Result of taking a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotResult {
    /// The snapshot is complete.
    Whole(Whole),
    /// The disk was full. What was written is removed.
    NoSpace {
        /// The system's error message.
        why: String,
    },
    /// The state machine could not provide all chunks. What was written is removed.
    Failed {
        /// The machine's error message.
        why: String,
    },
}

impl SnapshotResult {
    /// Returns the file if the snapshot is complete.
    pub fn complete_file(self) -> Option<Whole> {
        match self {
            SnapshotResult::Whole(whole) => Some(whole),
            SnapshotResult::NoSpace { .. } | SnapshotResult::Failed { .. } => None,
        }
    }
}

/// The snapshots that are being written in a directory: one that is taken, and one that is
/// received.
pub struct SnapshotFiles<D> {
    disk: D,
    cluster: ClusterId,
    taking: Option<Taking>,
    /// The position and the temporary name of the last snapshot that this node began to take.
    last_taken: Option<(LogPosition, String)>,
    /// The snapshot being received, with its sender: two nodes' snapshots of the same position may
    /// have different bytes.
    receiving: Option<(NodeId, UnfinishedFile)>,
    /// Installed snapshots that are not removed as long as their holder exists.
    held: Vec<(String, Weak<()>)>,
    /// Number of files begun. It makes names unique, since a snapshot may arrive again while its
    /// first file waits to be installed.
    begun: u64,
    manifest: SharedManifest,
    fetcher: Fetcher,
    retention: Retention,
    kind: NodeKind,
}

struct Taking {
    draft: UnfinishedFile,
    encoder: Encoder,
    chunks: Box<dyn Chunks>,
    /// The last encoded chunk. Its buffer is reused for the next one.
    bytes: Vec<u8>,
}

/// A file that is being written.
struct UnfinishedFile {
    meta: SnapshotMeta,
    name: String,
    /// Offset up to which the file is written.
    end: u64,
    synced: u64,
    /// Number of unsynced bytes at which the file is synced.
    sync_interval: u64,
}

impl UnfinishedFile {
    /// Creates an empty file. No other file of this run may have the same `kind` and position.
    fn begin<D: Disk>(
        disk: &mut D,
        kind: &str,
        meta: &SnapshotMeta,
    ) -> Result<UnfinishedFile, WalError> {
        let name = format!("{kind}-{}{UNFINISHED}", snapshot::name(meta.position));
        let begun = match disk.remove(&name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => disk.create(&name, 0).map(drop),
        };
        begun.map_err(|error| WalError::new(disk.describe(&name), "create", error))?;
        Ok(UnfinishedFile {
            meta: meta.clone(),
            name,
            end: 0,
            synced: 0,
            sync_interval: SYNC_INTERVAL_BYTES,
        })
    }

    fn write<D: Disk>(&mut self, disk: &mut D, bytes: &[u8]) -> Result<(), WalError> {
        disk.write_at(&self.name, self.end, bytes)
            .map_err(|error| WalError::new(disk.describe(&self.name), "write", error))?;
        self.end += bytes.len() as u64;
        if self.end - self.synced >= self.sync_interval { self.sync(disk) } else { Ok(()) }
    }

    fn sync<D: Disk>(&mut self, disk: &mut D) -> Result<(), WalError> {
        self.synced = self.end;
        disk.sync(&self.name)
            .map_err(|error| WalError::new(disk.describe(&self.name), "sync", error))
    }

    fn into_whole(self) -> Whole {
        Whole { meta: self.meta, name: self.name, size: self.end, database: None }
    }
}

impl<D: Disk> SnapshotFiles<D> {
    /// Creates a handle to the snapshots of an open directory. Unfinished files of earlier runs
    /// must have been removed.
    pub fn new(disk: D, cluster: ClusterId) -> SnapshotFiles<D> {
        let (held, manifest, fetcher) = Default::default();
        SnapshotFiles {
            disk,
            cluster,
            taking: None,
            last_taken: None,
            receiving: None,
            held,
            begun: 0,
            manifest,
            fetcher,
            retention: Retention::new(Options::DEFAULT, cluster, SharedManifest::default()),
            kind: NodeKind::Data,
        }
    }

    pub(super) fn with_manifest(
        self,
        manifest: SharedManifest,
        options: Options,
    ) -> SnapshotFiles<D> {
        let retention = Retention::new(options, self.cluster, manifest.clone());
        SnapshotFiles { manifest, retention, kind: options.kind, ..self }
    }

    /// Returns a reader of the whole directory, for any thread. It calls `pause` between two reads,
    /// and gives up if that returns false.
    pub fn scrubber<P>(&self, pause: P) -> Scrubber<D, P> {
        let (cluster, manifest) = (self.cluster, self.manifest.clone());
        Scrubber { disk: self.disk.another(), cluster, manifest, pause }
    }

    /// Reads a range of the log. Returns no entries if the first one is gone or damaged.
    pub fn fetch(&mut self, piece: DiskReadRange) -> Vec<Entry> {
        self.fetcher.fetch(&self.disk, piece)
    }

    /// Durably creates or removes an empty file that marks the directory. Does nothing if the disk
    /// has no room even for that.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn mark(&mut self, name: &str, is_set: bool) -> Result<(), WalError> {
        let changed = match (is_set, self.disk.size(name).is_ok()) {
            (true, false) => self.disk.create(name, 0).map(drop),
            (false, true) => self.disk.remove(name),
            (true, true) | (false, false) => Ok(()),
        };
        let marked = changed.and_then(|()| self.disk.sync_dir());
        let verb = if is_set { "create" } else { "remove" };
        match marked.map_err(|why| WalError::new(self.disk.describe(name), verb, why)) {
            Err(error) if error.is_full() => Ok(()),
            marked => marked,
        }
    }

    /// Begins to take a snapshot.
    ///
    /// # Errors
    /// If the disk fails. A full disk only ends this snapshot.
    pub fn begin_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        chunks: Box<dyn Chunks>,
    ) -> Result<Option<SnapshotResult>, WalError> {
        self.drop_taken()?;
        self.trim_history();
        let begun = self.begin("taken", meta).and_then(|draft| {
            self.last_taken = Some((meta.position, draft.name.clone()));
            let encoder = Encoder::default();
            let head = encoder.head(self.cluster, meta);
            let taking = self.taking.insert(Taking { draft, encoder, chunks, bytes: Vec::new() });
            taking.draft.write(&mut self.disk, &head)
        });
        self.or_no_space(begun.map(|()| None))
    }

    /// Drops the snapshot that is being taken if the disk is full.
    fn or_no_space(
        &mut self,
        done: Result<Option<SnapshotResult>, WalError>,
    ) -> Result<Option<SnapshotResult>, WalError> {
        match done {
            Err(error) if error.is_full() => {
                self.drop_taken()?;
                Ok(Some(SnapshotResult::NoSpace { why: error.to_string() }))
            }
            done => done,
        }
    }

    fn drop_taken(&mut self) -> Result<(), WalError> {
        self.taking.take().map_or(Ok(()), |taking| self.remove(&taking.draft.name))
    }

    fn begin(&mut self, kind: &str, meta: &SnapshotMeta) -> Result<UnfinishedFile, WalError> {
        self.use_reserve();
        self.begun += 1;
        UnfinishedFile::begin(&mut self.disk, &format!("{kind}-{}", self.begun), meta)
    }

    /// Sets whether the files that are being written are synced in large steps, which is faster, or
    /// in small ones.
    pub(crate) fn set_urgent(&mut self, is_urgent: bool) {
        let taken = self.taking.iter_mut().map(|taking| &mut taking.draft);
        for draft in taken.chain(self.receiving.iter_mut().map(|(_, draft)| draft)) {
            draft.sync_interval =
                if is_urgent { FAST_SYNC_INTERVAL_BYTES } else { SYNC_INTERVAL_BYTES };
        }
    }

    /// Returns whether a snapshot is being taken.
    pub fn is_taking(&self) -> bool {
        self.taking.is_some()
    }

    /// Returns the number of bytes that are written of the snapshot that is being taken.
    pub(crate) fn bytes_written(&self) -> Option<u64> {
        self.taking.as_ref().map(|taking| taking.draft.end)
    }

    /// Writes the next chunk of the snapshot that is being taken. Returns the file once it is
    /// complete.
    ///
    /// # Errors
    /// If the disk fails. A full disk only ends this snapshot.
    pub fn write_next_chunk(&mut self) -> Result<Option<SnapshotResult>, WalError> {
        let room = self.require_free_space(self.bytes_written().unwrap_or(0));
        let done = room.and_then(|()| self.write_chunk());
        self.or_no_space(done)
    }

    fn write_chunk(&mut self) -> Result<Option<SnapshotResult>, WalError> {
        let Some(taking) = &mut self.taking else { return Ok(None) };
        let bytes = &mut taking.bytes;
        bytes.clear();
        if let Some(chunk) = taking.chunks.next() {
            taking.encoder.chunk(&chunk, bytes);
            let draft = &mut taking.draft;
            draft.write(&mut self.disk, bytes)?;
            if draft.synced == draft.end {
                self.disk.uncache(&draft.name, draft.end); // the same pages serve the next chunks
            }
            return Ok(None);
        }
        if let Some(error) = taking.chunks.take_read_error() {
            self.drop_taken()?;
            return Ok(Some(SnapshotResult::Failed { why: error.to_string() }));
        }
        taking.encoder.end(bytes);
        taking.draft.write(&mut self.disk, bytes)?;
        taking.draft.sync(&mut self.disk)?;
        self.disk = self.disk.another(); // closes all files, as this one will be renamed
        self.name_export()
            .map_err(|why| WalError::new(self.disk.describe(""), "rename an export in", why))?;
        Ok(self.taking.take().map(|taking| SnapshotResult::Whole(taking.draft.into_whole())))
    }

    /// Writes a part of a snapshot that is being received. A part of another snapshot drops the one
    /// before. A part that does not follow the last one is not written.
    ///
    /// # Errors
    /// If the disk fails. A full disk only drops what was received.
    pub fn store_part(&mut self, from: NodeId, part: &SnapshotPart) -> Result<Stored, WalError> {
        match self.require_free_space(part.offset).and_then(|()| self.try_to_store(from, part)) {
            Err(error) if error.is_full() => {
                self.drop_received()?;
                Ok(Stored { wanted: 0, whole: None, lost: Some(error.to_string()) })
            }
            stored => stored,
        }
    }

    fn try_to_store(&mut self, from: NodeId, part: &SnapshotPart) -> Result<Stored, WalError> {
        let is_same =
            |(sender, draft): &(NodeId, UnfinishedFile)| *sender == from && draft.meta == part.meta;
        if !self.receiving.as_ref().is_some_and(is_same) {
            self.drop_received()?;
            let draft = self.begin("received", &part.meta)?;
            self.receiving = Some((from, draft));
        }
        let (_, draft) = self.receiving.as_mut().expect("just begun");
        if draft.end == part.offset && !part.bytes.is_empty() {
            draft.write(&mut self.disk, &part.bytes)?;
        }
        let wanted = draft.end;
        if wanted < part.file_size {
            return Ok(Stored { wanted, whole: None, lost: None });
        }
        draft.sync(&mut self.disk)?;
        self.check_received()
    }

    /// Returns the name of the file that is being received.
    pub(crate) fn received_name(&self) -> Option<&str> {
        self.receiving.as_ref().map(|(_, draft)| &*draft.name)
    }

    /// Verifies a received file that has its full size. Returns it if it is intact.
    fn check_received(&mut self) -> Result<Stored, WalError> {
        let (from, draft) = self.receiving.take().expect("it was received");
        let lost = match snapshot::check(&self.disk, &draft.name, self.cluster) {
            Ok(meta) if meta == draft.meta => {
                let wanted = draft.end;
                self.disk = self.disk.another();
                return Ok(Stored { wanted, whole: Some(draft.into_whole()), lost: None });
            }
            Ok(_) => "it is not the snapshot that was announced".to_owned(),
            Err(OpenError::Io(error)) => return Err(error),
            Err(error) => error.describe_for_received_file(),
        };
        self.receiving = Some((from, draft));
        self.drop_received()?;
        Ok(Stored { wanted: 0, whole: None, lost: Some(lost) })
    }

    /// Drops what was received so far, unless that snapshot ends after `index`.
    pub(crate) fn abandon(&mut self, index: LogIndex) -> Result<(), WalError> {
        match &self.receiving {
            Some((_, draft)) if draft.meta.position.index <= index => self.drop_received(),
            _ => Ok(()),
        }
    }

    /// Drops what was received so far.
    fn drop_received(&mut self) -> Result<(), WalError> {
        match self.receiving.take() {
            Some((_, draft)) => self.remove(&draft.name),
            None => Ok(()),
        }
    }

    /// Keeps the installed snapshot at `position` from being removed as long as `holder` exists.
    /// Installing a later snapshot then lists it as obsolete again.
    pub fn pin(&mut self, position: LogPosition, holder: &Arc<()>) {
        let (name, holder) = (snapshot::name(position), Arc::downgrade(holder));
        self.held.retain(|(_, other)| other.strong_count() > 0 && !other.ptr_eq(&holder));
        self.held.push((name, holder));
    }

    fn is_held(&self, name: &str) -> bool {
        self.held.iter().any(|(held, holder)| held == name && holder.strong_count() > 0)
    }

    /// Erases the history that is too old or too large by now. To be called regularly.
    pub fn apply_retention(&mut self, outlook: RetentionInputs) -> Option<DiskUsage> {
        self.claim_reserve();
        self.retention.outlook = Some(outlook);
        self.trim_history()
    }

    fn trim_history(&mut self) -> Option<DiskUsage> {
        let drafted = self.bytes_written().unwrap_or(0);
        self.retention.trim(&mut self.disk, drafted)
    }

    /// Retains or removes files that [`InstalledSnapshot`] names, except snapshots that are held.
    pub fn retire(&mut self, names: &[String]) -> Result<(), WalError> {
        for name in names {
            match !self.is_held(name) && self.retention.adopt(&mut self.disk, name) {
                true => self.sync_dir()?,
                false => self.remove_obsolete(std::slice::from_ref(name))?,
            }
        }
        self.trim_history();
        Ok(())
    }

    fn sync_dir(&mut self) -> Result<(), WalError> {
        self.disk.sync_dir().map_err(|error| WalError::new(self.disk.describe(""), "sync", error))
    }

    /// Removes files, except snapshots that are held. Freeing the space of large files takes a
    /// while.
    pub fn remove_obsolete(&mut self, names: &[String]) -> Result<(), WalError> {
        for name in names {
            if self.is_held(name) {
                continue;
            }
            match self.disk.remove(name) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue, // named twice
                Err(error) => {
                    return Err(WalError::new(self.disk.describe(name), "remove", error));
                }
            }
            self.sync_dir()?;
        }
        Ok(())
    }

    /// Removes a snapshot that was received but is not needed, or what was imported from it.
    pub fn discard(&mut self, whole: &Whole) -> Result<(), WalError> {
        self.remove(&whole.name)?;
        self.remove_obsolete(whole.database.as_slice())
    }

    fn remove(&mut self, name: &str) -> Result<(), WalError> {
        self.disk
            .remove(name)
            .map_err(|error| WalError::new(self.disk.describe(name), "remove", error))
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns a reader for a complete snapshot that is not installed yet.
    pub fn reader(&self, whole: &Whole) -> Result<Reader<'_, D>, OpenError> {
        Reader::open(&self.disk, &whole.name, self.cluster)
    }
}
