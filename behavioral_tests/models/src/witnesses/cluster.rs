//! A state of the model, its actions, and the checks of safety. Nodes are named by their ids.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use messages::{
    Item, Learner, LogPosition, MemberRoles, Membership, Message, NodeId, PreVote, Round,
};
use states::{Input, Replica, RequestId, Role};

use super::recovery::Recovered;
use super::scenarios::{Bounds, Scenario};
use crate::commits::Commits;
use crate::node::TIMEOUT;
use crate::process::{Process, Sent, message};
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
    pub nodes: Vec<Arc<Process>>,
    /// Requests by sender and receiver, oldest first.
    queues: BTreeMap<(u64, u64), Vec<Arc<Input>>>,
    left: Bounds,
    pub commits: Commits,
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
            nodes: ids.clone().map(|id| Arc::new(scenario.process(id))).collect(),
            queues: BTreeMap::new(),
            left: scenario.bounds,
            commits: Commits::default(),
            members: Arc::default(),
            roles: Arc::default(),
            broken: None,
        };
        let everyone = Vec::from_iter(ids.clone());
        cluster.perform(scenario, Action::Campaign(1));
        cluster.settle(&everyone);
        if scenario.learners > 0 {
            let learner = |id| Learner { node: NodeId(id), joins: false, replaces: [].into() };
            let learners = ids.skip(scenario.voters as usize).map(learner).collect();
            let wanted = Membership { learners, ..Membership::clone(&cluster.members) };
            cluster.step(1, Input::ChangeMembership(RequestId(0), wanted.into()));
            cluster.settle(&everyone);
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
            Action::Exchange(from, to) => self.exchange(from, to),
            Action::Campaign(id) => {
                self.queues.retain(|(from, _), _| *from != id);
                self.step(id, Input::Timeout);
            }
            Action::Write(id) => {
                let items = vec![Item::Command(Bytes::new())];
                self.step(id, Input::Propose { id: RequestId(0), leader_term: None, items });
            }
            Action::Sync(id) => self.act(id, Process::sync),
            Action::Wait(id) => self.act(id, |node, sent| node.wait(TIMEOUT, sent)),
            Action::Compact(id) => {
                let index = self.replica(id).commit_index();
                self.act(id, |node, sent| node.compact(index, sent));
            }
            Action::Change(id) => {
                let voters = scenario.next_voters.iter().copied().map(NodeId).collect();
                let wanted =
                    Membership { voters, ..Membership::clone(self.replica(id).membership()) };
                self.step(id, Input::ChangeMembership(RequestId(0), wanted.into()));
            }
            Action::Restart(id) => *self.node_mut(id) = self.node(id).restarted(self.node(id).seed),
            Action::Empty(id) => *self.node_mut(id) = self.node(id).emptied(),
        }
    }

    /// Returns the cluster after a restart of all nodes, in which all requests were lost.
    pub fn restarted(&self) -> Cluster {
        let nodes = self.nodes.iter().map(|node| Arc::new(node.restarted(node.seed))).collect();
        Cluster { nodes, queues: BTreeMap::new(), ..self.clone() }
    }

    /// Lets these nodes sync and exchange messages until no request is left.
    pub fn settle(&mut self, ids: &[u64]) {
        let links = || ids.iter().flat_map(|from| ids.iter().map(|to| (*from, *to)));
        loop {
            for (from, to) in links() {
                match from == to {
                    true => self.act(from, Process::sync),
                    false => self.exchange(from, to),
                }
            }
            let is_synced = ids.iter().all(|id| self.node(*id).unsynced.is_none());
            if is_synced && links().all(|link| !self.queues.contains_key(&link)) {
                return;
            }
        }
    }

    fn exchange(&mut self, from: u64, to: u64) {
        let role = self.node(from).role();
        self.beat(from, to);
        let mut has_delivered = false;
        while let Some(queue) = self.queues.remove(&(from, to)) {
            has_delivered = true;
            let mut has_borrowed = false;
            for request in queue {
                has_borrowed |= self.deliver(from, to, Arc::unwrap_or_clone(request));
            }
            if has_borrowed || self.node(from).role() != role {
                return;
            }
        }
        if has_delivered {
            self.beat(from, to);
        }
    }

    /// Delivers a heartbeat if the sender leads. It is the one with which a copy of the leader
    /// answers a pre-vote, so that no new round begins.
    fn beat(&mut self, from: u64, to: u64) {
        if !self.node(from).leads() {
            return;
        }
        let (term, mut sent) = (self.replica(from).term(), Vec::new());
        let request = PreVote { proposed: term, last: LogPosition::ZERO, round: Round(0) };
        let asks = Input::Message { from: NodeId(to), term, message: Message::PreVote(request) };
        self.node(from).clone().turn_hearing(asks, true, &mut sent);
        let is_beat =
            |it: &Sent| it.0 == NodeId(to) && matches!(message(it), Some(Message::Heartbeat(_)));
        if let Some((_, heartbeat)) = sent.into_iter().find(is_beat) {
            self.deliver(from, to, heartbeat);
        }
    }

    /// Delivers a request, and the replies to it. Returns whether entries were lent.
    fn deliver(&mut self, from: u64, to: u64, request: Input) -> bool {
        let mut sent = Vec::new();
        self.node_mut(to).turn(request, &mut sent);
        // A node that is asked to take over the leadership has requests of its own.
        let is_reply = |it: &mut Sent| {
            it.0 == NodeId(from) && !matches!(message(it), Some(Message::RequestVote(_)))
        };
        let replies = Vec::from_iter(sent.extract_if(.., is_reply));
        self.post(to, sent);
        let lends = replies.iter().any(|it| matches!(message(it), Some(Message::LentEntries(_))));
        replies.into_iter().for_each(|(_, reply)| self.step(from, reply));
        lends
    }

    fn step(&mut self, id: u64, input: Input) {
        self.act(id, |node, sent| node.turn(input, sent));
    }

    fn act(&mut self, id: u64, act: impl FnOnce(&mut Process, &mut Vec<Sent>)) {
        let mut sent = Vec::new();
        act(self.node_mut(id), &mut sent);
        self.post(id, sent);
    }

    /// Queues the requests of a node that has just acted, and checks it.
    fn post(&mut self, from: u64, sent: Vec<Sent>) {
        for request in sent {
            if !matches!(message(&request), Some(Message::Heartbeat(_))) {
                let queue = self.queues.entry((from, request.0.0)).or_default();
                // A newer request for a vote makes the earlier ones useless.
                if let Some(Message::PreVote(_) | Message::RequestVote(_)) = message(&request) {
                    queue.clear();
                }
                queue.push(Arc::new(request.1));
            }
        }
        if let Err(why) = self.check(from) {
            self.broken.get_or_insert_with(|| format!("n{from}: {why}"));
        }
    }

    fn check(&mut self, id: u64) -> Result<(), &'static str> {
        let node = &self.nodes[id as usize - 1];
        let (replica, log) = (node.replica(), node.replica().log());
        node.impossible.first().copied().map_or(Ok(()), Err)?;
        if replica.is_witness() && node.role() != Role::Follower {
            return Err("a witness stands for election");
        }
        let (known, commit) = (self.commits.last_index(), replica.commit_index());
        self.commits.record(replica)?;
        if node.leads() {
            self.commits.check_leader(replica)?;
        }
        if commit > known {
            node.leads().ok_or("no leader has committed that")?;
            self.members = Arc::clone(log.membership_at(commit));
            self.roles = Arc::clone(log.roles_at(commit));
        }
        Ok(())
    }

    /// Computes the digests of the nodes that are not shared with the previous state.
    fn seal(&mut self) {
        self.nodes.iter_mut().filter_map(Arc::get_mut).for_each(Process::seal);
    }

    pub fn node(&self, id: u64) -> &Process {
        &self.nodes[id as usize - 1]
    }

    pub fn replica(&self, id: u64) -> &Replica {
        self.node(id).replica()
    }

    fn node_mut(&mut self, id: u64) -> &mut Process {
        Arc::make_mut(&mut self.nodes[id as usize - 1])
    }
}
