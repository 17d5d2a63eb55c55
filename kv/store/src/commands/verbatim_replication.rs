//! The commands that are forwarded to Redis replicas unchanged, because they behave the same in
//! every Redis from 6.2 on. Other commands describe their changes in their handlers, or the changed
//! keys are sent in full.

use crate::keyspace::replica_effects::ReplicaEffect;
use crate::protocol::arguments::Arguments;
use crate::types::export_target::Target;

/// Returns what to send to replicas for a successful command, or `None` if it is not forwarded.
#[cold]
pub fn statement_for<'a>(name: &'a str, arguments: Arguments<'a>) -> Option<ReplicaEffect<'a>> {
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
        // Forward the non-blocking form, by dropping the leading `b` and the timeout.
        "blmove" | "brpoplpush" => (&name[1..], arguments.len() - 1),
        // Send the resulting fields instead of the command, because a replica may still hold a
        // field that has expired here.
        "hsetnx" | "hincrby" | "hincrbyfloat" | "hdel" => {
            let fields = rest.first(if name == "hdel" { rest.len() } else { 1 });
            return Some(ReplicaEffect::Fields(key, fields));
        }
        "publish" => return Some(ReplicaEffect::Message(name, arguments, Target::Redis62)),
        "spublish" => return Some(ReplicaEffect::Message(name, arguments, Target::Redis70)),
        _ => return None,
    };
    Some(ReplicaEffect::Verbatim(name, arguments.first(count)))
}
