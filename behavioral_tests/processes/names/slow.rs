//! Lookups that are slow but succeed, and names whose first address drops all packets.

use std::net::ToSocketAddrs;
use std::path::Path;

use super::*;
use crate::common::cluster::CALM;
use crate::common::of_a_terminal;

/// Longer than a round of questions and than the interval at which a node redials, but shorter than
/// the resolver's own timeout. In milliseconds.
const SLOW: u64 = 4_500;

/// Returns the command for a node that bootstraps a cluster with two others. Each test has a network
/// of its own, so the ports are free.
fn serve(directory: &Path, node: u16) -> Command {
    let mut command = raft();
    command.arg("serve").current_dir(directory).envs(CALM).envs([
        ("RAFT_CLUSTER_MEMBERS", "n1=n1.test:7001,n2=n2.test:7002,n3=n3.test:7003"),
        ("RAFT_CLUSTER_SECRET", "the secret of all three nodes"),
        ("RAFT_NAME", &format!("n{node}")),
        ("RAFT_DATA", &format!("n{node}")),
    ]);
    command
}

/// Creates a network in which this host is 2001:db8::1, and packets for 2001:db8::9 vanish.
fn add_network() {
    ip(&[
        "link add near type veth peer name far",
        "link set near up",
        "link set far up",
        "address add 2001:db8::1/64 dev near nodad",
        "address add 192.0.2.1/24 dev near",
        "neighbour add 2001:db8::9 lladdr 02:00:00:00:00:09 dev near",
    ]);
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn a_restarted_node_rejoins_although_lookups_are_slow() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let (_names, server) = (Names::new("127.0.0.1 localhost\n"), name_server());
    let mut cluster = bootstrap("store.test", "tcp");
    cluster.start_all();
    let follower = cluster.others(cluster.leader())[0];
    cluster.caught_up();
    cluster.kill(follower);
    server.delay.store(SLOW, Ordering::Relaxed);
    // It hears its peers at once, and so redials them while its lookups are in progress.
    let listen = cluster.peer_address(follower);
    cluster.set(follower, "RAFT_PEER_LISTEN", listen);
    cluster.start(follower);
    await_write(&cluster.address(follower));
}

/// The log has other addresses than the configuration, so each node tries both in turn.
#[test]
#[ignore = "needs the right to make namespaces"]
fn slow_lookups_survive_the_turns_between_two_addresses_of_a_member() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let (names, server) = (Names::new("127.0.0.1 n1.test n2.test n3.test\n"), name_server());
    let directory = tempfile::tempdir().expect("a directory");
    let nodes = [1, 2, 3].map(|node| Process::start(&mut serve(directory.path(), node)));
    (1..=3).for_each(|node| await_write(&format!("127.0.0.1:700{node}")));
    // This puts the addresses of all members into the log.
    let words = "member move n3 127.0.0.1:7003 --yes --at 127.0.0.1:7001";
    let moved = raft().args(words.split(' ')).output();
    assert!(moved.as_ref().is_ok_and(|it| it.status.success()), "{moved:?}");
    drop(nodes);

    names.tell("2001:db8::9 n1.test n2.test n3.test\n");
    server.delay.store(SLOW, Ordering::Relaxed);
    let members = "n1=new1.test:7001,n2=new2.test:7002,n3=new3.test:7003";
    let start =
        |node| Process::start(serve(directory.path(), node).env("RAFT_CLUSTER_MEMBERS", members));
    let _nodes = [1, 2].map(start);
    await_write("127.0.0.1:7001");
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn a_cluster_forms_although_lookups_are_slow() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let (_names, server) = (Names::new("127.0.0.1 localhost\n"), name_server());
    server.delay.store(SLOW / 2, Ordering::Relaxed);
    let directory = tempfile::tempdir().expect("a directory");
    let start = |node| Process::start(serve(directory.path(), node).env("RAFT_ELECTION", "700ms"));
    let mut nodes = [1, 2, 3].map(start);
    nodes[0].log_where(|line| line.contains("have bootstrapped a cluster"));
    await_write("127.0.0.1:7001");
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn a_node_finds_its_own_name_and_listens_although_lookups_are_slow() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let (_names, server) = (Names::new("192.0.2.2 n2.test n3.test\n"), name_server());
    server.delay.store(SLOW, Ordering::Relaxed);
    let directory = tempfile::tempdir().expect("a directory");
    let mut node = Process::start(serve(directory.path(), 1).env_remove("RAFT_NAME"));
    node.log_where(|line| line.contains("node=n1 ") && line.contains("this node waits"));

    let mut alone = raft();
    alone.args(["serve", "--standalone", "--client-listen", "store.test:6379"]);
    let _alone = Process::start(alone.current_dir(directory.path()));
    await_write("127.0.0.1:6379");
    await_some("the sentinel listens", || Client::connect("127.0.0.1:26379", TIMEOUT).ok());
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn a_cluster_forms_although_the_first_address_of_each_name_drops_packets() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let names = Names::new("2001:db8::9 n1.test n2.test n3.test\n");
    add_network();
    let directory = tempfile::tempdir().expect("a directory");
    let start = |node| {
        let listen = format!("0.0.0.0:700{node}");
        let mut command = serve(directory.path(), node);
        command.args(["--client-listen", &listen, "--peer-listen", "0.0.0.0"]);
        Process::start(command.env("RAFT_ELECTION", "700ms"))
    };
    let mut first = start(1);
    first.log_where(|line| line.contains("n2.test:7002: no answer in time from 2001:db8::9"));

    names.tell("2001:db8::9 n1.test n2.test n3.test\n192.0.2.1 n1.test n2.test n3.test\n");
    let found = Vec::from_iter("n2.test:1".to_socket_addrs().expect("a known name"));
    assert!(found.len() == 2 && found[0].is_ipv6(), "{found:?}");
    let _others = [2, 3].map(start);
    await_write("127.0.0.1:7001");
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn signals_are_handled_while_the_start_waits_for_a_name_server() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let (_names, server) = (Names::new("127.0.0.1 localhost\n"), name_server());
    server.delay.store(SLOW / 2, Ordering::Relaxed);
    let directory = tempfile::tempdir().expect("a directory");
    let mut node = Process::start(&mut of_a_terminal(&serve(directory.path(), 1)));
    await_some("a lookup", || (server.queries.load(Ordering::Relaxed) > 0).then_some(()));
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2] {
        node.signal(signal);
    }
    node.log_where(|line| line.contains("this node waits"));
    node.signal(Signal::TERM);
    assert_eq!(node.exit_code(), Some(0));
}
