//! State machines on disk (`docs/internals/disk-machines.md`). Such a machine keeps a database in a
//! subdirectory of the data directory, and stores a note with each commit. In place of snapshots
//! the node writes checkpoints, which hold the sessions and name that subdirectory.
//!
//! - [`OnDisk`] presents the machine to the applier; [`engine`] erases its type;
//! - `metadata`: the format of the notes, and whether a database matches a log;
//! - `opening`: opens a database at startup, from a leader's snapshot, or from a stopped node;
//! - `pipe`: turns what a machine writes into chunks.

pub mod engine;
pub mod metadata;
mod opening;
pub mod pipe;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use messages::{Level, LogIndex, LogPosition, LogTime};

pub use self::engine::on_disk;
use self::engine::{Content, Database, Engine};
use self::metadata::Record;
pub(crate) use self::metadata::Replies;
pub use self::opening::directory_of;
pub(crate) use self::opening::{import, open, open_copy, refuse_directory};
use self::pipe::Pipe;
use crate::machine::disk::SyncJob;
use crate::machine::hooks::{Hosting, Scheduling, Versioned};
use crate::machine::typed::Timer;
use crate::machine::{Applied, Chunks, DigestSteps, StateMachine, Unreadable, Upgrade};
use crate::storage::Damage;
use crate::storage::files::machine::ScratchDirectory;
use crate::storage::format::record::mix;
use crate::storage::snapshot_files::Whole;

const CORRUPT: &str = "the state machine finds its database corrupt";
const OPENED: &str = "the node has opened the machine";

/// A state machine on disk. The node opens it when it starts.
pub struct OnDisk {
    /// Creates and opens the databases.
    pub engine: Arc<dyn Engine>,
    database: Option<Box<dyn Database>>,
    directory: PathBuf,
    /// The position of the last commit, and the replies for the next.
    record: Record,
    /// The oldest checkpoint from which the node may have to start.
    keep_from: LogIndex,
    /// Microseconds by which the time of day is ahead of log time.
    wall_ahead: i64,
    /// The first error that stops the node.
    failure: OnceLock<String>,
    /// The error of the newest digest. This error must stop no node, since all nodes may have it at
    /// once.
    digest_error: Arc<OnceLock<io::Error>>,
    /// After opening: the replies to the session commands since the checkpoint.
    pub(crate) recovered: Replies,
    /// After an import: the checkpoint that must be installed to make this database the node's.
    pub(crate) checkpoint: Option<Whole>,
    /// Holds the database if that is temporary.
    scratch: Option<Arc<ScratchDirectory>>,
    /// Set on a witness, which never opens a database. This then acts as an idle in-memory machine.
    pub(crate) is_unused: bool,
}

impl OnDisk {
    pub(crate) fn new(engine: Arc<dyn Engine>) -> OnDisk {
        OnDisk {
            engine,
            database: None,
            directory: PathBuf::new(),
            record: Record::default(),
            keep_from: LogIndex(0),
            wall_ahead: 0,
            failure: OnceLock::new(),
            digest_error: Arc::default(),
            recovered: Replies::new(),
            checkpoint: None,
            scratch: None,
            is_unused: false,
        }
    }

