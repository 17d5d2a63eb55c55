//! Log catch-up between peers while there is no leader.
//!
//! A node may be the only one that can reach a majority, and still lose every election because its
//! log is behind. The voters that refuse it for that reason therefore send it the missing entries.
//! The sender is the *lender*, and the receiver is the *borrower*.
//!
//! # Safety
//!
//! A borrower must never overwrite an entry unless the lender's log is more up to date than its own
//! (paper, section 5.4.1).
//!
//! That rule preserves every entry on which a quorum relies. Suppose that the borrower has
//! acknowledged an entry, and that a quorum has stored it or will store it in the same term. Then
//! every log that is more up to date than the borrower's also contains the entry:
//!
//! - If both logs end in the same term, they are prefixes of the same leader's log.
//! - If the other log ends in a later term, the leader of that term had the entry (Leader
//!   Completeness, paper, section 5.4.3).
//!
//! Other entries may be overwritten, even ones that the borrower has acknowledged to the leader of
//! the current term. In that case the borrower moves to the next term, which voids its
//! acknowledgements in the old one.
//!
//! # Flow control
//!
//! The missing entries may not fit into memory. The lender therefore reads them from disk in
//! batches, and includes its commit index so that the borrower can apply them as they arrive. The
//! borrower requests the next batch once the previous one is durable.
//!
//! Like a leader, the lender never treats silence as message loss, or a slow link would fill up
//! with duplicates. It keeps one batch in flight per borrower. If a pre-vote shows that the
//! borrower does not have the batch yet, the lender sends a *probe*: a message without entries
//! whose previous position is the batch's last entry. The borrower answers a probe only if it lacks
//! that entry, and only then is the batch resent.
//!
//! # After a full restart
//!
//! Nodes also compare their logs when they connect while there is no leader. So a leader that is
//! elected after all nodes were down has every entry that any running node has, even if its disk
//! was restored from an older copy without anyone noticing.

use messages::{
    AppendEntries, AppendOutcome, Entry, LentEntries, LogIndex, LogPosition, Message, NodeId,
};

use crate::follower::merge_entries_into_log;
use crate::log::take_within_bytes;
use crate::{Decision, Fetch, Log, Replica, Time};

/// The state of the one batch of entries that this node is sending to a lagging peer while there is
/// no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CatchUpBatch {
    /// The batch is being read from disk. The peer needs the entries after this position.
    ReadingFromDisk(LogPosition),
    /// The batch was sent to the peer.
    Sent(InFlightBatch),
}

/// A batch of entries that was sent to a lagging peer, and that the peer has not acknowledged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct InFlightBatch {
    /// The position that precedes the batch's first entry, if the peer's log may not match there.
    /// `None` if the peer is known to have that entry.
    unconfirmed_prev_position: Option<LogPosition>,
    /// The position of the batch's last entry.
    last_position: LogPosition,
    /// Whether the batch reached the end of the sender's log, in which case the peer will not
    /// request another one.
    is_last_batch: bool,
    /// Whether an empty message was sent after the batch, to find out whether the batch was lost.
    probe_sent: bool,
    /// When a pre-vote from the peer first showed that the batch had arrived.
    arrival_seen_at: Option<Time>,
}

impl InFlightBatch {
    /// Returns whether a peer whose log contains the position `held` must have the whole batch.
    fn has_arrived(&self, log: &Log, held: LogPosition) -> bool {
        held >= self.last_position && log.contains_position(held)
    }

    /// Returns whether the peer's request for the entries after `after` shows that this batch is no
    /// longer in flight: the batch arrived, did not match the peer's log, or was lost and the peer
    /// is answering a probe. Also true if this node's own log no longer contains the batch.
    fn is_no_longer_in_flight(&self, log: &Log, after: LogPosition) -> bool {
        let is_refused = self.unconfirmed_prev_position > Some(log.last_possible_match(after));
        self.has_arrived(log, after)
            || is_refused
            || self.probe_sent
            || !log.contains_position(self.last_position)
    }
}

/// Asks a peer for any entries beyond the end of this node's log. Does nothing in the plain
/// protocol, or if this node may not start elections.
pub(crate) fn request_missing_entries(replica: &mut Replica, node: NodeId) {
    if !replica.config.is_plain_protocol() && replica.may_campaign() {
        replica.send(node, Message::AskForEntries(replica.log.last()));
    }
}

/// Sends missing entries to a node whose pre-vote was refused because its log ends at `last`. The
/// node repeats its pre-vote until it has caught up, so a repetition does not prove that a batch in
/// flight was lost, and only triggers an empty probe.
pub(crate) fn catch_up_refused_pre_candidate(replica: &mut Replica, to: NodeId, last: LogPosition) {
    let (now, election, log) = (replica.now, replica.config.election, &replica.log);
    match replica.peer_catch_ups.get_mut(&to) {
        Some(CatchUpBatch::ReadingFromDisk(_)) => {}
        Some(CatchUpBatch::Sent(batch))
            if log.contains_position(batch.last_position) && !batch.has_arrived(log, last) =>
        {
            batch.probe_sent = true;
            // If the borrower's log has diverged, it may already have the batch. It must answer
            // anyway, so probe at the end of this log.
            let previous =
                if log.contains_position(last) { batch.last_position } else { log.last() };
            send_entries_message(replica, to, previous, Vec::new());
        }
        // The borrower requests the next batch once this one is durable. That request may be lost,
        // or never sent if another lender was faster, so continue after an election timeout.
        Some(CatchUpBatch::Sent(batch)) if last == batch.last_position && !batch.is_last_batch => {
            if now >= *batch.arrival_seen_at.get_or_insert(now) + election {
                send_next_batch(replica, to, last);
            }
        }
        Some(CatchUpBatch::Sent(_)) | None => send_next_batch(replica, to, last),
    }
}

