//! `raft verify`: has all nodes compare their data and read their files now. Must never call a
//! cluster well of which a member has not answered.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use client::cluster::Cluster;
use client::{login, status};
use console::exit::{self, Failure};
use console::print;
use console::progress::Progress;

use crate::options;

/// Maximum time to wait for the leader's reply. Large files are read slowly.
const TIMEOUT: Duration = Duration::from_secs(86_400);

/// Runs the subcommand.
pub fn verify(options: options::Verify) -> anyhow::Result<()> {
    let status = status::ask_leader(&mut Cluster::new(options.at.as_deref())?)?;
    let (reply, replied) = mpsc::channel();
    thread::spawn(move || reply.send(login::dialer().lines(&status, &["RAFT.VERIFY"], TIMEOUT)));
    let (begun, mut progress) = (Instant::now(), Progress::default());
    let lines = loop {
        let seconds = begun.elapsed().as_secs();
        progress.begin(&format!("the nodes are checking their data and files: {seconds} s"));
        match replied.recv_timeout(Duration::from_secs(1)) {
            Err(RecvTimeoutError::Timeout) => {}
            result => break result??,
        }
    };
    drop(progress);
    lines.iter().try_for_each(print::line)?;
    match lines.last() {
        Some(verdict) if verdict.starts_with(admin::server::commands::ALL_WELL) => Ok(()),
        Some(_) | None => Err(Failure::quiet(exit::FAILED).into()),
    }
}
