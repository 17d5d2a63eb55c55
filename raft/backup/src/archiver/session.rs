//! Archives one history, from the moment that an archiver has taken ownership of its directory. The
//! log is read on the caller's thread, and all storage operations run in the background.

use std::fs::File;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use admin::protocol::archives::ArchiveStatus;
use console::exit::{self, Failure};
use messages::{Entry, LogIndex};
use servers::storage::format::excerpt::Excerpt;
use states::WallTime;

use super::continuity::{LogFollower, ReadOutcome, UnstoredPiece};
use super::environment::{Environment, LogRead, ReadError, Task};
use super::maintenance::{Counters, Maintenance};
use super::retention;
use super::settings::ArchiverSettings;
use super::writer::{PieceMerger, RoundOutcome, WriteRound};
use crate::formats::catalog::{Catalog, History, Piece, PieceKind};
use crate::formats::content::KeyLocation;
use crate::formats::damage::Report;
use crate::formats::digest::RecordedDigest;
use crate::formats::head::{Head, LogTracker};
use crate::formats::pieces::{self, Entries};
use crate::formats::timeline::{Cursor, EntryId};
use crate::storage::place::{Listing, Place};

/// Amount of unstored log, in bytes, at which reading pauses until the storage catches up.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// Time after which an unfinished round of writes is reported as a problem.
const ROUND_OVERDUE_AFTER: Duration = Duration::from_secs(30);
/// Maximum delay before a failed round is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Interval at which the cluster's newest digest is read.
const DIGEST_INTERVAL: Duration = Duration::from_secs(2);

/// A directory that no other archiver writes to.
pub struct OwnedDirectory {
    pub history: History,
    pub place: Place,
    pub lock: Option<File>,
    pub listing: Listing,
    pub head: Option<Head>,
}

/// How far a session has got with storing what it has read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StoreProgress {
    Ongoing,
    /// The last round is complete.
    Finished,
    /// The session cannot go on: see [`RoundOutcome::Displaced`].
    Displaced,
}

/// The state of an archiver while it owns the directory of one history.
pub struct Session {
    pub history: History,
    pub place: Place,
    _lock: Option<File>,
    interval: Duration,
    follower: LogFollower,
    merger: PieceMerger,
    maintenance: Maintenance,
    /// The most recently stored head.
    head: Head,
    /// The round that is in progress or awaits a retry, and when it first began.
    round: Option<(Arc<WriteRound>, Duration)>,
    storing: Task<Result<RoundOutcome, Failure>>,
    next_round: Duration,
    /// The newest digest that the cluster has reported for an entry that was read.
    digest: Option<RecordedDigest>,
    next_digest: Duration,
    /// The error of the last round, if it failed.
    pub failure: Option<Failure>,
    /// The size of the last excerpt, in bytes.
    pub last_read: usize,
}

/// Returns the last entry of the archive. The head records it, unless a piece is newer than the
/// head.
fn find_last_entry(
    place: &Place,
    catalog: &Catalog,
    known: Option<LogTracker>,
) -> Result<Option<LogTracker>, Failure> {
    let is_newer = |piece: &Piece| known.as_ref().is_none_or(|it| it.index() < piece.last.index);
    let Some(stored @ (piece, _)) = catalog.furthest_piece().filter(|(piece, _)| is_newer(piece))
    else {
        return Ok(known);
    };
    if let PieceKind::Full(_) = piece.kind {
        let full = Cursor::after(&pieces::load(place, stored, KeyLocation::InFile)?.meta);
        return Ok(Some(LogTracker::at(full.mark, Some(full.wall_ahead), known)));
    }
    let entries = Entries::read(place, stored)?;
    let last = entries.last();
    Ok(Some(match (known.as_ref().and_then(|it| entries.following(it.entry_id())), known) {
        (Some(entries), Some(mut track)) => {
            entries.iter().for_each(|entry| track.advance(entry));
            track
        }
        (_, known) => LogTracker::at(last, None, known),
    }))
}

