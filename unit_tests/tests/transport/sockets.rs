//! Cases that only occur with sockets: unknown peers, peers with another transport, a port in use,
//! invalid addresses, and an exit with unsent frames.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc;

use super::tcp::{framed, look, taken};
use super::zeromq::{dealer, greeting, ready};
use super::*;

/// A connection made by hand. Each read from it has a time limit.
pub fn stranger(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
    stream
}

/// Reads until the other end closes or resets the connection; returns whether it does so in time.
pub fn is_cut_off(mut stream: TcpStream) -> bool {
    let mut rest = Vec::new();
    match stream.read_to_end(&mut rest) {
        Ok(_) => true,
        Err(error) => error.kind() == std::io::ErrorKind::ConnectionReset,
    }
}

/// The next `length` bytes from the other end, or fewer if it closes the connection. Polls the
/// other end's transport meanwhile.
pub async fn heard(other: &mut dyn Transport, stream: &mut TcpStream, length: usize) -> Vec<u8> {
    stream.set_nonblocking(true).expect("it can be");
    let mut heard = Vec::new();
    let hearing = async {
        while heard.len() < length {
            let mut bytes = vec![0; length - heard.len()];
            match stream.read(&mut bytes) {
                Ok(0) => return,
                Ok(count) => heard.extend_from_slice(&bytes[..count]),
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => look(other).await,
                Err(_) => return,
            }
        }
    };
    timeout(TIMEOUT, hearing).await.expect("one way or the other");
    stream.set_nonblocking(false).expect("it can be");
    heard
}

/// Bytes that are invalid for every transport, or valid only for the other one.
fn garbage() -> Vec<Vec<u8>> {
    let mut garbage: Vec<Vec<u8>> = vec![
        b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec(),
        b"*1\r\n$4\r\nPING\r\n".to_vec(),
        greeting(b"NULL")[..20].to_vec(),
        greeting(b"CURVE"),
        [greeting(b"NULL"), vec![0xff; 300]].concat(),
        [greeting(b"NULL"), ready(b"x"), vec![0xff; 300]].concat(),
        b"\0RFT\x01".to_vec(),
        vec![0; 300],
        vec![0xff; 64],
        Vec::new(),
    ];
    let mut random = 1_u64;
    for length in 0..60 {
        let bytes = (0..length * 5).map(|_| {
            random = random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            (random >> 56) as u8
        });
        garbage.push(bytes.collect());
    }
    garbage
}

pub async fn garbage_is_dropped_or_cut_off(place: Place) {
    let (mut a, mut b) = place.open_both().await;
    let address = place.address(B);
    let mut strangers = Vec::new();
    for bytes in garbage() {
        let mut stream = stranger(address);
        // The other end may already have closed the connection.
        let _ = stream.write_all(&bytes);
        strangers.push(stream);
    }
    // ZMTP 1.0 has no greeting: an empty name comes first, then a frame.
    stranger(address).write_all(b"\x01\x00\x06\x00hello").expect("written");

    // Frames of any peer with a name are delivered. The gate must refuse them.
    let mut named = match place.kind(B) {
        Kind::Tcp => taken(&mut *b, address, 77, Lane::Log).await,
        _ => dealer(&mut *b, address, b"somebody").await,
    };
    let frame = match place.kind(B) {
        Kind::Tcp => framed(b"garbage"),
        _ => b"\x00\x07garbage".to_vec(),
    };
    named.write_all(&frame).expect("written");

    // Random bytes may happen to contain a valid name, too.
    let mut arrived = Vec::new();
    while let Some(frame) = next_within(&mut *b, A_WHILE).await {
        arrived.push(frame);
    }
    assert!(arrived.contains(&b"garbage".to_vec()), "{arrived:?}");
    assert!(!arrived.contains(&b"hello".to_vec()), "{arrived:?}");
    assert!(b.counts().unnamed > 0, "what ZMTP 1.0 said is counted");
    drop(strangers);
    for lane in LANES {
        stream(&mut *a, &mut *b, lane, 1_000).await;
    }
}

ask!(garbage_is_dropped_or_cut_off of zeromq, tcp);

