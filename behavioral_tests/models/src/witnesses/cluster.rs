//! A state of the model, its actions, and the checks of safety. Nodes are named by their ids.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use messages::{
    Item, Learner, LogIndex, LogPosition, MemberRoles, Membership, Message, NodeId, Term,
};
use states::{Input, Replica, RequestId, Role};

use super::Scenario;
use super::node::{Node, Sent};
use super::recovery::Recovered;
use super::scenarios::Bounds;
use crate::node::TIMEOUT;
use crate::scenario::State;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    /// The second node takes its queue from the first, and they answer each other.
    Exchange(u64, u64),
    Campaign(u64),
    Write(u64),
    Sync(u64),
    Wait(u64),
    /// A leader drops its committed entries.
    Compact(u64),
    Change(u64),
    Restart(u64),
    Empty(u64),
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Cluster {
    pub nodes: Vec<Arc<Node>>,
    /// Requests by sender and receiver, oldest first.
    queues: BTreeMap<(u64, u64), Vec<Arc<Sent>>>,
    left: Bounds,
    /// Committed entries, each with the term in which it was committed first.
    pub committed: Vec<(LogPosition, Term)>,
    /// The members and their roles after the last committed entry.
    pub members: Arc<Membership>,
    pub roles: Arc<MemberRoles>,
    pub broken: Option<String>,
}

impl State for Cluster {
    type Scenario = Scenario;
    type Action = Action;
    type Cache = Recovered;

    const GOAL: &str = "the situation that the scenario is about";

    /// Returns a cluster that n1 leads, in which all nodes are members and hold the whole log.
    fn new(scenario: &Scenario) -> Cluster {
        let ids = 1..=scenario.voters + scenario.learners;
        let mut cluster = Cluster {
            nodes: ids.clone().map(|id| Arc::new(Node::new(scenario, NodeId(id), 0))).collect(),
            queues: BTreeMap::new(),
            left: scenario.bounds,
            committed: Vec::new(),
            members: Arc::default(),
            roles: Arc::default(),
            broken: None,
        };
        let everyone = Vec::from_iter(ids.clone());
        cluster.perform(scenario, Action::Campaign(1));
        cluster.settle(scenario, &everyone);
        if scenario.learners > 0 {
            let learner = |id| Learner { node: NodeId(id), joins: false, replaces: [].into() };
            let learners = ids.skip(scenario.voters as usize).map(learner).collect();
            let wanted = Membership { learners, ..Membership::clone(&cluster.members) };
            cluster.step(scenario, 1, Input::ChangeMembership(RequestId(0), wanted.into()));
            cluster.settle(scenario, &everyone);
        }
        scenario.prelude.iter().for_each(|action| cluster.perform(scenario, *action));
        cluster.seal();
        cluster
    }

    fn possible(&self, scenario: &Scenario, actions: &mut Vec<Action>) {
        let left = self.left;
        for (id, node) in (1..).zip(&self.nodes) {
            let others = (1..=self.nodes.len() as u64).filter(|other| *other != id);
            let partners = others.filter(|to| node.leads() || self.queues.contains_key(&(id, *to)));
            actions.extend(partners.map(|to| Action::Exchange(id, to)));
            let (leads, members) = (node.leads(), node.replica().membership());
            let may_change = !scenario.next_voters.is_empty()
                && members.version == u64::from(scenario.learners > 0);
            let may_stand = !leads && node.raft.state().deadline().is_some();
            let choices = [
                (Action::Campaign(id), may_stand && left.campaigns > 0),
                (Action::Write(id), leads && left.writes > 0),
                (Action::Sync(id), node.unsynced.is_some()),
                (Action::Wait(id), leads && left.waits > 0),
                (Action::Compact(id), leads && left.snapshots > 0),
                (Action::Change(id), leads && may_change),
                (Action::Restart(id), left.restarts > 0),
                (Action::Empty(id), left.lost_disks > 0),
            ];
            actions.extend(choices.into_iter().filter(|(_, may)| *may).map(|(action, _)| action));
        }
    }

