//! With default settings, nodes do not start unprotected, and subcommands send nothing in clear text.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use client::Reply;
use rustix::process::Signal;

use super::encryption::{fails, outcome, succeeds};
use crate::common::cluster::{Cluster, await_some};
use crate::common::{Ports, Process, namespace, raft};

const SECRET: &str = "RAFT_CLUSTER_SECRET";
const SECOND: &str = "RAFT_CLUSTER_SECOND_SECRET";
const OURS: &str = "5f1c0e7a9b3d48e2a6c47d10b8f3e95c";
const OTHER: &str = "c93e07b1d5a2f6480e1b7c3a9d52f864";
const COMMAND: &str = "$(openssl rand -hex 32)";
const PASSWORD: &str = "correct-horse";

fn within(directory: &Path, line: &str) -> Command {
    let mut command = raft();
    command.current_dir(directory).args(line.split(' '));
    command
}

/// Returns whether the test runs in a network of its own, in which this host is also 192.0.2.1.
fn has_own_network() -> bool {
    let is_inside = namespace::is_inside(&["--net"]);
    if is_inside {
        let script = "ip link set lo up && ip address add 192.0.2.1/32 dev lo";
        succeeds(Command::new("sh").args(["-c", script]));
    }
    is_inside
}

/// Forwards connections to a node. Returns its own address, and all that clients send.
fn record(node: String) -> (String, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, sent) =
        (listener.local_addr().unwrap().to_string(), Arc::<Mutex<Vec<u8>>>::default());
    let recorded = Arc::clone(&sent);
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut node) = TcpStream::connect(&node) else { continue };
            let (mut from, mut to) = (node.try_clone().unwrap(), client.try_clone().unwrap());
            thread::spawn(move || (std::io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
            let (sent, mut bytes) = (Arc::clone(&sent), [0; 4096]);
            thread::spawn(move || {
                while let Ok(length @ 1..) = client.read(&mut bytes) {
                    sent.lock().unwrap().extend(&bytes[..length]);
                    let _ = node.write_all(&bytes[..length]); // the node may have closed it
                }
                node.shutdown(Shutdown::Both)
            });
        }
    });
    (address, recorded)
}

#[test]
fn a_node_does_not_start_without_a_protection_that_was_meant() {
    let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(1).unwrap());
    let serve =
        || within(directory.path(), &format!("serve --standalone --port {}", ports.port(0)));
    for (name, value, why) in [
        (SECRET, COMMAND, "not expanded"),
        ("RAFT_CLIENT_PASSWORD", "${SHOP_PASSWORD}", "not expanded"),
        ("RAFT_TLS_CLIENT", "required", "rename it to RAFT_TLS_CLIENTS"),
        ("RAFT_PEER_LISTEN", "0.0.0.0", "RAFT_CLUSTER_INSECURE=true"),
    ] {
        let mut node = Process::start(serve().env(name, value));
        assert!(node.log_where(|line| line.contains(why) || line.contains("ready:")).contains(why));
        assert_eq!(node.exit_code(), Some(64));
    }
    fs::write(directory.path().join("raft.env"), "RAFT_CLIENT_PASSWORD=hush # shop\n").unwrap();
    fails(&mut within(directory.path(), "check-config --systemd raft.env"), "a comment would");
    assert!(!directory.path().join("raft-data").exists());

    let harmless =
        [("RAFT_CLIENT_PASSWORD", "$k8F#q2"), ("RAFT_PASSWORD", "a"), ("RAFT_MEMROY", "1")];
    Process::start(serve().envs(harmless)).log_where(|line| line.contains("ready:"));
}

/// Such a cluster comes from an older version, so its nodes begin in the first round.
#[test]
#[ignore = "slow"]
fn a_secret_that_was_not_expanded_is_rotated_away() {
    let mut cluster = Cluster::start_new(3, &[(SECRET, COMMAND), (SECOND, OURS)]);
    let mut count = 0;
    for second in [COMMAND, ""] {
        for node in cluster.all() {
            cluster.signal(node, Signal::TERM);
            assert_eq!(cluster.exit_code(node), Some(0));
            cluster.set(node, SECRET, OURS);
            cluster.set(node, SECOND, second);
            cluster.start(node);
            cluster.caught_up();
            count += 1;
            assert_eq!(cluster.ask(node, &["INCR", "restarts"]), Reply::Integer(count));
        }
    }
}

