//! Tests of the object handles, on nodes that stop and restart.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::TestResult;
use crate::batteries::{Batteries, Error, Kind, MAX_NAME, MAX_VALUE, Objects};
use crate::testing::{TypedCluster, typed_cluster};
use crate::{Handle, Node, Role, Untyped};

pub const TIMEOUT: Duration = Duration::from_millis(500);
/// Longer than anything takes on a busy machine.
pub const LONG: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub struct Cluster(TypedCluster<Untyped>);

impl Cluster {
    pub async fn of(size: usize) -> Cluster {
        let builder = || Node::builder_of_bytes("objects", Objects::default).timeout(TIMEOUT);
        Cluster(typed_cluster(size, builder).await.expect("it starts"))
    }

    pub async fn start(&mut self, number: usize) {
        self.0.restart(number).await.expect("it starts");
    }

    pub async fn stop(&self, number: usize) {
        self.node(number).shutdown().await.expect("a healthy disk");
    }

    pub async fn leader(&self) -> usize {
        let leads = |node: &Handle<_>| node.status().is_some_and(|it| it.role == Role::Leader);
        loop {
            match self.0.nodes.iter().position(leads) {
                Some(number) => return number,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    pub fn node(&self, number: usize) -> &Handle<Untyped> {
        &self.0.nodes[number]
    }

    pub fn batteries(&self, number: usize) -> Batteries {
        Batteries::new(self.node(number)).with_patience(LONG)
    }
}

#[tokio::test]
async fn the_loss_of_the_leader_loses_and_repeats_nothing() -> TestResult {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let batteries = cluster.batteries((leader + 1) % 3);
    let token = cluster.batteries(leader).lock("lock").try_acquire(Duration::MAX).await?;
    let mut workers = JoinSet::new();
    for worker in 0..8 {
        let (counter, queue) = (batteries.counter("ids"), batteries.queue::<(i64, String)>("jobs"));
        workers.spawn(async move {
            let mut taken = Vec::new();
            for _ in 0..10 {
                let id = counter.add(1).await.expect("a majority");
                queue.push(&(id, "x".repeat(worker * 1000))).await.expect("a majority");
                taken.push(queue.pop().await.expect("a majority").expect("an item").0);
            }
            taken
        });
    }
    while batteries.counter("ids").get().await? < 9 {}
    cluster.stop(leader).await;
    let mut taken = workers.join_all().await.concat();
    taken.sort_unstable();
    assert_eq!(taken, Vec::from_iter(1..=80));
    assert!(token.is_some());
    assert_eq!(batteries.lock("lock").holder().await?, token);
    Ok(())
}

#[tokio::test]
async fn a_write_that_outlasts_the_timeout_takes_effect_once() -> TestResult {
    let mut cluster = Cluster::of(2).await;
    let leader = cluster.leader().await;
    let counter = cluster.batteries(leader).counter("c");
    counter.add(1).await?;
    cluster.stop(1 - leader).await;
    let (sum, ()) = tokio::join!(counter.add(1), async {
        sleep(3 * TIMEOUT).await;
        cluster.start(1 - leader).await;
    });
    assert_eq!((sum?, counter.get().await?), (2, 2));
    Ok(())
}

#[tokio::test]
async fn without_a_majority_nothing_is_read_and_errors_tell_the_truth() -> TestResult {
    let mut cluster = Cluster::of(2).await;
    let leader = cluster.leader().await;
    let batteries = cluster.batteries(leader);
    let hasty = batteries.clone().with_patience(Duration::ZERO).counter("c");
    batteries.counter("c").add(1).await?;
    cluster.stop(1 - leader).await;
    let failed = hasty.add(1).await;
    assert!(matches!(hasty.get().await, Err(Error::Unavailable(_))));
    cluster.start(1 - leader).await;
    let sum = batteries.counter("c").add(1).await?;
    assert!(
        matches!(
            (&failed, sum),
            (Err(Error::Unresolved { .. }), 2 | 3) | (Err(Error::Unavailable(_)), 2)
        ),
        "{failed:?}, then {sum}"
    );
    cluster.stop(leader).await;
    assert_eq!(hasty.add(1).await, Err(Error::Unavailable("the node has stopped".into())));
    Ok(())
}

#[tokio::test]
async fn a_node_starts_again_from_its_snapshot_and_log() -> TestResult {
    let mut cluster = Cluster::of(1).await;
    let before = cluster.batteries(0);
    before.counter("counter").set(-5).await?;
    before.map::<u8, u8>("map").insert(&1, &2).await?;
    before.set::<u8>("set").insert(&3).await?;
    before.list::<u8>("list").push(&4).await?;
    before.queue::<u8>("queue").push(&5).await?;
    let token = before.lock("lock").try_acquire(LONG).await?.expect("it is free");
    cluster.node(0).snapshot().await.expect("a snapshot");
    before.counter("counter").add(1).await?;
    cluster.stop(0).await;
    cluster.start(0).await;

    let after = cluster.batteries(0);
    assert_eq!(after.counter("counter").get().await?, -4);
    assert_eq!(after.map::<u8, u8>("map").page(None).await?, [(1, 2)]);
    assert_eq!(after.set::<u8>("set").page(None).await?, [3]);
    assert_eq!(after.list::<u8>("list").remove(0).await?, Some(4));
    assert_eq!(after.queue::<u8>("queue").pop().await?, Some(5));
    assert!(after.lock("lock").release(token).await?);
    assert!(after.lock("lock").try_acquire(LONG).await? > Some(token));
    Ok(())
}

#[tokio::test]
async fn a_lease_ends_while_nobody_writes() -> TestResult {
    let cluster = Cluster::of(1).await;
    let (lock, lease) = (cluster.batteries(0).lock("lock"), Duration::from_millis(200));
    let begun = Instant::now();
    let token = lock.try_acquire(lease).await?;
    sleep(lease / 4).await;
    assert!(lock.holder().await? == token || begun.elapsed() > lease / 2);
    sleep(lease).await;
    assert_eq!(lock.holder().await?, None);
    Ok(())
}

#[tokio::test]
async fn a_hold_does_not_begin_with_a_late_reply() -> TestResult {
    let cluster = Cluster::of(1).await;
    let (lock, lease) = (cluster.batteries(0).lock("lock"), Duration::from_secs(2));
    let mut call = pin!(lock.hold(lease));
    // Leave the call unpolled from its acquisition until that has expired.
    let late = loop {
        if let Poll::Ready(hold) = poll_fn(|it| Poll::Ready(call.as_mut().poll(it))).await {
            lock.release(hold?.token()).await?;
            call.set(lock.hold(lease));
        } else if let Some(token) = lock.holder().await? {
            break token;
        }
    };
    while lock.holder().await?.is_some() {
        sleep(POLL_INTERVAL).await;
    }
    let token = call.await?.token();
    assert!(token > late);
    assert_eq!(lock.holder().await?, Some(token));

    // Waiting for another holder does not count as a delay, but a lease can be too short.
    assert!(lock.release(lock.hold(lease).await?.token()).await?);
    assert!(matches!(lock.hold(Duration::from_nanos(1)).await, Err(Error::Unavailable(_))));
    Ok(())
}

#[tokio::test]
async fn calls_that_wait_write_nothing_and_outlast_the_leader() -> TestResult {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let [one, other] = [1, 2].map(|next| cluster.batteries((leader + next) % 3));
    let (queue, lock) = (one.queue::<u8>("q"), one.lock("x"));
    let token = other.lock("x").acquire_within(LONG, Duration::ZERO).await?.expect("it is free");
    let last = cluster.node(leader).status().expect("it runs").last;
    assert_eq!(queue.pop_within(TIMEOUT).await?, None);
    assert_eq!(lock.acquire_within(LONG, Duration::from_millis(20)).await?, None);
    assert_eq!(cluster.node(leader).status().expect("it runs").last, last);
    let (first, second, next, released) =
        tokio::join!(queue.pop_within(LONG), queue.pop_within(LONG), lock.acquire(LONG), async {
            cluster.stop(leader).await;
            other.queue::<u8>("q").push(&1).await?;
            other.queue::<u8>("q").push(&2).await?;
            other.lock("x").release(token).await
        });
    assert_eq!((first?, second?, released?), (Some(1), Some(2), true));
    assert!(next? > token);
    Ok(())
}

#[tokio::test]
async fn a_taken_item_returns_unless_it_is_acknowledged_in_time() -> TestResult {
    let cluster = Cluster::of(1).await;
    let (queue, long) = (cluster.batteries(0).queue::<String>("q"), "x".repeat(5000));
    queue.push(&long).await?;
    let (_, late) = queue.take(TIMEOUT, LONG).await?.expect("an item");
    let (item, receipt) = queue.take(LONG, LONG).await?.expect("it returns");
    assert_eq!((item, queue.len().await?), (long, 0));
    assert_eq!((queue.acknowledge(late).await?, queue.acknowledge(receipt).await?), (false, true));
    Ok(())
}

#[tokio::test]
async fn a_new_test_cluster_can_do_without_any_node_at_once() -> TestResult {
    for lost in 0..3 {
        let cluster = crate::testing::cluster(3, Objects::default()).await?;
        cluster.nodes[lost].shutdown().await?;
        assert_eq!(Batteries::new(cluster.leader().await).counter("c").add(1).await?, 1);
        cluster.shutdown().await;
    }
    Ok(())
}

#[tokio::test]
async fn concurrent_updates_all_count() -> TestResult {
    let cluster = Cluster::of(1).await;
    let map = cluster.batteries(0).map::<u8, u8>("map");
    let mut updates = JoinSet::new();
    // Start more updates than may be in flight at once.
    for number in 0..100 {
        let map = map.clone();
        updates
            .spawn(async move { map.update(&(number % 20), |n| Some(n.unwrap_or(0) + 1)).await });
    }
    assert!(updates.join_all().await.iter().all(Result::is_ok));
    assert_eq!(map.page(None).await?, Vec::from_iter((0..20).map(|key| (key, 5))));
    Ok(())
}

#[tokio::test]
async fn mistakes_get_their_errors() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    let (counter, list) = (batteries.counter("a"), batteries.list::<String>("a"));
    counter.set(i64::MAX).await?;
    assert_eq!(counter.add(1).await, Err(Error::Overflow));
    let wrong = Error::WrongKind { name: "a".into(), found: Kind::Counter, expected: Kind::List };
    assert_eq!(wrong.to_string(), r#""a" is a counter, not a list"#);
    assert_eq!((list.clear().await, list.len().await), (Err(wrong.clone()), Err(wrong)));
    assert_eq!(counter.set(0).await?, i64::MAX);

    assert_eq!(list.insert(1, "x").await, Err(Error::OutOfRange { index: 1, length: 0 }));
    list.push("x").await?;
    let popped = batteries.list::<u8>("a").pop().await;
    assert!(matches!(popped, Err(Error::Undecodable { bytes, .. }) if bytes == b"\xa1x"));
    assert!(list.is_empty().await?);

    let name = "n".repeat(MAX_NAME + 1);
    assert_eq!(batteries.counter(&name).get().await, Err(Error::NameTooLong(MAX_NAME + 1)));
    assert_eq!(list.push(&"x".repeat(MAX_VALUE - 4)).await, Err(Error::TooLarge(MAX_VALUE + 1)));
    Ok(())
}

#[tokio::test]
async fn the_largest_names_keys_and_values_fit() -> TestResult {
    let cluster = Cluster::of(1).await;
    let map = cluster.batteries(0).map::<String, String>(&"n".repeat(MAX_NAME));
    let [a, b] = ["a", "b"].map(|letter| letter.repeat(MAX_VALUE - 5));
    assert!(map.insert(&a, &a).await? && map.insert(&b, "").await?);
    map.update(&a, |_| Some(b.clone())).await?;
    assert!(map.page(None).await? == [(a.clone(), b.clone())]);
    assert!(map.page(Some(&a)).await? == [(b, String::new())]);
    Ok(())
}
