//! Replays an archive up to a point in time. Must either return exactly the requested state, which
//! really existed, or fail.

use console::exit::{self, Failure};
use console::progress::Progress;
use messages::{Entry, LogIndex, LogPosition};
use servers::lifecycle::offline_replay::ReplayedNode;
use states::WallTime;
use store::Store;
use store::snapshot_scan::SnapshotScan;

use super::archive_reader::{Archive, END_OF_LOG, Visitor, WalkEnd};
use super::state::State;
use crate::formats::catalog::{Catalog, ListedPiece, Piece, PieceKind};
use crate::formats::content::{self, Content, KeyLocation};
use crate::formats::head::ClockSetback;
use crate::formats::partial_imports::has_link_command;
use crate::formats::pieces::data_error;
use crate::formats::timeline::{Cursor, TimeCrossings};
use crate::output::without_unchanged_note;
use crate::selection::until::{Until, time};

const END_OF_TIME: WallTime = WallTime(u64::MAX);
/// The range of indexes for which an error suggests that a Unix timestamp was meant.
const LIKELY_UNIX_TIMES: std::ops::Range<u64> = 1_500_000_000..4_000_000_000;

/// The log from one full backup to the next.
struct LogStretch {
    full: ListedPiece,
    last: LogIndex,
    /// The time of the next full backup.
    ends: WallTime,
    /// Whether the clocks may have been set back across the requested time within this stretch.
    is_doubtful: bool,
}

/// Returns the stretches in which the log may cross the time `at`. Unless the clocks were set back
/// across it, a stretch crosses it once if it lies between the two backups, and otherwise never.
fn stretches(catalog: &Catalog, setbacks: &[ClockSetback], at: WallTime) -> Vec<LogStretch> {
    let starts = catalog.full_backups().map(|((full, _), time)| (full.last.index, time));
    let pairs = catalog.full_backups().zip(starts.skip(1).chain([(END_OF_LOG, END_OF_TIME)]));
    let searched = pairs.filter_map(|((full, begins), (last, ends))| {
        let is_doubtful = setbacks.iter().any(|it| it.may_cross(at, full.0.last.index, last));
        let is_between = begins <= at && at < ends;
        (is_between || is_doubtful).then_some(LogStretch { full, last, ends, is_doubtful })
    });
    searched.collect()
}

/// Applies entries to the state of a full backup.
struct Replay {
    survivor: Option<ReplayedNode<Store>>,
    /// The last entry of the full backup.
    first: LogPosition,
    /// The last entry at which no import was under way.
    complete: LogPosition,
    /// The first index of the trailing run of entries that have the same wall-clock time.
    simultaneous: LogIndex,
    progress: Progress,
}

impl Replay {
    fn of(full: Content) -> (Replay, Cursor) {
        let (cursor, mut progress) = (Cursor::after(&full.meta), Progress::default());
        progress.begin("replaying the log");
        let (complete, simultaneous) = (cursor.position(), cursor.position().index);
        let survivor = Some(ReplayedNode { meta: full.meta, state: full.replicated });
        (Replay { survivor, first: complete, complete, simultaneous, progress }, cursor)
    }
}

impl Visitor for Replay {
    fn take(&mut self, mut cursor: Cursor, entries: Vec<Entry>) -> Result<(), Failure> {
        for entry in &entries {
            let next = cursor.then(entry);
            if next.wall() != cursor.wall() {
                self.simultaneous = entry.position.index;
            }
            cursor = next;
        }
        for part in entries.chunk_by(|_, next| !has_link_command(next)) {
            let survivor =
                self.survivor.take().expect("no step has failed").advance(part.into())?;
            if !survivor.state.0.link().is_partial {
                self.complete = survivor.meta.position;
            }
            self.survivor = Some(survivor);
        }
        self.progress.show(|| format!("replayed up to {}", time(cursor.wall())));
        Ok(())
    }
}

/// A visitor that searches the log for a wall-clock time. If it also replays, it stops at the first
/// crossing.
struct TimeSearch<'a> {
    crossings: &'a mut TimeCrossings,
    replay: Option<&'a mut Replay>,
}

impl Visitor for TimeSearch<'_> {
    fn wants(&mut self, before: Cursor, next: Cursor) -> bool {
        self.crossings.record_step(before, next);
        self.replay.is_none() || self.crossings.is_empty()
    }

    fn take(&mut self, before: Cursor, entries: Vec<Entry>) -> Result<(), Failure> {
        self.replay.as_mut().map_or(Ok(()), |replay| replay.take(before, entries))
    }
}

