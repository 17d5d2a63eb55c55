//! The log on disk without faults, on a simulated disk and on real files: written entries are read
//! back, and promises wait for the sync. `recovery.rs` tests crashes, `damage.rs` damage,
//! `superblock.rs` the directory's identity.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use messages::{
    AppendEntriesReply, AppendOutcome, ClusterId, Content, Entry, Envelope, GroupId, Item,
    LogIndex, LogPosition, LogTime, Message, NodeId, Payload, Term,
};
use proptest::collection::vec;
use proptest::prelude::*;
use servers::lifecycle::creation::{create, demo_identity};
use servers::storage::files::disk::InitialContent;
use servers::storage::{
    self, DirectoryDisk, Disk, ExpectedOwner, GroupCommit, Job, LogVerdict, OpenError, Options,
    Owner, Wal, Writer, WriterResults,
};
use servers::transport::Lane;
use simulation::{Fate, SimulatedDisk};
use states::{HardState, Write, WriteId};

const OWNER: Owner = Owner { cluster: ClusterId(7), node: NodeId(1) };
const SMALL: Options = Options { first_segment: 4096, segment: 4096, ..Options::DEFAULT };

fn entry(index: u64, term: u64, bytes: usize) -> Entry {
    let command = Bytes::from(vec![b'x'; bytes]);
    Entry {
        position: LogPosition::new(index, term),
        time: LogTime(index * 1000),
        payload: Payload::Batch([Item::Command(command)].into()),
    }
}

fn write(id: u64, term: u64, vote: Option<u64>, entries: Vec<Entry>) -> Write {
    let hard_state = HardState { term: Term(term), voted_for: vote.map(NodeId), ..HardState::NEW };
    Write { id: WriteId(id), hard_state, reset_log_to: None, entries }
}

fn new_wal<D: Disk>(mut disk: D, options: &Options) -> Wal<D> {
    Wal::create(&mut disk, OWNER, options, 11).expect("a new log");
    let (wal, recovered) = Wal::open(disk, OWNER, options, 12).expect("an empty log");
    assert_eq!(recovered.entries, []);
    assert_eq!(recovered.hard_state, HardState::default());
    assert_eq!(recovered.truncated_tail, None);
    wal
}

fn positions(entries: &[Entry]) -> Vec<String> {
    entries.iter().map(|entry| entry.position.to_string()).collect()
}

#[test]
fn what_was_synced_is_read_back() {
    let disk = SimulatedDisk::new();
    let mut wal = new_wal(disk.clone(), &SMALL);
    let entries = vec![entry(1, 1, 0), entry(2, 1, 3), entry(3, 1, 100)];
    wal.stage(&write(1, 1, Some(2), entries.clone())).expect("staged");
    wal.sync().expect("synced");
    disk.crash(|| Fate::Lost);
    let (_, recovered) = Wal::open(disk, OWNER, &SMALL, 13).expect("a whole log");
    assert_eq!(recovered.entries, entries);
    assert_eq!(
        recovered.hard_state,
        HardState { term: Term(1), voted_for: Some(NodeId(2)), ..HardState::NEW }
    );
    assert_eq!(recovered.truncated_tail, None);
}

#[test]
fn generation_and_flags_survive_in_batches_and_segment_heads() {
    let disk = SimulatedDisk::new();
    let mut wal = new_wal(disk.clone(), &SMALL);
    for index in 1..=12 {
        let mut write = write(1, 1, None, vec![entry(index, 1, 1500)]);
        write.hard_state.data_directory_generation = LogIndex(index / 3);
        (write.hard_state.cluster_established, write.hard_state.halted_by_split_brain) =
            (index > 4, index > 8);
        wal.stage(&write).unwrap();
        wal.sync().unwrap();
        let (reopened, recovered) = Wal::open(disk.clone(), OWNER, &SMALL, 20 + index).unwrap();
        assert_eq!((recovered.hard_state, recovered.truncated_tail), (write.hard_state, None));
        assert_eq!(recovered.entries.last(), write.entries.last());
        wal = reopened;
    }
}

