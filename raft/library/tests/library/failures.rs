//! What an application learns when its state machine, its disk or its settings fail.

mod rig;

use std::fs;
use std::time::Duration;

use library::Consistency::{Linearizable, Stale};
use library::batteries::{Batteries, Objects};
use library::{Config, NoSnapshot, Node, ProposeError, Role};

use self::rig::{Faults, Rig, Tape, read, warned, warning};
use crate::cluster::{assert_has, in_time, leader, ready, until};

async fn assert_ended(node: &Node, why: &str) {
    assert_has(in_time(node.ended()).await.unwrap_err(), why);
    assert_has(warning(node, "stopped").unwrap(), why);
    let (status, watched) = (node.status(), *node.watch_role().borrow());
    assert_eq!((status.role, status.leader, status.survives), (Role::Follower, None, None));
    assert_eq!((watched.role, watched.leader), (Role::Follower, None));
    in_time(async {
        assert_eq!(node.propose("x").await, Err(ProposeError::Stopped));
        assert_eq!(node.query("", Stale).await, Err(ProposeError::Stopped));
        assert_eq!(node.resume_session(1, 0).propose("x").await, Err(ProposeError::Stopped));
        assert_eq!(node.snapshot().await, Err(NoSnapshot::Stopped));
        node.raise_level().await.unwrap_err();
    })
    .await;
}

#[tokio::test]
async fn a_failure_in_any_method_ends_the_node_and_frees_its_port_and_directory() {
    let rig = Rig::new(1);
    let mut node = rig.start(0).await.unwrap();
    node.propose("abc").await.unwrap();
    for place in ["apply", "advance", "next_due", "query", "snapshot", "chunk", "drop of chunks"] {
        rig.faults.set(&[place, "drop"]);
        drop(in_time(node.propose("")).await);
        drop(in_time(node.query("", Linearizable)).await);
        assert_eq!(in_time(node.snapshot()).await, Err(NoSnapshot::Stopped), "{place}");
        assert_ended(&node, &format!("planted in {place}")).await;
        rig.faults.set(&[]);
        let ended = std::mem::replace(&mut node, rig.start(0).await.unwrap());
        assert_has(ended.shutdown().await.unwrap_err(), place);
        assert_eq!(read(&node).await, "abc");
    }
}

#[tokio::test]
async fn the_write_at_which_a_machine_fails_has_an_unknown_outcome() {
    for place in ["apply", "write error"] {
        let rig = Rig::new(1);
        let node = rig.start(0).await.unwrap();
        rig.faults.set(&[place]);
        assert!(matches!(in_time(node.propose("a")).await, Err(ProposeError::Unknown(_))));
        assert_eq!(node.status().role, Role::Follower, "before the caller is told");
        assert_ended(&node, place).await;
        rig.faults.set(&[]);
        assert_eq!(read(&rig.start(0).await.unwrap()).await, "a");
    }
}

#[tokio::test]
async fn a_failed_disk_ends_the_node() {
    let rig = Rig::new(1);
    let node = rig.start(0).await.unwrap();
    node.propose("a").await.unwrap();
    fs::rename(rig.config(0).data, rig.config(0).data.with_extension("gone")).unwrap();
    in_time(node.snapshot()).await.unwrap_err();
    assert_ended(&node, "No such file").await;
}

#[tokio::test]
async fn a_stop_withdraws_the_role_and_reports_a_panic_in_drop() {
    for places in [&[][..], &["drop"]] {
        let rig = Rig::new(1);
        let node = rig.start(0).await.unwrap();
        node.propose("a").await.unwrap();
        let (role, ended) = (node.watch_role(), node.ended());
        assert_eq!(role.borrow().role, Role::Leader);
        rig.faults.set(places);
        assert_eq!(in_time(node.shutdown()).await.is_ok(), places.is_empty());
        assert_eq!(in_time(ended).await.is_ok(), places.is_empty());
        assert_eq!(role.borrow().role, Role::Follower);
    }
}

#[tokio::test]
async fn calls_that_wait_for_a_lock_or_an_item_fail_when_the_node_ends() {
    let (rig, hour) = (Rig::new(1), Duration::from_secs(3600));
    let node = Node::start_over_tcp(rig.config(0), Objects::default()).await.unwrap();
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
    assert!(matches!(in_time(all).await, (Err(_), Err(_), Err(_), ())));
}

