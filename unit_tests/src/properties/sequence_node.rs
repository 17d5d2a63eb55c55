//! A node among hostile peers, behind the production gate. Tests change the server only by events.

use std::collections::BTreeMap;

use bytes::Bytes;
use messages::{
    AppendEntries, Boot, ClusterId, Content as Said, Entry, Envelope, ForwardOutcome, ForwardReply,
    LogIndex, LogPosition, LogTime, Message, NodeId, NotAppended, Payload, Term,
};
use servers::group::api::{ANY_STALENESS, Token};
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::group::outbox::Parcel;
use servers::group::server::{Event, Server, ServerSettings};
use servers::peers::gate::Gate;
use servers::transport::Lane;
use states::{Config, Micros, Role, Time, WallTime};

use super::Choices;
use super::hostile::{self, Near};
use super::peer_sequence::Witnessed;
use super::sequence_checks::{Checks, Turned};
use super::written_log::{Content, fate};
use crate::driver::{Driver, Setup, envelope, peer};
use crate::snapshot_files::OWNER;

const CLUSTER: ClusterId = OWNER.cluster;
const OWN: NodeId = OWNER.node;
/// The id of a node outside the cluster.
const STRANGER: u64 = 99;

/// Node 1 with its disk, its gate and its peers' messages.
pub struct Node {
    /// The states of the log, one for each batch; after a crash the disk holds one of them.
    pub line: Vec<Content>,
    /// The index in `line` of the newest state that was synced.
    pub promised: usize,
    driver: Driver<Witnessed>,
    gate: Gate,
    /// The newest incarnation that each peer used.
    incarnations: BTreeMap<u64, u64>,
    /// Messages that left for peers, oldest first.
    left: Vec<(NodeId, Envelope)>,
    /// The last received frame with nothing but replies.
    replies: Option<Vec<u8>>,
    /// Whether the transport drops the frames of the next turn.
    refusing: bool,
    next_token: u64,
    round: u64,
    copy: u64,
    wanted: u64,
}

impl Node {
    /// Creates the cluster and starts node 1 for the first time.
    pub fn start(size: u64) -> Node {
        // Small limits, so that short runs reach them.
        let config = Config {
            append_bytes: 200,
            window_messages: 2,
            uncommitted_bytes: 600,
            ..Config::default()
        };
        let settings = ServerSettings { apply_budget: 3, ..ServerSettings::default() };
        let setup = Setup { config, ..Setup::new(size, settings) };
        Node {
            line: vec![Content::default()],
            promised: 0,
            driver: Driver::start(setup.empty_disk(), setup, Time(1_000_000)),
            gate: Gate::new(CLUSTER, OWN),
            incarnations: BTreeMap::new(),
            left: Vec::new(),
            replies: None,
            refusing: false,
            next_token: 0,
            round: 0,
            copy: 0,
            wanted: 0,
        }
    }

    /// Returns the server.
    pub fn server(&self) -> &Server<Witnessed> {
        &self.driver.server
    }

    fn pass(&mut self, micros: u64) {
        self.driver.now = self.driver.now + Micros(micros);
    }

    /// Elects node 1 by the votes of honest peers.
    pub fn lead(&mut self, checks: &mut Checks) {
        self.pass(450_000);
        for _ in 0..6 {
            self.turn(checks);
            self.sync(checks);
            self.turn(checks);
            for _ in 0..self.left.len() {
                self.hear_honest_answers(&mut Choices::new(&[]));
            }
        }
        self.turn(checks);
    }

    /// Makes node 1 a follower of node 2 with three entries, two of them committed.
    pub fn follow(&mut self, checks: &mut Checks) {
        let entry = |index| Entry {
            position: LogPosition::new(index, 1),
            time: LogTime(index),
            payload: Payload::NoOp,
        };
        let request = AppendEntries {
            previous: LogPosition::ZERO,
            entries: (1..=3).map(entry).collect(),
            commit: LogIndex(2),
        };
        let message = Message::AppendEntries(request);
        self.say(2, 1 << 32, &[envelope(Said::Raft { term: Term(1), message })]);
        self.turn(checks);
        self.sync(checks);
        self.turn(checks);
    }

    /// A power failure and a restart: unsynced data may be lost, synced data must be there.
    pub fn lose_power(&mut self, choices: &mut Choices) {
        self.driver.setup.seed += 1;
        self.pass(1_000_000);
        self.driver.restart(|| fate(choices));
        let replica = self.server().replica();
        let entries =
            replica.log().entries_within_bytes(LogIndex(1), usize::MAX).cloned().collect();
        let found = Content { hard_state: replica.hard_state(), entries };
        let place = self.line[self.promised..].iter().rposition(|state| *state == found);
        self.promised += place.expect("what was promised is there, or more of what was written");
        self.line.truncate(self.promised + 1);
        self.gate = Gate::new(CLUSTER, OWN);
        self.left.clear();
        (self.replies, self.refusing, self.next_token) = (None, false, 0);
    }