impl Session {
    /// Takes ownership of a directory for the archiver named `own`.
    pub fn open(
        found: OwnedDirectory,
        own: &str,
        settings: ArchiverSettings,
        environment: &dyn Environment,
    ) -> Result<Session, Failure> {
        let OwnedDirectory { history, place, lock, listing, head } = found;
        let (cluster, interval) = (history.cluster, settings.interval(place.is_remote));
        let fresh = Head { cluster: format!("{:016x}", cluster.0), ..Head::default() };
        let mut head = head.filter(|head| head.cluster() == Some(cluster)).unwrap_or(fresh);
        let (mut catalog, mut is_damaged) = (Catalog::new(&place, &listing, Some(cluster))?, false);
        let track = loop {
            match find_last_entry(&place, &catalog, head.log.clone()) {
                Err(failure) if failure.code() == exit::DATA => {
                    log::warn!("{failure}; the archive needs a new full backup");
                    let damaged = catalog.furthest_piece();
                    (catalog, is_damaged) = (catalog.without(|it| Some(*it) == damaged), true);
                }
                resumed => break resumed?,
            }
        };
        let end = track.as_ref().map(LogTracker::index).unwrap_or_default();
        // The clocks may have been set back after the entry for which the head recorded its reach.
        let last_time = track.as_ref().and_then(LogTracker::cursor).map(Cursor::wall);
        if end.0 > head.index {
            head.reach = head.reach.min(last_time.unwrap_or_default().0);
        }
        (head.index, head.log) = (head.index.max(end.0), track.clone());
        (head.archiver, head.interval_ms) = (own.to_owned(), Some(interval.as_millis() as u64));
        head.heartbeat = head.heartbeat.wrapping_add(1);
        let follower = LogFollower::new(cluster, track, WallTime(head.reach));
        let mut maintenance = Maintenance::new(&place, cluster, settings, &head, &listing);
        maintenance.update_from_listing(&listing, end, &follower, environment)?;
        maintenance.needs_backup |= is_damaged || last_time.is_none();
        if let Err(failure) = head.write(&place) {
            // The volume may be full, so delete obsolete files and try again.
            maintenance.take_deletion_job()()
                .and_then(|()| head.write(&place))
                .map_err(|_| failure)?;
        }
        let after =
            head.log.as_ref().map(|it| format!(", resuming after {}", it.entry_id().position));
        log::info!("archiving to {place}{}", after.unwrap_or_default());
        log::info!("{}", retention::describe(settings.keep, environment.wall()));
        Ok(Session {
            history,
            place,
            _lock: lock,
            interval,
            follower,
            merger: PieceMerger::default(),
            maintenance,
            digest: head.digest,
            next_digest: Duration::ZERO,
            head,
            round: None,
            storing: Task::IDLE,
            next_round: Duration::ZERO,
            failure: None,
            last_read: 0,
        })
    }

    /// Reads from the log once, and runs the maintenance tasks that are due.
    pub fn follow(
        &mut self,
        counts: &mut Counters,
        environment: &mut dyn Environment,
    ) -> Result<ReadOutcome, ReadError> {
        self.maintenance.collect(&self.follower, counts, environment);
        self.maintenance
            .start(self.head.log.as_ref().map(LogTracker::index).unwrap_or_default(), environment);
        if self.confirm_backup(environment)? == ReadOutcome::OtherHistory {
            return Ok(ReadOutcome::OtherHistory);
        }
        // Do not search for trimmed entries now: that would close the connection that ties the
        // backup to this history.
        let outcome = if self.follower.track.is_none()
            || (self.follower.is_in_gap && self.maintenance.has_backup_under_way())
        {
            self.read(None, environment).map(|_| ReadOutcome::NoProgress)?
        } else if self.follower.unstored_bytes() >= MAX_BUFFERED_BYTES {
            ReadOutcome::NoProgress
        } else {
            self.read_log(counts, environment)?
        };
        if outcome == ReadOutcome::OtherHistory || self.failure.is_some() {
            return Ok(outcome);
        }
        if self.maintenance.wants_backup(&self.follower, environment.now()) {
            let connection = self.read(None, environment)?.0.connection;
            self.maintenance.fetch(connection, environment);
        } else if let Some(hole) = self
            .maintenance
            .hole
            .filter(|_| self.maintenance.is_idle() && outcome == ReadOutcome::CaughtUp)
        {
            self.refill(hole, environment)?;
        }
        self.maintenance.check_next_backup(environment);
        if environment.now() >= self.next_digest {
            self.read_digest(environment);
        }
        Ok(outcome)
    }

    /// Records the cluster's newest digest for drills, if it belongs to the archived history.
    fn read_digest(&mut self, environment: &mut dyn Environment) {
        self.next_digest = environment.now() + DIGEST_INTERVAL;
        let last_read = self.follower.track.as_ref().map(LogTracker::index);
        if let Some((digest, connection)) = environment.digest()
            && self.follower.verified == Some(connection)
            && Some(LogIndex(digest.index)) <= last_read
        {
            self.digest = Some(digest);
            self.maintenance.on_digest(digest);
        }
    }

    fn read(
        &self,
        after: Option<LogIndex>,
        environment: &mut dyn Environment,
    ) -> Result<(LogRead, Vec<Entry>), ReadError> {
        let read = environment.read(after)?;
        if read.excerpt.cluster != self.history.cluster {
            return Err(ReadError::OtherCluster);
        }
        let newer =
            || ReadError::Unavailable("the log needs a newer version of this program".into());
        let entries = read.excerpt.entries().ok_or_else(newer)?;
        Ok((read, entries))
    }

