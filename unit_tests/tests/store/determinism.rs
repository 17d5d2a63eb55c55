//! A store that is restored from a snapshot at any point goes on exactly like the original, whatever
//! else the original's node does.

use std::collections::BTreeSet;

use messages::{Level, NodeId};
use rand::RngExt;
use rand::seq::IndexedRandom;
use servers::machine::StateMachine;
use servers::machine::hooks::Hosting;
use states::random::SplitMix64;
use store::capacity::{Policy, Setting};
use store::event_commands::NotificationSettings;
use store::events::keys::Classes;
use store::rows::{self, Row};
use store::scope::Scope;
use store::{Store, arguments, memory_commands, transactions};

use crate::keyspace::{at, restored, upgraded};
use crate::limits::request;

/// What the examples of the rows lack: large values, a rollback, and a reply that shows the steps.
const EXTRAS: [&str; 8] = [
    "eval|for i = 1, 150 do redis.call('hset', 'h', i, i) redis.call('sadd', 's', i) end|0",
    "eval|for i = 1, 150 do redis.call('zadd', 'z', i % 3, ('m'):rep(i)) end|0",
    "eval|for i = 9, 150 do redis.call('hdel', 'h', i) redis.call('spop', 's') end|0",
    "eval|return redis.call('set', 'r', math.random(1000000), 'get')|0",
    "eval|redis.call('del', 'a') for i = 1, 9 do redis.call('setrange', i, 9e6, 'x') end|0",
    "zremrangebyrank|z|5|-1",
    "flushall",
    "script|flush",
];

struct History {
    random: SplitMix64,
    rows: Vec<&'static Row>,
    unused: BTreeSet<&'static str>,
}

impl History {
    fn command(&mut self) -> Vec<u8> {
        let random = &mut self.random;
        let command = if random.random_ratio(1, 30) {
            request(EXTRAS.choose(random).unwrap())
        } else {
            let row = self.rows.choose(random).unwrap();
            self.unused.remove(row.name);
            let words = row.example(&mut |bound| random.random_range(0..bound));
            arguments::encode(words.iter().map(Vec::as_slice))
        };
        let database = *[0, 0, 0, 0, 0, 0, 1, 15].choose(random).unwrap();
        Scope { database, level: Level::NEWEST, ..Scope::default() }.wrap(&command)
    }

    fn limit(&mut self) -> Vec<u8> {
        let name = *Vec::from_iter(Policy::names()).choose(&mut self.random).unwrap();
        let bytes = [2_000, 30_000, 1 << 20].choose(&mut self.random).copied();
        memory_commands::set(Setting { bytes, policy: Policy::named(name.as_bytes()) })
    }

    fn request(&mut self, original: &Store) -> Vec<u8> {
        match self.random.random_range(0..100) {
            0 => self.limit(),
            1 => {
                let feed_bytes = Some(self.random.random_range(0..2) << 12);
                NotificationSettings { notified: Classes::parse(b"KEA").ok(), feed_bytes }.command()
            }
            2..5 => query(original, memory_commands::READS),
            5..15 => {
                let commands = [(); 4].map(|()| self.command());
                let commands =
                    Vec::from_iter(commands.into_iter().chain([request("script|flush")]));
                transactions::encode(Vec::new(), commands.iter().map(Vec::as_slice))
            }
            15..17 => memory_commands::pressure(NodeId(1), self.random.random_ratio(1, 8)),
            _ => self.command(),
        }
    }
}

fn query(store: &Store, query: &[u8]) -> Vec<u8> {
    let mut reply = Vec::new();
    store.query(query, &mut reply);
    reply
}

/// Returns the reply, the steps, the gauge and the digests after an entry.
fn outcome(store: &mut Store, millis: u64, request: &[u8]) -> (String, usize, Vec<u8>, [u64; 2]) {
    let mut reply = Vec::new();
    store.advance(at(millis));
    store.apply(at(millis), request, &mut reply);
    let digests = [store.quick_digest().unwrap(), store.deep_digest().fold(0, u64::wrapping_add)];
    (
        reply.escape_ascii().to_string(),
        store.steps_of_entry(),
        query(store, memory_commands::GAUGE_QUERY),
        digests,
    )
}

#[test]
#[ignore = "slow"]
fn a_restored_store_gives_the_same_replies_steps_and_digests() {
    let rows = Vec::from_iter(rows::runnable());
    let unused = rows.iter().map(|row| row.name).collect();
    let mut history = History { random: SplitMix64::new(1), rows, unused };
    for run in 0..40 {
        let mut original = upgraded(Store::new());
        let events = original.events();
        events.set_listeners(true, true);
        events.set_trackers(true);
        outcome(&mut original, 2, &history.limit());
        let mut copy = restored(&mut original);
        for millis in (1..400).map(|step| step * 211) {
            if history.random.random_ratio(1, 10) {
                copy = restored(&mut original);
            }
            query(&original, &history.command());
            let request = history.request(&original);
            let [one, other] = [&mut original, &mut copy].map(|it| outcome(it, millis, &request));
            assert_eq!(one, other, "run {run} at {millis}: {}", request.escape_ascii());
            events.take();
        }
    }
    assert_eq!(history.unused, [].into());
}
