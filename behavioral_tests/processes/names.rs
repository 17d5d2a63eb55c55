//! Members with host names instead of addresses: a name with several addresses, a name server that
//! stops answering, names that become known only later, and names whose address changes. Each test
//! has a network and a hosts file of its own, and a name server if it needs one.

mod slow;
mod startup;

use std::fs;
use std::net::UdpSocket;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use client::{Client, Reply};
use rustix::process::Signal;

use crate::common::cluster::{Cluster, Info, ask, await_some, bulk, ok};
use crate::common::{Process, TIMEOUT, namespace, raft};

const TRANSPORTS: [&str; 2] = ["zeromq", "tcp"];

/// Files that replace the machine's configuration of name lookup.
struct Names {
    directory: tempfile::TempDir,
}

impl Names {
    fn new(hosts: &str) -> Names {
        let up = Command::new("ip").args(["link", "set", "lo", "up"]).status();
        assert!(up.expect("ip runs").success(), "a loopback device");
        let names = Names { directory: tempfile::tempdir().expect("a folder") };
        names.tell(hosts);
        fs::write(names.file("nsswitch.conf"), "hosts: files dns\n").expect("written");
        fs::write(names.file("resolv.conf"), "nameserver 127.0.0.1\n").expect("written");
        for file in ["hosts", "nsswitch.conf", "resolv.conf"] {
            namespace::replace(&format!("/etc/{file}"), &names.file(file));
        }
        names
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Replaces the content of the hosts file.
    fn tell(&self, hosts: &str) {
        fs::write(self.file("hosts"), hosts).expect("written");
    }
}

/// A name server that resolves all names to 127.0.0.1.
#[derive(Default)]
struct NameServer {
    is_silent: AtomicBool,
    /// Time until each answer, in milliseconds.
    delay: AtomicU64,
    queries: AtomicU64,
}

fn name_server() -> Arc<NameServer> {
    let shared = Arc::new(NameServer::default());
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:53").expect("a port"));
    let server = Arc::clone(&shared);
    thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut query) {
            let end =
                12 + query[12..length].iter().position(|byte| *byte == 0).expect("a name") + 5;
            let wants_ipv4 = query[end - 4..end - 2] == [0, 1];
            let counts = [0, 1, 0, u8::from(wants_ipv4), 0, 0, 0, 0];
            let address = b"\xc0\x0c\0\x01\0\x01\0\0\0\x01\0\x04\x7f\0\0\x01";
            let address = if wants_ipv4 { &address[..] } else { &[] };
            let answer = [&query[..2], b"\x81\x80", &counts, &query[12..end], address].concat();
            server.queries.fetch_add(1, Ordering::Relaxed);
            if !server.is_silent.load(Ordering::Relaxed) {
                let (socket, delay) = (Arc::clone(&socket), server.delay.load(Ordering::Relaxed));
                thread::spawn(move || {
                    thread::sleep(Duration::from_millis(delay));
                    socket.send_to(&answer, from)
                });
            }
        }
    });
    shared
}

/// Waits until the node at this address accepts a write.
fn await_write(address: &str) {
    await_some("a write succeeds", || {
        let reply = Client::connect(address, TIMEOUT).ok()?.call(&["SET", "key", "value"]);
        (reply.ok()? == ok()).then_some(())
    });
}

fn ip(commands: &[&str]) {
    for words in commands {
        let status = Command::new("ip").args(words.split(' ')).status();
        assert!(status.expect("ip runs").success(), "ip {words}");
    }
}

/// Creates a cluster, and rewrites each node's configuration.
fn bootstrap_with(
    transport: &'static str,
    rewrite: impl Fn(&Cluster, String) -> String,
) -> Cluster {
    let cluster = Cluster::bootstrap(3, &[("RAFT_PEER_TRANSPORT", transport)]);
    for node in cluster.all() {
        let file = cluster.data_directory(node).with_extension("toml");
        let text = fs::read_to_string(&file).expect("readable");
        fs::write(&file, rewrite(&cluster, text)).expect("written");
    }
    cluster
}

