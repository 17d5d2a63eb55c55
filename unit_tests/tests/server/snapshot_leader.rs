//! A server that leads two others. It has a snapshot, and the third node needs it. The test
//! controls the other nodes' messages and the reads of the snapshot's file. The server becomes
//! leader by an election, not by setting its role.

use messages::{
    AppendEntriesReply, AppendOutcome, Boot, Content, Envelope, GroupId, Heartbeat, HeartbeatReply,
    Level, LogIndex, LogPosition, Membership, Message, NodeId, PreVoteReply, RequestVoteReply,
    Round, SnapshotPart, SnapshotPartReply, Term,
};
use servers::group::apply::sessions::Sessions;
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::group::server::{Event, Server, Settings};
use states::{Config, Decision, HardState, Log, Micros, Replica, Role, Time, WallTime};
use unit_tests::counter::Counter;
use unit_tests::snapshot_files::{at, meta};

/// The node whose log equals the leader's.
pub const VOTER: NodeId = NodeId(2);
/// The node whose log is empty.
pub const NEEDY: NodeId = NodeId(3);

/// A read of the snapshot's file that the leader has requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub offset: u64,
    pub length: usize,
}

pub struct Leading {
    server: Server<Counter>,
    now: Time,
    events: Vec<Event>,
    /// Parts of the snapshot sent since the last call of [`Leading::parts`].
    pub sent: Vec<SnapshotPart>,
    /// Reads of the snapshot's file that the leader waits for.
    pub wanted: Vec<Wanted>,
    pub decisions: Vec<Decision>,
}

impl Leading {
    /// The last position that the snapshot covers.
    pub fn snapshot() -> LogPosition {
        at(5, 1)
    }

    /// A leader with a snapshot of `size` bytes. The node `NEEDY` needs entries that the log no
    /// longer holds, and the leader has just asked how much of the snapshot it has.
    pub fn with_snapshot_of(size: u64, settings: Settings) -> Leading {
        let meta = meta(Leading::snapshot());
        let membership = Membership::of([1, 2, 3].map(NodeId));
        let log = Log::recovered_after(&meta, Vec::new());
        let hard_state = HardState { term: Term(1), ..HardState::NEW };
        let config = Config::default();
        let replica =
            Replica::recovered(NodeId(1), membership, config, 1, hard_state, Some(meta), log);
        let settings = Settings { boot: Boot(1 << 32), ..settings };
        let fresh = (Counter::default(), Sessions::default());
        let now = Time(10_000_000);
        let mut node = Leading {
            server: Server::new(settings, replica, fresh, size, now, WallTime(now.0)),
            now,
            events: Vec::new(),
            sent: Vec::new(),
            wanted: Vec::new(),
            decisions: Vec::new(),
        };
        while node.sent.is_empty() {
            node.wait();
        }
        assert_eq!(node.server.leadership().role, Role::Leader);
        node
    }

    pub fn term(&self) -> Term {
        self.server.replica().term()
    }

    /// Executes a turn, and lets the other nodes answer.
    pub fn turn(&mut self) {
        let events = std::mem::take(&mut self.events);
        self.server.receive(self.now, WallTime(self.now.0), events);
        self.server.apply();
        let outbox = self.server.outbox();
        let jobs = std::mem::take(&mut outbox.jobs);
        let mut parcels = outbox.sends.take();
        self.decisions.append(&mut outbox.decisions);
        for task in outbox.tasks.drain(..) {
            let BackgroundTask::Read { to: NEEDY, position, offset, length } = task else {
                continue;
            };
            assert_eq!(position, Leading::snapshot());
            self.wanted.push(Wanted { offset, length });
        }
        for job in jobs {
            self.events.extend(job.write.map(|write| Event::Written(write.id)));
            parcels.extend(job.promises);
        }
        for (to, _, envelopes) in parcels {
            for envelope in envelopes {
                self.on_sent(to, envelope.content);
            }
        }
    }

