//! Cases of ZeroMQ's protocol only, written by hand: greeting, commands, names of connections,
//! messages of several parts.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use servers::transport::Change;

use super::changes::next_unflushed;
use super::sockets::{heard, is_cut_off, stranger};
use super::tcp::look;
use super::*;

/// The greeting of ZMTP 3.0 with this security mechanism.
pub fn greeting(mechanism: &[u8]) -> Vec<u8> {
    let mut greeting = vec![0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0x7f, 3, 0];
    greeting.extend_from_slice(mechanism);
    greeting.resize(64, 0);
    greeting
}

/// The command READY of a socket of this type with this name.
fn ready_as(socket: &[u8], name: &[u8]) -> Vec<u8> {
    let mut ready = b"\x05READY".to_vec();
    for (key, value) in [(&b"Socket-Type"[..], socket), (b"Identity", name)] {
        ready.push(key.len() as u8);
        ready.extend_from_slice(key);
        ready.extend_from_slice(&(value.len() as u32).to_be_bytes());
        ready.extend_from_slice(value);
    }
    [&[4, ready.len() as u8], &ready[..]].concat()
}

/// The only command that a DEALER sends before its frames.
pub fn ready(name: &[u8]) -> Vec<u8> {
    ready_as(b"DEALER", name)
}

/// The greeting and READY of the end that accepts a connection; `None` if it closes the connection.
/// Polls the other end's transport meanwhile.
async fn acceptance(other: &mut dyn Transport, stream: &mut TcpStream) -> Option<Vec<u8>> {
    let said = heard(other, stream, 66).await;
    let length = usize::from(*said.get(65)?);
    assert_eq!((said[0], said[9], said[10], &said[12..17]), (0xff, 0x7f, 3, &b"NULL\0"[..]));
    let command = heard(other, stream, length).await;
    assert!(said[64] == 4 && command.starts_with(b"\x05READY"), "{command:?}");
    Some(command)
}

/// A peer written by hand, accepted by the other end.
pub async fn dealer(other: &mut dyn Transport, address: SocketAddr, name: &[u8]) -> TcpStream {
    let mut stream = stranger(address);
    stream.write_all(&[greeting(b"NULL"), ready(name)].concat()).expect("written");
    acceptance(other, &mut stream).await.expect("it is taken");
    stream
}

/// Like libzmq, the transport sends only the necessary part of its greeting before it knows the
/// peer's protocol.
#[test]
fn a_greeting_is_answered_piece_by_piece() {
    run(async {
        let place = Place::zeromq();
        let mut b = place.open(B);
        let mut stream = stranger(place.address(B));
        let bytes = greeting(b"NULL");
        stream.write_all(&bytes[..10]).expect("written");
        assert_eq!(heard(&mut *b, &mut stream, 64).await, bytes);
        for byte in [&bytes[10..], &ready(b"slow")].concat() {
            stream.write_all(&[byte]).expect("written");
            look(&mut *b).await;
        }
        let command = heard(&mut *b, &mut stream, 8).await;
        assert_eq!(command[2..], *b"\x05READY", "only now it is taken");
        stream.write_all(b"\x00\x04slow").expect("written");
        assert_eq!(next(&mut *b).await, b"slow");
    });
}

#[test]
fn who_greets_wrongly_or_has_no_name_is_refused_and_counted() {
    run(async {
        let place = Place::zeromq();
        let (mut a, mut b) = place.open_both().await;
        let before = b.counts().unnamed;
        let mut old = greeting(b"NULL");
        old[10] = 2;
        let null = greeting(b"NULL");
        let wrong = [
            [greeting(b"PLAIN"), ready(b"x")].concat(),
            [old, ready(b"x")].concat(),
            [null.clone(), ready(b"")].concat(),
            [null.clone(), ready(b"\0x")].concat(),
            [null.clone(), ready_as(b"PUB", b"x")].concat(),
            [null.clone(), b"\x04\x06\x05ERROR".to_vec()].concat(),
            [null.clone(), b"\x00\x05frame".to_vec()].concat(),
            // A READY with a claimed length that is too large, and one with a property longer than
            // the whole command.
            [null.clone(), b"\x06\0\0\0\0\0\x10\0\0".to_vec()].concat(),
            [null.clone(), b"\x04\x0c\x05READY\x01x\xff\xff\xff\xff".to_vec()].concat(),
            [null, ready(format!("{B} Log").as_bytes())].concat(),
        ];
        for (bytes, count) in wrong.iter().zip(1..) {
            let mut stream = stranger(place.address(B));
            stream.write_all(bytes).expect("written");
            let said = heard(&mut *b, &mut stream, 999).await;
            assert!(said.len() <= 64, "refused: {:?}", bytes.escape_ascii().to_string());
            assert_eq!(b.counts().unnamed - before, count);
        }
        stream(&mut *a, &mut *b, Lane::Log, 100).await;
    });
}

