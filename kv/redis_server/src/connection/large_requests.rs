//! Stages a request that is too large for one log entry in the log, chunk by chunk. Must never log
//! a chunk of a request that some member has no memory for, leave its space reserved, or refuse a
//! session command that may have been applied before.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use messages::Operation;
use servers::group::api::{Batch, Outcome};
use servers::group::apply::sessions::SessionAnswer;
use store::memory_commands::{GAUGE_QUERY, Gauge};
use store::reply::{self, parse_decimal};
use store::staging::{self, ENVELOPE, IDLE_SECONDS, INTERRUPTED, NO_ROOM};
use store::{MAX_UNSTAGED, OUT_OF_MEMORY};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::Connection;
use super::size_limit::SizeLimit;
use crate::backend::Backend;
use crate::server::RedisServer;

/// Size of a chunk, in bytes. Only one is in flight at a time, which bounds the delay for other
/// clients.
const CHUNK_BYTES: usize = 2 << 20;

/// How long a step waits for staging space. This outlasts the reservation of a request whose node
/// has crashed.
const ROOM_TIMEOUT: Duration = Duration::from_secs(IDLE_SECONDS + 5);
/// How long a request waits for a new member to report its memory.
const MEMORY_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the index and the bytes of the batch's large request, if it has one. No other request
/// shares that batch. A server without a memory report is embedded in an application, whose backend
/// gets all requests unsplit.
#[inline]
pub fn find(batch: &Batch, server: &RedisServer) -> Option<(usize, Bytes)> {
    let index = batch.operations.iter().position(|it| it.size() > MAX_UNSTAGED + ENVELOPE)?;
    server.memory.host.get()?;
    match &batch.operations[index] {
        Operation::Command(bytes)
        | Operation::Query(bytes)
        | Operation::Session { command: bytes, .. } => Some((index, bytes.clone())),
        _ => None,
    }
}

impl<B: Backend> Connection<B> {
    /// Executes the batch of a large request. The transfer runs in its own task, so that it
    /// outlives a connection that is reset or killed.
    pub(super) async fn submit_large(
        &mut self,
        batch: Batch,
        large: (usize, Bytes),
    ) -> io::Result<Outcome> {
        let (server, backend) = (Rc::clone(&self.permit.server), Rc::clone(&self.backend));
        let (changes_users, (client, outcome)) =
            (self.requests.changes_users(), oneshot::channel());
        let transfer = Transfer { server, backend, changes_users, client, reserved: None };
        tokio::task::spawn_local(transfer.run(batch.operations, large));
        let (outcome, is_refused) =
            self.read_ahead_until(outcome).await?.unwrap_or((UNKNOWN_OUTCOME, false));
        self.resends.is_large_request_refused = is_refused;
        Ok(outcome)
    }
}

const UNKNOWN_OUTCOME: Outcome = Outcome::Uncertain { position: None };

/// A failure after which this attempt has certainly had no effect.
enum Refusal {
    /// The error reply.
    Error(Vec<u8>),
    Outcome(Outcome),
}

fn error(text: &str) -> Refusal {
    let mut error = Vec::new();
    reply::error(&mut error, text);
    Refusal::Error(error)
}

fn interrupted() -> Refusal {
    Refusal::Error(INTERRUPTED.into())
}

/// The staged transfer of one large request into the log.
struct Transfer<B> {
    server: Rc<RedisServer>,
    backend: Rc<B>,
    /// Whether the request changes users. A starting node scans its log for such requests, so they
    /// must not be split.
    changes_users: bool,
    /// Gets the outcome, and whether its replies are the transfer's own refusal.
    client: oneshot::Sender<(Outcome, bool)>,
    /// The ID of the staging reservation that the store may still hold for the request.
    reserved: Option<u64>,
}

impl<B: Backend> Transfer<B> {
    async fn run(mut self, operations: Vec<Operation>, large: (usize, Bytes)) {
        let count = operations.len();
        let refused = |error: Vec<u8>| {
            (Outcome::Done { replies: vec![error.into(); count], position: None }, true)
        };
        let outcome = self.outcome(operations, large).await;
        _ = self.client.send(outcome.map_or_else(refused, |it| (it, false)));
        if let Some(id) = self.reserved {
            release(&self.server, &*self.backend, id).await;
        }
    }

    /// Runs the transfer. Returns the outcome that the client gets, or the error for a refusal.
    async fn outcome(
        &mut self,
        operations: Vec<Operation>,
        (index, request): (usize, Bytes),
    ) -> Result<Outcome, Vec<u8>> {
        let lookup = match operations[index] {
            Operation::Session { session, number, .. } => {
                Some(Operation::Outcome { session, number })
            }
            _ => None,
        };
        match (self.submit(operations.clone(), index, request).await, lookup) {
            (Ok(outcome @ (Outcome::Done { .. } | Outcome::Uncertain { .. })), _) => Ok(outcome),
            (Ok(outcome) | Err(Refusal::Outcome(outcome)), None) => Ok(outcome),
            (Err(Refusal::Error(error)), None) => Err(error),
            (Err(Refusal::Error(error)), Some(lookup)) if !error.starts_with(b"-TRYAGAIN") => {
                self.look_up_outcome(operations, index, lookup).await.ok_or(error)
            }
            // A lookup would close the command number, which the client needs for its retry.
            (_, Some(_)) => Ok(UNKNOWN_OUTCOME),
        }
    }

