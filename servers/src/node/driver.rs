//! The driver of a real server: gathers what has arrived, reads the clock, runs a turn, and does
//! what the turn left in the outbox. One task on the node's thread. Must never wait for the disk or
//! a peer.

mod publish;

use std::future::{pending, poll_fn};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use messages::{Boot, Envelope, LogIndex, Membership, NodeId};
use states::Time;

use crate::background::throttle::Throttle;
use crate::background::worker::{Worker, WorkerReport};
use crate::group::server::{Event, Server};
use crate::group::status::Leadership;
use crate::machine::StateMachine;
use crate::machine::disposal::dispose;
use crate::monitoring::decision_warnings::Notices;
use crate::monitoring::failure_detector::FailureDetector;
use crate::monitoring::warnings::Warnings;
use crate::node::admin::OpenAdminRequests;
use crate::node::alarm::Alarm;
use crate::node::busy_polling::{self, Polling};
use crate::node::driver_io::{OutcomeChannels, RealEdges, release, send_all};
use crate::node::keep_alive::{KeepAlive, SharedTransport};
use crate::node::mailbox::Mailbox;
use crate::node::shutdown::Ending;
use crate::node::turn;
use crate::os::clock::now;
use crate::os::lazy_timer;
use crate::os::log::{info, warn};
use crate::os::panics::{catch, catch_async, try_catch};
use crate::peers::gate::Gate;
use crate::storage::{WalError, Writer};
use crate::transport::Lane;

/// Maximum number of times that a turn applies committed entries, each time up to
/// `ServerSettings::apply_budget`.
const APPLIED_A_TURN: usize = 8;
/// Maximum number of times that a turn is put off so that the runtime looks at the sockets. By then
/// signs of life have gone out, and the sockets of all peers that answer are known to be readable.
const REFRESHES: usize = 3;
/// Time after which a transport that could not send everything is tried again.
const RETRY_SENDING: Duration = Duration::from_millis(1);

/// A function that is called with each change of role, term or leader.
pub type OnLeadership = Box<dyn FnMut(Leadership) + Send>;

/// A server and everything that connects it to the outside.
pub struct Parts<M> {
    /// The server.
    pub server: Server<M>,
    /// The connections to other nodes.
    pub transport: SharedTransport,
    /// The thread that sends signs of life while this one is busy.
    pub keep_alive: KeepAlive,
    /// The gate that checks frames.
    pub gate: Gate,
    /// The writer thread. Wakes the mailbox when it has news.
    pub writer: Writer,
    /// The background worker. Wakes the mailbox when it has news.
    pub worker: Worker<M>,
    /// The queue for requests.
    pub mailbox: Mailbox,
    /// Called with each change of role, term or leader, before it is logged.
    pub on_leadership: OnLeadership,
}

/// Drives a server.
pub struct Driver<M> {
    parts: Parts<M>,
    alarm: Alarm,
    /// A time after which the runtime has certainly looked at the sockets.
    refreshed: Time,
    waiting: OutcomeChannels,
    events: Vec<Event>,
    /// The buffer for [`RealEdges::arrivals`].
    arrivals: Vec<(Time, usize)>,
    leadership: Leadership,
    /// When the status was last published, and its applied index.
    published: (Time, LogIndex),
    /// A turn has changed the status, and has left it to a later one to publish that.
    is_status_behind: bool,
    admin_requests: OpenAdminRequests,
    /// The members to which there are connections.
    members: Arc<Membership>,
    /// The sign of life that the keep-alive thread has, and the leader and incarnation at that time.
    sign: (Option<Envelope>, Option<NodeId>, Boot),
    notices: Notices,
    warnings: Warnings,
    polling: Polling,
    failure_detector: FailureDetector,
    throttle: Throttle,
}

