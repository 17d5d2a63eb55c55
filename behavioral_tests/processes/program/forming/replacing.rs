//! `raft restore --cluster`, `raft recover` and `--supersede`, as `docs/disasters.md` promises.

use std::fs;

use client::{Client, Reply};

use super::{Site, logs};
use crate::common::cluster::await_some;
use crate::common::{Process, TIMEOUT};
use crate::program::output::{done, failed};

impl Site {
    fn uploads(&self, node: usize) -> usize {
        let files = fs::read_dir(self.data(node)).expect("a directory").flatten();
        files.filter(|file| file.file_name().to_string_lossy().contains("upload")).count()
    }

    /// Starts a node with an empty directory, whose settings name this cluster.
    fn start_emptied(&self, node: usize, cluster: &str) -> Process {
        self.empty(node);
        let mut process = self.start(node, &[("RAFT_CLUSTER_ID", cluster)]);
        logs(&mut process, "is empty, and this node waits");
        process
    }
}

#[test]
fn one_command_restores_a_cluster_that_serves() {
    let site = Site::new();
    let (mut nodes, cluster) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    site.ok(0, "cli set kept wrong");

    let plan = site.ok(1, "restore monday.raft --cluster --plan");
    assert!(
        plan.contains("all later writes are lost") && plan.contains("voters: a, b, c"),
        "{plan}"
    );
    failed(&site.run(1, &["restore", "monday.raft", "--cluster"]), 2, "add --yes");
    site.ok(1, "restore monday.raft --cluster --plan --keys kept --supersede");
    let until = site.run(1, &["restore", "monday.raft", "--cluster", "--until", "5"]);
    failed(&until, 2, "--until needs an archive");
    assert_eq!(site.ok(0, "cli get kept"), "wrong\n");

    let restored = site.ok(1, "restore monday.raft --cluster --yes");
    assert!(
        restored.ends_with("done: a, b, c vote\n") && !restored.contains(&cluster),
        "{restored}"
    );
    assert_eq!(site.ok(0, "cli get kept"), "yes\n");
    for node in 0..3 {
        assert!(site.data(node).join("aside-1/superblock").exists());
        assert_eq!(site.uploads(node), 0);
    }
    logs(&mut nodes[0], "outcome=done command=raft.takeover \"PREPARE\"");
}

#[test]
fn one_command_recovers_from_two_lost_disks() {
    let site = Site::new();
    let ([_a, b, c], cluster) = site.bootstrap();
    site.awaits(0, &["status"], |status| status.contains("survives 1 more failure"));
    failed(&site.run(0, &["recover", "--yes"]), 1, "there is nothing to recover");
    drop((b, c));
    let _b = site.start_emptied(1, &cluster);
    await_some("the lost host is named", || {
        let refusal = String::from_utf8(site.run(1, &["recover", "--yes"]).stderr).ok()?;
        refusal.contains("add --without c").then_some(())
    });

    let _c = site.start_emptied(2, &cluster);
    let recovered = site.ok(1, "recover --yes");
    assert!(recovered.contains("node b is empty"), "{recovered}");
    assert!(recovered.ends_with("done: a, b, c vote\n"), "{recovered}");
    site.await_key(1);
    assert!(!site.data(1).join("aside-1").exists());
    assert!(site.ok(1, "recover --yes").starts_with("nothing left to do"));
    failed(&site.run(1, &["recover", "--until", "5", "--yes"]), 1, "there is nothing to recover");
}

#[test]
#[ignore = "slow"]
fn a_node_starts_beside_the_majority_that_an_earlier_recovery_has_left_out() {
    let site = Site::new();
    let start = |node| site.start(node, &[("RAFT_WITNESS", "false")]);
    let [a, b, c] = [0, 1, 2].map(start);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    site.ok(0, "backup monday.raft");
    drop((b, c));
    site.awaits(0, &["recover", "--without", "b", "--without", "c", "--yes"], |_| true);
    site.ok(0, "restore monday.raft --cluster --without b --without c --yes");
    site.ok(0, "cli set later yes");
    drop(a);

    let mut returned = [1, 2].map(start);
    site.await_key(1);
    let _a = start(0);
    returned.iter_mut().for_each(|node| logs(node, "has superseded this one"));
    site.awaits(0, &["cli", "get", "later"], |value| value == "yes\n");
}

