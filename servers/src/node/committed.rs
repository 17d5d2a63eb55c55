//! Reads committed log entries from a node's memory, for a continuous backup.

use messages::{Entry, LogIndex, LogPosition};
use states::WallTime;

use crate::group::server::Server;
use crate::machine::StateMachine;

/// The committed entries after an index.
#[derive(Debug)]
pub enum CommittedEntries {
    /// The entries are in memory.
    Resident {
        /// The position of the entry at the requested index.
        after: LogPosition,
        /// The committed entries that follow `after`, up to about
        /// [`CommittedEntries::MAX_READ_BYTES`]. More may remain.
        entries: Vec<Entry>,
        /// The cluster's time of day, if no further entry is committed.
        now: Option<WallTime>,
    },
    /// The entries are only on disk. Carries a position that is committed and durable.
    OnDisk(LogPosition),
    /// The requested index is ahead of the node's commit index.
    Ahead,
}

impl CommittedEntries {
    /// Approximate maximum size of the entries of one read. The node's thread copies them at once.
    pub const MAX_READ_BYTES: usize = 2 << 20;

    /// Returns the committed entries after `after`, which defaults to the commit index.
    pub(super) fn of(server: &Server<impl StateMachine>, after: Option<LogIndex>) -> Option<Self> {
        let (log, commit) = (server.replica().log(), server.replica().commit_index());
        let position = |index| Some(LogPosition { term: log.term_at(index)?, index });
        let after = after.unwrap_or(commit);
        if after > commit {
            return Some(CommittedEntries::Ahead);
        }
        if after < log.last_evicted().index.min(commit) {
            return position(commit.min(log.durable_index())).map(CommittedEntries::OnDisk);
        }
        let count = (commit.0 - after.0) as usize;
        let entries = Vec::from_iter(
            log.entries_within_bytes(after.next(), Self::MAX_READ_BYTES).take(count).cloned(),
        );
        let now = server.current_log_time().filter(|_| entries.len() == count);
        let now = now.map(|time| WallTime(time.0.saturating_add_signed(log.wall_clock_offset())));
        Some(CommittedEntries::Resident { after: position(after)?, entries, now })
    }
}
