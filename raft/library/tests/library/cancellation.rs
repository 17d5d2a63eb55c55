//! Every future may be dropped at every await, and permanent conditions have errors of their own.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use library::testing::typed_cluster;
use library::{Consistency, ErrorKind, Event, ProposeError, TypedSession};

use crate::cluster::{
    Counter, Site, counter, leader, read, ready, wait_until, with_timeout, write,
};

/// Polls a future, and drops it when it is pending for the `awaits`-th time. Returns its result if it
/// comes first.
async fn dropped_at<T>(awaits: usize, future: impl Future<Output = T>) -> Option<T> {
    let (mut future, mut pending) = (pin!(future), 0);
    let polled = poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Pending if pending + 1 < awaits => {
            pending += 1;
            Poll::Pending
        }
        Poll::Pending => Poll::Ready(None),
        Poll::Ready(result) => Poll::Ready(Some(result)),
    });
    with_timeout(polled).await
}

/// Drops a call at its first await, the next call at its second, and so on until one completes.
async fn at_every_await<T>(mut call: impl AsyncFnMut() -> T) -> T {
    for awaits in 1.. {
        if let Some(result) = dropped_at(awaits, call()).await {
            return result;
        }
    }
    unreachable!()
}

/// Compiles only while a task of a multi-threaded runtime can make these calls.
#[tokio::test]
async fn the_calls_can_move_between_threads() {
    let calls = async {
        let mut cluster = typed_cluster(1, counter).await.unwrap();
        cluster.restart(0).await.unwrap();
        let node = cluster.leader().await;
        let mut session = node.session().await.unwrap();
        assert_eq!(session.propose(1).await, Ok(1));
        assert_eq!(session.outcome(1).await, Ok(Some(1)));
        assert_eq!(node.query((), Consistency::Stale).await, Ok(1));
        assert_eq!(node.events().next_with_reply().await, Some((Event::Reset, None)));
        node.shutdown().await.unwrap();
    };
    with_timeout(tokio::spawn(calls)).await.unwrap();
}

/// Returns how many of a session's commands were applied. Afterwards no more will be.
async fn applied(session: &mut TypedSession<Counter>) -> u64 {
    let mut count = 0;
    for number in 1..=session.last_number() {
        count += u64::from(session.outcome(number).await.unwrap().is_some());
    }
    count
}

#[tokio::test]
async fn requests_can_be_dropped_at_every_await() {
    let site = Site::new(3);
    let nodes = site.start_all(|_| counter()).await;
    let mut total = 0;
    for node in &nodes {
        let mut session = at_every_await(async || node.session().await).await.unwrap();
        at_every_await(async || session.propose(1).await).await.unwrap();
        let unused = session.last_number() + 1;
        assert_eq!(at_every_await(async || session.outcome(unused).await).await, Ok(None));
        session.propose(1).await.unwrap();
        total += applied(&mut session).await;
        at_every_await(async || session.close().await).await.unwrap();
        assert_eq!(session.propose(1).await, Err(ProposeError::SessionEnded));

        assert_eq!(at_every_await(async || node.propose(0).await).await, Ok(total));
        at_every_await(async || node.ready().await).await.unwrap();
        at_every_await(async || node.read_barrier().await).await.unwrap();
        for consistency in [Consistency::Linearizable, Consistency::Stale] {
            assert_eq!(at_every_await(async || node.query((), consistency).await).await, Ok(total));
        }
    }
}

#[tokio::test]
async fn waiting_for_events_leadership_and_the_end_can_be_dropped_at_every_await() {
    let site = Site::new(1);
    let node = at_every_await(async || site.place(0, counter()).start().await).await.unwrap();
    with_timeout(node.ready()).await.unwrap();
    let mut events = node.events();
    assert_eq!(events.next().await, Some(Event::Reset));
    for amount in 1..=3 {
        assert_eq!(dropped_at(1, events.next()).await, None);
        assert_eq!(dropped_at(1, events.next_with_reply()).await, None);
        let total = write(&node, amount).await;
        let (_, reply) = at_every_await(async || events.next_with_reply().await).await.unwrap();
        assert_eq!(reply, Some(total));
    }

    let leader = at_every_await(async || {
        let (sender, mut leaders) = tokio::sync::mpsc::unbounded_channel();
        let task = |leader| {
            sender.send(leader).unwrap();
            std::future::ready(())
        };
        tokio::select! {
            () = node.while_leading(task) => panic!("the node has ended"),
            leader = leaders.recv() => leader.unwrap(),
        }
    });
    let leader = leader.await;
    assert_eq!(at_every_await(async || leader.propose(0).await).await, Ok(6));
    assert!(dropped_at(1, node.ended()).await.is_none());
    at_every_await(async || node.shutdown().await).await.unwrap();
    assert_eq!(read(&site.start(0, counter()).await).await, 6);
}

