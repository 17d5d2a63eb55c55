//! Log replication (paper, section 5.3): sends followers the entries that they lack, and handles
//! their replies. Each follower gets at most one AppendEntries per batch of inputs.

use messages::{AppendOutcome, Entry, LogIndex, LogPosition, Message, NodeId};

use super::Leader;
use super::extensions::fetched::Fetched;
use super::progress::Next;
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
                replica.decide(Decision::Impossible(from, "a match beyond the leader's log"));
            }
            AppendOutcome::Mismatched { rejected, .. } if rejected > last => {
                replica.decide(Decision::Impossible(from, "a refusal beyond the leader's log"));
            }
            AppendOutcome::Matched(index) => progress.on_matched(index, last, replica.now),
            AppendOutcome::Mismatched { rejected, try_at } => {
                if progress.has_forgotten(rejected, try_at) {
                    replica.decide(Decision::Forgot(from, try_at));
                    self.remind(replica, from);
                }
                let Some(progress) = self.progress.get_mut(&from) else { return };
                // To compute the hint `try_at`, the follower skipped its entries with terms above
                // the probe's. The leader in turn skips its own entries with terms above the
                // hint's.
                progress.on_mismatched(rejected, replica.log.last_not_above(try_at), replica.now);
            }
        }
        self.progress.entry(from).and_modify(|progress| progress.restart_stalled_probe(replica));
    }

    /// Takes the next replication step for each follower: sends an AppendEntries, or asks the
    /// server to read evicted entries from disk or to send a snapshot.
    pub(super) fn replicate(&mut self, replica: &mut Replica) {
        for (peer, progress) in &mut self.progress {
            let end = last_for(replica, *peer);
            match progress.next_action(replica, end) {
                Next::Nothing => {}
                Next::Append(request) => {
                    replica.send(*peer, Message::AppendEntries(request));
                }
                Next::Poll(request) => {
                    replica.decide(Decision::Probing(*peer));
                    replica.send(*peer, Message::AppendEntries(request));
                }
                Next::Fetch(index) => {
                    replica.effects.fetches.push(Fetch::of(&replica.log, *peer, index));
                }
                Next::Snapshot => {
                    replica.decide(Decision::NeedsSnapshot(*peer));
                    replica.effects.snapshots.push(*peer);
                }
            }
        }
    }

    /// Handles entries that the server has read from disk for a lagging follower. They are buffered
    /// until they can be sent.
    pub(crate) fn on_fetched(&mut self, replica: &Replica, fetch: Fetch, entries: Vec<Entry>) {
        if let Some(progress) = self.progress.get_mut(&fetch.to) {
            progress.fetched = Fetched::of(&replica.log, fetch.first.index, entries);
        }
    }

    /// Handles a follower's reply to a snapshot, which says that it has the log up to `position`,
    /// usually by installing that snapshot: "Although servers normally take snapshots
    /// independently, the leader must occasionally send snapshots to followers that lag behind"
    /// (paper, section 7).
    pub(super) fn on_snapshotted(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        position: LogPosition,
    ) {
        let Some(progress) = self.progress.get_mut(&from) else { return };
        // Check against the last index rather than the commit index, because a new leader may not
        // know yet that the position is committed.
        if position.index > replica.log.last().index {
            replica.decide(Decision::Impossible(from, "a snapshot beyond the leader's log"));
            return;
        }
        replica.decide(Decision::Snapshotted(from, position));
        progress.on_snapshotted(position.index, replica.now);
    }

    /// Handles a snapshot that could not be sent to this follower.
    pub(crate) fn on_snapshot_failed(&mut self, replica: &mut Replica, peer: NodeId) {
        if let Some(progress) = self.progress.get_mut(&peer)
            && progress.on_snapshot_failed(replica.now)
        {
            replica.decide(Decision::SnapshotFailed(peer));
        }
    }

    /// Discards log entries that a snapshot covers. Entries that a follower still needs are
    /// retained while it makes progress, unless the log exceeds its size limit.
    pub(super) fn compact(&self, replica: &mut Replica) {
        let before = replica.log.base().index;
        replica.compact(self.progress.values().filter_map(|it| it.needs(replica)).min());
        let base = replica.log.base().index;
        for (peer, progress) in &self.progress {
            if progress.needs(replica).is_some_and(|needs| (before..base).contains(&needs)) {
                replica.decide(Decision::Unpinned(*peer));
            }
        }
    }
}

/// Returns the index of the last entry that may be sent to this follower now.
///
/// An uncommitted membership entry is withheld from nodes that are not voters in it. Otherwise, if
/// this leader lost the entry in a crash, it could need the vote of a node that the entry removed.
/// That node would refuse because its log is longer, yet would not campaign itself.
fn last_for(replica: &Replica, follower: NodeId) -> LogIndex {
    let membership_index = replica.log.membership_index();
    if membership_index <= replica.commit_index || replica.membership().is_voter(follower) {
        return replica.log.last().index;
    }
    LogIndex(membership_index.0 - 1)
}
