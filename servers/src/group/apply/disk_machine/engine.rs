//! A [`DiskStateMachine`] without its type. The simulator wraps these traits to lose commits.

use std::io::{self, Read, Write};
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use super::OnDisk;
use crate::machine::Applied;
use crate::machine::disk::{DiskStateMachine, Note, SyncJob};
use crate::storage::files::{directory, machine};

/// Writes what a view shows.
pub type Source = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send>;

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
    fn query(&self, query: &[u8], reply: &mut Vec<u8>) -> io::Result<()>;
    fn commit(&mut self, note: Note<'_>) -> io::Result<()>;
    fn sync(&mut self) -> io::Result<SyncJob>;
    fn view(&mut self, content: Content) -> io::Result<Source>;
}

/// Returns the state machine that runs a `D` in the node's data directory.
pub fn on_disk<D: DiskStateMachine>() -> OnDisk {
    OnDisk::new(Arc::new(EngineOf::<D>(PhantomData)))
}

struct EngineOf<D>(PhantomData<fn() -> D>);

impl<D: DiskStateMachine> Engine for EngineOf<D> {
    fn create(
        &self,
        directory: &Path,
        from: Option<&mut dyn Read>,
    ) -> io::Result<Box<dyn Database>> {
        directory::private_directory(directory)?;
        from.map_or(Ok(()), |from| D::import(directory, from))?;
        Ok(Box::new(Erased(D::open(directory)?)))
    }

    fn persist(&self, directory: &Path) -> io::Result<()> {
        machine::sync_tree(directory)?;
        directory::sync(&directory.join(".."))
    }

    fn open(&self, directory: &Path) -> io::Result<Option<Box<dyn Database>>> {
        if machine::is_empty(directory)? {
            return Ok(None);
        }
        let database = D::open(directory)?;
        directory::sync(directory)?; // the database may have created a journal
        Ok(Some(Box::new(Erased(database))))
    }

    fn has_stable_digest(&self) -> bool {
        D::STABLE_DIGEST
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

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) -> io::Result<()> {
        self.0.query(query, reply)
    }

    fn commit(&mut self, note: Note<'_>) -> io::Result<()> {
        self.0.commit(note)
    }

    fn sync(&mut self) -> io::Result<SyncJob> {
        self.0.sync()
    }

    fn view(&mut self, content: Content) -> io::Result<Source> {
        let view = self.0.view()?;
        Ok(Box::new(move |out| match content {
            Content::Export => D::export(view, out),
            Content::Digest => D::digest(view, out),
        }))
    }
}
