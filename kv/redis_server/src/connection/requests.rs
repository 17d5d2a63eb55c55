//! Collects a connection's requests into batches for the node (docs/internals/design.md, "Order within a
//! connection"). A batch must never exceed its limits, unless it is a single request.

mod deferred;
mod order;
mod waits;

use std::rc::Rc;

use bytes::{Buf, Bytes};
use messages::{Level, NodeId, Operation};
use servers::group::api::Batch;
use states::{Micros, Time};
use store::arguments::Arguments;
use store::categories::{DANGEROUS, SCRIPTING};
use store::scope::Scope;

pub use self::deferred::Postponed;
use super::admission::{Admission, Told};
use super::request_kinds::{Holds, Kind};
use super::size_limit::SizeLimit;
use super::store_request::Part;
use super::transactions::{Transaction, Transactions};
use crate::commands::{self, Command};
use crate::fetch::Fetch;
use crate::parser::{Parser, Progress, ProtocolError};
use crate::prefetch;
use crate::route_target::Slot;
use crate::server::access::Ask;
use crate::server::login::Login;
use crate::server::memory_pressure::Pressure;

/// Maximum size of a batch of several requests, in bytes.
const MAX_BYTES: usize = 256 << 10;

/// Maximum number of requests in a batch.
pub const MAX_REQUESTS: usize = 1024;

/// Memory that is kept for the next batch, in bytes. Memory above that is freed.
const KEPT: usize = 16 << 10;

/// A complete, parsed request that has no reply yet.
#[derive(Clone, Copy, Debug)]
struct Held {
    slot: Slot,
    /// The scope that the request must state to the store.
    scope: Option<Scope>,
    /// Size of the part that the store executes, in bytes, and whether it is a command rather than
    /// a query.
    part: (usize, bool),
    /// Offset of the request's end in `Pipeline::bytes`.
    end: usize,
    /// Size of all transactions that are executed up to this request, in bytes.
    executed: usize,
    /// Kind of the request; `None` if it involves neither the store nor the log.
    kind: Option<Kind>,
    /// Time when the end of the request arrived.
    at: Time,
    /// Whether the batch ends here, because later requests depend on this one.
    ends_batch: bool,
    /// Whether the request may block, and is first tried within its batch.
    may_wait: bool,
}

/// The memory of an empty [`Pipeline`].
#[derive(Default)]
pub struct Buffers(Vec<u8>, Vec<Held>);

