//! Typed state machines in files of their own.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use servers::group::apply::disk_machine::{OnDisk, on_disk};
use servers::machine::disk::{DiskStateMachine, Note, SyncJob};
use servers::machine::typed::Timer;

use super::host::Hosted;
use super::{Application, Host, codec};
use crate::{At, Level, LogTime};

/// A deterministic state machine that lives in a directory, such as a database.
///
/// It may be larger than memory, and a restart goes on from its last commit. Start it with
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

    /// Like [`query`](Self::query), with both times that [`apply`](Self::apply) gets. The node calls
    /// only this one, so implement it if answers depend on the time.
    fn query_at(
        &self,
        query: Self::Query,
        _time: LogTime,
        _now: SystemTime,
    ) -> io::Result<Self::Answer> {
        self.query(query)
    }

    /// See [`MemoryMachine::next_timer`](super::MemoryMachine::next_timer).
    fn next_timer(&self) -> io::Result<Option<(LogTime, Self::Command)>> {
        Ok(None)
    }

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

/// Returns a factory of machines that are opened and imported by these functions.
pub fn factory<M: DiskMachine>(
    open: impl Fn(&Path) -> io::Result<M> + Send + Sync + 'static,
    import: impl Fn(&Path, &mut dyn Read) -> io::Result<()> + Send + Sync + 'static,
    host: fn() -> Host,
) -> impl Fn() -> OnDisk + Send + Sync + 'static {
    let (open, import) = (Arc::new(open), Arc::new(import));
    move || {
        let (open, import, host) = (Arc::clone(&open), Arc::clone(&import), host());
        let importer = host.clone();
        let open = move |directory: &Path| {
            Ok(Typed { machine: host.hold(host.call(|| open(directory))?), host: host.clone() })
        };
        on_disk(open, move |directory, from| importer.call(|| import(directory, from)))
    }
}

struct Typed<M> {
    machine: Hosted<M>,
    host: Host,
}

impl<M: DiskMachine> DiskStateMachine for Typed<M> {
    type View = Hosted<M::View>;

    const STABLE_DIGEST: bool = M::STABLE_DIGEST;
    const IS_TYPED: bool = true;

    fn raise_level(&mut self, level: Level) {
        self.host.raise_level(level);
    }

    fn next_timer(&self, version: u32) -> io::Result<Option<Timer>> {
        self.machine.with(|machine| {
            let timer = machine.next_timer()?;
            Ok(timer.and_then(|it| codec::timer::<M>(it, (self.host.level, version))))
        })
    }

    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        self.machine.with(M::notes)
    }

    fn apply(
        &mut self,
        at: At,
        now: SystemTime,
        command: &[u8],
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.machine.with_mut(|machine| {
            let command = codec::committed::<M>(at, command).map_err(io::Error::other)?;
            codec::reply::<M>(&machine.apply(at, now, command)?, self.host.level, reply);
            Ok(())
        })
    }

    fn query(
        &self,
        query: &[u8],
        (time, now): (LogTime, SystemTime),
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.machine.with(|machine| {
            codec::answer::<M, _>(query, reply, |query| machine.query_at(query, time, now))
        })
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        self.machine.with_mut(|machine| machine.commit(note))
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        let job = self.host.hold(self.machine.with_mut(M::sync)?);
        Ok(Box::new(|| job.consume(|job| job())))
    }

    fn view(&mut self) -> io::Result<Self::View> {
        Ok(self.host.hold(self.machine.with_mut(M::view)?))
    }

    fn export(view: Self::View, out: &mut dyn Write) -> io::Result<()> {
        view.consume(|view| M::export(view, out))
    }

    fn digest(view: Self::View, out: &mut dyn Write) -> io::Result<()> {
        view.consume(|view| M::digest(view, out))
    }
}
