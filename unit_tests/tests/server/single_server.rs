//! A cluster of one server, without threads, whose snapshots are written step by step as the test
//! asks.

use messages::{LogIndex, LogPosition, NodeId};
use servers::group::api::{Outcome, Token};
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::group::server::{Event, Server, ServerSettings};
use servers::storage::snapshot_files::{InstalledSnapshot, SnapshotResult, Whole};
use states::{Micros, Role};
use unit_tests::counter::Counter;
use unit_tests::driver::{Driver, Setup};
use unit_tests::snapshot_files::receive_snapshot;

use crate::bench::command;

/// The only node of its cluster.
pub struct Alone {
    driver: Driver<Counter>,
    /// Number of jobs that have written the superblock.
    pub superblock_writes: usize,
}

impl Alone {
    /// A leader that has applied its no-op entry, and takes a snapshot after this many bytes of
    /// log.
    pub fn with_snapshot_bytes(snapshot_bytes: u64) -> Alone {
        let mut node =
            Alone::started(ServerSettings { snapshot_bytes, ..ServerSettings::default() });
        while node.server().leadership().role != Role::Leader
            || node.server().applied() == LogIndex(0)
        {
            let Driver { now, server, .. } = &mut node.driver;
            *now = server.deadline().map_or(*now, |due| due.max(*now));
            node.turn();
        }
        node
    }

    /// A server before its first turn.
    pub fn started(settings: ServerSettings) -> Alone {
        let mut setup = Setup::new(1, settings);
        setup.config.pinned_bytes = 4 * setup.settings.snapshot_bytes as usize;
        Alone { driver: Driver::new(setup), superblock_writes: 0 }
    }

    pub fn server(&mut self) -> &mut Server<Counter> {
        &mut self.driver.server
    }

    /// Executes a turn. The disk finishes its jobs at once, and the next turn learns of that.
    pub fn turn(&mut self) {
        let output = self.driver.turn();
        for (_, outcome) in output.replies {
            assert!(matches!(outcome, Outcome::Done { .. }), "{outcome:?}");
        }
        self.superblock_writes +=
            output.jobs.iter().filter(|job| job.known_incarnations.is_some()).count();
        self.driver.sync();
    }

    /// Applies this number of commands of about 200 bytes, each in its own entry.
    pub fn apply(&mut self, count: u64) {
        for _ in 0..count {
            self.driver.submit(Token(self.driver.now.0), vec![command(&"x".repeat(200))], None);
            self.driver.now = self.driver.now + Micros(1_000);
            self.turn();
            self.turn(); // the entry is durable
        }
    }

    /// Lets time pass, with a turn every 100 ms.
    pub fn pass(&mut self, millis: u64) {
        for _ in 0..millis / 100 {
            self.driver.now = self.driver.now + Micros(100_000);
            self.turn();
        }
    }

    /// The position of the snapshot that the server has requested since the last call, if any.
    /// Begins to write it.
    pub fn taken(&mut self) -> Option<LogPosition> {
        let is_routine = |task: &BackgroundTask| {
            matches!(task, BackgroundTask::Scrub(_) | BackgroundTask::Retire(_))
        };
        let task = self.driver.tasks.drain(..).find(|task| !is_routine(task))?;
        let BackgroundTask::Take { meta, .. } = &task else { panic!("nothing else is to be done") };
        let position = meta.position;
        assert!(!self.driver.files.is_taking(), "one at a time");
        self.driver.perform(task);
        Some(position)
    }

    /// Writes the snapshot to its end. The next turn finds it in place.
    pub fn write_out(&mut self) -> Whole {
        loop {
            let taken = self.driver.files.write_next_chunk().expect("a healthy disk");
            if let Some(whole) = taken.and_then(SnapshotResult::complete_file) {
                self.tell(BackgroundEvent::Taken(SnapshotResult::Whole(whole.clone())));
                return whole;
            }
        }
    }

    /// Reports that a snapshot of another node is in place, with this size or its real one.
    pub fn received(&mut self, position: LogPosition, size: Option<u64>) {
        let mut whole = receive_snapshot(NodeId(2), position).1.whole.expect("all of it");
        whole.size = size.unwrap_or(whole.size);
        self.tell(BackgroundEvent::InstalledSnapshot(InstalledSnapshot {
            whole,
            obsolete: Vec::new(),
        }));
    }

    fn tell(&mut self, told: BackgroundEvent) {
        self.driver.inbox.push(Event::Background(told));
        self.turn();
    }
}