/// Complete requests that are not answered yet, and the beginning of the next one.
pub struct Pipeline {
    pub parser: Parser,
    /// All requests, as encoded in the log.
    bytes: Vec<u8>,
    /// Takes over the memory of `bytes` if the batch is one large write, to share it with the log.
    alone: Option<Bytes>,
    held: Vec<Held>,
    /// Number of pending requests that are in the batch. Any beyond them make the batch full.
    batch: usize,
    /// Contents of the batch.
    holds: Holds,
    full: bool,
    /// Whether a request that may block has joined the batch.
    has_waits: bool,
    /// The protocol error that follows the last request, if any.
    pub broken: Option<ProtocolError>,
    /// The state of transactions and watched keys after all pending requests.
    pub transactions: Transactions,
    pub admission: Admission,
    /// A request after the pending ones that is not admitted yet: the fetch of the users that it
    /// waits for (or `None` if it waits only for the earlier replies), and when it arrived.
    parked: Option<(Option<Ask>, Time)>,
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
        pressure: Rc<Pressure>,
    ) -> Pipeline {
        Pipeline {
            parser: Parser::new(limit.bytes),
            transactions: Transactions::new(limit.bytes, level),
            bytes: Vec::new(),
            alone: None,
            held: Vec::new(),
            batch: 0,
            holds: Holds::Nothing,
            full: false,
            has_waits: false,
            broken: None,
            admission: Admission {
                login,
                pressure,
                limit,
                reads_locally: false,
                only_listens: false,
                is_reserved: false,
                audit: Default::default(),
            },
            parked: None,
            node,
        }
    }

    /// Prefetches the first requests into the CPU cache.
    pub fn prefetch(&self) {
        prefetch::buffer(&self.bytes[..0]); // replies seldom need them
        prefetch::buffer(&self.held);
    }

    /// Returns the capacity of the pipeline's buffers, in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity() + self.held.capacity() * size_of::<Held>()
    }

    /// Exchanges the buffers while they are empty.
    pub fn swap_buffers(&mut self, Buffers(bytes, held): Buffers) -> Buffers {
        Buffers(std::mem::replace(&mut self.bytes, bytes), std::mem::replace(&mut self.held, held))
    }

    /// Returns whether the batch may subscribe or change users, which only its last request can.
    pub fn may_affect_listening(&self) -> bool {
        self.held[..self.batch].last().is_some_and(|last| last.ends_batch)
    }

    /// Returns whether the batch enters the log.
    pub fn writes(&self) -> bool {
        !matches!(self.holds, Holds::Nothing | Holds::Reads)
    }

    /// Returns whether the batch accepts no more requests.
    pub fn is_full(&self) -> bool {
        self.full || self.broken.is_some() || self.parked.is_some()
    }

    /// Returns whether there is no complete request.
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Returns the size of all requests, in bytes.
    pub fn size(&self) -> usize {
        self.encoded().len()
    }

    fn encoded(&self) -> &[u8] {
        self.alone.as_deref().unwrap_or(&self.bytes)
    }

    /// Returns the batch's last request, and when it arrived.
    pub fn last(&self) -> Option<(Slot, Time)> {
        self.held[..self.batch].last().map(|held| (held.slot, held.at))
    }

    /// Reads requests from the front of `input`, which arrived at `at`, until the batch is full.
    pub fn read(&mut self, input: &mut &[u8], at: Time) {
        while !self.is_full() && !input.is_empty() {
            self.parser.set_unauthenticated(self.admission.login.is_stranger());
            match self.parser.read(input, &mut self.bytes) {
                Ok(Progress::Request) => self.on_new_request(at),
                Ok(Progress::Partial) => {}
                Err(error) => self.broken = Some(error),
            }
        }
    }

    /// Takes the parked request's fetch policy and arrival time, once all earlier requests are
    /// answered. The caller must then call [`on_request`](Pipeline::on_request).
    pub fn take_parked(&mut self) -> Option<(Option<Ask>, Time)> {
        self.parked.take_if(|_| self.held.is_empty())
    }

    /// Returns the end offset of the pending requests, and the size of their transactions.
    fn held_sizes(&self) -> (usize, usize) {
        self.held.last().map_or((0, 0), |last| (last.end, last.executed))
    }

    /// Like [`on_request`](Pipeline::on_request), with a fast path for ordinary requests.
    fn on_new_request(&mut self, at: Time) {
        let ((begin, executed), end) = (self.held_sizes(), self.bytes.len());
        let Some(command) = self.admission.usual(&self.transactions, &self.bytes[begin..]) else {
            return self.on_request(at, Told::NotAsked);
        };
        let (slot, part) = (Slot::Store(command), (end - begin, command.is_write()));
        let kind = Kind::of(slot, None);
        self.held.push(Held {
            slot,
            scope: None,
            part,
            end,
            executed,
            kind,
            at,
            ends_batch: false,
            may_wait: false,
        });
        self.take_in();
    }

    /// Admits or parks the complete request that follows the pending ones.
    pub fn on_request(&mut self, at: Time, told: Told) {
        let (begin, executed) = self.held_sizes();
        if self.has_waits && !waits::may_follow_a_wait(&self.bytes[begin..]) {
            self.parked = Some((None, at));
            return;
        }
        let request = (&mut self.bytes, begin);
        let slot = match self.admission.admit(&mut self.transactions, request, at, told) {
            Ok(slot) => slot,
            Err(ask) => {
                self.parked = Some((Some(ask), at));
                return;
            }
        };
        let end = self.bytes.len();
        let transaction = self.transactions.last().filter(|_| matches!(slot, Slot::Exec));
        let executed = executed + transaction.map_or(0, Transaction::size);
        let scope = self.transactions.scope_of(slot);
        let (is_alone, may_wait) = match slot {
            Slot::Own(command) => {
                (matches!(command.kind, commands::Kind::Listen(..)), command.awaits_holders())
            }
            Slot::Store(command) if command.may_wait() => {
                waits::classify_blocking(&self.bytes[begin..])
            }
            _ => (false, false),
        };
        let kind = if is_alone { Some(Kind::Alone) } else { Kind::of(slot, transaction) };
        let ends_batch = match slot {
            _ if is_alone || may_wait => is_alone,
            Slot::Own(command) => command.ends_batch(),
            Slot::Exec => transaction.is_some_and(|transaction| transaction.ends_batch),
            Slot::Watch => true, // `EXEC` must name the versions, so they must arrive first
            Slot::Denied { ends, .. } => ends,
            Slot::Store(_) | Slot::Once(_) => slot.changes_users(),
            Slot::Invalid | Slot::Said(_) => false,
        };
        let part = Part::of(slot, &self.bytes[begin..], scope);
        let part = part.map_or((0, false), |part| (part.size(), part.is_command));
        self.held.push(Held { slot, scope, part, end, executed, kind, at, ends_batch, may_wait });
        self.take_in();
    }

    /// Adds the next request to the batch if it fits.
    #[inline]
    fn take_in(&mut self) {
        let held = &self.held[self.batch];
        let begins_next =
            (held.size() > MAX_BYTES || held.kind == Some(Kind::Alone)) && self.batch > 0;
        let holds = held.kind.map_or(Some(self.holds), |kind| self.holds.with(kind));
        match holds.filter(|_| !begins_next) {
            Some(holds) => {
                self.holds = holds;
                self.has_waits |= held.may_wait;
                self.batch += 1;
                self.full = held.fills() || self.batch == MAX_REQUESTS;
            }
            None => self.full = true,
        }
    }

    /// Iterates over the batch's requests, each with its route target.
    pub fn slots(&self) -> impl Iterator<Item = (Slot, &[u8])> + Clone {
        let (bytes, mut begin) = (self.encoded(), 0);
        self.held[..self.batch].iter().map(move |held| {
            let request = &bytes[begin..held.end];
            begin = held.end;
            (held.slot, request)
        })
    }

    /// Iterates over the databases of the batch's requests.
    pub fn databases(&self) -> impl Iterator<Item = u8> {
        self.held[..self.batch].iter().map(|held| held.scope.unwrap_or_default().database)
    }

    /// Returns the batch's first request with its scope, if that is for the hub.
    pub fn for_the_hub(&self) -> Option<(Slot, Scope, Arguments<'_>)> {
        let held = self.held.first().filter(|held| held.kind == Some(Kind::Alone))?;
        if matches!(held.slot, Slot::Own(command) if command.awaits_holders()) {
            return None;
        }
        Some((held.slot, held.scope.unwrap_or_default(), Arguments::again(&self.bytes[..held.end])))
    }

    /// Returns whether the batch's outcome is all that its replies need.
    pub fn are_for_the_store(&self) -> bool {
        let is_stored = |held: &Held| matches!(held.slot, Slot::Store(_)) && !held.ends_batch;
        self.held[..self.batch].iter().all(is_stored)
    }

    /// Returns whether the batch is one store command that may share a log entry with others.
    /// Scripts and dangerous commands may not: at level 13 a deferred script is not resubmitted,
    /// and point-in-time recovery may have to stop right before a `FLUSHALL`.
    #[inline]
    pub fn is_one_plain_command(&self) -> bool {
        matches!(self.held[..self.batch], [Held { slot: Slot::Store(command), ends_batch: false, may_wait: false, .. }]
            if !command.stated.meets(SCRIPTING.and(DANGEROUS)))
    }

    /// Returns the information that the node must fetch for the batch, transactions included.
    pub fn needs(&self) -> Vec<Fetch> {
        let needs = |(slot, _)| match slot {
            Slot::Own(Command { kind: commands::Kind::Fetch(fetch), .. }) => Some(*fetch),
            // This read makes the node catch up, so it sends no invalidation for earlier changes.
            Slot::Own(Command { name: "client|tracking", .. }) => Some(Fetch::Limit),
            _ => None,
        };
        let queued = self.executed().flat_map(Transaction::queued).filter_map(needs);
        // Inside a transaction, a cluster parameter can only be set to its current value.
        let queued = queued.map(|need| if need == Fetch::NewLimit { Fetch::Limit } else { need });
        self.slots().filter_map(needs).chain(queued).collect()
    }

    /// Returns whether the batch changes users, which only its last request can.
    pub fn changes_users(&self) -> bool {
        match self.held[..self.batch].last().map(|held| held.slot) {
            Some(Slot::Exec) => {
                self.executed().flat_map(Transaction::queued).any(|(slot, _)| slot.changes_users())
            }
            last => last.is_some_and(Slot::changes_users),
        }
    }

    /// Returns the batch's last request, if the server answers it itself.
    pub fn last_own(&self) -> Option<(&'static Command, &[u8])> {
        let (slot, request) = self.slots().last()?;
        match slot {
            Slot::Own(command) => Some((command.resolve(&Arguments::again(request))?, request)),
            _ => None,
        }
    }

    /// Returns the transactions that the batch executes.
    pub fn executed(&self) -> impl Iterator<Item = &Transaction> {
        let count = self.held[..self.batch].iter().filter(|held| matches!(held.slot, Slot::Exec));
        self.transactions.closed().take(count.count())
    }

    /// Returns the batch for the node, or `None` if the server can answer all requests itself.
    pub fn batch(&mut self, stale: Option<Micros>) -> Option<Batch> {
        let operations = if self.is_one_long_write() {
            let command = self.alone.insert(std::mem::take(&mut self.bytes).into());
            vec![Operation::Command(command.clone())]
        } else {
            self.operations()
        };
        let arrived = self.held.first()?.at;
        let watches = self.slots().any(|(slot, _)| matches!(slot, Slot::Watch));
        let stale = stale.filter(|_| !watches && !operations.iter().any(Operation::is_command));
        (!operations.is_empty()).then_some(Batch { arrived, operations, stale })
    }

    /// Returns whether `bytes` holds one large write with little spare capacity, so that the log
    /// can keep the buffer without copying it.
    fn is_one_long_write(&self) -> bool {
        let [Held { slot: Slot::Store(command), scope: None, end, may_wait: false, .. }] =
            self.held[..]
        else {
            return false;
        };
        let is_all = end == self.bytes.len() && self.bytes.capacity() <= end + end / 8;
        command.is_write() && end > KEPT && is_all
    }

    fn operations(&self) -> Vec<Operation> {
        // Commands and queries get an allocation each, of exactly the size needed: the log keeps
        // the commands for long, and must not keep other memory with them.
        let (mut commands, mut queries) = (self.encode(true), self.encode(false));
        let mut operations = Vec::with_capacity(self.batch);
        let mut executed = self.executed();
        for (held @ &Held { part: (size, _), .. }, (slot, request)) in
            self.held.iter().zip(self.slots())
        {
            match slot {
                Slot::Store(_) if held.tries_pop() => {
                    commands.advance(size);
                    operations.push(self.attempt(held, request));
                }
                Slot::Store(command) if command.is_write() => {
                    operations.push(Operation::Command(commands.split_to(size)));
                }
                Slot::Store(_) | Slot::Watch => {
                    operations.push(Operation::Query(queries.split_to(size)));
                }
                Slot::Exec => operations.extend(executed.next().and_then(Transaction::operation)),
                Slot::Once(once) => {
                    operations.push(once.operation(|| commands.split_to(size)));
                }
                Slot::Own(_) | Slot::Invalid | Slot::Denied { .. } | Slot::Said(_) => {}
            }
        }
        operations
    }

    /// Encodes all commands for the store, or all queries.
    fn encode(&self, commands: bool) -> Bytes {
        let is_wanted = |held: &Held| held.part.1 == commands;
        let wanted = self.held[..self.batch].iter().filter(|held| is_wanted(held));
        let size = wanted.map(|held| held.part.0).sum();
        if size == 0 {
            return Bytes::new();
        }
        let is_as_it_came =
            |held: &Held| matches!(held, Held { slot: Slot::Store(_), scope: None, .. });
        if self.held[..self.batch].iter().all(|held| is_wanted(held) && is_as_it_came(held)) {
            return Bytes::copy_from_slice(&self.encoded()[..size]);
        }
        let mut bytes = Vec::with_capacity(size);
        let requests = self.slots().zip(&self.held).filter(|(_, held)| is_wanted(held));
        let parts =
            requests.filter_map(|((slot, request), held)| Part::of(slot, request, held.scope));
        parts.for_each(|part| part.encode(&mut bytes));
        bytes.into()
    }

    /// Removes the batch's requests. Any further pending requests begin the next batch.
    pub fn clear(&mut self) {
        let executed = self.executed().count();
        self.transactions.answered(executed);
        let (end, executed) = match self.batch.checked_sub(1) {
            Some(last) => (self.held[last].end, self.held[last].executed),
            None => (0, 0),
        };
        if self.alone.take().is_none() {
            self.bytes.drain(..end);
        }
        self.held.drain(..self.batch);
        for held in &mut self.held {
            held.end -= end;
            held.executed -= executed;
        }
        (self.batch, self.holds, self.full, self.has_waits) = (0, Holds::Nothing, false, false);
        while !self.full && self.batch < self.held.len() {
            self.take_in();
        }
        if self.bytes.len() <= KEPT {
            self.bytes.shrink_to(KEPT);
        }
        self.held.shrink_to(KEPT / size_of::<Held>());
    }
}

impl Held {
    /// Returns the size of all requests up to this one, and of the transactions that they execute.
    fn size(&self) -> usize {
        self.end + self.executed
    }

    /// Returns whether a batch that ends with this request accepts no more.
    fn fills(&self) -> bool {
        self.ends_batch || self.size() >= MAX_BYTES
    }
}
