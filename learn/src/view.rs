//! What the page draws after a step. Nodes are numbers, and times are in milliseconds.

use messages::{AppendOutcome, LogIndex, Membership, Message, NodeId};
use rules::cluster::InTransit;
use rules::{Cluster, notation};
use serde::Serialize;
use states::{HardState, Role, Time};

use crate::clients::{self, RequestView};
use crate::explain::{self, Event};
use crate::moves::{self, Move};
use crate::player::World;
use crate::safety::PROPERTIES;

/// Number of log indexes that are shown: the highest that any node has.
const INDEXES: u64 = 12;
/// Number of requests that are shown.
const REQUESTS: usize = 6;

/// The cluster after a step, and what happened in that step.
#[derive(Debug, Serialize)]
pub struct View {
    /// The virtual time.
    pub now: u64,
    /// The log indexes that are shown.
    pub indexes: Vec<u64>,
    /// All nodes.
    pub nodes: Vec<NodeView>,
    /// The messages in flight, oldest first, and then the delayed ones.
    pub messages: Vec<MessageView>,
    /// The moves that concern the whole cluster.
    pub moves: Vec<Move>,
    /// The next move if the cluster runs by itself.
    pub automatic: Option<String>,
    /// The clients' requests.
    pub requests: Vec<RequestView>,
    /// The safety properties.
    pub properties: Vec<PropertyView>,
    /// What happened in the step.
    pub events: Vec<Event>,
    /// The place of the event that matters most.
    pub headline: usize,
    /// Sender and receiver of each message that arrived in the step.
    pub arrivals: Vec<(u64, u64)>,
    /// The step's commands, and their trace as the rules' tests write it.
    pub trace: String,
    /// A checksum of the traces of all steps.
    pub digest: u32,
}

/// A node. One that is down is shown as its disk has it.
#[derive(Debug, Serialize)]
pub struct NodeView {
    /// Its number.
    pub id: u64,
    /// Its role, or `down`. A follower without a vote is a `learner` or a `non-member`.
    pub role: &'static str,
    /// Its term and vote in memory.
    pub memory: Ballot,
    /// Its term and vote on disk.
    pub disk: Ballot,
    /// Its entries at [`View::indexes`].
    pub log: Vec<Option<EntryView>>,
    /// The index of its last entry.
    pub last: u64,
    /// Its commit index.
    pub commit: u64,
    /// The members as it knows them, if they are not simply all nodes.
    pub members: Option<String>,
    /// The time until its timer is due.
    pub timer: Option<u64>,
    /// The messages that wait for its disk.
    pub held: Vec<String>,
    /// Whether it is behind the partition.
    pub apart: bool,
    /// The moves that concern it.
    pub moves: Vec<Move>,
}

/// What a node must remember of elections.
#[derive(Debug, Serialize)]
pub struct Ballot {
    /// The term.
    pub term: u64,
    /// The node that has its vote in that term.
    pub vote: Option<u64>,
}

/// An entry in a node's memory.
#[derive(Debug, Serialize)]
pub struct EntryView {
    /// Its term.
    pub term: u64,
    /// What it holds.
    pub label: String,
    /// Whether it is on the node's disk.
    pub durable: bool,
}

/// A message in flight.
#[derive(Debug, Serialize)]
pub struct MessageView {
    /// The sender.
    pub from: u64,
    /// The receiver.
    pub to: u64,
    /// Like `RequestVote`.
    pub kind: String,
    /// Its term and its other fields.
    pub fields: String,
    /// For a reply, whether it agrees.
    pub agrees: Option<bool>,
    /// The time until its delay ends.
    pub delay: Option<u64>,
    /// The moves that concern it.
    pub moves: Vec<Move>,
}

/// A safety property.
#[derive(Debug, Serialize)]
pub struct PropertyView {
    /// Its name.
    pub name: &'static str,
    /// What it says.
    pub meaning: &'static str,
    /// How it was first violated.
    pub violation: Option<String>,
}