    fn next(&self, scenario: &Scenario, recovered: &Recovered, action: Action) -> Option<Cluster> {
        let mut next = self.clone();
        next.left.spend(action);
        next.perform(scenario, action);
        next.seal();
        if next.broken.is_none() {
            next.broken = recovered.check(scenario, &next).err();
        }
        Some(next)
    }

    fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }

    fn is_goal(&self, scenario: &Scenario) -> bool {
        (scenario.goal)(self)
    }
}

impl Cluster {
    pub fn perform(&mut self, scenario: &Scenario, action: Action) {
        match action {
            Action::Exchange(from, to) => self.exchange(scenario, from, to),
            Action::Campaign(id) => {
                self.queues.retain(|(from, _), _| *from != id);
                self.step(scenario, id, Input::Timeout);
            }
            Action::Write(id) => {
                let items = vec![Item::Command(Bytes::new())];
                self.step(
                    scenario,
                    id,
                    Input::Propose { id: RequestId(0), leader_term: None, items },
                );
            }
            Action::Sync(id) => self.act(id, |node, sent| node.sync(scenario, sent)),
            Action::Wait(id) => {
                self.node_mut(id).clock = self.node(id).clock + TIMEOUT;
                self.step(scenario, id, Input::DiskSpaceChanged(self.replica(id).disk_space())); // no news
            }
            Action::Compact(id) => {
                let index = self.replica(id).commit_index();
                self.act(id, |node, sent| node.compact(scenario, index, sent));
            }
            Action::Change(id) => {
                let voters = scenario.next_voters.iter().copied().map(NodeId).collect();
                let wanted =
                    Membership { voters, ..Membership::clone(self.replica(id).membership()) };
                self.step(scenario, id, Input::ChangeMembership(RequestId(0), wanted.into()));
            }
            Action::Restart(id) => *self.node_mut(id) = self.node(id).restarted(scenario),
            Action::Empty(id) => *self.node_mut(id) = self.node(id).emptied(scenario),
        }
    }

    /// Returns the cluster after a restart of all nodes, in which all requests were lost.
    pub fn restarted(&self, scenario: &Scenario) -> Cluster {
        let nodes = self.nodes.iter().map(|node| Arc::new(node.restarted(scenario))).collect();
        Cluster { nodes, queues: BTreeMap::new(), ..self.clone() }
    }

    /// Lets these nodes sync and exchange messages until no request is left.
    pub fn settle(&mut self, scenario: &Scenario, ids: &[u64]) {
        let links = || ids.iter().flat_map(|from| ids.iter().map(|to| (*from, *to)));
        loop {
            for (from, to) in links() {
                match from == to {
                    true => self.perform(scenario, Action::Sync(from)),
                    false => self.exchange(scenario, from, to),
                }
            }
            let is_synced = ids.iter().all(|id| self.node(*id).unsynced.is_none());
            if is_synced && links().all(|link| !self.queues.contains_key(&link)) {
                return;
            }
        }
    }

    fn exchange(&mut self, scenario: &Scenario, from: u64, to: u64) {
        let role = self.node(from).role();
        self.beat(scenario, from, to);
        let mut has_delivered = false;
        while let Some(queue) = self.queues.remove(&(from, to)) {
            has_delivered = true;
            let mut has_borrowed = false;
            for request in queue {
                has_borrowed |= self.deliver(scenario, from, to, &request);
            }
            if has_borrowed || self.node(from).role() != role {
                return;
            }
        }
        if has_delivered {
            self.beat(scenario, from, to);
        }
    }

    fn beat(&mut self, scenario: &Scenario, from: u64, to: u64) {
        if self.node(from).leads()
            && let Some(heartbeat) = self.node(from).heartbeat(scenario, NodeId(to))
        {
            self.deliver(scenario, from, to, &heartbeat);
        }
    }

