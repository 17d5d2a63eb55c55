//! Checks every small world against the paper: the properties of its Figure 3, and when a promise
//! may leave. Relies on the disks and on what the observer remembers, never on what a node believes
//! to be durable or promised.

use std::fmt;
use std::sync::Arc;

use messages::{AppendOutcome, Entry, Item, LogPosition, Message, NodeId, Payload, Term};
use states::{Decision, Effects, HardState};

use crate::marks::Mark;
use crate::node::{Disk, Node, Outgoing};
use crate::quorums::{is_quorum, note_changes};
use crate::stage::Stage;
use crate::world::World;

/// A rule that must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// "at most one leader can be elected in a given term" (paper, Figure 3).
    ElectionSafety,
    /// "a leader never overwrites or deletes entries in its log" (Figure 3).
    AppendOnly,
    /// Logs with a common position are equal up to there (Figure 3).
    LogMatching,
    /// Committed entries are in the log of every later leader (Figure 3).
    LeaderCompleteness,
    /// No two nodes commit different entries at an index (Figure 3).
    StateMachineSafety,
    /// A leader commits only entries of its own term that a majority holds durably (section 5.4.2).
    CommitRule,
    /// A vote or an acknowledgement leaves only when what it promises is durable.
    Promises,
    /// Entries that a node takes for durable are on its disk.
    Durability,
    /// No node votes for two candidates in a term, even over a crash.
    OneVote,
    /// A read sees at least what was committed when it was requested.
    FreshReads,
    /// The operations of clients on a register are linearizable.
    Linearizability,
    /// A message of a correct node is never dropped as impossible.
    HonestMessages,
    /// No node enters a new term while a leader is heard (thesis, section 4.2.3).
    Undisturbed,
    /// Without further faults, the nodes come to a leader.
    Recovery,
}

/// All rules, in the order of the report.
pub const RULES: [Rule; 14] = [
    Rule::ElectionSafety,
    Rule::AppendOnly,
    Rule::LogMatching,
    Rule::LeaderCompleteness,
    Rule::StateMachineSafety,
    Rule::CommitRule,
    Rule::Promises,
    Rule::Durability,
    Rule::OneVote,
    Rule::FreshReads,
    Rule::Linearizability,
    Rule::HonestMessages,
    Rule::Undisturbed,
    Rule::Recovery,
];

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Rule::ElectionSafety => "election safety",
            Rule::AppendOnly => "leader append-only",
            Rule::LogMatching => "log matching",
            Rule::LeaderCompleteness => "leader completeness",
            Rule::StateMachineSafety => "state machine safety",
            Rule::CommitRule => "commit rule",
            Rule::Promises => "promises only when durable",
            Rule::Durability => "what counts as durable is",
            Rule::OneVote => "one vote a term, also over a crash",
            Rule::FreshReads => "read index freshness",
            Rule::Linearizability => "linearizability of a register",
            Rule::HonestMessages => "no honest message is taken for a hostile one",
            Rule::Undisturbed => "who hears a leader is not disturbed",
            Rule::Recovery => "a leader after trouble",
        })
    }
}

/// The register's value that an entry sets.
pub(crate) fn value(entry: &Entry) -> Option<u8> {
    match &entry.payload {
        Payload::NoOp
        | Payload::RaiseLevel(_)
        | Payload::WallClock(_)
        | Payload::Members(_)
        | Payload::Roles(_)
        | Payload::Fence { .. } => None,
        Payload::Batch(items) => {
            items.first().and_then(Item::command).and_then(|command| command.first().copied())
        }
    }
}

