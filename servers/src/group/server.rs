//! The server: it holds the state object, passes inputs to it, and performs the effects. A turn
//! receives events, steps the state, performs the effects, applies committed entries, and replies.
//!
//! Synchronous: no clock, no I/O, no tasks. A driver passes in events and the time, and empties the
//! outbox; the same events always lead to the same outbox. Must never take a decision of the
//! protocol: elections, votes and commitment are up to the state.

use messages::{Boot, Content, Envelope, LogIndex, LogTime, NodeId, Term};
use states::{
    Answer, Effects, Input, Raft, Replica, RequestId, Role, Space, State, Time, WallTime, WriteId,
};

use crate::group::answers::Answers;
use crate::group::api::{Batch, Outcome, Token};
use crate::group::applier::{Applier, Finished};
use crate::group::due;
use crate::group::forward::Copies;
use crate::group::introductions::Introductions;
use crate::group::levels::{RAISING, Raising};
use crate::group::orders::{ORDER, Order, Orders};
use crate::group::outbox::{Job, Outbox, Parcels};
use crate::group::peers::Peers;
use crate::group::read_index::Questions;
use crate::group::requests::{Request, Requester, Requests, Stage};
use crate::group::sessions::Sessions;
pub use crate::group::settings::Settings;
use crate::group::slow_disk::SlowDisk;
use crate::group::snapshots::{Replicated, SnapshotEvent, Snapshots};
use crate::group::trace;
use crate::machine::StateMachine;

/// An input to a server.
#[derive(Debug)]
pub enum Event {
    /// A client's batch. Its outcome is added to the outbox under the token.
    Batch {
        /// The driver's identifier of the batch.
        token: Token,
        /// The batch.
        batch: Batch,
    },
    /// The content of a frame that the gate has admitted.
    Envelopes {
        /// The sender.
        from: NodeId,
        /// The sender's boot; never older than one seen before.
        boot: Boot,
        /// The messages in the frame.
        envelopes: Vec<Envelope>,
    },
    /// This write and all earlier ones are durable.
    Written(WriteId),
    /// The disk space for the log has changed.
    Space(Space),
    /// The connection to this node was lost. Everything that arrived over it was passed in before.
    Lost(NodeId),
    /// Result of work on snapshots.
    Snapshot(SnapshotEvent),
}

/// One group's replica on one node: rules, state machine and waiting requests.
pub struct Server<M> {
    pub(crate) settings: Settings,
    pub(crate) raft: Raft,
    pub(crate) applier: Applier<M>,
    pub(crate) requests: Requests,
    pub(crate) copies: Copies,
    pub(crate) questions: Questions,
    pub(crate) answers: Answers,
    pub(crate) peers: Peers,
    pub(crate) introductions: Introductions,
    pub(crate) snapshots: Snapshots<M>,
    /// Configured limit of the log in memory, in bytes. The present limit grows with the snapshots.
    pub(crate) pinned_bytes: usize,
    pub(crate) outbox: Outbox,
    /// Requests of other nodes that arrived in this turn.
    pub(crate) from_peers: Vec<RequestId>,
    /// Leader and term when requests were last placed.
    pub(crate) led_by: Option<(NodeId, Term)>,
    /// A request came back during the turn, and the next turn may be able to place it.
    pub(crate) place_again: bool,
    /// Reads that wait for a no-op entry.
    pub(crate) held: Vec<RequestId>,
    /// Time when the last no-op entry was proposed.
    pub(crate) last_no_op: Time,
    /// Log time in this turn, if this node leads.
    pub(crate) log_time: Option<LogTime>,
    pub(crate) raising: Raising,
    pub(crate) orders: Orders,
    pub(crate) slow_disk: SlowDisk,
    /// The node will stop, and no longer leads if another can.
    pub(crate) retiring: bool,
    pub(crate) stopping: bool,
    pub(crate) now: Time,
}

