//! One simulated node: the production server, gate and log, on a simulated disk and virtual time.
//! Of these only the disk survives a crash; what else a `Node` keeps is for the checks.

mod bad_sectors;
mod clients;
mod clocks;
mod cluster;
mod database;
mod dialing;
mod directory;
mod disk_io;
mod driver_io;
mod health;
mod history;
mod startup;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use messages::{Boot, Envelope, LogIndex, NodeId};
use servers::group::admin::requests::Order;
use servers::group::api::{Outcome, Token};
use servers::group::background::BackgroundTask;
use servers::group::outbox::{Job, Parcel};
use servers::group::server::{Event, Server};
use servers::machine::StateMachine;
use servers::node::turn;
use servers::peers::gate::{Gate, RefusalCounts};
use servers::storage::snapshot_files::SnapshotFiles;
use servers::storage::{self, Disk};
use servers::transport::{Change, Lane};
use states::{Decision, Replica, Role, Time};

use self::clocks::Pause;
pub(crate) use self::driver_io::EPOCH;
use self::driver_io::SimulatedTurnInputs;
use crate::checks::Violation;
use crate::disk::SimulatedDisk;
use crate::durable_state::{self, DurableState};
use crate::lifecycle::Process;
use crate::overload::is_abandoned;
use crate::recording_machine::Recorder;
use crate::turns::Effect;
use crate::write_history::WriteHistory;

pub use self::cluster::Cluster;
pub use self::startup::StartResult;

/// A node, running or not.
pub struct Node<M> {
    /// Its name in traces.
    pub id: NodeId,
    pub(crate) process: Option<Process>,
    disk: SimulatedDisk,
    /// Number of times that it was started.
    run: u32,
    /// A record of what must be durable on its disk.
    promises: DurableState,
    /// Changes of what is durable since the last `take_change`.
    change: durable_state::Change,
    /// An older copy of its disk.
    older: Option<directory::OlderDisk>,
    /// If the node's disk is an older copy, a bit mask of its *informants*: the hosts that know a
    /// newer incarnation of it, and so can detect the rollback.
    informants: Option<u32>,
    /// The batches written to its log; kept only if its disk is to be damaged.
    write_history: Option<WriteHistory>,
    flips: health::Flips,
    /// The incarnation with which its present directory last started.
    incarnation: Boot,
    /// The highest incarnation of its ended processes, on any of its directories.
    highest_incarnation: Boot,
    /// How much faster its clock runs than the world's, in ten-thousandths.
    drift: u32,
    /// Total time for which its clock stood still.
    behind: u64,
    paused: Option<Pause>,
    /// The node's clock when its last pause began. Only set between the end of that pause and the
    /// next turn.
    woken: Option<u64>,
    /// Whether the simulator is injecting failures into the node's disk.
    disk_fails: bool,
    /// Whether a write has completed after waiting for disk space.
    waited_for_room: bool,
    /// The time until which the node's syncs are slow.
    gray_until: u64,
    /// Offset of its wall clock, microseconds.
    wall: i64,
    up: Option<Up<M>>,
}

/// A running node: everything that a crash loses.
struct Up<M> {
    server: Server<Recorder<M>>,
    gate: Gate,
    rounds: storage::GroupCommit<SimulatedDisk>,
    snapshot_files: SnapshotFiles<SimulatedDisk>,
    history: history::History,
    /// The files that were there at its start. A real directory loses the unfinished ones then.
    found: Vec<String>,
    /// Tasks for the background worker.
    tasks: VecDeque<BackgroundTask>,
    /// Whether a step of the background worker is scheduled.
    keeping: bool,
    /// The newest incarnation of each peer that the gate has admitted.
    heard: BTreeMap<NodeId, Boot>,
    /// The connections that other processes have opened to it.
    inbound: Vec<dialing::Connection>,
    /// When the node next checks for peers to reconnect to.
    redials_at: u64,
    mailbox: Vec<Event>,
    /// The node's clock when the last event of the mailbox arrived.
    newest: u64,
    /// Changes of its connections that the server has not taken yet.
    changes: VecDeque<Change>,
    /// Events gathered by a turn that was paused before it read the clock.
    gathered: Option<Vec<Event>>,
    /// Effects that a pause or crash kept the node from performing.
    undone: VecDeque<Effect>,
    queued: VecDeque<Job>,
    /// Whether the first of the queued jobs waits for disk space.
    stalled: bool,
    syncing: bool,
    /// Whether a sync returned while the node was paused.
    sync_waits: bool,
    /// When its next turn is, if one is scheduled.
    turn_at: Option<u64>,
    waiting: BTreeMap<Token, usize>,
    next_token: u64,
    /// Whether keep-alive messages were sent for the node since its last turn.
    was_busy: bool,
    committed: LogIndex,
}

