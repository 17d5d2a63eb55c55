//! Backups, also during faults. Each is restored into a node of its own, which must hold the counts
//! that were acknowledged before the backup began.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use console::exit;
use testbed::Builder;

use super::Workloads;
use super::counters::{Counters, Values};
use crate::operator::{Operator, run_to_end};
use crate::soak::PASSWORD;

const PAUSE: Duration = Duration::from_secs(15);

pub fn start(workloads: &mut Workloads, operator: &Operator, directory: &Path) {
    let (mut operator, file) = (operator.clone(), directory.join("backup.raft"));
    workloads.start("backups", move |worker| {
        let counters = &worker.shared.counters;
        loop {
            let before = counters.acknowledged();
            match run_to_end(operator.raft("backup").arg(&file)) {
                Ok(_) => {
                    check(&operator, &file, counters, before)?;
                    fs::remove_file(&file)?;
                    worker.count();
                }
                Err(error) if exit::verdict(&error).0 == exit::UNAVAILABLE => worker.note(error),
                Err(error) => return Err(error),
            }
            operator.addresses.rotate_left(1);
            if !worker.pace(PAUSE) {
                return Ok(());
            }
        }
    });
}

/// Restores a backup or an archive, and checks that the counters have at least these values.
pub fn check(operator: &Operator, source: &Path, counters: &Counters, least: Values) -> Result<()> {
    let password = [("RAFT_CLIENT_PASSWORD", PASSWORD)]; // the backup says that one is required
    let mut cluster = Builder::new(1).program(&operator.program).settings(&password).create()?;
    let (directory, address) =
        (cluster.directory().join("restored"), cluster.node(1).address.clone());
    run_to_end(operator.raft("restore").args([source, &directory]).args(["--members", &address]))?;
    cluster.node(1).config = directory.join("n1.toml");
    cluster.start_node(1)?;
    let checked = counters.check(&address, least);
    cluster.check().and(checked).with_context(|| format!("restored from {}", source.display()))
}
