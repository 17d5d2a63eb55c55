//! Connections that only listen follow the permissions of their user.

use std::io::{ErrorKind, Read, Write};

use super::limits::is_error;

use crate::common::cluster::{Cluster, ask, ok};
use crate::common::socket::Socket;

struct Listener(Socket);

impl Listener {
    fn new(cluster: &Cluster, node: usize, user: &str) -> Listener {
        let mut listener = Listener(Socket::connect(&cluster.address(node)));
        listener.send(&format!("hello 3 auth {user} pw"), "modules");
        listener
    }

    fn send(&mut self, line: &str, expected: &str) {
        self.0.write_all(format!("{line}\r\n").as_bytes()).unwrap();
        assert!(self.hear(expected).ends_with(expected), "{line}");
    }

    /// Reads up to a text, or until the connection is closed.
    fn hear(&mut self, until: &str) -> String {
        let (mut heard, mut byte) = (String::new(), [0]);
        while !heard.ends_with(until) {
            match self.0.read(&mut byte).map_err(|error| error.kind()) {
                Ok(0) | Err(ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof) => break,
                Ok(_) => heard.push(byte[0].into()),
                Err(kind) => panic!("{kind} after {heard}"),
            }
        }
        heard
    }
}

fn run(cluster: &Cluster, node: usize, line: &str) {
    let reply = cluster.ask(node, &Vec::from_iter(line.split(' ')));
    assert!(!is_error(&reply, ""), "{line}: {reply:?}");
}

#[test]
#[ignore = "slow"]
fn a_listener_hears_nothing_after_it_has_lost_its_permission() {
    let cluster = Cluster::start_new(3, &[]);
    let (leader, node) = (cluster.leader(), cluster.others(cluster.leader())[0]);
    run(&cluster, leader, "acl setuser weak on >pw");
    let kinds = [
        ("monitor", "OK"),
        ("client tracking on bcast", "OK"),
        ("subscribe news", "news"),
        ("sync", "REDIS"),
    ];
    for change in ["acl deluser strong", "acl setuser strong -@all resetchannels", "auth weak pw"] {
        // A replica sends no commands.
        for (request, begun) in &kinds[..if change.starts_with("auth") { 3 } else { 4 }] {
            run(&cluster, leader, "acl setuser strong on >pw +@all ~* &*");
            let mut listener = Listener::new(&cluster, node, "strong");
            listener.send(request, begun);
            let is_heard = |listener: &mut Listener, word: &str| {
                for command in ["dbsize", "incr _", "publish news _", "del _"] {
                    run(&cluster, node, &command.replace('_', word));
                }
                listener.hear(word).ends_with(word)
            };
            run(&cluster, leader, "acl setuser other");
            assert!(is_heard(&mut listener, "public"), "{request}");
            match change.starts_with("auth") {
                true => listener.send(change, "+OK"),
                false => run(&cluster, leader, change),
            }
            assert!(!is_heard(&mut listener, "secret"), "{request}, {change}");
        }
    }
}

#[test]
fn a_cache_hears_of_the_keys_of_its_present_user() {
    let cluster = Cluster::start_new(1, &[]);
    run(&cluster, 1, "acl setuser old on >pw +@all ~before");
    run(&cluster, 1, "acl setuser new on >pw +@all ~after");
    let mut cache = Listener::new(&cluster, 1, "old");
    cache.send("client tracking on bcast", "+OK");
    cache.send("auth new pw", "invalidate\r\n_");
    ["acl deluser old", "incr before", "incr after"].iter().for_each(|it| run(&cluster, 1, it));
    let heard = cache.hear("after");
    assert!(heard.ends_with("after") && !heard.contains("before"), "{heard}");
}

#[test]
fn changing_the_link_needs_both_admin_and_write() {
    let cluster = Cluster::start_new(1, &[]);
    for (rules, is_allowed) in [
        ("+@all -@write", false),
        ("+@admin", false),
        ("+@write", false),
        ("+@admin +@write", true),
        ("+raft.link", true),
    ] {
        run(&cluster, 1, &format!("acl setuser mover reset on >pw ~* {rules}"));
        let mut client = cluster.client(1);
        assert_eq!(ask(&mut client, &["auth", "mover", "pw"]), ok());
        for words in [&["raft.link", "begin", "x", "replace"][..], &["raft.link", "end", "discard"]]
        {
            assert_eq!(is_error(&ask(&mut client, words), "NOPERM"), !is_allowed, "{rules}");
        }
    }
}
