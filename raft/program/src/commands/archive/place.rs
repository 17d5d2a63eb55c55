//! Where an archive is stored: a directory, or a path of rclone. A file appears only when it is
//! complete.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Seek, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fmt};

use admin::backup::Target;
use console::exit::{self, Failure};
use console::text;
use servers::storage;

use crate::commands::backup::content::{spool, temporary};

/// The ending of files that a killed archiver may leave.
pub const UNFINISHED: &str = ".unfinished";
/// The archiver retries by itself, and reports why.
const RCLONE_FLAGS: [&str; 5] =
    ["--quiet", "--retries=1", "--low-level-retries=3", "--contimeout=10s", "--timeout=1m"];
/// Size from which rclone must know a stream's length, since S3 limits the number of parts.
const LONG_STREAM: u64 = 32 << 30;

/// A directory, here or remote.
#[derive(Clone)]
pub struct ArchiveDirectory {
    path: PathBuf,
    pub is_remote: bool,
}

impl ArchiveDirectory {
    /// As for rclone, a colon before the first slash makes a path remote, unless it exists here.
    pub fn new(path: &Path) -> Result<ArchiveDirectory, Failure> {
        let text = path.to_string_lossy();
        if text.contains("://") || ["", "-"].contains(&&*text) {
            let text =
                "expected a directory, or an rclone path without '//', such as s3:bucket/raft";
            return Err(Failure::new(exit::USAGE, text));
        }
        let has_colon = text.split('/').next().is_some_and(|first| first.contains(':'));
        Ok(ArchiveDirectory { path: path.to_owned(), is_remote: has_colon && !path.exists() })
    }

    /// Returns a file or directory within this one.
    pub fn join(&self, name: &str) -> ArchiveDirectory {
        let path = match self.path.to_str().filter(|path| self.is_remote && path.ends_with(':')) {
            Some(remote) => format!("{remote}{name}").into(),
            None => self.path.join(name),
        };
        ArchiveDirectory { path, ..*self }
    }

    /// Returns how often new entries are stored. Object stores charge for each request.
    pub fn interval(&self) -> Duration {
        Duration::from_secs(if self.is_remote { 5 } else { 1 })
    }

