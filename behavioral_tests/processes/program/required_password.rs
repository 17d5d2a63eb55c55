//! The cluster decides whom it admits, whatever one node's settings say (docs/security.md).

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::Output;

use client::{Client, Reply};
use tls::testing::CertificateAuthority;

use super::encryption::{self, fails, succeeds, tool};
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

/// Starts three nodes that have the password `hush`, and one key.
fn with_password(builder: &testbed::Builder) -> Cluster {
    let mut cluster = Cluster::create(builder);
    cluster.start_all();
    let set =
        || (logged_in(&cluster, 1, "hush").call(&["SET", "a", "1"]).ok()? == ok()).then_some(());
    await_some("a write", set);
    cluster
}

fn three() -> testbed::Builder {
    builder(3, &[SECRET, (PASSWORD, "hush")])
}

#[track_caller]
fn assert_only(cluster: &Cluster, password: &str, others: &[&str]) {
    for node in cluster.all() {
        let read = || logged_in(cluster, node, password).call(&["GET", "a"]).ok();
        await_some("the value", || read().filter(|it| *it == bulk("1")));
        assert_refused(&mut cluster.client(node), &["GET", "a"], "NOAUTH");
        for other in others {
            assert_refused(&mut cluster.client(node), &["AUTH", other], "WRONGPASS");
        }
    }
}

fn status(cluster: &Cluster) -> String {
    String::from_utf8(run(cluster, 1, &[SECRET], "status").stdout).expect("text")
}

#[test]
fn a_host_without_the_password_or_with_a_mistyped_one_asks_for_that_of_the_cluster() {
    let mut cluster = with_password(&three());
    restart(&mut cluster, 2, "hsuh");
    assert_only(&cluster, "hush", &["hsuh"]);
    await_some("health", || status(&cluster).contains("survives 1").then_some(()));
    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).expect("a directory");
    cluster.set(3, PASSWORD, "");
    cluster.start(3);
    assert_refused(&mut cluster.client(3), &["GET", "a"], "NOAUTH");
    cluster.log_where(3, |line| line.contains("this node has everything, and votes"));
    assert_only(&cluster, "hush", &["hsuh"]);
    let warnings = || status(&cluster).matches("client.password differs").count();
    await_some("two warnings", || (warnings() == 2).then_some(()));

    // Alone, it finds the password in its own files.
    cluster.kill_all();
    cluster.start(3);
    assert_refused(&mut cluster.client(3), &["READONLY"], "NOAUTH");
}

#[test]
fn a_new_cluster_whose_hosts_differ_waits_and_names_the_key() {
    let mut cluster = Cluster::bootstrap(3, &[SECRET]);
    cluster.set(1, PASSWORD, "hush");
    cluster.start_all();
    cluster.log_where(2, |line| line.contains("have the same client.password"));
    let assert_waits = |cluster: &Cluster, node| {
        let reply = cluster.client(node).call(&["SET", "a", "2"]);
        assert!(matches!(reply, Ok(Reply::Error(_))), "{reply:?}");
    };
    assert_waits(&cluster, 2);
    assert!(status(&cluster).contains("admits no clients"));
    restart(&mut cluster, 2, "hush");
    assert_waits(&cluster, 3);
    restart(&mut cluster, 3, "hush");
    await_some("a write", || {
        run(&cluster, 1, &[SECRET], "cli setnx a 1").status.success().then_some(())
    });
    assert_only(&cluster, "hush", &[]);
}

#[test]
fn editing_the_settings_replaces_the_password_and_closes_its_connections() {
    let mut cluster = with_password(&builder(3, &[(PASSWORD, "hush")]));
    let mut old = logged_in(&cluster, 3, "hush");
    restart(&mut cluster, 1, "new");
    assert_only(&cluster, "hush", &["new"]);
    restart(&mut cluster, 2, "new");
    assert_only(&cluster, "new", &["hush"]);
    assert_ne!(old.call(&["GET", "a"]).ok(), Some(bulk("1")));
}

#[test]
fn an_edited_standalone_node_never_serves_the_former_password() {
    let mut cluster = with_password(&builder(1, &[(PASSWORD, "hush")]));
    restart(&mut cluster, 1, "new");
    let mut early = cluster.client(1);
    drop(early.call(&["AUTH", "hush"]));
    drop(early.call(&["READONLY"]));
    assert_ne!(early.call(&["GET", "a"]).ok(), Some(bulk("1")));
    assert_only(&cluster, "new", &["hush"]);
}

