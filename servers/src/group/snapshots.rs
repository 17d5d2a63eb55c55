//! The server's part in snapshots: taking them, receiving them from a leader, and sending them to
//! followers whose next entry is no longer in the log. Must never touch a disk. The rules decide
//! which follower needs a snapshot.

mod chunks;
mod sending;

use std::sync::Arc;

use log::warn;
use messages::{
    Content, LogIndex, LogPosition, NodeId, SnapshotMeta, SnapshotPart, SnapshotPartReply, Term,
};
use states::{Input, Micros, Time};

use crate::group::server::Server;
use crate::machine::{Chunks, StateMachine};
use crate::storage::Job;
use crate::storage::snapshot_files::{InPlace, Stored, Taken, Whole};

pub(crate) use self::chunks::Marked;
pub use self::chunks::{Replicated, all_chunks, file, machine_chunks, restore};
use self::sending::Sending;

/// Time without another attempt after a snapshot failed for lack of disk space.
const RETRY: Micros = Micros(1_000_000);

/// Work on snapshots that the driver passes to the snapshot thread.
pub enum Task {
    /// Write a snapshot. `SnapshotEvent::Taken` follows.
    Take {
        /// What the snapshot covers.
        meta: SnapshotMeta,
        /// State machine and sessions.
        chunks: Box<dyn Chunks>,
    },
    /// Write a part that was received. `SnapshotEvent::Stored` follows.
    Store {
        /// The sender.
        from: NodeId,
        /// The part.
        part: SnapshotPart,
    },
    /// Read a part of the snapshot that covers the log up to `position`. `SnapshotEvent::Read` follows.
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
    /// Restore a snapshot into the result of [`Server::fresh`]. [`Server::restored`] and
    /// `SnapshotEvent::Restored` follow.
    Restore(Whole),
    /// Remove a snapshot that was received but is not needed.
    Discard(Whole),
    /// Remove files that are no longer needed, in this order.
    Remove(Vec<String>),
}

/// Result of a [`Task`], or of putting a snapshot in place.
#[derive(Debug)]
pub enum SnapshotEvent {
    /// A snapshot of this node's state machine is complete, or the disk has no space for it.
    Taken(Taken),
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
    /// A snapshot was restored and passed to [`Server::restored`].
    Restored,
    /// A snapshot is in place.
    InPlace(InPlace),
}

/// The snapshots of one server.
pub(crate) struct Snapshots<M> {
    /// The newest snapshot in place, and the size of its file in bytes.
    newest: Option<(SnapshotMeta, u64)>,
    taking: Option<Taking>,
    /// Time before which no snapshot is taken, because the last one found no disk space.
    retry: Time,
    /// A snapshot failed for lack of disk space since the last `take_found_no_room`.
    found_no_room: bool,
    /// Index that a requested snapshot must cover, whatever the growth of the log.
    wanted: LogIndex,
    /// Parts that arrived in this turn, with their senders.
    parts: Vec<(NodeId, SnapshotPart)>,
    /// A snapshot that was received completely. It is being restored, or waits for a decision of
    /// the rules.
    received: Option<Whole>,
    restored: Option<(SnapshotMeta, Replicated<M>)>,
    pub sending: Sending,
}

/// State of a snapshot of this node's state machine that is not in place yet.
enum Taking {
    /// The snapshot is being written.
    Begun,
    /// The snapshot is complete; the writer thread puts it in place.
    Whole(Whole),
}

impl<M> Snapshots<M> {
    /// Creates the state with the newest snapshot in place, if there is one.
    pub fn new(newest: Option<(SnapshotMeta, u64)>) -> Snapshots<M> {
        Snapshots {
            newest,
            taking: None,
            retry: Time(0),
            found_no_room: false,
            wanted: LogIndex(0),
            parts: Vec::new(),
            received: None,
            restored: None,
            sending: Sending::default(),
        }
    }

    /// Returns whether a snapshot was taken here rather than received.
    fn is_own(&self, whole: &Whole) -> bool {
        matches!(&self.taking, Some(Taking::Whole(own)) if own == whole)
    }

