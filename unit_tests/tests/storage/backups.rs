//! Backups: a snapshot that is read is not removed, a backup with any changed byte is refused, and
//! a cluster that begins with one cannot be mistaken for the old one.

use std::fs::{self, File};
use std::sync::Arc;

use messages::{ClusterId, FenceRecord, Level, LogIndex, LogTime, NodeId, SnapshotMeta};
use servers::lifecycle::creation::{NewNode, Origin, create_cluster_from};
use servers::machine::{Chunks, one_chunk};
use servers::storage::backup::{self, StandaloneFile};
use servers::storage::{self, DirectoryDisk, OpenError, Options, Recovered};
use states::HardState;
use unit_tests::snapshot_files::{Directory, at, meta, name, take};

#[test]
fn a_snapshot_that_is_read_stays_until_its_reader_has_gone() {
    let mut directory = Directory::default();
    directory.append(1, 1, 20);
    let mut files = directory.wal.snapshot_files();
    let holder = Arc::new(());
    files.pin(at(2, 1), &holder);
    for index in [2, 4, 6, 8] {
        let whole = take(&mut files, &meta(at(index, 1)), vec![vec![1]]);
        let obsolete = directory.wal.install_snapshot(whole).expect("a healthy disk").obsolete;
        assert_eq!(obsolete.contains(&name(at(2, 1))), index > 4, "two are kept in any case");
        files.remove_obsolete(&obsolete).expect("a healthy disk");
        let read = files.read(at(2, 1), 0, 9).expect("a healthy disk");
        assert!(read.is_some(), "it is held after {index}");
    }
    assert_eq!(files.read(at(4, 1), 0, 9).expect("a healthy disk"), None, "nobody holds it");
    drop(holder);
    let whole = take(&mut files, &meta(at(9, 1)), vec![vec![1]]);
    let obsolete = directory.wal.install_snapshot(whole).expect("a healthy disk").obsolete;
    files.remove_obsolete(&obsolete).expect("a healthy disk");
    assert_eq!(files.read(at(2, 1), 0, 9).expect("a healthy disk"), None);
}

/// Reads a file with these bytes as a backup, to its end.
fn read(bytes: &[u8]) -> Result<(SnapshotMeta, Vec<Vec<u8>>), OpenError> {
    let directory = tempfile::tempdir().expect("a folder");
    let path = directory.path().join("backup");
    fs::write(&path, bytes).expect("room");
    let file = StandaloneFile::new(File::open(&path).expect("a file"), "backup".to_owned());
    let mut reader = backup::read(&file)?;
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.next_chunk()? {
        chunks.push(chunk);
    }
    assert_eq!(reader.cluster(), ClusterId(99));
    Ok((reader.meta().clone(), chunks))
}

fn written(meta: &SnapshotMeta) -> Vec<u8> {
    let mut bytes = Vec::new();
    let chunk = one_chunk(b"some keys".to_vec());
    let size = backup::write(&mut bytes, ClusterId(99), meta, chunk).expect("memory");
    assert_eq!(size, bytes.len() as u64);
    bytes
}

#[test]
fn chunks_that_end_with_an_error_make_no_backup() {
    struct Failing;

    impl Chunks for Failing {
        fn next(&mut self) -> Option<Vec<u8>> {
            None
        }

        fn take_read_error(&mut self) -> Option<std::io::Error> {
            Some(std::io::Error::other("a bad row"))
        }
    }

    let mut bytes = Vec::new();
    let written = backup::write(&mut bytes, ClusterId(99), &meta(at(5, 2)), Box::new(Failing));
    assert_eq!(written.expect_err("a failure").to_string(), "a bad row");
    assert!(read(&bytes).is_err());
}

#[test]
fn a_backup_is_read_back_unless_any_byte_is_changed_or_missing() {
    let bytes = written(&meta(at(5, 2)));
    assert_eq!(read(&bytes).expect("whole"), (meta(at(5, 2)), vec![b"some keys".to_vec()]));
    for place in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[place] ^= 0x10;
        assert!(read(&flipped).is_err(), "byte {place} was changed");
        assert!(matches!(read(&bytes[..place]), Err(OpenError::Damaged(_))), "cut at {place}");
    }
    assert!(read(&[&bytes[..], b"x"].concat()).is_err(), "a byte more");
    let later = SnapshotMeta { level: Level(Level::NEWEST.0 + 1), ..meta(at(5, 2)) };
    assert!(matches!(read(&written(&later)), Err(OpenError::Outdated { .. })));
}

#[test]
fn a_cluster_that_begins_with_a_state_has_ids_and_positions_of_its_own() {
    let directory = tempfile::tempdir().expect("a folder");
    let mut before = None;
    for restored in ["one", "other"] {
        let initial_members = ["1", "2"].map(|name| NewNode {
            name: name.to_owned(),
            directory: directory.path().join(restored).join(name),
        });
        let fences =
            vec![FenceRecord { node: NodeId(2), index: LogIndex(3), emptied_at: LogTime(9) }];
        let meta = SnapshotMeta { level: Level::NINTH, fences, ..meta(at(5, 3)) };
        let mut chunks = || one_chunk(b"state".to_vec());
        let origin = Origin { meta: meta.clone(), chunks: &mut chunks };
        let options = Options::default();
        let identities =
            create_cluster_from(Some(origin), &initial_members, &options).expect("room");
        let mut positions = Vec::new();
        for (initial_member, identity) in initial_members.iter().zip(&identities) {
            let disk = DirectoryDisk::open(&initial_member.directory).expect("a folder");
            let opened = storage::open(disk, &identity.expected(), &options, 5).expect("whole");
            assert_eq!(opened.first_level, Level::NINTH);
            let Recovered {
                hard_state,
                snapshot,
                entries,
                damaged_snapshots: lost,
                truncated_tail: cut,
                ..
            } = opened.recovered;
            assert_eq!((entries, lost, cut), (vec![], vec![], None));
            assert_eq!(hard_state, HardState { term: at(5, 1_000_000_003).term, ..HardState::NEW });
            let snapshot = snapshot.expect("it begins with one");
            let mut reader = opened.wal.open_snapshot(snapshot.position).expect("whole");
            assert_eq!(reader.next_chunk().expect("whole"), Some(b"state".to_vec()));
            // Sessions of the old cluster opened after the backup have ids below these positions.
            assert!(snapshot.position.index.0 > 1 << 32, "{snapshot:?}");
            positions.push(snapshot.position);
            let membership = identity.membership();
            assert_eq!(
                snapshot,
                SnapshotMeta {
                    position: positions[0],
                    membership: membership.into(),
                    fences: Vec::new(),
                    ..meta.clone()
                }
            );
        }
        let now = Some((identities[0].cluster, positions[0]));
        assert!(before.is_none_or(|(cluster, position)| {
            identities[0].cluster != cluster && positions[0] != position
        }));
        before = now;
    }
}
