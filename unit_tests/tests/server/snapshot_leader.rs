//! A server that leads two others. It has a snapshot, and the third node needs it. The test
//! controls the other nodes' messages and the reads of the snapshot's file. The server becomes
//! leader by an election, not by setting its role.

use messages::{
    AppendEntriesReply, AppendOutcome, Boot, Content, LogPosition, Message, NodeId, SnapshotPart,
    SnapshotPartReply, Term,
};
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::group::server::{Event, ServerSettings};
use servers::storage::snapshot_files::InstalledSnapshot;
use states::{Decision, Micros, Role, State, Time};
use unit_tests::counter::Counter;
use unit_tests::driver::{Driver, peer};
use unit_tests::snapshot_files::{at, receive_snapshot};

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
    driver: Driver<Counter>,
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
    pub fn with_snapshot_of(size: u64, settings: ServerSettings) -> Leading {
        let position = Leading::snapshot();
        let mut driver = Driver::with_snapshot(position.index.0, settings);
        // The test answers all reads of the file, so the size need only be reported.
        let mut whole = receive_snapshot(VOTER, position).1.whole.expect("all of it");
        whole.size = size;
        let in_place = InstalledSnapshot { whole, obsolete: Vec::new() };
        driver.inbox.push(Event::Background(BackgroundEvent::InstalledSnapshot(in_place)));
        let mut node =
            Leading { driver, sent: Vec::new(), wanted: Vec::new(), decisions: Vec::new() };
        while node.sent.is_empty() {
            node.wait();
        }
        assert_eq!(node.driver.server.leadership().role, Role::Leader);
        node
    }

    pub fn now(&self) -> Time {
        self.driver.now
    }

    pub fn state(&self) -> &State {
        self.driver.server.state()
    }

    pub fn term(&self) -> Term {
        self.driver.server.replica().term()
    }

    /// Executes a turn, and lets the other nodes answer.
    pub fn turn(&mut self) {
        let output = self.driver.turn();
        self.decisions.extend(output.decisions);
        for task in self.driver.tasks.drain(..) {
            let BackgroundTask::Read { to: NEEDY, position, offset, length } = task else {
                continue;
            };
            assert_eq!(position, Leading::snapshot());
            self.wanted.push(Wanted { offset, length });
        }
        for (to, _, envelopes) in output.sends.into_iter().chain(self.driver.sync()) {
            for envelope in envelopes {
                self.on_sent(to, envelope.content);
            }
        }
    }

    fn on_sent(&mut self, to: NodeId, content: Content) {
        match content {
            Content::Raft { term, message: Message::AppendEntries(append) } if to == NEEDY => {
                let (rejected, try_at) = (append.previous.index, LogPosition::ZERO);
                let outcome = AppendOutcome::Mismatched { rejected, try_at };
                let message = Message::AppendEntriesReply(AppendEntriesReply { outcome });
                self.hear(to, Content::Raft { term, message });
            }
            Content::Raft { message, .. } if message.is_reply() => {}
            Content::Raft { term, message } => {
                let reply = peer::consent(term, &message, self.driver.wall());
                self.hear(to, reply.unwrap_or_else(|| panic!("nobody answers {message:?}")));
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
        if self.driver.inbox.is_empty() {
            let due = self.driver.server.deadline().expect("there is always a heartbeat to come");
            self.driver.now = self.driver.now.max(due);
        }
        self.turn();
    }

    /// Lets this time pass, with all turns that the server asks for.
    pub fn pass(&mut self, millis: u64) {
        let end = self.driver.now + Micros(millis * 1_000);
        while !self.driver.inbox.is_empty()
            || self.driver.server.deadline().is_some_and(|due| due <= end)
        {
            self.wait();
        }
        self.driver.now = end;
    }

    fn hear(&mut self, from: NodeId, content: Content) {
        self.driver.deliver(from, Boot(1), vec![content]);
    }

    /// The node `NEEDY` reports how many bytes it has.
    pub fn has_taken(&mut self, wanted: u64) {
        let position = Leading::snapshot();
        self.hear(
            NEEDY,
            Content::SnapshotPartReply(SnapshotPartReply { position, next_offset: wanted }),
        );
        self.turn();
    }

    /// The node `VOTER` sends a heartbeat as leader of the next term.
    pub fn hear_new_leader(&mut self) {
        self.hear(VOTER, peer::heartbeat(self.term().next()));
    }

    /// Answers the oldest read with these bytes, or with `None` if the snapshot is gone. Executes
    /// no turn.
    pub fn read(&mut self, bytes: Option<Vec<u8>>) {
        let Wanted { offset, .. } = self.wanted.remove(0);
        let position = Leading::snapshot();
        let read = BackgroundEvent::Read { to: NEEDY, position, offset, bytes };
        self.driver.inbox.push(Event::Background(read));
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
