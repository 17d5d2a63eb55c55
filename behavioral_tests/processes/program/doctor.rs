//! `raft doctor` on real nodes, with one cause of slowness at a time. A busy machine adds true findings:
//! each test ignores `overload`, and keeps its cause up until there is no other.

mod outages;

use std::process::Command;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;
use std::time::Duration;

use behavioral_tests::chaos::strace::{Strace, Syncs};
use client::Reply;
use testbed::Builder;
use tls::testing::CertificateAuthority;

use super::encryption::{self, fails, outcome, succeeds, tool};
use super::full_ports::{MAX_CLIENTS, PASSWORD, SECRET, pool};
use super::output::{failed, run};
use crate::common::cluster::{Cluster, await_some, builder, ok};
use crate::common::raft;
use crate::common::shape::Shape;

/// Returns a cluster, its leader and a follower. Its files are in memory, where no other test can
/// slow their syncs.
fn start() -> (Cluster, usize, usize) {
    start_with(|builder| builder)
}

fn start_with(more: fn(Builder) -> Builder) -> (Cluster, usize, usize) {
    let builder =
        builder(3, &[("RAFT_CLIENT_TIMEOUT", "30s")]).temporary_parent("/dev/shm".as_ref());
    let mut cluster = Cluster::create(&more(builder));
    cluster.start_all();
    cluster.caught_up();
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    (cluster, leader, follower)
}

fn doctor(cluster: &Cluster) -> Command {
    let mut command = raft();
    command.args(["doctor", "--last", "5 s", "--at", &cluster.all_addresses().join(",")]);
    command
}

/// Waits for a diagnosis with exactly these findings, and these words. Returns it.
fn names(doctor: &mut Command, kinds: &[&str], words: &str) -> String {
    diagnosis(doctor, words, |found| found == kinds)
}

/// Likewise with any findings. Whether traffic is one or only a note depends on the machine's speed.
fn mentions(doctor: &mut Command, words: &str) -> String {
    diagnosis(doctor, words, |_| true)
}

fn diagnosis(doctor: &mut Command, words: &str, fits: impl Fn(&[&str]) -> bool) -> String {
    await_some(words, || {
        let (code, said) = outcome(doctor);
        println!("{said}");
        let findings = said.lines().filter(|line| line.starts_with(char::is_lowercase));
        let mut kinds = Vec::from_iter(findings.filter_map(|it| it.split(':').next()));
        let expected = if kinds == ["no-leader"] { 69 } else { i32::from(!kinds.is_empty()) };
        kinds.retain(|kind| *kind != "overload");
        if fits(&kinds) && said.contains(words) {
            assert_eq!(code, Some(expected));
            return Some(said);
        }
        thread::sleep(Duration::from_millis(500));
        None
    })
}

/// Runs `check` while clients send pipelines of a request, in which `#` stands for a new number.
fn under_load(
    cluster: &Cluster,
    node: usize,
    (clients, pipeline): (usize, usize),
    request: &[&str],
    check: impl FnOnce() -> String,
) -> String {
    // Prepared once, or an optimized node would mostly wait for these unoptimized clients.
    let requests = Vec::from_iter((0..1_000_usize.next_multiple_of(pipeline)).map(|number| {
        Vec::from_iter(request.iter().map(|word| word.replace('#', &(number % 1_000).to_string())))
    }));
    thread::scope(|scope| {
        let _running = Vec::from_iter((0..clients).map(|_| {
            let (mut client, (running, stop)) = (cluster.client(node), mpsc::channel::<()>());
            assert_eq!(client.call(&["client", "setname", "<b>\"job"]).expect("a reply"), ok());
            let mut pipelines = requests.chunks(pipeline).cycle();
            scope.spawn(move || {
                while stop.try_recv() == Err(TryRecvError::Empty) {
                    client.send_all(pipelines.next().expect("a cycle")).expect("sent");
                    (0..pipeline).for_each(|_| drop(client.receive().expect("a reply")));
                    thread::sleep(Duration::from_millis(if (2..MANY).contains(&clients) {
                        20
                    } else {
                        0
                    }));
                }
            });
            running
        }));
        check()
    })
}

/// Fewer clients than this pause between their pipelines, unless there is only one.
const MANY: usize = 50;
const ORDINARY: (usize, usize) = (8, 4);
const SET: &[&str] = &["set", "key#", "value"];

