//! Requests of clients and operators: how they reach a node, and what its answers mean.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use messages::{Item, Learner, LogIndex, Membership, NodeId};
use stateright::semantics::ConsistencyTester;
use stateright::semantics::register::{RegisterOp, RegisterRet};
use states::{Answer, Input, RequestId};

use crate::checks::{self, Rule};
use crate::marks::Mark;
use crate::node::Node;
use crate::settings::Operation;
use crate::stage::Stage;
use crate::world::Waiting;

impl Stage<'_> {
    pub(crate) fn request(&mut self, client: usize, id: NodeId) -> bool {
        let Some(operation) = self.world.next_operation(self.setting, client).copied() else {
            return false;
        };
        let floor = self.world.memory.committed.len() as u64;
        let now = &mut self.world.clients[client];
        now.begun += 1;
        if self.setting.checks_linearizability {
            now.waiting = Some(Waiting { node: id, operation, floor, appended: None });
            let asked = match operation {
                Operation::Write(value) => RegisterOp::Write(value),
                Operation::Read => RegisterOp::Read,
                other => unreachable!("{other:?} is not linearizable"),
            };
            let memory = Arc::make_mut(&mut self.world.memory);
            let history = memory.history.as_mut().expect("a history");
            history.on_invoke(client, asked).expect("one operation at a time");
        }
        let request = RequestId(client as u64);
        let bytes = self.setting.command_bytes;
        match operation {
            Operation::Read => {
                self.say(|| format!("read n{id}"));
                self.input(id, Input::ReadIndex(request));
            }
            Operation::Write(value) => {
                self.say(|| format!("propose n{id} bytes={bytes}"));
                // A command that sets the register: its first byte is the value.
                let items = vec![Item::Command(Bytes::from(vec![value; bytes]))];
                self.input(id, Input::Propose { id: request, leader_term: None, items });
            }
            Operation::Teach(nodes) => {
                self.say(|| format!("change n{id} learners=\"{}\"", names(nodes)));
                let mut wanted = self.present_members(id);
                wanted.learners = nodes.iter().map(|node| learner(*node)).collect();
                self.input(id, Input::ChangeMembership(request, Arc::new(wanted)));
            }
            Operation::Change(nodes) => {
                self.say(|| format!("change n{id} voters=\"{}\"", names(nodes)));
                let mut wanted = self.present_members(id);
                wanted.voters = nodes.iter().copied().map(NodeId).collect();
                self.input(id, Input::ChangeMembership(request, Arc::new(wanted)));
            }
            Operation::Transfer => {
                self.say(|| format!("transfer_leadership n{id}"));
                self.input(id, Input::TransferLeadership(request, None));
            }
        }
        true
    }

    fn present_members(&self, id: NodeId) -> Membership {
        Membership::clone(self.world.node(id).replica().membership())
    }

    pub(crate) fn answered(&mut self, request: RequestId, answer: &Answer) {
        let client = request.0 as usize;
        let Some(waiting) = self.world.clients.get(client).and_then(|now| now.waiting.clone())
        else {
            return;
        };
        match answer {
            Answer::Appended(position) => {
                let appended = Some(*position);
                self.world.clients[client].waiting = Some(Waiting { appended, ..waiting });
            }
            Answer::ReadAt(index) => self.read_at(client, &waiting, *index),
            // The request never takes effect, or its outcome stays unknown: either way it does not
            // return.
            Answer::NotLeader
            | Answer::Busy
            | Answer::DiskFull
            | Answer::MemberUnresponsive(_)
            | Answer::LevelTooLow(..)
            | Answer::TransferringLeadership(_)
            | Answer::NoTransferTarget
            | Answer::MembershipChangeInProgress
            | Answer::MembershipVersionMismatch(_)
            | Answer::NewVoterLagging(_)
            | Answer::InvalidMembership => {
                if waiting.operation == Operation::Read {
                    self.met.add(Mark::ReadRefused);
                }
            }
        }
    }

    /// The read runs on the leader's state machine, once that has applied the log up to `index`.
    fn read_at(&mut self, client: usize, waiting: &Waiting, index: LogIndex) {
        self.met.add(Mark::ReadAnswered);
        let node = Arc::clone(self.world.node(waiting.node));
        if index.0 < waiting.floor {
            let floor = waiting.floor;
            let what = format!("n{} reads at {index}; committed before: {floor}", node.id());
            self.breaks(Rule::FreshReads, what);
        }
        if index.0 > node.commit() {
            let what = format!("n{} reads at {index}, which it has not committed", node.id());
            self.breaks(Rule::FreshReads, what);
        }
        self.returns(client, RegisterRet::ReadOk(register(&node)));
    }

    /// Completes the writes whose position is committed on the node that took them, if the entry
    /// there is theirs.
    pub(crate) fn finish_requests(&mut self, id: NodeId) {
        let node = Arc::clone(self.world.node(id));
        for client in 0..self.world.clients.len() {
            let Some(waiting) = &self.world.clients[client].waiting else { continue };
            let Some(position) = waiting.appended else { continue };
            let is_applied = waiting.node == id && node.commit() >= position.index.0;
            if is_applied && node.replica().log().contains_position(position) {
                self.returns(client, RegisterRet::WriteOk);
            }
        }
    }

    fn returns(&mut self, client: usize, returned: RegisterRet<u8>) {
        self.world.clients[client].waiting = None;
        let memory = Arc::make_mut(&mut self.world.memory);
        let history = memory.history.as_mut().expect("a history");
        let what = format!("client {client} gets {returned:?}");
        history.on_return(client, returned).expect("an operation under way");
        if !history.is_consistent() {
            self.breaks(Rule::Linearizability, what);
        }
    }
}

fn names(nodes: &[u64]) -> String {
    nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>().join(" ")
}

fn learner(node: u64) -> Learner {
    Learner { node: NodeId(node), joins: false, replaces: BTreeSet::new() }
}

/// The register on this node: the value of the last command that it has applied.
fn register(node: &Node) -> u8 {
    let applied = &node.log()[..node.commit() as usize];
    applied.iter().rev().find_map(checks::value).unwrap_or(0)
}