#[test]
#[ignore = "slow"]
fn a_recovery_does_not_pass_over_a_member_whose_addition_the_survivor_has_missed() {
    let site = Site::new();
    let start = |node| site.start(node, &[("RAFT_WITNESS", "false")]);
    let [a, b, c] = [0, 1, 2].map(start);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    site.await_key(2);
    drop(c);
    let _d = site.start(3, &[("RAFT_CLUSTER_MEMBERS", &site.members(4))]);
    site.awaits(0, &["status", "-o", "json"], |it| it.matches(r#""voter":true"#).count() == 4);
    site.awaits(0, &["cli", "set", "later", "yes"], |_| true);
    drop((a, b));
    (0..2).for_each(|node| site.empty(node));
    let _nodes = [0, 1, 2].map(start);
    await_some("the unknown member is named", || {
        let refusal = String::from_utf8(site.run(0, &["recover", "--plan"]).stderr).ok()?;
        refusal.contains("a node of its cluster that it does not know").then_some(())
    });
    let recovered = site.ok(0, &format!("recover --at {} --yes", site.address(3)));
    assert!(recovered.ends_with("done: a, b, c, d vote\n"), "{recovered}");
    site.awaits(0, &["cli", "get", "later"], |value| value == "yes\n");
}

#[test]
#[ignore = "slow"]
fn a_failed_upload_leaves_the_cluster_as_it_was() {
    let site = Site::new();
    let (_nodes, cluster) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    site.ok(0, "cli set kept later");
    // A node first deletes what earlier commands have left, and cannot delete this.
    let obstacle = site.data(1).join(".partial-upload-0000000000000001");
    fs::create_dir(&obstacle).expect("a directory");
    let output = site.run(0, &["restore", "monday.raft", "--cluster", "--yes"]);
    failed(&output, 69, "cannot send the data to node b");
    failed(&output, 69, "Nothing was changed");
    assert_eq!(site.ok(0, "cli get kept"), "later\n");
    assert!(site.ok(0, "status -o json").contains(&cluster));
    assert_eq!(site.uploads(0), 0);
}

#[test]
#[ignore = "slow"]
fn hosts_that_a_recovery_has_left_out_stop_and_rejoin() {
    let site = Site::new();
    let start = |node| site.start(node, &[("RAFT_WITNESS", "false")]);
    let [_a, b, c] = [0, 1, 2].map(start);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    drop((b, c));
    site.awaits(0, &["recover", "--without", "b", "--without", "c", "--plan"], |_| true);
    let recovered = site.ok(0, "recover --without b --without c --yes");
    assert!(recovered.ends_with("done: a votes\n"), "{recovered}");
    site.ok(0, "cli set later yes");

    let mut returned = [1, 2].map(start);
    returned.iter_mut().for_each(|node| logs(node, "has superseded this one"));
    assert!(site.ok(1, "takeover --rejoin --yes").ends_with("done: a, b, c vote\n"));
    site.awaits(2, &["cli", "get", "later"], |value| value == "yes\n");
}

#[test]
#[ignore = "slow"]
fn a_recovery_keeps_the_writes_that_only_the_witness_has() {
    let site = Site::new();
    let start =
        |node| site.start(node, &[("RAFT_WITNESS", if node == 2 { "true" } else { "false" })]);
    let [a, b, _c] = [0, 1, 2].map(start);
    site.awaits(0, &["status"], |status| status.contains("survives 1 more failure"));
    drop(b);
    site.awaits(0, &["cli", "set", "kept", "yes"], |_| true);
    drop(a);
    site.empty(0);
    // With its usual timeout, it would win an election, and heal the cluster by itself.
    let b = site.start(1, &[("RAFT_WITNESS", "false"), ("RAFT_ELECTION", "60s")]);
    let mut a = start(0);
    logs(&mut a, "is empty, and this node waits");
    let recovered = site.ok(0, "recover --yes");
    drop(b);
    site.await_key(0);
    // Node b borrows the entries as soon as the witness has connected to it, which may be first.
    let last_entry = |node: &str| {
        let line =
            recovered.lines().find(|line| line.starts_with(&format!("node {node} has the writes")));
        line.and_then(|line| line.split_once("(entry ")).expect("a last entry").1
    };
    let is_extended = recovered.contains("the log of the witness in node c extends");
    assert_eq!(is_extended, last_entry("b") != last_entry("c"), "{recovered}");
    assert!(recovered.ends_with("done: a, b, c vote\n"), "{recovered}");
}

#[test]
fn an_empty_node_takes_no_step_from_a_stranger() {
    let site = Site::new();
    let mut a = site.start(0, &[]);
    logs(&mut a, "is empty, and this node waits");
    let mut stranger = Client::connect(&site.address(0), TIMEOUT).expect("a connection");
    stranger.call(&["AUTH", "hush"]).expect("a reply");
    for words in [&["RAFT.TAKEOVER"][..], &["RAFT.TAKEOVER", "UPLOAD", "1", "0", "data"]] {
        let reply = stranger.call(words).expect("a reply");
        assert!(matches!(&reply, Reply::Error(why) if why.starts_with("DENIED")), "{reply:?}");
    }
    assert_eq!(site.uploads(0), 0);
}

#[test]
#[ignore = "slow"]
fn a_restore_on_new_hosts_stops_the_old_cluster() {
    let site = Site::new();
    let (mut old, _) = site.bootstrap();
    site.ok(0, "backup monday.raft");
    let members = format!("d={},e={}", site.address(3), site.address(4));
    let list = ("RAFT_CLUSTER_MEMBERS", &*members);
    let restore = |node| {
        let mut command = site.raft(node, &["restore", "monday.raft", "--supersede"]);
        command.envs([list]);
        command
    };
    let stranger = restore(3).env("RAFT_CLUSTER_SECRET", "another secret, and a long one").output();
    failed(&stranger.expect("it runs"), 1, "--supersede cannot stop the old cluster");

    let _new = [3, 4].map(|node| {
        let staged = done(&restore(node).output().expect("it runs"));
        assert!(staged.contains("d, e will vote"), "{staged}");
        site.start(node, &[list])
    });
    site.awaits(3, &["cli", "--at", &site.address(3), "set", "lock", "new"], |_| true);
    assert!(
        !site.run(0, &["cli", "--at", &site.address(0), "set", "lock", "old"]).status.success()
    );
    old.iter_mut().for_each(|node| logs(node, "has superseded this one"));
}
