//! The log on disk: one sequence of batches. Synchronous: the caller decides when to sync, and must
//! promise nothing about a staged batch before `sync` has returned. Must never continue after a
//! write or sync has failed.
//!
//! Staged batches wait in memory, and one write takes all of them: a write that bypasses the page
//! cache costs a round trip to the device, however small it is.
//!
//! `proven ≤ synced ≤ end`: offsets in the whole log, which include the heads of segments. Later
//! batches prove that a sync has returned up to `proven`.

mod opening;
mod options;

use std::collections::VecDeque;

use messages::{Entry, LogIndex, LogPosition, SnapshotMeta};
use states::{EvictedEntries, HardState, Space, Write, WriteId};

pub use self::options::Options;
use crate::storage::files::disk::{Blank, is_no_space};
use crate::storage::format::record::{self, HEADER, Header, mix};
use crate::storage::format::segment::{HEAD, Head, SegmentId, segment_length};
use crate::storage::format::snapshot;
use crate::storage::manifest::SharedManifest;
use crate::storage::recovery::{self, Examined, Reach, Segment};
use crate::storage::snapshot_files::{InPlace, SnapshotFiles, Whole};
use crate::storage::write_buffer::Staged;
use crate::storage::{Cut, Disk, OpenError, Owner, Superblock, WalError};

/// The content of a log when it was opened. All of it is durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// Term and vote.
    pub hard_state: HardState,
    /// The snapshot before the log.
    pub snapshot: Option<SnapshotMeta>,
    /// The entries after the snapshot that did not fit into memory.
    pub evicted: EvictedEntries,
    /// The entries after those.
    pub entries: Vec<Entry>,
    /// Descriptions of damaged snapshots. Recovery used an older snapshot and the log instead.
    pub lost: Vec<String>,
    /// The end of the log that was cut off because no promise depended on it.
    pub cut: Option<Cut>,
}

/// An open log.
#[derive(Debug)]
pub struct Wal<D: Disk> {
    disk: D,
    owner: Owner,
    options: Options,
    /// Random number of this opening. Distinguishes its batches from all others.
    run: u64,
    /// The segment that is being written.
    segment: Segment,
    /// Name of that segment's file.
    name: String,
    /// Hash over all staged batches.
    chain: u64,
    hard_state: HardState,
    last: LogPosition,
    /// The segments, oldest first, each with the highest index of an entry in it.
    row: VecDeque<(SegmentId, LogIndex)>,
    /// Offset up to which a sync has returned.
    synced: u64,
    /// Offset in the segment of the last batch that was staged since the opening.
    last_batch: Option<u64>,
    pub(super) manifest: SharedManifest,
    /// Whether a batch on disk may not be proven by a later one yet.
    unproven: bool,
    /// Earlier segments with bytes that are not synced. The next `sync` syncs them, too.
    left: Vec<String>,
    /// Batches at the end of the segment that are staged but not written.
    staged: Staged,
    failed: Option<WalError>,
}

/// Number of snapshots that are kept: the newest, and one in case it is damaged.
const KEPT_SNAPSHOTS: usize = 2;
/// Factor by which each segment is larger than the one before, up to the full size. Filling a
/// segment slows down every sync of the log. So it must not take more than in proportion to what is
/// logged, and must finish before the present segment is full.
const GROWTH: u64 = 2;
/// Size at which staged batches are written at the latest, in bytes. A buffer that has grown beyond
/// it shrinks only when the log is idle, as fresh pages of memory cost more than the copy.
const STAGED: usize = 4 << 20;

impl<D: Disk> Wal<D> {
    /// Creates an empty log in a directory without one. It is durable when this returns. `seed`
    /// must be random, and different at each call.
    pub fn create(
        disk: &mut D,
        owner: Owner,
        options: &Options,
        seed: u64,
    ) -> Result<(), OpenError> {
        Wal::create_after(LogPosition::ZERO, disk, owner, options, seed)
    }

