//! A Redis under a load of every write is followed while the follower, our nodes and the link fail.
//! After the switch both sides must be equal. `SEED` draws other commands and faults.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use client::{Client, Reply};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use store::rows::{self, Row};
use testbed::links::{Cut, Link, Links};

use super::follow::follow;
use super::link::addresses;
use super::redis::Redis;
use crate::common::cluster::{Cluster, ask, await_some, bulk};
use crate::common::{Process, raft};
use crate::program::encryption::outcome;

/// Number of faults before the first copy is awaited, and after it.
const FAULTS: [usize; 2] = [3, 12];
/// Milliseconds between two rounds, and the same during the switch: on a busy machine a debug build
/// must compare keys faster than they come.
const PAUSES: [u64; 2] = [10, 200];
/// Number of drawn commands in a round.
const DRAWN: usize = 12;
/// Commands that leave little to compare, each with the last round that may have it.
const SWEEPING: [(&str, u64); 3] = [("flushall", 150), ("swapdb", 150), ("flushdb", 400)];
/// Number of rounds before following begins.
const EARLY: u64 = 50;

/// Begins a round: makes the keys that examples name.
const DATA: &str = "mset a 1 b 2.5 text words counter 7; hset h 1 1 2 2 3 x; rpush l 1 2 3 2; \
    rpush m 9; sadd s 1 2 3 4; sadd t 3 4 5; zadd z 1 1 2 2 3 3; zadd y 0 2 0 3; pfadd p 1 2 3; \
    geoadd g 1 1 a 2 2 b 3 3 c 4 4 counter 5 5 text; xadd x 1 f 1; xadd x 2 f 2 g 3; xadd x 4 f 4; \
    xgroup create x g 0; xreadgroup group g a count 2 streams x >; hpexpireat h 4000000000000 fields 1 2";
/// Ends it: puts its keys into the last database, so that no later command hides what it has done.
const KEEP: &str = "for _, key in ipairs(redis.call('keys', '*')) do \
    redis.call('rename', key, ARGV[1] .. key); redis.call('move', ARGV[1] .. key, 15) end";

type Request = Vec<Vec<u8>>;

fn words(line: &str) -> Request {
    line.split(' ').map(Vec::from).collect()
}

fn round(number: u64, rows: &[&Row], random: &mut StdRng) -> Vec<Request> {
    let mut requests = vec![words(&format!("select {}", random.random_range(0..3)))];
    requests.extend(DATA.split("; ").map(words));
    for _ in 0..DRAWN {
        let row = rows[random.random_range(0..rows.len())];
        if SWEEPING.iter().any(|(name, last)| *name == row.name && number > *last) {
            continue;
        }
        // Redis leaves open what a range by member is if the scores differ.
        if row.name == "zremrangebylex" {
            requests.push(words("zunionstore y 1 y weights 0"));
        }
        // Numbers are mostly small, as in the data.
        let most = if random.random_ratio(1, 4) { usize::MAX } else { 5 };
        let example = row.example(&mut |bound| random.random_range(0..bound.min(most)));
        match random.random_range(0..4) {
            0 => {
                requests.push([words("eval return(redis.pcall(unpack(ARGV))) 0"), example].concat())
            }
            kind if kind == 1 || row.may_block() => {
                requests.extend([words("multi"), example, words("exec")])
            }
            _ => requests.push(example),
        }
    }
    requests.push([vec!["eval".into(), KEEP.into()], words(&format!("0 {number}:"))].concat());
    requests.extend(["select 14", "incr rounds"].map(words));
    requests
}

/// Sends rounds until the server refuses writes. Returns its last count of them.
fn load(mut client: Client, seed: u64, [rounds, pause]: &[AtomicU64; 2]) -> i64 {
    let is_drawn = |row: &&Row| {
        let is_replicated = row.is_write() || ["pfcount", "publish"].contains(&row.name);
        is_replicated && !row.changes_users() && !row.name.starts_with("raft.")
    };
    let (rows, mut random) =
        (Vec::from_iter(rows::runnable().filter(is_drawn)), StdRng::seed_from_u64(seed));
    let mut count = 0;
    loop {
        let requests = round(rounds.fetch_add(1, Ordering::Relaxed), &rows, &mut random);
        client.send_all(&requests).expect("sent");
        match requests.iter().map(|_| client.receive().expect("a reply")).last() {
            Some(Reply::Integer(counted)) => count = counted,
            _ => return count,
        }
        thread::sleep(Duration::from_millis(pause.load(Ordering::Relaxed)));
    }
}

