//! The moves that the page offers, as commands of the script language, and when a command is
//! impossible.

use goldenscript::Command;
use messages::NodeId;
use rules::{Cluster, notation, script};
use serde::Serialize;

use crate::player::{World, parse_command};

/// A button of the page.
#[derive(Debug, Serialize)]
pub struct Move {
    /// Its text.
    pub label: &'static str,
    /// What it executes.
    pub command: String,
    /// Why it cannot be used now.
    pub obstacle: Option<&'static str>,
}

/// A label and a command.
type Offer = (&'static str, String);

const OF_CLUSTER: [(&str, &str); 4] = [
    ("Deliver all", "deliver"),
    ("Settle", "settle"),
    ("Wait 100 ms", "advance 100"),
    ("Heal", "heal"),
];
const OF_MESSAGE: [(&str, &str); 4] =
    [("Deliver", "deliver"), ("Drop", "lose"), ("Delay", "delay"), ("Duplicate", "duplicate")];

pub(crate) fn of_cluster() -> impl Iterator<Item = Offer> {
    OF_CLUSTER.into_iter().map(|(label, command)| (label, command.to_owned()))
}

pub(crate) fn of_message(cluster: &Cluster, place: usize) -> impl Iterator<Item = Offer> {
    let address = address(cluster, place);
    OF_MESSAGE.into_iter().map(move |(label, verb)| (label, format!("{verb} {address}")))
}

fn address(cluster: &Cluster, place: usize) -> String {
    let (from, to) = (cluster.queue[place].from, cluster.queue[place].to);
    let nth = cluster.places(Some(from.0), Some(to.0)).take_while(|it| *it <= place).count();
    format!("from=n{from} to=n{to} nth={nth}")
}

pub(crate) fn of_node(world: &World, id: NodeId) -> [Offer; 6] {
    let cluster = &world.runner.cluster;
    // Where a script wants one entry in each message, a write must also fill a probe.
    let travels_alone = cluster.nodes[&id].raft.replica.config.append_bytes == 1;
    let padding = if travels_alone { " bytes=4096" } else { "" };
    let apart = cluster.apart() ^ &[id].into();
    let apart = String::from_iter(apart.iter().map(|node| format!(" n{node}")));
    let (life, verb) =
        if cluster.is_running(id) { ("Crash", "crash") } else { ("Restart", "restart") };
    let side = if cluster.apart().contains(&id) { "Rejoin" } else { "Partition" };
    [
        ("Timeout", format!("timeout n{id}")),
        ("Sync", format!("write n{id}")),
        ("Write", format!("propose n{id} value={}{padding}", world.clients.writes() + 1)),
        ("Read", format!("read n{id}")),
        (life, format!("{verb} n{id}")),
        (side, format!("partition{apart}")),
    ]
}

pub(crate) fn is_offered(world: &World, text: &str) -> bool {
    let cluster = &world.runner.cluster;
    let for_nodes = cluster.nodes.keys().flat_map(|id| of_node(world, *id));
    let for_messages = (0..cluster.queue.len()).flat_map(|place| of_message(cluster, place));
    of_cluster().chain(for_messages).chain(for_nodes).any(|(_, command)| command == text)
}

pub(crate) fn buttons(cluster: &Cluster, offers: impl IntoIterator<Item = Offer>) -> Vec<Move> {
    let button = |(label, command): Offer| {
        let obstacle = obstacle(cluster, &parse_command(&command));
        Move { label, command, obstacle }
    };
    offers.into_iter().map(button).collect()
}

/// Returns why a command cannot be executed now.
pub(crate) fn obstacle(cluster: &Cluster, command: &Command) -> Option<&'static str> {
    let mut arguments = command.consume_args();
    let id = arguments.next_pos().and_then(|name| notation::node_id(name).ok());
    let node = id.and_then(|id| cluster.nodes.get(&id));
    match (command.name.as_str(), node) {
        ("deliver" | "lose" | "delay" | "duplicate", _) => {
            let place = script::place(cluster, &mut arguments).ok().flatten();
            place.is_none().then_some("no such message is in flight")
        }
        ("heal", _) => cluster.apart().is_empty().then_some("there is no partition"),
        ("restart" | "partition", _) => None,
        (_, Some(node)) if !cluster.is_running(node.raft.replica.id) => Some("the node is down"),
        ("timeout", Some(node)) if node.raft.state().deadline().is_none() => {
            Some("the node has no timer running")
        }
        ("write", Some(node)) if !node.is_writing() => Some("the disk has nothing to sync"),
        _ => None,
    }
}

/// Returns what a healthy network, disk and clock would do next.
pub(crate) fn automatic(cluster: &Cluster) -> Option<String> {
    if !cluster.queue.is_empty() {
        return Some(format!("deliver {}", address(cluster, 0)));
    }
    let running = cluster.nodes.iter().filter(|(id, _)| cluster.is_running(**id));
    if let Some((id, _)) = running.clone().find(|(_, node)| node.is_writing()) {
        return Some(format!("write n{id}"));
    }
    let deadlines = running.filter_map(|(id, node)| Some((node.raft.state().deadline()?, id)));
    deadlines.min().map(|(_, id)| format!("timeout n{id}"))
}
