//! Serves one Redis client. A connection collects the client's pipelined requests into a batch,
//! submits the batch to the node, and writes all its replies together.
//!
//! A connection must never have two batches in flight. It must not close merely because the outcome
//! of a batch is unknown, unless the client is in a blocking command or is subscribed to messages.

pub mod acl_rules;
mod admission;
mod batch_sharing;
mod blocking;
pub mod buffer_pool;
mod eviction;
mod fetching;
mod interruptions;
mod large_requests;
mod latency;
mod local_reads;
mod monitors;
mod order;
mod output;
mod pauses;
mod read_ahead;
mod reading;
mod replica;
mod reply_assembly;
mod requests;
mod routing;
mod script_traces;
mod size_limit;
mod slow_commands;
mod store_request;
mod submission;
mod subscription_limits;
mod tracking;
mod transactions;

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use messages::Operation;
use servers::group::api::{Batch, Outcome};
use servers::machine::MAX_PREFETCH;
use servers::net::socket::Socket;
use states::Time;
use store::reply;

use crate::backend::Backend;
use crate::client_quota::ClientPermit;
use crate::connection_state::ConnectionState;
use crate::fetch::NOTHING_FETCHED;
use crate::prefetch;
use crate::protocol::{Protocol, ProtocolError};
use crate::server::RedisServer;
use crate::server::access::PROTECTED;
use crate::server::client_list::{Client, Holding};
use interruptions::Resume;
use latency::Unseen;
use read_ahead::Ahead;
use requests::Pipeline;
use size_limit::SizeLimit;
use submission::Submission;

/// Limit of the read-ahead buffer while the client is not reading its replies or is blocked, in
/// bytes. While replies are being written, the size limit of a transaction applies if it is larger.
///
/// Many clients send a whole pipeline before they read any reply. With a small limit, client and
/// server would deadlock, each waiting for the other to read.
const MAX_READ_AHEAD_WHILE_STALLED: usize = 16 << 20;

/// Delay before a request is rejected because no majority is reachable, if an earlier request of
/// the connection has already failed during the same outage. Without the delay, clients would retry
/// in a tight loop.
const NO_LEADER_REPLY_DELAY: Duration = Duration::from_millis(100);

/// One client's connection: its socket, buffers and protocol state. [`Connection::serve`] drives
/// it.
pub struct Connection<B> {
    stream: Socket,
    /// The connection's slot among `max_clients` or in the reserve. Also gives access to the
    /// server.
    permit: ClientPermit,
    /// The node that executes the batches.
    backend: Rc<B>,
    client_session: ConnectionState,
    /// Parsed requests that have no reply yet, and the start of the next request.
    requests: Pipeline,
    /// Bytes that were read from the socket but not parsed yet, with their arrival times.
    unparsed_input: Ahead,
    /// Whether the client has closed its side of the connection.
    has_read_eof: bool,
    /// When a batch of this client last failed for lack of a leader or ended with an unknown
    /// outcome. Later batches fail faster while the same outage lasts.
    last_outage_failure_at: Option<Time>,
    /// Earliest time from which a batch's timeout is counted. Until then, requests that were read
    /// ahead were only waiting for the client's earlier requests to be executed, or for the client
    /// to read replies. That delay must not count towards their timeout.
    request_timeouts_start_no_earlier_than: Time,
    /// Latency of the current batch that its arrival time does not show, such as the time that its
    /// bytes lay in the socket while the thread was busy.
    latency_before_recorded_arrival: Unseen,
    /// Encoded replies that have not been written to the socket yet.
    reply_buffer: Vec<u8>,
    /// Whether the connection returned its large buffers to the pool in [`buffer_pool`] when it became
    /// idle, and should take buffers from there when the next request arrives.
    has_returned_buffers_to_pool: bool,
    /// Memory charged to this client for its names, subscriptions, tracking prefixes and the keys
    /// that it is blocked on, in bytes. Part of [`Holding::kept_bytes`].
    session_memory_bytes: usize,
    /// Whether the pub/sub hub was told that this client has a subscribe or unsubscribe request
    /// pending. Later batches of other clients may wait for that request.
    has_pending_subscription_change: bool,
    /// Size of the replies to the last batch, in bytes.
    last_reply_bytes: usize,
}

/// A guard that adds an amount to a server-wide counter, and subtracts it again when dropped. This
/// keeps the counter correct when `CLIENT KILL` aborts the task at an `await`.
struct CounterGuard<'a>(&'a Cell<usize>, usize);

