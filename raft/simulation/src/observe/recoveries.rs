//! Checks the steps by which lost data is kept from counting. A wrong step loses a write only after
//! several more faults, so waiting for that would find it too rarely.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Content, LogIndex, LogPosition, Message, NodeId, Payload, Round, Term};
use servers::group::server::Event;
use states::{Decision, Log, Replica, Role};

use crate::checks::Violation;
use crate::node::TurnResult;
use crate::workload::Workload;
use crate::world::World;

/// Number of election timeouts for which a node with a cut tail waits for silent voters.
const CUT_TAIL_TIMEOUTS: u64 = 5;

/// A fence that some node has written.
pub struct Fence {
    pub node: NodeId,
    pub emptied: bool,
    /// When it was first written.
    pub written: u64,
}

/// What a node has received in its present run.
#[derive(Default)]
pub(super) struct Received {
    /// When it started, by its clock, if it cut a tail off its log and has heard no leader since.
    pub cut_at: Option<u64>,
    /// When each peer was last heard.
    heard: BTreeMap<NodeId, u64>,
    /// When it sent the introductions that have no answer yet.
    introduced: BTreeMap<NodeId, u64>,
    /// The votes and pre-votes that count: whether it is a vote, its term, and the voter.
    votes: BTreeSet<(bool, Term, NodeId)>,
    /// The present turn takes an answer to an introduction.
    is_answered: bool,
    was_recovering: bool,
    /// The term in which the present turn is told that the node counts again.
    trusted_in: Option<Term>,
}

impl<W: Workload> World<W> {
    /// The index of a member's newest fence in a log.
    fn fence_in(&self, log: &Log, node: NodeId) -> LogIndex {
        let term_at = |index| log.term_at(index).or_else(|| self.checks.committed_term(index));
        let is_in =
            |at: &LogPosition| at.index <= log.last().index && term_at(at.index) == Some(at.term);
        let mut fences = self.observed.fences.iter();
        fences
            .rfind(|(at, it)| it.node == node && is_in(at))
            .map_or(LogIndex(0), |(at, _)| at.index)
    }

    pub(super) fn note_received(&mut self, node: usize) {
        let own = &self.nodes[node];
        let Some(server) = own.server() else { return };
        let log = server.replica().log();
        let mut seen = std::mem::take(&mut self.observed.nodes[node].received);
        (seen.was_recovering, seen.trusted_in) = (server.replica().is_recovering(), None);
        for event in own.next_turn_events() {
            let Event::Envelopes { from, envelopes, .. } = event else { continue };
            seen.heard.insert(*from, own.clock(self.now));
            for envelope in envelopes {
                if let Content::HandshakeReply(_) = envelope.content {
                    seen.is_answered = true;
                }
                let Content::Raft { term, message } = &envelope.content else { continue };
                let generation = match message {
                    Message::ReplyWithGeneration(stamped) => stamped.generation,
                    _ => LogIndex(0),
                };
                let counts = || generation >= self.fence_in(log, *from);
                match message.without_generation() {
                    Message::AppendEntries(_) | Message::Heartbeat(_) => seen.cut_at = None,
                    Message::Trust(_)
                        if server.accepts_messages_from(*from)
                            && server.leadership().leader == Some(*from) =>
                    {
                        seen.trusted_in = Some(*term)
                    }
                    Message::TimeoutNow => {
                        seen.votes.extend(self.cluster.ids().map(|id| (false, term.next(), id)));
                    }
                    Message::PreVoteReply(it) if it.granted && counts() => {
                        seen.votes.insert((false, it.proposed, *from));
                    }
                    Message::RequestVoteReply(it)
                        if it.granted && counts() && it.candidate_last_position <= log.last() =>
                    {
                        seen.votes.insert((true, it.request_term, *from));
                    }
                    _ => {}
                }
            }
        }
        self.observed.nodes[node].received = seen;
    }

    pub(super) fn check_recovery(
        &mut self,
        node: usize,
        turn: &TurnResult,
    ) -> Result<(), Violation> {
        let Some(replica) = self.nodes[node].replica() else { return Ok(()) };
        for entry in turn.jobs.iter().flat_map(|job| &job.write).flat_map(|it| &it.entries) {
            if let Payload::Fence { node, directory_was_empty: emptied } = entry.payload {
                let fence = Fence { node, emptied, written: self.now };
                self.observed.fences.entry(entry.position).or_insert(fence);
            }
        }
        let clock = self.nodes[node].clock(self.now);
        let mut seen = std::mem::take(&mut self.observed.nodes[node].received);
        self.check_fences(replica, turn)
            .and(self.check_votes(replica, turn, &seen, clock))
            .and(seen.check_answers(replica, turn, clock))
            .map_err(|what| format!("recovery: {} {what}", replica.id))?;
        self.observed.nodes[node].received = seen;
        Ok(())
    }

