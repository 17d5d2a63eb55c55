//! Implements the client-facing commands of Redis Sentinel, so that clients find the leader when
//! their node has failed. Each node serves them on a separate port, since some clients tell a
//! sentinel from a server by its replies. Must never name a leader that this node has given up on:
//! a client asks the next sentinel only if this one names none, and would otherwise keep returning
//! to a partitioned node.

mod addresses;
mod channels;
mod descriptions;
mod failover;

use std::io;

use std::rc::Rc;
use std::time::Duration;

use servers::group::status::Leadership;
use servers::net::listen::Listeners;
use servers::net::socket::Socket;
use servers::node::mailbox::Mailbox;
use servers::os::lazy_timer;
use store::arguments::Arguments;
use store::reply;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::backend::Backend;
use crate::client_quota::ClientPermit;
use crate::parser::{Parser, Progress};
use crate::protocol::{Protocol, REDIS_VERSION};
use crate::server::login::Login;
use crate::server::topology::{Topology, redis_id};
use crate::server::{ACCEPT_RETRY_DELAY, RedisServer};
use addresses::AddressCache;
use channels::Channels;
use descriptions::Description;
use failover::Credentials;

/// Maximum size of a request, in bytes.
const MAX_REQUEST_BYTES: usize = 16 << 10;

/// Time after startup within which the nodes should have elected a leader and reported their ports
/// to each other.
const STARTUP_WINDOW: Duration = Duration::from_secs(3);

/// Interval between DNS lookups of the members' host names, unless a member goes up or down.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

const NO_SUCH_MASTER: &str = "ERR No such master with that name";

/// Clients know this code as "ask the next sentinel".
const NO_LEADER: &str = "IDONTKNOW this node knows no leader; ask another";

const HELP: &[&str] = &[
    "SENTINEL <subcommand> [<name>]",
    "GET-MASTER-ADDR-BY-NAME <name>: the leader's address for clients.",
    "MASTER <name>, MASTERS: a description of the leader.",
    "REPLICAS <name>, SLAVES <name>: the other members, and which of them are down.",
    "SENTINELS <name>: where the other nodes answer these questions.",
    "CKQUORUM <name>: whether enough nodes are there to elect a leader.",
    "FAILOVER <name>: transfers leadership. Needs permission for RAFT.TRANSFER.",
    "MYID: this node's id.",
];

/// The subcommands, each with its number of arguments.
const SUBCOMMANDS: [(&str, usize); 10] = [
    ("get-master-addr-by-name", 1),
    ("master", 1),
    ("masters", 0),
    ("replicas", 1),
    ("slaves", 1),
    ("sentinels", 1),
    ("ckquorum", 1),
    ("failover", 1),
    ("myid", 0),
    ("help", 0),
];

/// The sentinel of one node.
pub struct Sentinel<B> {
    /// The name under which clients know the cluster.
    name: String,
    server: Rc<RedisServer>,
    backend: Rc<B>,
    mailbox: Mailbox,
    started_at: Instant,
    addresses: AddressCache,
}

/// One client's connection.
struct SentinelConnection<B> {
    sentinel: Rc<Sentinel<B>>,
    leadership: watch::Receiver<Leadership>,
    login: Login,
    /// The host to report to this client for this node, if it differs from the member's address.
    own_host: Option<String>,
    protocol: Protocol,
    id: u64,
    channels: Channels,
    credentials: Option<Credentials>,
    has_sent_hello: bool,
    should_close: bool,
    out: Vec<u8>,
}

impl<B: Backend> Sentinel<B> {
    /// Creates the sentinel of a node, for the cluster that clients call `name`.
    pub fn new(
        name: String,
        server: Rc<RedisServer>,
        backend: Rc<B>,
        mailbox: Mailbox,
    ) -> Sentinel<B> {
        Sentinel {
            name,
            server,
            backend,
            mailbox,
            started_at: Instant::now(),
            addresses: AddressCache::default(),
        }
    }

