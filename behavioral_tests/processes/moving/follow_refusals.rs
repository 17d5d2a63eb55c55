//! What `raft follow` refuses, with masters whose answers the test chooses.

use std::sync::{Arc, Mutex};

use client::{Reply, request};
use testbed::fake::FakeServer;

use super::follow::{arrives, caught_up, fails, follow};
use crate::common::cluster::{Cluster, bulk, ok};
use crate::common::{Ports, Process, raft};

/// An RDB file with the string `a`, without a checksum.
const COPY: &[u8] = b"REDIS0009\xfe\0\0\x01a\x011\xff\0\0\0\0\0\0\0\0";

fn text(text: &str) -> Vec<u8> {
    format!("${}\r\n{text}\r\n", text.len()).into_bytes()
}

/// Returns a master that has sent these commands behind this copy.
fn master(copy: &[u8], commands: &str) -> FakeServer {
    let commands = commands.split_terminator("; ");
    let stream = commands.flat_map(|line| request(&Vec::from_iter(line.split(' '))));
    let (copy, stream) = (copy.to_vec(), Vec::from_iter(stream));
    FakeServer::start(move |words| {
        Some(match Vec::from_iter(words.iter().map(String::as_str))[..] {
            ["INFO", _] => text("redis_mode:standalone\r\n"),
            ["REPLCONF", "ACK", _] => Vec::new(),
            ["PSYNC", "?", _] => {
                let head = format!("\n+FULLRESYNC abc 0\r\n\n\n${}\r\n", copy.len());
                [head.as_bytes(), &copy, &stream].concat()
            }
            ["PSYNC", _, next] => {
                [b"+CONTINUE\r\n", &stream[next.parse::<usize>().ok()? - 1..]].concat()
            }
            _ => b"+OK\r\n".to_vec(),
        })
    })
}

#[test]
#[ignore = "slow"]
fn what_is_no_master_is_named() {
    let (cluster, nobody) = (Cluster::start_new(1, &[]), Ports::claim(1).unwrap());
    let sentinel = FakeServer::start(|_| {
        Some(text("redis_mode:sentinel\r\nmaster0:name=m,status=ok,address=10.0.0.1:6379,slaves=1"))
    });
    for (url, code, why) in [
        (&*cluster.address(1), 1, "is a Raft node"),
        (&sentinel.address, 1, "is a Sentinel; give the address of its master, 10.0.0.1:6379"),
        (&nobody.address(0).to_string(), 69, "connection refused"),
        (&format!("redis://{}/3", sentinel.address), 2, "all databases are migrated together"),
    ] {
        assert_eq!(fails(&mut follow(url, &cluster), why), Some(code));
    }
    let mut spooling = follow(&sentinel.address, &cluster);
    spooling.arg("--spool").arg(cluster.directory().join("none"));
    assert_eq!(fails(&mut spooling, "--spool"), Some(73));
    let other = FakeServer::start(|_| Some("-ERR unknown command 'RAFT.LINK'\r\n"));
    fails(raft().args(["follow", &sentinel.address, "--at", &other.address]), "a Raft node?");
}

#[test]
fn data_are_only_replaced_by_a_flag_and_by_a_sound_copy() {
    let (cluster, first) = (Cluster::start_new(1, &[]), master(COPY, "incr a"));
    assert_eq!(cluster.ask(1, &["SET", "ours", "1"]), ok());
    assert_eq!(fails(&mut follow(&first.address, &cluster), "not empty; --replace"), Some(1));
    let of_module =
        b"REDIS0009\x07\x04json\x81\x45\xe2\x52\x38\xdf\x91\x2c\0\0\xff\0\0\0\0\0\0\0\0";
    let unsound = master(of_module, "");
    let mut replacing = follow(&unsound.address, &cluster);
    assert_eq!(fails(replacing.arg("--replace"), "--drop modules"), Some(65));
    assert_eq!(cluster.ask(1, &["GET", "ours"]), bulk("1"));

    let _follower = caught_up(follow(&first.address, &cluster).arg("--replace"));
    assert_eq!(cluster.ask(1, &["MGET", "a", "ours"]), Reply::Array(vec![bulk("2"), Reply::Nil]));
    fails(&mut follow(&unsound.address, &cluster), &format!("replicating from {}", first.address));
}

