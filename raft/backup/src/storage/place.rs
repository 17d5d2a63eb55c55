//! The location of backups: a local directory, or an rclone path. A file appears only when it is
//! complete. Must never mistake a failed request for the content of a file.

mod directory;
mod rclone;

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fmt, thread};

use admin::backup_file::Target;
use console::exit::{self, Failure};
use console::units::rounded_size;
use rustix::fs::{StatVfs, fstatvfs};

use self::directory::Directory;
use self::rclone::Rclone;

/// The suffix of files that an interrupted upload may leave behind.
pub const UNFINISHED_SUFFIX: &str = ".unfinished";
/// Pauses between the attempts to read a file that was listed, in milliseconds.
const READ_RETRY_DELAYS_MS: [u64; 3] = [200, 600, 1_800];

/// The names in a directory, each with the size of its file.
pub type Listing = Vec<(String, u64)>;

/// The file operations of a storage backend. An operation that fails may still take effect, even
/// later.
pub trait Storage: Send + Sync {
    /// Lists the entries of a directory.
    fn list(&self, directory: &Path) -> io::Result<Listing>;
    /// Returns whether a file exists.
    fn has(&self, file: &Path) -> io::Result<bool>;
    /// Reads a whole file. A file that does not exist may read as empty.
    fn read(&self, file: &Path) -> io::Result<Vec<u8>>;
    /// Like `read`, for at most this many bytes.
    fn read_start(&self, file: &Path, length: u64) -> io::Result<Vec<u8>>;
    /// Like `read`, for a file that may not fit into memory.
    fn open(&self, file: &Path) -> io::Result<File>;
    /// Creates or replaces a file, atomically and durably.
    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()>;
    /// Like `write`, with the content of a staged file.
    fn publish(&self, file: &Path, staged: Target) -> io::Result<()>;
    /// Removes the named files, ignoring those that do not exist.
    fn remove(&self, directory: &Path, names: &[String]) -> io::Result<()>;

    /// Fails if the names in or above a directory show that the password is wrong. Returns whether
    /// names are encrypted, in which case a readable name proves that the password is right.
    fn check_names(&self, _directory: &Path) -> io::Result<bool> {
        Ok(false)
    }

    /// Waits before a request is repeated. Tests replace this with virtual time.
    fn pause(&self, duration: Duration) {
        thread::sleep(duration);
    }
}

/// A local or remote directory or file in which backups are stored.
#[derive(Clone)]
pub struct Place {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    /// Whether the place is reached through rclone.
    pub is_remote: bool,
}

impl Place {
    /// Parses a path. As in rclone, a colon before the first slash makes it remote, unless it
    /// exists locally.
    pub fn new(path: &Path) -> Result<Place, Failure> {
        let text = path.to_string_lossy();
        if text.contains("://") || ["", "-"].contains(&&*text) {
            let text =
                "expected a directory, or an rclone path without '//', such as s3:bucket/raft";
            return Err(Failure::new(exit::USAGE, text));
        }
        let has_colon = text.split('/').next().is_some_and(|first| first.contains(':'));
        Ok(match has_colon && !path.exists() {
            true => Place::remote(Arc::new(Rclone::default()), path),
            false => Place { storage: Arc::new(Directory), path: path.into(), is_remote: false },
        })
    }

    /// Returns the file that a path names, if that is a backup at an rclone path.
    pub fn from_remote_backup_path(path: &Path) -> Option<Place> {
        let place = Place::new(path).ok()?;
        (place.is_remote && place.name().ends_with(".raft") && !path.to_str()?.ends_with('/'))
            .then_some(place)
    }

    /// Returns a path in a remote storage.
    pub fn remote(storage: Arc<dyn Storage>, path: &Path) -> Place {
        Place { storage, path: path.to_owned(), is_remote: true }
    }

    /// Makes rclone requests continue after Ctrl-C, for a process that handles that signal itself.
    pub fn ignoring_interrupts(self) -> Place {
        if self.is_remote {
            Place::remote(Arc::new(Rclone::in_background()), &self.path)
        } else {
            self
        }
    }

    /// Returns the same place with a normalized path, which does not depend on the working
    /// directory.
    pub fn absolute(&self) -> Place {
        let path = match self.is_remote {
            true => self.path.to_string_lossy().trim_end_matches('/').into(),
            false => std::path::absolute(&self.path)
                .map_or_else(|_| self.path.clone(), |path| path.components().collect()),
        };
        Place { path, ..self.clone() }
    }

    /// Returns the suffix that other hosts need after a local path to identify the place: this
    /// host's name.
    pub fn host_suffix(&self) -> String {
        match self.is_remote {
            true => String::new(),
            false => format!(" on {}", rustix::system::uname().nodename().to_string_lossy()),
        }
    }