    /// Answers clients until the server stops. Must run where local tasks can be spawned.
    pub async fn serve(self, mut listeners: Listeners, leadership: watch::Receiver<Leadership>) {
        let server = Rc::clone(&self.server);
        let sentinel = Rc::new(self);
        let mut resolving = std::pin::pin!(sentinel.resolve_names());
        loop {
            let accepted = tokio::select! {
                accepted = listeners.accept() => accepted,
                () = server.stopped() => return,
                () = &mut resolving => return,
            };
            let Ok(stream) = accepted else {
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            };
            let Some(permit) = server.admit() else { continue };
            let own_host = server
                .own_ip_for(stream.local_addr().ok().map(|at| at.ip()))
                .map(|ip| ip.to_string());
            let connection = SentinelConnection {
                sentinel: Rc::clone(&sentinel),
                leadership: leadership.clone(),
                login: Login::new(
                    Rc::clone(&sentinel.server.access_control),
                    stream.peer_addr().ok(),
                ),
                protocol: Protocol::Resp2,
                id: permit.id,
                channels: Channels::new(sentinel.topology().with_own_host(own_host.clone())),
                own_host,
                credentials: None,
                has_sent_hello: false,
                should_close: false,
                out: Vec::new(),
            };
            tokio::task::spawn_local(connection.run(stream, permit));
        }
    }

    fn topology(&self) -> Topology {
        self.server.topology(&self.backend.status())
    }

    /// Keeps the cached IP addresses of the members up to date. Never returns.
    async fn resolve_names(&self) {
        let mut presence = self.server.presence.clone();
        loop {
            self.addresses.refresh(self.topology()).await;
            tokio::select! {
                Ok(()) = presence.changed() => {}
                () = lazy_timer::sleep(LOOKUP_INTERVAL) => {}
            }
        }
    }

    /// Shortly after startup, waits until the other nodes have reported their Sentinel ports, since
    /// some clients ask for them only once.
    async fn await_ports(&self) {
        let mut presence = self.server.presence.clone();
        let is_any_port_unknown =
            || self.topology().hosts.iter().any(|it| it.is_sentinel_port_unknown && !it.is_down);
        let told = async { while is_any_port_unknown() && presence.changed().await.is_ok() {} };
        let _ = tokio::time::timeout_at(self.started_at + STARTUP_WINDOW, told).await;
    }

    /// Describes the cluster, after waiting briefly for any election in progress.
    async fn describe(&self, protocol: Protocol, own_host: Option<String>) -> Description<'_> {
        self.server.await_election(|| self.backend.status()).await;
        let (status, down_after) = (self.backend.status(), self.server.settings.silent_after);
        let topology = self.server.topology(&status).with_own_host(own_host);
        Description {
            name: &self.name,
            topology,
            addresses: &self.addresses,
            epoch: status.term,
            down_after,
            protocol,
        }
    }
}

impl<B: Backend> SentinelConnection<B> {
    async fn run(mut self, stream: TcpStream, permit: ClientPermit) {
        let Some(stream) = permit.server.set_up_encryption(stream).await else { return };
        self.login.on_connected(&stream);
        // An error on the socket concerns only this client, which is gone.
        let _ = self.serve_requests(stream, &permit).await;
    }

