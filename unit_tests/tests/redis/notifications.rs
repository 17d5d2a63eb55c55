//! Keyspace notifications, on one node.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use store::rows;

use crate::examples::DATA;
use crate::redis::{ANSWERED_AS_IN_7_4, Redis};
use crate::resp_server::{Client, Random, open, pipeline, request};
use crate::waiting::next;

/// A client that writes, and one that hears all channels.
struct Pair<S> {
    writer: Client<S>,
    listener: Client<S>,
}

impl<S: Read + Write> Pair<S> {
    fn new([mut writer, mut listener]: [Client<S>; 2], classes: &str) -> Pair<S> {
        assert_eq!(writer.text(&format!("config set notify-keyspace-events {classes}")), "+OK\r\n");
        listener.call("psubscribe *");
        Pair { writer, listener }
    }

    /// Sends requests, and returns the messages that they cause, each as its channel and its text.
    fn hear(&mut self, requests: &[u8]) -> Vec<String> {
        self.writer.send(&[requests, &pipeline("publish end end \n echo end")].concat());
        while self.writer.reply() != b"$3\r\nend\r\n" {}
        let messages = std::iter::repeat_with(|| {
            let message = next(&mut self.listener);
            let words = Vec::from_iter(message.split(' '));
            format!("{} {}", words[6], words[8])
        });
        messages.take_while(|message| message != "end end").collect()
    }

    /// Like [`hear`](Self::hear), for requests that `;` separates, and shorter names of channels.
    fn hear_line(&mut self, line: &str) -> String {
        let heard = self.hear(&pipeline(&line.replace(';', "\n"))).join(", ");
        heard.replace("__keyevent@0__:", "")
    }
}

/// Requests on the keys of [`DATA`] that empty a key, change nothing, fail, or change several.
const EDGES: &str = "lpop m; rpop l 9; ltrim l 1 0; lrem l 0 2; lrem l 0 77; lmove m l left right
    lmove m m left left; rpoplpush m new; blpop none m 1; lmpop 1 m right; brpoplpush m l 1
    linsert l before 77 1; lpushx none 1; lset l 9 1; lmove l h left left; sort none store m
    hdel h 1 2 3; hdel h 77; hsetnx h 1 1; hincrby h 3 1; sadd s 1; srem t 3 4 5; spop s 9; spop s 0
    smove s t 3; smove s new 1; smove s s 1; smove s h 1; srem t 3 4; smove t s 5; sinterstore t s none
    zadd z 1 1; zadd z incr 1 1; zadd z xx 1 77; zincrby z 0 1; zpopmax y 2; bzpopmin z 1
    zremrangebyscore z 7 9; zremrangebyrank z 0 -1; zrangestore y z 7 9; zinterstore none 2 z none
    set a 1 nx; set a 2 ex 100; set a 2 keepttl; mset a 1 a 2; msetnx a 1 new 2; getdel a; getdel none
    expire a -1; expire b 100; expire b 200 nx; persist b; persist b; getex b ex 100; getex b persist
    del a b none; unlink l; append new x; setrange a 0 x; incr text; decr counter
    setbit a 1 0; setbit a 0 1; bitfield a set u8 0 1 set u8 8 2; bitfield a get u8 0; bitop and a none
    rename a other; rename b b; renamenx b text; move h 1; copy l l db 2; copy l m; select 3; set a 1; select 0
    pfadd p 1; pfadd p 77 78 79; pfmerge q p; geoadd g 1 1 a; georadius g 50 50 1 km store y
    xadd x maxlen 1 9 f 1; xtrim x maxlen 9; xtrim x maxlen 0; xdel x 77; xadd none nomkstream 1 f 1
    xack x g 1; xclaim x g b 0 1; xautoclaim x g b 0 -
    xgroup createconsumer x g a; xgroup delconsumer x g none; xgroup create new g $ mkstream
    multi; set a 1; publish between 1; del a; exec; swapdb 0 1; flushall
    eval redis.call('set','a',1)redis.call('publish','between',1)redis.call('lpop','m') 0";

