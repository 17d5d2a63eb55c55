//! A dump, which is a list of requests, recreates the keys.

use messages::{Level, LogIndex, LogTime};
use servers::machine::{Applied, StateMachine};
use store::dump::write;
use store::internals::{set_time, view};
use store::{Store, arguments};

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
    set_time(&mut store, LogTime(3_000));
    let mut dump = Vec::new();
    assert_eq!(write(&store, &mut dump).expect("memory"), 5, "one has expired");
    let mut again = load(&dump, 3_000);
    assert_eq!(again.len(), 5);
    for key in view(&store).sorted_keys(|_| true) {
        let (one, other) =
            (view(&store).pair(key).expect("there"), view(&again).pair(key).expect("there"));
        assert!(one.as_string() == other.as_string() && one.deadline() == other.deadline());
    }
    let late = load(&dump, 6_000_000);
    assert_eq!(view(&late).sorted_keys(|key| key == b"until"), [b""; 0], "it has expired");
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
