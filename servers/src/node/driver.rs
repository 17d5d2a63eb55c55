//! The event loop of a real node. Each iteration (a *turn*) gathers the pending events, reads the
//! clock, runs the server, and dispatches the server's outbox. It runs as one task on the node's
//! thread, and must never block on the disk or a peer.

mod outgoing;
mod publish;

use std::future::{pending, poll_fn};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use messages::{Boot, Envelope, LogIndex, Membership, NodeId};
use states::Time;

use crate::background::throttle::Throttle;
use crate::background::worker::{Worker, WorkerReport};
use crate::group::background::BackgroundEvent;
use crate::group::server::{Event, Server};
use crate::group::status::Leadership;
use crate::machine::StateMachine;
use crate::machine::disposal::dispose;
use crate::monitoring::decision_warnings::DecisionWarnings;
use crate::monitoring::failure_detector::FailureDetector;
use crate::monitoring::warnings::Warnings;
use crate::node::admin::PendingAdminRequests;
use crate::node::alarm::Alarm;
use crate::node::busy_polling::{self, BusyPolling};
use crate::node::driver_io::{OutcomeChannels, RealTurnInputs, send_all, take_writer_results};
use crate::node::keep_alive::{KeepAlive, SharedTransport};
use crate::node::mailbox::Mailbox;
use crate::node::shutdown::Shutdown;
use crate::node::turn;
use crate::os::clock::now;
use crate::os::lazy_timer;
use crate::os::log::warn;
use crate::os::panics::{catch, catch_async, try_catch};
use crate::peers::gate::Gate;
use crate::storage::{OutcomeFile, WalError, Writer};

/// Maximum number of `Server::apply` calls in one event loop iteration. Each call executes up to
/// about `ServerSettings::apply_budget` operations.
const MAX_APPLY_CALLS_PER_TURN: usize = 8;
/// Maximum number of times that the event loop yields before an iteration so that the runtime polls
/// the sockets. By then keep-alive messages have been sent, and the runtime has marked the sockets
/// of all responsive peers as readable.
const MAX_SOCKET_POLL_YIELDS: usize = 3;
/// Delay before the transport is flushed again if it could not send all buffered data.
const TRANSPORT_FLUSH_RETRY_DELAY: Duration = Duration::from_millis(1);

/// A function that is called with each change of role, term or leader.
pub type OnLeadership = Box<dyn FnMut(Leadership) + Send>;

/// The components that a [`Driver`] runs: a server, and its network, disk and client interfaces.
pub struct DriverParts<M> {
    /// The deterministic core of the node: Raft state, state machine and pending requests.
    pub server: Server<M>,
    /// The connections to other nodes.
    pub transport: SharedTransport,
    /// The thread that sends heartbeats on this node's behalf while the event loop is busy.
    pub keep_alive_thread: KeepAlive,
    /// Validates incoming network frames (integrity, cluster, sender), and encodes outgoing ones.
    pub frame_codec: Gate,
    /// The thread that writes the log. It wakes the event loop through the mailbox when it has
    /// results.
    pub writer: Writer,
    /// The file with the outcomes of an application's entries.
    pub outcome_file: OutcomeFile,
    /// Runs background tasks such as writing snapshots. It wakes the event loop through the mailbox
    /// when it has results.
    pub background_worker: Worker<M>,
    /// The queue through which client and admin requests reach the event loop.
    pub mailbox: Mailbox,
    /// Called with each change of role, term or leader, before the change is written to the server
    /// log.
    pub on_leadership: OnLeadership,
}

