//! Decides how replication starts, depending on what the cluster holds. Must never empty a cluster
//! whose link was ended, whatever the flags: a forgotten `raft follow` may restart at any time.

use console::exit::{self, Failure};
use console::text::plain;

use super::position::Position;
use crate::link::{Phase, Status};
use crate::source_server::Info;

/// How replication starts.
pub enum StartMode {
    /// Take over the link and continue from its position, or else with a full copy.
    Resume,
    /// Open a new link for a full copy, which may replace the cluster's data.
    Begin { replaces: bool },
}

/// Returns whether the migration from this server has ended, and `--replace` does not ask for
/// another.
pub fn is_migration_finished(status: &Status, address: &str, replace: bool) -> bool {
    status.phase == Phase::Ended && status.source == address && !replace
}

/// Decides how to start, or fails if the cluster's state forbids it. `master` is the master's `INFO
/// replication`.
pub fn decide_start(
    status: &Status,
    has_keys: bool,
    address: &str,
    master: &Info,
    replace: bool,
) -> Result<StartMode, Failure> {
    let position = Position::read(&status.position);
    // After a failover of the source, the same data set is at another address.
    let ids = ["master_replid", "master_replid2"].map(|field| master.text(field));
    let is_same =
        status.source == address || position.as_ref().is_some_and(|it| ids.contains(&Some(&it.id)));
    let refusal = match status.phase {
        Phase::Following | Phase::Loading if is_same => return Ok(StartMode::Resume),
        Phase::None if !has_keys => return Ok(StartMode::Begin { replaces: replace }),
        Phase::Ended if !has_keys => return Ok(StartMode::Begin { replaces: false }),
        Phase::Ended => {
            "the cluster has keys, and has accepted writes since its last link was ended, so \
             --replace will not remove them. To discard them, send it FLUSHALL first"
                .to_owned()
        }
        Phase::Fenced => {
            "the cluster is fenced; open it first with: raft cli raft.link end".to_owned()
        }
        _ if replace => return Ok(StartMode::Begin { replaces: true }),
        Phase::None => {
            "the cluster is not empty; --replace removes all its keys and functions".to_owned()
        }
        Phase::Broken => broken_link_message(&status.reason),
        Phase::Following | Phase::Loading => format!(
            "the cluster is replicating from {}, and {address} has a different data set; --replace \
             discards the cluster's data and follows this server instead",
            plain(&status.source)
        ),
    };
    Err(Failure::new(
        if status.phase == Phase::Broken { exit::DATA } else { exit::FAILED },
        refusal,
    ))
}

/// Returns the message for a link that a command has broken.
pub fn broken_link_message(reason: &str) -> String {
    format!(
        "the link is broken, because the cluster cannot execute {}. Once the old server no longer \
         receives such commands, use --replace to start over with a full copy",
        plain(reason).trim_end_matches('.')
    )
}
