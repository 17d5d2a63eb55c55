//! Features that must tell the witness `c` from the data nodes `a` and `b`.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use client::{Client, Reply};

use super::super::{Site, logs};
use super::{SMALL, WITNESS};
use crate::common::cluster::{ask, await_some, bulk, ok};
use crate::common::{Process, TIMEOUT};
use crate::program::output::{done, failed};

impl Site {
    fn log_in(&self, node: usize) -> Client {
        let mut client = Client::connect(&self.address(node), TIMEOUT).expect("a node");
        assert_eq!(ask(&mut client, &["AUTH", "hush"]), ok());
        client
    }

    /// Returns the reply to one request on a new connection, once the node accepts connections.
    fn call_anonymously(&self, node: usize, words: &[&str]) -> Reply {
        await_some("a reply", || {
            Client::connect(&self.address(node), TIMEOUT).ok()?.call(words).ok()
        })
    }

    fn cluster_id(&self) -> String {
        let status = self.awaits(0, &["status", "-o", "json"], |_| true);
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        status["cluster"].as_str().expect("an id").to_owned()
    }
}

fn is_error(reply: &Reply, words: &str) -> bool {
    matches!(reply, Reply::Error(text) if text.contains(words))
}

#[test]
#[ignore = "slow"]
fn wait_reports_no_replica_while_only_the_witness_follows() {
    let site = Site::new();
    let [_a, b, _c] = site.with_witness(&WITNESS);
    drop(b);
    let mut client = site.log_in(0);
    await_some("a write", || (ask(&mut client, &["SET", "order", "paid"]) == ok()).then_some(()));
    assert_eq!(ask(&mut client, &["WAIT", "1", "100"]), Reply::Integer(0));
    let local_only = Reply::Array(vec![Reply::Integer(1), Reply::Integer(0)]);
    assert_eq!(ask(&mut client, &["WAITAOF", "1", "1", "100"]), local_only);

    let _b = site.start(1, &[]);
    assert_eq!(ask(&mut client, &["WAIT", "1", "0"]), Reply::Integer(1));
}

#[test]
#[ignore = "slow"]
fn four_data_nodes_and_a_witness_survive_two_failures() {
    let site = Site { listed: 5, ..Site::new() };
    let [a, _b, _c, d] = [0, 1, 2, 3].map(|node| site.start(node, &[]));
    let _e = site.start(4, &WITNESS);
    site.await_status(1, "survives 2 more failures");
    drop((a, d));
    let mut client = site.log_in(1);
    await_some("a write", || (ask(&mut client, &["SET", "order", "paid"]) == ok()).then_some(()));
    assert_eq!(ask(&mut client, &["WAIT", "2", "100"]), Reply::Integer(1));
    site.await_value(2, "order", "paid");
}

#[test]
#[ignore = "slow"]
fn the_witness_does_not_limit_the_size_of_requests() {
    let site = Site::new();
    let _data_nodes = [0, 1].map(|node| site.start(node, &[("RAFT_MEMORY", "2GiB")]));
    let _witness = site.start(2, &[WITNESS[0], ("RAFT_MEMORY", "128MiB")]);
    site.await_status(0, "survives 1 more failure");
    site.set(0, "large", &"x".repeat(17 << 20));
    assert_eq!(site.call(1, &["STRLEN", "large"]), Some(Reply::Integer(17 << 20)));
}

