//! The server: it holds the state object, passes inputs to it, and performs the effects. A turn
//! receives events, steps the state, performs the effects, applies committed entries, and replies.
//!
//! Synchronous: no clock, no I/O, no tasks. A driver passes in events and the time, and empties the
//! outbox; the same events always lead to the same outbox. Must never take a decision of the
//! protocol: elections, votes and commitment are up to the state.

mod admin;
mod busy;
mod events;
mod health;
mod incarnation;
mod memory;
mod on_disk;
mod requests;
mod snapshots;
pub mod status;
mod versions;
mod vitals;

use messages::{Content, Level, LogIndex, LogTime, NodeId, Term};
use states::{Effects, Input, Raft, Replica, Role, Time, WallTime};

pub use self::events::Event;
use crate::group::admin::levels;
use crate::group::admin::preference::Preference;
use crate::group::admin::requests::{Done, NotDone, ORDER, Order, Orders};
use crate::group::admin::slow_disk::SlowDisk;
use crate::group::api::Outcome;
use crate::group::apply::applier::{Applier, Change};
use crate::group::apply::replay::Replay;
use crate::group::health::digests::{Comparison, Digests};
use crate::group::health::handshake::Introductions;
use crate::group::health::own::OwnHealth;
use crate::group::health::scrub::Rereading;
use crate::group::health::vitals::{Integrity, Watermark};
use crate::group::outbox::{Job, Outbox, Parcels};
use crate::group::peers::Peers;
use crate::group::requests::forward::Copies;
use crate::group::requests::holders::Holders;
use crate::group::requests::long_replies::Answers;
use crate::group::requests::no_ops::{NO_OP, NoOps};
use crate::group::requests::pending::{Requests, Stage};
use crate::group::requests::proposals::refused;
use crate::group::requests::read_index::Questions;
pub use crate::group::settings::Settings;
use crate::group::snapshots::{Exports, Obsolete, Receiving, Replicated, Sending, Snapshots, Task};
use crate::group::trace;
use crate::machine::StateMachine;

/// One group's replica on one node: rules, state machine and waiting requests.
pub struct Server<M> {
    settings: Settings,
    raft: Raft,
    applier: Applier<M>,
    replay: Replay,
    requests: Requests,
    copies: Copies,
    questions: Questions,
    answers: Answers,
    peers: Peers,
    holders: Holders,
    introductions: Introductions,
    snapshots: Snapshots,
    /// Set if the state machine is on disk.
    exports: Option<Exports>,
    obsolete: Obsolete,
    sending: Sending,
    receiving: Receiving<M>,
    no_ops: NoOps,
    orders: Orders,
    slow_disk: SlowDisk,
    preference: Preference,
    digests: Digests,
    rereading: Rereading,
    watermark: Watermark,
    health: OwnHealth,
    outbox: Outbox,
    /// How the nodes compare their data, if they do.
    comparison: Option<Comparison>,
    /// The commit index when the leader's last snapshot could not be restored.
    unrestored_at: Option<LogIndex>,
    /// When this node next tries to hand over if it leads with wrong data or failing snapshots.
    resigns_at: Time,
    /// When this node may next propose a version of the application.
    raises_version_at: Time,
    /// Leader and term when requests were last placed.
    led_by: Option<(NodeId, Term)>,
    /// A request came back during the turn, and the next turn may be able to place it.
    place_again: bool,
    /// Log time in this turn, if this node leads.
    log_time: Option<LogTime>,
    /// Number of queries that may still run in this turn before its messages leave.
    reads_left: usize,
    /// Time until which no request times out, because this node or another was busy just before.
    patient_until: Time,
    /// The node will stop, and no longer leads if another can.
    retiring: bool,
    stopping: bool,
    /// See [`Server::brake`].
    is_braked: bool,
    /// The start has cut a tail off the log. The wait for its other holders begins with the first
    /// turn, since loading a snapshot may take longer than that wait.
    pub(crate) has_cut_tail: bool,
    now: Time,
}

