//! A disk without room for another segment or a snapshot ("Space" in docs/internals/design.md). Writes that
//! find no room wait in order, and none of their promises leaves. Writes into room that the log has
//! claimed go on as usual.

use messages::{
    AppendEntriesReply, AppendOutcome, Content, Envelope, GroupId, LogIndex, Message, NodeId, Term,
};
use servers::storage::snapshot_files::SnapshotResult;
use servers::storage::{Disk, GroupCommit, Job, Wal, WriterResults};
use servers::transport::Lane;
use simulation::{Fate, Room, SimulatedDisk};
use states::{HardState, Space, Write, WriteId};
use unit_tests::snapshot_files::{
    Directory, Given, OWNER, TINY, at, entries, meta, open, take, write,
};

/// A job whose promise acknowledges all entries up to its last one.
fn job(id: u64, entries: Write) -> Job {
    let index = entries.entries.last().map_or(LogIndex(0), |entry| entry.position.index);
    let outcome = AppendOutcome::Matched(index);
    let message = Message::AppendEntriesReply(AppendEntriesReply { outcome });
    let content = Content::Raft { term: Term(1), message };
    let promise = Envelope { group: GroupId(0), content };
    Job {
        snapshot_to_install: None,
        known_incarnations: None,
        write: Some(Write { id: WriteId(id), ..entries }),
        messages_after_sync: vec![(NodeId(2), Lane::Log, vec![promise])],
    }
}

fn vote(id: u64, term: u64) -> Job {
    let hard_state = HardState { term: Term(term), voted_for: Some(NodeId(3)), ..HardState::NEW };
    job(id, write(hard_state, None, Vec::new()))
}

/// An empty log on a disk with this room left.
fn filled(room: Room) -> (SimulatedDisk, GroupCommit<SimulatedDisk>) {
    let Directory { disk, wal } = Directory::default();
    disk.fill(room);
    (disk, GroupCommit::new(wal))
}

fn staged(rounds: &mut GroupCommit<SimulatedDisk>, job: Job) -> Option<Job> {
    rounds.stage_or_return_if_disk_full(job).expect("no room is no failure")
}

fn sync(rounds: &mut GroupCommit<SimulatedDisk>) -> WriterResults {
    rounds.sync().expect("no room is no failure")
}

/// The number of entries and the term that a start finds after a power failure.
fn recovered(disk: &SimulatedDisk) -> (u64, Term) {
    disk.crash(|| Fate::Lost);
    let (_, recovered) = open(disk, 99).expect("a whole log");
    (recovered.entries.len() as u64, recovered.hard_state.term)
}

/// The log claims its next segment when the current one, here of 2 KiB, is half full. So the lack
/// of room is reported while there is still room for writes.
#[test]
fn a_full_disk_is_told_while_half_a_segment_is_left() {
    let (_disk, mut rounds) = filled(Room::Bytes(0));
    assert_eq!(staged(&mut rounds, job(1, entries(1, 1, 1))), None);
    assert_eq!(sync(&mut rounds).changed_disk_space_status, None, "most of the segment is left");
    assert_eq!(staged(&mut rounds, job(2, entries(2, 1, 2))), None);
    let done = sync(&mut rounds);
    assert_eq!(
        (done.changed_disk_space_status, done.last_durable_write),
        (Some(Space::Full), Some(WriteId(2)))
    );
    assert_eq!(sync(&mut rounds).changed_disk_space_status, None, "told once");
    assert!(rounds.is_waiting_for_disk_space());
}

/// The rest of the segment is kept for votes, and has room for many elections.
#[test]
fn votes_are_written_though_the_disk_is_full() {
    let (disk, mut rounds) = filled(Room::Bytes(0));
    staged(&mut rounds, job(1, entries(1, 1, 3)));
    assert_eq!(sync(&mut rounds).changed_disk_space_status, Some(Space::Full));
    for id in 2..8 {
        assert_eq!(staged(&mut rounds, vote(id, id)), None);
        let done = sync(&mut rounds);
        assert_eq!(
            (done.last_durable_write, done.messages_ready_to_send.len()),
            (Some(WriteId(id)), 1)
        );
    }
    assert_eq!(recovered(&disk), (3, Term(7)));
}