    fn read_log(
        &mut self,
        counts: &mut Counters,
        environment: &mut dyn Environment,
    ) -> Result<ReadOutcome, ReadError> {
        match self.read(self.follower.next_read(), environment) {
            Ok((read, entries)) => {
                self.last_read = read.excerpt.bytes.len();
                Ok(self.follower.on_read(read, &entries, environment.now()))
            }
            Err(ReadError::Short) => Ok(self.follower.on_short_log(environment.now())),
            Err(ReadError::Trimmed) => {
                if !mem::replace(&mut self.follower.is_in_gap, true) {
                    counts.gaps += 1;
                    log::warn!(
                        "gap: no reachable node has the next entries, so the archive continues \
                         with a full backup; see storage.retention"
                    );
                }
                Ok(ReadOutcome::NoProgress)
            }
            Err(error) => Err(error),
        }
    }

    /// Checks whether the staged backup belongs to the archived history, once the log has reached
    /// the backup or cannot reach it.
    fn confirm_backup(
        &mut self,
        environment: &mut dyn Environment,
    ) -> Result<ReadOutcome, ReadError> {
        let Some(staged) = self.maintenance.staged.as_ref().filter(|it| !it.is_confirmed) else {
            return Ok(ReadOutcome::NoProgress);
        };
        let (full, fetch_connection) = (staged.cursor(), staged.connection);
        let (index, is_stuck) = (full.position().index, self.follower.is_stuck());
        let (mut connection, mut is_same) = (self.read(None, environment)?.0.connection, true);
        if connection != fetch_connection {
            match self.read(Some(LogIndex(index.0.saturating_sub(1))), environment) {
                Ok((read, entries)) => {
                    (connection, is_same) =
                        (read.connection, entries.first().map(EntryId::of) == Some(full.mark));
                }
                Err(ReadError::Short | ReadError::Trimmed) => is_same = false,
                Err(error) => return Err(error),
            }
        }
        let is_verified = self.follower.verified == Some(connection);
        match &mut self.follower.track {
            _ if !is_same => self.maintenance.discard(environment.now()),
            Some(track) if !is_stuck => match is_verified && track.index() >= index {
                true => track.learn_from(full),
                false => return Ok(ReadOutcome::NoProgress),
            },
            _ => match self.follower.skip_to(full, connection) {
                ReadOutcome::Behind => self.maintenance.resume_at(index),
                ReadOutcome::OtherHistory => return Ok(ReadOutcome::OtherHistory),
                _ => self.maintenance.discard(environment.now()),
            },
        }
        self.maintenance.staged.iter_mut().for_each(|staged| staged.is_confirmed = true);
        (self.next_round, self.next_digest) = Default::default();
        Ok(ReadOutcome::NoProgress)
    }

