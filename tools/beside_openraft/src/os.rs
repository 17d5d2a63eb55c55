//! The calls that only Linux has.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::fs::{FsWord, Mode, OFlags};
use rustix::time::{ClockId, clock_gettime};

const TMPFS: FsWord = 0x0102_1994;

pub fn require_disk(directory: &Path) -> Result<()> {
    ensure!(rustix::fs::statfs(directory)?.f_type != TMPFS, "a sync costs nothing on tmpfs");
    Ok(())
}

pub fn sync_file_system(directory: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(directory)?)?)
}

/// Returns the CPU time that this process has used.
pub fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// Creates a file whose writes bypass the page cache.
pub fn create_direct(path: &Path) -> io::Result<File> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::DIRECT;
    Ok(rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR)?.into())
}