#[test]
#[ignore = "slow"]
fn subcommands_encrypt_with_the_secret_or_say_that_they_do_not() {
    let mut cluster = Cluster::bootstrap(1, &[(SECRET, OURS), ("RAFT_CLIENT_PASSWORD", PASSWORD)]);
    cluster.start_all();
    let (address, sent) = record(cluster.address(1));
    let has_sent = |text: &str| String::from_utf8_lossy(&sent.lock().unwrap()).contains(text);
    let run = |line: &str, variables: &[(&str, &str)]| {
        let mut command = within(cluster.directory(), line);
        command.envs([("RAFT_AT", &*address), ("RAFT_PASSWORD", PASSWORD), (SECRET, OURS)]);
        command.envs(variables.iter().copied());
        command
    };
    for line in ["cli set card 4111", "status", "backup b.raft", "cli acl setuser ann on >pw +acl"]
    {
        assert!(!succeeds(&mut run(line, &[])).contains("not encrypted"));
    }
    let mut archiver = Process::start(&mut run("archive archive", &[]));
    await_some("an archive", || {
        outcome(&mut run("inspect archive", &[])).1.contains("full backup").then_some(())
    });
    archiver.kill();
    assert_eq!(succeeds(&mut run("cli get card", &[(SECRET, OTHER), (SECOND, OURS)])), "4111\n");
    assert_eq!(succeeds(&mut run("cli --user ann -a pw acl whoami", &[])), "ann\n");
    fails(&mut run("cli get card", &[("RAFT_PASSWORD", "wrong")]), "WRONGPASS");
    assert!(has_sent("PING") && !["AUTH", "card", "RAFT."].into_iter().any(has_sent));

    let told = succeeds(&mut run("cli get card", &[(SECRET, OTHER)]));
    assert!(told.contains(&format!("the connection to {address} is not encrypted")), "{told}");
    assert!(has_sent(PASSWORD));
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn generated_files_have_a_secret_and_older_ones_are_not_open() {
    if !has_own_network() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let run = |line: &str| within(directory.path(), line);
    let secret_of = |file: &str| {
        let config = config::load(Some(&directory.path().join(file)), &[]).unwrap().config;
        config.secret.get().cloned()
    };
    succeeds(&mut run("init c --members 192.0.2.1"));
    let node = Process::start(&mut run("serve --config c/n1.toml"));
    succeeds(run("backup b.raft").env("RAFT_CONFIG", "c/n1.toml"));
    succeeds(&mut run("init j --like c/n1.toml --join 192.0.2.1 --member 192.0.2.1:7002"));
    succeeds(&mut run("restore b.raft r --members 192.0.2.1"));
    assert_eq!(secret_of("j/n2.toml").unwrap(), secret_of("c/n1.toml").unwrap());
    assert_ne!(secret_of("r/n1.toml").unwrap(), secret_of("c/n1.toml").unwrap());
    drop(node);

    let file = directory.path().join("c/n1.toml");
    let text = fs::read_to_string(&file).unwrap();
    let is_old = |line: &&str| !["secret =", "protected ="].iter().any(|it| line.starts_with(it));
    fs::write(&file, Vec::from_iter(text.lines().filter(is_old)).join("\n")).unwrap();
    for line in ["check-config c/n1.toml", "serve --config c/n1.toml"] {
        assert_eq!(fails(&mut run(line), "at the peer port 192.0.2.1:17001"), Some(64));
    }
    let mut node =
        Process::start(run("serve --config c/n1.toml").env("RAFT_CLUSTER_INSECURE", "1"));
    node.log_where(|line| line.contains("ready:"));
    fails(&mut run("cli --at 192.0.2.1 flushall"), "protected mode");
}

#[test]
#[ignore = "needs the right to make namespaces"]
fn clear_text_leaves_loopback_only_with_consent() {
    if !has_own_network() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let run = |line: &str| {
        let mut command = within(directory.path(), line);
        command.envs([("RAFT_AT", "192.0.2.1"), ("RAFT_CLIENT_PASSWORD", PASSWORD)]);
        command
    };
    succeeds(&mut run("init c --insecure --members 192.0.2.1"));
    let _node = Process::start(&mut run("serve --config c/n1.toml"));
    succeeds(&mut run("cli set a 1"));
    fails(run("cli set a 2").env(SECRET, OURS), "RAFT_CLUSTER_SECOND_SECRET=none");
    let mut unreadable = run("cli set a 2");
    unreadable.envs([("RAFT_CLUSTER_SECRET_FILE", "missing"), ("RAFT_PASSWORD", PASSWORD)]);
    fails(&mut unreadable, "RAFT_CLUSTER_SECOND_SECRET=none");
    let told = succeeds(run("cli incr a").envs([(SECRET, OURS), (SECOND, "none")]));
    assert!(told.starts_with("2\n") && told.contains("is not encrypted"), "{told}");

    let join = "init j --join 192.0.2.1 --member 192.0.2.1:7002";
    assert_eq!(fails(&mut run(join), "pass --insecure"), Some(64));
    succeeds(&mut run(&format!("{join} --insecure")));
    succeeds(&mut run("check-config j/n2.toml"));
}