    fn check_fences(&self, replica: &Replica, turn: &TurnResult) -> Result<(), &'static str> {
        let log = replica.log();
        if self.cluster.ids().any(|id| log.latest_fence_index(id) != self.fence_in(log, id)) {
            return Err("uses other fences than its log has");
        }
        if replica.directory_generation() < log.latest_fence_index(replica.id)
            && !replica.is_recovering()
        {
            return Err("counts although its own log fences it");
        }
        for (to, message) in messages(turn) {
            if let Message::Trust(trust) = message
                && trust.generation > LogIndex(0)
            {
                let index = trust.generation;
                let position =
                    self.checks.committed_term(index).map(|term| LogPosition { term, index });
                if position
                    .and_then(|at| self.observed.fences.get(&at))
                    .is_none_or(|it| it.node != to)
                {
                    return Err("readmits a node without a committed fence");
                }
            }
        }
        Ok(())
    }

    fn check_votes(
        &self,
        replica: &Replica,
        turn: &TurnResult,
        seen: &Received,
        clock: u64,
    ) -> Result<(), &'static str> {
        let knows_cluster = !self.conditions.scenario.has_hashed_ids
            || replica.commit_index() > turn.committed_before;
        if replica.is_recovering() && knows_cluster && !replica.hard_state().cluster_established {
            return Err("has lost its data, and takes the cluster for new");
        }
        let timeout = CUT_TAIL_TIMEOUTS * self.conditions.election;
        let must_wait = seen.cut_at.is_some_and(|at| clock < at + timeout)
            && replica.membership().others(replica.id).any(|it| !seen.heard.contains_key(&it));
        for decision in &turn.decisions {
            match *decision {
                Decision::VoteGranted(..) | Decision::Became(Role::Candidate, _) if must_wait => {
                    return Err("votes with a cut tail before it has heard all voters");
                }
                Decision::Became(role @ (Role::Candidate | Role::Leader), term)
                    if role == turn.role =>
                {
                    let votes =
                        seen.votes.iter().filter(|it| (it.0, it.1) == (role == Role::Leader, term));
                    let voters = votes.map(|it| it.2).chain([replica.id]);
                    let hosts = voters.filter_map(|id| self.cluster.host(id));
                    if !self
                        .voters_of(replica.log())
                        .0
                        .is_quorum(hosts.fold(0, |all, it| all | 1 << it))
                    {
                        return Err("counts the vote of a fenced directory, or one for its twin");
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Received {
    fn check_answers(
        &mut self,
        replica: &Replica,
        turn: &TurnResult,
        clock: u64,
    ) -> Result<(), &'static str> {
        let sends = |is_it: fn(&Message) -> bool| messages(turn).any(|(_, it)| is_it(it));
        if self.was_recovering
            && replica.is_recovering()
            && sends(|it| matches!(it, Message::PreVote(it) if it.round == Round(0)))
        {
            return Err("cannot tell its pre-votes from those of its lost directory");
        }
        if self.trusted_in == Some(replica.term())
            && turn.role == Role::Follower
            && turn.decisions.is_empty()
            && !replica.is_recovering()
            && !sends(|it| matches!(it, Message::AppendEntriesReply(_)))
        {
            return Err("does not confirm its readmission");
        }
        let config = &replica.config;
        let is_heard =
            |peer| self.heard.get(&peer).is_some_and(|at| clock < at + config.election.0);
        let handshake = contents(turn).filter(|(_, it)| matches!(it, Content::HandshakeRequest(_)));
        self.introduced
            .extend(handshake.filter(|(to, _)| is_heard(*to)).map(|(to, _)| (to, clock)));
        // A readmitted node is a new incarnation, which repeats nothing of the one that recovered.
        let is_over = std::mem::take(&mut self.is_answered) || self.was_recovering;
        if is_over || config.is_plain_protocol() {
            self.introduced.clear();
        }
        let mut due = self.introduced.extract_if(.., |_, at| *at + config.heartbeat.0 <= clock);
        let is_member = |peer| replica.membership().is_member(peer);
        match due.any(|(peer, _)| is_heard(peer) && is_member(peer)) && !replica.is_recovering() {
            true => Err("does not repeat its introduction"),
            false => Ok(()),
        }
    }
}

/// All that a turn sends, at once or after its sync.
fn contents(turn: &TurnResult) -> impl Iterator<Item = (NodeId, &Content)> {
    let parcels =
        turn.sends.iter().chain(turn.jobs.iter().flat_map(|job| &job.messages_after_sync));
    parcels.flat_map(|(to, _, envelopes)| envelopes.iter().map(|it| (*to, &it.content)))
}

fn messages(turn: &TurnResult) -> impl Iterator<Item = (NodeId, &Message)> {
    contents(turn).filter_map(|(to, content)| match content {
        Content::Raft { message, .. } => Some((to, message.without_generation())),
        _ => None,
    })
}
