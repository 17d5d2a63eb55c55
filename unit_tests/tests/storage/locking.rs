//! Only one process may write to a directory, whatever happens to its lock file.

use std::fs::{self, File};
use std::path::Path;

use servers::storage::{self, DirectoryDisk, Disk, LOCK, OpenError};

fn assert_in_use(directory: &Path) {
    assert!(matches!(DirectoryDisk::open(directory), Err(OpenError::Locked { .. })));
    assert!(matches!(DirectoryDisk::open_read_only(directory), Err(OpenError::Locked { .. })));
    assert!(matches!(storage::quarantine(directory), Err(OpenError::Locked { .. })));
}

/// Locks a directory as versions up to 0.4.0 do.
fn lock_only_the_file(directory: &Path) -> Option<File> {
    let file = File::create(directory.join(LOCK)).unwrap();
    file.try_lock().ok().map(|()| file)
}

#[test]
fn a_deleted_lock_file_lets_no_second_process_in() {
    let directory = tempfile::tempdir().unwrap();
    let mut first = DirectoryDisk::open(directory.path()).unwrap();
    fs::remove_file(directory.path().join(LOCK)).unwrap();
    assert_in_use(directory.path());
    first.create("file", 4096).expect("the first process is not disturbed");
    drop(first);
    DirectoryDisk::open(directory.path()).expect("nobody has it open");
}

#[test]
fn a_reader_keeps_writers_out_of_a_directory_without_a_lock_file() {
    let directory = tempfile::tempdir().unwrap();
    let _reader = DirectoryDisk::open_read_only(directory.path()).unwrap();
    assert!(matches!(DirectoryDisk::open(directory.path()), Err(OpenError::Locked { .. })));
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}

#[test]
fn this_version_and_older_ones_exclude_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let newer = DirectoryDisk::open(directory.path()).unwrap();
    assert!(lock_only_the_file(directory.path()).is_none());
    drop(newer);
    let _older = lock_only_the_file(directory.path()).unwrap();
    assert_in_use(directory.path());
}

#[test]
fn on_linux_an_older_version_is_noticed_although_its_lock_file_was_deleted() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join(storage::superblock::FILE), "").unwrap();
    let _older = lock_only_the_file(directory.path()).unwrap();
    fs::remove_file(directory.path().join(LOCK)).unwrap();
    if servers::os::is_linux() {
        assert_in_use(directory.path());
    } else {
        DirectoryDisk::open(directory.path()).expect("only /proc shows the older process");
    }
}

#[test]
fn no_handle_changes_a_directory_that_another_process_has_taken_over() {
    let replacements: [fn(&Path); 3] = [
        |data| fs::remove_file(data.join(LOCK)).unwrap(),
        |data| fs::rename(data.join(LOCK), data.join("lock.old")).unwrap(),
        |data| {
            fs::rename(data, data.with_extension("old")).unwrap();
            fs::create_dir(data).unwrap();
            fs::write(data.join("file"), [0; 4096]).unwrap();
        },
    ];
    for replace in replacements {
        let parent = tempfile::tempdir().unwrap();
        let data = parent.path().join("data");
        let mut first = DirectoryDisk::create(&data).unwrap();
        first.create("file", 4096).unwrap();
        let mut worker = first.another();
        replace(&data);
        drop(lock_only_the_file(&data).unwrap());
        for disk in [&mut first, &mut worker] {
            let results = [
                disk.write_at("file", 0, &[1; 4096]),
                disk.sync("file"),
                disk.create("new", 4096).map(drop),
                disk.rename("file", "new"),
                disk.remove("file"),
            ];
            for result in results {
                assert!(result.unwrap_err().to_string().contains("lock was replaced"));
            }
        }
        assert_eq!(fs::read(data.join("file")).unwrap(), [0; 4096]);
    }
}