/// The event loop of a node: connects a deterministic [`Server`] to the real clock, network, disk
/// and clients.
pub struct Driver<M> {
    parts: DriverParts<M>,
    /// Wakes the event loop at its next deadline.
    wakeup_timer: Alarm,
    /// When the event loop last yielded on purpose so that the runtime would poll the sockets.
    last_socket_poll_yield_at: Time,
    /// The reply channels of the client requests that are in progress.
    reply_channels: OutcomeChannels,
    /// Events that are queued for the server's next `feed_events_to_server` call.
    events: Vec<Event>,
    /// Arrival time and number of callers of each client batch in this iteration; see
    /// [`RealTurnInputs::arrivals`].
    client_batch_arrivals: Vec<(Time, usize)>,
    /// The role, term and leader that were last reported.
    last_reported_leadership: Leadership,
    /// Whether the transport tells the nodes that it calls that this cluster has a leader.
    announces_leader: bool,
    /// When the node's status was last published, and the applied index at that time.
    last_status_publish: (Time, LogIndex),
    /// Whether the node's status has changed since it was last published, so that a later iteration
    /// must publish it.
    is_status_stale: bool,
    admin_requests: PendingAdminRequests,
    /// The membership for which peer connections were last set up.
    last_connected_membership: Arc<Membership>,
    /// The heartbeat message that was last given to the keep-alive thread, with the leader and this
    /// node's incarnation at that time. Used to detect when the thread needs an update.
    last_keep_alive_inputs: (Option<Envelope>, Option<NodeId>, Boot),
    /// Produces log warnings about replication to followers, and suppresses repeats.
    replication_warnings: DecisionWarnings,
    /// Detects lasting problems, and logs when each begins and ends.
    lasting_problem_warnings: Warnings,
    /// Decides when the event loop busy-polls instead of sleeping, to reduce read latency.
    busy_polling: BusyPolling,
    /// Tracks which members appear to be down, for clients that choose a node.
    failure_detector: FailureDetector,
    /// Balances background work, such as snapshots, against client requests.
    background_throttle: Throttle,
}

