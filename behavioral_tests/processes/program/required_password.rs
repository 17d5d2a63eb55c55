//! The password belongs to the cluster: nodes without it serve no data, and ACL rules revoke it.

use std::fs;
use std::process::Output;

use client::{Client, Reply};

use crate::cluster::sentinel::sentinel;
use crate::common::cluster::{Cluster, ask, await_some, builder, bulk, ok};
use crate::common::{TIMEOUT, raft};
use crate::program::output::{done, failed};

const PASSWORD: &str = "RAFT_CLIENT_PASSWORD";
const SECRET: (&str, &str) = ("RAFT_CLUSTER_SECRET", "5f1c0e7a9b3d48e2a6c47d10b8f3e95c");

fn run(cluster: &Cluster, node: usize, variables: &[(&str, &str)], line: &str) -> Output {
    let mut command = raft();
    command.current_dir(cluster.directory()).env("RAFT_AT", cluster.address(node));
    command.envs(variables.iter().copied()).args(line.split(' ')).output().expect("it runs")
}

fn logged_in(cluster: &Cluster, node: usize, password: &str) -> Client {
    await_some("a login", || {
        let mut client = cluster.client(node);
        (client.call(&["AUTH", password]).ok()? == ok()).then_some(client)
    })
}

#[track_caller]
fn assert_refused(client: &mut Client, words: &[&str], beginning: &str) {
    let reply = ask(client, words);
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with(beginning)), "{reply:?}");
}

fn restart(cluster: &mut Cluster, node: usize, password: &str) {
    cluster.kill(node);
    cluster.set(node, PASSWORD, password);
    cluster.start(node);
}

/// Waits until the log of a node holds at least this many reports about passwords.
fn await_reports(cluster: &Cluster, node: usize, count: usize) {
    await_some("the nodes' reports", || {
        let files = cluster.data_directory(node).read_dir().ok()?.flatten().map(|file| file.path());
        let segments = files.filter(|path| path.extension() == Some("log".as_ref()));
        let log = Vec::from_iter(segments.flat_map(fs::read)).concat();
        (memchr::memmem::find_iter(&log, "raft.password").count() >= count).then_some(())
    });
}

#[test]
fn a_rebuilt_host_without_the_password_serves_no_data() {
    let mut cluster = Cluster::bootstrap(3, &[SECRET, (PASSWORD, "hush")]);
    cluster.start_all();
    await_reports(&cluster, 1, 3);
    assert_eq!(ask(&mut logged_in(&cluster, 1, "hush"), &["SET", "a", "1"]), ok());
    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).expect("a directory");
    cluster.set(3, PASSWORD, "");
    cluster.start(3);
    assert_refused(&mut cluster.client(3), &["GET", "a"], "NOAUTH");
    cluster.log_where(3, |line| line.contains("this node has everything, and votes"));
    for words in [&["GET", "a"][..], &["READONLY"], &["AUTH", "default", "any"], &["SYNC"]] {
        assert_refused(&mut cluster.client(3), words, "NOAUTH this node has no password");
    }
    let status = String::from_utf8(run(&cluster, 1, &[SECRET], "status").stdout).expect("text");
    assert!(status.contains("its cluster requires one"), "{status}");
    assert!(!status.contains("opens the whole cluster"), "{status}");

    // Alone, it finds the requirement in its own files.
    cluster.kill_all();
    cluster.start(3);
    assert_refused(&mut cluster.client(3), &["READONLY"], "NOAUTH this node has no password");
}

