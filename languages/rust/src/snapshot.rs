//! Snapshots go to this program's nodes as a file, in parts, and to others as one message. Here a
//! stream's end stands in for a node that takes or sends parts.

use bytes::Bytes;
use messages::{
    ClusterId, Content, Level, LogIndex, LogPosition, LogTime, Membership, SnapshotMeta,
    SnapshotPart, SnapshotPartReply, Term,
};
use prost::Message;
use servers::group::snapshots;

use crate::proto::{Snapshot, peer_message::Kind};

/// Size of a part that this node's server gets, in bytes.
const PART: usize = 1 << 20;

/// The parts of this node's snapshot for one peer, until the file is complete.
#[derive(Default)]
pub struct Outgoing {
    position: LogPosition,
    file: Vec<u8>,
}

impl Outgoing {
    /// Returns the position of the last entry that the newest snapshot for the peer covers.
    pub fn position(&self) -> LogPosition {
        self.position
    }

    /// Takes a part. Returns the reply to the server, and the message for the peer if this was the
    /// last part.
    pub fn take(&mut self, part: &SnapshotPart) -> (Content, Option<Kind>) {
        let position = part.meta.position;
        if self.position != position {
            *self = Outgoing { position, file: Vec::new() };
        }
        if part.offset == self.file.len() as u64 {
            self.file.extend_from_slice(&part.bytes);
        }
        let wanted = self.file.len() as u64;
        let reply = Content::SnapshotPartReply(SnapshotPartReply { position, next_offset: wanted });
        if wanted < part.file_size {
            return (reply, None);
        }
        let file = std::mem::take(&mut self.file);
        (reply, message(&part.meta, &file).map(Kind::Snapshot))
    }
}

/// Returns a snapshot's file as the protocol's message, or `None` if the file is damaged.
fn message(meta: &SnapshotMeta, file: &[u8]) -> Option<Snapshot> {
    let LogPosition { index, term } = meta.position;
    let mut snapshot =
        Snapshot { index: index.0, term: term.0, time: meta.time.0, ..Snapshot::default() };
    for chunk in snapshots::machine_chunks(file)? {
        snapshot.merge(chunk).ok()?;
    }
    Some(snapshot)
}

/// A peer's snapshot for this node, until its server has it or does not want it.
pub struct Incoming {
    term: Term,
    meta: SnapshotMeta,
    file: Bytes,
}

impl Incoming {
    /// Makes a snapshot's file of a message.
    pub fn new(
        cluster: ClusterId,
        membership: Membership,
        term: Term,
        snapshot: Snapshot,
    ) -> Incoming {
        let position = LogPosition { term: Term(snapshot.term), index: LogIndex(snapshot.index) };
        let (time, membership) = (LogTime(snapshot.time), membership.into());
        let meta = SnapshotMeta {
            position,
            time,
            membership,
            level: Level::FIRST,
            wall: 0,
            fences: Vec::new(),
            roles: Default::default(),
        };
        let state = Snapshot { index: 0, term: 0, time: 0, ..snapshot };
        let file = snapshots::file(cluster, &meta, [state.encode_to_vec()].into_iter());
        Incoming { term, meta, file: file.into() }
    }

    /// Returns the position of the last entry that the snapshot covers.
    pub fn position(&self) -> LogPosition {
        self.meta.position
    }

    /// Returns the part that begins at an offset, or `None` behind the end.
    pub fn part(&self, offset: u64) -> Option<Content> {
        let begin = usize::try_from(offset).ok().filter(|begin| *begin < self.file.len())?;
        let bytes = self.file.slice(begin..self.file.len().min(begin + PART));
        let (term, meta, size) = (self.term, self.meta.clone(), self.file.len() as u64);
        Some(Content::SnapshotPart(SnapshotPart { term, meta, file_size: size, offset, bytes }))
    }
}
