//! Backups, also during faults. Each is restored into a node of its own, which must hold the counts
//! that were acknowledged before the backup began. An archive is kept meanwhile, and restored at
//! the end.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use console::exit;
use testbed::Builder;

use super::counters::{Counters, Values};
use super::{Round, Run, Workload};
use crate::operator::{Operator, retry, run_to_end};

const PAUSE: Duration = Duration::from_secs(15);

pub struct Archive {
    directory: PathBuf,
    is_started: bool,
}

pub fn start(run: &mut Run) -> Archive {
    let (mut operator, file) = (run.operator.clone(), run.plan.data().join("backup.raft"));
    let password = run.plan.profile.password;
    run.threads.start("backups", move |worker| {
        let counters = &worker.shared.counters;
        loop {
            let before = counters.acknowledged();
            match run_to_end(operator.raft("backup").arg(&file)) {
                Ok(_) => {
                    check(&operator, password, &file, counters, before)?;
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
    Archive { directory: run.plan.data().join("archive"), is_started: false }
}

impl Workload for Archive {
    /// The archiver starts only now, since the cluster may have begun on an older program.
    fn begin_round(&mut self, run: &mut Run, _: &Round) -> Result<()> {
        if !std::mem::replace(&mut self.is_started, true) {
            let mut archiver = run.operator.raft("archive");
            archiver.arg(&self.directory).args(["--keep", "30m", "--full-every", "10m"]);
            run.spawn("archiver", archiver.stdout(Stdio::null()))?;
        }
        Ok(())
    }

    fn check_data(&mut self, run: &mut Run) -> Result<()> {
        let (counters, password) = (run.threads.counters(), run.plan.profile.password);
        let acknowledged = counters.acknowledged();
        retry(|| check(&run.operator, password, &self.directory, counters, acknowledged))?;
        let report = run_to_end(run.operator.raft("inspect").arg(&self.directory))?;
        ensure!(!report.contains("gap:"), "the archive has a gap: {report}");
        run.say(&format!("a restore from the archive holds the counters {acknowledged:?}"));
        Ok(())
    }
}

/// Restores a backup or an archive, and checks that the counters have at least these values.
fn check(
    operator: &Operator,
    password: Option<&'static str>,
    source: &Path,
    counters: &Counters,
    least: Values,
) -> Result<()> {
    // The backup says whether a password is required.
    let password = Vec::from_iter(password.map(|it| ("RAFT_CLIENT_PASSWORD", it)));
    let mut cluster = Builder::new(1).program(&operator.program).settings(&password).create()?;
    let (directory, address) =
        (cluster.directory().join("restored"), cluster.node(1).address.clone());
    run_to_end(operator.raft("restore").args([source, &directory]).args(["--members", &address]))?;
    cluster.node(1).config = directory.join("n1.toml");
    cluster.start_node(1)?;
    let checked = counters.check(&address, least);
    cluster.check().and(checked).with_context(|| format!("restored from {}", source.display()))
}