/// A follower deletes conflicting entries and all that follow them (paper, section 5.3).
#[test]
fn entries_replace_everything_from_their_first_on() {
    let disk = SimulatedDisk::new();
    let mut wal = new_wal(disk.clone(), &SMALL);
    wal.stage(&write(1, 1, None, (1..=5).map(|index| entry(index, 1, 8)).collect())).unwrap();
    wal.stage(&write(2, 2, None, vec![entry(3, 2, 8)])).unwrap();
    wal.stage(&write(3, 3, None, vec![])).unwrap();
    wal.sync().unwrap();
    let (mut wal, recovered) = Wal::open(disk.clone(), OWNER, &SMALL, 13).unwrap();
    assert_eq!(positions(&recovered.entries), ["1@1", "2@1", "3@2"]);
    assert_eq!(recovered.hard_state.term, Term(3));
    wal.stage(&write(1, 4, None, vec![entry(1, 4, 8)])).unwrap();
    wal.sync().unwrap();
    let (_, recovered) = Wal::open(disk, OWNER, &SMALL, 14).unwrap();
    assert_eq!(positions(&recovered.entries), ["1@4"]);
}

#[test]
fn a_log_goes_on_over_many_segments_and_starts() {
    let disk = SimulatedDisk::new();
    let mut wal = new_wal(disk.clone(), &SMALL);
    let mut expected = Vec::new();
    for start in 0..10 {
        for step in 0..40 {
            let index = start * 40 + step + 1;
            let next = entry(index, start + 1, (index % 97) as usize);
            wal.stage(&write(index, start + 1, Some(start), vec![next.clone()])).unwrap();
            expected.push(next);
            if index % 3 == 0 {
                wal.sync().unwrap();
            }
        }
        wal.sync().unwrap();
        disk.crash(|| Fate::Lost);
        let (opened, recovered) = Wal::open(disk.clone(), OWNER, &SMALL, 100 + start).unwrap();
        assert_eq!(recovered.entries, expected);
        assert_eq!(recovered.truncated_tail, None);
        wal = opened;
    }
    assert!(disk.list().unwrap().len() > 10);
}

#[test]
fn a_batch_larger_than_a_segment_gets_one_of_its_own_size() {
    let disk = SimulatedDisk::new();
    let mut wal = new_wal(disk.clone(), &SMALL);
    let entries = vec![entry(1, 1, 10), entry(2, 1, 50_000), entry(3, 1, 10)];
    for (place, entry) in entries.iter().enumerate() {
        wal.stage(&write(place as u64 + 1, 1, None, vec![entry.clone()])).unwrap();
    }
    wal.sync().unwrap();
    disk.crash(|| Fate::Lost);
    let (_, recovered) = Wal::open(disk.clone(), OWNER, &SMALL, 13).unwrap();
    assert_eq!(recovered.entries, entries);
    let mut lengths: Vec<usize> = disk.contents().values().map(Vec::len).collect();
    lengths.sort_unstable();
    assert_eq!(lengths[..2], [4096, 4096]);
    assert!((50_000..52_000).contains(&lengths[2]));
}

/// A failed write or sync is never retried.
#[test]
fn after_a_failure_the_log_refuses_everything() {
    for failing in 0..3 {
        let disk = SimulatedDisk::new();
        let mut wal = new_wal(disk.clone(), &SMALL);
        disk.fail_after(failing, io::ErrorKind::StorageFull);
        let mut failed = None;
        for id in 1..=2 {
            let staged = wal.stage(&write(id, 1, None, vec![entry(id, 1, 8)]));
            if let Err(error) = staged.and_then(|()| wal.sync()) {
                failed = Some(error);
                break;
            }
        }
        let failed = failed.expect("a failure");
        assert!(failed.file.ends_with(".log"), "{failed}");
        assert_eq!(failed.error.kind(), io::ErrorKind::StorageFull);
        disk.heal();
        let operations = disk.operations();
        assert!(wal.stage(&write(3, 1, None, vec![])).is_err());
        assert!(wal.write_staged().is_err());
        assert!(wal.sync().is_err());
        assert!(wal.write_sync_marker().is_err());
        assert_eq!(disk.operations(), operations, "the disk was not touched again");
    }
}

