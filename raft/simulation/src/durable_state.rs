//! Records what each sync has made durable on a node's disk, without asking the node or its log.
//!
//! A vote or an acknowledgement may leave only when what it promises is recorded here. A restart
//! must find all that is recorded here, and perhaps some of the batches written later, each of them
//! whole.

use std::collections::VecDeque;

use messages::{
    AppendEntriesReply, AppendOutcome, Content, Entry, LogIndex, LogPosition, Message, NodeId,
    RequestVoteReply, SnapshotReply, Term,
};
use servers::storage::Recovered;
use states::{HardState, Write};

use crate::checks::{Violation, hash_time_and_payload};

/// Time within which a running node records a sync outside its log, in microseconds.
const RECORDED_WITHIN: u64 = 1_200_000;

/// Tracks the term, vote and log that must be durable on one node's disk.
#[derive(Clone, Debug, Default)]
pub struct DurableState {
    durable: PersistedState,
    /// Batches that are written and not synced, oldest first.
    staged: VecDeque<Batch>,
    /// The terms and votes on disks that were lost. They remain binding although the node has
    /// forgotten them.
    lost: Vec<HardState>,
    /// The disk has been lost, and no leader has trusted the node since.
    forgets: bool,
    /// The end of the log of a twin that is gone, which a leader may still take for this one's.
    pub twin_held: LogIndex,
    /// The node has started below an incarnation of a lost disk, in a cluster that began without
    /// fences. Once a peer or the log tells it of that one, it may take its disk for an older copy.
    pub looks_stale: bool,
    /// For each sync that may not be recorded yet: when the server learnt of it, and the term and
    /// the end of the log before it.
    recent: VecDeque<(Option<u64>, (Term, LogPosition))>,
}

/// Term, vote and log on a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersistedState {
    hard_state: HardState,
    /// A snapshot covers the log up to here.
    base: LogPosition,
    /// Term and payload hash of each entry after the snapshot.
    log: Vec<(Term, u64)>,
}

#[derive(Clone, Debug)]
struct Batch {
    hard_state: HardState,
    reset: Option<LogPosition>,
    first: Option<LogIndex>,
    entries: Vec<(Term, u64)>,
}

/// Entries that have become durable, and entries that were replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Entries that are no longer on the disk.
    pub replaced: Vec<LogPosition>,
    /// Entries that have become durable. Some may have been replaced in the same sync.
    pub added: Vec<LogPosition>,
}

impl PersistedState {
    /// The generation of the directory.
    pub fn generation(&self) -> LogIndex {
        self.hard_state.data_directory_generation
    }

    fn end(&self) -> (Term, LogPosition) {
        let term = self.log.last().map_or(self.base.term, |(term, _)| *term);
        let index = LogIndex(self.base.index.0 + self.log.len() as u64);
        (self.hard_state.term, LogPosition { term, index })
    }

    fn take(&mut self, batch: Batch, change: &mut Change) {
        self.hard_state = batch.hard_state;
        let position = |(index, term)| LogPosition { term, index: LogIndex(index) };
        if let Some(base) = batch.reset {
            self.reset(base, change);
        }
        if let Some(first) = batch.first {
            let end = (first.0 - 1).saturating_sub(self.base.index.0);
            let cut = self.log.drain((end as usize).min(self.log.len())..).map(|(term, _)| term);
            change.replaced.extend((first.0..).zip(cut).map(position));
            let terms = batch.entries.iter().map(|(term, _)| *term);
            change.added.extend((first.0..).zip(terms).map(position));
            self.log.extend(batch.entries);
        }
    }

    /// Replaces the log by a snapshot up to `base`.
    fn reset(&mut self, base: LogPosition, change: &mut Change) {
        let old =
            (self.base.index.0 + 1..).zip(&self.log).skip_while(|(at, _)| *at <= base.index.0);
        let gone =
            old.map(|(index, (term, _))| LogPosition { term: *term, index: LogIndex(index) });
        change.replaced.extend(gone);
        (self.base, self.log) = (base, Vec::new());
    }

