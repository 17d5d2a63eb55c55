//! `MULTI`, `EXEC` and `WATCH`: queues a connection's requests until they are executed as one. Must
//! never execute a transaction that Redis would abort, never hold more than the maximum size of a
//! request, and never execute a command that was meant for another database.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use messages::{Level, Operation};
use store::arguments::Arguments;
use store::rows::Row;
use store::scope::Scope;
use store::{reply, transactions};

use crate::connection_state::{ConnectionState, NodeAccess};
use crate::execute;
use crate::proxy_protocol::{Modes, Phase, WatchedKey};
use crate::replies::{self, OperationInfo, Replies};
use crate::route_target::RouteTarget;

/// Bytes counted for each queued request and each watched key, in addition to its own size.
const ENTRY_OVERHEAD_BYTES: usize = 32;

/// Additional memory used by each watched key, in bytes.
const WATCHED_KEY_OVERHEAD_BYTES: usize = 128;

/// Maximum size of the watched keys that move to another node with a proxied connection, in bytes.
const MAX_MOVED_WATCH_BYTES: usize = 32 << 10;

pub const QUEUED: &[u8] = b"+QUEUED\r\n";
const EXEC_WITHOUT_MULTI: &[u8] = b"-ERR EXEC without MULTI\r\n";
const ABORTED: &[u8] = b"-EXECABORT Transaction discarded because of previous errors.\r\n";
/// A placeholder, which admission replaces with an error that names the limit.
pub const TRANSACTION_TOO_LONG: &[u8] = b"-ERR transaction is too long\r\n";
const TOO_MANY_WATCHED_KEYS: &[u8] =
    b"-ERR watched keys exceed the limit of a request (client.max_request)\r\n";
pub const NO_DATABASE: &[u8] = b"-ERR DB index is out of range\r\n";

/// Takes the place of the store's reply for a transaction that does not involve the store.
const NO_REPLIES: &[u8] = b"*0\r\n";

/// State of a connection's transactions and watched keys.
pub struct Transactions {
    /// Maximum size of all queued requests and watched keys, in bytes.
    limit: usize,
    /// Transaction that `MULTI` began.
    open: Option<Transaction>,
    /// Keys watched for the next `EXEC`.
    watched: Watched,
    /// A lower bound on the level that the log will have when a request is executed.
    level: Level,
    /// The scope of the next request outside a transaction.
    pub scope: Scope,
    /// Whether the last `SELECT` was refused. Then further requests are meant for a database that
    /// does not exist.
    pub has_invalid_database: bool,
    /// Transactions whose `EXEC` is not answered yet, oldest first.
    closed: VecDeque<Transaction>,
}

/// Requests that were queued between `MULTI` and `EXEC`.
#[derive(Default)]
pub struct Transaction {
    /// The requests, as encoded in the log, one after the other.
    bytes: Vec<u8>,
    /// For each request: its end offset in `bytes`, its route target, and its scope.
    queued: Vec<(usize, RouteTarget, Scope)>,
    /// The connection's scope before the requests.
    pub before: Scope,
    /// The connection's scope after the requests.
    after: Scope,
    /// Whether a request was refused. Then none is executed.
    aborted: bool,
    /// Whether later requests depend on one of these, so that the batch must end with the `EXEC`.
    pub ends_batch: bool,
    /// Whether the last `SELECT` among the requests will be refused.
    has_invalid_database: bool,
    watched: Watched,
}

/// Watched keys by database and name, with their versions at the time of `WATCH`.
#[derive(Default)]
struct Watched {
    versions: BTreeMap<(u8, Bytes), Bytes>,
    bytes: usize,
    /// Whether the version of a key is unknown. Then the key may have changed.
    is_invalidated: bool,
}

impl Transactions {
    /// Creates the state of a new connection, which holds at most `limit` bytes.
    pub fn new(limit: usize, level: Level) -> Transactions {
        Transactions {
            limit,
            // A node that is still below this level takes no request until it has reached it.
            level: level.max(Level::OLDEST_SERVED),
            scope: Scope::default(),
            open: None,
            watched: Watched::default(),
            has_invalid_database: false,
            closed: VecDeque::new(),
        }
    }

    /// Returns the scope that a single request must state. A level that the log has reached needs
    /// none.
    pub fn scope_of(&self, target: RouteTarget) -> Option<Scope> {
        target
            .explicit_scope(self.scope)
            .filter(|scope| scope.level > self.level || self.scope != Scope::default())
    }

