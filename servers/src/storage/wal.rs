//! The write-ahead log: one sequence of record batches, stored in segment files. The API is
//! synchronous. The caller decides when to sync, and must not acknowledge a batch before `sync` has
//! returned. The log must never be used again after a write or sync has failed.
//!
//! Batches are first *staged* in memory and then written together, because a write that bypasses
//! the page cache costs a round trip to the device, however small it is.
//!
//! Each batch records how far the log had been synced when it was staged. A later batch thus
//! *proves* that earlier ones were durable, which lets recovery tell corruption from a torn write.
//! The invariant is `proven ≤ synced ≤ end`, as byte offsets in the whole log, including segment
//! headers.

mod opening;
mod options;
mod segments;

use std::collections::VecDeque;

use messages::{Entry, LogIndex, LogPosition, SnapshotMeta};
use states::{EvictedEntries, HardState, Write, WriteId};

pub use self::options::Options;
use crate::storage::files::disk::InitialContent;
use crate::storage::format::record::{self, HEADER_BYTES, Header, mix};
use crate::storage::format::segment::{Head, SegmentId, segment_length};
use crate::storage::format::snapshot;
use crate::storage::manifest::SharedManifest;
use crate::storage::recovery::{self, ExaminedLog, ReadExtent, Segment};
use crate::storage::snapshot_files::{InstalledSnapshot, SnapshotFiles, Whole};
use crate::storage::write_buffer::WriteBuffer;
use crate::storage::{Disk, OpenError, Owner, Superblock, TruncatedTail, WalError};

/// The Raft state that was read from disk when the log was opened. All of it is durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// Term and vote.
    pub hard_state: HardState,
    /// Metadata of the snapshot that the recovered entries follow, if there is one.
    pub snapshot: Option<SnapshotMeta>,
    /// The first entries after the snapshot, which were left on disk because memory is limited.
    pub evicted: EvictedEntries,
    /// The entries that were loaded into memory. They follow the snapshot and any `evicted` ones.
    pub entries: Vec<Entry>,
    /// Descriptions of damaged snapshots. Recovery used an older snapshot and the log instead.
    pub damaged_snapshots: Vec<String>,
    /// The tail that recovery truncated as a torn write, since it lay beyond every recorded sync.
    pub truncated_tail: Option<TruncatedTail>,
}

/// An open write-ahead log, which stores Raft entries, the term and the vote in segment files.
/// [`stage`](Wal::stage) buffers a write, and [`sync`](Wal::sync) makes it durable.
#[derive(Debug)]
pub struct Wal<D: Disk> {
    disk: D,
    /// The cluster and node that this log belongs to.
    owner: Owner,
    options: Options,
    /// Random number chosen when the log was opened. It is stored in each batch, to distinguish the
    /// batches written since then from all others.
    open_nonce: u64,
    /// The segment that is being written.
    active_segment: Segment,
    /// File name of the segment that is being written.
    active_segment_name: String,
    /// Running hash over all batches so far, which links each batch to its predecessor.
    chain_hash: u64,
    hard_state: HardState,
    /// Index and term of the last entry, including staged ones.
    last_position: LogPosition,
    /// The segments, oldest first, each with the highest entry index that it contains.
    segments_with_max_index: VecDeque<(SegmentId, LogIndex)>,
    /// Byte offset in the whole log up to which it is durable.
    synced_offset: u64,
    /// Offset of the last staged batch in its segment. `None` if none was staged since opening.
    last_batch_offset_in_segment: Option<u64>,
    /// The list of files that the data directory must contain, shared with the scrubber.
    pub(super) manifest: SharedManifest,
    /// Whether the last batch may still lack a later batch that records it as synced.
    needs_sync_marker: bool,
    /// Names of earlier segments that still have unsynced bytes. The next `sync` syncs them too.
    unsynced_segments: Vec<String>,
    /// Batches at the end of the segment that are staged but not written.
    staged: WriteBuffer,
    /// The I/O error that made the log unusable. All later writes and syncs return it.
    fatal_error: Option<WalError>,
}

/// Number of snapshots that are kept: the newest, and one in case it is damaged.
const KEPT_SNAPSHOTS: usize = 2;
/// Size in bytes at which buffered batches are written without waiting for a sync. A buffer that
/// has grown larger is only shrunk when the log is idle, because faulting in fresh memory pages
/// costs more than copying the data.
const MAX_STAGED_BYTES: usize = 4 << 20;

