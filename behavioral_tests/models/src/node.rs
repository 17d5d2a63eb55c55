//! One node: the production rules, a clock of its own, and a disk.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use messages::{Entry, LogIndex, LogTime, Membership, Message, NodeId, Term};
use states::{
    Config, Effects, HardState, Input, Log, Micros, Raft, Replica, Role, State, Time, WallTime,
    Write,
};

use crate::digest::{hash_raft, hasher};
use crate::settings::Setting;

/// A message on its way: receiver, sender's term, content.
pub(crate) type Outgoing = (NodeId, Term, Message);

/// Less than a leader's timeout for a change, which is a multiple of it.
pub(crate) const TIMEOUT: Micros = Micros(1);

/// A node of a small world.
#[derive(Clone, Debug)]
pub struct Node {
    raft: Raft,
    disk: Arc<Disk>,
    jobs: VecDeque<Job>,
    clock: Time,
    /// The election timeout of a leader that waits for nobody to stand: see `turn`.
    timeout: Option<Micros>,
    /// A copy of the replica's log, as one slice.
    log: Vec<Entry>,
    /// Number of starts since the disk was lost; 0 if it never was.
    starts: u64,
    digest: u64,
}

/// The durable state, which survives a crash.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Disk {
    pub hard_state: HardState,
    pub entries: Vec<Entry>,
}

/// A write that was handed out and is not yet durable, and the promises that wait for it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Job {
    pub write: Option<Write>,
    pub promises: Vec<Outgoing>,
}

impl Node {
    /// A node with an empty disk. Only the voters, n1 to n`voters`, know of each other.
    pub(crate) fn start(id: NodeId, setting: &Setting) -> Node {
        let initial_members = (1..=setting.voters).map(NodeId);
        let initial_members = if id.0 <= setting.voters {
            Membership::of(initial_members)
        } else {
            Membership::default()
        };
        let timeout = setting.changes.then_some(TIMEOUT);
        Node::launch(id, initial_members, setting.config(), Arc::default(), Time(0), timeout, 0)
    }

    fn launch(
        id: NodeId,
        initial_members: Membership,
        config: Config,
        disk: Arc<Disk>,
        clock: Time,
        timeout: Option<Micros>,
        starts: u64,
    ) -> Node {
        let (hard_state, entries) = (disk.hard_state, disk.entries.clone());
        let log = Log::recovered(entries);
        let replica = Replica::from_persisted_state(
            id,
            initial_members,
            config,
            starts,
            hard_state,
            None,
            log,
        );
        let mut raft = Raft::new(replica, clock, WallTime(0));
        raft.finish_turn();
        let (jobs, log) = (VecDeque::new(), Vec::new());
        Node { raft, disk, jobs, clock, timeout, log, starts, digest: 0 }.sealed()
    }

    /// Crashes the node and starts it again: what was not durable is lost, and so are the promises
    /// that waited for it.
    pub(crate) fn restart(&self) -> Node {
        let starts = if self.starts > 0 { self.starts + 1 } else { 0 };
        self.restart_with(Arc::clone(&self.disk), starts)
    }

    /// Crashes the node and starts it again with an empty disk.
    pub(crate) fn restart_empty(&self) -> Node {
        let hard_state = HardState { recovering_from_data_loss: true, ..HardState::default() };
        self.restart_with(Arc::new(Disk { hard_state, entries: Vec::new() }), self.starts + 1)
    }

    fn restart_with(&self, disk: Arc<Disk>, starts: u64) -> Node {
        let Replica { id, config, .. } = self.raft.replica.clone();
        let initial_members = Membership::clone(self.raft.replica.log().membership_at(LogIndex(0)));
        Node::launch(id, initial_members, config, disk, self.clock, self.timeout, starts)
    }

