//! `ROLE`, by which clients that were directed to a node check that it leads. Must never reply
//! `master` on a node that does not lead.

use messages::NodeId;
use servers::group::api::Status;
use states::Role;
use store::reply;

use crate::server::RedisServer;
use crate::state::{Call, ConnectionState};

/// Executes `ROLE` as Redis does: a leader replies with the followers that it hears, a follower
/// with its leader, each by its address for clients. The replication offsets are constant, since
/// those of Redis have no equivalent here.
pub fn role(_: &mut ConnectionState, call: Call) {
    let (server, out) = (call.node.server, call.out);
    let status = (call.node.status)();
    if status.role == Role::Leader {
        let followers = server.heard(&status.peers);
        let followers: Vec<_> =
            followers.filter_map(|peer| address(server, &status, peer.id)).collect();
        reply::array(out, 3);
        reply::bulk(out, b"master");
        reply::integer(out, 0);
        reply::array(out, followers.len());
        for (host, port) in followers {
            reply::array(out, 3);
            reply::bulk(out, host.as_bytes());
            reply::bulk(out, port.to_string().as_bytes());
            reply::bulk(out, b"0");
        }
        return;
    }
    let leader = status.leader.and_then(|leader| address(server, &status, leader));
    let (state, offset) = if leader.is_some() { ("connected", 0) } else { ("connect", -1) };
    let (host, port) = leader.unwrap_or_default();
    reply::array(out, 5);
    reply::bulk(out, b"slave");
    reply::bulk(out, host.as_bytes());
    reply::integer(out, port.into());
    reply::bulk(out, state.as_bytes());
    reply::integer(out, offset);
}

/// Returns a node's address for clients as host and port. An IPv6 address has no brackets.
pub(crate) fn address(
    server: &RedisServer,
    status: &Status,
    node: NodeId,
) -> Option<(String, u16)> {
    let member = server.member(status, node)?;
    let (host, port) = member.client.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}
