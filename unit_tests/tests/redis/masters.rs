//! What real masters send to their replicas gives the same data here.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use store::link::{self, Item};

use crate::forms::{self, comparable};
use crate::redis::Redis;
use crate::resp_server::{Client, Random, open, request};
use crate::{random_collections, random_keys, random_streams};

/// Forms that masters rewrite, or that clients do not have here.
const REWRITTEN: &str = "set a V ex 900 get; set a V px 1; setex a 900 V; getex a px 900000; getdel a; \
    pexpire a 1; expire s 900; persist a; incr a; incrbyfloat a 0.1; restore r 0 V; copy a b db 1; \
    hset h V V; hincrbyfloat h V 0.1; sadd s MANY; spop s 300; spop s; geoadd g V V V; \
    pfadd p MANY; pfcount p; pfmerge q p; rpush l V V; blpop l 0.002; blmove l m left right 0.002; \
    eval redis.call('incr','n')redis.call('spop','s') 0; script load return(1); publish c V; \
    xadd x * f V; xadd x * f V; xgroup create x g 0; xreadgroup group g V count V streams x >; \
    xautoclaim x g V 0 - count 1; xadd y maxlen ~ 2 limit 100 * f V; xtrim y minid ~ 4000000000000";

/// Likewise, of Redis 7.4 and later, and of Valkey.
const REWRITTEN_LATER: &str = "hexpire h 900 nx fields 2 V V; hpexpire h 1 fields 1 V; \
    hsetex h fnx ex 900 fields 1 V V; hsetex h nx keepttl fields 1 V V; hgetex h persist fields 1 V; \
    hgetdel h fields 1 V; hincrby h V 1; msetex 2 a V b V xx ex 900; set a V ifeq V; delex a ifeq V; \
    delifeq a V; increx n byint 2 ex 900";

/// What Redis 8.2 and later do to entries that groups refer to.
const RELEASES: &str = "xadd w 1-* f V; xadd w 1-* f V; xadd w 1-* f V; xadd w R maxlen 6 1-* f V; \
    xgroup create w G 0 mkstream; xgroup create w G 0 mkstream; xack w G I; \
    xreadgroup group G V count V streams w >; xreadgroup group G V count V streams w >; \
    xtrim w maxlen 4 R; xtrim w minid I R; \
    xdelex w R ids 2 I I; xackdel w G R ids 2 I I; xnack w G M ids 2 I I O; xnack w G M ids 1 I";

const CHOICES: &[(&str, &str)] = &[
    ("G", "g g h"),
    ("I", "1-0 1-1 1-2 1-3 1-4 1-5 1-6 1-7 1-8 1-9"),
    ("M", "silent fail fatal"),
    ("O", "NOTHING force retrycount,5"),
    ("R", "NOTHING keepref acked"),
    ("S", "delref acked"),
    ("V", "1 2 3"),
];

/// Connects as a replica, and skips the copy of a master that has no keys.
fn replica_of(redis: &mut Redis) -> BufReader<UnixStream> {
    redis.connect().call("config set repl-diskless-sync no");
    let mut client = redis.connect();
    client.send(&request(&["sync"]));
    let mut stream = BufReader::new(client.stream);
    let size = number(&mut stream);
    stream.read_exact(&mut vec![0; size]).unwrap();
    stream
}

fn number(stream: &mut impl BufRead) -> usize {
    let line = stream.lines().map(Result::unwrap).find(|line| !line.is_empty()).unwrap();
    line[1..].parse().unwrap()
}

/// Returns what the master has sent up to a message on the channel `end`.
fn commands(stream: &mut impl BufRead, database: &mut u8) -> Vec<u8> {
    let mut commands = Vec::new();
    loop {
        let words = Vec::from_iter((0..number(stream)).map(|_| {
            let mut word = vec![0; number(stream) + 2];
            stream.read_exact(&mut word).unwrap();
            word[..word.len() - 2].to_vec()
        }));
        match &words[0].to_ascii_lowercase()[..] {
            b"select" => *database = str::from_utf8(&words[1]).unwrap().parse().unwrap(),
            b"multi" | b"exec" | b"ping" => {}
            b"publish" if words[1] == b"end" => return commands,
            _ => link::put_command(&mut commands, *database, &words),
        }
    }
}

/// Returns the strings and numbers in a reply.
fn words(reply: &str) -> Vec<String> {
    reply.lines().filter(|line| !line.starts_with(['*', '$'])).map(str::to_owned).collect()
}

