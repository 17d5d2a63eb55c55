//! Random commands on databases, parts of strings, bits and floats, sent to a running Redis 7.0 and
//! to our server, in both protocols. All replies must be equal, byte for byte.
//! `BITCOUNT` without an end is newer than 7.0, so `newer` compares it.

use messages::Level;

use crate::forms;
use crate::redis::Redis;
use crate::resp_server::{open_at, request};

/// Requests, in which a capital letter stands for one of its [`CHOICES`].
pub const FORMS: &str = "select D; hello P; multi; exec; exec; exec; dbsize; flushdb; swapdb E E; move K E; \
    copy K K; copy K K db E; copy K K replace; copy K K V; rename K K; renamenx K K; unlink K K; \
    touch K K; get K; get K; mget K K; set K V; mset K V K V; set K V pxat 4000000000000; \
    pexpiretime K; append K V; type K; getrange K N N; substr K N N; setrange K O V; getbit K N; \
    setbit K O B; bitcount K; bitcount K N N; bitcount K N N U; bitpos K B; \
    bitpos K B N; bitpos K B N N; bitpos K B N N U; bitop L K K; bitop L K K K K; \
    bitfield K get T O; bitfield K set T O N get T O; bitfield K overflow W set T O M; \
    bitfield K overflow W incrby T O N incrby T O N; bitfield K get T; bitfield_ro K get T O; \
    bitfield_ro K set T O N; set f F; incrbyfloat f F; incrbyfloat f F; incrbyfloat f F; \
    lcs K K; lcs K K len; lcs K K idx; lcs K K idx minmatchlen N withmatchlen; lcs K K idx len; \
    set g V; dump g; object encoding g; object nosuch K; object encoding; object; restore K O V; \
    restore K 0 V replace idletime N; restore K 0 V freq N; scan x; scan 0 count 0; scan 0 match; \
    command getkeys bitop and K K; command getkeys object encoding K; command getkeys copy K K db 1";

pub const CHOICES: [(&str, &str); 14] = [
    ("B", "0 1 0 1 0 1 2 x"),
    ("D", "0 1 15"),
    ("E", "0 1 15 0 1 15 16 -1 x 4294967296"),
    (
        "F",
        "0.1 0.2 -0.3 1 -1 3.0e3 .5 5. +2 1e-17 5e-18 -1e-30 1e19 1e300 -1e4932 1e4933 1e-5000 \
           123456789.123456789 0.000003814697265625 inf -Infinity nan 1e x  -0",
    ),
    ("K", "a b c"),
    ("L", "and OR xor not nand"),
    ("M", "0 1 -1 127 128 -129 65536 4611686018427387904 -4611686018427387904"),
    ("N", "0 0 1 2 3 7 8 9 21 300 -1 -1 -2 -9 -300 9223372036854775807 -9223372036854775807 x"),
    ("O", "0 1 2 7 8 13 40 #0 #2 -1 x"),
    ("P", "2 3"),
    ("T", "u1 i1 u8 i8 i13 u16 u63 i64 u64 i0 x"),
    ("U", "bit BIT byte x"),
    ("V", "1 -200 70000 5000000000  abcabba cbabac ohmytext \u{7ff}\u{7ff} \0\0"),
    ("W", "wrap sat SAT fail x"),
];

#[test]
#[ignore = "needs redis-server"]
fn replies_are_those_of_redis() {
    forms::compare(FORMS, &CHOICES);
}

#[test]
#[ignore = "needs redis-server"]
fn keys_move_from_redis_and_back_by_dump_and_restore() {
    // Up to this level, scores are printed with 17 digits, as in Redis 7.0.
    let (mut redis, server) = (Redis::start(), open_at(Level::TWELFTH, |_| {}));
    let (mut theirs, mut ours) = (redis.connect(), server.connect());
    let restore = |dumped: Vec<u8>| {
        let payload = redis_server::replies::bulk_content(&dumped).unwrap();
        request(&[b"restore", &b"copy"[..], b"0", payload, b"replace"])
    };
    let numbers = |count: u32| (0..count).map(|number| (number * number).to_string()).collect();
    for value in [String::new(), "-129".into(), "ab".repeat(50_000), numbers(40), numbers(9_000)] {
        theirs.call(&format!("set a {value}"));
        ours.send(&restore(theirs.call("dump a")));
        assert_eq!(ours.reply(), b"+OK\r\n");
        theirs.send(&restore(ours.call("dump copy")));
        assert_eq!(theirs.reply(), b"+OK\r\n");
        assert!(theirs.call("get copy") == theirs.call("get a"));
        assert!(ours.call("get copy") == theirs.call("get a"));
    }
    let integers = "0 127 128 -1 4095 -4096 4096 -70000 9000000 -5000000000";
    let texts = [1, 63, 64, 126, 4095, 4096, 16_377, 16_378, 16_379]
        .map(|length| format!("0.5 {}", "x".repeat(length)))
        .join(" ");
    let many = (0..2_000).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
    for members in ["1 -2", "inf a -0.1 b", integers, &texts, &many] {
        for (add, read) in [
            ("hset", "hgetall copy"),
            ("rpush", "lrange copy 0 -1"),
            ("sadd", "smembers copy"),
            ("zadd", "zrange copy 0 -1 withscores"),
            ("pfadd", "pfcount copy"),
        ] {
            theirs.call("del copy");
            theirs.call(&format!("{add} copy {members}"));
            let expected = forms::comparable(read, &theirs.call(read));
            ours.send(&restore(theirs.call("dump copy")));
            assert_eq!(ours.reply(), b"+OK\r\n");
            theirs.send(&restore(ours.call("dump copy")));
            assert_eq!(theirs.reply(), b"+OK\r\n");
            for reply in [ours.call(read), theirs.call(read)] {
                assert!(forms::comparable(read, &reply) == expected, "{add} {members:.40}");
            }
        }
    }
}