impl<M: StateMachine + 'static> Driver<M> {
    /// Creates a driver from its parts.
    pub fn new(mut parts: Parts<M>) -> Driver<M> {
        parts.mailbox.published().set_machine_directory(parts.server.machine_directory());
        let leadership = parts.server.leadership();
        let warnings = Warnings::new(parts.server.replica().config.election);
        Driver {
            parts,
            alarm: Alarm::default(),
            refreshed: Time(0),
            waiting: OutcomeChannels::default(),
            events: Vec::new(),
            arrivals: Vec::new(),
            leadership,
            published: Default::default(),
            is_status_behind: false,
            admin_requests: OpenAdminRequests::default(),
            members: Arc::default(),
            sign: Default::default(),
            notices: Notices::default(),
            warnings,
            polling: Polling::default(),
            failure_detector: FailureDetector::default(),
            throttle: Throttle::default(),
        }
    }

    /// Runs until the mailbox is told to stop, the disk or the state machine fails, or a thread
    /// panics. In each case the node gives up its role before it fails the requests under way.
    pub async fn run(mut self) -> Result<(), WalError> {
        let turns = catch_async(self.take_turns()).await;
        let is_consistent = turns.is_ok();
        let mut result = turns.map_err(WalError::from).flatten();
        self.parts.mailbox.close(&result);
        if is_consistent {
            result = result.and(try_catch(|| self.abandon()));
        }
        drop((self.waiting, self.admin_requests)); // writes that are left get `Uncertain`
        let Parts { server, transport, keep_alive, gate, writer, worker, mailbox, .. } = self.parts;
        if result.is_ok() {
            result = writer.stop().map(|done| {
                let mut transport = transport.lock();
                send_all(
                    transport.as_mut(),
                    (&gate, server.incarnation(), &mailbox),
                    &done.promises,
                );
                transport.flush();
            });
        }
        drop((keep_alive, transport)); // no signs of life while the rest is freed
        let freed = catch(|| drop(server)).and(catch(|| drop(worker)));
        result.and(freed.map_err(WalError::from))
    }

    /// Takes turns until a stop is complete. A leader transfers leadership first, while clients'
    /// connections still answer what they have read.
    async fn take_turns(&mut self) -> Result<(), WalError> {
        let mut ending: Option<Ending> = None;
        loop {
            self.wait(ending.as_ref().map(Ending::deadline)).await;
            self.refresh_sockets().await;
            self.turn()?;
            if !self.parts.mailbox.is_stopping() {
                continue;
            }
            let ending = ending.get_or_insert_with(|| Ending::new(now()));
            self.parts.server.retire();
            if ending.is_left(&self.parts.mailbox, now()) {
                self.parts.server.stop();
                self.deliver();
                if self.parts.server.is_idle() || now() >= ending.deadline() {
                    return Ok(());
                }
            }
        }
    }

    /// Waits for news or a deadline. Always lets the clients' connections run before it returns, so
    /// that the next turn has what they read meanwhile.
    async fn wait(&mut self, stop_at: Option<Time>) {
        let left_over = self.parts.transport.lock().flush();
        let warnings_due = self.warnings.deadline() + lazy_timer::SLACK.into();
        let deadlines = [self.parts.server.deadline(), Some(warnings_due), stop_at];
        let deadline = deadlines.into_iter().flatten().min();
        let now = now();
        let span = deadline.map(|deadline| Duration::from_micros((deadline - now).0));
        let span =
            if left_over { Some(span.unwrap_or(RETRY_SENDING).min(RETRY_SENDING)) } else { span };
        if span == Some(Duration::ZERO) || !self.events.is_empty() {
            return tokio::task::yield_now().await;
        }
        let nap = async {
            match span {
                Some(span) => self.alarm.ring(span).await,
                None => pending().await,
            }
        };
        let news = async {
            tokio::select! {
                biased;
                () = self.parts.mailbox.news() => {}
                () = poll_fn(|cx| self.parts.transport.lock().poll_readable(cx)) => {}
                () = nap => {}
            }
        };
        let waiting = self.parts.server.waiting().max(self.waiting.callers());
        let until = self.polling.until(now, self.leadership.role, waiting);
        if busy_polling::wait(news, until).await {
            tokio::task::yield_now().await;
        }
    }

    /// A turn reads only the sockets that the runtime has seen readable. If other tasks have held
    /// the thread since it last looked, the turn would take the peers for silent.
    async fn refresh_sockets(&mut self) {
        for _ in 0..REFRESHES {
            let now = now();
            if now < self.refreshed + self.parts.server.replica().config.heartbeat {
                return;
            }
            self.refreshed = now;
            tokio::task::yield_now().await;
        }
    }

    /// Runs one turn of the server with everything that has arrived.
    fn turn(&mut self) -> Result<(), WalError> {
        self.receive()?;
        self.free_replaced_machine()?;
        self.throttle.apply_backpressure(&mut self.parts.server, &self.parts.worker);
        self.follow_members();
        self.update_sign_of_life();
        self.deliver(); // messages leave before commands are applied
        for request in self.parts.mailbox.take_admin_requests() {
            self.parts.server.interrupt_routine();
            self.admin_requests.add(request, &mut self.parts.server, &self.parts.worker);
        }
        if self.admin_requests.awaits_snapshot() {
            self.parts.worker.demand().note_awaited(self.parts.server.now());
        }
        let applied_at = self.apply()?;
        self.parts.server.check_machine()?;
        self.publish(applied_at); // before the replies: a client with a reply can see its effects
        self.deliver();
        self.admin_requests.answer(&mut self.parts.server);
        self.admin_requests.lend_state(&mut self.parts.server);
        lazy_timer::wake_due(applied_at);
        Ok(())
    }

    /// Passes the news of the worker, the disk, the clients and the peers through the rules.
    fn receive(&mut self) -> Result<(), WalError> {
        let Parts { server, transport, keep_alive, gate, writer, mailbox, worker, .. } =
            &mut self.parts;
        if keep_alive.begin_turn()? {
            server.note_busy(now());
        }
        for report in worker.take()? {
            match report {
                WorkerReport::Event(told) => self.events.push(Event::Background(told)),
                WorkerReport::Restored(meta, restored) => {
                    server.interrupt_routine();
                    server.restored(meta, restored);
                }
            }
        }
        *server.changes() = Some(Vec::new());
        let (waiting, failure_detector) = (&mut self.waiting, &mut self.failure_detector);
        let incarnation = server.incarnation();
        let mut edges = RealEdges {
            transport,
            gate,
            incarnation,
            writer,
            mailbox,
            waiting,
            failure_detector,
            arrivals: &mut self.arrivals,
            drained: false,
        };
        turn::take(server, &mut edges, &mut self.events)?;
        server.check_machine()?;
        server.check_replay()?;
        // Only now, since whoever has submitted one of this turn's batches may have subscribed before.
        server.changes().take_if(|_| !mailbox.feed().has_subscribers());
        Ok(())
    }

    /// Frees the state machine that a snapshot from the leader has replaced, if there is one.
    fn free_replaced_machine(&mut self) -> Result<(), WalError> {
        let Parts { server, mailbox, worker, .. } = &mut self.parts;
        match server.take_replaced() {
            Some(machine) if server.is_unloaded() => worker.free(machine),
            Some(machine) if server.machine_directory().is_some() => {
                mailbox.published().set_machine_directory(server.machine_directory());
                worker.free(machine); // before its directory is removed
            }
            Some(machine) if worker.is_guest => worker.free(machine),
            Some(machine) => dispose(machine, 0),
            None if server.is_stranded() => {
                let why =
                    io::Error::other("the old data is no longer in memory; a restart reloads it");
                return Err(WalError::new("the leader's snapshot".to_owned(), "restore", why));
            }
            None => {}
        }
        Ok(())
    }

    /// Applies committed entries. Between two steps, promises leave that the disk has released
    /// meanwhile: a leader waits for them. Returns when it has ended.
    fn apply(&mut self) -> Result<Time, WalError> {
        let Parts { server, transport, gate, writer, mailbox, .. } = &mut self.parts;
        let has_entries = server.has_entries_to_apply();
        let begun = (has_entries || server.has_more_to_apply()).then(now);
        server.apply();
        for _ in 1..APPLIED_A_TURN {
            if !server.has_more_to_apply() || server.has_done_enough() {
                break;
            }
            let sender = (&*gate, server.incarnation(), &*mailbox);
            release(writer, transport.lock().as_mut(), sender, &mut self.events)?;
            server.apply();
        }
        let ended = now();
        if let Some(begun) = begun {
            mailbox.published().observer().stages.apply.note(ended - begun);
            if has_entries {
                server.note_work(ended - begun);
            }
        }
        Ok(ended)
    }

    /// Gives the keep-alive thread the sign of life, if that has changed.
    fn update_sign_of_life(&mut self) {
        let Parts { server, keep_alive, gate, .. } = &self.parts;
        let sign = (server.sign_of_life(), server.leadership().leader, server.incarnation());
        if sign != self.sign {
            let sealed = |to| {
                Some((to, gate.seal(server.incarnation(), to, Lane::Control, &[sign.0.clone()?])))
            };
            keep_alive.set_frames(server.watchers().into_iter().filter_map(sealed).collect());
            self.sign = sign;
        }
    }

    /// Connects to members that are new or have moved, and learns their names.
    fn follow_members(&mut self) {
        let members = self.parts.server.replica().membership();
        if Arc::ptr_eq(members, &self.members) {
            return;
        }
        (self.members, self.sign.1) = (Arc::clone(members), None); // the sign has other receivers
        let mut transport = self.parts.transport.lock();
        for contact in &members.contacts {
            if self.parts.gate.directory.learn(contact) {
                transport.learn_name(contact.node, &contact.name);
                transport.connect(contact.node, &contact.peer);
            }
        }
        if members.version > 0 {
            transport.learn_members(&Vec::from_iter(members.all()));
            info!("{}", self.parts.gate.directory.members(members));
        }
    }

    /// Does what the turn left to be done, beginning with what others wait for.
    fn deliver(&mut self) {
        let Parts { server, transport, gate, writer, worker, mailbox, .. } = &mut self.parts;
        if server.outbox().is_empty() && server.outbox().decisions.is_empty() {
            return;
        }
        server
            .outbox()
            .decisions
            .iter()
            .for_each(|it| mailbox.published().observer().on_decision(it));
        for task in std::mem::take(&mut server.outbox().tasks) {
            worker.submit(task, || server.fresh());
        }
        let sends = server.outbox().sends.take();
        let stayed =
            send_all(transport.lock().as_mut(), (gate, server.incarnation(), mailbox), &sends);
        for (to, _, envelopes) in stayed {
            server.not_sent(*to, envelopes);
        }
        let now = server.now();
        let outbox = server.outbox();
        let serves_peers = sends.iter().any(|(_, lane, _)| *lane == Lane::Log);
        let is_other_work = serves_peers || !outbox.jobs.is_empty();
        for job in outbox.jobs.drain(..) {
            writer.submit(job);
        }
        let callers = self.waiting.callers();
        for (token, outcome) in outbox.replies.drain(..) {
            self.waiting.answer(token, outcome);
        }
        for split in outbox.splits.drain(..) {
            self.waiting.split(split, &mut self.events);
        }
        self.polling.note(now, is_other_work, callers - self.waiting.callers());
        self.log_decisions();
    }

    /// Replies to all clients that still wait, unless the outbox may hold what a failed machine made.
    fn abandon(&mut self) -> Result<(), WalError> {
        self.parts.server.check_machine()?;
        if !self.parts.server.is_idle() {
            warn!("stopped before all requests were answered");
        }
        self.parts.server.abandon();
        self.deliver();
        Ok(())
    }
}
