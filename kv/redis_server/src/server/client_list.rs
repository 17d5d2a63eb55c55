//! The open connections of a node, as other connections see them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, RawFd};
use std::rc::{Rc, Weak};

use admin::protocol::traffic::BusyClient;
use hub::Inbox;
use states::{Micros, Time};
use store::users::{DEFAULT_NAME, UserId};
use tokio::net::TcpStream;
use tokio::task::AbortHandle;

use super::access::AccessControl;
use super::encryption::Tls;
use super::login::Login;
use super::replicas::Replica;
use super::slowlog::Sender;
use super::tracking::Tracking;

/// Maximum number of characters of a client's name that the slow log and traffic samples keep.
const MAX_LOGGED_NAME_CHARS: usize = 256;

/// The open connections by client ID, each with a handle to abort its task.
#[derive(Default)]
pub struct ClientList(RefCell<BTreeMap<u64, (Rc<Client>, AbortHandle)>>);

impl ClientList {
    pub fn add(&self, client: Rc<Client>, task: AbortHandle) {
        self.0.borrow_mut().insert(client.id, (client, task));
    }

    /// Removes a connection, and returns its task.
    pub fn remove(&self, id: u64) -> Option<AbortHandle> {
        self.0.borrow_mut().remove(&id).map(|(_, task)| task)
    }

    pub fn get(&self, id: u64) -> Option<Rc<Client>> {
        self.0.borrow().get(&id).map(|(client, _)| Rc::clone(client))
    }

    /// Returns all connections, oldest first.
    pub fn all(&self) -> Vec<Rc<Client>> {
        self.0.borrow().values().map(|(client, _)| Rc::clone(client)).collect()
    }
}

/// A `CLIENT PAUSE`, during which this node starts no client requests.
#[derive(Clone, Copy)]
pub struct Pause {
    pub until: Time,
    /// Whether only writes are paused.
    pub writes_only: bool,
}

/// Why a connection is suspended, other than by waiting for the hub or the node.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Suspension {
    #[default]
    No,
    ByPause,
    ByWait,
    /// `CLIENT UNBLOCK` has ended the connection's `WAIT`, which has no reply yet.
    Unblocked {
        with_error: bool,
    },
}

/// The state of a connection that is visible to other connections, as in `CLIENT LIST`.
pub struct Client {
    pub id: u64,
    pub login: Rc<Login>,
    pub inbox: Rc<Inbox>,
    pub address: String,
    pub local_address: String,
    pub local_ip: Option<IpAddr>,
    /// The address of the client behind a proxy, as the proxy states it.
    pub proxied_for: Cell<Option<SocketAddr>>,
    descriptor: RawFd,
    pub opened: Time,
    pub tls: Cell<Tls>,
    /// Name that the client gave to the connection.
    pub name: RefCell<String>,
    /// Name and version of the client's library.
    pub library: [RefCell<String>; 2],
    pub no_evict: Cell<bool>,
    pub no_touch: Cell<bool>,
    pub suspension: Cell<Suspension>,
    /// When the client last sent a byte, or was seen to wait for something.
    pub idle_since: Cell<Time>,
    pub tracking: RefCell<Option<Box<Tracking>>>,
    pub is_monitor: Cell<bool>,
    pub replica: RefCell<Weak<Replica>>,
    /// When the last request arrived.
    pub last_request_at: Cell<Time>,
    /// The last command that was executed or begun.
    pub command: Cell<&'static str>,
    pub snapshot: Cell<ConnectionSnapshot>,
    pub traffic: RefCell<Traffic>,
}

/// A connection's traffic counters.
#[derive(Default)]
pub struct Traffic {
    pub received: u64,
    pub sent: u64,
    commands: u64,
    /// The values of `received`, `sent` and `commands` at the last sample.
    sampled: [u64; 3],
    /// Number of batches since the last sample.
    batches: u64,
    /// Total latency of those batches, in microseconds.
    waited: u64,
}

