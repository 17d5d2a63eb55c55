//! Keyspace notifications, caches and the feed of changes at any node, while nodes die.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};
use std::{env, thread};

use client::{Client, Reply};
use testbed::links::Cut;

use crate::common::cluster::{Cluster, ask, await_some, builder, bulk, ok};
use crate::common::{Process, TIMEOUT, raft};

fn below(bound: usize) -> usize {
    RandomState::new().hash_one(0) as usize % bound
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Integer(number) => number.to_string(),
        Reply::Array(parts) => Vec::from_iter(parts.iter().map(text)).join(" "),
        other => format!("{other:?}"),
    }
}

/// Ends the threads of a test, also if it fails.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

#[test]
fn all_nodes_tell_the_same_events_also_after_a_restart() {
    let mut cluster = Cluster::start_new(3, &[]);
    let follower = cluster.others(cluster.leader())[0];
    assert_eq!(cluster.ask(follower, &["config", "set", "notify-keyspace-events", "EA"]), ok());
    cluster.ask(follower, &["raft.snapshot"]);
    cluster.kill(follower);
    cluster.start(follower);
    let listeners = [1, 2, 3].map(|node| {
        let mut client = cluster.client(node);
        ask(&mut client, &["psubscribe", "__keyevent@*"]);
        client
    });
    cluster.ask(1, &["rpush", "list", "job"]);
    cluster.ask(2, &["blpop", "list", "0"]);
    cluster.ask(3, &["set", "brief", "1", "px", "20"]);
    for mut listener in listeners {
        for event in
            ["rpush list", "lpop list", "del list", "set brief", "expire brief", "expired brief"]
        {
            let expected = format!("pmessage __keyevent@* __keyevent@0__:{event}");
            assert_eq!(text(&listener.receive().unwrap()), expected);
        }
    }
}

/// Changes keys in all ways, at any node that lives. Counts the answers.
fn write(addresses: &[String], count: &AtomicU64, is_over: &AtomicBool) {
    const SCRIPT: &str =
        "for _, key in ipairs(redis.call('keys', ARGV[1])) do redis.call('del', key) end";
    while !is_over.load(SeqCst) {
        let Ok(mut client) = Client::connect(&addresses[below(addresses.len())], TIMEOUT) else {
            continue;
        };
        while !is_over.load(SeqCst) {
            let [key, other] = [(); 2].map(|()| format!("k{}", below(300)));
            let (number, pattern) = ((1 + below(900)).to_string(), format!("{key}?"));
            let words = match below(400) {
                0 => vec!["flushall"],
                1..40 => vec!["eval", SCRIPT, "0", &pattern],
                40..80 => vec!["rename", &key, &other],
                80..120 => vec!["set", &key, &number, "px", "30"],
                120..160 => vec!["del", &key, &other],
                160..240 => vec!["incr", &key],
                _ => vec!["mset", &key, &number, &other, &number],
            };
            if client.call(&words).is_err() {
                break;
            }
            count.fetch_add(1, SeqCst);
        }
    }
}

/// A copy of the store that reads only the keys that `raft watch` names.
struct Copy {
    keys: BTreeMap<String, Reply>,
    cursor: String,
    watch: Process,
}

impl Copy {
    fn watch(cluster: &Cluster, cursor: &str) -> Process {
        let mut addresses = cluster.addresses();
        addresses.rotate_left(below(cluster.data_nodes().len()));
        let mut watch =
            Process::start(raft().args(["watch", "--at", &addresses.join(","), "--from", cursor]));
        watch.log_where(|line| line.contains("watching from"));
        watch
    }

    /// Handles the next line, and returns its key.
    fn follow(&mut self, client: &mut Client) -> Option<String> {
        let line = self.watch.line().expect("it goes on");
        let words = Vec::from_iter(line.split(' '));
        let number = |cursor: &str| cursor.split_once('-').unwrap().1.parse::<u64>().unwrap();
        assert_eq!(number(words[0]), number(&self.cursor) + 1, "none is missing, or comes twice");
        self.cursor = words[0].to_owned();
        let Some(key) = words.get(3).map(|key| key.trim_matches('"').to_owned()) else {
            self.keys.clear();
            return None;
        };
        match ask(client, &["get", &key]) {
            Reply::Nil => self.keys.remove(&key),
            value => self.keys.insert(key.clone(), value),
        };
        Some(key)
    }
}

