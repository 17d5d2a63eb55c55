//! Sends the calls of replicated methods to the cluster.
//!
//! The calls that arrive while one batch is in flight form the next batch. A batch of commands is
//! proposed as one command of a session, so calls are applied once and in order, and share a log
//! entry, a sync and one acquisition of the GIL.
//!
//! The leader's reply completes the commands, since the local replica may run a different version.
//! The local replica's [results](crate::results) supply whatever that reply lacks.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::{Consistency, Handle, ProposeError, TypedSession, Untyped};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use crate::machine::Shared;
use crate::pending::{Failure, OperationOutcome, Promise};
use crate::results::{self, Computed, Reply};
use crate::{lock, pack};

/// The first byte of a batch. MessagePack never uses it, so no request of the batteries starts with
/// it.
const BATCH_TAG: u8 = 0xc1;
/// Maximum size of one call, which leaves room for the batch around it.
pub const MAX_CALL: usize = raft::MAX_COMMAND - 1024;
/// Maximum number of calls, and of bytes, in a batch. Batches are limited because they run without
/// interruption.
const MAX_BATCH: (usize, usize) = (1024, 1 << 20);
/// A batch also ends with the call that takes its estimated running time above this.
const MAX_BATCH_TIME: Duration = Duration::from_millis(50);
/// Time after which an idle session is replaced, long before the cluster expires it.
const MAX_IDLE: Duration = Duration::from_secs(600);
/// Delay between retries.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Serialize, Deserialize)]
pub struct Call {
    pub method: Arc<str>,
    pub arguments: Bytes,
}

/// A batch of calls, as stored in the log. The fields must keep their order.
#[derive(Serialize, Deserialize)]
pub struct Batch {
    /// A random number by which the sender recognizes its batch.
    pub id: u64,
    pub calls: Vec<Call>,
}

impl Batch {
    /// Decodes a batch. Returns `None` if the bytes are a request of the batteries instead.
    pub fn decode(bytes: &[u8]) -> Option<Result<Batch, rmp_serde::decode::Error>> {
        bytes.strip_prefix(&[BATCH_TAG]).map(rmp_serde::from_slice)
    }

    pub fn encode(&self) -> Vec<u8> {
        [&[BATCH_TAG], &pack(self)[..]].concat()
    }
}

pub struct Request {
    pub call: Call,
    /// The version of the application that has introduced the method.
    pub since: u32,
    /// The time at which the call times out. `None` once the caller has been told that the outcome
    /// is late.
    pub deadline: Option<Instant>,
    pub promise: Promise,
}

/// This node's batches that are in flight, by id. Whoever removes a batch must complete its
/// requests.
#[derive(Clone, Default)]
pub struct InFlight(Arc<Mutex<HashMap<u64, Flight>>>);

#[derive(Default)]
struct Flight {
    requests: Vec<Request>,
    /// The results of the local replica, once it has applied the batch.
    own: Vec<Computed>,
}

impl InFlight {
    pub fn contains(&self, id: u64) -> bool {
        lock(&self.0).contains_key(&id)
    }

    pub fn complete(&self, id: u64, outcomes: impl IntoIterator<Item = OperationOutcome>) {
        let requests = self.take(id).into_iter();
        requests.zip(outcomes).for_each(|(request, outcome)| request.promise.fulfill(outcome));
    }

    /// Records the local replica's results, if the batch was sent by this node.
    pub fn on_applied(&self, id: u64, results: Vec<Computed>) {
        if let Some(flight) = lock(&self.0).get_mut(&id) {
            flight.own = results;
        }
    }

    /// Forgets the results of a replica that was replaced, perhaps because they were wrong.
    pub fn on_replica_replaced(&self) {
        lock(&self.0).values_mut().for_each(|flight| flight.own.clear());
    }

    fn is_applied(&self, id: u64) -> bool {
        lock(&self.0).get(&id).is_some_and(|flight| !flight.own.is_empty())
    }

