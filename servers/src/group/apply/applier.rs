//! Applies committed entries to the state machine, runs each read at its index, and determines the
//! results of waiting proposals. The state machine and the sessions are changed here and nowhere
//! else. Must never keep a partly applied entry, and never reply to a proposal with the result of
//! another entry at its index.
//!
//! Invariant: `applied ≤ commit`. While `progress` is set, entry `applied + 1` is half applied, and
//! only the queries of that entry's own batch may see the state machine. While `interrupted_read`
//! is set, no entry is applied.

mod checks;
mod finished;
mod items;
mod on_disk;
mod proposals;
mod reads;
mod replayed_entries;
mod replies;
mod timing;

use std::collections::{BTreeMap, VecDeque};

use messages::{
    Boot, Entry, Level, LogIndex, LogTime, NodeId, Operation, Payload, SnapshotMeta, Term,
};
use states::{Log, Micros, RequestId};

pub use self::finished::FinishedRequest;
pub use self::items::Change;
use self::items::{apply_item, command_of, items_of, origin_of, prefetch};
use self::reads::InterruptedRead;
pub use self::reads::ReadTime;
use self::replies::Replies;
use crate::group::admission::costs::Costs;
use crate::group::apply::sessions::Sessions;
use crate::group::apply::turn_deadline::EndTurnFlag;
use crate::group::outcomes::deployment::Deployment;
use crate::group::outcomes::verifier::EntryOutcome;
use crate::group::requests::pending::{Request, Requests};
use crate::group::snapshots::{ReplicatedState, TaggedChunks};
use crate::machine::{Applied, Chunks, DigestSteps, StateMachine};

/// A turn ends once its replies exceed this many bytes, so that they are sent before more are
/// produced.
const MAX_REPLY_BYTES_PER_TURN: usize = 4 << 20;

/// The state machine and the clients' sessions, how far they are applied, and the requests that
/// wait for them.
pub struct Applier<M> {
    /// This node's id and incarnation, which identify the batches of its own clients in the log.
    own: Option<(NodeId, Boot)>,
    pub(in crate::group) machine: M,
    /// The machine that a snapshot has replaced, until the driver takes it.
    pub(in crate::group) replaced: Option<M>,
    /// Whether the state machine was dropped to make room for a snapshot that is being restored.
    /// Its empty placeholder must get neither commands nor queries.
    is_unloaded: bool,
    /// Whether the node is a witness, which skips entries instead of applying them to the state
    /// machine and the sessions.
    pub(in crate::group) is_stateless: bool,
    sessions: Sessions,
    /// The level of the log up to `applied`, or of the next entry once applying it has begun.
    level: Level,
    applied: LogIndex,
    /// The log time at `applied`. Kept here because the log does not know the time of an evicted
    /// entry.
    pub(in crate::group) time: LogTime,
    /// Committed entries right after `applied` that were read from the disk.
    loaded: VecDeque<Entry>,
    /// Size of the entries applied since the last snapshot, in bytes.
    logged: u64,
    /// Time spent applying entries since the last snapshot, as reported by the driver.
    worked: Micros,
    /// Whether a snapshot was taken in this turn. The turn's time then does not count towards the
    /// next snapshot.
    has_taken_snapshot: bool,
    /// The measured cost of each kind of command; `None` if entries are not timed.
    pub(in crate::group) costs: Option<Costs>,
    end_turn_flag: EndTurnFlag,
    progress: Option<Progress>,
    /// Waiting proposals, keyed by index and then term, so that those at one index are found
    /// together. An index can have two: one whose entry this node has lost, and one that it
    /// appended there in a later term.
    proposals: BTreeMap<(LogIndex, Term), RequestId>,
    /// Reads, each of which runs when its index is applied.
    reads: BTreeMap<(LogIndex, RequestId), ReadTime>,
    interrupted_read: Option<InterruptedRead>,
    /// Reads have used up the last turn, so entries go first in the next one.
    entries_go_first: bool,
    replies: Replies,
    /// Number of upcoming items that the state machine has already prefetched.
    prefetched: usize,
    /// Number of upcoming single-query batches that the state machine has already prefetched.
    prefetched_reads: usize,
    /// Checks that an application's program reproduces the recorded outcomes.
    pub(crate) deployment: Deployment,
    /// The changes that subscribers have not been sent yet; `None` if there are no subscribers.
    pub(in crate::group) changes: Option<Vec<Change>>,
}

