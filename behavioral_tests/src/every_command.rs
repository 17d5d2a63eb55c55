//! A load with every command of the store, for tests that change a cluster meanwhile. A command
//! without an example here is an error, so that none is forgotten.

use testbed::load::{Mix, Plan};

/// Only a few keys, so that commands affect each other.
const KEYS: [&str; 5] = ["a", "b", "c", "counter", "text"];

/// Examples of every command: `K` stands for a key, `N` for a small number, `T` for a time in the
/// far future in seconds, and `M` for one in milliseconds. A command with two examples is drawn
/// twice as often.
const EXAMPLES: &[&str] = &[
    "acl deluser K",
    "acl setuser K on +@read",
    "append K N",
    "bitcount K",
    "bitfield K incrby u8 N N",
    "bitfield_ro K get u8 N",
    "bitop xor K K K",
    "bitpos K 1",
    "copy K K db 1 replace",
    "dbsize",
    "decr counter",
    "decrby counter N",
    "del K K",
    "dump K",
    "eval return(redis.call('set',KEYS[1],math.random(99))) 1 K",
    "eval_ro return(redis.call('get',KEYS[1])) 1 K",
    "evalsha c77382aa965ed715a9230ae8a1d2409e254c2b00 1 K",
    "evalsha_ro c77382aa965ed715a9230ae8a1d2409e254c2b00 1 K",
    "exists K K",
    "expire K 100000",
    "expire K N nx",
    "expireat K T",
    "expireat K T gt",
    "expiretime K",
    "fcall first 1 K",
    "fcall_ro first 1 K",
    "flushall",
    "flushdb",
    "function flush",
    "function load #!lua\tname=keys\nredis.register_function('first',function(k)return(k[1])end)",
    "geoadd g N N K",
    "geodist g K K",
    "geohash g K",
    "geopos g K",
    "georadius g N N 2000 km store near",
    "georadius_ro g N N 2000 km",
    "georadiusbymember g K 2000 km",
    "georadiusbymember_ro g K 2000 km",
    "geosearch g frommember K byradius 2000 km",
    "geosearchstore near g frommember K bybox 3000 2000 km storedist",
    "get K",
    "getbit K N",
    "getdel K",
    "getex K persist",
    "getex K px N",
    "getex K exat T",
    "getrange K 0 N",
    "getset K N",
    "hdel h N",
    "hexists h N",
    "hget h N",
    "hgetall h",
    "hincrby h N N",
    "hincrbyfloat h N 0.1",
    "hkeys h",
    "hlen h",
    "hmget h N N",
    "hmset h N N",
    "hrandfield h N",
    "hscan h 0",
    "hset h N N N N",
    "hsetnx h N N",
    "hstrlen h N",
    "hvals h",
    "incr counter",
    "incrby counter N",
    "incrbyfloat K 0.1",
    "keys *",
    "lcs K K",
    "lindex l N",
    "linsert l before N N",
    "llen l",
    "lmove l m left right",
    "lmpop 2 m l left",
    "lpop l",
    "lpos l N",
    "lpush l N N N",
    "lpushx l N",
    "lrange l 0 N",
    "lrem l 0 N",
    "lset l 0 N",
    "ltrim l 0 N",
    "memory usage K",
    "mget K K K",
    "move K 1",
    "mset K N K N",
    "msetnx K N K N",
    "object encoding K",
    "persist K",
    "pexpire K 100000000",
    "pexpire K N",
    "pexpireat K M",
    "pexpiretime K",
    "pfadd p N",
    "pfcount p q",
    "pfmerge q p",
    "psetex K 100000000 N",
    "pttl K",
    "randomkey",
    "rename K K",
    "renamenx K K",
    "restore K 0 N",
    "rpop l",
    "rpoplpush l l",
    "rpush l N N N",
    "rpushx l N",
    "sadd s N N N",
    "scan 0",
    "scard s",
    "script load return(redis.call('get',KEYS[1]))",
    "sdiff s t",
    "sdiffstore t s t",
    "set K N",
    "set K N ex 100000 nx get",
    "set K N pxat M",
    "set K N keepttl",
    "setbit K N 1",
    "setex K 100000 N",
    "setnx K N",
    "setrange K N N",
    "sinter s t",
    "sintercard 2 s t",
    "sinterstore t s t",
    "sismember s N",
    "smembers s",
    "smismember s N N",
    "smove s t N",
    "sort s store m",
    "sort_ro l",
    "spop s",
    "srandmember s N",
    "srem s N",
    "sscan s 0",
    "strlen K",
    "substr K 0 N",
    "sunion s t",
    "sunionstore t s t",
    "swapdb 0 1",
    "touch K",
    "ttl K",
    "type K",
    "unlink K",
    "zadd z N N N N N N N N",
    "zcard z",
    "zcount z N N",
    "zdiff 2 z s",
    "zdiffstore y 2 z s",
    "zincrby z 0.1 N",
    "zinter 2 z s",
    "zintercard 2 z s",
    "zinterstore y 2 z s",
    "zlexcount z - +",
    "zmpop 2 y z min",
    "zmscore z N N",
    "zpopmax z",
    "zpopmin z",
    "zrandmember z N",
    "zrange z 0 N",
    "zrangebylex z - +",
    "zrangebyscore z N N",
    "zrangestore y z 0 N",
    "zrank z N",
    "zrem z N",
    "zremrangebylex y [2 [3",
    "zremrangebyrank z N N",
    "zremrangebyscore y N N",
    "zrevrange z 0 N",
    "zrevrangebylex z + -",
    "zrevrangebyscore z N N",
    "zrevrank z N",
    "zscan z 0",
    "zscore z N",
    "zunion 2 z s",
    "zunionstore y 2 z s",
];

/// Commands that would leave little data to compare if they were as frequent as the others.
const SELDOM: [&str; 2] = ["flushall", "flushdb"];
/// One in this many draws of a [`SELDOM`] command is used.
const SELDOM_TAKEN: usize = 20;

/// Returns a load of all commands. `seed` decides which of them are drawn.
pub fn plan(clients: usize, seed: u64) -> Plan {
    Plan { clients, any: Some(draw), seed: seed * 1000, ..Plan::new(Mix::Everything, "", 1) }
}

fn draw(below: &mut dyn FnMut(usize) -> usize) -> Vec<Vec<u8>> {
    let mut example = EXAMPLES[below(EXAMPLES.len())];
    while SELDOM.contains(&example) && below(SELDOM_TAKEN) > 0 {
        example = EXAMPLES[below(EXAMPLES.len())];
    }
    let word = |word| match word {
        "K" => KEYS[below(KEYS.len())].to_owned(),
        "N" => (1 + below(50)).to_string(),
        "T" => (4_000_000_000 + below(1_000_000)).to_string(),
        "M" => (4_000_000_000_000 + below(1_000_000_000)).to_string(),
        word => word.to_owned(),
    };
    example.split(' ').map(word).map(String::into_bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::EXAMPLES;

    #[test]
    fn every_command_of_the_store_has_an_example() {
        for command in store::commands::all() {
            let is_given = |example: &&str| example.split(' ').next() == Some(command.name);
            assert!(EXAMPLES.iter().any(is_given), "{} has no example", command.name);
        }
    }
}
