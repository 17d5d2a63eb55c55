//! The client that submits commands and queries on replicated objects, and retries them. A command
//! is proposed again only when it is certain that the earlier attempt will never be applied.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use messages::Operation;
use servers::group::requests::pending::Placement;
use servers::node::mailbox::Mailbox;
use tokio::sync::Semaphore;

use super::{Error, Undos};
use crate::blocking::run_blocking;
use crate::route::Route;
use crate::session::{Outcome, Session};
use crate::{Handle, ProposeError, Untyped};

/// Maximum number of writes under way. Each takes a session, and too many would end others.
const MAX_WRITES: usize = 64;
/// Time after which an unused session is given up: long before the cluster ends it, since a write
/// in a session that has ended may have no known outcome.
const MAX_IDLE: Duration = Duration::from_secs(600);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

/// A client for the cluster's ready-made replicated objects (counters, maps, sets, lists, queues
/// and locks), which sends its requests through one node.
///
/// Create one per node and clone it: the clones and their object handles share a pool of sessions.
/// Works on any async runtime.
#[derive(Clone, Debug)]
pub struct Batteries {
    shared: Arc<ClientState>,
    timeout: Duration,
}

/// Identifies a command that may have been sent, and whose outcome is not known.
#[derive(Clone, Copy)]
pub(super) struct Unanswered {
    session: u64,
    number: u64,
}

#[derive(Debug)]
struct ClientState {
    route: Route,
    undos: Undos,
    writes: Semaphore,
    /// Sessions and the times of their last use, oldest first.
    idle: Mutex<Vec<(Session, Instant)>>,
    /// For each name, the line of the calls that wait. Only the first one asks the node.
    lines: Mutex<BTreeMap<Bytes, Weak<Semaphore>>>,
}

impl Batteries {
    /// Creates a client for a node whose state machine is [`Objects`](super::Objects). The node does
    /// not have to be the leader.
    pub fn new(node: &Handle<Untyped>) -> Batteries {
        let shared = ClientState {
            route: node.route(Placement::Anywhere),
            undos: node.undos.clone(),
            writes: Semaphore::new(MAX_WRITES),
            idle: Mutex::default(),
            lines: Mutex::default(),
        };
        Batteries { shared: Arc::new(shared), timeout: DEFAULT_TIMEOUT }
    }

    /// Sets the retry timeout: how long a call keeps retrying while the cluster is unavailable.
    /// Default: 10 s. Each attempt can take up to the node's request timeout,
    /// [`Builder::timeout`](crate::Builder::timeout).
    #[must_use]
    #[doc(alias = "with_timeout")]
    pub fn with_patience(self, timeout: Duration) -> Batteries {
        Batteries { timeout, ..self }
    }

    pub(super) async fn query(&self, query: Bytes) -> Result<Bytes, Error> {
        let begun = Instant::now();
        loop {
            match self.shared.route.submit(Operation::Query(query.clone()), false).await {
                Ok((reply, _)) => return Ok(reply),
                Err(cause) => self.pause_or_give_up(begun, cause).await?,
            }
        }
    }

    pub(super) async fn node(&self) -> Result<Mailbox, Error> {
        let begun = Instant::now();
        loop {
            if let Some(mailbox) = self.shared.route.running.node().await {
                return Ok(mailbox);
            }
            // This error says whether the node has stopped, or is still waiting for its cluster.
            if let Err(cause) = self.shared.route.barrier().await {
                self.pause_or_give_up(begun, cause).await?;
            }
        }
    }

