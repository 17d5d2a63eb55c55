//! Retries discard neither a connection that is merely slow, nor the knowledge of a failure.

use std::net::TcpListener;

use tokio::net::TcpStream;
use tokio::time::sleep;

use super::tcp::look;
use super::*;

/// Longer than a first attempt waits for the answer to its hello.
const DELAY: Duration = Duration::from_millis(2_500);

/// Starts a proxy that connects to `target` at once, but holds the first bytes back.
async fn slow_proxy(target: SocketAddr) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut far = TcpStream::connect(target).await?;
                sleep(DELAY).await;
                tokio::io::copy_bidirectional(&mut near, &mut far).await
            });
        }
    });
    address
}

async fn a_slow_connection_is_used_although_the_node_keeps_redialling(place: Place) {
    let (mut a, mut b) = (place.open(A), place.open(B));
    let proxy = slow_proxy(place.address(B)).await;
    loop {
        a.reconnect(B, &proxy);
        look(&mut *a).await;
        look(&mut *b).await;
        if a.send(B, Lane::Control, b"late".to_vec()) == SendResult::Queued {
            break;
        }
    }
    assert_eq!(next_within(&mut *b, TIMEOUT).await.expect("a frame"), b"late");
    assert_eq!(a.link_failure(B), None);
}

ask!(a_slow_connection_is_used_although_the_node_keeps_redialling of tcp, secret; is_slow = true);

async fn a_slow_connection_is_used_although_the_node_also_tries_a_dead_address(place: Place) {
    let (mut a, mut b, dead) = (place.open(A), place.open(B), Ports::claim());
    let addresses = [slow_proxy(place.address(B)).await, dead.address(0).to_string()];
    let mut turns = addresses.iter().cycle();
    a.reconnect(B, turns.next().expect("a cycle"));
    while a.send(B, Lane::Control, b"late".to_vec()) == SendResult::Dropped {
        if a.link_failure(B).is_some() && !a.is_trying(B) {
            a.reconnect(B, turns.next().expect("a cycle"));
        }
        look(&mut *a).await;
        look(&mut *b).await;
    }
    assert_eq!(next_within(&mut *b, TIMEOUT).await.expect("a frame"), b"late");
}

ask!(a_slow_connection_is_used_although_the_node_also_tries_a_dead_address of zeromq; is_slow = true);

async fn a_failure_is_remembered_until_a_connection_is_established(place: Place) {
    let mut a = place.open(A);
    while a.link_failure(B).is_none() {
        look(&mut *a).await;
    }
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let addresses = [place.address(B), silent.local_addr().expect("bound"), place.address(B)];
    for (address, is_new) in addresses.into_iter().zip([false, true, true]) {
        a.reconnect(B, &address.to_string());
        assert!(a.link_failure(B).is_some());
        assert_eq!(a.is_trying(B), is_new);
    }
    let mut b = place.open(B);
    meet(&mut *a, B, &mut *b, Lane::Control).await;
    assert_eq!((a.link_failure(B), a.is_trying(B)), (None, false));
}

ask!(a_failure_is_remembered_until_a_connection_is_established of zeromq, tcp);
