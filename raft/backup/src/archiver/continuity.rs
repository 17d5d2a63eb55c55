//! Decides whether the entries that a node sends continue the archive. Must never accept an entry
//! of another history. This module does no I/O.

use std::time::Duration;

use bytes::Bytes;
use messages::{ClusterId, Entry, LogIndex, LogTime, Payload};
use states::WallTime;

use super::environment::LogRead;
use crate::formats::catalog::{Piece, PieceKind};
use crate::formats::head::LogTracker;
use crate::formats::timeline::{Cursor, EntryId};

/// How long the cluster's log must stay shorter than the archive's before it counts as rolled back.
/// A follower may merely be late to learn the commit index.
const ROLLBACK_DETECTION_DELAY: Duration = Duration::from_secs(5);

/// A piece that has been read from the cluster, but not stored yet.
pub struct UnstoredPiece {
    /// A piece of the log, or a gap.
    pub piece: Piece,
    pub anchor: EntryId,
    pub excerpts: Vec<Bytes>,
}

/// The outcome of reading from the cluster's log.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// There is more to read.
    Behind,
    CaughtUp,
    /// No progress was made, but a retry may make some.
    NoProgress,
    OtherHistory,
}

/// Follows the cluster's committed log, and buffers the entries that continue the archive.
pub struct LogFollower {
    cluster: ClusterId,
    /// The last entry that was read. `None` until there is a full backup to start from.
    pub track: Option<LogTracker>,
    /// Every write that was acknowledged before this time has been read.
    pub reach: WallTime,
    /// The number of the connection whose node is known to have the last entry that was read.
    pub verified: Option<u64>,
    /// Whether all nodes have discarded the last entry that was read, or the next one.
    pub is_in_gap: bool,
    short_since: Option<Duration>,
    pub unstored: Vec<UnstoredPiece>,
}

impl LogFollower {
    pub fn new(cluster: ClusterId, track: Option<LogTracker>, reach: WallTime) -> LogFollower {
        let (verified, is_in_gap, short_since, unstored) = Default::default();
        LogFollower { cluster, track, reach, verified, is_in_gap, short_since, unstored }
    }

    /// Returns the index after which to read. A new connection must first return the last entry
    /// again, to prove that it continues the same history.
    pub fn next_read(&self) -> Option<LogIndex> {
        let index = self.track.as_ref()?.index();
        Some(LogIndex(index.0.saturating_sub(self.verified.is_none().into())))
    }

    /// Returns whether only a full backup can continue the archive.
    pub fn is_stuck(&self) -> bool {
        self.track.is_none() || self.is_in_gap
    }

    pub fn unstored_bytes(&self) -> usize {
        self.unstored.iter().flat_map(|it| &it.excerpts).map(Bytes::len).sum()
    }

    /// Returns the cluster's log time at the wall-clock time `reach`.
    pub fn log_time(&self) -> Option<LogTime> {
        let Cursor { mark, wall_ahead } = self.track.as_ref()?.cursor()?;
        Some(
            LogTime(self.reach.0.saturating_add_signed(wall_ahead.saturating_neg())).max(mark.time),
        )
    }

    /// Handles the reply to a read at [`next_read`](LogFollower::next_read), and its decoded
    /// entries.
    pub fn on_read(&mut self, read: LogRead, entries: &[Entry], now: Duration) -> ReadOutcome {
        let Some(track) = &mut self.track else { return ReadOutcome::NoProgress };
        let anchor = track.entry_id();
        match (self.verified.take(), entries.first()) {
            (Some(verified), _) if verified != read.connection => return ReadOutcome::Behind,
            (Some(_), _) if read.excerpt.after != anchor.position => {
                return ReadOutcome::OtherHistory;
            }
            (None, None) => return self.on_short_log(now),
            (None, Some(last)) if EntryId::of(last) != anchor => return ReadOutcome::OtherHistory,
            (None, Some(_)) => {
                (self.verified, self.is_in_gap, self.short_since) =
                    (Some(read.connection), false, None);
                return ReadOutcome::Behind;
            }
            (Some(_), _) => {
                (self.verified, self.is_in_gap, self.short_since) =
                    (Some(read.connection), false, None)
            }
        }
        for entry in entries {
            track.advance(entry);
            if let Payload::WallClock(wall) = entry.payload {
                self.reach = self.reach.min(WallTime(wall));
            }
        }
        self.reach = read.now.unwrap_or(self.reach);
        if !entries.is_empty() {
            let (last, kind) = (read.excerpt.last, PieceKind::Log(anchor.position.index.next()));
            match self.unstored.last_mut().filter(|it| matches!(it.piece.kind, PieceKind::Log(_))) {
                Some(open) => {
                    open.piece.last = last;
                    open.excerpts.push(read.excerpt.bytes);
                }
                None => {
                    let (piece, excerpts) =
                        (Piece { cluster: self.cluster, last, kind }, vec![read.excerpt.bytes]);
                    self.unstored.push(UnstoredPiece { piece, anchor, excerpts });
                }
            }
        }
        if read.now.is_some() { ReadOutcome::CaughtUp } else { ReadOutcome::Behind }
    }

    /// Handles a cluster whose committed log ends before the archive's.
    pub fn on_short_log(&mut self, now: Duration) -> ReadOutcome {
        let since = *self.short_since.get_or_insert(now);
        if now - since >= ROLLBACK_DETECTION_DELAY {
            ReadOutcome::OtherHistory
        } else {
            ReadOutcome::NoProgress
        }
    }

    /// Resumes a stuck archive from a full backup, which must belong to the history of
    /// `connection`.
    pub fn skip_to(&mut self, full: Cursor, connection: u64) -> ReadOutcome {
        match &mut self.track {
            None => self.track = Some(LogTracker::at(full.mark, Some(full.wall_ahead), None)),
            Some(track) if track.index() > full.position().index => return ReadOutcome::NoProgress,
            Some(track) if track.index() < full.position().index => {
                let (anchor, kind) = (track.entry_id(), PieceKind::Gap(track.index().next()));
                let piece = Piece { cluster: self.cluster, last: full.position(), kind };
                self.unstored.push(UnstoredPiece { piece, anchor, excerpts: Vec::new() });
                track.skip_to(full);
            }
            Some(track) if track.entry_id() != full.mark => return ReadOutcome::OtherHistory,
            Some(track) => track.learn_from(full),
        }
        (self.verified, self.is_in_gap, self.short_since) = (Some(connection), false, None);
        self.reach = self.reach.min(full.wall());
        ReadOutcome::Behind
    }
}
