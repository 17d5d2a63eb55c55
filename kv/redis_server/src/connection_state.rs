//! The state of a connection, and the short commands that read or change it.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;

use admin::server::backup::Backup;
use messages::{LogIndex, LogPosition};
use servers::group::api::{ANY_STALENESS, Status};
use states::{Micros, Role};
use store::arguments::Arguments;
use store::export::Target;
use store::{databases, reply};

use crate::fetch::Fetched;
use crate::protocol::Protocol;
use crate::server::RedisServer;
use crate::server::client_list::Client;
use crate::server::login::Login;

/// The highest staleness bound that a client may set, in milliseconds: one day.
const MAX_STALENESS_MILLIS: i64 = 86_400_000;

/// State that a connection keeps between its requests.
pub struct ConnectionState {
    /// What other connections see of this one.
    pub client: Rc<Client>,
    /// The client's login.
    pub login: Rc<Login>,
    /// The user name and the password of that login, if a proxy may have to repeat it.
    pub credentials: Option<Box<[Vec<u8>; 2]>>,
    /// Which replies the client wants.
    pub reply_mode: ReplyMode,
    /// Version of RESP that the client uses.
    pub protocol: Protocol,
    /// If set, reads may be served from this node's own state as long as it is at most this stale.
    pub max_staleness: Option<Micros>,
    /// Whether the client has written, or has used `READONLY` while this node led.
    pub expects_master: bool,
    /// Whether the connection closes after its replies are sent.
    pub should_close: bool,
    /// Position of the last write in the log, if this node knows it.
    pub position: Option<LogPosition>,
    /// A committed log index at or after the client's last write, if this node knows one.
    pub last_write_index: Option<LogIndex>,
    /// The backup that the client reads.
    pub backup: Option<Backup>,
    pub handshake: Option<Box<ReplicaHandshake>>,
}

/// The options that a Redis replica has sent with `REPLCONF` before it starts to replicate this
/// node.
#[derive(Default)]
pub struct ReplicaHandshake {
    pub host: Option<String>,
    pub port: u16,
    /// The data format that the replica can read, if its handshake revealed its version.
    pub target: Option<Target>,
    pub wants_only_copy: bool,
    /// `sync` or `psync`, once the replica has sent that command.
    pub command: Option<&'static str>,
}

/// The mode set by `CLIENT REPLY`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReplyMode {
    On,
    Off,
    SkipThisAndNext,
    SkipThis,
}

impl ReplyMode {
    /// Goes on to the next request. Returns whether the reply to this one is sent.
    pub fn advance(&mut self) -> bool {
        match self {
            ReplyMode::On => return true,
            ReplyMode::Off => {}
            ReplyMode::SkipThisAndNext => *self = ReplyMode::SkipThis,
            ReplyMode::SkipThis => *self = ReplyMode::On,
        }
        false
    }
}

/// Access to the node, for commands that the server answers itself.
pub struct NodeAccess<'a> {
    /// State that all connections share.
    pub server: &'a RedisServer,
    /// Returns the node's status at this moment.
    pub status: &'a dyn Fn() -> Status,
    /// The address of this host at which the client has connected.
    pub local_ip: Option<IpAddr>,
    /// Whether the client comes through a proxy.
    pub is_proxied: bool,
    /// Information that was fetched for the batch.
    pub fetched: &'a Fetched,
    /// Time from the batch's arrival to its outcome.
    pub took: Micros,
    /// Size of the replies that the server itself has made for the batch, in bytes.
    pub server_reply_bytes: Cell<usize>,
}

/// A request that the server answers itself.
pub struct Call<'a> {
    pub node: &'a NodeAccess<'a>,
    /// Arguments after the command's name.
    pub arguments: Arguments<'a>,
    pub out: &'a mut Vec<u8>,
}