/// After a failed sync, another one would succeed without having written the data that the failed
/// one lost.
#[test]
fn a_failed_sync_is_not_tried_again() {
    let disk = SimulatedDisk::new();
    let mut wal = new_wal(disk.clone(), &SMALL);
    wal.stage(&write(1, 1, None, vec![entry(1, 1, 8)])).expect("staged");
    let syncs = disk.syncs();
    disk.fail_sync();
    assert!(wal.sync().is_err());
    assert!(wal.sync().is_err(), "the log is not to be used again");
    assert_eq!(disk.syncs(), syncs + 1);
}

// The writer.

fn promise(number: u64) -> (NodeId, Lane, Vec<Envelope>) {
    let outcome = AppendOutcome::Matched(LogIndex(number));
    let message = Message::AppendEntriesReply(AppendEntriesReply { outcome });
    let content = Content::Raft { term: Term(1), message };
    (NodeId(2), Lane::Control, vec![Envelope { group: GroupId(0), content }])
}

fn job(id: u64) -> Job {
    let write = Some(write(id, 1, None, vec![entry(id, 1, 8)]));
    Job { write, messages_after_sync: vec![promise(id)], ..Job::default() }
}

/// Number of entries that a start would find after a power failure.
fn durable_entries(disk: &SimulatedDisk) -> usize {
    let copy = disk.fork();
    copy.crash(|| Fate::Lost);
    let (_, recovered) = Wal::open(copy, OWNER, &SMALL, 99).expect("a whole log");
    recovered.entries.len()
}

#[test]
fn promises_wait_for_the_sync_of_their_write_and_of_all_earlier_ones() {
    let disk = SimulatedDisk::new();
    let mut rounds = GroupCommit::new(new_wal(disk.clone(), &SMALL));
    rounds.stage_or_return_if_disk_full(job(1)).unwrap();
    rounds
        .stage_or_return_if_disk_full(Job {
            messages_after_sync: vec![promise(100)],
            ..Job::default()
        })
        .unwrap();
    rounds.stage_or_return_if_disk_full(job(2)).unwrap();
    assert_eq!(durable_entries(&disk), 0);
    let done = rounds.sync().unwrap();
    assert_eq!(durable_entries(&disk), 2);
    assert_eq!(done.messages_ready_to_send, [promise(1), promise(100), promise(2)]);
    assert_eq!(done.last_durable_write, Some(WriteId(2)));
    assert!(rounds.sync().unwrap().is_empty());
    rounds.stage_or_return_if_disk_full(job(3)).unwrap();
    disk.fail_after(0, io::ErrorKind::Other);
    assert!(rounds.sync().is_err());
    disk.heal();
    assert!(rounds.sync().is_err(), "what was staged before a failure is never released");
}

#[test]
fn the_thread_releases_promises_in_order_and_only_when_durable() {
    let disk = SimulatedDisk::new();
    let (wake, woken) = mpsc::channel();
    let wal = new_wal(disk.clone(), &SMALL);
    let writer = Writer::start(wal, move || wake.send(()).unwrap_or(()));
    for id in 1..=200 {
        writer.submit(job(id));
    }
    let mut taken = WriterResults::default();
    while taken.last_durable_write != Some(WriteId(200)) {
        woken.recv_timeout(Duration::from_secs(60)).expect("a wake-up");
        let done = writer.take_results().unwrap();
        taken.messages_ready_to_send.extend(done.messages_ready_to_send);
        taken.last_durable_write = done.last_durable_write.or(taken.last_durable_write);
        assert_eq!(
            taken.last_durable_write,
            Some(WriteId(taken.messages_ready_to_send.len() as u64))
        );
        assert!(durable_entries(&disk) >= taken.messages_ready_to_send.len());
    }
    assert_eq!(taken.messages_ready_to_send, (1..=200).map(promise).collect::<Vec<_>>());
    writer.submit(Job { messages_after_sync: vec![promise(1)], ..Job::default() });
    let rest = writer.stop().unwrap();
    assert_eq!(
        rest,
        WriterResults { messages_ready_to_send: vec![promise(1)], ..WriterResults::default() }
    );
    assert_eq!(durable_entries(&disk), 200);
}

