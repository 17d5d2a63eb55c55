//! Members reach a node that has all the clients that it accepts, and can tell why they do not.

use std::io::{ErrorKind, Write};
use std::net::{TcpListener, TcpStream};
use std::{fs, thread};

use admin::Unanswered;
use client::login;
use client::{Client, Reply};
use tls::Connector;
use tls::testing::CertificateAuthority;

use super::encryption::{self, succeeds, tool};
use crate::common::cluster::Cluster;
use crate::common::{TIMEOUT, raft};

pub const MAX_CLIENTS: (&str, &str) = ("RAFT_CLIENT_MAX_CLIENTS", "4");
pub const SECRET: (&str, &str) = ("RAFT_CLUSTER_SECRET", "5f1c0e7a9b3d48e2a6c47d10b8f3e95c");
pub const PASSWORD: (&str, &str) = ("RAFT_CLIENT_PASSWORD", "sesame");

pub fn pool(cluster: &Cluster, node: usize, size: usize) -> Vec<TcpStream> {
    (0..size).map(|_| TcpStream::connect(cluster.address(node)).unwrap()).collect()
}

fn returns_after_a_lost_disk(mut cluster: Cluster) {
    cluster.kill(3);
    fs::remove_dir_all(cluster.data_directory(3)).unwrap();
    let _pools = [1, 2].map(|node| pool(&cluster, node, 50));
    cluster.start(3);
    cluster.log_where(3, |line| line.contains("has everything, and votes"));
}

#[test]
#[ignore = "slow"]
fn an_emptied_member_returns_through_full_ports() {
    for settings in [&[MAX_CLIENTS][..], &[MAX_CLIENTS, PASSWORD], &[MAX_CLIENTS, SECRET]] {
        let mut cluster = Cluster::bootstrap(3, settings);
        cluster.start_all();
        let write = ["cli", "--at", &cluster.address(3), "set", "a", "1"];
        succeeds(raft().args(write).env(config::PASSWORD_VARIABLE, PASSWORD.1));
        returns_after_a_lost_disk(cluster);
    }
}

#[test]
#[ignore = "slow"]
fn an_emptied_member_returns_through_full_ports_with_tls() {
    let authority = CertificateAuthority::default();
    let mut cluster = encryption::bootstrap(3, &authority);
    (1..=3).for_each(|node| cluster.set(node, MAX_CLIENTS.0, MAX_CLIENTS.1));
    cluster.start_all();
    succeeds(&mut tool(&cluster, 3, &authority.file(), "cli set a 1"));
    returns_after_a_lost_disk(cluster);
}

#[test]
#[ignore = "slow"]
fn the_reserve_is_bounded_and_serves_no_application() {
    let mut cluster = Cluster::bootstrap(1, &[MAX_CLIENTS, SECRET]);
    cluster.start_all();
    let (_pool, address) = (pool(&cluster, 1, 4), cluster.address(1));
    let mut reserved = [(); 32].map(|()| {
        let mut client = cluster.client(1);
        assert!(matches!(client.call(&["RAFT.STATUS"]), Ok(Reply::Bulk(_))));
        client
    });
    assert!(matches!(reserved[30].call(&["RAFT.TAKEOVER"]), Ok(Reply::Bulk(_))));
    assert_eq!(login::dialer().status(&address, TIMEOUT), Err(Unanswered::Busy));
    let member = Connector::default().with_secret(&config::Password::new(SECRET.1).unwrap());
    let refused = Client::open_with(&address, TIMEOUT, |_, socket| member.connect(socket));
    assert_eq!(Unanswered::from(refused.unwrap_err()), Unanswered::Busy);
    for (client, line) in reserved.iter_mut().zip(["SET a 1", "GET a", "PING", "MULTI", "NONE"]) {
        let reply = client.call(&Vec::from_iter(line.split(' '))).unwrap();
        assert_eq!(reply, Reply::Error("ERR max number of clients reached".into()));
    }
    assert_eq!(reserved[31].receive().unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[test]
fn only_the_error_code_makes_a_denial() {
    for (error, denial) in [
        ("NOAUTH Authentication required.", Some(true)),
        ("NOPERM no access to NOAUTH keys", Some(false)),
        ("DENIED protected mode", Some(false)),
        ("LOADING another member says: WRONGPASS or TLS: refused", None),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let asking = thread::spawn(move || login::dialer().status(&address, TIMEOUT));
        let (mut socket, _) = listener.accept().unwrap();
        socket.peek(&mut [0]).unwrap();
        write!(socket, "-{error}\r\n").unwrap();
        match asking.join().unwrap().unwrap_err() {
            Unanswered::Denied { is_about_password, .. } => {
                assert_eq!(Some(is_about_password), denial)
            }
            Unanswered::Silent(why) | Unanswered::Empty(why) => {
                assert_eq!((&*why, denial), (error, None))
            }
            other => panic!("{other:?}"),
        }
    }
}