/// Returns the beginning of a client's word in quotes, for an error.
pub fn quoted(word: &[u8]) -> String {
    format!("'{}'", String::from_utf8_lossy(reply::quotable(word, 128)))
}

impl ConnectionState {
    /// Creates the state of a new connection.
    pub fn new(client: Rc<Client>) -> ConnectionState {
        ConnectionState {
            login: Rc::clone(&client.login),
            client,
            credentials: None,
            reply_mode: ReplyMode::On,
            protocol: Protocol::Resp2,
            max_staleness: None,
            expects_master: false,
            should_close: false,
            position: None,
            last_write_index: None,
            backup: None,
            handshake: None,
        }
    }

    /// Returns whether the client is subscribed under RESP2, where it cannot tell a reply from a
    /// message.
    pub fn is_resp2_subscriber(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.client.inbox.is_subscribed()
    }

    pub fn ping(&mut self, mut call: Call) {
        match call.arguments.len() {
            0 | 1 if self.is_resp2_subscriber() => {
                reply::array(call.out, 2);
                [b"pong", call.arguments.shift()]
                    .into_iter()
                    .for_each(|word| reply::bulk(call.out, word));
            }
            0 => reply::status(call.out, "PONG"),
            1 => reply::bulk(call.out, call.arguments.shift()),
            _ => reply::wrong_arity(call.out, "ping"),
        }
    }

    pub fn select(&mut self, mut call: Call) {
        match databases::parse_database_number(call.arguments.shift()) {
            Ok(_) => reply::ok(call.out),
            Err(text) => reply::error(call.out, text),
        }
    }

    pub fn quit(&mut self, call: Call) {
        self.should_close = true;
        reply::ok(call.out);
    }

    /// Restores the state of a new connection, except for its id and the position of its last
    /// write.
    pub fn reset(&mut self, call: Call) {
        self.login.log_out();
        call.node.server.leave_hub(self.client.id);
        self.client.name.take();
        self.client.no_evict.set(false);
        self.client.no_touch.set(false);
        self.client.tracking.take();
        self.client.is_monitor.set(false);
        let new = ConnectionState::new(Rc::clone(&self.client));
        *self = ConnectionState { position: self.position, ..new };
        reply::status(call.out, "RESET");
    }

    /// Replies `OK`, for commands whose effect is complete before the reply.
    pub fn reply_ok(&mut self, call: Call) {
        reply::ok(call.out);
    }

    pub fn readonly(&mut self, call: Call) {
        self.max_staleness = Some(ANY_STALENESS);
        self.expects_master |= (call.node.status)().role == Role::Leader;
        reply::ok(call.out);
    }

    /// Like `READONLY`, but only while this node's state is no older than the argument, in
    /// milliseconds.
    pub fn staleness(&mut self, mut call: Call) {
        match reply::parse_decimal(call.arguments.shift()) {
            Some(milliseconds @ 1..=MAX_STALENESS_MILLIS) => {
                self.max_staleness = Some(Micros(1_000 * milliseconds.unsigned_abs()));
                reply::ok(call.out);
            }
            Some(_) | None => {
                let error =
                    format!("ERR staleness is in milliseconds, from 1 to {MAX_STALENESS_MILLIS}");
                reply::error(call.out, &error);
            }
        }
    }

    /// Executes `RAFT.POSITION`.
    pub fn position(&mut self, call: Call) {
        match self.position {
            Some(position) => reply::bulk(call.out, position.to_string().as_bytes()),
            None => self.protocol.put_null(call.out),
        }
    }

    pub fn readwrite(&mut self, call: Call) {
        self.max_staleness = None;
        reply::ok(call.out);
    }

    pub fn time(&mut self, call: Call) {
        let now = (call.node.server.settings.wall)().0;
        reply::array(call.out, 2);
        reply::bulk(call.out, (now / 1_000_000).to_string().as_bytes());
        reply::bulk(call.out, (now % 1_000_000).to_string().as_bytes());
    }
}
