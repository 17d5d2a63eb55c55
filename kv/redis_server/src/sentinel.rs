//! Answers what clients ask of Redis Sentinel, so that they find the leader when their node has
//! died. Each node does so at a port of its own, since some clients tell a sentinel from a server
//! by its answers. Must never name a leader that its node has given up: a client asks the next
//! sentinel only if this one names none, and would else come back to a node that is cut off.
//!
//! The replies follow Redis's documentation of Sentinel, as far as clients read them. Some clients
//! take the fields of a master by their place: name, ip and port come first.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use config::create::SENTINEL_PORT_OFFSET;
use messages::NodeId;
use servers::group::api::Status;
use servers::group::status::Leadership;
use servers::net::listen::Listeners;
use servers::net::socket::Socket;
use store::arguments::Arguments;
use store::{glob, reply};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::backend::Backend;
use crate::handlers::role::address;
use crate::parser::{Parser, Progress};
use crate::protocol::{Protocol, REDIS_VERSION};
use crate::server::{ACCEPT_PAUSE, Place, RedisServer};

/// Maximum size of a request, in bytes.
const MOST: usize = 16 << 10;

/// Maximum number of channels, and of patterns, of a client, which needs no password here.
const MOST_SUBSCRIPTIONS: usize = 64;

/// How long answers are held back for an election. Most take some milliseconds, and a client that
/// hears of no leader from any sentinel fails its command.
const ELECTION_WAIT: Duration = Duration::from_millis(200);

/// The channel on which a new leader is announced.
const SWITCH: &str = "+switch-master";
/// The channel on which a leader is announced that is gone.
const DOWN: &str = "+sdown";

/// The sentinel of one node.
pub struct Sentinel<B> {
    /// The name under which clients know the cluster.
    name: String,
    server: Rc<RedisServer>,
    backend: Rc<B>,
    /// Until when answers wait for a leader. Set by the first request that finds none, so that a
    /// node that stays without one holds up nobody after that.
    waits_until: Cell<Option<Instant>>,
}

/// One client's connection.
struct Talk<B> {
    sentinel: Rc<Sentinel<B>>,
    protocol: Protocol,
    id: u64,
    channels: Vec<Vec<u8>>,
    patterns: Vec<Vec<u8>>,
    ends: bool,
    out: Vec<u8>,
}

impl<B: Backend> Sentinel<B> {
    /// Creates the sentinel of a node, for the cluster that clients call `name`.
    pub fn new(name: String, server: Rc<RedisServer>, backend: Rc<B>) -> Sentinel<B> {
        Sentinel { name, server, backend, waits_until: Cell::new(None) }
    }

    /// Answers clients until the server stops. Must run where local tasks can be spawned.
    pub async fn serve(
        self,
        mut listeners: Listeners,
        mut leadership: watch::Receiver<Leadership>,
    ) {
        let server = Rc::clone(&self.server);
        let sentinel = Rc::new(self);
        loop {
            let accepted = tokio::select! {
                accepted = listeners.accept() => accepted,
                () = server.stopped() => return,
                Ok(()) = leadership.changed() => {
                    if leadership.borrow_and_update().leader.is_some() {
                        sentinel.waits_until.set(None);
                    }
                    continue;
                }
            };
            let Ok(stream) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            if let Some(place) = server.admit() {
                let talk = Talk::new(Rc::clone(&sentinel), place.id);
                tokio::task::spawn_local(talk.run(stream, place, leadership.clone()));
            }
        }
    }

    /// Waits for a moment if the node has only just lost its leader.
    async fn await_leader(&self, mut leadership: watch::Receiver<Leadership>) {
        if leadership.borrow().leader.is_some() {
            return;
        }
        let until = self.waits_until.get().unwrap_or_else(|| Instant::now() + ELECTION_WAIT);
        self.waits_until.set(Some(until));
        let elected = leadership.wait_for(|now| now.leader.is_some());
        // If nobody is elected in time, the answer says so.
        let _ = tokio::time::timeout_at(until, elected).await;
    }

