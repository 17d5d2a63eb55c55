//! The subcommands of `CLIENT` that show, close, pause and silence connections of this node.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use states::{Micros, Time};
use store::arguments::Arguments;
use store::reply::{self, SYNTAX_ERROR, parse_decimal};

use crate::connection_state::{Call, ConnectionState, ReplyMode, quoted};
use crate::server::RedisServer;
use crate::server::client_list::{Client, Pause, Suspension};

pub const HELP: &[&str] = &[
    "CLIENT <subcommand> [<argument> ...]",
    "ID, INFO: the number of this connection, all about it.",
    "SETNAME <name>, GETNAME: its name.",
    "LIST [TYPE <type> | ID <id> ...]: the connections of this node.",
    "KILL <host:port>: closes one of them.",
    "KILL <filter> <value> ...: closes all that match ID, ADDR, LADDR, USER, TYPE, MAXAGE",
    "    and SKIPME.",
    "PAUSE <milliseconds> [WRITE | ALL], UNPAUSE: suspends their requests, at this node.",
    "UNBLOCK <id> [TIMEOUT | ERROR]: ends the wait of one of them.",
    "TRACKING ON | OFF [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]:",
    "    tells this connection when a key that it has read changes.",
    "CACHING YES | NO: makes the next command an exception from OPTIN or OPTOUT.",
    "GETREDIR, TRACKINGINFO: who is told, all about the tracking.",
    "REPLY ON | OFF | SKIP: sends all replies, none, or all but the next.",
    "NO-EVICT ON | OFF: it is the last to be closed when the buffers of all clients are full.",
    "NO-TOUCH ON | OFF: its reads do not save keys from eviction.",
    "CAPA <capability> ...: accepted and ignored, since this server never redirects a client.",
    "SETINFO LIB-NAME | LIB-VER <value>: its library, for LIST.",
];

pub fn set_reply_mode(state: &mut ConnectionState, mut call: Call) {
    state.reply_mode = match &call.arguments.shift().to_ascii_lowercase()[..] {
        b"on" => ReplyMode::On,
        b"skip" if state.reply_mode != ReplyMode::Off => ReplyMode::SkipThisAndNext,
        b"off" | b"skip" => ReplyMode::Off,
        _ => return reply::error(call.out, SYNTAX_ERROR),
    };
    reply::ok(call.out);
}

/// Executes Valkey's `CLIENT CAPA`, which has no effect here. The only capability lets a replica
/// redirect writes, but every node here accepts writes. Valkey also ignores unknown capabilities.
pub fn accept_capabilities(_: &mut ConnectionState, call: Call) {
    reply::ok(call.out);
}

pub fn no_evict(state: &mut ConnectionState, call: Call) {
    set_on_off(&state.client.no_evict, call);
}

pub fn no_touch(state: &mut ConnectionState, call: Call) {
    set_on_off(&state.client.no_touch, call);
}

fn set_on_off(setting: &Cell<bool>, mut call: Call) {
    match &call.arguments.shift().to_ascii_lowercase()[..] {
        word @ (b"on" | b"off") => setting.set(word == b"on"),
        _ => return reply::error(call.out, SYNTAX_ERROR),
    }
    reply::ok(call.out);
}

/// Parses a timeout in milliseconds.
pub fn parse_timeout(word: &[u8]) -> Result<Micros, &'static str> {
    /// Redis refuses a timeout that overflows when added to the current Unix time.
    const MAX_ACCEPTED_MILLIS: i64 = i64::MAX - (1 << 41);
    /// Longer timeouts are clamped to this, which is practically infinite but cannot overflow a
    /// clock.
    const MAX_EFFECTIVE_MILLIS: u64 = 1 << 42;
    match parse_decimal(word).ok_or("ERR timeout is not an integer or out of range")? {
        ..0 => Err("ERR timeout is negative"),
        MAX_ACCEPTED_MILLIS.. => Err("ERR timeout is out of range"),
        milliseconds => Ok(Micros(1_000 * milliseconds.unsigned_abs().min(MAX_EFFECTIVE_MILLIS))),
    }
}

