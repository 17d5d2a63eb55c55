//! Server for Redis clients, RESP2 and RESP3. Runs on the node thread, with one task for the
//! listener and one for each connection. Must never block, never close a connection because an
//! outcome is unknown, and never allocate memory for a length that a client only claims.
//!
//! Modules:
//!
//! - [`protocol`]: versions and errors of the protocol; [`fetch`]: information that a node must
//!   fetch; [`backup`]: backups that clients read;
//! - [`state`]: the state of a connection; [`greeting`], [`info`], [`own`], [`parameters`],
//!   [`role`]: commands that the server answers itself;
//! - [`commands`](mod@commands): the table of these commands; [`catalog`]: `COMMAND`;
//! - [`roster`], [`clients`]: all connections, and `CLIENT`; [`statistics`], [`slowlog`], [`latency`],
//!   [`process`]: what is measured; [`adjustable`]: what `CONFIG SET` changes;
//! - [`foreign`]: requests of other protocols; [`inline`], [`parser`]: bytes to requests;
//! - [`replies`]: replies of the store; [`once`]: commands of sessions; [`slot`]: the part that
//!   answers a request;
//! - [`transactions`]: requests queued after `MULTI`, and watched keys; [`routing`]: decides which
//!   part answers a request;
//! - [`access`], [`login`], [`admission`]: who gets in, for the node, a connection and a request;
//!   [`acl`], [`rules`], [`denials`]: the command `ACL`;
//! - [`requests`]: requests to one batch; [`connection`]: reads, submits and answers one batch at a
//!   time; [`ahead`]: what it reads meanwhile;
//! - [`http`], [`metrics`], [`exposition`]: what Prometheus and probes ask, at a port of its own;
//! - [`sentinel`]: what clients ask to find the leader, at a port of its own.

mod access;
mod acl;
mod adjustable;
mod admission;
mod ahead;
mod backup;
mod catalog;
mod clients;
mod commands;
mod connection;
mod denials;
mod exposition;
mod fetch;
mod foreign;
mod greeting;
pub mod http;
mod info;
mod inline;
mod latency;
mod login;
mod members;
mod metrics;
mod once;
mod own;
pub mod parameters;
pub mod parser;
mod process;
mod protocol;
pub mod replies;
mod requests;
mod role;
mod roster;
mod routing;
mod rules;
pub mod sentinel;
mod slot;
mod slowlog;
mod state;
mod statistics;
mod transactions;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use config::Unavailable;
use config::limits::Files;
use messages::{Contact, Level, LogPosition, NodeId};
use servers::group::api::{Batch, NoSnapshot, Outcome, PeerStatus, Snapshot, Status};
use servers::group::levels::NotRaised;
use servers::group::orders::{Done, NotDone, Order};
use servers::net::listen::Listeners;
use servers::net::socket::Socket;
use servers::node::mailbox::HeldSnapshot;
use states::{Micros, Time, WallTime};
use store::commands::Keys;
use tokio::net::TcpStream;
use tokio::sync::Notify;

pub use access::Access;
use access::Guard;
use adjustable::Adjustable;
use commands::{Kind, SessionCommand};
use fetch::Fetched;
use foreign::Strangers;
use latency::Spikes;
use roster::{Client, Roster};
use slowlog::SlowLog;
use statistics::Statistics;

/// Maximum number of bytes of one read. All connections share one buffer of this size.
const READ: usize = 64 << 10;

/// Pause after a connection could not be accepted, for example because no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Minimum time between two warnings about refused handshakes.
const WARNING_PAUSE: Micros = Micros(60_000_000);

/// Returns the names of all commands that clients can use, in alphabetical order.
pub fn commands() -> BTreeSet<&'static str> {
    let of_the_store = store::commands::all().iter().map(|command| command.name);
    of_the_store.chain(commands::COMMANDS.iter().map(|command| command.name)).collect()
}

/// Returns whether the server executes this command without changing a key.
pub fn changes_no_key(name: &[u8]) -> bool {
    match store::commands::find(name) {
        Some(command) => !command.is_write() || command.keys == Keys::None,
        None => commands::find(name)
            .is_some_and(|command| !matches!(command.kind, Kind::Session(SessionCommand::Do))),
    }
}

