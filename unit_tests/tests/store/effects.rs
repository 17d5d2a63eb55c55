//! What a store tells a Redis that replicates it. The tests in `behavioral_tests/processes/moving`
//! show that a real one ends with the same data.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use servers::machine::StateMachine;
use servers::machine::hooks::Hosting;
use store::export::{self, CloseReason, ReplicaOptions, ReplicaOutput, Target, Unsupported};
use store::rows;

use crate::keyspace::at;
use crate::limits::{MIB, Node, request};
use crate::link;

fn ready<T>(poll: impl FnOnce(&mut Context) -> Poll<T>) -> Option<T> {
    match poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}

struct Replica(Arc<ReplicaOutput>);

impl Replica {
    fn of(node: &mut Node, target: Target, drops: bool) -> Replica {
        let terms = ReplicaOptions {
            ticket: node.index,
            target,
            skips_unsupported: drops,
            max_buffered_bytes: MIB as usize,
        };
        let outlet = node.store.events().open_replica_output(terms);
        assert_eq!(node.apply(&export::copy(terms.ticket)), "+OK");
        Replica(outlet)
    }

    /// Takes the effects, as words with semicolons between the commands.
    fn effects(&self) -> String {
        let parts = std::iter::from_fn(|| ready(|cx| self.0.poll_effects(cx)));
        let text = String::from_utf8_lossy(&Vec::from_iter(parts.flatten())).into_owned();
        let words = text.split("\r\n").filter(|line| !line.starts_with('$'));
        let words =
            Vec::from_iter(words.map(|word| if word.starts_with('*') { ";" } else { word }));
        words.join(" ").replace(" ;", ";").trim_matches([';', ' ']).to_owned()
    }

    fn closed(&self) -> Option<CloseReason> {
        ready(|cx| self.0.poll_closed(cx))
    }
}

/// Runs the request of each line, and expects what follows its arrow. `NOW+5` is a time.
fn check(node: &mut Node, replica: &Replica, lines: &str) {
    for (sent, expected) in lines.lines().map(|line| line.trim().split_once(" =>").unwrap()) {
        node.run(&sent.replace(' ', "|"));
        let now = at(node.index).time.0 / 1000;
        let word = |word: &str| match word.trim_end_matches(';').strip_prefix("NOW+") {
            Some(later) => word.replace(
                &format!("NOW+{later}"),
                &(now + later.parse::<u64>().unwrap()).to_string(),
            ),
            None => word.replace("NOW", &now.to_string()),
        };
        let expected = Vec::from_iter(expected.split_whitespace().map(word)).join(" ");
        assert_eq!(replica.effects(), expected, "{sent}");
    }
}

#[test]
fn effects_hold_no_chance_and_no_clock() {
    let mut node = Node::new();
    let replica = Replica::of(&mut node, Target::Redis74, false);
    let lines = "set a 1 ex 100 => SELECT 0; SET a 1 PXAT NOW+100000
        setnx a 2 =>
        lpush a 1 =>
        pexpire a 70000 lt => PEXPIREAT a NOW+70000
        getex a persist => PERSIST a
        incrbyfloat a 0.1 => SET a 1.1
        expire a 0 => DEL a
        sadd s only => SADD s only
        spop s => DEL s
        rpush l 1 2 3 => RPUSH l 1 2 3
        blmpop 0 2 none l right count 2 => RPOP l 2
        blmove l m left left 0 => LMOVE l m left left
        hsetex h px 50000 fields 1 f v => MULTI; HSET h f v; HPEXPIREAT h NOW+50000 FIELDS 1 f; EXEC
        xadd x * f 1 => XADD x NOW-0 f 1
        xadd x maxlen 1 99999999999999 f 2 => MULTI; XADD x 99999999999999-0 f 2; XTRIM x MAXLEN 1; EXEC
        xgroup create x g 0 => XGROUP CREATE x g 0-0 ENTRIESREAD -1 MKSTREAM
        xreadgroup group g c streams x > => MULTI; XCLAIM x g c 0 99999999999999-0 TIME NOW RETRYCOUNT 1 FORCE JUSTID; XGROUP SETID x g 99999999999999-0 ENTRIESREAD 2; EXEC
        xreadgroup group g c streams x > =>
        xdelex x acked ids 1 99999999999999 =>
        xackdel x g ids 2 1 99999999999999 => MULTI; XACK x g 99999999999999-0; XDEL x 99999999999999-0; EXEC
        xadd x delref maxlen 0 99999999999999-1 f 3 => MULTI; XADD x 99999999999999-1 f 3; XACK x g 99999999999999-1; XTRIM x MAXLEN 0; EXEC
        eval redis.call('select',3)redis.call('incr','n')redis.call('publish','c','t') 0 => MULTI; SELECT 3; SET n 1; PUBLISH c t; EXEC
        acl setuser anna on =>";
    check(&mut node, &replica, lines);
}

