//! Files without a name, which only Linux has.

use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, linkat};
use rustix::io::{Errno, Result};

/// Directory by which a file without a name can be given one.
const DESCRIPTORS: &str = "/proc/self/fd";

/// Creates a file without a name in a directory, if the system can [`name`] it later.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux can"))]
pub fn create_unnamed(directory: &Path) -> Result<OwnedFd> {
    #[cfg(target_os = "linux")]
    if servers::os::is_linux() && Path::new(DESCRIPTORS).exists() {
        use rustix::fs::{Mode, OFlags, open};
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        return open(directory, flags, Mode::from_raw_mode(0o600));
    }
    Err(Errno::OPNOTSUPP)
}

/// Gives a file of [`create_unnamed`] a name that does not exist yet.
pub fn name(file: &fs::File, path: &Path) -> Result<()> {
    let own = format!("{DESCRIPTORS}/{}", file.as_raw_fd());
    linkat(CWD, own, CWD, path, AtFlags::SYMLINK_FOLLOW)
}
