//! Log replication (paper, section 5.3): sends followers the entries that they lack, and handles
//! their replies. Each follower gets at most one AppendEntries per batch of inputs.

use messages::{AppendOutcome, Entry, LogIndex, LogPosition, Message, NodeId};

use super::Leader;
use super::extensions::disk_reads::DiskReadBuffer;
use super::progress::ReplicationAction;
use crate::{Decision, Fetch, Replica};

impl Leader {
    /// Handles a follower's reply to AppendEntries. Success advances its match index. A rejection
    /// moves its next index back towards the point where the two logs match.
    pub(super) fn on_append_entries_reply(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        outcome: AppendOutcome,
    ) {
        let Some(progress) = self.progress.get_mut(&from) else { return };
        let last = replica.log.last().index;
        match outcome {
            AppendOutcome::Matched(index) if index > last => {
                replica
                    .record_decision(Decision::Impossible(from, "a match beyond the leader's log"));
            }
            AppendOutcome::Mismatched { rejected, .. } if rejected > last => {
                replica.record_decision(Decision::Impossible(
                    from,
                    "a refusal beyond the leader's log",
                ));
            }
            AppendOutcome::Matched(index) => progress.on_append_accepted(index, last, replica.now),
            AppendOutcome::Mismatched { rejected, try_at } => {
                if progress.has_lost_acked_entries(rejected, try_at) {
                    replica.record_decision(Decision::Forgot(from, try_at));
                    self.remind_of_last_acked_position(replica, from);
                }
                let Some(progress) = self.progress.get_mut(&from) else { return };
                // To compute the hint `try_at`, the follower skipped its entries with terms above
                // the probe's. The leader in turn skips its own entries with terms above the
                // hint's.
                progress.on_append_rejected(
                    rejected,
                    replica.log.last_possible_match(try_at),
                    replica.now,
                );
            }
        }
        self.progress
            .entry(from)
            .and_modify(|progress| progress.allow_probe_resend_if_stalled(replica));
    }

    /// Takes the next replication step for each follower: sends an AppendEntries, or asks the
    /// server to read evicted entries from disk or to send a snapshot.
    pub(super) fn replicate(&mut self, replica: &mut Replica) {
        let skipping = self.followers_that_skip_history(replica);
        for (peer, progress) in &mut self.progress {
            let end = last_sendable_index(replica, *peer);
            match progress.next_action(replica, end, skipping.contains(peer)) {
                ReplicationAction::Nothing => {}
                ReplicationAction::Append(request) => {
                    replica.send(*peer, Message::AppendEntries(request));
                }
                ReplicationAction::EmptyAppend(request) => {
                    replica.record_decision(Decision::Probing(*peer));
                    replica.send(*peer, Message::AppendEntries(request));
                }
                ReplicationAction::FetchFromDisk(index) => {
                    replica.effects.entries_to_fetch.push(Fetch::starting_at(
                        &replica.log,
                        *peer,
                        index,
                    ));
                }
                ReplicationAction::Snapshot => {
                    replica.record_decision(Decision::NeedsSnapshot(*peer));
                    replica.effects.send_snapshot_to.push(*peer);
                }
            }
        }
    }

    /// Returns the followers that must get a snapshot if their log turns out to be empty.
    fn followers_that_skip_history(&self, replica: &Replica) -> Vec<NodeId> {
        if !replica.starts_followers_from_snapshot {
            return Vec::new();
        }
        let unmatched = self.progress.iter().filter(|(_, it)| it.match_index() == LogIndex(0));
        unmatched.map(|(peer, _)| *peer).filter(|peer| !self.is_witness(replica, *peer)).collect()
    }

    /// Handles entries that the server has read from disk for a lagging follower. They are buffered
    /// until they can be sent.
    pub(crate) fn on_entries_fetched(
        &mut self,
        replica: &Replica,
        fetch: Fetch,
        entries: Vec<Entry>,
    ) {
        if let Some(progress) = self.progress.get_mut(&fetch.to) {
            progress.fetched_entries =
                DiskReadBuffer::from_read_result(&replica.log, fetch.first.index, entries);
        }
    }

    /// Handles a follower's reply to a snapshot, which says that it has the log up to `position`,
    /// usually by installing that snapshot: "Although servers normally take snapshots
    /// independently, the leader must occasionally send snapshots to followers that lag behind"
    /// (paper, section 7).
    pub(super) fn on_snapshot_reply(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        position: LogPosition,
    ) {
        let Some(progress) = self.progress.get_mut(&from) else { return };
        // Check against the last index rather than the commit index, because a new leader may not
        // know yet that the position is committed.
        if position.index > replica.log.last().index {
            replica
                .record_decision(Decision::Impossible(from, "a snapshot beyond the leader's log"));
            return;
        }
        replica.record_decision(Decision::Snapshotted(from, position));
        progress.on_snapshot_reply(position.index, replica.now);
    }

    /// Handles a snapshot that could not be sent to this follower.
    pub(crate) fn on_snapshot_failed(&mut self, replica: &mut Replica, peer: NodeId) {
        if let Some(progress) = self.progress.get_mut(&peer)
            && progress.on_snapshot_failed(replica.now)
        {
            replica.record_decision(Decision::SnapshotFailed(peer));
        }
    }

    /// Discards log entries that a snapshot covers. Entries that a follower still needs are
    /// retained while it makes progress, unless the log exceeds its size limit.
    pub(super) fn compact_log(&self, replica: &mut Replica) {
        let before = replica.log.base().index;
        replica.compact_log(
            self.progress.values().filter_map(|it| it.log_retention_index(replica)).min(),
        );
        let base = replica.log.base().index;
        for (peer, progress) in &self.progress {
            if progress
                .log_retention_index(replica)
                .is_some_and(|needs| (before..base).contains(&needs))
            {
                replica.record_decision(Decision::Unpinned(*peer));
            }
        }
    }
}

/// Returns the index of the last entry that may be sent to this follower now.
///
/// An uncommitted membership entry is withheld from nodes that are not voters in it. Otherwise, if
/// this leader lost the entry in a crash, it could need the vote of a node that the entry removed.
/// That node would refuse because its log is longer, yet would not campaign itself.
fn last_sendable_index(replica: &Replica, follower: NodeId) -> LogIndex {
    let membership_index = replica.log.membership_index();
    if membership_index <= replica.commit_index || replica.membership().is_voter(follower) {
        return replica.log.last().index;
    }
    LogIndex(membership_index.0 - 1)
}
