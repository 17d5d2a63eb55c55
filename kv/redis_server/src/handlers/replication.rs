//! The handshake of a Redis replica of this node: `REPLCONF`, and then `PSYNC` or `SYNC`.
//! Afterwards, `connection::replica` takes over the connection.

use store::export::Target;
use store::reply::{self, NOT_AN_INTEGER, SYNTAX_ERROR};

use crate::connection_state::{Call, ConnectionState, quoted};

/// A capability that replicas announce from Redis 8 on. Redis reveals nothing else about its
/// version.
const REDIS_8_CAPABILITY: &str = "rdb-channel-repl";

pub fn replconf(state: &mut ConnectionState, mut call: Call) {
    if !call.arguments.len().is_multiple_of(2) {
        return reply::error(call.out, SYNTAX_ERROR);
    }
    let handshake = state.handshake.get_or_insert_default();
    while let Some(option) = call.arguments.next() {
        let value = str::from_utf8(call.arguments.shift()).unwrap_or_default();
        let is_host = |c: char| c.is_ascii_alphanumeric() || ".:-_".contains(c);
        match &option.to_ascii_lowercase()[..] {
            b"ack" | b"getack" => return,
            b"listening-port" => match value.parse() {
                Ok(port) => handshake.port = port,
                Err(_) => return reply::error(call.out, NOT_AN_INTEGER),
            },
            b"ip-address" if value.len() < 256 && value.chars().all(is_host) => {
                handshake.host = Some(value.to_owned());
            }
            b"ip-address" => {
                return reply::error(call.out, "ERR REPLCONF ip-address is not a host");
            }
            b"capa" if value == REDIS_8_CAPABILITY => handshake.target = Some(Target::Redis74),
            b"capa" => {}
            b"version" => handshake.target = format!("valkey-{value}").parse().ok(),
            b"rdb-only" => handshake.wants_only_copy = value != "0",
            _ => {
                let text = format!("ERR Unrecognized REPLCONF option: {}", quoted(option));
                return reply::error(call.out, &text);
            }
        }
    }
    reply::ok(call.out);
}

/// Executes `SYNC` and `PSYNC`. Both get a full copy, whatever offset `PSYNC` asks for.
pub fn sync(state: &mut ConnectionState, call: Call) {
    let command = if call.arguments.len() == 0 { "sync" } else { "psync" };
    state.handshake.get_or_insert_default().command = Some(command);
    state.should_close = true;
}
