//! The parts of `raft proxy` that have no sockets, against a server with scripted outcomes.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use messages::ClusterId;
use proxy::choice::{Candidate, NO_NODE, OTHER_SERVICE, SEVERAL_SERVICES, Situation, choose};
use proxy::relay::{Cause, Lane, MAX_ERROR_BYTES, Relay};
use redis_server::proxy_protocol::{self, End, HEADER_BYTES, Header, Kind, Pulse, Setup};
use servers::group::api::{NodeRefusal, Outcome};
use succession::Lineage;

use crate::resp_server::{Open, Random, open};

const STAMP: u64 = 1;

fn relay() -> Relay {
    static LANES: AtomicU64 = AtomicU64::new(0);
    let token = u128::from(LANES.fetch_add(1, Ordering::Relaxed)).to_le_bytes();
    Relay::new("127.0.0.1:1".parse().unwrap(), Lane::new(token))
}

/// The only channel of a link. It neither waits for a window nor reports what it has read.
struct Channel(TcpStream);

impl Channel {
    fn to(server: &Open) -> Channel {
        let (mut socket, mut frames) =
            (server.connect().stream, proxy_protocol::greeting(Kind::Link));
        Header::new(Kind::Begin, 0).encode(&mut frames);
        socket.write_all(&frames).unwrap();
        Channel(socket)
    }

    fn send(&mut self, bytes: &[u8]) {
        let mut frame = Vec::new();
        Header::new(Kind::Data, bytes.len()).encode(&mut frame);
        self.0.write_all(&[&frame, bytes].concat()).unwrap();
    }

    /// Returns the next bytes, or `None` once the node has closed the channel.
    fn receive(&mut self) -> Option<Vec<u8>> {
        let mut head = [0; HEADER_BYTES];
        self.0.read_exact(&mut head).unwrap();
        let header = Header::decode(&head).unwrap();
        let mut bytes = vec![0; header.length];
        self.0.read_exact(&mut bytes).unwrap();
        (header.kind == Kind::Data).then_some(bytes)
    }
}

/// Runs a stay until all requests are answered, or the node ends it.
fn stay(relay: &mut Relay, server: &Open, stamp: u64) -> Option<End> {
    let mut channel = Channel::to(server);
    relay.begin_stay(stamp, Duration::ZERO);
    while relay.is_waiting() {
        relay.frame_input(stamp);
        channel.send(&std::mem::take(&mut relay.to_node));
        let frames = channel.receive().expect("a stay ends with a reason");
        if let Some(end) = relay.on_frames(&frames, stamp).unwrap() {
            return Some(end);
        }
    }
    None
}

/// Takes the output, and returns the first word of each line.
fn codes(relay: &mut Relay) -> String {
    let output = String::from_utf8_lossy(relay.output()).into_owned();
    relay.consume_output(output.len());
    Vec::from_iter(output.lines().filter_map(|line| line.split(' ').next())).join(" ")
}

#[test]
fn a_node_leaves_its_own_failures_to_the_proxy_and_passes_on_those_of_the_cluster() {
    let no_leader = Outcome::NoLeader { waited: 0, heard: 1, members: 3 };
    for (outcome, end, reply) in [
        (Outcome::Stopped, Some(End::Refused("node is stopping".into())), ""),
        (
            Outcome::Refused(NodeRefusal::NotAMember),
            Some(End::Refused("this node is no member of the cluster".into())),
            "",
        ),
        (Outcome::Uncertain { position: None }, Some(End::Interrupted), ""),
        (Outcome::Busy, None, "-TRYAGAIN"),
        (no_leader, None, "-CLUSTERDOWN"),
    ] {
        let (server, mut relay) = (open(|_| ()), relay());
        server.script.outcomes.lock().unwrap().push_back(outcome);
        relay.on_input(b"incr n\n");
        assert_eq!((stay(&mut relay, &server, STAMP), &codes(&mut relay)[..]), (end, reply));
    }
}

#[test]
fn after_errors_of_the_proxy_no_request_runs_without_those_that_it_depends_on() {
    for (refused, later, replies) in [
        ("select 1", "incr n", "-ERR"),
        ("multi\nincr n", "incr n\nexec", "+QUEUED -EXECABORT"),
        ("multi\nincr n\nexec", "incr n", ":1"),
        ("watch n", "multi\nincr n\nexec", "+OK +QUEUED *-1"),
        ("watch n\nunwatch", "multi\nincr n\nexec", "+OK +QUEUED *1 :1"),
    ] {
        let (server, mut relay) = (open(|_| ()), relay());
        relay.on_input(refused.as_bytes());
        relay.on_input(b"\n");
        assert_eq!(relay.give_up(Cause::Unavailable("down")), (refused.lines().count() as u64, 0));
        codes(&mut relay);
        relay.on_input(format!("{later}\n").as_bytes());
        assert_eq!((stay(&mut relay, &server, STAMP), &codes(&mut relay)[..]), (None, replies));
    }
}

