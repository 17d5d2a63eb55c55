//! The administrative commands: their dispatcher, their arguments and their replies.

mod admin_requests;
mod dispatch;
mod results;
mod verify;

use config::Unavailable;
use messages::{Level, LogPosition, NodeId};
use servers::group::admin::levels::RaiseLevelError;
use servers::group::api::{Snapshot, SnapshotError, Status};

pub use self::verify::ALL_WELL;
use crate::protocol::resp::Reply;
use crate::protocol::status::{self, Name};

/// Maximum number of entries of the log that `RAFT.LOG` shows.
const MOST_ENTRIES: usize = 1000;

/// A node's view of its cluster at one moment.
pub struct View {
    /// Its status.
    pub status: Status,
    /// The members as configured. The log may state others.
    pub configured: Vec<Name>,
    /// The first word of errors while the cluster cannot serve.
    pub unavailable: Unavailable,
    /// See [`has_data`].
    pub has_data: bool,
}

/// Returns whether a node's state is the cluster's, however old. While it is empty or being
/// refilled, no reply about the cluster may rest on it.
pub fn has_data(status: &Status) -> bool {
    !status.forgetful && status.applied_index.0 > 0
}

/// Returns the error for a request that a node cannot judge by its own state.
pub fn not_caught_up(unavailable: Unavailable) -> String {
    let word = unavailable.word();
    format!("{word} this node has not caught up with a leader; not applied, safe to repeat")
}

/// Replies to `RAFT.RECORD from`.
fn record(from: &[u8], read: impl FnOnce(u64) -> String) -> Reply {
    match number(from) {
        Some(from) => Reply::text(read(from)),
        None => Reply::Error("ERR value is not an integer or out of range".into()),
    }
}

/// Replies to `RAFT.LOG count`, given the positions of the log's last entries.
pub fn log(count: &[u8], log: &[LogPosition]) -> Reply {
    let Some(count @ 1..=MOST_ENTRIES) = number(count) else {
        return Reply::Error("ERR value is out of range, must be 1 to 1000".into());
    };
    Reply::Array(log[log.len().saturating_sub(count)..].iter().map(Reply::text).collect())
}

/// Like Redis, accepts no plus sign and no leading zeros.
fn number<T: TryFrom<i64>>(word: &[u8]) -> Option<T> {
    let number: i64 = str::from_utf8(word).ok()?.parse().ok()?;
    T::try_from(number).ok().filter(|_| number.to_string().as_bytes() == word)
}

impl View {
    fn member(&self, id: NodeId) -> Option<Name> {
        status::find(&self.configured, &self.status, id)
    }

    pub(crate) fn name(&self, id: NodeId) -> String {
        self.member(id).map_or_else(|| id.to_string(), |member| member.name)
    }

    fn not_leader(&self, consequence: &str) -> String {
        match self.status.leader.and_then(|leader| self.member(leader)) {
            Some(leader) if leader.has_address() => {
                format!("ERR ask the leader, at {}", leader.client)
            }
            Some(leader) => format!("ERR ask the leader, node {}", leader.name),
            None => format!("{} no leader; {consequence}", self.unavailable.word()),
        }
    }

    /// Replies to `RAFT.SNAPSHOT` with the last position that the snapshot covers, its size in
    /// bytes, and the node's name.
    pub fn snapshot(&self, snapshot: Result<Snapshot, SnapshotError>) -> Reply {
        let (word, why) = match snapshot {
            Ok(Snapshot { position, bytes }) => {
                let own = Reply::text(self.name(self.status.id));
                return Reply::Array(vec![Reply::text(position), Reply::unsigned(bytes), own]);
            }
            Err(why @ SnapshotError::NothingApplied) => ("TRYAGAIN", why),
            Err(why @ SnapshotError::NoSpace) => ("OOM", why),
            Err(why @ SnapshotError::StateMachineFailed(_)) => ("ERR", why),
            Err(why @ SnapshotError::Stopped) => (self.unavailable.word(), why),
        };
        Reply::Error(format!("{word} no snapshot: {why}"))
    }

    /// Replies to `RAFT.UPGRADE` with the level that the log has reached.
    fn upgraded(&self, level: Result<Level, RaiseLevelError>) -> Reply {
        let unavailable = self.unavailable.word();
        let refusal = match level {
            Ok(level) => return Reply::unsigned(level.0),
            Err(RaiseLevelError::NotLeader) => self.not_leader("the level is unchanged"),
            Err(RaiseLevelError::Unheard(peer)) => format!(
                "TRYAGAIN node {} is not responding: all nodes must run this version, and the \
                 upgrade cannot be rolled back; the level is unchanged",
                self.name(peer)
            ),
            Err(RaiseLevelError::Outdated(peer, known)) => format!(
                "ERR node {} runs an older version, which knows level {known} at most: start this \
                 one there first, since the upgrade cannot be rolled back; the level is unchanged",
                self.name(peer)
            ),
            Err(RaiseLevelError::OlderArchiver(peer)) => format!(
                "ERR node {} knows of an archiver that runs an older version, which the upgrade \
                 would stop: restart it with this version, or run `raft archive --forget` if it is \
                 gone for good; the level is unchanged",
                self.name(peer)
            ),
            Err(RaiseLevelError::Busy) => {
                "TRYAGAIN too many writes wait; the level is unchanged".into()
            }
            Err(RaiseLevelError::Full) => {
                "OOM no space left on the disk; the level is unchanged".into()
            }
            Err(RaiseLevelError::Uncertain) => {
                "UNCERTAIN no majority has the new level yet; ask `raft status`".into()
            }
            Err(RaiseLevelError::Stopped) => {
                format!("{unavailable} the node is stopping; ask another")
            }
        };
        Reply::Error(refusal)
    }
}