    /// Returns whether a command goes straight to the store: it is neither queued nor refused, and
    /// needs no explicit scope.
    pub fn passes_through(&self, command: &Row) -> bool {
        !self.is_open()
            && !self.has_invalid_database
            && self.scope == Scope::default()
            && command.level <= self.level
    }

    /// Returns whether requests are being queued.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Returns the memory of the watched keys, and of the newest transaction that is being executed.
    /// Those before it are small, or they would have filled the batch.
    pub fn held_bytes(&self) -> usize {
        self.watched.bytes
            + self.watched_keys() * WATCHED_KEY_OVERHEAD_BYTES
            + self.last().map_or(0, Transaction::size)
    }

    /// Returns the number of watched keys.
    pub fn watched_keys(&self) -> usize {
        self.watched.versions.len()
    }

    /// Returns the number and the size of the requests that are being queued.
    pub fn queued(&self) -> Option<(usize, usize)> {
        self.open.as_ref().map(|open| (open.queued.len(), open.size()))
    }

    /// Begins to queue requests.
    pub fn open(&mut self) {
        self.open =
            Some(Transaction { before: self.scope, after: self.scope, ..Transaction::default() });
    }

    /// Discards the queued requests and the watched keys.
    pub fn discard(&mut self) {
        self.open = None;
        self.watched = Watched::default();
    }

    /// Makes the next `EXEC` fail, because a `WATCH` was refused.
    pub fn invalidate_watches(&mut self) {
        self.watched.is_invalidated = true;
    }

    /// Handles `SELECT`. If there is no such database, all further requests are refused: many
    /// clients ignore the error, and would go on with the data of others.
    pub fn select(
        &mut self,
        request: &[u8],
        target: RouteTarget,
        database: Option<u8>,
    ) -> RouteTarget {
        let Some(open) = &mut self.open else {
            (self.scope.database, self.has_invalid_database) =
                (database.unwrap_or(0), database.is_none());
            return target;
        };
        open.after.database = database.unwrap_or(0);
        open.ends_batch = true; // a changed watched key would cancel the `SELECT`
        open.has_invalid_database = false; // the `SELECT` itself must be executed
        let target = self.queue(request, target);
        self.open.iter_mut().for_each(|open| open.has_invalid_database = database.is_none());
        target
    }

    /// Handles `EXEC`: closes the transaction, so that it can be executed.
    pub fn exec(&mut self) -> RouteTarget {
        let Some(mut open) = self.open.take() else {
            return RouteTarget::FixedReply(EXEC_WITHOUT_MULTI);
        };
        let watched = std::mem::take(&mut self.watched);
        if open.aborted {
            return RouteTarget::FixedReply(ABORTED);
        }
        // This holds even if a watched key has changed, so that the `SELECT` has no effect: a
        // client that wanted a database that does not exist must not use another one.
        self.has_invalid_database = open.has_invalid_database;
        open.after.user = self.scope.user;
        self.scope = open.after;
        self.closed.push_back(Transaction { watched, ..open });
        RouteTarget::Exec
    }

    /// Handles `WATCH`: has the store return the keys' versions, unless too many keys are watched.
    pub fn watch(&mut self, keys: Arguments) -> RouteTarget {
        let more = keys.filter(|key| !self.watched.contains(self.scope.database, key));
        let bytes =
            self.watched.bytes + more.map(|key| key.len() + ENTRY_OVERHEAD_BYTES).sum::<usize>();
        if bytes > self.limit {
            self.invalidate_watches();
            return RouteTarget::FixedReply(TOO_MANY_WATCHED_KEYS);
        }
        RouteTarget::Watch
    }

    /// Records the versions of the keys that `request` watches. `versions` is the store's reply, or
    /// `None` if there was none.
    pub fn on_versions(&mut self, request: &[u8], versions: Option<&[u8]>) {
        let versions = versions.and_then(replies::split_array);
        let keys = Arguments::decode(request).into_iter().flat_map(|words| words.skip(1));
        let mut versions = versions.into_iter().flatten();
        for key in keys {
            match versions.next().and_then(replies::bulk_content) {
                Some(version) => self.watched.add(self.scope.database, key, version),
                None => self.watched.is_invalidated = true,
            }
        }
    }

