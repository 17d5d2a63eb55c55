//! `SLOWLOG`: the latest requests that took long at this node.

use store::reply;

use crate::state::{Call, ConnectionState};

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
    let entries = &call.node.server.slowlog.borrow().entries;
    reply::array(call.out, count.min(entries.len()));
    entries.iter().take(count).for_each(|entry| call.out.extend_from_slice(entry));
}

pub fn len(_: &mut ConnectionState, call: Call) {
    reply::count(call.out, call.node.server.slowlog.borrow().entries.len());
}

pub fn reset(_: &mut ConnectionState, call: Call) {
    call.node.server.slowlog.borrow_mut().entries.clear();
    reply::ok(call.out);
}
