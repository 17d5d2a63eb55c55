//! Checks the safety properties in Figure 3 of the Raft paper against what the simulated nodes
//! write, commit, apply and reply. The checker shares no code with the Raft implementation, and
//! keeps its data outside the nodes, so that the data survives their crashes.
//!
//! This file checks elections and logs. `history` checks applied state and replies against the
//! *command history*: the sequence of all commands that have taken effect.

mod history;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use messages::{Boot, Entry, LogIndex, LogPosition, NodeId, Term};
use servers::group::apply::sessions::Limits;
use servers::machine::StateMachine;
use states::Log;

use crate::exactly_once_model::ExactlyOnceModel;
use crate::recording_machine::{CommandHistory, extend_hash};
use crate::reference_machine::Reference;

/// Describes a violated property, in the form `name of the property: what happened`.
pub type Violation = String;

/// The safety checker of a simulated cluster. The simulator reports each election, log write,
/// commit, applied state and client reply to an `on_*` method. These compare the event with
/// everything recorded so far, and return a [`Violation`] if it breaks an invariant.
pub struct SafetyChecker<M> {
    /// The leader of each term: its id, and the incarnation (counting restarts) in which it led.
    leaders: BTreeMap<Term, (NodeId, u32)>,
    /// For each log index, starting at 1, all entries that any node has ever written there.
    written_entries: Vec<Vec<WrittenEntry>>,
    /// The term and payload hash of each committed entry, starting at index 1.
    committed: Vec<(Term, u64)>,
    /// The expected state after each committed entry: the number of commands executed so far, and
    /// the digest of the state machine.
    command_count_and_digest_by_entry: Vec<(u64, u64)>,
    /// For each committed entry, the term of the leader that committed it.
    commit_terms: Vec<Term>,
    /// Maps the unique number of each executed command to its position in the command history,
    /// starting at 1.
    history_position_by_command_id: BTreeMap<u64, u64>,
    /// The length and hash of the command history after each executed command.
    history_hash_after_each_command: Vec<CommandHistory>,
    /// Commands committed since the last call of `take_newly_committed_commands`.
    newly_committed_commands: Vec<Bytes>,
    /// The reference state machine with which the nodes are compared. It executes each committed
    /// command once, in log order.
    pub(crate) reference: Reference<M>,
    /// Whether the reference state machine has changed since the last command without executing
    /// one, for example because time has passed.
    reference_changed_without_command: bool,
    /// A rise of the level can change the reply to a query without changing the digest, and a reply
    /// does not show on which side of the rise it was given.
    level_rose_since_last_command: bool,
    /// The numbers of the commands whose clients were told that they will never take effect.
    refused_commands: BTreeSet<u64>,
    /// For each client and process, the commands that have ended there as uncertain since the last
    /// acknowledged one.
    uncertain_commands: BTreeMap<(usize, NodeId, Boot), Vec<u64>>,
    /// The uncertain commands that a later one of their connection has passed.
    overtaken_commands: BTreeSet<u64>,
    /// An independent model of sessions and deduplication, which decides which committed commands
    /// take effect.
    session_model: ExactlyOnceModel,
    /// The digest of the session table at each applied index, as reported by the first node to get
    /// there. All other nodes must match it.
    session_digests: BTreeMap<LogIndex, u64>,
}

/// A log entry that at least one node has written, and where it is durable.
#[derive(Debug)]
struct WrittenEntry {
    entry: Entry,
    /// Hash of this entry and all entries before it in the log.
    prefix_hash: u64,
    /// Bit mask of the nodes that have this entry durably on disk.
    durable_on_mask: u32,
}

/// The state of one node's state machine, as passed to [`SafetyChecker::on_applied`].
#[derive(Clone, Copy, Debug)]
pub struct AppliedState {
    /// Index of the last entry that is completely applied.
    pub applied: LogIndex,
    /// The length and hash of the history of commands that the node has executed. It may include
    /// some commands of the entry after `applied`.
    pub command_history: CommandHistory,
    /// Digest of the state machine. `None` while an entry is partly applied, because that entry's
    /// time may already have changed the state.
    pub digest: Option<u64>,
    /// Digest of the session table. `None` while an entry is partly applied.
    pub sessions_digest: Option<u64>,
}