impl<M: StateMachine + 'static> Driver<M> {
    /// Creates a driver from its parts.
    pub fn new(mut parts: DriverParts<M>) -> Driver<M> {
        parts.mailbox.published().set_machine_directory(parts.server.machine_directory());
        parts.server.set_stopwatch(Arc::new(now));
        let last_reported_leadership = parts.server.leadership();
        let lasting_problem_warnings = Warnings::new(parts.server.replica().config.election);
        Driver {
            parts,
            wakeup_timer: Alarm::default(),
            last_socket_poll_yield_at: Time(0),
            reply_channels: OutcomeChannels::default(),
            events: Vec::new(),
            client_batch_arrivals: Vec::new(),
            last_reported_leadership,
            announces_leader: false,
            last_status_publish: Default::default(),
            is_status_stale: false,
            admin_requests: PendingAdminRequests::default(),
            last_connected_membership: Arc::default(),
            last_keep_alive_inputs: Default::default(),
            replication_warnings: DecisionWarnings::default(),
            lasting_problem_warnings,
            busy_polling: BusyPolling::default(),
            failure_detector: FailureDetector::default(),
            background_throttle: Throttle::default(),
        }
    }

    /// Runs the event loop until a shutdown is requested through the mailbox, the disk or the state
    /// machine fails, or a thread panics. In every case the node gives up its role before it fails
    /// the requests that are in progress.
    pub async fn run(mut self) -> Result<(), WalError> {
        let turns = catch_async(self.run_event_loop()).await;
        let is_consistent = turns.is_ok();
        let mut result = turns.map_err(WalError::from).flatten();
        self.parts.mailbox.close(&result);
        if is_consistent {
            result = result.and(try_catch(|| self.fail_pending_requests()));
        }
        drop((self.reply_channels, self.admin_requests)); // unanswered writes get `Uncertain`
        let DriverParts {
            server,
            transport,
            keep_alive_thread,
            frame_codec,
            writer,
            background_worker,
            mailbox,
            ..
        } = self.parts;
        if result.is_ok() {
            result = writer.stop().map(|done| {
                let mut transport = transport.lock();
                send_all(
                    transport.as_mut(),
                    (&frame_codec, server.incarnation(), &mailbox),
                    &done.messages_ready_to_send,
                );
                transport.flush();
            });
        }
        drop((keep_alive_thread, transport)); // stop heartbeats before the rest is freed
        let freed = catch(|| drop(server)).and(catch(|| drop(background_worker)));
        result.and(freed.map_err(WalError::from))
    }

    /// Runs event loop iterations until a graceful shutdown completes or an error occurs. On
    /// shutdown, a leader first transfers leadership, while client connections finish the requests
    /// that they have already read.
    async fn run_event_loop(&mut self) -> Result<(), WalError> {
        let mut shutdown: Option<Shutdown> = None;
        loop {
            self.wait_for_events(shutdown.as_ref().map(|it| it.next_turn(now()))).await;
            self.yield_to_poll_sockets().await;
            self.run_turn()?;
            if !self.parts.mailbox.is_stopping() {
                continue;
            }
            let shutdown = shutdown.get_or_insert_with(|| Shutdown::new(now()));
            self.parts.server.prepare_for_shutdown();
            if shutdown.must_stop_accepting(&self.parts.mailbox, now()) {
                self.parts.server.stop_accepting_requests();
                let is_drained = self.parts.server.is_drained() || now() >= shutdown.deadline();
                let is_saved = is_drained && self.parts.server.save_state();
                self.parts.background_worker.demand().note_client_waiting(now());
                self.dispatch_outbox();
                if is_saved {
                    if let Some(why) = self.parts.server.stop_failure() {
                        crate::os::log::warn!("{why}");
                        self.parts.mailbox.published().set_stop_failure(why);
                    }
                    return Ok(());
                }
            }
        }
    }

    /// Waits for an event, the next deadline, or `stop_at`. Always lets the client connection tasks
    /// run before it returns, so that the next iteration includes the requests that they have read.
    async fn wait_for_events(&mut self, stop_at: Option<Time>) {
        let has_unsent = self.parts.transport.lock().flush();
        let warnings_due = self.lasting_problem_warnings.deadline() + lazy_timer::SLACK.into();
        let now = now();
        let relays_due = self.reply_channels.finish_relays(now);
        let deadlines = [self.parts.server.deadline(), Some(warnings_due), relays_due, stop_at];
        let deadline = deadlines.into_iter().flatten().min();
        let span = deadline.map(|deadline| Duration::from_micros((deadline - now).0));
        let span = if has_unsent {
            Some(span.unwrap_or(TRANSPORT_FLUSH_RETRY_DELAY).min(TRANSPORT_FLUSH_RETRY_DELAY))
        } else {
            span
        };
        if span == Some(Duration::ZERO) || !self.events.is_empty() {
            return tokio::task::yield_now().await;
        }
        let timeout = async {
            match span {
                Some(span) => self.wakeup_timer.sleep(span).await,
                None => pending().await,
            }
        };
        let news = async {
            tokio::select! {
                biased;
                () = self.parts.mailbox.wait_for_work() => {}
                () = poll_fn(|cx| self.parts.transport.lock().poll_readable(cx)) => {}
                () = timeout => {}
            }
        };
        let waiting =
            self.parts.server.pending_request_count().max(self.reply_channels.caller_count());
        let until = self.busy_polling.until(now, self.last_reported_leadership.role, waiting);
        if busy_polling::wait(news, until).await {
            tokio::task::yield_now().await;
        }
    }

    /// Yields to the runtime so that it polls the sockets, unless this was done within the last
    /// heartbeat interval. An iteration only reads sockets that the runtime has marked readable. If
    /// other tasks have blocked the thread since the last poll, live peers would appear silent.
    async fn yield_to_poll_sockets(&mut self) {
        for _ in 0..MAX_SOCKET_POLL_YIELDS {
            let now = now();
            if now < self.last_socket_poll_yield_at + self.parts.server.replica().config.heartbeat {
                return;
            }
            self.last_socket_poll_yield_at = now;
            tokio::task::yield_now().await;
        }
    }

    /// Runs one event loop iteration: passes all pending events to the server, sends messages,
    /// applies committed entries, and replies to clients.
    fn run_turn(&mut self) -> Result<(), WalError> {
        self.feed_events_to_server()?;
        self.free_replaced_machine()?;
        self.background_throttle
            .apply_backpressure(&mut self.parts.server, &self.parts.background_worker);
        self.update_peer_connections();
        self.update_keep_alive_frames();
        self.dispatch_outbox(); // send messages before commands are applied
        for request in self.parts.mailbox.take_admin_requests() {
            self.parts.server.force_bookkeeping();
            self.admin_requests.add(request, &mut self.parts.server, &self.parts.background_worker);
        }
        if self.admin_requests.awaits_snapshot() {
            self.parts.background_worker.demand().note_client_waiting(self.parts.server.now());
        }
        let applied_at = self.apply_committed_entries()?;
        self.parts.server.applier().check()?;
        // Publish before replying, so that a client that has its reply can also see the effects.
        self.publish(applied_at);
        self.dispatch_outbox();
        self.admin_requests.answer(&mut self.parts.server);
        self.admin_requests.serve_state_requests(&mut self.parts.server);
        lazy_timer::wake_due(applied_at);
        Ok(())
    }

    /// Collects the events from the background worker, the log writer, clients and peers, and
    /// passes them to the server.
    fn feed_events_to_server(&mut self) -> Result<(), WalError> {
        let DriverParts {
            server,
            transport,
            keep_alive_thread,
            frame_codec: gate,
            writer,
            mailbox,
            background_worker,
            ..
        } = &mut self.parts;
        if keep_alive_thread.begin_turn()? {
            server.note_busy(now());
        }
        for report in background_worker.take_results()? {
            match report {
                WorkerReport::Event(event) => self.events.push(Event::Background(event)),
                WorkerReport::Restored(meta, restored) => {
                    server.force_bookkeeping();
                    if let Some(restored) = restored {
                        server.set_restored_state(meta, restored);
                    }
                    self.events.push(Event::Background(BackgroundEvent::Restored));
                }
                WorkerReport::SelfChecked(rebuilt) => {
                    server.force_bookkeeping();
                    server.on_self_check_result(rebuilt.map(|it| *it));
                }
            }
        }
        *server.change_feed_buffer_mut() = Some(Vec::new());
        server.check_waiting_writes(|token| self.reply_channels.have_callers_left(token));
        let (waiting, failure_detector) = (&mut self.reply_channels, &mut self.failure_detector);
        let incarnation = server.incarnation();
        let mut inputs = RealTurnInputs {
            transport,
            gate,
            incarnation,
            writer,
            mailbox,
            waiting,
            failure_detector,
            arrivals: &mut self.client_batch_arrivals,
            drained: false,
        };
        turn::take(server, &mut inputs, &mut self.events)?;
        server.applier().check()?;
        server.check_replay()?;
        // Check for subscribers only after taking the requests: a client may have subscribed just
        // before it submitted one of them, and must see its changes.
        server.change_feed_buffer_mut().take_if(|_| !mailbox.feed().has_subscribers());
        Ok(())
    }

    /// Frees the state machine that a snapshot from the leader has replaced, if there is one.
    fn free_replaced_machine(&mut self) -> Result<(), WalError> {
        let DriverParts { server, mailbox, background_worker, .. } = &mut self.parts;
        match server.take_replaced() {
            Some(machine) if server.is_unloaded() => background_worker.free(machine),
            Some(machine) if server.machine_directory().is_some() => {
                mailbox.published().set_machine_directory(server.machine_directory());
                background_worker.free(machine); // before its directory is removed
            }
            Some(machine) if background_worker.is_guest => background_worker.free(machine),
            Some(machine) => dispose(machine, 0),
            None if server.has_failed_restore_while_unloaded() => {
                let why =
                    io::Error::other("the old data is no longer in memory; a restart reloads it");
                return Err(WalError::new("the leader's snapshot".to_owned(), "restore", why));
            }
            None => {}
        }
        Ok(())
    }

    /// Applies committed entries in bounded steps, and returns the time at which it finished.
    /// Between steps, it sends the messages whose log writes have become durable, because the
    /// leader is waiting for those acknowledgements.
    fn apply_committed_entries(&mut self) -> Result<Time, WalError> {
        let DriverParts { server, transport, frame_codec, writer, mailbox, .. } = &mut self.parts;
        let has_entries = server.has_entries_to_apply();
        let begun = (has_entries || server.has_more_to_apply()).then(now);
        server.apply();
        for _ in 1..MAX_APPLY_CALLS_PER_TURN {
            if !server.has_more_to_apply() || server.applier().is_turn_budget_spent() {
                break;
            }
            let sender = (&*frame_codec, server.incarnation(), &*mailbox);
            take_writer_results(writer, transport.lock().as_mut(), sender, &mut self.events)?;
            server.apply();
        }
        let ended = now();
        if let Some(begun) = begun {
            mailbox.published().observer().stages.apply.record(ended - begun);
            if has_entries {
                server.add_apply_time(ended - begun);
            }
        }
        Ok(ended)
    }

    /// Fails all pending client requests at shutdown. If the state machine has failed, returns its
    /// error and sends nothing, because the outbox may hold replies from the failed state.
    fn fail_pending_requests(&mut self) -> Result<(), WalError> {
        self.parts.server.applier().check()?;
        if !self.parts.server.is_drained() {
            warn!("stopped before all requests were answered");
        }
        self.parts.server.time_out_all_clients();
        self.dispatch_outbox();
        Ok(())
    }
}
