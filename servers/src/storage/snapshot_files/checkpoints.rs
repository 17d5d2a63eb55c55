//! The files of an on-disk state machine. Checkpoints take the place of snapshots. Full snapshots
//! are then only exports: they are never installed, and are removed at startup.

use std::io;

use messages::{LogPosition, NodeId, SnapshotMeta};

use super::{SnapshotFiles, SnapshotResult, UnfinishedFile, Whole};
use crate::machine::Chunks;
use crate::machine::disk::SyncJob;
use crate::storage::files::disk::UNFINISHED;
use crate::storage::files::machine::{self, MARKER};
use crate::storage::format::snapshot::{self, Encoder};
use crate::storage::{Disk, WalError};

/// Space that a large export leaves free, in bytes.
const RESERVE: u64 = 64 << 20;

/// A checkpoint that is to be written.
pub struct Checkpoint {
    /// What the checkpoint covers.
    pub meta: SnapshotMeta,
    pub(crate) directory: String,
    /// Makes the database durable up to the checkpoint's position.
    pub(crate) sync: SyncJob,
    pub(crate) chunks: Box<dyn Chunks>,
}

fn export_name(position: LogPosition) -> String {
    format!("export-{}{UNFINISHED}", snapshot::name(position))
}

impl<D: Disk> SnapshotFiles<D> {
    pub(crate) fn disk(&self) -> D {
        self.disk.another()
    }

    /// Records that the node starts with the database in this directory.
    pub(crate) fn adopt(&mut self, directory: &str, node: NodeId) -> Result<(), WalError> {
        let marked = self.disk.list().and_then(|names| {
            if !names.iter().any(|name| name == MARKER) {
                self.disk.create(MARKER, 0)?;
                self.disk.sync_dir()?;
            }
            Ok(())
        });
        self.manifest.lock().database = Some((directory.to_owned(), node));
        marked.map_err(|error| WalError::new(self.disk.describe(MARKER), "create", error))
    }

    /// Returns an unused name for a database, and the node that it is for.
    pub(crate) fn next_directory(&self) -> Result<(String, NodeId), WalError> {
        let (present, node) =
            self.manifest.lock().database.clone().expect("a start has adopted one");
        let names =
            self.disk.list().map_err(|why| WalError::new(self.disk.describe(""), "list", why))?;
        let highest = names.iter().chain([&present]).filter_map(|name| machine::number(name)).max();
        Ok((machine::name(highest.unwrap_or(0).wrapping_add(1)), node))
    }

    /// Syncs the database, and then writes the checkpoint. It does not wait for an export.
    pub(crate) fn take_checkpoint(
        &mut self,
        checkpoint: Checkpoint,
    ) -> Result<SnapshotResult, WalError> {
        let Checkpoint { meta, directory, sync, mut chunks } = checkpoint;
        sync().map_err(|error| WalError::new(self.disk.describe(&directory), "sync", error))?;
        match self.write_checkpoint(&meta, &directory, &mut *chunks) {
            Err(error) if error.is_full() => Ok(SnapshotResult::NoSpace { why: error.to_string() }),
            written => written.map(SnapshotResult::Whole),
        }
    }

    /// Writes a checkpoint for a database that is durable.
    pub(crate) fn write_checkpoint(
        &mut self,
        meta: &SnapshotMeta,
        directory: &str,
        chunks: &mut dyn Chunks,
    ) -> Result<Whole, WalError> {
        let mut draft = self.begin("checkpoint", meta)?;
        let written = self.fill(&mut draft, chunks);
        self.disk.close(&draft.name);
        if written.as_ref().is_err_and(WalError::is_full) {
            self.remove(&draft.name)?;
        }
        written.map(|()| Whole { database: Some(directory.to_owned()), ..draft.into_whole() })
    }

    fn fill(
        &mut self,
        draft: &mut UnfinishedFile,
        chunks: &mut dyn Chunks,
    ) -> Result<(), WalError> {
        let mut encoder = Encoder::of_checkpoint();
        let mut bytes = encoder.head(self.cluster, &draft.meta);
        while let Some(chunk) = chunks.next() {
            encoder.chunk(&chunk, &mut bytes);
            draft.write(&mut self.disk, &bytes)?;
            bytes.clear();
        }
        encoder.end(&mut bytes);
        draft.write(&mut self.disk, &bytes)?;
        draft.sync(&mut self.disk)
    }

    fn has_database(&self) -> bool {
        self.manifest.lock().database.is_some()
    }

    /// Fails before an export of `written` bytes fills the disk, since a commit that finds no space
    /// stops the node.
    pub(super) fn require_free_space(&self, written: u64) -> Result<(), WalError> {
        if written == 0 || !self.has_database() || self.disk.has_room(written.min(RESERVE)) {
            return Ok(());
        }
        Err(WalError::new(
            self.disk.describe(""),
            "write an export to",
            io::ErrorKind::StorageFull.into(),
        ))
    }

    /// If the snapshot that was just completed is an export, gives it the name by which it is read.
    pub(super) fn name_export(&mut self) -> io::Result<()> {
        let is_export = self.has_database();
        if let Some(taking) = self.taking.as_mut().filter(|_| is_export) {
            let name = export_name(taking.draft.meta.position);
            self.disk.rename(&taking.draft.name, &name)?;
            taking.draft.name = name;
        }
        Ok(())
    }

    /// Returns the name of the file that others get for this position. It is never a checkpoint.
    pub(super) fn name_for_others(&self, position: LogPosition) -> String {
        if self.has_database() { export_name(position) } else { snapshot::name(position) }
    }
}
