//! Losses that the log cannot show by itself: its end, whole files, and unreadable sectors.

use std::fs;
use std::io;
use std::path::Path;

use servers::background::tasks::perform;
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::lifecycle::creation::create;
use servers::storage::scrub::Found;
use servers::storage::{
    self, Damage, DirectoryDisk, Disk, GroupCommit, Identity, Job, LogVerdict, OpenError,
    OpenedDirectory, Options, Wal, Writer,
};
use simulation::{Fate, SimulatedDisk};
use unit_tests::snapshot_files::{OWNER, TINY, at, entries, keep, meta, name, take};

fn identity() -> Identity {
    let members = [(OWNER.node, "n1".to_owned())].into();
    Identity { cluster: OWNER.cluster, node: OWNER.node, members, joined: false }
}

fn open<D: Disk>(disk: D) -> Result<OpenedDirectory<D>, OpenError> {
    storage::open(disk, &identity().expected(), &TINY, 2)
}

/// A directory with ten entries in several segments.
fn filled<D: Disk>(mut disk: D) -> OpenedDirectory<D> {
    create(&mut disk, &identity(), &TINY, 1).unwrap();
    let mut opened = open(disk).unwrap();
    (1..=10).for_each(|index| opened.wal.stage(&entries(index, 1, 1)).unwrap());
    opened.wal.sync().unwrap();
    opened
}

fn snapshot<D: Disk>(wal: &mut Wal<D>, index: u64) {
    let whole = take(&mut wal.snapshot_files(), &meta(at(index, 1)), vec![vec![1; 100]]);
    keep(wal, whole);
}

fn assert_lost_tail_is_damage(disk: &SimulatedDisk) {
    disk.crash(|| Fate::Lost);
    let last = storage::inspect(disk).unwrap().segments.pop().unwrap().file;
    let [zeroed, garbled, mut missing] = [(); 3].map(|()| disk.fork());
    zeroed.corrupt(&last, 512, |bytes| bytes.fill(0));
    garbled.corrupt(&last, 0, |bytes| bytes.fill(7));
    missing.remove(&last).unwrap();
    for disk in [zeroed, garbled, missing] {
        let before = disk.contents();
        assert!(matches!(storage::inspect(&disk).unwrap().verdict, LogVerdict::Damaged(_)));
        assert!(matches!(open(disk.clone()), Err(OpenError::Damaged(_))));
        assert_eq!(disk.contents(), before);
    }
}

#[test]
fn a_clean_stop_records_the_end_in_both_slots() {
    for slot in [100, 8192 + 100] {
        let disk = SimulatedDisk::new();
        Writer::start(filled(disk.clone()).wal, || ()).stop().unwrap();
        disk.corrupt("superblock", slot, |bytes| bytes[0] ^= 1);
        assert_lost_tail_is_damage(&disk);
    }
}

#[test]
fn an_unreadable_sector_is_damage_at_a_start_as_for_the_scrubber() {
    for place in 0..3 {
        let disk = SimulatedDisk::new();
        let mut wal = filled(disk.clone()).wal;
        snapshot(&mut wal, 3);
        let last = storage::inspect(&disk).unwrap().segments.pop().unwrap().file;
        let file = [last, "superblock".to_owned(), name(at(3, 1))][place].clone();
        disk.break_sector(&file, 0);
        let Found { snapshots, log, .. } = wal.snapshot_files().scrubber(|| true).read(None);
        match open(disk.fork()) {
            Err(OpenError::Damaged(damage)) => assert_eq!(Some(damage), log),
            Ok(opened) => {
                assert_eq!(opened.recovered.damaged_snapshots, [snapshots[0].1.to_string()])
            }
            Err(error) => panic!("{file}: {error}"),
        }
    }
}

#[test]
fn the_entries_before_an_unreadable_sector_can_be_recovered() {
    let mut disk = SimulatedDisk::new();
    create(&mut disk, &identity(), &Options { first_segment: 64 << 10, ..TINY }, 1).unwrap();
    let mut wal = open(disk.clone()).unwrap().wal;
    (1..=100).for_each(|index| wal.stage(&entries(index, 1, 1)).unwrap());
    wal.sync().unwrap();
    disk.break_sector(&storage::inspect(&disk).unwrap().segments[0].file, 9);
    let found = storage::inspect(&disk).unwrap();
    assert!(matches!(found.verdict, LogVerdict::Damaged(Damage { offset: 4096, .. })));
    assert!((1..100).contains(&found.entries.len()));
}

#[test]
fn an_unreadable_snapshot_ends_a_transfer_and_not_the_node() {
    let disk = SimulatedDisk::new();
    let mut wal = filled(disk.clone()).wal;
    snapshot(&mut wal, 3);
    disk.break_sector(&name(at(3, 1)), 0);
    let task = BackgroundTask::Read { to: OWNER.node, position: at(3, 1), offset: 0, length: 9 };
    let read = perform(&mut wal.snapshot_files(), task);
    assert!(matches!(read, Ok(Some(BackgroundEvent::Read { bytes: None, .. }))));
}

#[test]
fn a_start_records_the_end() {
    let disk = SimulatedDisk::new();
    filled(disk.clone());
    open(disk.clone()).unwrap();
    assert_lost_tail_is_damage(&disk);
}

