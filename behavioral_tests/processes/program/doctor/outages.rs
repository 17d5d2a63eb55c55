//! `raft doctor` when nodes hang, when a host goes silent, and when a proxy outlives its node.

use std::io::Read;
use std::net::TcpListener;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use super::{SECRET, SET, doctor, mentions, outcome, start, succeeds, under_load};
use crate::common::cluster::{Cluster, await_some};
use crate::common::{namespace, raft};

#[test]
#[ignore = "slow"]
fn a_hung_majority_is_diagnosed_within_five_seconds() {
    for spares_leader in [true, false] {
        let (mut cluster, leader, follower) = start();
        let survivor = if spares_leader { leader } else { follower };
        let hung = cluster.others(survivor);
        let addresses =
            Vec::from_iter(hung.iter().chain([&survivor]).map(|it| cluster.address(*it)));
        hung.iter().for_each(|node| cluster.pause(*node));
        let began = Instant::now();
        let (code, said) = outcome(raft().args(["doctor", "--at", &addresses.join(",")]));
        let took = began.elapsed();
        assert!(code != Some(0) && said.contains(" not answer"), "{said}");
        assert!(said.contains("no-leader: ") || said.contains("without a majority"), "{said}");
        assert!(took < Duration::from_secs(5), "{took:?}: {said}");
    }
}

#[test]
#[ignore = "needs nft"]
fn a_silent_host_is_not_called_packet_loss() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    succeeds(Command::new("ip").args(["link", "set", "lo", "up"]));
    let (mut cluster, leader, follower) = start();
    let ports = [cluster.address(leader), cluster.peer_address(leader)];
    let ports = ports.map(|it| it.rsplit_once(':').expect("a port").1.to_owned()).join(", ");
    let rules = format!(
        "add table inet t; add chain inet t i {{ type filter hook input priority 0; }}; \
         add rule inet t i tcp dport {{ {ports} }} drop; add rule inet t i tcp sport {{ {ports} }} drop"
    );
    // Unlike a killed process, a host without power closes no connection, and acknowledges nothing.
    succeeds(Command::new("nft").arg(rules));
    cluster.pause(leader);
    let mut doctor = raft();
    doctor.args(["doctor", "--at", &cluster.address(follower)]);
    under_load(&cluster, follower, (2, 1), SET, || {
        let is_long_gone = |line: &String| line.contains(&format!("node {leader} has been silent"));
        let survivors = cluster.others(leader);
        await_some("a warning", || {
            survivors.iter().flat_map(|it| cluster.log(*it)).find(is_long_gone)
        });
        let said = mentions(&mut doctor, &format!("silent: node {leader} does not answer"));
        assert!(!said.contains("loses packets"), "{said}");
        said
    });
}

#[test]
#[ignore = "slow"]
fn a_proxy_whose_node_is_down_is_not_called_a_wrong_secret() {
    let mut cluster = Cluster::start_new(3, &[SECRET]);
    let (leader, lost) = (cluster.leader(), cluster.others(cluster.leader())[0]);
    cluster.kill(lost);
    for address in [cluster.address(lost), cluster.peer_address(lost)] {
        let proxy = TcpListener::bind(address).expect("the node's port");
        thread::spawn(move || {
            proxy.incoming().flatten().for_each(|mut stream| drop(stream.read(&mut [0; 4096])));
        });
    }
    cluster.log_where(leader, |line| line.contains("down behind a proxy"));
    let said = mentions(doctor(&cluster).envs([SECRET]), &format!("silent: node {lost} does not"));
    assert!(!said.contains("secret"), "{said}");
}

#[test]
#[ignore = "slow"]
fn the_queries_of_tools_are_not_counted_as_requests() {
    let mut cluster = Cluster::bootstrap(1, &[SECRET]);
    cluster.start(1);
    let at = cluster.address(1);
    let run = |words: &[&str]| outcome(raft().args(words).args(["--at", &at]).envs([SECRET])).1;
    // The doctor ignores the first seconds of a node, so the queries go on for a while.
    let began = Instant::now();
    let said = await_some("frames with queries", || {
        let said = [["status"], ["why-leader"], ["doctor"]].map(|words| run(&words)).concat();
        (began.elapsed() > Duration::from_secs(4)).then_some(said)
    });
    assert!(said.contains("no request was measured"), "{said}");
    run(&["cli", "ping"]);
    await_some("the client's request", || run(&["doctor"]).contains("(1 request)").then_some(()));
}
