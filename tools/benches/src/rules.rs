//! Three state objects on one thread: whatever one sends is the others' next input, and what it
//! writes is durable at once. Must never skip what a server does for the rules: one turn takes all
//! that waits, and messages go in frames if asked to.

use messages::{Boot, ClusterId, Content, GroupId, Item, LogIndex, Membership, NodeId};
use servers::group::outbox::Parcels;
use servers::peers::gate::Gate;
use states::{
    Config, Effects, HardState, Input, Log, Micros, Raft, Replica, RequestId, Role, Time, WallTime,
};

use crate::samples;

const NODES: u64 = 3;

/// How messages go from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passing {
    /// As values.
    Values,
    /// Encoded into frames, sealed, admitted at the other's gate and read again.
    Frames,
}

/// Three nodes, of which the first leads.
pub struct Trio {
    nodes: Vec<Node>,
    now: Time,
    passing: Passing,
    requests: u64,
}

struct Node {
    id: NodeId,
    raft: Raft,
    gate: Gate,
    inbox: Vec<Input>,
}

impl Trio {
    /// Three nodes with empty logs; the first is elected.
    pub fn elected(passing: Passing) -> Trio {
        let nodes = (1..=NODES).map(|id| Node::new(NodeId(id))).collect();
        let mut trio = Trio { nodes, now: Time(0), passing, requests: 0 };
        let first = trio.nodes[0].raft.state();
        trio.now = first.deadline().expect("a voter stands some time");
        trio.nodes[0].inbox.push(Input::Timeout);
        trio.run();
        let first = trio.nodes[0].raft.state();
        assert_eq!(first.role(), Role::Leader, "nobody else stands");
        trio
    }

    /// Proposes `entries` entries of `commands` commands each in one turn of the leader, and goes
    /// on until no message is left: then the leader knows that they are committed, and the
    /// followers will with the next append.
    pub fn commit(&mut self, entries: usize, commands: usize) {
        for _ in 0..entries {
            self.requests += 1;
            let items = (0..commands).map(|_| Item::Command(samples::command())).collect();
            let id = RequestId(self.requests);
            self.nodes[0].inbox.push(Input::Propose { id, leader_term: None, items });
        }
        self.run();
    }

    /// One heartbeat, by which the followers learn what is committed. All of the log is then, on
    /// all.
    pub fn settle(&mut self) {
        self.now = self.now + Micros(100_000);
        self.nodes[0].inbox.push(Input::Timeout);
        self.run();
        let last = self.nodes[0].raft.replica.log().last().index;
        assert!(last > LogIndex(self.requests), "an entry for each proposal, and a no-op entry");
        assert!(self.nodes.iter().all(|node| node.raft.replica.commit_index() == last), "on all");
    }

    /// Turns until nothing waits.
    fn run(&mut self) {
        while let Some(place) = self.nodes.iter().position(|node| !node.inbox.is_empty()) {
            for place in place..self.nodes.len() {
                if !self.nodes[place].inbox.is_empty() {
                    self.turn(place);
                }
            }
        }
    }

    fn turn(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        let from = node.id;
        let Effects { immediate_messages: sends, write, messages_after_write: promises, .. } =
            node.turn(self.now);
        node.inbox.extend(write.map(|write| Input::WriteDurable(write.id)));
        match self.passing {
            Passing::Values => {
                for (to, term, message) in sends.into_iter().chain(promises) {
                    let inbox = &mut self.nodes[place_of(to)].inbox;
                    inbox.push(Input::Message { from, term, message });
                }
            }
            Passing::Frames => {
                for messages in [sends, promises] {
                    let mut parcels = Parcels::default();
                    for (to, term, message) in messages {
                        parcels.add(to, GroupId(0), Content::Raft { term, message });
                    }
                    self.post(place, parcels);
                }
            }
        }
    }

    fn post(&mut self, place: usize, mut parcels: Parcels) {
        for (to, lane, envelopes) in parcels.take() {
            let frame = self.nodes[place].gate.encode_frame(Boot(1), to, lane, &envelopes);
            let receiver = &mut self.nodes[place_of(to)];
            let (from, _, envelopes) = receiver.gate.admit(&frame.into()).expect("a frame of ours");
            for envelope in envelopes {
                let Content::Raft { term, message } = envelope.content else { continue };
                receiver.inbox.push(Input::Message { from, term, message });
            }
        }
    }
}

impl Node {
    fn new(id: NodeId) -> Node {
        let membership = Membership::of((1..=NODES).map(NodeId));
        let (config, hard_state) = (Config::default(), HardState::default());
        let log = Log::default();
        let replica =
            Replica::from_persisted_state(id, membership, config, id.0, hard_state, None, log);
        let raft = Raft::new(replica, Time(0), WallTime(0));
        let gate = Gate::new(ClusterId(1), id);
        Node { id, raft, gate, inbox: Vec::new() }
    }

    fn turn(&mut self, now: Time) -> Effects {
        self.raft.begin_turn(now, WallTime(now.0));
        for input in self.inbox.drain(..) {
            self.raft.step(input);
        }
        self.raft.finish_turn()
    }
}

fn place_of(id: NodeId) -> usize {
    (id.0 - 1) as usize
}