impl CounterGuard<'_> {
    fn new(counter: &Cell<usize>, amount: usize) -> CounterGuard<'_> {
        counter.update(|sum| sum + amount);
        CounterGuard(counter, amount)
    }
}

impl Drop for CounterGuard<'_> {
    fn drop(&mut self) {
        self.0.update(|sum| sum - self.1);
    }
}

impl<B: Backend> Connection<B> {
    pub(crate) fn new(
        stream: Socket,
        permit: ClientPermit,
        client: Rc<Client>,
        backend: Rc<B>,
    ) -> Self {
        let login = Rc::clone(&client.login);
        Connection {
            stream,
            client_session: ConnectionState::new(client),
            requests: Pipeline::new(
                SizeLimit::of_node(&permit.server),
                backend.status().level,
                login,
                Rc::clone(&permit.server.memory.pressure),
            ),
            permit,
            backend,
            unparsed_input: Ahead::default(),
            has_read_eof: false,
            last_outage_failure_at: None,
            request_timeouts_start_no_earlier_than: Time(0),
            latency_before_recorded_arrival: Unseen::default(),
            reply_buffer: Vec::new(),
            has_returned_buffers_to_pool: false,
            session_memory_bytes: 0,
            has_pending_subscription_change: false,
            last_reply_bytes: 0,
        }
    }

    /// Serves the client until either side closes the connection. Each iteration collects a batch
    /// of requests, submits it for execution, and writes the replies.
    ///
    /// The whole future is prefetched into the CPU cache at each poll, so it must stay small. The
    /// steps are therefore synchronous functions where possible, and futures that an ordinary
    /// request does not await are boxed.
    pub async fn serve(&mut self) -> io::Result<()> {
        if !self.admit_under_protected_mode() {
            return self.refuse_with_error_and_close(PROTECTED).await;
        }
        // Poll the stop signal once to register this task's waker. The task is then woken when the
        // server stops, without the cost of polling the signal for every request.
        let server = Rc::clone(&self.permit.server);
        let mut stopped = pin!(server.stopped());
        let _ = poll_fn(|cx| Poll::Ready(stopped.as_mut().poll(cx))).await;
        loop {
            self.unparsed_input.read(&mut self.requests);
            let mut has_slept = false;
            poll_fn(|cx| self.poll_collect_batch(cx, std::mem::replace(&mut has_slept, true)))
                .await?;
            if !self.is_batch_next() {
                match self.handle_interruption().await? {
                    Resume::Collect => continue,
                    Resume::Close => return Ok(()),
                    Resume::Execute => {}
                }
            }

            self.begin_batch();
            if server.pause.get().is_some() {
                Box::pin(self.sit_out_pause()).await?;
            }
            if let Some(barrier) = self.find_barrier() {
                Box::pin(self.wait_at(barrier)).await?;
            }
            let shares = self.may_share();
            let mut outcome = match self.plan_submission() {
                Submission::Ordinary(batch) => Some(
                    self.submit_with_optional_merging(batch, shares || self.may_divide()).await?,
                ),
                Submission::NotNeeded => None,
                Submission::Special(special) => Some(self.submit_special(special).await?),
            };
            if shares && self.is_crowded_out(outcome.as_ref()) {
                outcome = Box::pin(self.submit_again()).await?;
            }
            if self.awaits_eviction(outcome.as_ref()) {
                Box::pin(self.submit_after_eviction(&mut outcome)).await?;
            }

            self.update_session_after_batch(outcome.as_ref());
            if self.requests.are_for_the_store() {
                self.compose(outcome.as_ref(), &NOTHING_FETCHED);
            } else {
                Box::pin(self.fetch_and_compose(outcome.as_ref())).await?;
            }
            let is_served = matches!(outcome, None | Some(Outcome::Done { .. }));
            let is_broken = self.end_batch_and_report_protocol_error();
            drop(outcome);

            let has_waited = self.write().await?;
            self.end_tracked();
            if is_broken || self.client_session.ends {
                return self.close_or_serve_redis_replica().await;
            }
            if is_served || has_waited {
                self.restart_queued_request_timeouts();
            }
        }
    }

    /// Decides whether a new connection may be served: returns false if protected mode rejects the
    /// client. A client that has proved the cluster's secret is always admitted, and is logged in
    /// as a node.
    fn admit_under_protected_mode(&mut self) -> bool {
        self.requests.admission.is_reserved = self.permit.is_reserved();
        if self.stream.knows_secret() {
            self.client_session.login.log_in_as_node();
            return true;
        }
        !self.permit.server.guard.shuts_out(self.client_session.login.client)
    }