impl<M: StateMachine> SafetyChecker<M> {
    /// Creates a checker for a cluster with an empty log. `machine` becomes the reference state
    /// machine, and must be in its initial state. `limits` are the nodes' session limits.
    pub fn new(machine: M, limits: Limits) -> SafetyChecker<M> {
        SafetyChecker {
            leaders: BTreeMap::new(),
            written_entries: Vec::new(),
            committed: Vec::new(),
            command_count_and_digest_by_entry: Vec::new(),
            commit_terms: Vec::new(),
            history_position_by_command_id: BTreeMap::new(),
            history_hash_after_each_command: Vec::new(),
            newly_committed_commands: Vec::new(),
            reference: Reference::new(machine),
            reference_changed_without_command: false,
            level_rose_since_last_command: false,
            refused_commands: BTreeSet::new(),
            uncertain_commands: BTreeMap::new(),
            overtaken_commands: BTreeSet::new(),
            session_model: ExactlyOnceModel::new(limits),
            session_digests: BTreeMap::new(),
        }
    }

    /// Records the leader of `term`, as its id and incarnation, and checks Election Safety: "at
    /// most one leader can be elected in a given term" (Figure 3). A node that has restarted counts
    /// as a different node, since it must not lead the same term again. Returns whether this is the
    /// first report of a leader for the term.
    pub fn record_unique_leader_of_term(
        &mut self,
        leader: (NodeId, u32),
        term: Term,
    ) -> Result<bool, Violation> {
        match self.leaders.insert(term, leader) {
            None => Ok(true),
            Some(other) if other == leader => Ok(false),
            Some(other) => Err(format!(
                "election safety: {other:?} and {leader:?} (node, run) both lead term {term}"
            )),
        }
    }

    /// Checks Election Safety for a node that leads `term`. The first time that the term's leader
    /// is reported, also checks Leader Completeness: its log must have every entry committed in an
    /// earlier term.
    pub fn check_leader_unique_and_complete(
        &mut self,
        leader: (NodeId, u32),
        term: Term,
        log: &Log,
    ) -> Result<(), Violation> {
        let node = leader.0;
        if !self.record_unique_leader_of_term(leader, term)? {
            return Ok(());
        }
        // Leader Completeness: "if a log entry is committed in a given term, then that entry will
        // be present in the logs of the leaders for all higher-numbered terms" (Figure 3).
        let earlier = self.commit_terms.partition_point(|committed_in| *committed_in < term);
        for (place, (entry_term, _)) in self.committed[..earlier].iter().enumerate() {
            let index = LogIndex(place as u64 + 1);
            if index >= log.base().index && log.term_at(index) != Some(*entry_term) {
                return Err(format!(
                    "leader completeness: {node} leads term {term} without {index}@{entry_term}"
                ));
            }
        }
        Ok(())
    }

    /// Records entries that a node writes to its log, and checks Log Matching: "if two logs contain
    /// an entry with the same index and term, then the logs are identical in all entries up through
    /// the given index" (Figure 3). Logs are compared by a hash that covers each entry and all
    /// entries before it.
    pub fn on_written(&mut self, log: &Log, entries: &[Entry]) -> Result<(), Violation> {
        let Some(first) = entries.first() else { return Ok(()) };
        let before = LogIndex(first.position.index.0 - 1);
        let before = LogPosition { index: before, term: log.term_at(before).unwrap_or_default() };
        let mut hash = match self.find_written_entry(before) {
            _ if before.index == LogIndex(0) => 0,
            Some(written) => written.prefix_hash,
            None => return Err(format!("log matching: {before} was never written")),
        };
        for entry in entries {
            let LogPosition { term, index } = entry.position;
            hash = extend_hash(hash ^ hash_time_and_payload(entry), &term.0.to_le_bytes());
            match self.find_written_entry(entry.position).map(|known| known.prefix_hash) {
                Some(known) if known == hash => {}
                Some(_) => {
                    return Err(format!(
                        "log matching: two different logs up to {}",
                        entry.position
                    ));
                }
                None => {
                    let place = index.0 as usize - 1;
                    if self.written_entries.len() <= place {
                        self.written_entries.resize_with(place + 1, Vec::new);
                    }
                    self.written_entries[place].push(WrittenEntry {
                        entry: entry.clone(),
                        prefix_hash: hash,
                        durable_on_mask: 0,
                    });
                }
            }
        }
        Ok(())
    }

