//! Decides whether what a node sends continues the archive. Must never accept an entry of another
//! history. No function here does I/O.

use std::time::Duration;

use bytes::Bytes;
use messages::{ClusterId, Entry, LogIndex, LogTime, Payload};
use states::WallTime;

use super::environment::Read;
use crate::formats::catalog::{Kind, Piece};
use crate::formats::head::Track;
use crate::formats::timeline::{Cursor, Mark};

/// Time for which a log must be too short before it counts as rolled back. A follower may only be
/// late to learn what is committed.
const SHORT_FOR: Duration = Duration::from_secs(5);

/// What was read, and is not stored yet.
pub struct Unstored {
    /// A piece of the log, or a gap.
    pub piece: Piece,
    pub anchor: Mark,
    pub excerpts: Vec<Bytes>,
}

/// What a read has shown.
#[derive(Debug, PartialEq, Eq)]
pub enum Finding {
    /// There is more to read.
    Behind,
    CaughtUp,
    /// Another try may show more.
    Nothing,
    OtherHistory,
}

pub struct Follower {
    cluster: ClusterId,
    /// `None` until there is a full backup to begin with.
    pub track: Option<Track>,
    /// Every write that was acknowledged before this time was read.
    pub reach: WallTime,
    /// The connection whose node is known to have the last entry that was read.
    pub verified: Option<u64>,
    /// No node has that entry any more, or the next one.
    pub is_in_gap: bool,
    short_since: Option<Duration>,
    pub unstored: Vec<Unstored>,
}

impl Follower {
    pub fn new(cluster: ClusterId, track: Option<Track>, reach: WallTime) -> Follower {
        let (verified, is_in_gap, short_since, unstored) = Default::default();
        Follower { cluster, track, reach, verified, is_in_gap, short_since, unstored }
    }

    /// Returns the index after which to read. A new connection must first repeat the last entry.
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

    /// Returns the cluster's log time at the reach.
    pub fn log_time(&self) -> Option<LogTime> {
        let Cursor { mark, wall_ahead } = self.track.as_ref()?.cursor()?;
        Some(
            LogTime(self.reach.0.saturating_add_signed(wall_ahead.saturating_neg())).max(mark.time),
        )
    }

    /// Takes the answer to [`next_read`](Follower::next_read), with its entries.
    pub fn on_read(&mut self, read: Read, entries: &[Entry], now: Duration) -> Finding {
        let Some(track) = &mut self.track else { return Finding::Nothing };
        let anchor = track.mark();
        match (self.verified.take(), entries.first()) {
            (Some(verified), _) if verified != read.connection => return Finding::Behind,
            (Some(_), _) if read.excerpt.after != anchor.position => return Finding::OtherHistory,
            (None, None) => return self.on_short_log(now),
            (None, Some(last)) if Mark::of(last) != anchor => return Finding::OtherHistory,
            (None, Some(_)) => {
                (self.verified, self.is_in_gap, self.short_since) =
                    (Some(read.connection), false, None);
                return Finding::Behind;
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
            let (last, kind) = (read.excerpt.last, Kind::Log(anchor.position.index.next()));
            match self.unstored.last_mut().filter(|it| matches!(it.piece.kind, Kind::Log(_))) {
                Some(open) => {
                    open.piece.last = last;
                    open.excerpts.push(read.excerpt.bytes);
                }
                None => {
                    let (piece, excerpts) =
                        (Piece { cluster: self.cluster, last, kind }, vec![read.excerpt.bytes]);
                    self.unstored.push(Unstored { piece, anchor, excerpts });
                }
            }
        }
        if read.now.is_some() { Finding::CaughtUp } else { Finding::Behind }
    }

    /// Notes that the cluster's committed log ends before the archive's.
    pub fn on_short_log(&mut self, now: Duration) -> Finding {
        let since = *self.short_since.get_or_insert(now);
        if now - since >= SHORT_FOR { Finding::OtherHistory } else { Finding::Nothing }
    }

    /// Continues a stuck archive after a full backup, which is of this connection's history.
    pub fn skip_to(&mut self, full: Cursor, connection: u64) -> Finding {
        match &mut self.track {
            None => self.track = Some(Track::at(full.mark, Some(full.wall_ahead), None)),
            Some(track) if track.index() > full.position().index => return Finding::Nothing,
            Some(track) if track.index() < full.position().index => {
                let (anchor, kind) = (track.mark(), Kind::Gap(track.index().next()));
                let piece = Piece { cluster: self.cluster, last: full.position(), kind };
                self.unstored.push(Unstored { piece, anchor, excerpts: Vec::new() });
                track.skip_to(full);
            }
            Some(track) if track.mark() != full.mark => return Finding::OtherHistory,
            Some(track) => track.learn_from(full),
        }
        (self.verified, self.is_in_gap, self.short_since) = (Some(connection), false, None);
        self.reach = self.reach.min(full.wall());
        Finding::Behind
    }
}
