//! `raft upgrade`: raises the cluster's level to the newest that the leader's program knows. Must
//! never report the new level before a majority has it.

use client::cluster::Cluster;
use client::login;
use client::status::{self, ClusterStatus};
use console::exit::{self, Failure};
use console::{print, text};
use messages::Level;

use crate::options;

const NO_WAY_BACK: &str = "This cannot be rolled back: older versions can no longer join";

/// Runs the subcommand.
pub fn upgrade(options: options::Upgrade) -> anyhow::Result<()> {
    let line = status::at_leader(&mut Cluster::new(options.at.as_deref())?, |status| {
        describe(&login::dialer().administer(status, &["RAFT.UPGRADE"])?, status)
    })?;
    Ok(print::line(line)?)
}

/// Formats the leader's reply as a line.
fn describe(reply: &str, before: &ClusterStatus) -> Result<String, Failure> {
    let Ok(level) = reply.parse::<u64>() else {
        return Err(Failure::new(exit::FAILED, "the leader did not report a level"));
    };
    if Some(level) != before.level {
        return Ok(format!("the cluster is now at level {level}. {NO_WAY_BACK}"));
    }
    if level < Level::NEWEST.0 {
        let leader = text::plain(&before.node);
        let text = format!("node {leader} runs an older version: upgrade it first");
        return Err(Failure::new(exit::FAILED, text));
    }
    Ok(format!("the cluster is already at level {level}: nothing to do"))
}
