//! The server wraps the Raft state: it feeds it inputs and carries out the resulting effects. It
//! works in *turns*. A turn is one iteration of the event loop: receive events, step Raft, carry
//! out the effects, apply committed entries, and reply to clients.
//!
//! The server is synchronous and deterministic: it has no clock, I/O or tasks. A driver passes in
//! events and the time, and drains the outbox; the same events always produce the same outbox. The
//! server must never make a protocol decision: elections, votes and commitment are up to the Raft
//! state.

/// Borrows a `ClusterView` from a server's fields one by one, so that its parts can still be
/// changed.
macro_rules! view {
    ($server:ident) => {
        crate::group::view::ClusterView {
            settings: &$server.settings,
            raft: &$server.raft,
            peers: &$server.peers,
            now: $server.now,
            led_since: $server.led_since,
        }
    };
}

mod admin;
mod admission;
mod background;
mod deploys;
mod events;
mod health;
mod incarnation;
mod leadership;
mod memory;
mod parts;
mod read_only_turns;
mod reads;
mod requests;
mod shutdown;
mod slow_machine;
mod snapshots;
pub mod status;

use messages::{Content, Entry, LogTime, Message, NodeId, Term};
use states::{DiskReadRange, Effects, Input, Raft, Replica, Time, WallTime, Write};

pub use self::events::Event;
use self::read_only_turns::BookkeepingSchedule;
use crate::group::admin::AdminTables;
use crate::group::admin::requests::ADMIN_REQUEST;
use crate::group::admission::Admission;
use crate::group::apply::applier::{Applier, Change};
use crate::group::apply::replay::Replay;
use crate::group::background::BackgroundTask;
use crate::group::deploys::{Deploys, holds_commands, publish_outcomes};
use crate::group::health::HealthTables;
use crate::group::integrity::DataChecks;
use crate::group::integrity::local_state::HealthEvent;
use crate::group::leadership::LeadershipTables;
use crate::group::outbox::{Job, Outbox, Parcels};
use crate::group::peers::Peers;
use crate::group::requests::RequestTables;
use crate::group::requests::no_ops::NO_OP;
pub use crate::group::settings::{ServerSettings, WITNESS_LOG};
use crate::group::snapshots::{ReplicatedState, SnapshotState};
use crate::group::trace;
use crate::machine::StateMachine;
use crate::storage::WalError;
use crate::storage::snapshot_files::Whole;

/// One node's replica of a Raft group: the Raft state, the state machine and the pending requests.
/// It does no I/O. In each iteration of the event loop (a *turn*), a driver calls
/// [`receive`](Server::receive) and [`apply`](Server::apply), and drains the
/// [`outbox`](Server::outbox).
pub struct Server<M> {
    settings: ServerSettings,
    raft: Raft,
    /// Owns the state machine, and applies committed entries and reads to it.
    applier: Applier<M>,
    /// Schedules the loading of log entries that startup left on disk, so that they can be applied.
    startup_log_replay: Replay,
    /// The pending requests of clients and of other nodes.
    requests: RequestTables,
    /// Keeps writes out of the log while earlier ones have enough work for the state machine.
    admission: Admission,
    snapshots: SnapshotState<M>,
    /// Finds diverged data and corrupt files.
    checks: DataChecks,
    /// Which members are healthy, and whether a data directory was rolled back.
    health: HealthTables,
    /// Keeps an application's new program from changing what was acknowledged.
    deploys: Deploys,
    /// State of leadership transfers, membership changes and upgrades.
    admin: AdminTables,
    /// The facts from which a leader decides whether another voter should lead.
    leadership: LeadershipTables,
    /// Information about other nodes that Raft itself does not track, such as their incarnations.
    peers: Peers,
    outbox: Outbox,
    /// Tracks whether periodic bookkeeping is due, so that read-only turns can skip it.
    bookkeeping_schedule: BookkeepingSchedule,
    /// Monotonic time at the start of the current event loop iteration.
    now: Time,
    /// This node's wall-clock time at the start of the current event loop iteration.
    wall_time: WallTime,
    /// Current value of the replicated clock that timestamps log entries. `None` unless this node
    /// is the leader.
    leader_log_time: Option<LogTime>,
    /// Since when this node leads, if it does.
    led_since: Option<Time>,
    /// Whether crash recovery truncated the end of the log. If so, the node waits for a limited
    /// time for peers that still have those entries. This flag defers the start of that wait to the
    /// first `receive` call, because loading a snapshot may take longer than the wait itself.
    pub(crate) has_unreported_tail_truncation: bool,
}

