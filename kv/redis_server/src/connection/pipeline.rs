//! Collects a connection's requests into batches for the node (docs/internals/design.md, "Order within a
//! connection"). A batch must never exceed its limits, unless it is a single request.

mod deferred;
mod encoding;
mod hub_batching;
mod offsets;
mod waits;

use std::rc::Rc;

use bytes::Bytes;
use messages::{Level, NodeId};
use states::Time;
use store::arguments::Arguments;
use store::categories::{DANGEROUS, SCRIPTING};
use store::scope::Scope;

pub use self::deferred::Postponed;
use super::admission::{Admission, UsersFetch};
use super::request_kinds::{BatchContents, RequestKind};
use super::size_limit::SizeLimit;
use super::store_request::StoreRequest;
use super::transactions::{Transaction, Transactions};
use crate::commands::{self, Command};
use crate::fetch::Fetch;
use crate::parser::{Parser, Progress, ProtocolError};
use crate::prefetch;
use crate::proxy_protocol::Modes;
use crate::route_target::RouteTarget;
use crate::server::access::FetchPolicy;
use crate::server::login::Login;
use crate::server::memory_pressure::MemoryPressure;

/// Maximum size of a batch of several requests, in bytes.
const MAX_BATCH_BYTES: usize = 256 << 10;

/// Maximum number of requests in a batch.
pub const MAX_REQUESTS: usize = 1024;

/// Memory that is kept for the next batch, in bytes. Memory above that is freed.
const RETAINED_BUFFER_BYTES: usize = 16 << 10;

/// A complete, parsed request that has no reply yet.
#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    target: RouteTarget,
    /// The scope that the request must state to the store.
    scope: Option<Scope>,
    /// Size of the part that the store executes, in bytes, and whether it is a command rather than
    /// a query.
    part: (usize, bool),
    /// Offset of the request's end in `Pipeline::bytes`.
    end: usize,
    /// Offset of the request's end in the connection's input.
    offset: u64,
    modes_before: Modes,
    /// Size of all transactions that are executed up to this request, in bytes.
    executed: usize,
    /// Kind of the request; `None` if it involves neither the store nor the log.
    kind: Option<RequestKind>,
    /// Time when the end of the request arrived.
    at: Time,
    /// Whether the batch ends here, because later requests depend on this one.
    ends_batch: bool,
    /// Whether the request may block, and is first tried within its batch.
    may_wait: bool,
}

/// The memory of an empty [`Pipeline`].
#[derive(Default)]
pub struct PipelineBuffers(Vec<u8>, Vec<PendingRequest>);

/// Complete requests that are not answered yet, and the beginning of the next one.
pub struct Pipeline {
    pub parser: Parser,
    /// The parser's offset in the connection's input.
    pub parsed: u64,
    /// All requests, as encoded in the log.
    bytes: Vec<u8>,
    /// Takes over the memory of `bytes` if the batch is one large write, to share it with the log.
    shared_write: Option<Bytes>,
    pending: Vec<PendingRequest>,
    /// Number of pending requests that are in the batch. Any beyond them make the batch full.
    batch_len: usize,
    /// Contents of the batch.
    contents: BatchContents,
    full: bool,
    /// Whether a request that may block has joined the batch.
    has_waits: bool,
    /// The protocol error that follows the last request, if any.
    pub protocol_error: Option<ProtocolError>,
    /// The state of transactions and watched keys after all pending requests.
    pub transactions: Transactions,
    pub admission: Admission,
    /// A request after the pending ones that is not admitted yet: the fetch of the users that it
    /// waits for (or `None` if it waits only for the earlier replies), and when it arrived.
    parked: Option<(Option<FetchPolicy>, Time)>,
    /// This node, on whose behalf blocking writes are attempted.
    node: NodeId,
}

impl Pipeline {
    /// Creates an empty pipeline. The log has reached at least `level`.
    pub fn new(
        limit: SizeLimit,
        node: NodeId,
        level: Level,
        login: Rc<Login>,
        pressure: Rc<MemoryPressure>,
    ) -> Pipeline {
        Pipeline {
            parser: Parser::new(limit.bytes),
            parsed: 0,
            transactions: Transactions::new(limit.bytes, level),
            bytes: Vec::new(),
            shared_write: None,
            pending: Vec::new(),
            batch_len: 0,
            contents: BatchContents::Nothing,
            full: false,
            has_waits: false,
            protocol_error: None,
            admission: Admission {
                login,
                pressure,
                limit,
                reads_locally: false,
                is_resp2_subscriber: false,
                is_reserved: false,
                is_resuming: false,
                audit: Default::default(),
            },
            parked: None,
            node,
        }
    }

