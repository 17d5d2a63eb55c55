//! Cases of the transport over plain TCP only: preambles and frames written by hand, and peers that
//! follow only part of the protocol.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use servers::transport::Change;

use super::changes::next_unflushed;
use super::sockets::{heard, is_cut_off, stranger};
use super::*;

/// A preamble as docs/internals/wire.md describes it: magic and version, lane, sender, receiver, start of the
/// process, number of the connection.
fn preamble(from: u64, to: u64, lane: Lane, start: u64, number: u64) -> Vec<u8> {
    let mut bytes = b"\0RFT\x01".to_vec();
    bytes.push(LANES.iter().position(|other| *other == lane).expect("one of them") as u8);
    bytes.extend_from_slice(&[0, 0]);
    for number in [from, to, start, number] {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    assert_eq!(bytes.len(), 40);
    bytes
}

/// B's answer to a preamble.
fn answer() -> Vec<u8> {
    [&b"\0RFT\x01\0\0\0"[..], &B.0.to_le_bytes()].concat()
}

/// A frame, preceded by its length.
pub fn framed(frame: &[u8]) -> Vec<u8> {
    [&(frame.len() as u32).to_le_bytes(), frame].concat()
}

/// A turn of a node that receives nothing. If frames wait, the wait ends at once, so the task must
/// yield for the runtime to look at the sockets.
pub async fn look(transport: &mut dyn Transport) {
    let _ = timeout(PACE, readable(transport)).await;
    transport.flush();
    tokio::task::yield_now().await;
}

/// Whether B accepts a connection: it answers, or closes the connection. Polls B's transport
/// meanwhile.
async fn is_taken(b: &mut dyn Transport, stream: &mut TcpStream) -> bool {
    heard(b, stream, 16).await == answer()
}

async fn greet(b: &mut dyn Transport, address: SocketAddr, bytes: &[u8]) -> Option<TcpStream> {
    let mut stream = stranger(address);
    stream.write_all(bytes).expect("written");
    is_taken(b, &mut stream).await.then_some(stream)
}

/// A connection to B from a node with any id, accepted by B.
pub async fn taken(b: &mut dyn Transport, address: SocketAddr, from: u64, lane: Lane) -> TcpStream {
    greet(b, address, &preamble(from, B.0, lane, 7, 0)).await.expect("it is taken")
}

/// All frames that arrive, until none does for a while.
async fn all(b: &mut dyn Transport) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    while let Some(frame) = next_within(b, A_WHILE / 4).await {
        all.push(frame);
    }
    all
}

#[test]
fn a_preamble_that_is_wrong_in_anything_is_refused_and_counted() {
    run(async {
        let place = Place::tcp();
        let (mut a, mut b) = place.open_both().await;
        let good = preamble(77, B.0, Lane::Log, 7, 0);
        let altered = |byte: usize, to: u8| {
            let mut bytes = good.clone();
            bytes[byte] = to;
            bytes
        };
        let wrong = [
            altered(0, 1),                           // no preamble
            altered(4, 2),                           // another version
            altered(5, 3),                           // an unknown lane
            preamble(B.0, B.0, Lane::Control, 7, 0), // from the receiver itself
        ];
        for (bytes, count) in wrong.iter().zip(1..) {
            assert!(greet(&mut *b, place.address(B), bytes).await.is_none(), "{bytes:?}");
            assert_eq!(b.counts().unnamed, count);
        }
        // A peer that expected another node learns which node it has reached.
        let mut lost = stranger(place.address(B));
        lost.write_all(&preamble(77, A.0, Lane::Log, 7, 0)).expect("written");
        assert_eq!(heard(&mut *b, &mut lost, 99).await, answer(), "and no more");
        // A preamble may arrive byte by byte, and reserved bytes may have any value.
        let mut stream = stranger(place.address(B));
        for byte in altered(6, 1) {
            stream.write_all(&[byte]).expect("written");
            let _ = timeout(PACE, readable(&mut *b)).await;
        }
        assert!(is_taken(&mut *b, &mut stream).await);
        for byte in framed(b"in pieces") {
            stream.write_all(&[byte]).expect("written");
            let _ = timeout(PACE, readable(&mut *b)).await;
        }
        assert_eq!(next(&mut *b).await, b"in pieces");
        // Connecting and closing at once, as a port check does, is no error.
        drop(stranger(place.address(B)));
        self::stream(&mut *a, &mut *b, Lane::Log, 100).await;
        assert_eq!(b.counts().unnamed, wrong.len() as u64 + 1);
    });
}

