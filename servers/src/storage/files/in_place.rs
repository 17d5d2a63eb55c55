//! Makes sure that files are overwritten in place. The log claims space before it needs it, and
//! relies on that. Some file systems write changed blocks elsewhere; they need the space a second
//! time, and refuse writes when they are full. btrfs has a setting for each file, the others have
//! none.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use rustix::fs::statfs;

use crate::os;
use crate::storage::files::directory;
use crate::storage::format::segment::SegmentId;
use crate::storage::superblock;

const BTRFS: u32 = 0x9123_683e;
/// File systems that never overwrite in place, with their numbers in Linux.
const COPY_ON_WRITE_FILE_SYSTEMS: [(u32, &str); 4] =
    [(BTRFS, "btrfs"), (0x2fc1_2fc1, "zfs"), (0xca45_1a4e, "bcachefs"), (0x3434, "nilfs2")];
/// Number of bytes that are copied at once.
const CHUNK: usize = 1 << 20;

/// Returns the name of the file system if it does not overwrite this file in place.
pub(in crate::storage) fn copy_on_write_file_system(path: &Path) -> Option<&'static str> {
    let number = statfs(path).ok()?.f_type as u32;
    let (_, name) = COPY_ON_WRITE_FILE_SYSTEMS.iter().find(|(known, _)| *known == number)?;
    let is_told = File::open(path).is_ok_and(os::is_copy_on_write_disabled);
    (!is_told).then_some(*name)
}

/// Returns the name of a data directory's file system if a node cannot continue there on a full
/// disk, because overwriting needs new space.
pub fn needs_room_to_overwrite(directory: &Path) -> Option<&'static str> {
    overwritten(directory)
        .ok()?
        .iter()
        .find_map(|name| copy_on_write_file_system(&directory.join(name)))
}

/// Returns the names of the files in a directory that are overwritten: the last of the log, and the
/// superblock.
fn overwritten(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for file in fs::read_dir(directory)? {
        names.extend(file?.file_name().into_string());
    }
    let last = names.iter().filter_map(|name| SegmentId::parse(name)).max_by_key(|id| id.sequence);
    let superblock = names.iter().find(|name| *name == superblock::FILE).cloned();
    Ok(last.map(|id| id.name()).into_iter().chain(superblock).collect())
}

/// Replaces files of a directory for which btrfs does not have the setting yet: an earlier version
/// wrote them, or they were copied from a backup, which loses it. Each gets a durable copy with the
/// same bytes. If there is no space for a copy, the file stays as it is, and
/// `needs_room_to_overwrite` reports it.
///
/// # Errors
/// If it is unknown whether a crash would leave the old or the new file. Then nothing may be
/// written to either.
pub(in crate::storage) fn renew(directory: &Path, unfinished: &str) -> io::Result<()> {
    let mut is_renewed = false;
    for name in overwritten(directory)? {
        let path = directory.join(&name);
        if copy_on_write_file_system(&path) != Some("btrfs") {
            continue;
        }
        let copy = directory.join(format!("{name}{unfinished}"));
        match copy_to(&path, &copy).and_then(|()| fs::rename(&copy, &path)) {
            Ok(()) => is_renewed = true,
            Err(_) => drop(fs::remove_file(&copy)), // otherwise the next start removes it
        }
    }
    if is_renewed { directory::sync(directory) } else { Ok(()) }
}

/// Copies by reading and writing. A copy made by the system could share its space with the
/// original.
fn copy_to(path: &Path, copy: &Path) -> io::Result<()> {
    let mut from = File::open(path)?;
    let mut to = directory::private_file().create(true).truncate(true).open(copy)?;
    os::disable_copy_on_write(&to);
    to.set_permissions(from.metadata()?.permissions())?;
    let mut bytes = vec![0; CHUNK];
    loop {
        match from.read(&mut bytes)? {
            0 => return to.sync_all(),
            read => to.write_all(&bytes[..read])?,
        }
    }
}