#[test]
fn a_connection_cannot_move_without_records_or_after_its_input_was_dropped() {
    let server = open(|_| ());
    for (stamp, max_held, can_move) in [(STAMP, 1_000, true), (0, 1_000, false), (STAMP, 10, false)]
    {
        let mut relay = relay();
        relay.max_held = max_held;
        relay.on_input(b"multi\nincr counter\n");
        assert_eq!(stay(&mut relay, &server, stamp), None);
        assert_eq!((relay.end_stay(), &codes(&mut relay)[..]), (can_move, "+OK +QUEUED"));
    }
}

#[test]
fn damaged_frames_harm_neither_side() {
    let (server, mut random) = (open(|_| ()), Random(144));
    for _ in 0..300 {
        let mut relay = relay();
        relay.on_input(b"client setname a\nselect 1\nwatch w\nmulti\nincr n\n");
        assert_eq!(stay(&mut relay, &server, STAMP), None);
        assert!(relay.end_stay());
        relay.on_input(b"exec\n");
        relay.begin_stay(STAMP, Duration::ZERO);
        let mut damage = |bytes: &mut [u8]| {
            for _ in 0..random.below(3).min(bytes.len()) {
                bytes[random.below(bytes.len())] = random.below(256) as u8;
            }
        };
        let (mut frames, mut answer) = (Vec::new(), Vec::new());
        Header::new(Kind::Data, relay.to_node.len()).encode(&mut frames);
        frames.extend_from_slice(&relay.to_node);
        damage(&mut frames);
        _ = exchange(&mut Channel::to(&server).0, &frames, &mut answer);
        damage(&mut answer);
        _ = relay.on_frames(answer.get(HEADER_BYTES..).unwrap_or_default(), STAMP);
        if relay.end_stay() {
            relay.give_up(Cause::Closing);
        }
    }
    assert_eq!(server.connect().text("ping"), "+PONG\r\n");
}

fn exchange(socket: &mut TcpStream, bytes: &[u8], answer: &mut Vec<u8>) -> std::io::Result<usize> {
    socket.write_all(bytes)?;
    socket.shutdown(Shutdown::Write)?;
    socket.read_to_end(answer)
}

/// Each word describes a node by letters: `c`urrent, `r`eady, `l`eader, `j`ust changed, `w`itness,
/// `s`tandby, `f`ull, `o`ther cluster, `u`ntrusted.
#[test]
fn the_proxy_prefers_the_leader_and_moves_only_for_a_reason() {
    let own = Lineage::first(ClusterId(1));
    let serving = Situation {
        cluster: Some(&own),
        age: Duration::ZERO,
        has_tried_seeds: true,
        own_seeds: 2,
        hears_all: false,
        has_clients: true,
    };
    let idle = Situation { has_clients: false, ..serving };
    let complete = Situation { hears_all: true, ..serving };
    let starting = Situation { cluster: None, ..serving };
    let dialing = Situation { has_tried_seeds: false, ..starting };
    let later = |situation| Situation { age: Duration::from_secs(5), ..situation };
    for (nodes, situation, chosen) in [
        ("r rl r", serving, Ok(1)),
        ("rs r rlf", serving, Ok(1)),
        ("cr rl", serving, Ok(0)),
        ("cr rl", idle, Ok(1)),
        ("c - -", serving, Ok(0)),
        ("c rlj", serving, Ok(0)),
        ("cj rl", serving, Ok(0)),
        ("c rl", serving, Ok(1)),
        ("crs rs -", serving, Ok(0)),
        ("crs rs r", serving, Ok(2)),
        ("rw -", serving, Ok(1)),
        ("rw", serving, Err(NO_NODE)),
        ("crl rlox", serving, Ok(0)),
        ("crl rlox rox", serving, Err(SEVERAL_SERVICES)),
        ("c rlo", later(complete), Ok(0)),
        ("rlo", later(serving), Err(OTHER_SERVICE)),
        ("ro rlo", complete, Ok(1)),
        ("crl rn", serving, Ok(1)),
        ("crl n", serving, Ok(0)),
        ("c rlnu", serving, Ok(0)),
        ("r r", starting, Err(NO_NODE)),
        ("r rl", starting, Ok(1)),
        ("- r", later(starting), Ok(1)),
        ("rl", dialing, Err(NO_NODE)),
        ("rl", later(dialing), Ok(0)),
        ("r rlo", later(starting), Err(SEVERAL_SERVICES)),
        ("rl rn", later(starting), Ok(1)),
    ] {
        let pulse = |node: &str| Pulse {
            cluster: if node.contains(['o', 'n']) { 2 } else { 1 },
            mandate: match node {
                _ if node.contains('n') => [1, 2, 1],
                _ if node.contains('o') => [0, 2, 2],
                _ => [0, 1, 1],
            },
            is_ready: node.contains('r'),
            is_leader: node.contains('l'),
            is_voter: !node.contains('s'),
            holds_data: !node.contains('w'),
            has_room: !node.contains('f'),
            ..Pulse::default()
        };
        let pulses = Vec::from_iter(nodes.split(' ').map(pulse));
        let candidates = nodes.split(' ').zip(&pulses).map(|(node, pulse)| Candidate {
            pulse,
            unchanged_for: Duration::from_millis(if node.contains('j') { 100 } else { 300 }),
            is_current: node.contains('c'),
            is_trusted: !node.contains('u'),
            is_stranger: node.contains('x'),
        });
        assert_eq!(choose(&Vec::from_iter(candidates), situation), chosen, "{nodes}");
    }
}