    /// The entries after a snapshot up to `base`, if the log agrees with that snapshot.
    fn behind(&self, base: LogPosition) -> Option<&[(Term, u64)]> {
        let covered = base.index.0.checked_sub(self.base.index.0)? as usize;
        let (term, rest) = match covered.checked_sub(1) {
            None => (self.base.term, &self.log[..]),
            Some(place) => (self.log.get(place)?.0, &self.log[place + 1..]),
        };
        (term == base.term).then_some(rest)
    }

    /// Whether `found` is what is recorded here, perhaps with a later snapshot.
    fn is(&self, found: &PersistedState) -> bool {
        self.hard_state == found.hard_state && self.behind(found.base) == Some(&found.log)
    }
}

impl DurableState {
    /// Records that a batch was written. A crash may lose it until it is synced.
    pub fn on_staged(&mut self, write: &Write) {
        self.staged.push_back(Batch {
            hard_state: write.hard_state,
            reset: write.reset_log_to,
            first: write.entries.first().map(|entry| entry.position.index),
            entries: write.entries.iter().map(fact).collect(),
        });
    }

    /// Records that a sync of all staged batches has completed.
    pub fn on_synced(&mut self) -> Change {
        let mut change = Change::default();
        while let Some(batch) = self.staged.pop_front() {
            self.recent.push_back((None, self.durable.end()));
            self.take(batch, &mut change);
        }
        change
    }

    fn take(&mut self, batch: Batch, change: &mut Change) {
        self.forgets &= batch.hard_state.recovering_from_data_loss
            || !self.durable.hard_state.recovering_from_data_loss;
        // It may find out only later that its twin has displaced it.
        let has_reason = self.twin_held > LogIndex(0) || self.looks_stale;
        self.forgets |= batch.hard_state.recovering_from_data_loss && has_reason;
        self.durable.take(batch, change);
    }

    /// Records the end of a turn. The node has only written all that it intended to if it is idle.
    pub fn on_turn(&mut self, clock: u64, is_at_rest: bool) {
        let new = self.recent.iter_mut().rev().take_while(|(at, _)| at.is_none());
        new.for_each(|(at, _)| *at = Some(clock));
        let is_recorded = |at: u64| is_at_rest && at + RECORDED_WITHIN < clock;
        while self.recent.pop_front_if(|(at, _)| at.is_some_and(is_recorded)).is_some() {}
    }

    /// Records a clean shutdown, after which all of the node's syncs must be recorded on its disk.
    pub fn on_closed(&mut self) {
        self.recent.clear();
    }

    /// Whether a start has found all but the syncs that need not be recorded yet.
    pub fn lacks_only_recent(&self, recovered: &Recovered) -> bool {
        let (term, last) = kept(recovered).end();
        self.recent.iter().any(|(_, before)| before.0 <= term && before.1 <= last)
    }

    /// The other directory of this member is gone. It may have been the one that counted, by the
    /// member's newest fence.
    pub fn on_twin_lost(&mut self, twin: DurableState, fenced: LogIndex) {
        let state = twin.durable.hard_state;
        let own = self.durable.hard_state;
        self.twin_held = twin.twin_held.max(twin.durable.end().1.index);
        self.forgets |= own.recovering_from_data_loss || own.data_directory_generation < fenced;
        self.lost.extend(twin.lost.into_iter().chain([state]));
    }

    /// Whether the node has forgotten something, and its disk does not say so.
    pub fn has_undetected_loss(&self) -> bool {
        self.forgets && !self.durable.hard_state.recovering_from_data_loss
    }

