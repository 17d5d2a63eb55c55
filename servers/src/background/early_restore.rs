//! Restores a leader's snapshot while its file still arrives, so that an empty node catches up
//! sooner. The result only stands in for the restore that the server requests once the file is
//! complete, durable and verified. If anything fails, that restore runs as usual, and reports it.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use messages::SnapshotPart;

use crate::group::background::BackgroundEvent;
use crate::group::snapshots::{ReplicatedState, restore};
use crate::machine::StateMachine;
use crate::machine::typed::thread_for;
use crate::os::panics::catch;
use crate::os::threads::Interrupt;
use crate::storage::Disk;
use crate::storage::backup::GrowingSize;
use crate::storage::files::disk::FileSource;
use crate::storage::format::snapshot::Reader;
use crate::storage::snapshot_files::SnapshotFiles;

/// Size in bytes from which a snapshot is restored while it arrives.
const MIN_SNAPSHOT_BYTES: u64 = 4 << 20;

/// Returns whether this is the first part of a snapshot that is worth restoring early.
pub fn begins_at(part: &SnapshotPart) -> bool {
    part.offset == 0 && !part.bytes.is_empty() && part.file_size >= MIN_SNAPSHOT_BYTES
}

/// How much of the file has arrived, and whether its state is still wanted.
#[derive(Default)]
pub struct Arrival {
    size: GrowingSize,
    cancelled: Interrupt,
}

impl Arrival {
    /// Makes the restore give up, and free what it has restored.
    pub fn cancel(&self) {
        self.cancelled.raise();
        self.size.publish(GrowingSize::ENDED);
    }
}

/// A file whose reads wait for their bytes.
struct ArrivingFile<D> {
    disk: D,
    arrival: Arc<Arrival>,
}

impl<D: Disk> FileSource for ArrivingFile<D> {
    fn read_part(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.arrival.size.wait_for(offset.saturating_add(length as u64));
        self.disk.read_part(name, offset, length)
    }

    fn display_path(&self, name: &str) -> String {
        self.disk.display_path(name)
    }

    fn is_interrupted(&self) -> bool {
        self.arrival.cancelled.is_raised() || self.disk.is_interrupted()
    }
}

/// A restore of a file that is being received. Dropping it cancels it.
pub struct EarlyRestore<M> {
    /// The temporary name of the file.
    pub name: String,
    is_complete: bool,
    arrival: Arc<Arrival>,
    thread: Option<JoinHandle<Option<ReplicatedState<M>>>>,
}

impl<M: StateMachine + 'static> EarlyRestore<M> {
    /// Begins to restore the file that is being received, if there is one and a thread can start.
    pub fn begin<D: Disk + 'static>(
        files: &SnapshotFiles<D>,
        mut state: ReplicatedState<M>,
        arrival: Arc<Arrival>,
    ) -> Option<EarlyRestore<M>> {
        let (name, cluster) = (files.received_name()?.to_owned(), files.cluster());
        let (file, own_name) =
            (ArrivingFile { disk: files.disk(), arrival: Arc::clone(&arrival) }, name.clone());
        let work = move || {
            restore(&mut Reader::open(&file, &own_name, cluster).ok()?, &mut state).ok()?;
            Some(state)
        };
        let thread = thread_for::<M>("restore").spawn(move || catch(work).ok()?).ok()?;
        Some(EarlyRestore { name, is_complete: false, arrival, thread: Some(thread) })
    }

    /// Takes note of a task's result. Returns false if the file was given up.
    pub fn advance<D: Disk>(
        &mut self,
        files: &SnapshotFiles<D>,
        result: Option<&BackgroundEvent>,
    ) -> bool {
        let stored = match result {
            Some(BackgroundEvent::Stored { stored, .. }) => Some(stored),
            _ => None,
        };
        if stored.and_then(|it| it.whole.as_ref()).is_some_and(|whole| whole.name == self.name) {
            self.is_complete = true;
            self.arrival.size.publish(GrowingSize::ENDED);
        }
        let is_arriving = files.received_name() == Some(&self.name);
        if let Some(stored) = stored.filter(|_| is_arriving) {
            self.arrival.size.publish(stored.wanted);
        }
        is_arriving || self.is_complete
    }

    /// Waits for the state, if it is that of the complete file with this name.
    pub fn finish(mut self, name: &str) -> Option<ReplicatedState<M>> {
        self.thread.take_if(|_| self.is_complete && self.name == name)?.join().ok()?
    }
}

impl<M> Drop for EarlyRestore<M> {
    fn drop(&mut self) {
        self.arrival.cancel();
        if let Some(thread) = self.thread.take() {
            drop(catch(|| drop(thread.join()))); // a panic was printed
        }
    }
}
