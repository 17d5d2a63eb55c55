//! The memory that this process may take: the least of its cgroups, its `ulimit` and the RAM.

use std::path::{Path, PathBuf};

use config::Config;
use rustix::process::{Resource, getrlimit};
use servers::os::{cgroups, polled_kernel_file};

/// Address space that a node has mapped and does not use: stacks, and the allocator's segments of
/// 32 MiB for each thread. Only `ulimit` counts it.
const UNUSED: u64 = 96 << 20;

/// What decides a node's memory besides the system.
#[derive(Clone, Copy)]
pub struct Allowance {
    /// `node.memory`, if that is set.
    configured: Option<u64>,
    /// The number of nodes that share the machine's RAM.
    nodes: u64,
}

impl Allowance {
    /// Returns what a configuration says.
    pub fn of(config: &Config) -> Allowance {
        Allowance::new(config.memory, &config.name, &config.members)
    }

    /// Returns what the settings `node.memory`, `node.name` and `cluster.members` say.
    pub fn new(memory: u64, name: &str, members: &[config::Member]) -> Allowance {
        let host = |member: &config::Member| Some(member.peer.rsplit_once(':')?.0.to_owned());
        let own = members.iter().find(|member| member.name == name).and_then(host);
        Allowance {
            configured: Some(memory).filter(|bytes| *bytes > 0),
            nodes: members.iter().filter(|member| host(member) == own).count() as u64,
        }
    }

    /// Returns the node's memory in bytes.
    pub fn memory(self, ram: Option<u64>) -> u64 {
        let share = || ram.map_or(u64::MAX, |bytes| bytes / self.nodes.max(1));
        self.configured.unwrap_or_else(|| share().min(enforced()))
    }
}

/// Returns the machine's RAM in bytes, on Linux.
pub fn ram() -> Option<u64> {
    let text = polled_kernel_file("/proc/meminfo")?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(total.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

fn read(path: &Path) -> String {
    polled_kernel_file(path).unwrap_or_default()
}

/// Returns the bytes beyond which the system ends or stalls the process.
pub fn enforced() -> u64 {
    let of_process =
        [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current.map(usable));
    of_process.into_iter().chain([cgroups(&read)]).flatten().min().unwrap_or(u64::MAX)
}

fn usable(mapped: u64) -> u64 {
    mapped - UNUSED.clamp(mapped / 8, mapped / 2)
}

/// Returns the least limit of the process's cgroup and those above it. Only version 1 tells of limits
/// that a container cannot see, in its statistics.
fn cgroups(read: &impl Fn(&Path) -> String) -> Option<u64> {
    let groups = cgroups::directories(&read(cgroups::MEMBERSHIP.as_ref()), "memory");
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    let paths = groups.iter().flat_map(|group| files.map(|file| group.join(file)));
    let visible = paths.filter_map(|path| read(&path).trim().parse().ok());
    let inherited = |group: &PathBuf| {
        let text = read(&group.join("memory.stat"));
        text.lines().find_map(|it| it.strip_prefix("hierarchical_memory_limit ")?.parse().ok())
    };
    let mut of_version_1 = groups.iter().filter(|it| it.starts_with("/sys/fs/cgroup/memory"));
    visible.chain(of_version_1.find_map(inherited)).min()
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

    #[test]
    fn a_container_of_version_1_inherits_limits_that_it_cannot_see() {
        let own = ("/proc/self/cgroup", "4:memory:/ecs/task/1f");
        let visible = ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "900");
        let text = "cache 5\nhierarchical_memory_limit 512\nhierarchical_memsw_limit 300";
        for group in ["", "/ecs/task/1f"] {
            let file = format!("/sys/fs/cgroup/memory{group}/memory.stat");
            assert_eq!(limit(&[own, visible, (&file, text)]), Some(512));
        }
    }
}