impl<M: StateMachine> Server<M> {
    /// Creates a server from the state that was recovered from disk. `replicated` holds the state
    /// machine and client sessions: restored from the replica's snapshot, or in their initial state
    /// if there is none. `snapshot_size` is the size of the snapshot file in bytes.
    pub fn new(
        settings: ServerSettings,
        mut replica: Replica,
        replicated: ReplicatedState<M>,
        snapshot_size: u64,
        now: Time,
        wall_time: WallTime,
    ) -> Server<M> {
        let mut applier = Applier::new(replicated, replica.snapshot());
        if !settings.kind.holds_data() {
            replica.init_as_witness(settings.witness_log, settings.abandon_after);
            replica.config.kept_bytes = 0;
            applier.is_stateless = true;
        }
        applier.set_node(replica.id, settings.incarnation);
        applier.set_program(settings.program());
        let is_on_disk = applier.machine.hosting_mut().on_disk().is_some();
        let snapshots = SnapshotState::new(&settings, &replica, snapshot_size, is_on_disk);
        let (checks, health) =
            (DataChecks::new(&settings, now), HealthTables::new(&settings, &replica, now));
        replica.config.pinned_bytes = snapshots.local.log_retention_bytes();
        replica.retains_log_for_offline_followers = is_on_disk;
        replica.set_campaigning_disabled(checks.own().is_wrong_or_suspect());
        let mut server = Server {
            requests: RequestTables::new(&settings, replica.config.heartbeat),
            admission: Admission::new(settings.client_timeout, replica.config.append_bytes),
            raft: Raft::new(replica, now, wall_time),
            applier,
            startup_log_replay: Replay::new(settings.resident_bytes),
            snapshots,
            checks,
            health,
            deploys: Deploys::default(),
            admin: AdminTables::new(&settings, now),
            leadership: LeadershipTables::new(&settings),
            peers: Peers::default(),
            outbox: Outbox::new(settings.group),
            bookkeeping_schedule: BookkeepingSchedule::default(),
            now,
            wall_time,
            leader_log_time: None,
            led_since: None,
            has_unreported_tail_truncation: false,
            settings,
        };
        server.note_divergence();
        server
    }

    /// Replays the sessions up to the database's position. Must be called before the first turn.
    pub(crate) fn replay_sessions(
        &mut self,
        read: impl FnMut(DiskReadRange) -> Result<Vec<Entry>, WalError>,
    ) -> Result<(), WalError> {
        self.applier.replay(self.raft.replica.log(), read)
    }

    /// Runs the first half of an event loop iteration: handles the events and expired deadlines,
    /// and steps Raft. Afterwards the outbox holds the messages and log writes that other nodes are
    /// waiting for. The caller may dispatch them before it calls [`apply`](Server::apply).
    ///
    /// The caller must read the clock after it has gathered the events ("Messages before the clock"
    /// in `docs/internals/design.md`). Without events, the call only handles deadlines.
    pub fn receive(&mut self, now: Time, wall: WallTime, events: impl IntoIterator<Item = Event>) {
        self.begin_turn(now, wall);
        let committed_before = self.replica().commit_index();
        self.handle_events_and_timeout(events);
        self.exceed_logged_incarnation();
        self.install_if_unloaded();
        self.advance_deploys();
        self.advance_leadership();
        self.advance_requests();
        self.advance_snapshots();
        self.advance_log_time();
        self.propose_due_timer_command();
        self.advance_admin();
        self.health.handshake.advance(view!(self), self.applier.level());
        if self.admission.has_slow_entries() {
            // Otherwise the followers would begin to apply them only when the next entries arrive.
            self.raft.announce_commit();
        }
        let effects = self.raft.finish_turn();
        self.perform_effects(effects);
        self.leadership.trials.count_committed(committed_before, &self.raft);
    }

    /// Prepares an event loop iteration: updates the clocks, resets the per-iteration work budgets,
    /// and evicts applied entries from the in-memory log.
    fn begin_turn(&mut self, now: Time, wall: WallTime) {
        (self.now, self.wall_time) = (self.now.max(now), wall);
        let resident_bytes = self.snapshots.resident_bytes(&self.settings);
        self.raft.replica.evict_applied_entries(self.applier.applied(), resident_bytes);
        if std::mem::take(&mut self.has_unreported_tail_truncation) {
            self.raft.replica.init_with_truncated_tail(self.now);
        }
        self.raft.begin_turn(self.now, wall);
        self.requests.lease_reads_left = self.settings.apply_budget;
        self.applier.begin_turn();
    }