/// Writes that were under way when the disk became full wait, and so do later ones. Their promises
/// do not leave, a crash loses them, and when there is room again they are written in order.
#[test]
fn what_finds_no_room_waits_in_order() {
    let (disk, mut rounds) = filled(Room::Bytes(0));
    staged(&mut rounds, job(1, entries(1, 1, 3)));
    let back = staged(&mut rounds, job(2, entries(4, 1, 8))).expect("2 KiB do not hold 11 entries");
    let done = sync(&mut rounds);
    assert_eq!((done.last_durable_write, done.messages_ready_to_send.len()), (Some(WriteId(1)), 1));
    assert_eq!(done.changed_disk_space_status, Some(Space::Exhausted), "something waits");
    let back = staged(&mut rounds, back).expect("there is no room yet");
    assert_eq!(recovered(&disk.fork()), (3, Term(1)));

    disk.free();
    assert_eq!(staged(&mut rounds, back), None);
    assert_eq!(staged(&mut rounds, job(3, entries(12, 1, 1))), None);
    let done = sync(&mut rounds);
    assert_eq!((done.last_durable_write, done.messages_ready_to_send.len()), (Some(WriteId(3)), 2));
    assert_eq!(done.changed_disk_space_status, Some(Space::Enough));
    assert!(!rounds.is_waiting_for_disk_space());
    assert_eq!(recovered(&disk), (12, Term(1)));
}

/// A failed write into claimed room is not a lack of room, and ends the use of the log.
#[test]
fn a_write_into_claimed_room_that_fails_is_final() {
    let (disk, mut rounds) = filled(Room::Operations(0));
    assert_eq!(staged(&mut rounds, job(1, entries(1, 1, 1))), None, "there is room");
    rounds.write().expect_err("a write failed");
    disk.free();
    rounds
        .stage_or_return_if_disk_full(job(2, entries(1, 1, 1)))
        .expect_err("nothing is tried again");
    rounds.sync().expect_err("nothing is known any more");
}

/// The marker that proves the last batch is left out if it would need a new segment.
#[test]
fn the_last_batch_goes_unproven_where_there_is_no_room() {
    let (disk, mut rounds) = filled(Room::Bytes(0));
    let mut id = 1;
    while staged(&mut rounds, vote(id, id)).is_none() {
        id += 1;
    }
    sync(&mut rounds);
    rounds.write_sync_marker().expect("no room is no failure");
    assert_eq!(recovered(&disk), (0, Term(id - 1)));
}

/// A snapshot is given up if any of its writes finds no room. Nothing of it stays on the disk; the
/// log and the earlier snapshot are unchanged.
#[test]
fn a_snapshot_that_finds_no_room_is_given_up() {
    let chunks = || vec![vec![b'x'; 300]; 20];
    let mut given_up = 0;
    for room in (0..7_000).step_by(100) {
        let Directory { disk, wal } = Directory::with_snapshot(vec![b"old".to_vec()]);
        let before = disk.contents();
        disk.fill(Room::Bytes(room));
        let mut snapshot_files = wal.snapshot_files();
        let begun =
            snapshot_files.begin_snapshot(&meta(at(8, 1)), Box::new(Given(chunks().into())));
        let mut taken = begun.expect("no room is no failure");
        while taken.is_none() {
            taken = snapshot_files.write_next_chunk().expect("no room is no failure");
        }
        if let Some(SnapshotResult::NoSpace { .. }) = taken {
            given_up += 1;
            assert!(!snapshot_files.is_taking());
            assert_eq!(disk.contents(), before);
            disk.free();
            take(&mut snapshot_files, &meta(at(8, 1)), chunks());
        }
    }
    assert!((50..70).contains(&given_up), "a snapshot of 6 kB and a little: {given_up}");
}

/// A node can start from a full disk and finds all that it wrote.
#[test]
fn a_log_is_opened_though_the_disk_is_full() {
    let (disk, mut rounds) = filled(Room::Bytes(0));
    staged(&mut rounds, job(1, entries(1, 1, 3)));
    sync(&mut rounds);
    drop(rounds);
    disk.crash(|| Fate::Lost);
    let (wal, recovered) = Wal::open(disk.another(), OWNER, &TINY, 5).expect("a whole log");
    assert_eq!(recovered.entries.len(), 3);
    let mut rounds = GroupCommit::new(wal);
    assert_eq!(
        sync(&mut rounds).changed_disk_space_status,
        Some(Space::Full),
        "told before the first write"
    );
}
