//! Tests of the state machine alone, without a node.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::encoding::{SNAPSHOT, log};
use crate::batteries::wire::commit::{Commit, Range, Step};
use crate::batteries::wire::{self, ItemPosition, Pair, Read, Receipt, Refusal, Taken, Write};
use crate::batteries::{Kind, MAX_NAME, MAX_VALUE, Objects, Value};
use crate::{At, Chunks, Level, LogIndex, LogTime, StateMachine};

pub fn at(time: u64) -> At {
    At { index: LogIndex(time), place: 0, time: LogTime(time) }
}

pub fn chunks(mut snapshot: Box<dyn Chunks>) -> Vec<Vec<u8>> {
    std::iter::from_fn(|| snapshot.next()).collect()
}

pub fn restored(chunks: &[Vec<u8>]) -> Objects {
    let mut objects = Objects::default();
    chunks.iter().for_each(|chunk| objects.restore(chunk).expect("a chunk"));
    objects
}

type Named<'a> = (Kind, &'a str);

const MAP: Named = (Kind::Map, "m");
const LIST: Named = (Kind::List, "l");
const LOCK: Named = (Kind::Lock, "x");

pub fn request((kind, name): Named, action: impl serde::Serialize) -> Vec<u8> {
    wire::encode(&(kind, Bytes::from(name.to_owned()), action))
}

fn result<R: Value>(reply: &[u8]) -> R {
    wire::decode::<Result<R, Refusal>>(reply).expect("a reply").expect("no refusal")
}

pub fn write<R: Value>(objects: &mut Objects, time: u64, object: Named, write: Write) -> R {
    let mut reply = Vec::new();
    objects.advance(at(time));
    objects.apply(at(time), &request(object, write), &mut reply);
    result(&reply)
}

pub fn read<R: Value>(objects: &Objects, object: Named, read: Read) -> R {
    let mut reply = Vec::new();
    objects.query(&request(object, read), &mut reply);
    result(&reply)
}

pub fn scattered(step: u64, end: usize) -> usize {
    (step * 7919) as usize % end
}

#[test]
fn a_list_grows_and_shrinks_like_a_vec() {
    let (mut objects, mut model) = (Objects::default(), Vec::new());
    for step in 0..5000 {
        if step < 2500 {
            let (index, item) = (scattered(step, model.len() + 1), Bytes::from(step.to_string()));
            model.insert(index, item.clone());
            write::<()>(&mut objects, 0, LIST, Write::Insert(index as u64, item));
        } else {
            let index = scattered(step, model.len());
            let taken =
                write(&mut objects, 0, LIST, Write::Take(ItemPosition::Index(index as u64)));
            assert!(matches!(taken, Taken::Value(item) if item == model.remove(index)));
        }
        if step % 100 == 0 {
            let from = model.len() / 3;
            let page: Vec<Bytes> = read(&objects, LIST, Read::ItemsFrom(from as u64));
            assert!(page.iter().eq(model[from..].iter().take(1000)));
        }
    }
    assert_eq!(objects.digest(), Objects::default().digest());
}

#[test]
fn a_map_grows_and_shrinks_like_a_btree_map() {
    let (mut objects, mut model) = (Objects::default(), BTreeMap::new());
    for step in 0..6000 {
        let key = Bytes::from(scattered(step, 2500).to_string());
        let value = (step < 3000).then(|| Bytes::from(step.to_string()));
        let old = match value.clone() {
            Some(value) => model.insert(key.clone(), value),
            None => model.remove(&key),
        };
        assert_eq!(old, read::<Option<Bytes>>(&objects, MAP, Read::Get(key.clone())));
        assert_eq!(
            old.is_some(),
            write::<bool>(&mut objects, 0, MAP, Write::Put(key.clone(), value))
        );
        if step % 100 == 0 {
            let page: Vec<Pair> = read(&objects, MAP, Read::PairsAfter(Some(key.clone())));
            let after = model.clone().into_iter().filter(|(other, _)| *other > key);
            assert!(after.take(1000).eq(page));
        }
    }
    assert_eq!(objects.digest(), Objects::default().digest());
}

#[test]
fn a_snapshot_has_small_chunks_and_shows_no_later_write() {
    let (mut objects, value) = (Objects::default(), Bytes::from(vec![7; 200]));
    for number in 0..1500 {
        let name = number.to_string();
        write::<i64>(&mut objects, 1, (Kind::Counter, &name), Write::Add(1));
        write::<bool>(&mut objects, 1, MAP, Write::Put(name.into(), Some(value.clone())));
        write::<u64>(&mut objects, 1, LIST, Write::Push(value.clone(), None));
    }
    let (digest, snapshot) = (objects.digest(), objects.snapshot());
    write::<()>(&mut objects, 1, LIST, Write::Replace(900, vec![8; 200].into()));
    assert_ne!(objects.digest(), digest);
    write::<()>(&mut objects, 1, MAP, Write::Clear);

    let chunks = chunks(snapshot);
    assert!(chunks.iter().all(|chunk| chunk.len() < 100 << 10));
    let copy = restored(&chunks);
    assert_eq!(copy.digest(), digest);
    assert_eq!(read::<u64>(&copy, MAP, Read::Length), 1500);
    assert_eq!(read::<Bytes>(&copy, LIST, Read::Item(ItemPosition::Index(900))), value);
}