    /// Asks the nodes for entries whose files were lost.
    fn refill(
        &mut self,
        hole: [LogIndex; 2],
        environment: &mut dyn Environment,
    ) -> Result<(), ReadError> {
        match self.read_hole(hole, environment) {
            Ok((connection, _)) if Some(connection) != self.follower.verified => {}
            Ok((_, found)) => self.maintenance.refill(found, environment),
            Err(ReadError::Short | ReadError::Trimmed) => {
                self.maintenance.refill(None, environment)
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns the first entries of a hole, and the connection that they came from. They need an
    /// anchor like every piece, since a late upload may have put another history before the hole.
    fn read_hole(
        &self,
        [after, last]: [LogIndex; 2],
        environment: &mut dyn Environment,
    ) -> Result<(u64, Option<UnstoredPiece>), ReadError> {
        let (_, from_anchor) = self.read(Some(LogIndex(after.0.saturating_sub(1))), environment)?;
        let (read, mut entries) = self.read(Some(after), environment)?;
        entries.retain(|entry| entry.position.index <= last);
        let anchor = from_anchor.first().map(EntryId::of).filter(|it| it.position.index == after);
        let (cluster, kind) = (self.history.cluster, PieceKind::Log(after.next()));
        let found = anchor.zip(entries.last()).map(|(anchor, last)| UnstoredPiece {
            piece: Piece { cluster, last: last.position, kind },
            anchor,
            excerpts: vec![Excerpt::encode(cluster, read.excerpt.after, &entries).into()],
        });
        Ok((read.connection, found))
    }

    /// Handles the result of a finished round, and starts the next one if it is due. With
    /// `is_last`, the round is due at once, and releases the archive for the next archiver.
    pub fn store(
        &mut self,
        is_last: bool,
        environment: &mut dyn Environment,
    ) -> Result<StoreProgress, Failure> {
        let now = environment.now();
        match self.storing.finished() {
            None => {}
            Some(Ok(RoundOutcome::Displaced)) => return Ok(StoreProgress::Displaced),
            Some(Ok(RoundOutcome::Stored)) => {
                let (round, _) = self.round.take().expect("it was under way");
                self.head = round.head.clone();
                self.maintenance.delete_later(&round.covered);
                if self.failure.take().is_some() {
                    log::info!("resumed archiving to {}", self.place);
                    self.next_round = now;
                }
                if self.head.archiver.is_empty() {
                    return Ok(StoreProgress::Finished);
                }
            }
            Some(Err(failure)) => {
                if failure.code() == exit::STORAGE {
                    self.maintenance.discard(now); // the backup may use space that the log needs
                }
                (self.next_round, self.failure) =
                    (now + self.interval.min(RETRY_INTERVAL), Some(failure.clone()));
                return Err(failure);
            }
        }
        let is_urgent = self.failure.is_none()
            && (is_last || self.follower.unstored_bytes() >= MAX_BUFFERED_BYTES);
        if self.storing.is_idle() && (is_urgent || now >= self.next_round) {
            let (round, since) =
                self.round.take().unwrap_or_else(|| (self.plan_round(is_last).into(), now));
            (self.round, self.next_round) =
                (Some((Arc::clone(&round), since)), now + self.interval);
            let (place, previous, reserve) =
                (self.place.clone(), self.head.clone(), self.maintenance.reserve());
            self.storing.start(environment, move || round.store(&place, &previous, reserve));
        }
        Ok(StoreProgress::Ongoing)
    }

    fn plan_round(&mut self, is_last: bool) -> WriteRound {
        let unstored = mem::take(&mut self.follower.unstored).into_iter();
        let (pieces, covered): (_, Vec<_>) =
            unstored.map(|it| self.merger.add(it, self.maintenance.can_delete)).unzip();
        let (log, read) = (self.follower.track.clone(), self.follower.reach.0);
        let head = Head {
            index: log.as_ref().map_or(0, |track| track.index().0).max(self.head.index),
            reach: if self.is_restorable() { read } else { read.min(self.head.reach) },
            archiver: if is_last { String::new() } else { self.head.archiver.clone() },
            heartbeat: self.head.heartbeat.wrapping_add(1),
            backups: self.maintenance.backups.clone(),
            fulls: self.maintenance.fulls.clone(),
            damage: self.maintenance.damage.clone(),
            digest: self.digest,
            log,
            ..self.head.clone()
        };
        WriteRound { pieces, covered: covered.concat(), head }
    }

    /// Handles a drill's damage report.
    pub fn on_damage(&mut self, report: Report) {
        self.maintenance.on_damage(report);
    }

    /// Returns whether a full backup and its log lead to the last entry that was read.
    pub fn is_restorable(&self) -> bool {
        self.maintenance.restorable_from.is_some()
    }

    /// Returns whether the session is in a gap, and waiting for its next attempt at a full backup.
    pub fn is_waiting(&self) -> bool {
        self.follower.is_in_gap && !self.maintenance.has_backup_under_way()
    }

    pub fn stored_index(&self) -> LogIndex {
        LogIndex(self.head.index)
    }

    pub fn status(&self, now: Duration) -> ArchiveStatus {
        let reach = self.head.restorable_until().0;
        let Maintenance { failure, failed_backup, is_broken, is_disputed, .. } = &self.maintenance;
        let failures =
            [&self.failure, failed_backup, failure].map(|it| it.as_ref().map(Failure::to_string));
        let is_overdue =
            self.round.as_ref().is_some_and(|(_, since)| now - *since > ROUND_OVERDUE_AFTER);
        let states = [
            (is_overdue, "an upload does not end"),
            (self.follower.is_in_gap, "the nodes no longer have the next entries"),
            (*is_broken, "files are lost or damaged, and a new full backup is not done yet"),
            (*is_disputed, "the newest full backup is unverified, since the nodes' data differed"),
        ];
        let states = states.map(|(holds, text)| holds.then(|| text.to_owned()));
        ArchiveStatus {
            cluster: self.head.cluster.clone(),
            place: self.place.to_string(),
            restorable_us: self.maintenance.restorable_from.map(|from| [from.0, reach]),
            problem: failures.into_iter().chain(states).flatten().next(),
            cannot_delete: !self.maintenance.can_delete,
            supported_level: messages::Level::NEWEST.0,
            known_damage: self.maintenance.damage.reports.clone(),
        }
    }
}
