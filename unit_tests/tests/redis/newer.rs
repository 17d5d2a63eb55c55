//! Compares what came after Redis 7.0 with servers that have it: Redis 7.4, the newest Redis and
//! the newest Valkey. `.ci/run slow_tests` installs them and runs this.

use std::collections::BTreeSet;

use redis_server::replies::bulk_content;
use store::rows;

use crate::masters::{self, Version};
use crate::redis::{ANSWERED_AS_IN_7_4, DESCRIBED_AS_IN_7_4, Redis};
use crate::resp_server::{open, pipeline, request};
use crate::{catalog, examples, forms, notifications, random_streams};

const REDIS_6_2: &str = "redis-6.2/bin/redis-server";
const REDIS_7_4: &str = "redis-7.4/bin/redis-server";
const REDIS: &str = "redis/bin/redis-server";
const VALKEY: &str = "valkey/bin/valkey-server";

/// Valid requests, about which Redis and Valkey agree.
const FIELDS: &str = "hello P; del H; type H; hset H F V; hset H F V F V; hset large MANY; hsetnx H F V; \
    hdel H F F; hincrby H F 1; hgetall H; hlen H; hget H F; copy H H replace; rename H h2; \
    hpexpireat H M C fields 2 F F; hexpireat H T C fields 1 F; hexpire H 0 fields 1 F; \
    hpexpiretime H fields 3 F F F; hpersist H fields 2 F F; hgetdel H fields 2 F F; \
    hgetex H G fields 2 F F; hsetex H X S fields 2 a V b V; \
    eval E 0 hpexpiretime H fields 1 F";

/// Rounding, odd orders of options, and errors, in which Valkey differs.
const FIELDS_OF_REDIS: &str = "hexpiretime H fields 2 F F; hincrbyfloat H F 0.5; httl H W N none; hpttl H W N none none; \
    hexpire H B C C W N F O; hpexpireat H M W N F O; hpexpire H 0 O O O; hpersist H W N F; hgetdel H W N F F; \
    hgetex H O W N F O; hgetex H U W N F; hsetex H O W N F V O; hsetex H U X W N F V; hsetex H O O O O; \
    hset one a V; hsetex one pxat M fields 1 a V; hscan one 0 novalues; hscan one 0 match a novalues count 5; \
    hrandfield one -2 withvalues; scan 0 novalues; set x V; sort_ro order by nosort get *->a; \
    lpush order h1; ltrim order 0 0";

const STRINGS: &str = "hello P; del K; get K; pexpiretime K; set K V; set K V ifeq V; set K V Y ifeq V get; \
    msetex 2 K V K V Z Y; msetex 1 K V Y Z; zadd z 1.5 V 2 V; zrank z V withscore; zrevrank K V WITHSCORE";

const STRINGS_OF_REDIS: &str = "set K V Q; set K V Y Q; set K V Z Q; set K V ifne V ifeq V; set K V ifne V get; \
    digest K; delex K; delex K Q; delex K V; delex K V V; msetex N K V O; msetex 1 K V U; hset x a 1; \
    zrank K V O; zrank z V withscore x; command getkeysandflags delex K Q; command getkeysandflags set K V Q; \
    command getkeys msetex N a 1 b 2";