#[test]
#[ignore = "slow"]
fn tools_continue_from_the_witness_to_a_data_node() {
    let site = Site::new();
    let [_a, _b, c] = site.with_witness(&WITNESS);
    let witness = site.address(2);
    let cli = |words: &[&str]| site.run(2, &[&["cli", "--at", &witness], words].concat());
    assert_eq!(done(&cli(&["SET", "kept", "yes"])), "OK\n");
    assert_eq!(done(&cli(&["EVAL", "return redis.call('GET', 'kept')", "0"])), "yes\n");

    assert_eq!(done(&cli(&["CONFIG", "SET", "changes-max-bytes", "1mb"])), "OK\n");
    let mut watch = Process::start(&mut site.raft(2, &["watch", "--at", &witness]));
    logs(&mut watch, "watching from");
    let mut session =
        Process::start(site.raft(2, &["cli", "--at", &witness]).stdin(Stdio::piped()));
    session.input().write_all(b"MULTI\nINCR hits\nINCR hits\nEXEC\n").expect("it reads");
    session.end_input();
    assert_eq!(session.exit_code(), Some(0));
    assert_eq!(site.call(0, &["GET", "hits"]), Some(bulk("2")));
    watch.line_where(|line| line.contains("hits"));

    failed(&site.run(2, &["snapshot", "--at", &witness]), 1, "is a witness");
    let mut client = site.log_in(2);
    assert!(is_error(&ask(&mut client, &["BGSAVE"]), "is a witness"));
    let setting = client.call(&["CONFIG", "GET", "maxmemory-policy"]).expect("a reply");
    assert!(is_error(&setting, "is a witness"), "{setting:?}");
    assert!(done(&cli(&["CONFIG", "GET", "maxmemory-policy"])).contains("noeviction"));

    drop(c);
    site.await_status(0, "silent node c is a witness");
    let list = site.awaits(0, &["member", "list"], |_| true);
    let rows = Vec::from_iter(list.lines().filter(|row| row.contains("(witness)")));
    assert!(matches!(rows[..], [row] if row.contains(&witness)), "{list}");
}

#[test]
#[ignore = "slow"]
fn a_script_cannot_send_a_tool_to_another_node() {
    let site = Site::new();
    let _nodes = site.with_witness(&WITNESS);
    let script = format!(
        "redis.call('INCR', 'runs') return redis.error_reply('LOADING this node is a witness, and has \
         no data; ask a data node: {}; not applied')",
        site.address(1)
    );
    site.set(0, "runs", "0");
    assert!(
        !site.run(0, &["cli", "--at", &site.address(0), "EVAL", &script, "0"]).status.success()
    );
    site.await_value(0, "runs", "1");
}

