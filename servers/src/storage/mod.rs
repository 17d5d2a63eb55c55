//! What a node must never forget: its identity, its log and its snapshots. Nothing here takes a
//! decision of the protocol.
//!
//! In reading order:
//! - [`files`]: a flat folder of files, real or simulated;
//! - [`format`](mod@format): the encoding of batches, segments and snapshots;
//! - `recovery`: tells what a crash has left from damage;
//! - [`wal`]: the log, synchronous: `stage`, `sync`, `mark`; `staged`: its buffer; [`writer`]: the
//!   thread that owns it;
//! - [`snapshot_files`]: snapshots that are being written, received or read;
//! - [`superblock`]: the folder's owner ([`identity`]), the starts that it knows ([`Lineage`]), and
//!   how far the log was synced;
//! - [`application`]: whose state machine the folder holds;
//! - `inspect`: reads the folder of a stopped node; [`scrub`]: that of a running one, which
//!   must hold what the `manifest` lists;
//! - `fetcher`: finds shelved entries; `batches`: reads a segment for it and for `scrub`;
//! - [`committed`]: finds committed entries, for archives;
//! - [`retention`]: obsolete files that stay for point-in-time recovery;
//! - [`backup`]: snapshots outside of any data folder.

pub mod application;
pub mod backup;
mod batches;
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
pub mod snapshot_files;
#[doc(hidden)]
pub mod staged;
pub mod superblock;
pub mod wal;
pub mod writer;

pub use error::{Cut, Damage, OpenError, WalError};
pub use fetcher::Fetcher;
#[doc(hidden)]
pub use files::aside::set_aside_locked;
pub use files::aside::{is_half_aside, set_aside};
pub use files::disk::Disk;
pub use files::folder::sync as sync_folder;
#[doc(hidden)]
pub use files::folder::{LOCK, make as create_folder, private_file, private_folder};
pub use files::folder_disk::FolderDisk;
pub use files::in_place::needs_room_to_overwrite;
pub use identity::{Expected, Identity, Owner};
pub use inspect::{
    Inspection, SegmentReport, Verdict, cluster_of, inspect, inspect_from, snapshot,
};
pub use known_incarnations::{LastStart, Lineage};
pub use recovery::Reach;
pub use superblock::Superblock;
pub use wal::{Options, Recovered, Wal};
pub use writer::{Done, GroupCommit, Job, Writer};

use std::io;

use messages::{Boot, Level};

/// Name of the empty file which says that a majority holds other data than this folder.
pub const WRONG_DATA: &str = "wrong-data";

/// A node's data folder after opening. Its content may only change through `wal`.
#[derive(Debug)]
pub struct Opened<D: Disk> {
    /// The node that the folder belongs to.
    pub identity: Identity,
    /// The level at which the cluster was created.
    pub first_level: Level,
    /// This run of the folder. It is durable and was never used before.
    pub boot: Boot,
    /// The starts that the folder knows.
    pub lineage: Lineage,
    /// The folder was empty when the node started, so the node may have been a member before.
    pub is_remade: bool,
    /// The others know a later start of the node: the folder is an older copy. Not set here.
    pub is_older: bool,
    /// The folder has the file [`WRONG_DATA`].
    pub is_wrong: bool,
    /// The log, ready for the first write.
    pub wal: Wal<D>,
    /// The recovered content of the log.
    pub recovered: Recovered,
}

/// Opens a node's data folder where there is no clock; see [`open_at`].
pub fn open<D: Disk>(
    disk: D,
    expected: &Expected,
    options: &Options,
    seed: u64,
) -> Result<Opened<D>, OpenError> {
    open_at(Boot(0), disk, expected, options, seed)
}

/// Opens a node's data folder. `present` is a lower bound for the boot: the time ([`Boot::at`]), or
/// the newest boot that peers report. `seed` must be random, and different at each start; all other
/// random numbers here derive from it.
///
/// The boot is counted last, so a start that fails leaves no trace.
pub fn open_at<D: Disk>(
    present: Boot,
    disk: D,
    expected: &Expected,
    options: &Options,
    seed: u64,
) -> Result<Opened<D>, OpenError> {
    let mut superblock = Superblock::read(&disk)?;
    superblock.check(&disk, expected)?;
    let is_wrong = is_wrong(&disk)?;
    let (mut wal, recovered) = Wal::open(disk, superblock.identity.owner(), options, seed)?;
    let random = format::record::mix(seed) as u32;
    superblock.synced = wal.synced();
    let superblock = superblock.next_boot(wal.disk(), present, random)?;
    wal.manifest.lock().superblock = Some(superblock.clone());
    let Superblock { identity, first_level, boot, began, lineage, .. } = superblock;
    let is_remade = began != Boot(0);
    Ok(Opened {
        identity,
        first_level,
        boot,
        lineage,
        is_remade,
        is_older: false,
        is_wrong,
        wal,
        recovered,
    })
}

/// Returns whether a majority was confirmed to hold other data than this directory.
pub fn is_wrong(disk: &impl Disk) -> Result<bool, WalError> {
    let names = disk.list().map_err(|error| WalError::new(disk.describe(""), "list", error))?;
    Ok(names.iter().any(|name| name == WRONG_DATA))
}

/// Returns whether a file of this name holds the folder's identity.
pub(crate) fn is_identity(name: &str) -> bool {
    [superblock::FILE, superblock::NEW_FILE].contains(&name)
}

/// Returns whether a file of this name belongs to a node's data folder.
pub fn is_ours(name: &str) -> bool {
    is_identity(name)
        || format::segment::SegmentId::parse(name).is_some()
        || format::snapshot::parse(name).is_some()
        || files::machine::is_ours(name)
}

/// Returns whether a file can only come from an interrupted creation of the folder. No promise
/// depends on such a file.
pub(crate) fn is_unused(disk: &impl Disk, name: &str) -> io::Result<bool> {
    match format::segment::SegmentId::parse(name) {
        None => Ok(name == superblock::NEW_FILE),
        Some(id) => {
            let bytes = disk.read(name)?;
            let after_head = bytes.get(format::segment::HEAD..).unwrap_or(&[]);
            Ok(id.sequence == 1 && after_head.iter().all(|byte| *byte == 0))
        }
    }
}
