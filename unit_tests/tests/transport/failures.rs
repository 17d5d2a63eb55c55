//! Reports of unreachable peers, with the reason.

use std::net::TcpListener;

use servers::transport::LinkFailure;

use super::tcp::look;
use super::*;

const C: NodeId = NodeId(0xc);

/// The first failure with B that `a` reports and that `fits` accepts.
async fn failure_like(a: &mut dyn Transport, fits: impl Fn(&LinkFailure) -> bool) -> LinkFailure {
    let told = async {
        loop {
            look(a).await;
            if let Some(failure) = a.link_failure(B).filter(&fits) {
                return failure;
            }
        }
    };
    timeout(TIMEOUT, told).await.unwrap_or_else(|_| panic!("not told: {:?}", a.link_failure(B)))
}

async fn why_a_peer_is_not_reached_is_told(place: Place) {
    let address = place.address(B).to_string();
    let mut a = place.open(A);
    assert_eq!(a.link_failure(B), None, "nothing is known yet");
    let failure = failure_like(&mut *a, |_| true).await;
    assert_eq!(failure, LinkFailure::Refused { address: address.clone() });

    let silent = TcpListener::bind(place.address(B)).expect("free");
    let failure =
        failure_like(&mut *a, |failure| !matches!(failure, LinkFailure::Refused { .. })).await;
    assert_eq!(failure, LinkFailure::Silent { address: address.clone() });
    drop(silent);

    let other = if place.kind(B) == Kind::Tcp { Kind::ZeroMq } else { Kind::Tcp };
    for (id, kind) in [(B, other), (C, place.kind(B))] {
        let mut wrong = kind.open(id, &address, Vec::new()).expect("opened");
        let expected = match id {
            B => LinkFailure::Closed { address: address.clone() },
            _ => LinkFailure::AnotherNode { address: address.clone(), node: C },
        };
        let looks = async {
            loop {
                look(&mut *wrong).await;
            }
        };
        tokio::select! {
            () = looks => {}
            failure = failure_like(&mut *a, |failure| *failure == expected) => {
                assert!(failure.to_string().contains(&address), "{failure}");
            }
        }
        assert!(wrong.counts().unnamed > 0, "{kind:?} refuses it");
    }

    let mut b = place.open(B);
    meet(&mut *a, B, &mut *b, Lane::Control).await;
    assert_eq!(a.link_failure(B), None, "it is reached");
    drop(b);
    let failure = failure_like(&mut *a, |_| true).await;
    assert!(
        matches!(failure, LinkFailure::Closed { .. } | LinkFailure::Refused { .. }),
        "{failure:?}"
    );
}

ask!(why_a_peer_is_not_reached_is_told of zeromq, tcp);

async fn a_name_without_an_address_is_told(place: Place) {
    let peers = vec![(B, "nobody.invalid:7001".to_owned())];
    let mut a = place.kind(A).open(A, &place.address(A).to_string(), peers).expect("opened");
    let failure = failure_like(&mut *a, |_| true).await;
    let LinkFailure::Unresolved { address, why } = &failure else { panic!("{failure:?}") };
    assert!(address == "nobody.invalid:7001" && !why.is_empty(), "{failure}");
}

ask!(a_name_without_an_address_is_told of zeromq, tcp);

/// A name may have several addresses, and some of them may not lead to the peer.
async fn a_peer_is_found_by_its_name(place: Place) {
    let peers = vec![(B, format!("localhost:{}", place.address(B).port()))];
    let mut a = place.kind(A).open(A, &place.address(A).to_string(), peers).expect("opened");
    let mut b = place.open(B);
    meet(&mut *a, B, &mut *b, Lane::Log).await;
    stream(&mut *a, &mut *b, Lane::Log, 100).await;
}

ask!(a_peer_is_found_by_its_name of zeromq, tcp);

/// A computer may start before its network. The node waits until the name of its own address can be
/// resolved; everything else works meanwhile.
async fn a_name_to_listen_at_may_come_later(place: Place) {
    let peers = vec![(B, place.address(B).to_string())];
    let mut a = place.kind(A).open(A, "nobody.invalid:7001", peers).expect("no error");
    let mut b = place.open(B);
    meet(&mut *a, B, &mut *b, Lane::Log).await;
}

ask!(a_name_to_listen_at_may_come_later of zeromq, tcp);
