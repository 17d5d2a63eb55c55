//! A witness on a small, distant host.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::Cluster;

/// Half the round trip to the witness.
const DISTANCE: Duration = Duration::from_millis(20);

/// The memory of its host, in KiB.
const MEMORY: u64 = 128 << 10;

/// It drops entries often, and a missing data node may use up its budget.
const SETTINGS: [(&str, &str); 3] =
    [("RAFT_MEMORY", "128MiB"), ("RAFT_STORAGE_SNAPSHOT", "64KiB"), ("RAFT_WITNESS_LOG", "64MiB")];

/// Sets the witness up, if there is one.
pub fn place(cluster: &mut Cluster) {
    for node in cluster.nodes.iter_mut().filter(|node| node.is_witness()) {
        node.settings.extend(SETTINGS.map(|(name, value)| (name, value.into())));
        let own = cluster.links.all().filter(|(from, to)| [*from, *to].contains(&node.number));
        for (from, to) in Vec::from_iter(own) {
            cluster.links.set_base_delay(from, to, DISTANCE);
        }
    }
}

/// Fails if the witness has ever taken more memory than its host has.
pub fn check_memory(cluster: &Cluster) -> Result<()> {
    for pid in cluster.nodes.iter().filter(|node| node.is_witness()).filter_map(|node| node.pid()) {
        // A process that has just ended tells nothing.
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        let peak: u64 = peak.map_or(Ok(0), str::parse)?;
        ensure!(peak <= MEMORY, "the witness has taken {} MiB of memory", peak >> 10);
    }
    Ok(())
}
