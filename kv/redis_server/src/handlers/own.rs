//! Commands that Redis does not have: `RAFT.STATUS`, `RAFT.HISTORY`, `RAFT.RECORD`, `RAFT.POSITION`
//! and `RAFT.LOG` report on the node, `RAFT.SNAPSHOT` and `RAFT.UPGRADE` make it act. None of them
//! may use the store.

use messages::NodeId;
use servers::group::api::{NoSnapshot, Snapshot};
use servers::group::levels::NotRaised;
use store::reply;

use crate::fetch::MOST_ENTRIES;
use crate::state::{Call, ConnectionState};

/// Executes `RAFT.STATUS`.
pub fn status(_: &mut ConnectionState, call: Call) {
    put_json((call.node.describe)(call.node.fetched.files), call.out);
}

/// Executes `RAFT.HISTORY`.
pub fn history(_: &mut ConnectionState, call: Call) {
    put_json((call.node.history)(), call.out);
}

/// Executes `RAFT.RECORD from`.
pub fn record(_: &mut ConnectionState, mut call: Call) {
    match reply::parse_decimal(call.arguments.shift()).and_then(|from| from.try_into().ok()) {
        Some(from) => put_json((call.node.record)(from), call.out),
        None => reply::error(call.out, "ERR value is not an integer or out of range"),
    }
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
    let count = reply::parse_decimal(call.arguments.shift()).and_then(|n| usize::try_from(n).ok());
    let Some(count) = count.filter(|count| (1..=MOST_ENTRIES).contains(count)) else {
        return reply::error(call.out, "ERR value is out of range, must be 1 to 1000");
    };
    let log = &call.node.fetched.log;
    let tail = &log[log.len().saturating_sub(count)..];
    reply::array(call.out, tail.len());
    for position in tail {
        reply::bulk(call.out, position.to_string().as_bytes());
    }
}

/// Executes `RAFT.SNAPSHOT`: replies with the last position that the snapshot covers, its size in
/// bytes, and the node's name.
pub fn snapshot(_: &mut ConnectionState, call: Call) {
    answer_snapshot(
        call.node.fetched.snapshot.expect("a batch that wants a snapshot waits for it"),
        call,
    );
}

/// Replies with a snapshot, or the reason why there is none.
pub fn answer_snapshot(snapshot: Result<Snapshot, NoSnapshot>, call: Call) {
    match snapshot {
        Ok(snapshot) => {
            let server = call.node.server;
            let own = server.member(&(call.node.status)(), server.settings.node);
            reply::array(call.out, 3);
            reply::bulk(call.out, snapshot.position.to_string().as_bytes());
            reply::integer(call.out, i64::try_from(snapshot.bytes).unwrap_or(i64::MAX));
            reply::bulk(call.out, own.as_ref().map_or(&b""[..], |own| own.name.as_bytes()));
        }
        Err(why @ NoSnapshot::NothingApplied) => {
            reply::error(call.out, &format!("TRYAGAIN no snapshot: {why}"));
        }
        Err(why @ NoSnapshot::NoSpace) => {
            reply::error(call.out, &format!("OOM no snapshot: {why}"));
        }
        Err(why @ NoSnapshot::Stopped) => {
            let word = call.node.server.settings.unavailable.word();
            reply::error(call.out, &format!("{word} no snapshot: {why}"));
        }
    }
}

/// Executes `RAFT.UPGRADE`: replies with the level that the log has reached.
pub fn upgrade(_: &mut ConnectionState, call: Call) {
    let (server, status) = (call.node.server, (call.node.status)());
    let name = |id: NodeId| server.member(&status, id).map_or_else(String::new, |each| each.name);
    let unavailable = call.node.server.settings.unavailable.word();
    let refusal = match call.node.fetched.level.expect("a batch that raises the level waits for it")
    {
        Ok(level) => {
            return reply::integer(call.out, i64::try_from(level.0).unwrap_or(i64::MAX));
        }
        Err(NotRaised::NotLeader) => {
            let leader = status.leader.and_then(|leader| server.member(&status, leader));
            match leader {
                Some(leader) => format!("ERR ask the leader, at {}", leader.client),
                None => format!("{unavailable} no leader; the level is unchanged"),
            }
        }
        Err(NotRaised::Unheard(peer)) => format!(
            "TRYAGAIN node {} is not responding: all nodes must run this version, and the \
             upgrade cannot be rolled back; the level is unchanged",
            name(peer)
        ),
        Err(NotRaised::Outdated(peer, known)) => format!(
            "ERR node {} runs an older version, which knows level {known} at most: start this \
             one there first, since the upgrade cannot be rolled back; the level is unchanged",
            name(peer)
        ),
        Err(NotRaised::Busy) => "TRYAGAIN too many writes wait; the level is unchanged".into(),
        Err(NotRaised::Full) => "OOM no space left on the disk; the level is unchanged".into(),
        Err(NotRaised::Uncertain) => {
            "UNCERTAIN no majority has the new level yet; ask `raft status`".into()
        }
        Err(NotRaised::Stopped) => format!("{unavailable} the node is stopping; ask another"),
    };
    reply::error(call.out, &refusal);
}
