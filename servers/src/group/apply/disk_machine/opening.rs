//! Finds, creates or imports the database of a node. Must never remove a directory that may hold
//! applied entries before another one has passed all checks.

use std::io::{self, Cursor, Read};
use std::path::PathBuf;
use std::sync::Arc;

use messages::{ClusterId, LogIndex, LogPosition, NodeId, SnapshotMeta};
use states::{DiskReadRange, Log};

use super::metadata::{self, DatabaseMismatch, Record};
use super::{CORRUPT, OnDisk};
use crate::group::apply::sessions::Sessions;
use crate::group::snapshots::{Part, TaggedChunks, next_database_chunk};
use crate::os::log::{info, warn};
use crate::storage::files::machine::{self, FIRST_DIRECTORY, MARKER, ScratchDirectory};
use crate::storage::format::snapshot::Reader;
use crate::storage::snapshot_files::{SnapshotFiles, Whole};
use crate::storage::{self, Damage, Disk, Fetcher, OpenError, Wal, WalError};

/// What a machine on disk expects of a snapshot or a data directory.
pub(super) const ON_DISK: &str = "the data of a state machine on disk, not of one in memory";

const WRONG_EXPORT: &str = "the leader's export does not show the snapshot's last entry: its \
                            database was replaced, or its views show later changes";

/// How a starting node obtains its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpenPlan {
    /// The database must be there.
    Open,
    /// The node has never run. A directory can only be left from an interrupted attempt.
    Create,
    /// An in-memory state machine has used this directory, so the node must not start.
    Refuse,
}

fn plan(names: &[String], has_checkpoint: bool, log: &Log) -> OpenPlan {
    if has_checkpoint || names.iter().any(|name| name == MARKER) {
        OpenPlan::Open
    } else if log.last() == log.base() {
        OpenPlan::Create
    } else if names.iter().any(|name| machine::is_directory(name)) {
        OpenPlan::Open
    } else {
        OpenPlan::Refuse
    }
}

fn list(disk: &impl Disk) -> Result<Vec<String>, WalError> {
    disk.list().map_err(|error| WalError::new(disk.describe(""), "list", error))
}

/// Fails if a machine on disk has run in this data directory.
pub(crate) fn refuse_directory(disk: &impl Disk) -> Result<(), WalError> {
    let found = list(disk)?.into_iter().find(|name| machine::is_ours(name));
    found.map_or(Ok(()), |name| Err(WalError::unreadable(disk.describe(&name), Part::IN_MEMORY)))
}

/// A snapshot file that has been read up to where the state machine's data begins.
struct SnapshotContents<'a, D> {
    reader: Reader<'a, D>,
    /// The name of the database's directory, if this is a checkpoint.
    directory: Option<String>,
    /// The present chunk of the export.
    chunk: Cursor<Vec<u8>>,
    error: Option<OpenError>,
}

impl<'a, D: Disk> SnapshotContents<'a, D> {
    fn read(mut reader: Reader<'a, D>, sessions: &mut Sessions) -> Result<Self, OpenError> {
        let (directory, chunk) = match next_database_chunk(&mut reader, sessions)? {
            Some(Part::Directory(name)) if machine::is_directory(&name) => (Some(name), Vec::new()),
            Some(Part::Export(chunk)) => (None, chunk),
            _ => return Err(reader.unreadable(ON_DISK)),
        };
        Ok(SnapshotContents { reader, directory, chunk: Cursor::new(chunk), error: None })
    }

    fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, OpenError> {
        match next_database_chunk(&mut self.reader, &mut Sessions::default())? {
            Some(Part::Export(chunk)) => Ok(Some(chunk)),
            Some(_) => Err(self.reader.unreadable(ON_DISK)),
            None => Ok(None),
        }
    }

    /// Creates a database from the export.
    fn import(
        mut self,
        into: &mut OnDisk,
        directory: PathBuf,
        node: NodeId,
    ) -> Result<(), OpenError> {
        if self.directory.is_some() {
            return Err(self.reader.unreadable("an export, not a checkpoint"));
        }
        let (cluster, log) =
            (self.reader.cluster(), Log::recovered_after_snapshot(self.reader.meta(), Vec::new()));
        let created = into.create(directory, Some(&mut self), (cluster, node), &log);
        self.error.map_or(created, Err)
    }
}

impl<D: Disk> Read for SnapshotContents<'_, D> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.position() == self.chunk.get_ref().len() as u64 {
            match self.next_chunk() {
                Ok(Some(chunk)) => self.chunk = Cursor::new(chunk),
                Ok(None) => break,
                Err(error) => return Err(io::Error::other(self.error.insert(error).clone())),
            }
        }
        self.chunk.read(buffer)
    }
}

