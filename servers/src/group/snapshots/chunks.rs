//! The content of a snapshot, chunk by chunk. Each chunk begins with a tag byte, so that chunks of
//! the state machine and of the sessions are never confused.

use std::collections::VecDeque;
use std::io;

use messages::{ClusterId, SnapshotMeta};

use crate::group::apply::sessions::Sessions;
use crate::machine::{Chunks, StateMachine, Unreadable, one_chunk};
use crate::os::panics::catch;
use crate::storage::files::disk::FileSource;
use crate::storage::format::snapshot::{Encoder, Reader};
use crate::storage::{OpenError, WalError, format};

/// The replicated state: the state machine and the clients' sessions.
pub type ReplicatedState<M> = (M, Sessions);

/// Tag of a chunk of the state machine.
const MACHINE: u8 = 1;
/// Tag of a chunk of the session table.
const SESSIONS: u8 = 2;
/// Tag of a chunk of a database's export.
const EXPORT: u8 = 4;
/// Tag of the last chunk of a checkpoint, which names the database's directory.
const DIRECTORY: u8 = 5;

/// The only chunk of a witness's snapshot, which must never be mistaken for an empty machine's.
const NO_STATE: u8 = 6;

/// A chunk as a state machine on disk sees it.
pub(crate) enum Part {
    Export(Vec<u8>),
    Directory(String),
    Foreign,
}

impl Part {
    /// Describes what an in-memory state machine expects, for the error when it finds on-disk data.
    pub const IN_MEMORY: &str = "the data of a state machine in memory, not of one on disk";
}

/// Restores the session chunks that come next, and returns the first chunk of another kind.
pub(crate) fn next_database_chunk<D: FileSource>(
    reader: &mut Reader<D>,
    sessions: &mut Sessions,
) -> Result<Option<Part>, OpenError> {
    while let Some(chunk) = reader.next_to_restore()? {
        match chunk.split_first() {
            Some((&SESSIONS, chunk)) => {
                sessions.restore(chunk).map_err(|Unreadable(wanted)| reader.unreadable(wanted))?
            }
            Some((&EXPORT, chunk)) => return Ok(Some(Part::Export(chunk.into()))),
            Some((&DIRECTORY, name)) => {
                return Ok(Some(Part::Directory(String::from_utf8_lossy(name).into())));
            }
            Some(_) | None => return Ok(Some(Part::Foreign)),
        }
    }
    Ok(None)
}

/// All chunks of a snapshot with their tags: first the sessions, then the state machine.
pub(crate) struct TaggedChunks {
    parts: VecDeque<(u8, Box<dyn Chunks>)>,
    error: Option<io::Error>,
}

impl TaggedChunks {
    /// Returns a copy of state machine and sessions as they are now.
    pub fn of(machine: &mut impl StateMachine, sessions: &Sessions) -> TaggedChunks {
        let tag = if machine.hosting_mut().on_disk().is_some() { EXPORT } else { MACHINE };
        TaggedChunks::new(sessions, tag, machine.snapshot())
    }

    /// Returns a copy of the sessions, and the name of the database that goes with them.
    pub fn checkpoint(sessions: &Sessions, directory: &str) -> TaggedChunks {
        TaggedChunks::new(sessions, DIRECTORY, one_chunk(directory.into()))
    }

    fn new(sessions: &Sessions, tag: u8, machine: Box<dyn Chunks>) -> TaggedChunks {
        TaggedChunks {
            parts: [(SESSIONS, sessions.snapshot()), (tag, machine)].into(),
            error: None,
        }
    }
}

impl Chunks for TaggedChunks {
    fn next(&mut self) -> Option<Vec<u8>> {
        while let Some((kind, chunks)) = self.parts.front_mut() {
            if let Some(mut chunk) = chunks.next() {
                chunk.reserve_exact(1); // mostly in place, and in the processor's cache
                chunk.insert(0, *kind);
                return Some(chunk);
            }
            self.error = self.error.take().or_else(|| chunks.take_read_error());
            self.parts.pop_front();
        }
        None
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.error.take()
    }
}

