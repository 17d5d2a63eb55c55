//! State machines that store their state on disk, in files that they manage themselves.

use std::io::{self, Write};
use std::time::SystemTime;

use messages::{Level, LogTime};

use crate::hooks::Replies;
use crate::typed::Timer;
use crate::{Applied, Upgrade};

/// A record of the node's own metadata, which an on-disk state machine must store atomically with
/// each commit. It holds the position up to which the log has been applied, and the replies that
/// client sessions cache for deduplication.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Note<'a> {
    /// The key under which to store this note. The note replaces any stored note with the same key.
    pub key: i64,
    /// The note's content, which is opaque to the state machine.
    pub bytes: &'a [u8],
    /// The lowest key to retain: the commit should delete all stored notes with a smaller key.
    pub keep_from: i64,
}

impl<'a> Note<'a> {
    /// Creates a note, for example to test a state machine's `commit` method.
    pub fn new(key: i64, bytes: &'a [u8], keep_from: i64) -> Note<'a> {
        Note { key, bytes, keep_from }
    }
}

/// A job that makes an on-disk state machine's earlier commits durable, for example with `fsync`.
/// The node runs it on a background thread, and keeps applying commands in the meantime.
pub type SyncJob = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// A deterministic state machine that works on raw bytes, and stores its state in a directory.
///
/// Returning an error stops the node, except from `export` and `digest`. If a command fails in the
/// same way on all nodes, report that in its reply instead.
pub trait DiskStateMachine: Sized + Send + 'static {
    /// A consistent, read-only view of the state at one point in time, such as a read transaction.
    /// Used to export the state and to compute its digest.
    type View: Send + 'static;

    /// Whether [`digest`](Self::digest) writes the same bytes in all versions of the application.
    const STABLE_DIGEST: bool = false;

    /// Whether this is the adapter for one of the library's typed (serde-based) state machines. See
    /// [`is_typed`](crate::hooks::Scheduling::is_typed).
    const IS_TYPED: bool = false;

    /// Called when the log reaches a new feature level, whose rules apply to all later commands.
    /// See [`StateMachine::raise_level`](crate::StateMachine::raise_level).
    fn raise_level(&mut self, _: Level) {}

    /// Returns the earliest scheduled command for the leader to propose. Returns `None` if there is
    /// none, or if it needs a newer application version than `version`, the cluster's current one.
    fn next_timer(&self, _version: u32) -> io::Result<Option<Timer>> {
        Ok(None)
    }

    /// Returns the [`bytes`](Note::bytes) of all notes that [`commit`](Self::commit) has stored and
    /// not deleted, in any order. Notes are the node's own metadata, from which it learns after a
    /// restart how far the log was applied.
    fn notes(&self) -> io::Result<Vec<Vec<u8>>>;

    /// Applies a command and appends its reply to `reply`. `now` is the replicated wall-clock time,
    /// which is the same on all nodes.
    ///
    /// The changes must stay in an open transaction until the next [`commit`](Self::commit): if the
    /// process crashes or the state machine is dropped before that, they must be rolled back.
    fn apply(
        &mut self,
        at: Applied,
        now: SystemTime,
        command: &[u8],
        reply: &mut Vec<u8>,
    ) -> io::Result<()>;

    /// See [`apply_and_record`](crate::hooks::Versioned::apply_and_record), whose result is the
    /// inner one.
    fn apply_and_record(
        &mut self,
        (at, now): (Applied, SystemTime),
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> io::Result<Result<(), String>> {
        let begin = reply.len();
        self.apply(at, now, command, reply)?;
        outcome.add_bytes(&reply[begin..]);
        Ok(Ok(()))
    }

    /// See [`StateMachine::set_version`](crate::StateMachine::set_version).
    fn set_version(&mut self, _version: u32) {}

    /// See [`StateMachine::on_upgrade`](crate::StateMachine::on_upgrade). The changes must stay in the
    /// open transaction, like those of a command.
    fn on_upgrade(&mut self, _: Upgrade) -> io::Result<()> {
        Ok(())
    }

    /// See [`refuse_if_unreadable`](crate::hooks::Versioned::refuse_if_unreadable).
    fn refuse_if_unreadable(&self, _command: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// See [`name_command`](crate::hooks::Scheduling::name_command).
    fn name_command(&self, _command: &[u8]) -> Option<String> {
        None
    }

    /// Runs a read-only query and appends its answer to `reply`. `now` is the current log time and
    /// wall-clock time. The query must see the changes of all applied commands, including those not
    /// yet stored by [`commit`](Self::commit).
    fn query(
        &self,
        query: &[u8],
        now: (LogTime, SystemTime),
        reply: &mut Vec<u8>,
    ) -> io::Result<()>;

    /// Stores `note` (the node's metadata) together with the changes of all commands applied since
    /// the last commit, if any, in one atomic transaction.
    ///
    /// The transaction need not be durable until [`sync`](Self::sync). A crash may lose the most
    /// recent commits, but never an earlier commit while keeping a later one.
    fn commit(&mut self, note: Note<'_>) -> io::Result<()>;

    /// Returns a job that makes all commits so far durable, which the node runs on another thread.
    /// The node calls this method only when all applied commands have been stored by
    /// [`commit`](Self::commit).
    fn sync(&mut self) -> io::Result<SyncJob>;

    /// Returns a point-in-time view of the current state, which must never show later changes. This
    /// method must return quickly. The node calls this method only when all applied commands have
    /// been stored by [`commit`](Self::commit). Several views may exist at a time, and may outlive
    /// the state machine.
    fn view(&mut self) -> io::Result<Self::View>;

    /// Serializes the whole state in `view` to `out`, as the contents of a snapshot. Including the
    /// [notes](Note) is optional. Called on a background thread.
    fn export(view: Self::View, out: &mut dyn Write) -> io::Result<()>;

    /// Writes a canonical form of the state in `view` to `out`: equal states must produce equal
    /// bytes, and the [notes](Note) must be left out. The nodes hash these bytes and compare the
    /// hashes to detect diverged replicas. Called on a background thread.
    fn digest(view: Self::View, out: &mut dyn Write) -> io::Result<()>;
}
