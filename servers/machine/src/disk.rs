//! State machines that keep their state in files of their own.

use std::io::{self, Write};
use std::time::SystemTime;

use messages::{Level, LogTime};

use crate::Applied;
use crate::typed::Timer;

/// What a node stores in its state machine with each commit: how far the log is applied, and the
/// replies that sessions must remember.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Note<'a> {
    /// The key of this note. It replaces a note with the same key.
    pub key: i64,
    /// The content, which only the node understands.
    pub bytes: &'a [u8],
    /// Notes with keys below this one are to be deleted.
    pub keep_from: i64,
}

impl<'a> Note<'a> {
    /// Creates a note, as for a test of a state machine.
    pub fn new(key: i64, bytes: &'a [u8], keep_from: i64) -> Note<'a> {
        Note { key, bytes, keep_from }
    }
}

/// Makes earlier commits durable. It runs on another thread, while commands go on.
pub type SyncJob = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// A deterministic state machine on bytes that lives in a directory. An error stops the node,
/// except in an export or a digest. A command that fails alike on all nodes gets a reply instead.
pub trait DiskStateMachine: Sized + Send + 'static {
    /// The state at one moment, such as a read transaction.
    type View: Send + 'static;

    /// Whether [`digest`](Self::digest) writes the same bytes in all versions of the application.
    const STABLE_DIGEST: bool = false;

    /// See [`StateMachine::is_typed`](crate::StateMachine::is_typed).
    const IS_TYPED: bool = false;

    /// See [`StateMachine::raise_level`](crate::StateMachine::raise_level).
    fn raise_level(&mut self, _: Level) {}

    /// See [`StateMachine::next_timer`](crate::StateMachine::next_timer).
    fn next_timer(&self, _version: u32) -> io::Result<Option<Timer>> {
        Ok(None)
    }

    /// Returns the bytes of all stored notes, in any order.
    fn notes(&self) -> io::Result<Vec<Vec<u8>>>;

    /// Executes a command and appends its reply. `now` is the time of day, the same on all nodes.
    /// The changes must not survive a crash or a drop before the next [`commit`](Self::commit).
    fn apply(
        &mut self,
        at: Applied,
        now: SystemTime,
        command: &[u8],
        reply: &mut Vec<u8>,
    ) -> io::Result<()>;

    /// Appends the answer to a query. It must see all applied commands, committed or not.
    fn query(
        &self,
        query: &[u8],
        now: (LogTime, SystemTime),
        reply: &mut Vec<u8>,
    ) -> io::Result<()>;

    /// Commits the note and the commands since the last commit, if any, in one transaction. It
    /// need not be durable, but a crash may lose only the newest commits.
    fn commit(&mut self, note: Note<'_>) -> io::Result<()>;

    /// Returns a job that makes all commits so far durable. Everything applied is committed.
    fn sync(&mut self) -> io::Result<SyncJob>;

    /// Returns a view that never shows later changes, at once. Everything applied is committed.
    /// Several views may exist at a time, and may outlive the machine.
    fn view(&mut self) -> io::Result<Self::View>;

    /// Writes the whole state, with or without the notes, on another thread.
    fn export(view: Self::View, out: &mut dyn Write) -> io::Result<()>;

    /// Writes bytes that are equal for equal states, without the notes, on another thread. The
    /// nodes compare their hashes.
    fn digest(view: Self::View, out: &mut dyn Write) -> io::Result<()>;
}
