//! What this machine allows one client alone: requests of 64 bytes over loopback TCP, handed on by
//! threads that do nothing else. There is no Raft in it: whatever asks as many others and syncs as
//! many logs for a request cannot answer sooner here. The logs are below `target`, on whatever disk
//! that is.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::thread::{self, JoinHandle};

use benches::log::Log;
use divan::Bencher;

const REQUEST: [u8; 64] = [7; 64];

fn main() {
    divan::main();
}

/// A read that is answered after `asked` other threads: 0 for a single server, 1 for a leader of
/// three.
#[divan::bench(args = [0, 1], sample_size = 1, sample_count = 50_000)]
fn read(bencher: Bencher, asked: usize) {
    measure(bencher, (0..asked).map(|_| None).collect(), None);
}

/// A write that is synced in `logs` logs at once, and answered when two of them, or the only one,
/// are durable.
#[divan::bench(args = [1, 2, 3], sample_size = 1, sample_count = 10_000)]
fn write(bencher: Bencher, logs: usize) {
    let create = || Some(Log::create(Path::new(env!("CARGO_TARGET_TMPDIR"))));
    measure(bencher, (1..logs).map(|_| create()).collect(), create());
}

fn measure(bencher: Bencher, followers: Vec<Option<Log>>, log: Option<Log>) {
    let (mut client, served) = connect();
    let followers = followers.into_iter().map(Follower::start).collect();
    let leader = thread::spawn(move || lead(served, followers, log));
    bencher.bench_local(|| {
        client.write_all(&REQUEST).expect("a leader");
        client.read_exact(&mut [0; REQUEST.len()]).expect("an answer");
    });
    drop(client);
    leader.join().expect("no panic");
}

/// Hands each request on to all followers, and answers when the first of them has.
fn lead(mut client: TcpStream, mut followers: Vec<Follower>, mut log: Option<Log>) {
    while client.read_exact(&mut [0; REQUEST.len()]).is_ok() {
        for follower in &mut followers {
            follower.link.write_all(&REQUEST).expect("a follower");
        }
        append(&mut log);
        if let Some((quick, others)) = followers.split_first_mut() {
            quick.link.read_exact(&mut [0; REQUEST.len()]).expect("an answer");
            others.iter_mut().for_each(Follower::skip_answers);
        }
        client.write_all(&REQUEST).expect("a client");
    }
    followers.into_iter().for_each(Follower::end);
}

struct Follower {
    link: TcpStream,
    thread: JoinHandle<()>,
}

impl Follower {
    /// One that answers all that has arrived at once, after one sync.
    fn start(mut log: Option<Log>) -> Follower {
        let (link, mut leader) = connect();
        let thread = thread::spawn(move || {
            let mut requests = [0; 64 * REQUEST.len()];
            while let Ok(length @ 1..) = leader.read(&mut requests) {
                append(&mut log);
                leader.write_all(&requests[..length]).expect("a leader");
            }
        });
        Follower { link, thread }
    }

    /// Takes what has been answered, and waits for nothing.
    fn skip_answers(&mut self) {
        self.link.set_nonblocking(true).expect("a socket");
        let skipped = self.link.read(&mut [0; 64 * REQUEST.len()]);
        assert!(
            skipped.map_or_else(|error| error.kind() == ErrorKind::WouldBlock, |length| length > 0)
        );
        self.link.set_nonblocking(false).expect("a socket");
    }

    fn end(self) {
        drop(self.link);
        self.thread.join().expect("no panic");
    }
}

fn append(log: &mut Option<Log>) {
    if let Some(log) = log {
        let batch = log.batch(1);
        log.append(&batch);
    }
}

/// Both ends of a connection.
fn connect() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = listener.local_addr().expect("its address");
    let near = TcpStream::connect(address).expect("a listener");
    let (far, _) = listener.accept().expect("who has connected");
    for end in [&near, &far] {
        end.set_nodelay(true).expect("a socket");
    }
    (near, far)
}