fn follow_under_faults(name: &str) {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let redis = Redis::named(name, &["--repl-backlog-size", "256mb"]);
    let mut cluster = Cluster::start_new(3, &[("RAFT_STORAGE_SNAPSHOT", "1MiB")]);
    let target = redis.address().parse().expect("an address");
    let links = Links::start(vec![Link { from: 0, to: 1, target }]).expect("a proxy");
    let url = format!("redis://{}", links.address(0, 1));
    let pace @ [rounds, pause] = &*Box::leak(Box::new([0, PAUSES[0]].map(AtomicU64::new)));
    let client = redis.client();
    let load = thread::spawn(move || load(client, seed, pace));
    let pass = |more: u64| {
        let end = rounds.load(Ordering::Relaxed) + more;
        await_some("more rounds", || (rounds.load(Ordering::Relaxed) >= end).then_some(()));
    };
    let start = |cluster: &Cluster| {
        let mut follower = Process::start(&mut follow(&url, cluster));
        follower.log_where(|line| {
            line.contains("resumes at") || line.contains("is sending a full copy")
        });
        follower
    };
    let (mut random, mut copies) = (StdRng::seed_from_u64(seed), 0);
    pass(EARLY);
    let mut follower = start(&cluster);
    for fault in 0..FAULTS[0] + FAULTS[1] {
        if fault == FAULTS[0] {
            await_level(&redis, &mut follower);
            copies = redis.info().number("sync_full");
        }
        pass(random.random_range(0..if fault < FAULTS[0] { 5 } else { 40 }));
        let kind = random.random_range(0..8);
        match kind {
            0..3 => follower.kill(),
            3 => cluster.kill(cluster.leader()),
            4 => cluster.kill(random.random_range(1..=3)),
            5 => cluster.kill_all(),
            6 => links.cut(0, 1, Cut::Refused),
            _ => links.cut(0, 1, Cut::Silent),
        }
        pass(random.random_range(1..20));
        links.heal();
        cluster.start_all();
        if kind < 3 {
            follower = start(&cluster);
        }
    }
    await_level(&redis, &mut follower);
    assert_eq!(redis.info().number("sync_full"), copies, "seed {seed}: a needless copy");

    pause.store(PAUSES[1], Ordering::Relaxed);
    let mut switch = raft();
    switch.args(["switch", &url, "--yes", "--pause", "30s", "--at", &addresses(&cluster)]);
    // There, scripts write through the fence.
    if name == "redis-6.2" {
        redis.ask(&["CONFIG", "SET", "min-replicas-to-write", "1000"]);
        await_some("the end of the load", || load.is_finished().then_some(()));
        switch.arg("--fence-by-hand");
    }
    let (code, text) = outcome(&mut switch);
    assert_eq!(code, Some(0), "{name}, seed {seed}: {text}\n{:#?}", follower.log_so_far());
    assert_eq!(follower.exit_code(), Some(0));
    let (count, mut ours) = (load.join().expect("no panic"), cluster.client(1));
    ask(&mut ours, &["SELECT", "14"]);
    assert_eq!(ask(&mut ours, &["GET", "rounds"]), bulk(&count.to_string()), "seed {seed}");
}

/// Waits until the follower has acknowledged all that was written before.
fn await_level(redis: &Redis, follower: &mut Process) {
    let mut client = redis.client();
    ask(&mut client, &["PUBLISH", "now", ""]);
    let waited = ask(&mut client, &["WAIT", "1", "25000"]);
    assert_ne!(waited, Reply::Integer(0), "{:#?}", follower.log_so_far());
}

#[test]
#[ignore = "needs redis-server"]
fn both_sides_are_equal_after_faults_and_the_switch() {
    follow_under_faults("");
}

mod newer {
    use crate::moving::redis::NEWER;

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn both_sides_are_equal_with_any_server() {
        NEWER.into_iter().for_each(super::follow_under_faults);
    }
}
