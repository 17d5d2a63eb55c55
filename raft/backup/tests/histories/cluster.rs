//! A simulated cluster as an archiver sees it, which remembers every state that it has ever had.

use std::io::Write;

use admin::backup_file::Target;
use backup::archiver::environment::{FetchedBackup, LogRead, ReadError};
use backup::formats::timeline::Cursor;
use backup::full::comparison::Comparison;
use console::exit::{self, Failure};
use messages::{
    ClusterId, Entry, Item, Level, LogIndex, LogPosition, LogTime, Payload, SnapshotMeta,
};
use servers::group::apply::sessions::Sessions;
use servers::group::snapshots::all_chunks;
use servers::lifecycle::offline_replay::ReplayedNode;
use servers::machine::StateMachine;
use servers::storage;
use servers::storage::format::excerpt::Excerpt;
use states::WallTime;
use store::Store;

pub const ID: ClusterId = ClusterId(0xc1);
pub const SECOND: u64 = 1_000_000;
/// The key to which each write appends.
pub const KEY: &str = "trail";

#[derive(Clone)]
pub struct Moment {
    pub entry: Entry,
    pub cursor: Cursor,
    /// The value of the key, or `None` during an import.
    pub value: Option<String>,
}

pub struct Cluster {
    /// All histories of the log, each with the time at which it was abandoned. The last is the
    /// current one.
    pub histories: Vec<(Vec<Moment>, LogTime)>,
    /// The true time, which is also the log time.
    pub now: u64,
    /// The error of the nodes' clocks, in microseconds.
    pub ahead: i64,
    pub term: u64,
    /// The index up to which the log is discarded.
    pub trimmed: usize,
    /// Changes whenever the connections are lost.
    pub connection: u64,
    pub is_down: bool,
    /// The result of comparing a backup with the other nodes.
    pub comparison: Comparison,
}

impl Cluster {
    pub fn new() -> Cluster {
        let (histories, now) = (vec![(Vec::new(), LogTime(u64::MAX))], 1_800_000_000 * SECOND);
        let mut cluster = Cluster {
            histories,
            now,
            ahead: 0,
            term: 1,
            trimmed: 0,
            connection: 0,
            is_down: false,
            comparison: Comparison::NotApplicable,
        };
        cluster.append(Payload::NoOp, Some(String::new()));
        cluster
    }

    pub fn log(&self) -> &[Moment] {
        &self.histories.last().unwrap().0
    }

    pub fn last(&self) -> &Moment {
        self.log().last().unwrap()
    }

    fn append(&mut self, payload: Payload, value: Option<String>) {
        self.now += 1;
        let position = LogPosition::new(self.log().len() as u64 + 1, self.term);
        let entry = Entry { position, time: LogTime(self.now), payload };
        let mut cursor = Cursor::START.then(&entry);
        cursor.wall_ahead = self.ahead;
        self.histories.last_mut().unwrap().0.push(Moment { entry, cursor, value });
    }

    fn command(&mut self, words: &[&str], value: Option<String>) {
        let bytes = store::arguments::encode(words.iter().map(|word| word.as_bytes()));
        self.append(Payload::Batch([Item::Command(bytes.into())].into()), value);
    }

    /// Writes to the key, or aborts the import that is in progress.
    pub fn write(&mut self) {
        let word = format!("{:x},", self.now % (1 << 32));
        match self.last().value.clone() {
            Some(value) => self.command(&["APPEND", KEY, &word], Some(value + &word)),
            None => self.command(&["RAFT.LINK", "END", "DISCARD"], Some(String::new())),
        }
    }

    pub fn begin_import(&mut self) {
        self.command(&["RAFT.LINK", "BEGIN", "a file", "REPLACE"], None);
    }

    pub fn elect(&mut self) {
        (self.term, self.connection) = (self.term + 1, self.connection + 1);
        self.append(Payload::NoOp, self.last().value.clone());
    }

    pub fn set_clocks(&mut self, ahead: i64) {
        self.ahead = ahead;
        let wall = (self.now + 1).strict_add_signed(ahead);
        self.append(Payload::WallClock(wall), self.last().value.clone());
    }

    /// Continues from an earlier entry in the term of that entry, as a single node does whose
    /// volume was rolled back.
    pub fn roll_back(&mut self, entries: usize) {
        let kept = self.log()[..self.log().len().saturating_sub(entries).max(1)].to_vec();
        self.histories.last_mut().unwrap().1 = LogTime(self.now + 1);
        (self.trimmed, self.connection) = (self.trimmed.min(kept.len() - 1), self.connection + 1);
        self.histories.push((kept, LogTime(u64::MAX)));
        (self.term, self.ahead) =
            (self.last().entry.position.term.0, self.last().cursor.wall_ahead);
    }

    pub fn read(&mut self, after: Option<LogIndex>, most: usize) -> Result<LogRead, ReadError> {
        self.now += 1;
        let (log, after) = (self.log(), after.map_or(self.log().len(), |index| index.0 as usize));
        let refusal = match after {
            _ if self.is_down => Some(ReadError::Unreachable("it is down".into())),
            _ if after > log.len() => Some(ReadError::Short),
            _ if after < self.trimmed => Some(ReadError::Trimmed),
            _ => None,
        };
        if let Some(refusal) = refusal {
            self.connection += 1;
            return Err(refusal);
        }
        let entries = Vec::from_iter(log[after..].iter().take(most).map(|it| it.entry.clone()));
        let before = after.checked_sub(1).map_or(LogPosition::ZERO, |at| log[at].entry.position);
        let excerpt = Excerpt::take(&mut Excerpt::encode(ID, before, &entries).into()).unwrap();
        let now =
            (after + most >= log.len()).then(|| WallTime(self.now.strict_add_signed(self.ahead)));
        Ok(LogRead { excerpt, now, connection: self.connection })
    }

    pub fn back_up(&self, staged: &Target) -> Result<FetchedBackup, Failure> {
        if self.is_down || self.last().value.is_none() {
            return Err(Failure::new(exit::UNAVAILABLE, "there is no backup"));
        }
        let (mut store, level) = (Store::new(), Level::NEWEST);
        store.raise_level(level);
        let (Entry { position, time, .. }, membership) =
            (self.log()[0].entry.clone(), Default::default());
        let meta = SnapshotMeta {
            position,
            time,
            membership,
            level,
            wall: 0,
            fences: Vec::new(),
            roles: Default::default(),
        };
        let first = ReplayedNode { meta, state: (store, Sessions::default()) };
        let entries = self.log()[1..].iter().map(|moment| moment.entry.clone());
        let ReplayedNode { meta, mut state } = first.advance(entries.collect()).unwrap();
        let mut bytes = Vec::new();
        storage::backup::write(&mut bytes, ID, &meta, all_chunks(&mut state)).unwrap();
        staged.file().write_all(&bytes).unwrap();
        Ok(FetchedBackup {
            cluster: ID,
            meta,
            description: String::new(),
            comparison: self.comparison.clone(),
        })
    }
}

/// Returns whether the clocks of a history reach a time while an entry is its last.
pub fn crossings((log, ended): &(Vec<Moment>, LogTime), index: LogIndex, time: WallTime) -> bool {
    let (last, next) = (log[index.0 as usize - 1].cursor, log.get(index.0 as usize));
    let ran = last.wall_at(next.map_or(*ended, |next| next.entry.time));
    last.wall() <= time && time < next.map_or(ran, |next| ran.max(next.cursor.wall()))
}