#[test]
#[ignore = "needs redis-server"]
fn events_have_the_names_and_the_order_of_redis() {
    let (mut redis, server, mut random) = (Redis::start(), open(|_| {}), Random(1));
    let mut theirs = Pair::new([redis.connect(), redis.connect()], "KEAn");
    let mut ours = Pair::new([server.connect(), server.connect()], "KEAn");
    let mut cases = Vec::from_iter(EDGES.lines().map(|line| pipeline(&line.replace(';', "\n"))));
    for row in rows::runnable().filter(|row| row.is_write() && row.name != "eval") {
        if redis.knows(row.name) && !ANSWERED_AS_IN_7_4.contains(&row.name) {
            let examples = (0..8).map(|_| row.example(&mut |bound| random.below(bound.min(5))));
            // A time to live of a few milliseconds may end at any moment.
            let lasting =
                examples.filter(|words| row.name != "pexpire" && !words.contains(&b"px".to_vec()));
            cases.extend(lasting.map(|words| request(&words)));
        }
    }
    let (mut differences, mut count) = (Vec::new(), 0);
    for case in &cases {
        assert_eq!(ours.hear(&pipeline(DATA)), theirs.hear(&pipeline(DATA)));
        let [mut heard, mut expected] = [ours.hear(case), theirs.hear(case)];
        count += expected.len();
        // To Redis a key is new, too, if `RENAME` or `COPY` replaces it.
        if expected
            .iter()
            .any(|message| message.ends_with("rename_to") || message.ends_with("copy_to"))
        {
            for all in [&mut heard, &mut expected] {
                all.retain(|message| !message.contains("@0__:new ") && !message.ends_with(" new"));
            }
        }
        if heard != expected {
            differences
                .push(format!("{}\n ours: {heard:?}\n theirs: {expected:?}", case.escape_ascii()));
        }
    }
    assert!(differences.is_empty() && count > 1000, "{count}: {}", differences.join("\n"));
    for classes in ["KA", "EgKx$", "g$lshzxetdKE", "nK", "Z"] {
        for line in [
            &format!("config set notify-keyspace-events {classes}"),
            "config get notify-keyspace-events",
        ] {
            assert_eq!(ours.writer.text(line), theirs.writer.text(line), "{classes}");
        }
    }
}

/// Requests that Redis 7.0 lacks or tells otherwise, with their events.
const NEWER: &str = "hexpire h 100 fields 1 a => hexpire h
    hexpire h 0 fields 1 a; hpexpireat h 1 fields 1 b => hdel h, hdel h, del h
    hexpire h 100 gt fields 2 a b; hpersist h fields 1 a; hgetex h fields 1 a; hgetdel h fields 1 c =>
    hpersist h fields 1 b => hpersist h
    hgetex h ex 100 fields 1 a; hgetex h persist fields 1 a => hexpire h, hpersist h
    hgetex h exat 1 fields 1 a; hgetdel h fields 1 b => hdel h, hdel h, del h
    hsetex n ex 100 fields 1 a 1; hsetex h keepttl fields 1 b 1 => new n, hset n, hexpire n, hset h
    hsetex n pxat 1 fields 1 a 1; hsetex h pxat 1 fields 1 c 1 => new n, hset n, hdel n, del n, hset h, hdel h
    increx n pxat 1; increx k pxat 1 => del k
    hincrby h b 1; hsetnx h c 1; hdel h a b c => hincrby h, hset h, hdel h, del h
    hpexpire h 20 fields 1 a => hexpire h, hexpired h
    hpexpire h 20 fields 2 a b => hexpire h, hexpired h, del h
    set k 2 ifeq 1; delex k ifeq 1; delex k; msetex 1 n 1 => set k, del k, new n, set n
    xreadgroup group g c streams x >; xreadgroup group g c streams x > => xgroup-createconsumer x
    xadd x 1 f 1; xreadgroup group g c streams x > => xadd x, xgroup-createconsumer x
    xadd x 1 f 1; xdelex x acked ids 1 1; xdelex x ids 1 2; xdelex x ids 1 1 => xadd x, xdel x
    xadd x 1 f 1; xclaim x g c 0 1 force; xackdel x g ids 1 1 => xadd x, xgroup-createconsumer x, xdel x
    xadd x acked maxlen 0 1 f 1; xtrim x maxlen 0 delref => xadd x, xtrim x
    xautoclaim x g c 0 -; xclaim x g d 0 1 => xgroup-createconsumer x, xgroup-createconsumer x";