#[test]
#[ignore = "slow"]
fn a_connection_without_a_preamble_is_closed() {
    run(async {
        let place = Place::tcp();
        let (mut a, mut b) = place.open_both().await;
        let mut silent = stranger(place.address(B));
        let mut slow = stranger(place.address(B));
        slow.write_all(&preamble(77, B.0, Lane::Log, 7, 0)[..39]).expect("written");
        assert!(!is_taken(&mut *b, &mut silent).await);
        assert!(!is_taken(&mut *b, &mut slow).await);
        assert_eq!(b.counts().unnamed, 1, "of the one that said something");
        stream(&mut *a, &mut *b, Lane::Log, 100).await;
    });
}

/// Any number of connections may stay silent or use unknown names.
#[test]
fn strangers_take_no_more_than_a_few_places() {
    run(async {
        let place = Place::tcp();
        let mut b = place.open(B);
        let address = place.address(B);
        let silent: Vec<TcpStream> = (0..100)
            .map(|_| {
                let stream = stranger(address);
                stream.set_nonblocking(true).expect("it can be");
                stream
            })
            .collect();
        let _ = timeout(A_WHILE, readable(&mut *b)).await;
        let is_open = |stream: &&TcpStream| {
            stream.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
        };
        assert_eq!(silent.iter().filter(is_open).count(), 64);
        assert!(silent[99..].iter().all(|stream| is_open(&stream)), "the oldest go");

        let mut unknown = Vec::new();
        for from in 100..130 {
            unknown.extend(greet(&mut *b, address, &preamble(from, B.0, Lane::Log, 1, 0)).await);
        }
        assert_eq!(unknown.len(), 16);
        assert_eq!(b.counts().unnamed, 14);
        let mut a = place.open(A);
        meet(&mut *a, B, &mut *b, Lane::Log).await;
        stream(&mut *a, &mut *b, Lane::Log, 100).await;
    });
}

/// Of two connections of one process with the same name, the one with the higher number is kept.
#[test]
fn a_later_connection_takes_the_place_of_an_earlier_one() {
    run(async {
        let place = Place::tcp();
        let mut b = place.open(B);
        let address = place.address(B);
        let connect = |start, number| preamble(77, B.0, Lane::Log, start, number);
        let mut old = greet(&mut *b, address, &connect(7, 5)).await.expect("taken");
        old.write_all(&framed(b"old").repeat(10)).expect("written");
        assert_eq!(next(&mut *b).await, b"old");

        for number in [4, 5] {
            let late = greet(&mut *b, address, &connect(7, number)).await;
            assert!(late.is_none(), "it was opened before");
        }
        assert_eq!(next(&mut *b).await, b"old", "the other one stays");

        let mut newer = greet(&mut *b, address, &connect(7, 6)).await.expect("taken");
        newer.write_all(&framed(b"newer").repeat(10)).expect("written");
        let _ = old.write_all(&framed(b"late"));
        assert_eq!(all(&mut *b).await, vec![b"newer"; 10]);
        assert_eq!(b.counts().unnamed, 2 + 8, "two refused, eight frames that are void");
        assert!(is_cut_off(old));

        // Connections of different lanes have different names.
        let other = preamble(77, B.0, Lane::Control, 7, 9);
        let _other = greet(&mut *b, address, &other).await.expect("taken");
        newer.write_all(&framed(b"still")).expect("written");
        assert_eq!(next(&mut *b).await, b"still");
    });
}

/// A replaced host may keep calling beside its replacement.
#[test]
fn four_processes_of_one_node_keep_their_connections_and_a_fifth_ends_the_earliest() {
    run(async {
        let place = Place::tcp();
        let mut b = place.open(B);
        let mut streams = Vec::new();
        for process in 0..5 {
            let hello = preamble(77, B.0, Lane::Log, process, 0);
            streams.push(greet(&mut *b, place.address(B), &hello).await.expect("taken"));
            for stream in streams.iter_mut().rev().take(4) {
                stream.write_all(&framed(b"here")).expect("written");
                assert_eq!(next(&mut *b).await, b"here");
            }
        }
        assert!(is_cut_off(streams.remove(0)));
    });
}

#[test]
fn what_was_sent_before_an_end_arrives() {
    run(async {
        let place = Place::tcp();
        let mut b = place.open(B);
        let mut stream = taken(&mut *b, place.address(B), 77, Lane::Log).await;
        let bytes = [&framed(b"last words").repeat(100)[..], b"\x05\0\0\0half"].concat();
        stream.write_all(&bytes).expect("written");
        drop(stream);
        assert_eq!(all(&mut *b).await, vec![b"last words"; 100]);
    });
}