/// `TEST_KILLS=100` in the environment makes it longer.
#[test]
#[ignore = "slow"]
fn a_copy_that_is_kept_by_the_feed_alone_ends_with_the_keys_of_the_store() {
    let kills = env::var("TEST_KILLS").map_or(6, |text| text.parse().unwrap());
    let mut cluster = Cluster::start_new(3, &[]);
    assert_eq!(cluster.ask(1, &["config", "set", "changes-max-bytes", "16mb"]), ok());
    let cursor = text(&cluster.ask(2, &["raft.changes", "$"])).trim().to_owned();
    let mut copy = Copy { keys: BTreeMap::new(), watch: Copy::watch(&cluster, &cursor), cursor };
    let (addresses, written, is_over) =
        (cluster.addresses(), AtomicU64::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        let _end = End(&is_over);
        scope.spawn(|| write(&addresses, &written, &is_over));
        for round in 0..kills {
            let victim = if round % 2 == 0 { cluster.leader() } else { 1 + below(3) };
            cluster.ask(1 + below(3), &["raft.snapshot"]);
            if round % 5 == 4 {
                cluster.kill_all()
            } else {
                cluster.kill(victim)
            }
            cluster.start_all();
            let (mut client, before) = (cluster.client(victim), written.load(SeqCst));
            (0..below(200)).for_each(|_| drop(copy.follow(&mut client)));
            await_some("writes", || (written.load(SeqCst) > before + 100).then_some(()));
            if round % 3 == 1 {
                copy.watch = Copy::watch(&cluster, &copy.cursor); // which kills the one before
            }
        }
    });
    let mut client = cluster.client(cluster.leader());
    await_some("the last expiry", || {
        let keyspace = text(&ask(&mut client, &["info", "keyspace"]));
        (!keyspace.contains("expires=") || keyspace.contains("expires=0")).then_some(())
    });
    ask(&mut client, &["set", "end", "1"]);
    while copy.follow(&mut client).is_none_or(|key| key != "end") {}
    let names = text(&ask(&mut client, &["keys", "*"]));
    let keys = names.split(' ').map(|key| (key.to_owned(), ask(&mut client, &["get", key])));
    assert_eq!(copy.keys, BTreeMap::from_iter(keys));
    cluster.caught_up();
    let verified = raft().args(["verify", "--at", &cluster.address(1)]).output().unwrap();
    assert!(verified.status.success(), "{verified:?}");
}

