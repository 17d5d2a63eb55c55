//! A node that nobody elects only because its log lacks entries gets them from the nodes that
//! refuse their votes for that reason. It may be the only node that reaches a majority. Must never
//! replace an entry unless the other log is more up to date (paper, section 5.4.1).
//!
//! Then no entry is lost on which a quorum counts. Say that this node has acknowledged an entry,
//! and a quorum has it, or will have it in the same term. Every log that is more up to date than
//! one with this entry contains it, too: if the last entry of that log is of the same term, the
//! logs are one leader's; if it is of a later one, that term's leader had the entry (Leader
//! Completeness, paper, section 5.4.3).
//!
//! Other entries may go although the leader of this term knows that this node had them. So the node
//! leaves that term, and what it has acknowledged there says nothing any more.
//!
//! The lender may have far more than fits into memory. It reads from its disk and tells its commit
//! index, so the borrower applies as it goes, and asks for more when a piece is durable.
//!
//! Like a leader, the lender never takes silence for a loss, or a slow link would fill with copies.
//! It keeps one piece in flight to each borrower. A pre-vote that does not show the piece gets a
//! *poll*: a message without entries that builds on the piece's last entry. The borrower answers a
//! poll only if it lacks that entry, and only then is the piece sent again.
//!
//! Nodes also compare their logs when they meet while none leads. So a leader elected after a stop
//! of all has what any running node has, even if its disk is an older copy that nobody recognizes.

use messages::{
    AppendEntries, AppendOutcome, Entry, LentEntries, Level, LogIndex, LogPosition, Message, NodeId,
};

use crate::follower::splice;
use crate::log::fitting;
use crate::{Decision, Fetch, Log, Replica, Time};

/// The one piece of the log that is on its way to a borrower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Loan {
    /// The piece is being read from the disk, for a borrower that has named this position.
    Reading(LogPosition),
    /// The piece was sent.
    Sent(PieceInFlight),
}

/// Lent entries that the borrower has not acknowledged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PieceInFlight {
    /// The position before the first entry, unless the borrower is known to hold it.
    unconfirmed_previous: Option<LogPosition>,
    /// The position of the last entry.
    last: LogPosition,
    /// Whether the lender's log ended there, in which case the borrower asks for nothing more.
    is_final: bool,
    /// Whether a poll has followed the piece.
    is_polled: bool,
    /// When a pre-vote first showed that the piece has arrived.
    arrived_at: Option<Time>,
}

impl PieceInFlight {
    /// Returns whether a borrower that holds this position has the piece.
    fn has_arrived(&self, log: &Log, held: LogPosition) -> bool {
        held >= self.last && log.holds(held)
    }

    /// Returns whether a request for the entries after a position shows that the piece is no longer
    /// on its way: it has arrived, did not match the borrower's log, or was lost before a poll.
    fn is_settled_by(&self, log: &Log, after: LogPosition) -> bool {
        let is_refused = self.unconfirmed_previous > Some(log.last_not_above(after));
        self.has_arrived(log, after) || is_refused || self.is_polled || !log.holds(self.last)
    }
}

/// Asks a node for the entries that this node lacks, if there are any.
pub(crate) fn ask(replica: &mut Replica, node: NodeId) {
    if replica.log.level() >= Level::NINTH && replica.may_stand() {
        replica.send(node, Message::AskForEntries(replica.log.last()));
    }
}

/// Lends entries to a node whose pre-vote says that its log ends at `last`. Pre-votes are repeated
/// until the node has caught up, so they are no evidence that a piece was lost.
pub(crate) fn on_pre_vote_refused(replica: &mut Replica, to: NodeId, last: LogPosition) {
    let (now, election, log) = (replica.now, replica.config.election, &replica.log);
    match replica.loans.get_mut(&to) {
        Some(Loan::Reading(_)) => {}
        Some(Loan::Sent(piece)) if log.holds(piece.last) && !piece.has_arrived(log, last) => {
            piece.is_polled = true;
            // A borrower with other entries may have the piece already, and must answer anyway.
            let previous = if log.holds(last) { piece.last } else { log.last() };
            send(replica, to, previous, Vec::new());
        }
        // The borrower asks for more once the piece is durable, unless that request is lost or
        // another lender was faster.
        Some(Loan::Sent(piece)) if last == piece.last && !piece.is_final => {
            if now >= *piece.arrived_at.get_or_insert(now) + election {
                lend(replica, to, last);
            }
        }
        Some(Loan::Sent(_)) | None => lend(replica, to, last),
    }
}

