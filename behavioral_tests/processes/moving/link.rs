//! A feeder and the clients of a cluster whose link is open, while nodes die.

use client::Reply;
use migration::link::{Error, Feeder, Link, Phase};

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::common::http::{metric, monitored};
use crate::common::raft;
use crate::program::page::{Page, has_finding};

pub fn addresses(cluster: &Cluster) -> String {
    Vec::from_iter(cluster.all().into_iter().map(|node| cluster.address(node))).join(",")
}

pub fn link_of(cluster: &Cluster) -> Link {
    Link::new(client::cluster::Cluster::new(Some(&addresses(cluster))).unwrap())
}

fn following(cluster: &Cluster) -> (Link, Feeder) {
    let mut link = link_of(cluster);
    let begun = link.begin("old:6379", false).unwrap();
    let mut feeder = link.feeder(&begun).unwrap();
    feed(&mut feeder, &[]).unwrap();
    (link, feeder)
}

/// Feeds each line as a whole, and waits for all.
fn feed(feeder: &mut Feeder, lines: &[&str]) -> Result<(), Error> {
    for line in lines {
        feeder.push(0, &Vec::from_iter(line.split(' ')))?;
        feeder.mark("id 1")?;
    }
    feeder.mark("id 2").and_then(|()| feeder.flush())
}

#[track_caller]
pub fn is_error(reply: Reply, beginning: &str) {
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with(beginning)), "{reply:?}");
}

#[test]
#[ignore = "slow"]
fn nothing_is_lost_or_counts_twice_while_each_node_dies() {
    let mut cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MAX_REQUEST", "8KiB")]);
    let (mut link, mut feeder) = following(&cluster);
    let long = "x".repeat(30_000);
    for count in 1..=12_000 {
        feeder.push(3, &["incr", "count"]).unwrap();
        if count % 1_000 == 0 {
            feeder.push(3, &["append", "long", &long]).unwrap();
        }
        feeder.mark(format_args!("id {count}")).unwrap();
        if count % 3_000 == 0 && count < 12_000 {
            cluster.start_all();
            cluster.ask(count / 3_000, &["raft.snapshot"]);
            cluster.kill(count / 3_000);
        }
    }
    feeder.flush().unwrap();
    assert_eq!((feeder.committed(), link.status().unwrap().offset()), ("id 12000", Some(12_000)));
    cluster.start_all();
    for node in cluster.all() {
        let mut client = cluster.client(node);
        ask(&mut client, &["select", "3"]);
        assert_eq!(ask(&mut client, &["get", "count"]), bulk("12000"));
        assert_eq!(ask(&mut client, &["strlen", "long"]), Reply::Integer(12 * 30_000));
    }
}

#[test]
#[ignore = "slow"]
fn clients_read_and_listen_and_are_told_why_they_cannot_write() {
    let (cluster, http) = monitored(3);
    let node = cluster.others(cluster.leader())[0];
    let [mut waiter, mut listener, mut client] = [(); 3].map(|()| cluster.client(node));
    waiter.send(&["blpop", "jobs", "0"]).unwrap();
    await_some("a waiter", || (cluster.info(node).number("blocked_clients") == 1).then_some(()));
    let (mut link, mut feeder) = following(&cluster);
    assert_eq!(ask(&mut client, &["config", "set", "notify-keyspace-events", "El"]), ok());
    ask(&mut listener, &["psubscribe", "*"]);
    feed(&mut feeder, &["rpush jobs a", "publish news hello"]).unwrap();
    for text in ["jobs", "hello"] {
        let Reply::Array(message) = listener.receive().unwrap() else { panic!("no message") };
        assert_eq!(message[3], bulk(text));
    }
    is_error(waiter.receive().unwrap(), "READONLY");
    is_error(ask(&mut client, &["blpop", "jobs", "0"]), "READONLY");
    let Reply::Integer(session) = ask(&mut client, &["raft.session", "open"]) else {
        panic!("no session")
    };
    is_error(ask(&mut client, &["raft.do", &session.to_string(), "1", "del", "jobs"]), "READONLY");
    assert_eq!(ask(&mut client, &["llen", "jobs"]), Reply::Integer(1));

    let info = cluster.info(node);
    assert_eq!([info.text("link_phase"), info.text("link_source")], ["following", "old:6379"]);
    assert_eq!(metric(http(node), r#"raft_link{phase="following"}"#), 1.0);
    let status = await_some("the phase at the leader", || {
        let status = raft().args(["status", "--at", &cluster.address(node)]).output().unwrap();
        String::from_utf8(status.stdout)
            .ok()
            .filter(|status| !status.contains("is loading the data"))
    });
    assert_eq!(status.matches("follows old:6379; writes are refused").count(), 1, "{status}");

    link.end().unwrap();
    let late = feed(&mut feeder, &["flushall"]);
    assert!(matches!(late, Err(Error::Superseded(status)) if status.phase == Phase::Ended));
    assert_eq!(ask(&mut client, &["lpop", "jobs"]), bulk("a"));
    assert_eq!(cluster.info(node).number("raft_troubles"), 0);
}

#[test]
#[ignore = "slow"]
fn a_feeder_gets_round_limits_and_goes_on_when_there_is_memory() {
    let cluster = Cluster::start_new(1, &[]);
    assert_eq!(cluster.ask(1, &["config", "set", "maxmemory", "8mb"]), ok());
    let (mut link, mut feeder) = following(&cluster);
    // Together they take more steps than one request may.
    let heavy = [&["setrange a 3000000 1"][..], &["copy a b replace"; 200], &["incr n"]].concat();
    feed(&mut feeder, &heavy).unwrap();
    feed(&mut feeder, &["copy a c"]).unwrap();
    let refused = feed(&mut feeder, &["incr n"]).unwrap_err();
    assert!(matches!(&refused, Error::Refused(text) if text.starts_with("OOM")), "{refused}");
    assert_eq!(cluster.ask(1, &["config", "set", "maxmemory", "64mb"]), ok());
    feeder.flush().unwrap();
    assert_eq!(cluster.ask(1, &["get", "n"]), bulk("2"));

    let resumed = link.resume(1).unwrap();
    assert!(matches!(feed(&mut feeder, &["incr n"]), Err(Error::Superseded(_))));
    let broken = feed(&mut link.feeder(&resumed).unwrap(), &["incr n", "ts.add t 1 1"]);
    assert!(matches!(broken, Err(Error::Broken(reason)) if reason.starts_with("TS.ADD \"t\"")));
    assert_eq!(cluster.ask(1, &["get", "n"]), bulk("2"));
    let names_key = |text: String| text.contains("TS.ADD");
    await_some("the warning", || names_key(cluster.status(1).to_string()).then_some(()));
    let data = Page::of(&cluster, 1)
        .when("it", |data| data["now"][0]["troubles"][0][0] == "link" && has_finding(data, "link"));
    assert!(!names_key(data.to_string()), "no key reaches the page");
}