    pub fn clear(&self) {
        lock(&self.0).clear();
    }

    fn take(&self, id: u64) -> Vec<Request> {
        lock(&self.0).remove(&id).unwrap_or_default().requests
    }
}

/// An estimate of how long a call of each method takes on this node, based on recent calls.
#[derive(Clone, Default)]
pub struct CallTimes(Arc<Mutex<HashMap<Arc<str>, Duration>>>);

impl CallTimes {
    /// Updates the estimates from a batch's running time, which is divided among its calls in
    /// proportion to their previous estimates.
    pub fn record(&self, calls: &[Call], took: Duration) {
        let mut times = lock(&self.0);
        let runs = || calls.chunk_by(|one, other| one.method == other.method);
        let estimate = |run: &[Call]| {
            times.get(&run[0].method).map_or(MAX_BATCH_TIME, |it| *it + Duration::from_nanos(1))
        };
        let estimates = Vec::from_iter(runs().map(|run| (run, estimate(run))));
        let total: Duration = estimates.iter().map(|(run, each)| *each * run.len() as u32).sum();
        for (run, each) in estimates {
            times.insert(run[0].method.clone(), each.mul_f64(took.div_duration_f64(total)));
        }
    }
}

/// The kind of a call. Each kind has its own queue, so that no call waits for one of another kind.
#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Command,
    Query,
    StaleQuery,
}

/// Sends the calls of one kind, one batch at a time.
pub struct Sender {
    kind: Kind,
    node: Handle<Untyped>,
    in_flight: InFlight,
    call_times: CallTimes,
    arrivals: UnboundedReceiver<Request>,
    queue: VecDeque<Request>,
    /// The id of the current batch.
    id: u64,
    /// The session, and when it was last used.
    session: Option<(TypedSession<Untyped>, Instant)>,
}

impl Sender {
    pub fn spawn(kind: Kind, node: Handle<Untyped>, shared: &Shared) -> UnboundedSender<Request> {
        let (requests, arrivals) = mpsc::unbounded_channel();
        let (queue, id) = (VecDeque::new(), RandomState::new().hash_one(Instant::now()));
        let (in_flight, call_times) = (shared.in_flight.clone(), shared.call_times.clone());
        tokio::spawn(
            Sender { kind, node, in_flight, call_times, arrivals, queue, id, session: None }.run(),
        );
        requests
    }

    async fn run(mut self) {
        loop {
            if self.queue.is_empty() {
                let Some(request) = self.arrivals.recv().await else { return };
                self.queue.push_back(request);
            }
            self.receive();
            let queued = self.queue.len();
            if let Err(cause) = self.refuse_new_methods().await {
                self.back_off(&cause).await;
                continue;
            }
            if self.queue.len() < queued {
                continue; // calls that were not checked have moved up
            }
            let Some(batch) = self.next_batch() else { continue };
            let sent = match self.kind {
                Kind::Command => self.propose(batch).await,
                Kind::Query | Kind::StaleQuery => self.query(batch).await,
            };
            if let Err(cause) = sent {
                for mut request in self.in_flight.take(self.id).into_iter().rev() {
                    request.promise.may_have_effect = false;
                    self.queue.push_front(request);
                }
                self.back_off(&cause).await;
            }
        }
    }

    /// Fails the queued calls of methods that some members do not have yet.
    async fn refuse_new_methods(&mut self) -> Result<(), ProposeError> {
        let needed = self.queue.iter().take(MAX_BATCH.0).map(|request| request.since).max();
        let reached = |node: &Handle<Untyped>| node.version().unwrap_or(1);
        let Some(needed) = needed.filter(|needed| *needed > reached(&self.node)) else {
            return Ok(());
        };
        // Check availability first: an unavailable cluster is worth waiting for, but a refusal is
        // final.
        self.node.read_barrier().await?;
        if let Err(cause) = self.node.require_version(needed).await {
            let reached = reached(&self.node);
            self.refuse(&cause, |request| request.since > reached).await;
        }
        Ok(())
    }

