//! The reader of Redis's files, and `RESTORE`, which shares its decoder. They never panic, and take
//! no memory for bytes that a length only claims. A file gives the same however it is divided, and
//! its requests make the keys that go directly into a new store. What level 9 restores, level 10
//! restores alike, and it can be dumped and restored again.

use std::io::{BufReader, Read, Write};

use messages::{Level, LogIndex, LogTime};
use migration::files::{self, AllowedDrops, Files};
use redis_server::replies::bulk_content;
use servers::machine::{Applied, StateMachine};
use store::Store;
use store::arguments::{self, Arguments};

use super::{Choices, Marks, Target, within};

/// The property of the reader.
pub const TARGET: Target = Target {
    name: "redis_files",
    check,
    marks: &[
        "SET",
        "HSET",
        "RPUSH",
        "SADD",
        "ZADD",
        "XCLAIM",
        "HPEXPIREAT",
        "FUNCTION",
        "commands",
        "dropped",
        "truncated",
        "damaged",
        "checksum",
        "newer",
        "--drop",
        "restored at level 9",
        "restored at level 10",
        "not restored",
    ],
    longest: 300,
};

const AT: Applied = Applied { index: LogIndex(1), place: 0, time: LogTime(1) };

/// Returns a payload of `DUMP` with this type and value.
pub fn sealed(typed: &[u8], version: u16) -> Vec<u8> {
    static CHECKSUM: crc::Crc<u64> = crc::Crc::<u64>::new(&crc::CRC_64_REDIS);
    let summed = [typed, &version.to_le_bytes()].concat();
    [&summed[..], &CHECKSUM.checksum(&summed).to_le_bytes()].concat()
}

/// The first byte says what the others are.
fn check(bytes: &[u8]) -> Marks {
    let mut choices = Choices::new(bytes);
    let (kind, rest) = (choices.below(6), choices.rest());
    let all = ["modules", "arrays", "databases", "long-strings", "producers", "torn-end"];
    let all = AllowedDrops { kinds: all.map(|kind| kind.parse().expect("a kind")).into() };
    match kind {
        0 => file(rest, &AllowedDrops::default()),
        1 => file(rest, &all),
        2 => file(&[b"REDIS0015", rest, b"\xff\0\0\0\0\0\0\0\0"].concat(), &all),
        version => payload(&sealed(rest, [10, 15, 80][version - 3])),
    }
}

type Requests = Vec<(u8, Vec<u8>)>;

fn gathered(
    read: impl FnOnce(files::RequestSink) -> anyhow::Result<files::Summary>,
) -> (Requests, String) {
    let mut requests = Vec::new();
    let read = read(&mut |database, words| {
        requests.push((database, arguments::encode(words.iter().copied())));
        Ok(())
    });
    (requests, read.map_or_else(|error| error.to_string(), |summary| format!("whole\n{summary}")))
}

/// A byte of LZF stands for 88, and an element of two bytes becomes words of a request.
fn most_memory(input: &[u8]) -> usize {
    (1 << 20) + 88 * 100 * input.len()
}

fn file(bytes: &[u8], drops: &AllowedDrops) -> Marks {
    let [whole, divided] = [1 << 16, 3].map(|size| {
        let mut input = BufReader::with_capacity(size, bytes);
        let read = || gathered(|put| files::rdb(&mut input, "file", drops, put));
        (within(most_memory(bytes), read), input.bytes().count())
    });
    assert!(whole == divided, "{} or {}", whole.0.1, divided.0.1);
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    file.write_all(bytes).expect("room");
    let Ok(files) = Files::open(file.path()) else { return Marks::new() };
    let (requests, told) = gathered(|put| files.requests(drops, put));
    let has = |name: &str| requests.iter().any(|(_, it)| Arguments::has_name(it, name.as_bytes()));
    // Requests cannot make every group that a file can state, and scripts and commands may not end.
    let is_plain = whole.1 == 0 && !["XGROUP", "FUNCTION", "SCRIPT"].into_iter().any(has);
    if told.starts_with("whole") && is_plain {
        let files = Files::open(file.path()).expect("as before");
        match files.build_store(drops, None, (AT.index, AT.time.0), &mut || ()) {
            Ok((filled, _)) => assert!(dump(&filled) == dump(&replayed(&requests))),
            Err(error) => assert!(error.to_string().contains("occurs twice"), "{error}"),
        }
    }
    let is_met = |mark: &&str| match *mark {
        "commands" => requests.len() > whole.0.0.len(),
        mark => has(mark) || told.contains(mark),
    };
    TARGET.marks.iter().copied().filter(is_met).collect()
}

fn new_store(level: Level) -> Store {
    let mut store = Store::new();
    store.raise_level(level);
    store.advance(AT);
    store
}

fn replayed(requests: &Requests) -> Store {
    let mut store = new_store(Level::TENTH);
    for (database, request) in requests {
        store.replay(AT, *database, Arguments::decode_unchecked(request)).expect("a valid request");
    }
    store
}

fn dump(store: &Store) -> Vec<u8> {
    let mut commands = Vec::new();
    store::dump::write(store, &mut commands).expect("memory");
    commands
}

/// Restores a payload, and dumps its key.
fn again(payload: &[u8], level: Level) -> Option<Vec<u8>> {
    let (mut store, mut reply, mut dumped) = (new_store(level), Vec::new(), Vec::new());
    let request = arguments::encode([&b"restore"[..], b"k", b"0", payload]);
    within(most_memory(payload), || store.apply(AT, &request, &mut reply));
    store.query(&arguments::encode([&b"dump"[..], b"k"]), &mut dumped);
    assert!(reply == b"+OK\r\n" || store.is_empty(), "{}", reply.escape_ascii());
    bulk_content(&dumped).map(<[u8]>::to_vec)
}

fn payload(payload: &[u8]) -> Marks {
    let [ninth, tenth] = [Level::NINTH, Level::TENTH].map(|level| again(payload, level));
    assert!(ninth.is_none() || ninth == tenth);
    assert!(tenth.as_ref().is_none_or(|dumped| again(dumped, Level::TENTH).is_some()));
    Marks::from([match (ninth, tenth) {
        (Some(_), _) => "restored at level 9",
        (None, Some(_)) => "restored at level 10",
        (None, None) => "not restored",
    }])
}
