//! What an application learns when its state machine or its disk fails.

mod rig;

use std::fs;
use std::time::Duration;

use library::Consistency::{Linearizable, Stale};
use library::batteries::{Batteries, Objects};
use library::{Handle, Node, ProposeError, Role, Untyped};

use self::rig::{Faults, Rig, Tape, read, warned, warning};
use crate::cluster::{Site, assert_contains, leader, ready, wait_until, with_timeout};

async fn assert_ended(node: &Handle<Untyped>, why: &str) {
    assert_contains(with_timeout(node.ended()).await.unwrap_err(), why);
    assert_eq!(node.status(), None);
    let watched = *node.watch_role().borrow();
    assert_eq!((watched.role, watched.leader), (Role::Follower, None));
    with_timeout(async {
        assert_eq!(node.propose("x".into()).await, Err(ProposeError::Stopped));
        assert_eq!(node.query("".into(), Stale).await, Err(ProposeError::Stopped));
        assert_eq!(node.resume_session(1, 0).propose("x".into()).await, Err(ProposeError::Stopped));
        node.snapshot().await.unwrap_err();
        node.raise_level().await.unwrap_err();
    })
    .await;
}

#[tokio::test]
async fn a_failure_in_any_method_ends_the_node_and_frees_its_port_and_directory() {
    let rig = Rig::new(1);
    let mut node = rig.start(0).await.unwrap();
    node.propose("abc".into()).await.unwrap();
    for place in ["apply", "advance", "next_due", "query", "snapshot", "chunk", "drop of chunks"] {
        rig.faults.set(&[place, "drop"]);
        drop(with_timeout(node.propose("".into())).await);
        drop(with_timeout(node.query("".into(), Linearizable)).await);
        assert!(with_timeout(node.snapshot()).await.is_err(), "{place}");
        assert_ended(&node, &format!("planted in {place}")).await;
        rig.faults.set(&[]);
        let ended = std::mem::replace(&mut node, rig.start(0).await.unwrap());
        assert_contains(ended.shutdown().await.unwrap_err(), place);
        assert_eq!(read(&node).await, "abc");
    }
}

#[tokio::test]
async fn the_write_at_which_a_machine_fails_has_an_unknown_outcome() {
    for place in ["apply", "write error"] {
        let rig = Rig::new(1);
        let node = rig.start(0).await.unwrap();
        rig.faults.set(&[place]);
        assert!(matches!(
            with_timeout(node.propose("a".into())).await,
            Err(ProposeError::Unknown(_))
        ));
        let role = node.status().map(|status| status.role);
        assert_ne!(role, Some(Role::Leader), "before the caller is told");
        assert_ended(&node, place).await;
        rig.faults.set(&[]);
        assert_eq!(read(&rig.start(0).await.unwrap()).await, "a");
    }
}

#[tokio::test]
async fn a_failed_disk_ends_the_node() {
    let rig = Rig::new(1);
    let node = rig.start(0).await.unwrap();
    node.propose("a".into()).await.unwrap();
    fs::rename(rig.site.data(0), rig.site.data(0).with_extension("gone")).unwrap();
    with_timeout(node.snapshot()).await.unwrap_err();
    assert_ended(&node, "No such file").await;
}

#[tokio::test]
async fn a_stop_withdraws_the_role_and_reports_a_panic_in_drop() {
    for places in [&[][..], &["drop"]] {
        let rig = Rig::new(1);
        let node = rig.start(0).await.unwrap();
        node.propose("a".into()).await.unwrap();
        let role = node.watch_role();
        assert_eq!(role.borrow().role, Role::Leader);
        rig.faults.set(places);
        assert_eq!(with_timeout(node.shutdown()).await.is_ok(), places.is_empty());
        assert_eq!(with_timeout(node.ended()).await.is_ok(), places.is_empty());
        assert_eq!(role.borrow().role, Role::Follower);
    }
}

#[tokio::test]
async fn calls_that_wait_for_a_lock_or_an_item_fail_when_the_node_ends() {
    let (site, hour) = (Site::new(1), Duration::from_secs(3600));
    let node = site.start(0, Node::builder_of_bytes("objects", Objects::default)).await;
    let batteries = Batteries::new(&node);
    let (lock, queue) = (batteries.lock("lock"), batteries.queue::<u8>("queue"));
    lock.acquire(hour).await.unwrap();
    let stop = async {
        lock.holder().await.unwrap(); // the calls before it have made their first attempt
        node.shutdown().await.unwrap();
    };
    let all = async {
        tokio::join!(lock.acquire(hour), lock.acquire(hour), queue.pop_within(hour), stop)
    };
    assert!(matches!(with_timeout(all).await, (Err(_), Err(_), Err(_), ())));
}

