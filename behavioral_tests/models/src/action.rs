//! The actions in a small world, and which of them are possible next. Every action within the
//! bounds must be possible, except those that the two arguments below show to be equivalent to
//! others.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use messages::{Message, NodeId, Term};
use states::{Micros, Role};

use crate::digest::hasher;
use crate::node::TIMEOUT;
use crate::settings::{Operation, PreVotes, Setting};
use crate::world::World;

/// Time after which a leader gives up a change or a leadership transfer, in a setting where members
/// change.
pub(crate) const GIVES_UP: Micros = Micros(2 * TIMEOUT.0);

/// One message under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parcel {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term when it made the message.
    pub term: Term,
    /// The message itself.
    pub message: Message,
    digest: u64,
}

impl Parcel {
    pub(crate) fn new(from: NodeId, to: NodeId, term: Term, message: Message) -> Parcel {
        let mut hasher = hasher();
        (from, to, term, &message).hash(&mut hasher);
        Parcel { from, to, term, message, digest: hasher.finish() }
    }

    /// Equal for equal messages.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }
}

/// One step of a small world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The node's clock shows its deadline, or later, and the node gets its timeout.
    Timeout(NodeId),
    /// An election timeout passes on the node's clock, and the node does not get a timeout yet.
    PassTime(NodeId),
    /// The node times out, and its pre-vote with `asked` succeeds, with nothing in between.
    Stand {
        /// The node that stands for election.
        node: NodeId,
        /// The node that would vote for it.
        asked: NodeId,
    },
    /// As `Stand`, but as many others are asked as must vote for it: while voters change, one is
    /// not always enough.
    Campaign(NodeId),
    /// A leader has waited for so long that it gives up a change or a leadership transfer.
    GiveUp(NodeId),
    /// A message arrives.
    Deliver(Arc<Parcel>),
    /// A message arrives, and will arrive again.
    Repeat(Arc<Parcel>),
    /// The node's disk does the oldest job: promises leave, then the node learns of the write.
    Write(NodeId),
    /// The node loses what is not durable, and starts again.
    Crash(NodeId),
    /// The node loses its disk, and starts again with an empty one.
    Empty(NodeId),
    /// The node loses its connection to a peer, and nothing else is wrong.
    Lose {
        /// The node that loses its connection.
        node: NodeId,
        /// The node at the other end.
        peer: NodeId,
    },
    /// A client's next request reaches a leader.
    Request {
        /// The client, by its position in the setting.
        client: usize,
        /// The node that it asks.
        node: NodeId,
    },
}

/// Adds all actions that are possible next, always in the same order.
pub(crate) fn possible(setting: &Setting, world: &World, actions: &mut Vec<Action>) {
    if world.broken().is_some() {
        return;
    }
    for parcel in world.network() {
        actions.push(Action::Deliver(Arc::clone(parcel)));
        if world.used().repeats < setting.bounds.repeats {
            actions.push(Action::Repeat(Arc::clone(parcel)));
        }
    }
    for node in world.nodes() {
        let id = node.id();
        if node.is_writing() {
            actions.push(Action::Write(id));
        }
        if world.used().crashes < setting.bounds.crashes {
            actions.push(Action::Crash(id));
        }
        if world.may_lose_disk(setting, id) {
            actions.push(Action::Empty(id));
        }
        time_passes(setting, world, id, actions);
    }
    if world.used().losses < setting.bounds.losses {
        let lost = |(node, peer): &(u64, u64)| (NodeId(*node), NodeId(*peer));
        let losses = setting.shaky.iter().map(lost);
        actions.extend(losses.map(|(node, peer)| Action::Lose { node, peer }));
    }
    requests(setting, world, actions);
    actions.retain(|action| !is_mirrored(world, action));
}

fn time_passes(setting: &Setting, world: &World, id: NodeId, actions: &mut Vec<Action>) {
    let node = world.node(id);
    let limit = setting.bounds.clock(id);
    let may_stand = node.term().0 < setting.bounds.terms;
    if setting.pre_votes == PreVotes::AtOnce {
        if setting.changes && node.leads() && (node.clock() + GIVES_UP).0 <= limit {
            actions.push(Action::GiveUp(id));
        }
        if may_stand && setting.changes && node.state().deadline().is_some() {
            actions.push(Action::Campaign(id));
        } else if may_stand && node.state().deadline().is_some() {
            let others = world.nodes().iter().map(|other| other.id()).filter(|other| *other != id);
            actions.extend(others.map(|asked| Action::Stand { node: id, asked }));
        }
        return;
    }
    let stands = node.role() != Role::Leader || setting.election == Micros(0);
    let deadline = node.state().deadline().map(|deadline| deadline.max(node.clock()));
    if deadline.is_some_and(|at| at.0 <= limit) && (may_stand || !stands) {
        actions.push(Action::Timeout(id));
    }
    if setting.election > Micros(0) && (node.clock() + setting.election).0 <= limit {
        actions.push(Action::PassTime(id));
    }
}

/// Any node that leads may get a client's next request. Of clients with the same operations, the
/// first begins first: which of them it is makes no difference.
fn requests(setting: &Setting, world: &World, actions: &mut Vec<Action>) {
    for (client, operations) in setting.clients.iter().enumerate() {
        let wants: Option<&Operation> = world.next_operation(setting, client);
        let twin_waits = setting.clients[..client]
            .iter()
            .enumerate()
            .any(|(twin, theirs)| theirs == operations && world.has_not_begun(twin));
        if wants.is_none() || twin_waits {
            continue;
        }
        let leaders = world.nodes().iter().filter(|node| node.leads());
        actions.extend(leaders.map(|node| Action::Request { client, node: node.id() }));
    }
}

/// Whether the action is equivalent to one of another node. Nodes to which nothing has happened yet
/// differ only in their ids, and what was sent to one was sent to all of them. So of several such
/// nodes only the first need be the next to which something happens: all else is the same with the
/// ids exchanged. After a prelude, that is so only if it says so.
fn is_mirrored(world: &World, action: &Action) -> bool {
    let fresh = players(action).filter(|id| id.0 > world.touched());
    fresh.zip(world.touched() + 1..).any(|(id, first)| id.0 != first)
}

/// The nodes to which an action happens. From then on they differ in more than their ids.
pub(crate) fn players(action: &Action) -> impl Iterator<Item = NodeId> {
    let (player, other) = match action {
        Action::Timeout(node)
        | Action::PassTime(node)
        | Action::Campaign(node)
        | Action::GiveUp(node)
        | Action::Write(node)
        | Action::Crash(node)
        | Action::Empty(node) => (*node, None),
        Action::Lose { node, .. } | Action::Request { node, .. } => (*node, None),
        Action::Deliver(parcel) | Action::Repeat(parcel) => (parcel.to, None),
        Action::Stand { node, asked } => (*node, Some(*asked)),
    };
    std::iter::once(player).chain(other)
}
