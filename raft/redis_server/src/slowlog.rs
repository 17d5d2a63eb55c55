//! `SLOWLOG`: the latest requests that took long at this node. Must never hold a password.

use std::collections::VecDeque;

use states::Micros;
use store::arguments::Arguments;
use store::categories::FAST;
use store::reply;

use super::RedisServer;
use super::adjustable::{SLOWLOG_LENGTH, SLOWLOG_THRESHOLD};
use super::requests::Requests;
use super::roster::Client;
use super::slot::Slot;
use super::state::{Call, ConnectionState};

pub const HELP: &[&str] = &[
    "SLOWLOG <subcommand> [<argument>]",
    "GET [<count>]: the latest slow requests of this node; 10 by default, all for -1.",
    "LEN: how many are kept.",
    "RESET: forgets them.",
];

/// Maximum number of words in an entry.
const MOST_WORDS: usize = 32;
/// Maximum number of bytes that are kept of a word.
const LONGEST_WORD: usize = 128;
/// Commands whose arguments may be passwords, or requests with passwords.
const SECRET: [&str; 5] = ["auth", "hello", "acl|", "config|set", "command|getkeys"];

#[derive(Default)]
pub struct SlowLog {
    /// Encoded as replies, newest first.
    entries: VecDeque<Vec<u8>>,
    next_id: i64,
}

/// Records a batch if it was slow. Its requests took their time together, so one stands for all,
/// unless all are asked for.
pub fn note(server: &RedisServer, client: &Client, requests: &Requests, took: Micros) {
    let threshold = server.adjustable.get(SLOWLOG_THRESHOLD);
    if !(0..=took.0 as i64).contains(&threshold) {
        return;
    }
    // Requests that were not executed are left out: a mistyped `AUTH` is one.
    let executed = requests.slots().filter(|(slot, _)| slot.name().is_some());
    let add = |request| server.slowlog.borrow_mut().add(server, client, request, took);
    let speed = |(slot, _): &(Slot, &[u8])| match slot {
        Slot::Store(command) => u8::from(command.marks.meets(FAST)),
        Slot::Own(_) => 2,
        _ => 0,
    };
    if threshold == 0 {
        executed.for_each(add);
    } else if let Some(suspect) = executed.min_by_key(speed) {
        add(suspect);
    }
}

impl SlowLog {
    fn add(&mut self, server: &RedisServer, client: &Client, request: (Slot, &[u8]), took: Micros) {
        let most = server.adjustable.get(SLOWLOG_LENGTH) as usize;
        let oldest = if self.entries.len() >= most { self.entries.pop_back() } else { None };
        let mut entry = oldest.unwrap_or_default();
        entry.clear();
        reply::array(&mut entry, 6);
        reply::integer(&mut entry, self.next_id);
        reply::integer(&mut entry, server.unix_seconds());
        reply::integer(&mut entry, took.0 as i64);
        put_words(request, &mut entry);
        reply::bulk(&mut entry, client.address.as_bytes());
        reply::bulk(&mut entry, client.name.borrow().as_bytes());
        self.next_id += 1;
        self.entries.push_front(entry);
        self.entries.truncate(most);
    }
}

fn put_words((slot, request): (Slot, &[u8]), out: &mut Vec<u8>) {
    let (name, words) = (slot.name().unwrap_or_default(), Arguments::again(request));
    let is_secret = slot.changes_users() || SECRET.iter().any(|secret| name.starts_with(secret));
    let count = words.len();
    let shown = if is_secret { name.split('|').count() } else { count };
    reply::array(out, count.min(MOST_WORDS));
    for (number, word) in words.take(MOST_WORDS).enumerate() {
        if number + 1 == MOST_WORDS && count > MOST_WORDS {
            reply::bulk(out, format!("... ({} more arguments)", count - number).as_bytes());
        } else if number >= shown {
            reply::bulk(out, b"(redacted)");
        } else if word.len() > LONGEST_WORD {
            let rest = format!("... ({} more bytes)", word.len() - LONGEST_WORD);
            reply::bulk(out, &[&word[..LONGEST_WORD], rest.as_bytes()].concat());
        } else {
            reply::bulk(out, word);
        }
    }
}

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
