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

/// Reads a file whose content is the same for all threads. All nodes of a process share its descriptor.
pub fn read(path: impl AsRef<Path>) -> Option<String> {
    static FILES: Mutex<BTreeMap<PathBuf, PolledFile>> = Mutex::new(BTreeMap::new());
    let path = path.as_ref();
    lock(&FILES).entry(path.to_owned()).or_default().read(path)
}
