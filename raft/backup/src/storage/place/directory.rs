//! Storage in a local directory. When run as root, it gives the files that it creates to the
//! directory's owner, so that the service still works after a run with `sudo`.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use admin::backup_file::Target;
use rustix::fs::{Mode, OFlags};
use rustix::process::geteuid;
use servers::storage;

use super::{Listing, Storage, UNFINISHED_SUFFIX, default_if_not_found};

pub struct Directory;

impl Storage for Directory {
    fn list(&self, directory: &Path) -> io::Result<Listing> {
        let mut listing = Listing::new();
        for file in directory.read_dir()? {
            let file = file?;
            // The file may have been deleted since it was listed.
            let size = default_if_not_found(file.path().metadata().map(|it| Some(it.len())))?;
            listing.extend(size.map(|size| (file.file_name().to_string_lossy().into(), size)));
        }
        Ok(listing)
    }

    fn has(&self, file: &Path) -> io::Result<bool> {
        file.try_exists()
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        fs::read(file)
    }

    fn read_start(&self, file: &Path, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(file)?.take(length).read_to_end(&mut bytes).map(|_| bytes)
    }

    fn open(&self, file: &Path) -> io::Result<File> {
        File::open(file)
    }

    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()> {
        let directory = parent(file);
        create(directory)?;
        let mut new = tempfile::Builder::new().suffix(UNFINISHED_SUFFIX).tempfile_in(directory)?;
        new.as_file_mut().write_all(bytes)?;
        give_to_owner(new.as_file(), directory);
        new.as_file().sync_all()?;
        new.persist(file)?;
        storage::sync_directory(directory)
    }

    fn publish(&self, file: &Path, staged: Target) -> io::Result<()> {
        let directory = parent(file);
        give_to_owner(staged.file(), directory);
        // Finish under a temporary name and rename it, because a `Target` never replaces a file.
        let new = directory.join(format!("{:08x}{UNFINISHED_SUFFIX}", rand::random::<u32>()));
        staged.finish_as(new.clone()).map_err(io::Error::other)?;
        fs::rename(new, file)?;
        storage::sync_directory(directory)
    }

    fn remove(&self, directory: &Path, names: &[String]) -> io::Result<()> {
        let results =
            names.iter().map(|name| default_if_not_found(fs::remove_file(directory.join(name))));
        Vec::from_iter(results).into_iter().collect()
    }
}

/// Creates a directory and its parents, unless it exists.
pub fn create(directory: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| **path != *"" && !path.exists();
    let missing = Vec::from_iter(directory.ancestors().take_while(is_missing));
    if !missing.is_empty() {
        storage::create_directory(directory).map_err(io::Error::other)?;
    }
    for new in missing.into_iter().rev() {
        let opened = rustix::fs::open(new, OFlags::DIRECTORY | OFlags::NOFOLLOW, Mode::empty())?;
        give_to_owner(&opened.into(), parent(new));
    }
    Ok(())
}

/// Fails with `WouldBlock` if another process has the lock. Returns `None` where there are no locks.
pub fn lock(directory: &Path) -> io::Result<Option<File>> {
    create(directory)?;
    let path = directory.join("lock");
    let file = match storage::private_file().create_new(true).open(&path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            storage::private_file().open(&path)
        }
        created => created.inspect(|file| give_to_owner(file, directory)),
    }?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(ErrorKind::WouldBlock.into()),
        locked => Ok(locked.ok().map(|()| file)),
    }
}

pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| **parent != *"").unwrap_or(Path::new("."))
}

/// If running as root, gives a file to the directory's owner. The file must be newly created: an
/// existing one could be a link to one of root's files.
fn give_to_owner(new: &File, directory: &Path) {
    if geteuid().is_root()
        && let Ok(owner) = directory.metadata()
    {
        // Ignore errors: network file systems may refuse, and then assign the owner themselves.
        let _ = fchown(new, Some(owner.uid()), Some(owner.gid()));
    }
}