#[test]
#[ignore = "slow"]
fn no_command_is_left_out_unless_a_flag_says_so() {
    let cluster = Cluster::start_new(1, &[]);
    let stream =
        "incr a; multi; incr a; json.set j\x1b . 1; exec; select 16; incr b; select 0; incr a";
    let master = master(COPY, stream);
    let dropping = |kinds: &[&str]| {
        let mut command = follow(&master.address, &cluster);
        command.args(kinds.iter().flat_map(|kind| ["--drop", kind]));
        command
    };
    assert_eq!(fails(&mut dropping(&[]), r#""json.set" "j\x1b" in database 0"#), Some(65));
    assert_eq!(cluster.ask(1, &["GET", "a"]), bulk("2"));
    assert_eq!(fails(&mut dropping(&["modules"]), "--drop databases"), Some(65));
    let mut follower = caught_up(&mut dropping(&["databases"]));
    assert!(follower.log_so_far().last().unwrap().ends_with("; 1 skipped"));
    assert_eq!(cluster.ask(1, &["GET", "a"]), bulk("4"));
}

#[test]
#[ignore = "slow"]
fn a_command_that_fails_breaks_the_link_until_a_new_copy() {
    let (cluster, failing) = (Cluster::start_new(1, &[]), master(COPY, "lpush a 1"));
    for _ in 0..2 {
        let why = r#"the link is broken, because the cluster cannot execute LPUSH "a""#;
        assert_eq!(fails(&mut follow(&failing.address, &cluster), why), Some(65));
    }
    let _follower = caught_up(follow(&master(COPY, "incr a").address, &cluster).arg("--replace"));
    arrives(&cluster, "0", "a", "2");
}

#[test]
#[ignore = "slow"]
fn a_source_that_was_followed_is_retried_unless_it_needs_an_operator() {
    // The source answers one command with this, and closes the connection at each acknowledgement.
    let fault = Arc::new(Mutex::new(("PSYNC", "-ERR BGSAVE failed, replication can't continue")));
    let shared = Arc::clone(&fault);
    let source = FakeServer::start(move |words| {
        let (failing, reply) = *shared.lock().unwrap();
        Some(match Vec::from_iter(words.iter().map(String::as_str))[..] {
            ["REPLCONF", "ACK", _] if failing.is_empty() => Vec::new(),
            ["REPLCONF", "ACK", _] => return None,
            [name, ..] if name == failing => format!("{reply}\r\n").into_bytes(),
            ["INFO", _] => text("redis_mode:standalone\r\n"),
            ["PSYNC", "?", _] => {
                [format!("+FULLRESYNC abc 0\r\n${}\r\n", COPY.len()).as_bytes(), COPY].concat()
            }
            ["PSYNC", ..] => b"+CONTINUE\r\n".to_vec(),
            _ => b"+OK\r\n".to_vec(),
        })
    });
    let fail = |command, reply| *fault.lock().unwrap() = (command, reply);
    let retries = |follower: &mut Process, why: &str| {
        follower.log_where(|line| line.contains(why) && line.ends_with("; retrying"));
    };
    let cluster = Cluster::start_new(1, &[]);
    let mut follower = Process::start(&mut follow(&source.address, &cluster));
    retries(&mut follower, "BGSAVE failed");
    fail("", "");
    arrives(&cluster, "0", "a", "1");
    for (command, reply) in [
        ("PSYNC", "-ERR Can't SYNC while failing over"),
        ("PSYNC", "+no backend"),
        ("REPLCONF", "-OOM of a proxy"),
        ("PING", "-MISCONF cannot save"),
    ] {
        fail(command, reply);
        retries(&mut follower, &reply[1..]);
    }
    follower.kill();
    follower = Process::start(&mut follow(&source.address, &cluster));
    retries(&mut follower, "MISCONF");
    fail("", "");
    follower.log_where(|line| line.contains("resumes at offset 0"));
    fail("PSYNC", "-NOPERM this user may not");
    assert_eq!(follower.exit_code(), Some(1));
}
