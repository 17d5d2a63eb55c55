//! Type-erased wrappers of a [`DiskStateMachine`]. The simulator wraps these traits to lose
//! commits.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use messages::{Level, LogTime};

use super::OnDisk;
use crate::machine::disk::{DiskStateMachine, Note, SyncJob};
use crate::machine::hooks::Replies;
use crate::machine::typed::Timer;
use crate::machine::{Applied, Upgrade};
use crate::storage::files::{directory, machine};

/// A function that writes out the contents of a database view.
pub type ViewWriter = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send>;

/// What a view is read for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// [`DiskStateMachine::export`]
    Export,
    /// [`DiskStateMachine::digest`]
    Digest,
}

/// Creates and opens databases of one type.
pub trait Engine: Send + Sync {
    /// Creates a directory, imports an export into it if there is one, and opens the database.
    fn create(
        &self,
        directory: &Path,
        from: Option<&mut dyn Read>,
    ) -> io::Result<Box<dyn Database>>;

    /// Makes the files and the name of a closed database durable.
    fn persist(&self, directory: &Path) -> io::Result<()>;

    /// Opens a database. Returns `None` if the directory is missing or empty.
    fn open(&self, directory: &Path) -> io::Result<Option<Box<dyn Database>>>;

    /// See [`DiskStateMachine::STABLE_DIGEST`].
    fn has_stable_digest(&self) -> bool;

    /// See [`DiskStateMachine::IS_TYPED`].
    fn is_typed(&self) -> bool;
}

/// An open database.
#[expect(missing_docs, reason = "as in `DiskStateMachine`")]
pub trait Database: Send {
    fn notes(&self) -> io::Result<Vec<Vec<u8>>>;
    fn apply(
        &mut self,
        at: Applied,
        now: SystemTime,
        command: &[u8],
        reply: &mut Vec<u8>,
    ) -> io::Result<()>;
    fn query(
        &self,
        query: &[u8],
        now: (LogTime, SystemTime),
        reply: &mut Vec<u8>,
    ) -> io::Result<()>;
    fn raise_level(&mut self, level: Level);
    fn apply_and_record(
        &mut self,
        at: (Applied, SystemTime),
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> io::Result<Result<(), String>>;
    fn set_version(&mut self, version: u32);
    fn on_upgrade(&mut self, upgrade: Upgrade) -> io::Result<()>;
    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>>;
    fn name_command(&self, command: &[u8]) -> Option<String>;
    fn next_timer(&self, version: u32) -> io::Result<Option<Timer>>;
    fn commit(&mut self, note: Note<'_>) -> io::Result<()>;
    fn sync(&mut self) -> io::Result<SyncJob>;
    fn view(&mut self, content: Content) -> io::Result<ViewWriter>;
}

/// Returns the state machine that runs a `D` in the node's data directory.
///
/// `open` opens it at its last commit that has survived, or creates it in an empty directory. An
/// error of the kind `InvalidData` says that the files are damaged, so that the node heals.
/// `import` fills an empty directory from an export. The node syncs the files afterwards.
pub fn on_disk<D: DiskStateMachine>(
    open: impl Fn(&Path) -> io::Result<D> + Send + Sync + 'static,
    import: impl Fn(&Path, &mut dyn Read) -> io::Result<()> + Send + Sync + 'static,
) -> OnDisk {
    OnDisk::new(Arc::new(EngineOf { open, import }))
}

struct EngineOf<O, I> {
    open: O,
    import: I,
}

impl<D, O, I> Engine for EngineOf<O, I>
where
    D: DiskStateMachine,
    O: Fn(&Path) -> io::Result<D> + Send + Sync,
    I: Fn(&Path, &mut dyn Read) -> io::Result<()> + Send + Sync,
{
    fn create(
        &self,
        directory: &Path,
        from: Option<&mut dyn Read>,
    ) -> io::Result<Box<dyn Database>> {
        directory::private_directory(directory)?;
        from.map_or(Ok(()), |from| (self.import)(directory, from))?;
        Ok(Box::new(Erased((self.open)(directory)?)))
    }

    fn persist(&self, directory: &Path) -> io::Result<()> {
        machine::sync_tree(directory)?;
        directory::sync(&directory.join(".."))
    }

    fn open(&self, directory: &Path) -> io::Result<Option<Box<dyn Database>>> {
        if machine::is_empty(directory)? {
            return Ok(None);
        }
        let database = (self.open)(directory)?;
        directory::sync(directory)?; // the database may have created a journal
        Ok(Some(Box::new(Erased(database))))
    }

    fn has_stable_digest(&self) -> bool {
        D::STABLE_DIGEST
    }

    fn is_typed(&self) -> bool {
        D::IS_TYPED
    }
}

struct Erased<D>(D);

impl<D: DiskStateMachine> Database for Erased<D> {
    fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        self.0.notes()
    }

    fn apply(
        &mut self,
        at: Applied,
        now: SystemTime,
        command: &[u8],
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.0.apply(at, now, command, reply)
    }

    fn query(
        &self,
        query: &[u8],
        now: (LogTime, SystemTime),
        reply: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.0.query(query, now, reply)
    }

    fn apply_and_record(
        &mut self,
        at: (Applied, SystemTime),
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> io::Result<Result<(), String>> {
        self.0.apply_and_record(at, command, reply, outcome)
    }

    fn set_version(&mut self, version: u32) {
        self.0.set_version(version);
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) -> io::Result<()> {
        self.0.on_upgrade(upgrade)
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        self.0.refuse_if_unreadable(command)
    }

    fn name_command(&self, command: &[u8]) -> Option<String> {
        self.0.name_command(command)
    }

    fn raise_level(&mut self, level: Level) {
        self.0.raise_level(level);
    }

    fn next_timer(&self, version: u32) -> io::Result<Option<Timer>> {
        self.0.next_timer(version)
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        self.0.commit(note)
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        self.0.sync()
    }

    fn view(&mut self, content: Content) -> io::Result<ViewWriter> {
        let view = self.0.view()?;
        Ok(Box::new(move |out| match content {
            Content::Export => D::export(view, out),
            Content::Digest => D::digest(view, out),
        }))
    }
}