    fn on_sent(&mut self, to: NodeId, content: Content) {
        match content {
            Content::Raft { term, message } => {
                if !message.is_reply() {
                    let message = answer(to, term, message);
                    self.hear(to, Content::Raft { term, message });
                }
            }
            Content::SnapshotPart(part) => {
                assert_eq!(to, NEEDY);
                self.sent.push(part);
            }
            other => panic!("not of a leader that nobody asks: {other:?}"),
        }
    }

    /// Advances the time to the server's deadline, unless an answer waits, and executes a turn.
    pub fn wait(&mut self) {
        if self.events.is_empty() {
            let due = self.server.deadline().expect("there is always a heartbeat to come");
            self.now = self.now.max(due);
        }
        self.turn();
    }

    /// Lets this time pass, with all turns that the server asks for.
    pub fn pass(&mut self, millis: u64) {
        let end = self.now + Micros(millis * 1_000);
        while !self.events.is_empty() || self.server.deadline().is_some_and(|due| due <= end) {
            self.wait();
        }
        self.now = end;
    }

    fn hear(&mut self, from: NodeId, content: Content) {
        let envelopes = vec![Envelope { group: GroupId(0), content }];
        self.events.push(Event::Envelopes { from, boot: Boot(1), envelopes });
    }

    /// The node `NEEDY` reports how many bytes it has.
    pub fn has_taken(&mut self, wanted: u64) {
        let position = Leading::snapshot();
        self.hear(NEEDY, Content::SnapshotPartReply(SnapshotPartReply { position, wanted }));
        self.turn();
    }

    /// The node `VOTER` sends a heartbeat as leader of the next term.
    pub fn hear_new_leader(&mut self) {
        let term = Term(self.term().0 + 1);
        let heartbeat = Heartbeat::new(Round(1), LogIndex(0));
        self.hear(VOTER, Content::Raft { term, message: Message::Heartbeat(heartbeat) });
    }

    /// Answers the oldest read with these bytes, or with `None` if the snapshot is gone. Executes
    /// no turn.
    pub fn read(&mut self, bytes: Option<Vec<u8>>) {
        let Wanted { offset, .. } = self.wanted.remove(0);
        let position = Leading::snapshot();
        self.events.push(Event::Background(BackgroundEvent::Read {
            to: NEEDY,
            position,
            offset,
            bytes,
        }));
    }

    /// Answers all reads, and executes a turn that sends the parts.
    pub fn read_all(&mut self) {
        while let Some(Wanted { length, .. }) = self.wanted.first().copied() {
            self.read(Some(vec![7; length]));
        }
        self.turn();
    }

    /// Offset and length of each part sent since the last call.
    pub fn parts(&mut self) -> Vec<(u64, usize)> {
        self.sent.drain(..).map(|part| (part.offset, part.bytes.len())).collect()
    }
}

/// The answer of another node to a message.
fn answer(node: NodeId, term: Term, message: Message) -> Message {
    match message {
        Message::PreVote(ask) => Message::PreVoteReply(PreVoteReply {
            proposed: ask.proposed,
            granted: true,
            round: ask.round,
        }),
        Message::RequestVote(_) => {
            let (granted, level) = (true, Level::NEWEST);
            Message::RequestVoteReply(RequestVoteReply {
                request_term: term,
                granted,
                wall: 0,
                level,
                request_last: LogPosition::ZERO,
            })
        }
        Message::Heartbeat(heartbeat) => {
            let (round, level) = (heartbeat.round, Level::NEWEST);
            Message::HeartbeatReply(HeartbeatReply { round, full: false, level, wall: 0 })
        }
        Message::AppendEntries(append) => {
            let last = append.entries.last().map_or(append.previous, |entry| entry.position);
            let outcome = match node {
                NEEDY => AppendOutcome::Mismatched {
                    rejected: append.previous.index,
                    try_at: LogPosition::ZERO,
                },
                _ => AppendOutcome::Matched(last.index),
            };
            Message::AppendEntriesReply(AppendEntriesReply { outcome })
        }
        other => panic!("nobody answers {other:?}"),
    }
}