    /// Returns the machine on disk that `machine` is or wraps.
    pub fn of(machine: &mut impl StateMachine) -> Option<&mut OnDisk> {
        machine.hosting_mut().on_disk()?.downcast_mut()
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the name of the database's subdirectory in the data directory.
    pub(crate) fn name(&self) -> String {
        self.directory.file_name().expect(OPENED).to_string_lossy().into_owned()
    }

    /// Returns the last entry that is committed to the database.
    pub(crate) fn position(&self) -> LogPosition {
        self.record.position
    }

    /// Adds the reply to a session's command to the next note.
    pub(crate) fn record_reply(&mut self, at: Applied, reply: &[u8]) {
        self.record.add(at, reply);
    }

    /// Lets later commits delete the notes that are not needed to restart from a checkpoint at
    /// `index`.
    pub(crate) fn keep_notes_from(&mut self, index: LogIndex) {
        self.keep_from = self.keep_from.max(index);
    }

    /// Commits all entries up to `position`. Returns the size of the replies in the note.
    pub fn commit(&mut self, position: LogPosition, time: LogTime) -> usize {
        let (record, keep_from) = (self.record.close(position, time), self.keep_from);
        self.run("commit to", |database| record.store(database, keep_from));
        record.size_of_replies()
    }

    pub(crate) fn sync(&mut self) -> Option<SyncJob> {
        self.run("sync", |database| database.sync())
    }

    /// Returns the error that invalidates the newest digest. An error can still appear while the
    /// digest is being computed.
    pub fn digest_error(&self) -> Option<&io::Error> {
        self.digest_error.get()
    }

    /// Returns the damage that was found while computing the newest digest.
    pub(crate) fn damage(&self) -> Option<Damage> {
        self.digest_error().filter(|error| error.kind() == io::ErrorKind::InvalidData)?;
        Some(Damage { file: self.directory.display().to_string(), offset: 0, what: CORRUPT })
    }

    /// Calls the database, unless it has failed before.
    fn run<T>(
        &mut self,
        action: &str,
        call: impl FnOnce(&mut dyn Database) -> io::Result<T>,
    ) -> Option<T> {
        if self.is_unused || self.failure.get().is_some() {
            return None;
        }
        let result = call(self.database.as_deref_mut().expect(OPENED));
        result.map_err(|error| fail(&self.failure, action, &self.directory, &error)).ok()
    }

    /// Like [`run`](Self::run), for a call that changes nothing.
    fn run_read_only<T>(&self, call: impl FnOnce(&dyn Database) -> io::Result<T>) -> Option<T> {
        if self.is_unused || self.failure.get().is_some() {
            return None;
        }
        let result = call(self.database.as_deref().expect(OPENED));
        result.map_err(|error| fail(&self.failure, "query", &self.directory, &error)).ok()
    }

    fn time_of_day(&self, time: LogTime) -> SystemTime {
        SystemTime::UNIX_EPOCH
            + Duration::from_micros(time.0.saturating_add_signed(self.wall_ahead))
    }

    fn pipe(&mut self, content: Content) -> Pipe {
        let source = self.run("read", |database| database.view(content));
        let source = source.ok_or_else(|| io::Error::other(self.failure().unwrap_or_default()));
        let source = self.damage().map_or(source, |it| Err(io::Error::other(it.to_string())));
        let scratch = self.scratch.clone();
        Pipe::new(Box::new(move |out| {
            let _scratch = scratch;
            source?(out)
        }))
    }
}

fn fail(failure: &OnceLock<String>, action: &str, directory: &Path, error: &io::Error) {
    let advice = match error.kind() {
        io::ErrorKind::InvalidData => ". If a majority runs, move that directory away and restart",
        _ => "",
    };
    failure.get_or_init(|| format!("cannot {action} {}: {error}{advice}", directory.display()));
}

impl StateMachine for OnDisk {
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        let now = self.time_of_day(at.time);
        self.run("apply a command to", |database| database.apply(at, now, command, reply));
    }

    fn set_version(&mut self, version: u32) {
        self.database.iter_mut().for_each(|database| database.set_version(version));
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) {
        self.run("upgrade", |database| database.on_upgrade(upgrade));
    }

    fn on_wall_time(&mut self, at: Applied, wall: u64) {
        self.wall_ahead = at.time.to_wall(wall);
    }

    fn raise_level(&mut self, level: Level) {
        self.database.iter_mut().for_each(|database| database.raise_level(level));
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.query_at(query, self.record.time, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        self.run_read_only(|database| database.query(query, (now, self.time_of_day(now)), reply));
    }

    fn needs_large_stack() -> bool {
        true
    }

    fn fresh(&self) -> OnDisk {
        OnDisk { is_unused: self.is_unused, ..OnDisk::new(Arc::clone(&self.engine)) }
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(self.pipe(Content::Export))
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), Unreadable> {
        Err(Unreadable(opening::ON_DISK))
    }

    /// Covers only what is in memory. Nodes compare the deep digest.
    fn digest(&self) -> u64 {
        self.wall_ahead.cast_unsigned()
    }

    fn has_stable_digest(&self) -> bool {
        self.engine.has_stable_digest()
    }

    fn deep_digest(&mut self) -> DigestSteps {
        self.digest_error = Arc::default();
        let failure = Arc::clone(&self.digest_error);
        let mut pipe = self.pipe(Content::Digest);
        Box::new((0_u64..).map_while(move |place| {
            let chunk = pipe.next();
            if let Some(error) = pipe.take_read_error() {
                failure.get_or_init(|| error);
            }
            Some(mix(place << 32 | u64::from(crc32c::crc32c(&chunk?))))
        }))
    }

    fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self
    }

    fn versioned(&self) -> Option<&dyn Versioned> {
        Some(self)
    }

    fn versioned_mut(&mut self) -> Option<&mut dyn Versioned> {
        Some(self)
    }

    fn hosting(&self) -> &dyn Hosting {
        self
    }

    fn hosting_mut(&mut self) -> &mut dyn Hosting {
        self
    }
}

impl Scheduling for OnDisk {
    fn name_command(&self, command: &[u8]) -> Option<String> {
        self.database.as_ref()?.name_command(command)
    }

    fn is_typed(&self) -> bool {
        self.engine.is_typed()
    }

    fn next_timer(&self, version: u32) -> Option<Timer> {
        self.run_read_only(|database| database.next_timer(version))?
    }
}

impl Versioned for OnDisk {
    fn apply_and_record(
        &mut self,
        at: Applied,
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut crate::machine::hooks::Replies,
    ) -> Result<(), String> {
        let at = (at, self.time_of_day(at.time));
        let apply =
            |database: &mut dyn Database| database.apply_and_record(at, command, reply, outcome);
        self.run("apply a command to", apply).unwrap_or(Ok(()))
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        self.database.as_ref()?.refuse_if_unreadable(command)
    }
}

impl Hosting for OnDisk {
    fn on_disk(&mut self) -> Option<&mut dyn std::any::Any> {
        if self.is_unused { None } else { Some(self) }
    }
}