/// After 50 ms without work the writer adds a marker that proves the last batch ("The log's tail"
/// in docs/internals/design.md).
#[test]
fn the_thread_marks_when_it_is_idle() {
    let disk = SimulatedDisk::new();
    let writer = Writer::start(new_wal(disk.clone(), &SMALL), || {});
    writer.submit(job(1));
    let proven = |disk: &SimulatedDisk| {
        let copy = disk.fork();
        copy.crash(|| Fate::Lost);
        let Some(name) = copy.contents().into_keys().next() else { return false };
        copy.corrupt(&name, 512 + 72, |bytes| bytes[0] ^= 1); // the first record
        matches!(Wal::open(copy, OWNER, &SMALL, 99), Err(OpenError::Damaged(_)))
    };
    let deadline = Instant::now() + Duration::from_secs(60);
    while !proven(&disk) {
        assert!(Instant::now() < deadline, "no marker within a minute");
        std::thread::yield_now();
    }
    drop(writer);
}

#[test]
fn a_failed_sync_reaches_the_node_and_releases_nothing() {
    let disk = SimulatedDisk::new();
    let (wake, woken) = mpsc::channel();
    let wal = new_wal(disk.clone(), &SMALL);
    disk.fail_after(1, io::ErrorKind::Other); // the write succeeds
    let writer = Writer::start(wal, move || wake.send(()).unwrap_or(()));
    writer.submit(job(1));
    woken.recv_timeout(Duration::from_secs(60)).expect("a wake-up");
    let error = writer.take_results().expect_err("a failed sync");
    assert!(error.to_string().starts_with("cannot sync 0000000001-"), "{error}");
    assert!(writer.take_results().is_err());
    assert!(writer.stop().is_err());
}

// Real files.