#[test]
fn messages_of_other_than_one_part_are_dropped_and_counted() {
    run(async {
        let place = Place::zeromq();
        let (_a, mut b) = place.open_both().await;
        let mut stream = dealer(&mut *b, place.address(B), b"somebody").await;
        let two_parts = b"\x01\x03one\x00\x03two";
        let three_parts = b"\x01\x03one\x01\x03two\x00\x05three";
        let bytes = [&two_parts[..], three_parts, b"\x00\x05alone"].concat();
        stream.write_all(&bytes).expect("written");
        assert_eq!(next(&mut *b).await, b"alone");
        assert_eq!(b.counts().malformed, 2);
    });
}

#[test]
fn what_breaks_the_protocol_ends_the_connection_and_is_counted() {
    run(async {
        let place = Place::zeromq();
        let (mut a, mut b) = place.open_both().await;
        // With this flag the length takes eight bytes.
        let too_long = [&[2], &(MAX_FRAME as u64 + 1).to_be_bytes()[..]].concat();
        let endless = [&[2], &u64::MAX.to_be_bytes()[..]].concat();
        let unknown_flag = b"\x08\x01x".to_vec();
        let command_of_parts = b"\x05\x01x".to_vec();
        for (bytes, count) in [too_long, endless, unknown_flag, command_of_parts].iter().zip(1..) {
            let mut stream = dealer(&mut *b, place.address(B), b"somebody").await;
            stream.write_all(&[b"\x00\x06before", &bytes[..]].concat()).expect("written");
            assert_eq!(next(&mut *b).await, b"before");
            assert_eq!(next_within(&mut *b, A_WHILE / 4).await, None);
            assert!(is_cut_off(stream), "{bytes:?}");
            assert_eq!(b.counts().malformed, count);
        }
        self::stream(&mut *a, &mut *b, Lane::Log, 100).await;
    });
}

#[test]
fn a_length_that_is_only_claimed_takes_no_memory() {
    run(async {
        let place = Place::zeromq();
        let mut b = place.open(B);
        let mut stream = dealer(&mut *b, place.address(B), b"somebody").await;
        let length = (MAX_FRAME as u64).to_be_bytes();
        stream.write_all(&[&[2], &length[..], &[7; 60_000]].concat()).expect("written");
        assert_eq!(next_within(&mut *b, A_WHILE / 4).await, None);
        stream.write_all(&[7; 10_000]).expect("written"); // beyond the usual buffer
        let used = read_until_allocated(&mut *b, 64 << 10).await;
        assert!(used <= 256 << 10, "{used} bytes");
    });
}

/// Between frames a peer may send a PING, which also names the time after which to give the peer
/// up.
#[test]
fn a_ping_is_answered_and_its_time_to_live_is_kept() {
    run(async {
        let place = Place::zeromq();
        let mut b = place.open(B);
        let mut stream = dealer(&mut *b, place.address(B), b"somebody").await;
        let mut lasting = dealer(&mut *b, place.address(B), b"somebody else").await;
        let unknown = b"\x04\x05\x04WHAT";
        stream
            .write_all(&[&unknown[..], b"\x04\x0a\x04PING\0\x05who\x00\x05frame"].concat())
            .expect("written");
        lasting.write_all(b"\x04\x07\x04PING\0\0").expect("written");
        assert_eq!(next(&mut *b).await, b"frame");
        assert_eq!(heard(&mut *b, &mut stream, 10).await, b"\x04\x08\x04PONGwho");
        assert_eq!(heard(&mut *b, &mut lasting, 7).await, b"\x04\x05\x04PONG");
        // Half a second passes without another byte from the peer.
        assert_eq!(heard(&mut *b, &mut stream, 1).await, b"", "it is given up");
        lasting.write_all(b"\x00\x06lasted").expect("written");
        assert_eq!(next(&mut *b).await, b"lasted");
    });
}

/// Of two connections with the same name the later one is kept, with and without numbers from the
/// peer.
#[test]
fn a_later_connection_takes_over_the_name() {
    run(async {
        let place = Place::zeromq();
        let mut b = place.open(B);
        let address = place.address(B);
        let mut old = dealer(&mut *b, address, b"somebody").await;
        old.write_all(&b"\x00\x03old".repeat(10)).expect("written");
        assert_eq!(next(&mut *b).await, b"old");
        let mut newer = dealer(&mut *b, address, b"somebody").await;
        newer.write_all(&b"\x00\x05newer".repeat(10)).expect("written");
        let _ = old.write_all(b"\x00\x04late");
        let mut heard = Vec::new();
        while let Some(frame) = next_within(&mut *b, A_WHILE / 4).await {
            heard.push(frame);
        }
        assert_eq!(heard, vec![b"newer"; 10]);
        assert_eq!(b.counts().unnamed, 9, "frames that are void");
        assert!(is_cut_off(old));
    });
}