/// Checks one turn of a node, which was `before`; the world holds it as it is after the turn.
pub(crate) fn turn(stage: &mut Stage, before: &Node, effects: &Effects) {
    let node = Arc::clone(stage.world.node(before.id()));
    append_only(stage, before, &node);
    election(stage, before, &node);
    commit(stage, before, &node);
    sends(stage, &node, effects);
    for decision in &effects.decisions {
        match decision {
            Decision::Impossible(from, why) => {
                let what = format!("n{} drops a message of n{from}: {why}", node.id());
                stage.breaks(Rule::HonestMessages, what);
            }
            Decision::Truncated(position) => replaced(stage, before, *position),
            _ => {}
        }
    }
}

/// Notes if an entry was replaced that a majority held (Figure 8, d).
fn replaced(stage: &Stage, before: &Node, position: LogPosition) {
    let Some(old) = before.log().get(position.index.0 as usize - 1) else { return };
    let holds = |node: &Node| {
        node.id() == before.id() || node.replica().log().contains_position(old.position)
    };
    if is_quorum(stage, before.log(), holds) {
        stage.met.add(Mark::MajorityReplaced);
    }
    let begins =
        |entry: &Entry| matches!(&entry.payload, Payload::Members(members) if members.is_joint());
    if before.log()[position.index.0 as usize - 1..].iter().any(begins) {
        stage.met.add(Mark::ChangeLost);
    }
}

/// "a leader never overwrites or deletes entries in its log; it only appends new entries" (Figure
/// 3).
fn append_only(stage: &mut Stage, before: &Node, after: &Node) {
    let led_on = before.leads() && after.leads() && before.term() == after.term();
    if led_on && !after.log().starts_with(before.log()) {
        let what = format!("n{} changed its log while it led", after.id());
        stage.breaks(Rule::AppendOnly, what);
    }
}

/// "A candidate wins an election if it receives votes from a majority" (section 5.2). A node in a
/// later term may have voted for it.
fn election(stage: &mut Stage, before: &Node, after: &Node) {
    if before.leads() || !after.leads() {
        return;
    }
    let (id, term) = (after.id(), after.term());
    let may_have_voted = |node: &Node| {
        stage.world.once_had(node, |Disk { hard_state: durable, .. }| {
            durable.term > term || durable.term == term && durable.voted_for == Some(id)
        })
    };
    if !is_quorum(stage, before.log(), may_have_voted) {
        let what = format!("n{id} leads term {term} without the votes of a quorum");
        stage.breaks(Rule::ElectionSafety, what);
    }
}

/// Paper, sections 5.3 and 5.4.2: a leader commits an entry of its own term that a majority holds
/// durably, and all before it; other nodes commit only what a leader has committed.
fn commit(stage: &mut Stage, before: &Node, after: &Node) {
    let (old, new) = (before.commit(), after.commit());
    let id = after.id();
    if new < old {
        stage.breaks(Rule::CommitRule, format!("n{id}'s commit index falls from {old} to {new}"));
    }
    if new <= old {
        return;
    }
    let known = stage.world.memory.committed.len() as u64;
    if after.leads() {
        stage.met.add(Mark::Committed);
        let last = &after.log()[new as usize - 1];
        let holds = |node: &Node| {
            stage.world.once_had(node, |disk| disk.entries.get(new as usize - 1) == Some(last))
        };
        // What this turn has appended was not in force yet.
        let is_held = is_quorum(stage, before.log(), holds);
        if last.position.term != after.term() {
            let what = format!("n{id} leads term {} and commits {}", after.term(), last.position);
            stage.breaks(Rule::CommitRule, what);
        }
        if !is_held {
            let what = format!("n{id} commits {}, not durable on a quorum", last.position);
            stage.breaks(Rule::CommitRule, what);
        }
        note_changes(stage, after.log(), known, new);
        let added: Vec<_> =
            (known..new).map(|place| (after.log()[place as usize].clone(), after.term())).collect();
        Arc::make_mut(&mut stage.world.memory).committed.extend(added);
    } else if new > known {
        let what = format!("n{id} commits {new}; a leader committed only {known}");
        stage.breaks(Rule::CommitRule, what);
    }
    for (place, (entry, _)) in stage.world.memory.committed.clone().iter().enumerate() {
        let own = after.log()[..new as usize].get(place);
        if own.is_some_and(|own| own != entry) {
            let what = format!("n{id} commits another entry at {}", entry.position.index);
            stage.breaks(Rule::StateMachineSafety, what);
        }
    }
}