/// Interface of the server to its node.
pub trait Backend: 'static {
    /// Executes a batch, however long that takes. The node applies the clients' time-out.
    fn submit(&self, batch: Batch) -> impl Future<Output = Outcome>;

    /// Returns the node's status at this moment.
    fn status(&self) -> Status;

    /// Returns the status of the node and its cluster in JSON, for `RAFT.STATUS`, whose reply is
    /// nil for `None`.
    fn describe(&self, server: &RedisServer, files: Option<Files>) -> Option<String> {
        let _ = (server, files);
        None
    }

    /// Returns what the node remembers of elections in JSON, for `RAFT.HISTORY`, whose reply is nil for
    /// `None`.
    fn history(&self) -> Option<String> {
        None
    }

    /// Returns the size and number of the node's files, or `None` if they cannot be determined
    /// soon.
    fn files(&self) -> impl Future<Output = Option<Files>> {
        std::future::ready(None)
    }

    /// Returns the positions of the last `count` entries of the node's log, oldest first, for
    /// `RAFT.LOG`.
    fn log_tail(&self, count: usize) -> impl Future<Output = Vec<LogPosition>> {
        let _ = count;
        std::future::ready(Vec::new())
    }

    /// Takes a snapshot, for `RAFT.SNAPSHOT`. Returns when a snapshot is in place that covers at
    /// least everything that the node has applied now.
    fn snapshot(&self) -> impl Future<Output = Result<Snapshot, NoSnapshot>>;

    /// Reads the next part of a snapshot's file from `offset` on, for `RAFT.BACKUP`. Returns `None` if
    /// the snapshot no longer exists. It exists at least until `held` and its clones are dropped,
    /// once a part was read.
    fn read_snapshot(
        &self,
        held: &HeldSnapshot,
        offset: u64,
    ) -> impl Future<Output = Option<Vec<u8>>> {
        let _ = (held, offset);
        std::future::ready(None)
    }

    /// Raises the log's level to the newest that this program knows, for `RAFT.UPGRADE`.
    fn raise_level(&self) -> impl Future<Output = Result<Level, NotRaised>> {
        std::future::ready(Err(NotRaised::NotLeader))
    }

    /// Carries an order out, for `RAFT.TRANSFER`, `RAFT.MEMBER` and `RAFT.SET`.
    fn order(&self, order: Order) -> impl Future<Output = Result<Done, NotDone>> {
        let _ = order;
        std::future::ready(Err(NotDone::NotLeader))
    }
}

/// Name and address of a node, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's name.
    pub name: String,
    /// The node's address for clients, `host:port`.
    pub client: String,
    /// The node's address for other nodes, `host:port`.
    pub peer: String,
}

/// Settings of the server.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This node's id.
    pub node: NodeId,
    /// The nodes of the cluster, as configured. The log may state others.
    pub members: BTreeMap<NodeId, Member>,
    /// Port at which the server listens, for `INFO` and `CONFIG GET`.
    pub port: u16,
    /// Maximum size of a request, in bytes.
    pub max_request: usize,
    /// Maximum number of connections at the same time.
    pub max_clients: usize,
    /// Time after which a client is disconnected if it reads none of its replies while the kernel's
    /// buffers are full.
    pub write_stall: Duration,
    /// The rules for letting clients in.
    pub access: Access,
    /// First word of an error while no node leads.
    pub unavailable: Unavailable,
    /// Time after which a node that was not heard counts as unreachable.
    pub silent_after: Duration,
    /// The node's monotonic clock, for the time at which requests arrive.
    pub clock: fn() -> Time,
    /// The wall clock, for `TIME`.
    pub wall: fn() -> WallTime,
}