#[test]
fn real_files_hold_what_was_synced() {
    let directory = tempfile::tempdir().unwrap();
    let disk = DirectoryDisk::create(&directory.path().join("a/b")).unwrap();
    let mut wal = new_wal(disk, &SMALL);
    let entries: Vec<Entry> = (1..=100).map(|index| entry(index, 1, 100)).collect();
    for entry in &entries {
        wal.stage(&write(entry.position.index.0, 1, None, vec![entry.clone()])).unwrap();
        wal.sync().unwrap();
    }
    drop(wal);
    let disk = DirectoryDisk::open(&directory.path().join("a/b")).unwrap();
    assert!(disk.list().unwrap().len() > 4);
    let (_, recovered) = Wal::open(disk, OWNER, &SMALL, 13).unwrap();
    assert_eq!(recovered.entries, entries);
    assert_eq!(recovered.truncated_tail, None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// A write changes its own bytes only, wherever it begins and ends, also if the file has no
    /// whole number of blocks or grows.
    #[test]
    fn writes_change_their_own_bytes_and_no_others(
        length in prop_oneof![Just(4 * 4096_u64), 1..20_000_u64],
        writes in vec((0..18_000_u64, vec(any::<u8>(), 0..9_000)), 1..12),
    ) {
        let directory = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::open(directory.path()).unwrap();
        disk.create("file", length).unwrap();
        let mut expected = vec![0; length as usize];
        for (offset, bytes) in writes {
            disk.write_at("file", offset, &bytes).unwrap();
            let end = offset as usize + bytes.len();
            if !bytes.is_empty() {
                expected.resize(expected.len().max(end), 0);
                expected[offset as usize..end].copy_from_slice(&bytes);
            }
            prop_assert!(disk.read("file").unwrap() == expected);
        }
    }
}

/// Has a segment prepared, and opens its file as soon as that exists.
fn prepare_segment(disk: &mut DirectoryDisk, directory: &Path, length: u64) -> fs::File {
    let (before, begun) = (disk.list().unwrap(), Instant::now());
    assert!(disk.prepare(length));
    loop {
        if let Some(name) = disk.list().unwrap().iter().find(|name| !before.contains(name)) {
            return fs::File::open(directory.join(name)).unwrap();
        }
        assert!(begun.elapsed() < Duration::from_secs(20), "no file is being prepared");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn segments_prepared_ahead_are_whole_and_leave_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path()).unwrap();
    let ahead = prepare_segment(&mut disk, directory.path(), 10_000_000);
    disk.create("other", 5000).unwrap(); // another length, so created without preparation
    disk.create("prepared", 10_000_000).unwrap();
    let created = fs::metadata(directory.path().join("prepared")).unwrap();
    assert_eq!(created.ino(), ahead.metadata().unwrap().ino(), "the prepared file is used");
    for (name, length) in [("other", 5000), ("prepared", 10_000_000)] {
        let bytes = disk.read(name).unwrap();
        assert_eq!(bytes.len(), length);
        assert!(bytes.iter().all(|byte| *byte == 0));
    }
    assert_eq!(
        disk.create("other", 1).map_err(|error| error.kind()),
        Err(io::ErrorKind::AlreadyExists)
    );
    prepare_segment(&mut disk, directory.path(), 20_000_000); // never used
    drop(disk);
    let mut names: Vec<_> =
        fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["lock", "other", "prepared"]);
}

#[test]
fn a_prepared_segment_that_was_skipped_hides_no_full_disk() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path()).unwrap();
    assert!(disk.prepare(1 << 20));
    assert!(!disk.prepare(1 << 60));
    assert_eq!(disk.list().unwrap(), ["lock"]);
}

#[test]
fn a_write_of_many_mebibytes_lands_where_it_belongs() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path()).unwrap();
    disk.create("file", 10 << 20).unwrap();
    let bytes = b"1234567".repeat(1_300_000);
    disk.write_at("file", 5, &bytes).unwrap();
    let expected = [vec![0; 5], bytes, vec![0; (10 << 20) - 9_100_005]].concat();
    assert!(disk.read("file").unwrap() == expected);
}

/// Long writes are not copied if they lie in memory as in the file.
#[test]
fn long_writes_change_their_own_bytes_and_no_others_wherever_they_lie_in_memory() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path()).unwrap();
    disk.create("file", 32 * 4096).unwrap();
    let mut expected = vec![0; 32 * 4096];
    let mut memory = vec![0_u8; 32 * 4096];
    let page = memory.as_ptr().align_offset(4096);
    let ends = [0, 8, 4088].into_iter().flat_map(|begin| [0, 8, 4088].map(|end| (begin, end)));
    for (round, (begin, end)) in ends.enumerate() {
        for shift in [0, 8] {
            let (begin, end) = (4096 + begin, 20 * 4096 + end);
            memory.iter_mut().zip(round + shift..).for_each(|(byte, at)| *byte = (at % 251) as u8);
            // The second write goes on in the last block of the first.
            for range in [begin..end, end + 3..end + 9] {
                let bytes = &memory[page + shift..][range.clone()];
                disk.write_at("file", range.start as u64, bytes).unwrap();
                expected[range].copy_from_slice(bytes);
                assert!(disk.read("file").unwrap() == expected, "{begin}..{end}, {shift}");
            }
        }
    }
}

