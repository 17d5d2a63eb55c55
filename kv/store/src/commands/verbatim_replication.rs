//! The commands that a replica gets as they came, since they do the same in every Redis from 6.2 on.
//! Others state their changes in their handlers, or send the keys that they have changed.

use crate::keyspace::replica_effects::Statement;
use crate::protocol::arguments::Arguments;
use crate::types::export_target::Target;

/// Returns what replicas are told of a command that has not failed.
#[cold]
pub fn of<'a>(name: &'a str, arguments: Arguments<'a>) -> Option<Statement<'a>> {
    let mut rest = arguments.clone();
    let key = rest.shift();
    let (name, count) = match name {
        "lpush"
        | "rpush"
        | "lpushx"
        | "rpushx"
        | "lpop"
        | "rpop"
        | "lmove"
        | "rpoplpush"
        | "linsert"
        | "lset"
        | "lrem"
        | "ltrim"
        | "sadd"
        | "srem"
        | "smove"
        | "zrem"
        | "hset"
        | "hmset"
        | "rename"
        | "renamenx"
        | "move"
        | "copy"
        | "xdel"
        | "xack"
        | "xgroup|destroy"
        | "xgroup|createconsumer"
        | "xgroup|delconsumer" => (name, arguments.len()),
        // They go without the letter and the time of their waiting.
        "blmove" | "brpoplpush" => (&name[1..], arguments.len() - 1),
        // A replica may hold the field although it has expired.
        "hsetnx" | "hincrby" | "hincrbyfloat" | "hdel" => {
            let fields = rest.first(if name == "hdel" { rest.len() } else { 1 });
            return Some(Statement::Fields(key, fields));
        }
        "publish" => return Some(Statement::Message(name, arguments, Target::Redis62)),
        "spublish" => return Some(Statement::Message(name, arguments, Target::Redis70)),
        _ => return None,
    };
    Some(Statement::Verbatim(name, arguments.first(count)))
}
