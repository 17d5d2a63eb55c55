//! Nodes that may have forgotten votes and entries that they had promised to keep: the disk was
//! emptied, or holds an older copy. A quorum that counts on such a promise is not one any more, so
//! the node gets the log and counts for nothing, and votes for nobody.
//!
//! That ends when it holds an entry which its leader appended *after* it had heard of this start of
//! the node, and which a quorum without the node has stored. Whatever the node had promised before:
//!
//! - An entry that was committed with its help, in this term or an earlier one, is in this leader's
//!   log before that entry, so the node has it again.
//! - A leader of a later term, elected with its help, would have a vote of one of that quorum,
//!   which then could not have stored an entry of this term any more.
//! - A candidate of a later term that has its vote, and is not elected yet, lacks that entry. It
//!   gets no vote of that quorum, and without them no majority.
//!
//! The first leader of a new cluster has nothing to lose, and trusts all at once. Nodes without any
//! entry elect it as usual: a majority of emptied disks cannot be told from a new cluster.
//!
//! A vote does not say for which log it was given, so a late one for an earlier start could elect
//! an emptied node. Such a node therefore stands only after pre-votes that name its present start.

use messages::{
    AppendEntriesReply, AppendOutcome, Forgetful, LogIndex, LogPosition, Message, NodeId, Round,
    Term,
};

use crate::{Decision, Replica};

impl Replica {
    /// Returns whether this node may have forgotten votes and entries.
    pub fn is_forgetful(&self) -> bool {
        self.hard_state().forgetful
    }

    /// Returns whether this node may stand for election. A forgetful one may if it never had an
    /// entry, as it can only win among others like it.
    pub(crate) fn may_stand(&self) -> bool {
        self.is_voter() && !self.stands_back && (!self.is_forgetful() || self.is_blank())
    }

    /// Returns whether this node may stand on a hint, or because its leader hands over.
    pub(crate) fn may_stand_early(&self) -> bool {
        self.may_stand() && !self.is_forgetful()
    }

    /// Returns the round of pre-votes after an election timeout. That of a forgetful node names its
    /// start, is never 0, and fits a signed integer in other languages.
    pub(crate) fn usual_round(&self) -> Round {
        Round(if self.is_forgetful() { (self.run() >> 1) | 1 } else { 0 })
    }

    /// Returns whether a vote for a candidate with this last entry might contradict what this node
    /// has forgotten.
    pub(crate) fn may_have_promised_more(&self, last: LogPosition) -> bool {
        self.is_forgetful() && !(self.is_blank() && last == LogPosition::ZERO)
    }

    fn is_blank(&self) -> bool {
        self.log.last() == LogPosition::ZERO
    }

    /// Begins as a node that may have forgotten something. Must be called before the first turn.
    pub fn begin_forgetful(&mut self) {
        self.set_forgetful(true);
    }

    /// Begins as a node that knows this entry to be committed, if it has it. So it keeps the entry
    /// even from a leader that an older copy has elected. Must be called before the first turn.
    pub fn begin_committed(&mut self, position: LogPosition) {
        if self.log.holds(position) {
            self.commit_index = self.commit_index.max(position.index);
        }
    }

    /// Handles the leader's claim that this node has acknowledged everything up to `promised`. If
    /// that is not there, the disk holds an older copy.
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
        if !self.is_forgetful() {
            self.set_forgetful(true);
            self.decide(Decision::Forgetful);
        }
    }

    /// Records that the leader of this term trusts this node, unless that is meant for another
    /// start. Promises the leader to remember that. A node that remembers it from an earlier start
    /// promises it again: the first promise may have been lost, and the leader ignores it until it
    /// has one.
    pub(crate) fn on_trust(&mut self, leader: NodeId, run: u64) {
        if self.is_forgetful() {
            if run != self.run() {
                return;
            }
            if self.log.last().index > LogIndex(1) {
                self.decide(Decision::Trusted); // no news in a new cluster
            }
            self.remember();
            // The node may have voted in this term. If so, and not for this leader, that candidate
            // has lost: another vote could not make it win, and this one makes a second leader
            // impossible.
            if self.hard_state().voted_for.is_none() {
                self.vote_for(leader);
            }
        }
        let outcome = AppendOutcome::Matched(self.matched);
        self.promise(leader, Message::AppendEntriesReply(AppendEntriesReply { outcome }));
    }

    /// Ends the forgetfulness of this node.
    pub(crate) fn remember(&mut self) {
        self.set_forgetful(false);
    }

    /// Marks a reply to a leader, so that it does not count, if this node is forgetful. Programs
    /// that do not know the mark cannot read the reply, and do not count it either.
    pub(crate) fn marked(&self, message: Message) -> Message {
        match message {
            Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_)
                if self.is_forgetful() =>
            {
                Message::Forgetful(Forgetful { run: self.run(), reply: message.into() })
            }
            Message::PreVote(_)
            | Message::PreVoteReply(_)
            | Message::RequestVote(_)
            | Message::RequestVoteReply(_)
            | Message::AppendEntries(_)
            | Message::AppendEntriesReply(_)
            | Message::Heartbeat(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_)
            | Message::TimeoutNow
            | Message::Forgetful(_)
            | Message::Remind(_)
            | Message::Trust(_)
            | Message::AskForEntries(_)
            | Message::LentEntries(_) => message,
        }
    }
}