    /// Gives the node one input, as a turn of its own. What must be durable first waits in the node
    /// until `write_one`. The last value returned is whether the promises wait, too.
    ///
    /// If members change, the election timeout is zero only where it would protect a leader, so
    /// that any node may still stand at any moment. Elsewhere, a leader that has ever heard a
    /// member hears it now.
    pub(crate) fn turn(&self, input: Input) -> (Node, Effects, bool) {
        let (mut raft, mut jobs) = (self.raft.clone(), self.jobs.clone());
        let (disk, clock) = (Arc::clone(&self.disk), self.clock);
        let timeout = self.timeout.filter(|_| self.leads() && !is_election(&input));
        let mut effects = turn(&mut raft, clock, timeout, input);
        for (_, _, message) in &mut effects.immediate_messages {
            if let Message::Heartbeat(heartbeat) = message {
                heartbeat.log_time = LogTime(0); // no rule here depends on it
            }
        }
        let waits = !jobs.is_empty() || effects.write.is_some();
        if effects.write.is_some() || (waits && !effects.messages_after_write.is_empty()) {
            let (write, promises) = (effects.write.clone(), effects.messages_after_write.clone());
            jobs.push_back(Job { write, promises });
        }
        let node = Node { raft, disk, jobs, clock, log: Vec::new(), ..*self };
        (node.sealed(), effects, waits)
    }

    /// The disk does the oldest job.
    pub(crate) fn write_one(&self) -> Option<(Node, Job)> {
        let mut node = self.clone();
        let job = node.jobs.pop_front()?;
        if let Some(write) = &job.write {
            assert_eq!(write.reset_log_to, None, "no snapshots in small worlds");
            let disk = Arc::make_mut(&mut node.disk);
            disk.hard_state = write.hard_state;
            if let Some(first) = write.entries.first() {
                let kept = first.position.index.0 as usize - 1;
                assert!(kept <= disk.entries.len(), "no gap on the disk");
                disk.entries.truncate(kept);
                disk.entries.extend(write.entries.iter().cloned());
            }
        }
        Some((node.sealed(), job))
    }

    /// The same node when its clock shows this.
    pub(crate) fn at(&self, clock: Time) -> Node {
        Node { clock, ..self.clone() }.sealed()
    }

    /// Sets the digest and the copy of the log.
    ///
    /// The digest leaves out the random generator, which has only one value to draw (see the
    /// crate's documentation), and the number of the next write, which is compared only with those
    /// of writes under way. It also leaves out the hard state that was handed to the disk, which
    /// equals the hard state after every turn.
    fn sealed(mut self) -> Node {
        let mut hasher = hasher();
        hash_raft(&self.raft, &mut hasher);
        (&self.disk, &self.jobs, self.clock, self.starts).hash(&mut hasher);
        self.digest = hasher.finish();
        self.log = self
            .raft
            .replica
            .log()
            .entries_within_bytes(LogIndex(1), usize::MAX)
            .cloned()
            .collect();
        self
    }

    /// Equal for nodes that will always do the same.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn state(&self) -> &State {
        self.raft.state()
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.raft.replica
    }

    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }

    pub(crate) fn clock(&self) -> Time {
        self.clock
    }

    /// Whether a write waits.
    pub(crate) fn is_writing(&self) -> bool {
        !self.jobs.is_empty()
    }

    pub(crate) fn id(&self) -> NodeId {
        self.raft.replica.id
    }

    pub(crate) fn role(&self) -> Role {
        self.raft.state().role()
    }

    pub(crate) fn leads(&self) -> bool {
        self.role() == Role::Leader
    }

    pub(crate) fn term(&self) -> Term {
        self.raft.replica.term()
    }

    pub(crate) fn commit(&self) -> u64 {
        self.raft.replica.commit_index().0
    }

    /// The log in memory.
    pub(crate) fn log(&self) -> &[Entry] {
        &self.log
    }
}

/// Executes a turn with one input, and with this election timeout instead of the configured one.
pub(crate) fn turn(raft: &mut Raft, clock: Time, timeout: Option<Micros>, input: Input) -> Effects {
    let configured = raft.replica.config.election;
    raft.replica.config.election = timeout.unwrap_or(configured);
    raft.begin_turn(clock, WallTime(0));
    raft.step(input);
    let effects = raft.finish_turn();
    raft.replica.config.election = configured;
    effects
}

/// Whether the input is about who leads next.
pub(crate) fn is_election(input: &Input) -> bool {
    let asks = |message: &Message| matches!(message, Message::PreVote(_) | Message::RequestVote(_));
    match input {
        Input::Timeout => true,
        Input::Message { message, .. } => asks(message),
        _ => false,
    }
}
