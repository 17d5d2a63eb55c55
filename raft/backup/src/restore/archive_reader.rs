//! Reads an archive, even while it is being written. Must never skip an entry, join two histories,
//! or report a file as damaged that it merely could not read.

use console::exit::{self, Failure};
use messages::{ClusterId, Entry, LogIndex, LogPosition};
use states::WallTime;

use crate::formats::catalog::{Catalog, ListedPiece, Piece, PieceKind};
use crate::formats::content::{Content, KeyLocation};
use crate::formats::head::Head;
use crate::formats::pieces::{self, Entries, data_error};
use crate::formats::timeline::Cursor;
use crate::storage::place::{Listing, Place};

/// The index that stands for the end of the log.
pub const END_OF_LOG: LogIndex = LogIndex(u64::MAX);

/// The archive of one history, up to where it ended when it was opened.
#[derive(Clone)]
pub struct Archive {
    pub(super) place: Place,
    pub(super) catalog: Catalog,
    pub(super) head: Option<Head>,
    pub(super) end: LogIndex,
    cluster: Option<ClusterId>,
    /// The full backups that are left out of the catalog.
    avoided: Vec<Piece>,
    /// The files that this reader has found to be damaged, in that order.
    pub(super) damaged: Vec<Piece>,
}

/// Receives the entries of an archive as it is read.
pub trait Visitor {
    /// Returns whether to continue with the entry at `next`.
    fn wants(&mut self, _before: Cursor, _next: Cursor) -> bool {
        true
    }

    /// Processes the entries that follow `before`.
    fn take(&mut self, before: Cursor, entries: Vec<Entry>) -> Result<(), Failure>;
}

/// Why a walk through the log ended.
pub(super) enum WalkEnd {
    /// The requested entry was reached, or the visitor wanted no more.
    Reached,
    /// The archive ends here, and contains all writes that were acknowledged up to this time.
    Complete(WallTime),
    /// The archiver has recorded a gap, up to this index.
    Gap(LogIndex),
}

impl Archive {
    /// Opens the directory of one history.
    pub fn open(place: Place) -> Result<Archive, Failure> {
        let listing = place.list()?;
        Archive::from_listing(place, &listing)
    }

    pub(super) fn from_listing(place: Place, listing: &Listing) -> Result<Archive, Failure> {
        let head = Head::read(&place, listing)?;
        let cluster = head.as_ref().and_then(Head::cluster);
        let catalog = Catalog::new(&place, listing, cluster)?;
        let end = catalog.end().max(LogIndex(head.as_ref().map_or(0, |head| head.index)));
        if listing.is_empty() && place.is_remote {
            return Err(place.empty_listing_error());
        } else if catalog.full_backups().next().is_none() {
            return Err(data_error(match head.and_then(|head| head.fulls.newest()) {
                Some(lost) => format!("{place} has no full backup: {} is missing", lost.name()),
                None => format!("{place} has no full backup: it is missing, or not done yet"),
            }));
        }
        let (avoided, damaged) = Default::default();
        Ok(Archive { place, catalog, head, end, cluster, avoided, damaged })
    }

    /// Returns the last entry that can be restored, given the damage that the archiver has recorded
    /// and that this reader has found.
    pub(super) fn last_restorable(&self) -> Option<LogIndex> {
        let is_recorded = |piece| self.head.as_ref().is_some_and(|it| it.damage.contains(piece));
        let usable = self.catalog.without(|(it, _)| self.damaged.contains(it) || is_recorded(*it));
        usable.newest_range(self.end).map(|range| range.last)
    }

    /// Returns the same archive as if it lacked some full backups.
    pub(super) fn without_backups(&self, fulls: Vec<Piece>) -> Archive {
        let catalog = self.catalog.without(|(piece, _)| fulls.contains(piece));
        Archive { catalog, avoided: fulls, damaged: Vec::new(), ..self.clone() }
    }

    pub(super) fn is_unverified(&self, full: ListedPiece) -> bool {
        self.head.as_ref().is_some_and(|head| head.fulls.is_unverified(full))
    }

    /// Lists the files again, since the archiver adds, merges and deletes them.
    pub(super) fn refresh(&mut self) -> Result<(), Failure> {
        let listing = self.place.list()?;
        if listing.is_empty() {
            return Err(self.place.empty_listing_error());
        }
        let listed = Catalog::new(&self.place, &listing, self.cluster)?;
        self.catalog = listed.without(|(piece, _)| self.avoided.contains(piece));
        Ok(())
    }

    pub(super) fn load(
        &mut self,
        full: ListedPiece,
        keys: KeyLocation,
    ) -> Result<Content, Failure> {
        let loaded = pieces::load(&self.place, full, keys);
        if loaded.as_ref().is_err_and(|failure| failure.code() == exit::DATA) {
            self.damaged.push(full.0);
        }
        loaded
    }