#[test]
fn a_length_above_the_limit_ends_the_connection_and_is_counted() {
    run(async {
        let place = Place::tcp();
        let (mut a, mut b) = place.open_both().await;
        for (length, count) in [(MAX_FRAME as u32 + 1, 1), (u32::MAX, 2)] {
            let mut stream = taken(&mut *b, place.address(B), 77, Lane::Log).await;
            let bytes = [&framed(b"before")[..], &length.to_le_bytes(), &[7; 100]].concat();
            stream.write_all(&bytes).expect("written");
            assert_eq!(next(&mut *b).await, b"before");
            assert_eq!(next_within(&mut *b, A_WHILE / 4).await, None);
            assert!(is_cut_off(stream));
            assert_eq!(b.counts().malformed, count);
        }
        self::stream(&mut *a, &mut *b, Lane::Log, 100).await;
    });
}

/// Memory is allocated for bytes that arrived, not for a claimed length.
#[test]
fn a_claimed_length_takes_no_memory() {
    run(async {
        let place = Place::tcp();
        let mut b = place.open(B);
        let mut stream = taken(&mut *b, place.address(B), 77, Lane::Log).await;
        let length = (MAX_FRAME as u32).to_le_bytes();
        stream.write_all(&[&length[..], &[7; 60_000]].concat()).expect("written");
        assert_eq!(next_within(&mut *b, A_WHILE / 4).await, None);
        stream.write_all(&[7; 10_000]).expect("written"); // beyond the usual buffer
        let used = read_until_allocated(&mut *b, 64 << 10).await;
        assert!(used <= 256 << 10, "{used} bytes");
    });
}

/// A buffer that grows is copied each time.
#[test]
fn a_frame_that_is_no_longer_than_an_earlier_one_gets_its_memory_at_once() {
    run(async {
        let place = Place::tcp();
        let mut b = place.open(B);
        let mut stream = taken(&mut *b, place.address(B), 77, Lane::Log).await;
        let frame = framed(&vec![7; 1 << 20]);
        let writer = std::thread::spawn(move || {
            stream.write_all(&frame).expect("written");
            (stream, frame)
        });
        assert_eq!(next_within(&mut *b, TIMEOUT).await.map(|frame| frame.len()), Some(1 << 20));
        let (mut stream, frame) = writer.join().expect("it has written");
        stream.write_all(&frame[..1_000]).expect("written");
        let used = read_until_allocated(&mut *b, 1 << 20).await;
        assert!(used < (1 << 20) + (256 << 10), "{used} bytes");
    });
}

/// Waits until the runtime has noticed what was sent over the loopback interface so far: a
/// connection that is opened now takes the same way, behind it.
async fn loopback_is_drained() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let _caller = TcpStream::connect(listener.local_addr().expect("bound")).expect("it listens");
    listener.accept().await.expect("the caller");
}

/// Writes as much as the other end accepts within a while, though no frames are taken there.
async fn flood(b: &mut dyn Transport, stream: &mut TcpStream, bytes: &[u8]) -> u64 {
    stream.set_nonblocking(true).expect("it can be");
    let (mut written, mut refused) = (0, 0);
    while refused < 100 {
        match stream.write(bytes) {
            Ok(count) => written += count as u64,
            Err(_) => {
                refused += 1;
                look(b).await;
            }
        }
        assert!(written < 256 << 20, "256 MiB and no end");
    }
    written
}

#[test]
fn a_connection_whose_frames_nobody_takes_is_not_read() {
    run(async {
        let place = Place::tcp();
        let mut b = place.open(B);
        let mut hasty = taken(&mut *b, place.address(B), 77, Lane::Log).await;
        let mut a = place.open(A);
        meet(&mut *a, B, &mut *b, Lane::Log).await;
        let written = flood(&mut *b, &mut hasty, &framed(&[1; 1_000]).repeat(100)).await;
        assert!(written <= kernels() + (2 << 20), "{written} bytes were taken");

        // The full connection does not hold up others: a frame of another peer follows after a
        // limited number of its frames.
        assert_eq!(next(&mut *b).await, [1; 1_000]);
        assert_eq!(a.send(B, Lane::Log, b"patient".to_vec()), SendResult::Queued);
        loopback_is_drained().await;
        let before = std::iter::from_fn(|| b.receive()).position(|frame| *frame == *b"patient");
        assert!(before.is_some_and(|before| before <= 3 * 64), "{before:?} frames before it");
        drop(hasty);
        while next_within(&mut *b, A_WHILE).await.is_some() {}
        stream(&mut *a, &mut *b, Lane::Log, 100).await;
    });
}

