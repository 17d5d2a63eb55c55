//! Nodes for which the system refuses every further thread.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use client::Client;
use rustix::process::{Resource, Signal, geteuid, getrlimit};
use tempfile::TempDir;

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

/// The place for three members that are listed by a host name, and so need lookups.
struct Site {
    directory: TempDir,
    program: String,
    addresses: [String; 3],
    _ports: Ports,
}

impl Site {
    fn new() -> Site {
        let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(3).unwrap());
        fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
        // That user may not reach the original. A file that this process has written could still be
        // open in another test's child, and so be refused as a program.
        let copy = directory.path().join("raft").display().to_string();
        succeeds(Command::new("install").args([&program(), &copy]));
        let addresses = [0, 1, 2].map(|node| format!("localhost:{}", ports.port(node)));
        Site { directory, program: copy, addresses, _ports: ports }
    }

    fn start(&self, name: &str) -> Process {
        let [first, second, third] = &self.addresses;
        let mut serve = raft_at(&self.program);
        serve.args(["serve", "--data", name]).current_dir(&self.directory).envs(CALM).envs([
            SECRET,
            ("RAFT_CLUSTER_MEMBERS", &format!("0={first},1={second},2={third}")),
            ("RAFT_NAME", name),
            ("RAFT_STORAGE_SNAPSHOT", "64KiB"),
        ]);
        Process::start(unprivileged(&mut serve))
    }

    fn write(&self, node: usize, value: &str) {
        await_some("a write", || {
            call(&self.addresses[node], &["SET", "k", value]).filter(|it| *it == ok())
        });
    }
}

/// Sets the soft limit on the threads of a node's user. `None` restores it.
fn limit_threads(node: &Process, limit: Option<u64>) {
    let limit = limit.or(getrlimit(Resource::Nproc).current);
    let limit = limit.map_or("unlimited".to_owned(), |limit| limit.to_string());
    let arguments = [format!("--nproc={limit}:"), format!("--pid={}", node.pid())];
    succeeds(unprivileged(Command::new("prlimit").args(arguments)));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs prlimit")]
fn a_node_that_gets_its_cluster_during_a_shortage_waits_for_its_threads() {
    let site = Site::new();
    let mut first = site.start("0");
    first.log_where(|line| line.contains("this node waits"));
    limit_threads(&first, Some(0));
    let _others = ["1", "2"].map(|name| site.start(name));
    first.log_where(|line| line.contains("cannot start a thread") && line.contains("waiting"));
    limit_threads(&first, None);
    site.write(0, "value");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs prlimit")]
fn nodes_answer_compare_their_data_and_take_snapshots_without_a_new_thread() {
    let site = Site::new();
    let (nodes, addresses) = (["0", "1", "2"].map(|name| site.start(name)), &site.addresses);
    (0..3).for_each(|node| site.write(node, "before"));
    nodes.iter().for_each(|node| limit_threads(node, Some(0)));

    let index = |node: usize, field: &str| {
        Info::ask(&mut Client::connect(&addresses[node], TIMEOUT).unwrap()).number(field)
    };
    // More than can be in flight to the paused node, so that it needs a snapshot.
    let (missed, large) = (index(2, "raft_last_index") + 100, "x".repeat(64 << 10));
    nodes[2].signal(Signal::STOP);
    await_some("the logs are compacted", || {
        (0..20).for_each(|_| site.write(0, &large));
        [0, 1].iter().all(|node| index(*node, "raft_log_first_index") > missed).then_some(())
    });
    site.write(0, "after");
    nodes[2].signal(Signal::CONT);
    await_some("the node catches up", || {
        call(&addresses[2], &["GET", "k"]).filter(|reply| *reply == bulk("after"))
    });

    for address in addresses {
        // At a follower, this is forwarded.
        await_some("the leader's status", || {
            let reply = call(address, &["RAFT.STATUS", "LEADER"]);
            matches!(reply, Some(client::Reply::Bulk(_))).then_some(())
        });
    }
    for command in ["status", "verify"] {
        succeeds(raft_at(&site.program).args([command, "--at", &addresses[0]]).envs([SECRET]));
    }
    for mut node in nodes {
        assert!(!node.has_ended());
    }
}