#[test]
#[ignore = "slow"]
fn nothing_is_found_on_a_healthy_cluster_until_nodes_die() {
    let (mut cluster, leader, follower) = start();
    let mut doctor = doctor(&cluster);
    names(&mut doctor, &[], "No problem found");
    under_load(&cluster, follower, ORDINARY, SET, || {
        thread::sleep(Duration::from_secs(5)); // so that it sees nothing but the load
        names(&mut doctor, &[], "replication ")
    });
    cluster.kill(follower);
    cluster.log_where(leader, |line| line.contains(&format!("node {follower} has been silent")));
    let kinds: &[&str] = match Shape::current() {
        Shape::Witness => &["silent", "witness-filling"],
        Shape::Plain | Shape::Standby | Shape::Secure => &["silent"],
    };
    names(&mut doctor, kinds, &format!("node {follower} does not answer"));
    cluster.kill(leader);
    names(&mut doctor, &["no-leader"], "1 of 3 voters answer");
}

#[test]
#[ignore = "needs strace"]
fn a_slow_disk_is_named() {
    let (mut cluster, leader, follower) = start();
    let (pid, syncs) =
        (cluster.node(follower).pid().expect("it runs"), Syncs::Slow(Duration::from_millis(200)));
    let _strace = Strace::attach(pid, syncs, &cluster.directory().join("strace")).expect("strace");
    under_load(&cluster, leader, ORDINARY, SET, || {
        await_some("a warning", || cluster.log(follower).concat().find("disk has been slow"));
        names(&mut doctor(&cluster), &["slow-disk"], &format!("node {follower}"))
    });
    let Reply::Bulk(said) = cluster.ask(follower, &["latency", "doctor"]) else {
        panic!("no text")
    };
    let said = String::from_utf8_lossy(&said);
    assert!(said.contains("Stage sync ") && said.contains("disk has been slow"), "{said}");
}

#[test]
#[ignore = "slow"]
fn a_slow_link_is_named() {
    let (cluster, leader, follower) = start_with(Builder::links);
    cluster.links.delay(follower, leader, Duration::from_millis(150));
    let words = format!(" ms to node {follower}.");
    mentions(&mut doctor(&cluster), &words);
    under_load(&cluster, follower, ORDINARY, SET, || {
        names(&mut doctor(&cluster), &["slow-link"], &words)
    });
}