#[test]
fn a_node_without_the_password_neither_leads_nor_is_relied_on() {
    let mut cluster = Cluster::bootstrap(3, &[SECRET, (PASSWORD, "hush")]);
    cluster.start_all();
    await_reports(&cluster, 1, 3);
    restart(&mut cluster, 3, "");
    let at_1 = |cluster: &Cluster, line: &str| run(cluster, 1, &[SECRET], line);
    await_some("the verdict", || {
        let can_stop = at_1(&cluster, "status --can-stop 3").status.success();
        let text = String::from_utf8(at_1(&cluster, "status").stdout).ok()?;
        (can_stop && text.contains("survives 0 more") && !text.contains("leader 3")).then_some(())
    });
    failed(&at_1(&cluster, "status --can-stop 2"), 69, "must keep running");
    failed(&at_1(&cluster, "transfer 3"), 69, "can serve clients");

    // Of the nodes 1 and 3, only the latter has the newest write, so it wins the election.
    cluster.kill(1);
    assert_eq!(ask(&mut logged_in(&cluster, 2, "hush"), &["SET", "a", "1"]), ok());
    cluster.kill(2);
    cluster.start(1);
    await_some("another leader", || {
        String::from_utf8(at_1(&cluster, "status").stdout).ok()?.contains("leader 1;").then_some(())
    });
}

/// Starts three nodes, of which the preferred leader has another value of one variable. Checks that
/// the cluster names that node and the key, and keeps clients away from it.
fn assert_avoided(shared: (&'static str, &'static str), value: &str, key: &str) {
    let mut cluster = Cluster::bootstrap(3, &[SECRET, shared]);
    cluster.set(3, shared.0, value);
    cluster.set(3, "RAFT_PRIORITY", "9");
    cluster.start_all();
    let at_1 = |cluster: &Cluster, line: &str| run(cluster, 1, &[SECRET], line);
    let said = |line| String::from_utf8(at_1(&cluster, line).stdout).expect("text");
    let status = await_some("the warning", || {
        Some(said("status")).filter(|it| it.contains("node 3 has refused clients"))
    });
    assert!(status.contains(key) && status.contains("survives 0 more"), "{status}");
    let doctor = said("doctor");
    assert!(doctor.contains("refuses-clients") && doctor.contains(key), "{doctor}");
    failed(&at_1(&cluster, "transfer 3"), 69, "can serve clients");
    failed(&at_1(&cluster, "status --can-stop 2"), 69, "must keep running");
    await_some("a repair", || at_1(&cluster, "status --can-stop 3").status.success().then_some(()));
    let mut sentinel = Client::connect(&sentinel(&cluster, 1), TIMEOUT).expect("it listens");
    let master = ask(&mut sentinel, &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"]);
    let address = cluster.address(3);
    let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
    assert_ne!(master, Reply::Array(vec![bulk(host), bulk(port)]));
    let replicas = ask(&mut sentinel, &["SENTINEL", "REPLICAS", "mymaster"]);
    assert_eq!(format!("{replicas:?}").matches(&format!("{:?}", bulk("s-down-time"))).count(), 1);

    // The node still votes.
    cluster.kill(2);
    await_some("a quorum of two", || {
        let quorum = ask(&mut sentinel, &["SENTINEL", "CKQUORUM", "mymaster"]);
        matches!(quorum, Reply::Status(text) if text.starts_with("OK 2 usable")).then_some(())
    });
}

#[test]
fn clients_are_kept_away_from_a_node_with_another_password() {
    assert_avoided((PASSWORD, "hush"), "hsuh", "client.password");
}

#[test]
fn clients_are_kept_away_from_the_only_protected_node() {
    assert_avoided(("RAFT_CLIENT_PROTECTED", "false"), "true", "client.protected");
}

#[test]
fn a_node_that_is_ahead_in_a_rotation_may_lead() {
    let mut cluster = Cluster::bootstrap(3, &[SECRET, (PASSWORD, "old")]);
    cluster.start_all();
    restart(&mut cluster, 3, "new");
    cluster.log_where(3, |line| line.contains("this node has refused clients"));
    done(&run(&cluster, 1, &[SECRET], "cli acl setuser default >new"));
    cluster.log_where(3, |line| line.contains("this node no longer refuses clients"));
    for line in ["transfer 3", "status --can-stop 2"] {
        await_some(line, || run(&cluster, 1, &[SECRET], line).status.success().then_some(()));
    }
}

#[test]
fn a_rebuilt_witness_without_the_password_lets_no_stranger_in() {
    let mut cluster = Cluster::create(&builder(3, &[SECRET, (PASSWORD, "hush")]).witness(true));
    cluster.start_all();
    await_reports(&cluster, 1, 2);
    assert_eq!(ask(&mut logged_in(&cluster, 1, "hush"), &["SET", "a", "1"]), ok());
    let can_stop = |cluster: &Cluster| {
        run(cluster, 1, &[SECRET], "status --can-stop 2").status.success().then_some(())
    };
    await_some("a healthy witness", || can_stop(&cluster));
    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).expect("a directory");
    cluster.set(3, PASSWORD, "");
    cluster.start(3);
    let assert_all_refused = |cluster: &Cluster| {
        for line in [
            "RAFT.TAKEOVER FILES",
            "RAFT.TAKEOVER READ superblock 0",
            "ACL LIST",
            "RAFT.STATUS",
            "RAFT.TRANSFER",
            "CONFIG SET timeout 1",
        ] {
            let words = Vec::from_iter(line.split(' '));
            assert_refused(&mut cluster.admin(3), &words, "NOAUTH this node has no password");
        }
    };
    // It serves no data anyway, so the cluster still relies on it.
    await_some("a healthy witness", || can_stop(&cluster));
    assert_all_refused(&cluster);
    cluster.kill_all();
    cluster.start(3);
    assert_all_refused(&cluster);
}

