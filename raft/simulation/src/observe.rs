//! Observes each node before and after its turns, for the checks and the coverage. Must never
//! change what happens.

mod between_turns;
mod elections;
mod log_time;
mod recoveries;
mod sent_messages;

use std::collections::{BTreeMap, BTreeSet};

use messages::{
    Boot, Content, Entry, ForwardOutcome, Item, LogIndex, LogPosition, NodeId, Operation, Payload,
    Term, split_origin,
};
use servers::group::api::{ANY_STALENESS, Batch};
use servers::group::background::BackgroundEvent;
use servers::group::server::{Event, Server};
use servers::machine::StateMachine;
use states::{Log, Role};

use self::log_time::LogTimeOffsets;
use self::recoveries::{Fence, Received};
use crate::checks::{AppliedState, Violation};
use crate::coverage::{LENT_FROM_DISK, Mark};
use crate::leader_stickiness::{LeaderContact, is_leader_contact};
use crate::logged_membership::Voters;
use crate::message_checks::{MessageChecker, SentCounts};
use crate::node::TurnResult;
use crate::node_checks::{NodeChecker, View, check_load};
use crate::profiles::Fault;
use crate::recording_machine::number_of;
use crate::workload::Workload;
use crate::world::World;

/// A node that lacks more committed entries than this counts as far behind.
const FAR: u64 = 40;
/// Among the holders of an entry, the bit of an old twin is this far above that of its member.
const OLD_TWINS: usize = 16;

/// Observations of a cluster so far.
pub struct Observations {
    nodes: Vec<Seen>,
    /// The candidates of each term, one bit for each node.
    candidates: BTreeMap<Term, u32>,
    /// The node that was last asked to take over, and the term of the leader that asked.
    successor: Option<(NodeId, Term)>,
    /// Number of times that a leader has asked a node to take over, not counting repetitions.
    pub transfers: usize,
    /// The position of each command in the log, by its number; of several positions, the one with
    /// the highest term.
    placed: Vec<LogPosition>,
    /// For each client, when it sent its last batch, and whether that is of linearizable reads.
    asked: Vec<(u64, bool)>,
    /// Size of the largest entry, in bytes.
    largest: usize,
    leads: LogTimeOffsets,
    pub fences: BTreeMap<LogPosition, Fence>,
}

/// Observations of one node.
#[derive(Default)]
struct Seen {
    seat: NodeChecker,
    lines: MessageChecker,
    hearing: LeaderContact,
    received: Received,
    /// The term whose leader it suspects to be gone, and since when.
    suspects: Option<(Term, u64)>,
    role: Option<Role>,
    has_led: bool,
    /// Whether it led before its last turn, and the last term that it led.
    led_before: bool,
    led_in: Term,
    /// Index of the first entry, a no-op, of the last term that it led.
    no_op: LogIndex,
    /// The term in which its log last did not match an append.
    mismatched: Option<Term>,
    far_behind: bool,
    /// Whether it has acknowledged a write.
    has_written: bool,
    /// Numbers of the first commands of batches that it has forwarded to leaders.
    forwarded: BTreeSet<u64>,
    /// Number of the newest batch that each other node has forwarded to it.
    copies: BTreeMap<(NodeId, Boot), u64>,
    /// Whether a snapshot has replaced its log while it did not vote.
    learnt: bool,
    /// When its last pause ended, if it has led without a new election since.
    paused: Option<u64>,
    /// Applied index and length of the list of commands after its last turn.
    progress: (LogIndex, u64),
    said: Vec<SentCounts>,
}

impl Observations {
    pub fn new(nodes: usize, clients: usize) -> Observations {
        Observations {
            nodes: (0..=nodes).map(|_| Seen::default()).collect(),
            candidates: BTreeMap::new(),
            successor: None,
            transfers: 0,
            placed: Vec::new(),
            asked: vec![(0, false); clients],
            largest: 0,
            leads: LogTimeOffsets::default(),
            fences: BTreeMap::new(),
        }
    }

    pub fn move_host(&mut self, from: usize, to: usize) {
        self.nodes[to] = std::mem::take(&mut self.nodes[from]);
    }

    pub fn has_written(&self, node: usize) -> bool {
        self.nodes[node].has_written
    }

    pub fn forget_writes(&mut self, node: usize) {
        self.nodes[node].has_written = false;
    }

