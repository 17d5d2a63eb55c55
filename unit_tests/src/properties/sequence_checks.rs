//! Checks that must hold for one server whatever its peers send, by its observable behaviour. They
//! follow the paper and must not depend on how the rules reached a result.

use std::collections::BTreeMap;

use messages::{
    AppendOutcome, Content, Entry, Envelope, Item, Message, NodeId, Payload, SessionId, Term,
    split_origin,
};
use servers::group::api::{Outcome, Token};
use servers::group::apply::sessions::Sessions;
use servers::group::server::Event;
use servers::machine::Applied;
use states::{Decision, HardState, Role};

use super::Marks;
use super::sequence_node::Node;

/// The events of a turn and their effects.
#[derive(Debug, Default)]
pub struct Turned {
    /// Number of requests to the rules that each peer sent.
    requests: BTreeMap<NodeId, usize>,
    /// The highest index up to which a follower may commit by this turn's messages.
    told: u64,
    /// The clients' batches, each with its number of operations.
    asked: Vec<(Token, usize)>,
    /// Messages that may leave at once.
    pub sends: Vec<(NodeId, Envelope)>,
    /// Messages that leave when the turn's write is durable.
    pub promises: Vec<(NodeId, Envelope)>,
    /// Answers for clients.
    pub replies: Vec<(Token, Outcome)>,
    /// The decisions of the rules.
    pub decisions: Vec<Decision>,
    /// Number of frames that the gate has refused so far.
    pub refused: u64,
}

impl Turned {
    /// A turn with these events, without effects yet.
    pub fn of(events: &[Event]) -> Turned {
        let mut turned = Turned::default();
        for event in events {
            match event {
                Event::Envelopes { from, envelopes, .. } => {
                    let is_request = |envelope: &&Envelope| match &envelope.content {
                        Content::Raft { message, .. } => !message.is_reply(),
                        Content::SnapshotPart(_) => true, // perhaps answered by the rules
                        Content::Forward(_)
                        | Content::ForwardReply(_)
                        | Content::ForwardReplyPart(_)
                        | Content::ForwardReplyAck(_)
                        | Content::SnapshotPartReply(_)
                        | Content::HandshakeRequest(_)
                        | Content::HandshakeReply(_)
                        | Content::OfferToLeadWithPriority(_)
                        | Content::DurableIndexesRequest
                        | Content::Outcomes(_)
                        | Content::LinkTrial(_)
                        | Content::DurableIndexesReply(_)
                        | Content::DurableCommitPosition(_)
                        | Content::HealthReport(_) => false,
                    };
                    let requests = envelopes.iter().filter(is_request).count();
                    *turned.requests.entry(*from).or_default() += requests;
                    let told = envelopes.iter().map(|envelope| told(&envelope.content)).max();
                    turned.told = turned.told.max(told.unwrap_or(0));
                }
                Event::Batch { token, batch, .. } => {
                    turned.asked.push((*token, batch.operations.len()));
                }
                Event::Written(_)
                | Event::Space(_)
                | Event::Outdated(..)
                | Event::Lost(_)
                | Event::Background(_) => {}
            }
        }
        turned
    }

    /// Whether the turn sent a request that a peer's rules must answer.
    pub fn starts_something(&self) -> bool {
        let asks = |(_, envelope): &(NodeId, Envelope)| match &envelope.content {
            Content::Raft { message, .. } => !message.is_reply(),
            Content::Forward(_)
            | Content::ForwardReply(_)
            | Content::ForwardReplyPart(_)
            | Content::ForwardReplyAck(_)
            | Content::SnapshotPart(_)
            | Content::SnapshotPartReply(_)
            | Content::HandshakeRequest(_)
            | Content::HandshakeReply(_)
            | Content::OfferToLeadWithPriority(_)
            | Content::DurableIndexesRequest
            | Content::Outcomes(_)
            | Content::LinkTrial(_)
            | Content::DurableIndexesReply(_)
            | Content::DurableCommitPosition(_)
            | Content::HealthReport(_) => false,
        };
        self.sends.iter().chain(&self.promises).any(asks)
    }
}

