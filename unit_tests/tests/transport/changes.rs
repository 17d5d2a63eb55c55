//! Changes of connections: each transport must report when a peer is lost and when it is back.

use servers::transport::Change;

use super::*;

/// Takes all frames, then all changes of connections.
async fn look(transport: &mut dyn Transport) -> (Vec<Vec<u8>>, Vec<Change>) {
    let mut frames = Vec::new();
    while let Some(frame) = transport.receive() {
        frames.push(frame.to_vec());
    }
    let changes = std::iter::from_fn(|| transport.change()).collect();
    transport.flush();
    (frames, changes)
}

/// The next change, and the frames that came before it.
async fn next_change(transport: &mut dyn Transport) -> (Vec<Vec<u8>>, Change) {
    let mut before = Vec::new();
    let change = async {
        loop {
            let (frames, changes) = look(transport).await;
            before.extend(frames);
            match changes[..] {
                [] => readable(transport).await,
                [change] => return change,
                _ => panic!("one after the other: {changes:?}"),
            }
        }
    };
    let change = timeout(TIMEOUT, change).await.expect("a change is told");
    (before, change)
}

/// Checks that no change is reported for a while.
async fn nothing_changes(transport: &mut dyn Transport) {
    let end = tokio::time::Instant::now() + A_WHILE;
    while tokio::time::timeout_at(end, readable(transport)).await.is_ok() {
        assert_eq!(look(transport).await.1, []);
    }
}

pub async fn who_goes_is_lost_and_who_comes_is_found(place: Place) {
    let mut a = place.open(A);
    nothing_changes(&mut *a).await;
    for _ in 0..3 {
        let mut b = place.open(B);
        assert_eq!(next_change(&mut *a).await.1, Change::Found(B));
        assert_eq!(next_change(&mut *b).await.1, Change::Found(A));
        nothing_changes(&mut *a).await;
        drop(b);
        assert_eq!(next_change(&mut *a).await.1, Change::Lost(B));
    }
    nothing_changes(&mut *a).await;
}

// Over sockets a peer is found only if it polls its transport, too: see
// `the_loss_and_the_return_of_a_peer_are_told`.
ask!(who_goes_is_lost_and_who_comes_is_found of memory);

pub async fn a_removed_peer_is_called_only_for_a_frame_or_as_a_member_again(place: Place) {
    let reasons: [fn(&mut dyn Transport); 2] = [
        |a| assert_eq!(a.send(B, Lane::Control, numbered(0)), SendResult::Dropped),
        |a| a.learn_members(&[A, B]),
    ];
    let (mut a, mut b) = place.open_both().await;
    assert_eq!(next_change(&mut *a).await.1, Change::Found(B));
    a.learn_members(&[A]);
    for give_reason in reasons {
        drop(b);
        assert_eq!(next_change(&mut *a).await.1, Change::Lost(B));
        b = place.open(B);
        let calling = async {
            nothing_changes(&mut *a).await;
            give_reason(&mut *a);
            next_change(&mut *a).await.1
        };
        tokio::select! {
            change = calling => assert_eq!(change, Change::Found(B)),
            frame = next(&mut *b) => panic!("{frame:?} was never sent"),
        }
    }
}

ask!(a_removed_peer_is_called_only_for_a_frame_or_as_a_member_again of zeromq, tcp);

/// All frames that a peer sent before its connection was lost arrive first, on all lanes.
pub async fn what_was_said_comes_before_the_loss(place: Place) {
    let (mut a, mut b) = place.open_both().await;
    assert_eq!(next_change(&mut *a).await.1, Change::Found(B));
    for lane in LANES {
        for number in 0..20 {
            assert_eq!(b.send(A, lane, numbered(number)), SendResult::Queued);
        }
    }
    b.flush();
    // The last frame has arrived, so all have left. They are taken only after the peer is gone.
    readable(&mut *a).await;
    tokio::time::sleep(PACE * 20).await;
    drop(b);
    let (before, change) = next_change(&mut *a).await;
    assert_eq!((before.len(), change), (60, Change::Lost(B)));
}

ask!(what_was_said_comes_before_the_loss of memory, zeromq, tcp);

/// A lost connection is reported only after all frames have been taken.
pub async fn frames_are_to_be_taken_first(place: Place) {
    let (mut a, mut b) = place.open_both().await;
    assert_eq!(next_change(&mut *a).await.1, Change::Found(B));
    assert_eq!(b.send(A, Lane::Control, b"farewell".to_vec()), SendResult::Queued);
    readable(&mut *a).await;
    drop(b);
    for _ in 0..20 {
        readable(&mut *a).await;
        assert_eq!(a.change(), None, "a frame waits");
        tokio::time::sleep(PACE).await;
    }
    assert_eq!(next(&mut *a).await, b"farewell");
    assert_eq!(next_change(&mut *a).await, (vec![], Change::Lost(B)));
}

ask!(frames_are_to_be_taken_first of memory, zeromq, tcp);

/// The next change. Frames that arrive before it are discarded, and nothing is flushed.
pub async fn next_unflushed(transport: &mut dyn Transport) -> Change {
    let change = async {
        loop {
            while transport.receive().is_some() {}
            if let Some(change) = transport.change() {
                return change;
            }
            readable(transport).await;
        }
    };
    timeout(TIMEOUT, change).await.expect("a change")
}

/// Changes end the wait for the transport, even if nothing is sent or flushed.
pub async fn the_loss_and_the_return_of_a_peer_are_told(place: Place) {
    let (mut a, mut b) = place.open_both().await;
    for _ in 0..2 {
        assert_eq!(next_unflushed(&mut *a).await, Change::Found(B));
        drop(b);
        assert_eq!(next_unflushed(&mut *a).await, Change::Lost(B));
        assert_eq!(a.change(), None);
        b = place.open(B);
        let looks = async { while timeout(TIMEOUT, readable(&mut *b)).await.is_ok() {} };
        tokio::select! {
            () = looks => panic!("nobody connects"),
            change = next_unflushed(&mut *a) => assert_eq!(change, Change::Found(B)),
        }
        drop(b);
        assert_eq!(next_unflushed(&mut *a).await, Change::Lost(B));
        b = place.open(B);
        meet(&mut *a, B, &mut *b, Lane::Control).await;
    }
}

ask!(the_loss_and_the_return_of_a_peer_are_told of memory, zeromq, tcp);

/// A node that never asks for changes is not woken repeatedly, and the transport does not store all
/// of them.
pub async fn changes_that_nobody_asks_for_do_no_harm(place: Place) {
    let mut a = place.open(A);
    for _ in 0..4 {
        let mut b = place.open(B);
        meet(&mut *a, B, &mut *b, Lane::Control).await;
        drop(b);
        let lost = async {
            while a.send(B, Lane::Control, Vec::new()) == SendResult::Queued {
                let _ = timeout(PACE, readable(&mut *a)).await;
            }
        };
        timeout(TIMEOUT, lost).await.expect("it is noticed");
    }
    assert_eq!(next_within(&mut *a, A_WHILE).await, None, "and the wait is a wait");
    let changes: Vec<Change> = std::iter::from_fn(|| a.change()).collect();
    assert_eq!(changes, [Change::Lost(B)], "the latest, and nothing of what it outdates");
}

ask!(changes_that_nobody_asks_for_do_no_harm of memory, zeromq, tcp);