/// Handles a peer's request for the entries that follow `after`: sends the next batch, unless one
/// is still in flight. If the peer's log is more up to date, requests its entries instead.
pub(crate) fn on_entries_request(replica: &mut Replica, to: NodeId, after: LogPosition) {
    if after > replica.log.last() && !replica.is_witness() {
        // The peer has more entries. A witness does not request them, and only reports where its
        // own log ends.
        return request_missing_entries(replica, to);
    }
    let is_in_flight = match replica.peer_catch_ups.get(&to) {
        Some(CatchUpBatch::ReadingFromDisk(_)) => true,
        Some(CatchUpBatch::Sent(batch)) => {
            after < replica.log.last() && !batch.is_no_longer_in_flight(&replica.log, after)
        }
        None => false,
    };
    if !is_in_flight {
        send_next_batch(replica, to, after);
    }
}

/// Forgets the batch of entries in flight to a lagging peer, so that the peer's next request is
/// answered with a new batch.
pub(crate) fn forget_batch_in_flight(replica: &mut Replica, borrower: NodeId) {
    replica.peer_catch_ups.remove(&borrower);
}

/// Sends a lagging member the next batch of entries, or starts reading it from disk. The batch
/// follows `after`, or the latest earlier position at which the two logs may match. If those
/// entries were compacted into a snapshot, nothing is sent and the member has to wait for a leader.
fn send_next_batch(replica: &mut Replica, to: NodeId, after: LogPosition) {
    forget_batch_in_flight(replica, to);
    let previous = replica.log.last_possible_match(after);
    if replica.config.is_plain_protocol()
        || !replica.membership().is_member(to)
        || previous.index > after.index
    {
        return;
    }
    let first = previous.index.next();
    if previous < replica.log.last_evicted() {
        replica.peer_catch_ups.insert(to, CatchUpBatch::ReadingFromDisk(after));
        return replica.effects.entries_to_fetch.push(Fetch::starting_at(&replica.log, to, first));
    }
    let entries =
        replica.log.entries_within_bytes(first, replica.config.append_bytes).cloned().collect();
    send_and_track_batch(replica, to, after, previous, entries);
}

/// Sends a lagging peer the entries that were read from disk for it, if it still waits for them.
pub(crate) fn on_entries_read_from_disk(
    replica: &mut Replica,
    Fetch { to, first, .. }: Fetch,
    read: Vec<Entry>,
) {
    let Some(CatchUpBatch::ReadingFromDisk(after)) = replica.peer_catch_ups.get(&to).copied()
    else {
        return;
    };
    forget_batch_in_flight(replica, to);
    let (index, read) =
        (LogIndex(first.index.0 - 1), replica.log.prefix_matching_log(first.index, read));
    if let Some(term) = replica.log.term_at(index).filter(|_| !read.is_empty()) {
        let entries =
            take_within_bytes(read.iter(), replica.config.append_bytes).cloned().collect();
        send_and_track_batch(replica, to, after, LogPosition { term, index }, entries);
    }
}

/// Sends `entries`, which follow `previous`, to a peer that needs the entries after `after`, and
/// records them as in flight.
fn send_and_track_batch(
    replica: &mut Replica,
    to: NodeId,
    after: LogPosition,
    previous: LogPosition,
    entries: Vec<Entry>,
) {
    if let Some(last_position) = entries.last().map(|entry| entry.position) {
        let batch = InFlightBatch {
            unconfirmed_prev_position: (previous != after).then_some(previous),
            last_position,
            is_last_batch: last_position == replica.log.last(),
            probe_sent: false,
            arrival_seen_at: None,
        };
        replica.peer_catch_ups.insert(to, CatchUpBatch::Sent(batch));
    }
    send_entries_message(replica, to, previous, entries);
}

/// Sends a [`LentEntries`] message, which also carries this node's last position and commit index.
fn send_entries_message(
    replica: &mut Replica,
    to: NodeId,
    previous: LogPosition,
    entries: Vec<Entry>,
) {
    let (sender_last_position, commit) = (replica.log.last(), replica.commit_index);
    replica.send(
        to,
        Message::LentEntries(LentEntries { sender_last_position, previous, entries, commit }),
    );
}

/// Appends entries from a peer that is not the leader, if that peer's log is more up to date, and
/// requests more if needed. Returns true if these entries made the log catch up with the peer's.
pub(crate) fn append_entries_from_peer(
    replica: &mut Replica,
    from: NodeId,
    lent: LentEntries,
) -> bool {
    let LentEntries { sender_last_position, previous, entries, commit } = lent;
    let before = replica.log.last();
    if sender_last_position <= before {
        return false;
    }
    let acknowledged = replica.log.term_at(replica.match_index);
    let mut request = AppendEntries { previous, entries, commit };
    let Some(outcome) = merge_entries_into_log(replica, from, &mut request) else { return false };
    if replica.log.term_at(replica.match_index) != acknowledged {
        replica.adopt_term(replica.term().next());
    }
    if let AppendOutcome::Matched(matched) = outcome {
        replica.commit_up_to(commit.min(matched));
    }
    match outcome {
        AppendOutcome::Matched(_) if replica.log.last() == sender_last_position => {
            replica.record_decision(Decision::Completed(from));
            return true;
        }
        // Another peer has already sent the same entries.
        AppendOutcome::Matched(_) if replica.log.last() == before => {}
        AppendOutcome::Matched(_) => {
            replica.send_when_durable(from, Message::AskForEntries(replica.log.last()));
        }
        AppendOutcome::Mismatched { try_at, .. } => {
            replica.send(from, Message::AskForEntries(try_at));
        }
    }
    false
}