const CHOICES: &[(&str, &str)] = &[
    ("B", "0 0 -1 x 70368744177"),
    ("C", "NOTHING NOTHING nx XX gt lt"),
    ("E", "return(redis.pcall(unpack(ARGV))) redis.setresp(3)return(redis.pcall(unpack(ARGV)))"),
    ("F", "a a b b c 1 2"),
    ("G", "NOTHING persist pxat,M exat,T"),
    ("H", "h1 h1 h1 h2 h2 large x"),
    ("K", "a a b b x"),
    ("M", "4000000000000 4000000000001 4000000000001 4000000001500 70368744177663 1"),
    ("N", "1 1 1 1 2 0 -1 x 2147483648"),
    ("O", "NOTHING NOTHING NOTHING NOTHING nx fnx FXX persist keepttl pxat,M fields x"),
    ("P", "2 3"),
    // The digests are those of `1` and of `2`.
    (
        "Q",
        "ifeq,V IFNE,V ifdeq,65cd25028f98f158 ifdeq,65CD25028F98F158 ifdne,fb95a7322f5da314 ifdne,V",
    ),
    ("S", "NOTHING keepttl pxat,M exat,T"),
    ("T", "4000000000 4000000001 1"),
    ("U", "ex,-1 px,x exat,70368744178 pxat,1,exat,1 ex,0"),
    ("V", "1 1 2 3"),
    ("W", "fields fields fields FIELDS x"),
    ("X", "NOTHING NOTHING fnx FXX"),
    ("Y", "NOTHING keepttl pxat,4000000000000"),
    ("Z", "NOTHING nx XX"),
];

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn the_stream_of_each_master_gives_its_data() {
    masters::follow(Redis::newer(REDIS_6_2), Version::Of6);
    for program in [REDIS_7_4, REDIS, VALKEY] {
        masters::follow(Redis::newer(program), Version::Later);
    }
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn fields_and_comparisons_are_those_of_the_newest_redis() {
    for forms in [[FIELDS, FIELDS_OF_REDIS], [STRINGS, STRINGS_OF_REDIS]] {
        forms::compare_with(Redis::newer(REDIS), &forms.join("; "), CHOICES);
    }
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn fields_and_comparisons_are_those_of_the_newest_valkey() {
    for forms in [FIELDS, &format!("{STRINGS}; delifeq K V; hset x a 1")] {
        forms::compare_with(Redis::newer(VALKEY), forms, CHOICES);
    }
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn streams_and_pops_are_those_of_redis_7_4() {
    use random_streams::{CHOICES, GROUPS, POPS, SINCE_7_0, STREAMS};
    forms::compare_with(Redis::newer(REDIS_7_4), &[STREAMS, GROUPS, SINCE_7_0].join("; "), CHOICES);
    let scripts = "eval E 0 blpop none l 0; eval E 0 blmove l m D D 0; eval E 0 bzpopmin z 0; \
        eval return(type(os.clock())) 0";
    forms::compare_with(Redis::newer(REDIS_7_4), &[POPS, scripts].join("; "), CHOICES);
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn deletions_from_streams_are_those_of_the_newest_redis() {
    let forms = "hello P; del K; set x V; xadd K NEW f V; xadd K NEW f V; xadd K NEW f V; \
        xadd K R CUT NEW f V; xgroup create K G 0; xgroup destroy K h; xack K G I I; xpending K G; \
        xreadgroup group G C count N streams K >; xrange K - +; xtrim K CUT R; xtrim K R R CUT; \
        xdelex K R ids 2 I I; xdelex K ids N I R; xdelex K R R ids 1 I; xdelex K R R R; \
        xackdel K G R ids 3 I I I; xackdel K G ids N I R; xackdel K G ids 1 I ids";
    let own = [("R", "NOTHING keepref DELREF acked acked"), ("CUT", "maxlen,N minid,I maxlen,=,2")];
    forms::compare_with(Redis::newer(REDIS), forms, &[&own, random_streams::CHOICES].concat());
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn bounded_counters_and_scores_are_those_of_the_newest_redis() {
    let forms = "hello P; del K; get K; pexpiretime K; set K V; hset x a 1; increx K; increx K BY; \
        increx K BY O O O; increx K O O O O; zadd z FRACTION F; zadd z SCORE F; zincrby z FRACTION F; \
        zscore z F; zrange z 0 -1 withscores; zscan z 0; zpopmin z; zrank z F withscore; zmscore z F F; \
        geoadd g FRACTION FRACTION F; geopos g F F; eval E 0 zscore z F; eval E 0 geopos g F";
    let own = [
        ("BY", "byint,V byint,V byfloat,V byfloat,FRACTION"),
        (
            "O",
            "NOTHING NOTHING lbound,V ubound,V saturate saturate enx persist pxat,M exat,T ex,0 x",
        ),
        ("SCORE", "1e17 1e20 5e18 1.5e-9 0.00001 inf -inf 123456789012345678 19.99"),
        ("V", "1 1 2 -3 50 0 0.1 x 9223372036854775807 -9223372036854775808"),
    ];
    forms::compare_with(Redis::newer(REDIS), forms, &[&own, CHOICES].concat());
}

/// Idle times differ between two servers, so a script leaves them out. It sorts the claimed entries,
/// since only Redis knows the order of the deliveries within a millisecond.
#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn releases_and_claims_are_those_of_the_newest_redis() {
    let claim = "local\tr=redis.pcall(unpack(ARGV))if(not\tr)or(r.err)then\treturn(r)end\t\
        local\tall=r[1][2]for\t_,e\tin\tipairs(all)do\te[3]=e[3]and\t0\tend\t\
        table.sort(all,function(a,b)return(a[1]<b[1])end)return(all)";
    let pending = "local\tr=redis.pcall(unpack(ARGV))for\t_,e\tin\tipairs(r)do\te[3]=math.min(e[3],0)end\treturn(r)";
    let forms = format!(
        "hello P; del K; set x V; xadd K NEW f V; xadd K NEW f V; xgroup create K G 0; xack K G I I; \
        xreadgroup group G C count N streams K >; xpending K G; xinfo groups K; \
        xnack K G MODE ids 2 I I; xnack K G MODE O ids N I O; xnack K G MODE O O O; \
        xclaim K G C 100000 I I justid; xautoclaim K G C 100000 0; xread claim 0 streams K 0; \
        eval {claim} 0 xreadgroup group G C claim IDLE streams K A; eval {pending} 0 xpending K G - + 99"
    );
    let own = [
        ("A", "> > > 0"),
        ("IDLE", "0 100000 100000 100000,noack -1 x"),
        ("MODE", "silent fail FAIL fatal x"),
        ("O", "NOTHING NOTHING NOTHING retrycount,N x"),
    ];
    forms::compare_with(Redis::newer(REDIS), &forms, &[&own, random_streams::CHOICES].concat());
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn the_options_of_valkey_are_answered_alike() {
    let forms = "hello P; set a text; hset x a 1; zadd z FRACTION F; zscan z 0 noscores; zscan z 0; \
        zscan z 0 match a noscores; hscan x 0 noscores; scan 0 noscores; bitcount a N; bitcount x 1; \
        bitcount none 1; client capa redirect; client capa F F; client capa";
    forms::compare_with(Redis::newer(VALKEY), forms, CHOICES);
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn trims_that_heed_groups_end_in_the_same_block() {
    let script = "redis.call('del', 'x') for i = 1, 350 do redis.call('xadd', 'x', i, 'f', 1) end
        redis.call('xgroup', 'create', 'x', 'g', 0)
        redis.call('xreadgroup', 'group', 'g', 'c', 'count', 320, 'streams', 'x', '>')
        for i = ARGV[1], 350 do redis.call('xack', 'x', 'g', i) end
        return {redis.call('xtrim', 'x', unpack(ARGV, 2)), redis.call('xpending', 'x', 'g')}";
    let trims = "maxlen 300; maxlen 250; maxlen 120; maxlen 0; maxlen ~ 300; maxlen ~ 200; minid 150; \
        minid ~ 150; minid ~ 50; maxlen ~ 0 limit 150; maxlen ~ 0 limit 99; maxlen ~ 0 limit 0";
    let mut requests = Vec::new();
    for (first, trim) in ["1", "91", "101", "230"]
        .into_iter()
        .flat_map(|it| trims.split("; ").map(move |trim| (it, trim)))
    {
        for option in ["keepref", "delref", "acked"] {
            let words = ["eval", script, "0", first, option].into_iter().chain(trim.split(' '));
            requests.push(request(&Vec::from_iter(words)));
        }
    }
    compare(REDIS, &requests);
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn scripts_pass_numbers_as_in_the_newest_servers() {
    let script = "local all = {}
        math.randomseed(ARGV[1])
        for i = 1, 1000 do
            local digits = math.random(2^26) * 2^27 + math.random(2^27)
            for _, number in ipairs({math.ldexp(digits, math.random(-1130, 970)), -digits / 2^math.random(70),
                tonumber(math.random(10^math.random(9)) .. 'e' .. math.random(-30, 30)), math.ldexp(1, i * 2 - 1075 + ARGV[1] * 3)}) do
                all[#all + 1] = redis.call('echo', number)
            end
        end
        return all";
    let requests =
        Vec::from_iter((0..50).map(|seed| request(&["eval", script, "0", &seed.to_string()])));
    compare(REDIS, &requests);
    compare(VALKEY, &requests);
}

fn compare(program: &str, requests: &[Vec<u8>]) {
    let (mut redis, server) = (Redis::newer(program), open(|_| {}));
    let (mut theirs, mut ours) = (redis.connect(), server.connect());
    for request in requests {
        theirs.send(request);
        ours.send(request);
        let [expected, reply] =
            [theirs.reply(), ours.reply()].map(|it| String::from_utf8(it).unwrap());
        let differing = reply.lines().zip(expected.lines()).find(|(one, other)| one != other);
        assert!(
            reply == expected && reply.starts_with('*'),
            "{differing:?}: {}",
            request.escape_ascii()
        );
    }
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn each_row_that_is_not_as_in_redis_7_0_is_as_in_a_newer_server() {
    let mut left = BTreeSet::from_iter(
        rows::runnable().filter(|row| !row.is_link_command()).map(|row| row.name),
    );
    let (mut old, changed) =
        (Redis::start(), [&ANSWERED_AS_IN_7_4[..], &DESCRIBED_AS_IN_7_4].concat());
    left.retain(|name| !old.knows(name) || changed.contains(name));
    for program in [REDIS_7_4, REDIS, VALKEY] {
        let mut redis = Redis::newer(program);
        let is_its = |name: &&str| match program {
            REDIS_7_4 => changed.contains(name),
            _ => redis.knows(name),
        };
        let names = Vec::from_iter(left.extract_if(.., is_its));
        examples::compare(&mut redis, &names);
        catalog::compare(&mut redis, &names);
    }
    assert_eq!(Vec::from_iter(left), ["raft.changes"], "no server has these");
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn keys_move_here_from_newer_servers_and_back_to_redis() {
    let data = format!(
        "hset small a 1 b 2 c x \n hpexpireat small 4000000000001 fields 1 a \n \
         hset large a 1 b {} c x \n hpexpireat large 4000000000001 fields 1 a \n \
         hpexpireat large 5000000000000 fields 1 b \n sadd set a b \n \
         xadd x 1 f 1 \n xgroup create x g 0 \n xgroup createconsumer x g idle \n \
         xreadgroup group g busy streams x >",
        "long".repeat(50)
    );
    let of_hash = "hmget # a b c \n hpexpiretime # fields 3 a b c";
    let keys = [
        ("small", of_hash),
        ("large", of_hash),
        ("set", "smismember # a b"),
        ("x", "xpending # g"),
    ];
    for program in [REDIS_7_4, REDIS, VALKEY] {
        let (mut redis, server) = (Redis::newer(program), open(|_| {}));
        let (mut theirs, mut ours) = (redis.connect(), server.connect());
        data.lines().for_each(|line| assert!(!theirs.text(line.trim()).starts_with('-'), "{line}"));
        let restore = |key: &str, dumped: Vec<u8>| {
            request(&[b"restore", key.as_bytes(), b"0", bulk_content(&dumped).unwrap(), b"replace"])
        };
        for (key, questions) in keys {
            ours.send(&restore(key, theirs.call(&format!("dump {key}"))));
            assert_eq!(ours.reply(), b"+OK\r\n", "{key} of {program}");
            if program != VALKEY {
                theirs.send(&restore("back", ours.call(&format!("dump {key}"))));
                assert_eq!(theirs.reply(), b"+OK\r\n", "{key} to {program}");
            }
            for line in questions.lines() {
                theirs.send(&pipeline(&line.replace('#', key)));
                let expected = theirs.reply();
                assert_eq!(
                    ours.call(line.replace('#', key).trim()),
                    expected,
                    "{line} of {program}"
                );
                let back = theirs.call(line.replace('#', "back").trim());
                assert!(program == VALKEY || back == expected, "{line} at {program}");
            }
        }
    }
}

#[test]
#[ignore = "needs $NEWER_SERVERS"]
fn the_newest_redis_tells_the_same_events() {
    let mut redis = Redis::newer(REDIS);
    notifications::tell_of_newer_commands([redis.connect(), redis.connect()]);
}
