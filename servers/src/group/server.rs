//! The server: it holds the state object, passes inputs to it, and performs the effects. A turn
//! receives events, steps the state, performs the effects, applies committed entries, and replies.
//!
//! Synchronous: no clock, no I/O, no tasks. A driver passes in events and the time, and empties the
//! outbox; the same events always lead to the same outbox. Must never take a decision of the
//! protocol: elections, votes and commitment are up to the state.

mod admin;
mod background;
mod backups;
mod events;
mod health;
mod health_evidence;
mod incarnation;
mod member_health;
mod memory;
mod on_disk;
mod read_only_turns;
mod reads;
mod requests;
mod slow_machine;
mod snapshots;
mod standby;
pub mod status;
mod versions;
mod voter_observations;
mod witness;

use messages::{Content, LogTime, Message, NodeId, Term};
use states::{Effects, Input, Raft, Replica, Role, Time, WallTime, Write};

pub use self::events::Event;
use self::read_only_turns::Routine;
use crate::group::admin::requests::{ADMIN_REQUEST, Order};
use crate::group::admin::{AdminTables, levels};
use crate::group::api::Outcome;
use crate::group::apply::applier::{Applier, Change};
use crate::group::apply::replay::Replay;
use crate::group::background::BackgroundTask;
use crate::group::health::HealthTables;
use crate::group::outbox::{Job, Outbox, Parcels};
use crate::group::peers::Peers;
use crate::group::requests::RequestTables;
use crate::group::requests::no_ops::NO_OP;
use crate::group::requests::pending::RequestStage;
use crate::group::requests::proposals::refused;
pub use crate::group::settings::{ServerSettings, WITNESS_LOG};
use crate::group::snapshots::{Replicated, SnapshotTables};
use crate::group::trace;
use crate::machine::StateMachine;
use crate::storage::snapshot_files::Whole;

/// One group's replica on one node: rules, state machine and waiting requests.
pub struct Server<M> {
    settings: ServerSettings,
    raft: Raft,
    applier: Applier<M>,
    replay: Replay,
    requests: RequestTables,
    snapshots: SnapshotTables<M>,
    health: HealthTables,
    admin: AdminTables,
    peers: Peers,
    outbox: Outbox,
    routine: Routine,
    /// The time of this turn.
    now: Time,
    /// This node's wall clock at that time.
    wall: WallTime,
    /// Log time in this turn, if this node leads.
    log_time: Option<LogTime>,
    /// Recovery has cut a tail off the log. The wait for other nodes that hold the tail begins with
    /// the first turn, since loading a snapshot may take longer than that wait.
    pub(crate) has_cut_tail: bool,
}

impl<M: StateMachine> Server<M> {
    /// Creates a server from what was recovered from disk. State machine and sessions are as in the
    /// snapshot there, whose file has `snapshot_size` bytes, or nothing was applied to them.
    pub fn new(
        settings: ServerSettings,
        mut replica: Replica,
        replicated: Replicated<M>,
        snapshot_size: u64,
        now: Time,
        wall: WallTime,
    ) -> Server<M> {
        let mut applier = Applier::new(replicated, replica.snapshot());
        if !settings.kind.holds_data() {
            replica.begin_as_witness(settings.witness_log, settings.abandon_after);
            replica.config.kept_bytes = 0;
            applier.is_stateless = true;
        }
        applier.set_node(replica.id, settings.incarnation);
        applier.version = settings.version.max(1);
        let is_on_disk = applier.machine.on_disk().is_some();
        let snapshots = SnapshotTables::new(&settings, &replica, snapshot_size, is_on_disk);
        let health = HealthTables::new(&settings, &replica, now);
        replica.config.pinned_bytes = snapshots.own.log_limit();
        replica.pins_for_absent = is_on_disk;
        replica.stand_back(health.own.withholds_data());
        let mut server = Server {
            requests: RequestTables::new(&settings, replica.config.heartbeat),
            raft: Raft::new(replica, now, wall),
            applier,
            replay: Replay::new(settings.resident_bytes),
            snapshots,
            health,
            admin: AdminTables::new(settings.priority, now),
            peers: Peers::default(),
            outbox: Outbox::default(),
            routine: Routine::default(),
            now,
            wall,
            log_time: None,
            has_cut_tail: false,
            settings,
        };
        server.note_divergence();
        server
    }

