//! The slow work that a server leaves to the background worker, and its results.

use messages::digests::StateSummary;
use messages::health::{ConsistencyCheck, StateDigest};
use messages::outcomes::OutcomeRecord;
use messages::{Entry, LogIndex, LogPosition, NodeId, SnapshotMeta, SnapshotPart, Term};
use states::{DiskReadRange, Fetch, Log};

use crate::group::outcomes::Program;
use crate::group::outcomes::verifier::Hashed;
use crate::machine::hooks::StateDigestSteps;
use crate::machine::{Chunks, DigestSteps};
use crate::storage::scrub::Found;
use crate::storage::snapshot_files::{
    Checkpoint, InstalledSnapshot, SnapshotResult, Stored, Whole,
};

/// Work that the driver passes to the background worker.
pub enum BackgroundTask {
    /// Write a snapshot. `BackgroundEvent::Taken` follows.
    Take {
        /// What the snapshot covers.
        meta: SnapshotMeta,
        /// State machine and sessions.
        chunks: Box<dyn Chunks>,
    },
    /// Sync a database and write a checkpoint. `BackgroundEvent::Checkpointed` follows.
    Checkpoint(Checkpoint),
    /// Write a part that was received. `BackgroundEvent::Stored` follows.
    Store {
        /// The sender.
        from: NodeId,
        /// The part.
        part: SnapshotPart,
    },
    /// Read a part of the snapshot that covers the log up to `position`. `BackgroundEvent::Read`
    /// follows.
    Read {
        /// The follower that the part is for.
        to: NodeId,
        /// Last position that the snapshot covers.
        position: LogPosition,
        /// Offset of the part.
        offset: u64,
        /// Maximum size of the part, in bytes.
        length: usize,
    },
    /// Read entries of the log. `BackgroundEvent::Fetched` follows.
    Fetch(Fetch),
    /// Read entries that this node has yet to apply. `BackgroundEvent::Loaded` follows.
    Load(DiskReadRange),
    /// Restore a snapshot into the result of `Server::empty_state`. `Server::set_restored_state`
    /// and `BackgroundEvent::Restored` follow.
    Restore(Whole),
    /// Remove a snapshot that was received but is not needed.
    Discard(Whole),
    /// Remove what was received of a snapshot that ends at this index or before.
    Abandon(LogIndex),
    /// Retain or remove, in this order, the files that newer snapshots have made obsolete.
    Retire(Vec<String>),
    /// Remove files that are no longer of any use.
    Remove(Vec<String>),
    /// Compute a deep digest. `BackgroundEvent::Digested` follows.
    Digest {
        /// The check that the digest is for.
        check: ConsistencyCheck,
        /// The steps that compute the digest.
        steps: DigestSteps,
    },
    /// Compute the digest for a record of outcomes. `BackgroundEvent::StateHashed` follows.
    HashState {
        /// The index after which the state was captured.
        index: LogIndex,
        /// Whose state it is.
        hashed: Hashed,
        /// The steps that compute the digest.
        steps: StateDigestSteps,
    },
    /// Replay this node's files into the result of `Server::empty_state`.
    /// `Server::on_self_check_result` follows.
    SelfCheck(Box<SelfCheckTask>),
    /// Scrub the snapshot at this position, or all files if `None`. `BackgroundEvent::Scrub`
    /// follows.
    Scrub(Option<LogPosition>),
    /// Check that the files are still there. `BackgroundEvent::Probed` follows if they are not.
    Probe,
    /// Note in the directory that its data is wrong.
    MarkAsWrong,
    /// Note in the directory whether its data is [disputed](crate::storage::DISPUTED_DATA).
    MarkAsDisputed(bool),
}

/// Result of a [`BackgroundTask`], or of installing a snapshot.
#[derive(Debug)]
pub enum BackgroundEvent {
    /// A snapshot of this node's state machine is complete, or has failed.
    Taken(SnapshotResult),
    /// A checkpoint is complete, or has failed. Also carries the size of the database in bytes.
    Checkpointed(SnapshotResult, u64),
    /// A part was written, or was not the next one.
    Stored {
        /// The sender.
        from: NodeId,
        /// The sender's term when it sent the part.
        term: Term,
        /// The snapshot that the part belongs to.
        meta: SnapshotMeta,
        /// The bytes that are still missing, and the snapshot if it is complete.
        stored: Stored,
    },
    /// A part was read for a follower.
    Read {
        /// The follower.
        to: NodeId,
        /// Last position that the snapshot covers.
        position: LogPosition,
        /// Offset of the part.
        offset: u64,
        /// The part, or `None` if the snapshot no longer exists.
        bytes: Option<Vec<u8>>,
    },
    /// Log entries were read for another node. Empty if they could not be read.
    Fetched(Fetch, Vec<Entry>),
    /// Log entries were read for this node to apply. Empty if they could not be read.
    Loaded(DiskReadRange, Vec<Entry>),
    /// A snapshot was restored and passed to `Server::set_restored_state`.
    Restored,
    /// A snapshot has been installed on disk.
    InstalledSnapshot(InstalledSnapshot),
    /// A deep digest is computed.
    Digested(StateDigest),
    /// The digest of the state after this entry is computed.
    StateHashed(LogIndex, Hashed, StateSummary),
    /// The state machine has panicked in a deep digest.
    NotDigested(ConsistencyCheck, String),
    /// The snapshot at this position was scrubbed, or all files if `None`.
    Scrub(Option<LogPosition>, Found),
    /// Files are missing or were replaced.
    Probed(Found),
}

/// A background task that replays this node's files, to check its state against another node's
/// digest.
pub struct SelfCheckTask {
    pub(crate) program: Program,
    pub(crate) snapshot: Option<SnapshotMeta>,
    pub(crate) log: Log,
    /// The other node's digest, and the entry up to which the log is replayed.
    pub(crate) claim: OutcomeRecord,
}