/// The index up to which a follower may commit by this message: "min(leaderCommit, index of last
/// new entry)" (paper, Figure 2). The sender of a heartbeat knows that the logs match up to the
/// commit index in it; a snapshot covers committed entries only.
fn told(content: &Content) -> u64 {
    match content {
        Content::Raft { message: Message::AppendEntries(request), .. } => {
            let last = request.previous.index.0.saturating_add(request.entries.len() as u64);
            last.min(request.commit.0)
        }
        Content::Raft { message: Message::Heartbeat(heartbeat), .. } => heartbeat.commit.0,
        Content::SnapshotPart(part) => part.meta.position.index.0,
        Content::Raft { .. }
        | Content::Forward(_)
        | Content::ForwardReply(_)
        | Content::ForwardReplyPart(_)
        | Content::ForwardReplyAck(_)
        | Content::SnapshotPartReply(_)
        | Content::HandshakeRequest(_)
        | Content::HandshakeReply(_)
        | Content::OfferToLeadWithPriority(_)
        | Content::DurableIndexesRequest
        | Content::Outcomes(_)
        | Content::LinkTrial(_)
        | Content::DurableIndexesReply(_)
        | Content::DurableCommitPosition(_)
        | Content::HealthReport(_) => 0,
    }
}

/// The history of a node, checked after each turn.
#[derive(Default)]
pub struct Checks {
    /// The cases met so far.
    pub marks: Marks,
    state: HardState,
    /// All entries committed since the last start.
    committed: Vec<Entry>,
    /// The node's vote in each term, by the messages that left it, over all starts.
    votes: BTreeMap<Term, NodeId>,
    waiting: BTreeMap<Token, usize>,
}

const OWN: NodeId = NodeId(1);

impl Checks {
    /// The node started; data that was not durable may be lost.
    pub fn on_start(&mut self, node: &Node) {
        let newest = self.votes.last_key_value();
        self.state = node.server().replica().hard_state();
        if let Some((term, vote)) = newest {
            assert!(self.state.term >= *term, "the term of a promise is remembered");
            let forgot = self.state.term == *term && self.state.voted_for != Some(*vote);
            assert!(!forgot, "a vote that left is remembered");
        }
        self.committed.clear();
        self.waiting.clear();
    }

    /// Checks the node after a turn.
    pub fn on_turn(&mut self, node: &Node, turned: &Turned) {
        self.check_state(node);
        self.check_commit(node, turned);
        self.check_applied(node);
        self.check_sends(node, turned);
        self.check_promises(node, turned);
        self.check_clients(turned);
        drop(node.server().status());
        self.note(node, turned);
    }

    /// "currentTerm ... increases monotonically" (paper, Figure 2); one vote a term (section 5.2).
    fn check_state(&mut self, node: &Node) {
        let (old, new) = (self.state, node.server().replica().hard_state());
        assert!(new.term >= old.term, "the term fell from {} to {}", old.term, new.term);
        if new.term == old.term && old.voted_for.is_some() {
            assert_eq!(new.voted_for, old.voted_for, "two votes in term {}", new.term);
        }
        if new.term.0 - old.term.0 > 1000 {
            self.marks.insert("the term rose by a hostile jump");
        }
        self.state = new;
    }

    /// Committed entries stay, and the commit index never falls (paper, Figure 2).
    fn check_commit(&mut self, node: &Node, turned: &Turned) {
        let replica = node.server().replica();
        let commit = replica.commit_index();
        let log = replica.log();
        assert!(commit.0 >= self.committed.len() as u64, "the commit index fell");
        assert!(commit <= log.last().index, "committed beyond the log");
        let leads = node.server().state().role() == Role::Leader;
        let rises = commit.0 > self.committed.len() as u64;
        assert!(!rises || leads || commit.0 <= turned.told, "committed beyond what matched");
        for (place, entry) in self.committed.iter().enumerate() {
            let index = messages::LogIndex(place as u64 + 1);
            assert_eq!(log.entry_in_memory(index), Some(entry), "a committed entry changed");
        }
        for index in self.committed.len() as u64 + 1..=commit.0 {
            let entry =
                log.entry_in_memory(messages::LogIndex(index)).expect("an entry up to commit");
            self.committed.push(entry.clone());
        }
    }

