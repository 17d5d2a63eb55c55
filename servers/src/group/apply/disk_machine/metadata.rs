//! The notes in a database, and the decision whether the database belongs to a log.
//!
//! ```text
//! little-endian: CRC32C of the rest u32 · version u8 · cluster u64 · node u64
//!   index, term and log time of the last entry, u64 each
//!   index of the previous note with replies u64
//!   for each command of a session: revision u64 · length u16 · reply
//! ```
//!
//! The key of a note with replies is its index. All other notes share the highest key, so they take
//! the room of one.

use std::collections::VecDeque;
use std::io;

use bytes::Buf;
use crc32c::crc32c;
use messages::{ClusterId, LogIndex, LogPosition, LogTime, NodeId, Term};
use states::Log;

use super::engine::Database;
use crate::group::apply::sessions::MAX_REPLY_BYTES;
use crate::machine::Applied;
use crate::machine::disk::Note;

pub(super) const VERSION: u8 = 1;

/// Replies with the revisions of their commands, in the order of the log.
pub(crate) type Replies = VecDeque<(u64, Vec<u8>)>;

/// The decoded content of a note, which is the metadata stored with each commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    cluster: u64,
    node: u64,
    /// Position of the last log entry that the database includes.
    pub position: LogPosition,
    /// The log time at that entry.
    pub time: LogTime,
    /// The index of the previous note with replies, so that a missing one is detected.
    previous: LogIndex,
    replies: Replies,
}

/// Why a database cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseMismatch {
    /// The database is damaged, or does not match the log, for this reason.
    Damaged(&'static str),
    /// A newer program has written a note of this version.
    Version(u8),
}

pub(super) const MISSING: DatabaseMismatch =
    DatabaseMismatch::Damaged("the state machine's database is missing or empty");
/// A note fails its checksum, or cannot be decoded.
pub const CORRUPT: DatabaseMismatch =
    DatabaseMismatch::Damaged("a note in the database is corrupt");
const OTHER_CLUSTER: DatabaseMismatch =
    DatabaseMismatch::Damaged("the database belongs to another cluster");
const OTHER_NODE: DatabaseMismatch =
    DatabaseMismatch::Damaged("the database belongs to another node");
/// The database lacks entries that the log no longer has.
pub const BEHIND: DatabaseMismatch = DatabaseMismatch::Damaged(
    "the database is behind the checkpoint: it is an older copy, or has lost synced commits",
);
/// The database includes entries that the log does not have.
pub const AHEAD: DatabaseMismatch =
    DatabaseMismatch::Damaged("the database has applied an entry that is not in the log");
/// One of the linked notes is missing.
pub const INCOMPLETE: DatabaseMismatch =
    DatabaseMismatch::Damaged("the database has lost a note that the sessions need");

impl Record {
    /// Returns the first record of a database.
    pub fn first(cluster: ClusterId, node: NodeId, position: LogPosition, time: LogTime) -> Record {
        Record { cluster: cluster.0, node: node.0, position, time, ..Record::default() }
    }

    /// Adds a session command's reply. A reply that is too long for a session to keep is truncated
    /// to just above that limit, which still shows that it was too long.
    pub fn add(&mut self, at: Applied, reply: &[u8]) {
        self.replies
            .push_back((at.revision(), reply[..reply.len().min(MAX_REPLY_BYTES + 1)].into()));
    }

    /// Returns the total length of the stored replies, in bytes.
    pub fn size_of_replies(&self) -> usize {
        self.replies.iter().map(|(_, reply)| reply.len()).sum()
    }

    /// Returns the record of a commit up to this entry, and begins the next.
    pub fn close(&mut self, position: LogPosition, time: LogTime) -> Record {
        (self.position, self.time) = (position, time);
        let closed = Record { replies: std::mem::take(&mut self.replies), ..*self };
        if !closed.replies.is_empty() {
            self.previous = position.index;
        }
        closed
    }