    fn address(&self, status: &Status, node: Option<NodeId>) -> Option<(String, u16)> {
        address(&self.server, status, node?)
    }
}

impl<B: Backend> Talk<B> {
    fn new(sentinel: Rc<Sentinel<B>>, id: u64) -> Talk<B> {
        Talk {
            sentinel,
            protocol: Protocol::Resp2,
            id,
            channels: Vec::new(),
            patterns: Vec::new(),
            ends: false,
            out: Vec::new(),
        }
    }

    async fn run(
        mut self,
        stream: TcpStream,
        place: Place,
        leadership: watch::Receiver<Leadership>,
    ) {
        let Some(stream) = place.server.secure(stream).await else { return };
        // An error on the socket concerns only this client, which is gone.
        let _ = self.talk(stream, &place.server, leadership).await;
    }

    async fn talk(
        &mut self,
        mut stream: Socket,
        server: &RedisServer,
        mut leadership: watch::Receiver<Leadership>,
    ) -> io::Result<()> {
        let mut parser = Parser::new(MOST);
        let (mut request, mut buffer) = (Vec::new(), [0; 1 << 10]);
        let mut known = leadership.borrow_and_update().leader;
        while !self.ends {
            tokio::select! {
                biased;
                () = server.stopped() => return Ok(()),
                changed = leadership.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let now = leadership.borrow_and_update().leader;
                    self.announce(known, now);
                    known = now.or(known);
                }
                read = stream.read(&mut buffer) => {
                    let count = read?;
                    self.ends = count == 0;
                    self.sentinel.await_leader(leadership.clone()).await;
                    self.read(&mut parser, &mut request, &buffer[..count]);
                }
            }
            let stall = server.settings.write_stall;
            tokio::time::timeout(stall, stream.write_all(&self.out)).await??;
            tokio::time::timeout(stall, stream.flush()).await??;
            self.out.clear();
        }
        Ok(())
    }

    fn read(&mut self, parser: &mut Parser, request: &mut Vec<u8>, mut input: &[u8]) {
        while !self.ends {
            match parser.read(&mut input, request) {
                Ok(Progress::Request) => self.answer(Arguments::again(request)),
                Ok(Progress::Partial) => return,
                Err(error) => {
                    reply::error_bytes(&mut self.out, &error.text());
                    self.ends = true;
                }
            }
            request.clear();
        }
    }

    fn answer(&mut self, whole: Arguments) {
        let mut arguments = whole.clone();
        match &*arguments.shift().to_ascii_lowercase() {
            b"sentinel" => self.answer_sentinel(arguments),
            b"ping" if self.listens() && self.protocol == Protocol::Resp2 => {
                reply::array(&mut self.out, 2);
                reply::bulk(&mut self.out, b"pong");
                reply::bulk(&mut self.out, b"");
            }
            b"ping" => reply::status(&mut self.out, "PONG"),
            b"hello" => self.hello(arguments),
            b"role" => {
                reply::array(&mut self.out, 2);
                reply::bulk(&mut self.out, b"sentinel");
                reply::array(&mut self.out, 1);
                reply::bulk(&mut self.out, self.sentinel.name.as_bytes());
            }
            b"info" => {
                let text = format!(
                    "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\n\r\n\
                     # Sentinel\r\nsentinel_masters:1\r\n"
                );
                self.protocol.put_text(&text, &mut self.out);
            }
            // Most clients send no password to a sentinel, so none is needed. Names have no use.
            b"auth" | b"client" => reply::ok(&mut self.out),
            b"quit" => {
                reply::ok(&mut self.out);
                self.ends = true;
            }
            b"subscribe" => self.subscribe("subscribe", arguments),
            b"psubscribe" => self.subscribe("psubscribe", arguments),
            b"unsubscribe" => self.unsubscribe("unsubscribe", arguments),
            b"punsubscribe" => self.unsubscribe("punsubscribe", arguments),
            _ => reply::unknown_command(&mut self.out, whole),
        }
    }

    fn hello(&mut self, mut arguments: Arguments) {
        match arguments.next() {
            None => {}
            Some(b"2") => self.protocol = Protocol::Resp2,
            Some(b"3") => self.protocol = Protocol::Resp3,
            Some(_) => {
                return reply::error(&mut self.out, "NOPROTO unsupported protocol version");
            }
        }
        let (out, protocol) = (&mut self.out, self.protocol);
        protocol.put_map(6, out);
        for (name, value) in [("server", "redis"), ("version", REDIS_VERSION)] {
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

    fn answer_sentinel(&mut self, mut arguments: Arguments) {
        let (question, name) = (arguments.shift().to_ascii_lowercase(), arguments.next());
        let is_ours = name == Some(self.sentinel.name.as_bytes());
        let status = self.sentinel.backend.status();
        let leader = status.leader;
        match &*question {
            b"get-master-addr-by-name" => {
                match self.sentinel.address(&status, leader).filter(|_| is_ours) {
                    Some((host, port)) => {
                        reply::array(&mut self.out, 2);
                        reply::bulk(&mut self.out, host.as_bytes());
                        reply::bulk(&mut self.out, port.to_string().as_bytes());
                    }
                    None => self.protocol.put_null_array(&mut self.out),
                }
            }
            b"masters" => {
                let known = self.sentinel.address(&status, leader).is_some();
                reply::array(&mut self.out, usize::from(known));
                self.put_master(&status, leader);
            }
            b"master" | b"replicas" | b"slaves" | b"sentinels" if !is_ours => {
                reply::error(&mut self.out, "ERR No such master with that name");
            }
            b"master" if self.sentinel.address(&status, leader).is_none() => {
                reply::error(&mut self.out, "ERR No such master with that name");
            }
            b"master" => self.put_master(&status, leader),
            b"replicas" | b"slaves" => {
                let own = status.id;
                let others = status.membership.all().filter(|node| Some(*node) != leader);
                let others: Vec<_> = others.filter_map(|node| self.other(&status, node)).collect();
                reply::array(&mut self.out, others.len());
                for (node, host, port) in others {
                    let is_down = node != own && is_silent(&self.sentinel.server, &status, node);
                    let flags = if is_down { "s_down,slave,disconnected" } else { "slave" };
                    self.put_node(&format!("{host}:{port}"), &host, port, flags, &[]);
                }
            }
            b"sentinels" => {
                let others = status.membership.all().filter(|node| *node != status.id);
                let others = others.filter_map(|node| self.other(&status, node));
                let others: Vec<_> = others
                    .filter_map(|(node, host, port)| {
                        Some((node, host, port.checked_add(SENTINEL_PORT_OFFSET)?))
                    })
                    .collect();
                reply::array(&mut self.out, others.len());
                for (node, host, port) in others {
                    let is_down = is_silent(&self.sentinel.server, &status, node);
                    let flags = if is_down { "s_down,sentinel,disconnected" } else { "sentinel" };
                    self.put_node(&format!("{:040x}", node.0), &host, port, flags, &[]);
                }
            }
            _ => reply::unknown_subcommand(&mut self.out, "sentinel", &question),
        }
    }

    fn other(&self, status: &Status, node: NodeId) -> Option<(NodeId, String, u16)> {
        let (host, port) = self.sentinel.address(status, Some(node))?;
        Some((node, host, port))
    }

    fn put_master(&mut self, status: &Status, leader: Option<NodeId>) {
        let Some((host, port)) = self.sentinel.address(status, leader) else { return };
        let others = (status.membership.all().count() - 1).to_string();
        let more = [("num-slaves", &*others), ("num-other-sentinels", &*others)];
        let name = self.sentinel.name.clone();
        self.put_node(&name, &host, port, "master", &more);
    }

    fn put_node(&mut self, name: &str, ip: &str, port: u16, flags: &str, more: &[(&str, &str)]) {
        let port = port.to_string();
        let fields = [("name", name), ("ip", ip), ("port", &*port), ("flags", flags)];
        self.protocol.put_map(fields.len() + more.len(), &mut self.out);
        for (field, value) in fields.iter().chain(more) {
            reply::bulk(&mut self.out, field.as_bytes());
            reply::bulk(&mut self.out, value.as_bytes());
        }
    }

    /// Returns whether the client has subscribed to something.
    fn listens(&self) -> bool {
        !self.channels.is_empty() || !self.patterns.is_empty()
    }

    fn subscribe(&mut self, kind: &str, names: Arguments) {
        for name in names {
            let of_kind = if kind == "subscribe" { &mut self.channels } else { &mut self.patterns };
            if !of_kind.iter().any(|known| known == name) {
                if of_kind.len() == MOST_SUBSCRIPTIONS {
                    return reply::error(&mut self.out, "ERR too many subscriptions");
                }
                of_kind.push(name.to_vec());
            }
            self.put_subscribed(kind, Some(name));
        }
    }

    fn unsubscribe(&mut self, kind: &str, names: Arguments) {
        let of_kind = if kind == "unsubscribe" { &mut self.channels } else { &mut self.patterns };
        let mut named: Vec<Vec<u8>> = names.map(<[u8]>::to_vec).collect();
        if named.is_empty() {
            named.clone_from(of_kind);
        }
        of_kind.retain(|known| !named.contains(known));
        if named.is_empty() {
            self.put_subscribed(kind, None);
        }
        named.iter().for_each(|name| self.put_subscribed(kind, Some(name)));
    }

    fn put_subscribed(&mut self, kind: &str, name: Option<&[u8]>) {
        self.put_push(3);
        reply::bulk(&mut self.out, kind.as_bytes());
        match name {
            Some(name) => reply::bulk(&mut self.out, name),
            None => self.protocol.put_null(&mut self.out),
        }
        reply::count(&mut self.out, self.channels.len() + self.patterns.len());
    }

    /// Appends the header of a message that answers no request.
    fn put_push(&mut self, length: usize) {
        match self.protocol {
            Protocol::Resp2 => reply::array(&mut self.out, length),
            Protocol::Resp3 => self.out.extend_from_slice(format!(">{length}\r\n").as_bytes()),
        }
    }

    /// Tells the client of a new leader, or that the last one is gone.
    fn announce(&mut self, before: Option<NodeId>, now: Option<NodeId>) {
        if !self.listens() || before == now {
            return;
        }
        let status = self.sentinel.backend.status();
        let name = self.sentinel.name.clone();
        // A client that came while nobody led must hear of the new leader too: Jedis does not ask
        // again. The new address then stands in for the old one.
        let old = [before, now].into_iter().find_map(|node| self.sentinel.address(&status, node));
        let Some((host, port)) = old else { return };
        match self.sentinel.address(&status, now) {
            None => self.publish(DOWN, &format!("master {name} {host} {port}")),
            Some((new_host, new_port)) => {
                self.publish(SWITCH, &format!("{name} {host} {port} {new_host} {new_port}"));
            }
        }
    }

    fn publish(&mut self, channel: &str, text: &str) {
        if self.channels.iter().any(|name| name == channel.as_bytes()) {
            self.put_push(3);
            for part in ["message", channel, text] {
                reply::bulk(&mut self.out, part.as_bytes());
            }
        }
        let matching = |pattern: &&Vec<u8>| glob::matches(pattern, channel.as_bytes());
        let patterns: Vec<Vec<u8>> = self.patterns.iter().filter(matching).cloned().collect();
        for pattern in patterns {
            self.put_push(4);
            for part in [b"pmessage", &*pattern, channel.as_bytes(), text.as_bytes()] {
                reply::bulk(&mut self.out, part);
            }
        }
    }
}

/// Returns whether the leader, which this node must be to know it, does not hear another node.
fn is_silent(server: &RedisServer, status: &Status, node: NodeId) -> bool {
    status.role == states::Role::Leader && !server.heard(&status.peers).any(|peer| peer.id == node)
}