    /// The state machine got the committed commands, in order, each once, except those that
    /// sessions suppress.
    fn check_applied(&self, node: &Node) {
        let applied = node.server().status().applied_index;
        assert!(applied.0 <= self.committed.len() as u64, "applied ≤ commit");
        let seen = &node.server().machine().applied;
        let all = commands(&self.committed);
        let least = commands(&self.committed[..applied.0 as usize]).len();
        assert!(seen.len() >= least, "something was committed and not applied");
        assert!(seen.len() <= all.len(), "something was applied that was not committed");
        assert!(seen.iter().zip(&all).all(|((_, seen), command)| seen == command));
    }

    /// Messages that leave at once must be right even if a crash undoes the turn. A turn sends a
    /// peer at most one request of a kind, and at most one reply for each of its requests.
    fn check_sends(&self, node: &Node, turned: &Turned) {
        let term_now = node.server().replica().term();
        let mut counts: BTreeMap<(NodeId, &str), usize> = BTreeMap::new();
        for (to, envelope) in turned.sends.iter().chain(&turned.promises) {
            assert_ne!(*to, OWN, "it talks to itself");
            let Content::Raft { term, message } = &envelope.content else { continue };
            assert!(*term <= term_now, "a message of a term to come");
            let is_member = node.server().replica().membership().is_member(*to);
            assert!(message.is_reply() || is_member, "it asks one who is no member");
            let kind = match message {
                Message::AppendEntries(_) => "AppendEntries",
                Message::Heartbeat(_) => "Heartbeat",
                Message::PreVote(_) => "PreVote",
                Message::RequestVote(_) => "RequestVote",
                Message::TimeoutNow => "TimeoutNow",
                Message::Trust(_) => "Trust",
                // One for each reply that does not count or suffice.
                Message::Remind(_) | Message::AskForEntries(_) => continue,
                Message::LentEntries(_) => "LentEntries",
                _ => "a reply",
            };
            *counts.entry((*to, kind)).or_default() += 1;
        }
        for ((to, kind), count) in counts {
            let most = match kind {
                "a reply" | "LentEntries" => turned.requests.get(&to).copied().unwrap_or(0),
                _ => 1,
            };
            assert!(count <= most, "{count} of {kind} to {to} in a turn, {most} at most");
        }
        let durable = node.line[node.promised].hard_state;
        for (_, envelope) in &turned.sends {
            let Content::Raft { term, message } = &envelope.content else { continue };
            match message {
                Message::AppendEntries(_)
                | Message::Heartbeat(_)
                | Message::TimeoutNow
                | Message::Remind(_)
                | Message::Fenced(_)
                | Message::Trust(_) => {
                    let (established, voted_for) = (durable.cluster_established, Some(OWN));
                    let voted = HardState {
                        term: *term,
                        voted_for,
                        cluster_established: established,
                        ..HardState::NEW
                    };
                    assert_eq!(durable, voted, "it leads in a term that is not durable");
                }
                Message::RequestVote(_)
                | Message::RequestVoteReply(_)
                | Message::AppendEntriesReply(_)
                | Message::SnapshotReply(_) => panic!("a promise that waits for nothing"),
                Message::PreVote(_)
                | Message::PreVoteReply(_)
                | Message::HeartbeatReply(_)
                | Message::ReplyWithGeneration(_)
                | Message::RecoveringReply(_)
                | Message::AskForEntries(_)
                | Message::LentEntries(_) => {}
            }
        }
    }

    /// Every promise must be covered by the write of its turn or an earlier one.
    fn check_promises(&self, node: &Node, turned: &Turned) {
        let written = &node.line[node.line.len() - 1];
        for (to, envelope) in &turned.promises {
            let Content::Raft { term, message } = &envelope.content else { continue };
            assert!(written.hard_state.term >= *term, "a promise of a term that is not written");
            let vote = match message {
                Message::RequestVoteReply(reply) if reply.granted => {
                    assert_eq!(reply.request_term, *term, "a vote in the voter's term");
                    Some(*to)
                }
                Message::RequestVote(_) => Some(OWN),
                _ => None,
            };
            if vote.is_some() && written.hard_state.term == *term {
                assert_eq!(written.hard_state.voted_for, vote, "the vote is written");
            }
        }
        // A later message of the same turn may have replaced the acknowledged entries, so this
        // holds only for a turn with a single request.
        if let [(_, envelope)] = &turned.promises[..]
            && let Content::Raft { message: Message::AppendEntriesReply(reply), .. } =
                &envelope.content
            && let AppendOutcome::Matched(index) = reply.outcome
            && turned.requests.values().sum::<usize>() == 1
        {
            assert!(written.entries.len() as u64 >= index.0, "an acknowledged entry is written");
        }
    }

