//! Nodes that may have forgotten votes and entries that they had promised to keep: the disk was
//! emptied, or holds an older copy. A quorum that counts on such a promise is not one any more, so
//! the node gets the log and counts for nothing, and votes for nobody.
//!
//! Recovery ends when the node holds an entry which its leader appended *after* the leader had
//! heard of this incarnation of the node, and which a quorum without the node has stored. Whatever
//! the node had promised before:
//!
//! - An entry that was committed with its help, in this term or an earlier one, is in this leader's
//!   log before that entry, so the node has it again.
//! - A leader of a later term, elected with its help, would have a vote of one of that quorum,
//!   which then could not have stored an entry of this term any more.
//! - A candidate of a later term that has its vote, and is not elected yet, lacks that entry. It
//!   gets no vote of that quorum, and without them no majority.
//!
//! The exception is a *blank* node, which cannot tell an emptied disk from a new cluster: its ids
//! follow from names, its log is empty, and it has seen no sign of a commit. Blank nodes elect a
//! first leader as usual, which trusts them at once while it has committed nothing.
//!
//! An older program's vote does not say for which log it was given, so a late one could elect a
//! blank node. Such a node therefore stands only after pre-votes that name its present incarnation.

use messages::{
    AppendEntriesReply, AppendOutcome, LogIndex, LogPosition, Message, NodeId, Recovering, Round,
    Term, Trust,
};
use rand::RngExt;

use crate::extensions::fencing;
use crate::random::SplitMix64;
use crate::{Decision, HardState, Log, Replica};

/// The state of a node's recovery from lost data that is kept only in memory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Recovery {
    /// Identifies this recovery of the node while that lasts.
    run: u64,
    /// The log was empty when the node started, and it has not been readmitted since.
    was_empty: bool,
}

impl Recovery {
    /// Creates the state of a node that has just started with this hard state and log.
    pub fn new(seed: u64, hard_state: HardState, log: &Log) -> Recovery {
        let was_empty = hard_state.recovering && log.last() == LogPosition::ZERO;
        Recovery { run: SplitMix64::new(!seed).random(), was_empty }
    }
}

impl Replica {
    /// Returns whether this node may have forgotten votes and entries.
    pub fn is_recovering(&self) -> bool {
        self.hard_state().recovering
    }

    /// Returns whether this node may stand for election.
    pub(crate) fn may_stand(&self) -> bool {
        self.is_voter()
            && self.kind().can_lead()
            && !self.fitness.stands_back
            && !self.must_follow()
    }

    /// Returns whether this node may have no other role than that of a follower. A blank node may
    /// have other roles, as it can only win among others like it.
    pub(crate) fn must_follow(&self) -> bool {
        self.is_halted() || (self.is_recovering() && !self.is_blank())
    }

    /// Returns whether this node may stand on a hint, or because its leader transfers leadership.
    pub(crate) fn may_stand_early(&self) -> bool {
        self.may_stand() && !self.is_recovering() && !self.may_have_promised_more(self.log.last())
    }

    /// Returns the round of pre-votes after an election timeout. The round of a recovering node
    /// names its incarnation, is never 0, and fits a signed integer in other languages.
    pub(crate) fn usual_round(&self) -> Round {
        Round(if self.is_recovering() { (self.recovery.run >> 1) | 1 } else { 0 })
    }

    /// Returns whether a vote for a candidate with this last entry might contradict what this node
    /// has forgotten.
    pub(crate) fn may_have_promised_more(&self, last: LogPosition) -> bool {
        let is_excluded = match last {
            LogPosition::ZERO => !self.is_blank(),
            _ => self.is_recovering(),
        };
        is_excluded || self.may_lack_cut_tail(last)
    }

    fn is_blank(&self) -> bool {
        self.log.last() == LogPosition::ZERO && !self.hard_state.established
    }

