//! What clients of Redis Sentinel ask, each node answers: who leads, and who else there is.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};

use std::time::{Duration, Instant};

use client::{Client, Reply};

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::common::socket::Socket;
use crate::common::{Ports, TIMEOUT};

/// The address at which a node answers as a sentinel.
pub fn sentinel(cluster: &Cluster, node: usize) -> String {
    let address = cluster.address(node);
    let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
    format!("{host}:{}", port.parse::<u16>().expect("a port") + 20_000)
}

fn host_and_port(address: &str) -> Reply {
    let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
    Reply::Array(vec![bulk(host), bulk(port)])
}

fn connect(address: &str) -> Client {
    Client::connect(address, TIMEOUT).expect("it listens")
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Status(text) | Reply::Error(text) => text.clone(),
        other => panic!("no text: {other:?}"),
    }
}

fn says(address: &str, line: &str) -> String {
    text(&ask(&mut connect(address), &Vec::from_iter(line.split(' '))))
}

/// Returns the fields of the replicas or the other sentinels, by their addresses.
fn described(address: &str, which: &str) -> BTreeMap<String, BTreeMap<String, String>> {
    let reply = ask(&mut connect(address), &["SENTINEL", which, "mymaster"]);
    let Reply::Array(nodes) = reply else { panic!("no list: {reply:?}") };
    let read = |node: &Reply| {
        let Reply::Array(words) = node else { panic!("no fields: {node:?}") };
        assert_eq!(
            [0, 2, 4, 6, 8].map(|at| text(&words[at])),
            ["name", "ip", "port", "runid", "flags"]
        );
        let fields = BTreeMap::from_iter(words.chunks(2).map(|it| (text(&it[0]), text(&it[1]))));
        (format!("{}:{}", fields["ip"], fields["port"]), fields)
    };
    nodes.iter().map(read).collect()
}

/// Subscribes to channels, and returns the lines that follow.
fn subscribe(address: &str, command: &str) -> impl Iterator<Item = String> + use<> {
    let mut stream = Socket::connect(address);
    stream.write_all(format!("{command}\r\n").as_bytes()).expect("sent");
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
#[ignore = "slow"]
fn every_node_names_the_leader_and_the_others() {
    let cluster = Cluster::start_new(3, &[]);
    let (leader, replicas) = (cluster.leader(), cluster.data_nodes().len() - 1);
    for node in cluster.all() {
        let mut client = Client::connect(&sentinel(&cluster, node), TIMEOUT).expect("it listens");
        let mut says = |words: &[&str]| ask(&mut client, words);
        let named = host_and_port(&cluster.address(leader));
        assert_eq!(says(&["SENTINEL", "get-master-addr-by-name", "mymaster"]), named);
        assert_eq!(says(&["SENTINEL", "get-master-addr-by-name", "another"]), Reply::Nil);
        let Reply::Array(fields) = says(&["SENTINEL", "MASTER", "mymaster"]) else { panic!() };
        let names = [&fields[0], &fields[2], &fields[4], &fields[8], &fields[9]];
        assert_eq!(
            names,
            [&bulk("name"), &bulk("ip"), &bulk("port"), &bulk("flags"), &bulk("master")]
        );
        for (others, count) in [("replicas", replicas), ("sentinels", 2)] {
            let Reply::Array(others) = says(&["SENTINEL", others, "mymaster"]) else { panic!() };
            assert_eq!(others.len(), count);
        }
        let no_master = Reply::Error("ERR No such master with that name".to_owned());
        assert_eq!(says(&["SENTINEL", "sentinels", "another"]), no_master);
        assert!(matches!(says(&["GET", "a"]), Reply::Error(_)), "it is no server");
        let master = format!(
            "master0:name=mymaster,status=ok,address={},slaves={replicas},sentinels=3\r\n",
            cluster.address(leader)
        );
        assert!(text(&says(&["INFO", "sentinel"])).contains(&master));
        let version = "redis_version:7.4.7";
        await_some("the version", || text(&says(&["INFO"])).contains(version).then_some(()));
        assert!(matches!(says(&["SENTINEL", "HELP"]), Reply::Array(_)));
        let id = text(&says(&["SENTINEL", "MYID"]));
        let seen = described(&sentinel(&cluster, cluster.others(node)[0]), "sentinels");
        assert_eq!((id.len(), &seen[&sentinel(&cluster, node)]["runid"]), (40, &id));
        for replica in described(&sentinel(&cluster, node), "replicas").values() {
            let master = format!("{}:{}", replica["master-host"], replica["master-port"]);
            assert_eq!(master, cluster.address(leader));
        }
    }
}

#[test]
fn a_new_leader_is_announced() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let other = cluster.others(leader)[0];
    let mut lines = subscribe(&sentinel(&cluster, other), "SUBSCRIBE +switch-master");
    let old = cluster.address(leader).replace(':', " ");
    cluster.kill(leader);
    let message = lines.find(|line| line.starts_with("mymaster ")).expect("a message");
    let new = cluster.address(cluster.leader()).replace(':', " ");
    assert_eq!(message, format!("mymaster {old} {new}"));
}

