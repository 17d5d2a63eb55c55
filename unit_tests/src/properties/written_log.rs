//! A node's directory with a log made by the production writer, and the log's history: all its
//! former states, and the bytes on the disk that prove each of them. The history must not be
//! derived by the recovery code, which it checks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use messages::{Boot, ClusterId, Entry, Item, LogPosition, LogTime, NodeId, Payload, Term};
use servers::lifecycle::creation;
use servers::storage::{
    self, Disk, ExpectedOwner, Identity, OpenError, OpenedDirectory, Options, Wal,
};
use simulation::{Fate, SimulatedDisk};
use states::{HardState, Write, WriteId};

use super::Choices;

/// Small segments, so that a short log has several.
pub const OPTIONS: Options = Options { first_segment: 2048, segment: 2048, ..Options::DEFAULT };

/// The content of a directory's files, by name.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The content of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The term and vote.
    pub hard_state: HardState,
    /// All entries.
    pub entries: Vec<Entry>,
}

/// Bytes on the disk which prove that a sync had returned when they were written.
#[derive(Clone, Debug)]
pub struct Witness {
    /// The file's name.
    pub file: String,
    /// The offset in the file.
    pub offset: usize,
    /// The batch header or segment head itself.
    pub bytes: Vec<u8>,
    /// The state that was synced, as an index into [`WrittenLog::line`].
    pub proves: usize,
}

/// A log that is being written, and the states that it may be found in.
pub struct WrittenLog {
    /// Its disk.
    pub disk: SimulatedDisk,
    wal: Option<Wal<SimulatedDisk>>,
    /// The states that the log had, one for each batch.
    pub line: Vec<Content>,
    /// States that a crash took back, each with the index in `line` of the state before it.
    pub cut: Vec<(usize, Content)>,
    /// The index in `line` of the newest state that was synced.
    pub promised: usize,
    /// The bytes that prove states.
    pub witnesses: Vec<Witness>,
    /// All incarnations so far, oldest first.
    pub incarnations: Vec<Boot>,
    /// Copies of the files at earlier times.
    pub history: Vec<Files>,
    seed: u64,
}

/// The identity of a node in a cluster of three.
pub fn identity(node: u64) -> Identity {
    let members = (1..=3).map(|node| (NodeId(node), format!("n{node}"))).collect();
    Identity { cluster: ClusterId(7), node: NodeId(node), members, joined: false }
}

/// The identity that node 1's configuration expects.
pub fn expected() -> ExpectedOwner {
    identity(1).expected()
}

/// The effect of a crash on one unsynced change.
pub fn fate(choices: &mut Choices) -> Fate {
    match choices.below(5) {
        0 | 1 => Fate::Lost,
        2 | 3 => Fate::Kept,
        _ => Fate::Torn(choices.below(513)),
    }
}

/// A healthy disk with these files, all durable.
pub fn disk_of(files: &Files) -> SimulatedDisk {
    let mut disk = SimulatedDisk::new();
    for (name, bytes) in files {
        disk.create(name, bytes.len() as u64)
            .and_then(|_| disk.write_at(name, 0, bytes))
            .and_then(|()| disk.sync(name))
            .expect("a healthy disk");
    }
    disk.sync_dir().expect("a healthy disk");
    disk
}

impl WrittenLog {
    /// Creates the empty log of this node.
    pub fn new(node: u64) -> WrittenLog {
        let mut disk = SimulatedDisk::new();
        creation::create(&mut disk, &identity(node), &OPTIONS, node).expect("a healthy disk");
        let mut log = WrittenLog {
            disk,
            wal: None,
            line: vec![Content::default()],
            cut: Vec::new(),
            promised: 0,
            witnesses: Vec::new(),
            incarnations: Vec::new(),
            history: Vec::new(),
            seed: node << 32,
        };
        log.reopen(&identity(node).expected());
        log
    }

    /// A log of this node after some writes, syncs and crashes, ended by a stop or a crash.
    pub fn drawn(choices: &mut Choices, node: u64) -> WrittenLog {
        let mut log = WrittenLog::new(node);
        for _ in 0..choices.below(16) {
            match choices.below(10) {
                0..=5 => log.write(choices),
                6 | 7 => log.sync(),
                8 => log.mark(),
                _ => {
                    log.history.push(log.disk.contents());
                    log.crash(choices);
                    log.reopen(&identity(node).expected());
                }
            }
        }
        match choices.below(4) {
            0 => log.crash(choices),
            1 => log.sync(),
            _ => log.mark(), // as an idle or stopping node does
        }
        log.wal = None;
        log
    }

    /// The current state.
    pub fn last(&self) -> &Content {
        &self.line[self.line.len() - 1]
    }

    fn crash(&mut self, choices: &mut Choices) {
        self.wal = None;
        if !choices.one_in(4) {
            self.disk.crash(|| fate(choices)); // else the process alone, not the page cache
        }
    }

    fn reopen(&mut self, expected: &ExpectedOwner) {
        self.wal = None;
        self.seed += 1;
        let opened = storage::open(self.disk.clone(), expected, &OPTIONS, self.seed)
            .unwrap_or_else(|error| panic!("a crash is no damage: {error}"));
        self.accept(&opened);
        self.wal = Some(opened.wal);
    }

