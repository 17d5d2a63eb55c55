//! What clients of Redis Sentinel ask, each node answers: who leads, and who else there is.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use client::{Client, Reply};

use crate::common::PATIENCE;
use crate::common::cluster::{Cluster, ask, await_some, bulk};

/// The address at which a node answers as a sentinel.
fn sentinel(cluster: &Cluster, node: usize) -> String {
    let address = cluster.address(node);
    let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
    format!("{host}:{}", port.parse::<u16>().expect("a port") + 20_000)
}

fn host_and_port(address: &str) -> Reply {
    let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
    Reply::Array(vec![bulk(host), bulk(port)])
}

/// Subscribes to new leaders, and returns the lines that follow.
fn subscribe(address: &str) -> impl Iterator<Item = String> + use<> {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a time-out");
    stream.write_all(b"SUBSCRIBE +switch-master\r\n").expect("sent");
    let mut lines = BufReader::new(stream).lines().map(|line| line.expect("a line in time"));
    assert_eq!(lines.by_ref().take(6).last().as_deref(), Some(":1"), "subscribed");
    lines
}

/// Kills the followers, and waits until the leader has stepped down.
fn leave_alone(cluster: &mut Cluster, leader: usize) {
    cluster.kill_at_once(&cluster.others(leader));
    await_some("a step down", || cluster.info(leader).leader().is_none().then_some(()));
}

#[test]
fn every_node_names_the_leader_and_the_others() {
    let cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    for node in cluster.all() {
        let mut client = Client::connect(&sentinel(&cluster, node), PATIENCE).expect("it listens");
        let mut says = |words: &[&str]| ask(&mut client, words);
        let named = host_and_port(&cluster.address(leader));
        assert_eq!(says(&["SENTINEL", "get-master-addr-by-name", "mymaster"]), named);
        assert_eq!(says(&["SENTINEL", "get-master-addr-by-name", "another"]), Reply::Nil);
        let Reply::Array(fields) = says(&["SENTINEL", "MASTER", "mymaster"]) else { panic!() };
        let names = [&fields[0], &fields[2], &fields[4], &fields[6], &fields[7]];
        assert_eq!(
            names,
            [&bulk("name"), &bulk("ip"), &bulk("port"), &bulk("flags"), &bulk("master")]
        );
        for others in ["replicas", "sentinels"] {
            let Reply::Array(others) = says(&["SENTINEL", others, "mymaster"]) else { panic!() };
            assert_eq!(others.len(), 2);
        }
        let no_master = Reply::Error("ERR No such master with that name".to_owned());
        assert_eq!(says(&["SENTINEL", "sentinels", "another"]), no_master);
        assert!(matches!(says(&["GET", "a"]), Reply::Error(_)), "it is no server");
    }
}

#[test]
fn a_new_leader_is_announced() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let other = cluster.others(leader)[0];
    let mut lines = subscribe(&sentinel(&cluster, other));
    let old = cluster.address(leader).replace(':', " ");
    cluster.kill(leader);
    let message = lines.find(|line| line.starts_with("mymaster ")).expect("a message");
    let new = cluster.address(cluster.leader()).replace(':', " ");
    assert_eq!(message, format!("mymaster {old} {new}"));
}

#[test]
fn a_node_without_a_majority_waits_for_an_election_and_then_names_nobody() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let mut client = Client::connect(&sentinel(&cluster, leader), PATIENCE).expect("it listens");
    let question = ["SENTINEL", "get-master-addr-by-name", "mymaster"];
    assert_eq!(ask(&mut client, &question), host_and_port(&cluster.address(leader)));
    leave_alone(&mut cluster, leader);
    let asked = Instant::now();
    assert_eq!(ask(&mut client, &question), Reply::Nil);
    assert!(asked.elapsed() >= Duration::from_millis(200), "it did not wait");
    assert_eq!(ask(&mut client, &["SENTINEL", "masters"]), Reply::Array(Vec::new()));
}

#[test]
fn a_client_that_came_while_nobody_led_hears_of_the_leader() {
    let mut cluster = Cluster::start_new(3, &[]);
    let alone = cluster.leader();
    leave_alone(&mut cluster, alone);
    let mut lines = subscribe(&sentinel(&cluster, alone));
    cluster.start(cluster.others(alone)[0]);
    let message = lines.find(|line| line.starts_with("mymaster ")).expect("a message");
    let new = cluster.address(cluster.leader()).replace(':', " ");
    assert_eq!(message, format!("mymaster {new} {new}"));
}