/// State that all connections share.
pub struct RedisServer {
    settings: Settings,
    guard: Rc<Guard>,
    started: Time,
    started_at: WallTime,
    /// Differs after each start, so that tools notice one.
    run_id: String,
    roster: Roster,
    adjustable: Adjustable,
    statistics: RefCell<Statistics>,
    slowlog: RefCell<SlowLog>,
    spikes: RefCell<Spikes>,
    connected: Cell<usize>,
    waiting: Cell<usize>,
    unsent: Cell<usize>,
    last_id: Cell<u64>,
    refused: Cell<u64>,
    strangers: Strangers,
    /// Time of the last warning about a refused handshake.
    warned: Cell<Option<Time>>,
    /// Time since which no leader is known; `None` while one is known.
    leaderless: Cell<Option<Time>>,
    stopping: Cell<bool>,
    stop: Notify,
    buffer: RefCell<Box<[u8]>>,
    /// For batches that need nothing, which would spend more time on making it than on their commands.
    nothing_fetched: Fetched,
}

impl RedisServer {
    /// Creates a server without connections.
    pub fn new(settings: impl Into<Settings>) -> RedisServer {
        let settings: Settings = settings.into();
        RedisServer {
            guard: Rc::new(Guard::new(&settings.access)),
            started: (settings.clock)(),
            started_at: (settings.wall)(),
            run_id: (0..40).map(|_| char::from(access::hex_digit(rand::random()))).collect(),
            roster: Roster::default(),
            adjustable: Adjustable::default(),
            statistics: RefCell::default(),
            slowlog: RefCell::default(),
            spikes: RefCell::default(),
            settings,
            connected: Cell::new(0),
            waiting: Cell::new(0),
            unsent: Cell::new(0),
            last_id: Cell::new(0),
            refused: Cell::new(0),
            strangers: Strangers::default(),
            warned: Cell::new(None),
            leaderless: Cell::new(None),
            stopping: Cell::new(false),
            stop: Notify::new(),
            buffer: RefCell::new(vec![0; READ].into_boxed_slice()),
            nothing_fetched: Fetched::default(),
        }
    }

    /// Returns a node's name and addresses: as the log states them, or as configured.
    pub fn member(&self, status: &Status, node: NodeId) -> Option<Member> {
        match status.membership.contact(node) {
            Some(Contact { name, client, peer, .. }) => {
                let (name, client, peer) = (name.clone(), client.clone(), peer.clone());
                Some(Member { name, client, peer })
            }
            None => self.settings.members.get(&node).cloned(),
        }
    }

    /// Returns the number of open connections.
    pub fn connected(&self) -> usize {
        self.connected.get()
    }

    /// Returns the number of connections that wait for the outcome of a batch.
    pub fn waiting(&self) -> usize {
        self.waiting.get()
    }

    /// Returns the size of all replies that are being sent, in bytes.
    pub fn unsent(&self) -> usize {
        self.unsent.get()
    }

    /// Returns the settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the number of connections that were closed because they violated the protocol or a
    /// limit.
    pub fn refused(&self) -> u64 {
        self.refused.get()
    }

    /// Returns the refusal for a client whose last request waited in vain until `gave_up`. Returns
    /// `None` if a leader was known since then, or if a majority is heard, which may soon elect
    /// one.
    fn no_leader(&self, gave_up: Time, status: impl FnOnce() -> Status) -> Option<Outcome> {
        let since = self.leaderless.get().filter(|since| gave_up >= *since)?;
        let peers = status().peers;
        let (heard, members) = (1 + self.heard(&peers).count(), peers.len() + 1);
        let Micros(waited) = (self.settings.clock)() - since;
        (2 * heard <= members).then_some(Outcome::NoLeader { waited, heard, members })
    }

