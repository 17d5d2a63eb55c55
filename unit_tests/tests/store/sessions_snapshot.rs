//! A snapshot contains the sessions and the state machine. A command that took effect before a
//! snapshot takes none after it, on the node that took the snapshot and on one that installs it.

use bytes::Bytes;
use messages::{
    ClusterId, CommandNumber, Entry, Item, Level, LogPosition, LogTime, Membership, NodeId,
    Operation, Payload, SessionId, SnapshotMeta,
};
use servers::background::tasks;
use servers::group::api::Token;
use servers::group::apply::applier::{Applier, FinishedRequest};
use servers::group::apply::sessions::{Limits, SessionAnswer, Sessions};
use servers::group::requests::pending::{Request, Requester, Requests};
use servers::group::snapshots::ReplicatedState;
use servers::machine::StateMachine;
use servers::storage::snapshot_files::{SnapshotFiles, SnapshotResult, Whole};
use simulation::SimulatedDisk;
use states::{Log, Micros, Time};
use store::{Store, arguments};

const LIMITS: Limits = Limits { idle: Micros(1_000_000), sessions: 3, bytes: 1 << 20 };

/// The session opened by the first item of entry 1.
const SESSION: SessionId = SessionId(1024);

fn empty() -> ReplicatedState<Store> {
    (Store::new(), Sessions::new(LIMITS))
}

fn words(line: &str) -> Bytes {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    arguments::encode(words).into()
}

fn numbered(number: u64, line: &str) -> Item {
    Item::SessionCommand { session: SESSION, number: CommandNumber(number), command: words(line) }
}

fn outcome(number: u64) -> Item {
    Item::QueryOutcome { session: SESSION, number: CommandNumber(number) }
}

/// The operation that a client sends to get this item into the log.
fn asked(item: &Item) -> Operation {
    match item.clone() {
        Item::Command(command) => Operation::Command(command),
        Item::SessionCommand { session, number, command } => {
            Operation::Session { session, number, command }
        }
        Item::OpenSession => Operation::OpenSession,
        Item::QueryOutcome { session, number } => Operation::Outcome { session, number },
        Item::CloseSession(session) => Operation::CloseSession(session),
        Item::Origin(_) | Item::RaiseApplicationVersion(_) => unreachable!("no client sends one"),
    }
}

fn shown(reply: &[u8]) -> String {
    match SessionAnswer::read(reply) {
        Some(SessionAnswer::Reply(reply)) => String::from_utf8_lossy(reply).trim_end().to_owned(),
        Some(answer) => format!("{answer:?}"),
        None => panic!("no answer of a session: {reply:?}"),
    }
}

/// A log, and the state after the applied part of it.
struct Replica {
    log: Log,
    applier: Applier<Store>,
}

impl Replica {
    fn new() -> Replica {
        Replica { log: Log::default(), applier: Applier::new(empty(), None) }
    }

    /// Applies the items as the next entry, `after` microseconds later; returns the answers.
    fn run(&mut self, items: &[Item], after: u64) -> Vec<String> {
        let last = self.log.last();
        let position = LogPosition::new(last.index.0 + 1, 1);
        let time = LogTime(self.log.time_at(last.index).unwrap_or_default().0 + after);
        self.log.append(Entry { position, time, payload: Payload::Batch(items.into()) });
        let operations = items.iter().map(asked).collect();
        let request = Request::new(Requester::Client(Token(1)), operations, Time(0), Time(1));
        let mut requests = Requests::new(usize::MAX);
        self.applier.wait_for(position, requests.add(request).expect("there is room"));
        let finished = self.applier.apply(&self.log, &requests, position.index, 100, LogTime(0));
        let [FinishedRequest::Applied { replies, .. }] = &finished[..] else {
            panic!("{finished:?}")
        };
        replies.iter().map(|reply| shown(reply)).collect()
    }

    /// Takes a snapshot, and returns a replica that has installed it and has nothing else.
    fn successor(&mut self) -> Replica {
        let position = self.log.last();
        let time = self.log.time_at(position.index).expect("an entry");
        let membership = Membership::of([NodeId(1)]).into();
        let meta = SnapshotMeta {
            position,
            time,
            membership,
            level: Level::FIRST,
            wall: 0,
            fences: Vec::new(),
            roles: Default::default(),
        };
        let mut snapshot_files = SnapshotFiles::new(SimulatedDisk::new(), ClusterId(7));
        let chunks = self.applier.snapshot().expect("no entry is half applied");
        snapshot_files.begin_snapshot(&meta, chunks).expect("a healthy disk");
        let whole = written(&mut snapshot_files);
        let restored =
            tasks::restore_snapshot(&mut snapshot_files, &whole, empty()).expect("a healthy disk");
        let mut applier = Applier::new(empty(), None);
        let waited = applier.install(restored.expect("its own snapshot"), &meta);
        assert_eq!(waited, []);
        Replica { log: Log::recovered_after_snapshot(&meta, Vec::new()), applier }
    }
}

fn written(snapshot_files: &mut SnapshotFiles<SimulatedDisk>) -> Whole {
    let taken =
        std::iter::from_fn(|| Some(snapshot_files.write_next_chunk().expect("a healthy disk")))
            .flatten()
            .next();
    taken.and_then(SnapshotResult::complete_file).expect("there is room")
}

fn assert_alike(one: &Replica, other: &Replica) {
    assert_eq!(one.applier.applied(), other.applier.applied());
    assert_eq!(one.applier.machine().digest(), other.applier.machine().digest());
    assert_eq!(one.applier.sessions().digest(), other.applier.sessions().digest());
}

#[test]
fn a_command_from_before_a_snapshot_is_answered_again_and_not_applied_again() {
    let mut first = Replica::new();
    assert_eq!(first.run(&[Item::OpenSession], 0), ["Opened(SessionId(1024))"]);
    let before = [numbered(1, "incr a"), numbered(2, "append b xyz"), outcome(3)];
    assert_eq!(first.run(&before, 10), [":1", ":3", "Closed"]);

    let mut second = first.successor();
    assert_alike(&first, &second);
    let again = [numbered(2, "append b xyz"), numbered(1, "incr a"), numbered(3, "incr a")];
    let more = [outcome(1), numbered(4, "incr a"), numbered(5, "get b")];
    for replica in [&mut first, &mut second] {
        assert_eq!(replica.run(&again, 10), [":3", ":1", "Closed"]);
        assert_eq!(replica.run(&more, 10), [":1", ":2", "$3\r\nxyz"]);
    }
    assert_alike(&first, &second);
    assert_alike(&first, &second.successor());
}

/// Sessions end by log time and by limits, with and without a snapshot in between.
#[test]
fn sessions_end_after_a_snapshot_when_they_would_have_without_one() {
    for (after, ends) in [(LIMITS.idle.0, false), (LIMITS.idle.0 + 1, true)] {
        let mut first = Replica::new();
        first.run(&[Item::OpenSession], 0);
        first.run(&[numbered(1, "incr a")], 5);
        first.run(&[Item::OpenSession, Item::OpenSession], after / 2);
        let mut second = first.successor();
        let expected = if ends { "NoSession" } else { ":1" };
        for replica in [&mut first, &mut second] {
            assert_eq!(replica.run(&[numbered(1, "incr a")], after - after / 2), [expected]);
            let open = vec![Item::OpenSession; 3];
            replica.run(&open, 1); // more than the limit: the longest unused sessions end
            assert_eq!(replica.run(&[numbered(2, "incr a")], 1), ["NoSession"]);
        }
        assert_alike(&first, &second);
    }
}
