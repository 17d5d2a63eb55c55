//! A disk that is almost full: the data of a node is moved to a tmpfs with little free space. Must
//! never be unmounted before the data is copied back, as it holds the only current copy.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Free space for the log until the disk is full, in bytes: less than one segment.
const ROOM: u64 = 512 << 10;
/// Unit in which a tmpfs allocates space, in bytes.
const PAGE: u64 = 4096;

/// A small disk that is mounted.
#[derive(Debug)]
pub struct SmallDisk {
    /// The usual data directory of the node.
    home: PathBuf,
    mount: PathBuf,
}

impl SmallDisk {
    /// Mounts a small disk at `mount` and copies the data directory `home` to it. The node must not
    /// be running.
    ///
    /// # Errors
    /// If there is no right to mount, or the data cannot be copied.
    pub fn take_in(home: &Path, mount: &Path) -> Result<SmallDisk> {
        fs::create_dir_all(mount).with_context(|| format!("cannot make {}", mount.display()))?;
        let mut size = ROOM;
        for file in fs::read_dir(home)? {
            let path = file?.path();
            if is_retained(&path) {
                fs::remove_file(path)?; // or the node would gain its room
            } else {
                size += path.metadata()?.len().next_multiple_of(PAGE);
            }
        }
        let mut command = Command::new("mount");
        command.args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).arg(mount);
        succeed(&mut command)?;
        let disk = SmallDisk { home: home.to_owned(), mount: mount.to_owned() };
        copy(home, mount)?;
        Ok(disk)
    }

    /// Returns the data directory on the small disk.
    pub fn directory(&self) -> &Path {
        &self.mount
    }

    /// Copies the data back to the usual directory and unmounts the small disk. The node must not
    /// be running.
    ///
    /// # Errors
    /// If the data cannot be copied. The disk then stays mounted.
    pub fn bring_back(self) -> Result<()> {
        let copied = self.home.with_extension("copied");
        fs::create_dir(&copied)?;
        copy(&self.mount, &copied)?;
        fs::remove_dir_all(&self.home)?;
        fs::rename(&copied, &self.home)?;
        succeed(Command::new("umount").arg(&self.mount))
    }
}

/// Returns whether a node keeps a file only for point-in-time recovery.
pub fn is_retained(file: &Path) -> bool {
    file.extension().is_some_and(|ending| ending == "retained")
}

/// Copies the files of a data directory, except those in quarantine.
fn copy(from: &Path, to: &Path) -> Result<()> {
    for file in fs::read_dir(from)? {
        let file = file?;
        if file.file_type()?.is_dir() {
            continue;
        }
        let copied = fs::copy(file.path(), to.join(file.file_name()));
        copied.with_context(|| format!("cannot copy {}", file.path().display()))?;
    }
    Ok(())
}

fn succeed(command: &mut Command) -> Result<()> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {}", errors.trim());
    Ok(())
}