impl<M: StateMachine> Server<M> {
    /// Creates a server from what was recovered from disk. State machine and sessions are as in the
    /// snapshot there, whose file has `snapshot_size` bytes, or nothing was applied to them.
    pub fn new(
        settings: Settings,
        mut replica: Replica,
        replicated: Replicated<M>,
        snapshot_size: u64,
        now: Time,
        wall: WallTime,
    ) -> Server<M> {
        let newest = replica.snapshot().map(|meta| (meta.clone(), snapshot_size));
        let snapshots = Snapshots::new(newest, &settings, replica.config.pinned_bytes);
        replica.config.pinned_bytes = snapshots.log_limit();
        let health = OwnHealth::new(settings.is_wrong, settings.lineage.is_suspect());
        replica.stand_back(health.withholds_data());
        let (heartbeat, timeout) = (replica.config.heartbeat, settings.client_timeout);
        let mut applier = Applier::new(replicated, replica.snapshot());
        applier.set_node(replica.id, settings.boot);
        applier.version = settings.version.max(1);
        replica.pins_for_absent = applier.machine.on_disk().is_some();
        let mut server = Server {
            exports: applier.machine.on_disk().map(|_| Exports::default()),
            requests: Requests::new(settings.waiting_bytes),
            copies: Copies::new(settings.boot, heartbeat, timeout),
            questions: Questions::default(),
            applier,
            replay: Replay::new(settings.resident_bytes),
            snapshots,
            sending: Sending::new(&settings, &replica.config),
            obsolete: Obsolete::default(),
            receiving: Receiving::new(),
            answers: Answers::new(&settings, heartbeat),
            peers: Peers::default(),
            holders: Holders::default(),
            introductions: Introductions::new(settings.boot, settings.lineage.clone(), &replica),
            digests: Digests::new(settings.verify_every),
            rereading: Rereading::new(settings.verify_every, now),
            watermark: Watermark::default(),
            health,
            comparison: None,
            unrestored_at: None,
            resigns_at: now,
            raises_version_at: now,
            outbox: Outbox::default(),
            raft: Raft::new(replica, now, wall),
            led_by: None,
            place_again: false,
            no_ops: NoOps::default(),
            log_time: None,
            reads_left: 0,
            patient_until: Time(0),
            orders: Orders::default(),
            slow_disk: SlowDisk::default(),
            preference: Preference::new(settings.priority),
            settings,
            retiring: false,
            stopping: false,
            is_braked: false,
            has_cut_tail: false,
            now,
        };
        server.note_divergence();
        server
    }

    /// Begins a turn: passes events through the rules. Afterwards the outbox has the messages and
    /// writes that others wait for; they may leave before [`apply`](Server::apply) ends the turn.
    /// The caller must read the time after it has gathered the events ("Messages before the clock"
    /// in `docs/internals/design.md`). Without events, the call only handles deadlines.
    pub fn receive(&mut self, now: Time, wall: WallTime, events: impl IntoIterator<Item = Event>) {
        self.now = self.now.max(now);
        self.raft.replica.shelve(self.applier.applied(), self.resident_bytes());
        if std::mem::take(&mut self.has_cut_tail) {
            self.raft.replica.begin_cut(self.now);
        }
        self.raft.begin(self.now, wall);
        self.reads_left = self.settings.apply_budget;
        self.applier.begin_turn();
        for event in events {
            self.on_event(event);
        }
        if self.state().deadline().is_some_and(|deadline| deadline <= self.now) {
            self.step(Input::Timeout);
        }
        self.exceed_logged_incarnation();
        self.end_vacancy();
        self.rise();
        self.raise_version();
        self.wake_requests();
        self.place_requests();
        self.advance_exports();
        self.advance_transfer();
        self.log_time = self.raft.log_time();
        let no_op = self.no_ops.input(self.now, self.no_op_deadline());
        self.step(no_op);
        let disk = self.slow_disk.input(self.now, &self.raft.replica);
        self.step(disk);
        if self.state().role() == Role::Leader && self.slow_disk.hands_over(self.now) {
            self.order(Order::HandOver(None));
        }
        self.step_orders();
        let is_fit = !self.retiring
            && self.integrity() == Integrity::Intact
            && !self.slow_disk.is_in_doubt();
        if let Some(leader) = self.preference.offer(self.now, &self.raft, is_fit) {
            self.send(leader, Content::Offer(self.settings.priority));
        }
        self.introductions.note_level(self.applier.level());
        self.introductions.repeat(self.now, &self.raft.replica, &self.peers);
        self.introductions.exchange_kept_if_due(self.now, &self.raft);
        let effects = self.raft.finish();
        self.perform(effects);
        self.remove_obsolete();
        self.send_answers();
    }