    /// Returns the last position of the newest snapshot in place, and the size of its file in
    /// bytes.
    pub fn newest(&self) -> Option<(LogPosition, u64)> {
        self.newest.as_ref().map(|(meta, size)| (meta.position, *size))
    }
}

impl<M: StateMachine> Server<M> {
    /// Returns an empty state machine and sessions, into which a snapshot can be restored.
    pub fn fresh(&self) -> Replicated<M> {
        (self.applier.machine().fresh(), self.applier.sessions().fresh())
    }

    /// Accepts the result of `Task::Restore`. `SnapshotEvent::Restored` must follow.
    pub fn restored(&mut self, meta: SnapshotMeta, restored: Replicated<M>) {
        self.snapshots.restored = Some((meta, restored));
    }

    /// Requests a snapshot of what is applied now, unless there is one. Returns the index that it
    /// will cover at least, or `None` if nothing was applied yet.
    pub fn want_snapshot(&mut self) -> Option<LogIndex> {
        let applied = self.applier.applied();
        self.snapshots.wanted = applied;
        (applied > LogIndex(0)).then_some(applied)
    }

    /// Returns whether a snapshot failed for lack of disk space since the last call.
    pub fn take_found_no_room(&mut self) -> bool {
        std::mem::take(&mut self.snapshots.found_no_room)
    }

    /// Takes a part of a leader's snapshot. The rules decide whether it is wanted.
    pub(crate) fn on_snapshot_part(&mut self, from: NodeId, part: SnapshotPart) {
        let (term, meta) = (part.term, part.meta.clone());
        self.snapshots.parts.push((from, part));
        self.step(Input::SnapshotPart { from, term, meta, complete: false });
    }

    /// Has the parts of this turn written that the rules want. If the snapshot is already complete
    /// here, its sender is told instead.
    pub(crate) fn receive_parts(&mut self, wanted: &[(NodeId, LogPosition)]) {
        for (from, part) in std::mem::take(&mut self.snapshots.parts) {
            if !wanted.contains(&(from, part.meta.position)) {
                continue;
            }
            match &self.snapshots.received {
                Some(whole) if whole.meta == part.meta => {
                    self.reply_to_part(from, part.meta.position, part.size);
                }
                Some(_) | None => self.outbox.tasks.push(Task::Store { from, part }),
            }
        }
    }

    fn reply_to_part(&mut self, to: NodeId, position: LogPosition, wanted: u64) {
        let content = Content::SnapshotPartReply(SnapshotPartReply { position, wanted });
        self.outbox.sends.add(to, self.settings.group, content);
    }

    pub(crate) fn on_told(&mut self, told: SnapshotEvent) {
        match told {
            SnapshotEvent::Taken(Taken::NoSpace { why }) => {
                warn!("no space left for a snapshot: {why}");
                self.snapshots.taking = None;
                self.snapshots.retry = self.now + RETRY;
                self.snapshots.wanted = LogIndex(0); // those who wait for one are told
                self.snapshots.found_no_room = true;
            }
            SnapshotEvent::Taken(Taken::Whole(whole)) => {
                self.snapshots.taking = Some(Taking::Whole(whole.clone()));
                // Goes through the writer's queue: the entries that the snapshot covers are in it
                // already.
                self.outbox.jobs.push(Job { keep: Some(whole), ..Job::default() });
            }
            SnapshotEvent::InPlace(InPlace { whole, obsolete }) => {
                if !obsolete.is_empty() {
                    self.outbox.tasks.push(Task::Remove(obsolete));
                }
                if self.snapshots.is_own(&whole) {
                    self.snapshots.taking = None;
                }
                // A received snapshot may have been put in place before, and be newer.
                let newest = self.snapshots.newest.as_ref().map(|(meta, _)| meta.position.index);
                if newest < Some(whole.meta.position.index) {
                    self.snapshots.newest = Some((whole.meta.clone(), whole.size));
                    self.bound_log();
                }
                self.step(Input::SnapshotTaken(whole.meta));
            }
            SnapshotEvent::Stored { from, term, meta, stored } => {
                self.reply_to_part(from, meta.position, stored.wanted);
                if let Some(whole) = stored.whole {
                    self.on_received(from, term, whole);
                }
            }
            SnapshotEvent::Read { to, position, offset, bytes } => {
                self.send_part(to, position, offset, bytes);
            }
            SnapshotEvent::Restored => self.on_restored(),
        }
    }