    /// Marks the first requests of the queue as in flight, and returns their encoded batch.
    fn next_batch(&mut self) -> Option<Bytes> {
        let (mut requests, mut size, mut time) = (Vec::new(), 0, Duration::ZERO);
        let call_times = lock(&self.call_times.0);
        while requests.len() < MAX_BATCH.0
            && time < MAX_BATCH_TIME
            && let Some(mut request) = self.queue.pop_front()
        {
            size += request.call.method.len() + request.call.arguments.len();
            if size > MAX_BATCH.1 && !requests.is_empty() {
                self.queue.push_front(request);
                break;
            }
            time += call_times.get(&request.call.method).copied().unwrap_or(MAX_BATCH_TIME);
            request.promise.may_have_effect = self.kind == Kind::Command;
            requests.push(request);
        }
        drop(call_times);
        if requests.is_empty() {
            return None;
        }
        self.id = self.id.wrapping_add(1);
        let calls = requests.iter().map(|request| request.call.clone()).collect();
        lock(&self.in_flight.0).insert(self.id, Flight { requests, own: Vec::new() });
        Some(Batch { id: self.id, calls }.encode().into())
    }

    /// Runs queries on the local replica, which completes them.
    async fn query(&self, batch: Bytes) -> Result<(), ProposeError> {
        if self.kind == Kind::Query {
            self.node.read_barrier().await?;
        }
        self.node.query(batch, Consistency::Stale).await.map(drop)
    }

    /// Proposes a batch and completes its requests. Returns an error if it was not applied and
    /// never will be.
    async fn propose(&mut self, batch: Bytes) -> Result<(), ProposeError> {
        let mut session = match self.session.take() {
            Some((session, used)) if used.elapsed() < MAX_IDLE => session,
            _ => self.node.session().await?,
        };
        let mut result = session.propose(batch).await;
        while let Err(ProposeError::Unresolved { number, .. }) = result
            && self.in_flight.contains(self.id)
        {
            self.postpone();
            match session.outcome(number).await {
                Ok(Some(reply)) => result = Ok(reply),
                Ok(None) => result = Err(ProposeError::NotApplied("no answer in time".to_owned())),
                Err(cause @ (ProposeError::AnswerNotKept | ProposeError::Unknown(_))) => {
                    result = Err(cause);
                }
                Err(cause) if is_permanent(&cause) => break,
                Err(cause) => self.back_off(&cause).await,
            }
        }
        if !matches!(result, Err(ProposeError::SessionEnded | ProposeError::Unknown(_))) {
            self.session = Some((session, Instant::now()));
        }
        match result {
            Ok(reply) => self.finish(rmp_serde::from_slice(&reply).unwrap_or_default()).await,
            Err(ProposeError::AnswerNotKept) => self.finish(Reply::new()).await,
            Err(ProposeError::Unresolved { .. } | ProposeError::Unknown(_))
                if self.in_flight.is_applied(self.id) =>
            {
                self.finish(Reply::new()).await;
            }
            Err(ProposeError::Unresolved { .. } | ProposeError::Unknown(_)) => self.give_up().await,
            Err(cause) => return Err(cause),
        }
        Ok(())
    }

    /// Completes a batch that was applied.
    async fn finish(&mut self, reply: Reply) {
        let is_incomplete = reply.is_empty() || reply.contains(&None);
        let wants_own = reply.iter().flatten().any(results::is_exception);
        let mut trusts_own = true;
        // After a read barrier, the local replica has applied the batch, and its results agree with
        // the leader's.
        while (is_incomplete || (wants_own && !self.in_flight.is_applied(self.id)))
            && let Err(cause) = self.node.read_barrier().await
        {
            if !is_incomplete || is_permanent(&cause) {
                trusts_own = !is_incomplete;
                break;
            }
            self.postpone();
            self.back_off(&cause).await;
        }
        let Flight { requests, own } = lock(&self.in_flight.0).remove(&self.id).unwrap_or_default();
        let (mut leaders, mut own) = (reply.into_iter(), own.into_iter().filter(|_| trusts_own));
        for request in requests {
            request.promise.fulfill(results::choose(leaders.next().flatten(), own.next()));
        }
    }