    /// Begins a turn: passes events through the rules. Afterwards the outbox has the messages and
    /// writes that others wait for; they may leave before [`apply`](Server::apply) ends the turn.
    /// The caller must read the time after it has gathered the events ("Messages before the clock"
    /// in `docs/internals/design.md`). Without events, the call only handles deadlines.
    pub fn receive(&mut self, now: Time, wall: WallTime, events: impl IntoIterator<Item = Event>) {
        self.begin_turn(now, wall);
        self.take_inputs(events);
        self.prepare_for_requests();
        self.advance_requests();
        self.advance_snapshots();
        self.advance_log_time();
        self.fire_timer();
        self.advance_admin();
        self.advance_handshakes();
        let effects = self.raft.finish();
        self.perform(effects);
    }

    /// Sets the clocks and the budgets, and evicts applied entries from memory.
    fn begin_turn(&mut self, now: Time, wall: WallTime) {
        (self.now, self.wall) = (self.now.max(now), wall);
        self.raft.replica.evict(self.applier.applied(), self.resident_bytes());
        if std::mem::take(&mut self.has_cut_tail) {
            self.raft.replica.begin_cut(self.now);
        }
        self.raft.begin(self.now, wall);
        self.requests.lease_reads_left = self.settings.apply_budget;
        self.applier.begin_turn();
    }

    /// Handles the events, and only then the rules' timeout, which an event may have put off.
    fn take_inputs(&mut self, events: impl IntoIterator<Item = Event>) {
        let mut is_empty = true;
        for event in events {
            is_empty = false;
            self.routine.note(&event);
            self.on_event(event);
        }
        if is_empty {
            self.routine.interrupt(); // a deadline has come, or the driver has changed something
        }
        if self.state().deadline().is_some_and(|deadline| deadline <= self.now) {
            self.step(Input::Timeout);
        }
    }

    /// Takes the rare steps that must precede new requests: after a rollback of the data directory,
    /// after a restore, in a new cluster, and during an upgrade of the application.
    fn prepare_for_requests(&mut self) {
        self.exceed_logged_incarnation();
        self.install_if_unloaded();
        self.raise_first_level();
        self.raise_version();
    }

    /// Ends a turn: applies committed entries within the budget, and replies to the requests that
    /// are finished or have timed out. May be called again if there is more to apply.
    pub fn apply(&mut self) {
        let commit = self.health.digests.stop_before(self.applicable());
        let budget = self.settings.apply_budget;
        let now = self.time_for_reads();
        let log = self.raft.replica.log();
        for finished in self.applier.apply(log, &self.requests.pending, commit, budget, now) {
            self.on_finished(finished);
        }
        for id in self.requests.pending.due(self.now) {
            if self.requests.pending.get(id).is_some_and(|request| request.expires <= self.now) {
                self.time_out(id);
            }
        }
        self.admin.requests.settle(
            self.now,
            self.applier.applied(),
            self.applier.level(),
            &self.raft,
        );
        self.send_answers();
        if self.take_bookkeeping() {
            self.look_after_health();
            self.update_vitals();
            self.update_observations();
            self.follow_standbys();
        }
        self.update_timer();
        let (log, commit) = (self.raft.replica.log(), self.raft.replica.commit_index());
        self.outbox.tasks.extend(self.replay.task(log, commit, &self.applier));
        self.take_snapshot_if_due();
    }

    /// Returns where changes of the state machine are recorded, if they are.
    pub fn changes(&mut self) -> &mut Option<Vec<Change>> {
        &mut self.applier.changes
    }

    /// Returns the work that is to be done. The driver empties it during each turn and after it.
    pub fn outbox(&mut self) -> &mut Outbox {
        &mut self.outbox
    }