/// Describes all keys, without what depends on the moment. Redis 6.2 cannot tell deadlines.
fn contents(client: &mut Client<impl Read + Write>, version: Version) -> Vec<String> {
    let mut all = Vec::new();
    let mut ask = |line: &str| String::from_utf8_lossy(&client.call(line)).into_owned();
    for database in [0, 1, 15] {
        ask(&format!("select {database}"));
        for key in BTreeSet::from_iter(words(&ask("keys *"))) {
            let kind = ask(&format!("type {key}"));
            let mut reads = vec![match kind.trim_end() {
                "+string" if ask(&format!("getrange {key} 0 3")).contains("HYLL") => "pfcount #",
                "+string" => "get #",
                "+list" => "lrange # 0 -1",
                "+set" => "smembers #",
                "+zset" => "zrange # 0 -1 withscores",
                "+hash" => "hgetall #",
                _ => "xrange # - +",
            }];
            reads.extend((version > Version::Of6).then_some("pexpiretime #"));
            reads.extend((version > Version::Of7).then_some("hpexpiretime # fields 3 1 2 3"));
            for read in reads.iter().map(|read| read.replace('#', &key)) {
                let mut reply = ask(&read);
                if read.starts_with("zrange") {
                    let number =
                        |word: String| word.parse::<f64>().map(|it| it + 0.0).or(Err(word));
                    reply = format!("{:?}", Vec::from_iter(words(&reply).into_iter().map(number)));
                }
                all.push(format!("{read}: {}", comparable(&read, reply.as_bytes())));
            }
            for group in ["g", "h"].iter().filter(|_| kind.starts_with("+stream")) {
                let pending = words(&ask(&format!("xpending {key} {group} - + 9999")));
                let without_idle =
                    pending.as_chunks::<4>().0.iter().map(|it| [&it[0], &it[1], &it[3]]);
                all.push(format!("{key} {group}: {:?}", BTreeSet::from_iter(without_idle)));
            }
            let groups = words(&ask(&format!("xinfo groups {key}")));
            // Only in `x` has no group ever missed an entry, so that all versions count alike.
            let counts = key == "x" && version > Version::Of6;
            let is_compared = |name| name == "last-delivered-id" || (name == "lag" && counts);
            let told = groups.windows(2).filter(|pair| is_compared(&pair[0]));
            all.extend(told.map(|pair| format!("{key}: {pair:?}")));
        }
    }
    all
}

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Version {
    Of6,
    Of7,
    Later,
}

pub fn follow(mut redis: Redis, version: Version) {
    let (mut stream, server, mut random) = (replica_of(&mut redis), open(|_| {}), Random(1));
    let (mut writer, mut theirs, mut ours) = (redis.connect(), redis.connect(), server.connect());
    assert_eq!(ours.text("raft.link begin old"), ":1\r\n");
    let (mut serial, mut database, mut compared) = (0, 0, 0);
    let collections = random_collections::ALL.join("; ");
    for (forms, choices, rounds, length) in [
        (&*[REWRITTEN, REWRITTEN_LATER].join("; "), CHOICES, 30, 200),
        (RELEASES, CHOICES, 200, 8),
        // Apart, since a master tells nobody when `DELREF` finds only a reference.
        (&RELEASES.replace('R', "S"), CHOICES, 200, 8),
        (&collections, random_collections::CHOICES, 30, 200),
        (random_keys::FORMS, &random_keys::CHOICES, 30, 200),
        (random_streams::STREAMS, random_streams::CHOICES, 30, 200),
    ] {
        // A master tells nobody of the zeros that it has added for bits that then overflow.
        let is_alike = |form: &&str| !form.contains("overflow");
        let forms = Vec::from_iter(forms.split("; ").filter(is_alike));
        for round in 0..rounds {
            let mut sent = vec![request(&["flushall"]); usize::from(round % 10 == 0)];
            for _ in 0..length {
                let form = random.pick(&forms);
                let words = forms::draw(&mut random, form, choices);
                // Redis 7.4 takes only the low bits of such an index.
                if words[0] != "lset" || words[2].len() < 10 {
                    sent.push(request(&words));
                }
            }
            sent.extend([request(&["exec"]), request(&["publish", "end", "1"])]);
            for request in sent {
                writer.send(&request);
                writer.reply();
            }
            let commands = &commands(&mut stream, &mut database);
            let item = Item { serial, position: "", completes_copy: true, commands };
            ours.send(&request(&item.request(1)));
            assert_eq!(String::from_utf8_lossy(&ours.reply()), "+OK\r\n");
            serial = item.next_serial();
            std::thread::sleep(Duration::from_millis(3)); // the short times to live pass
            let (held, expected) = (contents(&mut ours, version), contents(&mut theirs, version));
            let differing = held.iter().zip(&expected).find(|(one, other)| one != other);
            assert_eq!(
                (differing, held.len()),
                (None, expected.len()),
                "round {round} of {}",
                theirs.text("info server")
            );
            compared += held.len();
        }
    }
    assert!(compared > 1_000, "{compared}");
}

#[test]
#[ignore = "needs redis-server"]
fn the_stream_of_redis_gives_its_data() {
    follow(Redis::start(), Version::Of7);
}
