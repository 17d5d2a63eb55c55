//! Invalid input at the ports for clients and for peers: it is refused and counted, takes no
//! memory, and the node goes on serving.

use std::io::{Read, Write};
use std::net::TcpStream;

use client::{Client, Reply};
use messages::{
    Boot, ClusterId, Content, Envelope, GroupId, Heartbeat, LogIndex, Message, NodeId, Round, Term,
    frame,
};

use crate::common::TIMEOUT;
use crate::common::cluster::{Cluster, ask, await_some, ok};

/// Timeouts that are long enough that a busy machine causes no election.
const LONG_TIMEOUTS: [(&str, &str); 1] = [("RAFT_ELECTION", "3s")];
const ALONE: [(&str, &str); 2] = [("RAFT_HEARTBEAT", "20ms"), ("RAFT_ELECTION", "100ms")];

/// Limit for the growth of a node's memory during a test, in KiB.
const FEW_MIB: u64 = 16 << 10;

/// Returns the resident memory of a node's process, in KiB.
fn resident(cluster: &mut Cluster, node: usize) -> u64 {
    let pid = cluster.node(node).pid().expect("it runs");
    benchmark::machine::resident_memory(pid).expect("it runs") >> 10
}

fn check_memory(cluster: &mut Cluster, node: usize, before: u64) {
    let now = resident(cluster, node);
    assert!(now < before + FEW_MIB, "{before} KiB before, {now} KiB now");
}

/// Returns pseudo-random bytes, the same in each run.
fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed * 2 + 1;
    let step = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    std::iter::repeat_with(step).take(length).collect()
}

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
    stream
}

/// Sends bytes on a new connection, and returns the reply up to its end.
fn told(address: &str, bytes: &[u8]) -> String {
    let mut stream = connect(address);
    let _ = stream.write_all(bytes); // the node may close the connection before the last byte
    let mut reply = Vec::new();
    let _ = stream.read_to_end(&mut reply);
    String::from_utf8_lossy(&reply).into_owned()
}

#[test]
fn broken_requests_get_the_error_that_redis_gives_and_are_counted() {
    let mut cluster = Cluster::start_new(1, &ALONE);
    let address = cluster.address(1);
    let mut client = cluster.client(1);
    let nested = b"*1\r\n".repeat(200_000);
    let line = vec![b'a'; 1 << 20];
    let endless = [b"*".to_vec(), vec![b'1'; 1 << 20]].concat();
    let cases: [(&[u8], &str); 9] = [
        (b"*x\r\n", "invalid multibulk length"),
        (b"*4194305\r\n", "invalid multibulk length"),
        (&nested, "expected '$', got '*'"),
        (b"*2\r\n$3\r\nGET\r\n$4294967296\r\n", "invalid bulk length"),
        (b"*2\r\n$3\r\nGET\r\n$-2\r\n", "invalid bulk length"),
        (b"*1\r\n:4\r\n", "expected '$', got ':'"),
        (&line, "too big inline request"),
        (&endless, "too big mbulk count string"),
        (b"get \"a\r\n", "unbalanced quotes in request"),
    ];
    assert_eq!(ask(&mut client, &["SET", "key", "0"]), ok());
    let before = resident(&mut cluster, 1);
    let refused = || cluster.info(1).number("raft_refused_requests");
    for (number, (bytes, error)) in (1..).zip(cases) {
        assert_eq!(refused(), number - 1);
        assert_eq!(told(&address, bytes), format!("-ERR Protocol error: {error}\r\n"));
        assert_eq!(refused(), number, "{error}");
        let counted = client.call(&["INCR", "key"]).expect("an answer");
        assert_eq!(counted, Reply::Integer(number as i64), "{error}");
    }
    // Requests ahead of the broken one are answered, those after it are not.
    let mixed = b"INCR key\r\n*1\r\n$x\r\nINCR key\r\n";
    assert_eq!(told(&address, mixed), ":10\r\n-ERR Protocol error: invalid bulk length\r\n");
    check_memory(&mut cluster, 1, before);
}

