//! `raft verify`: makes all nodes compare their data and scrub their files now. Must never report a
//! cluster as healthy if a member has not answered.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use admin::client::leader::VERIFY_TIMEOUT;
use client::cluster::Cluster;
use client::{login, status};
use console::exit::{self, Failure};
use console::print;
use console::progress::Progress;

use crate::options;

/// Runs the subcommand.
pub fn verify(options: options::Verify) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let request = |leader: &_| login::dialer().lines(leader, &["RAFT.VERIFY"], VERIFY_TIMEOUT);
    let (reply, replied) = mpsc::channel();
    thread::spawn(move || reply.send(status::at_leader(&mut cluster, request)));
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
