//! Leased items and holds, alone and in transactions.

use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;

use super::TestResult;
use super::cluster::{Cluster, LONG};
use super::machine::{at, chunks, read, request, restored, write};
use crate::batteries::wire::commit::{Commit, Step};
use crate::batteries::wire::{self, Read, Receipt, Refusal, Write};
use crate::batteries::{Error, Kind, Objects};
use crate::{Level, StateMachine};

const QUEUE: (Kind, &str) = (Kind::Queue, "q");

fn lend(objects: &mut Objects, time: u64, lease: u64) -> (Receipt, Bytes) {
    let (receipt, item): (Receipt, Option<Bytes>) = write(objects, time, QUEUE, Write::Lend(lease));
    (receipt, item.expect("a small item"))
}

#[test]
fn items_return_in_their_order_and_keep_their_attempts_in_a_snapshot() {
    let mut objects = Objects::default();
    objects.raise_level(Level::FIFTEENTH);
    let items = Vec::from_iter((0..20).map(|number| Bytes::from(number.to_string())));
    for item in &items {
        write::<u64>(&mut objects, 1, QUEUE, Write::Push(item.clone(), None));
    }
    let receipts = Vec::from_iter((2..20).map(|time| lend(&mut objects, time, 100).0));
    assert!(write::<bool>(&mut objects, 20, QUEUE, Write::Extend(receipts[17], 500)));
    assert!(write::<bool>(&mut objects, 21, QUEUE, Write::Requeue(receipts[0])));
    let digest = objects.digest();
    let mut objects = restored(&chunks(objects.snapshot()));
    objects.raise_level(Level::FIFTEENTH);
    assert_eq!(objects.digest(), digest);

    objects.advance(at(200));
    let waiting: Vec<Bytes> = read(&objects, QUEUE, Read::ItemsFrom(0));
    assert_eq!(waiting, [&items[..17], &items[18..]].concat());
    assert!(!write::<bool>(&mut objects, 201, QUEUE, Write::Extend(receipts[1], 500)));
    assert!(write::<bool>(&mut objects, 202, QUEUE, Write::Acknowledge(receipts[17])));
    for time in [203, 205] {
        let (receipt, item) = lend(&mut objects, time, 100);
        assert_eq!((receipt.attempts(), &item), (2, &items[0]));
        assert!(write::<bool>(&mut objects, time + 1, QUEUE, Write::GiveBack(receipt)));
    }
}

#[test]
fn the_writes_of_level_15_keep_their_bytes_and_need_their_level() {
    let receipt = Receipt { end: 9, revision: 8, attempts: 1 };
    let steps = vec![
        Step::Push("q".into(), "v".into()),
        Step::Acknowledge("q".into(), receipt),
        Step::RequireHolder("x".into(), 7),
    ];
    let commit = Write::Commit(Box::new(Commit { steps, ..Commit::default() }));
    let stored: [(Write, &[u8]); 5] = [
        (Write::Acknowledge(receipt), b"\x81\xabAcknowledge\x93\x09\x08\x01"),
        (Write::Extend(receipt, 5), b"\x81\xa6Extend\x92\x93\x09\x08\x01\x05"),
        (Write::Requeue(receipt), b"\x81\xa7Requeue\x93\x09\x08\x01"),
        (Write::GiveBack(receipt), b"\x81\xa8GiveBack\x93\x09\x08\x01"),
        (
            commit,
            b"\x81\xa6Commit\x94\x90\x90\xc0\x93\x81\xa4Push\x92\xc4\x01q\xc4\x01v\
              \x81\xabAcknowledge\x92\xc4\x01q\x93\x09\x08\x01\x81\xadRequireHolder\x92\xc4\x01x\x07",
        ),
    ];
    for (write, bytes) in stored {
        assert_eq!(wire::encode(&write), bytes);
        let refusals = [Level::FOURTEENTH, Level::FIFTEENTH].map(|level| {
            let (mut objects, mut reply) = (Objects::default(), Vec::new());
            objects.raise_level(level);
            objects.apply(at(1), &request(QUEUE, &write), &mut reply);
            reply == wire::refuse(Refusal::NotUnderstood)
        });
        assert_eq!(refusals, [true, false], "{write:?}");
    }
    assert_eq!(wire::encode(&Receipt { attempts: 0, ..receipt }), b"\x92\x09\x08");
}