#[test]
#[ignore = "slow"]
fn a_node_without_a_majority_waits_for_an_election_and_then_names_nobody() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let mut client = Client::connect(&sentinel(&cluster, leader), TIMEOUT).expect("it listens");
    let question = ["SENTINEL", "get-master-addr-by-name", "mymaster"];
    assert_eq!(ask(&mut client, &question), host_and_port(&cluster.address(leader)));
    leave_alone(&mut cluster, leader);
    let asked = Instant::now();
    assert!(text(&ask(&mut client, &question)).starts_with("IDONTKNOW "));
    assert!(asked.elapsed() >= Duration::from_millis(500), "it did not wait");
    let in_lower_case = ["sentinel", "get-master-addr-by-name", "mymaster"];
    assert_eq!(ask(&mut client, &in_lower_case), Reply::Nil, "as redis-rb 4 asks");
    ask(&mut client, &["hello", "2"]);
    assert!(text(&ask(&mut client, &in_lower_case)).starts_with("IDONTKNOW "), "as go-redis asks");
    assert!(
        text(&ask(&mut client, &["SENTINEL", "CKQUORUM", "mymaster"])).starts_with("NOQUORUM 1 ")
    );
    assert!(text(&ask(&mut client, &["INFO"])).contains("status=odown"));
    assert_eq!(ask(&mut client, &["SENTINEL", "masters"]), Reply::Array(Vec::new()));
}

#[test]
#[ignore = "slow"]
fn a_client_that_came_while_nobody_led_hears_of_the_leader() {
    let mut cluster = Cluster::start_new(3, &[]);
    let alone = cluster.leader();
    leave_alone(&mut cluster, alone);
    let mut lines = subscribe(&sentinel(&cluster, alone), "SUBSCRIBE +switch-master");
    cluster.start(cluster.others(alone)[0]);
    let message = lines.find(|line| line.starts_with("mymaster ")).expect("a message");
    let new = cluster.address(cluster.leader()).replace(':', " ");
    assert_eq!(message, format!("mymaster {new} {new}"));
}

