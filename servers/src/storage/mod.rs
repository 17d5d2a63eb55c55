//! What a node must never forget: its identity, its log and its snapshots. Nothing here makes a
//! protocol decision.
//!
//! In reading order:
//! - [`files`]: a flat directory of files, real or simulated;
//! - [`format`](mod@format): the encoding of batches, segments and snapshots;
//! - `recovery`: distinguishes the torn writes of a crash from damage;
//! - [`wal`]: the log, synchronous: `stage`, `sync`, `write_sync_marker`; `write_buffer`: its
//!   buffer; [`writer`]: the thread that owns it;
//! - [`snapshot_files`]: snapshots that are being written, received or read;
//! - [`superblock`]: the directory's owner ([`identity`]), the incarnations that it knows
//!   ([`KnownIncarnations`]), and how far the log was synced;
//! - [`application`]: whose state machine the directory holds;
//! - `inspect`: reads the directory of a stopped node; [`scrub`]: verifies the directory of a
//!   running node, which must hold what the `manifest` lists;
//! - `fetcher`: finds evicted entries; `segment_reader`: reads a segment for it and for `scrub`;
//! - [`committed`]: finds committed entries, for archives;
//! - [`retention`]: obsolete files that stay for point-in-time recovery;
//! - [`backup`]: snapshots outside of any data directory.

// Design notes on the log:
//
// - Why are new files filled with zeros? In a file that grows, or whose space is only reserved, a
//   write also changes the file system's own data, and each sync has to write that, too. But the
//   log never waits for that: if it needs a file that is not filled yet, the rest is only reserved.
// - Why is an old file used again as it is? Filling one writes as much again as the log does.
//   Recovery does not mistake old batches for new ones, as each file's checksums have a random
//   number of their own mixed in. The file's head says whether it began with zeros or with
//   leftovers (`InitialContent`): among zeros any other byte shows that something was cut off,
//   among leftovers an intact header does, or any other byte in the zeros with which each write
//   fills its last page. Waiting after every crash would need no such evidence, but would delay
//   each restart while a voter is absent.
// - How many are kept for that? A snapshot frees a whole interval's segments at once, and the log
//   needs as many until the next. They are deleted when space is short, or they could block the
//   snapshot that makes room. Only the one that the log has claimed stays.
// - Why are old files freed in steps? A file system that frees 64 MiB at once holds up all syncs
//   for 15 ms or more. But small steps alone are slower than a busy node writes, and its disk would
//   fill. So each byte that is written has two freed, as long as any are left, and writes wait if
//   that falls behind by 256 MiB.
// - Why does the log bypass the page cache? A node never reads back what it logs, so cached pages
//   would cost a copy and memory for nothing. Fresh memory can be slow on a virtual machine. For
//   the same reason a snapshot that is being taken leaves the cache after each sync, and long
//   batches go to the device from the buffer in which they were encoded.
// - Why is nothing synced on the node thread? It would save one client's write two hand-offs
//   between threads. But heartbeats, reads and replies would wait for each sync, and a disk that
//   hangs would look like a dead node.
//
// Design notes on a full disk:
//
// - Why does a backup use a file if it can? A frozen copy of the state keeps every value that
//   changes, and a slow client would hold it for long. Without a file
//   (`background/diskless_backup.rs`), the state is also encoded twice, since the protocol begins
//   with the size.
// - Why not refuse writes when one fails? A log whose last write failed has an unknown end. So a
//   node claims the next file when half of the present one is used, at the latest. If that fails,
//   half a file is left for votes, and the writer looks for room every 200 ms
//   (`Wal::preallocate_and_check_space`).
// - Why does a full follower not refuse an append? It treats the append as lost, and the leader's
//   ordinary repair continues when there is room. Its heartbeat replies say that it is full, so the
//   leader refuses commands that no majority could append.
// - Why does a full leader sometimes stay? It gives way when a voter with room has the whole log.
//   If there is none, no other leader would do better, and reads continue. Full nodes wait two
//   election timeouts longer than others, and ignore hints.
// - What happens to writes under way? They wait in the writer, in order, with their promises, as on
//   a slow disk.
// - Why ask for free space first? A node that found out by filling a file would fill the disk again
//   and again.

pub mod application;
pub mod backup;
pub mod committed;
pub mod error;
mod fetcher;
pub mod files;
pub mod format;
pub mod identity;
mod inspect;
mod known_incarnations;
mod manifest;
mod recovery;
pub mod retention;
pub mod scrub;
mod segment_reader;
pub mod snapshot_files;
pub mod superblock;
pub mod wal;
pub mod write_buffer;
pub mod writer;

pub use error::{Damage, OpenError, TruncatedTail, WalError};
pub use fetcher::Fetcher;
pub use files::directory::sync as sync_directory;
pub use files::directory::{create_all as create_directory, private_directory, private_file};
pub use files::directory_disk::DirectoryDisk;
pub use files::disk::Disk;
pub use files::in_place::needs_room_to_overwrite;
pub use files::lock::LOCK;
pub use files::outcome_file::{FileUpdate, OUTCOMES, OutcomeFile};
pub use files::quarantine::quarantine_locked;
pub use files::quarantine::{is_half_quarantined, quarantine};
pub use files::unquarantine::{finish_unquarantine, unquarantine};
pub use identity::{ExpectedOwner, Identity, Owner};
pub use inspect::{
    Inspection, LogVerdict, SegmentReport, cluster_of, inspect, inspect_from, snapshot,
};
pub use known_incarnations::{KnownIncarnations, LastIncarnation};
pub use recovery::ReadExtent;
pub use superblock::Superblock;
pub use wal::{Options, Recovered, Wal};
pub use writer::{GroupCommit, Job, Writer, WriterResults};