/// Returns a copy of state machine and sessions as they are now, as a snapshot holds them.
pub fn all_chunks<M: StateMachine>(
    (machine, sessions): &mut ReplicatedState<M>,
) -> Box<dyn Chunks> {
    Box::new(TaggedChunks::of(machine, sessions))
}

/// Returns the file of a snapshot whose state machine has these chunks, and which has no sessions.
pub fn file(
    cluster: ClusterId,
    meta: &SnapshotMeta,
    machine: impl Iterator<Item = Vec<u8>>,
) -> Vec<u8> {
    encode(cluster, meta, machine.map(|chunk| tag_for_machine(&chunk)))
}

/// Returns the content of a witness's snapshot.
pub(super) fn without_state() -> Box<dyn Chunks> {
    one_chunk(vec![NO_STATE])
}

/// Returns the file of a witness's snapshot.
pub(crate) fn witness_file(cluster: ClusterId, meta: &SnapshotMeta) -> Vec<u8> {
    encode(cluster, meta, [vec![NO_STATE]].into_iter())
}

fn encode(
    cluster: ClusterId,
    meta: &SnapshotMeta,
    chunks: impl Iterator<Item = Vec<u8>>,
) -> Vec<u8> {
    let mut encoder = Encoder::default();
    let mut file = encoder.head(cluster, meta);
    chunks.for_each(|chunk| encoder.chunk(&chunk, &mut file));
    encoder.end(&mut file);
    file
}

/// Returns the state machine's chunks in a snapshot file, or `None` if the file is damaged.
pub fn machine_chunks(file: &[u8]) -> Option<Vec<&[u8]>> {
    let chunks = format::snapshot::chunks(file)?;
    Some(chunks.into_iter().filter_map(of_machine).collect())
}

/// Restores a snapshot into a fresh state machine and an empty table of sessions.
///
/// # Errors
/// If the snapshot cannot be read, or holds something that this version of the state machine does
/// not know, or if the machine fails.
pub fn restore<M: StateMachine, D: FileSource>(
    reader: &mut Reader<D>,
    replicated: &mut ReplicatedState<M>,
) -> Result<(), OpenError> {
    catch(|| restore_with(reader, replicated, M::restore)).map_err(WalError::from)?
}

/// Returns the version in force in a snapshot, without restoring its state machine.
///
/// # Errors
/// If the snapshot cannot be read.
pub fn version_in<D: FileSource>(reader: &mut Reader<D>) -> Result<u32, OpenError> {
    let mut sessions = Sessions::default();
    next_database_chunk(reader, &mut sessions).map(|_| sessions.version())
}

/// Returns the content of a snapshot's chunk if it is one of the state machine.
pub fn of_machine(chunk: &[u8]) -> Option<&[u8]> {
    chunk.strip_prefix(&[MACHINE])
}

/// Returns a state machine's chunk as it is in a snapshot.
pub fn tag_for_machine(chunk: &[u8]) -> Vec<u8> {
    [&[MACHINE], chunk].concat()
}

/// Like [`restore`], with a function that gives the state machine its chunks.
pub fn restore_with<M: StateMachine, D: FileSource>(
    reader: &mut Reader<D>,
    (machine, sessions): &mut ReplicatedState<M>,
    mut give: impl FnMut(&mut M, &[u8]) -> Result<(), Unreadable>,
) -> Result<(), OpenError> {
    machine.raise_level(reader.meta().level);
    machine.restore_wall_offset(reader.meta().wall_ahead());
    while let Some(chunk) = reader.next_to_restore()? {
        let taken = match chunk.split_first() {
            Some((&MACHINE, chunk)) => {
                machine.set_version(sessions.version());
                give(machine, chunk)
            }
            Some((&SESSIONS, chunk)) => sessions.restore(chunk),
            Some((&(EXPORT | DIRECTORY), _)) => Err(Unreadable(Part::IN_MEMORY)),
            Some((&NO_STATE, _)) => {
                Err(Unreadable("the data of a state machine, which a witness lacks"))
            }
            Some(_) | None => Err(Unreadable("a kind of chunk that this version knows")),
        };
        WalError::check(machine)?;
        taken.map_err(|Unreadable(it)| {
            reader.unreadable_because(it, machine.versioned().and_then(|it| it.why_unreadable()))
        })?;
    }
    Ok(())
}
