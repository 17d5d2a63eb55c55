//! Brings a request that is too large for one log entry into the log in parts. Must never log a
//! part of a request that some member has no memory for.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use messages::{Level, Operation};
use servers::group::api::{Batch, Outcome};
use store::reply::{self, parse_decimal};
use store::scope::{self, Scope};
use store::staging::{self, ENVELOPE, IDLE_SECONDS, INTERRUPTED, NO_ROOM};
use store::upkeep::{GAUGE, Gauge};
use store::{MAX_UNSTAGED, OUT_OF_MEMORY, arguments};
use tokio::time::{Instant, sleep};

use super::Connection;
use super::size_limit::SizeLimit;
use crate::backend::Backend;
use crate::server::RedisServer;

/// Size of a part, in bytes. One is under way at a time, so other clients wait for no more.
const PART: usize = 2 << 20;

/// Time for which a step waits for room. It outlasts a request whose node has died.
const TIMEOUT: Duration = Duration::from_secs(IDLE_SECONDS + 5);
/// Time for which a request waits for a new member to tell its memory.
const INTRODUCTION: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_millis(100);

/// Returns the place and the bytes of a batch's large request. No other request shares its batch.
/// A server that tells no memory is an application's own, whose backend gets all requests whole.
#[inline]
pub fn find(batch: &Batch, server: &RedisServer) -> Option<(usize, Bytes)> {
    let place = batch.operations.iter().position(|it| it.size() > MAX_UNSTAGED + ENVELOPE)?;
    server.memory.host.get()?;
    match &batch.operations[place] {
        Operation::Command(bytes)
        | Operation::Query(bytes)
        | Operation::Session { command: bytes, .. } => Some((place, bytes.clone())),
        _ => None,
    }
}

impl<B: Backend> Connection<B> {
    /// Has the batch of a large request executed.
    pub(super) async fn submit_large(
        &mut self,
        batch: Batch,
        large: (usize, Bytes),
    ) -> io::Result<Outcome> {
        let (server, backend) = (Rc::clone(&self.place.server), Rc::clone(&self.backend));
        let (count, changes_users) = (batch.operations.len(), self.requests.changes_users());
        let transfer = Transfer { server, backend, changes_users };
        let mut result = pin!(transfer.submit(batch.operations, large));
        Ok(match poll_fn(|cx| self.poll_reading(cx, result.as_mut())).await? {
            Ok(outcome) | Err(Refusal::Outcome(outcome)) => outcome,
            Err(Refusal::Error(error)) => {
                Outcome::Done { replies: vec![error.into(); count], position: None }
            }
        })
    }
}

/// Why a request has certainly had no effect.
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

/// The transfer of one request.
struct Transfer<B> {
    server: Rc<RedisServer>,
    backend: Rc<B>,
    /// A node that starts looks for such requests in its log, so they must be there in one piece.
    changes_users: bool,
}

impl<B: Backend> Transfer<B> {
    /// A read, too, goes through the log, since no frame could take it to the leader.
    async fn submit(
        self,
        mut operations: Vec<Operation>,
        (place, request): (usize, Bytes),
    ) -> Result<Outcome, Refusal> {
        self.check(request.len()).await?;
        let begun = self.step(staging::begin(request.len())).await?;
        let id = begun.strip_prefix(b":").and_then(|id| parse_decimal(id.trim_ascii_end()));
        let id = id.ok_or_else(interrupted)? as u64;
        let run = staging::run(id, &request).into();
        let is_numbered = matches!(operations[place], Operation::Session { .. });
        match &mut operations[place] {
            Operation::Session { command, .. } => *command = run,
            plain => *plain = Operation::Command(run),
        }
        let outcome = match self.send_parts(id, request).await {
            Ok(()) => Ok(self.ask(operations).await),
            Err(refusal) => Err(refusal),
        };
        // A session does not run a command that it has run before.
        let is_left = is_numbered || !matches!(outcome, Ok(Outcome::Done { .. }));
        if is_left && self.server.is_led() {
            self.ask(vec![Operation::Command(staging::discard(id).into())]).await;
        }
        outcome
    }

    /// Checks a size against what the leader has committed of the members' memory.
    async fn check(&self, size: usize) -> Result<(), Refusal> {
        let scope = Scope { level: Level::ELEVENTH, ..Scope::default() };
        let level = scope.around(&arguments::encode([&b"dbsize"[..]]));
        let questions = vec![Operation::Query(level.into()), Operation::Query(GAUGE.into())];
        let deadline = Instant::now() + INTRODUCTION;
        let limit = loop {
            let replies = replies_of(self.ask(questions.clone()).await)?;
            if scope::is_unknown(&replies[0]) {
                break SizeLimit::OF_LEVEL;
            } else if self.changes_users {
                break SizeLimit::OF_COMMAND;
            }
            let Gauge { capacity, .. } = Gauge::decode(&replies[1]).ok_or_else(interrupted)?;
            match SizeLimit::of_cluster(&self.server, &self.backend.status(), &capacity) {
                _ if !capacity.pressed.is_empty() => return Err(error(OUT_OF_MEMORY)),
                Ok(limit) => break limit,
                Err(_) if Instant::now() < deadline => sleep(RETRY).await,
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

    async fn send_parts(&self, id: u64, request: Bytes) -> Result<(), Refusal> {
        for (number, part) in request.chunks(PART).enumerate() {
            self.step(staging::part(id, number * PART, part)).await?;
        }
        Ok(())
    }

    /// Logs a command that changes no data, and returns its reply.
    async fn step(&self, command: Vec<u8>) -> Result<Bytes, Refusal> {
        match replies_of(self.ask(vec![Operation::Command(command.into())]).await)?.remove(0) {
            error if error.starts_with(b"-") => Err(Refusal::Error(error.into())),
            reply => Ok(reply),
        }
    }

    /// Submits a batch, which gets a timeout of its own, until there is room for it.
    async fn ask(&self, operations: Vec<Operation>) -> Outcome {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let (arrived, operations) = ((self.server.settings.clock)(), operations.clone());
            let outcome = self.backend.submit(Batch { arrived, operations, stale: None }).await;
            let lacks_room = match &outcome {
                Outcome::Done { replies, .. } => replies[..] == [NO_ROOM],
                other => *other == Outcome::Busy,
            };
            if !lacks_room || deadline <= Instant::now() {
                return outcome;
            }
            sleep(RETRY).await;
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