/// What leaves before the write is durable must be right even if a crash undoes the turn: no node
/// may send as the leader of a term that is not durable on it.
fn sends(stage: &mut Stage, node: &Node, effects: &Effects) {
    let durable = node.disk().hard_state.term;
    for (_, term, message) in &effects.immediate_messages {
        let leads = matches!(message, Message::AppendEntries(_) | Message::Heartbeat(_));
        if leads && *term > durable {
            let what = format!("n{} leads term {term}; durable is {durable}", node.id());
            stage.breaks(Rule::Promises, what);
        }
    }
}

/// Checks a write. As each vote is durable when it leaves, a node that votes for two candidates in
/// a term writes both.
pub(crate) fn write(stage: &mut Stage, id: NodeId, before: HardState) {
    let after = stage.world.node(id).disk().hard_state;
    let revokes = after.term == before.term
        && before.voted_for.is_some_and(|candidate| after.voted_for != Some(candidate));
    if revokes || after.term < before.term {
        let what = format!("n{id} replaces {before:?} by {after:?}");
        stage.breaks(Rule::OneVote, what);
    }
}

/// Checks a promise that leaves a node.
pub(crate) fn promise(stage: &mut Stage, id: NodeId, promise: &Outgoing) {
    let (to, term, message) = promise;
    let disk = stage.world.node(id).disk().clone();
    let vote = match message {
        Message::RequestVote(_) => Some((*term, id)),
        Message::RequestVoteReply(reply) if reply.granted => Some((reply.request_term, *to)),
        _ => None,
    };
    let durable = disk.hard_state;
    if let Some((term, candidate)) = vote
        && (durable.term, durable.voted_for) != (term, Some(candidate))
    {
        let what = format!("n{id} votes for n{candidate} in term {term}, not durably");
        stage.breaks(Rule::Promises, what);
    }
    let reply = match message {
        Message::RecoveringReply(recovering) => &recovering.reply,
        message => message,
    };
    if let Message::AppendEntriesReply(reply) = reply
        && let AppendOutcome::Matched(index) = reply.outcome
    {
        let leader = Arc::clone(stage.world.node(*to));
        let count = index.0 as usize;
        let still_leads = leader.leads() && leader.term() == *term;
        let differs = still_leads && disk.entries.get(..count) != leader.log().get(..count);
        if durable.term < *term || disk.entries.len() < count || differs {
            let what = format!("n{id} says that it holds n{to}'s log up to {index}, not durably");
            stage.breaks(Rule::Promises, what);
        }
    }
}

/// Checks the world after an action.
pub(crate) fn world(stage: &mut Stage, before: &World) {
    let changed: Vec<Arc<Node>> = stage
        .world
        .nodes
        .iter()
        .zip(&before.nodes)
        .filter(|(after, before)| after.digest() != before.digest())
        .map(|(after, _)| Arc::clone(after))
        .collect();
    for node in &changed {
        leadership(stage, node);
        log_matching(stage, node);
        durability(stage, node);
        old_entries(stage, node);
        let limit = stage.setting.undisturbed.unwrap_or(u64::MAX);
        if node.term().0 > limit {
            let what = format!("n{} comes into term {}", node.id(), node.term());
            stage.breaks(Rule::Undisturbed, what);
        }
    }
    forget_leaders(stage);
    let leaders = stage.world.nodes.iter().filter(|node| node.leads()).count();
    if leaders > 1 && changed.iter().any(|node| node.leads()) {
        stage.met.add(Mark::TwoLeaders);
    }
}

