//! Finds the control groups of this process, in version 1 or 2.

use std::path::{Path, PathBuf};

/// The file that lists the control groups of this process.
pub const MEMBERSHIP: &str = "/proc/self/cgroup";

/// Returns the directories of the process's cgroup for a controller, and of those above it. In a
/// container the path may be that of the host, while the container's own cgroup is at the top.
pub fn directories(membership: &str, controller: &str) -> Vec<PathBuf> {
    let of_line = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        let top = match controllers {
            "" => "",
            _ => controllers.split(',').find(|name| *name == controller)?,
        };
        let top = Path::new("/sys/fs/cgroup").join(top);
        Some(Vec::from_iter(Path::new(path).ancestors().map(|group| top.join(group))))
    };
    membership.lines().filter_map(of_line).flatten().collect()
}