use std::io;

use messages::{Boot, Level, LogIndex, NodeKind};

/// Name of the empty file which says that a majority holds other data than this directory.
pub const WRONG_DATA: &str = "wrong-data";

/// An empty file by which a directory remembers that its data differed from another data node's,
/// and that no majority could decide between them. While it exists, the node does not heal from
/// others, and the store serves no client.
pub const DISPUTED_DATA: &str = "disputed-data";

/// A node's data directory after opening. Its content may only change through `wal`.
#[derive(Debug)]
pub struct OpenedDirectory<D: Disk> {
    /// The node that the directory belongs to.
    pub identity: Identity,
    /// The level at which the cluster was created.
    pub first_level: Level,
    /// The incarnation for this run of the directory. It is durable, and was never used before.
    pub incarnation: Boot,
    /// The incarnations that the directory has recorded.
    pub known_incarnations: KnownIncarnations,
    /// The directory was empty when the node started, so the node may have been a member before.
    pub is_replacement: bool,
    /// The highest generation at which the directory is an outdated copy, if other nodes know a
    /// later incarnation. Opening leaves this `None`; the caller sets it.
    pub outdated_up_to: Option<LogIndex>,
    /// The directory has the file [`WRONG_DATA`].
    pub is_wrong: bool,
    /// The directory has the file [`DISPUTED_DATA`].
    pub is_disputed: bool,
    /// The kind of the directory.
    pub kind: NodeKind,
    /// The log, ready for the first write.
    pub wal: Wal<D>,
    /// The recovered content of the log.
    pub recovered: Recovered,
}

/// Opens a node's data directory without a lower bound for the incarnation; see [`open_at`].
pub fn open<D: Disk>(
    disk: D,
    expected: &ExpectedOwner,
    options: &Options,
    seed: u64,
) -> Result<OpenedDirectory<D>, OpenError> {
    open_at(Boot(0), disk, expected, options, seed)
}

/// Opens a node's data directory. `present` is a lower bound for the incarnation: the time
/// ([`Boot::at`]), or the newest incarnation that peers report. `seed` must be random, and
/// different at each start; all other random numbers here derive from it.
///
/// The incarnation is counted last, so a start that fails leaves no trace.
pub fn open_at<D: Disk>(
    present: Boot,
    disk: D,
    expected: &ExpectedOwner,
    options: &Options,
    seed: u64,
) -> Result<OpenedDirectory<D>, OpenError> {
    let mut superblock = Superblock::read(&disk)?;
    superblock.check(&disk, expected)?;
    let (is_wrong, is_disputed) = (has_wrong_data(&disk)?, is_disputed(&disk)?);
    let (mut wal, recovered) = Wal::open(disk, superblock.identity.owner(), options, seed)?;
    let random = format::record::mix(seed) as u32;
    superblock.synced = wal.synced_offset();
    let superblock = superblock.next_incarnation(wal.disk(), present, random)?;
    wal.manifest.lock().superblock = Some(superblock.clone());
    let Superblock { identity, first_level, incarnation, began, known_incarnations, kind, .. } =
        superblock;
    let is_replacement = began != Boot(0);
    Ok(OpenedDirectory {
        identity,
        first_level,
        incarnation,
        known_incarnations,
        is_replacement,
        outdated_up_to: None,
        is_wrong,
        is_disputed,
        kind,
        wal,
        recovered,
    })
}

/// Returns whether a majority was confirmed to hold other data than this directory.
pub fn has_wrong_data(disk: &impl Disk) -> Result<bool, WalError> {
    has_file(disk, WRONG_DATA)
}

/// Returns whether this directory's data is [disputed](DISPUTED_DATA).
pub fn is_disputed(disk: &impl Disk) -> Result<bool, WalError> {
    has_file(disk, DISPUTED_DATA)
}

fn has_file(disk: &impl Disk, wanted: &str) -> Result<bool, WalError> {
    let names = disk.list().map_err(|error| WalError::new(disk.describe(""), "list", error))?;
    Ok(names.iter().any(|name| name == wanted))
}

/// Returns whether a file of this name holds the directory's identity.
pub(crate) fn is_identity(name: &str) -> bool {
    [superblock::FILE, superblock::NEW_FILE].contains(&name)
}

/// Returns whether a file of this name belongs to a node's data directory.
pub fn is_ours(name: &str) -> bool {
    is_identity(name)
        || format::segment::SegmentId::parse(name).is_some()
        || format::snapshot::parse(name).is_some()
        || files::machine::is_ours(name)
}

/// Returns whether a file can only come from an interrupted creation of the directory. No promise
/// depends on such a file.
pub(crate) fn is_unused(disk: &impl Disk, name: &str) -> io::Result<bool> {
    match format::segment::SegmentId::parse(name) {
        None => Ok(name == superblock::NEW_FILE),
        Some(id) => {
            let bytes = disk.read(name)?;
            let after_head = bytes.get(format::segment::HEAD_BYTES..).unwrap_or(&[]);
            Ok(id.sequence == 1 && after_head.iter().all(|byte| *byte == 0))
        }
    }
}