#[test]
fn half_requests_take_no_memory_for_what_they_claim() {
    let mut cluster = Cluster::start_new(1, &ALONE);
    let address = cluster.address(1);
    assert_eq!(cluster.ask(1, &["SET", "key", "0"]), ok());
    let before = resident(&mut cluster, 1);
    let halves: [&[u8]; 4] = [
        b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$1040000\r\nabc",
        b"*1048576\r\n$3\r\nDEL\r\n",
        b"SET key 1",
        b"*3\r",
    ];
    let send = |number: usize| {
        let mut stream = connect(&address);
        stream.write_all(halves[number % 4]).expect("sent");
        stream
    };
    let held: Vec<TcpStream> = (0..400).map(send).collect();
    let mut client = cluster.client(1);
    assert_eq!(client.call(&["INCR", "key"]).expect("an answer"), Reply::Integer(1));
    assert_eq!(cluster.info(1).number("connected_clients"), 402);
    check_memory(&mut cluster, 1, before);
    drop(held);
    drop(client);
    await_some("only the asking client is connected", || {
        (cluster.info(1).number("connected_clients") == 1).then_some(())
    });
    assert_eq!(cluster.ask(1, &["GET", "key"]), Reply::Bulk(b"1".to_vec()));
}

#[test]
fn noise_on_the_clients_port_is_answered_with_errors_or_a_closed_connection() {
    let mut cluster = Cluster::start_new(1, &ALONE);
    let address = cluster.address(1);
    assert_eq!(cluster.ask(1, &["SET", "key", "0"]), ok());
    let before = resident(&mut cluster, 1);
    for seed in 0..50 {
        let mut stream = connect(&address);
        let _ = stream.write_all(&noise(seed, 8 << 10));
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let mut replies = Vec::new();
        let _ = stream.read_to_end(&mut replies);
        assert!(matches!(replies.first(), None | Some(b'-')), "{seed}: {replies:?}");
    }
    assert_eq!(cluster.ask(1, &["INCR", "key"]), Reply::Integer(1));
    check_memory(&mut cluster, 1, before);
}

/// A request that a web page can make a browser send, with commands in its body.
const FORM: &[u8] = b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\n\r\n\
    SET key lost\r\nFLUSHALL\r\n";

#[test]
#[ignore = "slow"]
fn a_web_page_can_do_nothing_at_either_port() {
    for transport in ["zeromq", "tcp"] {
        let settings = [ALONE[0], ALONE[1], ("RAFT_PEER_TRANSPORT", transport)];
        let cluster = Cluster::start_new(1, &settings);
        assert_eq!(cluster.ask(1, &["SET", "key", "kept"]), ok());
        assert_eq!(told(&cluster.address(1), FORM), "");
        let peers = connect(&cluster.peer_address(1)).write_all(FORM);
        peers.expect("it listens");
        for _ in 0..40 {
            told(&cluster.address(1), b"GET /\x1b[0m HTTP/1.1\r\nFLUSHALL\r\n");
        }
        assert_eq!(cluster.ask(1, &["GET", "key"]), Reply::Bulk(b"kept".to_vec()));
        let closed = |line: &String| line.contains(" closed the connection from 127.0.0.1:");
        let lines: Vec<String> = cluster.log(1).into_iter().filter(closed).collect();
        assert!(lines[0].contains("sent HTTP") && lines[0].ends_with(": POST / HTTP/1.1"));
        assert!(lines[1].ends_with(": GET /\\x1b[0m HTTP/1.1"), "{}", lines[1]);
        assert!(lines.len() < 20, "too many log lines: {}", lines.len());
    }
}

/// The greeting of ZMTP 3.0, mechanism NULL.
fn zmtp3() -> Vec<u8> {
    let mut greeting = vec![0xff, 0, 0, 0, 0, 0, 0, 0, 1, 0x7f, 3, 0];
    greeting.extend(b"NULL");
    greeting.resize(64, 0);
    greeting
}

/// Returns the READY command of a DEALER socket with this identity, as a short frame.
fn ready(name: &str) -> Vec<u8> {
    let mut body = b"\x05READY\x0bSocket-Type\0\0\0\x06DEALER".to_vec();
    body.extend(b"\x08Identity\0\0\0");
    body.push(name.len() as u8);
    body.extend(name.as_bytes());
    [vec![4, body.len() as u8], body].concat()
}