/// The room of a large file is freed in steps. Its name is free at once and never leads to the
/// shortened file, not even after a crash.
#[test]
fn a_large_file_that_is_removed_has_lost_its_name_at_once_and_all_its_room_in_the_end() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path()).unwrap();
    disk.create("large", 8 << 20).unwrap();
    disk.create("larger", 12 << 20).unwrap();
    let mut other = disk.another();
    disk.remove("large").unwrap();
    other.remove("larger").unwrap();
    let left = disk.list().unwrap().into_iter().filter(|name| name != "lock");
    let left: Vec<_> = left.collect();
    assert!(
        left.iter().all(|name| name.ends_with(".unfinished")),
        "the next start removes {left:?}"
    );
    disk.create("large", 5_000).unwrap();
    assert_eq!(disk.read("large").unwrap(), [0; 5_000]);
    assert_eq!(disk.remove("larger").map_err(|error| error.kind()), Err(io::ErrorKind::NotFound));
    drop(disk);
    drop(other);
    let names = fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().file_name());
    assert_eq!(names.collect::<BTreeSet<_>>(), BTreeSet::from(["large".into(), "lock".into()]));
}

/// Filling a file costs as much writing as the log itself. So one unneeded file is kept and reused
/// as it is; the others are removed.
/// Otherwise the files that snapshots leave behind pile up under load until the disk is full.
#[test]
fn removed_files_give_up_their_room_faster_than_others_are_written() {
    const MIB: u64 = 1 << 20;
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path()).unwrap();
    let mut beside = disk.another();
    // Sparse files and overwrites, so that the test itself is no load on the disk.
    for name in ["a", "b", "c", "d"] {
        fs::File::create(directory.path().join(name)).unwrap().set_len(600 * MIB).unwrap();
        beside.remove(name).unwrap();
    }
    disk.create("log", 0).unwrap();
    let bytes = vec![7; MIB as usize];
    for written in 1..=1200 {
        disk.write_at("log", 0, &bytes).unwrap();
        let files = fs::read_dir(directory.path()).unwrap();
        let room: u64 = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum();
        let most = 2400 - 2 * written + 256 + 1;
        assert!(room <= most * MIB, "{} MiB after {written} MiB were written", room / MIB);
    }
}

#[test]
fn a_file_of_the_length_that_is_wanted_next_is_used_again() {
    const LENGTH: usize = 4 << 20;
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path()).unwrap();
    for name in ["first", "second"] {
        assert!(disk.prepare(LENGTH as u64));
        assert_eq!(disk.create(name, LENGTH as u64).unwrap(), InitialContent::Zeros);
        disk.write_at(name, 0, &[7; LENGTH]).unwrap();
        disk.sync(name).unwrap();
        disk.close(name);
    }
    let mut other = disk.another();
    other.remove("first").unwrap();
    other.remove("second").unwrap();
    assert_eq!(disk.create("third", LENGTH as u64).unwrap(), InitialContent::Leftovers);
    assert!(disk.read("third").unwrap() == [7; LENGTH]);
    disk.write_at("third", 4096, &[8; 4096]).unwrap();
    assert_eq!(disk.create("fourth", LENGTH as u64).unwrap(), InitialContent::Zeros);
    assert!(disk.read("fourth").unwrap() == [0; LENGTH]);
    assert!(disk.read("third").unwrap()[4096..8192] == [8; 4096]);
    other.remove("fourth").unwrap(); // no later segment needs it
    drop(disk);
    drop(other);
    let names = fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().file_name());
    assert_eq!(names.collect::<BTreeSet<_>>(), BTreeSet::from(["lock".into(), "third".into()]));
}

#[test]
fn leftovers_of_a_crash_while_filling_are_removed() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("next-4096.unfinished"), b"stale").unwrap();
    let mut disk = DirectoryDisk::open(directory.path()).unwrap();
    assert_eq!(disk.list().unwrap(), ["lock"]);
    disk.create("new", 4096).unwrap();
    assert_eq!(disk.read("new").unwrap(), [0; 4096]);
}

