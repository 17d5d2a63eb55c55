//! One client's connection: collects a batch, has it executed, and sends all its replies together.
//! Must never have two batches in flight, and never close because an outcome is unknown,
//! unless the client waits or listens.

mod admission;
mod ahead;
mod compose;
mod delays;
mod fetching;
mod large;
mod listening;
mod monitors;
mod order;
mod part;
mod replica;
mod requests;
mod routing;
pub mod rules;
mod sharing;
mod size_limit;
mod slow;
pub mod spares;
mod staleness;
mod traces;
mod tracking;
mod transactions;
mod waiting;
mod writing;

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use messages::{Level, Operation};
use servers::group::api::{Batch, Outcome};
use servers::machine::MAX_PREFETCH;
use servers::net::socket::Socket;
use states::Time;
use store::{reply, scope};
use tokio::io::{AsyncRead, ReadBuf};

use crate::backend::Backend;
use crate::fetch::{NOTHING_FETCHED, users};
use crate::place::Place;
use crate::prefetch;
use crate::protocol::{Protocol, ProtocolError};
use crate::replies::{Asked, Replies};
use crate::server::RedisServer;
use crate::server::access::{Ask, PROTECTED};
use crate::server::roster::{Client, Holding};
use crate::state::ConnectionState;
use admission::Told;
use ahead::Ahead;
use requests::{Pipeline, scope_query};
use size_limit::SizeLimit;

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

/// Maximum size of a batch below [`Level::NINTH`], in bytes, so that its frames reach older
/// programs.
const FIRST_MAX_BATCH: usize = 7 << 20;
const NEEDS_LEVEL: &[u8] = b"-ERR a request of more than 7 MiB needs level 9: raft upgrade\r\n";