impl Archive {
    /// Returns the state at `until`, or else the latest state. Instead of a damaged or unverified
    /// full backup, it uses an earlier one if the log continues from there.
    pub fn replay(&mut self, until: Option<Until>) -> Result<State, Failure> {
        let (mut unverified, mut damaged) = (self.replaceable_unverified(), Vec::new());
        let mut notes = Vec::new();
        loop {
            let mut archive = self.without_backups([&unverified[..], &damaged].concat());
            let failure = match archive.replay_once(until) {
                Ok(mut state) => {
                    state.notes.append(&mut notes);
                    return Ok(state);
                }
                Err(failure) => failure,
            };
            match archive.damaged.last().copied().filter(|it| matches!(it.kind, PieceKind::Full(_)))
            {
                Some(full) if archive.catalog.substitutes_for(full).next().is_some() => {
                    let why = without_unchanged_note(failure);
                    notes.push(format!("warning: an earlier full backup was used, because {why}"));
                    damaged.push(full);
                }
                _ if failure.code() == exit::DATA && !unverified.is_empty() => unverified.clear(),
                _ => {
                    self.damaged = [damaged, archive.damaged].concat();
                    return Err(failure);
                }
            }
        }
    }

    /// Replays the latest state for a drill. Also returns the entry at which it matched the
    /// cluster's digest. Unlike a restore, this fails if the newest full backup is damaged or
    /// missing.
    pub(super) fn replay_and_compare(&mut self) -> Result<(State, Option<LogIndex>), Failure> {
        if let Some(newest) = self.head.as_ref().and_then(|head| head.fulls.newest())
            && !self.catalog.has(newest)
            && !self.refresh().map(|()| self.catalog.has(newest))?
        {
            self.damaged.push(newest);
            return Err(data_error(format!("{} is missing", self.place.join(&newest.name()))));
        }
        *self = self.without_backups(self.replaceable_unverified());
        let full = self.catalog.full_up_to(END_OF_LOG).ok_or_else(|| self.too_early_error(None))?;
        let (mut replay, mut cursor) = Replay::of(self.load(full, KeyLocation::InStore)?);
        let mut compared = None;
        if let Some(recorded) = self.head.as_ref().and_then(|head| head.digest) {
            let index = LogIndex(recorded.index);
            self.walk(&mut cursor, index, &mut replay)?;
            compared = Some(index).filter(|index| cursor.position().index == *index);
            let state = &mut replay.survivor.as_mut().expect("no step has failed").state;
            if compared.is_some()
                && content::deep_digest(state, &SnapshotScan::default()) != recorded.digest
            {
                self.damaged.push(full.0);
                return Err(data_error(format!(
                    "{} and the log up to entry {index} give other data than the cluster had there",
                    self.place.join(&full.0.name())
                )));
            }
        }
        match self.walk(&mut cursor, END_OF_LOG, &mut replay) {
            Ok(WalkEnd::Complete(reach)) => Ok((self.finish(replay, reach, None)?, compared)),
            end => Err(self.explain_early_end(end, cursor, None)),
        }
    }

    /// Returns the unverified full backups to which the log leads from a verified one.
    fn replaceable_unverified(&self) -> Vec<Piece> {
        let is_replaceable = |full: &ListedPiece| {
            self.is_unverified(*full)
                && self.catalog.substitutes_for(full.0).any(|earlier| !self.is_unverified(earlier))
        };
        self.catalog
            .full_backups()
            .map(|(full, _)| full)
            .filter(is_replaceable)
            .map(|it| it.0)
            .collect()
    }

    fn replay_once(&mut self, until: Option<Until>) -> Result<State, Failure> {
        let (replay, moment) = match until {
            Some(Until::Time(at)) => (self.replay_to_time(at)?, at),
            _ => self.replay_to_position(until)?,
        };
        self.finish(replay, moment, until)
    }

    fn finish(
        &self,
        replay: Replay,
        moment: WallTime,
        until: Option<Until>,
    ) -> Result<State, Failure> {
        let cluster =
            self.catalog.furthest_piece().map(|(piece, _)| piece.cluster).unwrap_or_default();
        let Replay { survivor, first, complete, simultaneous, .. } = replay;
        let ReplayedNode { meta, state } = survivor.expect("no step has failed");
        let (last, name) = (Cursor::after(&meta), format!("{} as of {}", self.place, time(moment)));
        let mut content = Content::complete(cluster, meta, state, &name, Some(complete))?;
        content.archive = Some(self.place.to_string());
        let position = last.position();
        let mut notes = vec![format!(
            "its last entry is {position}, written at {}; on other hosts, pass --until {position}",
            time(last.wall())
        )];
        if until == Some(Until::Time(last.wall())) && simultaneous < position.index {
            notes.push(format!(
                "the entries from index {simultaneous} onward have exactly that timestamp, and all \
                 of them are included"
            ));
        }
        if let Some((full, _)) =
            self.catalog.full_up_to(first.index).filter(|it| self.is_unverified(*it))
        {
            let file = self.place.join(&full.name());
            notes.push(format!("unverified: no second node has confirmed the digest of {file}"));
        }
        Ok(State { content, name, moment, notes })
    }

    /// Replays up to the position `until`, which must not be a time, or else to the end. Also
    /// returns the wall-clock time of the state.
    fn replay_to_position(&mut self, until: Option<Until>) -> Result<(Replay, WallTime), Failure> {
        let last = if let Some(Until::Position(index, _)) = until { index } else { END_OF_LOG };
        let full = self.catalog.full_up_to(last).ok_or_else(|| self.too_early_error(until))?;
        let (mut replay, mut cursor) = Replay::of(self.load(full, KeyLocation::InStore)?);
        let end = self.walk(&mut cursor, last, &mut replay);
        match (end, until) {
            (Ok(WalkEnd::Complete(reach)), None) => Ok((replay, reach)),
            (Ok(WalkEnd::Reached), Some(until)) if !until.is_met_by(cursor.position()) => Err(
                data_error(format!("{} has entry {} at that index", self.place, cursor.position())),
            ),
            (Ok(WalkEnd::Reached), _) => Ok((replay, cursor.wall())),
            (end, _) => Err(self.explain_early_end(end, cursor, until)),
        }
    }