/// Executes `CLIENT PAUSE`. As in Redis, a pause in progress is never shortened or relaxed.
pub fn pause(_: &mut ConnectionState, mut call: Call) {
    let (server, span) = (call.node.server, parse_timeout(call.arguments.shift()));
    let writes_only = match call.arguments.next().map(<[u8]>::to_ascii_lowercase).as_deref() {
        _ if call.arguments.len() > 0 => {
            let text =
                "ERR unknown subcommand or wrong number of arguments for 'pause'. Try CLIENT HELP.";
            return reply::error(call.out, text);
        }
        None | Some(b"all") => false,
        Some(b"write") => true,
        Some(_) => return reply::error(call.out, "ERR CLIENT PAUSE mode must be WRITE or ALL"),
    };
    let now = (server.settings.clock)();
    let mut new = match span {
        Ok(span) => Pause { until: now + span, writes_only },
        Err(text) => return reply::error(call.out, text),
    };
    if let Some(old) = server.pause.get().filter(|old| now < old.until) {
        new.until = new.until.max(old.until);
        new.writes_only &= old.writes_only;
    }
    server.pause.set(Some(new));
    reply::ok(call.out);
}

pub fn unpause(_: &mut ConnectionState, call: Call) {
    call.node.server.pause.set(None);
    call.node.server.resume_suspended.notify_waiters();
    reply::ok(call.out);
}

pub fn info(state: &mut ConnectionState, call: Call) {
    state.protocol.put_text(&state.client.line((call.node.server.settings.clock)()), call.out);
}

pub fn list(state: &mut ConnectionState, call: Call) {
    match select_clients(call.node.server, call.arguments) {
        Ok(clients) => {
            let now = (call.node.server.settings.clock)();
            let lines: String = clients.iter().map(|client| client.line(now)).collect();
            state.protocol.put_text(&lines, call.out);
        }
        Err(text) => reply::error(call.out, &text),
    }
}

fn select_clients(
    server: &RedisServer,
    mut arguments: Arguments,
) -> Result<Vec<Rc<Client>>, String> {
    match (arguments.next().map(<[u8]>::to_ascii_lowercase).as_deref(), arguments.len()) {
        (None, _) => Ok(server.clients.all()),
        (Some(b"type"), 1) => {
            let is_of_type = parse_client_type(arguments.shift())?;
            Ok(server.clients.all().into_iter().filter(|client| is_of_type(client)).collect())
        }
        (Some(b"id"), 1..) => {
            let ids: Option<BTreeSet<i64>> = arguments.map(parse_decimal).collect();
            let ids = ids.ok_or("ERR Invalid client ID")?;
            Ok(ids.into_iter().filter_map(|id| server.clients.get(id as u64)).collect())
        }
        _ => Err(SYNTAX_ERROR.into()),
    }
}

/// Parses a client type into a predicate. No client has the type `master`, since other nodes do not
/// connect as clients.
fn parse_client_type(kind: &[u8]) -> Result<fn(&Client) -> bool, String> {
    match &kind.to_ascii_lowercase()[..] {
        b"normal" => Ok(|client| !client.inbox.is_subscribed() && !client.is_replica()),
        b"pubsub" => Ok(|client| client.inbox.is_subscribed()),
        b"replica" | b"slave" => Ok(Client::is_replica),
        b"master" => Ok(|_| false),
        _ => Err(format!("ERR Unknown client type {}", quoted(kind))),
    }
}