#[test]
#[ignore = "slow"]
fn a_restarted_witness_enforces_the_same_users() {
    let site = Site::new();
    let [a, b, c] = site.with_witness(&WITNESS);
    let mut client = site.log_in(0);
    let mut set_user = |rules: &[&str]| {
        assert_eq!(ask(&mut client, &[&["ACL", "SETUSER"], rules].concat()), ok());
    };
    let logs_in = |password| site.call_anonymously(2, &["AUTH", "ops", password]) == ok();
    set_user(&["ops", "on", ">old", "+@all"]);
    await_some("the user at the witness", || logs_in("old").then_some(()));
    set_user(&["ops", "resetpass", ">new"]);
    await_some("the change at the witness", || logs_in("new").then_some(()));
    drop((a, b, c));

    let c = site.start(2, &WITNESS);
    assert!(logs_in("new") && !logs_in("old"));
    drop(c);

    let file = site.data(2).join("witness-users");
    let mut bytes = fs::read(&file).expect("the stored users");
    *bytes.last_mut().expect("content") ^= 1;
    fs::write(&file, bytes).expect("room");
    let mut c = site.start(2, &WITNESS);
    logs(&mut c, "witness-users is damaged");
    assert!(!logs_in("new"));
    let _a = site.start(0, &[]);
    await_some("the leader's users", || logs_in("new").then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_witness_that_cannot_store_its_users_forgets_the_old_ones() {
    let site = Site::new();
    let [a, b, mut c] = site.with_witness(&WITNESS);
    let mut client = site.log_in(0);
    let logs_in = |password| site.call_anonymously(2, &["AUTH", "ops", password]) == ok();
    assert_eq!(ask(&mut client, &["ACL", "SETUSER", "ops", "on", ">old", "+@all"]), ok());
    await_some("the user at the witness", || logs_in("old").then_some(()));
    let obstacle = site.data(2).join("witness-users.unfinished");
    await_some("no write in progress", || fs::create_dir(&obstacle).ok());
    assert_eq!(ask(&mut client, &["ACL", "SETUSER", "ops", "resetpass", ">new"]), ok());
    await_some("the change at the witness", || logs_in("new").then_some(()));
    logs(&mut c, "cannot write");
    drop((a, b, c));

    fs::remove_dir(obstacle).expect("it is empty");
    let _c = site.start(2, &WITNESS);
    assert!(!logs_in("old"));
}

#[test]
#[ignore = "slow"]
fn a_prepared_witness_waits_for_the_restored_cluster_whatever_its_settings_pin() {
    let site = Site::new();
    let [a, b, c] = site.with_witness(&WITNESS);
    site.set(0, "kept", "before");
    site.awaits(0, &["backup", "saved"], |_| true);
    site.set(0, "kept", "after");
    let old = site.cluster_id();
    let pinned = ("RAFT_CLUSTER_ID", &*old);

    // The old cluster still runs, and the witness's host has neither its disk nor the backup.
    drop(c);
    site.empty(2);
    let prepared = site.raft(2, &["restore", "elsewhere"]).envs(WITNESS).output().expect("it runs");
    assert!(done(&prepared).contains("needs no data"));
    let mut edited = site.start(2, &[pinned]);
    logs(&mut edited, "was prepared for a witness");
    assert_eq!(edited.exit_code(), Some(65));
    let mut c = site.start(2, &[WITNESS[0], pinned]);
    logs(&mut c, "Every member needs the same `raft restore`");

    drop((a, b));
    (0..2).for_each(|node| drop(site.awaits(node, &["restore", "saved"], |_| true)));
    let [a, _b] = [0, 1].map(|node| site.start(node, &[pinned]));
    site.await_status(0, "survives 1 more failure");
    assert_ne!(site.cluster_id(), old);
    drop((a, c));
    let _c = site.start(2, &[WITNESS[0], pinned]);
    site.await_value(1, "kept", "before");
}

#[test]
#[ignore = "slow"]
fn a_backup_from_before_witnesses_is_raised_to_a_level_that_has_them() {
    let archive = "../behavioral_tests/processes/program/frozen_archive";
    let files =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(archive).read_dir().expect("the archive");
    let mut paths = files.map(|file| file.expect("a file").path().display().to_string());
    let backup = paths.find(|path| path.ends_with(".raft")).expect("a backup of 0.3.0");
    let site = Site::new();
    (0..2).for_each(|node| drop(site.awaits(node, &["restore", &backup], |_| true)));
    let _nodes = site.with_witness(&WITNESS);
    (0..2).for_each(|node| drop(site.await_status(node, "level 14 of 15: rises by itself")));
    site.awaits(0, &["verify"], |lines| lines.contains("node c: a witness"));
}

#[test]
#[ignore = "slow"]
fn a_budget_beyond_the_disk_is_lowered_with_a_warning() {
    let site = Site::new();
    let _nodes = site.with_witness(&[WITNESS[0], ("RAFT_WITNESS_LOG", "1048576GiB")]);
    site.await_status(0, "too little disk space for its budget");
    let volume = rustix::fs::statvfs(site.data(2)).expect("a file system");
    site.awaits(2, &["status", "--at", &site.address(2), "-o", "json"], |status| {
        let status: serde_json::Value = serde_json::from_str(status).expect("JSON");
        let mut limits = status["limits"].as_array().expect("limits").iter();
        let budget = limits.find(|limit| limit["key"] == "witness.log").expect("a budget");
        budget["limit"].as_u64().expect("a size") < volume.f_blocks * volume.f_frsize
    });
}

#[test]
#[ignore = "slow"]
fn a_restart_with_a_larger_budget_lets_writes_continue() {
    let site = Site::new();
    let [_a, b, c] = site.with_witness(&SMALL);
    drop(b);
    site.use_up_budget(0);
    drop(c);
    let _c = site.start(2, &WITNESS);
    site.fill(0, 30);
}
