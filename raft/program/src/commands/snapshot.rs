//! `raft snapshot`: makes one node take a snapshot now. Must never report a snapshot before it is
//! in place.

use std::time::Duration;

use client::Reply;
use client::cluster::Cluster;
use console::exit::{self, Failure};
use console::text;
use console::{print, units};

use crate::options;

/// Maximum time to wait for the node's reply. A large data set may take long to write.
const TIMEOUT: Duration = Duration::from_secs(3_600);

/// Runs the subcommand.
pub fn snapshot(options: options::Snapshot) -> anyhow::Result<()> {
    let mut cluster =
        Cluster::new(options.at.as_deref())?.without_listed_members().with_timeout(TIMEOUT);
    let reply = cluster.call(&["RAFT.SNAPSHOT"]).map_err(|error| error.failure())?;
    Ok(print::line(format_reply(&reply, cluster.address())?)?)
}

/// Formats the node's reply as a line.
fn format_reply(reply: &Reply, address: &str) -> Result<String, Failure> {
    match reply {
        Reply::Array(parts) => match &parts[..] {
            [Reply::Bulk(position), Reply::Integer(bytes), Reply::Bulk(name)] => {
                let [name, position] = [name, position].map(|word| String::from_utf8_lossy(word));
                let size = units::rounded_size(u64::try_from(*bytes).unwrap_or(0));
                let line = format!("node {name} has a snapshot up to {position}, {size}");
                Ok(text::plain(&line))
            }
            _ => Err(unsupported_error(address)),
        },
        Reply::Error(text) if text.starts_with("ERR unknown command") => {
            Err(unsupported_error(address))
        }
        Reply::Error(text) => {
            let unavailable = reply.is_unavailable()
                || ["TRYAGAIN", "OOM"].iter().any(|word| text.starts_with(word));
            let code = if unavailable { exit::UNAVAILABLE } else { exit::FAILED };
            Err(Failure::new(code, format!("{address}: {}", text::plain(text))))
        }
        _ => Err(unsupported_error(address)),
    }
}

fn unsupported_error(address: &str) -> Failure {
    Failure::new(exit::FAILED, format!("{address} does not support snapshots: is it a Raft node?"))
}