    pub(super) fn line(&self, name: &Bytes) -> Arc<Semaphore> {
        let mut lines = self.shared.lines.lock().unwrap_or_else(PoisonError::into_inner);
        lines.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let line = Arc::new(Semaphore::new(1));
            lines.retain(|_, line| line.strong_count() > 0);
            lines.insert(name.clone(), Arc::downgrade(&line));
            line
        })
    }

    pub(super) fn undos(&self) -> &Undos {
        &self.shared.undos
    }

    /// Waits until an object has got back what cancelled calls had taken from it.
    pub(super) async fn wait_for_undos(&self, name: &Bytes) {
        self.shared.undos.wait(Some(name), &self.shared.route.running, self.timeout).await;
    }

    /// If this fails or is dropped while the command may take effect, `unanswered` identifies it.
    pub(super) async fn propose(
        &self,
        command: Bytes,
        unanswered: &mut Option<Unanswered>,
    ) -> Result<Bytes, Error> {
        let begun = Instant::now();
        let _permit = match self.shared.writes.try_acquire() {
            Ok(permit) => permit,
            Err(_) => {
                let permit = self.shared.writes.acquire().await.expect("it is never closed");
                if begun.elapsed() >= self.timeout {
                    return Err(Error::Unavailable("too many writes are waiting".to_owned()));
                }
                permit
            }
        };
        let mut session = self.session(begun).await?;
        let reply = loop {
            let number = session.last_number() + 1;
            *unanswered = Some(Unanswered { session: session.id(), number });
            let mut result = session.propose(command.clone()).await;
            if let Err(ProposeError::Unresolved { .. }) = result
                && let Some(reply) = self.resolve(&mut session, number, begun).await?
            {
                result = Ok(reply);
            }
            *unanswered = None;
            let cause = match result {
                Ok(reply) => break reply,
                Err(ProposeError::AnswerNotKept) => return Err(Error::NotUnderstood),
                Err(ProposeError::SessionEnded) => {
                    self.idle().clear(); // they were unused for longer
                    session = self.session(begun).await?;
                    continue;
                }
                Err(cause) => cause,
            };
            self.pause_or_give_up(begun, cause).await?;
        };
        self.idle().push((session, Instant::now()));
        Ok(reply)
    }

    /// Returns the reply to a command, or `None` if it was not applied and never will be.
    pub(super) async fn outcome(&self, command: Unanswered) -> Result<Option<Bytes>, Error> {
        let Unanswered { session, number } = command;
        let mut session = Session::resume(self.shared.route.clone(), session, number);
        self.resolve(&mut session, number, Instant::now()).await
    }

    async fn session(&self, begun: Instant) -> Result<Session, Error> {
        let newest = self.idle().pop();
        if let Some((session, _)) = newest.filter(|(_, used)| used.elapsed() < MAX_IDLE) {
            return Ok(session);
        }
        loop {
            match Session::open(self.shared.route.clone()).await {
                Ok(session) => return Ok(session),
                Err(cause) => self.pause_or_give_up(begun, cause).await?,
            }
        }
    }

    /// Like [`outcome`](Self::outcome), in an open session and for a call that started at `begun`.
    async fn resolve(
        &self,
        session: &mut Session,
        number: u64,
        begun: Instant,
    ) -> Result<Option<Bytes>, Error> {
        loop {
            match session.outcome(number).await {
                Ok(Outcome::Applied(reply)) => return reply.map(Some).ok_or(Error::NotUnderstood),
                Ok(Outcome::NotApplied) => return Ok(None),
                Ok(Outcome::Unknown) => {
                    // The cluster has ended this session, and so those that were unused for longer.
                    self.idle().clear();
                    break;
                }
                Err(cause) => {
                    if self.pause_or_give_up(begun, cause).await.is_err() {
                        break;
                    }
                }
            }
        }
        Err(Error::Unresolved { session: session.id(), number })
    }

    async fn pause_or_give_up(&self, begun: Instant, cause: ProposeError) -> Result<(), Error> {
        let is_permanent = matches!(
            cause,
            ProposeError::Stopped
                | ProposeError::Removed
                | ProposeError::Outdated
                | ProposeError::Witness(_)
        );
        if is_permanent || begun.elapsed() >= self.timeout {
            return Err(Error::unavailable(cause));
        }
        pause().await
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Session, Instant)>> {
        self.shared.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits between two attempts; on a thread, since the caller's runtime may have no timer.
async fn pause() -> Result<(), Error> {
    run_blocking(|| std::thread::sleep(PAUSE))
        .await
        .map_err(|error| Error::Unavailable(error.to_string()))
}