#[test]
#[ignore = "slow"]
fn noise_on_the_peers_port_stops_nothing() {
    let mut cluster = Cluster::start_new(3, &LONG_TIMEOUTS);
    cluster.caught_up();
    let (leader, term) = cluster.leader_after(0);
    let mut client = cluster.client(leader);
    assert_eq!(client.call(&["SET", "key", "0"]).expect("an answer"), ok());
    let before = resident(&mut cluster, leader);
    let endless = [2, 0x3f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];
    let openings = [
        Vec::new(),
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        b"PING\r\n".to_vec(),
        b"\x01\0".to_vec(),               // ZMTP 1.0, nameless
        b"\x05\0name\x05\0body".to_vec(), // ZMTP 1.0, with a name and a frame
        b"\x05\0name\xff\x3f\xff\xff\xff\xff\xff\xff\xff\0".to_vec(), // and an endless one
        zmtp3(),
        [zmtp3(), ready("x")].concat(),
        [zmtp3(), ready("x"), endless.to_vec()].concat(),
        [zmtp3(), vec![4, 200]].concat(),
    ];
    let address = cluster.peer_address(leader);
    let mut held = Vec::new();
    for seed in 0..5 {
        for opening in &openings {
            let mut stream = connect(&address);
            let _ = stream.write_all(opening);
            held.push(stream.try_clone().expect("a second handle"));
            let mut noisy = connect(&address);
            let _ = noisy.write_all(&[opening.clone(), noise(seed, 4 << 10)].concat());
            held.push(noisy);
        }
        for node in cluster.all() {
            let reply = ask(&mut cluster.client(node), &["INCR", "key"]);
            assert!(matches!(reply, Reply::Integer(_)), "{reply:?}");
        }
    }
    assert_eq!(client.call(&["GET", "key"]).expect("an answer"), Reply::Bulk(b"15".to_vec()));
    assert_eq!(cluster.leader_after(0), (leader, term));
    check_memory(&mut cluster, leader, before);
    drop(held);
}

/// What valid frames for the node under test contain, and its term.
struct Target {
    header: frame::Header,
    envelopes: Vec<Envelope>,
    term: u64,
}

impl Target {
    /// Returns frames' contents for node 1 of a cluster, as if from node 2 after another restart.
    fn node_1(cluster: &Cluster) -> Target {
        let status = cluster.status(1);
        let number = |value: &serde_json::Value| {
            u64::from_str_radix(value.as_str().expect("hexadecimal"), 16).expect("a number")
        };
        let id = |node: usize| NodeId(number(&status["members"][node - 1]["id"]));
        let header = frame::Header {
            lane: 0,
            cluster: ClusterId(number(&status["cluster"])),
            from: id(2),
            incarnation: Boot(u64::MAX),
            to: id(1),
        };
        let term = status["term"].as_u64().expect("a term");
        let beat = Heartbeat::new(Round(1), LogIndex(0));
        let content = Content::Raft { term: Term(term + 50), message: Message::Heartbeat(beat) };
        Target { header, envelopes: vec![Envelope { group: GroupId(0), content }], term }
    }

    /// Encodes a frame with this header.
    fn under(&self, header: frame::Header) -> Vec<u8> {
        frame::encode(&header, &self.envelopes)
    }

    /// Returns a valid frame.
    fn good(&self) -> Vec<u8> {
        self.under(self.header)
    }

    /// Returns invalid frames that the transport still delivers.
    fn spoilt(&self) -> Vec<Vec<u8>> {
        let header = self.header;
        let mut frames = vec![
            Vec::new(),
            noise(1, 40),
            noise(2, 4_000),
            self.under(frame::Header { cluster: ClusterId(header.cluster.0 ^ 1), ..header }),
            self.under(frame::Header { to: NodeId(header.to.0 ^ 1), ..header }),
            self.under(frame::Header { from: header.to, ..header }),
        ];
        let good = self.good();
        for bit in 0..good.len() * 8 {
            let mut flipped = good.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            frames.push(flipped);
        }
        frames.extend((0..good.len()).map(|length| good[..length].to_vec()));
        // Truncated bodies with a correct length and checksum. They name an unknown sender: the
        // node takes such a header as valid, and would otherwise note node 2's incarnation number
        // from it.
        let whole = self.under(frame::Header { from: NodeId(77), ..header });
        frames.extend((frame::HEADER_SIZE..whole.len()).map(|length| reseal(&whole[..length])));
        frames.push(reseal(&[&whole[..], b"\xc0"].concat()));
        frames
    }
}

