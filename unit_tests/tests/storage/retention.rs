//! Retained history: how far it reaches, what it takes, and that no start depends on it.

use messages::LogIndex;
use servers::storage::retention::{DiskUsage, Policy, RetentionInputs};
use servers::storage::snapshot_files::{SnapshotFiles, Whole};
use servers::storage::{self, Disk, LogVerdict, OpenError, Options, ReadExtent, Wal};
use simulation::SimulatedDisk;
use states::{Micros, Time};
use unit_tests::snapshot_files::{Directory, OWNER, TINY, at, meta, take};

/// Each entry takes a millisecond.
const PERIOD: u64 = 200;

struct Node {
    directory: Directory,
    files: SnapshotFiles<SimulatedDisk>,
    last: u64,
}

impl Node {
    fn new(bytes: u64) -> Node {
        Node::start(Directory::default().disk, bytes, 0)
    }

    fn start(disk: SimulatedDisk, bytes: u64, last: u64) -> Node {
        let options =
            Options { retention: Policy { period: Micros(PERIOD * 1000), bytes }, ..TINY };
        let (wal, _) = Wal::open(disk.clone(), OWNER, &options, last).expect("it starts");
        Node { files: wal.snapshot_files(), directory: Directory { disk, wal }, last }
    }

    fn survey(&mut self, idle: u64) -> DiskUsage {
        self.files
            .apply_retention(RetentionInputs { now: Time((self.last + idle) * 1000), snapshot: 0 })
            .unwrap()
    }

    fn keep(&mut self, whole: Whole) {
        self.files.retire(&self.directory.wal.install_snapshot(whole).unwrap().obsolete).unwrap();
    }

    /// Appends five entries and takes a snapshot of this size, so many times.
    fn run(&mut self, rounds: u64, size: usize) {
        for _ in 0..rounds {
            self.directory.append(self.last + 1, 1, 5);
            self.last += 5;
            self.survey(0);
            let whole = take(&mut self.files, &meta(at(self.last, 1)), vec![vec![1; size]]);
            self.keep(whole);
        }
    }

    /// Returns the index after which a tool can read every entry.
    fn readable(&self) -> u64 {
        let found = storage::inspect_from(&self.directory.disk, ReadExtent::Oldest).unwrap();
        let base = found.snapshot.as_ref().map_or(0, |meta| meta.position.index.0);
        let mut indexes = Vec::new();
        let visited = found.visit::<OpenError>(&self.directory.disk, |entry, _| {
            indexes.push(entry.position.index.0);
            Ok(())
        });
        assert!(visited.is_ok() && found.verdict == LogVerdict::Whole);
        assert_eq!(indexes, Vec::from_iter(base + 1..=self.last));
        base
    }

    /// Returns the reach that the node reports, which must be true.
    fn reach(&mut self) -> u64 {
        let reach = self.survey(0).reach.unwrap().index.0;
        assert_eq!(reach, self.readable());
        reach
    }

    fn retained(&self) -> Vec<(String, Vec<u8>)> {
        self.directory
            .disk
            .contents()
            .into_iter()
            .filter(|it| it.0.ends_with(".retained"))
            .collect()
    }
}

#[test]
fn history_covers_the_period_and_little_more_and_expires_on_an_idle_node() {
    let mut node = Node::new(u64::MAX);
    for _ in 0..30 {
        node.run(3, 100);
        let covered = node.last - node.reach();
        assert!((PERIOD.min(node.last)..=PERIOD * 5 / 4 + 5).contains(&covered), "{covered}");
    }
    let until = node.last - 70;
    let near =
        storage::inspect_from(&node.directory.disk, ReadExtent::Index(LogIndex(until))).unwrap();
    assert!((until - PERIOD / 4..=until).contains(&near.snapshot.unwrap().position.index.0));
    node.survey(PERIOD);
    assert_eq!(node.retained(), []);
}

#[test]
fn a_full_budget_is_kept_and_mostly_spent_on_reach() {
    let mut node = Node::new(40_000);
    for _ in 0..80 {
        node.run(1, 500);
        assert!(node.retained().iter().map(|it| it.1.len()).sum::<usize>() <= 40_000);
        assert!(node.last - node.reach() >= node.last.min(70));
    }
    assert!(node.directory.disk.is_log_in_used_file());
}

#[test]
fn a_restart_keeps_the_history_unless_retention_is_turned_off() {
    let mut node = Node::new(u64::MAX);
    node.run(10, 100);
    let mut node = Node::start(node.directory.disk, u64::MAX, node.last);
    assert_eq!(node.survey(100 * PERIOD).reach.unwrap().index.0, 0);
    let mut node = Node::start(node.directory.disk, 0, node.last);
    assert_eq!((node.reach(), node.retained()), (45, vec![]));
}

#[test]
fn an_installed_snapshot_ends_the_reach_also_after_a_restart() {
    for rounds in 0..5 {
        let mut node = Node::new(u64::MAX);
        node.run(5, 100);
        let whole = node.directory.received(at(40, 1));
        node.keep(whole);
        node.directory.reset(at(40, 1), 1);
        node.last = 40;
        node.run(rounds, 100);
        assert_eq!(Node::start(node.directory.disk.fork(), u64::MAX, node.last).reach(), 40);
        assert_eq!(node.reach(), 40);
    }
}

#[test]
fn a_snapshot_beyond_the_budget_outlasts_backups_but_not_a_long_log() {
    let mut node = Node::new(1_000);
    node.run(6, 20_000);
    assert_eq!(node.reach(), 5);
    node.run(8, 20_000);
    assert!(node.reach() > 5);
}

#[test]
fn damage_to_any_retained_file_only_shortens_the_reach() {
    let mut healthy = Node::new(20_000);
    healthy.run(15, 100);
    assert!(healthy.retained().len() > 8);
    for (name, bytes) in healthy.retained() {
        for kind in ["missing", "truncated", "head", "body"] {
            let (mut disk, middle) = (healthy.directory.disk.fork(), bytes.len() / 2);
            match kind {
                "head" => disk.write_at(&name, 0, b"rot").unwrap(),
                "body" => disk.write_at(&name, middle as u64, b"rot").unwrap(),
                _ => disk.remove(&name).unwrap(),
            }
            if kind == "truncated" {
                disk.create(&name, 0)
                    .and_then(|_| disk.write_at(&name, 0, &bytes[..middle]))
                    .unwrap();
            }
            let mut node = Node::start(disk, 20_000, healthy.last);
            let readable = node.readable();
            assert!(!name.starts_with("0000000007") || readable < 60, "later files still serve");
            if kind != "body" {
                assert_eq!(node.reach(), readable, "{name}: {kind}");
            }
            node.run(2, 100);
        }
    }
}