impl<M: StateMachine> Server<M> {
    /// Creates a server from what was recovered from disk. State machine and sessions are as in the
    /// snapshot there, whose file has `snapshot_size` bytes, or nothing was applied to them.
    pub fn new(
        settings: Settings,
        replica: Replica,
        replicated: Replicated<M>,
        snapshot_size: u64,
        now: Time,
        wall: WallTime,
    ) -> Server<M> {
        let newest = replica.snapshot().map(|meta| (meta.clone(), snapshot_size));
        let mut server = Server {
            requests: Requests::new(settings.waiting_bytes),
            copies: Copies::new(settings.boot),
            questions: Questions::default(),
            applier: Applier::new(replicated, replica.snapshot())
                .of_node(replica.id, settings.boot),
            snapshots: Snapshots::new(newest),
            pinned_bytes: replica.config.pinned_bytes,
            answers: Answers::default(),
            peers: Peers::default(),
            introductions: Introductions::new(settings.lineage.clone(), &replica),
            outbox: Outbox::default(),
            raft: Raft::new(replica, now, wall),
            from_peers: Vec::new(),
            led_by: None,
            place_again: false,
            held: Vec::new(),
            last_no_op: Time(0),
            log_time: None,
            raising: Raising::Idle,
            orders: Orders::default(),
            slow_disk: SlowDisk::default(),
            settings,
            retiring: false,
            stopping: false,
            now,
        };
        server.bound_log();
        server
    }

    /// Begins a turn: passes events through the rules. Afterwards the outbox has the messages and
    /// writes that others wait for; they may leave before [`apply`](Server::apply) ends the turn.
    /// The caller must read the time after it has gathered the events ("Messages before the clock"
    /// in `docs/design.md`). Without events, the call only handles deadlines.
    pub fn receive(&mut self, now: Time, wall: WallTime, events: impl IntoIterator<Item = Event>) {
        self.now = self.now.max(now);
        self.raft.begin(self.now, wall);
        for event in events {
            self.on_event(event);
        }
        if self.state().deadline().is_some_and(|deadline| deadline <= self.now) {
            self.step(Input::Timeout);
        }
        self.wake_requests();
        self.place_requests();
        self.tend_transfer();
        self.propose_no_op();
        self.raise_level();
        self.mind_the_disk();
        self.place_orders();
        self.repeat_introductions();
        self.exchange_kept_if_due();
        let effects = self.raft.finish();
        self.perform(effects);
        self.send_answers();
    }

    /// Ends a turn: applies committed entries within the budget, and replies to the requests that
    /// are finished or have timed out. May be called again if there is more to apply.
    pub fn apply(&mut self) {
        let commit = self.raft.replica.commit_index();
        let budget = self.settings.apply_budget;
        let now = self.log_time.or_else(|| self.raft.replica.heard_log_time(self.now));
        let log = self.raft.replica.log();
        for finished in self.applier.apply(log, &self.requests, commit, budget, now) {
            match finished {
                Finished::Applied { id, position, replies } => {
                    self.reply(id, Outcome::Done { replies, position: Some(position) });
                }
                Finished::Read { id, replies } => {
                    self.reply(id, Outcome::Done { replies, position: None });
                }
                Finished::Replaced { id } => self.not_appended(id),
                Finished::Repeated { id, position } => self.on_repeated(id, position),
                Finished::Due { id } if self.log_time.is_some() => self.hold(id),
                Finished::Due { id } => self.leave_to_leader(id),
            }
        }
        self.expire_requests();
        self.settle_raising();
        self.settle_orders();
        self.send_answers();
        self.take_snapshot_if_due();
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
        let transfer = self.snapshots.sending.deadline(self.settings.snapshot_part.max(1));
        let state = self.state().deadline();
        let (raising, orders) = (self.raising_deadline(), self.orders_deadline());
        let (requests, answers) = (self.requests.deadline(), self.answers.deadline());
        let deadlines = [state, requests, transfer, self.no_op_due(), raising, orders, answers];
        deadlines.into_iter().flatten().chain(self.introductions_deadline()).min()
    }

    /// Returns whether the last turn left work that only needs another turn.
    pub fn has_more(&self) -> bool {
        self.place_again
            || self.snapshots.sending.has_more()
            || self.introductions.has_more()
            || !self.held.is_empty()
            || self.has_more_to_apply()
    }