#[tokio::test]
async fn a_start_that_fails_names_the_cause_and_erases_nothing() {
    let rig = Rig::with_snapshots(1).await;
    let node = rig.start(0).await.unwrap();
    node.propose("d".into()).await.unwrap();
    rig.faults.set(&["read error"]); // the last snapshot fails, so the command stays in the log
    assert_contains(
        node.shutdown().await.unwrap_err(),
        "snapshot has failed: planted in read error",
    );
    for (places, cause) in [
        (&["restore"][..], "planted in restore"),
        (&["restore", "drop"], "planted in"),
        (&["on_recovered"], "planted in on_recovered"),
        (&["write error"], "planted in write error"),
        (&["other format"], "is intact, but another application or version wrote it"),
    ] {
        rig.faults.set(places);
        assert_contains(with_timeout(rig.start(0)).await.unwrap_err(), cause);
    }
    rig.faults.set(&[]);
    assert_eq!(read(&rig.start(0).await.unwrap()).await, "abcd");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_failed_snapshot_is_discarded_reported_and_retried() {
    let rig = Rig::new(1);
    let node = rig.start(0).await.unwrap();
    let first = wait_until("the first snapshot", async || node.status()?.snapshot).await;
    node.propose("abc".into()).await.unwrap();
    rig.faults.set(&["read error"]);
    let failure = with_timeout(node.snapshot()).await.unwrap_err();
    assert_contains(failure, "the state machine has failed: planted in read error");
    assert_contains(warned(&node, "snapshot-failed").await, "planted in read error");
    assert_eq!(node.status().unwrap().snapshot, Some(first));
    rig.faults.set(&[]);
    let later = async || {
        node.status().filter(|it| it.troubles.is_empty())?.snapshot.filter(|it| *it != first)
    };
    wait_until("a snapshot", later).await;
    node.shutdown().await.unwrap();
    assert_eq!(rig.snapshots().len(), 2, "the first one, and none of the failed ones");
    assert_eq!(read(&rig.start(0).await.unwrap()).await, "abc");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_reports_why_it_cannot_install_a_snapshot() {
    let rig = Rig::with_snapshots(3).await;
    let _others = (rig.start(1).await.unwrap(), rig.start(2).await.unwrap());
    fs::remove_dir_all(rig.site.data(0)).unwrap();
    for place in ["fresh", "restore", "write error"] {
        rig.faults.set(&[place]);
        assert_ended(&rig.start(0).await.unwrap(), &format!("planted in {place}")).await;
    }
    rig.faults.set(&["other format"]);
    let node = rig.start(0).await.unwrap();
    warned(&node, "restore-failed").await;
    rig.faults.set(&[]);
    wait_until("an install", async || warning(&node, "restore-failed").is_none().then_some(()))
        .await;
    assert_eq!(read(&node).await, "abc");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replica_that_differs_is_repaired_by_its_leader() {
    let rig = Rig::with_snapshots(3).await;
    let others = [rig.start(1).await.unwrap(), rig.start(2).await.unwrap()];
    ready(&others).await;
    rig.faults.set(&["wrong data"]);
    let node = rig.start(0).await.unwrap();
    rig.faults.set(&[]);
    others[0].propose("d".into()).await.unwrap();
    assert_contains(warned(&node, "result-differed").await, "another state after entry");
    assert_eq!(read(&node).await, "abcd");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replica_whose_stable_digest_differs_from_a_majority_stops_serving() {
    let rig = Rig::with_snapshots(3).await;
    let others = [rig.start(1).await.unwrap(), rig.start(2).await.unwrap()];
    ready(&others).await;
    rig.faults.set(&["wrong data", "stable"]);
    let node = rig.start(0).await.unwrap();
    warned(&node, "suspect-data").await;
    node.query("".into(), Stale).await.unwrap_err();
}

#[tokio::test]
#[ignore = "slow"]
async fn a_panic_in_a_digest_only_warns() {
    for place in ["digest", "digest step"] {
        let rig = Rig::new(1);
        rig.faults.set(&[place]);
        let node = rig.start(0).await.unwrap();
        assert_contains(warned(&node, "digest-failed").await, &format!("planted in {place}"));
        node.propose("a".into()).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_ends_and_does_not_heal_when_its_machine_fails() {
    let rig = Rig::new(3);
    let builder = |node| {
        let faults = if node == 0 { rig.faults.clone() } else { Faults::default() };
        Node::builder_of_bytes("tape", move || Tape::new(&faults))
    };
    let mut nodes = rig.site.start_all(builder).await;
    nodes[0].propose("abc".into()).await.unwrap();
    nodes[0].read_barrier().await.unwrap();
    rig.faults.set(&["read error"]);
    assert_contains(nodes[0].snapshot().await.unwrap_err(), "planted in read error");
    rig.faults.set(&["query"]);
    nodes[0].snapshot().await.unwrap();
    with_timeout(nodes[0].query("".into(), Stale)).await.unwrap_err();
    assert_contains(with_timeout(nodes[0].ended()).await.unwrap_err(), "planted in query");

    let kept = rig.snapshots();
    rig.faults.set(&["other format"]);
    let run = async { rig.site.place(0, builder(0)).start().await?.ended().await };
    assert_contains(with_timeout(run).await.unwrap_err(), "is intact");
    assert_eq!(rig.snapshots(), kept);
    rig.faults.set(&[]);
    nodes[0] = rig.site.start(0, builder(0)).await;
    ready(&nodes).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn writes_go_on_while_the_first_leader_cannot_take_snapshots() {
    let (rig, faults) = (Rig::new(3), [(); 3].map(|()| Faults::default()));
    let builder = |node: usize| {
        let faults = faults[node].clone();
        let builder = Node::builder_of_bytes("tape", move || Tape::new(&faults));
        builder.memory(64 << 20).snapshot_after(1 << 20).election(Duration::from_secs(2))
    };
    let nodes = rig.site.start_all(builder).await;
    let first = leader(&nodes).await;
    faults[first].set(&["read error"]);
    let command = bytes::Bytes::from(format!("a{}", " ".repeat(1 << 20)));
    for _ in 0..40 {
        wait_until("a write", async || nodes[first].propose(command.clone()).await.ok()).await;
    }
    assert_ne!(leader(&nodes).await, first);
}