    /// Prepares a batch for submission: tells the pub/sub hub about any pending change of
    /// subscriptions, and updates the client's entry in `CLIENT LIST`.
    #[inline]
    fn begin_batch(&mut self) {
        self.expect_change(self.requests.next_subscription());
        if self.requests.may_affect_listening() {
            self.follow_state();
            self.unparsed_input.read_subscriptions(&mut self.requests);
        }
        self.publish_info_and_charge_memory();
    }

    /// Updates the connection's state after a batch has run: stores its log position, leaves the
    /// requests that the node deferred for the next batch, and carries over an unused `CLIENT
    /// CACHING`. Also prefetches the replies into the CPU cache.
    #[inline]
    fn update_session_after_batch(&mut self, outcome: Option<&Outcome>) {
        self.prefetch_cpu_cache();
        if let Some(Outcome::Done { position, replies }) = outcome {
            replies.iter().take(MAX_PREFETCH).for_each(|reply| prefetch::buffer(reply));
            self.client_session.position = position.or(self.client_session.position);
            self.requests.keep_put_off(replies);
        }
        self.keep_exception();
    }

    /// Removes the answered requests from the pipeline. If the input that follows them violates the
    /// protocol, reports that error and returns true; the caller must then close the connection.
    #[inline]
    fn end_batch_and_report_protocol_error(&mut self) -> bool {
        self.requests.admission.reads_locally = self.surely_reads_locally();
        self.requests.admission.only_listens = self.client_session.only_listens();
        self.requests.clear();
        self.last_reply_bytes = self.reply_buffer.len();
        let is_broken = self.requests.is_empty() && self.requests.broken.is_some();
        if is_broken {
            self.report_protocol_error();
        }
        is_broken
    }

    /// Restarts the timeout of the requests that have been received but not yet submitted, so that
    /// the time spent behind the previous batch does not count against them.
    #[inline]
    fn restart_queued_request_timeouts(&mut self) {
        if self.unparsed_input.bytes > 0 || self.requests.size() > 0 {
            self.request_timeouts_start_no_earlier_than = (self.permit.server.settings.clock)();
        }
    }

    /// Prefetches into the CPU cache the heap data that every request touches: the client's record,
    /// its login, and the request and reply buffers.
    fn prefetch_cpu_cache(&self) {
        prefetch::value(&*self.client_session.client);
        prefetch::value(&*self.client_session.login);
        prefetch::buffer(&self.reply_buffer);
        self.requests.prefetch();
    }

    /// Publishes the connection's state for `CLIENT LIST`, and charges its buffers to the server's
    /// memory budget for clients. Disconnects the client if it may not hold that much memory.
    fn publish_info_and_charge_memory(&self) {
        let client = &self.client_session.client;
        if let Some((slot, arrived)) = self.requests.last() {
            client.active.set(arrived);
            client.command.update(|before| slot.name().unwrap_or(before));
        }
        client.holding.set(Holding {
            database: self.requests.transactions.scope.database,
            is_resp3: self.client_session.protocol == Protocol::Resp3,
            reads_stale: self.client_session.reads_stale.is_some(),
            is_served: !self.requests.is_empty() || !self.reply_buffer.is_empty(),
            watched_keys: self.requests.transactions.watched_keys(),
            queued: self.requests.transactions.queued(),
            unparsed_bytes: self.unparsed_input.bytes + self.requests.parser.buffered(),
            request_bytes: self.requests.size() + self.requests.transactions.held_bytes(),
            reply_bytes: self.reply_buffer.len(),
            kept_bytes: self.session_memory_bytes
                + buffer_pool::retained(&self.requests, &self.reply_buffer),
        });
        client.inbox.set_resp3(self.client_session.protocol == Protocol::Resp3);
        if !self.permit.hold(client.holding.get().bytes(), || client.login.is_stranger()) {
            self.permit.server.disconnect(client.id);
        }
    }

    /// Leaves the request loop. If the client has sent `SYNC` or `PSYNC`, serves it as a Redis
    /// replica from here on. Otherwise closes the connection gracefully.
    async fn close_or_serve_redis_replica(&mut self) -> io::Result<()> {
        if let Some(handshake) = self.client_session.handshake.take_if(|it| it.command.is_some()) {
            return Box::pin(self.serve_replica(handshake)).await;
        }
        self.linger().await
    }