    /// Returns whether `apply` stopped because its budget was used up.
    pub fn has_more_to_apply(&self) -> bool {
        self.applier.has_more(self.raft.replica.commit_index())
    }

    /// Hands over if this node leads, since it is about to stop. Until then it serves on.
    pub fn retire(&mut self) {
        if !std::mem::replace(&mut self.retiring, true) && self.state().role() == Role::Leader {
            self.exchange_kept(); // while it knows what the others have
            self.order(Order::HandOver(None));
        }
    }

    /// Refuses all later batches as `Stopped`, and those that nobody has taken yet. A leader hands
    /// over.
    pub fn stop(&mut self) {
        self.retire();
        if !std::mem::replace(&mut self.stopping, true) {
            self.exchange_kept();
        }
        for id in self.requests.of_clients() {
            if self.stage(id).is_some_and(|stage| matches!(stage, Stage::Unplaced { .. })) {
                self.refuse(id, Outcome::Stopped);
            }
        }
    }

    /// Returns whether no client of this node waits, nor another node for a reply, no other node is
    /// taking the leadership over, and nothing is left to tell the others.
    pub fn is_idle(&self) -> bool {
        self.requests.count() == 0
            && self.answers.count() == 0
            && !self.is_handing_over()
            && !self.introductions.has_more()
    }

    /// Returns the number of requests that wait.
    pub fn waiting(&self) -> usize {
        self.requests.count()
    }

    /// Replies to every client that still waits, as if its time were over.
    pub fn abandon(&mut self) {
        for id in self.requests.of_clients() {
            self.time_out(id);
        }
    }

    /// Returns what all states share: term, vote and log.
    pub fn replica(&self) -> &Replica {
        &self.raft.replica
    }

    /// Returns the last index that is applied completely. The next entry may be applied in part.
    pub fn applied(&self) -> LogIndex {
        self.applier.applied()
    }

    /// Returns whether the entry after `applied` was begun, even if only its time was applied.
    pub fn is_within_entry(&self) -> bool {
        self.applier.is_within_entry()
    }

    /// Returns the state machine, to compare replicas.
    pub fn machine(&self) -> &M {
        self.applier.machine()
    }

    /// Returns the sessions of all clients, to compare replicas.
    pub fn sessions(&self) -> &Sessions {
        self.applier.sessions()
    }

