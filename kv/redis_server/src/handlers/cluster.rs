//! `CLUSTER`: describes the nodes as a Redis Cluster of one shard, if `client.mode` asks for that.
//! Any node serves any key, so nothing is ever redirected. Must always name a master for all slots:
//! clients refuse to start without one.

use std::fmt::Write;

use config::ClientMode;
use crc::{CRC_16_XMODEM, Crc};
use messages::{NodeId, Term};
use states::Role;
use store::reply;

use crate::connection_state::{Call, ConnectionState, NodeAccess};
use crate::protocol::Protocol;
use crate::replies;
use crate::server::topology::{Topology, TopologyMember, redis_id};

const SLOTS: u16 = 16_384;
static CHECKSUM: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

const DISABLED: &str = "ERR This instance has cluster support disabled";

const HELP: &[&str] = &[
    "CLUSTER <subcommand> [<argument>]",
    "SLOTS, SHARDS, NODES: the one shard, with the leader as its master.",
    "REPLICAS <id>: the lines of NODES for the replicas of the master.",
    "INFO: whether there is a leader, and the number of nodes.",
    "MYID, MYSHARDID: the ids of this node and of the shard.",
    "KEYSLOT <key>: the slot that clients compute for a key.",
];

/// The cluster, described as the only shard of a Redis Cluster.
struct Shard {
    topology: Topology,
    master: TopologyMember,
    epoch: Term,
}

/// Returns whether the server is in cluster mode. If not, appends the error.
fn is_enabled(call: &mut Call) -> bool {
    let is_enabled = call.node.server.mode == ClientMode::Cluster;
    if !is_enabled {
        reply::error(call.out, DISABLED);
    }
    is_enabled
}

impl Shard {
    /// Describes the shard, or appends an error and returns `None` if there is none to describe.
    fn of(call: &mut Call) -> Option<Shard> {
        if !is_enabled(call) {
            return None;
        }
        let status = (call.node.status)();
        // As in Redis, an empty host tells the client to reuse the host that it connected to.
        // Unlike the socket's local address, that also works behind a forwarded port.
        let own_ip = call.node.server.own_ip_for(call.node.local_ip);
        let topology =
            call.node.server.topology(&status).with_own_host(own_ip.map(|_| String::new()));
        let Some(master) = topology.master().or_else(|| provisional_master(&topology)).cloned()
        else {
            reply::error(call.out, "CLUSTERDOWN this node does not know the members yet");
            return None;
        };
        Some(Shard { topology, master, epoch: status.term })
    }

    fn replicas(&self) -> impl Iterator<Item = &TopologyMember> + Clone {
        self.topology.data_nodes(Some(self.master.id))
    }

    fn all(&self) -> impl Iterator<Item = &TopologyMember> {
        [&self.master].into_iter().chain(self.replicas())
    }

    /// Returns a node's line of `CLUSTER NODES`, without the line ending.
    fn line(&self, host: &TopologyMember) -> String {
        let TopologyMember { address: (ip, port), peer_port, .. } = host;
        let myself = if host.id == self.topology.own { "myself," } else { "" };
        let (role, master, slots) = match host.id == self.master.id {
            true => ("master", "-".to_owned(), format!(" 0-{}", SLOTS - 1)),
            false => ("slave", redis_id(self.master.id), String::new()),
        };
        let (fail, link) = if host.is_down { (",fail", "disconnected") } else { ("", "connected") };
        let (id, epoch) = (redis_id(host.id), self.epoch);
        format!(
            "{id} {ip}:{port}@{peer_port} {myself}{role}{fail} {master} 0 0 {epoch} {link}{slots}"
        )
    }
}

/// Returns the node to name as master while no leader is known. Prefers another node, since this
/// one may be partitioned. If this node sees no majority, prefers a node that it considers down,
/// since the majority is then among those.
fn provisional_master(topology: &Topology) -> Option<&TopologyMember> {
    let rank = |host: &&TopologyMember| {
        (host.id == topology.own, host.is_running != topology.has_majority, host.is_down)
    };
    topology.data_nodes(None).min_by_key(rank)
}

fn put_slot_range(out: &mut Vec<u8>) {
    reply::integer(out, 0);
    reply::integer(out, (SLOTS - 1).into());
}

/// Executes `CLUSTER SLOTS`, which leaves out replicas that are down.
pub fn slots(state: &mut ConnectionState, mut call: Call) {
    let Some(shard) = Shard::of(&mut call) else { return };
    let (out, replicas) = (call.out, shard.replicas().filter(|host| !host.is_down));
    reply::array(out, 1);
    reply::array(out, 3 + replicas.clone().count());
    put_slot_range(out);
    for TopologyMember { id, address: (ip, port), .. } in
        [&shard.master].into_iter().chain(replicas)
    {
        reply::array(out, 4);
        reply::bulk(out, ip.as_bytes());
        reply::integer(out, (*port).into());
        reply::bulk(out, redis_id(*id).as_bytes());
        state.protocol.put_map(0, out);
    }
}

pub fn shards(state: &mut ConnectionState, mut call: Call) {
    let Some(shard) = Shard::of(&mut call) else { return };
    let is_encrypted = call.node.server.settings.access.encryption.is_some();
    let out = call.out;
    reply::array(out, 1);
    state.protocol.put_map(2, out);
    reply::bulk(out, b"slots");
    reply::array(out, 2);
    put_slot_range(out);
    reply::bulk(out, b"nodes");
    reply::array(out, shard.all().count());
    for host in shard.all() {
        put_shard_node(host, host.id == shard.master.id, is_encrypted, state.protocol, out);
    }
}