#[test]
fn raft_watch_prints_the_keys_that_match_and_says_why_it_cannot() {
    let cluster = Cluster::start_new(1, &[]);
    let watch = |words: &[&str]| {
        Process::start(raft().args(["watch", "--at", &cluster.address(1)]).args(words))
    };
    let fails = |mut watch: Process, why: &str| {
        watch.log_where(|line| line.contains(why));
        assert_eq!(watch.exit_code(), Some(1));
    };
    fails(watch(&[]), "changes-max-bytes");
    cluster.ask(1, &["config", "set", "changes-max-bytes", "1kb"]);
    let mut first = watch(&["user:*", "--count", "1"]);
    first.log_where(|line| line.contains("watching from"));
    cluster.ask(1, &["mset", "other", "1", "user:\n", "1", "user:2", "1"]);
    let line = first.line().unwrap();
    assert_eq!((first.line(), first.exit_code()), (None, Some(0)));
    let (cursor, change) = line.split_once(' ').unwrap();
    assert_eq!(change, r#"0 set "user:\n""#);
    assert!(watch(&["--from", cursor]).line().unwrap().ends_with(r#" 0 set "user:2""#));
    (0..100).for_each(|_| drop(cluster.ask(1, &["incr", "count"])));
    fails(watch(&["--from", cursor]), "COMPACTED");
}

/// A client that caches the key `n`, and has a second connection for the invalidations.
struct Cache {
    reader: Client,
    listener: Client,
}

impl Cache {
    fn new(cluster: &Cluster, node: usize) -> Cache {
        let (mut reader, mut listener) = (cluster.client(node), cluster.client(node));
        let id = text(&ask(&mut listener, &["client", "id"]));
        ask(&mut listener, &["subscribe", "__redis__:invalidate"]);
        assert_eq!(
            ask(&mut reader, &["client", "tracking", "on", "noloop", "redirect", &id]),
            ok()
        );
        Cache { reader, listener }
    }

    fn read(&mut self) -> Reply {
        ask(&mut self.reader, &["get", "n"])
    }

    /// Waits until the cached value is to be dropped. Returns whether the connection has ended.
    fn await_end(&mut self) -> bool {
        match self.listener.receive() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => true,
            message => {
                assert_eq!(text(&message.unwrap()), "message __redis__:invalidate n");
                false
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_cache_at_any_node_ends_with_the_last_value_though_the_leader_dies() {
    const LAST: i64 = 400;
    let mut cluster = Cluster::start_new(3, &[("RAFT_CLIENT_TIMEOUT", "20s")]);
    let leader = cluster.leader();
    let others = cluster.others(leader);
    let followers = Vec::from_iter(others.iter().map(|node| {
        let mut cache = Cache::new(&cluster, *node);
        // It reads only when it is told to, so one lost invalidation leaves it waiting for ever.
        thread::spawn(move || {
            while cache.read() != bulk(&LAST.to_string()) {
                assert!(!cache.await_end(), "a living node keeps its clients");
            }
        })
    }));
    let mut writer = Cache::new(&cluster, others[0]);
    writer.read();
    for number in 1..=LAST {
        assert_eq!(ask(&mut writer.reader, &["incr", "n"]), Reply::Integer(number));
        if number == LAST / 2 {
            cluster.kill(leader);
        }
    }
    followers.into_iter().for_each(|follower| follower.join().unwrap());
    // The writer has heard nothing of its own writes, and hears of the next one of another client.
    cluster.ask(others[0], &["get", "n"]);
    assert_eq!(text(&writer.listener.call(&["ping"]).unwrap()), "pong ");
    cluster.ask(others[1], &["incr", "n"]);
    assert!(!writer.await_end());
    let id = text(&ask(&mut writer.reader, &["client", "id"]));
    cluster.start(leader);
    let elsewhere = cluster.ask(leader, &["client", "tracking", "on", "redirect", &id]);
    assert!(text(&elsewhere).contains("does not exist"), "{elsewhere:?}");
}

#[test]
#[ignore = "slow"]
fn a_cache_at_a_node_that_is_cut_off_is_wrong_no_longer_than_the_manual_says() {
    /// `client.timeout`, the quarter of a second that the manual adds, and time for a busy machine.
    const LONGEST: Duration = Duration::from_millis(2_000 + 250 + 1_000);
    let mut cluster = Cluster::create(&builder(3, &[("RAFT_CLIENT_TIMEOUT", "2s")]).links());
    cluster.start_all();
    for is_leader in [false, true] {
        cluster.caught_up();
        let leader = cluster.leader();
        let alone = if is_leader { leader } else { cluster.others(leader)[0] };
        let mut cache = Cache::new(&cluster, alone);
        cache.read();
        for other in cluster.others(alone) {
            cluster.links.cut(alone, other, Cut::Silent);
            cluster.links.cut(other, alone, Cut::Silent);
        }
        let cut = Instant::now();
        assert!(cache.await_end());
        assert!(cache.reader.receive().is_err_and(|error| error.kind() != ErrorKind::WouldBlock));
        assert!(cut.elapsed() < LONGEST, "{:?}", cut.elapsed());
        cluster.links.heal();
    }
}
