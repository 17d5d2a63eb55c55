//! `raft doctor`: prints a diagnosis of the cluster.

use std::io::IsTerminal;

use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::{print, text};

use crate::diagnosis::doctor::{self, report};
use crate::diagnosis::survey;
use crate::options;
use crate::terminal::screen;

/// Runs the subcommand.
pub fn doctor(options: options::Doctor) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let (first, address) = (survey::first_status(&mut cluster)?, cluster.address().to_owned());
    drop(cluster); // its connection would count against the node's limit
    let evidence = doctor::examine(first, &address, options.last);
    let diagnosis = report::of(&evidence);
    let width = if std::io::stdout().is_terminal() { screen::width() } else { usize::MAX };
    for line in diagnosis.lines() {
        print::line(screen::wrapped(&text::plain(&line), width))?;
    }
    match evidence.why_no_leader {
        Some(_) => Err(Failure::quiet(exit::UNAVAILABLE).into()),
        None if diagnosis.findings.is_empty() => Ok(()),
        None => Err(Failure::quiet(exit::FAILED).into()),
    }
}