#[test]
fn a_restore_or_a_recovery_keeps_the_policy_despite_a_mistyped_host() {
    let mut cluster = with_password(&three());
    restart(&mut cluster, 1, "hsuh");
    assert_only(&cluster, "hush", &["hsuh"]);
    let backup = || run(&cluster, 1, &[SECRET], "backup all.raft").status.success().then_some(());
    await_some("a backup", backup);
    done(&run(&cluster, 1, &[SECRET], "restore all.raft --cluster --yes"));
    assert_only(&cluster, "hush", &["hsuh"]);
    cluster.kill_at_once(&[2, 3]);
    done(&run(&cluster, 1, &[SECRET], "recover --without 2 --without 3 --yes"));
    cluster.log_where(1, |line| line.contains("client.password differs"));
    assert_eq!(ask(&mut logged_in(&cluster, 1, "hush"), &["GET", "a"]), bulk("1"));
    assert_refused(&mut cluster.client(1), &["AUTH", "hsuh"], "WRONGPASS");
}

#[test]
fn the_first_password_closes_anonymous_subscribers() {
    let mut cluster = Cluster::start_new(3, &[]);
    assert_eq!(cluster.ask(3, &["SET", "a", "1"]), ok());
    let mut subscriber = TcpStream::connect(cluster.address(3)).expect("it listens");
    subscriber.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    subscriber.write_all(b"SUBSCRIBE news\r\n").expect("a socket");
    subscriber.read_exact(&mut [0; 2]).expect("a reply");
    for node in [1, 2] {
        restart(&mut cluster, node, "hush");
        logged_in(&cluster, node, "hush");
    }
    let end = subscriber.read_to_end(&mut Vec::new());
    assert!(end.as_ref().map_or_else(|it| it.kind() == ErrorKind::ConnectionReset, |_| true));
}

#[test]
fn the_clients_that_use_an_older_password_are_listed() {
    let cluster = with_password(&builder(1, &[SECRET, (PASSWORD, "hush")]));
    let mut old = logged_in(&cluster, 1, "hush");
    assert_eq!(ask(&mut old, &["ACL", "SETUSER", "default", ">new"]), ok());
    let _new = [(); 2].map(|()| logged_in(&cluster, 1, "new"));
    let rows = done(&run(&cluster, 1, &[SECRET], "clients -o json"));
    let rows: Vec<serde_json::Value> = serde_json::from_str(&rows).expect("JSON");
    let count = |age| rows.iter().find(|row| row["password"] == age).map(|row| &row["connections"]);
    assert_eq!([count("older"), count("newest")], [Some(&1.into()), Some(&2.into())]);
}

#[test]
fn a_node_without_tls_is_closed_until_the_floor_is_lowered() {
    let authority = CertificateAuthority::default();
    let (mut cluster, trusted) = (encryption::bootstrap(3, &authority), authority.file());
    cluster.start_all();
    succeeds(&mut tool(&cluster, 1, &trusted, "cli set a 1"));
    cluster.kill(3);
    cluster.set(3, "RAFT_TLS_CLIENTS", "off");
    cluster.set(3, "RAFT_PRIORITY", "9");
    cluster.start(3);
    assert_refused(&mut cluster.client(3), &["GET", "a"], "DENIED the cluster requires TLS");
    cluster.log_where(3, |line| line.contains("tls.clients"));
    let at_1 = |cluster: &Cluster, line| tool(cluster, 1, &trusted, line);
    await_some("the verdict", || {
        let (_, text) = encryption::outcome(&mut at_1(&cluster, "status"));
        (text.contains("survives 0 more") && !text.contains("leader 3")).then_some(())
    });
    fails(&mut at_1(&cluster, "transfer 3"), "can serve clients");
    fails(&mut at_1(&cluster, "status --can-stop 2"), "must keep running");
    succeeds(&mut at_1(&cluster, "cli config set tls-floor off"));
    await_some("the value", || {
        cluster.client(3).call(&["GET", "a"]).ok().filter(|it| *it == bulk("1"))
    });
}

