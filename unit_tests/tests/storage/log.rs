//! A log under test on a simulated disk, and the states that a start may find. A state counts as
//! promised only if a sync after it has returned.

use bytes::Bytes;
use messages::{ClusterId, Entry, Item, LogPosition, LogTime, NodeId, Payload, Term};
use servers::storage::{Disk, OpenError, Options, Owner, Recovered, Wal, WalError};
use simulation::{Fate, SimulatedDisk};
use states::{HardState, Write, WriteId};

pub const OWNER: Owner = Owner { cluster: ClusterId(7), node: NodeId(1) };
pub const TINY: Options = Options { first_segment: 2048, segment: 2048, ..Options::DEFAULT };
pub const PAGES: Options =
    Options { first_segment: 16 << 10, segment: 16 << 10, ..Options::DEFAULT };

/// The content of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    pub hard_state: HardState,
    pub entries: Vec<Entry>,
}

/// A log under test, and the states that a start may find.
pub struct Fixture {
    pub disk: SimulatedDisk,
    pub options: Options,
    pub wal: Option<Wal<SimulatedDisk>>,
    /// The content of the log after each batch.
    pub contents: Vec<Content>,
    /// The index in `contents` of the newest state that was synced.
    pub promised: usize,
    pub seeds: u64,
}

impl Fixture {
    pub fn new(options: Options) -> Fixture {
        let mut disk = SimulatedDisk::new();
        Wal::create(&mut disk, OWNER, &options, 1).expect("a healthy disk");
        let contents = vec![Content::default()];
        let mut fixture = Fixture { disk, options, wal: None, contents, promised: 0, seeds: 1 };
        fixture.reopen();
        fixture
    }

    /// Creates an empty log whose second segment will reuse the file of an older one.
    pub fn among_leftovers(options: Options) -> Fixture {
        let mut fixture = Fixture::new(options);
        leave_behind(&mut fixture.disk, &used_segment(&options));
        fixture
    }

    pub fn open(&mut self) -> Result<Recovered, OpenError> {
        self.wal = None;
        self.seeds += 1;
        let (wal, recovered) = Wal::open(self.disk.clone(), OWNER, &self.options, self.seeds)?;
        self.wal = Some(wal);
        Ok(recovered)
    }

    /// Opens the log and checks that it holds at least the synced state. What it holds counts as
    /// synced from then on.
    pub fn reopen(&mut self) -> Recovered {
        let recovered = self.open().unwrap_or_else(|error| panic!("a crash is no damage: {error}"));
        self.accept(&recovered);
        recovered
    }

    pub fn accept(&mut self, recovered: &Recovered) {
        let found =
            Content { hard_state: recovered.hard_state, entries: recovered.entries.clone() };
        let place = self.contents[self.promised..].iter().rposition(|content| *content == found);
        let place = place.unwrap_or_else(|| {
            panic!(
                "found {found:?}, promised {:?} of {} batches",
                self.promised,
                self.contents.len() - 1
            )
        });
        self.contents.truncate(self.promised + place + 1);
        self.promised = self.contents.len() - 1;
    }

    pub fn last(&self) -> &Content {
        &self.contents[self.contents.len() - 1]
    }

    pub fn wal(&mut self) -> &mut Wal<SimulatedDisk> {
        self.wal.as_mut().expect("an open log")
    }

    pub fn stage(&mut self, hard_state: HardState, entries: Vec<Entry>) -> Result<(), WalError> {
        let mut after = self.last().clone();
        after.hard_state = hard_state;
        if let Some(first) = entries.first() {
            after.entries.truncate(first.position.index.0 as usize - 1);
            after.entries.extend(entries.iter().cloned());
        }
        // A failed write may still have reached the disk.
        self.contents.push(after);
        let id = WriteId(self.contents.len() as u64);
        let write = Write { id, hard_state, reset_log_to: None, entries };
        self.wal().stage(&write)?;
        self.wal().write_staged()
    }

