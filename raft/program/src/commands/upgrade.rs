//! `raft upgrade`: raises the cluster's level to the newest that the leader's program knows. Must
//! never report the new level before a majority has it.

use std::time::Duration;

use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use client::{Client, Reply};
use console::exit::{self, Failure};
use console::{print, text};
use messages::Level;

use crate::options;

/// Maximum time to wait for the leader. Its `client.timeout` is shorter, except in unusual
/// configurations.
const TIMEOUT: Duration = Duration::from_secs(30);

const NO_WAY_BACK: &str = "This cannot be rolled back: older versions can no longer join";

/// Runs the subcommand.
pub fn upgrade(options: options::Upgrade) -> anyhow::Result<()> {
    let status = status::ask_leader(&mut Cluster::new(options.at.as_deref())?)?;
    let leader = status.leader_address.clone().unwrap_or_default();
    let unreachable = |error: &dyn std::fmt::Display| {
        Failure::new(
            exit::UNAVAILABLE,
            format!("the leader, at {leader}, does not answer: {error}"),
        )
    };
    let mut client = Client::connect(&leader, TIMEOUT).map_err(|error| unreachable(&error))?;
    let reply = client.call(&["RAFT.UPGRADE"]).map_err(|error| unreachable(&error))?;
    Ok(print::line(told(&reply, &status)?)?)
}

/// Formats the leader's reply as a line.
fn told(reply: &Reply, status: &ClusterStatus) -> Result<String, Failure> {
    match reply {
        Reply::Integer(level) if u64::try_from(*level).ok() == status.level => {
            if status.level < Some(Level::NEWEST.0) {
                let leader = text::plain(status.leader.as_deref().unwrap_or("that leads"));
                let text = format!("node {leader} runs an older version: upgrade it first");
                return Err(Failure::new(exit::FAILED, text));
            }
            Ok(format!("the cluster is already at level {level}: nothing to do"))
        }
        Reply::Integer(level) => Ok(format!("the cluster is now at level {level}. {NO_WAY_BACK}")),
        Reply::Error(text) => {
            let unavailable = text.starts_with("TRYAGAIN") || reply.is_unavailable();
            let code = if unavailable { exit::UNAVAILABLE } else { exit::FAILED };
            Err(Failure::new(code, text::plain(text)))
        }
        _ => Err(Failure::new(exit::FAILED, "the leader did not report a level".to_owned())),
    }
}