#[test]
#[ignore = "slow"]
fn every_node_serves_while_a_password_is_added_and_dropped() {
    let mut cluster = Cluster::start_new(3, &[]);
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), ok());
    let assert_open = |cluster: &Cluster, nodes: &[usize]| {
        nodes.iter().for_each(|node| assert_eq!(cluster.ask(*node, &["GET", "a"]), bulk("1")));
    };
    // Node 1 has had a password, but no longer has one when the others get theirs.
    for (step, (node, password)) in
        [(1, "hush"), (1, ""), (2, "hush"), (3, "hush")].iter().enumerate()
    {
        restart(&mut cluster, *node, password);
        await_reports(&cluster, *node, step + 1);
    }
    assert_open(&cluster, &[1]);
    restart(&mut cluster, 1, "hush");
    await_reports(&cluster, 1, 5);
    assert_eq!(ask(&mut logged_in(&cluster, 1, "hush"), &["GET", "a"]), bulk("1"));
    restart(&mut cluster, 1, "");
    cluster.log_where(1, |line| line.contains("but its cluster requires one"));
    assert_refused(&mut cluster.client(1), &["GET", "a"], "NOAUTH");

    done(&run(&cluster, 2, &[("RAFT_PASSWORD", "hush")], "cli acl setuser default nopass"));
    assert_open(&cluster, &[1]);
    assert_refused(&mut cluster.client(2), &["GET", "a"], "NOAUTH Authentication required.");
    restart(&mut cluster, 2, "");
    restart(&mut cluster, 3, "");
    assert_open(&cluster, &[1, 2, 3]);
}

#[test]
fn a_restored_copy_says_how_to_set_or_drop_the_password() {
    let mut cluster = Cluster::bootstrap(1, &[(PASSWORD, "hush")]);
    cluster.start_all();
    await_reports(&cluster, 1, 1);
    assert_eq!(ask(&mut logged_in(&cluster, 1, "hush"), &["SET", "a", "1"]), ok());
    done(&run(&cluster, 1, &[("RAFT_PASSWORD", "hush")], "backup all.raft"));
    cluster.kill_all();

    let mut copy = Cluster::bootstrap(1, &[SECRET]);
    let (backup, data) = (cluster.directory().join("all.raft"), copy.data_directory(1));
    let mut restore = raft();
    restore.envs(&copy.nodes[0].settings).env("RAFT_CONFIG", &copy.nodes[0].config);
    fs::remove_dir_all(&data).expect("a directory");
    let output = restore.arg("restore").arg(backup).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    copy.start(1);
    copy.log_where(1, |line| line.contains("raft cli acl setuser default nopass"));
    failed_reply(&run(&copy, 1, &[], "cli get a"), "Set client.password");
    done(&run(&copy, 1, &[SECRET], "cli acl setuser default nopass"));
    assert_eq!(copy.ask(1, &["GET", "a"]), bulk("1"));
}