/// Starts a cluster that the released program has created, so that it is at level 14.
fn before_the_level_rises(builder: testbed::Builder, prepare: impl Fn(&mut Cluster)) -> Cluster {
    let released = std::env::var("RELEASED_RAFT").expect("$RELEASED_RAFT");
    let mut cluster = Cluster::create(&builder.program(released.as_ref()));
    for node in cluster.all() {
        cluster.node(node).program = crate::common::program().into();
    }
    prepare(&mut cluster);
    cluster.start_all();
    cluster
}

#[test]
#[ignore = "needs the newest released program in $RELEASED_RAFT"]
fn before_the_level_rises_a_host_without_the_password_is_closed() {
    let mut cluster = before_the_level_rises(three(), |_| ());
    await_some("the requirement", || {
        let report = ask(&mut logged_in(&cluster, 2, "hush"), &["RAFT.STATUS"]);
        let Reply::Bulk(json) = report else { return None };
        String::from_utf8_lossy(&json).contains("\"users\":true").then_some(())
    });
    restart(&mut cluster, 2, "");
    assert_refused(&mut cluster.client(2), &["GET", "a"], "NOAUTH");
}

#[test]
#[ignore = "needs the newest released program in $RELEASED_RAFT"]
fn before_the_level_rises_a_host_with_a_mistyped_password_does_not_lead() {
    let mut cluster = before_the_level_rises(three(), |it| it.set(3, "RAFT_PRIORITY", "9"));
    let await_status = |cluster: &Cluster, is_due: &dyn Fn(&str) -> bool| {
        await_some("the status", || is_due(&status(cluster)).then_some(()));
    };
    let is_reported = |text: &str| text.matches("client.password differs").count() == 1;
    restart(&mut cluster, 3, "hsuh");
    await_status(&cluster, &|text| is_reported(text) && !text.contains("leader 3"));
    // The leader learns of it from the node's next report.
    let await_refused_transfer = |cluster: &Cluster| {
        let transfer = || Some(run(cluster, 1, &[SECRET], "transfer 3"));
        let refusal = await_some("a refusal", || transfer().filter(|it| !it.status.success()));
        failed(&refusal, 69, "can serve clients");
    };
    await_refused_transfer(&cluster);

    // With a password of `default`, the node is only ahead of the others in a rotation.
    assert_eq!(
        ask(&mut logged_in(&cluster, 1, "hush"), &["ACL", "SETUSER", "default", ">hsuh"]),
        ok()
    );
    await_status(&cluster, &|text| text.contains("leader 3") && !text.contains("differs"));

    // The hosts cannot agree on a policy, so the rise of the level changes nothing.
    restart(&mut cluster, 3, "hhus");
    await_some("the upgrade", || {
        run(&cluster, 1, &[SECRET], "upgrade").status.success().then_some(())
    });
    await_status(&cluster, &|text| {
        text.contains("have the same client.password") && !text.contains("leader 3")
    });
    await_refused_transfer(&cluster);
}

#[test]
#[ignore = "needs the newest released program in $RELEASED_RAFT"]
fn before_the_level_rises_the_only_host_with_the_right_password_must_keep_running() {
    // Node 2 keeps the released program, which does not say that it refuses clients.
    let released = std::env::var("RELEASED_RAFT").expect("$RELEASED_RAFT");
    let prepare = |cluster: &mut Cluster| cluster.node(2).program = released.clone().into();
    let mut cluster = before_the_level_rises(three().witness(true), prepare);
    let can_stop =
        |cluster: &Cluster, node| run(cluster, 1, &[SECRET], &format!("status --can-stop {node}"));
    await_some("health", || can_stop(&cluster, 1).status.success().then_some(()));
    restart(&mut cluster, 2, "hsuh");
    await_some("a leader", || {
        run(&cluster, 1, &[SECRET], "transfer 1").status.success().then_some(())
    });
    await_some("the warning", || {
        status(&cluster).contains("client.password differs").then_some(())
    });
    for node in [1, 2] {
        failed(&can_stop(&cluster, node), 69, "admit the cluster's clients");
    }
}