/// Progress within the entry after `applied`.
#[derive(Default)]
struct Progress {
    /// Number of items applied.
    items: usize,
    /// Number of operations of the waiting batch that were executed: the items, and the queries
    /// between them.
    operations: usize,
    /// Whether the batch is a duplicate that has already taken effect.
    is_repeated: bool,
    /// The hashes of the entry's replies so far, if outcomes are verified.
    outcome: Option<EntryOutcome>,
    /// Time spent applying the entry so far.
    took: Micros,
    /// The places of the commands whose time says nothing about their kind, in ascending order.
    refused: Vec<usize>,
}

impl<M: StateMachine> Applier<M> {
    /// Creates an applier without waiting requests. The state machine and sessions must match
    /// `snapshot`, or be empty if it is `None`.
    pub fn new(
        (machine, sessions): ReplicatedState<M>,
        snapshot: Option<&SnapshotMeta>,
    ) -> Applier<M> {
        Applier {
            own: None,
            machine,
            replaced: None,
            is_unloaded: false,
            is_stateless: false,
            sessions,
            level: snapshot.map_or(Level::FIRST, |meta| meta.level),
            applied: snapshot.map_or(LogIndex(0), |meta| meta.position.index),
            time: snapshot.map_or(LogTime(0), |meta| meta.time),
            loaded: VecDeque::new(),
            logged: 0,
            worked: Micros(0),
            has_taken_snapshot: false,
            costs: None,
            end_turn_flag: EndTurnFlag::default(),
            progress: None,
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            interrupted_read: None,
            entries_go_first: false,
            replies: Replies::default(),
            prefetched: 0,
            prefetched_reads: 0,
            deployment: Deployment::new(snapshot.is_none()),
            changes: None,
        }
    }

    /// Sets this node's identity, so that the applier finds the batches of its clients in the log,
    /// whichever leader appended them.
    pub fn set_node(&mut self, node: NodeId, incarnation: Boot) {
        self.own = Some((node, incarnation));
    }

    /// Returns state machine and sessions.
    pub fn into_state(self) -> ReplicatedState<M> {
        (self.machine, self.sessions)
    }

    /// Returns the last index that is applied completely.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Returns the level by whose rules entries are applied.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns whether the entry after `applied` is half applied, even if it has only advanced the
    /// state machine's clock so far.
    pub fn is_within_entry(&self) -> bool {
        self.progress.is_some()
    }

    /// Returns whether there is no state until the next `install`.
    pub fn is_unloaded(&self) -> bool {
        self.is_unloaded
    }

    /// Drops the state machine, to make room for the one that `install` will bring.
    pub fn unload(&mut self) {
        let empty = self.machine.fresh();
        self.restart_interrupted_read();
        (self.replaced, self.is_unloaded) =
            (Some(std::mem::replace(&mut self.machine, empty)), true);
    }

    /// Returns the state machine, to compare replicas.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Returns the size of the entries applied since a snapshot was taken, in bytes.
    pub fn bytes_since_snapshot(&self) -> u64 {
        self.logged
    }

    /// Returns [`bytes_since_snapshot`](Self::bytes_since_snapshot), and resets it to zero.
    pub(crate) fn take_bytes_since_snapshot(&mut self) -> u64 {
        std::mem::take(&mut self.logged)
    }

    /// Returns the time that the entries applied since the last snapshot have taken.
    pub fn apply_time_since_snapshot(&self) -> Micros {
        self.worked
    }

    /// Adds to the time that the entries applied since the last snapshot have taken.
    pub fn add_apply_time(&mut self, took: Micros) {
        if !self.has_taken_snapshot {
            self.worked.0 += took.0;
        }
    }

    /// Returns the flag by which the driver ends a turn that takes long.
    pub fn end_turn_flag(&self) -> &EndTurnFlag {
        &self.end_turn_flag
    }

    /// Resets the turn's budgets of time and of replies.
    pub fn begin_turn(&mut self) {
        self.end_turn_flag.lower();
        (self.replies.taken, self.has_taken_snapshot) = (0, false);
    }

    /// Returns whether this turn has used up its time budget or its reply budget.
    pub fn is_turn_budget_spent(&self) -> bool {
        self.end_turn_flag.is_raised() || self.replies.taken > MAX_REPLY_BYTES_PER_TURN
    }

    /// Returns a copy of state machine and sessions as they are after `applied`, or `None` in the
    /// middle of an entry, while the machine is unloaded, or while its state is in doubt.
    pub fn snapshot(&mut self) -> Option<Box<dyn Chunks>> {
        if !self.is_between_entries()
            || !(self.is_stateless
                || self.deployment.check_before_snapshot(
                    &mut self.machine,
                    self.applied,
                    self.level,
                ))
        {
            return None;
        }
        (self.logged, self.worked, self.has_taken_snapshot) = (0, Micros(0), true);
        Some(Box::new(TaggedChunks::of(&mut self.machine, &self.sessions)))
    }

