//! The memory that this process may take: the least of its cgroups, its `ulimit` and the RAM.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use redis_server::{Measured, RedisServer};
use rustix::process::{Resource, getrlimit};
use servers::machine::headroom;

use crate::os::{ram, resident};

/// Address space that a node has mapped and does not use: stacks, and the allocator's segments of
/// 32 MiB for each thread. Only `ulimit` counts it.
const UNUSED: u64 = 96 << 20;

/// Time between two looks at the process, and the number of looks after which the limits are read again.
const LOOK: Duration = Duration::from_millis(50);
const LOOKS: usize = 20;

/// What decides a node's memory besides the system.
#[derive(Clone, Copy)]
pub struct Allowance {
    /// `node.memory`, if that is set.
    pub configured: Option<u64>,
    /// The number of nodes that share the machine's RAM.
    pub nodes: u64,
}

impl Allowance {
    /// Returns the node's memory in bytes.
    pub fn memory(self) -> u64 {
        let share = || ram().map_or(u64::MAX, |bytes| bytes / self.nodes.max(1));
        self.configured.unwrap_or_else(|| share().min(enforced()))
    }

    /// Keeps telling the server what the process uses, and what it may use.
    pub async fn watch(self, server: Rc<RedisServer>) {
        let mut allowed = u64::MAX;
        for look in (0..LOOKS).cycle() {
            // Without a free descriptor no file can be read, which must not look like no limit.
            if let mut used @ 1.. = resident() {
                if look == 0 {
                    let memory = self.memory();
                    allowed = memory.min(enforced());
                    server.set_host_memory(memory);
                    headroom::watch(allowed, resident);
                }
                if (Measured { resident: used, allowed }).is_critical()
                    && !server.is_short_of_memory()
                {
                    allocator::collect(true);
                    used = resident();
                }
                redis_server::on_measured(&server, Measured { resident: used, allowed });
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}

fn read(path: &Path) -> String {
    servers::os::kernel_file(path).unwrap_or_default()
}

/// Returns the bytes beyond which the system ends or stalls the process.
fn enforced() -> u64 {
    let of_process =
        [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current.map(usable));
    of_process.into_iter().chain([cgroups(&read)]).flatten().min().unwrap_or(u64::MAX)
}

fn usable(mapped: u64) -> u64 {
    mapped - UNUSED.clamp(mapped / 8, mapped / 2)
}

/// Returns the least limit of the process's cgroup and those above it, in version 1 or 2. In a
/// container the path may be that of the host, while the container's own cgroup is at the top.
fn cgroups(read: &impl Fn(&Path) -> String) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        let (top, files): (_, &[&str]) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        let groups = Path::new(path).ancestors().map(|group| Path::new(top).join(group));
        let paths = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
        paths.filter_map(|path| read(&path).trim().parse().ok()).min()
    };
    read("/proc/self/cgroup".as_ref()).lines().filter_map(of_line).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        cgroups(&|path| {
            let found = files.iter().find(|(name, _)| Path::new(name) == path);
            found.map_or_else(String::new, |(_, text)| format!("{text}\n"))
        })
    }

    #[test]
    fn the_least_limit_above_the_process_counts() {
        let own = ("/proc/self/cgroup", "0::/system.slice/raft.service");
        let service = ("/sys/fs/cgroup/system.slice/raft.service/memory.max", "max");
        assert_eq!(limit(&[own, service]), None);
        let above = ("/sys/fs/cgroup/system.slice/memory.max", "700");
        assert_eq!(limit(&[own, service, above, ("/sys/fs/cgroup/memory.max", "900")]), Some(700));
        assert_eq!(limit(&[own, above, ("/sys/fs/cgroup/memory.high", "600")]), Some(600));
    }

    #[test]
    fn a_container_of_version_1_has_its_limit_at_the_top() {
        let own = ("/proc/self/cgroup", "5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/");
        assert_eq!(
            limit(&[own, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "512")]),
            Some(512)
        );
    }
}