pub fn unblock(_: &mut ConnectionState, mut call: Call) {
    let id = parse_decimal(call.arguments.shift());
    let with_error = match (
        call.arguments.next().map(<[u8]>::to_ascii_lowercase).as_deref(),
        call.arguments.len(),
    ) {
        (None | Some(b"timeout"), 0) => false,
        (Some(b"error"), 0) => true,
        _ => return reply::error(call.out, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
    };
    let Some(id) = id else { return reply::error(call.out, reply::NOT_AN_INTEGER) };
    let server = call.node.server;
    if let Some(client) =
        server.clients.get(id as u64).filter(|it| it.suspension.get() == Suspension::ByWait)
    {
        client.suspension.set(Suspension::Unblocked { with_error });
        server.resume_suspended.notify_waiters();
        return reply::boolean(call.out, true);
    }
    let shared_hub = server.shared_hub.as_ref();
    reply::boolean(
        call.out,
        shared_hub.is_some_and(|it| it.with_hub(|hub| hub.unblock(id as u64, with_error))),
    );
}

/// The connections that `CLIENT KILL` closes.
#[derive(Default)]
struct KillFilter<'a> {
    id: Option<u64>,
    address: Option<&'a [u8]>,
    local_address: Option<&'a [u8]>,
    user: Option<&'a [u8]>,
    is_of_type: Option<fn(&Client) -> bool>,
    /// Minimum age of the connection, in seconds.
    min_age_seconds: u64,
    includes_caller: bool,
}

impl<'a> KillFilter<'a> {
    fn parse(server: &RedisServer, mut arguments: Arguments<'a>) -> Result<KillFilter<'a>, String> {
        let mut filter = KillFilter::default();
        if arguments.len() == 1 {
            return Ok(KillFilter { address: arguments.next(), includes_caller: true, ..filter });
        }
        while let Some(name) = arguments.next() {
            let value = arguments.next().ok_or(SYNTAX_ERROR)?;
            match &name.to_ascii_lowercase()[..] {
                b"id" => {
                    let id = parse_decimal(value).filter(|id| *id > 0);
                    filter.id = Some(id.ok_or("ERR client-id should be greater than 0")? as u64);
                }
                b"maxage" => match parse_decimal(value) {
                    Some(seconds @ 1..) => filter.min_age_seconds = seconds.unsigned_abs(),
                    Some(_) => return Err("ERR maxage should be greater than 0".into()),
                    None => return Err("ERR maxage is not an integer or out of range".into()),
                },
                b"addr" => filter.address = Some(value),
                b"laddr" => filter.local_address = Some(value),
                b"user" if server.access_control.mirror.users().named(value).is_none() => {
                    return Err(format!("ERR No such user {}", quoted(value)));
                }
                b"user" => filter.user = Some(value),
                b"type" => filter.is_of_type = Some(parse_client_type(value)?),
                b"skipme" if value.eq_ignore_ascii_case(b"yes") => filter.includes_caller = false,
                b"skipme" if value.eq_ignore_ascii_case(b"no") => filter.includes_caller = true,
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        Ok(filter)
    }

    fn matches(&self, client: &Client, caller: &Client, now: Time) -> bool {
        self.is_of_type.is_none_or(|is_of_type| is_of_type(client))
            && (self.includes_caller || client.id != caller.id)
            && (now - client.opened).0 / 1_000_000 >= self.min_age_seconds
            && self.id.is_none_or(|id| id == client.id)
            && self.address.is_none_or(|address| address == client.address.as_bytes())
            && self.local_address.is_none_or(|address| address == client.local_address.as_bytes())
            && self.user.is_none_or(|user| user == client.user())
    }
}

pub fn kill(state: &mut ConnectionState, call: Call) {
    let server = call.node.server;
    let filter = match KillFilter::parse(server, call.arguments.clone()) {
        Ok(filter) => filter,
        Err(text) => return reply::error(call.out, &text),
    };
    let mut clients = match filter.id {
        Some(id) => Vec::from_iter(server.clients.get(id)),
        None => server.clients.all(),
    };
    clients.retain(|client| filter.matches(client, &state.client, (server.settings.clock)()));
    for client in &clients {
        if client.id == state.client.id {
            state.should_close = true;
        } else if let Some(task) = server.clients.remove(client.id) {
            task.abort();
        }
    }
    match (call.arguments.len(), clients.len()) {
        (1, 0) => reply::error(call.out, "ERR No such client"),
        (1, _) => reply::ok(call.out),
        (_, count) => reply::count(call.out, count),
    }
}