    fn near(&self) -> Near {
        let replica = self.server().replica();
        let commit = replica.commit_index();
        let position = |index: LogIndex| {
            replica.log().entry_in_memory(index).map_or(LogPosition::ZERO, |entry| entry.position)
        };
        Near {
            term: replica.term().0,
            last: replica.log().last(),
            commit: position(commit),
            before: position(LogIndex(commit.0.saturating_sub(1))),
            leads: self.server().state().role() == Role::Leader,
            round: self.round,
            copy: self.copy,
            time: replica.log().last_entry_time().0,
            wanted: self.wanted,
        }
    }

    /// Delivers a frame to the gate; returns whether the gate accepted it.
    fn arrive(&mut self, frame: &[u8]) -> bool {
        let Some((from, incarnation, envelopes)) = self.gate.admit(&Bytes::copy_from_slice(frame))
        else {
            return false;
        };
        self.driver.inbox.push(Event::Envelopes { from, incarnation, envelopes });
        true
    }

    fn say(&mut self, from: u64, incarnation: u64, envelopes: &[Envelope]) {
        let peer = Gate::new(CLUSTER, NodeId(from));
        let frame = peer.encode_frame(Boot(incarnation), OWN, Lane::Control, envelopes);
        if !self.arrive(&frame) {
            return;
        }
        let newest = self.incarnations.entry(from).or_insert(incarnation);
        *newest = incarnation.max(*newest);
        let is_reply = |it: &Envelope| match &it.content {
            Said::Raft { message, .. } => message.is_reply(),
            _ => false,
        };
        if !envelopes.is_empty() && envelopes.iter().all(is_reply) {
            self.replies = Some(frame);
        }
    }

    fn incarnation_of(&self, peer: u64) -> u64 {
        self.incarnations.get(&peer).copied().unwrap_or(1 << 32)
    }

    /// Delivers a frame of any sender with any envelopes.
    pub fn hear_anything(&mut self, choices: &mut Choices) {
        let from = match choices.below(16) {
            14 => STRANGER,
            15 => OWN.0,
            other => 2 + other as u64 % self.driver.setup.size.max(2),
        };
        let mut incarnation = self.incarnation_of(from);
        if choices.one_in(16) {
            incarnation = hostile::number(choices, incarnation);
        }
        let near = self.near();
        let envelopes: Vec<Envelope> =
            (0..=choices.below(3)).map(|_| hostile::envelope(choices, &near)).collect();
        self.say(from, incarnation, &envelopes);
    }

    /// Answers the oldest messages as an honest peer would.
    pub fn hear_honest_answers(&mut self, choices: &mut Choices) {
        let count = (1 + choices.below(8)).min(self.left.len());
        for (to, request) in self.left.drain(..count).collect::<Vec<_>>() {
            if let Some(answer) = answer(&request.content, self.driver.wall(), choices) {
                self.say(to.0, self.incarnation_of(to.0), &[envelope(answer)]);
            }
        }
    }

    /// Delivers the last replies again, several times, while nothing else happens. They may cause
    /// new messages only the first time.
    pub fn hear_again(&mut self, choices: &mut Choices, checks: &mut Checks) {
        let Some(frame) = self.replies.clone() else { return };
        self.calm_down(checks);
        if !self.arrive(&frame) {
            return;
        }
        self.calm_down(checks);
        for _ in 0..=choices.below(3) {
            assert!(self.arrive(&frame), "what entered once enters again");
            let turned = self.turn(checks);
            assert!(!turned.starts_something(), "old news send more: {turned:?}");
            checks.marks.insert("a frame came twice");
        }
    }

    /// Executes turns, without time passing, until one sends no requests.
    fn calm_down(&mut self, checks: &mut Checks) {
        let mut turns = 0;
        while self.turn(checks).starts_something() {
            turns += 1;
            assert!(turns < 200, "it goes on sending though nothing happens");
        }
    }

    /// Delivers a frame that may name another cluster or receiver and have a wrong byte.
    pub fn hear_garbage(&mut self, choices: &mut Choices) {
        let near = self.near();
        let envelopes = [hostile::envelope(choices, &near)];
        let (cluster, to) = (choices.one_of(&[7, 8]), choices.one_of(&[1, 2]));
        let peer = Gate::new(ClusterId(cluster), NodeId(2));
        let mut frame =
            peer.encode_frame(Boot(self.incarnation_of(2)), NodeId(to), Lane::Log, &envelopes);
        let at = choices.below(frame.len());
        frame[at] ^= choices.byte();
        self.arrive(&frame);
    }

    /// The transport may drop the frames of the next turn.
    pub fn refuse_to_send(&mut self, choices: &mut Choices) {
        self.refusing = !choices.one_in(2);
    }