#[tokio::test]
async fn a_start_that_fails_names_the_cause_and_erases_nothing() {
    let rig = Rig::with_snapshots(1).await;
    rig.start(0).await.unwrap().propose("d").await.unwrap();
    for (places, cause) in [
        (&["restore"][..], "planted in restore"),
        (&["restore", "drop"], "planted in"),
        (&["on_recovered"], "planted in on_recovered"),
        (&["write error"], "planted in write error"),
        (&["other format"], "is intact, but another application or version wrote it"),
    ] {
        rig.faults.set(places);
        assert_has(in_time(rig.start(0)).await.unwrap_err(), cause);
    }
    rig.faults.set(&[]);
    assert_eq!(read(&rig.start(0).await.unwrap()).await, "abcd");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_failed_snapshot_is_discarded_reported_and_retried() {
    let rig = Rig::new(1);
    let node = rig.start(0).await.unwrap();
    node.propose("abc").await.unwrap();
    rig.faults.set(&["read error"]);
    in_time(node.snapshot()).await.unwrap_err();
    assert_has(warned(&node, "snapshot-failed").await, "planted in read error");
    assert_eq!(node.status().snapshot, None);
    rig.faults.set(&[]);
    until("a snapshot", async || {
        node.status().snapshot.filter(|_| node.status().troubles.is_empty())
    })
    .await;
    node.shutdown().await.unwrap();
    assert_eq!(rig.snapshots().len(), 1);
    assert_eq!(read(&rig.start(0).await.unwrap()).await, "abc");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_reports_why_it_cannot_install_a_snapshot() {
    let rig = Rig::with_snapshots(3).await;
    let _others = (rig.start(1).await.unwrap(), rig.start(2).await.unwrap());
    fs::remove_dir_all(rig.config(0).data).unwrap();
    for place in ["fresh", "restore", "write error"] {
        rig.faults.set(&[place]);
        assert_ended(&rig.start(0).await.unwrap(), &format!("planted in {place}")).await;
    }
    rig.faults.set(&["other format"]);
    let node = rig.start(0).await.unwrap();
    warned(&node, "restore-failed").await;
    rig.faults.set(&[]);
    until("an install", async || warning(&node, "restore-failed").is_none().then_some(())).await;
    assert_eq!(read(&node).await, "abc");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replica_that_differs_stays_healthy_unless_its_digest_is_stable() {
    let rig = Rig::with_snapshots(3).await;
    rig.faults.set(&["wrong data"]);
    let mut nodes = rig.start_all().await;
    for node in &nodes {
        assert_has(warned(node, "differs").await, "Both keep serving");
    }
    assert_eq!(read(&nodes[0]).await, "???");
    until("all are healthy", async || nodes.iter().find(|node| node.status().survives == Some(1)))
        .await;

    nodes.remove(0).shutdown().await.unwrap();
    rig.faults.set(&["wrong data", "stable"]);
    let node = rig.start(0).await.unwrap();
    warned(&node, "suspect-data").await;
    node.query("", Stale).await.unwrap_err();
}

#[tokio::test]
#[ignore = "slow"]
async fn a_panic_in_a_digest_only_warns() {
    for place in ["digest", "digest step"] {
        let rig = Rig::new(1);
        rig.faults.set(&[place]);
        let node = rig.start(0).await.unwrap();
        assert_has(warned(&node, "digest-failed").await, &format!("planted in {place}"));
        node.propose("a").await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_of_the_builder_ends_and_does_not_heal_when_its_machine_fails() {
    let rig = Rig::new(3);
    let builder = |node| {
        let faults = if node == 0 { rig.faults.clone() } else { Faults::default() };
        Node::builder_of_bytes("tape", move || Tape::new(&faults))
    };
    let mut nodes = rig.site.start_all(builder).await;
    nodes[0].propose("abc".into()).await.unwrap();
    nodes[0].read_barrier().await.unwrap();
    rig.faults.set(&["read error"]);
    assert_has(nodes[0].snapshot().await.unwrap_err(), "planted in read error");
    rig.faults.set(&["query"]);
    nodes[0].snapshot().await.unwrap();
    in_time(nodes[0].query("".into(), Stale)).await.unwrap_err();
    assert_has(in_time(nodes[0].ended()).await.unwrap_err(), "planted in query");

    let kept = rig.snapshots();
    rig.faults.set(&["other format"]);
    let run = async { rig.site.place(0, builder(0)).start().await?.ended().await };
    assert_has(in_time(run).await.unwrap_err(), "is intact");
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
        until("a write", async || nodes[first].propose(command.clone()).await.ok()).await;
    }
    assert_ne!(leader(&nodes).await, first);
}

#[tokio::test]
async fn settings_that_cannot_work_are_refused_before_anything_is_written() {
    let rig = Rig::new(2);
    let usual = || rig.config(0);
    let with = |other: &str| Config { members: vec![usual().listen, other.into()], ..usual() };
    for (config, cause) in [
        (Config { timeout: Duration::ZERO, ..usual() }, "timeout: expected 50ms to 600s"),
        (Config { election: Duration::ZERO, ..usual() }, "election: expected"),
        (Config { election: Duration::MAX, ..usual() }, "election: expected"),
        (Config { heartbeat: Duration::MAX, ..usual() }, "heartbeat: expected"),
        (with("127.0.0.1"), "host:port"),
        (with("127.0.0.1:0"), "port 0"),
    ] {
        assert_has(Node::start_over_tcp(config, Tape::new(&rig.faults)).await.unwrap_err(), cause);
        assert!(!usual().data.exists());
    }
}

#[tokio::test]
async fn settings_that_are_only_unwise_still_serve() {
    let rig = Rig::new(1);
    let usual = || rig.config(0);
    for config in [
        Config { timeout: Duration::MAX, ..usual() },
        Config { heartbeat: Duration::from_secs(1), ..usual() },
        Config { heartbeat: Duration::ZERO, ..usual() },
        Config { election: Duration::ZERO, ..usual() },
        Config { members: vec![usual().listen; 2], ..usual() },
    ] {
        let Config { heartbeat, election, timeout, members, .. } = &config;
        assert_ne!(
            servers::lifecycle::settings_checks::flaws(*heartbeat, *election, *timeout, members),
            []
        );
        let node = Node::start_over_tcp(config, Tape::new(&rig.faults)).await.unwrap();
        in_time(node.propose("a")).await.unwrap();
    }
}