/// Creates a cluster whose members all have this host name.
fn bootstrap(host: &str, transport: &'static str) -> Cluster {
    bootstrap_with(transport, |_, text| text.replace("127.0.0.1", host))
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn members_are_listened_at_and_reached_at_all_addresses_of_a_name() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    // As in Debian's hosts file.
    let _names = Names::new("127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n");
    for transport in TRANSPORTS {
        let mut cluster = bootstrap("localhost", transport);
        cluster.start_all();
        cluster.leader();
        for node in cluster.all() {
            let address = cluster.address(node);
            for address in [address.replace("127.0.0.1", "[::1]"), address] {
                let mut client = Client::connect(&address, TIMEOUT).expect("it listens there");
                assert_eq!(ask(&mut client, &["SET", "key", &address]), ok(), "{transport}");
            }
        }
    }
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn a_silent_name_server_and_a_dead_follower_stop_no_majority() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let _names = Names::new("127.0.0.1 localhost\n");
    let is_silent = &name_server().is_silent;
    for transport in TRANSPORTS {
        is_silent.store(false, Ordering::Relaxed);
        let mut cluster = bootstrap("store.test", transport);
        cluster.start_all();
        let (leader, term) = cluster.leader_after(0);
        cluster.caught_up();
        is_silent.store(true, Ordering::Relaxed);
        let follower = cluster.others(leader)[0];
        cluster.kill(follower);
        for _ in 0..10 {
            assert_eq!(cluster.ask(leader, &["SET", "key", "value"]), ok(), "{transport}");
            thread::sleep(Duration::from_millis(200)); // the others look up the dead node's name
        }
        assert_eq!(cluster.leader_after(0), (leader, term), "{transport}");
        cluster.signal(leader, Signal::TERM);
        assert_eq!(cluster.exit_code(leader), Some(0), "{transport}: nothing waits for a name");
    }
}

/// A machine may start its services before name lookup works.
#[test]
#[ignore = "needs the right to make namespaces"]
fn names_that_are_known_only_later_are_waited_for() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let names = Names::new("127.0.0.1 localhost\n");
    for transport in TRANSPORTS {
        names.tell("127.0.0.1 localhost\n");
        let mut cluster = bootstrap("store.test", transport);
        for node in cluster.all() {
            // An unknown name may turn out to lead beyond loopback.
            cluster.set(node, "RAFT_CLUSTER_INSECURE", "true");
        }
        cluster.start_all();
        for node in cluster.all() {
            let is_told = |line: &String| line.contains("WARN") && line.contains("store.test");
            assert!(cluster.log(node).iter().any(is_told), "{transport}");
            assert!(Client::connect(&cluster.address(node), TIMEOUT).is_err(), "not yet");
        }
        cluster.signal(3, Signal::TERM);
        assert_eq!(cluster.exit_code(3), Some(0), "{transport}: it can be stopped meanwhile");
        cluster.start(3);
        names.tell("127.0.0.1 localhost store.test\n");
        for node in cluster.all() {
            await_some("clients are let in", || {
                Client::connect(&cluster.address(node), TIMEOUT).ok().map(|_| ())
            });
        }
        assert_eq!(cluster.ask(1, &["SET", "key", "value"]), ok(), "{transport}");
        cluster.caught_up();
    }
}

