//! Puts a slow batch into the slow log. Must never put a password there.

use states::Micros;
use store::arguments::Arguments;
use store::categories::FAST;
use store::reply;

use super::requests::Pipeline;
use crate::server::RedisServer;
use crate::server::adjustable::{SLOWLOG_LENGTH, SLOWLOG_THRESHOLD};
use crate::server::roster::Client;
use crate::slot::Slot;

/// Maximum number of words in an entry.
const MOST_WORDS: usize = 32;
/// Maximum number of bytes that are kept of a word.
const LONGEST_WORD: usize = 128;
/// Commands whose arguments may be passwords, or requests with passwords.
const SECRET: [&str; 5] = ["auth", "hello", "acl|", "config|set", "command|getkeys"];

/// Records a batch if it was slow. Its requests took their time together, so one stands for all,
/// unless all are asked for.
pub fn note(server: &RedisServer, client: &Client, requests: &Pipeline, took: Micros) {
    let threshold = server.adjustable.get(SLOWLOG_THRESHOLD);
    if !(0..=took.0 as i64).contains(&threshold) {
        return;
    }
    // Requests that were not executed are left out: a mistyped `AUTH` is one.
    let executed = requests.slots().filter(|(slot, _)| slot.name().is_some());
    let most = server.adjustable.get(SLOWLOG_LENGTH) as usize;
    let add = |request| {
        server.slowlog.borrow_mut().add(most, |entry| {
            reply::integer(entry, server.unix_seconds());
            reply::integer(entry, took.0 as i64);
            put_words(request, entry);
            reply::bulk(entry, client.address.as_bytes());
            reply::bulk(entry, client.name.borrow().as_bytes());
        });
    };
    let speed = |(slot, _): &(Slot, &[u8])| match slot {
        Slot::Store(command) => u8::from(command.stated.meets(FAST)),
        Slot::Own(_) => 2,
        _ => 0,
    };
    if threshold == 0 {
        executed.for_each(add);
    } else if let Some(suspect) = executed.min_by_key(speed) {
        add(suspect);
    }
}

/// Returns how many of a request's first words are sure to be no password.
pub fn harmless_words(slot: Slot) -> usize {
    let name = slot.name().unwrap_or_default();
    let is_secret = slot.changes_users() || SECRET.iter().any(|secret| name.starts_with(secret));
    if is_secret { name.split('|').count() } else { usize::MAX }
}

fn put_words((slot, request): (Slot, &[u8]), out: &mut Vec<u8>) {
    let words = Arguments::again(request);
    let (count, shown) = (words.len(), harmless_words(slot));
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
