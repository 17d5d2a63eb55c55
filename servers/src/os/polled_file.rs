//! Files of `/proc` and `/sys` that are read again and again. They stay open, since the kernel
//! produces their content anew for each read from the beginning.

#![allow(clippy::disallowed_types, reason = "measurements of the system, no data")]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use states::{Micros, Time};

use super::clock::now;
use super::panics::lock;

/// Time after which a missing file is looked for again. A cgroup can gain a controller.
const RETRY_INTERVAL: Micros = Micros(30_000_000);

/// A file that is opened when it is first read.
#[derive(Debug, Default)]
pub struct PolledFile {
    file: Option<File>,
    missing_until: Time,
}

impl PolledFile {
    /// Returns the present content of the file at `path`, which must be the same in each call.
    pub fn read(&mut self, path: impl AsRef<Path>) -> Option<String> {
        if self.file.is_none() && now() >= self.missing_until {
            match File::open(path) {
                Ok(file) => self.file = Some(file),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    self.missing_until = now() + RETRY_INTERVAL;
                }
                Err(_) => {} // the process may only be out of descriptors
            }
        }
        let (mut file, mut text) = (self.file.take()?, String::with_capacity(1024));
        file.rewind().and_then(|()| file.by_ref().take(u64::MAX).read_to_string(&mut text)).ok()?;
        self.file = Some(file);
        Some(text)
    }
}

/// The files that all nodes of a process share.
struct SharedFiles {
    files: BTreeMap<PathBuf, PolledFile>,
    /// The number of [`KeepOpen`] guards that exist.
    guards: usize,
}

static SHARED: Mutex<SharedFiles> = Mutex::new(SharedFiles { files: BTreeMap::new(), guards: 0 });

/// Keeps the files of [`read`] open. Each running node has one, so that a program which embeds nodes
/// gets the descriptors back when its last node stops.
#[derive(Debug)]
pub(crate) struct KeepOpen(());

impl KeepOpen {
    pub fn new() -> KeepOpen {
        lock(&SHARED).guards += 1;
        KeepOpen(())
    }
}

impl Drop for KeepOpen {
    fn drop(&mut self) {
        let mut shared = lock(&SHARED);
        shared.guards -= 1;
        if shared.guards == 0 {
            shared.files.clear();
        }
    }
}

/// Reads a file whose content is the same for all threads. It stays open while any node is running.
pub fn read(path: impl AsRef<Path>) -> Option<String> {
    let (path, mut shared) = (path.as_ref(), lock(&SHARED));
    match shared.guards {
        0 => PolledFile::default().read(path),
        _ => shared.files.entry(path.to_owned()).or_default().read(path),
    }
}