    /// Returns the other nodes that were heard recently.
    fn heard<'a>(&self, peers: &'a [PeerStatus]) -> impl Iterator<Item = &'a PeerStatus> {
        let silence = Micros::from(self.settings.silent_after);
        peers.iter().filter(move |peer| peer.heard_ago.is_some_and(|ago| Micros(ago) < silence))
    }

    fn is_led(&self) -> bool {
        self.leaderless.get().is_none()
    }

    /// Records whether a leader is known.
    pub fn set_led(&self, led: bool) {
        let since = self.leaderless.get().unwrap_or_else(self.settings.clock);
        self.leaderless.set((!led).then_some(since));
    }

    /// Accepts no more connections, and closes each one as soon as its batch in flight is answered.
    pub fn stop(&self) {
        self.stopping.set(true);
        self.stop.notify_waiters();
    }

    /// Waits until the server stops.
    async fn stopped(&self) {
        let notified = self.stop.notified();
        if !self.stopping.get() {
            notified.await;
        }
    }

    /// Sets up the encryption of a new connection. Returns `None` if that fails, or the server stops.
    async fn secure(&self, stream: TcpStream) -> Option<Socket> {
        let Some(encryption) = &self.settings.access.encryption else { return Some(stream.into()) };
        let from = stream.peer_addr().ok()?.ip();
        let accepted = tokio::select! {
            accepted = encryption.accept(stream) => accepted,
            () = self.stopped() => return None,
        };
        if let Err(error) = &accepted
            && error.kind() == std::io::ErrorKind::PermissionDenied
        {
            self.count_refused();
            let now = (self.settings.clock)();
            if self.warned.get().is_none_or(|last| now >= last + WARNING_PAUSE) {
                self.warned.set(Some(now));
                log::warn!(
                    "refused a client at {from}: {error}; for a minute, more are only counted"
                );
            }
        }
        accepted.ok()
    }

    fn unix_seconds(&self) -> i64 {
        ((self.settings.wall)().0 / 1_000_000) as i64
    }

    fn count_refused(&self) {
        self.refused.set(self.refused.get() + 1);
    }

    /// Returns a place for one more client, or `None` if there are too many.
    fn admit(self: &Rc<Self>) -> Option<Place> {
        if self.connected.get() >= self.settings.max_clients {
            self.statistics.borrow_mut().rejected_connections += 1;
            return None;
        }
        self.statistics.borrow_mut().connections += 1;
        self.connected.set(self.connected.get() + 1);
        self.last_id.set(self.last_id.get() + 1);
        Some(Place { server: Rc::clone(self), id: self.last_id.get() })
    }
}

/// One connection's place among `max_clients`. Free again when dropped.
struct Place {
    server: Rc<RedisServer>,
    id: u64,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.server.roster.remove(self.id);
        self.server.connected.set(self.server.connected.get() - 1);
    }
}

/// Accepts clients until the server stops. Must run where local tasks can be spawned.
pub async fn serve<B: Backend>(
    listeners: impl Into<Listeners>,
    server: Rc<RedisServer>,
    backend: Rc<B>,
) {
    let mut listeners = listeners.into();
    let mut failing = false;
    let (asking, asked) = (Rc::clone(&server), Rc::clone(&backend));
    tokio::task::spawn_local(async move {
        tokio::select! {
            () = asking.guard.make_sure(&*asked, asking.settings.clock) => {}
            () = asking.stopped() => {}
        }
    });
    loop {
        let accepted = tokio::select! {
            accepted = listeners.accept() => accepted,
            () = server.stopped() => return,
        };
        match accepted {
            Ok(stream) => welcome(stream, &server, &backend),
            Err(error) => {
                if !failing {
                    log::warn!("cannot accept clients, trying again: {error}");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                failing = true;
                continue;
            }
        }
        failing = false;
    }
}

fn welcome<B: Backend>(stream: TcpStream, server: &Rc<RedisServer>, backend: &Rc<B>) {
    // All replies of a batch leave together, so Nagle's algorithm could only delay them.
    let _ = stream.set_nodelay(true);
    match server.admit() {
        Some(place) => {
            let listed = Rc::new(Client::new(&place, &stream));
            let (client, backend) = (Rc::clone(&listed), Rc::clone(backend));
            let task = tokio::task::spawn_local(async move {
                if let Some(socket) = place.server.secure(stream).await {
                    connection::Connection::new(socket, place, client, backend).run().await;
                }
            });
            server.roster.add(listed, task.abort_handle());
        }
        None => {
            server.count_refused();
            let _ = stream.try_write(b"-ERR max number of clients reached\r\n");
        }
    }
}