    /// Queues a request if a transaction is open, and returns the route target for its immediate
    /// reply. An invalid request aborts the transaction.
    pub fn queue(&mut self, request: &[u8], target: RouteTarget) -> RouteTarget {
        let Some(open) = &mut self.open else { return target };
        if let RouteTarget::Invalid = target {
            open.abort();
            return target;
        }
        if open.aborted {
            return RouteTarget::FixedReply(QUEUED);
        }
        let size = self.watched.bytes + open.size() + request.len() + ENTRY_OVERHEAD_BYTES;
        if size > self.limit {
            open.abort();
            return RouteTarget::FixedReply(TRANSACTION_TOO_LONG);
        }
        open.ends_batch |= target.changes_users()
            || matches!(target, RouteTarget::Server(command) if command.ends_batch());
        let target =
            if open.has_invalid_database { RouteTarget::FixedReply(NO_DATABASE) } else { target };
        open.after.user = self.scope.user;
        open.bytes.extend_from_slice(request);
        open.queued.push((open.bytes.len(), target, open.after));
        RouteTarget::FixedReply(QUEUED)
    }

    /// Returns the transactions whose `EXEC` is not answered yet, oldest first.
    pub fn closed(&self) -> impl Iterator<Item = &Transaction> {
        self.closed.iter()
    }

    /// Returns the transaction of the newest `EXEC` that is not answered yet.
    pub fn last(&self) -> Option<&Transaction> {
        self.closed.back()
    }

    /// Removes one of the transactions whose `EXEC` is not answered yet.
    pub fn remove_closed(&mut self, index: usize) {
        self.closed.remove(index);
    }

    /// Returns the state that decides what the next request means.
    #[inline]
    pub fn modes(&self) -> Modes {
        let phase = |is_on, has_failed| match (is_on, has_failed) {
            (_, true) => Phase::Failed,
            (true, false) => Phase::On,
            (false, false) => Phase::Off,
        };
        Modes {
            database: self.scope.database,
            has_invalid_database: self.has_invalid_database,
            watch: phase(self.watched.bytes > 0, self.watched.is_invalidated),
            transaction: self.open.as_ref().map_or(Phase::Off, |open| phase(true, open.aborted)),
        }
    }

    /// Returns the watched keys, unless they are too many to move.
    pub fn watched_versions(&self) -> Option<Vec<WatchedKey>> {
        let all = self.watched.versions.iter();
        let all = all.map(|((database, key), version)| (*database, key.to_vec(), version.to_vec()));
        (self.watched.bytes <= MAX_MOVED_WATCH_BYTES).then(|| all.collect())
    }

    /// Adopts the state that a connection had at another node. Its `SELECT` must have been repeated.
    pub fn restore(&mut self, modes: Modes, watched: &[WatchedKey]) {
        self.has_invalid_database |= modes.has_invalid_database;
        self.watched.is_invalidated |= modes.watch == Phase::Failed;
        for (database, key, version) in watched.iter().filter(|_| modes.watch == Phase::On) {
            self.watched.add(*database, key, version);
        }
        if modes.transaction == Phase::Failed {
            self.open.get_or_insert_default().abort();
        }
    }

    /// Removes the oldest transactions, after their `EXEC` was answered.
    pub fn remove_answered(&mut self, count: usize) {
        self.closed.drain(..count);
        self.closed.shrink_to(4);
    }
}

impl Watched {
    fn contains(&self, database: u8, key: &[u8]) -> bool {
        self.versions.contains_key(&(database, Bytes::copy_from_slice(key)))
    }

    /// Adds a key. A key that is already watched keeps its first version.
    fn add(&mut self, database: u8, key: &[u8], version: &[u8]) {
        self.versions.entry((database, Bytes::copy_from_slice(key))).or_insert_with(|| {
            self.bytes += key.len() + ENTRY_OVERHEAD_BYTES;
            Bytes::copy_from_slice(version)
        });
    }
}

impl Transaction {
    /// Marks the transaction as one that will not be executed, and frees its requests.
    fn abort(&mut self) {
        *self = Transaction { aborted: true, ..Transaction::default() };
    }

    /// Returns the size of the transaction, in bytes.
    pub fn size(&self) -> usize {
        self.watched.bytes + self.bytes.len() + self.queued.len() * ENTRY_OVERHEAD_BYTES
    }

    /// Iterates over the queued requests, each with its route target.
    pub fn queued(&self) -> impl Iterator<Item = (RouteTarget, &[u8])> {
        let mut begin = 0;
        self.queued.iter().map(move |&(end, target, _)| {
            let request = &self.bytes[begin..end];
            begin = end;
            (target, request)
        })
    }

    /// Iterates over the databases of the queued requests.
    pub fn databases(&self) -> impl Iterator<Item = u8> {
        self.queued.iter().map(|(.., scope)| scope.database)
    }