    /// Passes the entries after `cursor`, up to the index `last`, to `visitor`, and advances the
    /// cursor.
    pub(super) fn walk(
        &mut self,
        cursor: &mut Cursor,
        last: LogIndex,
        visitor: &mut dyn Visitor,
    ) -> Result<WalkEnd, Failure> {
        while cursor.position().index < last {
            let index = cursor.position().index;
            if index >= self.end {
                return self.reach_at(*cursor).map(WalkEnd::Complete);
            }
            let Some(mut entries) = self.entries_after(*cursor)? else {
                let gap =
                    self.catalog.gap_after(index).ok_or_else(|| self.missing_after(*cursor))?;
                return Ok(WalkEnd::Gap(gap.last.index));
            };
            let (before, all) = (*cursor, entries.len());
            let wanted = entries.iter().take_while(|entry| {
                let next = cursor.then(entry);
                let is_wanted = entry.position.index <= last && visitor.wants(*cursor, next);
                *cursor = if is_wanted { next } else { *cursor };
                is_wanted
            });
            let wanted = wanted.count();
            entries.truncate(wanted);
            visitor.take(before, entries)?;
            if wanted < all {
                break;
            }
        }
        Ok(WalkEnd::Reached)
    }

    /// Returns the error for a hole in the log, with the name of the file that would fill it.
    fn missing_after(&self, cursor: Cursor) -> Failure {
        let LogPosition { index, term } = cursor.position();
        let (first, last) = (index.next(), self.catalog.end_of_hole(index, self.end));
        let cluster =
            self.catalog.furthest_piece().map(|(piece, _)| piece.cluster).unwrap_or_default();
        let mut name =
            Piece { cluster, last: LogPosition { index: last, term }, kind: PieceKind::Log(first) }
                .name();
        let track = self.head.as_ref().and_then(|head| head.log.as_ref());
        let later = self.catalog.log_after(last).map(|(next, _)| next.last);
        if later.or(track.map(|it| it.entry_id().position)).is_none_or(|later| later.term != term) {
            name = name.replace(&format!("-{term}-from"), "-*-from");
        }
        data_error(format!(
            "entries {first} to {last} are missing from {}: they were in {name}, or in several smaller files",
            self.place
        ))
    }

    /// Returns the time up to which a log that ends at `last` contains all acknowledged writes.
    fn reach_at(&self, last: Cursor) -> Result<WallTime, Failure> {
        let (file, position) = (self.place.join(Head::NAME), last.position());
        let lost = || data_error(format!("{file} is missing or damaged, so the end is unknown"));
        let head = self.head.as_ref().ok_or_else(lost)?;
        let recorded = head.log.as_ref().map(|track| track.entry_id());
        if recorded.is_some_and(|it| it.position.index == position.index && it != last.mark) {
            return Err(data_error(format!("{file} is of another history than entry {position}")));
        }
        let reach = if head.index == position.index.0 { head.reach } else { 0 };
        Ok(WallTime(reach).max(last.wall()))
    }

    /// Returns some entries after a cursor, or `None` if no piece has the next one.
    fn entries_after(&mut self, cursor: Cursor) -> Result<Option<Vec<Entry>>, Failure> {
        let (index, mut failed) = (cursor.position().index, Vec::<(Piece, Failure)>::new());
        let mut is_fresh = false;
        loop {
            let stored = match failed.is_empty() {
                true => self.catalog.log_after(index),
                false => self
                    .catalog
                    .without(|it| failed.iter().any(|(piece, _)| *piece == it.0))
                    .log_after(index),
            };
            if let Some(stored @ (piece, _)) = stored {
                let file = self.place.join(&piece.name());
                let unrelated =
                    || data_error(format!("{file} does not continue the log before it"));
                let read = Entries::read(&self.place, stored);
                match read.and_then(|entries| entries.following(cursor.mark).ok_or_else(unrelated))
                {
                    Ok(entries) => return Ok(Some(entries)),
                    Err(failure) => failed.push((piece, failure)),
                }
            } else if is_fresh || (failed.is_empty() && self.catalog.gap_after(index).is_some()) {
                failed.retain(|(piece, _)| self.catalog.has(*piece));
                let Some((piece, failure)) = failed.into_iter().next() else { return Ok(None) };
                self.damaged.extend((failure.code() == exit::DATA).then_some(piece));
                return Err(failure);
            }
            self.refresh()?;
            is_fresh = true;
            // If the storage itself is failing, trying the smaller pieces within this one would
            // only waste time.
            if let Some((piece, failure)) = failed.last()
                && failure.code() != exit::DATA
                && self.catalog.has(*piece)
            {
                return Err(failure.clone());
            }
        }
    }
}
