//! Serves one Redis client. A connection collects the client's pipelined requests into a batch,
//! submits the batch to the node, and writes all its replies together.
//!
//! A connection must never have two batches in flight. It must not close merely because the outcome
//! of a batch is unknown, unless the client is in a blocking command or is subscribed to messages.

pub mod acl_rules;
mod admin_requests;
mod admission;
mod audit;
mod barriers;
mod blocking;
pub mod buffer_pool;
mod fetching;
mod hub_accounting;
mod input;
mod interruptions;
mod large_requests;
mod local_reads;
mod monitors;
mod outage;
mod output;
mod pauses;
mod pipeline;
pub mod proxied;
mod reading;
mod replica;
mod reply_assembly;
mod request_kinds;
mod resends;
mod retry;
mod routing;
mod script_traces;
mod size_limit;
mod slow_commands;
mod store_request;
mod stream;
mod submission;
mod timing;
mod tracking;
mod transactions;
mod waits_in_batch;

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use servers::group::api::Outcome;
use servers::machine::MAX_PREFETCH;
use store::reply;

use crate::backend::Backend;
use crate::client_quota::ClientPermit;
use crate::connection_state::ConnectionState;
use crate::fetch::NOTHING_FETCHED;
use crate::prefetch;
use crate::protocol::{Protocol, ProtocolError};
use crate::server::client_list::{Client, ConnectionSnapshot};
use buffer_pool::PooledBuffers;
use hub_accounting::HubAccounting;
use input::Input;
use interruptions::Resume;
use outage::Outage;
use output::Output;
use pipeline::Pipeline;
use proxied::Stay;
use resends::Resends;
use size_limit::SizeLimit;
pub use stream::Stream;
use submission::Submission;
use timing::Timing;

/// Limit of the read-ahead buffer while the client is not reading its replies or is blocked, in
/// bytes. While replies are being written, the size limit of a transaction applies if it is larger.
///
/// Many clients send a whole pipeline before they read any reply. With a small limit, client and
/// server would deadlock, each waiting for the other to read.
const MAX_READ_AHEAD_WHILE_STALLED: usize = 16 << 20;