    /// Appends an entry of this many bytes, without a sync.
    pub fn append(&mut self, bytes: usize) {
        let last = self.last();
        let term = last.hard_state.term.max(Term(1));
        let hard_state = HardState { term, ..last.hard_state };
        let entry = entry(last.entries.len() as u64 + 1, term.0, bytes);
        self.stage(hard_state, vec![entry]).expect("a healthy disk");
    }

    pub fn sync(&mut self) -> Result<(), WalError> {
        self.wal().sync()?;
        self.promised = self.contents.len() - 1;
        Ok(())
    }

    /// A copy with its own disk, so that many crashes can be tried from the same state.
    pub fn fork(&self) -> Fixture {
        Fixture {
            disk: self.disk.fork(),
            options: self.options,
            wal: None,
            contents: self.contents.clone(),
            promised: self.promised,
            seeds: self.seeds + 1000,
        }
    }

    /// Power fails. `fate` decides about each unsynced change, by its number from 0 on.
    pub fn crash(&self, fate: impl Fn(usize) -> Fate) {
        let mut numbers = 0..;
        self.disk.crash(|| fate(numbers.next().expect("an endless range")));
    }

    /// Checks that the recovered state is durable and that the log can be continued.
    pub fn check_usable(&mut self) {
        self.wal = None;
        self.disk.crash(|| Fate::Lost);
        self.reopen();
        self.append(100);
        self.sync().expect("a healthy disk");
        self.disk.crash(|| Fate::Lost);
        self.reopen();
    }
}

/// The file of a full segment from an earlier log of the same node, with much the same content.
fn used_segment(options: &Options) -> Vec<u8> {
    let mut disk = SimulatedDisk::new();
    Wal::create(&mut disk, OWNER, options, 99).expect("a healthy disk");
    let (mut wal, _) = Wal::open(disk.clone(), OWNER, options, 100).expect("an empty log");
    for index in 1.. {
        let hard_state = HardState { term: Term(1), ..HardState::NEW };
        let entries = vec![entry(index, 1, 100)];
        wal.stage(&Write { id: WriteId(index), hard_state, reset_log_to: None, entries })
            .expect("room");
        wal.sync().expect("a healthy disk");
        if let Some(full) =
            disk.contents().into_values().nth(1).filter(|_| disk.contents().len() > 2)
        {
            return full;
        }
    }
    unreachable!("a third segment is begun")
}

/// Creates and removes a file with these bytes: the next file of this length reuses it.
pub fn leave_behind(disk: &mut SimulatedDisk, bytes: &[u8]) {
    let name = "0000000000-0000000000000000.log";
    disk.create(name, bytes.len() as u64)
        .and_then(|_| disk.write_at(name, 0, bytes))
        .and_then(|()| disk.sync(name))
        .and_then(|()| disk.remove(name))
        .and_then(|()| disk.sync_dir())
        .expect("a healthy disk");
}

pub fn entry(index: u64, term: u64, bytes: usize) -> Entry {
    let filler = (index * 31 + term * 7) as u8;
    let command = Bytes::from(vec![filler; bytes]);
    Entry {
        position: LogPosition::new(index, term),
        time: LogTime(index),
        payload: Payload::Batch([Item::Command(command)].into()),
    }
}

/// SplitMix64.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }

    pub fn one_in(&mut self, chances: usize) -> bool {
        self.below(chances) == 0
    }
}

/// A log with a synced batch, then several unsynced ones, each with a command of the given size.
pub fn flight(synced: usize, flight: &[usize]) -> Fixture {
    let mut fixture = Fixture::among_leftovers(TINY);
    fixture.append(synced);
    fixture.sync().expect("a healthy disk");
    for bytes in flight {
        fixture.append(*bytes);
    }
    fixture
}

pub fn flight_within_a_segment() -> Fixture {
    flight(300, &[10, 300, 0, 250, 40])
}

/// Unsynced batches among which a new segment begins.
pub fn flight_over_a_segments_end() -> Fixture {
    flight(600, &[200, 30, 400, 300, 30])
}

/// Unsynced batches among which two new segments begin.
pub fn flight_over_three_segments() -> Fixture {
    flight(700, &[300, 1200, 1100])
}
