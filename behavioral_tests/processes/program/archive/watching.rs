//! The cluster knows whether it can be restored, and the archiver gets over what happens around it.

use std::fs;
use std::process::Command;

use rustix::process::Signal;

use super::{Archive, warns, within};
use crate::common::cluster::{Cluster, await_some, ok};
use crate::common::{Process, namespace, raft};
use crate::program::output::{done, failed, run};

fn reported(cluster: &Cluster, node: usize) -> Option<u64> {
    cluster.status(node)["archives"][0]["restorable_us"][1].as_u64()
}

#[test]
#[ignore = "slow"]
fn every_node_shows_the_range_and_misses_the_archiver_until_it_is_forgotten() {
    let (mut cluster, archive) = (Cluster::start_new(3, &[]), Archive::new());
    let mut archiver = archive.start(&cluster, &[]);
    cluster
        .all()
        .into_iter()
        .for_each(|node| _ = await_some("a report", || reported(&cluster, node)));
    let ask =
        |cluster: &Cluster, words: &[&str]| run(&[words, &["--at", &cluster.address(1)]].concat());
    let says =
        |cluster: &Cluster, command| String::from_utf8(ask(cluster, &[command]).stdout).unwrap();
    for command in ["status", "doctor"] {
        assert!(says(&cluster, command).contains(" restores from 20"), "{command}");
    }
    assert!(done(&ask(&cluster, &["cli", "raft.record", "0"])).contains("archives"));

    archiver.kill();
    cluster.kill_all();
    cluster.all().into_iter().for_each(|node| cluster.start(node));
    std::thread::sleep(std::time::Duration::from_secs(30)); // the documented time of silence
    await_some("the warning", || {
        cluster.all().into_iter().all(|node| warns(&cluster, node, "archive-silent")).then_some(())
    });
    assert_eq!(says(&cluster, "status").matches("has been silent").count(), 1);
    assert!(says(&cluster, "doctor").contains("archive-silent: "));

    cluster.kill(3);
    failed(&ask(&cluster, &["archive", "--forget"]), 69, "node 3");
    cluster.start(3);
    done(&ask(&cluster, &["archive", "--forget"]));
    cluster.kill(1);
    cluster.start(1);
    assert!(!says(&cluster, "status").contains("archive"));
}

#[test]
#[ignore = "slow"]
fn lost_files_are_replaced() {
    let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let mut archiver = archive.start(&cluster, &[]);
    let indexes = ["a", "b", "c"].map(|key| archive.set(&cluster, key));
    let logs = archive.files(".log");
    fs::remove_file(&logs[logs.len() - 2]).unwrap();
    archiver.log_where(|line| line.contains("needs a new full backup"));
    await_some("the lost entries", || archive.inspect(&[]).status.success().then_some(()));
    archive.restores(Some(&indexes[1]), "3 keys");

    // The archiver keeps writing there, so the directory may not be empty when it is removed.
    let directory = &within(archive.0.path())[0];
    await_some("the removal", || fs::remove_dir_all(directory).ok());
    await_some("a new archive", || archive.end());
    archive.restores(None, "4 keys");
}

#[test]
#[ignore = "slow"]
fn a_node_that_was_rolled_back_gets_a_new_archive() {
    let (mut cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let mut archiver = archive.start(&cluster, &[]);
    let (data, copy) = (cluster.data_directory(1), cluster.directory().join("copy"));
    cluster.kill(1);
    done(&Command::new("cp").arg("-a").args([&data, &copy]).output().unwrap());
    cluster.start(1);
    archive.set(&cluster, "lost");
    archiver.signal(Signal::STOP);
    cluster.kill(1);
    fs::remove_dir_all(&data).and_then(|()| fs::rename(&copy, &data)).unwrap();
    cluster.start(1);
    for key in ["a", "b", "c"] {
        assert_eq!(cluster.ask(cluster.leader(), &["set", key, "1"]), ok());
    }
    archiver.signal(Signal::CONT);
    archiver.log_where(|line| line.contains("no longer has part of the history"));
    archiver.log_where(|line| line.contains("stored a full backup"));
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));

    failed(&archive.restore(None), 2, "several clusters or histories");
    for (directory, state) in within(archive.0.path()).iter().zip([": 2 keys", ": 4 keys"]) {
        let saved = raft().arg("restore").arg(directory).args(["--save", "-"]).output().unwrap();
        assert!(String::from_utf8_lossy(&saved.stderr).contains(state), "{directory:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_rotated_password_is_read_again_and_a_refused_one_ends_the_archiver() {
    let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let file = cluster.directory().join("password");
    let rotate = |password: &str| {
        let rules =
            ["acl", "setuser", "keeper", "on", "resetpass", &format!(">{password}"), "+@all"];
        assert_eq!(cluster.ask(1, &rules), ok());
        for node in 1..=cluster.nodes.len() {
            cluster.admin(node).call(&["client", "kill", "user", "keeper"]).expect("an answer");
        }
    };
    rotate("old");
    fs::write(&file, "old\n").unwrap();
    let mut command = archive.command(&cluster.address(1));
    let mut archiver =
        Process::start(command.env("RAFT_USER", "keeper").env("RAFT_PASSWORD_FILE", &file));
    archive.set(&cluster, "a");
    rotate("new");
    archiver.log_where(|line| line.contains("WRONGPASS"));
    fs::write(&file, "new\n").unwrap();
    archive.set(&cluster, "b");
    rotate("unknown");
    std::thread::sleep(std::time::Duration::from_secs(20)); // the documented time of refusals
    assert_eq!(archiver.exit_code(), Some(1));
}

#[test]
#[ignore = "needs the right to mount"]
fn an_archiver_continues_what_a_late_mount_brings() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let cluster = Cluster::start_new(1, &[]);
    // The share was left by an archiver that has crashed, by one that has stopped, or is empty.
    for ending in [Some(Signal::KILL), Some(Signal::TERM), None] {
        let (share, mount_point) = (Archive::new(), Archive::new());
        if let Some(signal) = ending {
            let mut earlier = share.start(&cluster, &[]);
            earlier.signal(signal);
            earlier.exit_code();
        }
        let mut archiver = mount_point.start(&cluster, &[]);
        let paths = [share.0.path(), mount_point.0.path()];
        done(&Command::new("mount").arg("--bind").args(paths).output().unwrap());
        archiver.log_where(|line| line.contains("mounted or unmounted"));
        share.set(&cluster, "after");
        archiver.signal(Signal::TERM);
        assert_eq!(archiver.exit_code(), Some(0));
        done(&Command::new("umount").arg(paths[1]).output().unwrap());
    }
}
