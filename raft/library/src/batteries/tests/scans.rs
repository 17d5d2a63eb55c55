//! Scans by prefix and in pages, and the snapshots that transactions read.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::TestResult;
use super::cluster::Cluster;
use super::machine::{at, read, request, scattered, write};
use crate::batteries::machine::View;
use crate::batteries::transaction::Attempt;
use crate::batteries::wire::commit::{CommitOutcome, MAX_READS};
use crate::batteries::wire::{self, Read, Write};
use crate::batteries::{Error, Kind, MAX_SNAPSHOT_LAG, MAX_VALUE, Objects};
use crate::{Level, StateMachine};

const MAP: (Kind, &str) = (Kind::Map, "m");
static NAME: Bytes = Bytes::from_static(b"m");

fn encoded(key: &str) -> Bytes {
    wire::encode(&key).into()
}

/// Returns a key of two letters, whose length needs any of three sizes of header.
fn key(seed: u64) -> String {
    let length = [0, 1, 2, 3, 4, 5, 31, 32, 255, 256][scattered(seed / 7, 10)];
    (0..length).map(|place| ['a', 'é'][scattered(seed, 61) >> (place % 6) & 1]).collect()
}

fn begin(objects: &Objects) -> Attempt {
    let view = View::default();
    read::<()>(objects, MAP, Read::View(view.request().0));
    Attempt::new(view)
}

#[test]
fn a_scan_matches_a_btree_map_and_conflicts_whenever_its_result_changes() {
    for level in [Level::FOURTEENTH, Level::FIFTEENTH] {
        let (mut objects, mut model) = (Objects::default(), BTreeMap::new());
        objects.raise_level(level);
        write::<bool>(&mut objects, 0, MAP, Write::Put(b"\xc0"[..].into(), Some("no text".into())));
        let (mut commits, mut conflicts) = (0, 0);
        for step in 0..600 {
            let prefix = String::from_iter(key(3 * step).chars().take(scattered(step, 4)));
            let (after, limit) = ((step % 3 > 0).then(|| key(5 * step)), scattered(step, 7));
            let (own, own_value) = (key(11 * step), (step % 2 == 0).then(|| Bytes::from("own")));
            let expected = |stored: &BTreeMap<String, Bytes>| {
                let mut all = stored.clone();
                all.remove(&own);
                all.extend(own_value.clone().map(|value| (own.clone(), value)));
                all.retain(|key, _| key.starts_with(&prefix) && Some(key) > after.as_ref());
                Vec::from_iter(all.into_iter().take(2 * limit).map(|(key, it)| (encoded(&key), it)))
            };
            let (mut attempt, before) = (begin(&objects), expected(&model));
            let (other, value) = (key(13 * step), Bytes::from(step.to_string()));
            write::<bool>(&mut objects, 0, MAP, Write::Put(encoded(&other), Some(value.clone())));
            model.insert(other, value);

            attempt.write(&NAME, encoded(&own), own_value.clone());
            let mut pages = attempt.scan(&NAME, &prefix, after.as_deref(), limit).unwrap();
            if let Some(last) = pages.last().and_then(|(key, _)| wire::decode::<String>(key)) {
                pages.extend(attempt.scan(&NAME, &prefix, Some(&last), limit).unwrap());
            }
            assert_eq!(pages, before, "step {step}");

            let commit = Write::Commit(Box::new(attempt.into_commit().unwrap()));
            if write::<CommitOutcome>(&mut objects, 0, MAP, commit) == CommitOutcome::Committed {
                assert_eq!(expected(&model), before, "step {step}");
                model.remove(&own);
                model.extend(own_value.clone().map(|value| (own.clone(), value)));
                commits += 1;
            } else {
                conflicts += 1;
            }
        }
        assert!(conflicts > 20 && (commits > 300) == (level == Level::FIFTEENTH), "{commits}");
    }
}

#[test]
fn a_snapshot_expires_once_too_much_was_written() {
    let mut objects = Objects::default();
    let large = request(MAP, Write::Put("key".into(), Some(vec![0; MAX_VALUE].into())));
    let mut old = begin(&objects);
    for _ in 1..MAX_SNAPSHOT_LAG / MAX_VALUE as u64 {
        objects.apply(at(0), &large, &mut Vec::new());
    }
    let mut new = begin(&objects);
    assert_eq!(old.len(&NAME), Ok(0));
    objects.apply(at(0), &large, &mut Vec::new());
    assert_eq!((old.len(&NAME), new.len(&NAME)), (Err(Error::SnapshotExpired), Ok(1)));
}

#[tokio::test]
async fn only_a_transaction_that_writes_has_a_limit_on_its_reads() -> TestResult {
    let cluster = Cluster::of(1).await;
    let batteries = cluster.batteries(0);
    let map = batteries.map::<usize, u8>("map");
    for writes in [false, true] {
        let result = batteries.transact(async |tx| {
            for key in 0..=MAX_READS {
                tx.get(&map, &key).await?;
            }
            if writes { tx.insert(&map, &0, &0) } else { Ok(()) }
        });
        assert_eq!(matches!(result.await, Err(Error::TransactionTooLarge(_))), writes);
    }
    Ok(())
}