pub fn tell_of_newer_commands(clients: [Client<impl Read + Write>; 2]) {
    let mut pair = Pair::new(clients, "EAn");
    for line in NEWER.lines() {
        let (requests, expected) = line.split_once("=>").expect("an arrow");
        pair.hear_line("flushall; hset h a 1 b 2; hexpire h 999 fields 1 b; set k 1");
        pair.hear_line("xgroup create x g $ mkstream");
        let mut heard = pair.hear_line(requests.trim());
        let deadline = Instant::now() + Duration::from_secs(10);
        while heard == "hexpire h" && expected.contains("hexpired") && Instant::now() < deadline {
            heard += format!(", {}", pair.hear_line("ping")).trim_end_matches(", ");
        }
        assert_eq!(heard, expected.trim(), "{line}");
    }
}

#[test]
fn fields_that_expire_and_the_other_newer_commands_are_told() {
    let server = open(|_| {});
    tell_of_newer_commands([server.connect(), server.connect()]);
}

#[test]
fn only_the_chosen_classes_and_channels_are_told() {
    let server = open(|_| {});
    let mut pair = Pair::new([server.connect(), server.connect()], "Kl");
    assert_eq!(
        pair.hear_line("set a 1; rpush l 1; lpop l"),
        "__keyspace@0__:l rpush, __keyspace@0__:l lpop"
    );
    assert_eq!(pair.hear_line("config set notify-keyspace-events Eg; rpush l 1; lpop l"), "del l");
    assert_eq!(pair.hear_line("config set notify-keyspace-events A; del a"), "");
    assert!(
        pair.writer
            .text("config set notify-keyspace-events Km")
            .contains("reads do not enter the log")
    );
    assert!(pair.writer.text("config get notify*").ends_with("\r\nA\r\n"));
}

#[test]
fn a_key_that_expires_or_is_evicted_is_told_once() {
    let server = open(|_| {});
    let mut pair = Pair::new([server.connect(), server.connect()], "Exe");
    let mut heard = pair.hear_line("set a 1 px 1");
    while heard.is_empty() {
        heard = pair.hear_line("get a");
    }
    assert_eq!(heard, "expired a");
    assert_eq!(
        pair.hear_line("set a 1; config set maxmemory-policy allkeys-lru maxmemory 1"),
        "evicted a"
    );
}

#[test]
fn a_script_that_is_rolled_back_has_told_nothing() {
    let server = open(|_| {});
    let mut pair = Pair::new([server.connect(), server.connect()], "EA");
    let script = "eval redis.call('set','lost',1)redis.call('publish','c',1)redis.call('del','a')string.rep('x',2^31-1) 0";
    assert_eq!(pair.hear_line(&format!("set a 1; {script}; set b 1")), "set a, set b");
}

#[test]
fn a_pattern_that_would_stall_the_node_loses_its_subscriber() {
    let server = open(|_| {});
    let (mut pair, mut greedy) =
        (Pair::new([server.connect(), server.connect()], "K$"), server.connect());
    greedy.call(&format!("psubscribe *{}b", "a".repeat(100_000)));
    assert_eq!(pair.hear(&request(&["set", &"a".repeat(500_000), "1"])).len(), 1);
    assert_eq!(greedy.rest_or_reset(), b"");
}

#[test]
fn many_patterns_and_many_events_end_only_those_who_listen_for_keys() {
    let server = open(|_| {});
    let [mut writer, mut greedy, mut other] = [(); 3].map(|()| server.connect());
    assert_eq!(writer.text("config set notify-keyspace-events K$"), "+OK\r\n");
    greedy.call(&format!("psubscribe *{}b", "a".repeat(1000)));
    other.call("psubscribe news*");
    let key = "a".repeat(4000);
    writer.call(&format!("mset {}", vec![format!("{key} 1"); 100].join(" ")));
    assert_eq!(greedy.rest_or_reset(), b"");
    writer.call("publish news 1");
    assert!(next(&mut other).contains("pmessage"));
}