#[track_caller]
fn failed_reply(output: &Output, text: &str) {
    let said = [&output.stdout[..], &output.stderr].concat();
    assert!(
        !output.status.success() && String::from_utf8_lossy(&said).contains(text),
        "{output:?}"
    );
}

#[test]
fn a_revoked_password_stays_revoked_on_all_nodes_and_after_restarts() {
    let mut cluster = Cluster::bootstrap(3, &[SECRET, (PASSWORD, "leaked")]);
    cluster.start_all();
    let mut operator = logged_in(&cluster, 1, "leaked");
    assert_eq!(ask(&mut operator, &["ACL", "SETUSER", "default", "resetpass", ">new"]), ok());
    assert_eq!(ask(&mut operator, &["SET", "a", "1"]), ok());
    for node in cluster.all() {
        assert_eq!(ask(&mut logged_in(&cluster, node, "new"), &["GET", "a"]), bulk("1"));
        assert_refused(&mut cluster.client(node), &["AUTH", "leaked"], "WRONGPASS");
    }
    cluster.log_where(2, |line| line.contains("client.password no longer logs clients in"));
    cluster.kill_all();
    cluster.start(2);
    assert_refused(&mut cluster.client(2), &["AUTH", "leaked"], "WRONGPASS");
}

#[test]
fn the_secret_alone_authorizes_commands_and_healing() {
    let mut cluster = Cluster::bootstrap(3, &[SECRET, (PASSWORD, "hush")]);
    cluster.start_all();
    let mut operator = logged_in(&cluster, 1, "hush");
    assert_eq!(ask(&mut operator, &["SET", "a", "1"]), ok());
    assert_eq!(ask(&mut operator, &["ACL", "SETUSER", "default", "reset"]), ok());
    let old = ("RAFT_PASSWORD", "hush");
    failed(&run(&cluster, 1, &[old], "backup all.raft"), 1, "WRONGPASS");
    failed(&run(&cluster, 1, &[old, SECRET], "cli get a"), 1, "WRONGPASS");
    for line in
        ["backup all.raft", "member list", "snapshot", "import all.raft --keys a --overwrite"]
    {
        let output = run(&cluster, 1, &[old, SECRET], line);
        assert!(output.status.success(), "{line}: {output:?}");
    }
    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).expect("a directory");
    cluster.start(3);
    cluster.log_where(3, |line| line.contains("this node has everything, and votes"));
    assert_eq!(done(&run(&cluster, 3, &[SECRET], "cli get a")), "1\n");
}

#[test]
fn access_to_a_host_ends_a_lockout_without_a_secret() {
    let mut cluster = Cluster::bootstrap(3, &[(PASSWORD, "hush")]);
    cluster.start_all();
    assert_eq!(
        ask(&mut logged_in(&cluster, 1, "hush"), &["ACL", "SETUSER", "default", "off"]),
        ok()
    );
    cluster.kill(1);
    cluster.set(1, "RAFT_CLUSTER_SECOND_SECRET", SECRET.1);
    cluster.start(1);
    let line = "cli acl setuser default on resetpass >new ~* &* +@all";
    await_some("the repair", || run(&cluster, 1, &[SECRET], line).status.success().then_some(()));
    assert_eq!(ask(&mut logged_in(&cluster, 2, "new"), &["SET", "a", "1"]), ok());
}
