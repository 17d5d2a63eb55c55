//! What `Scheduling::prefetch` promises: a machine is told of commands and queries before they
//! run, at most `MAX_PREFETCH` at once, and the store is not changed by that.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use messages::{Entry, Item, LogIndex, LogPosition, LogTime, Operation, Payload};
use servers::group::api::Token;
use servers::group::apply::applier::{Applier, ReadTime};
use servers::group::apply::sessions::Sessions;
use servers::group::requests::pending::{Request, Requester, Requests};
use servers::machine::hooks::Scheduling;
use servers::machine::{Applied, Chunks, MAX_PREFETCH, StateMachine, Unreadable, one_chunk};
use states::{Log, Time};
use store::table::Table;
use store::{Store, arguments};

/// Counts the commands that it was told of before it got them.
#[derive(Default)]
struct Told {
    told: RefCell<Vec<Vec<u8>>>,
    prefetched: Cell<usize>,
}

impl StateMachine for Told {
    fn apply(&mut self, _: Applied, command: &[u8], _: &mut Vec<u8>) {
        self.query(command, &mut Vec::new());
    }

    fn query(&self, query: &[u8], _: &mut Vec<u8>) {
        let was_told = self.told.borrow().iter().any(|told| told == query);
        self.prefetched.set(self.prefetched.get() + usize::from(was_told));
    }

    fn fresh(&self) -> Told {
        Told::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(Vec::new())
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), Unreadable> {
        Ok(())
    }

    fn digest(&self) -> u64 {
        0
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self
    }
}

impl Scheduling for Told {
    fn prefetch(&self, commands: &[&[u8]]) {
        assert!(commands.len() <= MAX_PREFETCH);
        self.told.borrow_mut().extend(commands.iter().map(|command| command.to_vec()));
    }
}

fn command(number: usize) -> Bytes {
    Bytes::from(format!("command {number}").into_bytes())
}

/// A log whose entries have these numbers of commands.
fn log_of(sizes: &[usize]) -> Log {
    let mut log = Log::default();
    let mut number = 0;
    for (index, size) in (1..).zip(sizes) {
        let items = (0..*size).map(|_| {
            number += 1;
            Item::Command(command(number))
        });
        let payload = match size {
            0 => Payload::NoOp,
            _ => Payload::Batch(items.collect()),
        };
        log.append(Entry { position: LogPosition::new(index, 1), time: LogTime(index), payload });
    }
    log
}

#[test]
fn what_comes_next_is_told_across_entries_whatever_a_turn_applies() {
    let sizes = [1, 1, 0, 3, 40, 1, 0, 0, 16, 1, 1, 1, 1];
    let (log, commit) = (log_of(&sizes), LogIndex(sizes.len() as u64));
    for budget in [1, 7, 1_000] {
        let mut applier = Applier::new((Told::default(), Sessions::default()), None);
        while applier.has_more(commit) {
            applier.apply(&log, &Requests::new(0), commit, budget, LogTime(0));
        }
        let prefetched = applier.machine().prefetched.get();
        assert!(prefetched > 60, "{prefetched} of 66, with {budget} a turn");
    }
}

#[test]
fn the_queries_of_a_read_are_told() {
    let mut applier = Applier::new((Told::default(), Sessions::default()), None);
    let mut requests = Requests::new(usize::MAX);
    let queries = (0..2 * MAX_PREFETCH).map(|number| Operation::Query(command(number))).collect();
    let request = Request::new(Requester::Client(Token(1)), queries, Time(0), Time(1));
    applier.read_at(LogIndex(0), requests.add(request).expect("there is room"), ReadTime::Applied);
    applier.apply(&Log::default(), &requests, LogIndex(0), 100, LogTime(0));
    assert_eq!(applier.machine().prefetched.get(), 2 * MAX_PREFETCH);
}

#[test]
fn the_single_queries_of_several_clients_are_told_together() {
    let mut applier = Applier::new((Told::default(), Sessions::default()), None);
    let mut requests = Requests::new(usize::MAX);
    for number in 0..2 * MAX_PREFETCH {
        let (client, query) = (Requester::Client(Token(1)), Operation::Query(command(number)));
        let id = requests.add(Request::new(client, vec![query], Time(0), Time(1)));
        applier.read_at(LogIndex(0), id.expect("there is room"), ReadTime::Applied);
    }
    applier.apply(&Log::default(), &requests, LogIndex(0), 100, LogTime(0));
    assert_eq!(applier.machine().prefetched.get(), 2 * MAX_PREFETCH);
    assert_eq!(applier.machine().told.borrow().len(), 2 * MAX_PREFETCH, "each once");
}

/// The store accepts any bytes for a prefetch, even ones that are no commands.
#[test]
fn a_store_that_was_told_is_as_it_was() {
    let mut store = Store::new();
    let at = Applied { index: LogIndex(1), place: 0, time: LogTime(1) };
    let encode = |words: &[&[u8]]| arguments::encode(words.iter().copied());
    for key in 0..1_000_u32 {
        store.apply(at, &encode(&[b"set", &key.to_le_bytes(), b"value"]), &mut Vec::new());
    }
    let digest = store.digest();
    let known = encode(&[b"get", &7_u32.to_le_bytes()]);
    let unknown = encode(&[b"get", b"nowhere"]);
    let long = vec![0xff; 100];
    store.prefetch(&[&known, &unknown, b"", b"\x01", b"\x05\x03get", &long, &known[..3]]);
    store.prefetch(&[&known[..]; MAX_PREFETCH]);
    assert_eq!(store.digest(), digest);
    let mut reply = Vec::new();
    store.query(&known, &mut reply);
    assert_eq!(reply, b"$5\r\nvalue\r\n");
}

/// The hashes differ in all bits, so nearly all guesses of `prefetch` are right.
#[test]
fn what_a_table_says_is_likely_is_there() {
    let hash = |key: &u64| key.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    let mut table: Table<u64> = Table::new();
    for key in 0..4_000 {
        table.insert(hash(&key), key, hash);
    }
    let mut right = 0;
    for first in (0..4_000).step_by(16) {
        let keys: [u64; 16] = std::array::from_fn(|place| first + place as u64);
        let likely = table.prefetch(keys.map(|key| hash(&key)));
        right += keys.iter().zip(likely).filter(|(key, found)| Some(*key) == *found).count();
    }
    assert!(right > 3_800, "{right} of 4000");
}