    /// Returns the time when `receive` should be called even if nothing happens. A time in the past
    /// means at once.
    pub fn deadline(&self) -> Option<Time> {
        if self.has_more() {
            return Some(Time(0));
        }
        let deadlines = [
            self.state().deadline(),
            self.requests.pending.deadline(),
            self.requests.questions.deadline(),
            self.snapshots.sending.deadline(),
            self.no_op_deadline(),
            self.log_time.and_then(|time| self.requests.timers.deadline(self.now, time)),
            self.admin.requests.deadline(),
            self.requests.long_replies.deadline(),
            self.health.handshake.deadline(self.replica()),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns whether the last turn left work that only needs another turn.
    pub fn has_more(&self) -> bool {
        self.requests.place_again
            || self.snapshots.sending.has_more()
            || self.health.handshake.has_more()
            || self.health.digests.has_more()
            || !self.requests.no_ops.held().is_empty()
            || self.has_more_to_apply()
    }

    /// Returns whether `apply` stopped because its budget was used up.
    pub fn has_more_to_apply(&self) -> bool {
        self.applier.has_more(self.applicable())
    }

    /// Transfers leadership if this node leads, since it is about to stop. Until then it serves on.
    pub fn retire(&mut self) {
        if !std::mem::replace(&mut self.admin.is_retiring, true)
            && self.state().role() == Role::Leader
        {
            self.health.handshake.exchange_kept(&self.raft); // while it knows what the others have
            self.administer(Order::HandOver(None));
        }
    }

    /// Refuses all later batches as `Stopped`, and those that nobody has taken yet. A leader
    /// transfers leadership.
    pub fn stop(&mut self) {
        self.retire();
        if !std::mem::replace(&mut self.admin.is_stopping, true) {
            self.health.handshake.exchange_kept(&self.raft);
        }
        for id in self.requests.pending.of_clients() {
            if let RequestStage::Unplaced { .. } = self.requests.pending[id].stage {
                self.reply(id, refused(&self.requests.pending[id], Outcome::Stopped));
            }
        }
    }

    /// Returns whether no client of this node waits, nor another node for a reply, no other node is
    /// taking the leadership over, and nothing is left to tell the others.
    pub fn is_idle(&self) -> bool {
        self.requests.pending.count() == 0
            && self.requests.long_replies.count() == 0
            && !(self.state().role() == Role::Leader && self.admin.requests.has_transfer())
            && !self.health.handshake.has_more()
    }

    /// Replies to every client that still waits, as if its time were over.
    pub fn abandon(&mut self) {
        for id in self.requests.pending.of_clients() {
            self.time_out(id);
        }
    }

    fn fire_timer(&mut self) {
        let proposal = self.log_time.and_then(|time| self.requests.timers.input(self.now, time));
        self.step(proposal);
    }

    fn update_timer(&mut self) {
        match self.log_time.is_some() && !self.health.own.withholds_data() {
            true => self.requests.timers.update(self.raft.replica.log(), &self.applier),
            false => self.requests.timers.clear(),
        }
    }

    /// Passes an input, if there is one, to the state object, which the next state replaces.
    fn step(&mut self, input: impl Into<Option<Input>>) {
        let Some(input) = input.into() else { return };
        trace::received(&self.raft.replica, self.state(), &input);
        self.raft.step(input);
        self.note_divergence();
        if self.settings.rises
            && let Some(record) = levels::bootstrap_input(&self.raft)
        {
            self.raft.step(record);
        }
    }

    /// Performs the effects of a turn, except `commit`: `apply` applies the log.
    fn perform(&mut self, mut effects: Effects) {
        if self.settings.is_detached {
            (effects.sends, effects.promises) = Default::default();
        }
        let Effects {
            sends,
            write,
            promises,
            answers,
            commit: _,
            fetches,
            snapshots,
            receive,
            restore,
            install,
            decisions,
        } = effects;
        let keep = install.map(|meta| self.install(&meta));
        for (to, term, message) in sends {
            trace::sent(&self.raft.replica, to, &message);
            self.send(to, Content::Raft { term, message });
        }
        self.queue_write(keep, write, promises);
        self.outbox.tasks.extend(fetches.into_iter().map(BackgroundTask::Fetch));
        self.queue_for_snapshot(snapshots);
        self.receive_parts(&receive);
        if let Some(meta) = restore {
            self.begin_restore(&meta);
        }
        for (id, answer) in answers {
            match id {
                NO_OP => self.on_no_op(answer),
                ADMIN_REQUEST => self.admin.requests.on_answer(answer),
                _ => self.on_answer(id, answer),
            }
        }
        if !decisions.is_empty() {
            self.routine.interrupt();
        }
        self.outbox.decisions.extend(decisions);
        self.remove_obsolete();
        self.send_answers();
    }

    /// Gives the writer what the turn has to store, with the messages that must wait for that.
    fn queue_write(
        &mut self,
        keep: Option<Whole>,
        write: Option<Write>,
        promises: Vec<(NodeId, Term, Message)>,
    ) {
        let group = self.settings.group;
        let known_incarnations = self.health.handshake.take_changed(&self.raft.replica);
        let told = self.health.handshake.take_promises();
        if write.is_some()
            || known_incarnations.is_some()
            || !(promises.is_empty() && told.is_empty())
        {
            let mut parcels = Parcels::default();
            for (to, content) in told {
                parcels.add(to, group, content);
            }
            for (to, term, message) in promises {
                trace::sent(&self.raft.replica, to, &message);
                parcels.add(to, group, Content::Raft { term, message });
            }
            self.outbox.jobs.push(Job {
                keep,
                write,
                known_incarnations,
                promises: parcels.take(),
            });
        }
    }

    fn send(&mut self, to: NodeId, content: Content) {
        self.outbox.sends.add(to, self.settings.group, content);
    }
}