#[test]
fn a_second_process_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let first = DirectoryDisk::open(directory.path()).unwrap();
    assert!(matches!(DirectoryDisk::open(directory.path()), Err(OpenError::Locked { .. })));
    assert!(matches!(
        DirectoryDisk::open_read_only(directory.path()),
        Err(OpenError::Locked { .. })
    ));
    drop(first);
    drop(DirectoryDisk::open(directory.path()).expect("the lock went with its holder"));
}

/// Read-only access takes a shared lock, because network file systems give exclusive locks only to
/// processes that may write.
#[test]
fn several_may_look_at_a_directory_and_none_while_it_is_written() {
    let directory = tempfile::tempdir().unwrap();
    drop(DirectoryDisk::open(directory.path()).unwrap());
    let looks =
        [0; 2].map(|_| DirectoryDisk::open_read_only(directory.path()).expect("nobody writes"));
    assert!(looks.iter().all(|disk| disk.why_unlockable().is_none()));
    assert!(matches!(DirectoryDisk::open(directory.path()), Err(OpenError::Locked { .. })));
}

#[test]
fn a_directory_that_cannot_be_made_is_said_so() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    fs::write(&file, b"").unwrap();
    let error = DirectoryDisk::create(&file.join("below")).expect_err("a file is no folder");
    assert!(matches!(error, OpenError::CannotCreate { .. }), "{error}");
    let error = DirectoryDisk::open(&directory.path().join("missing")).expect_err("no folder");
    assert!(matches!(error, OpenError::Empty { .. }), "{error}");
}

// Inspecting a directory.

#[test]
fn inspecting_changes_nothing_and_tells_what_is_there() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("n2");
    let mut disk = DirectoryDisk::create(&path).unwrap();
    let identity = demo_identity(&[1, 2], 2);
    let expected = ExpectedOwner { cluster: identity.cluster, name: "2".to_owned() };
    create(&mut disk, &identity, &SMALL, 1).unwrap();
    let mut wal = storage::open(disk, &expected, &SMALL, 2).unwrap().wal;
    for index in 1..=30 {
        wal.stage(&write(index, 3, Some(10), vec![entry(index, 3, 200)])).unwrap();
        wal.sync().unwrap();
    }
    drop(wal);
    let snapshot = || -> BTreeMap<_, _> {
        let files = fs::read_dir(&path).unwrap().map(|file| file.unwrap().path());
        files.map(|file| (file.clone(), fs::read(file).unwrap())).collect()
    };
    let before = snapshot();
    let seen = storage::inspect(&DirectoryDisk::open_read_only(&path).unwrap()).unwrap();
    assert_eq!(seen.superblock.unwrap().identity, identity);
    assert_eq!(
        seen.hard_state,
        HardState { term: Term(3), voted_for: Some(NodeId(10)), ..HardState::NEW }
    );
    assert_eq!(seen.entries.len(), 30);
    assert_eq!(seen.verdict, LogVerdict::Whole);
    assert_eq!(seen.segments.len(), before.len() - 2); // without the lock and the superblock
    assert!(seen.segments[0].file.starts_with(path.to_str().unwrap()));
    assert_eq!(seen.segments[0].base, 0);
    assert_eq!(seen.segments[1].base, seen.segments[0].used);

    // After damage in the second segment, everything before it is still shown.
    let mut bytes = fs::read(&seen.segments[1].file).unwrap();
    bytes[700] ^= 1;
    fs::write(&seen.segments[1].file, bytes).unwrap();
    let before = snapshot();
    let seen = storage::inspect(&DirectoryDisk::open_read_only(&path).unwrap()).unwrap();
    let LogVerdict::Damaged(damage) = &seen.verdict else { panic!("{:?}", seen.verdict) };
    assert!(damage.file.contains("0000000002-"), "{damage}");
    assert!(damage.offset >= 512 && damage.offset <= 700, "{damage}");
    assert!(!seen.entries.is_empty() && seen.entries.len() < 30);
    assert_eq!(snapshot(), before);
}
