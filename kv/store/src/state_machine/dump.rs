//! A store as Redis commands, as `redis-cli --pipe` sends them to any store. Executed in order they
//! make the same keys, values and times to live. Must never write a request that a server with
//! the default limits refuses, unless a single element of a collection needs that.

use std::io::{self, Write};

use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::memory::deadline::{Clock, Deadline};
use crate::protocol::reply;
use crate::protocol::scope::DATABASES;

/// Maximum size of a string in one request, in bytes. The rest of a longer one is appended.
const CHUNK: usize = 512 << 10;

/// Writes the keys in order, without those that have expired, and then the libraries of functions.
/// Returns the number of keys.
///
/// # Errors
/// If `out` fails.
pub fn write(store: &Store, out: &mut impl Write) -> io::Result<usize> {
    let (mut requests, mut count) = (Vec::new(), 0);
    for number in 0..DATABASES {
        let view = store.view().of_database(number);
        let keys = view.sorted_keys(|_| true);
        if number > 0 && !keys.is_empty() {
            reply::request(&mut requests, &[b"SELECT", number.to_string().as_bytes()]);
        }
        for pair in keys.iter().filter_map(|key| view.pair(key)) {
            self::requests(pair, store.state.now, &mut |words| {
                reply::request(&mut requests, words)
            });
            out.write_all(&requests)?;
            requests.clear();
        }
        count += keys.len();
    }
    for source in store.state.scripts.libraries.sources() {
        reply::request(&mut requests, &[b"FUNCTION", b"LOAD", b"REPLACE", source]);
    }
    out.write_all(&requests)?;
    Ok(count)
}

/// States the requests that make a key.
pub(super) fn requests(pair: &Pair, now: Clock, put: &mut dyn FnMut(&[&[u8]])) {
    let on_wall = |deadline: Deadline| deadline.moment().on_wall(now).to_string();
    let mut until = pair.deadline().map(on_wall);
    // A long key leaves less room for the value.
    let room = CHUNK.saturating_sub(pair.key().len()).max(1 << 10);
    pair.value().requests(room, now, &mut until, put);
    // Last, since to append to a key that has expired meanwhile would make it anew, with a part.
    if let Some(until) = until {
        put(&[b"PEXPIREAT", pair.key(), until.as_bytes()]);
    }
}

#[cfg(test)]
mod tests {
    use machine::{Applied, StateMachine};
    use messages::{Level, LogIndex, LogTime};

    use super::*;
    use crate::arguments;

    fn run(store: &mut Store, time: u64, words: &[&[u8]]) -> Vec<u8> {
        let at = Applied { index: LogIndex(1), place: 0, time: LogTime(time) };
        let mut reply = Vec::new();
        store.advance(at);
        store.apply(at, &arguments::encode(words.to_vec()), &mut reply);
        reply
    }

    /// Executes a dump in an empty store.
    fn load(mut dump: &[u8], time: u64) -> Store {
        let mut store = Store::new();
        let mut number = |kind: u8| {
            let end = dump.iter().position(|byte| *byte == b'\n')?;
            assert_eq!(dump[0], kind);
            let number = str::from_utf8(&dump[1..end - 1]).ok()?.parse::<usize>().ok()?;
            dump = &dump[end + 1..];
            if kind == b'*' {
                return Some((number, &[][..]));
            }
            let word = &dump[..number];
            dump = &dump[number + 2..];
            Some((number, word))
        };
        while let Some((count, _)) = number(b'*') {
            let words: Vec<&[u8]> = (0..count).filter_map(|_| Some(number(b'$')?.1)).collect();
            assert!(words.iter().map(|word| word.len()).sum::<usize>() < (1 << 20) - 100);
            let reply = run(&mut store, time, &words);
            assert_ne!(reply.first(), Some(&b'-'), "{}", reply.escape_ascii());
        }
        store
    }

    #[test]
    fn a_dump_makes_the_same_keys_strings_and_times_to_live() {
        let mut store = Store::new();
        let long: Vec<u8> = (0..3_000_000_u32).map(|number| (number % 251) as u8).collect();
        run(&mut store, 1_000, &[b"SET", b"a\r\n\0\xff", b"\r\n$3\r\n"]);
        run(&mut store, 1_000, &[b"SET", b"empty", b""]);
        run(&mut store, 1_000, &[b"SET", b"until", b"1", b"PX", b"5000"]);
        run(&mut store, 1_000, &[b"SET", b"gone", b"1", b"PX", b"1"]);
        run(&mut store, 1_000, &[b"SET", b"long", &long, b"EX", b"7"]);
        run(&mut store, 1_000, &[b"SET", &long[..900_000], b"1"]);
        store.state.now.time = LogTime(3_000);
        let mut dump = Vec::new();
        assert_eq!(write(&store, &mut dump).expect("memory"), 5, "one has expired");
        let mut again = load(&dump, 3_000);
        assert_eq!(again.len(), 5);
        for key in store.view().sorted_keys(|_| true) {
            let (one, other) = (store.pair(key).expect("there"), again.pair(key).expect("there"));
            assert!(one.as_string() == other.as_string() && one.deadline() == other.deadline());
        }
        let late = load(&dump, 6_000_000);
        assert_eq!(late.view().sorted_keys(|key| key == b"until"), [b""; 0], "it has expired");
        assert_eq!(run(&mut again, 9_000_000, &[b"EXISTS", b"long"]), b":0\r\n");
    }

    /// Times to live that follow the log time are written by the wall clocks.
    #[test]
    fn times_are_those_of_the_wall_clocks() {
        let mut store = Store::new();
        store.raise_level(Level::NINTH);
        let at = Applied { index: LogIndex(1), place: 0, time: LogTime(1_000_000) };
        store.advance(at);
        store.on_wall_time(at, 5_000_000);
        run(&mut store, 1_000_000, &[b"SET", b"k", b"v", b"PX", b"100"]);
        run(&mut store, 1_000_000, &[b"SET", b"l", b"v", b"PXAT", b"5200"]);
        let mut dump = Vec::new();
        write(&store, &mut dump).expect("memory");
        let text = String::from_utf8(dump).expect("text");
        assert!(text.contains("\r\n5100\r\n") && text.contains("\r\n5200\r\n"), "{text}");
    }
}