    /// Handles a snapshot that was received completely.
    fn on_received(&mut self, from: NodeId, term: Term, whole: Whole) {
        let meta = whole.meta.clone();
        if self.snapshots.received.as_ref().is_some_and(|before| before.meta == meta) {
            return self.outbox.tasks.push(Task::Discard(whole)); // its parts came twice
        }
        self.discard_received(); // an older one
        self.snapshots.received = Some(whole);
        self.step(Input::SnapshotPart { from, term, meta, complete: true });
        if self.raft.effects().restore.is_none() {
            self.discard_received(); // it came too late
        }
    }

    fn on_restored(&mut self) {
        let restored = self.snapshots.restored.as_ref().map(|(meta, _)| meta.clone());
        let received = self.snapshots.received.as_ref().map(|whole| whole.meta.clone());
        match restored {
            Some(meta) if Some(&meta) == received.as_ref() => {
                self.step(Input::SnapshotRestored(meta));
            }
            // Another snapshot was received meanwhile and is being restored.
            Some(_) => return self.snapshots.restored = None,
            None => {}
        }
        if self.raft.effects().install.is_none() {
            self.snapshots.restored = None;
            self.discard_received();
        }
    }

    fn discard_received(&mut self) {
        if let Some(whole) = self.snapshots.received.take() {
            self.outbox.tasks.push(Task::Discard(whole));
        }
    }

    /// Has the received snapshot restored.
    pub(crate) fn restore(&mut self, meta: &SnapshotMeta) {
        if let Some(whole) = self.snapshots.received.as_ref().filter(|whole| whole.meta == *meta) {
            self.outbox.tasks.push(Task::Restore(whole.clone()));
        }
    }

    /// Replaces state machine and sessions by the restored snapshot. Returns its file, which must
    /// be put in place before the log refers to it.
    pub(crate) fn install(&mut self, meta: &SnapshotMeta) -> Option<Whole> {
        let (_, restored) = self.snapshots.restored.take().expect("a snapshot was restored");
        for id in self.applier.install(restored, meta) {
            self.time_out(id);
        }
        let whole = self.snapshots.received.take();
        assert!(whole.as_ref().is_some_and(|whole| whole.meta == *meta), "it was received");
        whole
    }

    /// Returns the growth of the log after which the next snapshot is taken, in bytes.
    pub(crate) fn snapshot_due(&self) -> u64 {
        let last = self.snapshots.newest().map_or(0, |(_, size)| size);
        last.max(self.settings.snapshot_bytes)
    }

    /// Adjusts the limit of the log in memory: the larger the snapshots are, the more may stay for
    /// followers that are behind.
    pub(crate) fn bound_log(&mut self) {
        let usual = self.settings.snapshot_bytes.max(1);
        let grown = self.pinned_bytes as u128 * u128::from(self.snapshot_due()) / u128::from(usual);
        self.raft.replica.config.pinned_bytes = usize::try_from(grown).unwrap_or(usize::MAX);
    }

    /// Takes a snapshot if the log has grown enough since the last one, or if one was requested.
    pub(crate) fn take_snapshot_if_due(&mut self) {
        let newest = self.snapshots.newest().map_or(LogPosition::ZERO, |(position, _)| position);
        let enough = self.applier.logged() >= self.snapshot_due();
        let wanted = self.snapshots.wanted > newest.index;
        if self.snapshots.taking.is_some() || self.now < self.snapshots.retry || !(enough || wanted)
        {
            return;
        }
        let log = self.raft.replica.log();
        let index = self.applier.applied();
        let (Some(term), Some(time)) = (log.term_at(index), log.time_at(index)) else { return };
        let position = LogPosition { term, index };
        if newest >= position {
            return;
        }
        let Some(chunks) = self.applier.snapshot() else { return };
        let membership = Arc::clone(log.membership_at(index));
        let (level, wall) = (self.applier.level(), log.wall_at(index));
        let meta = SnapshotMeta { position, time, membership, level, wall };
        self.snapshots.taking = Some(Taking::Begun);
        self.outbox.tasks.push(Task::Take { meta, chunks });
    }
}
