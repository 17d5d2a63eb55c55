//! A node of the models with larger steps: the production rules, and what a server does with their
//! effects. It has no separate disk: the durable part of its log stands for one.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use messages::{Entry, LogIndex, Membership, Message, NodeId, Payload, SnapshotMeta};
use states::{
    Config, Decision, HardState, Input, Log, Micros, Raft, Replica, Role, Time, WallTime, WriteId,
};

use crate::digest::{hash_raft, hasher};
use crate::node::{TIMEOUT, turn};

/// What a process sends: the receiver's id, and the input that it gets.
pub(crate) type Sent = (NodeId, Input);

/// What stays the same over all starts of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub id: NodeId,
    /// The initial members are n1 to n`voters`.
    pub voters: u64,
    /// At a witness: its budget in commands, and the time after which a data node may be abandoned.
    pub witness: Option<(u64, Option<Micros>)>,
    /// While it leads, its writes wait for [`Process::sync`].
    pub disk_lags: bool,
    /// The inputs during which a leader hears those that have answered within [`TIMEOUT`]. During
    /// all others, the election timeout is zero.
    pub hears: fn(&Input) -> bool,
}

/// What a process with an empty data directory knows of its past.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Directory {
    /// It has none: the cluster is new.
    New,
    /// It has lost its data.
    Lost,
    /// Either may be the case.
    Blank,
}

#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub raft: Raft,
    pub clock: Time,
    /// Tells its recoveries from those of other processes with its id.
    pub seed: u64,
    /// The newest write of a leader whose disk lags.
    pub unsynced: Option<WriteId>,
    /// Why it has dropped messages as ones that no correct node sends.
    pub impossible: BTreeSet<&'static str>,
    /// A heartbeat that the model keeps in order to repeat it. States do not differ in it.
    pub heartbeat: Option<Input>,
    setup: Setup,
    /// How often it has begun to recover. With the seed, that determines the recovery's id.
    recoveries: u8,
    digest: u64,
}

impl Process {
    /// Starts a process with an empty data directory. The timeouts of `config` are replaced.
    pub fn new(setup: Setup, config: Config, seed: u64, directory: Directory) -> Process {
        let config = Config { heartbeat: Micros(1_000), election: Micros(0), ..config };
        let mut replica = setup.replica(config, seed, HardState::NEW, None, Vec::new());
        if directory != Directory::New {
            replica.init_as_recovering(directory == Directory::Blank);
        }
        Process::launch(setup, replica, seed)
    }

    pub fn emptied(&self) -> Process {
        Process::new(self.setup, self.replica().config.clone(), self.seed + 1, Directory::Lost)
    }

    pub fn restarted(&self, seed: u64) -> Process {
        let old = self.replica();
        let (snapshot, entries) = (old.snapshot().cloned(), self.durable().cloned().collect());
        let replica =
            self.setup.replica(old.config.clone(), seed, old.hard_state(), snapshot, entries);
        Process::launch(self.setup, replica, seed)
    }

    fn launch(setup: Setup, replica: Replica, seed: u64) -> Process {
        let clock = Time(0);
        let mut raft = Raft::new(replica, clock, WallTime(0));
        let unsynced = raft.finish_turn().write.map(|write| write.id);
        let (impossible, heartbeat, recoveries, digest) = Default::default();
        let mut process = Process {
            raft,
            clock,
            seed,
            unsynced,
            impossible,
            heartbeat,
            setup,
            recoveries,
            digest,
        };
        process.sync(&mut Vec::new());
        process
    }

    /// Handles an input and all that follows from it within the process. Adds what it sends to
    /// `sent`.
    pub fn turn(&mut self, input: Input, sent: &mut Vec<Sent>) {
        let hears = self.leads() && (self.setup.hears)(&input);
        self.turn_hearing(input, hears, sent);
    }