    /// Returns a file or directory within this one.
    pub fn join(&self, name: &str) -> Place {
        let path = match self.path.to_str().filter(|path| self.is_remote && path.ends_with(':')) {
            Some(remote) => format!("{remote}{name}").into(),
            None => self.path.join(name),
        };
        Place { path, ..self.clone() }
    }

    /// Returns the directory of a file, and its name.
    pub fn split(&self) -> (Place, String) {
        let (directory, name) = match self.is_remote {
            true => rclone::split(&self.path),
            false => (directory::parent(&self.path).into(), self.name().to_owned()),
        };
        (Place { path: directory, ..self.clone() }, name)
    }

    /// Returns the last part of the path.
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Creates a local directory, and locks it until the result is dropped. Returns `None` if the
    /// storage does not support locks.
    pub fn lock(&self, busy: impl FnOnce() -> Failure) -> Result<Option<File>, Failure> {
        match (!self.is_remote).then(|| directory::lock(&self.path)) {
            None => Ok(None),
            Some(Err(error)) if error.kind() == ErrorKind::WouldBlock => Err(busy()),
            Some(locked) => locked.map_err(|error| self.failed("write to", error)),
        }
    }

    /// Returns the files in the directory; none if it does not exist.
    pub fn list(&self) -> Result<Listing, Failure> {
        default_if_not_found(self.storage.list(&self.path))
            .map_err(|error| self.failed("list", error))
    }

    /// Returns the error for an empty listing of a directory that is known to have files.
    pub fn empty_listing_error(&self) -> Failure {
        self.failed("list", io::Error::other("no files were returned"))
    }

    /// See [`Storage::check_names`].
    pub(crate) fn check_names(&self) -> Result<bool, Failure> {
        self.storage.check_names(&self.path).map_err(|error| self.failed("list", error))
    }

    pub(crate) fn exists(&self) -> Result<bool, Failure> {
        default_if_not_found(self.storage.has(&self.path))
            .map_err(|error| self.failed("find", error))
    }

    /// Reads a file without retrying. Returns no bytes if it does not exist.
    pub fn peek(&self) -> Result<Vec<u8>, Failure> {
        default_if_not_found(self.storage.read(&self.path))
            .map_err(|error| self.failed("read", error))
    }

    /// Reads a file that a listing has shown with this size.
    pub fn read(&self, size: u64) -> Result<Vec<u8>, Failure> {
        self.read_within(size..=size)
    }

    /// Like [`read`](Place::read), for a file that may have been replaced since then.
    pub fn read_within(&self, sizes: RangeInclusive<u64>) -> Result<Vec<u8>, Failure> {
        self.fetch(sizes, || self.storage.read(&self.path).map(|it| (it.len() as u64, it)))
    }

    /// Reads the beginning of a file that a listing has shown with at least this size.
    pub(crate) fn read_start(&self, length: u64) -> Result<Vec<u8>, Failure> {
        self.fetch(length..=length, || {
            self.storage.read_start(&self.path, length).map(|it| (it.len() as u64, it))
        })
    }

    /// Like [`read`](Place::read), for a file that may not fit into memory.
    pub fn open(&self, size: u64) -> Result<File, Failure> {
        self.fetch(size..=size, || {
            self.storage.open(&self.path).and_then(|it| Ok((it.metadata()?.len(), it)))
        })
    }

    /// Like [`open`](Place::open), for a file that has not been listed yet.
    pub fn find_and_open(&self) -> Result<File, Failure> {
        let (directory, name) = self.split();
        let listed = directory.list()?.into_iter().find(|(other, _)| *other == name);
        let missing = || Failure::new(exit::DATA, format!("{self} does not exist"));
        self.open(listed.ok_or_else(missing)?.1)
    }

    fn fetch<T>(
        &self,
        sizes: RangeInclusive<u64>,
        get: impl Fn() -> io::Result<(u64, T)>,
    ) -> Result<T, Failure> {
        let mut pauses = READ_RETRY_DELAYS_MS.into_iter().filter(|_| self.is_remote);
        loop {
            let error = match get() {
                Ok((found, _)) if found < *sizes.start() => {
                    io::Error::other(format!("only {found} of its bytes arrived"))
                }
                // rclone may have printed something besides the file.
                Ok((found, _)) if found > *sizes.end() && self.is_remote => {
                    io::Error::other(format!("{found} bytes arrived, but it has {}", sizes.end()))
                }
                Ok((_, content)) => return Ok(content),
                Err(error) => error,
            };
            let pause = pauses.next().ok_or_else(|| self.failed("read", error))?;
            self.storage.pause(Duration::from_millis(pause));
        }
    }