#[test]
fn a_small_change_of_a_large_value_is_a_small_effect() {
    let mut node = Node::new();
    let fill = "eval|for i=1,2000 do redis.call('rpush','l',i) redis.call('sadd','s',i) \
        redis.call('zadd','z',i,i) redis.call('hset','h',i,i) redis.call('xadd','x',i,'f',i) \
        redis.call('pfadd','p',i,-i) redis.call('append','t','0123456789') end|0";
    assert_eq!(node.run(fill), "$-1");
    let replica = Replica::of(&mut node, Target::Redis74, false);
    let lines = "append t x; setrange t 5 x; setbit t 7 1; bitfield t set u8 900000 1; expire t 99; \
        persist t; pfadd p a b c d e f; rename t u; copy u t; move u 1; lpush l 0; lpop l; blpop l 0; \
        lmpop 1 l left; rpoplpush l l; brpoplpush l l 0; lset l 3 x; linsert l before x y; lrem l 0 x; \
        ltrim l 1 -1; sadd s x; smove s s2 x; spop s 2; srem s 1 2 3; zadd z 1 x; zincrby z 1 x; \
        geoadd z 1 1 x; zrem z x; zpopmin z; bzpopmax z 0; zremrangebyscore z 5 900; hset h 1 2; \
        hsetnx h x 1; hincrby h x 1; hincrbyfloat h x 0.5; hexpire h 99 fields 1 x; hincrby h 5 1; \
        hpersist h fields 1 x; hgetdel h fields 1 x; hsetex h px 1 fields 1 7 7; hdel h 1; \
        xadd x maxlen ~ 1900 * f 1; xtrim x minid 200; xdel x 300; xgroup create x g 0; \
        xgroup createconsumer x g c; xreadgroup group g c count 2 streams x >; \
        xreadgroup group g d streams x 0; xclaim x g d 0 200; xautoclaim x g e 0 0; xack x g 200; \
        xgroup setid x g $; xgroup delconsumer x g e; xgroup destroy x g; xsetid x 99999999999999";
    for line in lines.split("; ") {
        let reply = node.run(&line.replace(' ', "|"));
        let effects = replica.effects();
        assert!((1..500).contains(&effects.len()), "{line}: {reply}: {effects:.600}");
    }
}

#[test]
fn a_key_that_has_expired_is_removed_before_a_command_meets_it() {
    let mut node = Node::new();
    // They expire first, and are more than these entries remove.
    node.run("eval|for i=1,5000 do redis.call('set',i,1,'px',50) end|0");
    node.exec(&["rpush|old|1", "rpush|l|1|2", "pexpire|l|60", "pexpire|old|60", "rpush|m|1|2"]);
    let replica = Replica::of(&mut node, Target::Redis70, false);
    node.index += 100;
    node.batch(&["lpush|l|x", "lmpop|2|old|m|left"].map(request));
    let effects = replica.effects();
    assert!(effects.starts_with("MULTI; SELECT 0; DEL 1"), "{effects}");
    assert!(effects.ends_with("EXEC; MULTI; DEL l; LPUSH l x; EXEC; LPOP m 1"), "{effects}");
}

#[test]
fn a_request_that_is_rolled_back_has_no_effects() {
    let mut node = Node::limited(8 * MIB, "noeviction");
    let replica = Replica::of(&mut node, Target::Redis70, false);
    let changes = ["set|a|1", "hsetex|h|ex|9|fields|1|f|v", "flushall", "setrange|b|60000000|x"];
    assert!(node.exec(&changes).starts_with("-EXECABORT"));
    assert_eq!((replica.effects(), replica.closed()), (String::new(), None));
    check(&mut node, &replica, "set a 2 => SELECT 0; SET a 2");
}