/// Election Safety and Leader Completeness (Figure 3), and that a leader's own vote is durable.
fn leadership(stage: &mut Stage, node: &Node) {
    if !node.leads() {
        return;
    }
    let (id, term) = (node.id(), node.term());
    let known = stage.world.memory.leaders.get(&term).copied();
    if known.is_none() {
        Arc::make_mut(&mut stage.world.memory).leaders.insert(term, id);
    }
    if known.is_some_and(|leader| leader != id) {
        stage.breaks(Rule::ElectionSafety, format!("n{id} is a second leader of term {term}"));
    }
    let durable = node.disk().hard_state;
    if durable.term != term || durable.voted_for != Some(id) {
        let what = format!("n{id} leads term {term}, and its vote is not durable");
        stage.breaks(Rule::Promises, what);
    }
    let missing = stage.world.memory.committed.iter().find(|(entry, committed_in)| {
        *committed_in <= term && node.log().get(entry.position.index.0 as usize - 1) != Some(entry)
    });
    if let Some((entry, committed_in)) = missing {
        let position = entry.position;
        let what = format!(
            "n{id} leads term {term} without {position}, which was committed in term {committed_in}"
        );
        stage.breaks(Rule::LeaderCompleteness, what);
    }
}

/// Forgets the leaders of terms that no other node can lead any more, as durable terms never fall,
/// unless a disk is lost.
fn forget_leaders(stage: &mut Stage) {
    if stage.world.nodes.iter().any(|node| stage.world.may_lose_disk(stage.setting, node.id())) {
        return;
    }
    let nodes = &stage.world.nodes;
    let is_past = |(term, leader): (&Term, &NodeId)| {
        let mut others = nodes.iter().filter(|node| node.id() != *leader);
        others.all(|node| node.disk().hard_state.term > *term)
    };
    if stage.world.memory.leaders.iter().any(is_past) {
        let memory = Arc::make_mut(&mut stage.world.memory);
        memory.leaders.retain(|term, leader| !is_past((term, leader)));
    }
}

/// "if two logs contain an entry with the same index and term, then the logs are identical in all
/// entries up through the given index" (Figure 3): in memory and on the disks.
fn log_matching(stage: &mut Stage, node: &Node) {
    for other in stage.world.nodes.clone() {
        let logs = [other.log(), &other.disk().entries];
        for (mine, theirs) in logs
            .into_iter()
            .flat_map(|theirs| [node.log(), &node.disk().entries].map(|mine| (mine, theirs)))
        {
            let meet = mine
                .iter()
                .zip(theirs)
                .rposition(|(mine, theirs)| mine.position.term == theirs.position.term);
            if meet.is_some_and(|place| mine[..=place] != theirs[..=place]) {
                let what = format!("the logs of n{} and n{} differ", node.id(), other.id());
                stage.breaks(Rule::LogMatching, what);
            }
        }
    }
}

/// What a node takes for durable must be on its disk, since as a leader it counts itself among the
/// holders.
fn durability(stage: &mut Stage, node: &Node) {
    let durable = node.replica().log().durable_index();
    let count = durable.0 as usize;
    if node.log().get(..count).is_none_or(|log| node.disk().entries.get(..count) != Some(log)) {
        let what = format!("n{} takes its log up to {durable} for durable", node.id());
        stage.breaks(Rule::Durability, what);
    }
}

/// Notes if a majority holds an uncommitted entry of an older term than the leader's (Figure 8, c).
fn old_entries(stage: &mut Stage, node: &Node) {
    if !node.leads() {
        return;
    }
    let uncommitted = &node.log()[node.commit() as usize..];
    let old = uncommitted.iter().rev().find(|entry| entry.position.term < node.term());
    if let Some(old) = old {
        let place = old.position.index.0 as usize - 1;
        if is_quorum(stage, node.log(), |other| other.disk().entries.get(place) == Some(old)) {
            stage.met.add(Mark::OldEntryOnMajority);
        }
    }
}
