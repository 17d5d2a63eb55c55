//! Looks for damage that no client has noticed: in `raft verify`, in the logs, and in a comparison
//! of the nodes' data.

use std::fs::{self, File};

use anyhow::{Result, bail};
use client::Client;

use super::{Run, Workload};
use crate::cluster_options::TIMEOUT;
use crate::same_data;

/// Size at which a log is rotated, in bytes.
const MAX_LOG: usize = 4 << 20;
/// No log may contain these. A node that diverges heals itself, so that only its log shows it.
const ALARMS: [&str; 4] =
    ["panicked at", "wrong data", "different data than", "entries that its leader lacks"];

pub struct Audit;

impl Workload for Audit {
    fn check_recovery(&mut self, run: &mut Run) -> Result<()> {
        run.operator.insist("verify")?;
        scan_logs(run)
    }

    fn check_data(&mut self, run: &mut Run) -> Result<()> {
        let addresses = &run.operator.addresses;
        // Under LRU, the reads of the comparison would add entries to the log.
        let policy = ["CONFIG", "SET", "maxmemory-policy", "noeviction"];
        Client::connect(&addresses[0], TIMEOUT)?.call(&policy)?;
        run.say(&format!("all nodes hold the same {} keys", same_data::check(addresses)?));
        Ok(())
    }

    fn conclude(&mut self, run: &mut Run) -> Result<()> {
        scan_logs(run)
    }
}

/// Looks for alarms in the logs, and rotates the long ones.
fn scan_logs(run: &Run) -> Result<()> {
    for path in &run.logs {
        let bytes = fs::read(path)?;
        let is_alarm = |line: &&str| ALARMS.iter().any(|alarm| line.contains(alarm));
        if let Some(line) = String::from_utf8_lossy(&bytes).lines().find(is_alarm) {
            bail!("{}: {line}", path.display());
        }
        if bytes.len() > MAX_LOG {
            fs::copy(path, path.with_added_extension("old"))?;
            File::create(path)?;
        }
    }
    Ok(())
}