/// The nodes compare no data here, which is the usual reason for followers to report to each other.
/// Plain TCP keeps its connections to a paused node, so only its silence tells.
#[test]
#[ignore = "slow"]
fn a_follower_knows_and_announces_that_another_one_is_down() {
    let mut cluster =
        Cluster::start_new(3, &[("RAFT_STORAGE_VERIFY", "0s"), ("RAFT_PEER_TRANSPORT", "tcp")]);
    let [_, other, asked] = cluster.roles();
    let (at, address) = (sentinel(&cluster, asked), cluster.address(other));
    let replica = || described(&at, "replicas").remove(&address).expect("a replica");
    let quorum = || says(&at, "SENTINEL CKQUORUM mymaster");
    await_some("all nodes", || quorum().starts_with("OK 3 usable").then_some(()));
    let mut lines = subscribe(&at, "PSUBSCRIBE ?sdown");
    let mut is_announced = |channel: &str| {
        lines.find(|line| line == channel).expect("a message");
        let message = lines.nth(1).expect("its text");
        assert!(message.starts_with(&format!("slave {address} ")), "{message}");
    };
    type Step = fn(&mut Cluster, usize);
    let faults: [[Step; 2]; 2] =
        [[Cluster::kill, Cluster::start], [Cluster::pause, Cluster::resume]];
    for [begin, end] in faults {
        // A node is expected to report once it has.
        await_some("a report", || {
            (replica()["last-ping-reply"].parse::<u64>().expect("a time") > 500).then_some(())
        });
        begin(&mut cluster, other);
        is_announced("+sdown");
        assert_eq!(replica()["flags"], "s_down,slave,disconnected");
        assert!(replica().contains_key("s-down-time") && quorum().starts_with("OK 2 usable"));
        assert!(
            described(&at, "sentinels")[&sentinel(&cluster, other)]["flags"].contains("s_down")
        );
        end(&mut cluster, other);
        is_announced("-sdown");
        assert_eq!(replica()["flags"], "slave");
    }
}

#[test]
#[ignore = "slow"]
fn other_sentinels_are_named_where_they_listen() {
    let (mut cluster, spare) = (Cluster::bootstrap(3, &[]), Ports::claim(1).expect("a free port"));
    let elsewhere = spare.address(0).to_string();
    cluster.set(2, "RAFT_CLIENT_SENTINEL", format!("0.0.0.0:{}", spare.port(0)));
    cluster.set(3, "RAFT_CLIENT_SENTINEL", "off");
    cluster.start_all();
    let usual = sentinel(&cluster, 1);
    let named = |asked: &str| Vec::from_iter(described(asked, "sentinels").into_keys());
    await_some("the one other sentinel", || (named(&usual) == [&*elsewhere]).then_some(()));
    // A node that has just started has no report yet, and nothing to assume.
    cluster.kill(2);
    cluster.start(2);
    let is_seen = || says(&elsewhere, "SENTINEL CKQUORUM mymaster").starts_with("OK 3");
    await_some("the others", || is_seen().then_some(()));
    assert_eq!(named(&elsewhere), [usual]);
}

#[test]
#[ignore = "slow"]
fn any_node_has_the_leader_replaced_for_those_who_may() {
    let cluster = Cluster::start_new(3, &[]);
    let fail_over = ["SENTINEL", "FAILOVER", "mymaster"];
    let first = cluster.leader();
    assert_eq!(ask(&mut connect(&sentinel(&cluster, first)), &fail_over), ok());
    let second = cluster.leader();
    assert_ne!(second, first);
    for rules in ["admin on >right +@all", "reader on >right +@read ~*", "default off"] {
        let line = format!("ACL SETUSER {rules}");
        assert_eq!(cluster.ask(second, &Vec::from_iter(line.split(' '))), ok());
    }
    let mut client = connect(&sentinel(&cluster, first));
    assert!(text(&ask(&mut client, &fail_over)).starts_with("NOAUTH "));
    for (user, password, reply) in
        [("admin", "wrong", "WRONGPASS "), ("reader", "right", "NOPERM "), ("admin", "right", "OK")]
    {
        let named = || {
            ask(
                &mut connect(&sentinel(&cluster, first)),
                &["SENTINEL", "get-master-addr-by-name", "mymaster"],
            )
        };
        assert_eq!(ask(&mut client, &["AUTH", user, password]), ok());
        assert!(text(&ask(&mut client, &fail_over)).starts_with(reply), "{user} {password}");
        assert_eq!(named() == host_and_port(&cluster.address(second)), reply != "OK");
    }
}

#[test]
#[ignore = "slow"]
fn nodes_that_call_themselves_masters_are_not_listed_as_replicas() {
    let cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MODE", "master")]);
    let address = sentinel(&cluster, cluster.leader());
    assert_eq!(described(&address, "REPLICAS"), BTreeMap::new());
    assert!(says(&address, "INFO").contains("slaves=0,sentinels=3"));
    assert_eq!(cluster.info(cluster.leader()).number("connected_slaves"), 0);
}
