//! The replies to orders to the leader: `RAFT.TRANSFER`, `RAFT.MEMBER` and `RAFT.SET`.

use messages::NodeId;
use servers::group::orders::{Done, NotDone};
use store::reply;

use crate::fetch::orders::Refused;
use crate::state::{Call, ConnectionState};

/// Replies with the result of an order: the new leader's name, or the position of the entry that
/// states the members.
pub fn carried_out(_: &mut ConnectionState, call: Call) {
    let (server, out) = (call.node.server, call.out);
    let name = |id: NodeId| {
        server
            .member(&(call.node.status)(), id)
            .map_or_else(|| id.to_string(), |member| member.name)
    };
    let not_done = match &call.node.fetched.order {
        Some(Ok(Done::LedBy(leader))) => return reply::bulk(out, name(*leader).as_bytes()),
        Some(Ok(Done::Stated(position))) => {
            return reply::bulk(out, position.to_string().as_bytes());
        }
        Some(Ok(Done::Raised)) => return reply::ok(out),
        Some(Err(Refused::Wrong(error))) => return reply::error(out, error),
        Some(Err(Refused::NotDone(why))) => *why,
        None => return reply::error(out, "ERR not allowed inside MULTI"),
    };
    let unavailable = server.settings.unavailable.word();
    let error = match not_done {
        NotDone::NotLeader => {
            let status = (call.node.status)();
            match status.leader.and_then(|leader| server.member(&status, leader)) {
                Some(leader) => format!("ERR ask the leader, at {}", leader.client),
                None => format!("{unavailable} no leader; nothing has changed"),
            }
        }
        NotDone::Unheard(node) => format!("TRYAGAIN node {} is not responding", name(node)),
        NotDone::Outdated(_, level) => format!(
            "ERR the cluster is at level {level}: start this version on all nodes, then `raft upgrade`"
        ),
        NotDone::NoSuccessor if (call.node.status)().membership.voters.len() == 1 => {
            "ERR only this node votes, so no other can lead; see `raft member add`".into()
        }
        NotDone::NoSuccessor => {
            "TRYAGAIN no such voter is responding and has free disk space".into()
        }
        NotDone::LeadsOn(node) => format!("TRYAGAIN node {} did not take over in time", name(node)),
        NotDone::Changing => {
            "TRYAGAIN another membership change is in progress, or the leader is new".into()
        }
        NotDone::OtherVersion(version) => {
            format!("TRYAGAIN the members have changed meanwhile; they have version {version} now")
        }
        NotDone::Lags(node) => format!(
            "TRYAGAIN most of the new voters must have the log and answer; node {} does not",
            name(node)
        ),
        NotDone::InvalidMembers => "ERR a cluster needs a voter".into(),
        NotDone::Busy => "TRYAGAIN too many writes wait".into(),
        NotDone::Full => "OOM no space left on the disk".into(),
        NotDone::Uncertain => "UNCERTAIN no majority has it yet; see `raft member list`".into(),
        NotDone::Stopped => format!("{unavailable} the node is stopping; ask another"),
    };
    reply::error(out, &error);
}