#[test]
fn what_the_target_cannot_hold_closes_the_outlet_unless_it_may_be_dropped() {
    let library = "function|load|#!lua name=one\nredis.register_function('f',function() end)";
    let of_field = Unsupported::FieldDeadlines(0, b"h"[..].into());
    for (line, what, left) in [
        ("hsetex|h|ex|9|fields|1|f|v", of_field, "SELECT 0; HSET h f v"),
        (library, Unsupported::Library("one".into()), ""),
    ] {
        let mut node = Node::new();
        let [strict, lax] = [false, true].map(|it| Replica::of(&mut node, Target::Redis62, it));
        node.run(line);
        let late = Replica::of(&mut node, Target::Redis62, false);
        let closed = Some(CloseReason::Unsupported(what));
        assert_eq!((strict.closed(), strict.effects()), (closed.clone(), String::new()));
        assert_eq!(ready(|cx| late.0.poll_copies(cx)).unwrap().err(), closed);
        assert_eq!((lax.closed(), lax.effects()), (None, left.to_owned()));
    }
}

#[test]
fn an_outlet_closes_when_it_is_full_after_a_gap_and_when_the_clocks_are_set() {
    let mut node = Node::new();
    let [slow, quick] = [(); 2].map(|()| Replica::of(&mut node, Target::Redis70, false));
    for _ in 0..11 {
        assert_eq!(slow.closed(), None);
        node.run(&format!("set|a|{}|ex|1000", "x".repeat(100_000)));
        quick.effects();
    }
    assert_eq!(
        (slow.closed(), slow.0.waiting(), quick.closed()),
        (Some(CloseReason::Full), 0, None)
    );

    let now = at(node.index);
    node.store.on_wall_time(now, now.time.0 + 900_000);
    assert_eq!(quick.closed(), None);
    node.store.on_wall_time(now, now.time.0 + 5_000_000);
    assert_eq!(quick.closed(), Some(CloseReason::ClocksMoved));

    let replica = Replica::of(&mut node, Target::Redis70, false);
    node.run("pexpire|a|7000");
    let until = at(node.index).time.0 / 1000 + 7_000 + 5_000;
    assert_eq!(replica.effects(), format!("SELECT 0; PEXPIREAT a {until}"));
    node.store.fresh().on_installed();
    assert_eq!(replica.closed(), Some(CloseReason::Gap));
}

#[test]
fn what_a_link_brings_goes_on_to_a_replica_unless_it_is_half_loaded() {
    let mut node = link::following(Node::new(), &["set|hidden|5|pxat|1"]);
    let replica = Replica::of(&mut node, Target::Redis70, false);
    let [copy, _] = ready(|cx| replica.0.poll_copies(cx)).unwrap().ok().unwrap();
    assert!(Vec::from_iter(copy.flatten()).windows(6).any(|word| word == b"hidden"));
    assert_eq!(link::feed(&mut node, &["persist|hidden", "2:rpush|l|1"]), "+OK");
    assert_eq!(replica.effects(), "MULTI; SELECT 0; PERSIST hidden; SELECT 2; RPUSH l 1; EXEC");
    node.run("raft.link|again|1");
    assert_eq!((replica.effects(), replica.closed()), (String::new(), Some(CloseReason::Loading)));
    let late = Replica::of(&mut node, Target::Redis70, false);
    assert_eq!(ready(|cx| late.0.poll_copies(cx)).unwrap().err(), Some(CloseReason::Loading));
}

#[test]
fn a_replica_changes_nothing_that_is_replicated() {
    let mut nodes = [(); 2].map(|()| Node::limited(20_000, "allkeys-lru"));
    let replica = Replica::of(&mut nodes[0], Target::Valkey9, false);
    nodes[1].apply(&export::copy(0));
    let rows = Vec::from_iter(rows::runnable().filter(|row| !row.name.starts_with("raft.")));
    let mut seed = 1_u64;
    let mut below = |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % bound
    };
    for _ in 0..20_000 {
        let words = rows[below(rows.len())].example(&mut below);
        let request = store::arguments::encode(words.iter().map(Vec::as_slice));
        let [one, other] = nodes.each_mut().map(|node| {
            let reply = node.apply(&request);
            let reads = node.query(store::memory_commands::READS);
            (reply, reads, node.store.steps_of_entry(), node.store.quick_digest())
        });
        assert_eq!(one, other, "{}", request.escape_ascii());
        replica.effects();
    }
    assert!(replica.closed().is_none() && replica.0.produced() > 100_000);
}
