//! The file that a backup becomes. It gets its name when it is complete and on disk; until then it
//! has none, so that a killed command leaves nothing behind. Standard output likewise gets only a
//! complete one. Must never replace a file.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Seek};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use console::exit::{self, Failure};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use servers::storage;

use crate::os;

/// A file that is being written.
pub struct Target {
    path: PathBuf,
    file: File,
    /// The file's temporary name, on file systems that have no files without a name.
    unfinished: Option<PathBuf>,
    /// The file never gets a name, and is copied to standard output.
    is_piped: bool,
}

impl Target {
    /// Creates the file without its name.
    pub fn create(path: &Path) -> Result<Target, Failure> {
        if path.symlink_metadata().is_ok() {
            return Err(exists(path));
        }
        if path.file_name().is_none() || path.as_os_str().as_bytes().ends_with(b"/") {
            let text = format!("'{}' is not a file name", path.display());
            return Err(Failure::new(exit::CANNOT_CREATE, text));
        }
        let (file, unfinished) = create(path, "unfinished").map_err(|error| {
            let text = format!("{} cannot be created: {error}", path.display());
            Failure::new(exit::CANNOT_CREATE, text)
        })?;
        Ok(Target { path: path.to_owned(), file, unfinished, is_piped: false })
    }

    /// Takes a temporary file, for standard output.
    pub fn piped(file: File) -> Result<Target, Failure> {
        if io::stdout().is_terminal() {
            let text = "cannot write a backup to a terminal: name a file, or add a pipe";
            return Err(Failure::new(exit::USAGE, text));
        }
        let path = std::env::temp_dir().join("raft-backup");
        Ok(Target { path, file, unfinished: None, is_piped: true })
    }

    /// Creates a file in the same directory that vanishes when it is closed.
    pub fn scratch(&self) -> Result<File, Failure> {
        let (file, unfinished) =
            create(&self.path, "unread").map_err(|error| self.failed(&error))?;
        if let Some(name) = unfinished {
            fs::remove_file(name).map_err(|error| self.failed(&error))?;
        }
        Ok(file)
    }

    /// Returns the file.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Empties the file, and returns another handle to it.
    pub fn emptied(&self) -> Result<File, Failure> {
        let emptied = self.file.set_len(0).and_then(|()| (&self.file).rewind());
        emptied.and_then(|()| self.file.try_clone()).map_err(|error| self.failed(&error))
    }

    /// Describes a failed write.
    pub fn failed(&self, error: &io::Error) -> Failure {
        let text = format!("cannot write {}: {error}; there is no backup", self.path.display());
        Failure::new(exit::STORAGE, text)
    }

    /// Makes what is written durable, unless it is only on its way to a pipe.
    pub fn sync(&self) -> Result<(), Failure> {
        if self.is_piped {
            Ok(())
        } else {
            self.file.sync_all().map_err(|error| self.failed(&error))
        }
    }

    /// Makes the file durable and gives it its name. Returns its size in bytes.
    pub fn finish(mut self) -> Result<u64, Failure> {
        if self.is_piped {
            // Unlike other output, a backup that nobody has read to its end is a failure.
            return self.copy_out().map_err(|error| {
                let text = format!("cannot write to standard output: {error}; there is no backup");
                Failure::new(exit::STORAGE, text)
            });
        }
        self.sync()?;
        let named = match &self.unfinished {
            None => os::name(&self.file, &self.path),
            Some(name) => match renameat_with(CWD, name, CWD, &self.path, RenameFlags::NOREPLACE) {
                Err(Errno::INVAL | Errno::NOTSUP) if self.path.symlink_metadata().is_err() => {
                    rustix::fs::rename(name, &self.path) // a network file system
                }
                renamed => renamed,
            },
        };
        match named {
            Ok(()) => self.unfinished = None,
            Err(Errno::EXIST) => return Err(exists(&self.path)),
            Err(error) => return Err(self.failed(&error.into())),
        }
        let synced =
            storage::sync_directory(directory(&self.path)).and_then(|()| self.file.metadata());
        synced.map(|file| file.len()).map_err(|error| self.failed(&error))
    }

    /// Like [`finish`](Self::finish), with another name in the same directory.
    pub fn finish_as(mut self, path: PathBuf) -> Result<u64, Failure> {
        self.path = path;
        self.finish()
    }

    fn copy_out(&mut self) -> io::Result<u64> {
        let mut out = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        self.file.rewind()?;
        let size = io::copy(&mut self.file, &mut out)?;
        if out.metadata()?.is_file() {
            out.sync_all()?;
        }
        Ok(size)
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Some(name) = &self.unfinished {
            let _ = fs::remove_file(name); // the error that led here is told
        }
    }
}

fn exists(path: &Path) -> Failure {
    let text = format!("{} already exists; nothing was changed", path.display());
    Failure::new(exit::CANNOT_CREATE, text)
}

fn directory(path: &Path) -> &Path {
    path.parent().filter(|directory| **directory != *"").unwrap_or(Path::new("."))
}

/// Creates a file without a name in the directory of `path`, or else one with a temporary name,
/// which ends with `ending`.
fn create(path: &Path, ending: &str) -> io::Result<(File, Option<PathBuf>)> {
    match os::create_unnamed(directory(path)) {
        Ok(file) => Ok((file.into(), None)),
        // ISDIR: as of a system that does not know the flag.
        Err(Errno::OPNOTSUPP | Errno::ISDIR | Errno::INVAL) => {
            let mut name = path.as_os_str().to_owned();
            // Not the process ID: in a container it is the same after each crash.
            name.push(format!(".{}.{ending}", rand::random::<u32>()));
            let name = PathBuf::from(name);
            let file = storage::private_file().read(true).create_new(true).open(&name)?;
            Ok((file, Some(name)))
        }
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a file system without unnamed files can fail this, or `PORTABLE_RAFT=1`.
    #[test]
    fn an_unfinished_file_of_the_same_process_id_is_no_obstacle() {
        let path = std::env::temp_dir().join("raft-unfinished-backup");
        let _first = Target::create(&path).unwrap();
        Target::create(&path).unwrap();
    }
}