    /// Returns the requests that the store executes, each with the scope that it must state.
    fn commands(&self) -> impl Iterator<Item = (&'static Row, &[u8], Option<Scope>)> {
        self.queued().zip(&self.queued).filter_map(
            |((target, request), (.., scope))| match target {
                RouteTarget::Store(command) => {
                    Some((command, request, target.explicit_scope(*scope)))
                }
                _ => None,
            },
        )
    }

    /// Returns whether the transaction enters the log.
    pub fn writes(&self) -> bool {
        self.involves_store() && self.is_write()
    }

    /// Returns whether the store can execute the transaction only as a command, not as a query.
    fn is_write(&self) -> bool {
        self.watches() || self.commands().any(|(command, ..)| command.is_write())
    }

    fn watches(&self) -> bool {
        !self.watched.versions.is_empty()
    }

    /// Returns whether the transaction must be sent to the store.
    pub fn involves_store(&self) -> bool {
        !self.watched.is_invalidated && (self.watches() || self.commands().next().is_some())
    }

    /// Returns the operation for the node, or `None` if the server can answer the `EXEC` itself.
    pub fn operation(&self) -> Option<Operation> {
        if !self.involves_store() {
            return None;
        }
        let versions = self.watched.versions.iter();
        let watched = versions.flat_map(|((_, key), version)| [&key[..], version]).collect();
        let commands = self.commands().map(|(_, request, scope)| match scope {
            Some(scope) => Cow::Owned(scope.wrap(request)),
            None => Cow::Borrowed(request),
        });
        let commands: Vec<Cow<[u8]>> = commands.collect();
        let mut encoded = transactions::encode(watched, commands.iter().map(AsRef::as_ref));
        drop(commands);
        let of_user =
            RouteTarget::Exec.explicit_scope(Scope { user: self.after.user, ..Scope::default() });
        // State the highest level, so that a cluster too old for one command executes none.
        let scopes = self.commands().filter_map(|(.., scope)| scope);
        if let Some(scope) = scopes.max_by_key(|scope| scope.level).or(of_user) {
            encoded = scope.wrap(&encoded);
        }
        let encoded = Bytes::from(encoded);
        Some(if self.is_write() { Operation::Command(encoded) } else { Operation::Query(encoded) })
    }

    /// Appends the reply to `EXEC`: one error for the whole transaction, or the replies of the
    /// store and of the server itself, in the order of the requests. Returns whether a watched key
    /// had changed.
    pub fn answer(
        &self,
        replies: &mut Replies,
        state: &mut ConnectionState,
        node: &NodeAccess,
        out: &mut Vec<u8>,
    ) -> bool {
        let info = OperationInfo { name: "exec", writes: self.is_write() };
        let reply = if self.involves_store() {
            let Some(reply) = replies.next(info, out) else { return false };
            &reply[..]
        } else if self.watched.is_invalidated {
            transactions::CHANGED
        } else {
            NO_REPLIES
        };
        match reply {
            transactions::CHANGED => state.protocol.put_null_array(out),
            [b'-', ..] => replies::put(reply, state.protocol, out),
            reply => {
                match replies::split_array(reply)
                    .filter(|parts| parts.len() == self.commands().count())
                {
                    Some(parts) => self.put_replies(&parts, state, node, out),
                    None => replies.put_malformed_reply_error(info, out),
                }
            }
        }
        reply == transactions::CHANGED
    }

    fn put_replies(
        &self,
        parts: &[&[u8]],
        state: &mut ConnectionState,
        node: &NodeAccess,
        out: &mut Vec<u8>,
    ) {
        let mut parts = parts.iter();
        reply::array(out, self.queued.len());
        for (target, request) in self.queued() {
            let begin = out.len();
            match target {
                RouteTarget::Store(_) => {
                    let part = parts.next().expect("as many as commands");
                    replies::put(part, state.protocol, out);
                }
                RouteTarget::FixedReply(reply) => out.extend_from_slice(reply),
                RouteTarget::Server(command) => {
                    match state.login.check(|| target.required_claims(request)) {
                        Ok(()) => execute::run(command, state, node, request, out),
                        Err(denial) => denial.put(out),
                    }
                }
                RouteTarget::Invalid
                | RouteTarget::Denied { .. }
                | RouteTarget::Session(_)
                | RouteTarget::Watch
                | RouteTarget::Exec => {
                    unreachable!("never queued")
                }
            }
            execute::count(node, target, request, &out[begin..]);
        }
    }
}