    /// Prefetches the first requests into the CPU cache.
    pub fn prefetch(&self) {
        prefetch::buffer(&self.bytes[..0]); // only the start: replies seldom need the requests
        prefetch::buffer(&self.pending);
    }

    /// Returns the capacity of the pipeline's buffers, in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity() + self.pending.capacity() * size_of::<PendingRequest>()
    }

    /// Exchanges the buffers while they are empty.
    pub fn swap_buffers(
        &mut self,
        PipelineBuffers(bytes, held): PipelineBuffers,
    ) -> PipelineBuffers {
        PipelineBuffers(
            std::mem::replace(&mut self.bytes, bytes),
            std::mem::replace(&mut self.pending, held),
        )
    }

    /// Returns whether the batch may subscribe or change users, which only its last request can.
    pub fn may_change_subscriptions_or_users(&self) -> bool {
        self.pending[..self.batch_len].last().is_some_and(|last| last.ends_batch)
    }

    /// Returns whether the batch enters the log.
    pub fn writes(&self) -> bool {
        !matches!(self.contents, BatchContents::Nothing | BatchContents::Reads)
    }

    /// Returns whether the batch accepts no more requests.
    pub fn is_full(&self) -> bool {
        self.full || self.protocol_error.is_some() || self.parked.is_some()
    }

    /// Returns whether a request behind the batch has been parsed, in whole or in part.
    pub fn has_more_than_batch(&self) -> bool {
        self.pending.len() > self.batch_len
            || self.parked.is_some()
            || !self.parser.is_between_requests()
    }

    /// Returns whether there is no complete request.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns the size of all requests, in bytes.
    pub fn size(&self) -> usize {
        self.encoded().len()
    }

    fn encoded(&self) -> &[u8] {
        self.shared_write.as_deref().unwrap_or(&self.bytes)
    }

    /// Returns when the batch's first request arrived.
    pub fn arrived(&self) -> Option<Time> {
        self.pending.first().map(|held| held.at)
    }

    /// Returns the batch's last request, and when it arrived.
    pub fn last(&self) -> Option<(RouteTarget, Time)> {
        self.pending[..self.batch_len].last().map(|held| (held.target, held.at))
    }

    /// Reads requests from the front of `input`, which arrived at `at`, until the batch is full.
    pub fn read(&mut self, input: &mut &[u8], at: Time) {
        while !self.is_full() && !input.is_empty() {
            self.parser.set_unauthenticated(self.admission.login.is_unauthenticated());
            match self.parse(input) {
                Ok(Progress::Request) => self.on_new_request(at),
                Ok(Progress::Partial) => {}
                Err(error) => self.protocol_error = Some(error),
            }
        }
    }

    #[inline]
    fn parse(&mut self, input: &mut &[u8]) -> Result<Progress, ProtocolError> {
        let before = input.len();
        let progress = self.parser.read(input, &mut self.bytes);
        self.parsed += (before - input.len()) as u64;
        progress
    }

    /// Takes the parked request's fetch policy and arrival time, once all earlier requests are
    /// answered. The caller must then call [`on_request`](Pipeline::on_request).
    pub fn take_parked(&mut self) -> Option<(Option<FetchPolicy>, Time)> {
        self.parked.take_if(|_| self.pending.is_empty())
    }

    /// Returns the end offset of the pending requests, and the size of their transactions.
    fn pending_sizes(&self) -> (usize, usize) {
        self.pending.last().map_or((0, 0), |last| (last.end, last.executed))
    }

    /// Like [`on_request`](Pipeline::on_request), with a fast path for ordinary requests.
    fn on_new_request(&mut self, at: Time) {
        let ((begin, executed), end) = (self.pending_sizes(), self.bytes.len());
        let Some(command) =
            self.admission.fast_path_command(&self.transactions, &self.bytes[begin..])
        else {
            return self.on_request(at, UsersFetch::NotAttempted);
        };
        let (target, part) = (RouteTarget::Store(command), (end - begin, command.is_write()));
        let kind = RequestKind::of(target, None);
        self.pending.push(PendingRequest {
            target,
            scope: None,
            part,
            end,
            offset: self.parsed,
            modes_before: self.transactions.modes(),
            executed,
            kind,
            at,
            ends_batch: false,
            may_wait: false,
        });
        self.add_next_to_batch();
    }

    /// Admits or parks the complete request that follows the pending ones.
    pub fn on_request(&mut self, at: Time, users: UsersFetch) {
        let (begin, executed) = self.pending_sizes();
        if self.has_waits && !waits::may_follow_blocked_request(&self.bytes[begin..]) {
            self.parked = Some((None, at));
            return;
        }
        let (request, modes_before) = ((&mut self.bytes, begin), self.transactions.modes());
        let target = match self.admission.admit(&mut self.transactions, request, at, users) {
            Ok(target) => target,
            Err(policy) => {
                self.parked = Some((Some(policy), at));
                return;
            }
        };
        let end = self.bytes.len();
        let transaction = self.transactions.last().filter(|_| matches!(target, RouteTarget::Exec));
        let executed = executed + transaction.map_or(0, Transaction::size);
        let scope = self.transactions.scope_of(target);
        let (is_alone, may_wait) = match target {
            RouteTarget::Server(command) => (
                matches!(command.kind, commands::Kind::Subscription(..)),
                command.is_wait_command(),
            ),
            RouteTarget::Store(command) if command.may_block() => {
                waits::classify_blocking(&self.bytes[begin..])
            }
            _ => (false, false),
        };
        let kind =
            if is_alone { Some(RequestKind::Alone) } else { RequestKind::of(target, transaction) };
        let ends_batch = match target {
            _ if is_alone || may_wait => is_alone,
            RouteTarget::Server(command) => command.ends_batch(),
            RouteTarget::Exec => transaction.is_some_and(|transaction| transaction.ends_batch),
            RouteTarget::Watch => true, // `EXEC` must name the versions, so they must arrive first
            RouteTarget::Denied { should_close, .. } => should_close,
            RouteTarget::Store(_) | RouteTarget::Session(_) => target.changes_users(),
            RouteTarget::Invalid | RouteTarget::FixedReply(_) => false,
        };
        let part = StoreRequest::of(target, &self.bytes[begin..], scope);
        let part = part.map_or((0, false), |part| (part.size(), part.is_command));
        self.pending.push(PendingRequest {
            target,
            scope,
            part,
            end,
            offset: self.parsed,
            modes_before,
            executed,
            kind,
            at,
            ends_batch,
            may_wait,
        });
        self.add_next_to_batch();
    }

    /// Adds the next request to the batch if it fits.
    #[inline]
    fn add_next_to_batch(&mut self) {
        let held = &self.pending[self.batch_len];
        let begins_next = (held.size() > MAX_BATCH_BYTES || held.kind == Some(RequestKind::Alone))
            && self.batch_len > 0;
        let holds = held.kind.map_or(Some(self.contents), |kind| self.contents.with(kind));
        match holds.filter(|_| !begins_next) {
            Some(holds) => {
                self.contents = holds;
                self.has_waits |= held.may_wait;
                self.batch_len += 1;
                self.full = held.fills_batch() || self.batch_len == MAX_REQUESTS;
            }
            None => self.full = true,
        }
    }

    /// Iterates over the batch's requests, each with its route target.
    pub fn iter_batch(&self) -> impl Iterator<Item = (RouteTarget, &[u8])> + Clone {
        let (bytes, mut begin) = (self.encoded(), 0);
        self.pending[..self.batch_len].iter().map(move |held| {
            let request = &bytes[begin..held.end];
            begin = held.end;
            (held.target, request)
        })
    }

    /// Iterates over the databases of the batch's requests.
    pub fn databases(&self) -> impl Iterator<Item = u8> {
        self.pending[..self.batch_len].iter().map(|held| held.scope.unwrap_or_default().database)
    }

    /// Returns the batch's first request with its scope, if that is for the hub.
    pub fn hub_request(&self) -> Option<(RouteTarget, Scope, Arguments<'_>)> {
        let held = self.pending.first().filter(|held| held.kind == Some(RequestKind::Alone))?;
        if matches!(held.target, RouteTarget::Server(command) if command.is_wait_command()) {
            return None;
        }
        Some((
            held.target,
            held.scope.unwrap_or_default(),
            Arguments::decode_unchecked(&self.bytes[..held.end]),
        ))
    }

    /// Returns whether the batch's outcome is all that its replies need.
    pub fn has_only_store_commands(&self) -> bool {
        let is_stored = |held: &PendingRequest| {
            matches!(held.target, RouteTarget::Store(_)) && !held.ends_batch
        };
        self.pending[..self.batch_len].iter().all(is_stored)
    }

    /// Returns whether the batch is one store command that may share a log entry with others.
    /// Scripts and dangerous commands may not: the scripts of one entry share a limit of steps,
    /// and point-in-time recovery may have to stop right before a `FLUSHALL`.
    #[inline]
    pub fn is_mergeable(&self) -> bool {
        matches!(
            self.pending[..self.batch_len],
            [PendingRequest {
                target: RouteTarget::Store(command), ends_batch: false, may_wait: false, ..
            }] if !command.listed_categories.intersects(SCRIPTING.union(DANGEROUS))
        )
    }

    /// Returns the information that the node must fetch for the batch, transactions included.
    pub fn required_fetches(&self) -> Vec<Fetch> {
        let needs = |(target, _)| match target {
            RouteTarget::Server(Command { kind: commands::Kind::Fetch(fetch), .. }) => Some(*fetch),
            RouteTarget::Server(Command { kind: commands::Kind::Admin(..), .. }) => {
                Some(Fetch::AdminReplies)
            }
            // This read makes the node catch up, so it sends no invalidation for earlier changes.
            RouteTarget::Server(Command { name: "client|tracking", .. }) => {
                Some(Fetch::ClusterConfig)
            }
            _ => None,
        };
        let queued = self.transactions_in_batch().flat_map(Transaction::queued).filter_map(needs);
        // Inside a transaction, a cluster parameter can only be set to its current value.
        let queued = queued.map(|need| {
            if need == Fetch::ClusterConfigChange { Fetch::ClusterConfig } else { need }
        });
        self.iter_batch().filter_map(needs).chain(queued).collect()
    }

    /// Returns whether the batch changes users, which only its last request can.
    pub fn changes_users(&self) -> bool {
        match self.pending[..self.batch_len].last().map(|held| held.target) {
            Some(RouteTarget::Exec) => self
                .transactions_in_batch()
                .flat_map(Transaction::queued)
                .any(|(target, _)| target.changes_users()),
            last => last.is_some_and(RouteTarget::changes_users),
        }
    }

    /// Returns the batch's last request, if the server answers it itself.
    pub fn last_server_command(&self) -> Option<(&'static Command, &[u8])> {
        let (target, request) = self.iter_batch().last()?;
        match target {
            RouteTarget::Server(command) => {
                Some((command.resolve(&Arguments::decode_unchecked(request))?, request))
            }
            _ => None,
        }
    }

    /// Returns the transactions that the batch executes.
    pub fn transactions_in_batch(&self) -> impl Iterator<Item = &Transaction> {
        let count = self.pending[..self.batch_len]
            .iter()
            .filter(|held| matches!(held.target, RouteTarget::Exec));
        self.transactions.closed().take(count.count())
    }

    /// Removes the batch's requests. Any further pending requests begin the next batch.
    pub fn clear(&mut self) {
        let executed = self.transactions_in_batch().count();
        self.transactions.remove_answered(executed);
        let (end, executed) = match self.batch_len.checked_sub(1) {
            Some(last) => (self.pending[last].end, self.pending[last].executed),
            None => (0, 0),
        };
        if self.shared_write.take().is_none() {
            self.bytes.drain(..end);
        }
        self.pending.drain(..self.batch_len);
        for held in &mut self.pending {
            held.end -= end;
            held.executed -= executed;
        }
        (self.batch_len, self.contents, self.full, self.has_waits) =
            (0, BatchContents::Nothing, false, false);
        while !self.full && self.batch_len < self.pending.len() {
            self.add_next_to_batch();
        }
        if self.bytes.len() <= RETAINED_BUFFER_BYTES {
            self.bytes.shrink_to(RETAINED_BUFFER_BYTES);
        }
        self.pending.shrink_to(RETAINED_BUFFER_BYTES / size_of::<PendingRequest>());
    }
}

impl PendingRequest {
    /// Returns the size of all requests up to this one, and of the transactions that they execute.
    fn size(&self) -> usize {
        self.end + self.executed
    }

    /// Returns whether a batch that ends with this request accepts no more.
    fn fills_batch(&self) -> bool {
        self.ends_batch || self.size() >= MAX_BATCH_BYTES
    }
}