#[test]
#[ignore = "needs the newest released program in $RELEASED_RAFT"]
fn before_the_level_rises_a_host_without_tls_is_closed() {
    let authority = CertificateAuthority::default();
    let prepare = |cluster: &mut Cluster| encryption::require_tls(cluster, &authority);
    let mut cluster = before_the_level_rises(builder(3, &[]), prepare);
    succeeds(&mut tool(&cluster, 1, &authority.file(), "cli set a 1"));
    let mut read_with = |mode| {
        cluster.kill(3);
        cluster.set(3, "RAFT_TLS_CLIENTS", mode);
        cluster.start(3);
        succeeds(&mut tool(&cluster, 1, &authority.file(), "cli set a 1"));
        let is_due = |reply: &Reply| match reply {
            Reply::Error(text) => {
                mode == "off" && text.starts_with("DENIED the cluster requires TLS")
            }
            _ => mode != "off",
        };
        await_some("the reply", || cluster.client(3).call(&["GET", "a"]).ok().filter(is_due))
    };
    read_with("off");
    // That is the first round of disabling TLS.
    assert_eq!(read_with("preferred"), bulk("1"));
}

#[test]
fn clients_are_kept_away_from_the_only_protected_node() {
    let mut cluster = Cluster::bootstrap(3, &[SECRET, ("RAFT_CLIENT_PROTECTED", "false")]);
    cluster.start_all();
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), ok());
    cluster.kill(3);
    cluster.set(3, "RAFT_CLIENT_PROTECTED", "true");
    cluster.set(3, "RAFT_PRIORITY", "9");
    cluster.start(3);
    await_some("the warning", || {
        status(&cluster).contains("client.protected differs").then_some(())
    });
    let doctor = String::from_utf8(run(&cluster, 1, &[SECRET], "doctor").stdout).expect("text");
    assert!(doctor.contains("access-settings"), "{doctor}");
    let mut sentinel = Client::connect(&sentinel(&cluster, 1), TIMEOUT).expect("it listens");
    await_some("a replica that is down", || {
        let replicas = format!("{:?}", ask(&mut sentinel, &["SENTINEL", "REPLICAS", "mymaster"]));
        (replicas.matches(&format!("{:?}", bulk("s-down-time"))).count() == 1).then_some(())
    });
    failed(&run(&cluster, 1, &[SECRET], "transfer 3"), 69, "can serve clients");

    // The node still votes.
    cluster.kill(2);
    await_some("a quorum of two", || {
        let quorum = ask(&mut sentinel, &["SENTINEL", "CKQUORUM", "mymaster"]);
        matches!(quorum, Reply::Status(text) if text.starts_with("OK 2 usable")).then_some(())
    });
}

#[test]
fn a_rebuilt_witness_without_the_password_lets_no_stranger_in() {
    let mut cluster = with_password(&three().witness(true));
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
            assert_refused(&mut cluster.admin(3), &words, "NOAUTH");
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
    restart(&mut cluster, 1, "hush");
    assert_refused(&mut cluster.client(1), &["GET", "a"], "NOAUTH");
    assert_open(&cluster, &[2, 3]);
    restart(&mut cluster, 2, "hush");
    assert_only(&cluster, "hush", &[]);
    restart(&mut cluster, 3, "hush");

    let mut operator = logged_in(&cluster, 2, "hush");
    assert_eq!(ask(&mut operator, &["ACL", "SETUSER", "default", "nopass"]), ok());
    restart(&mut cluster, 1, "");
    assert_only(&cluster, "hush", &[]);
    restart(&mut cluster, 2, "");
    cluster.log_where(3, |line| line.contains("It asks for its own"));
    assert_open(&cluster, &[1, 2]);
    restart(&mut cluster, 3, "");
    assert_open(&cluster, &[3]);
}

#[test]
fn a_restored_copy_has_the_password_of_its_hosts_or_else_that_of_the_backup() {
    let cluster = with_password(&builder(1, &[(PASSWORD, "hush")]));
    done(&run(&cluster, 1, &[("RAFT_PASSWORD", "hush")], "backup all.raft"));
    for (own, right, wrong) in [("", "hush", "own"), ("own", "own", "hush")] {
        let mut copy = Cluster::bootstrap(1, &[(PASSWORD, own)]);
        let mut restore = raft();
        restore.envs(&copy.nodes[0].settings).env("RAFT_CONFIG", &copy.nodes[0].config);
        fs::remove_dir_all(copy.data_directory(1)).expect("a directory");
        let output = restore.arg("restore").arg(cluster.directory().join("all.raft")).output();
        assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{output:?}");
        copy.start(1);
        assert_only(&copy, right, &[wrong]);
    }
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
    cluster.log_where(2, |line| line.contains("has revoked this node's client.password"));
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