    /// Handles the events, and then fires Raft's timeout if it has expired. The order matters,
    /// because an event such as a heartbeat may postpone the timeout.
    fn handle_events_and_timeout(&mut self, events: impl IntoIterator<Item = Event>) {
        let mut is_empty = true;
        for event in events {
            is_empty = false;
            self.bookkeeping_schedule.record_input(&event);
            self.on_event(event);
        }
        if is_empty {
            self.bookkeeping_schedule.interrupt(); // a deadline expired, or the driver changed something
        }
        if self.state().deadline().is_some_and(|deadline| deadline <= self.now) {
            self.step(Input::Timeout);
        }
    }

    /// Runs the second half of an event loop iteration: applies committed entries, up to about
    /// `apply_budget` operations, and replies to the requests that have finished or timed out. May
    /// be called again if there is more to apply.
    pub fn apply(&mut self) {
        let commit = self.checks.digests.apply_limit(self.last_applicable_index());
        let budget = self.settings.apply_budget;
        let now = self.time_for_reads();
        if let Some(costs) = &mut self.applier.costs {
            costs.set_waiting_unknown(self.admission.has_waiting_unknown(), self.now);
        }
        let log = self.raft.replica.log();
        let results = self.applier.apply(log, &self.requests.pending, commit, budget, now);
        self.requests.place_again |= self.admission.on_applied(self.applier.applied());
        publish_outcomes(view!(self), &mut self.applier, &mut self.outbox);
        for finished in results {
            self.on_apply_result(finished);
        }
        self.finish_deploys();
        for id in self.requests.pending.due(self.now) {
            if self.requests.pending.get(id).is_some_and(|request| request.expires <= self.now) {
                self.time_out(id);
            }
        }
        self.admin.requests.complete_finished(
            self.now,
            self.applier.applied(),
            self.applier.level(),
            (&self.raft, self.requests.no_timeout_until),
        );
        self.send_long_reply_parts();
        if self.take_bookkeeping() {
            self.admin
                .upgrade
                .count_run_time(view!(self), |it| self.health.handshake.add_run_time(it));
            self.check_data();
            self.assess_members();
        }
        self.update_machine_timer();
        let (log, commit) = (self.raft.replica.log(), self.raft.replica.commit_index());
        self.outbox.tasks.extend(self.startup_log_replay.task(log, commit, &self.applier));
        if !self.checks.own().awaits_rebuild() && !self.deploys.is_state_in_question() {
            self.take_snapshot_if_due();
            publish_outcomes(view!(self), &mut self.applier, &mut self.outbox);
        }
    }

    /// Returns the buffer that records the changes applied to the state machine, for subscribers.
    /// Set it to `Some` to enable recording, or to `None` to disable it.
    pub fn change_feed_buffer_mut(&mut self) -> &mut Option<Vec<Change>> {
        &mut self.applier.changes
    }

    /// Returns the queued output for the driver: messages, disk writes, client replies and
    /// background tasks. The driver drains it after `receive` and again after `apply`.
    pub fn outbox(&mut self) -> &mut Outbox {
        &mut self.outbox
    }