impl<D: Disk> Wal<D> {
    /// Creates an empty log in a directory without one. It is durable when this returns. `seed`
    /// must be random, and different at each call.
    pub fn create(
        disk: &mut D,
        owner: Owner,
        options: &Options,
        seed: u64,
    ) -> Result<(), OpenError> {
        Wal::create_after_snapshot(LogPosition::ZERO, disk, owner, options, seed)
    }

    /// Like [`create`](Wal::create), but the empty log starts after the snapshot at this position.
    /// The snapshot file must already be installed.
    pub(crate) fn create_after_snapshot(
        snapshot: LogPosition,
        disk: &mut D,
        owner: Owner,
        options: &Options,
        seed: u64,
    ) -> Result<(), OpenError> {
        let id = SegmentId { sequence: 1, salt: mix(seed) };
        let mut head = Head {
            owner,
            base: 0,
            synced: 0,
            chain: 0,
            length: segment_length(options.first_segment, 0),
            hard_state: HardState { term: snapshot.term, ..HardState::NEW },
            last: snapshot,
            blank: InitialContent::Zeros,
        };
        let name = id.name();
        let made = disk
            .create(&name, head.length)
            .map(|blank| head.blank = blank)
            .and_then(|()| disk.write_at(&name, 0, &head.encode(id)))
            .and_then(|()| disk.sync(&name))
            .and_then(|()| disk.sync_dir());
        made.map_err(|error| WalError::new(disk.describe(&name), "create", error).into())
    }

    /// Opens and recovers an existing log, and makes its content durable. Truncates a torn tail,
    /// but only beyond every recorded sync. An error leaves the log unchanged, unless it is a
    /// failed write. `seed` must be random, and different at each call.
    pub fn open(
        disk: D,
        owner: Owner,
        options: &Options,
        seed: u64,
    ) -> Result<(Wal<D>, Recovered), OpenError> {
        let recorded = match Superblock::read(&disk) {
            Err(OpenError::Empty { .. }) => 0,
            superblock => superblock?.synced,
        };
        let mut examined = recovery::examine(
            &disk,
            Some(owner.cluster),
            ReadExtent::Newest,
            recorded,
            options.resident,
        )?;
        if let Some(damage) = examined.damage {
            return Err(damage.into());
        }
        let active_segment =
            examined.segments.last().expect("a log without damage has a segment").clone();
        if examined.owner != Some(owner) {
            let file = disk.describe(&active_segment.id.name());
            let what = "the log belongs to another node than the superblock";
            return Err(crate::storage::Damage { file, offset: 0, what }.into());
        }
        let mut wal = Wal {
            disk,
            owner,
            options: *options,
            open_nonce: mix(seed ^ examined.chain),
            active_segment_name: active_segment.id.name(),
            active_segment,
            chain_hash: examined.chain,
            hard_state: examined.hard_state,
            last_position: examined.last,
            segments_with_max_index: std::mem::take(&mut examined.segments_with_max_index),
            synced_offset: examined.proven,
            last_batch_offset_in_segment: None,
            manifest: SharedManifest::default(),
            needs_sync_marker: true,
            unsynced_segments: Vec::new(),
            staged: WriteBuffer::default(),
            fatal_error: None,
        };
        wal.manifest.lock().gap = examined.gap;
        let truncated_tail = wal.persist_recovered_state(&examined)?;
        let ExaminedLog { hard_state, snapshot, entries, contradicted, lost, .. } = examined;
        if let Some(meta) = snapshot.as_ref().filter(|_| contradicted) {
            // The log conflicts with the snapshot. Reset it, so that the next entry follows the
            // snapshot.
            let reset_log_to = Some(meta.position);
            wal.stage(&Write { id: WriteId(0), hard_state, reset_log_to, entries: Vec::new() })?;
            wal.sync()?;
        }
        wal.manifest.lock().snapshot = snapshot.as_ref().map(|meta| meta.position);
        let (evicted, entries) = entries.into_parts();
        Ok((
            wal,
            Recovered {
                hard_state,
                snapshot,
                evicted,
                entries,
                damaged_snapshots: lost,
                truncated_tail,
            },
        ))
    }

    /// Returns the byte offset of the end of the whole log, including batches not yet written.
    pub fn end_offset(&self) -> u64 {
        self.active_segment.base + self.active_segment.end
    }

    /// Returns the byte offset in the whole log up to which it is durable.
    pub fn synced_offset(&self) -> u64 {
        self.synced_offset
    }

    /// Returns whether nothing was staged since the last
    /// [`write_sync_marker`](Wal::write_sync_marker).
    pub(super) fn ends_with_sync_marker(&self) -> bool {
        !self.needs_sync_marker
    }

    pub(crate) fn owner(&self) -> Owner {
        self.owner
    }