    async fn serve_requests(
        &mut self,
        mut stream: Socket,
        permit: &ClientPermit,
    ) -> io::Result<()> {
        let (server, mut parser) = (&permit.server, Parser::new(MAX_REQUEST_BYTES));
        let (mut request, mut buffer) = (Vec::new(), [0; 1 << 10]);
        let mut presence = server.presence.clone();
        while !self.should_close {
            tokio::select! {
                biased;
                () = server.stopped() => return Ok(()),
                changed = self.leadership.changed() => {
                    self.should_close = changed.is_err();
                    self.announce();
                }
                Ok(()) = presence.changed() => self.announce(),
                read = stream.read(&mut buffer) => {
                    let count = read?;
                    self.should_close = count == 0;
                    self.read(&mut parser, &mut request, &buffer[..count]).await;
                }
            }
            let credentials = self.credentials.as_ref().map_or(0, Credentials::size);
            let kept = request.len() + parser.buffered() + self.channels.size() + credentials;
            if !permit.charge_memory(kept + self.out.len(), || true) {
                server.count_refused();
                return Ok(());
            }
            let stall = server.settings.write_stall_timeout;
            tokio::time::timeout(stall, stream.write_all(&self.out)).await??;
            tokio::time::timeout(stall, stream.flush()).await??;
            self.out = Vec::new();
            self.should_close |= !permit.charge_memory(kept, || true);
        }
        Ok(())
    }

    /// Queues messages about topology changes for the client's subscriptions.
    fn announce(&mut self) {
        let now = self.sentinel.topology().with_own_host(self.own_host.clone());
        self.channels.announce(&self.sentinel.name, now, self.protocol, &mut self.out);
    }

    async fn read(&mut self, parser: &mut Parser, request: &mut Vec<u8>, mut input: &[u8]) {
        while !self.should_close {
            match parser.read(&mut input, request) {
                Ok(Progress::Request) => self.answer(Arguments::decode_unchecked(request)).await,
                Ok(Progress::Partial) => return,
                Err(error) => {
                    reply::error_bytes(&mut self.out, &error.text());
                    self.should_close = true;
                }
            }
            *request = Vec::new();
        }
    }

    async fn answer(&mut self, whole: Arguments<'_>) {
        let mut arguments = whole.clone();
        let (command, protocol, out) = (arguments.shift(), self.protocol, &mut self.out);
        match &*command.to_ascii_lowercase() {
            b"sentinel" => self.answer_sentinel(command, arguments).await,
            b"ping" if self.channels.count() > 0 && protocol == Protocol::Resp2 => {
                reply::array(out, 2);
                reply::bulk(out, b"pong");
                reply::bulk(out, arguments.shift());
            }
            b"ping" if arguments.len() > 0 => reply::bulk(out, arguments.shift()),
            b"ping" => reply::status(out, "PONG"),
            b"hello" => self.hello(arguments),
            b"role" => {
                reply::array(out, 2);
                reply::bulk(out, b"sentinel");
                reply::array(out, 1);
                reply::bulk(out, self.sentinel.name.as_bytes());
            }
            b"info" => self.sentinel.describe(protocol, self.own_host.clone()).await.put_info(out),
            // Most clients send no password to a sentinel, so only `FAILOVER` looks at it.
            b"auth" => {
                self.credentials = Credentials::read(arguments);
                reply::ok(out);
            }
            // Accept and ignore `CLIENT`, since connection names are not used here.
            b"client" => reply::ok(out),
            b"quit" => {
                reply::ok(out);
                self.should_close = true;
            }
            b"subscribe" => self.channels.subscribe("subscribe", arguments, protocol, out),
            b"psubscribe" => self.channels.subscribe("psubscribe", arguments, protocol, out),
            b"unsubscribe" => self.channels.unsubscribe("unsubscribe", arguments, protocol, out),
            b"punsubscribe" => self.channels.unsubscribe("punsubscribe", arguments, protocol, out),
            _ => reply::unknown_command(out, whole),
        }
    }