/// Containers often have another address after a restart.
#[test]
#[ignore = "needs the right to make namespaces"]
fn a_member_that_comes_back_at_another_address_is_found() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let names = Names::new("");
    for transport in TRANSPORTS {
        names.tell("127.0.0.1 n1.test n2.test n3.test\n");
        let mut cluster = bootstrap_with(transport, |cluster, text| {
            let by_name = |text: String, node: usize| {
                let address = cluster.peer_address(node);
                text.replace(&address, &address.replace("127.0.0.1", &format!("n{node}.test")))
            };
            cluster.all().into_iter().fold(text, by_name)
        });
        cluster.start_all();
        assert_eq!(cluster.ask(3, &["SET", "key", "before"]), ok(), "{transport}");
        cluster.kill(3);
        names.tell("127.0.0.1 n1.test n2.test\n127.0.0.2 n3.test\n");
        cluster.start(3);
        assert_eq!(cluster.ask(3, &["SET", "key", "after"]), ok(), "{transport}");
        cluster.caught_up();
    }
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn sentinel_lists_no_name_that_has_gone_with_its_host() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    let names = Names::new("127.0.0.1 n1.test n2.test n3.test\n");
    let port = |cluster: &Cluster, node| {
        cluster.address(node).rsplit_once(':').unwrap().1.parse::<u16>().unwrap() + 20_000
    };
    let mut cluster = bootstrap_with("tcp", |cluster, text| {
        cluster.all().into_iter().fold(text, |text, node| {
            let port = port(cluster, node);
            text.replace(&format!("127.0.0.1:{port}"), &format!("n{node}.test:{port}"))
        })
    });
    let address = format!("127.0.0.1:{}", port(&cluster, 1));
    let await_hosts = |wanted: &[&str]| {
        await_some("the other sentinels", || {
            let mut client = Client::connect(&address, TIMEOUT).ok()?;
            let Reply::Array(all) = ask(&mut client, &["SENTINEL", "SENTINELS", "mymaster"]) else {
                return None;
            };
            let has = |host: &&str| {
                all.iter().any(|it| matches!(it, Reply::Array(it) if it[3] == bulk(host)))
            };
            (all.len() == wanted.len() && wanted.iter().all(has)).then_some(())
        });
    };
    cluster.start_all();
    await_hosts(&["n2.test", "n3.test"]);
    cluster.kill(3);
    names.tell("127.0.0.1 n1.test n2.test\n");
    await_hosts(&["n2.test", "127.0.0.1"]);
    cluster.kill(1);
    cluster.start(1);
    await_hosts(&["n2.test"]);
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn a_standalone_node_sends_no_remote_client_to_a_loopback_address() {
    if !namespace::is_inside(&["--net"]) {
        return;
    }
    ip(&["link set lo up", "address add 192.0.2.1/32 dev lo"]);
    let directory = tempfile::tempdir().expect("a directory");
    let mut serve = raft();
    serve.args(["serve", "--standalone"]).current_dir(directory.path()).envs([
        ("RAFT_CLIENT_MODE", "cluster"),
        ("RAFT_CLIENT_PROTECTED", "false"),
        ("RAFT_CLIENT_SENTINEL", "0.0.0.0:26379"),
    ]);
    let _node = Process::start(&mut serve);
    await_write("127.0.0.1:6379");
    let ask_at = |address: String, words: &[&str]| {
        ask(&mut Client::connect(&address, TIMEOUT).expect("it listens"), words)
    };
    for (host, told) in [("192.0.2.1", ""), ("127.0.0.1", "127.0.0.1")] {
        let cluster = |word| ask_at(format!("{host}:6379"), &["CLUSTER", word]);
        let master = [bulk(told), Reply::Integer(6379)];
        assert!(flatten(cluster("SLOTS")).windows(2).any(|pair| pair == master));
        let endpoint = [bulk("ip"), bulk(told), bulk("endpoint"), bulk(told)];
        assert!(flatten(cluster("SHARDS")).windows(4).any(|fields| fields == endpoint));
        let Reply::Bulk(nodes) = cluster("NODES") else { panic!("no text") };
        assert!(String::from_utf8_lossy(&nodes).contains(&format!(" {told}:6379@")));
        let question = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"];
        assert_eq!(flatten(ask_at(format!("{host}:26379"), &question)), [bulk(host), bulk("6379")]);
        let info = Info::ask(&mut Client::connect(&format!("{host}:6379"), TIMEOUT).unwrap());
        assert_eq!(info.text("raft_leader_address"), format!("{host}:6379"));
    }
}

fn flatten(reply: Reply) -> Vec<Reply> {
    match reply {
        Reply::Array(items) => items.into_iter().flat_map(flatten).collect(),
        other => vec![other],
    }
}
