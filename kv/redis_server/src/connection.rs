//! One client's connection: collects a batch, has it executed, and sends all its replies together.
//! Must never have two batches in flight, and never close because an outcome is unknown,
//! unless the client waits or listens.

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
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use messages::Operation;
use servers::group::api::{Batch, Outcome};
use servers::machine::MAX_PREFETCH;
use servers::net::socket::Socket;
use states::Time;
use store::reply;
use tokio::io::{AsyncRead, ReadBuf};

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
use submission::{NEEDS_LEVEL, Submission};

/// Number of bytes read ahead at which reading pauses while a batch is in flight.
const MAX_AHEAD: usize = 256 << 10;

/// Number of bytes read ahead at which reading pauses while the client reads no replies, unless a
/// transaction may be larger. Many clients send a whole pipeline before they read; with a small
/// limit, both sides would wait for each other.
const MAX_AHEAD_UNREAD: usize = 16 << 20;

/// Time that a request waits for a majority if an earlier one of the connection waited in vain.
/// Without it, clients would repeat requests as fast as they can.
const SHORT_WAIT: Duration = Duration::from_millis(100);

/// Number of bytes below which a read is taken to have emptied the socket.
const SHORT_READ: usize = 4 << 10;

/// Maximum size of a read before the client has logged in, in bytes.
const STRANGERS_READ: usize = 1 << 10;

pub struct Connection<B> {
    stream: Socket,
    place: ClientPermit,
    backend: Rc<B>,
    state: ConnectionState,
    requests: Pipeline,
    ahead: Ahead,
    /// Whether the client has closed its side of the connection.
    ended: bool,
    /// Time when a request of this client last ended without a leader or with an unknown outcome.
    gave_up: Option<Time>,
    /// Time until which the requests that were read ahead have waited for this client, or for its
    /// earlier requests to be executed. That does not count for their time-out.
    held_back_until: Time,
    unseen: Unseen,
    out: Vec<u8>,
    /// Its buffers are among the [`buffer_pool`].
    borrows: bool,
    /// See [`Holding::kept_bytes`].
    kept: usize,
    /// Whether the hub expects a change of its subscriptions.
    is_changing: bool,
    /// Size of the replies to the last batch, in bytes.
    replied: usize,
}

/// A part of one of the server's sums, until dropped. `CLIENT KILL` ends a task wherever it waits.
struct Counted<'a>(&'a Cell<usize>, usize);

impl Counted<'_> {
    fn new(sum: &Cell<usize>, part: usize) -> Counted<'_> {
        sum.update(|sum| sum + part);
        Counted(sum, part)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.update(|sum| sum - self.1);
    }
}

impl<B: Backend> Connection<B> {
    pub(crate) fn new(
        stream: Socket,
        place: ClientPermit,
        client: Rc<Client>,
        backend: Rc<B>,
    ) -> Self {
        let login = Rc::clone(&client.login);
        Connection {
            stream,
            state: ConnectionState::new(client),
            requests: Pipeline::new(
                SizeLimit::of_node(&place.server),
                backend.status().level,
                login,
                Rc::clone(&place.server.memory.pressure),
            ),
            place,
            backend,
            ahead: Ahead::default(),
            ended: false,
            gave_up: None,
            held_back_until: Time(0),
            unseen: Unseen::default(),
            out: Vec::new(),
            borrows: false,
            kept: 0,
            is_changing: false,
            replied: 0,
        }
    }