    /// A client sends a batch.
    pub fn ask(&mut self, choices: &mut Choices) {
        let operations = hostile::operations(choices);
        let stale = choices.one_in(4) && !operations.iter().any(|each| each.is_command());
        self.driver.submit(Token(self.next_token), operations, stale.then_some(ANY_STALENESS));
        self.next_token += 1;
    }

    /// Time passes.
    pub fn wait(&mut self, choices: &mut Choices) {
        let spans = [1_000, 20_000, 50_000, 300_000, 450_000, 3_000_000, 3_600_000_000];
        self.pass(choices.one_of(&spans));
    }

    /// Executes a turn with all events since the last one.
    pub fn turn(&mut self, checks: &mut Checks) -> Turned {
        let mut turned = Turned::of(&self.driver.inbox);
        let refusing = std::mem::take(&mut self.refusing);
        let output = self.driver.turn_with(&|_| refusing, &|_| {});
        self.driver.write();
        (turned.replies, turned.decisions) = (output.replies, output.decisions);
        turned.refused = self.gate.refused().total();
        for (to, lane, envelopes) in &output.sends {
            self.gate.encode_frame(Boot(1), *to, *lane, envelopes);
        }
        turned.sends = unpack(output.sends);
        for job in output.jobs {
            if let Some(write) = &job.write {
                self.line.push(after(&self.line[self.line.len() - 1], write));
            }
            turned.promises.extend(unpack(job.messages_after_sync));
        }
        if !refusing {
            self.leave(turned.sends.clone());
        }
        for task in std::mem::take(&mut self.driver.tasks) {
            self.perform(task, checks);
        }
        checks.on_turn(self, &turned);
        turned
    }

    /// Stores a received part of a snapshot; the server learns of the result in the next turn.
    fn perform(&mut self, task: BackgroundTask, checks: &mut Checks) {
        let (bytes, end) = match &task {
            BackgroundTask::Store { part, .. } => {
                (part.bytes.len() as u64, part.offset.wrapping_add(part.bytes.len() as u64))
            }
            BackgroundTask::Abandon(_) => return assert!(self.driver.perform(task).is_none()),
            _ => panic!("nothing that it was sent is a snapshot, and its log is short"),
        };
        let Some(Event::Background(BackgroundEvent::Stored { stored, .. })) =
            self.driver.perform(task)
        else {
            panic!("a part was stored")
        };
        assert_eq!(stored.whole, None, "any bytes are no snapshot");
        let mark = match &stored.lost {
            Some(_) => "what was received of a snapshot was thrown away",
            None if bytes > 0 && stored.wanted == end => "a part of a snapshot was stored",
            None => "a part of a snapshot that does not follow was not",
        };
        checks.marks.insert(mark);
    }

    /// The writer syncs and releases the promises that waited for it.
    pub fn sync(&mut self, checks: &mut Checks) {
        let promises = unpack(self.driver.sync());
        self.promised = self.line.len() - 1;
        promises.iter().for_each(|(to, envelope)| checks.on_promise(*to, envelope));
        self.leave(promises);
    }

    fn leave(&mut self, sends: Vec<(NodeId, Envelope)>) {
        for (_, envelope) in &sends {
            match &envelope.content {
                Said::Raft { message: Message::Heartbeat(beat), .. } => self.round = beat.round.0,
                Said::Forward(forward) => self.copy = forward.request_id,
                Said::SnapshotPartReply(reply) => self.wanted = reply.next_offset,
                _ => {}
            }
        }
        self.left.extend(sends);
    }
}

/// A log after another write; entries replace everything from the first of them on (paper, section
/// 5.3).
fn after(before: &Content, write: &states::Write) -> Content {
    let mut after = Content { hard_state: write.hard_state, entries: before.entries.clone() };
    if let Some(first) = write.entries.first() {
        after.entries.truncate(first.position.index.0 as usize - 1);
        after.entries.extend(write.entries.iter().cloned());
    }
    after
}

fn unpack(parcels: Vec<Parcel>) -> Vec<(NodeId, Envelope)> {
    let addressed = |(to, _, envelopes): Parcel| envelopes.into_iter().map(move |it| (to, it));
    parcels.into_iter().flat_map(addressed).collect()
}

fn answer(request: &Said, wall: WallTime, choices: &mut Choices) -> Option<Said> {
    match request {
        Said::Raft { term, message } => peer::consent(*term, message, wall),
        Said::Forward(forward) => {
            let outcome = if choices.one_in(3) {
                ForwardOutcome::NotAppended(NotAppended::NotLeader)
            } else {
                let reply = |_| Bytes::from_static(b"+OK\r\n");
                ForwardOutcome::Done(forward.operations.iter().map(reply).collect())
            };
            Some(Said::ForwardReply(ForwardReply { request_id: forward.request_id, outcome }))
        }
        _ => None,
    }
}