    /// Returns the steps of a digest of state machine and sessions as they are now.
    pub fn deep_digest(&mut self) -> DigestSteps {
        let omits_replies = self.deployment.active_verifier(self.level).is_some()
            || (self.level >= Level::TWELFTH && self.machine.scheduling().is_typed());
        Box::new(self.sessions.digest_steps(omits_replies).chain(self.machine.deep_digest()))
    }

    /// Replaces state machine and sessions by a restored snapshot. Returns the requests that wait
    /// for an entry covered by the snapshot: this node cannot learn their results any more.
    pub fn install(&mut self, restored: ReplicatedState<M>, meta: &SnapshotMeta) -> Vec<RequestId> {
        let applied = meta.position.index;
        assert!(applied > self.applied, "installing never moves applied back");
        self.replace_state(restored, applied, meta.level, meta.time);
        let covered = self.proposals.range(..=(applied, Term(u64::MAX)));
        covered.map(|(_, id)| *id).collect()
    }

    fn replace_state(
        &mut self,
        new: ReplicatedState<M>,
        applied: LogIndex,
        level: Level,
        time: LogTime,
    ) {
        self.sessions = new.1;
        self.replaced = Some(std::mem::replace(&mut self.machine, new.0));
        (self.applied, self.level) = (applied, level);
        (self.time, self.loaded) = (time, VecDeque::new());
        (self.logged, self.worked) = (0, Micros(0));
        (self.progress, self.is_unloaded) = (None, false);
        self.prefetched = 0;
        self.restart_interrupted_read();
        self.changes.iter_mut().for_each(|changes| changes.push(Change::Reset));
        self.replies.clear();
        self.deployment.on_state_replaced(applied);
        self.announce_version();
    }

    /// Returns the sessions.
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Returns the number of proposals and of reads that wait.
    pub fn waiting(&self) -> (usize, usize) {
        (self.proposals.len(), self.reads.len())
    }

    /// Returns whether `apply` has something to do.
    pub fn has_more(&self, commit: LogIndex) -> bool {
        (self.applied < commit && self.may_apply_next())
            || (!self.is_outdated() && self.next_read().is_some())
    }

    /// Applies entries up to `commit` and runs the reads that are ready. Stops after about `budget`
    /// operations, or after one if the turn's budget is used up, even inside an entry. `requests`
    /// has the operations of all waiting requests. `now` is this node's best estimate of the
    /// current log time.
    pub fn apply(
        &mut self,
        log: &Log,
        requests: &Requests,
        commit: LogIndex,
        budget: usize,
        now: LogTime,
    ) -> Vec<FinishedRequest> {
        let mut finished = Vec::new();
        let mut left = budget;
        let mut loaded = std::mem::take(&mut self.loaded);
        let entries_go_first = std::mem::take(&mut self.entries_go_first);
        self.deployment.commit = commit;
        while left == budget || (left > 0 && !self.is_turn_budget_spent()) {
            self.check_state();
            let has_entry = self.applied < commit && self.may_apply_next();
            if !(has_entry && entries_go_first)
                && let Some(read) = self.next_read()
            {
                finished.extend(self.run_read(read, log, requests, &mut left, now));
                self.entries_go_first =
                    self.end_turn_flag.is_raised() && self.interrupted_read.is_none();
                continue;
            }
            if !has_entry {
                break;
            }
            let next = self.applied.next();
            let entry_at = |index: u64| {
                log.entry_in_memory(LogIndex(index))
                    .or_else(|| loaded.get((index - next.0) as usize))
            };
            let entry = entry_at(next.0).expect("a committed entry is in the log, or loaded");
            let later = (next.0 + 1..=commit.0).map_while(entry_at);
            let begun = self.read_stopwatch();
            let done = self.apply_entry(entry, later, requests, &mut left);
            self.record_time(entry, begun, done.as_ref());
            if let Some(done) = done {
                // Replies that differ from the leader's are as unknown as those of a repeated
                // batch.
                let agrees = self.deployment.check_outcome(
                    entry.position.index,
                    items_of(entry),
                    done.outcome,
                );
                let is_repeated = !agrees || done.is_repeated;
                self.logged += entry.size() as u64;
                let own = self.own_request(entry, requests).filter(|_| !is_repeated);
                self.complete_proposals(entry.position, own, is_repeated, &mut finished);
                self.time = entry.time;
                loaded.pop_front();
            }
        }
        self.loaded = loaded;
        self.commit(log);
        self.finish_checks();
        finished
    }