    pub(crate) fn disk(&mut self) -> &mut D {
        &mut self.disk
    }

    /// Opens the installed snapshot that covers the log up to `position` for reading.
    ///
    /// # Errors
    /// If the snapshot does not exist or was changed.
    pub fn open_snapshot(
        &self,
        position: LogPosition,
    ) -> Result<snapshot::Reader<'_, D>, OpenError> {
        snapshot::Reader::open(&self.disk, &snapshot::name(position), self.owner.cluster)
    }

    /// Returns a [`SnapshotFiles`] for this directory's snapshots.
    pub fn snapshot_files(&self) -> SnapshotFiles<D> {
        SnapshotFiles::new(self.disk.another(), self.owner.cluster)
            .with_manifest(self.manifest.clone(), self.options)
    }

    /// Appends a write to the in-memory buffer as one batch. It is durable once a later `sync` has
    /// returned. If the node crashes before then, the batch is recovered entirely or not at all.
    ///
    /// # Errors
    /// If the disk is full, the batch is not staged, the log remains usable, and the call may be
    /// retried. Any other error is fatal.
    pub fn stage(&mut self, write: &Write) -> Result<(), WalError> {
        assert!(write.hard_state.term >= self.hard_state.term, "the term never falls");
        let last = write.reset_log_to.unwrap_or(self.last_position);
        if let Some(first) = write.entries.first() {
            assert!(first.position.index <= last.index.next(), "no gap in the log");
        }
        self.needs_sync_marker = true;
        self.stage_batch(write.hard_state, write.reset_log_to, &write.entries)?;
        self.last_position = write.entries.last().map_or(last, |entry| entry.position);
        if let Some((_, highest)) = self.segments_with_max_index.back_mut() {
            *highest = self.last_position.index.max(*highest);
        }
        if let Some(position) = write.reset_log_to {
            self.manifest.lock().gap = position.index;
        }
        Ok(())
    }

    /// Syncs the log, and then installs a complete snapshot file by renaming it. Both are durable
    /// on return. Only the newest snapshot, one fallback snapshot and the log after the fallback
    /// are still needed. Returns the names of the other files for the caller to delete, because
    /// deleting large files would block the writer thread for too long.
    pub fn install_snapshot(&mut self, whole: Whole) -> Result<InstalledSnapshot, WalError> {
        self.sync()?;
        let name = snapshot::name(whole.meta.position);
        self.disk
            .rename(&whole.name, &name)
            .map_err(|error| self.fail_permanently(&whole.name, "rename", error))?;
        self.disk.sync_dir().map_err(|error| self.fail_permanently("", "sync", error))?;
        let mut kept = snapshot::all(&self.disk)?;
        self.manifest.lock().choose_fallback(&mut kept);
        let newest = kept.split_off(kept.len().saturating_sub(KEPT_SNAPSHOTS));
        let mut obsolete: Vec<String> = kept.into_iter().map(snapshot::name).collect();
        if let [older, _] = newest[..] {
            obsolete.extend(self.release_segments_up_to(older.index));
        }
        // Keep enough spare segments to last until the next snapshot. By then the log will have
        // grown by the size of this snapshot, or by as much as last time.
        let by_size = whole.size.div_ceil(self.next_segment_length(0)) as usize;
        self.disk.limit_spares(by_size.max(self.segments_with_max_index.len()));
        let mut manifest = self.manifest.lock();
        manifest.snapshot = manifest.snapshot.max(Some(whole.meta.position));
        if manifest.snapshot == Some(whole.meta.position)
            && let (Some((present, _)), Some(named)) = (&mut manifest.database, &whole.database)
            && present != named
        {
            obsolete.push(std::mem::replace(present, named.clone()));
        }
        manifest.segments.retain(|id| *id >= self.segments_with_max_index[0].0);
        Ok(InstalledSnapshot { whole, obsolete })
    }

    /// Makes all staged batches durable. This takes one write and one fsync, unless a new segment
    /// was started since the last sync.
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.check_usable()?;
        if self.synced_offset == self.end_offset() {
            return Ok(());
        }
        self.write_staged()?;
        let has_new_segment = !self.unsynced_segments.is_empty();
        for name in std::mem::take(&mut self.unsynced_segments) {
            self.disk.sync(&name).map_err(|error| self.fail_permanently(&name, "sync", error))?;
        }
        if let Err(error) = self.disk.sync(&self.active_segment_name) {
            return Err(self.fail_permanently(&self.active_segment_name.clone(), "sync", error));
        }
        if has_new_segment {
            // A batch in a new segment is only durable once the directory entry is, too.
            self.disk.sync_dir().map_err(|error| self.fail_permanently("", "sync", error))?;
        }
        self.note_synced(self.end_offset());
        Ok(())
    }

    /// Records that the log is durable up to `offset`, and updates the manifest to match.
    fn note_synced(&mut self, offset: u64) {
        self.synced_offset = offset;
        let mut manifest = self.manifest.lock();
        (manifest.synced, manifest.last_batch) = (offset, self.last_batch_offset_in_segment);
        if manifest.segments.last() != Some(&self.active_segment.id) {
            manifest.segments = self.segments_with_max_index.iter().map(|(id, _)| *id).collect();
        }
    }

    /// Syncs the log, and then appends and syncs an empty marker batch, unless the log already ends
    /// with one. The marker records that the previous batch was durable, so recovery treats bad
    /// bytes in that batch as corruption instead of a torn write. Call this after the log has been
    /// idle for a while. Returns whether a marker was written.
    pub fn write_sync_marker(&mut self) -> Result<bool, WalError> {
        self.sync()?;
        self.staged.shrink_to(MAX_STAGED_BYTES);
        if !self.needs_sync_marker {
            return Ok(false);
        }
        self.stage_batch(self.hard_state, None, &[])?;
        self.sync()?;
        self.needs_sync_marker = false;
        Ok(true)
    }

    /// Encodes one batch into the write buffer, and starts a new segment if it does not fit.
    fn stage_batch(
        &mut self,
        hard_state: HardState,
        reset: Option<LogPosition>,
        entries: &[Entry],
    ) -> Result<(), WalError> {
        self.check_usable()?;
        let buffer = self.staged.tail(self.active_segment.end);
        buffer.extend_from_slice(&[0; HEADER_BYTES]);
        let records =
            record::encode_records(buffer, reset, entries, hard_state.data_directory_generation);
        let length = HEADER_BYTES as u64 + u64::from(records.length);
        if self.active_segment.end + length > self.active_segment.length {
            let batch = self.staged.take_last(length as usize);
            self.begin_segment(length)?;
            self.staged.tail(self.active_segment.end).extend_from_slice(&batch);
        }
        let header = Header {
            offset: self.end_offset(),
            synced: self.synced_offset,
            chain: self.chain_hash,
            run: self.open_nonce,
            hard_state,
            records,
        };
        let (header, chain) = header.encode(self.active_segment.id.salt);
        self.staged.last(length as usize)[..HEADER_BYTES].copy_from_slice(&header);
        self.chain_hash = chain;
        self.hard_state = hard_state;
        self.last_batch_offset_in_segment = Some(self.active_segment.end);
        self.active_segment.end += length;
        if self.staged.bytes().len() >= MAX_STAGED_BYTES {
            self.write_staged()?;
        }
        self.preallocate_and_check_space(); // preallocates the next segment if due
        Ok(())
    }

    /// Writes the staged batches to the segment file without syncing. Pads them with zeros to a
    /// page boundary, so that the OS need not read the last page first. `sync` also calls this.
    ///
    /// # Errors
    /// Any error is fatal.
    pub fn write_staged(&mut self) -> Result<(), WalError> {
        self.check_usable()?;
        if self.staged.bytes().is_empty() {
            return Ok(());
        }
        let end = self.active_segment.end;
        let begin = end - self.staged.bytes().len() as u64;
        self.staged.pad_to((self.active_segment.padded_end(end) - begin) as usize);
        if let Err(error) =
            self.disk.write_at(&self.active_segment_name, begin, self.staged.bytes())
        {
            return Err(self.fail_permanently(&self.active_segment_name.clone(), "write", error));
        }
        self.staged.clear();
        Ok(())
    }

    /// Returns whether the log can be used, that is, whether no error other than a full disk has
    /// occurred.
    pub fn is_usable(&self) -> bool {
        self.fatal_error.is_none()
    }

    fn check_usable(&self) -> Result<(), WalError> {
        self.fatal_error.clone().map_or(Ok(()), Err)
    }

    /// Wraps an I/O error with the file's path and the operation. The log remains usable.
    fn wrap_io_error(
        &self,
        name: &str,
        operation: &'static str,
        error: std::io::Error,
    ) -> WalError {
        WalError::new(self.disk.describe(name), operation, error)
    }

    /// Records an I/O error as fatal and returns it. The log becomes unusable, because the content
    /// of the disk is no longer known.
    fn fail_permanently(
        &mut self,
        name: &str,
        operation: &'static str,
        error: std::io::Error,
    ) -> WalError {
        let error = self.wrap_io_error(name, operation, error);
        self.fatal_error = Some(error.clone());
        error
    }
}