    /// Creates a local directory, and locks it until the result is dropped. Returns `None` where
    /// there are no locks.
    pub fn lock(&self, busy: impl FnOnce() -> Failure) -> Result<Option<File>, Failure> {
        if self.is_remote {
            return Ok(None);
        }
        storage::create_directory(&self.path)?;
        let file = storage::private_file().create(true).open(self.path.join("lock"));
        let file = file.map_err(|error| self.failed("write to", error))?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => Err(busy()),
            locked => Ok(locked.ok().map(|()| file)),
        }
    }

    /// Returns the names in the directory; none if it does not exist.
    pub fn list(&self) -> Result<Vec<String>, Failure> {
        let names = if self.is_remote {
            let lines = self.rclone(&["lsf", "--dir-slash=false"], Stdio::null(), Stdio::piped());
            lines.map(|lines| String::from_utf8_lossy(&lines).lines().map(Into::into).collect())
        } else {
            let name = |file: fs::DirEntry| file.file_name().to_string_lossy().into_owned();
            self.path.read_dir().and_then(|files| files.map(|file| file.map(name)).collect())
        };
        or_absent(names).map_err(|error| self.failed("list", error))
    }

    /// Reads a file. One that does not exist is empty, since S3 through rclone makes no difference.
    pub fn read(&self, name: &str) -> Result<Vec<u8>, Failure> {
        let file = self.join(name);
        let bytes = match self.is_remote {
            true => file.rclone(&["cat"], Stdio::null(), Stdio::piped()),
            false => fs::read(&file.path),
        };
        or_absent(bytes).map_err(|error| file.failed("read", error))
    }

    /// Opens a file that may not fit into memory.
    pub fn open(&self, name: &str) -> Result<File, Failure> {
        let file = self.join(name);
        if !self.is_remote {
            return File::open(&file.path).map_err(|error| file.failed("read", error));
        }
        let copy = temporary()?;
        let done = copy.try_clone().and_then(|to| file.rclone(&["cat"], Stdio::null(), to.into()));
        done.map(|_| copy).map_err(|error| file.failed("copy to $TMPDIR", error))
    }

    /// Creates a file to be published. `what` names it in errors.
    pub fn stage(&self, what: &str) -> Result<Target, Failure> {
        Target::create(&match self.is_remote {
            true => env::temp_dir().join(format!("raft-archive-{what}")),
            false => self.path.join(what),
        })
    }

    /// Stores a staged file durably. A name implies its content, so an existing file can stay.
    pub fn publish(&self, staged: Target, name: &str) -> Result<(), Failure> {
        let file = self.join(name);
        if self.is_remote {
            file.upload(staged.file())
        } else if file.path.exists() {
            Ok(())
        } else {
            staged.finish_as(file.path).map(drop)
        }
    }

    /// Creates or replaces a file, atomically and durably.
    pub fn write(&self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        let file = self.join(name);
        if self.is_remote {
            return file.upload(&spool(bytes, "the log")?);
        }
        let write = || {
            let mut new = tempfile::Builder::new().suffix(UNFINISHED).tempfile_in(&self.path)?;
            new.as_file_mut().write_all(bytes)?;
            new.as_file().sync_all()?;
            new.persist(&file.path)?;
            storage::sync_directory(&self.path)
        };
        write().map_err(|error| self.failed("write to", error))
    }

    /// Removes those of these files that exist.
    pub fn remove(&self, names: &[String]) -> Result<(), Failure> {
        let removed = if self.is_remote && !names.is_empty() {
            let list = spool(names.join("\n").as_bytes(), "a list of files")?;
            self.feed(&["delete", "--no-traverse", "--files-from-raw=-"], &list)
        } else {
            names.iter().try_for_each(|name| or_absent(fs::remove_file(self.path.join(name))))
        };
        removed.map_err(|error| self.failed("delete files in", error))
    }

    fn upload(&self, file: &File) -> Result<(), Failure> {
        let uploaded = file.metadata().and_then(|found| match found.len() {
            size @ LONG_STREAM.. => self.feed(&["rcat", &format!("--size={size}")], file),
            _ => self.feed(&["rcat"], file),
        });
        uploaded.map_err(|error| self.failed("write", error))
    }

    /// Runs rclone on a file. A pipe would seem to be complete if this process died.
    fn feed(&self, words: &[&str], mut input: &File) -> io::Result<()> {
        input.rewind()?;
        self.rclone(words, input.try_clone()?.into(), Stdio::null()).map(drop)
    }

    fn rclone(&self, words: &[&str], input: Stdio, output: Stdio) -> io::Result<Vec<u8>> {
        let mut command = Command::new("rclone");
        command.args(words).args(RCLONE_FLAGS).arg("--").arg(&self.path);
        if words[0] == "rcat" {
            command.process_group(0); // so that Ctrl-C lets the last upload finish
        }
        let done = command.stdin(input).stdout(output).output().map_err(|error| {
            io::Error::other(format!("it is an rclone path, but rclone cannot be run: {error}"))
        })?;
        let kind = match done.status.code() {
            Some(0) => return Ok(done.stdout),
            Some(3 | 4) => ErrorKind::NotFound,
            _ => ErrorKind::Other,
        };
        let errors = String::from_utf8_lossy(&done.stderr);
        let why = errors.lines().last().map_or(done.status.to_string(), text::plain);
        Err(io::Error::new(kind, format!("rclone: {why}")))
    }

    fn failed(&self, action: &str, error: io::Error) -> Failure {
        let code = if self.is_remote { exit::UNAVAILABLE } else { exit::STORAGE };
        Failure::new(code, format!("cannot {action} {self}: {error}"))
    }
}

impl fmt::Display for ArchiveDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

fn or_absent<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}