/// The result of a turn: effects to perform, and what changed.
pub struct TurnResult {
    /// Number of events taken, at least one.
    pub inputs: u64,
    /// Frames that may leave at once.
    pub sends: Vec<Parcel>,
    /// The jobs that the turn has issued.
    pub jobs: Vec<Job>,
    /// Tasks for the background worker.
    pub tasks: Vec<BackgroundTask>,
    /// Outcomes by the number of the client.
    pub replies: Vec<(usize, Outcome)>,
    /// The decisions that were made in the turn.
    pub decisions: Vec<Decision>,
    /// The node's role after the turn.
    pub role: Role,
    /// How often the node was started.
    pub run: u32,
    /// The node's commit index before the turn.
    pub committed_before: LogIndex,
}

impl<M: StateMachine> Node<M> {
    /// Returns whether the node's process is running, even if it is paused.
    pub fn is_up(&self) -> bool {
        self.up.is_some()
    }

    /// Ends the process. Returns the clients whose batches are lost with it.
    pub fn kill(&mut self) -> Vec<usize> {
        self.paused = None;
        self.woken = None;
        self.disk_fails = false;
        self.disk.heal();
        self.highest_incarnation = self.highest_incarnation.max(self.incarnation());
        let Some(up) = self.up.take() else { return Vec::new() };
        let unanswered = up.undone.into_iter().filter_map(|effect| match effect {
            Effect::Reply(client, _) => Some(client),
            Effect::Send(_) | Effect::Queue(_) | Effect::Keep(_) => None,
        });
        up.waiting.into_values().chain(unanswered).collect()
    }

    /// Keeps the effects that a pause or crash prevents.
    pub(crate) fn defer_effects(&mut self, effects: VecDeque<Effect>) {
        if let Some(up) = &mut self.up {
            up.undone = effects;
        }
    }

    /// Returns the effects that a pause has prevented.
    pub(crate) fn take_deferred_effects(&mut self) -> VecDeque<Effect> {
        self.up.as_mut().map(|up| std::mem::take(&mut up.undone)).unwrap_or_default()
    }

    /// Submits an admin request to its server. Nobody waits for the result.
    pub fn administer(&mut self, order: Order) {
        if let Some(up) = &mut self.up {
            up.server.administer(order);
        }
    }

    /// Receives a frame. Returns false if it is lost, or refused by the gate. The gate must refuse
    /// a frame that is `corrupt`, or of an earlier incarnation than it has admitted of the same
    /// sender.
    pub fn receive_frame(
        &mut self,
        now: u64,
        frame: &[u8],
        corrupt: bool,
    ) -> Result<bool, Violation> {
        if self.paused.as_ref().is_some_and(|pause| pause.deaf) {
            return Ok(false);
        }
        let clock = self.clock(now);
        let Some(up) = &mut self.up else { return Ok(false) };
        let refused = up.gate.refused().total();
        let Some((from, incarnation, envelopes)) = up.gate.admit(&Bytes::copy_from_slice(frame))
        else {
            up.mailbox.extend(up.gate.take_outdated());
            return match up.gate.refused().total() - refused {
                1 => Ok(false),
                _ => Err(format!("gate: {} refused a frame and did not count it", self.id)),
            };
        };
        if corrupt {
            return Err(format!("gate: {} let a frame in that was changed on its way", self.id));
        }
        let newest = up.heard.entry(from).or_insert(incarnation);
        if incarnation < *newest {
            return Err(format!(
                "gate: {} let {from}'s boot {incarnation} in after {newest}",
                self.id
            ));
        }
        *newest = incarnation;
        up.newest = clock;
        up.mailbox.push(Event::Envelopes { from, incarnation, envelopes });
        Ok(true)
    }

    /// Whether the gate has admitted a later incarnation of a running node, and so drops its
    /// frames.
    pub fn rejects(&self, other: &Self) -> bool {
        let newest = self.up.as_ref().and_then(|up| up.heard.get(&other.id));
        other.is_up() && newest.is_some_and(|newest| other.incarnation() < *newest)
    }

