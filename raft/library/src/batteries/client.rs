//! The client that submits commands and queries on replicated objects, and retries them. A command
//! is proposed again only when it is certain that the earlier attempt will never be applied.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use messages::Operation;
use servers::group::requests::pending::Placement;
use servers::node::mailbox::Mailbox;
use tokio::sync::Semaphore;

use super::machine::View;
use super::turns::Turns;
use super::wire::{self, Read, Write};
use super::{Error, Kind, UndoTasks};
use crate::route::Route;
use crate::session::{Session, SessionOutcome};
use crate::{Events, Handle, Level, MAX_COMMAND, ProposeError, Untyped};

/// Maximum number of writes in flight. Each uses a session, and too many sessions would make the
/// cluster evict others.
const MAX_CONCURRENT_WRITES: usize = 64;
/// Time after which an idle session is discarded. This is long before the cluster expires it, since
/// the outcome of a write in an expired session may be unknown.
const MAX_SESSION_IDLE: Duration = Duration::from_secs(600);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Minimum time to wait for an election, even if a call has a shorter timeout.
const MIN_WAIT_FOR_LEADER: Duration = Duration::from_millis(500);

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
pub(super) struct UnresolvedCommand {
    session: u64,
    number: u64,
}

impl From<UnresolvedCommand> for Error {
    fn from(UnresolvedCommand { session, number }: UnresolvedCommand) -> Error {
        Error::Unresolved { session, number }
    }
}

#[derive(Debug)]
struct ClientState {
    route: Route,
    /// The route to this node's own replica.
    local: Route,
    undos: UndoTasks,
    writes: Semaphore,
    /// Separate permits for [urgent](Write::is_urgent) writes.
    urgent_writes: Semaphore,
    /// The highest level that the cluster is known to have.
    level: AtomicU64,
    /// Sessions and the times of their last use, oldest first.
    idle_sessions: Mutex<Vec<(Session, Instant)>>,
    /// The calls that wait for each object. Only the one whose turn it is polls the node.
    turns: Mutex<BTreeMap<Bytes, Weak<Turns>>>,
}