    /// Commits with this record, and deletes the notes with replies before `keep_from`.
    pub fn store(&self, database: &mut dyn Database, keep_from: LogIndex) -> io::Result<()> {
        let key = |index: LogIndex| i64::try_from(index.0).unwrap_or(i64::MAX);
        let own = if self.replies.is_empty() { i64::MAX } else { key(self.position.index) };
        database.commit(Note::new(own, &self.encode(), key(keep_from)))
    }

    /// Encodes the record as a note, with a version and a checksum.
    pub fn encode(&self) -> Vec<u8> {
        let LogPosition { index, term } = self.position;
        let mut bytes = vec![0, 0, 0, 0, VERSION];
        for word in [self.cluster, self.node, index.0, term.0, self.time.0, self.previous.0] {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        for (revision, reply) in &self.replies {
            bytes.extend_from_slice(&revision.to_le_bytes());
            bytes.extend_from_slice(&(reply.len() as u16).to_le_bytes());
            bytes.extend_from_slice(reply);
        }
        let checksum = crc32c(&bytes[4..]);
        bytes[..4].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Decodes a note, and verifies its version and checksum.
    pub fn decode(note: &[u8]) -> Result<Record, DatabaseMismatch> {
        match note.split_first_chunk().filter(|(sum, rest)| **sum == crc32c(rest).to_le_bytes()) {
            Some((_, [VERSION, fields @ ..])) => Record::decode_fields(fields).ok_or(CORRUPT),
            Some((_, [version, ..])) => Err(DatabaseMismatch::Version(*version)),
            _ => Err(CORRUPT),
        }
    }

    fn decode_fields(mut rest: &[u8]) -> Option<Record> {
        let [cluster, node, index, term, time, previous] =
            [(); 6].map(|()| rest.try_get_u64_le().ok());
        let mut replies = Replies::new();
        while !rest.is_empty() {
            let (revision, length) = (rest.try_get_u64_le().ok()?, rest.try_get_u16_le().ok()?);
            replies.push_back((revision, rest.split_off(..usize::from(length))?.into()));
        }
        let position = LogPosition { index: LogIndex(index?), term: Term(term?) };
        let (time, previous) = (LogTime(time?), LogIndex(previous?));
        Some(Record { cluster: cluster?, node: node?, position, time, previous, replies })
    }
}

/// Decides whether a database with these notes belongs to a log, which begins at the checkpoint.
/// Returns the record to continue with, and the replies since the checkpoint.
pub fn check(
    notes: Vec<Vec<u8>>,
    cluster: ClusterId,
    node: Option<NodeId>,
    log: &Log,
) -> Result<(Record, Replies), DatabaseMismatch> {
    let records = notes.into_iter().map(|note| Record::decode(&note));
    let mut records = records.collect::<Result<Vec<_>, _>>()?;
    records.sort_unstable_by_key(|record| record.position.index);
    let mut next = records.last().ok_or(MISSING)?.clone();
    let (position, time, checkpoint) = (next.position, next.time, log.base().index);
    if next.cluster != cluster.0 {
        return Err(OTHER_CLUSTER);
    }
    if node.is_some_and(|node| next.node != node.0) {
        return Err(OTHER_NODE);
    }
    if position.index < checkpoint {
        return Err(BEHIND);
    }
    // A cluster that was recreated with the same ids repeats positions, but not their times.
    if !log.contains_position(position)
        || log.time_at(position.index).is_some_and(|own| own != time)
    {
        return Err(AHEAD);
    }
    let (mut replies, mut covered) = (Replies::new(), checkpoint);
    for record in records.into_iter().filter(|record| record.position.index > checkpoint) {
        if record.previous > covered {
            return Err(INCOMPLETE);
        }
        covered = record.position.index;
        replies.extend(record.replies); // a checkpoint is taken between two commits
    }
    next.close(position, time);
    Ok((next, replies))
}

/// Returns whether the notes of an export, if it has any, end at this entry.
pub(super) fn end_at(notes: &[Vec<u8>], position: LogPosition, time: LogTime) -> bool {
    let records = notes.iter().filter_map(|note| Record::decode(note).ok());
    records.map(|it| (it.position, it.time)).max().is_none_or(|last| last == (position, time))
}