#[test]
fn state_that_a_client_has_undone_does_not_return_at_a_later_move() {
    let (server, mut relay) = (open(|_| ()), relay());
    for (requests, replies) in
        [("select 1\nset k one", "+OK +OK"), ("select 0", "+OK"), ("exists k", ":0")]
    {
        relay.on_input(format!("{requests}\n").as_bytes());
        assert_eq!((stay(&mut relay, &server, STAMP), &codes(&mut relay)[..]), (None, replies));
        assert!(relay.end_stay());
    }
    for (request, reply) in [("hello 3", "%7"), ("reset", "+RESET"), ("get absent", "$-1")] {
        relay.on_input(format!("{request}\n").as_bytes());
        assert_eq!(stay(&mut relay, &server, STAMP), None);
        assert_eq!(codes(&mut relay).split(' ').next(), Some(reply));
        assert!(relay.end_stay());
    }
}

#[test]
fn a_long_pipeline_gets_its_errors_in_portions_and_then_holds_no_memory() {
    let (mut relay, mut answered) = (relay(), 0);
    relay.on_input(&[&b"ping\n".repeat(100_000)[..], b"blpop q 0\n"].concat());
    while answered < 100_000 {
        let (errors, _) = relay.give_up(Cause::Unavailable("down"));
        assert!(errors > 0 && relay.output().len() < 2 * MAX_ERROR_BYTES, "{errors}");
        answered += errors;
        codes(&mut relay);
    }
    assert!(relay.is_waiting() && relay.buffered_bytes() < 100, "{}", relay.buffered_bytes());
}

#[test]
fn a_write_that_was_not_kept_is_called_uncertain_and_an_empty_line_waits_for_nothing() {
    let mut relay = relay();
    relay.on_input(b"\r\n");
    assert!(!relay.is_waiting());
    relay.max_held = 10;
    relay.on_input(b"rpush jobs a-long-job\n");
    relay.begin_stay(STAMP, Duration::ZERO);
    relay.frame_input(STAMP);
    assert!(!relay.end_stay());
    assert_eq!((relay.give_up(Cause::Closing), &codes(&mut relay)[..]), ((1, 1), "-UNCERTAIN"));
}

#[test]
fn the_state_in_a_greeting_counts_towards_the_memory_of_clients_without_a_login() {
    let server = open(|settings| settings.access.password = config::Password::new("secret"));
    let setup = Setup { watched: vec![Default::default(); 60_000], ..Setup::default() };
    let (client, waited) = ("127.0.0.1:1".parse().unwrap(), Duration::ZERO);
    let (token, epoch, answered, setup_bytes, stamp) = ([0; 16], 1, 1_000, 100, STAMP);
    let first = proxy_protocol::Open {
        client,
        token,
        epoch,
        answered,
        setup,
        setup_bytes,
        stamp,
        doubt: None,
        waited,
    };
    let (mut channel, mut frames) = (Channel::to(&server), Vec::new());
    proxy_protocol::put_message(Kind::Open, &first, &mut frames);
    channel.send(&frames);
    while channel.receive().is_some() {} // the socket times out unless the node closes the channel
}