    /// Returns the state object between two inputs.
    pub fn state(&self) -> &State {
        self.raft.state()
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Batch { token, batch } => self.on_batch(token, batch),
            Event::Envelopes { from, boot, envelopes } => {
                // Also of a node that is no member yet: it may lead, and have an entry that makes it one.
                if self.peers.note(from, boot, self.now) {
                    self.step(Input::PeerLost(from)); // its former process is gone
                }
                self.introduce(from, boot);
                for envelope in envelopes {
                    self.on_envelope(from, boot, envelope);
                }
            }
            Event::Written(id) => self.step(Input::Written(id)),
            Event::Space(space) => self.step(Input::Space(space)),
            Event::Lost(peer) => self.step(Input::PeerLost(peer)),
            Event::Snapshot(told) => self.on_told(told),
        }
    }

    fn on_envelope(&mut self, from: NodeId, boot: Boot, envelope: Envelope) {
        if envelope.group != self.settings.group {
            return;
        }
        match envelope.content {
            Content::Introduction(introduction) => {
                self.on_introduction(from, boot, &introduction);
            }
            Content::Recognition(recognition) => self.on_recognition(from, boot, recognition),
            Content::Kept(kept) => self.introductions.on_kept(from, kept),
            Content::Raft { .. } | Content::SnapshotPart(_) if !self.introductions.admits(from) => {
            }
            Content::Raft { term, message } => self.step(Input::Message { from, term, message }),
            Content::Forward(forward) => self.on_forward(from, boot, forward),
            Content::ForwardReply(reply) => self.on_forward_reply(from, boot, reply),
            Content::ForwardReplyPart(part) => self.on_reply_part(from, boot, part),
            Content::ForwardReplyAck(reply) => self.on_reply_taken(from, reply),
            Content::SnapshotPart(part) => self.on_snapshot_part(from, part),
            Content::SnapshotPartReply(reply) => self.on_part_reply(from, reply),
        }
    }

    /// Passes an input to the state object, which the next state replaces.
    pub(crate) fn step(&mut self, input: Input) {
        trace::received(&self.raft.replica, self.state(), &input);
        self.raft.step(input);
    }

    /// Performs the effects of a turn, except `commit`: `apply` applies the log.
    fn perform(&mut self, effects: Effects) {
        let Effects {
            sends,
            write,
            promises,
            answers,
            commit: _,
            snapshots,
            receive,
            restore,
            install,
            decisions,
        } = effects;
        let group = self.settings.group;
        let keep = install.and_then(|meta| self.install(&meta));
        for (to, term, message) in sends {
            trace::sent(&self.raft.replica, to, &message);
            self.outbox.sends.add(to, group, Content::Raft { term, message });
        }
        let lineage = self.introductions.take_changed(&self.raft.replica);
        let told = std::mem::take(&mut self.introductions.promises);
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
        self.need_snapshots(snapshots);
        self.receive_parts(&receive);
        if let Some(meta) = restore {
            self.restore(&meta);
        }
        for (id, answer) in answers {
            self.on_answer(id, answer);
        }
        self.outbox.decisions.extend(decisions);
    }

    fn on_answer(&mut self, id: RequestId, answer: Answer) {
        if id == due::NO_OP {
            return self.on_no_op(answer);
        }
        if id == RAISING {
            return self.on_raising(answer);
        }
        if id == ORDER {
            return self.on_order(answer);
        }
        if self.requests.get(id).is_none() {
            return; // a read that timed out while the rules had it
        }
        match answer {
            Answer::Appended(position) => {
                self.applier.wait_for(position, id);
                self.requests.set(id, Stage::Appended(position));
            }
            Answer::ReadAt(index) => self.on_read_index(id, index),
            Answer::NotLeader => self.not_appended(id),
            Answer::Busy => self.refuse(id, Outcome::Busy),
            Answer::Full => self.refuse(id, Outcome::Full),
            // Only to orders, and if the level is raised.
            Answer::Unheard(_)
            | Answer::Outdated(..)
            | Answer::HandsOver(_)
            | Answer::NoSuccessor
            | Answer::Changing
            | Answer::OtherVersion(_)
            | Answer::Lags(_)
            | Answer::Senseless => {}
        }
    }

    /// Ends a request that was not placed. `refusal` says that the request had no effect; it is the
    /// reply unless a copy may still take effect.
    pub(crate) fn refuse(&mut self, id: RequestId, refusal: Outcome) {
        let may_still_apply = self.requests.get(id).is_some_and(|request| request.may_still_apply);
        self.reply(
            id,
            if may_still_apply { Outcome::Uncertain { position: None } } else { refusal },
        );
    }

    /// Replies to a request and removes it.
    pub(crate) fn reply(&mut self, id: RequestId, outcome: Outcome) {
        let Some(request) = self.release(id) else { return };
        match request.requester {
            Requester::Client(token) => self.outbox.replies.push((token, outcome)),
            Requester::Peer { copy, .. } => self.answer_peer(copy, outcome, request.writes),
            Requester::Reads => {}
        }
    }

    /// Removes a request from everything that refers to it.
    pub(crate) fn release(&mut self, id: RequestId) -> Option<Box<Request>> {
        let request = self.requests.remove(id)?;
        match request.stage {
            Stage::Forwarded(copy) => self.copies.forget(copy.number),
            Stage::Appended(position) => self.applier.forget_proposal(position),
            Stage::ReadAt(index, _) => self.applier.forget_read(index, id),
            Stage::Unplaced { .. } | Stage::Asked => {}
        }
        if request.requester == Requester::Reads {
            self.drop_question(id);
        }
        Some(request)
    }
}
