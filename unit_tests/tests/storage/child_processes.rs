//! A data directory in an application that starts other programs.

use std::process::Command;
use std::thread;

use servers::storage::DirectoryDisk;

#[test]
fn a_child_that_is_being_started_keeps_no_lock() {
    let directory = tempfile::tempdir().unwrap();
    let starter = thread::spawn(|| (0..50).all(|_| Command::new("true").status().is_ok()));
    while !starter.is_finished() {
        DirectoryDisk::open(directory.path()).unwrap();
    }
    assert!(starter.join().unwrap());
}