#[tokio::test]
async fn a_transaction_writes_nothing_once_a_lease_has_ended() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    let (jobs, results) = (batteries.queue::<u8>("jobs"), batteries.map::<u8, u8>("results"));
    let lock = batteries.lock("worker");
    batteries.transact(async |tx| tx.push(&jobs, &1).and(tx.push(&jobs, &2))).await?;
    let finish = async |receipt, hold: &_| {
        let finish = batteries.transact(async |tx| {
            tx.require(hold);
            tx.acknowledge(&jobs, receipt);
            tx.insert(&results, &1, &1)
        });
        finish.await
    };

    let (former, (_, released)) = (lock.hold(LONG).await?, jobs.take(LONG, LONG).await?.unwrap());
    lock.release(former.token()).await?;
    assert!(jobs.release(released).await?);
    let (hold, (job, receipt)) = (lock.hold(LONG).await?, jobs.take(LONG, LONG).await?.unwrap());
    assert_eq!((job, receipt.attempts()), (1, 2));
    assert_eq!(finish(receipt, &former).await, Err(Error::LeaseEnded("worker".into())));
    assert_eq!(finish(released, &hold).await, Err(Error::LeaseEnded("jobs".into())));
    assert!(results.is_empty().await?);
    finish(receipt, &hold).await?;
    assert_eq!((results.len().await?, jobs.acknowledge(receipt).await?), (1, false));

    let (map, queue) = (batteries.map::<u8, u8>("new"), batteries.queue::<u8>("new"));
    let both = batteries.transact(async |tx| tx.insert(&map, &1, &1).and(tx.push(&queue, &1)));
    assert!(matches!(both.await, Err(Error::WrongKind { expected: Kind::Queue, .. })));
    let kinds = [("jobs", Kind::Queue), ("results", Kind::Map), ("worker", Kind::Lock)];
    assert_eq!(batteries.names().await?, kinds.map(|(name, kind)| (name.to_owned(), kind)));
    Ok(())
}

#[tokio::test]
async fn a_hold_is_lost_by_the_clock_and_stays_lost() -> TestResult {
    let cluster = Cluster::of(1).await;
    let lease = Duration::from_secs(2);
    let hold = cluster.batteries(0).lock("lock").hold(lease).await?;
    tokio::time::sleep(lease * 9 / 10).await;
    assert!(hold.is_lost());
    hold.renew_until_lost().await;
    assert!(hold.is_lost());
    Ok(())
}

#[tokio::test]
async fn a_renewal_overtakes_waiting_writes() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    let (lock, counter) = (batteries.lock("lock"), batteries.counter("writes"));
    let (token, mut writes) = (lock.acquire(LONG).await?, JoinSet::new());
    for counter in std::iter::repeat_n(counter.clone(), 5000) {
        writes.spawn(async move { counter.add(1).await });
    }
    writes.join_next().await;
    assert!(lock.renew(token, LONG).await?);
    assert!(counter.get().await? < 4000);
    Ok(())
}

#[tokio::test]
async fn only_the_changes_of_an_object_are_announced_including_a_returned_item() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    let (map, jobs) = (batteries.map::<String, u8>("map"), batteries.queue::<u8>("jobs"));
    let mut changes = batteries.changes(Kind::Map, "map", Some("key"));
    changes.next().await;
    map.insert("other", &1).await?;
    batteries.transact(async |tx| tx.insert(&map, "key", &1).and(tx.push(&jobs, &1))).await?;
    jobs.take(Duration::from_millis(300), LONG).await?;
    let mut lengths = batteries.changes(Kind::Queue, "jobs", None);
    while lengths.next().await.is_some() && jobs.is_empty().await? {}
    cluster.stop(0).await;
    assert_eq!((changes.next().await, changes.next().await), (Some(()), None));
    Ok(())
}
