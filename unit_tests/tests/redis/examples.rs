//! Sends the examples of every row to a running Redis 7.0 and to our server; `newer.rs` sends the
//! rest to newer ones. So no command is left out of the comparison.

use store::rows::{self, Row};

use crate::forms::comparable;
use crate::redis::{ANSWERED_AS_IN_7_4, Redis, in_order};
use crate::resp_server::{Random, open, pipeline, request};

/// Makes the keys and the script that examples name.
pub const DATA: &str = "flushall
    mset a 1 b 2.5 text words counter 7
    hset h 1 1 2 2 3 x
    rpush l 1 2 3 2
    rpush m 9
    sadd s 1 2 3 4
    sadd t 3 4 5
    zadd z 1 1 2 2 3 3
    zadd y 0 2 0 3
    geoadd g 1 1 a 2 2 b 3 3 c 4 4 counter 5 5 text
    pfadd p 1 2 3
    xadd x 1 f 1
    xadd x 2 f 2 g 3
    xadd x 4 f 4
    xgroup create x g 0
    xreadgroup group g a count 2 streams x >
    script load return(redis.call('get',KEYS[1]))";

/// Shows what a command has done to those keys.
const QUESTIONS: &str = "dbsize
    mget a b c text counter
    hmget h 1 2 3 4
    lrange l 0 -1
    lrange m 0 -1
    zunion 2 s t withscores
    zrange z 0 -1 withscores
    zrange y 0 -1 withscores
    zcard near
    xlen x
    xpending x g
    xinfo groups x
    pfcount p q";

/// Commands that cannot be compared, besides `HELP`: random numbers in a script, facts about
/// memory, the feed, and `SCRIPT DEBUG`, which Redis refuses in a pipeline.
const DIFFERENT: [&str; 8] = [
    "eval",
    "raft.changes",
    "xinfo|stream",
    "memory|usage",
    "object|freq",
    "object|idletime",
    "object|refcount",
    "script|debug",
];

#[test]
#[ignore = "needs redis-server"]
fn each_example_is_answered_as_by_redis() {
    let (mut redis, mut names) =
        (Redis::start(), Vec::from_iter(rows::runnable().map(|row| row.name)));
    names.retain(|name| redis.knows(name) && !ANSWERED_AS_IN_7_4.contains(name));
    names.retain(|name| *name != "geopos"); // it prints the digits of Redis 8
    compare(&mut redis, &names);
}

pub fn compare(redis: &mut Redis, names: &[&str]) {
    let (server, mut random) = (open(|_| {}), Random(1));
    let (mut theirs, mut ours) = (redis.connect(), server.connect());
    let mut differences = Vec::new();
    let is_alike = |row: &&Row| !DIFFERENT.contains(&row.name) && !row.name.ends_with("|help");
    for row in rows::runnable().filter(|row| names.contains(&row.name)).filter(is_alike) {
        let info = theirs.text(&format!("command info {}", row.name));
        // Then only the kind of the reply can be compared.
        let is_random = info.contains("nondeterministic_output\r\n");
        for _ in 0..8 {
            // Numbers are mostly small, as in the data.
            let words = row.example(&mut |bound| random.below(bound.min(5)));
            let example = request(&words);
            let keys = request(
                &[&[b"command".to_vec(), b"getkeysandflags".to_vec()], &words[..]].concat(),
            );
            // A time to live of a few milliseconds may end at any moment.
            let is_brief = row.name.ends_with("pexpire") || words.contains(&b"px".to_vec());
            let questions = if is_random || is_brief { "ping" } else { QUESTIONS };
            let sent = [pipeline(DATA), keys, example.clone(), pipeline(questions)].concat();
            theirs.send(&sent);
            ours.send(&sent);
            let place = DATA.lines().count() + 1;
            for at in 0..=place + questions.lines().count() {
                let [expected, reply] = [theirs.reply(), ours.reply()].map(|reply| match at {
                    _ if at != place => comparable("", &reply),
                    _ if is_random => comparable("", &reply[..1]),
                    _ => comparable(row.name, &in_order(&example, reply)),
                });
                if reply != expected {
                    let example = words.join(&b' ').escape_ascii().to_string();
                    differences.push(format!("{example}, reply {at}: {reply}, not {expected}"));
                }
            }
        }
    }
    differences.dedup_by_key(|line| line[..3].to_owned());
    assert!(differences.is_empty(), "{differences:#?}");
}
