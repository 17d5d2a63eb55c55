//! The store under a memory limit, with requests of every command at the borders: none takes more
//! memory or work than the limits allow, one that meets a limit changes nothing, and a store that
//! is restored from a snapshot is the same.

#[path = "../../../behavioral_tests/src/borders.rs"]
mod borders;

use std::hash::{DefaultHasher, Hasher};
use std::io;

use messages::{Level, LogIndex, LogTime};
use servers::machine::hooks::Hosting;
use servers::machine::{Applied, StateMachine};
use store::capacity::{Limits, Policy, Setting};
use store::memory_commands::{self, Gauge};
use store::{Store, arguments, transactions};

use self::borders::{Request, Words};
use super::{Choices, Marks, Target};

/// The property of the store.
pub const TARGET: Target = Target {
    name: "store_requests",
    check,
    marks: &[
        FULL,
        NO_ROOM,
        LONG_REPLY,
        STEPS,
        SCRATCH,
        "a transaction is taken back",
        "keys are evicted",
    ],
    longest: 160,
};

// Parts of the errors at each limit.
const FULL: &str = "when used memory >";
const NO_ROOM: &str = "far above 'maxmemory'";
const LONG_REPLY: &str = "reply exceeds";
const STEPS: &str = "steps of work";
const SCRATCH: &str = "MiB of memory";

const MAXMEMORY: u64 = 8 << 20;
/// Maximum number of requests that an input makes.
const MOST_REQUESTS: u64 = 24;
/// A request may allocate this many bytes, one after the other, for each step that it is charged.
const BYTES_A_STEP: u64 = 64;

fn check(bytes: &[u8]) -> Marks {
    let (mut choices, mut marks, mut store) = (Choices::new(bytes), Marks::new(), Store::new());
    let policy =
        Policy::names().nth(choices.below(14)).and_then(|name| Policy::named(name.as_bytes()));
    store.raise_level(Level::NEWEST);
    store.advance(at(1));
    store.apply(
        at(1),
        &memory_commands::set(Setting { bytes: Some(MAXMEMORY), policy }),
        &mut Vec::new(),
    );
    for index in 2..MOST_REQUESTS + 2 {
        if !choices.is_over() {
            let request = borders::request(&mut |end| choices.below(end));
            apply(&mut store, at(index), &request, &mut marks);
        }
    }
    let (mut chunks, mut restored) = (store.snapshot(), store.fresh());
    restored.raise_level(Level::NEWEST);
    while let Some(chunk) = chunks.next() {
        let begin = chunk[..chunk.len().min(100)].escape_ascii();
        assert_eq!(
            restored.restore(&chunk),
            Ok(()),
            "{} bytes, {begin}, of {bytes:?}",
            chunk.len()
        );
    }
    assert_eq!((gauge(&restored), restored.digest()), (gauge(&store), store.digest()));
    assert_eq!(restored.quick_digest(), store.quick_digest());
    let deep = |store: &mut Store| store.deep_digest().fold(0, u64::wrapping_add);
    assert_eq!(deep(&mut restored), deep(&mut store));
    marks.extend((gauge(&store).capacity.evicted > 0).then_some("keys are evicted"));
    marks
}

/// The time stands still, so nothing expires.
fn at(index: u64) -> Applied {
    Applied { index: LogIndex(index), place: 0, time: LogTime(1 << 50) }
}

fn apply(store: &mut Store, at: Applied, request: &Request, marks: &mut Marks) {
    let encode = |words: &Words| arguments::encode(words.iter().map(Vec::as_slice));
    let (encoded, words) = match request {
        Request::One(words) => (encode(words), words),
        Request::Transaction(all) => {
            let commands = Vec::from_iter(all.iter().map(encode));
            (transactions::encode(Vec::new(), commands.iter().map(Vec::as_slice)), &all[0])
        }
    };
    store.advance(at);
    let (before, mut reply) = (data(store), Vec::new());
    let taken = allocation_counter::measure(|| store.apply(at, &encoded, &mut reply));
    let begin = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(200)]).into_owned();
    let (steps, error) = (store.steps_of_entry() as u64, begin(&reply));
    let what = format!(
        "{:?} gets {error:?}",
        Vec::from_iter(words.iter().take(8).map(|word| begin(word)))
    );
    let limits = Limits::of(Some(MAXMEMORY));
    let most_data = (limits.data + limits.overshoot) as u64;
    // A buffer that grows has twice the size of its content, and is copied.
    let most_memory = most_data + (limits.scratch + 4 * limits.reply) as u64;
    assert!(gauge(store).used <= most_data, "{:?}: {what}", gauge(store));
    assert!(reply.len() <= limits.reply + 1024, "a reply of {} bytes: {what}", reply.len());
    assert!(taken.bytes_max <= most_memory, "{} bytes at a time: {what}", taken.bytes_max);
    assert!(steps <= u64::from(limits.steps) / 2 * 3, "{steps} steps: {what}");
    let paid = most_memory + steps * BYTES_A_STEP;
    assert!(taken.bytes_total <= paid, "{} bytes for {steps} steps: {what}", taken.bytes_total);
    let limits = [FULL, NO_ROOM, LONG_REPLY, STEPS, SCRATCH];
    if let Some(limit) =
        limits.into_iter().find(|part| error.starts_with('-') && error.contains(part))
    {
        assert_eq!(data(store), before, "the data have changed: {what}");
        marks.insert(limit);
        marks.extend(error.starts_with("-EXECABORT").then_some("a transaction is taken back"));
    }
}

fn gauge(store: &Store) -> Gauge {
    let mut reply = Vec::new();
    store.query(memory_commands::GAUGE_QUERY, &mut reply);
    Gauge::decode(&reply).expect("a gauge")
}

/// Returns a hash of all keys, their values and times to live, and the libraries.
fn data(store: &Store) -> u64 {
    struct Hashing(DefaultHasher);

    impl io::Write for Hashing {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.write(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut hashing = Hashing(DefaultHasher::new());
    store::dump::write(store, &mut hashing).expect("it takes all");
    hashing.0.finish()
}
