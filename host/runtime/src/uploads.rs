//! The backups that `raft restore --cluster` and `raft recover` send to a node, and the files that
//! the latter reads from it. Must never change a file of the node, nor delete a backup that a plan
//! needs.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use admin::protocol::report;
use console::exit::Failure;
use servers::{os, storage};
use succession::{Stage, TakeoverState};

/// Begins the name of a verified backup. As a hidden file, it prevents no bootstrap.
const VERIFIED: &str = ".upload-";
/// Begins its name until then.
const PARTIAL: &str = ".partial-upload-";
/// Maximum size of a part that is read, in bytes.
const PART: u64 = 1 << 20;

/// Checks every byte of a backup, and returns the hash that identifies its state.
pub type CheckUpload = fn(&Path) -> Result<u64, Failure>;

fn path_of(data: &Path, prefix: &str, state: u64) -> PathBuf {
    data.join(format!("{prefix}{state:016x}"))
}

/// Returns the path of a verified backup.
pub(crate) fn path(data: &Path, state: u64) -> PathBuf {
    path_of(data, VERIFIED, state)
}

fn names(data: &Path) -> impl Iterator<Item = String> {
    let files = data.read_dir().into_iter().flatten().flatten();
    files.filter_map(|file| file.file_name().into_string().ok())
}

fn with_prefix(data: &Path, prefix: &str) -> BTreeSet<u64> {
    names(data).filter_map(|name| report::id(name.strip_prefix(prefix)?)).collect()
}

/// Returns the states of the verified backups.
pub(crate) fn verified(data: &Path) -> BTreeSet<u64> {
    with_prefix(data, VERIFIED)
}

/// Stores a part of a backup.
pub(crate) fn write(data: &Path, state: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
    if offset == 0 {
        storage::create_directory(data).map_err(io::Error::other)?;
    }
    let file = storage::private_file().create(offset == 0).open(path_of(data, PARTIAL, state))?;
    if offset > file.metadata()?.len() {
        return Err(io::Error::other("an earlier part is missing"));
    }
    file.write_all_at(bytes, offset)?;
    os::start_writeback(&file, offset, bytes.len() as u64); // shortens the sync at the end
    Ok(())
}

/// Makes a complete backup durable, and gives it its name if it holds the state. Blocks.
pub(crate) fn verify(data: &Path, state: u64, check: CheckUpload) -> io::Result<()> {
    let partial = path_of(data, PARTIAL, state);
    File::open(&partial)?.sync_all()?;
    if check(&partial).map_err(io::Error::other)? != state {
        return Err(io::Error::other("it holds other data than were sent"));
    }
    fs::rename(partial, path(data, state))?;
    storage::sync_directory(data)
}

/// Deletes all backups but that of a plan which the node has yet to carry out.
pub(crate) fn discard(data: &Path, takeover_state: &TakeoverState) -> io::Result<()> {
    let has_entered = |to| {
        takeover_state
            .succession
            .as_ref()
            .is_some_and(|it| it.to == to && it.stage != Stage::Entering)
    };
    let pending = takeover_state.plan.as_ref().filter(|plan| !has_entered(plan.to));
    let needed = pending.and_then(|plan| Some(path(data, plan.upload.as_ref()?.state)));
    for prefix in [PARTIAL, VERIFIED] {
        let paths = with_prefix(data, prefix).into_iter().map(|it| path_of(data, prefix, it));
        for path in paths.filter(|path| Some(path) != needed.as_ref()) {
            // This process may keep the file open for good, which would keep its space.
            let file = File::options().write(true).open(&path)?;
            fs::remove_file(&path)?;
            file.set_len(0)?;
        }
    }
    Ok(())
}

/// Returns the names and sizes of the files from which a node's log can be replayed. Its identity
/// comes first, since that must not be newer than the log that is copied with it.
pub(crate) fn node_files(data: &Path) -> Vec<(String, u64)> {
    let takeover_state = [storage::WRONG_DATA, storage::DISPUTED_DATA];
    let names =
        names(data).filter(|name| storage::is_ours(name) || takeover_state.contains(&&**name));
    let sizes = names.filter_map(|name| Some((data.join(&name).metadata().ok()?.len(), name)));
    let mut files = Vec::from_iter(sizes.map(|(size, name)| (name, size)));
    files.sort_by_key(|(name, _)| (name != storage::superblock::FILE, name.clone()));
    files
}

/// Returns a part of one of the [node's files](node_files).
pub(crate) fn read(data: &Path, name: &str, offset: u64) -> io::Result<Vec<u8>> {
    if node_files(data).iter().all(|(known, _)| known != name) {
        return Err(io::ErrorKind::NotFound.into());
    }
    let (mut file, mut bytes) = (File::open(data.join(name))?, Vec::new());
    file.seek(SeekFrom::Start(offset))?;
    file.take(PART).read_to_end(&mut bytes)?;
    Ok(bytes)
}
