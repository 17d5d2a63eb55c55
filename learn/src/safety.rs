//! Checks the properties of the paper's Figure 3 after each turn. The first violation of each is
//! kept and the run goes on, so that the learner sees where it leads.

use std::collections::BTreeMap;

use messages::{Entry, LogIndex, LogPosition, NodeId, Payload, Term};
use rules::cluster::Turn;
use states::Role;

use crate::clients::describe;

/// What must always hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Property {
    ElectionSafety,
    LeaderAppendOnly,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    LinearizableReads,
}

/// Each property with its name and its meaning.
pub(crate) const PROPERTIES: [(Property, &str, &str); 6] = [
    (Property::ElectionSafety, "Election Safety", "At most one leader per term."),
    (Property::LeaderAppendOnly, "Leader Append-Only", "A leader never removes its own entries."),
    (Property::LogMatching, "Log Matching", "Same index and term, same log up to there."),
    (
        Property::LeaderCompleteness,
        "Leader Completeness",
        "Later leaders have all committed entries.",
    ),
    (Property::StateMachineSafety, "State Machine Safety", "One index, one committed entry."),
    (Property::LinearizableReads, "Linearizable Reads", "A read sees all earlier commits."),
];

/// What the nodes have done so far, as far as the properties depend on it.
#[derive(Clone, Default)]
pub(crate) struct Safety {
    leaders: BTreeMap<Term, NodeId>,
    /// The payload at each position, and the term of the entry before it.
    appended: BTreeMap<LogPosition, (Payload, Option<Term>)>,
    /// The first entry that was committed at each index, and the term in which that happened.
    pub committed: BTreeMap<LogIndex, (Entry, Term)>,
    /// Other entries that nodes have committed at those indexes.
    pub usurpers: BTreeMap<LogIndex, Vec<Entry>>,
    pub violations: BTreeMap<Property, String>,
}

impl Safety {
    pub fn violate(&mut self, property: Property, how: String) {
        self.violations.entry(property).or_insert(how);
    }

    pub fn observe(&mut self, turn: &Turn) {
        if turn.raft.state().role() == Role::Leader {
            self.check_leader(turn);
        }
        self.check_appended(turn);
        self.check_committed(turn);
    }

    fn check_leader(&mut self, turn: &Turn) {
        let replica = &turn.raft.replica;
        let (id, term, log) = (replica.id, replica.term(), replica.log());
        if !log.contains_position(turn.last) {
            let how = format!("n{id} leads, and has removed its entry {}.", turn.last);
            self.violate(Property::LeaderAppendOnly, how);
        }
        if turn.role == Role::Leader {
            return;
        }
        let first = *self.leaders.entry(term).or_insert(id);
        if first != id {
            let how = format!("Both n{first} and n{id} were elected in term {term}.");
            self.violate(Property::ElectionSafety, how);
        }
        let is_missing = |entry: &Entry| {
            !log.entry_in_memory(entry.position.index).is_some_and(|own| is_same(own, entry))
        };
        let earlier = self.committed.values().filter(|(_, committed_in)| *committed_in < term);
        if let Some(entry) = earlier.map(|(entry, _)| entry).find(|entry| is_missing(entry)) {
            let how = format!("n{id} leads term {term} without the committed {}.", describe(entry));
            self.violate(Property::LeaderCompleteness, how);
        }
    }

    /// If each position has one payload and one predecessor, the property follows by induction.
    fn check_appended(&mut self, turn: &Turn) {
        let replica = &turn.raft.replica;
        for entry in turn.effects.write.iter().flat_map(|write| &write.entries) {
            let before = replica.log().term_at(LogIndex(entry.position.index.0 - 1));
            let own = (entry.payload.clone(), before);
            if *self.appended.entry(entry.position).or_insert_with(|| own.clone()) != own {
                let (id, position) = (replica.id, entry.position);
                let how = format!("n{id} and another node have {position}, but different logs.");
                self.violate(Property::LogMatching, how);
            }
        }
    }

    fn check_committed(&mut self, turn: &Turn) {
        let replica = &turn.raft.replica;
        let entries = replica.log().entries_within_bytes(turn.commit.next(), usize::MAX);
        for entry in entries.take_while(|entry| entry.position.index <= replica.commit_index()) {
            let index = entry.position.index;
            let (first, _) =
                self.committed.entry(index).or_insert_with(|| (entry.clone(), replica.term()));
            if !is_same(first, entry) {
                let (id, own, first) = (replica.id, describe(entry), describe(first));
                let how = format!("n{id} commits the {own} in place of the committed {first}.");
                self.violate(Property::StateMachineSafety, how);
                self.usurpers.entry(index).or_default().push(entry.clone());
            }
        }
    }
}

/// Compares entries without their log time, which the page does not show.
pub(crate) fn is_same(a: &Entry, b: &Entry) -> bool {
    a.position == b.position && a.payload == b.payload
}