#[test]
fn known_incarnations_record_the_end_without_another_sync() {
    let disk = SimulatedDisk::new();
    let OpenedDirectory { wal, known_incarnations, .. } = filled(disk.clone());
    let (mut writer, before) = (GroupCommit::new(wal), disk.syncs());
    writer
        .stage_or_return_if_disk_full(Job {
            known_incarnations: Some(known_incarnations),
            ..Job::default()
        })
        .unwrap();
    writer.sync().unwrap();
    assert_eq!(disk.syncs(), before + 1);
    assert_lost_tail_is_damage(&disk);
}

/// The second write replaces entries, so the last index falls below the one that was recorded.
#[test]
fn neither_a_power_cut_nor_replaced_entries_are_damage() {
    for (operations, fate) in
        (0..16).flat_map(|n| [Fate::Lost, Fate::Torn(20)].map(|fate| (n, fate)))
    {
        let disk = SimulatedDisk::new();
        let OpenedDirectory { wal, known_incarnations, .. } = filled(disk.clone());
        let mut writer = GroupCommit::new(wal);
        disk.fail_after(operations, io::ErrorKind::Other);
        let jobs = [(entries(11, 1, 1), Some(known_incarnations)), (entries(3, 2, 1), None)];
        let written = jobs.into_iter().try_for_each(|(write, known_incarnations)| {
            writer.stage_or_return_if_disk_full(Job {
                write: Some(write),
                known_incarnations,
                ..Job::default()
            })?;
            writer.sync().map(drop)
        });
        assert!(written.is_ok() || operations < 15, "the last round does everything");
        disk.heal();
        disk.crash(|| fate);
        open(disk).unwrap_or_else(|error| panic!("after {operations} operations: {error}"));
    }
}

/// Harms a file under a running writer, which writes on. Returns what a probe and a scrub find.
fn found_after(prefix: &str, harm: fn(&Path)) -> [Found; 2] {
    let directory = tempfile::tempdir().unwrap();
    let OpenedDirectory { mut wal, known_incarnations, .. } =
        filled(DirectoryDisk::open(directory.path()).unwrap());
    wal.stage(&entries(11, 1, 1)).unwrap(); // begins a segment, which has room for the mark
    snapshot(&mut wal, 1);
    snapshot(&mut wal, 2);
    let files = wal.snapshot_files();
    let names = fs::read_dir(&directory).unwrap().map(|file| file.unwrap().file_name());
    let last = names.filter(|name| name.to_string_lossy().starts_with(prefix)).max().unwrap();
    harm(&directory.path().join(last));
    let mut writer = GroupCommit::new(wal);
    writer.write_sync_marker().unwrap();
    writer
        .stage_or_return_if_disk_full(Job {
            known_incarnations: Some(known_incarnations),
            ..Job::default()
        })
        .unwrap();
    writer.sync().unwrap();
    [files.scrubber(|| true).probe(), files.scrubber(|| true).read(None)]
}

fn delete(path: &Path) {
    fs::remove_file(path).unwrap();
}

fn truncate(path: &Path) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() - 1).unwrap();
}

fn replace_by_copy(path: &Path) {
    let bytes = fs::read(path).unwrap();
    delete(path);
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_running_node_notices_lost_segments_and_superblocks() {
    let intact = Found { first_segment: Some(1), ..Found::default() };
    assert_eq!(found_after("0", |_| ()), [intact.clone(), intact]);
    let names = |found: &Found, prefix: &str| {
        found.log.as_ref().is_some_and(|damage| damage.file.contains(&format!("/{prefix}")))
    };
    for prefix in ["0", "superblock"] {
        for found in
            [delete, replace_by_copy].into_iter().flat_map(|harm| found_after(prefix, harm))
        {
            assert!(names(&found, prefix), "{prefix}: {found:?}");
        }
    }
    let oldest = "0000000001";
    assert!(found_after(oldest, delete).iter().all(|found| {
        names(found, oldest) && found.first_segment == Some(1) // a lost segment is not compacted
    }));
    assert!(names(&found_after(oldest, truncate)[1], oldest));
}

#[test]
fn a_running_node_notices_a_lost_snapshot() {
    let by_older = |path: &Path| fs::rename(path.with_file_name(name(at(1, 1))), path).unwrap();
    let [probed, scrubbed] = found_after("snapshot", delete);
    let [[_, truncated], [_, replaced]] =
        [truncate, by_older].map(|harm| found_after("snapshot", harm));
    for Found { snapshots, log, .. } in [probed, scrubbed, truncated, replaced] {
        assert!(matches!(snapshots[..], [(position, _)] if position == at(2, 1)), "{snapshots:?}");
        assert_eq!(log, None);
    }
}

#[test]
fn files_that_become_obsolete_during_a_scrub_are_not_missed() {
    let disk = SimulatedDisk::new();
    let mut wal = filled(disk.clone()).wal;
    snapshot(&mut wal, 1);
    let mut indexes = 8..=10;
    let scrub = wal.snapshot_files().scrubber(|| {
        indexes.by_ref().for_each(|index| snapshot(&mut wal, index));
        true
    });
    let Found { snapshots, log, .. } = scrub.read(None);
    assert_eq!((snapshots, log), (Vec::new(), None));
    assert_eq!(storage::inspect(&disk).unwrap().segments.len(), 1);
}