    /// Creates a file that can be published in this directory.
    pub fn stage(&self) -> Result<Target, Failure> {
        if self.is_remote {
            return Target::create(&env::temp_dir().join("raft-staged-backup"));
        }
        directory::create(&self.path).map_err(|error| self.failed("create", error))?;
        Target::create(&self.path.join("staged-backup"))
    }

    pub(crate) fn publish(&self, staged: Target) -> Result<(), Failure> {
        self.storage.publish(&self.path, staged).map_err(|error| self.failed("write", error))
    }

    /// Creates or replaces this file, atomically and durably.
    pub fn write(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.storage.write(&self.path, bytes).map_err(|error| self.failed("write", error))
    }

    /// Removes the named files from this directory, ignoring those that do not exist.
    pub fn remove(&self, names: &[String]) -> Result<(), Failure> {
        let removed =
            if names.is_empty() { Ok(()) } else { self.storage.remove(&self.path, names) };
        removed.map_err(|error| self.failed("delete files in", error))
    }

    /// Fails if this many more bytes in the directory would use up the reserve of its volume.
    pub fn require_room(&self, bytes: u64, reserve: Reserve) -> Result<(), Failure> {
        let volume = (!self.is_remote).then(|| rustix::fs::statvfs(&self.path).ok()).flatten();
        reserve.check(volume, bytes, self)
    }

    /// Like [`require_room`](Place::require_room), for a full backup that is about to be staged.
    pub fn require_room_to_stage(&self, staged: &Target, reserve: Reserve) -> Result<(), Failure> {
        let name: &dyn fmt::Display = if self.is_remote { &"$TMPDIR" } else { self };
        reserve.check(fstatvfs(staged.file()).ok(), reserve.backup_size, name)
    }

    fn failed(&self, action: &str, error: io::Error) -> Failure {
        let code = if self.is_remote { exit::UNAVAILABLE } else { exit::STORAGE };
        Failure::new(code, self.without_settings(format!("cannot {action} {self}: {error}")))
    }

    /// Removes an rclone path's inline settings from `text`. They can include credentials, as in
    /// `s3,access_key_id=KEY:bucket`.
    fn without_settings(&self, text: String) -> String {
        let path = self.path.to_string_lossy();
        let settings =
            path.find(',').zip(path.rfind(':')).and_then(|(from, to)| path.get(from..to));
        match settings.filter(|settings| self.is_remote && settings.contains('=')) {
            Some(settings) => text.replace(settings, ""),
            None => text,
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.without_settings(self.path.display().to_string()))
    }
}

/// The space that backups leave free on a local volume, which a node may share.
#[derive(Clone, Copy)]
pub struct Reserve {
    /// The option `--reserve`.
    pub given: Option<u64>,
    /// The size of a full backup, and so of a node's snapshots.
    pub backup_size: u64,
}

impl Reserve {
    fn check(
        self,
        volume: Option<StatVfs>,
        bytes: u64,
        name: &dyn fmt::Display,
    ) -> Result<(), Failure> {
        let Some(volume) = volume.filter(|volume| volume.f_blocks > 0) else { return Ok(()) };
        let [size, free] =
            [volume.f_blocks, volume.f_bavail].map(|blocks| blocks.saturating_mul(volume.f_frsize));
        let reserve = self.given.unwrap_or((size / 4).min((2 << 30) + 4 * self.backup_size));
        if free >= reserve.saturating_add(bytes) {
            return Ok(());
        }
        let [bytes, free, reserve] = [bytes, free, reserve].map(rounded_size);
        let text = format!(
            "no room for {bytes} in {name}: {free} is free, and {reserve} must stay free. Add space, \
             or lower --keep or --reserve"
        );
        Err(Failure::new(exit::STORAGE, text))
    }
}

/// Returns whether an object store has refused the credentials, judging by the error codes of S3.
pub fn is_refusal(failure: &Failure) -> bool {
    let codes = [
        "AccessDenied",
        "Forbidden",
        "InvalidAccessKeyId",
        "SignatureDoesNotMatch",
        "ExpiredToken",
    ];
    codes.iter().any(|code| failure.to_string().contains(code))
}

fn default_if_not_found<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_in_a_path_are_not_shown() {
        let place = Place::new(Path::new(":s3,secret_access_key=hush:bucket/raft")).unwrap();
        let error = io::Error::other(format!("no file system for {:?}", place.path));
        let text = "cannot list :s3:bucket/raft: no file system for \":s3:bucket/raft\"";
        assert_eq!(place.failed("list", error).to_string(), text);
    }
}