    fn hello(&mut self, mut arguments: Arguments) {
        self.has_sent_hello = true;
        match arguments.next() {
            None => {}
            Some(b"2") => self.protocol = Protocol::Resp2,
            Some(b"3") => self.protocol = Protocol::Resp3,
            Some(_) => {
                return reply::error(&mut self.out, "NOPROTO unsupported protocol version");
            }
        }
        while let Some(option) = arguments.next() {
            if option.eq_ignore_ascii_case(b"auth") {
                self.credentials = Credentials::read(arguments.by_ref().take(2));
            } else {
                arguments.next();
            }
        }
        let version = REDIS_VERSION;
        let (out, protocol) = (&mut self.out, self.protocol);
        protocol.put_map(6, out);
        for (name, value) in [("server", "redis"), ("version", version)] {
            reply::bulk(out, name.as_bytes());
            reply::bulk(out, value.as_bytes());
        }
        reply::bulk(out, b"proto");
        reply::integer(out, if protocol == Protocol::Resp3 { 3 } else { 2 });
        reply::bulk(out, b"id");
        reply::integer(out, self.id as i64);
        reply::bulk(out, b"mode");
        reply::bulk(out, b"sentinel");
        reply::bulk(out, b"modules");
        reply::array(out, 0);
    }

    /// Executes a `SENTINEL` subcommand. `command` is the word `SENTINEL` as the client spelled it.
    async fn answer_sentinel(&mut self, command: &[u8], mut arguments: Arguments<'_>) {
        let (sentinel, out) = (&*self.sentinel, &mut self.out);
        let Some(word) = arguments.next() else { return reply::wrong_arity(out, "sentinel") };
        let is_match = |(name, _): &(&str, usize)| word.eq_ignore_ascii_case(name.as_bytes());
        let Some((subcommand, arity)) = SUBCOMMANDS.into_iter().find(is_match) else {
            return reply::unknown_subcommand(out, "SENTINEL", word);
        };
        if arguments.len() != arity {
            return reply::wrong_arity(out, &format!("sentinel|{subcommand}"));
        }
        let is_ours = arguments.next().is_none_or(|name| name == sentinel.name.as_bytes());
        match subcommand {
            "help" => return reply::lines(out, HELP),
            "myid" => return reply::bulk(out, redis_id(sentinel.server.settings.node).as_bytes()),
            "get-master-addr-by-name" if !is_ours => return self.protocol.put_null_array(out),
            _ if !is_ours => return reply::error(out, NO_SUCH_MASTER),
            "sentinels" => sentinel.await_ports().await,
            _ => {}
        }
        let described = sentinel.describe(self.protocol, self.own_host.clone()).await;
        // redis-rb 4 asks the next sentinel after nil, but not after an error. go-redis 9 takes nil
        // for "no such key", and Predis for an address. Of these, only the first writes in lower
        // case without having said `HELLO`.
        let needs_nil = command == b"sentinel" && !self.has_sent_hello;
        match (subcommand, described.topology.master()) {
            ("get-master-addr-by-name", Some(master)) => {
                let (host, port) = &master.address;
                reply::array(out, 2);
                reply::bulk(out, host.as_bytes());
                reply::bulk(out, port.to_string().as_bytes());
            }
            ("get-master-addr-by-name", None) if needs_nil => self.protocol.put_null_array(out),
            ("get-master-addr-by-name" | "failover", None) => reply::error(out, NO_LEADER),
            ("masters", master) => {
                reply::array(out, usize::from(master.is_some()));
                master.inspect(|master| described.put_master(master, out));
            }
            ("master", Some(master)) => described.put_master(master, out),
            ("master", None) => reply::error(out, NO_SUCH_MASTER),
            ("replicas" | "slaves", _) => described.put_replicas(out),
            ("sentinels", _) => described.put_sentinels(out),
            ("failover", Some(_)) => {
                let (server, backend) = (&*sentinel.server, &*sentinel.backend);
                let (login, credentials) = (&self.login, self.credentials.as_ref());
                match failover::check_permissions(server, backend, login, credentials).await {
                    Ok(()) => {
                        failover::transfer_leadership(server, backend, &sentinel.mailbox, out).await
                    }
                    Err(error) => out.extend_from_slice(&error),
                }
            }
            _ => described.put_quorum(out),
        }
    }
}