    /// Checks that a reopened log holds at least the synced state, and records what was found as
    /// synced.
    fn accept(&mut self, opened: &OpenedDirectory<SimulatedDisk>) {
        let found = content(opened);
        let place = self.line[self.promised..].iter().rposition(|state| *state == found);
        let place = self.promised + place.expect("what was promised, or more");
        let cut = self.line.split_off(place + 1);
        self.cut.extend(cut.into_iter().map(|state| (place, state)));
        self.promised = place;
        self.take_incarnation(opened.incarnation);
    }

    fn take_incarnation(&mut self, incarnation: Boot) {
        let newest = self.incarnations.last().map_or(0, |incarnation| incarnation.0 >> 32);
        assert!(incarnation.0 >> 32 > newest, "boots rise");
        self.incarnations.push(incarnation);
    }

    fn write(&mut self, choices: &mut Choices) {
        let mut next = self.last().clone();
        let state = &mut next.hard_state;
        if choices.one_in(4) || state.term == Term(0) {
            *state = HardState { term: Term(state.term.0 + 1), ..HardState::NEW };
        }
        if state.voted_for.is_none() && choices.one_in(2) {
            state.voted_for = Some(NodeId(1 + choices.below(3) as u64));
        }
        let back = if choices.one_in(4) { choices.below(4) } else { 0 };
        let first = next.entries.len().saturating_sub(back);
        let count = choices.below(4);
        let mut entries = Vec::new();
        for place in 0..count {
            let size = choices.one_of(&[0, 1, 17, 120, 380, 470, 1500]);
            entries.push(entry((first + place + 1) as u64, state.term, size));
        }
        if !entries.is_empty() {
            next.entries.truncate(first);
            next.entries.extend(entries.iter().cloned());
        }
        let (hard_state, id) = (next.hard_state, WriteId(self.line.len() as u64));
        let wal = self.wal.as_mut().expect("an open log");
        let before = self.disk.contents();
        wal.stage(&Write { id, hard_state, reset_log_to: None, entries }).expect("there is room");
        wal.write_staged().expect("a healthy disk");
        self.line.push(next);
        self.find_witnesses(before, self.promised);
    }

    fn sync(&mut self) {
        self.wal.as_mut().expect("an open log").sync().expect("a healthy disk");
        self.promised = self.line.len() - 1;
    }

    fn mark(&mut self) {
        let before = self.disk.contents();
        self.wal.as_mut().expect("an open log").write_sync_marker().expect("a healthy disk");
        self.promised = self.line.len() - 1;
        self.find_witnesses(before, self.promised);
    }

    /// Records the batch header just written, which begins with the first changed byte, since only
    /// zeros were there before. A new segment also has a head before that header.
    fn find_witnesses(&mut self, before: Files, proves: usize) {
        for (file, bytes) in self.disk.contents() {
            let (begin, is_begun) = match before.get(&file) {
                None => (512, true),
                Some(before) => match before.iter().zip(&bytes).position(|(a, b)| a != b) {
                    Some(begin) => (begin, false),
                    None => continue,
                },
            };
            assert_eq!(&bytes[begin..begin + 4], b"RBCH", "a batch begins with its header");
            let mut witness = |offset: usize, length: usize| {
                let bytes = bytes[offset..offset + length].to_vec();
                self.witnesses.push(Witness { file: file.clone(), offset, bytes, proves });
            };
            witness(begin, 72);
            if is_begun {
                witness(0, 512);
            }
        }
        self.history.push(before);
    }

    /// The newest state that the remaining bytes prove. They count at their own offset, in their
    /// own file or in another segment of this log, as long as a file of their own name exists.
    pub fn proven(&self, files: &Files) -> usize {
        let own: BTreeSet<&String> = self.witnesses.iter().map(|witness| &witness.file).collect();
        let segments: Vec<&Vec<u8>> = own.into_iter().filter_map(|name| files.get(name)).collect();
        let stands = |witness: &&Witness| {
            let place = witness.offset..witness.offset + witness.bytes.len();
            let is_there = |file: &&Vec<u8>| file.get(place.clone()) == Some(&*witness.bytes);
            files.contains_key(&witness.file) && segments.iter().any(is_there)
        };
        self.witnesses.iter().filter(stands).map(|witness| witness.proves).max().unwrap_or(0)
    }

    /// Whether the log once was in this state, and that state is not older than `proven`.
    pub fn had(&self, found: &Content, proven: usize) -> bool {
        self.line[proven..].contains(found)
            || self.cut.iter().any(|(after, state)| *after >= proven && state == found)
    }
}

/// The content of an opened log.
pub fn content(opened: &OpenedDirectory<SimulatedDisk>) -> Content {
    let recovered = &opened.recovered;
    Content { hard_state: recovered.hard_state, entries: recovered.entries.clone() }
}

/// Opens a directory of node 1.
pub fn open(disk: &SimulatedDisk, seed: u64) -> Result<OpenedDirectory<SimulatedDisk>, OpenError> {
    storage::open(disk.clone(), &expected(), &OPTIONS, seed)
}

fn entry(index: u64, term: Term, bytes: usize) -> Entry {
    let filler = (index * 31 + term.0 * 7) as u8;
    let payload = if bytes == 1 {
        Payload::NoOp
    } else {
        Payload::Batch([Item::Command(Bytes::from(vec![filler; bytes]))].into())
    };
    Entry { position: LogPosition::new(index, term.0), time: LogTime(index), payload }
}
