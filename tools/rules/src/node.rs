//! One node: the state object, its replica, and a disk that finishes writes when the test asks for
//! it. Tests change the state only by inputs and observe it by effects.

use std::collections::VecDeque;
use std::sync::Arc;

use messages::{Entry, LogIndex, LogPosition, Membership, Message, NodeId, SnapshotMeta, Term};
use states::{
    Config, Effects, Fetch, HardState, Input, Log, Micros, Raft, Replica, Role, Time, WallTime,
    Write, WriteId,
};

/// A message on its way: receiver, sender's term, content.
pub type Outgoing = (NodeId, Term, Message);

/// The time that wall clocks show at virtual time zero, in microseconds.
pub const WALL_START: u64 = 1_000_000_000;

/// A node under test.
#[derive(Clone)]
pub struct Node {
    /// The state object, and the facts that it works on.
    pub raft: Raft,
    /// The data that survives a crash.
    disk: Disk,
    /// Writes handed out and not yet durable, with the promises that wait for them, oldest first.
    jobs: VecDeque<Job>,
    incarnations: u64,
    /// Snapshots taken since the node's start.
    taken: Vec<SnapshotMeta>,
    /// Evicted entries that the rules have asked for.
    fetches: Vec<Fetch>,
}

#[derive(Clone, Default)]
struct Disk {
    hard_state: HardState,
    /// The newest snapshot in place.
    snapshot: Option<SnapshotMeta>,
    /// The position before the log's first entry.
    base: LogPosition,
    entries: Vec<Entry>,
    /// At a witness: its budget, and the time after which a data node may be abandoned.
    witness: Option<(u64, Option<Micros>)>,
}

/// One job of the disk, done as a whole.
#[derive(Clone)]
struct Job {
    /// A snapshot that is put in place before the write.
    keep: Option<SnapshotMeta>,
    write: Option<Write>,
    promises: Vec<Outgoing>,
}

impl Disk {
    fn write(&mut self, write: Write) {
        self.hard_state = write.hard_state;
        if let Some(base) = write.reset_log_to {
            (self.base, self.entries) = (base, Vec::new());
        }
        if let Some(first) = write.entries.first() {
            let kept = (first.position.index.0 - self.base.index.0) as usize - 1;
            assert!(kept <= self.entries.len(), "no gap on the disk");
            self.entries.truncate(kept);
            self.entries.extend(write.entries);
        }
    }

    /// The log as recovered at a start: the entries after the snapshot, if the stored log reaches
    /// the snapshot's position; otherwise none (paper, section 7).
    fn log(&self) -> Log {
        let Some(meta) = &self.snapshot else { return Log::recovered(self.entries.clone()) };
        let behind = |entry: &&Entry| entry.position.index > meta.position.index;
        let leads_up = self.base == meta.position
            || self.entries.iter().any(|entry| entry.position == meta.position);
        let entries = self.entries.iter().filter(behind).filter(|_| leads_up).cloned().collect();
        Log::recovered_after_snapshot(meta, entries)
    }
}

impl Node {
    /// Starts a node with an empty disk among the voters n1 to n`voters`; also returns the effects
    /// of its first turn.
    pub fn start(id: u64, voters: u64, config: Config, now: Time) -> (Node, Effects) {
        let initial_members = Membership::of((1..=voters).map(NodeId));
        Node::launch(NodeId(id), initial_members, config, Disk::default(), 0, now)
    }

    /// Restarts the node with an empty disk, as one that may have forgotten what it promised.
    pub fn restart_empty(self, now: Time) -> (Node, Effects) {
        let initial_members = Membership::clone(self.raft.replica.log().membership_at(LogIndex(0)));
        let Replica { id, config, .. } = self.raft.replica;
        let hard_state = HardState { recovering_from_data_loss: true, ..HardState::default() };
        let disk = Disk { hard_state, witness: self.disk.witness, ..Disk::default() };
        Node::launch(id, initial_members, config, disk, self.incarnations + 1, now)
    }

    /// Restarts the node with a copy of its disk from when its log ended at `last`.
    pub fn restart_older(mut self, last: LogIndex, now: Time) -> (Node, Effects) {
        self.disk.entries.retain(|entry| entry.position.index <= last);
        self.restart(now)
    }

    /// Restarts a node that has not taken part yet as a witness.
    pub fn into_witness(mut self, budget: u64, abandon_after: Option<Micros>, now: Time) -> Node {
        self.disk.witness = Some((budget, abandon_after));
        self.restart(now).0
    }

    fn launch(
        id: NodeId,
        initial_members: Membership,
        config: Config,
        disk: Disk,
        incarnations: u64,
        now: Time,
    ) -> (Node, Effects) {
        let seed = id.0 * 1000 + incarnations;
        let (hard_state, snapshot, log) = (disk.hard_state, disk.snapshot.clone(), disk.log());
        let mut replica = Replica::from_persisted_state(
            id,
            initial_members,
            config,
            seed,
            hard_state,
            snapshot,
            log,
        );
        if let Some((budget, abandon_after)) = disk.witness {
            replica.init_as_witness(budget, abandon_after);
        }
        let mut raft = Raft::new(replica, now, wall(now));
        let effects = raft.finish_turn();
        let (jobs, taken, fetches) = Default::default();
        (Node { raft, disk, jobs, incarnations, taken, fetches }, effects)
    }

