//! Random commands on streams and their groups, and blocking pops inside transactions. The replies
//! must be those of Redis. Nothing here depends on the time.

use crate::forms;

pub const STREAMS: &str = "hello P; del K; type K; set x V; copy K t replace; rename t s; xlen K; \
    xadd K NEW V V; xadd K NEW f V; xadd K NEW f V g V; xadd K NEW f V; xadd K T NEW f V; xadd K NEW f; \
    xadd K nomkstream NEW f V; xtrim K T; xtrim K T limit N; xdel K I I; xrange K B B; xrange K - + count N; \
    xrevrange K B B; xrevrange K + - count N; xsetid K 7-7 entriesadded 4000; \
    xread count N streams K K I I; xread streams K A; xread noack streams K I; \
    eval E 0 xread count 2 streams K 0; eval E 0 xrange K - + count 2";

pub const GROUPS: &str = "xgroup create K G A; xgroup create K G I mkstream entriesread N; xgroup setid K G A; \
    xgroup destroy K h; xgroup delconsumer K G C; \
    xreadgroup group G C count N streams K >; xreadgroup group G C count 2 streams K K > A; \
    xreadgroup group G C noack count 1 streams K >; xreadgroup group G C count N streams K I; \
    xack K G I I; xpending K G; xclaim K G C 0 I I O; xclaim K G C 9999999 I O; xclaim K G C x I; \
    xautoclaim K G C 0 B count N; xautoclaim K G C 0 - justid; xautoclaim K G C 9999999 - count 1";

/// What Redis 7.0 does otherwise. There, a consumer is made only when it gets an entry, and the
/// lag of a group is wrong after a trim.
pub const SINCE_7_0: &str = "xgroup createconsumer K G C; xinfo groups K; xsetid K I maxdeletedid I; \
    xread count N streams K K + I; xreadgroup group G C streams K +; \
    eval E 0 xread block 0 streams K A";

pub const POPS: &str = "multi; exec; rpush l V V V; zadd z N V 1 b; blpop none l S; brpop x l S; blpop l -1; \
    blmove l m D D S; brpoplpush m l S; blmpop S 2 none l D count N; bzpopmin none z S; bzpopmax z x; \
    bzmpop S 1 z D; publish V V; spublish V V; pubsub numsub V; pubsub numpat; pubsub channels V";

pub const CHOICES: &[(&str, &str)] = &[
    ("A", "$ > 0 0 3-1"),
    ("B", "- + - + 2 3-1 (3-1 (0-0 (18446744073709551615-18446744073709551615 5 (- x"),
    ("C", "a a b c"),
    ("D", "left RIGHT min MAX"),
    ("E", "return(redis.pcall(unpack(ARGV))) redis.setresp(3)return(redis.pcall(unpack(ARGV)))"),
    ("G", "g g g h"),
    ("I", "0 1 1-1 2 2-1 3 3-1 3-2 4 5 5-1 6-3 7 - 1-x"),
    ("K", "s s s s s s s s s t x none"),
    ("N", "0 1 1 2 3 70 -1 x"),
    ("NEW", "1-* 2-* 3-* 3-* 4-* 5-* 5-* 6-* 7-* 7-* 3-1 0-0 0-* 6 x"),
    ("O", "NOTHING NOTHING force justid force,justid retrycount,N lastid,I x"),
    ("P", "2 3"),
    ("S", "0.001"),
    // In Redis, a deleted entry keeps its block from a trim with `MINID ~`.
    ("T", "maxlen,N maxlen,=,5 maxlen,~,N minid,I minid,~,8 maxlen,1,minid,1"),
    ("V", "1 2 -5 a b "),
];

#[test]
#[ignore = "needs redis-server"]
fn replies_about_streams_are_those_of_redis() {
    // Later versions have other words for the last error.
    forms::compare(&[STREAMS, GROUPS, "xread streams K K I"].join("; "), CHOICES);
}

#[test]
#[ignore = "needs redis-server"]
fn replies_of_blocking_pops_are_those_of_redis() {
    forms::compare(&format!("{POPS}; rpush l MANY; set x V"), CHOICES);
}