    /// Like [`Process::turn`], whatever [`Setup::hears`] says of this input.
    pub fn turn_hearing(&mut self, input: Input, hears: bool, sent: &mut Vec<Sent>) {
        if self.replica().is_witness() {
            let commands = self.durable().filter(|it| matches!(it.payload, Payload::Batch(_)));
            self.raft.replica.set_witness_bytes_used(commands.count() as u64);
        }
        let effects = turn(&mut self.raft, self.clock, hears.then_some(TIMEOUT), input);
        for decision in effects.decisions {
            self.recoveries += u8::from(decision == Decision::Forgetful);
            if let Decision::Impossible(_, why) = decision {
                self.impossible.insert(why);
            }
        }
        let from = self.setup.id;
        let messages = effects.immediate_messages.into_iter().chain(effects.messages_after_write);
        sent.extend(
            messages.map(|(to, term, message)| (to, Input::Message { from, term, message })),
        );
        for to in effects.send_snapshot_to {
            let meta = self.replica().snapshot().expect("the rules ask only for one that exists");
            let (term, meta) = (self.replica().term(), meta.clone());
            sent.push((to, Input::SnapshotPart { from, term, meta, complete: true }));
        }
        self.unsynced = effects.write.map(|write| write.id).or(self.unsynced);
        if !(self.setup.disk_lags && self.leads()) {
            self.sync(sent);
        }
        if let Some(meta) = effects.snapshot_to_load_into_new_machine {
            self.turn(Input::SnapshotRestored(meta), sent);
        }
        if self.replica().is_witness() {
            self.compact(self.replica().witness_discard_index(), sent);
        }
    }

    /// Lets time pass, and takes a turn in which nothing arrives.
    pub fn wait(&mut self, span: Micros, sent: &mut Vec<Sent>) {
        self.clock = self.clock + span;
        self.turn(Input::DiskSpaceChanged(self.replica().disk_space()), sent);
    }

    pub fn sync(&mut self, sent: &mut Vec<Sent>) {
        if let Some(write) = self.unsynced.take() {
            self.turn(Input::WriteDurable(write), sent);
        }
    }

    /// Drops the log up to `index`, as far as it is durable.
    pub fn compact(&mut self, index: LogIndex, sent: &mut Vec<Sent>) {
        let log = self.replica().log();
        let index = index.min(log.durable_index());
        if index > log.base().index {
            self.turn(Input::SnapshotTaken(rules::node::snapshot_of(log, index)), sent);
        }
    }

    /// Computes the digest after the turns of an action.
    pub fn seal(&mut self) {
        let (mut hasher, replica) = (hasher(), self.replica());
        hash_raft(&self.raft, &mut hasher);
        let blocking = self.leads().then(|| replica.data_nodes_blocking_writes());
        (replica.witness_discard_index(), blocking).hash(&mut hasher);
        (self.clock, self.seed, self.recoveries).hash(&mut hasher);
        self.digest = hasher.finish();
    }

    /// Adds what survives a crash to a hash.
    pub fn hash_disk(&self, hasher: &mut impl Hasher) {
        (self.replica().hard_state(), self.replica().snapshot()).hash(hasher);
        self.durable().for_each(|entry| (entry.position, &entry.payload).hash(hasher));
    }

    /// The entries on its disk. Only a leader has others, and it never replaces any.
    fn durable(&self) -> impl Iterator<Item = &Entry> {
        let log = self.replica().log();
        let entries = log.entries_within_bytes(log.base().index.next(), usize::MAX);
        entries.take_while(|entry| entry.position.index <= log.durable_index())
    }

    pub fn replica(&self) -> &Replica {
        &self.raft.replica
    }

    pub fn role(&self) -> Role {
        self.raft.state().role()
    }

    pub fn leads(&self) -> bool {
        self.role() == Role::Leader
    }
}

impl Setup {
    fn replica(
        &self,
        config: Config,
        seed: u64,
        hard_state: HardState,
        snapshot: Option<SnapshotMeta>,
        entries: Vec<Entry>,
    ) -> Replica {
        let log = Log::recovered_with_evicted(snapshot.as_ref(), Default::default(), entries);
        let members = Membership::of((1..=self.voters).map(NodeId));
        let mut replica = Replica::from_persisted_state(
            self.id, members, config, seed, hard_state, snapshot, log,
        );
        if let Some((budget, abandon_after)) = self.witness {
            replica.init_as_witness(budget, abandon_after);
        }
        replica
    }
}

impl Hash for Process {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest.hash(hasher);
    }
}

impl PartialEq for Process {
    fn eq(&self, other: &Process) -> bool {
        self.digest == other.digest
    }
}

/// Returns the message that was sent, or `None` for a snapshot.
pub(crate) fn message((_, input): &Sent) -> Option<&Message> {
    if let Input::Message { message, .. } = input { Some(message) } else { None }
}