/// A connection's name consists of node and lane, so it stays the same when the node restarts with
/// another implementation of the protocol.
#[test]
fn connections_are_named_after_node_and_lane() {
    run(async {
        let place = Place::zeromq();
        let (mut a, mut b) = place.open_both().await;
        let lost = b.counts().unnamed;
        let mut stream = dealer(&mut *b, place.address(B), format!("{A} Log").as_bytes()).await;
        stream.write_all(b"\x00\x09restarted").expect("written");
        assert_eq!(next(&mut *b).await, b"restarted");
        assert_eq!(b.counts().unnamed, lost);
        while a.send(B, Lane::Log, Vec::new()) == SendResult::Queued {
            look(&mut *a).await;
        }
        meet(&mut *a, B, &mut *b, Lane::Log).await;
        assert!(is_cut_off(stream), "the later one has the name");
    });
}

/// A ROUTER written by hand: accepts one connection, that of the control lane, and reads its
/// greeting and READY.
async fn router(a: &mut dyn Transport, listener: &TcpListener) -> TcpStream {
    listener.set_nonblocking(true).expect("it can be");
    let accept = async {
        loop {
            look(a).await;
            let Ok((mut stream, _)) = listener.accept() else { continue };
            stream.write_all(&greeting(b"NULL")).expect("written");
            let said = heard(a, &mut stream, 66).await;
            let Some(length) = said.get(65) else { continue };
            assert_eq!(said[..64], greeting(b"NULL"));
            let ready = heard(a, &mut stream, usize::from(*length)).await;
            let has = |text: &str| ready.windows(text.len()).any(|part| part == text.as_bytes());
            assert!(has("\x0bSocket-Type\0\0\0\x06DEALER"), "{}", ready.escape_ascii());
            if has(&format!("{A} Control")) {
                return stream;
            }
        }
    };
    timeout(TIMEOUT, accept).await.expect("it connects")
}

#[test]
fn frames_travel_as_messages_of_one_part() {
    run(async {
        let place = Place::zeromq();
        let listener = TcpListener::bind(place.address(B)).expect("bound");
        let mut a = place.open(A);
        let mut stream = router(&mut *a, &listener).await;
        for number in 0..20 {
            look(&mut *a).await;
            assert_eq!(
                a.send(B, Lane::Control, numbered(number)),
                SendResult::Dropped,
                "not taken yet"
            );
        }
        stream.write_all(&ready_as(b"ROUTER", b"")).expect("written");
        assert_eq!(next_unflushed(&mut *a).await, Change::Found(B));
        assert_eq!(a.send(B, Lane::Control, vec![1; 255]), SendResult::Queued);
        assert_eq!(a.send(B, Lane::Control, vec![2; 256]), SendResult::Queued);
        let mut bytes = [0; 2 + 255 + 9 + 256];
        stream.read_exact(&mut bytes).expect("two frames");
        let expected = [&[0, 255][..], &[1; 255], &[2, 0, 0, 0, 0, 0, 0, 1, 0], &[2; 256]].concat();
        assert_eq!(bytes[..], expected);
        // The peer may send a PING on this connection, but no frames.
        stream.write_all(b"\x04\x09\x04PING\0\0ab").expect("written");
        assert_eq!(heard(&mut *a, &mut stream, 9).await, b"\x04\x07\x04PONGab");
        stream.write_all(b"\x00\x01!").expect("written");
        assert_eq!(next_unflushed(&mut *a).await, Change::Lost(B));
    });
}

/// While a process is paused, its kernel still acknowledges bytes, so only a missing PONG shows the
/// pause.
#[test]
#[ignore = "slow"]
fn a_peer_that_answers_no_ping_is_given_up() {
    run(async {
        let place = Place::zeromq();
        let listener = TcpListener::bind(place.address(B)).expect("bound");
        let mut a = place.open(A);
        let mut stream = router(&mut *a, &listener).await;
        stream.write_all(&ready_as(b"ROUTER", b"")).expect("written");
        assert_eq!(next_unflushed(&mut *a).await, Change::Found(B));
        const PING: &[u8] = b"\x04\x07\x04PING\0\x1e"; // three seconds
        for _ in 0..4 {
            assert_eq!(heard(&mut *a, &mut stream, 9).await, PING);
            stream.write_all(b"\x04\x05\x04PONG").expect("written");
        }
        assert_eq!(next_unflushed(&mut *a).await, Change::Lost(B));
        let rest = heard(&mut *a, &mut stream, 99).await;
        assert_eq!(rest, PING.repeat(rest.len() / PING.len()));
    });
}

#[test]
fn another_service_on_a_peers_port_for_a_moment_does_no_lasting_harm() {
    run(async {
        let place = Place::zeromq();
        let listener = TcpListener::bind(place.address(B)).expect("bound");
        let mut a = place.open(A);
        for answer in [&ready_as(b"PUB", b"")[..], b"\x04\x0a\x05ERROR\x03400", b"\x00\x01x"] {
            let mut stream = router(&mut *a, &listener).await;
            stream.write_all(answer).expect("written");
            assert_eq!(heard(&mut *a, &mut stream, 1).await, b"", "given up");
        }
        drop(listener);
        let mut b = place.open(B);
        meet(&mut *a, B, &mut *b, Lane::Control).await;
        meet(&mut *a, B, &mut *b, Lane::Log).await;
        stream(&mut *a, &mut *b, Lane::Log, 100).await;
    });
}
