//! A cluster of one server, without threads, whose snapshots are written step by step as the test
//! asks.

use bytes::Bytes;
use messages::{Boot, LogIndex, LogPosition, Membership, NodeId, Operation};
use servers::group::api::{Batch, Outcome, Token};
use servers::group::apply::sessions::Sessions;
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::group::server::{Event, Server, Settings};
use servers::storage::snapshot_files::{InPlace, SnapshotFiles, Taken, Whole};
use simulation::SimulatedDisk;
use states::{Config, HardState, Log, Micros, Replica, Role, Time, WallTime};
use unit_tests::counter::Counter;
use unit_tests::snapshot_files::{OWNER, part, snapshot_of};

/// The only node of its cluster.
pub struct Alone {
    pub server: Server<Counter>,
    snapshot_files: SnapshotFiles<SimulatedDisk>,
    now: Time,
    events: Vec<Event>,
    tasks: Vec<BackgroundTask>,
    token: u64,
    /// Number of jobs that have written the superblock.
    pub superblock_writes: usize,
}

impl Alone {
    /// A leader that has applied its no-op entry, and takes a snapshot after this many bytes of
    /// log.
    pub fn with_snapshot_bytes(snapshot_bytes: u64) -> Alone {
        let mut node = Alone::started(Settings { snapshot_bytes, ..Settings::default() });
        while node.server.leadership().role != Role::Leader || node.server.applied() == LogIndex(0)
        {
            node.now = node.server.deadline().map_or(node.now, |due| node.now.max(due));
            node.turn();
        }
        node
    }

    /// A server before its first turn.
    pub fn started(settings: Settings) -> Alone {
        let membership = Membership::of([NodeId(1)]);
        let log = Log::recovered(Vec::new());
        let pinned_bytes = usize::try_from(4 * settings.snapshot_bytes).expect("a small number");
        let config = Config { pinned_bytes, ..Config::default() };
        let hard_state = HardState::default();
        let replica = Replica::recovered(NodeId(1), membership, config, 1, hard_state, None, log);
        let settings = Settings { boot: Boot(1 << 32), ..settings };
        let fresh = (Counter::default(), Sessions::default());
        let now = Time(10_000_000);
        Alone {
            server: Server::new(settings, replica, fresh, 0, now, WallTime(now.0)),
            snapshot_files: SnapshotFiles::new(SimulatedDisk::new(), OWNER.cluster),
            now,
            events: Vec::new(),
            tasks: Vec::new(),
            token: 0,
            superblock_writes: 0,
        }
    }

    /// Executes a turn; the log's disk finishes its writes at once.
    pub fn turn(&mut self) {
        let events = std::mem::take(&mut self.events);
        self.server.receive(self.now, WallTime(self.now.0), events);
        self.server.apply();
        let outbox = self.server.outbox();
        let jobs = std::mem::take(&mut outbox.jobs);
        self.tasks.append(&mut outbox.tasks);
        for (_, outcome) in outbox.replies.drain(..) {
            assert!(matches!(outcome, Outcome::Done { .. }), "{outcome:?}");
        }
        self.superblock_writes += jobs.iter().filter(|job| job.lineage.is_some()).count();
        let written = jobs.into_iter().filter_map(|job| Some(Event::Written(job.write?.id)));
        self.events.extend(written);
    }

    /// Applies this number of commands of about 200 bytes, each in its own entry.
    pub fn apply(&mut self, count: u64) {
        for _ in 0..count {
            self.token += 1;
            let operations = vec![Operation::Command(Bytes::from(vec![b'x'; 200]))];
            let batch = Batch { arrived: self.now, operations, stale: None };
            self.events.push(Event::batch(Token(self.token), batch));
            self.now = self.now + Micros(1_000);
            self.turn();
            self.turn(); // the entry is durable
        }
    }

    /// Lets time pass, with a turn every 100 ms.
    pub fn pass(&mut self, millis: u64) {
        for _ in 0..millis / 100 {
            self.now = self.now + Micros(100_000);
            self.turn();
        }
    }

    /// The position of the snapshot that the server has requested since the last call, if any.
    /// Begins to write it.
    pub fn taken(&mut self) -> Option<LogPosition> {
        let task = self.tasks.drain(..).find(|task| !matches!(task, BackgroundTask::Reread(_)))?;
        let BackgroundTask::Take { meta, chunks } = task else {
            panic!("nothing else is to be done")
        };
        assert!(!self.snapshot_files.is_taking(), "one at a time");
        self.snapshot_files.take(&meta, chunks).expect("a healthy disk");
        Some(meta.position)
    }

    /// Writes the snapshot to its end.
    pub fn write_out(&mut self) -> Whole {
        loop {
            if let Some(whole) =
                self.snapshot_files.go_on().expect("a healthy disk").and_then(Taken::whole)
            {
                self.tell(BackgroundEvent::Taken(Taken::Whole(whole.clone())));
                return whole;
            }
        }
    }

    /// Receives a complete snapshot from another node.
    pub fn received(&mut self, position: LogPosition) -> Whole {
        let file = snapshot_of(OWNER.cluster, position, vec![vec![1; 8]]);
        let part = part(&file, position, 0, file.len());
        let stored = self.snapshot_files.store(NodeId(2), &part).expect("a healthy disk");
        stored.whole.expect("all of it")
    }

    /// Puts the snapshot in place.
    pub fn kept(&mut self, whole: Whole) {
        self.tell(BackgroundEvent::InPlace(InPlace { whole, obsolete: Vec::new() }));
    }

    fn tell(&mut self, told: BackgroundEvent) {
        self.events.push(Event::Background(told));
        self.turn();
    }
}
