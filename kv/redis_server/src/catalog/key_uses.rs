//! What commands do with their keys, in the words of Redis's key specifications.

use store::arguments::Arguments;

use super::rows::Row;

/// The flags of a key.
pub type Use = &'static [&'static str];

pub const READS: Use = &["RO", "access"];
const CHANGES: Use = &["RW", "access", "update"];
const UPDATES: Use = &["RW", "update"];
const INSERTS: Use = &["RW", "insert"];
const TAKES: Use = &["RW", "access", "delete"];
const REPLACES: Use = &["OW", "update"];
const CREATES: Use = &["OW", "insert"];

/// Commands that treat all their keys alike, but neither as [`READS`] nor as [`CHANGES`].
const ALIKE: &[(Use, &str)] = &[
    (&["RO"], "exists touch type watch strlen hexists hlen hstrlen llen scard sismember zcard"),
    (&["RO"], "object|encoding object|freq object|idletime object|refcount memory|usage"),
    (&["RM", "delete"], "del unlink"),
    (&["RW", "delete"], "hdel lrem ltrim srem"),
    (&["RW", "delete"], "zrem zremrangebylex zremrangebyrank zremrangebyscore"),
    (&["RW", "access", "update", "variable_flags"], "set bitfield"),
    (&["RW", "access"], "pfcount"),
    (UPDATES, "expire expireat pexpire pexpireat persist setrange hset hmset lset zadd geoadd"),
    (INSERTS, "append hsetnx linsert lpush lpushx rpush rpushx sadd pfadd"),
    (TAKES, "getdel lpop rpop lmpop spop zpopmin zpopmax zmpop"),
    (REPLACES, "mset setex psetex restore"),
    (CREATES, "setnx msetnx"),
];

/// Commands that treat their first key in one way, and the others in another.
const UNLIKE: &[(Use, Use, &str)] = &[
    (REPLACES, READS, "bitop sdiffstore sunionstore geosearchstore"),
    (REPLACES, READS, "zdiffstore zinterstore zunionstore zrangestore"),
    (UPDATES, READS, "sinterstore"),
    (&["RW", "access", "insert"], READS, "pfmerge"),
    (READS, REPLACES, "copy sort georadius georadiusbymember"),
    (TAKES, INSERTS, "lmove rpoplpush smove"),
    (TAKES, REPLACES, "rename"),
    (TAKES, CREATES, "renamenx"),
];

/// Returns what a command may do with its first key, and with the others.
pub fn of(row: &Row) -> (Use, Use) {
    let usual = if row.is_write { CHANGES } else { READS };
    let alike = ALIKE.iter().map(|&(all, names)| (all, all, names));
    let listed = alike.chain(UNLIKE.iter().copied()).find(|(.., names)| row.is_among(names));
    listed.map_or((usual, usual), |(first, others, _)| (first, others))
}

/// Like [`of`], for one request with these arguments after the name.
pub fn of_request(row: &Row, arguments: Arguments) -> (Use, Use) {
    let has = |option: &[u8], skipped| {
        arguments.clone().skip(skipped).any(|word| word.eq_ignore_ascii_case(option))
    };
    let only = match row.name {
        "set" if has(b"get", 2) => CHANGES,
        "set" => REPLACES,
        "bitfield" if has(b"set", 1) || has(b"incrby", 1) => CHANGES,
        "bitfield" => READS,
        _ => return of(row),
    };
    (only, only)
}
