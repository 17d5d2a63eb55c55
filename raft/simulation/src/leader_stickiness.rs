//! Checks, from the messages alone, that a node that hears a leader grants no pre-vote to another
//! (thesis, section 4.2.3), and that a node forwards no command to a leader that it does not hear.

use std::collections::BTreeMap;

use messages::{Boot, Message, NodeId, Term};

use crate::checks::Violation;

/// Returns whether a node hears a leader by this message. A node with too many entries to apply
/// drops appends unread, as if they were lost.
pub fn is_leader_contact(message: &Message, is_flooded: bool) -> bool {
    match message {
        Message::AppendEntries(_) => !is_flooded,
        other => matches!(other, Message::Heartbeat(_)),
    }
}

/// Messages from leaders to one node in its present run. Times are of its own clock.
#[derive(Debug, Default)]
pub struct LeaderContact {
    heard: Option<Heard>,
    /// The leader, if the node heard one when its present turn began, and nothing has hinted since
    /// that the leader is gone.
    undisturbed: Option<Heard>,
    /// When something from each node last reached this one.
    contacts: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Heard {
    leader: NodeId,
    incarnation: Boot,
    term: Term,
    at: u64,
}

impl LeaderContact {
    /// A turn begins, of a node in this term.
    pub fn begin(&mut self, term: Term, clock: u64, election: u64) {
        self.undisturbed =
            self.heard.filter(|heard| heard.term == term && clock < heard.at + election);
    }

    /// A frame from this incarnation of a node arrives. A new incarnation of the leader means that
    /// its old process is gone.
    pub fn on_frame(&mut self, from: NodeId, incarnation: Boot) {
        if self.heard.is_some_and(|heard| heard.leader == from && heard.incarnation != incarnation)
        {
            self.on_lost(from);
        }
    }

    /// A message arrives that only a leader of this term sends.
    pub fn on_leader(&mut self, leader: NodeId, incarnation: Boot, term: Term, clock: u64) {
        if self.heard.is_none_or(|heard| heard.term <= term) {
            self.heard = Some(Heard { leader, incarnation, term, at: clock });
        }
    }

    /// A frame of a node arrives, or a part of its snapshot has been stored.
    pub fn on_contact(&mut self, from: NodeId, clock: u64) {
        self.contacts.insert(from, clock);
    }

    /// The node forwards commands. A silent leader would leave their outcome uncertain.
    pub fn on_forward(&self, to: NodeId, clock: u64, election: u64) -> Result<(), Violation> {
        if self.contacts.get(&to).is_none_or(|at| clock > at + election) {
            return Err(format!("forward: commands go to {to}, which has been silent"));
        }
        Ok(())
    }

    /// The connection to a node was lost.
    pub fn on_lost(&mut self, peer: NodeId) {
        let is_other = |heard: &Heard| heard.leader != peer;
        self.heard = self.heard.filter(is_other);
        self.undisturbed = self.undisturbed.filter(is_other);
    }

    /// The node grants a pre-vote, and is in this term afterwards.
    pub fn on_pre_vote_granted(&self, id: NodeId, term: Term) -> Result<(), Violation> {
        let Some(heard) = self.undisturbed.filter(|heard| heard.term == term) else {
            return Ok(());
        };
        let Heard { leader, at, .. } = heard;
        Err(format!("disturbed: {id} heard {leader} at {at}, and would vote for another"))
    }
}
