//! A directory with a log and snapshots on a simulated disk. Its files are written by production
//! code only, unless a test provides the bytes.

use std::collections::VecDeque;

use bytes::Bytes;
use messages::{
    ClusterId, Entry, Item, Level, LogPosition, LogTime, Membership, NodeId, Payload, SnapshotMeta,
    SnapshotPart, Term,
};
use servers::machine::Chunks;
use servers::storage::snapshot_files::{SnapshotFiles, SnapshotResult, Stored, Whole};
use servers::storage::{Disk, OpenError, Options, Owner, Recovered, Wal};
use simulation::SimulatedDisk;
use states::{HardState, Write, WriteId};

/// The node that the files belong to.
pub const OWNER: Owner = Owner { cluster: ClusterId(7), node: NodeId(1) };
/// Small segments, so that a short log has several.
pub const TINY: Options = Options { first_segment: 2048, segment: 2048, ..Options::DEFAULT };

/// The position with this index and term.
pub fn at(index: u64, term: u64) -> LogPosition {
    LogPosition::new(index, term)
}

/// The description of a snapshot up to `position`, in a cluster of three.
pub fn meta(position: LogPosition) -> SnapshotMeta {
    let membership = Membership::of([1, 2, 3].map(NodeId)).into();
    let time = LogTime(position.index.0 * 1000);
    SnapshotMeta {
        position,
        time,
        membership,
        level: Level::FIRST,
        wall: 0,
        fences: Vec::new(),
        roles: Default::default(),
    }
}

/// The file name of the snapshot up to `position`.
pub fn name(position: LogPosition) -> String {
    format!("snapshot-{:020}-{:020}.snap", position.index.0, position.term.0)
}

/// This number of entries of this term from `first` on, each 200 bytes long.
pub fn entries(first: u64, term: u64, count: u64) -> Write {
    let entry = |index| Entry {
        position: at(index, term),
        time: LogTime(index * 1000),
        payload: Payload::Batch([Item::Command(Bytes::from(vec![b'x'; 200]))].into()),
    };
    let entries = (first..first + count).map(entry).collect();
    write(HardState { term: Term(term), ..HardState::NEW }, None, entries)
}

/// A write for the log.
pub fn write(hard_state: HardState, reset: Option<LogPosition>, entries: Vec<Entry>) -> Write {
    Write { id: WriteId(1), hard_state, reset_log_to: reset, entries }
}

/// The chunks of a state machine that is to be written.
pub struct Given(pub VecDeque<Vec<u8>>);

impl Chunks for Given {
    fn next(&mut self) -> Option<Vec<u8>> {
        self.0.pop_front()
    }
}

/// Writes a snapshot of these chunks, without putting it in place.
pub fn take<D: Disk>(
    snapshot_files: &mut SnapshotFiles<D>,
    meta: &SnapshotMeta,
    chunks: Vec<Vec<u8>>,
) -> Whole {
    snapshot_files.begin_snapshot(meta, Box::new(Given(chunks.into()))).expect("a healthy disk");
    loop {
        if let Some(whole) = snapshot_files
            .write_next_chunk()
            .expect("a healthy disk")
            .and_then(SnapshotResult::complete_file)
        {
            return whole;
        }
    }
}

/// Puts a snapshot in place, and removes the files that it makes obsolete.
pub fn keep<D: Disk>(wal: &mut Wal<D>, whole: Whole) {
    let kept = wal.install_snapshot(whole).expect("a healthy disk");
    wal.snapshot_files().remove_obsolete(&kept.obsolete).expect("a healthy disk");
}

/// The snapshot file that a node of this cluster writes for these chunks.
pub fn snapshot_of(cluster: ClusterId, position: LogPosition, chunks: Vec<Vec<u8>>) -> Vec<u8> {
    let disk = SimulatedDisk::new();
    take(&mut SnapshotFiles::new(disk.clone(), cluster), &meta(position), chunks);
    disk.contents().into_values().next().expect("one file")
}

/// A part of a snapshot file, as sent to a follower.
pub fn part(file: &[u8], position: LogPosition, offset: usize, length: usize) -> SnapshotPart {
    SnapshotPart {
        term: Term(3),
        meta: meta(position),
        file_size: file.len() as u64,
        offset: offset as u64,
        bytes: Bytes::copy_from_slice(&file[offset..offset + length]),
    }
}