/// A peer written by hand: accepts one connection, that of the control lane, and reads its
/// preamble.
async fn listening_peer(a: &mut dyn Transport, listener: &TcpListener) -> TcpStream {
    listener.set_nonblocking(true).expect("it can be");
    let accept = async {
        loop {
            look(a).await;
            let Ok((mut stream, _)) = listener.accept() else { continue };
            stream.set_nonblocking(true).expect("it can be");
            let mut bytes = [0; 40];
            while !stream.peek(&mut bytes).is_ok_and(|count| [0, 40].contains(&count)) {
                look(a).await;
            }
            stream.set_nonblocking(false).expect("it can be");
            let is_whole = stream.read_exact(&mut bytes).is_ok();
            if is_whole && bytes[5] == 0 && !has_ended(&stream) {
                return stream;
            }
        }
    };
    timeout(TIMEOUT, accept).await.expect("it connects")
}

/// Whether the other end has closed the connection without sending more.
fn has_ended(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).expect("it can be");
    let has_ended = match stream.peek(&mut [0]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
    };
    stream.set_nonblocking(false).expect("it can be");
    has_ended
}

#[test]
fn nothing_is_sent_to_a_peer_that_has_not_answered() {
    run(async {
        let place = Place::tcp();
        let listener = TcpListener::bind(place.address(B)).expect("bound");
        let mut a = place.open(A);
        let another = [&b"\0RFT\x01\0\0\0"[..], &[9; 8]].concat();
        for answer in [&b""[..], b"HTTP/1.1 200 OK\r\n", &another] {
            let mut stream = listening_peer(&mut *a, &listener).await;
            stream.write_all(answer).expect("written");
            for number in 0..20 {
                look(&mut *a).await;
                assert_eq!(a.send(B, Lane::Control, numbered(number)), SendResult::Dropped);
            }
            let ends = async {
                while !has_ended(&stream) {
                    look(&mut *a).await;
                }
            };
            timeout(TIMEOUT, ends).await.expect("it is given up");
            assert_eq!((a.receive(), a.change()), (None, None));
        }
        let mut stream = listening_peer(&mut *a, &listener).await;
        stream.write_all(&answer()).expect("written");
        assert_eq!(next_unflushed(&mut *a).await, Change::Found(B));
        assert_eq!(a.send(B, Lane::Control, b"in time".to_vec()), SendResult::Queued);
        let mut frame = [0; 11];
        stream.read_exact(&mut frame).expect("a frame");
        assert_eq!(frame[..], framed(b"in time"));
        // On this connection the peer may only receive, so a byte from it is an error.
        stream.write_all(b"!").expect("written");
        assert_eq!(next_unflushed(&mut *a).await, Change::Lost(B));
    });
}

/// If the kernel accepts no more bytes and nothing moves, the connection is closed and its waiting
/// frames are dropped.
#[test]
fn a_peer_that_stands_still_is_given_up() {
    run(async {
        let place = Place::tcp();
        let listener = TcpListener::bind(place.address(B)).expect("bound");
        let mut a = place.open(A);
        let mut stream = listening_peer(&mut *a, &listener).await;
        stream.write_all(&answer()).expect("written");
        assert_eq!(next_unflushed(&mut *a).await, Change::Found(B));
        fill(&mut *a, Lane::Control);
        assert!(a.flush(), "some is left");
        assert_eq!(next_unflushed(&mut *a).await, Change::Lost(B));
        assert!(a.counts().lost > 0);
        assert!(!a.flush(), "nothing waits for it");
        drop(listener);
    });
}

#[test]
fn another_service_on_a_peers_port_for_a_moment_does_no_lasting_harm() {
    run(async {
        let place = Place::tcp();
        let listener = TcpListener::bind(place.address(B)).expect("bound");
        let mut a = place.open(A);
        for _ in 0..3 {
            drop(listening_peer(&mut *a, &listener).await);
        }
        drop(listener);
        let mut b = place.open(B);
        meet(&mut *a, B, &mut *b, Lane::Control).await;
        meet(&mut *a, B, &mut *b, Lane::Log).await;
        stream(&mut *a, &mut *b, Lane::Log, 100).await;
    });
}