#[test]
#[ignore = "slow"]
fn the_wait_in_the_socket_of_a_stopped_node_counts() {
    let (mut cluster, _, follower) = start();
    let (mut client, mut doctor) = (cluster.client(follower), doctor(&cluster));
    await_some("a diagnosis", || {
        cluster.pause(follower);
        client.send(&["ping"]).expect("sent");
        thread::sleep(Duration::from_millis(700));
        cluster.resume(follower);
        client.receive().expect("a reply");
        let (code, said) = outcome(&mut doctor);
        let stage = format!("stage socket on node {follower}.");
        (code == Some(1) && said.contains(&stage) && said.contains("\npaused: ")).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn blocking_does_not_count_but_a_pause_of_the_clients_does() {
    let (cluster, leader, _) = start();
    let (mut client, mut doctor) = (cluster.client(leader), doctor(&cluster));
    let mut exchange = |lines: &[&str]| {
        let requests = Vec::from_iter(lines.iter().map(|line| Vec::from_iter(line.split(' '))));
        client.send_all(&requests).expect("sent");
        lines.iter().for_each(|_| drop(client.receive().expect("a reply")));
    };
    await_some("a diagnosis", || {
        exchange(&["blpop none 1", "set a 1", "wait 5 1000", "get a"]);
        thread::sleep(Duration::from_secs(1));
        let (code, said) = outcome(&mut doctor);
        (code == Some(0) && said.contains("median")).then_some(())
    });
    exchange(&["client pause 1000 write"]);
    exchange(&["set a 2"]);
    mentions(&mut doctor, "Too slow on node");
}

#[test]
#[ignore = "slow"]
fn a_large_value_is_named_to_those_who_may_know_it() {
    let (cluster, _, follower) = start();
    allow_ann(&cluster);
    cluster.ask(follower, &["setrange", "private", "200000", "x"]);
    under_load(&cluster, follower, (2, 1), &["get", "private"], || {
        mentions(&mut doctor(&cluster), r#" KiB for GET "private" from client "<b>"#);
        mentions(doctor(&cluster).envs(ANN), " KiB for GET.")
    });
}

#[test]
fn a_node_without_free_connections_is_examined() {
    let mut cluster = Cluster::bootstrap(1, &[MAX_CLIENTS, SECRET, PASSWORD]);
    cluster.start_all();
    let _pool = pool(&cluster, 1, 8);
    for login in [SECRET, (config::PASSWORD_VARIABLE, PASSWORD.1)] {
        let said = names(doctor(&cluster).envs([login]), &["max-clients"], "its 4 connections");
        assert!(!said.contains("not fully examined"), "{said}");
    }
}

#[test]
#[ignore = "slow"]
fn a_long_script_is_named_with_its_client() {
    let (cluster, _, follower) = start();
    under_load(&cluster, follower, (1, 1), &["eval", "for i = 1, 1e7 do end", "0"], || {
        names(&mut doctor(&cluster), &["slow-command"], r#"(EVAL) from client "<b>\"job" at "#)
    });
}

#[test]
#[ignore = "slow"]
fn a_hot_key_is_named_to_those_who_may_know_it() {
    let (cluster, _, follower) = start();
    allow_ann(&cluster);
    let key = "private\n\x1b[2J";
    under_load(&cluster, follower, (12, 16), &["mget", key, key, key, key], || {
        mentions(&mut doctor(&cluster), r#"key "private\n\x1b[2J" in database 0"#);
        mentions(doctor(&cluster).envs(ANN), "(name not shown)")
    });
    let Reply::Bulk(record) = cluster.ask(follower, &["raft.record", "0"]) else {
        panic!("no text")
    };
    assert!(!String::from_utf8_lossy(&record).contains("private"));
}

const ANN: [(&str, &str); 2] = [("RAFT_USER", "ann"), ("RAFT_PASSWORD", "secret")];

fn allow_ann(cluster: &Cluster) {
    let line = "acl setuser ann on >secret ~public* +raft.status +raft.record +raft.traffic";
    assert_eq!(cluster.ask(1, &Vec::from_iter(line.split(' '))), ok());
}

#[test]
#[ignore = "slow"]
fn a_pipelining_client_is_named_to_those_who_may_know_it() {
    let (cluster, _, follower) = start();
    allow_ann(&cluster);
    let words = format!("sends node {follower} ");
    // Each request takes even an optimized node longer than this client.
    let script = ["eval", "for i = 1, 3000 do end", "0"];
    let to_ann = under_load(&cluster, follower, (1, 2_000), &script, || {
        assert!(mentions(&mut doctor(&cluster), &words).contains(r#""<b>\"job" at "#));
        mentions(doctor(&cluster).envs(ANN), &words)
    });
    assert!(!to_ann.contains("job"), "{to_ann}");
}

#[test]
#[ignore = "slow"]
fn a_flood_through_many_connections_is_one_client() {
    let (cluster, leader, _) = start();
    under_load(&cluster, leader, (MANY, 32), SET, || {
        mentions(&mut doctor(&cluster), "(50 connections from that host)")
    });
}

#[test]
#[ignore = "slow"]
fn memory_pressure_is_named() {
    let (mut cluster, leader, follower) = start();
    assert_eq!(cluster.ask(leader, &["config", "set", "maxmemory", "1gb"]), ok());
    cluster.kill(follower);
    cluster.set(follower, "RAFT_MEMORY", "96MiB");
    cluster.start(follower);
    for key in 0..100 {
        let script = "#!lua flags=allow-oom\nredis.call('setrange', ARGV[1], 2^20, 'x')";
        cluster.ask(leader, &["eval", script, "0", &key.to_string()]);
    }
    names(&mut doctor(&cluster), &["memory-pressure"], &format!("node {follower} says"));
}

#[test]
#[ignore = "slow"]
fn it_logs_in_over_tls_and_says_what_it_may_not_see() {
    let authority = CertificateAuthority::default();
    let mut cluster = encryption::bootstrap(1, &authority);
    cluster.set(1, "RAFT_CLIENT_PASSWORD", "master");
    cluster.start_all();
    let tool = |line| tool(&cluster, 1, &authority.file(), line);
    let master = [("RAFT_PASSWORD", "master")];
    succeeds(tool("cli acl setuser ann on >secret +raft.status").envs(master));
    fails(&mut tool("doctor"), "$RAFT_PASSWORD");
    names(tool("doctor --last 5s").envs(master), &[], "Mean times: ");
    names(tool("doctor").envs(ANN), &[], "Node 1 was not fully examined: NOPERM");
}

#[test]
fn a_period_that_nodes_do_not_remember_is_refused() {
    for (period, why) in [("1H", "last 10m"), ("1s", "at least 5s"), ("60", "a duration")] {
        failed(&run(&["doctor", "--last", period]), 2, why);
    }
}