    /// Sends an encoded error reply, counts the connection as refused, and closes it gracefully.
    async fn refuse_with_error_and_close(&mut self, error: &[u8]) -> io::Result<()> {
        self.permit.server.count_refused();
        self.reply_buffer.extend_from_slice(error);
        self.write().await?;
        self.linger().await
    }

    /// Submits a batch to the node, and waits for its outcome. The node neither merges the batch
    /// with those of other clients nor splits it.
    fn submit(&mut self, batch: Batch) -> impl Future<Output = io::Result<Outcome>> {
        self.submit_with_optional_merging(batch, false)
    }

    /// Submits a batch to the node, waits for its outcome, and counts failures in the statistics.
    /// Keeps reading from the socket meanwhile, so that later requests get accurate arrival times.
    ///
    /// If `shares` is true, the node may merge a small request into one batch with those of other
    /// clients, and may answer only the first of several queries.
    async fn submit_with_optional_merging(
        &mut self,
        mut batch: Batch,
        shares: bool,
    ) -> io::Result<Outcome> {
        batch.arrived = batch.arrived.max(self.request_timeouts_start_no_earlier_than);
        let backend = Rc::clone(&self.backend);
        let server = Rc::clone(&self.permit.server);
        let writes = batch.operations.iter().any(Operation::is_command);
        if self.client_session.client.no_touch.get() {
            server.memory.leave_untouched(&mut batch);
        }
        let _counted = CounterGuard::new(&server.waiting, 1);
        let mut refusal = None;
        if let Some(gave_up) =
            self.last_outage_failure_at.filter(|_| batch.stale.is_none() && !server.is_led())
        {
            let mut check = Box::pin(fail_fast_without_leader(&*backend, &server, gave_up));
            refusal = poll_fn(|cx| self.poll_while_reading_ahead(cx, check.as_mut())).await?;
        }
        let outcome = match refusal {
            Some(refusal) => refusal,
            None if let Some(large) = large_requests::find(&batch, &server) => {
                Box::pin(self.submit_large(batch, large)).await?
            }
            None => {
                let mut outcome = pin!(backend.submit_as(batch, shares));
                poll_fn(|cx| self.poll_while_reading_ahead(cx, outcome.as_mut())).await?
            }
        };
        if writes {
            (self.client_session.written, self.client_session.expects_master) = (None, true);
        }
        match outcome {
            Outcome::Done { position: Some(position), .. } if writes => {
                self.client_session.written = Some(position.index);
            }
            Outcome::Done { .. } => {}
            _ if writes => server.statistics.borrow_mut().failed_proposals += 1,
            _ => server.statistics.borrow_mut().failed_reads += 1,
        }
        if let Outcome::NoLeader { .. } | Outcome::Refused(_) | Outcome::Uncertain { .. } = outcome
        {
            self.last_outage_failure_at = Some((server.settings.clock)());
        }
        Ok(outcome)
    }

    /// Reports the protocol error that the parser has found, if any. The client gets an error
    /// reply, unless it speaks a protocol other than RESP; that is noted for the server log
    /// instead.
    fn report_protocol_error(&mut self) {
        let Some(error) = self.requests.broken else { return };
        let server = &self.permit.server;
        server.count_refused();
        if let ProtocolError::Foreign(protocol) = error {
            let (now, from) = ((server.settings.clock)(), self.stream.tcp().peer_addr().ok());
            server.strangers.note(now, from, protocol, self.requests.parser.foreign());
        } else if self.requests.parser.is_oversized() {
            let subject = format!("Protocol error: {error}: it");
            self.reply_buffer.extend(self.requests.admission.limit.refusal(&subject));
        } else {
            reply::error_bytes(&mut self.reply_buffer, &error.text());
        }
    }
}

/// Fails a request quickly during an outage, so that it does not wait for its full timeout.
///
/// `gave_up` is when an earlier request of the same client failed. If no leader has been known
/// since then, and no majority of the voters is reachable, waits for `NO_LEADER_REPLY_DELAY` and returns
/// `Outcome::NoLeader` if both still hold. Otherwise returns `None`: submit the request as usual.
async fn fail_fast_without_leader<B: Backend>(
    backend: &B,
    server: &RedisServer,
    gave_up: Time,
) -> Option<Outcome> {
    let refusal = || server.no_leader(gave_up, || backend.status());
    refusal()?;
    tokio::time::sleep(NO_LEADER_REPLY_DELAY).await;
    refusal()
}
