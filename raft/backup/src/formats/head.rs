//! The head, the only mutable file of an archive. It reveals a lost last piece, distinguishes an
//! idle cluster from a dead archiver, and saves a restore from searching the whole log for clock
//! changes.

use std::collections::BTreeMap;

use console::exit::Failure;
use messages::{ClusterId, Entry, LogIndex, LogPosition, LogTime, Payload};
use serde::{Deserialize, Serialize};
use states::WallTime;

use super::damage::KnownDamage;
use super::digest::RecordedDigest;
use super::full_backups::FullBackups;
use super::timeline::{Cursor, EntryId};
use crate::storage::place::{Listing, Place};

/// Maximum number of clock setbacks to record. Beyond this, the oldest are merged.
const MAX_SETBACKS: usize = 32;

/// The content of an archive's `head.json`. Times are in microseconds. An archiver of 0.3.0 writes
/// only the fields up to `heartbeat`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub cluster: String,
    /// The last index that was stored.
    pub index: u64,
    /// Every write acknowledged before this wall-clock time is at or below `index`.
    pub reach: u64,
    /// The name of the running archiver, or empty after it has stopped.
    pub archiver: String,
    /// Counts the writes of this file.
    pub heartbeat: u64,
    /// The interval between writes of this file.
    pub interval_ms: Option<u64>,
    pub log: Option<LogTracker>,
    /// The log time of each full backup, by its index.
    #[serde(default)]
    pub backups: BTreeMap<u64, u64>,
    /// The recorded size and quality of each full backup. Added in 0.5.0, like `digest`.
    #[serde(default)]
    pub fulls: FullBackups,
    /// The cluster's newest deep digest within the archived log.
    pub digest: Option<RecordedDigest>,
    /// The damage that drills have reported. Added in 0.6.0.
    #[serde(default)]
    pub damage: KnownDamage,
}

impl Head {
    pub const NAME: &str = "head.json";

    /// Reads the head. Returns `None` if it is not in the listing, or is damaged.
    pub fn read(place: &Place, listing: &Listing) -> Result<Option<Head>, Failure> {
        let Some((_, size)) = listing.iter().find(|(name, _)| name == Head::NAME) else {
            return Ok(None);
        };
        // Accept any size, since the file is rewritten all the time.
        Ok(serde_json::from_slice(&place.join(Head::NAME).read_within((*size).min(1)..=u64::MAX)?)
            .ok())
    }

    /// Like `read`, in one attempt and without a listing.
    pub fn peek(place: &Place) -> Result<Option<Head>, Failure> {
        Ok(serde_json::from_slice(&place.join(Head::NAME).peek()?).ok())
    }

    pub fn write(&self, place: &Place) -> Result<(), Failure> {
        place.join(Head::NAME).write(&serde_json::to_vec(self).expect("texts and numbers"))
    }

    /// Returns the latest time that the stored log covers.
    pub fn restorable_until(&self) -> WallTime {
        let last_entry = self.log.as_ref().and_then(LogTracker::cursor).map(Cursor::wall);
        WallTime(self.reach).max(last_entry.unwrap_or_default())
    }

    pub fn cluster(&self) -> Option<ClusterId> {
        u64::from_str_radix(&self.cluster, 16).ok().map(ClusterId)
    }
}

/// The last entry that an archiver has read, and what it knows about the wall clocks up to that
/// entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogTracker {
    index: u64,
    term: u64,
    time: u64,
    wall_ahead: Option<i64>,
    /// The places where the clocks may have been set back. Elsewhere, wall-clock time rises along
    /// the log.
    pub setbacks: Vec<ClockSetback>,
}

/// A range of entries, `first` to `last`, in which the clocks may have been set back from a time no
/// later than `from` to a time no earlier than `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockSetback {
    pub first: u64,
    pub last: u64,
    /// `None` if no archiver has read these entries, so that any time is possible.
    pub from: Option<u64>,
    pub to: u64,
}

impl ClockSetback {
    pub fn unwatched(after: LogIndex, last: LogIndex) -> ClockSetback {
        ClockSetback { first: after.0 + 1, last: last.0, from: None, to: 0 }
    }

    /// Returns whether the clocks may have been set back across `time` at an entry after `after`
    /// and up to `last`.
    pub fn may_cross(&self, time: WallTime, after: LogIndex, last: LogIndex) -> bool {
        let is_spanned = self.to <= time.0 && self.from.is_none_or(|from| time.0 < from);
        is_spanned && self.last > after.0 && self.first <= last.0
    }
}

impl LogTracker {
    /// Starts tracking at an entry. `known` is the tracked state at an earlier entry, if any.
    pub fn at(mark: EntryId, wall_ahead: Option<i64>, known: Option<LogTracker>) -> LogTracker {
        let (index, term, time) = (mark.position.index.0, mark.position.term.0, mark.time.0);
        let after = LogIndex(known.as_ref().map_or(0, |known| known.index));
        let setbacks = known.map(|known| known.setbacks).unwrap_or_default();
        let mut track = LogTracker { index, term, time, wall_ahead, setbacks };
        track.add(ClockSetback::unwatched(after, mark.position.index));
        track
    }

    pub fn entry_id(&self) -> EntryId {
        EntryId { position: LogPosition::new(self.index, self.term), time: LogTime(self.time) }
    }

    pub fn index(&self) -> LogIndex {
        LogIndex(self.index)
    }

    /// Returns the cursor at the last entry, or `None` until a full backup or an entry has supplied
    /// the wall-clock time.
    pub fn cursor(&self) -> Option<Cursor> {
        Some(Cursor { mark: self.entry_id(), wall_ahead: self.wall_ahead? })
    }

    /// Advances to the next entry.
    pub fn advance(&mut self, entry: &Entry) {
        match entry.payload {
            Payload::WallClock(_) => self.skip_to(Cursor::START.then(entry)),
            _ => self.move_to(EntryId::of(entry)),
        }
    }

    /// Advances to a later entry, recording a setback if the clocks may have been set back.
    pub fn skip_to(&mut self, next: Cursor) {
        let from = self.cursor().map(|now| now.wall_at(next.mark.time).max(now.wall()).0);
        let (first, last, to) = (self.index + 1, next.position().index.0, next.wall().0);
        if from.is_none_or(|from| from > to) {
            self.add(ClockSetback { first, last, from, to });
        }
        self.move_to(next.mark);
        self.wall_ahead = Some(next.wall_ahead);
    }

    /// Learns the wall-clock offset from a full backup of an entry that has already been read. No
    /// later entry has set the clocks, or the offset would be known.
    pub fn learn_from(&mut self, full: Cursor) {
        self.wall_ahead.get_or_insert(full.wall_ahead);
    }

    fn move_to(&mut self, EntryId { position, time }: EntryId) {
        (self.index, self.term, self.time) = (position.index.0, position.term.0, time.0);
    }

    fn add(&mut self, setback: ClockSetback) {
        self.setbacks.push(setback);
        if self.setbacks.len() > MAX_SETBACKS {
            let (oldest, next) = (self.setbacks.remove(0), &mut self.setbacks[0]);
            next.from = oldest.from.zip(next.from).map(|(one, other)| one.max(other));
            (next.first, next.to) = (oldest.first, oldest.to.min(next.to));
        }
    }
}