fn put_shard_node(
    host: &TopologyMember,
    is_master: bool,
    tls: bool,
    protocol: Protocol,
    out: &mut Vec<u8>,
) {
    let text = |out: &mut Vec<u8>, name: &str, value: &str| {
        reply::bulk(out, name.as_bytes());
        reply::bulk(out, value.as_bytes());
    };
    let (ip, port) = &host.address;
    let ports = if tls { &["port", "tls-port"][..] } else { &["port"] };
    protocol.put_map(6 + ports.len(), out);
    text(out, "id", &redis_id(host.id));
    for name in ports {
        reply::bulk(out, name.as_bytes());
        reply::integer(out, (*port).into());
    }
    text(out, "ip", ip);
    text(out, "endpoint", ip);
    text(out, "role", if is_master { "master" } else { "replica" });
    reply::bulk(out, b"replication-offset");
    reply::integer(out, host.offset.0 as i64);
    text(out, "health", if host.is_down { "fail" } else { "online" });
}

pub fn nodes(state: &mut ConnectionState, mut call: Call) {
    let Some(shard) = Shard::of(&mut call) else { return };
    let lines: String = shard.all().map(|host| shard.line(host) + "\n").collect();
    state.protocol.put_text(&lines, call.out);
}

/// Executes `CLUSTER REPLICAS id`.
pub fn replicas(_: &mut ConnectionState, mut call: Call) {
    let Some(shard) = Shard::of(&mut call) else { return };
    let (asked, out) = (call.arguments.shift(), call.out);
    match shard.all().find(|host| redis_id(host.id).as_bytes() == asked) {
        None => {
            reply::error_bytes(out, &[b"ERR Unknown node ", reply::quotable(asked, 128)].concat())
        }
        Some(host) if host.id != shard.master.id => {
            reply::error(out, "ERR The specified node is not a master");
        }
        Some(_) => {
            reply::array(out, shard.replicas().count());
            shard.replicas().for_each(|host| reply::bulk(out, shard.line(host).as_bytes()));
        }
    }
}

pub fn info(state: &mut ConnectionState, mut call: Call) {
    let Some(shard) = Shard::of(&mut call) else { return };
    let (health, served) =
        if shard.topology.master().is_some() { ("ok", SLOTS) } else { ("fail", 0) };
    let numbers = [
        ("slots_assigned", u64::from(SLOTS)),
        ("slots_ok", served.into()),
        ("slots_pfail", 0),
        ("slots_fail", (SLOTS - served).into()),
        ("known_nodes", shard.topology.hosts.len() as u64),
        ("size", 1),
        ("current_epoch", shard.epoch.0),
        ("my_epoch", shard.epoch.0),
    ];
    let mut text = format!("cluster_state:{health}\r\n");
    for (name, number) in numbers {
        write!(text, "cluster_{name}:{number}\r\n").expect("a string takes all that is written");
    }
    state.protocol.put_text(&text, call.out);
}

pub fn myid(_: &mut ConnectionState, mut call: Call) {
    if is_enabled(&mut call) {
        reply::bulk(call.out, redis_id(call.node.server.settings.node).as_bytes());
    }
}

pub fn myshardid(_: &mut ConnectionState, mut call: Call) {
    if is_enabled(&mut call) {
        reply::bulk(call.out, redis_id(NodeId(0)).as_bytes());
    }
}

/// Executes `CLUSTER KEYSLOT key`. If the key has a hash tag in braces, only the first tag is
/// hashed.
pub fn keyslot(_: &mut ConnectionState, mut call: Call) {
    if !is_enabled(&mut call) {
        return;
    }
    let key = call.arguments.shift();
    let tag = key.splitn(2, |byte| *byte == b'{').nth(1).and_then(|rest| {
        Some(&rest[..rest.iter().position(|byte| *byte == b'}')?]).filter(|tag| !tag.is_empty())
    });
    reply::integer(call.out, (CHECKSUM.checksum(tag.unwrap_or(key)) % SLOTS).into());
}

pub fn help(_: &mut ConnectionState, mut call: Call) {
    if is_enabled(&mut call) {
        reply::lines(call.out, HELP);
    }
}

/// Returns a follower's version of a `PUBSUB` reply, with no subscribers, or `None` if the store's
/// reply applies unchanged. Cluster clients add up the replies of all nodes or of all masters, so
/// only the leader may count the subscribers.
pub fn follower_pubsub_reply(
    command: &str,
    whole: &[u8],
    state: &ConnectionState,
    node: &NodeAccess,
) -> Option<Vec<u8>> {
    let subcommand =
        command.strip_prefix("pubsub|").filter(|_| node.server.mode == ClientMode::Cluster)?;
    // node-redis asks only its master, and keeps using that node after a leadership transfer.
    let asks_no_other =
        state.client.library[0].borrow().starts_with("node-redis") && state.max_staleness.is_none();
    if asks_no_other || whole.starts_with(b"-") || (node.status)().role == Role::Leader {
        return None;
    }
    let mut out = Vec::new();
    match subcommand {
        "numpat" => reply::integer(&mut out, 0),
        "channels" | "shardchannels" => reply::array(&mut out, 0),
        "numsub" | "shardnumsub" => {
            let parts = replies::split_array(whole)?;
            reply::array(&mut out, parts.len());
            for name in parts.into_iter().step_by(2) {
                out.extend_from_slice(name);
                reply::integer(&mut out, 0);
            }
        }
        _ => return None,
    }
    Some(out)
}

/// Executes `ASKING`, which changes nothing, since no slot ever moves.
pub fn asking(_: &mut ConnectionState, mut call: Call) {
    if is_enabled(&mut call) {
        reply::ok(call.out);
    }
}