    /// Completes a batch whose outcome this node will never learn.
    async fn give_up(&self) {
        let requests = self.in_flight.take(self.id);
        if requests.is_empty() {
            return;
        }
        let cause = match tokio::time::timeout(Duration::from_secs(1), self.node.ended()).await {
            Ok(ended) => stop_cause(ended),
            Err(_) => "its session has expired".to_owned(),
        };
        let why = format!("the command may or may not be applied: {cause}");
        for request in requests {
            request.promise.fulfill(OperationOutcome::Failed(Failure::Unknown, why.clone()));
        }
    }

    /// Tells each caller in the current batch whose deadline has passed that the outcome is still
    /// unknown.
    fn postpone(&self) {
        let now = Instant::now();
        let mut flights = lock(&self.in_flight.0);
        for request in flights.get_mut(&self.id).into_iter().flat_map(|it| &mut it.requests) {
            if request.deadline.take_if(|deadline| *deadline <= now).is_some() {
                request.promise.postpone();
            }
        }
    }

    /// Fails the queued requests that cannot wait any longer, and pauses.
    async fn back_off(&mut self, cause: &ProposeError) {
        self.receive();
        let now = Instant::now();
        let is_late = |request: &Request| request.deadline.is_none_or(|deadline| deadline <= now);
        self.refuse(cause, |request| is_permanent(cause) || is_late(request)).await;
        tokio::time::sleep(PAUSE).await;
    }

    async fn refuse(&mut self, cause: &ProposeError, is_affected: impl Fn(&Request) -> bool) {
        let (failure, why) = refusal(&self.node, cause).await;
        let (refused, kept) = self.queue.drain(..).partition::<VecDeque<_>, _>(is_affected);
        self.queue = kept;
        for request in refused {
            request.promise.fulfill(OperationOutcome::Failed(failure, why.clone()));
        }
    }

    fn receive(&mut self) {
        self.queue.extend(std::iter::from_fn(|| self.arrivals.try_recv().ok()));
    }
}

fn has_ended(cause: &ProposeError) -> bool {
    matches!(cause, ProposeError::Stopped | ProposeError::Removed | ProposeError::Outdated)
}

fn is_permanent(cause: &ProposeError) -> bool {
    has_ended(cause) || matches!(cause, ProposeError::Witness(_))
}

/// Returns the exception and the message for a call that had no effect.
async fn refusal(node: &Handle<Untyped>, cause: &ProposeError) -> (Failure, String) {
    let why = match cause {
        _ if has_ended(cause) => return (Failure::Stopped, stop_cause(node.ended().await)),
        ProposeError::NotApplied(why) | ProposeError::Witness(why) => why,
        _ => "no answer in time",
    };
    // Before the node is part of a cluster, it knows which members it is waiting for.
    let waiting = node.status().is_none().then(|| node.why_not_ready()).flatten();
    let why = waiting.as_deref().unwrap_or(why);
    (Failure::Unavailable, format!("the call has had no effect: {why}"))
}

pub fn stop_cause(ended: Result<(), raft::Error>) -> String {
    match ended {
        Ok(()) => "the node has stopped".to_owned(),
        Err(error) => {
            // Strip the panic prefix: the state machine reports a fatal exception by unwinding, but
            // to Python users it is not a panic.
            let cause = error.to_string();
            let cause = cause.split_once("' panicked: ").map_or(&*cause, |(_, message)| message);
            format!("the node has stopped: {cause}")
        }
    }
}