    pub fn on_client_request(
        &mut self,
        client: usize,
        now: u64,
        operations: &[Operation],
        stale: bool,
    ) {
        let reads = !stale && !operations.iter().any(Operation::is_command);
        self.asked[client] = (now, reads);
    }
}

impl<W: Workload> World<W> {
    /// Returns the voters of the newest memberships in a log.
    pub(crate) fn voters_of(&self, log: &Log) -> (Voters, Voters) {
        self.stated.voters(log, |index| self.checks.committed_term(index))
    }

    pub(crate) fn note_size(&mut self) {
        match self.nodes.len() {
            1 => self.report.coverage.add(Mark::One),
            7 => self.report.coverage.add(Mark::Seven),
            _ => {}
        }
    }

    /// Notes the events that a node's next turn takes.
    pub(crate) fn before_turn(&mut self, node: usize) {
        if !self.nodes[node].is_awake() {
            return;
        }
        self.note_received(node);
        let seen = &mut self.observed.nodes[node];
        let run = self.nodes[node].start_count();
        seen.lines.begin(run, self.conditions.nodes);
        let clock = self.nodes[node].clock(self.now);
        if let Some(replica) = self.nodes[node].replica() {
            seen.hearing.begin(replica.term(), clock, replica.config.election.0);
        }
        let listens =
            |from| self.nodes[node].server().is_some_and(|it| it.accepts_messages_from(from));
        let is_flooded = self.nodes[node].server().is_some_and(Server::has_apply_backlog);
        let mut questions = Vec::new();
        let mut recognized = BTreeSet::new();
        for event in self.nodes[node].next_turn_events() {
            match event {
                Event::Batch { batch, .. } => {
                    seen.lines.taken.reads += u64::from(is_read(batch));
                }
                Event::Envelopes { from, incarnation, envelopes } => {
                    seen.hearing.on_frame(*from, *incarnation);
                    seen.hearing.on_contact(*from, clock);
                    let Some(place) = self.cluster.host(*from) else { continue };
                    seen.lines.on_frame(place, *incarnation);
                    for envelope in envelopes {
                        match &envelope.content {
                            Content::Raft { .. } | Content::SnapshotPart(_)
                                if !listens(*from) && !recognized.contains(from) => {}
                            Content::HandshakeReply(answer) => {
                                seen.lines.taken.replies += 1;
                                if answer.incarnation_unknown_to_receiver == Boot(0)
                                    && answer.receiver_incarnation == self.nodes[node].incarnation()
                                {
                                    recognized.insert(*from);
                                }
                            }
                            Content::Raft { term, message } => {
                                seen.lines.on_received(place, *term, message);
                                if is_leader_contact(message, is_flooded) {
                                    seen.hearing.on_leader(*from, *incarnation, *term, clock);
                                }
                            }
                            Content::Forward(forward) => {
                                let reads = !forward.operations.iter().any(Operation::is_command);
                                seen.lines.taken.reads += u64::from(reads);
                                let fence = self.nodes[node]
                                    .replica()
                                    .map(|it| it.log().latest_fence_index(*from));
                                if forward.operations.is_empty()
                                    && fence <= Some(forward.directory_generation)
                                {
                                    questions.push((
                                        place,
                                        forward.leader_term,
                                        forward.request_id,
                                    ));
                                }
                                let newest = seen.copies.entry((*from, *incarnation)).or_default();
                                if forward.request_id == *newest {
                                    self.report.coverage.add(Mark::CopyTwice);
                                }
                                *newest = forward.request_id.max(*newest);
                            }
                            Content::SnapshotPart(part) => {
                                seen.lines.on_snapshot(part.meta.position.index);
                                seen.hearing.on_leader(*from, *incarnation, part.term, clock);
                            }
                            // The last part completes the reply.
                            Content::ForwardReplyPart(part) => {
                                let is_last =
                                    part.offset + part.bytes.len() as u64 >= part.total_size;
                                seen.lines.taken.copies_done += u64::from(is_last);
                                if is_last {
                                    seen.lines.on_read_index(part.request_id);
                                }
                            }
                            Content::SnapshotPartReply(_)
                            | Content::ForwardReplyAck(_)
                            | Content::HandshakeRequest(_)
                            | Content::OfferToLeadWithPriority(_)
                            | Content::DurableIndexesRequest
                            | Content::Outcomes(_)
                            | Content::LinkTrial(_)
                            | Content::DurableIndexesReply(_)
                            | Content::DurableCommitPosition(_)
                            | Content::HealthReport(_) => {}
                            Content::ForwardReply(reply) => {
                                let done = matches!(reply.outcome, ForwardOutcome::Done(_));
                                seen.lines.taken.copies_done += u64::from(done);
                                if let ForwardOutcome::ReadIndex(..) = reply.outcome {
                                    seen.lines.on_read_index(reply.request_id);
                                }
                            }
                        }
                    }
                }
                Event::Background(BackgroundEvent::InstalledSnapshot(kept)) => {
                    self.report.coverage.add(Mark::SnapshotTaken);
                    let flies = |server: &Server<_>| {
                        let state = server.state();
                        let flight = self
                            .cluster
                            .ids()
                            .filter_map(|peer| state.in_flight_appends_and_bytes(peer));
                        flight.into_iter().any(|(appends, _)| appends > 0)
                    };
                    if self.nodes[node].server().is_some_and(flies) {
                        self.report.coverage.add(Mark::SnapshotInFlight);
                    }
                    seen.lines.on_snapshot(kept.whole.meta.position.index);
                }
                Event::Background(BackgroundEvent::Stored { from, .. }) => {
                    seen.hearing.on_contact(*from, clock);
                }
                Event::Background(BackgroundEvent::Fetched(fetch, _)) => {
                    seen.lines.taken.fetched.extend(self.cluster.current_host_of(fetch.to));
                }
                Event::Outdated(..)
                | Event::Written(_)
                | Event::Space(_)
                | Event::Lost(_)
                | Event::Background(_) => {}
            }
        }
        for peer in self.nodes[node].lost_peers() {
            seen.hearing.on_lost(peer); // after all events
            self.cluster
                .current_host_of(peer)
                .into_iter()
                .for_each(|place| seen.lines.on_lost(place));
        }
        let voters = self.nodes[node].replica().map_or(0, |replica| {
            let committed = |index| self.checks.committed_term(index);
            self.stated.voters(replica.log(), committed).0.present
        });
        for (from, term, number) in questions {
            let sent = self.copied(from, number).unwrap_or_default();
            self.observed.nodes[node].lines.on_read_index_request(from, term, sent);
        }
        let member = self.member(node);
        self.observed.nodes[node].lines.on_all_received(member, self.now, voters);
    }