    /// Records that the node gets another disk: an empty one, or an older copy of its own.
    pub fn on_lost(&mut self, durable: PersistedState) {
        let lost = std::mem::take(self);
        let votes = lost.lost.into_iter().chain([lost.durable.hard_state]).collect();
        *self = DurableState { durable, lost: votes, forgets: true, ..DurableState::default() };
    }

    /// Records that the node takes a new id, under which it has never voted or acknowledged an
    /// entry.
    pub fn on_new_id(&mut self) {
        self.forgets = false;
    }

    /// What the disk holds.
    pub fn durable(&self) -> PersistedState {
        self.durable.clone()
    }

    /// Whether the node may have forgotten something, as its disk was lost.
    pub fn may_have_lost_data(&self) -> bool {
        self.forgets
    }

    /// Whether the node has never lost a disk.
    pub fn has_first_disk(&self) -> bool {
        self.lost.is_empty()
    }

    /// Whether the disk holds no entry.
    pub fn has_no_entries(&self) -> bool {
        self.durable.base == LogPosition::ZERO && self.durable.log.is_empty()
    }

    /// Whether something was written that no sync has covered.
    pub fn has_staged(&self) -> bool {
        !self.staged.is_empty()
    }

    /// Whether a vote for another node was written that no sync has covered.
    pub fn has_staged_vote(&self, node: NodeId) -> bool {
        let before = self.durable.hard_state;
        self.staged.iter().any(|batch| {
            batch.hard_state != before
                && batch.hard_state.voted_for.is_some_and(|vote| vote != node)
        })
    }

