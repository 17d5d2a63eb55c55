//! The administrative commands, which Redis does not have. None of them may use the store.

use admin::server::commands::{self, View};
use store::arguments::Arguments;
use store::reply;

use crate::connection_state::{Call, ConnectionState};

/// Executes `RAFT.STATUS [LEADER]`.
pub fn status(state: &mut ConnectionState, call: Call) {
    if call.arguments.len() == 0 {
        put_json((call.node.describe)(call.node.fetched.files), call.out);
    } else if asks_for_leader_status(call.arguments.clone()) {
        admin_reply(state, call);
    } else {
        reply::error(call.out, reply::SYNTAX_ERROR);
    }
}

/// Returns whether these arguments of `RAFT.STATUS` ask for the leader's status.
pub fn asks_for_leader_status(mut arguments: Arguments) -> bool {
    arguments.len() == 1 && arguments.shift().eq_ignore_ascii_case(b"leader")
}

/// Executes `RAFT.HISTORY`.
pub fn history(_: &mut ConnectionState, call: Call) {
    put_json((call.node.history)(), call.out);
}

/// Executes `RAFT.RECORD from`.
pub fn record(_: &mut ConnectionState, mut call: Call) {
    commands::record(call.arguments.shift(), call.node.record).encode(call.out);
}

fn put_json(json: Option<String>, out: &mut Vec<u8>) {
    match json {
        Some(json) => reply::bulk(out, json.as_bytes()),
        None => reply::null(out),
    }
}

/// Executes `RAFT.POSITION`.
pub fn position(state: &mut ConnectionState, call: Call) {
    match state.position {
        Some(position) => reply::bulk(call.out, position.to_string().as_bytes()),
        None => state.protocol.put_null(call.out),
    }
}

/// Executes `RAFT.LOG count`.
pub fn log(_: &mut ConnectionState, mut call: Call) {
    commands::log(call.arguments.shift(), &call.node.fetched.log).encode(call.out);
}

/// Executes `RAFT.SNAPSHOT`.
pub fn snapshot(_: &mut ConnectionState, call: Call) {
    call.node.fetched.snapshot.as_ref().expect("the batch has waited for it").encode(call.out);
}

/// Executes `RAFT.UPGRADE`.
pub fn upgrade(_: &mut ConnectionState, call: Call) {
    call.node.fetched.level.as_ref().expect("the batch has waited for it").encode(call.out);
}

/// Executes `RAFT.VERIFY`.
pub fn verify(_: &mut ConnectionState, call: Call) {
    call.node.fetched.verified.as_ref().expect("the batch has waited for it").encode(call.out);
}

/// Writes the already fetched reply to an admin request: `RAFT.TRANSFER`, `RAFT.MEMBER`,
/// `RAFT.SET`, `RAFT.TAKEOVER`, `RAFT.BACKUP LOG` and the like.
pub fn admin_reply(_: &mut ConnectionState, call: Call) {
    match &call.node.fetched.admin_reply {
        Some(result) => result.encode(call.out),
        None => reply::error(call.out, "ERR not allowed inside MULTI"),
    }
}

pub fn view(call: &Call) -> View {
    call.node.server.view((call.node.status)())
}