impl OnDisk {
    /// Opens a new database that belongs to no node.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn open_new(&mut self, directory: PathBuf) -> Result<(), OpenError> {
        self.create(directory, None, (ClusterId(0), NodeId(0)), &Log::recovered(Vec::new()))
    }

    /// Creates a durable database at the beginning of a log, and opens it.
    fn create(
        &mut self,
        directory: PathBuf,
        export: Option<&mut dyn Read>,
        (cluster, node): (ClusterId, NodeId),
        log: &Log,
    ) -> Result<(), OpenError> {
        let time = log.time_at(log.base().index).unwrap_or_default();
        let action =
            if export.is_some() { "import a snapshot into" } else { "create a database in" };
        let failed = |error| WalError::new(directory.display().to_string(), action, error);
        let created = self.engine.create(&directory, export).and_then(|mut database| {
            // The first database can only come from a backup, whose position was moved.
            if !directory.ends_with(FIRST_DIRECTORY)
                && !metadata::end_at(&database.notes()?, log.base(), time)
            {
                return Err(io::Error::other(WRONG_EXPORT));
            }
            // This also deletes the notes of the node that made the export.
            Record::first(cluster, node, log.base(), time)
                .store(&mut *database, LogIndex(u64::MAX))?;
            database.sync()?()
        });
        // The database is closed by now, since closing any descriptor of a file releases its POSIX
        // locks.
        created.and_then(|()| self.engine.persist(&directory)).map_err(failed)?;
        let lost = "the state machine does not return the note that it has committed";
        self.load(directory.clone(), cluster, Some(node), log)?
            .map_err(|_| failed(io::Error::other(lost)).into())
    }

    /// Completes the checks of `load` if the database ends at an evicted entry, whose time is only
    /// on disk.
    fn check_time(&self, disk: &impl Disk, name: &str, log: &Log) -> Result<(), OpenError> {
        let last = self.record.position.index;
        let Some(piece) = log.evicted().read_range_from(last) else { return Ok(()) };
        match Fetcher::default().read(disk, DiskReadRange { last, ..piece })?[0].time
            == self.record.time
        {
            true => Ok(()),
            false => Err(metadata::AHEAD.at(disk.describe(name))),
        }
    }

    /// Opens a database if it belongs to this log.
    fn load(
        &mut self,
        directory: PathBuf,
        cluster: ClusterId,
        node: Option<NodeId>,
        log: &Log,
    ) -> Result<Result<(), DatabaseMismatch>, WalError> {
        let failed =
            |error| WalError::new(directory.display().to_string(), "open the database in", error);
        let opened = self
            .engine
            .open(&directory)
            .and_then(|found| found.map(|database| Ok((database.notes()?, database))).transpose());
        let (notes, database) = match opened.map_err(failed) {
            Ok(Some(opened)) => opened,
            Ok(None) => return Ok(Err(metadata::MISSING)),
            Err(error) if error.error.kind() == io::ErrorKind::InvalidData => {
                warn!("{error}");
                return Ok(Err(DatabaseMismatch::Damaged(CORRUPT)));
            }
            Err(error) => return Err(error),
        };
        let checked = metadata::check(notes, cluster, node, log);
        Ok(checked.map(|(record, replies)| {
            let index = record.position.index;
            self.wall_ahead = match log.wall_clock_time_at(index, record.time) {
                0 => 0,
                wall => record.time.to_wall(wall),
            };
            (self.database, self.directory) = (Some(database), directory);
            (self.record, self.recovered) = (record, replies);
        }))
    }
}

impl DatabaseMismatch {
    fn at(self, file: String) -> OpenError {
        match self {
            DatabaseMismatch::Damaged(what) => Damage { file, offset: 0, what }.into(),
            DatabaseMismatch::Version(version) => OpenError::Unsupported {
                file,
                version: version.into(),
                known: metadata::VERSION.into(),
            },
        }
    }
}

/// Reads the snapshot at which a log begins, if there is one.
fn base<'a, D: Disk>(
    disk: &'a D,
    cluster: ClusterId,
    position: LogPosition,
    sessions: &mut Sessions,
) -> Result<Option<SnapshotContents<'a, D>>, OpenError> {
    let read = || SnapshotContents::read(storage::snapshot(disk, cluster, position)?, sessions);
    (position != LogPosition::ZERO).then(read).transpose()
}