    /// Begins as a node that may have forgotten something. Must be called before the first turn.
    /// `may_be_new` says that nothing outside of the log shows that the cluster has existed before.
    pub fn begin_recovering(&mut self, may_be_new: bool) {
        self.hard_state.recovering = true;
        self.hard_state.established |= !may_be_new;
        self.recovery.was_empty = self.log.last() == LogPosition::ZERO;
    }

    /// Notes that the cluster has committed something.
    pub(crate) fn note_established(&mut self) {
        self.hard_state.established |= self.is_recovering() || self.log.last() == LogPosition::ZERO;
    }

    /// Begins as a node that knows this entry to be committed, if it has it. So the node keeps the
    /// entry even from a leader that an older copy has elected. Must be called before the first
    /// turn.
    pub fn begin_committed(&mut self, position: LogPosition) {
        if self.log.holds(position) {
            self.commit_index = self.commit_index.max(position.index);
        }
    }

    /// Handles the leader's claim that this node has acknowledged everything up to `promised`. If
    /// that entry is not there, the disk holds an older copy.
    pub(crate) fn on_reminded(&mut self, promised: LogPosition) {
        let is_there = match self.log.term_at(promised.index) {
            Some(term) => promised.term == Term(0) || term == promised.term,
            None => promised.index <= self.log.base().index,
        };
        if !is_there {
            self.forget();
        }
    }

    /// Turns this node into one that may have forgotten what it promised.
    pub(crate) fn forget(&mut self) {
        self.hard_state.established = true;
        if !self.is_recovering() {
            self.hard_state.recovering = true;
            self.recovery.run = self.recovery.run.wrapping_add(1); // a late Trust for an earlier recovery is void
            self.decide(Decision::Forgetful);
        }
    }

    /// Records that the leader of this term trusts this node, unless that is meant for another
    /// incarnation. Promises the leader to remember that. A node that remembers the trust from an
    /// earlier incarnation promises again: the first promise may have been lost, and the leader
    /// ignores the node until it has a promise.
    pub(crate) fn on_trust(&mut self, leader: NodeId, Trust { run, generation }: Trust) {
        if self.is_recovering() {
            if run != self.recovery.run || generation != self.log.fence(self.id) {
                return;
            }
            if self.log.last().index > LogIndex(1) {
                self.decide(Decision::Trusted); // no news in a new cluster
            }
            self.hard_state.generation = generation;
            self.remember();
            // The node may have voted in this term. If so, and not for this leader, that candidate
            // has lost: another vote could not make it win, and this vote makes a second leader
            // impossible.
            if self.hard_state().voted_for.is_none() {
                self.vote_for(leader);
            }
        }
        let outcome = AppendOutcome::Matched(self.matched);
        self.promise(leader, Message::AppendEntriesReply(AppendEntriesReply { outcome }));
    }

    /// Ends the recovery of this node.
    pub(crate) fn remember(&mut self) {
        self.hard_state.recovering = false;
        self.recovery.was_empty = false;
    }

    /// Marks a reply to a leader, so that it does not count, if this node is recovering. Programs
    /// that do not know the mark cannot read the reply, and do not count it either. Other replies
    /// are stamped.
    pub(crate) fn marked(&self, message: Message) -> Message {
        if !(self.is_recovering() && fencing::is_for_leader(&message)) {
            return self.stamped(message);
        }
        let (established, was_empty) = (self.hard_state.established, self.recovery.was_empty);
        Message::Recovering(Recovering {
            run: self.recovery.run,
            reply: message.into(),
            established,
            was_empty,
        })
    }
}

/// Returns whether a message, of whatever term, shows that the cluster has committed something.
pub(crate) fn shows_commit(message: &Message) -> bool {
    matches!(message, Message::AppendEntries(append) if append.commit > LogIndex(0))
        || matches!(message, Message::LentEntries(lent) if lent.commit > LogIndex(0))
        || matches!(message, Message::Heartbeat(it) if it.commit > LogIndex(0) || it.start.is_committed)
}