    /// Receives the change of a connection. Returns false if the run that it belongs to is over.
    pub fn receive_connection_change(&mut self, run: u32, change: Change) -> bool {
        let Some(up) = self.up.as_mut().filter(|_| run == self.run) else { return false };
        up.changes.push_back(change);
        true
    }

    /// Peers whose lost connections its server has not taken yet.
    pub fn lost_peers(&self) -> impl Iterator<Item = NodeId> {
        let changes = self.up.iter().flat_map(|up| &up.changes);
        changes.filter_map(|change| match change {
            Change::Lost(peer) => Some(*peer),
            Change::Found(_) => None,
        })
    }

    /// Schedules a turn. Returns the run that it belongs to, or `None` if the node is down or has
    /// an earlier turn scheduled.
    pub fn request_turn(&mut self, at: u64) -> Option<u32> {
        let up = self.up.as_mut()?;
        if up.turn_at.is_some_and(|due| due <= at) {
            return None;
        }
        up.turn_at = Some(at);
        Some(self.run)
    }

    /// Events that have arrived since its last turn.
    pub fn mailbox(&self) -> &[Event] {
        self.up.as_ref().map_or(&[], |up| &up.mailbox)
    }

    /// Events that its next turn will take.
    pub fn next_turn_events(&self) -> &[Event] {
        let gathered = self.up.as_ref().and_then(|up| up.gathered.as_deref());
        gathered.unwrap_or_else(|| self.mailbox())
    }

    /// Whether the turn that this run has scheduled for `now` is still due.
    pub fn is_due(&self, run: u32, now: u64) -> bool {
        let wanted = self.up.as_ref().and_then(|up| up.turn_at);
        run == self.run && wanted == Some(now)
    }

    /// Gathers the events of the next turn, which a pause then interrupts before it reads the
    /// clock. A turn that is paused again keeps them. Returns false if the node is down or paused.
    pub fn gather_early(&mut self) -> bool {
        let Some(up) = self.up.as_mut().filter(|_| self.paused.is_none()) else { return false };
        up.gathered.get_or_insert_with(|| std::mem::take(&mut up.mailbox));
        true
    }

    /// Runs one event loop iteration with all events that have arrived. Returns `None` if the node
    /// is down or paused.
    pub fn turn(&mut self, now: u64) -> Result<Option<TurnResult>, Violation> {
        let clock = self.clock(now);
        let (id, run) = (self.id, self.run);
        let Some(up) = &mut self.up else { return Ok(None) };
        up.turn_at = None;
        if self.paused.is_some() {
            return Ok(None);
        }
        let early = up.gathered.take();
        let inputs = early.as_ref().unwrap_or(&up.mailbox).len().max(1) as u64;
        let before = self.woken.take().unwrap_or(clock);
        let mut edges = SimulatedTurnInputs {
            early,
            mailbox: &mut up.mailbox,
            changes: &mut up.changes,
            drained: false,
            gathered: false,
            before,
            after: clock,
            wall: self.wall,
            read: None,
        };
        if std::mem::take(&mut up.was_busy) {
            up.server.note_busy(Time(clock));
        }
        up.server.check_waiting_writes(|token| {
            up.waiting.get(&token).copied().is_some_and(is_abandoned)
        });
        turn::take(&mut up.server, &mut edges, &mut Vec::new())?;
        let read = edges.read.unwrap_or(0);
        up.server.apply();
        drop(up.server.finished_admin_requests());
        if read < up.newest {
            return Err(format!(
                "clock: {id} takes what came at {} as if it came at {read}",
                up.newest
            ));
        }
        let outbox = up.server.outbox();
        let sends = outbox.sends.take();
        let jobs = std::mem::take(&mut outbox.jobs);
        let tasks = std::mem::take(&mut outbox.tasks);
        let decisions = std::mem::take(&mut outbox.decisions);
        let replies = std::mem::take(&mut outbox.replies)
            .into_iter()
            .filter_map(|(token, outcome)| Some((up.waiting.remove(&token)?, outcome)))
            .collect();
        let committed = up.server.replica().commit_index();
        let committed_before = std::mem::replace(&mut up.committed, committed);
        let role = up.server.state().role();
        self.promises
            .on_turn(clock, self.is_at_rest() && jobs.is_empty() && !self.has_disk_fault());
        self.check_health(&tasks)?;
        Ok(Some(TurnResult {
            inputs,
            sends,
            jobs,
            tasks,
            replies,
            decisions,
            role,
            run,
            committed_before,
        }))
    }