impl Batteries {
    /// Creates a client for a node whose state machine is [`Objects`](super::Objects). The node does
    /// not have to be the leader.
    pub fn new(node: &Handle<Untyped>) -> Batteries {
        let shared = ClientState {
            route: node.route(Placement::Anywhere),
            local: node.route(Placement::Here),
            undos: node.undos.clone(),
            writes: Semaphore::new(MAX_CONCURRENT_WRITES),
            urgent_writes: Semaphore::new(MAX_CONCURRENT_WRITES),
            level: AtomicU64::new(Level::OLDEST_SERVED.0),
            idle_sessions: Mutex::default(),
            turns: Mutex::default(),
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

    /// Returns the name and the kind of each object, ordered by name. An object in its initial
    /// state, such as an empty map, does not exist.
    pub async fn names(&self) -> Result<Vec<(String, Kind)>, Error> {
        self.view().await?.read(|contents| Ok(contents.objects.names()))
    }

    pub(super) fn retry_timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) fn events(&self) -> Events<Untyped> {
        Handle::<Untyped>::new(self.shared.route.running.clone()).events()
    }

    pub(super) async fn query(&self, query: Bytes) -> Result<Bytes, Error> {
        let submit = || self.shared.route.submit(Operation::Query(query.clone()), false);
        Ok(self.retry(Instant::now(), submit).await?.0)
    }

    /// Queries this node's replica, which may be arbitrarily stale.
    pub(super) async fn query_locally(&self, query: Bytes) -> Result<Bytes, Error> {
        let submit = || self.shared.local.submit(Operation::Query(query.clone()), true);
        Ok(self.retry(Instant::now(), submit).await?.0)
    }

    /// Returns a view that has every write that any node has acknowledged.
    pub(super) async fn view(&self) -> Result<View, Error> {
        let view = View::default();
        let request = view.request();
        let query = Bytes::from(wire::encode(&(Kind::Map, Bytes::new(), Read::View(request.0))));
        let submit = || self.shared.local.submit(Operation::Query(query.clone()), false);
        let (reply, _) = self.retry(Instant::now(), submit).await?;
        if reply == wire::answer(()) { Ok(view) } else { Err(Error::NotUnderstood) }
    }

    /// Waits until the cluster has this level, as a new cluster does after a moment.
    async fn wait_for_level(&self, level: Level, begun: Instant) -> Result<(), Error> {
        while self.shared.level.load(Ordering::Relaxed) < level.0 {
            let reached = self.view().await?.read(|contents| Ok(contents.objects.level()))?;
            self.shared.level.fetch_max(reached.0, Ordering::Relaxed);
            if reached < level {
                let why =
                    "the cluster's level is too low: upgrade all nodes, and run `raft upgrade`";
                self.pause_or_give_up(begun, ProposeError::NotApplied(why.to_owned())).await?;
            }
        }
        Ok(())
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

    /// Runs `call`, but cancels it once `timeout` has passed and this node knows no leader. While
    /// there is a leader, the call continues, so that a short timeout does not fail on a healthy
    /// cluster.
    pub(super) async fn unless_leaderless<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let is_leaderless = async {
            self.sleep(timeout.max(MIN_WAIT_FOR_LEADER)).await;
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

    /// Returns the turns that all callers with this name share.
    pub(super) fn turns(&self, name: &Bytes) -> Arc<Turns> {
        let mut all = self.shared.turns.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let turns = Arc::new(Turns::new());
            all.retain(|_, turns| turns.strong_count() > 0);
            all.insert(name.clone(), Arc::downgrade(&turns));
            turns
        })
    }

    pub(super) fn undos(&self) -> &UndoTasks {
        &self.shared.undos
    }

    /// Waits until the items or the lock that cancelled calls took from this object have been
    /// returned.
    pub(super) async fn wait_for_undos(&self, name: &Bytes) {
        self.shared.undos.wait(Some(name), &self.shared.route.running, self.timeout).await;
    }

    /// Proposes the encoded `write` in a pooled session, and returns its reply. If the call fails or is
    /// dropped while the command may still take effect, `unresolved` identifies the command.
    pub(super) async fn propose(
        &self,
        write: &Write,
        command: Bytes,
        unresolved: &mut Option<UnresolvedCommand>,
    ) -> Result<Bytes, Error> {
        let begun = Instant::now();
        self.wait_for_level(write.level(), begun).await?;
        let ClientState { writes, urgent_writes, .. } = &*self.shared;
        let permits = if write.is_urgent() { urgent_writes } else { writes };
        let _permit = match permits.try_acquire() {
            Ok(permit) => permit,
            Err(_) => {
                let permit = permits.acquire().await.expect("it is never closed");
                if begun.elapsed() >= self.timeout {
                    return Err(Error::Unavailable("too many writes are waiting".to_owned()));
                }
                permit
            }
        };
        let mut session = self.session(begun).await?;
        let reply = loop {
            let number = session.last_number() + 1;
            *unresolved = Some(UnresolvedCommand { session: session.id(), number });
            let mut result = session.propose(command.clone()).await;
            if let Err(ProposeError::Unresolved { .. }) = result
                && let Some(reply) = self.resolve(&mut session, number, begun).await?
            {
                result = Ok(reply);
            }
            *unresolved = None;
            let cause = match result {
                Ok(reply) => break reply,
                Err(ProposeError::AnswerNotKept) => return Err(Error::NotUnderstood),
                Err(ProposeError::SessionEnded) => {
                    self.idle_sessions().clear(); // the idle sessions are older, so they have ended too
                    session = self.session(begun).await?;
                    continue;
                }
                Err(cause) => cause,
            };
            self.pause_or_give_up(begun, cause).await?;
        };
        self.idle_sessions().push((session, Instant::now()));
        Ok(reply)
    }

    /// Returns the reply to a command, or `None` if it was not applied and never will be.
    pub(super) async fn outcome(&self, command: UnresolvedCommand) -> Result<Option<Bytes>, Error> {
        let UnresolvedCommand { session, number } = command;
        let mut session = Session::resume(self.shared.route.clone(), session, number);
        self.resolve(&mut session, number, Instant::now()).await
    }

    async fn session(&self, begun: Instant) -> Result<Session, Error> {
        let newest = self.idle_sessions().pop();
        if let Some((session, _)) = newest.filter(|(_, used)| used.elapsed() < MAX_SESSION_IDLE) {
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
                Ok(SessionOutcome::Applied(reply)) => {
                    return reply.map(Some).ok_or(Error::NotUnderstood);
                }
                Ok(SessionOutcome::NotApplied) => return Ok(None),
                Ok(SessionOutcome::Unknown) => {
                    // The cluster has expired this session, and therefore also those that have been
                    // idle for longer.
                    self.idle_sessions().clear();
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
            // Only a transaction can be too large: the limits on keys and values keep all other
            // requests small enough.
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
        self.sleep(RETRY_DELAY).await;
        Ok(())
    }

    fn idle_sessions(&self) -> MutexGuard<'_, Vec<(Session, Instant)>> {
        self.shared.idle_sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
