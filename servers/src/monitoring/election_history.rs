//! A node's history of election events, which tells operators why a node leads, or why none does.

use std::collections::VecDeque;

use messages::{NodeId, Term};
use states::{Decision, Role, WallTime};

/// Maximum number of events that are remembered.
const MAX_EVENTS: usize = 1_000;

/// An event that affects who leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The node's wall clock.
    pub at: WallTime,
    /// The node's term after the event.
    pub term: Term,
    /// The kind of event.
    pub what: EventKind,
}

/// Kinds of events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The Raft core has made this decision.
    Decided(Decision),
    /// The node heard of this leader.
    Follows(NodeId),
}

/// The newest events of one node.
#[derive(Clone, Debug, Default)]
pub struct History(VecDeque<Event>);

impl History {
    /// Adds a decision, unless it does not matter for who leads.
    pub fn record_decision(&mut self, at: WallTime, term: Term, decision: &Decision) {
        if affects_leadership(decision) {
            self.add(Event { at, term, what: EventKind::Decided(decision.clone()) });
        }
    }

    /// Adds an event, and forgets the oldest if there are too many.
    pub fn add(&mut self, event: Event) {
        if self.0.len() == MAX_EVENTS {
            self.0.pop_front();
        }
        self.0.push_back(event);
    }

    /// Returns the events, the oldest first.
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.0.iter()
    }
}

fn affects_leadership(decision: &Decision) -> bool {
    matches!(
        decision,
        Decision::Became(Role::Leader | Role::Candidate, _)
            | Decision::VoteGranted(..)
            | Decision::VoteRefused(..)
            | Decision::LostQuorum
            | Decision::Suspects(_)
            | Decision::HandsOver(_)
            | Decision::NoSpace
            | Decision::SlowDisk(_)
            | Decision::Forgetful
    )
}
