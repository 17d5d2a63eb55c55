//! Transactions, watches and the timeouts of a cluster without a leader.

use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;

use super::TestResult;
use super::cluster::{Cluster, LONG};
use super::machine::{at, chunks, restored};
use crate::batteries::wire::commit::{Commit, CommitOutcome, Priority, fingerprint, reservation};
use crate::batteries::wire::{self, Read, Refusal, Write};
use crate::batteries::{Batteries, Change, Error, Kind, MAX_ATTEMPTS, MAX_VALUE, Objects};
use crate::{Level, StateMachine};

/// Returns a commit that sets the key `k`, on the condition that it is absent, or that it is
/// present.
fn setting(expects_absent: bool, priority: Option<Priority>) -> Vec<u8> {
    let (map, key) = (Bytes::from("m"), Bytes::from("k"));
    let read =
        (map.clone(), Read::Contains(key.clone()), fingerprint(&wire::answer(!expects_absent)));
    let writes = vec![(map, key, Some(Bytes::from("v")))];
    let commit = Commit { conditions: vec![read], writes, priority, steps: Vec::new() };
    wire::encode(&(Kind::Map, Bytes::new(), Write::Commit(Box::new(commit))))
}

fn reserved() -> Bytes {
    reservation(b"m", Some(&Bytes::from("k")))
}

fn aged(age: u64) -> Option<Priority> {
    let names = vec![reserved()];
    Some(Priority { age: Some(age), release: names.clone(), reserve: names, lease: 10 })
}

fn apply(objects: &mut Objects, time: u64, command: &[u8]) -> Result<CommitOutcome, Refusal> {
    let mut reply = Vec::new();
    objects.advance(at(time));
    objects.apply(at(time), command, &mut reply);
    wire::decode(&reply).expect("a reply")
}

#[test]
fn a_commit_keeps_its_bytes_and_needs_its_level() {
    let command = setting(true, aged(7));
    let stored = b"\x93\xa3Map\xc4\x00\x81\xa6Commit\x93\x91\x93\xc4\x01m\x81\xa8Contains\xc4\x01k\
        \x92\xcfk&\x02\x9b\xba\x97\xe3\xab\xcf{\xf5\xe5\xb8JY\x0e\x19\
        \x91\x93\xc4\x01m\xc4\x01k\xc4\x01v\x94\x07\
        \x91\xc4\t\xff\x88\x01T\x0f|\xad\x88\xe4\
        \x91\xc4\t\xff\x88\x01T\x0f|\xad\x88\xe4\n";
    assert_eq!(command, stored);
    let mut objects = Objects::default();
    objects.raise_level(Level(13));
    assert_eq!(apply(&mut objects, 1, &command), Err(Refusal::NotUnderstood));
    objects.raise_level(Level::FOURTEENTH);
    assert_eq!(apply(&mut objects, 2, &command), Ok(CommitOutcome::Committed));
}

#[test]
fn a_reservation_holds_back_only_younger_transactions_and_ends() {
    let conflict = |age, blocker: Option<u64>| {
        Ok(CommitOutcome::Conflict { age, blocker: blocker.map(|it| (it, reserved())) })
    };
    let mut objects = Objects::default();
    objects.raise_level(Level::FOURTEENTH);
    assert_eq!(apply(&mut objects, 1, &setting(false, aged(5))), conflict(5, None));
    let mut objects = restored(&chunks(objects.snapshot()));
    objects.raise_level(Level::FOURTEENTH);
    assert_eq!(apply(&mut objects, 2, &setting(true, aged(6))), conflict(6, Some(5)));
    assert_eq!(apply(&mut objects, 3, &setting(false, aged(4))), conflict(4, None));
    assert_eq!(apply(&mut objects, 4, &setting(true, aged(5))), conflict(5, Some(4)));
    assert_eq!(apply(&mut objects, 5, &setting(true, None)), conflict(at(5).revision(), Some(4)));
    let mut expired = objects.clone();
    assert_eq!(apply(&mut expired, 13, &setting(true, None)), Ok(CommitOutcome::Committed));
    assert_eq!(apply(&mut objects, 6, &setting(true, aged(4))), Ok(CommitOutcome::Committed));
    assert_eq!(objects.next_due(), None);
}

#[tokio::test]
async fn every_kind_of_read_sees_the_snapshot_and_is_checked_only_for_a_write() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    let (map, marks) = (batteries.map::<u8, u8>("map"), batteries.map::<u8, u8>("marks"));
    for (read, end) in (0..3).flat_map(|read| (0..3).map(move |end| (read, end))) {
        map.clear().await?;
        let mut runs = 0;
        let result = batteries.transact(async |tx| {
            map.insert(&1, &1).await?;
            let seen = match read {
                0 => tx.get(&map, &1).await?.iter().count(),
                1 => tx.len(&map).await? as usize,
                _ => tx.entries(&map).await?.len(),
            };
            runs += 1;
            if end > 0 {
                tx.insert(&marks, &end, &(seen as u8))?;
            }
            if end == 2 { Err(Error::TooLarge(seen)) } else { Ok(seen) }
        });
        assert_eq!(result.await, [Ok(0), Ok(1), Err(Error::TooLarge(0))][end as usize]);
        assert_eq!(runs, if end == 1 { 2 } else { 1 });
    }
    assert_eq!(marks.page(None).await?, [(1, 1)]);
    Ok(())
}