    /// Returns the record of the entry with this index and term, if any node has written it.
    fn find_written_entry(&mut self, position: LogPosition) -> Option<&mut WrittenEntry> {
        let place = position.index.0.checked_sub(1)? as usize;
        self.written_entries
            .get_mut(place)?
            .iter_mut()
            .find(|written| written.entry.position == position)
    }

    /// Returns the entry at `index` in a node's log. If the node has evicted it from memory,
    /// returns the checker's own copy.
    pub fn entry_from_log_or_record(&mut self, log: &Log, index: LogIndex) -> Option<Entry> {
        let position = LogPosition { term: log.term_at(index)?, index };
        log.entry_in_memory(index)
            .cloned()
            .or_else(|| Some(self.find_written_entry(position)?.entry.clone()))
    }

    /// Records that the entries `added` have become durable on the disk of the node with the
    /// zero-based index `node`.
    pub fn on_durable(&mut self, node: usize, added: &[LogPosition]) {
        for position in added {
            if let Some(written) = self.find_written_entry(*position) {
                written.durable_on_mask |= 1 << node;
            }
        }
    }

    /// Records that the entries `replaced` were overwritten on the disk of the node with the
    /// zero-based index `node`. Returns those that were durable on a majority of the `node_count`
    /// nodes until then.
    pub fn on_durable_entries_overwritten(
        &mut self,
        node: usize,
        node_count: usize,
        replaced: &[LogPosition],
    ) -> Vec<LogPosition> {
        let mut on_majority = Vec::new();
        for position in replaced {
            let Some(written) = self.find_written_entry(*position) else { continue };
            if 2 * written.durable_on_mask.count_ones() as usize > node_count {
                on_majority.push(*position);
            }
            written.durable_on_mask &= !(1 << node);
        }
        on_majority
    }

    /// Returns a bit mask of the nodes that have the entry at `position` durably on disk.
    pub fn durable_on_mask(&mut self, position: LogPosition) -> u32 {
        self.find_written_entry(position).map_or(0, |written| written.durable_on_mask)
    }

    /// Checks Raft's two commit rules when `leader`, in `term`, advances its commit index to `to`:
    /// "A log entry is committed once the leader that created the entry has replicated it on a
    /// majority of the servers" (paper, section 5.3), and "only log entries from the leader's
    /// current term are committed by counting replicas" (5.4.2). `is_quorum` returns whether the
    /// nodes in a bit mask form a majority.
    pub fn on_leader_commit(
        &mut self,
        (leader, term): (NodeId, Term),
        log: &Log,
        to: LogIndex,
        is_quorum: impl Fn(u32) -> bool,
    ) -> Result<(), Violation> {
        let found = log.term_at(to).unwrap_or_default();
        if found != term {
            return Err(format!("commit: {leader} in term {term} commits up to {to}@{found}"));
        }
        let holders = self.durable_on_mask(LogPosition { term, index: to });
        if !is_quorum(holders) {
            return Err(format!(
                "commit: {leader} commits {to}@{term}, durable on the disks {holders:b} only"
            ));
        }
        Ok(())
    }

