//! The way of the waiting requests: they are passed to the rules or forwarded to the leader, come
//! back, or time out. Must never tell a client more than the stage of its request makes certain.

use messages::{
    ForwardOutcome, Item, Level, LogIndex, LogPosition, NodeId, NotAppended, Operation, Origin,
    Term,
};
use states::{Input, RequestId, Time};

use crate::group::api::{Batch, Outcome, Token};
use crate::group::applier::AsOf;
use crate::group::read_index::NEVER;
use crate::group::requests::{Avoid, Request, Requester, Stage};
use crate::group::server::Server;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    pub(crate) fn on_batch(&mut self, token: Token, batch: Batch) {
        let Batch { arrived, operations, stale } = batch;
        if self.stopping {
            return self.outbox.replies.push((token, Outcome::Stopped));
        }
        if stale.is_none() && self.is_outsider() {
            let outcome = Outcome::NoLeader { waited: 0, heard: 1, members: 0 };
            return self.outbox.replies.push((token, outcome));
        }
        let expires = arrived + self.settings.client_timeout;
        let request = Request::new(Requester::Client(token), operations, arrived, expires);
        let local = !request.writes && stale.is_some_and(|age| self.is_fresh(age));
        match self.requests.add(request) {
            Some(id) if local => self.read_at(id, self.applier.applied(), AsOf::Heard, NEVER),
            Some(_) => {}
            None => self.outbox.replies.push((token, Outcome::Busy)),
        }
    }

    /// Returns whether this node is no member, and nobody leads it. A node that joins gets the log
    /// from a leader, and passes older statements of the members on its way.
    fn is_outsider(&self) -> bool {
        let replica = &self.raft.replica;
        self.state().leader(replica).is_none() && !replica.membership().is_member(replica.id)
    }

    /// Wakes the requests that need attention: some can be placed again, others are too old for
    /// that.
    pub(crate) fn wake_requests(&mut self) {
        for id in self.requests.due(self.now) {
            let request = self.requests.get(id).expect("it waits");
            let expired = request.expires <= self.now;
            match request.stage {
                Stage::Unplaced { .. } if expired => self.time_out(id),
                _ if expired => {} // may still be answered in this turn
                Stage::Unplaced { .. } => self.unplace(id, None),
                Stage::Forwarded(_) => self.recall(id),
                Stage::ReadAt(..) => self.leave_to_leader(id),
                Stage::Asked | Stage::Appended(_) => {}
            }
        }
    }

    /// Passes every request that nobody has to the rules, or forwards it if another node leads.
    pub(crate) fn place_requests(&mut self) {
        self.place_again = false;
        if self.state().successor().is_some() {
            return; // its successor gets them, within milliseconds
        }
        for id in std::mem::take(&mut self.from_peers) {
            if let Some(Requester::Peer { leader_term, .. }) = self.requester(id) {
                self.ask(id, Some(leader_term));
            }
        }
        let leader = self.state().leader(&self.raft.replica);
        let known = leader.map(|leader| (leader, self.raft.replica.term()));
        if known != self.led_by {
            self.led_by = known;
            self.recall_repeatables(leader.is_some());
        }
        let Some((leader, term)) = known else { return }; // without a leader the requests wait
        let mut reads = Vec::new();
        for id in self.requests.unplaced() {
            let request = self.requests.get(id).expect("it waits");
            match request.requester {
                Requester::Reads
                    if leader == self.raft.replica.id || self.replica().is_forgetful() =>
                {
                    drop(self.release(id))
                }
                _ if leader == self.raft.replica.id => self.ask(id, None),
                _ if self.may_run_here(request) => reads.push(id),
                _ => self.forward(id, leader, term),
            }
        }
        self.ask_index(reads, leader, term);
    }

    /// Passes a request to the rules of this node. They answer in this turn, or in a later one if
    /// it is a read.
    pub(crate) fn ask(&mut self, id: RequestId, leader_term: Option<Term>) {
        let request = self.requests.get(id).expect("it waits");
        let input = if request.writes {
            let origin = self.origin(id, request);
            let commands = request.operations.iter().filter_map(as_item);
            let items = origin.map(Item::Origin).into_iter().chain(commands).collect();
            if origin.is_none() {
                self.requests.set_plain(id);
            }
            Input::Propose { id, leader_term, items }
        } else if let Requester::Peer { copy, leader_term, .. } = request.requester
            && request.operations.is_empty()
        {
            Input::ReadFor(id, copy.node, leader_term)
        } else {
            Input::Read(id)
        };
        self.requests.set(id, Stage::Asked);
        self.step(input);
    }

    /// Returns where a batch comes from, if the log is at the level that knows it. Then the batch takes
    /// effect once, however many leaders get it.
    fn origin(&self, id: RequestId, request: &Request) -> Option<Origin> {
        if self.raft.replica.log().level() < Level::FOURTH {
            return None;
        }
        match request.requester {
            Requester::Peer { origin, .. } => origin,
            Requester::Client(_) | Requester::Reads => {
                let (node, boot) = (self.raft.replica.id, self.settings.boot);
                Some(Origin { node, boot, number: id.0, floor: self.requests.floor() })
            }
        }
    }

    /// Lets a read run when the log is applied up to `index`; from `until` on, another node runs it.
    pub(crate) fn read_at(&mut self, id: RequestId, index: LogIndex, as_of: AsOf, until: Time) {
        self.applier.read_at(index, id, as_of);
        self.requests.set(id, Stage::ReadAt(index, until));
    }

    /// Handles a request that is certainly not in the log: a client's request is placed again, and
    /// a peer is told.
    pub(crate) fn not_appended(&mut self, id: RequestId) {
        match self.requester(id) {
            Some(Requester::Client(_) | Requester::Reads) => {
                self.requests.set(id, Stage::Unplaced { avoid: None });
                self.place_again = true;
            }
            Some(Requester::Peer { copy, .. }) => {
                self.requests.remove(id);
                let outcome = ForwardOutcome::NotAppended(NotAppended::NotLeader);
                self.reply_to_peer(copy, outcome);
            }
            None => {}
        }
    }

    /// Handles a batch that had taken effect before its present copy. Its result is lost if a snapshot
    /// covered that here; the node of another's client has it from its own log.
    pub(crate) fn on_repeated(&mut self, id: RequestId, position: LogPosition) {
        match self.requester(id) {
            Some(Requester::Client(_)) => {
                self.reply(id, Outcome::Uncertain { position: Some(position) });
            }
            Some(Requester::Peer { .. } | Requester::Reads) => drop(self.release(id)),
            None => {}
        }
    }

    pub(crate) fn expire_requests(&mut self) {
        for id in self.requests.due(self.now) {
            if self.requests.get(id).is_some_and(|request| request.expires <= self.now) {
                self.time_out(id);
            }
        }
    }

    /// Ends a request whose time is over. A client learns what is certain by now. A peer gets no
    /// reply, since it has a time-out of its own.
    pub(crate) fn time_out(&mut self, id: RequestId) {
        let request = self.requests.get(id).expect("it waits");
        if let Requester::Peer { .. } | Requester::Reads = request.requester {
            self.release(id);
            return;
        }
        let outcome = match request.stage {
            Stage::Unplaced { .. } if !request.may_still_apply => self.no_leader(request.arrived),
            _ if !request.writes => self.no_leader(request.arrived),
            Stage::Appended(position) => Outcome::Uncertain { position: Some(position) },
            Stage::Unplaced { .. } | Stage::Asked | Stage::Forwarded(_) | Stage::ReadAt(..) => {
                Outcome::Uncertain { position: None }
            }
        };
        self.reply(id, outcome);
    }

    pub(crate) fn no_leader(&self, arrived: Time) -> Outcome {
        let replica = &self.raft.replica;
        let is_heard = |peer: &NodeId| {
            self.peers.heard(*peer).is_some_and(|at| self.now - at <= replica.config.election)
        };
        Outcome::NoLeader {
            waited: (self.now - arrived).0,
            heard: 1 + replica.membership().others(replica.id).filter(is_heard).count(),
            members: replica.membership().voters.len(),
        }
    }

    pub(crate) fn unplace(&mut self, id: RequestId, avoid: Option<Avoid>) {
        if let Some(Stage::Forwarded(copy)) = self.stage(id) {
            self.copies.forget(copy.number);
        }
        self.requests.set(id, Stage::Unplaced { avoid });
    }

    pub(crate) fn requester(&self, id: RequestId) -> Option<Requester> {
        self.requests.get(id).map(|request| request.requester)
    }

    pub(crate) fn stage(&self, id: RequestId) -> Option<&Stage> {
        self.requests.get(id).map(|request| &request.stage)
    }
}

/// Returns the item that an operation adds to the log, or `None` if it only reads.
fn as_item(operation: &Operation) -> Option<Item> {
    match operation {
        Operation::Command(command) => Some(Item::Command(command.clone())),
        Operation::Query(_) => None,
        Operation::Session { session, number, command } => {
            let (session, number) = (*session, *number);
            Some(Item::Session { session, number, command: command.clone() })
        }
        Operation::OpenSession => Some(Item::OpenSession),
        Operation::Outcome { session, number } => {
            Some(Item::Outcome { session: *session, number: *number })
        }
        Operation::CloseSession(session) => Some(Item::CloseSession(*session)),
    }
}