/// Corrects the length and the checksum in a frame's header.
fn reseal(bytes: &[u8]) -> Vec<u8> {
    let mut frame = bytes.to_vec();
    let body = (frame.len() - frame::HEADER_SIZE) as u32;
    frame[40..44].copy_from_slice(&body.to_le_bytes());
    let covered = [&frame[..44], &frame[frame::HEADER_SIZE..]].concat();
    frame[44..48].copy_from_slice(&crc32c(&covered).to_le_bytes());
    frame
}

/// Computes a CRC-32C (Castagnoli) bit by bit, independently of the implementation under test.
fn crc32c(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| if crc & 1 == 1 { crc >> 1 ^ 0x82f6_3b78 } else { crc >> 1 };
    !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

/// Opens a connection as nodes do, and waits until the node has accepted its handshake.
fn dealer(name: &str, address: &str) -> TcpStream {
    let mut stream = connect(address);
    stream.write_all(&[zmtp3(), ready(name)].concat()).expect("sent");
    let mut greeting_and_head = [0; 66];
    stream.read_exact(&mut greeting_and_head).expect("a greeting");
    let mut ready = vec![0; usize::from(greeting_and_head[65])];
    stream.read_exact(&mut ready).expect("a command");
    assert!(ready.starts_with(b"\x05READY"), "it is taken");
    stream
}

/// Encodes a ZMTP message of several parts.
fn message(parts: &[&[u8]]) -> Vec<u8> {
    let part = |(number, part): (usize, &&[u8])| {
        let long_and_more = 2 | u8::from(number + 1 < parts.len());
        [&[long_and_more], &(part.len() as u64).to_be_bytes()[..], part].concat()
    };
    parts.iter().enumerate().flat_map(part).collect()
}

fn refused_frames(client: &mut Client) -> u64 {
    crate::common::cluster::Info::ask(client).number("raft_refused_frames")
}

#[test]
#[ignore = "slow"]
fn frames_of_which_anything_is_wrong_are_dropped_and_counted() {
    let mut cluster = Cluster::start_new(3, &LONG_TIMEOUTS);
    assert_eq!(cluster.ask(1, &["SET", "key", "0"]), ok());
    cluster.caught_up();
    let target = Target::node_1(&cluster);
    let leader = cluster.leader();
    let mut client = cluster.client(1);
    let (before, memory) = (refused_frames(&mut client), resident(&mut cluster, 1));

    let mut intruder = dealer("intruder", &cluster.peer_address(1));
    let spoilt = target.spoilt();
    for frame in &spoilt {
        intruder.write_all(&message(&[frame])).expect("sent");
    }
    let mut expected = before + spoilt.len() as u64;
    let mut nameless = connect(&cluster.peer_address(1));
    let good = target.good();
    let _ = nameless.write_all(&[zmtp3(), ready(""), message(&[&good])].concat());
    intruder.write_all(&message(&[&good, &good])).expect("sent");
    intruder.write_all(&message(&[b"", &good])).expect("sent");
    expected += 3;
    await_some("all counted", || (refused_frames(&mut client) >= expected).then_some(()));
    assert_eq!(refused_frames(&mut client), expected);
    // A connection that sends more than the maximum size of a frame is closed.
    let mut large = dealer("large", &cluster.peer_address(1));
    let _ = large.write_all(&message(&[&vec![0; frame::MAX_FRAME + 1]]));
    let _ = large.read_to_end(&mut Vec::new());
    expected += 1;

    let status = cluster.status(1);
    assert_eq!(status["term"].as_u64(), Some(target.term));
    assert_eq!(status["leader"], leader.to_string());
    for (value, node) in (1..).zip(cluster.all()) {
        assert_eq!(cluster.ask(node, &["INCR", "key"]), Reply::Integer(value));
    }
    cluster.caught_up(); // node 2 is still heard, although frames were forged in its name
    check_memory(&mut cluster, 1, memory);

    assert_eq!(refused_frames(&mut client), expected);
    // The valid frame alone has its effect, so the others were refused for their defects.
    intruder.write_all(&message(&[&good])).expect("sent");
    await_some("the later term", || {
        (cluster.info(1).number("raft_term") >= target.term + 50).then_some(())
    });
}