/// Answers a request for the entries after a position, unless they are on their way.
pub(crate) fn on_ask_for_entries(replica: &mut Replica, to: NodeId, after: LogPosition) {
    if after > replica.log.last() && !replica.is_witness() {
        return ask(replica, to); // the other node has more; a witness only tells where its log ends
    }
    let is_under_way = match replica.loans.get(&to) {
        Some(Loan::Reading(_)) => true,
        Some(Loan::Sent(piece)) => {
            after < replica.log.last() && !piece.is_settled_by(&replica.log, after)
        }
        None => false,
    };
    if !is_under_way {
        lend(replica, to, after);
    }
}

/// Forgets the piece that is on its way to a node, so that its next request gets a new one.
pub(crate) fn cancel(replica: &mut Replica, borrower: NodeId) {
    replica.loans.remove(&borrower);
}

/// Sends a member the next piece: what follows this position, or the last one before it that this
/// log may share. If only a snapshot has those entries, the member has to wait for a leader.
fn lend(replica: &mut Replica, to: NodeId, after: LogPosition) {
    cancel(replica, to);
    let previous = replica.log.last_not_above(after);
    if replica.log.level() < Level::NINTH
        || !replica.membership().is_member(to)
        || previous.index > after.index
    {
        return;
    }
    let first = previous.index.next();
    if previous < replica.log.last_evicted() {
        replica.loans.insert(to, Loan::Reading(after));
        return replica.effects.fetches.push(Fetch::of(&replica.log, to, first));
    }
    let entries = replica.log.slice(first, replica.config.append_bytes).cloned().collect();
    send_piece(replica, to, after, previous, entries);
}

/// Lends entries that were read from the disk, if the borrower still waits for them.
pub(crate) fn on_fetched(replica: &mut Replica, Fetch { to, first, .. }: Fetch, read: Vec<Entry>) {
    let Some(Loan::Reading(after)) = replica.loans.get(&to).copied() else { return };
    cancel(replica, to);
    let (index, read) = (LogIndex(first.index.0 - 1), replica.log.own_among(first.index, read));
    if let Some(term) = replica.log.term_at(index).filter(|_| !read.is_empty()) {
        let entries = fitting(read.iter(), replica.config.append_bytes).cloned().collect();
        send_piece(replica, to, after, LogPosition { term, index }, entries);
    }
}

/// Sends entries to a node that has asked for those after `after`, and records them as in flight.
fn send_piece(
    replica: &mut Replica,
    to: NodeId,
    after: LogPosition,
    previous: LogPosition,
    entries: Vec<Entry>,
) {
    if let Some(last) = entries.last().map(|entry| entry.position) {
        let piece = PieceInFlight {
            unconfirmed_previous: (previous != after).then_some(previous),
            last,
            is_final: last == replica.log.last(),
            is_polled: false,
            arrived_at: None,
        };
        replica.loans.insert(to, Loan::Sent(piece));
    }
    send(replica, to, previous, entries);
}

fn send(replica: &mut Replica, to: NodeId, previous: LogPosition, entries: Vec<Entry>) {
    let (last, commit) = (replica.log.last(), replica.commit_index);
    replica.send(to, Message::LentEntries(LentEntries { last, previous, entries, commit }));
}

/// Takes entries from a node that does not lead. Returns whether this log is complete now.
pub(crate) fn accept_lent_entries(replica: &mut Replica, from: NodeId, lent: LentEntries) -> bool {
    let LentEntries { last, previous, entries, commit } = lent;
    let before = replica.log.last();
    if last <= before {
        return false;
    }
    let acknowledged = replica.log.term_at(replica.matched);
    let mut request = AppendEntries { previous, entries, commit };
    let Some(outcome) = splice(replica, from, &mut request) else { return false };
    if replica.log.term_at(replica.matched) != acknowledged {
        replica.adopt_term(replica.term().next());
    }
    if let AppendOutcome::Matched(matched) = outcome {
        replica.commit(commit.min(matched));
    }
    match outcome {
        AppendOutcome::Matched(_) if replica.log.last() == last => {
            replica.decide(Decision::Completed(from));
            return true;
        }
        // Another node has lent the same.
        AppendOutcome::Matched(_) if replica.log.last() == before => {}
        AppendOutcome::Matched(_) => {
            replica.promise(from, Message::AskForEntries(replica.log.last()));
        }
        AppendOutcome::Mismatched { try_at, .. } => {
            replica.send(from, Message::AskForEntries(try_at));
        }
    }
    false
}
