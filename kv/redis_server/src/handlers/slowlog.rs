//! `SLOWLOG`: the latest commands that took long to execute at this node.

use store::reply;

use crate::connection_state::{Call, ConnectionState};

pub const HELP: &[&str] = &[
    "SLOWLOG <subcommand> [<argument>]",
    "GET [<count>]: the latest slow requests of this node; 10 by default, all for -1.",
    "LEN: how many are kept.",
    "RESET: forgets them.",
];

pub fn get(_: &mut ConnectionState, mut call: Call) {
    if call.arguments.len() > 1 {
        let text =
            "ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.";
        return reply::error(call.out, text);
    }
    let count = match call.arguments.next().map_or(Some(10), reply::parse_decimal) {
        Some(-1) => usize::MAX,
        Some(count @ 0..) => count as usize,
        _ => return reply::error(call.out, "ERR count should be greater than or equal to -1"),
    };
    let entries = &call.node.server.slowlog().entries;
    reply::array(call.out, count.min(entries.len()));
    for entry in entries.iter().take(count) {
        let sender = entry.sender.get().cloned().unwrap_or_default();
        reply::array(call.out, 6);
        for number in [entry.id, entry.unix_seconds, entry.command.took as i64] {
            reply::integer(call.out, number);
        }
        call.out.extend_from_slice(&entry.command.words);
        reply::bulk(call.out, sender.address.as_bytes());
        reply::bulk(call.out, sender.name.as_bytes());
    }
}

pub fn len(_: &mut ConnectionState, call: Call) {
    reply::count(call.out, call.node.server.slowlog().entries.len());
}

pub fn reset(_: &mut ConnectionState, call: Call) {
    call.node.server.slowlog().entries.clear();
    reply::ok(call.out);
}