    fn replay_to_time(&mut self, at: WallTime) -> Result<Replay, Failure> {
        let setbacks = match self.head.as_ref().and_then(|head| head.log.as_ref()) {
            Some(track) => track.setbacks.clone(),
            None => vec![ClockSetback::unwatched(LogIndex(0), END_OF_LOG)],
        };
        let (mut crossings, stretches) =
            (TimeCrossings::of(at), stretches(&self.catalog, &setbacks, at));
        let begins = self.catalog.full_backups().next().map_or(END_OF_TIME, |(_, time)| time);
        crossings.record_lost(WallTime(0), begins, &self.too_early_error(Some(Until::Time(at))));
        let is_certain =
            crossings.is_empty() && matches!(&stretches[..], [only] if !only.is_doubtful);
        let (mut replay, mut reached) = (None, None::<Cursor>);
        for stretch in &stretches {
            let first = stretch.full.0.last;
            let earlier = setbacks.iter().filter(|setback| setback.last <= first.index.0);
            earlier
                .filter_map(|it| it.from)
                .for_each(|from| crossings.record_shown_time(WallTime(from)));
            let mut cursor = match reached.filter(|cursor| cursor.position() == first) {
                Some(cursor) => cursor,
                None if is_certain => {
                    let (begun, cursor) =
                        Replay::of(self.load(stretch.full, KeyLocation::InStore)?);
                    replay = Some(begun);
                    cursor
                }
                None => Cursor::after(&self.load(stretch.full, KeyLocation::InFile)?.meta),
            };
            let mut search = TimeSearch { crossings: &mut crossings, replay: replay.as_mut() };
            let end = self.walk(&mut cursor, stretch.last, &mut search);
            reached = Some(cursor);
            let mut lost_from = cursor.wall();
            match &end {
                Ok(WalkEnd::Reached) => continue,
                Err(failure) if failure.code() != exit::DATA => return Err(failure.clone()),
                Ok(WalkEnd::Complete(reach)) => {
                    lost_from = WallTime(reach.0.saturating_add(1));
                    crossings.record_idle(cursor, lost_from);
                }
                _ => {}
            }
            let crosses = |it: &ClockSetback| {
                it.from.is_some() && it.may_cross(at, cursor.position().index, stretch.last)
            };
            // If the clocks were set back across the time in the lost part, they must have crossed
            // it there.
            let lost_until = if setbacks.iter().any(crosses) { END_OF_TIME } else { stretch.ends };
            crossings.record_lost(
                lost_from,
                lost_until,
                &self.explain_early_end(end, cursor, Some(Until::Time(at))),
            );
        }
        let last = crossings.resolve()?;
        match replay {
            Some(replay) => Ok(replay),
            None => {
                Ok(self.replay_to_position(Some(Until::Position(last.index, Some(last.term))))?.0)
            }
        }
    }

    fn too_early_error(&self, until: Option<Until>) -> Failure {
        let (place, until) = (&self.place, describe_until(until));
        data_error(match self.catalog.full_backups().next() {
            Some(((first, _), at)) => {
                format!("{until} is too early: {place} begins with {} at {}", first.last, time(at))
            }
            None => format!("{place} has no full backup any more"),
        })
    }

    /// Explains why the log could not be read beyond a cursor.
    fn explain_early_end(
        &self,
        end: Result<WalkEnd, Failure>,
        cursor: Cursor,
        until: Option<Until>,
    ) -> Failure {
        let (place, last) = (&self.place, cursor.position());
        let intact = format!("--until {last} restores the state at {}", time(cursor.wall()));
        match end {
            Err(failure) if failure.code() == exit::DATA => {
                data_error(format!("{failure}; {intact}"))
            }
            Err(failure) => Failure::new(failure.code(), format!("{failure}; try again")),
            Ok(WalkEnd::Gap(end)) => {
                let first = last.index.next();
                data_error(format!(
                    "{place} has a gap: entries {first} to {end} were not archived; {intact}"
                ))
            }
            Ok(end) => {
                let at =
                    time(if let WalkEnd::Complete(reach) = end { reach } else { cursor.wall() });
                let hint = match until {
                    Some(Until::Position(index, None)) if LIKELY_UNIX_TIMES.contains(&index.0) => {
                        format!("; for a Unix timestamp, use @{index}")
                    }
                    _ => String::new(),
                };
                data_error(format!(
                    "{} is too late: {place} ends with {last} at {at}{hint}",
                    describe_until(until)
                ))
            }
        }
    }
}

fn describe_until(until: Option<Until>) -> String {
    until.map_or("the end".to_owned(), |until| format!("--until {until}"))
}
