//! The snapshot with which the nodes of a new cluster begin.

use std::sync::{Arc, mpsc};
use std::thread;

use messages::{ClusterId, SnapshotMeta};

use super::UnfinishedFile;
use crate::machine::Chunks;
use crate::os::threads::spawn_scoped_when_possible;
use crate::storage::format::snapshot::{self, Encoder};
use crate::storage::{Disk, WalError};

/// Size of the parts in which the snapshot of new nodes goes to their writers, in bytes, and how
/// many may wait for each.
const PART: usize = 1 << 20;
const PARTS: usize = 32;

/// Writes a snapshot into the directories of new nodes. It is encoded once, while a thread for each
/// directory writes it. It is installed and durable when this returns.
///
/// # Errors
/// If a disk fails or is full.
pub(crate) fn put<D: Disk>(
    disks: &mut [D],
    cluster: ClusterId,
    meta: &SnapshotMeta,
    chunks: &mut dyn Chunks,
) -> Result<(), WalError> {
    let drafts = thread::scope(|scope| {
        let begin = |disk| {
            let (sender, parts) = mpsc::sync_channel(PARTS);
            let write = move || write_restored(disk, meta, parts);
            (sender, spawn_scoped_when_possible(scope, "snapshot", write))
        };
        let (senders, writers): (Vec<_>, Vec<_>) = disks.iter_mut().map(begin).unzip();
        let mut encoder = Encoder::default();
        let (mut bytes, mut should_continue) = (encoder.head(cluster, meta), true);
        while should_continue {
            match chunks.next() {
                Some(chunk) => encoder.chunk(&chunk, &mut bytes),
                None => {
                    encoder.end(&mut bytes);
                    should_continue = false;
                }
            }
            if bytes.len() >= PART || !should_continue {
                let part =
                    Arc::new(std::mem::replace(&mut bytes, Vec::with_capacity(PART * 9 / 8)));
                should_continue &=
                    senders.iter().all(|sender| sender.send(Arc::clone(&part)).is_ok());
            }
        }
        drop(senders);
        let written = writers.into_iter().map(|writer| writer.join().expect("it does not panic"));
        written.collect::<Result<Vec<UnfinishedFile>, _>>()
    })?;
    if let Some(error) = chunks.take_read_error() {
        return Err(WalError::new("the backup".to_owned(), "read", error));
    }
    let name = snapshot::name(meta.position);
    disks.iter_mut().zip(drafts).try_for_each(|(disk, draft)| {
        disk.rename(&draft.name, &name)
            .and_then(|()| disk.sync_dir())
            .map_err(|error| WalError::new(disk.describe(&name), "create", error))
    })
}

fn write_restored<D: Disk>(
    disk: &mut D,
    meta: &SnapshotMeta,
    parts: mpsc::Receiver<Arc<Vec<u8>>>,
) -> Result<UnfinishedFile, WalError> {
    let sync_interval = (PARTS * PART) as u64; // no log waits for these syncs
    let mut draft =
        UnfinishedFile { sync_interval, ..UnfinishedFile::begin(disk, "restored", meta)? };
    for part in parts {
        draft.write(disk, &part)?;
        if draft.synced == draft.end {
            disk.uncache(&draft.name, draft.end);
        }
    }
    draft.sync(disk).map(|()| draft)
}