    /// Returns the simulated time at which the server needs a turn even if no event arrives.
    pub fn deadline(&self) -> Option<u64> {
        let deadline = self.up.as_ref()?.server.deadline()?;
        Some(self.world_time(deadline) + 1)
    }

    /// Returns whether the node believes that it is the leader.
    pub fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    /// Returns the node's role, or follower if the node is down.
    pub fn role(&self) -> Role {
        self.up.as_ref().map_or(Role::Follower, |up| up.server.state().role())
    }

    /// Returns the node's server, or `None` if the node is down.
    pub fn server(&self) -> Option<&Server<Recorder<M>>> {
        self.up.as_ref().map(|up| &up.server)
    }

    /// Returns the node's server, or `None` if the node is down.
    pub fn server_mut(&mut self) -> Option<&mut Server<Recorder<M>>> {
        self.up.as_mut().map(|up| &mut up.server)
    }

    /// Changes of what is durable since the last call.
    pub fn take_change(&mut self) -> durable_state::Change {
        std::mem::take(&mut self.change)
    }

    /// Number of its log's segments.
    pub fn segment_count(&self) -> usize {
        let names = self.disk.list().unwrap_or_default();
        names.iter().filter(|name| name.ends_with(".log")).count()
    }

    /// Whether the first segment of its log is gone.
    pub fn has_dropped_segments(&self) -> bool {
        let names = self.disk.list().unwrap_or_default();
        !names.iter().any(|name| name.starts_with("0000000001-"))
    }

    /// Whether the newest segment of its log lies in a file that held an older one.
    pub fn is_log_in_used_file(&self) -> bool {
        self.disk.is_log_in_used_file()
    }

    /// Returns the node's newest incarnation.
    pub fn incarnation(&self) -> Boot {
        self.server().map_or(self.incarnation, Server::incarnation)
    }

    /// Returns how often the node was started.
    pub fn start_count(&self) -> u32 {
        self.run
    }

    /// Returns whether the node's process is paused.
    pub fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    /// Returns whether the node is running and not paused.
    pub fn is_awake(&self) -> bool {
        self.is_up() && self.paused.is_none()
    }

    /// Frames that its gate has refused since it was started.
    pub fn refused_frames(&self) -> RefusalCounts {
        self.up.as_ref().map(|up| up.gate.refused()).unwrap_or_default()
    }

    /// A record of what must be durable on its disk.
    pub fn durable_state(&self) -> &DurableState {
        &self.promises
    }

    /// Returns the Raft state that is common to all roles, or `None` if the node is down.
    pub fn replica(&self) -> Option<&Replica> {
        self.up.as_ref().map(|up| up.server.replica())
    }

    /// Reports to its server that these envelopes were certainly not sent.
    pub fn report_unsent(&mut self, to: NodeId, envelopes: &[Envelope]) {
        if let Some(up) = &mut self.up {
            up.server.on_send_failed(to, envelopes);
        }
    }

    /// Encodes a frame to be sent, and checks that what it promises is durable.
    pub fn encode_frame(
        &self,
        to: NodeId,
        lane: Lane,
        envelopes: &[Envelope],
    ) -> Result<Vec<u8>, Violation> {
        for envelope in envelopes {
            self.promises.on_sent(self.id, to, &envelope.content)?;
        }
        let up = self.up.as_ref().expect("only a node that runs sends");
        Ok(up.gate.encode_frame(up.server.incarnation(), to, lane, envelopes))
    }

    /// Last index, term and applied index, on which all nodes must agree in the end. `None` until
    /// the whole log is durable and applied.
    pub fn summary(&self) -> Option<(LogIndex, u64, LogIndex)> {
        let server = self.server()?;
        let log = server.replica().log();
        let facts = (log.last().index, server.replica().term().0, server.applied());
        (log.durable_index() == facts.0 && facts.2 == facts.0).then_some(facts)
    }

    /// One line about the node, for failure reports.
    pub fn describe(&self) -> String {
        match &self.up {
            None => format!("{} is down", self.id),
            Some(up) => {
                let status = up.server.status();
                format!(
                    "{} {:?} term={} leader={:?} last={} durable={} commit={} applied={} {:?}{}{}",
                    self.id,
                    status.role,
                    status.term,
                    status.leader,
                    status.last,
                    status.durable,
                    status.commit_index,
                    status.applied_index,
                    up.server.checks().own().integrity(),
                    if status.forgetful { " recovering" } else { "" },
                    if self.paused.is_some() { " paused" } else { "" }
                )
            }
        }
    }
}
