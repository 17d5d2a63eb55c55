//! The background worker restores a snapshot while it arrives, at a node that has room for it.

use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use messages::NodeId;
use servers::background::worker::{Worker, WorkerReport};
use servers::group::apply::sessions::Sessions;
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::group::snapshots::{ReplicatedState, tag_for_machine};
use servers::machine::{Applied, Chunks, StateMachine, Unreadable};
use servers::storage::DirectoryDisk;
use servers::storage::snapshot_files::{SnapshotFiles, Stored};
use tempfile::TempDir;
use unit_tests::snapshot_files::{OWNER, at, part, snapshot_of};

const TIMEOUT: Duration = Duration::from_secs(30);
const PART: usize = 1 << 20;
const CHUNKS: u8 = 6;

/// Reports the first byte of each chunk that it restores. Dropping it closes the channel.
struct Reporter(Sender<u8>);

impl StateMachine for Reporter {
    fn apply(&mut self, _: Applied, _: &[u8], _: &mut Vec<u8>) {}
    fn query(&self, _: &[u8], _: &mut Vec<u8>) {}
    fn digest(&self) -> u64 {
        0
    }
    fn fresh(&self) -> Reporter {
        unimplemented!("the test creates all machines")
    }
    fn snapshot(&mut self) -> Box<dyn Chunks> {
        unimplemented!("the test takes none")
    }
    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        self.0.send(chunk[0]).map_err(|_| Unreadable("a listener"))
    }
}

fn reporter() -> (ReplicatedState<Reporter>, Receiver<u8>) {
    let (sender, restored) = mpsc::channel();
    ((Reporter(sender), Sessions::default()), restored)
}

/// Waits until the machine is dropped, and returns what it has restored.
fn until_dropped(restored: &Receiver<u8>) -> Vec<u8> {
    Vec::from_iter(std::iter::from_fn(|| match restored.recv_timeout(TIMEOUT) {
        Err(mpsc::RecvTimeoutError::Timeout) => panic!("the machine is still in memory"),
        next => next.ok(),
    }))
}

struct Follower {
    worker: Worker<Reporter>,
    woken: Receiver<()>,
    file: Vec<u8>,
    _directory: TempDir,
}

impl Follower {
    /// Receives the first half of a snapshot. Also returns the reports of the machine for that.
    fn halfway(has_room: bool) -> (Follower, Receiver<u8>) {
        let (directory, (wake, woken)) = (tempfile::tempdir().unwrap(), mpsc::channel());
        let files =
            SnapshotFiles::new(DirectoryDisk::open(directory.path()).unwrap(), OWNER.cluster);
        let chunks = (0..CHUNKS).map(|number| tag_for_machine(&vec![number; PART - 100]));
        let file = snapshot_of(OWNER.cluster, at(9, 1), chunks.collect());
        let worker = Worker::start(files, move || _ = wake.send(()));
        let mut follower = Follower { worker, woken, file, _directory: directory };
        let (state, restored) = reporter();
        let first = follower.part(0);
        follower.worker.submit(first, || state, has_room);
        follower.next_report();
        follower.store(1..3);
        (follower, restored)
    }

    fn part(&self, number: usize) -> BackgroundTask {
        let length = PART.min(self.file.len() - number * PART);
        BackgroundTask::Store {
            from: NodeId(2),
            part: part(&self.file, at(9, 1), number * PART, length),
        }
    }

    fn next_report(&self) -> WorkerReport<Reporter> {
        self.woken.recv_timeout(TIMEOUT).expect("the worker answers");
        self.worker.take_results().unwrap().pop_front().expect("one report for each task")
    }

    fn store(&mut self, parts: std::ops::Range<usize>) -> Stored {
        let store = |number| {
            self.worker.submit(self.part(number), || unreachable!("not the first part"), true);
            match self.next_report() {
                WorkerReport::Event(BackgroundEvent::Stored { stored, .. }) => stored,
                _ => panic!("another report"),
            }
        };
        Vec::from_iter(parts.map(store)).pop().unwrap()
    }

    /// Receives the rest and restores it. Returns what a second machine had to restore.
    fn finish(mut self) -> Vec<u8> {
        let (whole, (state, restored)) = (self.store(3..6).whole.unwrap(), reporter());
        self.worker.submit(BackgroundTask::Restore(whole), || state, true);
        assert!(matches!(self.next_report(), WorkerReport::Restored(_, Some(_))));
        until_dropped(&restored)
    }
}

#[test]
fn chunks_are_restored_before_the_file_is_complete_and_only_once() {
    let (follower, early) = Follower::halfway(true);
    assert_eq!([(); 2].map(|()| early.recv_timeout(TIMEOUT)), [Ok(0), Ok(1)]);
    assert_eq!(follower.finish(), [0_u8; 0]);
    assert_eq!(until_dropped(&early), [2, 3, 4, 5]);
}

#[test]
fn a_node_with_data_waits_for_the_whole_file() {
    let (follower, early) = Follower::halfway(false);
    assert_eq!(follower.finish(), Vec::from_iter(0..CHUNKS));
    assert_eq!(until_dropped(&early), [0_u8; 0]);
}

#[test]
fn the_usual_restore_follows_one_that_was_cancelled_or_has_failed() {
    let (mut follower, early) = Follower::halfway(true);
    follower.worker.cancel_early_restore_if(|| true);
    until_dropped(&early);
    assert_eq!(follower.finish(), Vec::from_iter(0..CHUNKS));

    let (follower, early) = Follower::halfway(true);
    drop(early);
    assert_eq!(follower.finish(), Vec::from_iter(0..CHUNKS));
}

#[test]
fn the_state_is_freed_if_its_file_is_abandoned_damaged_or_discarded() {
    let (mut follower, early) = Follower::halfway(true);
    follower.worker.submit(BackgroundTask::Abandon(at(9, 1).index), || unreachable!(), true);
    until_dropped(&early);

    let (mut follower, early) = Follower::halfway(true);
    follower.file[4 * PART + PART / 2] ^= 1;
    assert!(follower.store(3..6).lost.is_some());
    assert!(!until_dropped(&early).contains(&4), "that chunk is damaged");

    let (mut follower, early) = Follower::halfway(true);
    let whole = follower.store(3..6).whole.unwrap();
    follower.worker.submit(BackgroundTask::Discard(whole), || unreachable!(), true);
    until_dropped(&early);
}
