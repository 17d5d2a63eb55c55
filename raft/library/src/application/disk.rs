//! Typed state machines that store their state on disk, in files that they manage themselves.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use servers::group::apply::disk_machine::{OnDisk, on_disk};
use servers::machine::disk::{DiskStateMachine, Note, SyncJob};
use servers::machine::hooks::Replies;
use servers::machine::typed::Timer;

use super::host::Hosted;
use super::{Application, Host, codec, commands, context};
use crate::{At, Level, LogTime, Upgrade};

/// A deterministic state machine that stores its state in a directory, such as an embedded
/// database.
///
/// The state may be larger than memory, and after a restart the node resumes from the state
/// machine's last commit. Start it with [`Node::builder_on_disk`](crate::Node::builder_on_disk).
///
/// Return an error only for a local failure, such as a full disk. If a command fails in the same
/// way on all nodes, for example by violating a constraint, report that in its reply.
pub trait DiskMachine: Application {
    /// A consistent, read-only view of the state at one point in time, such as a read transaction.
    /// Used to export the state and to compute its digest.
    type View: Send + 'static;

    /// Opens the state machine in `directory` at its last surviving commit, or creates it if the
    /// directory is empty. Report corrupt files as [`InvalidData`](io::ErrorKind::InvalidData), so
    /// that the node replaces its data with a copy from the cluster.
    fn open(directory: &Path) -> io::Result<Self>;

    /// Returns the [`bytes`](Note::bytes) of all notes that [`commit`](Self::commit) has stored and
    /// not deleted, in any order. Notes are the node's own metadata, from which it learns after a
    /// restart how far the log was applied.
    fn notes(&self) -> io::Result<Vec<Vec<u8>>>;

    /// Applies a command and returns its reply. `at` is the command's log position and log time.
    /// `now` is the replicated wall-clock time, which is the same on all nodes.
    ///
    /// The changes must stay in an open transaction until the next [`commit`](Self::commit): if the
    /// process crashes or the state machine is dropped before that, they must be rolled back.
    fn apply(&mut self, at: At, now: SystemTime, command: Self::Command)
    -> io::Result<Self::Reply>;

    /// Answers a read-only query. It must see the changes of all applied commands, including those
    /// not yet stored by [`commit`](Self::commit). No commands are applied while a query runs, so
    /// run long reads on your own connection after a [`read_barrier`](crate::Handle::read_barrier)
    /// instead.
    fn query(&self, query: Self::Query) -> io::Result<Self::Answer>;

    /// Like [`query`](Self::query), but also receives the current log time (the replicated clock of
    /// [`At::time`]) and wall-clock time. The node always calls this method, which by default calls
    /// `query`. Override it if answers depend on the time.
    fn query_at(
        &self,
        query: Self::Query,
        _time: LogTime,
        _now: SystemTime,
    ) -> io::Result<Self::Answer> {
        context::ignore_time();
        self.query(query)
    }

    /// Returns the earliest scheduled command and the log time at which the leader should propose
    /// it, or `None` if nothing is scheduled. See
    /// [`MemoryMachine::next_timer`](super::MemoryMachine::next_timer) for the rules.
    fn next_timer(&self) -> io::Result<Option<(LogTime, Self::Command)>> {
        Ok(None)
    }

    /// Called at the log entry that raises the [version in force](Application::version_in_force), for
    /// example to change the schema. It must be deterministic, and its changes must stay in the open
    /// transaction, like those of a command. A new cluster begins at its program's version, without this call.
    fn on_upgrade(&mut self, _upgrade: Upgrade) -> io::Result<()> {
        Ok(())
    }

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

    /// Restores the output of [`export`](Self::export) into the empty `directory`, so that
    /// [`open`](Self::open) finds the exported state there. The node syncs the files afterwards.
    fn import(directory: &Path, from: &mut dyn Read) -> io::Result<()>;

    /// Writes a canonical form of the state in `view` to `out`: equal states must produce equal
    /// bytes, and the [notes](Note) must be left out. The nodes hash these bytes and compare the
    /// hashes to detect diverged replicas. Called on a background thread.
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
            Ok(TypedDiskMachine {
                machine: host.hold(host.call(|| open(directory))?),
                host: host.clone(),
            })
        };
        on_disk(open, move |directory, from| importer.call(|| import(directory, from)))
    }
}

struct TypedDiskMachine<M> {
    machine: Hosted<M>,
    host: Host,
}

impl<M: DiskMachine> TypedDiskMachine<M> {
    fn run(
        &mut self,
        (at, now): (At, SystemTime),
        command: &[u8],
        out: (&mut Vec<u8>, Option<&mut Replies>),
    ) -> io::Result<Result<(), String>> {
        self.machine.with_mut(|machine| {
            self.host.rules.apply::<M, _>(command, out, |command| machine.apply(at, now, command))
        })
    }
}

impl<M: DiskMachine> DiskStateMachine for TypedDiskMachine<M> {
    type View = Hosted<M::View>;

    const STABLE_DIGEST: bool = M::STABLE_DIGEST;
    const IS_TYPED: bool = true;

    fn raise_level(&mut self, level: Level) {
        self.host.raise_level(level);
    }

    fn next_timer(&self, version: u32) -> io::Result<Option<Timer>> {
        self.machine.with(|machine| {
            let timer = self.host.with_version(|| machine.next_timer())?;
            Ok(timer.and_then(|it| codec::encode_timer::<M>(it, version)))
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
        let read = self.run((at, now), command, (reply, None))?;
        read.map_err(|why| io::Error::other(commands::fatal_message(at, &why)))
    }

    fn apply_and_record(
        &mut self,
        at: (At, SystemTime),
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> io::Result<Result<(), String>> {
        self.run(at, command, (reply, Some(outcome)))
    }

    fn set_version(&mut self, version: u32) {
        self.host.set_version(version);
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) -> io::Result<()> {
        self.machine.with_mut(|machine| self.host.with_version(|| machine.on_upgrade(upgrade)))
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        self.host.call(|| commands::refuse_if_unreadable::<M>(command))
    }

    fn name_command(&self, command: &[u8]) -> Option<String> {
        Some(commands::name::<M>(command))
    }

    fn query(
        &self,
        query: &[u8],
        (time, now): (LogTime, SystemTime),
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.machine.with(|machine| {
            codec::answer_query::<M, _>(query, reply, |query| {
                self.host.with_version(|| machine.query_at(query, time, now))
            })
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