    /// The term of the entry that the disk holds at `index`; `None` if there is none or a snapshot
    /// covers it.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        let covered = index.0.checked_sub(self.durable.base.index.0)?;
        match covered.checked_sub(1) {
            None => Some(self.durable.base.term),
            Some(place) => self.durable.log.get(place as usize).map(|(term, _)| *term),
        }
    }

    /// Whether a snapshot on the disk covers the entry at `index`.
    pub fn covers(&self, index: LogIndex) -> bool {
        index <= self.durable.base.index
    }

    /// The node's term, as durable.
    pub fn term(&self) -> Term {
        self.durable.hard_state.term
    }

    /// The node that it voted for in this term, if that is still its term.
    pub fn voted_in(&self, term: Term) -> Option<NodeId> {
        let HardState { term: newest, voted_for, .. } = self.durable.hard_state;
        voted_for.filter(|_| newest == term)
    }

    /// Whether its vote in this term is durably given to the candidate, or can no longer be given
    /// to any.
    pub fn has_durable_vote_for(&self, term: Term, candidate: NodeId) -> bool {
        let given = |state: &HardState| (state.term, state.voted_for) == (term, Some(candidate));
        self.keeps_vote(term, candidate) || self.lost.iter().any(given)
    }

    /// Checks a message that leaves for `to`: what it promises must be durable.
    pub fn on_sent(&self, from: NodeId, to: NodeId, content: &Content) -> Result<(), Violation> {
        let (term, kept) = match content {
            Content::Raft { term, message } => (term, self.keeps(from, to, *term, message)),
            // Only a leader sends this, like an append.
            Content::SnapshotPart(part) => (&part.term, self.keeps_vote(part.term, from)),
            Content::DurableCommitPosition(kept) => {
                (&kept.term, self.covers(kept.index) || self.term_at(kept.index) == Some(kept.term))
            }
            Content::SnapshotPartReply(_)
            | Content::OfferToLeadWithPriority(_)
            | Content::DurableIndexesRequest
            | Content::Outcomes(_)
            | Content::LinkTrial(_)
            | Content::DurableIndexesReply(_)
            | Content::HealthReport(_)
            | Content::HandshakeRequest(_)
            | Content::HandshakeReply(_)
            | Content::Forward(_)
            | Content::ForwardReply(_)
            | Content::ForwardReplyPart(_)
            | Content::ForwardReplyAck(_) => return Ok(()),
        };
        if kept {
            return Ok(());
        }
        Err(format!("promise: {from} sends {to} what its disk does not hold: @{term} {content:?}"))
    }

    fn keeps(&self, from: NodeId, to: NodeId, term: Term, message: &Message) -> bool {
        match message {
            Message::RequestVote(_) => self.keeps_vote(term, from),
            Message::RequestVoteReply(RequestVoteReply { request_term, granted: true, .. }) => {
                self.keeps_vote(*request_term, to)
            }
            Message::AppendEntriesReply(AppendEntriesReply {
                outcome: AppendOutcome::Matched(index),
            }) => self.keeps_log(term, *index),
            Message::SnapshotReply(SnapshotReply { position }) => {
                self.keeps_log(term, position.index)
            }
            // Only the leader of the term sends these, and it was elected by its own vote, too.
            Message::AppendEntries(_)
            | Message::Heartbeat(_)
            | Message::TimeoutNow
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_) => self.keeps_vote(term, from),
            Message::ReplyWithGeneration(stamped) => self.keeps(from, to, term, &stamped.reply),
            Message::RecoveringReply(recovering) => self.keeps(from, to, term, &recovering.reply),
            Message::RequestVoteReply(_)
            | Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::PreVote(_)
            | Message::PreVoteReply(_)
            | Message::AskForEntries(_)
            | Message::LentEntries(_) => true,
        }
    }

    /// A later term is enough, too: the node can then neither vote nor acknowledge in this one.
    fn keeps_vote(&self, term: Term, candidate: NodeId) -> bool {
        let HardState { term: durable, voted_for, .. } = self.durable.hard_state;
        durable > term || (durable == term && voted_for == Some(candidate))
    }

    fn keeps_log(&self, term: Term, matched: LogIndex) -> bool {
        let durable = self.durable.hard_state.term;
        let end = self.durable.base.index.0 + self.durable.log.len() as u64;
        durable > term || (durable == term && end >= matched.0)
    }

    /// Whether the disk holds what is recorded here, and nothing written is left to sync.
    pub fn is_kept_by(&self, recovered: &Recovered) -> bool {
        self.staged.is_empty() && self.durable.is(&kept(recovered))
    }

    /// Checks the state that a restart has recovered: it must be all that was durable, and may
    /// include some of the later batches, each of them complete.
    pub fn on_recovered(
        &mut self,
        node: NodeId,
        recovered: &Recovered,
    ) -> Result<Change, Violation> {
        let mut change = Change::default();
        let found = kept(recovered);
        while !self.durable.is(&found) {
            let Some(batch) = self.staged.pop_front() else {
                // A full disk may have room for a received snapshot, and not for the log's new
                // beginning.
                let covers = |kept: &PersistedState| {
                    found.base.index.0 >= kept.base.index.0 + kept.log.len() as u64
                };
                if found.log.is_empty()
                    && found.hard_state == self.durable.hard_state
                    && covers(&self.durable)
                {
                    self.durable.reset(found.base, &mut change);
                    break;
                }
                let PersistedState { hard_state, base, log } = found;
                return Err(format!(
                    "promise: {node} forgot what was durable: it starts with {hard_state:?} and {} \
                     entries after {base}",
                    log.len()
                ));
            };
            // A snapshot is renamed into place before the log records that it begins there.
            if batch.reset == Some(found.base) && found.log.is_empty() {
                self.durable.reset(found.base, &mut change);
                if self.durable.is(&found) {
                    break;
                }
            }
            self.take(batch, &mut change);
        }
        self.staged.clear();
        self.recent.clear();
        Ok(change)
    }
}

fn kept(recovered: &Recovered) -> PersistedState {
    let base = recovered.snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position);
    let log = recovered.entries.iter().map(fact).collect();
    PersistedState { hard_state: recovered.hard_state, base, log }
}

fn fact(entry: &Entry) -> (Term, u64) {
    (entry.position.term, hash_time_and_payload(entry))
}
