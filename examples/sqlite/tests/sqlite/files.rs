//! Commits, exports, digests, and files that were tampered with.

use std::fs;
use std::path::Path;

use raft::{DiskMachine, Note};
use replicated_sqlite::Sqlite;
use tempfile::TempDir;

use crate::{Replica, digest};

const NAMES: [&str; 2] = ["db.sqlite", "db.sqlite-wal"];

fn filled() -> Replica {
    let mut replica = Replica::new();
    replica.write("CREATE TABLE t (a) && INSERT INTO t (rowid, a) VALUES (7, 1)");
    replica
}

/// Adds about a megabyte to the WAL in each commit.
fn churn(replica: &mut Replica, commits: usize) {
    for _ in 0..commits {
        replica.write(&format!("UPDATE t SET a = zeroblob(1000000 + {})", replica.index));
    }
}

fn contents(directory: &Path) -> [Option<Vec<u8>>; 2] {
    NAMES.map(|name| fs::read(directory.join(name)).ok())
}

/// Returns what a killed process would leave behind.
fn crash(replica: &Replica) -> TempDir {
    let copy = TempDir::new().unwrap();
    for name in NAMES {
        fs::copy(replica.directory.path().join(name), copy.path().join(name)).unwrap();
    }
    copy
}

#[test]
fn only_commits_survive_and_with_their_notes() {
    let mut replica = filled();
    replica.machine.commit(Note::new(5, b"fifth", 2)).unwrap();
    let committed = replica.digest();
    replica.apply("DELETE FROM t").unwrap();
    for mut survivor in [Replica::open(crash(&replica), 0), replica.restart()] {
        assert_eq!(survivor.digest(), committed);
        assert_eq!(survivor.machine.notes().unwrap(), [b"fifth"]);
    }
}

#[test]
fn a_digest_covers_values_row_ids_and_the_schema() {
    for sql in ["UPDATE t SET a = '1'", "UPDATE t SET rowid = 8", "CREATE INDEX i ON t (a)"] {
        let mut replica = filled();
        let before = replica.digest();
        replica.write(sql);
        assert_ne!(replica.digest(), before, "{sql}");
    }
}

#[test]
fn an_export_shows_no_later_commit_or_checkpoint() {
    for has_older_reader in [false, true] {
        let mut replica = filled();
        let older = has_older_reader.then(|| replica.machine.view().unwrap());
        replica.write("INSERT INTO t VALUES (2)");
        let expected = replica.digest();
        let [exported, digested] = [(); 2].map(|()| replica.machine.view().unwrap());
        drop(older);
        for _ in 0..2 {
            churn(&mut replica, 1);
            replica.machine.view().expect("a checkpoint");
        }
        drop(replica.machine);
        let (mut bytes, directory) = (Vec::new(), TempDir::new().unwrap());
        Sqlite::export(exported, &mut bytes).unwrap();
        Sqlite::import(directory.path(), &mut &bytes[..]).unwrap();
        assert!(Replica::open(directory, 0).digest() == expected);
        assert!(digest(digested) == expected);
        Sqlite::import(TempDir::new().unwrap().path(), &mut &bytes[..bytes.len() - 1]).unwrap_err();
    }
}

#[test]
fn the_wal_shrinks_when_a_reader_has_finished() {
    let mut replica = filled();
    let wal = replica.directory.path().join(NAMES[1]);
    let view = replica.machine.view().unwrap();
    churn(&mut replica, 20);
    assert!(wal.metadata().unwrap().len() > 18 << 20);
    drop(view);
    churn(&mut replica, 2);
    assert!(wal.metadata().unwrap().len() < 11 << 20);
}

#[test]
fn after_a_crash_a_deleted_or_swapped_file_is_refused_and_kept() {
    let mut replica = filled();
    let [older, _] = contents(replica.directory.path());
    let [foreign, _] = contents(filled().restart().directory.path());
    churn(&mut replica, 11);
    Sqlite::open(crash(&replica).path()).expect("the right file");
    for (file, expected) in [(None, "is missing"), (older, "not belong"), (foreign, "not belong")] {
        let directory = crash(&replica);
        let path = directory.path().join(NAMES[0]);
        file.map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
        let before = contents(directory.path());
        let error = Sqlite::open(directory.path()).err().expect("a refusal");
        assert!(error.to_string().contains(expected), "{error}");
        assert!(contents(directory.path()) == before);
    }
}

#[test]
fn a_damaged_page_is_an_error_and_not_a_reply() {
    let Replica { machine, directory, index } = filled();
    drop(machine);
    let path = directory.path().join(NAMES[0]);
    let mut bytes = fs::read(&path).unwrap();
    bytes.last_chunk_mut::<4096>().unwrap().fill(0xff);
    fs::write(path, bytes).unwrap();
    let error = Replica::open(directory, index).try_apply("UPDATE t SET a = 2").unwrap_err();
    assert!(error.to_string().contains("malformed"), "{error}");
}