/// One client's connection. Each part owns its state, and [`Connection::serve`] takes a batch
/// through them.
pub struct Connection<B> {
    stream: Stream,
    /// The connection's slot among `max_clients` or in the reserve. Also gives access to the
    /// server.
    permit: ClientPermit,
    /// The node that executes the batches.
    backend: Rc<B>,
    client_session: ConnectionState,
    /// Parsed requests that have no reply yet, and the start of the next request.
    requests: Pipeline,
    input: Input,
    output: Output,
    buffers: PooledBuffers,
    timing: Timing,
    outage: Outage,
    resends: Resends,
    hub_accounting: HubAccounting,
    /// Set if the client comes through a proxy.
    stay: Option<Box<Stay>>,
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

impl<B> Drop for Connection<B> {
    fn drop(&mut self) {
        let watches = self.client_session.client.snapshot.get().watched_keys > 0;
        self.permit.server.watching_clients.update(|count| count - usize::from(watches));
        self.report_kill();
    }
}

impl<B: Backend> Connection<B> {
    pub(crate) fn new(
        stream: Stream,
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
                permit.server.settings.node,
                backend.status().level,
                login,
                Rc::clone(&permit.server.memory.pressure),
            ),
            permit,
            backend,
            input: Input::default(),
            output: Output::default(),
            buffers: PooledBuffers::default(),
            timing: Timing::default(),
            outage: Outage::default(),
            resends: Resends::default(),
            hub_accounting: HubAccounting::default(),
            stay: None,
        }
    }

    /// Serves the client until either side closes the connection. Each iteration collects a batch
    /// of requests, submits it for execution, and writes the replies.
    ///
    /// The whole future is prefetched into the CPU cache at each poll, so it must stay small. The
    /// steps are therefore synchronous functions where possible, and futures that an ordinary
    /// request does not await are boxed.
    pub async fn serve(&mut self) -> io::Result<()> {
        self.requests.admission.is_reserved = self.permit.is_reserved();
        if let Some(error) = self.client_session.login.refusal() {
            return self.refuse_with_error_and_close(error).await;
        }
        // Poll the stop signal once to register this task's waker. The task is then woken when the
        // server stops, without the cost of polling the signal for every request.
        let server = Rc::clone(&self.permit.server);
        let mut stopped = pin!(server.stopped());
        let _ = poll_fn(|cx| Poll::Ready(stopped.as_mut().poll(cx))).await;
        loop {
            self.input.parse(&mut self.requests);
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
                Box::pin(self.wait_out_pause()).await?;
            }
            if self.requests.has_waits() {
                self.limit_waits_in_batch();
            }
            if let Some(barrier) = self.find_barrier() {
                Box::pin(self.wait_at_barrier(barrier)).await?;
                self.limit_waits_after_delay();
            }
            let batching = self.batching();
            let mut outcome = match self.plan_submission() {
                Submission::Ordinary(batch) => Some(self.submit_as(batch, batching).await?),
                Submission::NotNeeded => None,
                Submission::Special(special) => Some(self.submit_special(special).await?),
            };
            if let Some(deferral) = self.take_deferral(outcome.as_ref()) {
                Box::pin(self.retry(deferral, batching, &mut outcome)).await?;
            }

            if self.resends.is_refused(outcome.as_ref()) {
                Box::pin(self.on_refusal(outcome.as_ref())).await?;
            }

            self.update_session_after_batch(outcome.as_ref());
            if self.requests.has_only_store_commands() {
                self.compose_replies(outcome.as_ref(), &NOTHING_FETCHED);
            } else {
                Box::pin(self.fetch_and_compose(outcome.as_ref())).await?;
            }
            if self.stay.is_some() {
                self.checkpoint()?;
            }
            let was_executed = matches!(outcome, None | Some(Outcome::Done { .. }));
            self.resends.end_batch(self.has_further_input());
            let has_protocol_error = self.end_batch_and_report_protocol_error();
            if outcome.is_none() && !has_protocol_error && self.may_delay_flush() {
                continue;
            }
            drop(outcome);

            let has_waited = self.write().await?;
            self.release_invalidations();
            if has_protocol_error || self.client_session.should_close {
                return self.close_or_serve_redis_replica().await;
            }
            if was_executed || has_waited {
                self.restart_queued_request_timeouts();
            }
        }
    }

    /// Prepares a batch for submission: tells the pub/sub hub about any pending change of
    /// subscriptions, and updates the client's entry in `CLIENT LIST`.
    #[inline]
    fn begin_batch(&mut self) {
        self.expect_change(self.requests.next_subscription());
        if self.requests.may_change_subscriptions_or_users() {
            self.refresh_memory_and_login();
            self.input.parse_subscriptions(&mut self.requests);
        }
        self.publish_info_and_charge_memory();
    }

    /// Updates the connection's state after a batch has run: stores its log position, and carries
    /// over an unused `CLIENT CACHING`. Also prefetches the replies into the CPU cache.
    #[inline]
    fn update_session_after_batch(&mut self, outcome: Option<&Outcome>) {
        self.prefetch_cpu_cache();
        if let Some(Outcome::Done { position, replies }) = outcome {
            replies.iter().take(MAX_PREFETCH).for_each(|reply| prefetch::buffer(reply));
            self.client_session.position = position.or(self.client_session.position);
        }
        self.resends.on_outcome(self.requests.writes(), outcome);
        self.carry_over_client_caching();
    }

    /// Removes the answered requests from the pipeline. If the input that follows them violates the
    /// protocol, reports that error and returns true; the caller must then close the connection.
    #[inline]
    fn end_batch_and_report_protocol_error(&mut self) -> bool {
        self.requests.admission.reads_locally = self.always_reads_locally();
        self.requests.admission.is_resp2_subscriber = self.client_session.is_resp2_subscriber();
        self.requests.clear();
        self.output.end_batch();
        let has_protocol_error = self.requests.is_empty() && self.requests.protocol_error.is_some();
        if has_protocol_error {
            self.report_protocol_error();
        }
        has_protocol_error
    }

    /// Restarts the timeout of the requests that have been received but not yet submitted, so that
    /// the time spent behind the previous batch does not count against them.
    #[inline]
    fn restart_queued_request_timeouts(&mut self) {
        if self.input.unparsed_bytes() > 0 || self.requests.size() > 0 {
            self.timing.restart((self.permit.server.settings.clock)());
        }
    }

    /// Prefetches into the CPU cache the heap data that every request touches: the client's record,
    /// its login, and the request and reply buffers.
    fn prefetch_cpu_cache(&self) {
        prefetch::value(&*self.client_session.client);
        prefetch::value(&*self.client_session.login);
        prefetch::buffer(&self.output.buffer);
        self.requests.prefetch();
    }

    /// Publishes the connection's state for `CLIENT LIST`, and charges its buffers to the server's
    /// memory budget for clients. Disconnects the client if it may not hold that much memory.
    fn publish_info_and_charge_memory(&self) {
        let client = &self.client_session.client;
        if let Some((target, arrived)) = self.requests.last() {
            client.last_request_at.set(arrived);
            client.command.update(|before| target.name().unwrap_or(before));
        }
        let before = client.snapshot.replace(ConnectionSnapshot {
            database: self.requests.transactions.scope.database,
            is_resp3: self.client_session.protocol == Protocol::Resp3,
            reads_stale: self.client_session.max_staleness.is_some(),
            has_unanswered_request: !self.requests.is_empty() || !self.output.buffer.is_empty(),
            watched_keys: self.requests.transactions.watched_keys(),
            queued: self.requests.transactions.queued(),
            unparsed_bytes: self.input.unparsed_bytes() + self.requests.parser.buffered(),
            request_bytes: self.requests.size() + self.requests.transactions.held_bytes(),
            reply_bytes: self.output.buffer.len(),
            other_bytes: self.hub_accounting.memory_bytes
                + self.stay.as_deref().map_or(0, Stay::memory_bytes)
                + buffer_pool::retained_bytes(&self.requests, &self.output.buffer),
        });
        let [did_watch, watches] = [before, client.snapshot.get()].map(|it| it.watched_keys > 0);
        if watches != did_watch {
            self.permit
                .server
                .watching_clients
                .update(|count| if watches { count + 1 } else { count - 1 });
        }
        client.inbox.set_resp3(self.client_session.protocol == Protocol::Resp3);
        if !self
            .permit
            .charge_memory(client.snapshot.get().bytes(), || client.login.is_unauthenticated())
        {
            self.permit.server.disconnect(client.id);
        }
    }

    /// Leaves the request loop. If the client has sent `SYNC` or `PSYNC`, serves it as a Redis
    /// replica from here on. Otherwise closes the connection gracefully.
    async fn close_or_serve_redis_replica(&mut self) -> io::Result<()> {
        if let Some(handshake) = self.client_session.handshake.take_if(|it| it.command.is_some()) {
            if self.stay.is_none() {
                return Box::pin(self.serve_replica(handshake)).await;
            }
            let error = b"-ERR raft proxy does not carry replication; connect to a node\r\n";
            return self.refuse_with_error_and_close(error).await;
        }
        self.linger().await
    }

    /// Sends an encoded error reply, counts the connection as refused, and closes it gracefully.
    async fn refuse_with_error_and_close(&mut self, error: &[u8]) -> io::Result<()> {
        self.permit.server.count_refused();
        self.output.buffer.extend_from_slice(error);
        self.write().await?;
        self.linger().await
    }

    /// Reports the protocol error that the parser has found, if any. The client gets an error
    /// reply, unless it speaks a protocol other than RESP; that is noted for the server log
    /// instead.
    fn report_protocol_error(&mut self) {
        let Some(error) = self.requests.protocol_error else { return };
        let server = &self.permit.server;
        server.count_refused();
        if let ProtocolError::Foreign(protocol) = error {
            let (now, from) = ((server.settings.clock)(), self.client_session.login.peer_address);
            server.protocol_warnings.record(
                now,
                from,
                protocol,
                self.requests.parser.foreign_prefix(),
            );
        } else if self.requests.parser.is_oversized() {
            let subject = format!("Protocol error: {error}: it");
            self.output.buffer.extend(self.requests.admission.limit.refusal(&subject));
        } else {
            reply::error_bytes(&mut self.output.buffer, &error.text());
        }
    }
}