    /// Delivers a request, and the replies to it. Returns whether entries were lent.
    fn deliver(&mut self, scenario: &Scenario, from: u64, to: u64, request: &Sent) -> bool {
        let mut sent = Vec::new();
        self.node_mut(to).turn(scenario, input(from, request.clone()), &mut sent);
        // A node that is asked to take over the leadership has requests of its own.
        let is_reply = |(peer, it): &mut (NodeId, Sent)| {
            peer.0 == from && !matches!(it, Sent::Message(_, Message::RequestVote(_)))
        };
        let replies = Vec::from_iter(sent.extract_if(.., is_reply));
        self.post(to, sent);
        let mut lends = false;
        for (_, reply) in replies {
            lends |= matches!(reply, Sent::Message(_, Message::LentEntries(_)));
            self.step(scenario, from, input(to, reply));
        }
        lends
    }

    fn step(&mut self, scenario: &Scenario, id: u64, input: Input) {
        self.act(id, |node, sent| node.turn(scenario, input, sent));
    }

    fn act(&mut self, id: u64, act: impl FnOnce(&mut Node, &mut Vec<(NodeId, Sent)>)) {
        let mut sent = Vec::new();
        act(self.node_mut(id), &mut sent);
        self.post(id, sent);
    }

    /// Queues the requests of a node that has just acted, and checks it.
    fn post(&mut self, from: u64, sent: Vec<(NodeId, Sent)>) {
        for (to, request) in sent {
            if !matches!(request, Sent::Message(_, Message::Heartbeat(_))) {
                let queue = self.queues.entry((from, to.0)).or_default();
                // A newer request for a vote makes the earlier ones useless.
                if let Sent::Message(_, Message::PreVote(_) | Message::RequestVote(_)) = request {
                    queue.clear();
                }
                queue.push(Arc::new(request));
            }
        }
        if let Err(why) = self.check(from) {
            self.broken.get_or_insert_with(|| format!("n{from}: {why}"));
        }
    }

    fn check(&mut self, id: u64) -> Result<(), &'static str> {
        let node = Arc::clone(&self.nodes[id as usize - 1]);
        let (replica, log) = (node.replica(), node.replica().log());
        node.impossible.map_or(Ok(()), Err)?;
        if replica.is_witness() && node.role() != Role::Follower {
            return Err("a witness stands for election");
        }
        let holds =
            |entry: LogPosition| entry.index < log.base().index || log.contains_position(entry);
        let mut known = self.committed.iter();
        if known.clone().any(|(entry, _)| entry.index <= replica.commit_index() && !holds(*entry)) {
            return Err("two commits disagree");
        }
        if node.leads() && known.any(|(entry, since)| *since < replica.term() && !holds(*entry)) {
            return Err("a leader lacks a committed entry");
        }
        for index in self.committed.len() as u64 + 1..=replica.commit_index().0 {
            let index = LogIndex(index);
            let term = log
                .term_at(index)
                .filter(|_| node.leads())
                .ok_or("no leader has committed that")?;
            self.committed.push((LogPosition { term, index }, replica.term()));
            self.members = Arc::clone(log.membership_at(index));
            self.roles = Arc::clone(log.roles_at(index));
        }
        Ok(())
    }

    /// Computes the digests of the nodes that are not shared with the previous state.
    fn seal(&mut self) {
        self.nodes.iter_mut().filter_map(Arc::get_mut).for_each(Node::seal);
    }

    pub fn node(&self, id: u64) -> &Node {
        &self.nodes[id as usize - 1]
    }

    pub fn replica(&self, id: u64) -> &Replica {
        self.node(id).replica()
    }

    fn node_mut(&mut self, id: u64) -> &mut Node {
        Arc::make_mut(&mut self.nodes[id as usize - 1])
    }
}

fn input(from: u64, sent: Sent) -> Input {
    let from = NodeId(from);
    match sent {
        Sent::Message(term, message) => Input::Message { from, term, message },
        Sent::Snapshot(term, meta) => Input::SnapshotPart { from, term, meta, complete: true },
    }
}