    /// Creates a log that begins after a snapshot, which must be in place; see
    /// [`create`](Wal::create).
    pub(crate) fn create_after(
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
            blank: Blank::Zeros,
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

    /// Opens a log and makes its content durable. Cuts off its end as far as no promise depends on
    /// it. An error leaves the log unchanged, unless a write has failed. `seed` must be random, and
    /// different at each call.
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
            Reach::Newest,
            recorded,
            options.resident,
        )?;
        if let Some(damage) = examined.damage {
            return Err(damage.into());
        }
        let segment = examined.segments.last().expect("a log without damage has a segment").clone();
        if examined.owner != Some(owner) {
            let file = disk.describe(&segment.id.name());
            let what = "the log belongs to another node than the superblock";
            return Err(crate::storage::Damage { file, offset: 0, what }.into());
        }
        let mut wal = Wal {
            disk,
            owner,
            options: *options,
            run: mix(seed ^ examined.chain),
            name: segment.id.name(),
            segment,
            chain: examined.chain,
            hard_state: examined.hard_state,
            last: examined.last,
            row: std::mem::take(&mut examined.row),
            synced: examined.proven,
            last_batch: None,
            manifest: SharedManifest::default(),
            unproven: true,
            left: Vec::new(),
            staged: Staged::default(),
            failed: None,
        };
        wal.manifest.lock().gap = examined.gap;
        let cut = wal.settle(&examined)?;
        let Examined { hard_state, snapshot, entries, contradicted, lost, .. } = examined;
        if let Some(meta) = snapshot.as_ref().filter(|_| contradicted) {
            // The next entry follows the snapshot, and not what the log held.
            let reset = Some(meta.position);
            wal.stage(&Write { id: WriteId(0), hard_state, reset, entries: Vec::new() })?;
            wal.sync()?;
        }
        wal.manifest.lock().snapshot = snapshot.as_ref().map(|meta| meta.position);
        let (evicted, entries) = entries.into_parts();
        Ok((wal, Recovered { hard_state, snapshot, evicted, entries, lost, cut }))
    }

    /// Returns the offset at which the log ends, including what is staged.
    pub fn end(&self) -> u64 {
        self.segment.base + self.segment.end
    }

    /// Returns the offset up to which the log is durable.
    pub fn synced(&self) -> u64 {
        self.synced
    }

    /// Returns whether nothing was staged since the last [`mark`](Wal::mark).
    pub(super) fn is_idle(&self) -> bool {
        !self.unproven
    }

    pub(crate) fn owner(&self) -> Owner {
        self.owner
    }

    pub(crate) fn disk(&mut self) -> &mut D {
        &mut self.disk
    }

    /// Returns a reader for the snapshot in place that covers the log up to `position`.
    ///
    /// # Errors
    /// If the snapshot does not exist or was changed.
    pub fn snapshot(&self, position: LogPosition) -> Result<snapshot::Reader<'_, D>, OpenError> {
        snapshot::Reader::open(&self.disk, &snapshot::name(position), self.owner.cluster)
    }

    /// Returns a [`SnapshotFiles`] for this directory's snapshots.
    pub fn snapshot_files(&self) -> SnapshotFiles<D> {
        SnapshotFiles::new(self.disk.another(), self.owner.cluster)
            .beside(self.manifest.clone(), self.options)
    }

    /// Stages one batch. It is durable when a later `sync` has returned. Until then a crash leaves
    /// it whole or not at all.
    ///
    /// # Errors
    /// If the disk has no space for the batch, it was not staged, the log remains usable, and the
    /// call may be repeated. Any other error is final.
    pub fn stage(&mut self, write: &Write) -> Result<(), WalError> {
        assert!(write.hard_state.term >= self.hard_state.term, "the term never falls");
        let last = write.reset.unwrap_or(self.last);
        if let Some(first) = write.entries.first() {
            assert!(first.position.index <= last.index.next(), "no gap in the log");
        }
        self.unproven = true;
        self.stage_batch(write.hard_state, write.reset, &write.entries)?;
        self.last = write.entries.last().map_or(last, |entry| entry.position);
        if let Some((_, highest)) = self.row.back_mut() {
            *highest = self.last.index.max(*highest);
        }
        if let Some(position) = write.reset {
            self.manifest.lock().gap = position.index;
        }
        Ok(())
    }

    /// Puts a snapshot in place, and syncs the log first. Both are durable when this returns. Only
    /// the newest snapshot, a fallback and the log after that are still needed. Returns the names
    /// of all other files, because removing large files takes too long for the writer thread.
    pub fn keep(&mut self, whole: Whole) -> Result<InPlace, WalError> {
        self.sync()?;
        let name = snapshot::name(whole.meta.position);
        self.disk
            .rename(&whole.name, &name)
            .map_err(|error| self.fail(&whole.name, "rename", error))?;
        self.disk.sync_dir().map_err(|error| self.fail("", "sync", error))?;
        let mut kept = snapshot::all(&self.disk)?;
        self.manifest.lock().choose_fallback(&mut kept);
        let newest = kept.split_off(kept.len().saturating_sub(KEPT_SNAPSHOTS));
        let mut obsolete: Vec<String> = kept.into_iter().map(snapshot::name).collect();
        if let [older, _] = newest[..] {
            obsolete.extend(self.drop_segments(older.index));
        }
        // Until the next snapshot, the log grows by the size of this one, or as much as last time.
        let by_size = whole.size.div_ceil(self.next_length(0)) as usize;
        self.disk.limit_spares(by_size.max(self.row.len()));
        let mut manifest = self.manifest.lock();
        manifest.snapshot = manifest.snapshot.max(Some(whole.meta.position));
        if manifest.snapshot == Some(whole.meta.position)
            && let (Some((present, _)), Some(named)) = (&mut manifest.database, &whole.database)
            && present != named
        {
            obsolete.push(std::mem::replace(present, named.clone()));
        }
        manifest.segments.retain(|id| *id >= self.row[0].0);
        Ok(InPlace { whole, obsolete })
    }

    /// Forgets the oldest segments, as far as they only hold entries up to `covered`. Returns their
    /// names.
    fn drop_segments(&mut self, covered: LogIndex) -> Vec<String> {
        let mut names = Vec::new();
        while self.row.len() > 1 && self.row[0].1 <= covered {
            let (id, _) = self.row.pop_front().expect("one of several");
            self.disk.close(&id.name());
            names.push(id.name());
        }
        names
    }

    /// Makes all staged batches durable, with one write and one sync unless a segment was begun.
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.check_usable()?;
        if self.synced == self.end() {
            return Ok(());
        }
        self.write()?;
        let begun = !self.left.is_empty();
        for name in std::mem::take(&mut self.left) {
            self.disk.sync(&name).map_err(|error| self.fail(&name, "sync", error))?;
        }
        if let Err(error) = self.disk.sync(&self.name) {
            return Err(self.fail(&self.name.clone(), "sync", error));
        }
        if begun {
            // A batch is not durable while the name of its segment can still be lost.
            self.disk.sync_dir().map_err(|error| self.fail("", "sync", error))?;
        }
        self.note_synced(self.end());
        Ok(())
    }

    fn note_synced(&mut self, offset: u64) {
        self.synced = offset;
        let mut manifest = self.manifest.lock();
        (manifest.synced, manifest.last_batch) = (offset, self.last_batch);
        if manifest.segments.last() != Some(&self.segment.id) {
            manifest.segments = self.row.iter().map(|(id, _)| *id).collect();
        }
    }

    /// Syncs the log, then writes and syncs an empty batch that proves the last one, unless that is
    /// proven: from then on, bad bytes in it count as damage. To be called after a while without
    /// work. Returns whether an empty batch was written.
    pub fn mark(&mut self) -> Result<bool, WalError> {
        self.sync()?;
        self.staged.shrink_to(STAGED);
        if !self.unproven {
            return Ok(false);
        }
        self.stage_batch(self.hard_state, None, &[])?;
        self.sync()?;
        self.unproven = false;
        Ok(true)
    }

    fn stage_batch(
        &mut self,
        hard_state: HardState,
        reset: Option<LogPosition>,
        entries: &[Entry],
    ) -> Result<(), WalError> {
        self.check_usable()?;
        let buffer = self.staged.tail(self.segment.end);
        buffer.extend_from_slice(&[0; HEADER]);
        let records = record::encode_records(buffer, reset, entries, hard_state.generation);
        let length = HEADER as u64 + u64::from(records.length);
        if self.segment.end + length > self.segment.length {
            let batch = self.staged.take_last(length as usize);
            self.begin_segment(length)?;
            self.staged.tail(self.segment.end).extend_from_slice(&batch);
        }
        let header = Header {
            offset: self.end(),
            synced: self.synced,
            chain: self.chain,
            run: self.run,
            hard_state,
            records,
        };
        let (header, chain) = header.encode(self.segment.id.salt);
        self.staged.last(length as usize)[..HEADER].copy_from_slice(&header);
        self.chain = chain;
        self.hard_state = hard_state;
        self.last_batch = Some(self.segment.end);
        self.segment.end += length;
        if self.staged.bytes().len() >= STAGED {
            self.write()?;
        }
        self.space(); // prepares the next segment in time
        Ok(())
    }

    /// Writes the staged batches, and zeros up to the end of the last page: the system need not
    /// read a page that is written as a whole. `sync` calls this, too.
    ///
    /// # Errors
    /// Any error is final.
    pub fn write(&mut self) -> Result<(), WalError> {
        self.check_usable()?;
        if self.staged.bytes().is_empty() {
            return Ok(());
        }
        let end = self.segment.end;
        let begin = end - self.staged.bytes().len() as u64;
        self.staged.pad_to((self.segment.padded(end) - begin) as usize);
        if let Err(error) = self.disk.write_at(&self.name, begin, self.staged.bytes()) {
            return Err(self.fail(&self.name.clone(), "write", error));
        }
        self.staged.clear();
        Ok(())
    }

    /// Begins the next segment, with space for a batch of `length` bytes, and stages its head.
    fn begin_segment(&mut self, length: u64) -> Result<(), WalError> {
        let sequence = self.segment.id.sequence + 1;
        let id = SegmentId { sequence, salt: mix(self.run ^ mix(self.chain ^ sequence)) };
        let mut head = Head {
            owner: self.owner,
            base: self.end(),
            synced: self.synced,
            chain: self.chain,
            length: self.next_length(length),
            hard_state: self.hard_state,
            last: self.last,
            blank: Blank::Zeros,
        };
        let name = id.name();
        head.blank =
            self.disk.create(&name, head.length).map_err(|error| match is_no_space(&error) {
                true => self.error(&name, "allocate space for", error),
                false => self.fail(&name, "create", error),
            })?;
        self.write()?;
        self.left.push(std::mem::replace(&mut self.name, name));
        self.row.push_back((id, LogIndex(0)));
        let Head { base, length, blank, .. } = head;
        self.segment = Segment { id, base, length, end: HEAD as u64, blank };
        self.staged.tail(0).extend_from_slice(&head.encode(id));
        Ok(())
    }

    /// Returns the disk space for the log, and prepares the next segment in time: when half of the
    /// present one is used, or at once if the next will be larger, as that takes longer. If the
    /// next one cannot be prepared, the rest of the present one is all that is left.
    pub fn space(&mut self) -> Space {
        let Segment { length, end, .. } = self.segment;
        let (left, next) = (length - end, self.next_length(0));
        let is_half_used = left < length / 2;
        let is_made = (is_half_used || next > length) && self.disk.prepare(next);
        if is_made || !is_half_used {
            Space::Enough
        } else if left >= length / 8 {
            Space::Full
        } else {
            Space::Exhausted
        }
    }

    /// Returns the size of the next segment if it begins with a batch of `batch` bytes.
    fn next_length(&self, batch: u64) -> u64 {
        let grown = self.segment.length.saturating_mul(GROWTH);
        segment_length(grown.min(self.options.segment), batch)
    }

    /// Returns whether the log can be used, that is, whether no error other than a full disk has
    /// occurred.
    pub fn is_usable(&self) -> bool {
        self.failed.is_none()
    }

    fn check_usable(&self) -> Result<(), WalError> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn error(&self, name: &str, operation: &'static str, error: std::io::Error) -> WalError {
        WalError::new(self.disk.describe(name), operation, error)
    }

    /// Makes the log unusable after an error: the content of the disk is no longer known.
    fn fail(&mut self, name: &str, operation: &'static str, error: std::io::Error) -> WalError {
        let error = self.error(name, operation, error);
        self.failed = Some(error.clone());
        error
    }
}