/// Nodes with different transports connect to each other all the time, but exchange no frames. Once
/// both have the same transport, they do.
pub async fn a_peer_with_another_transport_is_nobody(place: Place) {
    let mut a = place.open(A);
    let other = if place.kind(B) == Kind::Tcp { Kind::ZeroMq } else { Kind::Tcp };
    let mut b = place.open_as(B, other);
    for number in 0..200 {
        for lane in LANES {
            assert_eq!(a.send(B, lane, numbered(number)), SendResult::Dropped);
            assert_eq!(b.send(A, lane, numbered(number)), SendResult::Dropped);
        }
        a.flush();
        b.flush();
        assert_eq!(next_within(&mut *a, PACE).await, None);
        assert_eq!(next_within(&mut *b, PACE).await, None);
    }
    let refused = a.counts().unnamed + b.counts().unnamed;
    assert!((1..200).contains(&refused), "{refused} connections refused: with pauses, and counted");
    drop(b);
    let mut b = place.open(B);
    for lane in LANES {
        meet(&mut *a, B, &mut *b, lane).await;
        meet(&mut *b, A, &mut *a, lane).await;
    }
    stream(&mut *a, &mut *b, Lane::Log, 100).await;
}

ask!(a_peer_with_another_transport_is_nobody of zeromq, tcp);

const KINDS: [Kind; 2] = [Kind::ZeroMq, Kind::Tcp];

#[test]
fn a_port_in_use_is_an_error_that_names_the_address() {
    run(async {
        for kind in KINDS {
            let ports = Ports::claim();
            let address = ports.address(0).to_string();
            drop(kind.open(A, &address, Vec::new()).expect("opened"));
            let _first = std::net::TcpListener::bind(ports.address(0)).expect("closed again");
            let Err(error) = kind.open(A, &address, Vec::new()) else {
                panic!("two listen at one address")
            };
            assert!(matches!(&error, OpenError::Listen { address: at, error }
                if *at == address && error.kind() == std::io::ErrorKind::AddrInUse));
            let text = error.to_string();
            assert!(text.contains(&address) && text.contains("in use;"), "{text}");
        }
    });
}

/// The system may have given the port to an outgoing connection, which ends soon.
#[test]
fn a_port_that_is_in_use_for_a_moment_is_waited_for() {
    run(async {
        for kind in KINDS {
            let ports = Ports::claim();
            let taken = std::net::TcpListener::bind(ports.address(0)).expect("free");
            let ends = std::thread::spawn(move || {
                std::thread::sleep(A_WHILE / 4);
                drop(taken);
            });
            kind.open(A, &ports.address(0).to_string(), Vec::new()).expect("free in time");
            ends.join().expect("it ends");
        }
    });
}

/// Such a use of a port is hard to find otherwise.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn of_a_port_that_the_system_gives_to_connections_the_error_says_so() {
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").expect("Linux");
    let first = range.split_whitespace().next().expect("two numbers");
    let error = |port: &str| OpenError::Listen {
        address: format!("127.0.0.1:{port}"),
        error: std::io::ErrorKind::AddrInUse.into(),
    };
    let has_hint = error(first).to_string().contains("outgoing connection");
    assert_eq!(has_hint, servers::os::is_linux(), "{}", error(first));
    assert!(!error("7001").to_string().contains("outgoing connection"), "{}", error("7001"));
}

#[test]
fn addresses_that_make_no_sense_are_errors() {
    run(async {
        for kind in KINDS {
            for address in ["", "nonsense", "127.0.0.1", "127.0.0.1:port", "127.0.0.1:99999"] {
                let error = kind.open(A, address, Vec::new()).err();
                let resolve = matches!(error, Some(OpenError::Resolve { .. }));
                assert!(resolve, "{address:?}: {error:?}");
            }
            let error = kind.open(A, "192.0.2.1:11000", Vec::new()).err();
            let listen = matches!(error, Some(OpenError::Listen { .. }));
            assert!(listen, "not of this machine: {error:?}");
            for address in ["", "nonsense", "127.0.0.1", "two words:1", "nul\0:1", "host:port"] {
                let ports = Ports::claim();
                let peers = vec![(B, address.to_owned())];
                let error = kind.open(A, &ports.address(0).to_string(), peers).err();
                let named = matches!(&error, Some(OpenError::Peer { peer: B, address: of, .. })
                    if of == address);
                assert!(named, "{address:?}: {error:?}");
            }
        }
    });
}

/// Drops a transport that has frames in every queue, and one whose peer never answered.
fn exit(place: fn() -> Place) {
    let (done, is_done) = mpsc::channel();
    std::thread::spawn(move || {
        run(async {
            let (mut a, b) = place().open_both().await;
            fill(&mut *a, Lane::Log);
            drop(a);
            let alone = place();
            let mut lonely = alone.open(A);
            let _ = lonely.send(B, Lane::Log, numbered(0));
            let _ = timeout(PACE, readable(&mut *lonely)).await;
            drop(lonely);
            drop(b);
        });
        done.send(()).expect("somebody waits");
    });
    is_done.recv_timeout(TIMEOUT).expect("the exit does not hang");
}

#[test]
fn an_exit_waits_for_nobody() {
    exit(Place::zeromq);
    exit(Place::tcp);
}