impl Traffic {
    pub fn note_batch(&mut self, commands: usize, took: Micros) {
        self.commands += commands as u64;
        self.batches += 1;
        self.waited += took.0;
    }

    /// Returns the traffic since the last call.
    pub fn take_since_last_sample(&mut self) -> BusyClient {
        let totals = [self.received, self.sent, self.commands];
        let before = std::mem::replace(&mut self.sampled, totals);
        let [received, sent, commands] = std::array::from_fn(|at| totals[at] - before[at]);
        let [batches, waited] = [&mut self.batches, &mut self.waited].map(std::mem::take);
        BusyClient { received, sent, commands, batches, waited, ..BusyClient::default() }
    }
}

/// A copy of state that the connection's task owns, published for `CLIENT LIST` and memory
/// accounting.
#[derive(Clone, Copy, Default)]
pub struct ConnectionSnapshot {
    pub database: u8,
    pub is_resp3: bool,
    pub reads_stale: bool,
    /// Whether a complete request is still waiting for its reply to be sent.
    pub has_unanswered_request: bool,
    pub watched_keys: usize,
    /// Number and size of the requests that are queued after `MULTI`.
    pub queued: Option<(usize, usize)>,
    pub unparsed_bytes: usize,
    pub request_bytes: usize,
    pub reply_bytes: usize,
    /// Memory for the client's names, subscriptions, tracking prefixes, blocking keys and spare
    /// buffers, in bytes.
    pub other_bytes: usize,
}

impl ConnectionSnapshot {
    /// Returns the total memory charged to the connection, in bytes.
    pub fn bytes(self) -> usize {
        let queued = self.queued.map_or(0, |(_, bytes)| bytes);
        self.unparsed_bytes + self.request_bytes + queued + self.reply_bytes + self.other_bytes
    }
}

impl Client {
    pub fn new(
        id: u64,
        stream: &TcpStream,
        access_control: &Rc<AccessControl>,
        now: Time,
    ) -> Client {
        let unmapped = |at: SocketAddr| SocketAddr::new(at.ip().to_canonical(), at.port());
        let text = |at: Option<SocketAddr>| at.map_or("?:0".into(), |at| unmapped(at).to_string());
        let (peer, local) = (stream.peer_addr().ok(), stream.local_addr().ok());
        Client {
            id,
            login: Rc::new(Login::new(Rc::clone(access_control), peer)),
            inbox: Rc::new(Inbox::new(id)),
            address: text(peer),
            local_address: text(local),
            local_ip: local.map(|at| at.ip()),
            proxied_for: Cell::new(None),
            descriptor: stream.as_raw_fd(),
            opened: now,
            tls: Cell::default(),
            name: RefCell::default(),
            library: Default::default(),
            no_evict: Cell::new(false),
            no_touch: Cell::new(false),
            suspension: Cell::default(),
            idle_since: Cell::new(now),
            tracking: RefCell::default(),
            is_monitor: Cell::new(false),
            replica: RefCell::default(),
            last_request_at: Cell::new(now),
            command: Cell::new("NULL"),
            snapshot: Cell::default(),
            traffic: RefCell::default(),
        }
    }

    /// Replaces the port in the client's address.
    pub fn with_port(mut self, port: u16) -> Client {
        let host = self.address.rsplit_once(':').map_or("?", |(host, _)| host);
        self.address = format!("{host}:{port}");
        self
    }

    pub fn sender(&self) -> Sender {
        let name = self.name.borrow().chars().take(MAX_LOGGED_NAME_CHARS).collect();
        Sender { address: self.address.clone(), name }
    }

    /// Returns whether the client is a Redis replica or one of this program's tools, such as a
    /// backup.
    pub fn is_replica_or_tool(&self) -> bool {
        self.is_replica() || self.command.get().strip_prefix("raft.").is_some_and(|it| it != "do")
    }

    /// Returns whether the client is a node or a subcommand that may pause between requests, as a
    /// backup does while it stores a chunk.
    pub fn is_internal_client(&self) -> bool {
        let command = self.command.get();
        self.login.user_id() == UserId::OPERATOR
            || ["raft.backup", "raft.link"].iter().any(|it| command.starts_with(it))
    }

