//! `ROLE`, by which clients that were directed to a node check that it leads. Must never reply
//! `master` on a node that does not lead, unless `client.mode` asks for that, or the client comes
//! through a proxy, and so has no other node to go to.

use config::ClientMode;
use servers::group::api::Status;
use states::Role;
use store::reply;

use crate::connection_state::{Call, ConnectionState, NodeAccess};
use crate::server::RedisServer;
use crate::server::replicas::ReplicaStage;
use crate::server::topology::{Topology, TopologyMember};

/// Executes `ROLE` as Redis does: a leader lists the followers that it has recently heard from, and
/// a follower names its leader, each by its client address. The offsets of nodes are constant. A
/// master also lists its Redis replicas.
pub fn role(_: &mut ConnectionState, call: Call) {
    let (server, out) = (call.node.server, call.out);
    let status = (call.node.status)();
    let topology = server.topology(&status);
    if is_master(call.node, &status) {
        let followers = followers(server, &status, &topology).into_iter();
        let mut all = Vec::from_iter(followers.map(|host| (host.address.clone(), 0)));
        let online =
            server.replicas.all().into_iter().filter(|it| it.stage.get() == ReplicaStage::Online);
        all.extend(online.map(|it| (it.address.clone(), it.acknowledged.get())));
        reply::array(out, 3);
        reply::bulk(out, b"master");
        reply::integer(out, 0);
        reply::array(out, all.len());
        for ((host, port), offset) in all {
            reply::array(out, 3);
            reply::bulk(out, host.as_bytes());
            reply::bulk(out, port.to_string().as_bytes());
            reply::bulk(out, offset.to_string().as_bytes());
        }
        return;
    }
    let leader = topology.leader().map(|leader| leader.address.clone());
    let (state, offset) = if leader.is_some() { ("connected", 0) } else { ("connect", -1) };
    let (host, port) = leader.unwrap_or_default();
    reply::array(out, 5);
    reply::bulk(out, b"slave");
    reply::bulk(out, host.as_bytes());
    reply::integer(out, port.into());
    reply::bulk(out, state.as_bytes());
    reply::integer(out, offset);
}

/// Returns whether this node calls itself a master.
pub(super) fn is_master(node: &NodeAccess, status: &Status) -> bool {
    let stands_for_all = node.is_proxied || node.server.mode == ClientMode::Master;
    status.role == Role::Leader || (stands_for_all && node.server.kind().holds_data())
}

/// Returns the Redis mode that this node reports: `cluster` or `standalone`.
pub(super) fn mode(server: &RedisServer) -> &'static str {
    if server.mode == ClientMode::Cluster { "cluster" } else { "standalone" }
}

/// Returns the followers that this node has recently heard from, if it is the leader.
pub(super) fn followers<'a>(
    server: &RedisServer,
    status: &Status,
    topology: &'a Topology,
) -> Vec<&'a TopologyMember> {
    let heard = server.reachable_peers(&status.peers).filter(|_| status.role == Role::Leader);
    heard.filter_map(|peer| topology.replicas().find(|host| host.id == peer.id)).collect()
}
