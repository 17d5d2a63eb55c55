//! `raft transfer`: transfers leadership to another node. Must never report success before that
//! node is the leader.

use client::cluster::Cluster;
use client::{login, status};
use console::print;

use crate::options;

/// Runs the subcommand.
pub fn transfer(options: options::Transfer) -> anyhow::Result<()> {
    let mut cluster = Cluster::new(options.at.as_deref())?;
    let (leader, before) = status::at_leader(&mut cluster, |status| {
        let leader = login::dialer().transfer(status, options.node.as_deref())?;
        Ok((leader, status.node.clone()))
    })?;
    if leader == before {
        return Ok(print::line(format!("node {before} is already the leader"))?);
    }
    Ok(print::line(format!("node {leader} leads, replacing node {before}"))?)
}