    pub fn is_suspended(&self) -> bool {
        self.suspension.get() != Suspension::No
    }

    pub fn is_replica(&self) -> bool {
        self.replica.borrow().strong_count() > 0
    }

    /// Returns the size of the changes not yet sent to the client, if it is a Redis replica, in
    /// bytes.
    pub fn unsent_changes(&self) -> usize {
        self.replica.borrow().upgrade().map_or(0, |it| it.outlet.waiting())
    }

    /// Returns the user's name, which is empty if the user was deleted.
    pub fn user(&self) -> Vec<u8> {
        let anonymous = self.login.is_anonymous().then(|| DEFAULT_NAME.to_vec());
        anonymous.or_else(|| self.login.name()).unwrap_or_default()
    }

    /// Returns the line of `CLIENT LIST`. Libraries fail without the fields that are always 0 here.
    pub fn line(&self, now: Time) -> String {
        let Client { id, address, local_address, descriptor, .. } = self;
        let snapshot = self.snapshot.get();
        let ConnectionSnapshot {
            database, queued, unparsed_bytes, request_bytes, reply_bytes, ..
        } = snapshot;
        let [age, idle] =
            [self.opened, self.last_request_at.get()].map(|then| (now - then).0 / 1_000_000);
        let tracking = self.tracking.borrow();
        let tracking = tracking.as_deref();
        let flags = [
            ('O', self.is_monitor.get()),
            ('S', self.is_replica()),
            ('P', self.inbox.is_subscribed()),
            ('x', queued.is_some()),
            ('b', self.inbox.is_asleep() || self.is_suspended()),
            ('t', tracking.is_some()),
            ('R', tracking.is_some_and(|it| it.interest.is_redirect_broken())),
            ('B', tracking.is_some_and(Tracking::is_broadcast)),
            ('r', snapshot.reads_stale),
            ('e', self.no_evict.get()),
            ('T', self.no_touch.get()),
        ];
        let flags: String = flags.iter().filter_map(|(flag, on)| on.then_some(flag)).collect();
        let flags = if flags.is_empty() { "N" } else { &flags };
        let (queued, queued_bytes) = queued.map_or((-1, 0), |(count, size)| (count as i64, size));
        let ([channels, patterns, shards], reply_bytes) =
            (self.inbox.subscriptions(), reply_bytes + self.inbox.bytes() + self.unsent_changes());
        let Traffic { received, sent, commands, .. } = *self.traffic.borrow();
        format!(
            "id={id} addr={address} laddr={local_address} fd={descriptor} name={name} age={age} \
             idle={idle} flags={flags} db={database} sub={channels} psub={patterns} ssub={shards} \
             multi={queued} watch={watched} qbuf={unparsed_bytes} qbuf-free=0 argv-mem={request_bytes} \
             multi-mem={queued_bytes} rbs=0 rbp=0 \
             obl=0 oll={blocks} omem={reply_bytes} tot-mem={total} events={events} cmd={command} \
             user={user} redir={redirect} resp={version} lib-name={library} lib-ver={release} \
             tot-net-in={received} tot-net-out={sent} tot-cmds={commands} tls={tls} \
             password={password}{proxied}\n",
            proxied =
                self.proxied_for.get().map_or(String::new(), |at| format!(" proxied-for={at}")),
            password = self.login.password_age().name(),
            tls = self.tls.get().name(),
            watched = snapshot.watched_keys,
            library = self.library[0].borrow(),
            release = self.library[1].borrow(),
            name = self.name.borrow(),
            blocks = reply_bytes.min(1),
            total = snapshot.bytes(),
            events = if reply_bytes > 0 { "rw" } else { "r" },
            command = self.command.get(),
            user = String::from_utf8_lossy(&self.user()),
            redirect = Tracking::redirect(tracking),
            version = if snapshot.is_resp3 { 3 } else { 2 },
        )
    }
}
