//! Random commands on hashes, lists, sets, sorted sets, places and HyperLogLogs, small and large,
//! also on keys of other types and with wrong numbers. The replies must be those of Redis.

use crate::forms;

const ANY_TYPE: &str = "hello P; multi; exec; exec; exec; watch K; del K; del K K; type K; set x V; \
    copy K x replace; rename x y; pexpireat K 4000000000000; pexpiretime K; get K; mget K K; strlen K; \
    set x V get; getset x V; getdel K; getex K; append x V; incrby x N; incrbyfloat x F; setnx x V; \
    getrange K N N; setrange x 0 V; getbit K N; setbit x 7 1; bitcount K; bitpos K 1; bitop or x K K; \
    bitfield K get u8 0; bitfield_ro K get u8 0; lcs K K; eval E 0 zrange Z 0 2 withscores; \
    eval E 0 zpopmin Z 1; eval E 0 zscore Z V; eval E 0 lpop L N";

const HASHES: &str = "hset H V V; hset H V V V; hmset H V V V V; hset h2 MANY; hsetnx H V V; hdel H V V; \
    hdel H MANY; hincrby H V N; hincrbyfloat H V F; hget H V; hmget H V V; hstrlen H V; hexists H V; hlen H; \
    hgetall H; hkeys H; hvals H; hset one a V; hrandfield one; hrandfield one C W; hscan one 0 match V; \
    hscan one 0 count N; hscan one x; hscan one 0 type hash; hrandfield K 0";

const LISTS: &str = "lpush L V V V; rpush L V V V; rpush l2 MANY; lpushx L V; rpushx L V V; lpop L; rpop L; \
    lpop L N; rpop L N; lpop L 1 1; lmpop C L L D; lmpop 2 L L D count N; lmove L L D D; rpoplpush L L; \
    linsert L before V V; linsert L AFTER V V; linsert L x V V; lset L N V; lrem L N V; ltrim L N N; llen L; \
    lindex L N; lrange L N N; lrange L 0 -1; lpos L V; lpos L V rank C count N; lpos L V rank C maxlen N; \
    sort L O O; sort_ro Z O O; sort S alpha limit N N; sort s2 by nosort store l2; sort l1 by nosort O O; \
    sort z1 by nosort O O; sort S by w* O; set w1 C; set w2 C";

const SETS: &str = "sadd S V V V; sadd s2 MANY; srem S V V; srem S MANY; smove S S V; scard S; sismember S V; \
    smismember S V V; smembers S; sunion S S; sinter S S; sdiff S S S; sintercard C S S; \
    sintercard 2 S S limit N; sunionstore S S S; sinterstore S S S; sdiffstore S S S; sadd single 1; \
    sadd single 1; spop single; spop single N; spop K 0; srandmember single; srandmember single C W; \
    sscan single 0";

const SORTED_SETS: &str = "zadd Z F V F V; zadd Z FRACTION V 1 V 2 V; zadd Z A A F V; zadd Z A F V F V; zadd Z A F; \
    zadd z2 MANY; zincrby Z F V; zrem Z V V; zrem Z MANY; zpopmin Z; zpopmax Z N; zmpop C Z Z D; \
    zmpop 2 Z Z D count N; zcard Z; zscore Z V; zmscore Z V V; zrank Z V; zrevrank Z V; zrange Z N N R R; \
    zrange Z 0 -1 withscores; zrevrange Z N N R; zrange Z B B byscore R R; zrangebyscore Z B B R R; \
    zrevrangebyscore Z B B R; zcount Z B B; zrangestore Z Z N N R; zrangestore Z Z B B byscore R; \
    zremrangebyrank Z N N; zremrangebyscore Z B B; zadd words 0 V 0 V 0 V; zrange words X X bylex R; \
    zrangebylex words X X R; zrevrangebylex words X X R; zlexcount words X X; zremrangebylex words X X; \
    zunion 2 Z Z U U; zinter 2 Z Z U U; zinter C Z S U; zdiff 2 Z S U; zintercard C Z Z U; \
    zunionstore Z 2 Z S U; zinterstore Z 2 Z Z U; zdiffstore Z C Z Z; zadd lone F a; zrandmember lone; \
    zrandmember lone C W; zscan lone 0";

const OTHERS: &str = "geoadd g FRACTION FRACTION V; geoadd g A FRACTION FRACTION V; geoadd edge F F V; \
    geopos edge V V; geohash g V V; geodist g V V M; geopos l1 V; georadius g FRACTION FRACTION Q M asc G; \
    georadius_ro g F F Q km desc G; georadiusbymember g V Q M asc G G; georadiusbymember_ro none V Q M G; \
    GEOSEARCH g frommember V bybox Q Q M asc G G; GEOSEARCH g fromlonlat FRACTION 9 byradius Q M desc G; \
    GEOSEARCH g byradius 1 m asc G; GEOSEARCHSTORE near g frommember V byradius Q km G; zrange near 0 -1; \
    pfadd p V FRACTION; pfadd q V; pfadd r MANY; pfadd p; pfcount p; pfcount q r; pfcount p K; pfmerge r p q; \
    command getkeys zunionstore a 2 b c; command getkeys lmpop 2 a b left; \
    command getkeys sort a get store store b; command getkeys georadius a 1 1 1 m store b";

pub const ALL: [&str; 6] = [ANY_TYPE, HASHES, LISTS, SETS, SORTED_SETS, OTHERS];

pub const CHOICES: &[(&str, &str)] = &[
    ("A", "nx xx gt lt ch INCR NOTHING"),
    ("B", "-inf +inf -inf inf 0 (0 1 (1 2 (2.5 400 (500 1e999 ( nan x"),
    ("C", "0 1 2 2 2 3 -1 -3 x"),
    ("D", "left RIGHT min MAX"),
    ("E", "return(redis.pcall(unpack(ARGV))) redis.setresp(3)return(redis.pcall(unpack(ARGV)))"),
    (
        "F",
        "0 1 2 2.5 -1 0.1 .5 +3 1e-7 1e17 1e300 180 -180 85.05112878 inf -inf nan 1e999 1e-999 x ",
    ),
    ("G", "withdist withhash withcoord count,C store,near storedist NOTHING"),
    ("H", "h1 h1 h1 h2 h2 h2 x"),
    ("K", "h1 h2 l1 l2 s1 s2 z1 z2 x y none"),
    ("L", "l1 l1 l1 l2 l2 l2 x"),
    ("M", "km km KM mi m ft x"),
    ("N", "0 0 1 1 2 3 70 300 -1 -1 -2 -3 -200 9223372036854775807 -9223372036854775807 1.0 x"),
    ("O", "desc desc limit,N,N get,# get,w* get,h*->a store,l1 NOTHING x"),
    ("P", "2 3"),
    ("Q", "0 500 1500 3000 3000 -1 x"),
    ("R", "rev withscores limit,N,N limit,1,2 NOTHING NOTHING limit"),
    ("S", "s1 s1 s1 s2 s2 s2 x"),
    (
        "U",
        "weights,F,F aggregate,min aggregate,MAX aggregate,x withscores withscores limit,N NOTHING",
    ),
    ("V", "1 1 2 2 3 10 -5 500 2.5 a b "),
    ("W", "withvalues withscores NOTHING"),
    ("X", "- + - + [1 (1 [a (b [ x"),
    ("Z", "z1 z1 z1 z2 z2 z2 x"),
];

#[test]
#[ignore = "needs redis-server"]
fn replies_are_those_of_redis() {
    forms::compare_with_old_scores(&ALL.join("; "), CHOICES);
}
