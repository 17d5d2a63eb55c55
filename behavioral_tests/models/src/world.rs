//! A small world between two actions: nodes, messages under way, what clients wait for, and what an
//! observer remembers. States are compared and hashed by digests, and share nodes and messages, so
//! that each costs little.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use messages::{Entry, LogPosition, NodeId, Term};
use stateright::semantics::LinearizabilityTester;
use stateright::semantics::register::Register;
use states::Micros;

use crate::action::{Action, Parcel};
use crate::checks::Rule;
use crate::digest::hasher;
use crate::node::{Disk, Node};
use crate::settings::{Operation, Setting};

/// One state of a small world.
#[derive(Clone)]
pub struct World {
    pub(crate) nodes: Vec<Arc<Node>>,
    /// A set, in the order of digests: the same message sent twice arrives once.
    pub(crate) network: Vec<Arc<Parcel>>,
    pub(crate) clients: Vec<Client>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) used: Used,
    /// Nodes to which something has happened: n1 to n`touched`.
    pub(crate) touched: u64,
    pub(crate) broken: Option<Arc<Broken>>,
    /// The path by which this state was first reached. States do not differ in it.
    pub(crate) path: Option<Arc<Step>>,
}

/// The last action on the path to a state.
pub(crate) struct Step {
    pub action: Action,
    pub before: Option<Arc<Step>>,
}

/// How much of the bounds is used.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Used {
    pub crashes: u8,
    pub repeats: u8,
    pub losses: u8,
    /// Whether a disk was lost.
    pub disk: bool,
}

/// How far a client has come with its operations.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Client {
    /// Number of its operations that it has requested.
    pub begun: usize,
    pub waiting: Option<Waiting>,
}

/// A request whose answer a client waits for.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Waiting {
    pub node: NodeId,
    pub operation: Operation,
    /// Number of entries committed anywhere when it sent the request.
    pub floor: u64,
    /// The position of its entry, once the node has reported it.
    pub appended: Option<LogPosition>,
}

/// A rule that does not hold.
#[derive(Clone, Debug)]
pub struct Broken {
    /// The rule.
    pub rule: Rule,
    /// Describes what happened.
    pub what: String,
}

/// The memory of an observer of the whole world, for the checks of later states.
#[derive(Clone, Default)]
pub(crate) struct Memory {
    /// The leader of each term that another node might still lead.
    pub leaders: BTreeMap<Term, NodeId>,
    /// The entries that leaders have committed, each with the term of the first leader that did.
    pub committed: Vec<(Entry, Term)>,
    /// Terms of votes that were not durable when their node crashed. Only a mark uses them, so
    /// states do not differ in them.
    pub lost_votes: BTreeMap<NodeId, Term>,
    /// The disk that was lost, and its node. What was on it may have been promised. States do not
    /// differ in it: the rules know only what was sent.
    pub lost_disk: Option<(NodeId, Arc<Disk>)>,
    /// Candidates that a leader asked to stand, with their terms: for a mark, too.
    pub successors: BTreeMap<NodeId, Term>,
    /// The history of the register as clients saw it; `None` if the setting does not check it.
    pub history: Option<LinearizabilityTester<usize, Register<u8>>>,
}

impl World {
    pub(crate) fn start(setting: &Setting) -> World {
        assert!(setting.election <= Micros(2), "timeouts have one value to draw");
        let node = |id| Arc::new(Node::start(NodeId(id), setting));
        let history =
            setting.checks_linearizability.then(|| LinearizabilityTester::new(Register(0)));
        World {
            nodes: (1..=setting.nodes()).map(node).collect(),
            network: Vec::new(),
            clients: vec![Client::default(); setting.clients.len()],
            memory: Arc::new(Memory { history, ..Memory::default() }),
            used: Used::default(),
            touched: 0,
            broken: None,
            path: None,
        }
    }

    /// The first rule that was broken; after that no more actions are possible.
    pub fn broken(&self) -> Option<&Broken> {
        self.broken.as_deref()
    }

    pub(crate) fn nodes(&self) -> &[Arc<Node>] {
        &self.nodes
    }

    pub(crate) fn node(&self, id: NodeId) -> &Arc<Node> {
        &self.nodes[id.0 as usize - 1]
    }

    pub(crate) fn network(&self) -> &[Arc<Parcel>] {
        &self.network
    }

    pub(crate) fn used(&self) -> Used {
        self.used
    }

    pub(crate) fn touched(&self) -> u64 {
        self.touched
    }

    /// Whether this node may still lose its disk.
    pub(crate) fn may_lose_disk(&self, setting: &Setting, id: NodeId) -> bool {
        !self.used.disk && setting.fragile.contains(&id.0)
    }

    /// Whether the node has, or had on a disk that was lost, what it may have promised.
    pub(crate) fn once_had(&self, node: &Node, has: impl Fn(&Disk) -> bool) -> bool {
        let lost = self.memory.lost_disk.as_ref().filter(|(id, _)| *id == node.id());
        has(node.disk()) || lost.is_some_and(|(_, disk)| has(disk))
    }

    /// The client's next operation, unless it waits for an answer.
    pub(crate) fn next_operation<'a>(
        &self,
        setting: &'a Setting,
        client: usize,
    ) -> Option<&'a Operation> {
        let now = &self.clients[client];
        if now.waiting.is_some() {
            return None;
        }
        setting.clients[client].get(now.begun)
    }

    pub(crate) fn has_not_begun(&self, client: usize) -> bool {
        self.clients[client].begun == 0
    }

    pub(crate) fn put(&mut self, node: Node) {
        let place = node.id().0 as usize - 1;
        self.nodes[place] = Arc::new(node);
    }

    /// Puts a message under way, unless an equal one is.
    pub(crate) fn post(&mut self, parcel: Parcel) {
        let place = self.network.binary_search_by_key(&parcel.digest(), |other| other.digest());
        if let Err(place) = place {
            self.network.insert(place, Arc::new(parcel));
        }
    }

    /// Equal for states that differ only in the path to them.
    pub(crate) fn digest(&self) -> u64 {
        let mut hasher = hasher();
        self.nodes.iter().for_each(|node| node.digest().hash(&mut hasher));
        self.network.iter().for_each(|parcel| parcel.digest().hash(&mut hasher));
        let Memory { leaders, committed, history, lost_votes: _, lost_disk: _, successors: _ } =
            &*self.memory;
        (self.network.len(), &self.clients, self.used, self.touched).hash(&mut hasher);
        (leaders, committed, history).hash(&mut hasher);
        self.broken.is_some().hash(&mut hasher);
        hasher.finish()
    }
}

impl Hash for World {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest().hash(hasher);
    }
}

impl PartialEq for World {
    fn eq(&self, other: &World) -> bool {
        self.digest() == other.digest()
    }
}

/// The actions on the path to a state.
pub(crate) fn actions(mut step: Option<&Arc<Step>>) -> Vec<Action> {
    let mut actions = Vec::new();
    while let Some(last) = step {
        actions.push(last.action.clone());
        step = last.before.as_ref();
    }
    actions.reverse();
    actions
}
