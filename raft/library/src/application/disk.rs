//! Typed state machines in files of their own.

use std::io::{self, Read, Write};
use std::path::Path;
use std::time::SystemTime;

use servers::machine::disk::{DiskStateMachine, Note, SyncJob};

use super::{Application, codec};
use crate::At;

/// A deterministic state machine that lives in a directory, such as a database. It may be larger
/// than memory, and a restart goes on from its last commit. Start it with
/// [`Node::builder_on_disk`](crate::Node::builder_on_disk).
///
/// Return an error only for a local failure, such as a full disk. A command that fails in the same
/// way on all nodes, such as by a violated constraint, gets a reply that says so.
pub trait DiskMachine: Application {
    /// The state at one moment, such as a read transaction.
    type View: Send + 'static;

    /// Opens the machine at its last commit that has survived. In an empty directory, creates it.
    /// Report damaged files as [`InvalidData`](io::ErrorKind::InvalidData), so that the node heals.
    fn open(directory: &Path) -> io::Result<Self>;

    /// Returns the bytes of all stored [notes](Note), in any order.
    fn notes(&self) -> io::Result<Vec<Vec<u8>>>;

    /// Executes a command. `now` is the time of day, the same on all nodes. The changes must not
    /// survive a crash or a drop before the next [`commit`](Self::commit).
    fn apply(&mut self, at: At, now: SystemTime, command: Self::Command)
    -> io::Result<Self::Reply>;

    /// Answers a query, and sees all applied commands, committed or not. Commands wait meanwhile, so
    /// run long reads after a [`read_barrier`](crate::Handle::read_barrier) instead.
    fn query(&self, query: Self::Query) -> io::Result<Self::Answer>;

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

    /// Fills an empty directory from an export, so that [`open`](Self::open) finds that state.
    /// The node syncs the files afterwards.
    fn import(directory: &Path, from: &mut dyn Read) -> io::Result<()>;

    /// Writes bytes that are equal for equal states, without the notes, on another thread. The
    /// nodes compare their hashes.
    fn digest(view: Self::View, out: &mut dyn Write) -> io::Result<()>;
}

pub struct Typed<M>(M);

impl<M: DiskMachine> DiskStateMachine for Typed<M> {
    type View = M::View;

    const STABLE_DIGEST: bool = M::STABLE_DIGEST;

    fn open(directory: &Path) -> io::Result<Self> {
        M::open(directory).map(Typed)
    }

    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        self.0.notes()
    }

    fn apply(
        &mut self,
        at: At,
        now: SystemTime,
        command: &[u8],
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        let command = codec::committed::<M>(at, command).map_err(io::Error::other)?;
        codec::append(Ok(self.0.apply(at, now, command)?), reply);
        Ok(())
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) -> io::Result<()> {
        let answer = match codec::decode::<M, _>(query) {
            Ok(query) => Ok(self.0.query(query)?),
            Err(why) => Err(why),
        };
        codec::append(answer, reply);
        Ok(())
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        self.0.commit(note)
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        self.0.sync()
    }

    fn view(&mut self) -> io::Result<M::View> {
        self.0.view()
    }

    fn export(view: M::View, out: &mut dyn Write) -> io::Result<()> {
        M::export(view, out)
    }

    fn import(directory: &Path, from: &mut dyn Read) -> io::Result<()> {
        M::import(directory, from)
    }

    fn digest(view: M::View, out: &mut dyn Write) -> io::Result<()> {
        M::digest(view, out)
    }
}