    /// Stages the request and then executes it. Even a read goes through the log, since it is too
    /// large to be forwarded to the leader in one frame.
    async fn submit(
        &mut self,
        mut operations: Vec<Operation>,
        index: usize,
        request: Bytes,
    ) -> Result<Outcome, Refusal> {
        self.check_size(request.len()).await?;
        let begun = self.submit_step(staging::begin(request.len())).await?;
        let id = begun.strip_prefix(b":").and_then(|id| parse_decimal(id.trim_ascii_end()));
        let id = *self.reserved.insert(id.ok_or_else(interrupted)? as u64);
        let run = staging::run(id, &request).into();
        let is_session_command = matches!(operations[index], Operation::Session { .. });
        match &mut operations[index] {
            Operation::Session { command, .. } => *command = run,
            plain => *plain = Operation::Command(run),
        }
        self.send_chunks(id, request).await?;
        let outcome = self.submit_when_room(operations).await;
        // A session skips a command that it has run before, which would leave the reservation in
        // place.
        if !is_session_command && matches!(outcome, Outcome::Done { .. }) {
            self.reserved = None;
        }
        Ok(outcome)
    }

    /// Looks up the outcome of a session command that cannot be sent. Returns `None` if it was
    /// never applied.
    async fn look_up_outcome(
        &self,
        mut operations: Vec<Operation>,
        index: usize,
        lookup: Operation,
    ) -> Option<Outcome> {
        operations[index] = lookup;
        let outcome = self.submit_when_room(operations).await;
        let Outcome::Done { replies, .. } = &outcome else { return Some(UNKNOWN_OUTCOME) };
        let answer = replies.get(index).and_then(|reply| SessionAnswer::read(reply));
        (answer != Some(SessionAnswer::Closed)).then_some(outcome)
    }

    /// Checks the request's size against the members' memory, as committed by the leader.
    async fn check_size(&self, size: usize) -> Result<(), Refusal> {
        let queries = vec![Operation::Query(GAUGE_QUERY.into())];
        let deadline = Instant::now() + MEMORY_REPORT_TIMEOUT;
        let limit = loop {
            let replies = replies_of(self.submit_when_room(queries.clone()).await)?;
            if self.changes_users {
                break SizeLimit::UNSTAGED;
            }
            let Gauge { capacity, .. } = Gauge::decode(&replies[0]).ok_or_else(interrupted)?;
            match SizeLimit::of_cluster(&self.server, &self.backend.status(), &capacity) {
                _ if !capacity.under_pressure.is_empty() => return Err(error(OUT_OF_MEMORY)),
                Ok(limit) => break limit,
                Err(_) if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
                Err(node) => {
                    return Err(error(&format!(
                        "TRYAGAIN requests are limited to {} MiB until {node} has reported its \
                         memory; not applied, safe to repeat",
                        MAX_UNSTAGED >> 20
                    )));
                }
            }
        };
        if size > limit.bytes + ENVELOPE {
            return Err(Refusal::Error(limit.refusal("request")));
        }
        Ok(())
    }

    async fn send_chunks(&self, id: u64, request: Bytes) -> Result<(), Refusal> {
        for (number, part) in request.chunks(CHUNK_BYTES).enumerate() {
            self.submit_step(staging::part(id, number * CHUNK_BYTES, part)).await?;
        }
        Ok(())
    }

    /// Submits a staging command, which changes no data, and returns its reply.
    async fn submit_step(&self, command: Vec<u8>) -> Result<Bytes, Refusal> {
        match replies_of(self.submit_when_room(vec![Operation::Command(command.into())]).await)?
            .remove(0)
        {
            error if error.starts_with(b"-") => Err(Refusal::Error(error.into())),
            reply => Ok(reply),
        }
    }

    /// Submits a batch, and retries while there is no room for it, until `ROOM_TIMEOUT` passes or
    /// the client disconnects. Each attempt gets its own request timeout.
    async fn submit_when_room(&self, operations: Vec<Operation>) -> Outcome {
        let deadline = Instant::now() + ROOM_TIMEOUT;
        while !self.client.is_closed() {
            let outcome = submit(&self.server, &*self.backend, operations.clone()).await;
            let lacks_room = match &outcome {
                Outcome::Done { replies, .. } => replies[..] == [NO_ROOM],
                other => *other == Outcome::Busy,
            };
            if !lacks_room || deadline <= Instant::now() {
                return outcome;
            }
            sleep(RETRY_INTERVAL).await;
        }
        Outcome::Stopped
    }
}

async fn submit(
    server: &RedisServer,
    backend: &impl Backend,
    operations: Vec<Operation>,
) -> Outcome {
    backend.submit(Batch { arrived: (server.settings.clock)(), operations, stale: None }).await
}

/// Releases a request's staging reservation. Retries until the store would have expired it anyway.
async fn release(server: &RedisServer, backend: &impl Backend, id: u64) {
    let (deadline, discard) =
        (Instant::now() + ROOM_TIMEOUT, Operation::Command(staging::discard(id).into()));
    while Instant::now() < deadline {
        match submit(server, backend, vec![discard.clone()]).await {
            Outcome::Done { .. } | Outcome::Stopped => return,
            _ => sleep(RETRY_INTERVAL).await,
        }
    }
}

fn replies_of(outcome: Outcome) -> Result<Vec<Bytes>, Refusal> {
    match outcome {
        Outcome::Done { replies, .. } => Ok(replies),
        Outcome::Uncertain { .. } => Err(interrupted()),
        refusal => Err(Refusal::Outcome(refusal)),
    }
}