    /// Raises the level of a new cluster as soon as the rules allow it. Requests that have waited
    /// for the first leader come after that.
    fn rise(&mut self) {
        let replica = &self.raft.replica;
        if !self.settings.rises || replica.log().level() > Level::FIRST {
            return;
        }
        let record = levels::record(replica.log());
        let is_committed = record.is_some_and(|index| index <= replica.commit_index());
        let rises = self.introductions.remembers_rising(is_committed) || record.is_some();
        if rises && self.state().role() == Role::Leader {
            self.order(Order::RaiseLevel);
            self.step_orders();
        }
    }

    fn step_orders(&mut self) {
        while let Some(order) = self.orders.next_input(self.applier.level()) {
            self.step(order);
        }
    }

    /// Ends a turn: applies committed entries within the budget, and replies to the requests that
    /// are finished or have timed out. May be called again if there is more to apply.
    pub fn apply(&mut self) {
        let commit = self.digests.stop_before(self.applicable());
        let budget = self.settings.apply_budget;
        let now = self.present_log_time();
        let log = self.raft.replica.log();
        for finished in self.applier.apply(log, &self.requests, commit, budget, now) {
            self.on_finished(finished);
        }
        for id in self.requests.due(self.now) {
            if self.requests.get(id).is_some_and(|request| request.expires <= self.now) {
                self.time_out(id);
            }
        }
        self.orders.settle(self.now, self.applier.applied(), self.applier.level(), &self.raft);
        self.send_answers();
        self.look_after_health();
        self.update_vitals();
        let (log, commit) = (self.raft.replica.log(), self.raft.replica.commit_index());
        self.outbox.tasks.extend(self.replay.task(log, commit, &self.applier));
        self.outbox.tasks.extend(self.snapshots.take_if_due(self.now, log, &mut self.applier));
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
            self.requests.deadline(),
            self.questions.deadline(),
            self.sending.deadline(),
            self.no_op_deadline(),
            self.orders.deadline(),
            self.answers.deadline(),
            self.introductions.deadline(self.replica()),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn no_op_deadline(&self) -> Option<Time> {
        self.no_ops.deadline(self.now, self.log_time?, self.replica().log(), &self.applier)
    }

    /// Returns whether the last turn left work that only needs another turn.
    pub fn has_more(&self) -> bool {
        self.place_again
            || self.sending.has_more()
            || self.introductions.has_more()
            || self.digests.has_more()
            || !self.no_ops.held().is_empty()
            || self.has_more_to_apply()
    }

    /// Returns whether `apply` stopped because its budget was used up.
    pub fn has_more_to_apply(&self) -> bool {
        self.applier.has_more(self.applicable())
    }

    /// Gives an order. Returns its number, under which [`Server::finished_orders`] has the result.
    pub fn order(&mut self, order: Order) -> u64 {
        if let Order::Change(wanted) = &order
            && let Some(voter) = self.obstacle_to(wanted)
        {
            return self.orders.refuse(NotDone::Lags(voter));
        }
        self.orders.add(order, self.now + self.settings.client_timeout)
    }

    /// Returns the results since the last call, each with the number of its order.
    pub fn finished_orders(&mut self) -> Vec<(u64, Result<Done, NotDone>)> {
        self.orders.take_results()
    }

    /// Hands over if this node leads, since it is about to stop. Until then it serves on.
    pub fn retire(&mut self) {
        if !std::mem::replace(&mut self.retiring, true) && self.state().role() == Role::Leader {
            self.introductions.exchange_kept(&self.raft); // while it knows what the others have
            self.order(Order::HandOver(None));
        }
    }

    /// Refuses all later batches as `Stopped`, and those that nobody has taken yet. A leader hands
    /// over.
    pub fn stop(&mut self) {
        self.retire();
        if !std::mem::replace(&mut self.stopping, true) {
            self.introductions.exchange_kept(&self.raft);
        }
        for id in self.requests.of_clients() {
            if let Stage::Unplaced { .. } = self.requests[id].stage {
                self.reply(id, refused(&self.requests[id], Outcome::Stopped));
            }
        }
    }

    /// Returns whether no client of this node waits, nor another node for a reply, no other node is
    /// taking the leadership over, and nothing is left to tell the others.
    pub fn is_idle(&self) -> bool {
        self.requests.count() == 0
            && self.answers.count() == 0
            && !(self.state().role() == Role::Leader && self.orders.has_hand_over())
            && !self.introductions.has_more()
    }

    /// Replies to every client that still waits, as if its time were over.
    pub fn abandon(&mut self) {
        for id in self.requests.of_clients() {
            self.time_out(id);
        }
    }

    /// Passes an input, if there is one, to the state object, which the next state replaces.
    fn step(&mut self, input: impl Into<Option<Input>>) {
        let Some(input) = input.into() else { return };
        trace::received(&self.raft.replica, self.state(), &input);
        self.raft.step(input);
        self.note_divergence();
        if self.settings.rises
            && let Some(record) = levels::founding(&self.raft)
        {
            self.raft.step(record);
        }
    }

    /// Performs the effects of a turn, except `commit`: `apply` applies the log.
    fn perform(&mut self, effects: Effects) {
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
        let group = self.settings.group;
        let keep = install.map(|meta| self.install(&meta));
        for (to, term, message) in sends {
            trace::sent(&self.raft.replica, to, &message);
            self.send(to, Content::Raft { term, message });
        }
        let lineage = self.introductions.take_changed(&self.raft.replica);
        let told = self.introductions.take_promises();
        if write.is_some() || lineage.is_some() || !(promises.is_empty() && told.is_empty()) {
            let mut parcels = Parcels::default();
            for (to, content) in told {
                parcels.add(to, group, content);
            }
            for (to, term, message) in promises {
                trace::sent(&self.raft.replica, to, &message);
                parcels.add(to, group, Content::Raft { term, message });
            }
            self.outbox.jobs.push(Job { keep, write, lineage, promises: parcels.take() });
        }
        self.outbox.tasks.extend(fetches.into_iter().map(Task::Fetch));
        self.queue_for_snapshot(snapshots);
        self.receive_parts(&receive);
        if let Some(whole) = restore.and_then(|meta| self.receiving.file(&meta)) {
            self.outbox.tasks.push(Task::Restore(whole.clone()));
            // An append of the same turn may have made the snapshot useless.
            let is_ahead = whole.meta.position.index > self.raft.replica.commit_index();
            if is_ahead && whole.size >= self.settings.vacates_from && self.exports.is_none() {
                self.applier.vacate();
            }
        }
        for (id, answer) in answers {
            match id {
                NO_OP => self.on_no_op(answer),
                ORDER => self.orders.on_answer(answer),
                _ => self.on_answer(id, answer),
            }
        }
        self.outbox.decisions.extend(decisions);
    }

    /// Sends the parts of long replies that may leave now.
    fn send_answers(&mut self) {
        for (to, part) in self.answers.next(self.now) {
            self.send(to, Content::ForwardReplyPart(part));
        }
    }

    fn send(&mut self, to: NodeId, content: Content) {
        self.outbox.sends.add(to, self.settings.group, content);
    }
}
