//! The state that a node reports by `INFO`. A reply that lacks a field counts as no reply.

use std::time::Duration;

use client::Client;
#[doc(inline)]
pub use client::info::Info;

/// Maximum time to wait for a node's reply to `INFO`.
pub const INFO_TIMEOUT: Duration = Duration::from_secs(1);

/// A node's state, as it reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The node's role: `follower`, `pre-candidate`, `candidate` or `leader`.
    pub role: String,
    /// The node's term.
    pub term: u64,
    /// Last index that the node knows to be committed.
    pub commit: u64,
    /// Last index that the node has applied.
    pub applied: u64,
    /// Index of the last entry in the log.
    pub last: u64,
    /// Index of the first entry in memory, or of the next entry if there is none.
    pub first: u64,
    /// Size of the log in memory, in bytes.
    pub log_bytes: u64,
    /// Last index that the newest snapshot covers; 0 if there is none.
    pub snapshot: u64,
    /// Size of the newest snapshot, in bytes.
    pub snapshot_bytes: u64,
}

impl View {
    /// Asks a node for its state. Keeps the connection for the next time, and connects if there is
    /// none.
    pub fn ask(connection: &mut Option<Client>, address: &str) -> Option<View> {
        if connection.is_none() {
            *connection = Client::connect(address, INFO_TIMEOUT).ok();
        }
        match Info::ask(connection.as_mut()?, "raft") {
            Ok(info) => View::read(&info?),
            Err(_) => {
                *connection = None;
                None
            }
        }
    }

    /// Returns whether the node leads.
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }

    fn read(info: &Info) -> Option<View> {
        let number = |field| info.number(field);
        Some(View {
            role: info.text("raft_role")?.to_owned(),
            term: number("raft_term")?,
            commit: number("raft_commit_index")?,
            applied: number("raft_applied_index")?,
            last: number("raft_last_index")?,
            first: number("raft_log_first_index")?,
            log_bytes: number("raft_log_bytes")?,
            snapshot: number("raft_snapshot_index")?,
            snapshot_bytes: number("raft_snapshot_bytes")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_section_of_the_contract() {
        let text = "# Raft\r\nraft_node:2\r\nraft_role:leader\r\nraft_term:3\r\nraft_leader:2\r\n\
                    raft_leader_address:127.0.0.1:7002\r\nraft_commit_index:8\r\n\
                    raft_applied_index:7\r\nraft_last_index:9\r\nraft_snapshot_index:5\r\n\
                    raft_snapshot_bytes:600\r\nraft_log_first_index:4\r\nraft_log_bytes:70\r\n\
                    raft_members:3\r\n";
        let view = View {
            role: "leader".to_owned(),
            term: 3,
            commit: 8,
            applied: 7,
            last: 9,
            first: 4,
            log_bytes: 70,
            snapshot: 5,
            snapshot_bytes: 600,
        };
        let read = |text: &str| View::read(&Info::of(&client::Reply::Bulk(text.into()))?);
        assert_eq!(read(text), Some(view));
        assert_eq!(read("raft_role:leader\r\n"), None);
    }
}