/// Opens the database of a node that starts, and restores the sessions of the checkpoint. Returns
/// the size of the checkpoint.
pub(crate) fn open<D: Disk>(
    machine: &mut OnDisk,
    sessions: &mut Sessions,
    wal: &mut Wal<D>,
    log: &Log,
) -> Result<u64, OpenError> {
    let (mut files, owner) = (wal.snapshot_files(), wal.owner());
    let disk = files.disk();
    let (mut names, contents) = (list(&disk)?, base(&disk, owner.cluster, log.base(), sessions)?);
    let named = contents.as_ref().and_then(|contents| contents.directory.clone());
    let mut size = contents.as_ref().map_or(0, |contents| contents.reader.size());
    let plan = plan(&names, named.is_some(), log);
    let name = named.unwrap_or_else(|| FIRST_DIRECTORY.to_owned());
    match plan {
        OpenPlan::Refuse => return Err(WalError::unreadable(disk.describe(""), ON_DISK).into()),
        OpenPlan::Open => {
            let loaded = machine.load(disk.path(&name), owner.cluster, Some(owner.node), log)?;
            loaded.map_err(|mismatch| mismatch.at(disk.describe(&name)))?;
            machine.check_time(&disk, &name, log)?;
            info!("the database in {name} has applied the log up to {}", machine.position());
        }
        OpenPlan::Create => {
            files.remove_obsolete(std::slice::from_ref(&name))?;
            match contents {
                None => machine.create(disk.path(&name), None, (owner.cluster, owner.node), log)?,
                Some(backup) => {
                    let meta = backup.reader.meta().clone();
                    backup.import(machine, disk.path(&name), owner.node)?;
                    size = wal
                        .install_snapshot(checkpoint(&mut files, &meta, sessions, &name)?)?
                        .whole
                        .size;
                }
            }
        }
    }
    files.adopt(&name, owner.node)?;
    names.retain(|other| machine::is_directory(other) && *other != name);
    files.remove_obsolete(&names)?;
    Ok(size)
}

fn checkpoint<D: Disk>(
    files: &mut SnapshotFiles<D>,
    meta: &SnapshotMeta,
    sessions: &Sessions,
    name: &str,
) -> Result<Whole, WalError> {
    files.write_checkpoint(meta, name, &mut TaggedChunks::checkpoint(sessions, name))
}

/// Imports a leader's export into a new directory, and writes a checkpoint that names that
/// directory.
pub(crate) fn import<D: Disk>(
    machine: &mut OnDisk,
    sessions: &mut Sessions,
    files: &mut SnapshotFiles<D>,
    whole: &Whole,
) -> Result<(), OpenError> {
    let (name, node) = files.next_directory()?;
    let imported = SnapshotContents::read(files.reader(whole)?, sessions)?
        .import(machine, files.disk().path(&name), node)
        .and_then(|()| Ok(checkpoint(files, &whole.meta, sessions, &name)?));
    if imported.is_err() {
        machine.database = None;
        files.remove_obsolete(&[name])?;
    }
    machine.checkpoint = Some(imported?);
    Ok(())
}

/// Opens a temporary copy of a stopped node's database. Even a complete log is no substitute, since
/// this program may apply it differently. Only with `may_rebuild` does it replace a lost database.
pub(crate) fn open_copy(
    machine: &mut OnDisk,
    sessions: &mut Sessions,
    disk: &impl Disk,
    cluster: ClusterId,
    log: &Log,
    may_rebuild: bool,
) -> Result<(), OpenError> {
    let temporary = std::env::temp_dir();
    let failed =
        |error| WalError::new(temporary.display().to_string(), "copy the database to", error);
    let scratch =
        machine.scratch.insert(Arc::new(ScratchDirectory::new(&temporary).map_err(failed)?));
    let copy = scratch.path().join(FIRST_DIRECTORY);
    let is_lost = |name: &str| machine::is_empty(&disk.path(name)).unwrap_or(false);
    let name = &match base(disk, cluster, log.base(), sessions)? {
        Some(SnapshotContents { directory: Some(name), .. }) => name,
        Some(export) => return export.import(machine, copy, NodeId(0)),
        None if plan(&list(disk)?, false, log) != OpenPlan::Open
            || (may_rebuild && is_lost(FIRST_DIRECTORY)) =>
        {
            return machine.open_new(copy);
        }
        None => FIRST_DIRECTORY.to_owned(),
    };
    if is_lost(name) {
        return Err(metadata::MISSING.at(disk.describe(name)));
    }
    machine::copy_tree(&disk.path(name), &copy).map_err(failed)?;
    machine.load(copy, cluster, None, log)?.map_err(|mismatch| match mismatch {
        metadata::AHEAD => {
            let why = "it has applied later entries, which cannot be undone. Use a backup";
            WalError::new(disk.describe(name), "recover the database in", io::Error::other(why))
                .into()
        }
        mismatch => mismatch.at(disk.describe(name)),
    })?;
    machine.check_time(disk, name, log)
}

/// Returns the name of the directory in which the next start expects a database, and whether
/// anything is there. Only the state machine can tell more.
pub fn directory_of(disk: &impl Disk) -> Option<(String, bool)> {
    list(disk).ok()?.iter().find(|name| *name == MARKER)?;
    let newest = storage::inspect(disk).ok()?.snapshot.map_or(LogPosition::ZERO, |it| it.position);
    let contents = base(disk, storage::cluster_of(disk)?, newest, &mut Sessions::default()).ok()?;
    let name = contents.map_or(Some(FIRST_DIRECTORY.to_owned()), |contents| contents.directory)?;
    let is_there = !machine::is_empty(&disk.path(&name)).ok()?;
    Some((name, is_there))
}