#[test]
fn a_lease_ends_on_time_however_many_end_with_it() {
    let mut objects = Objects::default();
    for number in 0..500 {
        write::<u64>(&mut objects, 1, (Kind::Lock, &number.to_string()), Write::Acquire(19));
    }
    let first: u64 = write(&mut objects, 2, LOCK, Write::Acquire(5));
    assert!(write::<bool>(&mut objects, 6, LOCK, Write::Renew(first, 14)));
    assert_eq!(write::<Option<u64>>(&mut objects, 19, LOCK, Write::Acquire(5)), None);
    let mut objects = restored(&chunks(objects.snapshot()));
    assert!(objects.is_due(&request(LOCK, Read::Holder), LogTime(20)));
    assert!(!objects.is_due(&request(MAP, Read::Length), LogTime(20)));

    objects.advance(at(20));
    assert_eq!(read::<Option<u64>>(&objects, LOCK, Read::Holder), None);
    assert!(!write::<bool>(&mut objects, 20, LOCK, Write::Renew(first, 5)));
    assert!(write::<u64>(&mut objects, 21, LOCK, Write::Acquire(5)) > first);
    assert!(!write::<bool>(&mut objects, 22, LOCK, Write::Release(first)));
    (23..30).for_each(|time| objects.advance(at(time)));
    assert_eq!(objects.next_due(), None);
}

#[test]
fn a_lent_item_keeps_its_lease_in_a_snapshot() {
    let (mut objects, queue) = (Objects::default(), (Kind::Queue, "q"));
    objects.raise_level(Level::TENTH);
    write::<u64>(&mut objects, 1, queue, Write::Push("job".into(), None));
    write::<Option<(Receipt, Option<Bytes>)>>(&mut objects, 2, queue, Write::Lend(10));
    let mut objects = restored(&chunks(objects.snapshot()));
    let lengths = [11, 12].map(|time| {
        objects.advance(at(time));
        read::<u64>(&objects, queue, Read::Length)
    });
    assert_eq!(lengths, [0, 1]);
}

#[test]
fn an_item_is_never_removed_by_a_reply_that_a_session_would_forget() {
    let mut objects = Objects::default();
    let item = vec![0; servers::group::apply::sessions::MAX_REPLY_BYTES - 10];
    write::<u64>(&mut objects, 1, LIST, Write::Push(item.into(), None));
    assert!(matches!(
        write(&mut objects, 2, LIST, Write::Take(ItemPosition::Last)),
        Taken::TooLong
    ));
    assert_eq!(read::<u64>(&objects, LIST, Read::Length), 1);
}

#[test]
fn what_no_handle_sends_is_refused() {
    let mut objects = Objects::default();
    for command in [
        Vec::new(),
        vec![0x93; 100_000],
        [request(LOCK, Write::Acquire(1)), vec![0]].concat(),
        request(LOCK, Write::Add(1)),
        request((Kind::Counter, &"n".repeat(MAX_NAME + 1)), Write::Add(1)),
        request(LIST, Write::Push(vec![0; MAX_VALUE + 1].into(), None)),
    ] {
        let mut reply = Vec::new();
        objects.apply(at(0), &command, &mut reply);
        assert_eq!(reply, wire::refuse(Refusal::NotUnderstood));
        assert!(Objects::default().restore(&command).is_err());
    }
    assert_eq!(objects.digest(), Objects::default().digest());
}

#[test]
fn no_damaged_byte_or_extreme_number_causes_a_panic() {
    let mut samples: Vec<Vec<u8>> = log().iter().map(|row| row.3.to_vec()).collect();
    let receipt = Receipt { end: 14, revision: at(13).revision(), attempts: 1 };
    let range = Range { prefix: "k".into(), after: Some("a".into()), last: Some("z".into()) };
    let commit = Commit {
        conditions: vec![("m".into(), Read::Range(range), (0, 0))],
        steps: vec![Step::Push("q".into(), "v".into())],
        ..Commit::default()
    };
    samples.extend([
        SNAPSHOT.to_vec(),
        request(LOCK, Write::Renew(3072, u64::MAX)),
        request((Kind::Queue, "q"), Write::Take(ItemPosition::Index(u64::MAX))),
        request((Kind::Queue, "q"), Read::ItemsFrom(u64::MAX)),
        request(MAP, Read::PairsAfter(Some("k".into()))),
        request(MAP, Write::Put(b"\xa1k"[..].into(), Some("v".into()))),
        request(MAP, Write::Commit(Box::new(commit))),
        request((Kind::Queue, "q"), Write::Lend(1)),
        request((Kind::Queue, "q"), Write::Extend(receipt, u64::MAX)),
    ]);
    let mut objects = restored(&[SNAPSHOT.to_vec()]);
    objects.raise_level(Level::NEWEST);
    let mut feed = |bytes: &[u8]| {
        objects.apply(at(13), bytes, &mut Vec::new());
        objects.query(bytes, &mut Vec::new());
        let _ = Objects::default().restore(bytes);
    };
    samples.iter().for_each(|sample| feed(sample));
    for sample in samples {
        for place in 0..sample.len() {
            feed(&sample[..place]);
            for byte in [0, 1, 0x7f, 0x81, 0x92, 0xc0, 0xc1, 0xc6, 0xc9, 0xdb, 0xdd, 0xdf, 0xff] {
                feed(&[&sample[..place], &[byte], &sample[place + 1..]].concat());
            }
        }
    }
}

#[cfg(feature = "simulation")]
#[test]
fn replicas_agree_under_simulated_faults() {
    use crate::simulation::{Plan, Simulation, run};

    let simulation = Simulation::of(Objects::default)
        .commands(|chance| match chance.below(8) {
            0 => request(LOCK, Write::Acquire(chance.below(500_000))),
            _ => chance.one_of(&log()).3.to_vec(),
        })
        .queries(|chance| match chance.below(2) {
            0 => request(LOCK, Read::Holder),
            _ => request(LIST, Read::Length),
        });
    let report = run(|| simulation.clone(), &Plan::new(2, 5000))
        .unwrap_or_else(|failed| panic!("{:?}", failed.violation));
    assert!(report.commits > 0);
}
