//! The only file of an archive that changes. It reveals a lost last piece, tells an idle cluster from
//! a dead archiver, and spares a restore from searching the whole log for steps of the clocks.

use std::collections::BTreeMap;

use console::exit::Failure;
use messages::{ClusterId, Entry, LogIndex, LogPosition, LogTime, Payload};
use serde::{Deserialize, Serialize};
use states::WallTime;

use super::damage::KnownDamage;
use super::digest::RecordedDigest;
use super::full_backups::FullBackups;
use super::timeline::{Cursor, Mark};
use crate::storage::place::{Listing, Place};

/// Number of setbacks beyond which the oldest are joined.
const MOST_SETBACKS: usize = 32;

/// Times are in microseconds. An archiver of 0.3.0 writes only the fields up to `heartbeat`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub cluster: String,
    /// The last index that was stored.
    pub index: u64,
    /// Every write acknowledged before this time of day has at most that index.
    pub reach: u64,
    /// The running archiver; empty after it has stopped.
    pub archiver: String,
    /// Counts the writes of this file.
    pub heartbeat: u64,
    /// The time between two of them.
    pub interval_ms: Option<u64>,
    pub log: Option<Track>,
    /// The log time of each full backup, by its index.
    #[serde(default)]
    pub backups: BTreeMap<u64, u64>,
    /// From 0.5.0 on, like the digest.
    #[serde(default)]
    pub fulls: FullBackups,
    /// The cluster's newest deep digest within the archived log.
    pub digest: Option<RecordedDigest>,
    /// From 0.6.0 on.
    #[serde(default)]
    pub damage: KnownDamage,
}

impl Head {
    pub const NAME: &str = "head.json";

    /// Returns `None` if the listing lacks the file, or if it is damaged.
    pub fn read(place: &Place, listing: &Listing) -> Result<Option<Head>, Failure> {
        let Some((_, size)) = listing.iter().find(|(name, _)| name == Head::NAME) else {
            return Ok(None);
        };
        // Its size changes all the time.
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
        let last_entry = self.log.as_ref().and_then(Track::cursor).map(Cursor::wall);
        WallTime(self.reach).max(last_entry.unwrap_or_default())
    }

    pub fn cluster(&self) -> Option<ClusterId> {
        u64::from_str_radix(&self.cluster, 16).ok().map(ClusterId)
    }
}

/// The last entry that an archiver has read, and what it knows of the wall clocks up to there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Track {
    index: u64,
    term: u64,
    time: u64,
    wall_ahead: Option<i64>,
    /// Everywhere else, the time of day rises along the log.
    pub setbacks: Vec<Setback>,
}

/// At the entries from `first` to `last`, the clocks may have been set back from a time up to `from`
/// to a time from `to` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setback {
    pub first: u64,
    pub last: u64,
    /// `None` if nobody has watched these entries.
    pub from: Option<u64>,
    pub to: u64,
}

impl Setback {
    pub fn unwatched(after: LogIndex, last: LogIndex) -> Setback {
        Setback { first: after.0 + 1, last: last.0, from: None, to: 0 }
    }

    /// Returns whether it may cross a time at an entry after one index and up to another.
    pub fn may_cross(&self, time: WallTime, after: LogIndex, last: LogIndex) -> bool {
        let is_spanned = self.to <= time.0 && self.from.is_none_or(|from| time.0 < from);
        is_spanned && self.last > after.0 && self.first <= last.0
    }
}

impl Track {
    /// Begins at an entry. `known` is what was known of an earlier one.
    pub fn at(mark: Mark, wall_ahead: Option<i64>, known: Option<Track>) -> Track {
        let (index, term, time) = (mark.position.index.0, mark.position.term.0, mark.time.0);
        let after = LogIndex(known.as_ref().map_or(0, |known| known.index));
        let setbacks = known.map(|known| known.setbacks).unwrap_or_default();
        let mut track = Track { index, term, time, wall_ahead, setbacks };
        track.add(Setback::unwatched(after, mark.position.index));
        track
    }

    pub fn mark(&self) -> Mark {
        Mark { position: LogPosition::new(self.index, self.term), time: LogTime(self.time) }
    }

    pub fn index(&self) -> LogIndex {
        LogIndex(self.index)
    }

    /// Returns `None` until a full backup or an entry has told the wall clocks' time.
    pub fn cursor(&self) -> Option<Cursor> {
        Some(Cursor { mark: self.mark(), wall_ahead: self.wall_ahead? })
    }

    /// Moves on to the next entry.
    pub fn advance(&mut self, entry: &Entry) {
        match entry.payload {
            Payload::WallClock(_) => self.skip_to(Cursor::START.then(entry)),
            _ => self.move_to(Mark::of(entry)),
        }
    }

    /// Moves on to a later entry, at which the clocks may have been set.
    pub fn skip_to(&mut self, next: Cursor) {
        let from = self.cursor().map(|now| now.wall_at(next.mark.time).max(now.wall()).0);
        let (first, last, to) = (self.index + 1, next.position().index.0, next.wall().0);
        if from.is_none_or(|from| from > to) {
            self.add(Setback { first, last, from, to });
        }
        self.move_to(next.mark);
        self.wall_ahead = Some(next.wall_ahead);
    }

    /// Learns the wall clocks' time from a full backup of an entry that was passed. No entry since
    /// then has set them, or their time would be known.
    pub fn learn_from(&mut self, full: Cursor) {
        self.wall_ahead.get_or_insert(full.wall_ahead);
    }

    fn move_to(&mut self, Mark { position, time }: Mark) {
        (self.index, self.term, self.time) = (position.index.0, position.term.0, time.0);
    }

    fn add(&mut self, setback: Setback) {
        self.setbacks.push(setback);
        if self.setbacks.len() > MOST_SETBACKS {
            let (oldest, next) = (self.setbacks.remove(0), &mut self.setbacks[0]);
            next.from = oldest.from.zip(next.from).map(|(one, other)| one.max(other));
            (next.first, next.to) = (oldest.first, oldest.to.min(next.to));
        }
    }
}