#[tokio::test]
async fn a_transaction_sees_its_own_writes_and_fails_as_a_whole() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    let map = batteries.map::<u8, String>("map");
    map.insert(&1, "one").await?;
    map.insert(&2, "two").await?;
    let seen = batteries.transact(async |tx| {
        tx.remove(&map, &1)?;
        tx.remove(&map, &9)?;
        tx.insert(&map, &2, "2")?;
        tx.insert(&map, &3, "3")?;
        Ok::<_, Error>((tx.get(&map, &1).await?, tx.len(&map).await?, tx.entries(&map).await?))
    });
    let expected = vec![(2, "2".to_owned()), (3, "3".to_owned())];
    assert_eq!(seen.await?, (None, 2, expected.clone()));

    batteries.counter("other").add(1).await?;
    let other = batteries.map::<u8, u8>("other");
    let mixed = batteries.transact(async |tx| tx.remove(&map, &2).and(tx.insert(&other, &1, &1)));
    assert!(matches!(mixed.await, Err(Error::WrongKind { name, .. }) if name == "other"));
    let large = "x".repeat(MAX_VALUE - 10);
    let huge =
        batteries.transact(async |tx| (0..5).try_for_each(|key| tx.insert(&map, &key, &large)));
    assert!(matches!(huge.await, Err(Error::TransactionTooLarge(_))));
    assert_eq!(map.page(None).await?, expected);

    let mut runs = 0;
    let overtaken = batteries.transact(async |tx| {
        runs += 1;
        tx.get(&map, &1).await?;
        tx.remove(&map, &2)?;
        map.insert(&1, &runs.to_string()).await
    });
    assert_eq!((overtaken.await, runs), (Err(Error::Conflict), MAX_ATTEMPTS));
    Ok(())
}

async fn increment(batteries: &Batteries) -> Result<u32, Error> {
    let map = batteries.map::<u8, u32>("map");
    let mut transaction = batteries.transaction();
    loop {
        transaction.begin().await?;
        let next = transaction.get(&map, &0).await?.unwrap_or(0) + 1;
        transaction.insert(&map, &0, &next)?;
        if transaction.commit().await? {
            return Ok(next);
        }
    }
}

#[tokio::test]
async fn a_hot_key_starves_nobody_and_survives_its_leader() -> TestResult {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let (mut workers, busy) = (JoinSet::new(), cluster.batteries(leader));
    let rival = tokio::spawn(async move {
        let mut counts = Vec::new();
        while let Ok(count) = increment(&busy).await {
            counts.push(count);
        }
        counts
    });
    for worker in 0..8 {
        let batteries = cluster.batteries((leader + 1 + worker % 2) % 3);
        workers.spawn(async move {
            let mut counts = Vec::new();
            for _ in 0..1 + worker {
                counts.push(increment(&batteries).await.expect("its turn comes"));
            }
            counts
        });
    }
    let mut counts = workers.join_next().await.expect("a worker")?;
    cluster.stop(leader).await;
    counts.extend(workers.join_all().await.concat());
    counts.extend(rival.await?);
    let last = increment(&cluster.batteries((leader + 1) % 3)).await? - 1;
    counts.sort_unstable();
    assert!(counts.is_sorted_by(|one, next| one < next));
    // The rival may not have learned the outcome of its last increment.
    assert!(matches!(last as usize - counts.len(), 0 | 1), "{last} {counts:?}");
    Ok(())
}

#[tokio::test]
async fn a_watch_shows_the_effective_writes_of_its_map() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    let (map, other) = (batteries.map::<u8, u8>("map"), batteries.map::<u8, u8>("other"));
    let mut watch = map.watch();
    map.insert(&1, &1).await?;
    map.insert_if_absent(&1, &2).await?;
    map.remove(&7).await?;
    other.insert(&1, &3).await?;
    batteries.transact(async |tx| tx.insert(&other, &5, &5).and(tx.insert(&map, &2, &4))).await?;
    map.remove(&1).await?;
    map.clear().await?;
    use Change::{Inserted, Removed, Reset};
    for expected in [Reset, Inserted(1, 1), Inserted(2, 4), Removed(1), Reset] {
        assert_eq!(watch.next().await, Some(Ok(expected)));
    }
    cluster.stop(0).await;
    assert_eq!(watch.next().await, None);
    Ok(())
}

#[tokio::test]
async fn without_a_majority_timeouts_hold_and_a_lock_is_reported_lost() -> TestResult {
    let cluster = Cluster::of(3).await;
    let batteries = Batteries::new(cluster.node(0)).with_patience(Duration::MAX);
    let (lock, short) = (batteries.lock("lock"), Duration::from_millis(100));
    let token = lock.acquire(LONG).await?;
    let hold = batteries.lock("held").hold(Duration::from_secs(2)).await?;
    cluster.stop(1).await;
    cluster.stop(2).await;
    let queue = batteries.queue::<u8>("queue");
    let (acquired, popped, renewed, ()) = tokio::join!(
        lock.acquire_within(LONG, short),
        queue.pop_within(short),
        lock.renew(token, short),
        hold.renew_until_lost(),
    );
    assert!(matches!((acquired, popped), (Err(Error::Unavailable(_)), Err(Error::Unavailable(_)))));
    assert!(matches!(renewed, Err(Error::Unavailable(_) | Error::Unresolved { .. })));
    Ok(())
}
