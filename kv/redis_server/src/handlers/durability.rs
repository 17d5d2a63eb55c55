//! Redis's durability commands: `WAIT` and `WAITAOF` count the nodes that have a write, and
//! `BGSAVE` and `LASTSAVE` map to snapshots.

use states::Micros;
use store::arguments::Arguments;
use store::reply::{self, NOT_AN_INTEGER, parse_decimal};

use super::clients::parse_timeout;
use crate::connection_state::{Call, ConnectionState};
use crate::replies::{OperationInfo, Replies};
use crate::server::client_list::Suspension;

/// What a `WAIT` or `WAITAOF` asks for.
pub struct WaitRequest {
    /// The required number of nodes, including the one that plays the role of Redis's master.
    pub durable_copy_count: usize,
    /// How long to wait, or zero for no limit.
    pub timeout: Micros,
}

impl WaitRequest {
    /// Parses the arguments of `WAIT` or `WAITAOF`, which are told apart by their number.
    pub fn parse(mut arguments: Arguments) -> Result<WaitRequest, &'static str> {
        let followers = if arguments.len() == 3 {
            if !matches!(parse_decimal(arguments.shift()).ok_or(NOT_AN_INTEGER)?, 0 | 1) {
                return Err("ERR value is out of range, value must between 0 and 1");
            }
            let followers = parse_decimal(arguments.shift()).filter(|count| *count >= 0);
            followers.ok_or("ERR value is out of range, must be positive")?
        } else {
            parse_decimal(arguments.shift()).ok_or(NOT_AN_INTEGER)?
        };
        let durable_copy_count = usize::try_from(followers).unwrap_or(0) + 1;
        Ok(WaitRequest { durable_copy_count, timeout: parse_timeout(arguments.shift())? })
    }
}

/// Writes the reply to `WAIT` or `WAITAOF`, after the connection has waited. A node counts as
/// having a write only once it is on disk, so both commands count the same nodes.
pub fn wait(state: &mut ConnectionState, call: Call) {
    let is_waitaof = call.arguments.len() == 3;
    if let Err(text) = WaitRequest::parse(call.arguments) {
        return reply::error(call.out, text);
    }
    if state.client.suspension.take() == (Suspension::Unblocked { with_error: true }) {
        return reply::error(call.out, "UNBLOCKED client unblocked via CLIENT UNBLOCK");
    }
    match call
        .node
        .fetched
        .durable_copy_count
        .as_ref()
        .expect("a batch that waits counts the holders")
    {
        Ok(durable_copy_count) if is_waitaof => {
            reply::array(call.out, 2);
            reply::boolean(call.out, *durable_copy_count > 0);
            reply::count(call.out, durable_copy_count.saturating_sub(1));
        }
        Ok(durable_copy_count) => reply::count(call.out, durable_copy_count.saturating_sub(1)),
        Err(outcome) => {
            let mut replies = Replies::of(Some(outcome), call.node.server);
            replies.next(OperationInfo { name: "wait", writes: false }, call.out);
        }
    }
}

/// Executes `BGSAVE [SCHEDULE]`.
pub fn bgsave(_: &mut ConnectionState, mut call: Call) {
    let is_valid = call.arguments.next().is_none_or(|word| word.eq_ignore_ascii_case(b"schedule"));
    let bgsave_state = &call.node.server.bgsave_state;
    if !is_valid || call.arguments.len() > 0 {
        reply::error(call.out, reply::SYNTAX_ERROR);
    } else if !call.node.server.kind().holds_data() {
        reply::error(call.out, &format!("ERR {}", admin::protocol::witness::HAS_NO_DATA));
    } else if bgsave_state.is_running.replace(true) {
        reply::error(call.out, "ERR Background save already in progress");
    } else {
        bgsave_state.wanted.notify_one();
        reply::status(call.out, "Background saving started");
    }
}

pub fn lastsave(_: &mut ConnectionState, call: Call) {
    reply::integer(call.out, call.node.server.bgsave_state.last.get());
}