    /// Crashes and restarts the node: everything that was not durable is lost, promises included.
    pub fn restart(self, now: Time) -> (Node, Effects) {
        let initial_members = Membership::clone(self.raft.replica.log().membership_at(LogIndex(0)));
        let Replica { id, config, .. } = self.raft.replica;
        Node::launch(id, initial_members, config, self.disk, self.incarnations + 1, now)
    }

    /// Executes one turn: feeds all inputs, then finishes the state. Promises wait in the node
    /// until [`Node::write_one`].
    pub fn turn(&mut self, now: Time, inputs: impl IntoIterator<Item = Input>) -> Effects {
        self.raft.begin_turn(now, wall(now));
        for input in inputs {
            self.raft.step(input);
        }
        let effects = self.raft.finish_turn();
        self.fetches.extend(&effects.entries_to_fetch);
        if effects.write.is_some() || !effects.messages_after_write.is_empty() {
            let (write, promises) = (effects.write.clone(), effects.messages_after_write.clone());
            self.jobs.push_back(Job {
                keep: effects.restored_snapshot_to_activate.clone(),
                write,
                promises,
            });
        }
        effects
    }

    /// Reads the evicted entries that the rules have asked for. Returns the inputs that bring them.
    pub fn fetch(&mut self) -> Vec<Input> {
        let read = |fetch: Fetch| {
            let wanted = fetch.first.index..=fetch.last;
            let entries = self.disk.entries.iter().filter(|it| wanted.contains(&it.position.index));
            Input::EntriesFetched(fetch, entries.cloned().collect())
        };
        self.fetches.drain(..).map(read).collect()
    }

    /// Whether a write or a promise waits for the disk.
    pub fn is_writing(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// The promises that wait for the disk, oldest first.
    pub fn promises(&self) -> impl Iterator<Item = &Outgoing> {
        self.jobs.iter().flat_map(|job| &job.promises)
    }

    /// The disk finishes the oldest job. Returns the id of its write and the promises that may
    /// leave.
    pub fn write_one(&mut self) -> Option<(Option<WriteId>, Vec<Outgoing>)> {
        let Job { keep, write, promises } = self.jobs.pop_front()?;
        self.disk.snapshot = keep.or(self.disk.snapshot.take());
        let id = write.as_ref().map(|write| write.id);
        if let Some(write) = write {
            self.disk.write(write);
        }
        Some((id, promises))
    }

    /// Puts a snapshot up to `index` in place on the disk.
    pub fn take_snapshot(&mut self, index: LogIndex) -> SnapshotMeta {
        let meta = snapshot_of(self.raft.replica.log(), index);
        self.disk.snapshot = Some(meta.clone());
        self.taken.push(meta.clone());
        meta
    }

    /// The description of the node's newest snapshot, or of the one that it took up to `index`.
    pub fn snapshot(&self, index: Option<u64>) -> Option<&SnapshotMeta> {
        match index {
            None => self.raft.replica.snapshot(),
            Some(index) => self.taken.iter().find(|meta| meta.position.index.0 == index),
        }
    }

    /// The positions of the log that a restart would find on the disk.
    pub fn durable_log(&self) -> Vec<LogPosition> {
        self.disk.entries.iter().map(|entry| entry.position).collect()
    }

    /// The term and vote that a restart would find on the disk.
    pub fn durable_hard_state(&self) -> HardState {
        self.disk.hard_state
    }

    /// The positions of the log in memory, durable or not.
    pub fn log(&self) -> Vec<LogPosition> {
        let first = self.raft.replica.log().base().index.next();
        self.raft
            .replica
            .log()
            .entries_within_bytes(first, usize::MAX)
            .map(|entry| entry.position)
            .collect()
    }

    /// The node's role.
    pub fn role(&self) -> Role {
        self.raft.state().role()
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.raft.replica.term().0
    }

    /// The commit index.
    pub fn commit(&self) -> u64 {
        self.raft.replica.commit_index().0
    }
}

/// Describes a snapshot of this log up to `index`.
///
/// # Panics
/// If the entry at `index` is not in memory.
pub fn snapshot_of(log: &Log, index: LogIndex) -> SnapshotMeta {
    let Entry { position, time, .. } = *log.entry_in_memory(index).expect("an entry in memory");
    SnapshotMeta {
        position,
        time,
        membership: Arc::clone(log.membership_at(index)),
        level: log.level(),
        wall: log.wall_clock_time_at(index, time),
        fences: log.fences_for_snapshot(index),
        roles: Arc::clone(log.roles_at(index)),
    }
}

/// The time that every node's wall clock shows at `now`.
pub fn wall(now: Time) -> WallTime {
    WallTime(WALL_START + now.0)
}
