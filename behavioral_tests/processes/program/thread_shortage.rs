//! Nodes for which the system refuses every further thread.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use client::Client;
use rustix::process::{Signal, geteuid};

use super::encryption::succeeds;
use crate::common::cluster::{CALM, Info, await_some, bulk, ok};
use crate::common::{Ports, Process, TIMEOUT, program, raft_at};

const SECRET: (&str, &str) = ("RAFT_CLUSTER_SECRET", "the secret of all three nodes");
const NOBODY: u32 = 65_534;

/// Makes a command run as a user to whom the limit on threads applies, which root is not.
fn unprivileged(command: &mut Command) -> &mut Command {
    if geteuid().is_root() { command.uid(NOBODY).gid(NOBODY) } else { command }
}

fn call(address: &str, words: &[&str]) -> Option<client::Reply> {
    Client::connect(address, TIMEOUT).ok()?.call(words).ok()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs prlimit")]
fn nodes_answer_compare_their_data_and_take_snapshots_without_a_new_thread() {
    let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(3).unwrap());
    fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
    // That user may not reach the original. A file that this process has written could still be open
    // in another test's child, and so be refused as a program.
    let copy = directory.path().join("raft").display().to_string();
    succeeds(Command::new("install").args([&program(), &copy]));
    let addresses = [0, 1, 2].map(|node| ports.address(node).to_string());
    let members = format!("0={},1={},2={}", addresses[0], addresses[1], addresses[2]);
    let nodes = ["0", "1", "2"].map(|name| {
        let mut serve = raft_at(&copy);
        serve.args(["serve", "--data", name]).current_dir(&directory).envs(CALM).envs([
            SECRET,
            ("RAFT_CLUSTER_MEMBERS", &members),
            ("RAFT_NAME", name),
            ("RAFT_STORAGE_SNAPSHOT", "64KiB"),
        ]);
        Process::start(unprivileged(&mut serve))
    });
    let write = |node: usize, value: &str| {
        await_some("a write", || {
            call(&addresses[node], &["SET", "k", value]).filter(|it| *it == ok())
        })
    };
    for (number, node) in nodes.iter().enumerate() {
        write(number, "before");
        let pid = node.pid().to_string();
        succeeds(unprivileged(Command::new("prlimit").args(["--nproc=0", "--pid", &pid])));
    }

    let index = |node: usize, field: &str| {
        Info::ask(&mut Client::connect(&addresses[node], TIMEOUT).unwrap()).number(field)
    };
    // More than can be in flight to the paused node, so that it needs a snapshot.
    let (missed, large) = (index(2, "raft_last_index") + 100, "x".repeat(64 << 10));
    nodes[2].signal(Signal::STOP);
    await_some("the logs are compacted", || {
        (0..20).for_each(|_| drop(write(0, &large)));
        [0, 1].iter().all(|node| index(*node, "raft_log_first_index") > missed).then_some(())
    });
    write(0, "after");
    nodes[2].signal(Signal::CONT);
    await_some("the node catches up", || {
        call(&addresses[2], &["GET", "k"]).filter(|reply| *reply == bulk("after"))
    });

    for address in &addresses {
        // At a follower, this is forwarded.
        await_some("the leader's status", || {
            let reply = call(address, &["RAFT.STATUS", "LEADER"]);
            matches!(reply, Some(client::Reply::Bulk(_))).then_some(())
        });
    }
    for command in ["status", "verify"] {
        succeeds(raft_at(&copy).args([command, "--at", &addresses[0]]).envs([SECRET]));
    }
    for mut node in nodes {
        assert!(!node.has_ended());
    }
}