    /// A promise left the node: over all starts it gives one vote a term.
    pub fn on_promise(&mut self, to: NodeId, envelope: &Envelope) {
        let Content::Raft { term, message } = &envelope.content else { return };
        let (term, vote) = match message {
            Message::RequestVoteReply(reply) if reply.granted => (reply.request_term, to),
            Message::RequestVote(_) => (*term, OWN),
            _ => return,
        };
        let first = *self.votes.entry(term).or_insert(vote);
        assert_eq!(first, vote, "two votes in term {term}");
        self.marks.insert("a vote was granted");
    }

    /// Each batch gets one answer, with a reply for each operation if it was executed.
    fn check_clients(&mut self, turned: &Turned) {
        self.waiting.extend(turned.asked.iter().copied());
        for (token, outcome) in &turned.replies {
            let operations = self.waiting.remove(token).expect("somebody waits for the answer");
            if let Outcome::Done { replies, .. } = outcome {
                assert_eq!(replies.len(), operations, "a reply for each operation");
            }
        }
    }

    fn note(&mut self, node: &Node, turned: &Turned) {
        let role = node.server().state().role();
        let commits = !self.committed.is_empty();
        let mut mark = |met: bool, name| met.then(|| self.marks.insert(name));
        mark(role == Role::Leader, "it led");
        mark(role == Role::Leader && commits, "it led and committed");
        mark(role == Role::Follower && commits, "it followed and committed");
        mark(turned.refused > 0, "a frame was refused");
        let is_snapshotted = |(_, envelope): &(NodeId, Envelope)| {
            matches!(&envelope.content, Content::Raft { message: Message::SnapshotReply(_), .. })
        };
        mark(turned.promises.iter().any(is_snapshotted), "it needed no snapshot");
        let done = |(_, outcome): &(Token, Outcome)| matches!(outcome, Outcome::Done { .. });
        mark(turned.replies.iter().any(done), "a client was answered");
        let forwards =
            |(_, envelope): &(NodeId, Envelope)| matches!(envelope.content, Content::Forward(_));
        mark(turned.sends.iter().any(forwards), "a batch was forwarded");
        for decision in &turned.decisions {
            match decision {
                Decision::Truncated(_) => mark(true, "entries were truncated"),
                Decision::Impossible(_, why) => mark(true, why),
                _ => None,
            };
        }
    }
}

/// The commands that a state machine executes for these entries, which begin with the log's first.
fn commands(entries: &[Entry]) -> Vec<Vec<u8>> {
    let (mut sessions, mut executed) = (Sessions::default(), Vec::new());
    for entry in entries {
        sessions.advance(entry.position, entry.time);
        let Payload::Batch(items) = &entry.payload else { continue };
        let (origin, items) = split_origin(items);
        if origin.is_some_and(|origin| !sessions.admit(origin)) {
            continue;
        }
        for (place, item) in items.iter().enumerate() {
            let at = Applied { index: entry.position.index, place, time: entry.time };
            let out = &mut Vec::new();
            match item {
                Item::Command(command) => executed.push(command.to_vec()),
                Item::OpenSession => sessions.open(SessionId(at.revision()), out),
                Item::QueryOutcome { session, number } => sessions.outcome(*session, *number, out),
                Item::CloseSession(session) => sessions.close(*session, out),
                Item::Origin(_) | Item::RaiseApplicationVersion(_) => {}
                Item::SessionCommand { session, number, command } => {
                    sessions.execute(*session, *number, out, |_| executed.push(command.to_vec()));
                }
            }
        }
    }
    executed
}