    /// When a member forwarded the read with this number.
    fn copied(&self, member: usize, number: u64) -> Option<u64> {
        self.hosts(member).find_map(|host| self.observed.nodes[host].lines.forwarded_at(number))
    }

    /// Checks a node after its turn, before the effects of that turn are performed.
    pub(crate) fn check(&mut self, node: usize, turn: &TurnResult) -> Result<(), Violation> {
        let Some(server) = self.nodes[node].server() else { return Ok(()) };
        let replica = server.replica();
        let (log, term) = (replica.log(), replica.term());
        let view = View {
            id: replica.id,
            run: turn.run,
            role: turn.role,
            term,
            log,
            commit: replica.commit_index(),
            applied: server.applied(),
        };
        let has_state = !self.is_witness(node);
        let seen = &mut self.observed.nodes[node];
        let coverage = &mut self.report.coverage;
        if turn.lends_from_disk() {
            coverage.add_extra(LENT_FROM_DISK);
        }
        coverage.on_decisions(seen.role.unwrap_or(Role::Follower), &turn.decisions);
        seen.seat.on_turn(&view)?;
        let written = || turn.jobs.iter().flat_map(|job| &job.write);
        for write in written() {
            self.checks.on_written(log, &write.entries)?;
            self.stated.on_written(&write.entries);
            if write.entries.iter().any(states_members) {
                self.stated.on_membership_entry(log, |index| self.checks.committed_term(index))?;
            }
            for entry in &write.entries {
                self.observed.largest = self.observed.largest.max(entry.size());
                note_commands(&mut self.observed.placed, coverage, entry);
                let is_own = view.is_leader() && entry.position.term == term;
                if is_own && self.conditions.scenario.faults.contains(&Fault::MinorityClock) {
                    self.observed.leads.on_appended(log, entry, self.now)?;
                }
            }
        }
        if view.is_leader() {
            self.checks.check_leader_unique_and_complete((view.id, turn.run), term, log)?;
        }
        let (from, to) = (turn.committed_before, view.commit);
        if to > from {
            let known = self.checks.committed();
            if view.is_leader() && seen.seat.has_led(&view) {
                let committed = |index| self.checks.committed_term(index);
                let (voters, before) = self.stated.voters(log, committed);
                let is_new = written().flat_map(|write| &write.entries).any(states_members);
                let decide = |disks: u32| {
                    let nodes = disks | disks >> OLD_TWINS;
                    voters.is_quorum(nodes) || is_new && before.is_quorum(nodes)
                };
                self.checks.on_leader_commit((view.id, term), log, to, decide)?;
                if view.log.durable_index() < to {
                    coverage.add(Mark::CommittedBeforeOwnDisk);
                }
                if to.0 > known && log.term_at(LogIndex(known.max(from.0) + 1)) != Some(term) {
                    coverage.add(Mark::OldTermCommitted);
                }
            } else {
                self.checks.on_follower_commit(view.id, to)?;
                seen.lines.on_follower_commit(from, to)?;
            }
            self.checks.on_commit(term, log, from, to)?;
            if self.checks.reference_changed_since_last_command() {
                coverage.add(Mark::Aged);
            }
            for mark in self.checks.take_coverage_marks() {
                coverage.add(mark);
            }
            for command in self.checks.take_newly_committed_commands() {
                self.clients.workload.on_commit(command);
            }
            if to.0 > known {
                for other in &self.nodes {
                    let Some(leader) = other.replica().filter(|_| other.is_leader()) else {
                        continue;
                    };
                    if leader.term() > term {
                        self.checks.check_later_leader_has_entry(leader.id, leader.log(), to)?;
                    }
                }
            }
        }
        let entries = written().flat_map(|write| &write.entries);
        seen.seat.on_leader(&view, entries, &replica.config)?;
        let list = server.machine().seen();
        if seen.progress != (view.applied, list.length) && !server.is_unloaded() && has_state {
            seen.progress = (view.applied, list.length);
            let between = !server.applier().is_within_entry();
            let digest = between.then(|| server.machine().machine().digest());
            let sessions = between.then(|| server.sessions().digest());
            let progress = AppliedState {
                applied: view.applied,
                command_history: list,
                digest,
                sessions_digest: sessions,
            };
            self.checks.on_applied(view.id, progress)?;
            if self.checks.is_mid_entry(progress) {
                coverage.add(Mark::InParts);
            }
        }
        let limit = self.conditions.waiting_bytes;
        let waiting = (
            self.nodes[node].waiting_clients(),
            self.conditions.clients + self.own_batches.len() + self.impatience.abandoned.len(),
        );
        let load = server.queue_lengths();
        check_load(view.id, &load, limit, waiting)?;
        if load.reads_awaiting_no_op > 0 {
            coverage.add(Mark::ReadHeld);
        }
        self.check_witness(node, turn)?;
        self.check_traffic(node, turn)?;
        self.digest(node, turn);
        self.note_election(node, turn)?;
        self.check_recovery(node, turn)
    }