/// A small snapshot as a single part, and the result of storing that part on an empty disk.
pub fn receive_snapshot(from: NodeId, position: LogPosition) -> (SnapshotPart, Stored) {
    let file = snapshot_of(OWNER.cluster, position, vec![vec![1; 8]]);
    let part = part(&file, position, 0, file.len());
    let stored = SnapshotFiles::new(SimulatedDisk::new(), OWNER.cluster).store_part(from, &part);
    (part, stored.expect("a healthy disk"))
}

/// Opens the log on a disk.
pub fn open(disk: &SimulatedDisk, seed: u64) -> Result<(Wal<SimulatedDisk>, Recovered), OpenError> {
    Wal::open(disk.clone(), OWNER, &TINY, seed)
}

/// All chunks of a snapshot that is in place.
pub fn chunks_of<D: Disk>(wal: &Wal<D>, position: LogPosition) -> Vec<Vec<u8>> {
    let mut reader = wal.open_snapshot(position).expect("a snapshot");
    std::iter::from_fn(|| reader.next_chunk().expect("as it was written")).collect()
}

/// A directory whose log is open.
pub struct Directory {
    /// The disk with the files.
    pub disk: SimulatedDisk,
    /// The log.
    pub wal: Wal<SimulatedDisk>,
}

impl Default for Directory {
    /// Creates a directory with an empty log.
    fn default() -> Directory {
        let mut disk = SimulatedDisk::new();
        Wal::create(&mut disk, OWNER, &TINY, 1).expect("a healthy disk");
        Directory::on(disk)
    }
}

impl Directory {
    /// Opens the log on a disk.
    pub fn on(disk: SimulatedDisk) -> Directory {
        let (wal, _) = open(&disk, 2).expect("a healthy log");
        Directory { disk, wal }
    }

    /// Creates a directory with eight entries of term 1 and a snapshot of these chunks up to 3@1.
    pub fn with_snapshot(chunks: Vec<Vec<u8>>) -> Directory {
        let mut directory = Directory::default();
        directory.append(1, 1, 8);
        directory.keep_snapshot(at(3, 1), chunks);
        directory
    }

    /// Appends and syncs this number of entries from `first` on.
    pub fn append(&mut self, first: u64, term: u64, count: u64) {
        let mut write = entries(first, term, count);
        write.hard_state = self.hard_state().max_term(term);
        self.stage(&write);
    }

    /// Writes and syncs a term and vote.
    pub fn set(&mut self, hard_state: HardState) {
        self.stage(&write(hard_state, None, Vec::new()));
    }

    /// Replaces the log, so that it begins after `position`.
    pub fn reset(&mut self, position: LogPosition, term: u64) {
        let hard_state = self.hard_state().max_term(term);
        self.stage(&write(hard_state, Some(position), Vec::new()));
    }

    fn stage(&mut self, write: &Write) {
        self.wal.stage(write).and_then(|()| self.wal.sync()).expect("a healthy disk");
    }

    fn hard_state(&self) -> Kept {
        let (_, recovered) = open(&self.disk.fork(), 3).expect("a healthy folder");
        Kept(recovered.hard_state)
    }

    /// Takes a snapshot of the node's own state and puts it in place.
    pub fn snapshot(&mut self, position: LogPosition) {
        let chunks = vec![format!("all up to {position}").into_bytes(), vec![1; 300]];
        self.keep_snapshot(position, chunks);
    }

    /// Writes a snapshot of these chunks and puts it in place.
    pub fn keep_snapshot(&mut self, position: LogPosition, chunks: Vec<Vec<u8>>) {
        let whole = take(&mut self.wal.snapshot_files(), &meta(position), chunks);
        keep(&mut self.wal, whole);
    }

    /// Receives a complete snapshot from another node, without putting it in place.
    pub fn received(&mut self, position: LogPosition) -> Whole {
        let file = snapshot_of(OWNER.cluster, position, vec![vec![9; 300]]);
        let part = part(&file, position, 0, file.len());
        let stored =
            self.wal.snapshot_files().store_part(NodeId(2), &part).expect("a healthy disk");
        stored.whole.expect("all of it")
    }

    /// The names of the log's segments, oldest first.
    pub fn segments(&self) -> Vec<String> {
        self.disk.contents().into_keys().filter(|name| name.ends_with(".log")).collect()
    }
}

struct Kept(HardState);

impl Kept {
    /// Raises the term, which clears the vote; keeps both if the term is not higher.
    fn max_term(&self, term: u64) -> HardState {
        if Term(term) > self.0.term {
            HardState { term: Term(term), ..HardState::NEW }
        } else {
            self.0
        }
    }
}
