//! The client that submits commands and queries on replicated objects, and retries them. A command
//! is proposed again only when it is certain that the earlier attempt will never be applied.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use messages::{Level, Operation};
use servers::group::requests::pending::Placement;
use servers::node::mailbox::Mailbox;
use tokio::sync::Semaphore;

use super::{Error, Undos};
use crate::route::Route;
use crate::session::{Outcome, Session};
use crate::{Events, Handle, MAX_COMMAND, ProposeError, Untyped};

/// Maximum number of writes under way. Each takes a session, and too many would end others.
const MAX_WRITES: usize = 64;
/// Time after which an unused session is given up: long before the cluster ends it, since a write
/// in a session that has ended may have no known outcome.
const MAX_IDLE: Duration = Duration::from_secs(600);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);
/// Time that even a call with a shorter timeout leaves for an election.
const LEAST_WAIT_FOR_LEADER: Duration = Duration::from_millis(500);

/// A client for the cluster's ready-made replicated objects (counters, maps, sets, lists, queues
/// and locks), which sends its requests through one node.
///
/// Create one per node and clone it: the clones and their object handles share a pool of sessions.
/// Works on any async runtime.
#[derive(Clone, Debug)]
pub struct Batteries {
    shared: Arc<ClientState>,
    timeout: Duration,
    direct_reads: Option<DirectReads>,
}

#[derive(Clone)]
struct DirectReads(Arc<Query>);

type Query = dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync;

impl fmt::Debug for DirectReads {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("DirectReads")
    }
}

/// Identifies a command that may have been sent, and whose outcome is not known.
#[derive(Clone, Copy)]
pub(super) struct Unanswered {
    session: u64,
    number: u64,
}

impl From<Unanswered> for Error {
    fn from(Unanswered { session, number }: Unanswered) -> Error {
        Error::Unresolved { session, number }
    }
}

#[derive(Debug)]
struct ClientState {
    route: Route,
    /// The route to this node's own replica.
    local: Route,
    /// A level that the cluster is known to have reached.
    level: AtomicU64,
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
            local: node.route(Placement::Here),
            level: AtomicU64::new(0),
            undos: node.undos.clone(),
            writes: Semaphore::new(MAX_WRITES),
            idle: Mutex::default(),
            lines: Mutex::default(),
        };
        Batteries { shared: Arc::new(shared), timeout: DEFAULT_TIMEOUT, direct_reads: None }
    }

    /// Sets the retry timeout: how long a call keeps retrying while the cluster is unavailable.
    /// Default: 10 s. Each attempt can take up to the node's request timeout,
    /// [`Builder::timeout`](crate::Builder::timeout).
    #[must_use]
    #[doc(alias = "with_timeout")]
    pub fn with_patience(self, timeout: Duration) -> Batteries {
        Batteries { timeout, ..self }
    }

    /// Lets transactions read without waiting for the node's thread, if your state machine keeps its
    /// [`Objects`](super::Objects) behind a lock. `query` returns their reply, or `None` to ask the
    /// node. Commits check every read, so an outdated reply only causes a conflict.
    #[must_use]
    pub fn with_direct_reads(
        self,
        query: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync + 'static,
    ) -> Batteries {
        Batteries { direct_reads: Some(DirectReads(Arc::new(query))), ..self }
    }

    /// Succeeds if the cluster has reached a [`Level`], so that all members understand what that has
    /// introduced. The error names `feature`, a plural noun.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the level is lower, or if the cluster is unavailable.
    pub async fn require_level(&self, level: Level, feature: &str) -> Result<(), Error> {
        let (known, needed) = (&self.shared.level, level.0);
        if known.load(Ordering::Relaxed) < needed {
            self.catch_up().await?;
            let reached = self.node().await?.published().status().level;
            known.fetch_max(reached.0, Ordering::Relaxed);
            if reached < level {
                return Err(Error::Unavailable(format!(
                    "{feature} need level {needed}, and the cluster is at level {}; upgrade all \
                     nodes, and run `raft upgrade`",
                    reached.0
                )));
            }
        }
        Ok(())
    }

    pub(super) fn patience(&self) -> Duration {
        self.timeout
    }

    pub(super) fn events(&self) -> Events<Untyped> {
        Handle::<Untyped>::new(self.shared.route.running.clone()).events()
    }

    pub(super) async fn query(&self, query: Bytes) -> Result<Bytes, Error> {
        let submit = || self.shared.route.submit(Operation::Query(query.clone()), false);
        Ok(self.retry(Instant::now(), submit).await?.0)
    }

    /// Reads this node's replica, however old that is.
    pub(super) async fn query_locally(&self, query: Bytes) -> Result<Bytes, Error> {
        if let Some(reply) = self.direct_reads.as_ref().and_then(|direct| direct.0(&query)) {
            return Ok(reply.into());
        }
        let submit = || self.shared.local.submit(Operation::Query(query.clone()), true);
        Ok(self.retry(Instant::now(), submit).await?.0)
    }

    /// Waits until this node's replica has every write that has returned on any node.
    pub(super) async fn catch_up(&self) -> Result<(), Error> {
        self.retry(Instant::now(), || self.shared.local.barrier()).await
    }

    async fn retry<T, F>(&self, begun: Instant, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ProposeError>>,
    {
        loop {
            match request().await {
                Ok(reply) => return Ok(reply),
                Err(cause) => self.pause_or_give_up(begun, cause).await?,
            }
        }
    }

    /// Waits for this long, or until the node has stopped.
    pub(super) async fn sleep(&self, duration: Duration) {
        self.shared.route.running.sleep(duration).await;
    }

    /// Returns `None` if the future is not ready within the retry timeout.
    pub(super) async fn within_patience<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.sleep(self.timeout) => None,
        }
    }

    /// Runs a call, and drops it once `timeout` has passed and this node knows no leader. With a leader,
    /// the call goes on, so that a short timeout does not fail on a healthy cluster.
    pub(super) async fn unless_leaderless<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let is_leaderless = async {
            self.sleep(timeout.max(LEAST_WAIT_FOR_LEADER)).await;
            let mut leadership = self.shared.route.running.leadership();
            drop(leadership.wait_for(|it| it.leader.is_none()).await);
        };
        tokio::select! {
            biased;
            result = call => result,
            () = is_leaderless => {
                let why = self.shared.route.running.why_not_ready();
                Err(Error::Unavailable(why.unwrap_or_else(|| "there is no leader".to_owned())))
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
        self.retry(begun, || Session::open(self.shared.route.clone())).await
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
        if let ProposeError::Refused(size) = cause {
            // The limits of keys and values keep all other requests smaller.
            let why = format!("it takes {size} bytes; {MAX_COMMAND} at most");
            return Err(Error::TransactionTooLarge(why));
        }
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
        self.sleep(PAUSE).await;
        Ok(())
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Session, Instant)>> {
        self.shared.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
