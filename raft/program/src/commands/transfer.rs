//! `raft transfer`: lets another node lead. Must never report it before that node leads.

use client::cluster::Cluster;
use client::{login, status};
use console::print;

use crate::options;

/// Runs the subcommand.
pub fn transfer(options: options::Transfer) -> anyhow::Result<()> {
    let status = status::ask_leader(&mut Cluster::new(options.at.as_deref())?)?;
    let leader = login::dialer().transfer(&status, options.node.as_deref())?;
    let before = status.leader.unwrap_or_default();
    if leader == before {
        return Ok(print::line(format!("node {before} is already the leader"))?);
    }
    Ok(print::line(format!("node {leader} leads, replacing node {before}"))?)
}
