//! `raft upgrade`: raises the cluster's level to the newest that the leader's program knows. Must
//! never report the new level before a majority has it.

use std::time::Duration;

use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use client::{Client, Reply};
use console::exit::{self, Failure};
use console::print;
use console::{text, units};
use messages::Level;

use crate::options;

/// Maximum time to wait for the leader. Its `client.timeout` is shorter, except in unusual
/// configurations.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How often, and at which interval, the leader is asked whether all voters have told their memory.
const ASKED: u32 = 40;
const ASKED_EVERY: Duration = Duration::from_millis(50);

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
    print::line(told(&reply, &status)?)?;
    Ok(memory_limit(&mut client).map_or(Ok(()), print::line)?)
}

/// Describes the memory limit, which a cluster has from level 10 on, once the voters have told
/// their memory. Returns `None` if the leader has none.
fn memory_limit(leader: &mut Client) -> Option<String> {
    let status = |leader: &mut Client| {
        let Reply::Bulk(text) = leader.call(&["INFO", "memory"]).ok()? else { return None };
        let text = String::from_utf8(text).ok()?;
        let field =
            |name| text.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
        field("raft_memory_untold:").zip(field("used_memory:").zip(field("maxmemory:")))
    };
    let mut asked = 1;
    let (used, limit) = loop {
        match status(leader)? {
            (untold, figures) if untold == 0 || asked == ASKED => break figures,
            _ => asked += 1,
        }
        std::thread::sleep(ASKED_EVERY);
    };
    let [used_text, limit_text] = [used, limit].map(units::rounded_size);
    let state = if used > limit {
        "ABOVE the limit: writes are refused, or keys evicted"
    } else {
        "below the limit"
    };
    (limit > 0).then(|| {
        format!(
            "the cluster uses {used_text} of {limit_text}, and is {state}. Use \
         CONFIG SET maxmemory to change the limit"
        )
    })
}

/// Formats the leader's reply as a line.
fn told(reply: &Reply, status: &ClusterStatus) -> Result<String, Failure> {
    let older_leader = || {
        let leader = text::plain(status.leader.as_deref().unwrap_or("that leads"));
        let text = format!("node {leader} runs an older version: upgrade it first");
        Err(Failure::new(exit::FAILED, text))
    };
    match reply {
        Reply::Integer(level) if u64::try_from(*level).ok() == status.level => {
            if status.level < Some(Level::NEWEST.0) {
                return older_leader();
            }
            Ok(format!("the cluster is already at level {level}: nothing to do"))
        }
        Reply::Integer(level) => Ok(format!("the cluster is now at level {level}. {NO_WAY_BACK}")),
        Reply::Error(text) if text.starts_with("ERR unknown command") => older_leader(),
        Reply::Error(text) => {
            let unavailable = text.starts_with("TRYAGAIN") || reply.is_unavailable();
            let code = if unavailable { exit::UNAVAILABLE } else { exit::FAILED };
            Err(Failure::new(code, text::plain(text)))
        }
        _ => Err(Failure::new(exit::FAILED, "the leader did not report a level".to_owned())),
    }
}