#[tokio::test]
#[ignore = "slow"]
async fn administration_can_be_dropped_at_every_await() {
    let mut site = Site::new(3);
    let nodes = site.start_all(|_| counter()).await;
    let node = &nodes[0];
    write(node, 7).await;
    at_every_await(async || node.snapshot().await).await.unwrap();
    at_every_await(async || node.metrics().await).await.unwrap();
    at_every_await(async || node.raise_level().await).await.unwrap();
    let mut files = (0..).map(|number| site.directory.path().join(format!("backup-{number}")));
    at_every_await(async || node.backup(files.next().unwrap()).await).await.unwrap();

    site.listed = 5;
    let new = [3, 4].map(|node| site.place(node, counter().wait_to_be_added()));
    let [learner, voter] = [3, 4].map(|node| site.address(node));
    let mut others = Vec::new();
    for builder in new {
        others.push(builder.start().await.unwrap());
    }
    // A dropped request keeps running, so it may get in the way of the next one.
    let is_done = |result: Result<(), library::Error>| result.ok();
    wait_until("a learner", async || {
        is_done(at_every_await(async || node.add_learner(&learner).await).await)
    })
    .await;
    wait_until("its vote", async || {
        is_done(at_every_await(async || node.promote(&learner).await).await)
    })
    .await;
    wait_until("a voter", async || {
        is_done(at_every_await(async || node.add_member(&voter).await).await)
    })
    .await;
    wait_until("a transfer", async || {
        is_done(at_every_await(async || node.transfer_leadership(Some(&learner)).await).await)
    })
    .await;
    drop(at_every_await(async || node.remove_member(&voter).await).await);
    wait_until("the removal", async || (node.members().len() == 4).then_some(())).await;
    assert_eq!(write(node, 1).await, 8);
}

#[tokio::test]
async fn proposals_dropped_during_an_outage_leave_the_session_usable() {
    let build = || counter().timeout(Duration::from_millis(500));
    let mut cluster = with_timeout(typed_cluster(2, build)).await.unwrap();
    let node = cluster.nodes[0].clone();
    let mut session = wait_until("a session", async || node.session().await.ok()).await;
    cluster.nodes[1].shutdown().await.unwrap();
    with_timeout(node.watch_role().wait_for(|it| it.leader.is_none())).await.unwrap();
    for _ in 0..200 {
        assert_eq!(dropped_at(1, session.propose(1)).await, None);
    }
    node.read_barrier().await.unwrap_err(); // by now they have timed out
    cluster.restart(1).await.unwrap();
    ready(&cluster.nodes).await;
    write(cluster.leader().await, 0).await;
    // A dropped proposal may still be applied.
    let sum = wait_until("a command", async || session.propose(1_000).await.ok()).await;
    assert!(sum >= 1_000 && sum % 1_000 <= 200, "{sum}");
}

#[tokio::test]
async fn a_session_that_is_resumed_too_high_catches_up_or_says_why_not() {
    let site = Site::new(1);
    let node = site.start_all(|_| counter()).await.remove(0);
    let mut session = node.session().await.unwrap();
    session.outcome(u64::MAX).await.unwrap_err();
    assert_eq!((session.propose(1).await, session.last_number()), (Ok(1), 1));
    assert_eq!(node.resume_session(session.id(), 200).propose(1).await, Ok(2));
    assert_eq!(node.resume_session(session.id(), 400).outcome(400).await, Ok(None));
    let absurd = node.resume_session(session.id(), u64::MAX).propose(1).await;
    assert!(matches!(absurd, Err(ProposeError::Invalid(_))), "{absurd:?}");
}

#[tokio::test]
async fn an_ended_session_says_so_unless_the_command_may_be_a_retry() {
    let site = Site::new(1);
    let node = site.start_all(|_| counter()).await.remove(0);
    let mut session = node.session().await.unwrap();
    session.propose(1).await.unwrap();
    node.resume_session(session.id(), 1).close().await.unwrap();
    assert_eq!(session.propose(1).await, Err(ProposeError::SessionEnded));
    let mut retry = node.resume_session(session.id(), 0);
    assert_eq!(
        retry.propose(1).await,
        Err(ProposeError::Unresolved { session: session.id(), number: 1 })
    );
    assert_eq!(retry.propose(1).await, Err(ProposeError::SessionEnded));
    assert_eq!(read(&node).await, 1);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_removed_node_ends_and_says_why() {
    let site = Site::new(4);
    let mut nodes = site.start_all(|_| counter()).await;
    nodes[3].shutdown().await.unwrap();
    nodes[0].remove_member(&site.address(3)).await.unwrap();
    nodes[3] = site.start(3, counter()).await;
    let leading = leader(&nodes).await;
    let (follower, last) = ((leading + 1) % 3, (leading + 2) % 3);
    for removed in [follower, leading] {
        nodes[leading].remove_member(&site.address(removed)).await.unwrap();
        write(&nodes[last], 1).await;
    }
    for node in [3, follower, leading].map(|node| &nodes[node]) {
        assert_eq!(with_timeout(node.ended()).await.unwrap_err().kind(), ErrorKind::Removed);
        assert_eq!(node.ready().await.unwrap_err().kind(), ErrorKind::Removed);
        assert_eq!(node.propose(1).await, Err(ProposeError::Removed));
        node.shutdown().await.unwrap();
    }
    assert_eq!(read(&nodes[last]).await, 2);
}