    /// Serves the client until either side closes the connection. Each round collects a batch, has
    /// it executed, and replies.
    ///
    /// The whole future is prefetched at each poll, so it must stay small: the phases are plain
    /// functions, and whatever an ordinary request does not wait for is boxed.
    pub async fn serve(&mut self) -> io::Result<()> {
        if !self.admit_client() {
            return self.close_with(PROTECTED).await;
        }
        // Polled once, so that the task is woken when the server stops, and no request pays for
        // that.
        let server = Rc::clone(&self.place.server);
        let mut stopped = pin!(server.stopped());
        let _ = poll_fn(|cx| Poll::Ready(stopped.as_mut().poll(cx))).await;
        loop {
            self.ahead.read(&mut self.requests);
            let mut has_slept = false;
            poll_fn(|cx| self.poll_collect(cx, std::mem::replace(&mut has_slept, true))).await?;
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
                Submission::Ordinary(batch) => {
                    Some(self.submit_as(batch, shares || self.may_divide()).await?)
                }
                Submission::NotNeeded => None,
                Submission::Special(special) => match self.submit_special(special).await? {
                    None => return self.close_with(NEEDS_LEVEL).await,
                    outcome => outcome,
                },
            };
            if shares && self.is_crowded_out(outcome.as_ref()) {
                outcome = Box::pin(self.submit_again()).await?;
            }
            if self.awaits_eviction(outcome.as_ref()) {
                Box::pin(self.submit_after_eviction(&mut outcome)).await?;
            }

            self.note_outcome(outcome.as_ref());
            if self.requests.are_for_the_store() {
                self.compose(outcome.as_ref(), &NOTHING_FETCHED);
            } else {
                Box::pin(self.fetch_and_compose(outcome.as_ref())).await?;
            }
            let is_served = matches!(outcome, None | Some(Outcome::Done { .. }));
            let is_broken = self.end_batch();
            drop(outcome);

            let has_waited = self.write().await?;
            self.end_tracked();
            if is_broken || self.state.ends {
                return self.close_or_replicate().await;
            }
            if is_served || has_waited {
                self.restart_timeouts();
            }
        }
    }

    /// Returns false if protected mode shuts the client out.
    fn admit_client(&mut self) -> bool {
        self.requests.admission.is_reserved = self.place.is_reserved();
        if self.stream.knows_secret() {
            self.state.login.log_in_as_node();
            return true;
        }
        !self.place.server.guard.shuts_out(self.state.login.client)
    }

    /// Announces the batch to the hub and to `CLIENT LIST`.
    #[inline]
    fn begin_batch(&mut self) {
        self.expect_change(self.requests.next_subscription());
        if self.requests.may_affect_listening() {
            self.follow_state();
            self.ahead.read_subscriptions(&mut self.requests);
        }
        self.show();
    }

    /// Keeps what later batches need of this one, and prefetches the replies.
    #[inline]
    fn note_outcome(&mut self, outcome: Option<&Outcome>) {
        self.prefetch();
        if let Some(Outcome::Done { position, replies }) = outcome {
            replies.iter().take(MAX_PREFETCH).for_each(|reply| prefetch::buffer(reply));
            self.state.position = position.or(self.state.position);
            self.requests.keep_put_off(replies);
        }
        self.keep_exception();
    }

    /// Removes the answered requests. Returns whether a violation of the protocol follows them,
    /// after which the connection must close.
    #[inline]
    fn end_batch(&mut self) -> bool {
        self.requests.admission.reads_locally = self.surely_reads_locally();
        self.requests.admission.only_listens = self.state.only_listens();
        self.requests.clear();
        self.replied = self.out.len();
        let is_broken = self.requests.is_empty() && self.requests.broken.is_some();
        if is_broken {
            self.refuse();
        }
        is_broken
    }

    /// Lets the timeouts of the requests that were read ahead begin now.
    #[inline]
    fn restart_timeouts(&mut self) {
        if self.ahead.bytes > 0 || self.requests.size() > 0 {
            self.held_back_until = (self.place.server.settings.clock)();
        }
    }

    /// Asks for the memory outside the task that each request needs.
    fn prefetch(&self) {
        prefetch::value(&*self.state.client);
        prefetch::value(&*self.state.login);
        prefetch::buffer(&self.out);
        self.requests.prefetch();
    }

    /// Updates what `CLIENT LIST` tells of this connection, and what it counts for.
    fn show(&self) {
        let client = &self.state.client;
        if let Some((slot, arrived)) = self.requests.last() {
            client.active.set(arrived);
            client.command.update(|before| slot.name().unwrap_or(before));
        }
        client.holding.set(Holding {
            database: self.requests.transactions.scope.database,
            is_resp3: self.state.protocol == Protocol::Resp3,
            reads_stale: self.state.reads_stale.is_some(),
            is_served: !self.requests.is_empty() || !self.out.is_empty(),
            watched_keys: self.requests.transactions.watched_keys(),
            queued: self.requests.transactions.queued(),
            unparsed_bytes: self.ahead.bytes + self.requests.parser.buffered(),
            request_bytes: self.requests.size() + self.requests.transactions.held_bytes(),
            reply_bytes: self.out.len(),
            kept_bytes: self.kept + buffer_pool::retained(&self.requests, &self.out),
        });
        client.inbox.set_resp3(self.state.protocol == Protocol::Resp3);
        if !self.place.hold(client.holding.get().bytes(), || client.login.is_stranger()) {
            self.place.server.disconnect(client.id);
        }
    }

    /// Ends the requests. A client that has sent `SYNC` or `PSYNC` stays, as a replica.
    async fn close_or_replicate(&mut self) -> io::Result<()> {
        if let Some(handshake) = self.state.handshake.take_if(|it| it.command.is_some()) {
            return Box::pin(self.serve_replica(handshake)).await;
        }
        self.linger().await
    }

    async fn close_with(&mut self, error: &[u8]) -> io::Result<()> {
        self.place.server.count_refused();
        self.out.extend_from_slice(error);
        self.write().await?;
        self.linger().await
    }

    /// Reads until there is a request, then until the socket has no more bytes or the batch is
    /// full. Leaves `requests` empty if the client closes the connection, the server stops or a
    /// message comes before a request arrives.
    fn poll_collect(&mut self, cx: &mut Context, has_slept: bool) -> Poll<io::Result<()>> {
        if has_slept {
            self.prefetch();
        }
        while !self.place.server.stopping.get() && !self.requests.is_full() && !self.ended {
            match self.poll_read(cx, false)? {
                Poll::Pending if self.requests.is_empty() => {
                    self.expect_change(None);
                    if self.requests.size() == 0 {
                        self.borrows |= buffer_pool::put_back(&mut self.requests, &mut self.out);
                    }
                    if self.requests.size() + self.requests.parser.buffered() > 0 {
                        self.show();
                    }
                    let inbox = &self.state.client.inbox;
                    inbox.on_mail(cx.waker());
                    return if inbox.bytes() > 0 { Poll::Ready(Ok(())) } else { Poll::Pending };
                }
                Poll::Ready(count) if self.requests.is_empty() || count >= SHORT_READ => {}
                Poll::Ready(_) | Poll::Pending => break,
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Reads once from the socket, and returns the number of bytes. Those that `requests` cannot
    /// take, because it is full or a batch is in flight, are kept in `ahead`.
    fn poll_read(&mut self, cx: &mut Context, in_flight: bool) -> Poll<io::Result<usize>> {
        let server = &self.place.server;
        let mut buffer = server.buffer.borrow_mut();
        let most = if self.state.login.is_stranger() { STRANGERS_READ } else { buffer.len() };
        let mut buffer = ReadBuf::new(&mut buffer[..most]);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        let mut bytes = buffer.filled();
        self.ended = bytes.is_empty();
        server.statistics.borrow_mut().received_bytes += bytes.len() as u64;
        self.state.client.traffic.borrow_mut().received += bytes.len() as u64;
        let now = (server.settings.clock)();
        self.state.client.idle_since.set(now);
        if !in_flight {
            if std::mem::take(&mut self.borrows) && self.requests.size() == 0 {
                buffer_pool::borrow(&mut self.requests, &mut self.out);
            }
            self.unseen.note_read(now, server.poll_due.get());
            self.requests.read(&mut bytes, now);
        }
        if !bytes.is_empty() {
            self.ahead.push(now, bytes);
        }
        Poll::Ready(Ok(buffer.filled().len()))
    }

    fn submit(&mut self, batch: Batch) -> impl Future<Output = io::Result<Outcome>> {
        self.submit_as(batch, false)
    }

    /// Has a batch executed. Reads ahead meanwhile, so that requests get their true time of
    /// arrival.
    async fn submit_as(&mut self, mut batch: Batch, shares: bool) -> io::Result<Outcome> {
        batch.arrived = batch.arrived.max(self.held_back_until);
        let backend = Rc::clone(&self.backend);
        let server = Rc::clone(&self.place.server);
        let writes = batch.operations.iter().any(Operation::is_command);
        if self.state.client.no_touch.get() {
            server.memory.leave_untouched(&mut batch);
        }
        let _counted = Counted::new(&server.waiting, 1);
        let mut refusal = None;
        if let Some(gave_up) = self.gave_up.filter(|_| batch.stale.is_none() && !server.is_led()) {
            let mut asked = Box::pin(early_refusal(&*backend, &server, gave_up));
            refusal = poll_fn(|cx| self.poll_reading(cx, asked.as_mut())).await?;
        }
        let answer = match refusal {
            Some(refusal) => refusal,
            None if let Some(large) = large_requests::find(&batch, &server) => {
                Box::pin(self.submit_large(batch, large)).await?
            }
            None => {
                let mut outcome = pin!(backend.submit_as(batch, shares));
                poll_fn(|cx| self.poll_reading(cx, outcome.as_mut())).await?
            }
        };
        if writes {
            (self.state.written, self.state.expects_master) = (None, true);
        }
        match answer {
            Outcome::Done { position: Some(position), .. } if writes => {
                self.state.written = Some(position.index);
            }
            Outcome::Done { .. } => {}
            _ if writes => server.statistics.borrow_mut().failed_proposals += 1,
            _ => server.statistics.borrow_mut().failed_reads += 1,
        }
        if let Outcome::NoLeader { .. } | Outcome::Uncertain { .. } = answer {
            self.gave_up = Some((server.settings.clock)());
        }
        Ok(answer)
    }

    /// Polls what a batch waits for, and reads ahead while that is not ready.
    fn poll_reading<F: Future>(
        &mut self,
        cx: &mut Context,
        awaited: Pin<&mut F>,
    ) -> Poll<io::Result<F::Output>> {
        if let Poll::Ready(output) = awaited.poll(cx) {
            return Poll::Ready(Ok(output));
        }
        while !self.ended && self.ahead.bytes < MAX_AHEAD && !self.state.login.is_stranger() {
            ready!(self.poll_read(cx, true))?;
            self.show();
        }
        Poll::Pending
    }

    /// Reports a violation of the protocol: to the client, or to the log if the client speaks
    /// another protocol.
    fn refuse(&mut self) {
        let Some(error) = self.requests.broken else { return };
        let server = &self.place.server;
        server.count_refused();
        if let ProtocolError::Foreign(protocol) = error {
            let (now, from) = ((server.settings.clock)(), self.stream.tcp().peer_addr().ok());
            server.strangers.note(now, from, protocol, self.requests.parser.foreign());
        } else if self.requests.parser.is_oversized() {
            let subject = format!("Protocol error: {error}: it");
            self.out.extend(self.requests.admission.limit.refusal(&subject));
        } else {
            reply::error_bytes(&mut self.out, &error.text());
        }
    }
}

/// Returns a refusal after `SHORT_WAIT` if no leader was known since an earlier request of the
/// client waited in vain until `gave_up`, and no majority is heard.
async fn early_refusal<B: Backend>(
    backend: &B,
    server: &RedisServer,
    gave_up: Time,
) -> Option<Outcome> {
    let refusal = || server.no_leader(gave_up, || backend.status());
    refusal()?;
    tokio::time::sleep(SHORT_WAIT).await;
    refusal()
}