    /// Checks that a node that is not the leader advances its commit index only to an index that a
    /// leader has already committed.
    pub fn on_follower_commit(&self, node: NodeId, to: LogIndex) -> Result<(), Violation> {
        let known = self.committed();
        if to.0 > known {
            return Err(format!("commit: {node} commits {to}, leaders only up to {known}"));
        }
        Ok(())
    }

    /// Checks Leader Completeness for an entry that was committed only after `leader` had been
    /// elected in a later term: that leader's log must contain the committed entry at index `to`.
    pub fn check_later_leader_has_entry(
        &self,
        leader: NodeId,
        log: &Log,
        to: LogIndex,
    ) -> Result<(), Violation> {
        let Some((term, _)) = self.committed.get(to.0 as usize - 1) else { return Ok(()) };
        if to >= log.base().index && log.term_at(to) != Some(*term) {
            return Err(format!("leader completeness: {leader} leads without {to}@{term}"));
        }
        Ok(())
    }

    /// Records that a node in `term` has advanced its commit index from `from` to `to`, and applies
    /// the entries that no node had committed before to the reference state machine. Checks State
    /// Machine Safety: "if a server has applied a log entry at a given index to its state machine,
    /// no other server will ever apply a different log entry for the same index" (Figure 3).
    pub fn on_commit(
        &mut self,
        term: Term,
        log: &Log,
        from: LogIndex,
        to: LogIndex,
    ) -> Result<(), Violation> {
        let base = log.base();
        if base.index > from && self.committed_term(base.index) != Some(base.term) {
            return Err(format!("state-machine safety: a snapshot covers {base}, not committed"));
        }
        for index in from.max(base.index).0 + 1..=to.0 {
            let entry = &self
                .entry_from_log_or_record(log, LogIndex(index))
                .ok_or("committed beyond the log")?;
            let term_and_hash = (entry.position.term, hash_time_and_payload(entry));
            match self.committed.get(index as usize - 1) {
                Some(known) if *known == term_and_hash => {}
                Some(known) => {
                    return Err(format!(
                        "state-machine safety: {index}@{} committed after {index}@{}",
                        term_and_hash.0, known.0
                    ));
                }
                None => {
                    self.committed.push(term_and_hash);
                    // A deposed leader may be the first to report a commit, in its old term. But an
                    // entry is never committed before its predecessors, so keep the terms
                    // ascending.
                    let before = self.commit_terms.last().copied().unwrap_or_default();
                    self.commit_terms.push(term.max(before));
                    self.apply_to_reference(entry)?;
                    self.reference.end_entry(entry)?;
                    let digest = self.reference.machine().digest();
                    self.command_count_and_digest_by_entry
                        .push((self.history_hash_after_each_command.len() as u64, digest));
                }
            }
        }
        Ok(())
    }

    /// Returns the term of the committed entry at `index`, or `None` if none is committed there
    /// yet. Index 0 has term 0.
    pub fn committed_term(&self, index: LogIndex) -> Option<Term> {
        match index.0.checked_sub(1) {
            None => Some(Term(0)),
            Some(place) => self.committed.get(place as usize).map(|(term, _)| *term),
        }
    }

    /// Number of entries known to be committed.
    pub fn committed(&self) -> u64 {
        self.committed.len() as u64
    }

    /// Returns the node that was elected in `term`, if any.
    pub fn leader_of(&self, term: Term) -> Option<NodeId> {
        self.leaders.get(&term).map(|(node, _)| *node)
    }

    /// Returns the highest term in which a leader was elected, or 0 if there is none.
    pub fn latest_leader_term(&self) -> Term {
        self.leaders.last_key_value().map(|(term, _)| *term).unwrap_or_default()
    }

    /// Number of terms that had a leader.
    pub fn election_count(&self) -> usize {
        self.leaders.len()
    }
}

/// Hash of an entry's time and payload, without its position.
pub(crate) fn hash_time_and_payload(entry: &Entry) -> u64 {
    let mut hasher = DefaultHasher::new(); // has fixed keys, so it is deterministic
    (entry.time, &entry.payload).hash(&mut hasher);
    hasher.finish()
}