impl View {
    pub(crate) fn of(world: &World) -> View {
        let (cluster, step) = (&world.runner.cluster, &world.last_step);
        let ends = cluster.nodes.values().map(|node| node.raft.replica.log().last().index.0);
        let end = ends.fold(INDEXES, u64::max);
        let indexes = Vec::from_iter(end + 1 - INDEXES..=end);
        let in_flight = cluster.queue.iter().enumerate().map(|(place, it)| MessageView {
            moves: moves::buttons(cluster, moves::of_message(cluster, place)),
            ..message(it)
        });
        let delayed = cluster
            .delayed
            .iter()
            .map(|(end, it)| MessageView { delay: Some(until(cluster, *end)), ..message(it) });
        let property = |(property, name, meaning)| PropertyView {
            name,
            meaning,
            violation: world.safety.violations.get(&property).cloned(),
        };
        let weightiest = (0..step.events.len()).max_by_key(|place| step.events[*place].rule);
        View {
            now: cluster.now.0 / 1000,
            nodes: cluster.nodes.keys().map(|id| node(world, *id, &indexes)).collect(),
            indexes,
            messages: in_flight.chain(delayed).collect(),
            moves: moves::buttons(cluster, moves::of_cluster()),
            automatic: moves::automatic(cluster),
            requests: world.clients.view(&world.safety, REQUESTS),
            properties: PROPERTIES.map(property).into(),
            events: step.events.clone(),
            headline: step.tagged.or(weightiest).unwrap_or_default(),
            arrivals: step.arrivals.iter().map(|(from, to)| (from.0, to.0)).collect(),
            trace: step.trace.clone(),
            digest: world.digest,
        }
    }
}

fn until(cluster: &Cluster, time: Time) -> u64 {
    (time - cluster.now).0.div_ceil(1000)
}

fn node(world: &World, id: NodeId, indexes: &[u64]) -> NodeView {
    let cluster = &world.runner.cluster;
    let (node, is_running) = (&cluster.nodes[&id], cluster.is_running(id));
    let (replica, on_disk) = (&node.raft.replica, node.durable_log());
    let entry = |index: &u64| {
        let entry = replica.log().entry_in_memory(LogIndex(*index))?;
        let durable = on_disk.contains(&entry.position);
        Some(EntryView { term: entry.position.term.0, label: clients::label(entry), durable })
    };
    let ballot = |it: HardState| Ballot { term: it.term.0, vote: it.voted_for.map(|id| id.0) };
    let members = replica.membership();
    let is_usual = !members.is_joint() && members.voters.iter().eq(cluster.nodes.keys());
    NodeView {
        id: id.0,
        role: match node.role() {
            _ if !is_running => "down",
            Role::Follower if !members.is_member(id) => "non-member",
            Role::Follower if !members.is_voter(id) => "learner",
            role => role.name(),
        },
        memory: ballot(replica.hard_state()),
        disk: ballot(node.durable_hard_state()),
        log: indexes.iter().map(entry).collect(),
        last: replica.log().last().index.0,
        commit: node.commit(),
        members: (!is_usual).then(|| describe_members(members)),
        timer: node.raft.state().deadline().filter(|_| is_running).map(|at| until(cluster, at)),
        held: node.promises().map(|(.., message)| explain::kind(message)).collect(),
        apart: cluster.apart().contains(&id),
        moves: moves::buttons(cluster, moves::of_node(world, id)),
    }
}

fn describe_members(members: &Membership) -> String {
    fn names(nodes: impl Iterator<Item = NodeId>) -> String {
        Vec::from_iter(nodes.map(notation::node)).join(", ")
    }
    let [old, new] = [&members.voters, &members.next_voters].map(|it| names(it.iter().copied()));
    let voters = match members.is_joint() {
        true => format!("Needs two majorities: of {old}, and of {new}."),
        false if old.is_empty() => "It knows no members yet.".to_owned(),
        false => format!("Voters: {old}."),
    };
    match names(members.all().filter(|id| !members.is_voter(*id))) {
        learners if learners.is_empty() => voters,
        learners => format!("{voters} Learners: {learners}."),
    }
}

fn message(InTransit { from, to, term, message }: &InTransit) -> MessageView {
    let kind = explain::kind(message);
    let fields = format!("term={term}{}", &notation::message(message)[kind.len()..]);
    let agrees = match message {
        Message::PreVoteReply(reply) => Some(reply.granted),
        Message::RequestVoteReply(reply) => Some(reply.granted),
        Message::AppendEntriesReply(it) => Some(matches!(it.outcome, AppendOutcome::Matched(_))),
        Message::HeartbeatReply(_) => Some(true),
        _ => None,
    };
    MessageView { from: from.0, to: to.0, kind, fields, agrees, delay: None, moves: Vec::new() }
}