pub struct Connection<B> {
    stream: Socket,
    place: Place,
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
    out: Vec<u8>,
    /// Its buffers are among the [`spares`].
    borrows: bool,
    /// See [`Holding::kept_bytes`].
    kept: usize,
    /// Whether the hub expects a change of its subscriptions.
    is_changing: bool,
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
    pub(crate) fn new(stream: Socket, place: Place, client: Rc<Client>, backend: Rc<B>) -> Self {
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
            out: Vec::new(),
            borrows: false,
            kept: 0,
            is_changing: false,
        }
    }

    /// Serves the client until either side closes the connection.
    pub async fn serve(&mut self) -> io::Result<()> {
        self.requests.admission.is_reserved = self.place.is_reserved();
        if self.stream.knows_secret() {
            self.state.login.log_in_as_node();
        } else if self.place.server.guard.shuts_out(self.state.login.client) {
            return self.close_with(PROTECTED).await;
        }
        // Polled once, so that the task is woken when the server stops, and no request pays for
        // that.
        let server = Rc::clone(&self.place.server);
        let mut stopped = pin!(server.stopped());
        let _ = poll_fn(|cx| Poll::Ready(stopped.as_mut().poll(cx))).await;
        loop {
            self.ahead.read(&mut self.requests);
            poll_fn(|cx| self.poll_collect(cx)).await?;
            if self.state.client.inbox.bytes() > 0 {
                Box::pin(self.send_messages()).await?;
                if self.requests.is_empty() && !self.requests.is_full() && !self.ended {
                    continue;
                }
            }
            if let Some((ask, arrived)) = self.requests.take_parked() {
                if self.ahead.bytes > 0 {
                    self.expect_change(Some(arrived)); // a subscription may follow the login
                }
                let told = match ask {
                    Some(ask) => Box::pin(self.ask_for_users(ask, arrived)).await?,
                    None => Told::NotAsked,
                };
                self.requests.on_request(arrived, told);
                continue;
            }
            if self.requests.is_empty() && self.requests.broken.is_none() {
                return Ok(());
            }
            self.expect_change(self.requests.next_subscription());
            if self.requests.may_affect_listening() {
                self.follow_state();
                self.ahead.read_subscriptions(&mut self.requests);
            }
            self.show();
            if server.pause.get().is_some() {
                Box::pin(self.sit_out_pause()).await?;
            }
            if let Some(barrier) = self.find_barrier() {
                Box::pin(self.wait_at(barrier)).await?;
            }
            let is_traced = self.needs_traces();
            if !is_traced && monitors::exist(&server) {
                monitors::show(
                    &server,
                    &self.state.client,
                    &self.requests,
                    &monitors::Traces::new(),
                );
            }
            let (is_for_hub, stale) = (self.requests.for_the_hub().is_some(), self.staleness());
            let batch = if is_for_hub { None } else { self.requests.batch(stale) };
            let outcome = match batch {
                None if is_for_hub => Some(Box::pin(self.ask_hub()).await?),
                Some(batch) if self.surely_fits(&batch) => {
                    Some(match self.reads_beside_waiters(&batch) {
                        _ if is_traced || self.is_tracking() => {
                            Box::pin(self.submit_observed(batch, is_traced)).await?
                        }
                        true => Box::pin(self.read_behind_waiters(batch)).await?,
                        false => self.submit(batch).await?,
                    })
                }
                Some(batch) => match Box::pin(self.submit_if_it_fits(batch)).await? {
                    None => return self.close_with(NEEDS_LEVEL).await,
                    outcome => outcome,
                },
                None => None,
            };
            self.prefetch();
            if let Some(Outcome::Done { position, replies }) = &outcome {
                replies.iter().take(MAX_PREFETCH).for_each(|reply| prefetch::buffer(reply));
                self.state.position = position.or(self.state.position);
                self.requests.keep_put_off(replies);
            }
            self.keep_exception();
            if self.requests.are_for_the_store() {
                self.compose(outcome.as_ref(), &NOTHING_FETCHED);
            } else {
                let fetched = Box::pin(self.fetch()).await?;
                self.compose(outcome.as_ref(), &fetched);
                self.follow_state();
            }
            self.requests.admission.reads_locally = self.surely_reads_locally();
            self.requests.admission.only_listens = self.state.only_listens();
            self.requests.clear();
            let last = self.requests.is_empty() && self.requests.broken.is_some();
            if last {
                self.refuse();
            }
            let is_served = matches!(outcome, None | Some(Outcome::Done { .. }));
            drop(outcome);
            let has_waited = self.write().await?;
            self.end_tracked();
            if last || self.state.ends {
                if let Some(handshake) = self.state.handshake.take_if(|it| it.command.is_some()) {
                    return Box::pin(self.serve_replica(handshake)).await;
                }
                return self.linger().await;
            }
            if (is_served || has_waited) && !(self.ahead.bytes == 0 && self.requests.size() == 0) {
                self.held_back_until = (server.settings.clock)();
            }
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
            kept_bytes: self.kept + spares::retained(&self.requests, &self.out),
        });
        client.inbox.set_resp3(self.state.protocol == Protocol::Resp3);
        if !self.place.hold(client.holding.get().bytes(), || client.login.is_stranger()) {
            self.place.server.disconnect(client.id);
        }
    }

    async fn close_with(&mut self, error: &[u8]) -> io::Result<()> {
        self.place.server.count_refused();
        self.out.extend_from_slice(error);
        self.write().await?;
        self.linger().await
    }

    fn surely_fits(&self, batch: &Batch) -> bool {
        let size: usize = batch.operations.iter().map(Operation::size).sum();
        size <= FIRST_MAX_BATCH || self.backend.status().level >= Level::NINTH
    }

    /// Has a long batch executed, which is a single request. Returns `None` if the log's level is
    /// too low for it. Asks the leader, since this node may only be behind.
    async fn submit_if_it_fits(&mut self, batch: Batch) -> io::Result<Option<Outcome>> {
        let question = Batch { operations: vec![scope_query()], stale: None, ..batch };
        match self.submit(question).await? {
            Outcome::Done { replies, .. } if scope::is_unknown(&replies[0]) => Ok(None),
            Outcome::Done { .. } => self.submit(batch).await.map(Some),
            unanswered => Ok(Some(unanswered)),
        }
    }

    /// Asks the cluster for its users, as far as a request needs that.
    async fn ask_for_users(&mut self, ask: Ask, arrived: Time) -> io::Result<Told> {
        let guard = Rc::clone(&self.place.server.guard);
        if !guard.needs_answer(ask, &self.backend.status()) {
            let is_told =
                ask == Ask::IfLed && users::ask_if_led(&guard, &*self.backend, arrived).await;
            return Ok(if is_told { Told::Users } else { Told::Nothing(ask) });
        }
        let Err(outcome) = guard.learn(self.submit(guard.question(arrived)).await?) else {
            return Ok(Told::Users);
        };
        let mut error = Vec::new();
        let mut replies = Replies::with(Some(&outcome), self.place.server.settings.unavailable);
        replies.next(Asked { name: "acl", writes: false }, &mut error);
        Ok(Told::Failure(error))
    }

    /// Reads until there is a request, then until the socket has no more bytes or the batch is
    /// full. Leaves `requests` empty if the client closes the connection, the server stops or a
    /// message comes before a request arrives.
    fn poll_collect(&mut self, cx: &mut Context) -> Poll<io::Result<()>> {
        self.prefetch();
        while !self.place.server.stopping.get() && !self.requests.is_full() && !self.ended {
            match self.poll_read(cx, false)? {
                Poll::Pending if self.requests.is_empty() => {
                    self.expect_change(None);
                    if self.requests.size() == 0 {
                        self.borrows |= spares::put_back(&mut self.requests, &mut self.out);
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
                spares::borrow(&mut self.requests, &mut self.out);
            }
            self.requests.read(&mut bytes, now);
        }
        if !bytes.is_empty() {
            self.ahead.push(now, bytes);
        }
        Poll::Ready(Ok(buffer.filled().len()))
    }

    /// Has a batch executed. Reads ahead meanwhile, so that requests get their true time of
    /// arrival.
    async fn submit(&mut self, mut batch: Batch) -> io::Result<Outcome> {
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
            None if let Some(large) = large::find(&batch, &server) => {
                Box::pin(self.submit_large(batch, large)).await?
            }
            None => {
                let mut outcome = pin!(backend.submit(batch));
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