    /// Returns the local client's request whose batch is in `entry`, regardless of which copy of
    /// the batch that request is waiting for.
    fn own_request(&self, entry: &Entry, requests: &Requests) -> Option<RequestId> {
        let origin = origin_of(entry)?;
        let id = RequestId(origin.batch_number);
        let is_own = self.own == Some((origin.node, origin.incarnation));
        (is_own && requests.get(id).is_some_and(Request::is_clients_write)).then_some(id)
    }

    /// Continues applying the entry after `applied`, and returns its result once it is finished.
    /// The entry's items change the state machine. The batch that waits for the entry only adds its
    /// queries, each at its position ("Order within a connection" in `docs/internals/design.md`).
    /// `later` are the entries after this one.
    fn apply_entry<'a>(
        &mut self,
        entry: &'a Entry,
        later: impl Iterator<Item = &'a Entry> + Clone,
        requests: &Requests,
        left: &mut usize,
    ) -> Option<Progress> {
        let mut at = Applied { index: entry.position.index, place: 0, time: entry.time };
        if self.progress.is_none() {
            if let Payload::RaiseLevel(level) = entry.payload
                && level > self.level
            {
                self.level = level;
                self.machine.raise_level(level);
            }
            if self.is_stateless {
                *left = left.saturating_sub(1);
                return Some(Progress::default());
            }
            self.sessions.advance(entry.position, entry.time);
            self.machine.advance(at);
            if let Payload::WallClock(wall) = entry.payload {
                self.machine.on_wall_time(at, wall);
            }
            let origin = origin_of(entry);
            if let Some(origin) = origin {
                let applied = LogIndex(self.applied.0.saturating_sub(origin.entries_ahead));
                self.machine.scheduling_mut().on_admitted_after(applied);
            }
            let is_repeated = origin.is_some_and(|origin| !self.sessions.admit(origin));
            let items = if is_repeated { &[] } else { items_of(entry) };
            let rules = (self.level, self.sessions.version());
            let outcome = self.deployment.begin_items(&mut self.machine, rules, at.index, items);
            self.progress = Some(Progress { is_repeated, outcome, ..Progress::default() });
        } else {
            self.machine.scheduling().on_resumed();
        }
        let appended = self.proposals.get(&(entry.position.index, entry.position.term)).copied();
        let waiting = appended.or_else(|| self.own_request(entry, requests));
        let progress = self.progress.get_or_insert_default();
        let waiting = waiting.filter(|_| !progress.is_repeated);
        let operations = waiting.map_or(&[][..], |id| &requests[id].operations);
        let items = if progress.is_repeated { &[] } else { items_of(entry) };
        loop {
            let operation = operations.get(progress.operations);
            let item = items.get(progress.items);
            if operation.is_none() && item.is_none() {
                *left = left.saturating_sub(1);
                return self.progress.take();
            }
            // A machine on disk commits before the replies leave, and only between entries.
            if *left == 0 && self.machine.hosting_mut().on_disk().is_none() {
                return None;
            }
            *left = left.saturating_sub(1);
            match (operation, item) {
                (Some(Operation::Query(query)), _) => {
                    self.machine.query(query, &mut self.replies.buffer);
                }
                (_, Some(item)) => {
                    at.place = progress.items;
                    if self.prefetched == 0 {
                        let rest = items[progress.items..].iter();
                        let next = rest.chain(later.clone().flat_map(items_of));
                        self.prefetched = prefetch(&self.machine, next.map(command_of));
                    }
                    self.prefetched = self.prefetched.saturating_sub(1);
                    let reply = &mut self.replies.buffer;
                    let (state, begin) = ((&mut self.machine, &mut self.sessions), reply.len());
                    apply_item(state, at, item, reply, &mut self.changes, &mut progress.outcome);
                    if self.machine.scheduling().hides_cost(command_of(item), &reply[begin..]) {
                        progress.refused.push(at.place);
                    }
                    progress.items += 1;
                }
                (_, None) => {} // a command without an item: another batch was appended
            }
            progress.operations += 1;
            match (waiting, operation) {
                (Some(_), Some(_)) => self.replies.end_reply(),
                (Some(_), None) => {} // an item without a command: likewise
                (None, _) => self.replies.clear(),
            }
            if self.end_turn_flag.is_raised() {
                *left = 0;
            }
        }
    }
}
