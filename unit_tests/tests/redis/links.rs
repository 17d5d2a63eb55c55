//! Many channels on one socket between a proxy and a node.

use std::time::Duration;

use redis_server::proxy_protocol::link::{CHANNEL_WINDOW_BYTES, Channel, Link};
use redis_server::proxy_protocol::{Header, Kind};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::mpsc;
use tokio::task::spawn_local;
use tokio::time::timeout;

const WINDOW: usize = CHANNEL_WINDOW_BYTES as usize;

fn run(test: impl Future<Output = ()>) {
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
    runtime.unwrap().block_on(async { timeout(Duration::from_secs(30), test).await.unwrap() });
}

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let first = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let second = listener.accept().await.unwrap().0;
    [&first, &second].into_iter().for_each(|it| it.set_nodelay(true).unwrap());
    (first, second)
}

/// Returns one end of a link, and the channels that its peer opens.
fn start(socket: TcpStream) -> (Link, mpsc::UnboundedReceiver<Channel>) {
    let (sender, accepted) = mpsc::unbounded_channel();
    let (link, frames) = Link::new(socket.into(), move |channel, _| drop(sender.send(channel)));
    spawn_local(frames);
    (link, accepted)
}

async fn read_all(mut channel: Channel) -> Vec<u8> {
    let mut bytes = Vec::new();
    channel.read_to_end(&mut bytes).await.unwrap();
    bytes
}

#[test]
fn a_channel_that_nobody_reads_stops_only_its_own_sender() {
    run(async {
        let (near, far) = sockets().await;
        let ((proxy, _), (_node, mut accepted)) = (start(near), start(far));
        let send = |bytes: Vec<u8>| {
            let mut channel = proxy.open().unwrap();
            spawn_local(async move { channel.write_all(&bytes).await.unwrap() })
        };
        let content = |size| Vec::from_iter((0..size).map(|it: usize| (it % 251) as u8));
        let (stalled, unread) = (send(content(2 * WINDOW)), accepted.recv().await.unwrap());
        let sizes = [1, 5_000, WINDOW, WINDOW + 1, 5 * WINDOW + 7].repeat(4);
        sizes.iter().for_each(|size| drop(send(content(*size))));
        for size in sizes {
            assert!(read_all(accepted.recv().await.unwrap()).await == content(size), "{size}");
        }
        assert!(!stalled.is_finished());
        assert!(read_all(unread).await == content(2 * WINDOW));
    });
}

#[test]
fn a_retired_link_refuses_new_channels_and_ends_with_its_last_one() {
    run(async {
        let (near, far) = sockets().await;
        let ((proxy, _), (node, mut accepted)) = (start(near), start(far));
        let (first, mut served) = (proxy.open().unwrap(), accepted.recv().await.unwrap());
        drop(node);
        assert_eq!(read_all(proxy.open().unwrap()).await, b"");
        served.write_all(b"last reply").await.unwrap();
        drop(served);
        assert_eq!(read_all(first).await, b"last reply");
        assert!(accepted.recv().await.is_none());
    });
}

#[test]
fn every_channel_gets_the_error_with_which_a_node_refuses_the_socket() {
    run(async {
        let (near, mut node) = sockets().await;
        let (proxy, _) = start(near);
        let channels = [proxy.open().unwrap(), proxy.open().unwrap()];
        node.write_all(b"-DENIED\r\n").await.unwrap();
        for channel in channels {
            assert_eq!(read_all(channel).await, b"-DENIED\r\n");
        }
        assert!(proxy.open().is_none());
    });
}

#[test]
fn a_peer_that_sends_beyond_the_window_loses_its_link() {
    run(async {
        let (mut proxy, far) = sockets().await;
        let (_node, mut accepted) = start(far);
        let mut frames = Vec::new();
        Header::new(Kind::Begin, 0).encode(&mut frames);
        Header::new(Kind::Data, WINDOW + 1).encode(&mut frames);
        frames.resize(frames.len() + WINDOW + 1, 0);
        proxy.write_all(&frames).await.unwrap();
        let _unread = accepted.recv().await.unwrap();
        assert!(accepted.recv().await.is_none());
    });
}