    fn digest(&mut self, node: usize, turn: &TurnResult) {
        let Some(replica) = self.nodes[node].replica() else { return };
        let (id, term, last, commit) =
            (replica.id, replica.term(), replica.log().last(), replica.commit_index());
        for number in [id.0, term.0, last.term.0, last.index.0, commit.0, turn.inputs, self.now] {
            self.report.digest =
                crate::recording_machine::extend_hash(self.report.digest, &number.to_le_bytes());
        }
        let (role, decisions) = (turn.role, &turn.decisions);
        self.trace(|| format!("n{id}@{term} {role} last={last} commit={commit} {decisions:?}"));
    }
}

fn states_members(entry: &Entry) -> bool {
    matches!(entry.payload, Payload::Members(_))
}

fn is_read(batch: &Batch) -> bool {
    batch.stale != Some(ANY_STALENESS) && !batch.operations.iter().any(Operation::is_command)
}

/// Notes where the entry's first command is written. If that was written before, in an earlier
/// term, another entry has replaced it there.
fn note_commands(
    placed: &mut Vec<LogPosition>,
    coverage: &mut crate::coverage::Coverage,
    entry: &Entry,
) {
    let Payload::Batch(items) = &entry.payload else { return };
    let Some(Item::Command(command)) = split_origin(items).1.first() else { return };
    let number = number_of(command) as usize;
    if placed.len() <= number {
        placed.resize(number + 1, LogPosition::ZERO);
    }
    if placed[number] == LogPosition::ZERO {
        placed[number] = entry.position;
    } else if placed[number].term < entry.position.term {
        placed[number] = entry.position;
        coverage.add(Mark::Replaced);
    }
}