    /// Returns the time at which `receive` must be called even if no event arrives. A time in the
    /// past means immediately.
    pub fn deadline(&self) -> Option<Time> {
        if self.has_immediate_work() {
            return Some(Time(0));
        }
        let deadlines = [
            self.state().deadline(),
            self.requests.pending.deadline(),
            self.requests.read_index_requests.deadline(),
            self.snapshots.sending.deadline(),
            self.no_op_deadline(),
            self.leader_log_time.and_then(|time| self.requests.timers.deadline(self.now, time)),
            self.admin.requests.deadline(),
            self.requests.long_replies.deadline(),
            self.health.handshake.deadline(self.replica()),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns whether work is left that needs no new event or deadline, so that the event loop
    /// should run again immediately.
    pub fn has_immediate_work(&self) -> bool {
        self.requests.place_again
            || self.snapshots.sending.has_more()
            || self.health.handshake.has_more()
            || self.checks.digests.has_more()
            || !self.requests.no_ops.held().is_empty()
            || self.has_more_to_apply()
    }

    /// Returns whether `apply` stopped because its budget was used up.
    pub fn has_more_to_apply(&self) -> bool {
        self.applier.has_more(self.last_applicable_index())
    }

    /// On the leader, proposes the command of the state machine's earliest timer if it is due.
    fn propose_due_timer_command(&mut self) {
        let proposal =
            self.leader_log_time.and_then(|time| self.requests.timers.input(self.now, time));
        self.step(proposal);
    }

    /// On the leader, fetches the state machine's earliest timer. Clears the timer if this node is
    /// not the leader or its data is suspect.
    fn update_machine_timer(&mut self) {
        let may_propose =
            !self.checks.own().withholds_data() && !holds_commands(self.view(), &self.applier);
        match self.leader_log_time.is_some() && may_propose {
            true => self.requests.timers.update(self.raft.replica.log(), &self.applier),
            false => self.requests.timers.clear(),
        }
    }

    /// Steps the Raft state with the input, which may change the node's role. Does nothing for
    /// `None`.
    fn step(&mut self, input: impl Into<Option<Input>>) {
        let Some(input) = input.into() else { return };
        trace::received(&self.raft.replica, self.state(), &input);
        self.raft.step(input);
        self.note_divergence();
    }

    fn note_divergence(&mut self) {
        if self.replica().is_halted() {
            self.record_finding(HealthEvent::Diverged);
        }
    }

    /// Carries out the effects that Raft produced in this event loop iteration, mostly by queueing
    /// them in the outbox. The `commit` effect is ignored, because `apply` reads the commit index
    /// itself.
    fn perform_effects(&mut self, mut effects: Effects) {
        if self.settings.is_detached {
            (effects.immediate_messages, effects.messages_after_write) = Default::default();
        }
        let Effects {
            immediate_messages,
            write,
            messages_after_write,
            answers,
            commit_index: _,
            entries_to_fetch,
            send_snapshot_to,
            incoming_snapshots_to_accept,
            snapshot_to_load_into_new_machine,
            restored_snapshot_to_activate,
            decisions,
        } = effects;
        let installed = restored_snapshot_to_activate.map(|meta| self.install(&meta));
        for (to, term, message) in immediate_messages {
            trace::sent(&self.raft.replica, to, &message);
            self.outbox.send(to, Content::Raft { term, message });
        }
        self.queue_write(installed, write, messages_after_write);
        self.outbox.tasks.extend(entries_to_fetch.into_iter().map(BackgroundTask::Fetch));
        if !send_snapshot_to.is_empty() {
            self.snapshots.queue_followers(
                view!(self),
                &self.applier,
                &mut self.outbox,
                send_snapshot_to,
            );
        }
        self.receive_parts(&incoming_snapshots_to_accept);
        if let Some(meta) = snapshot_to_load_into_new_machine {
            self.begin_restore(&meta);
        }
        for (id, answer) in answers {
            match id {
                NO_OP => self.on_no_op_answer(answer),
                ADMIN_REQUEST => self.admin.requests.on_answer(answer),
                _ => self.on_raft_answer(id, answer),
            }
        }
        if !decisions.is_empty() {
            self.bookkeeping_schedule.interrupt();
        }
        self.outbox.decisions.extend(decisions);
        self.remove_obsolete();
        self.send_long_reply_parts();
    }

    /// Queues a job for the log writer thread, if there is anything to persist or to send after it.
    /// The job holds a received snapshot to install, the log write, and the messages (`promises`)
    /// that must not be sent until both are durable.
    fn queue_write(
        &mut self,
        snapshot_to_install: Option<Whole>,
        write: Option<Write>,
        promises: Vec<(NodeId, Term, Message)>,
    ) {
        let group = self.settings.group;
        let known_incarnations = self.health.handshake.take_changed(&self.raft.replica);
        let handshakes = self.health.handshake.take_deferred_messages();
        if write.is_some()
            || known_incarnations.is_some()
            || !(promises.is_empty() && handshakes.is_empty())
        {
            let mut parcels = Parcels::default();
            for (to, content) in handshakes {
                parcels.add(to, group, content);
            }
            for (to, term, message) in promises {
                trace::sent(&self.raft.replica, to, &message);
                parcels.add(to, group, Content::Raft { term, message });
            }
            self.outbox.jobs.push(Job {
                snapshot_to_install,
                write,
                known_incarnations,
                messages_after_sync: parcels.take(),
            });
        }
    }
}
