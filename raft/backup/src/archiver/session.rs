//! The archiving of one history, from the moment that an archiver has taken its directory over.
//! Reading is done here, and all that waits for the place in the background.

use std::fs::File;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use admin::protocol::archives::ArchiveStatus;
use console::exit::{self, Failure};
use messages::{Entry, LogIndex};
use servers::storage::format::excerpt::Excerpt;
use states::WallTime;

use super::continuity::{Finding, Follower, Unstored};
use super::environment::{Read, Task, Unread, World};
use super::maintenance::{Chores, Counts};
use super::retention;
use super::settings::Plan;
use super::writer::{Merger, Round};
use crate::formats::catalog::{Catalog, History, Kind, Piece};
use crate::formats::content::Keys;
use crate::formats::damage::Report;
use crate::formats::digest::RecordedDigest;
use crate::formats::head::{Head, Track};
use crate::formats::pieces::{self, Entries};
use crate::formats::timeline::{Cursor, Mark};
use crate::storage::place::{Listing, Place};

/// Size of the excerpts from which reading waits for the place, in bytes.
const BUFFERED: usize = 32 << 20;
/// Time after which a round that has not ended is a problem.
const OVERDUE: Duration = Duration::from_secs(30);
/// Maximum pause before a round that has failed is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Interval at which the cluster's newest digest is read.
const DIGEST_INTERVAL: Duration = Duration::from_secs(2);

/// A directory that no other archiver writes to.
pub struct Found {
    pub history: History,
    pub place: Place,
    pub lock: Option<File>,
    pub listing: Listing,
    pub head: Option<Head>,
}

pub struct Session {
    pub history: History,
    pub place: Place,
    _lock: Option<File>,
    own: String,
    interval: Duration,
    follower: Follower,
    merger: Merger,
    chores: Chores,
    /// The head as it was stored last.
    head: Head,
    /// The round that has not succeeded yet, and when it first began.
    round: Option<(Arc<Round>, Duration)>,
    storing: Task<Result<(), Failure>>,
    next_round: Duration,
    /// The newest digest that the cluster has reported for an entry that was read.
    digest: Option<RecordedDigest>,
    next_digest: Duration,
    /// Why the last round has failed.
    pub failure: Option<Failure>,
    /// The size of the last excerpt, in bytes.
    pub last_read: usize,
}

/// Returns the last entry of the archive. The head knows it, unless a piece is newer.
fn resume(
    place: &Place,
    catalog: &Catalog,
    known: Option<Track>,
) -> Result<Option<Track>, Failure> {
    let is_newer = |piece: &Piece| known.as_ref().is_none_or(|it| it.index() < piece.last.index);
    let Some(stored @ (piece, _)) = catalog.furthest().filter(|(piece, _)| is_newer(piece)) else {
        return Ok(known);
    };
    if let Kind::Full(_) = piece.kind {
        let full = Cursor::after(&pieces::load(place, stored, Keys::InFile)?.meta);
        return Ok(Some(Track::at(full.mark, Some(full.wall_ahead), known)));
    }
    let entries = Entries::read(place, stored)?;
    let last = entries.last();
    Ok(Some(match (known.as_ref().and_then(|it| entries.following(it.mark())), known) {
        (Some(entries), Some(mut track)) => {
            entries.iter().for_each(|entry| track.advance(entry));
            track
        }
        (_, known) => Track::at(last, None, known),
    }))
}

impl Session {
    /// Takes a directory over for the archiver `own`.
    pub fn open(
        found: Found,
        own: &str,
        plan: Plan,
        world: &dyn World,
    ) -> Result<Session, Failure> {
        let Found { history, place, lock, listing, head } = found;
        let (cluster, interval) = (history.cluster, plan.interval(place.is_remote));
        let fresh = Head { cluster: format!("{:016x}", cluster.0), ..Head::default() };
        let mut head = head.filter(|head| head.cluster() == Some(cluster)).unwrap_or(fresh);
        let (mut catalog, mut is_damaged) = (Catalog::new(&place, &listing, Some(cluster))?, false);
        let track = loop {
            match resume(&place, &catalog, head.log.clone()) {
                Err(failure) if failure.code() == exit::DATA => {
                    log::warn!("{failure}; the archive needs a new full backup");
                    let damaged = catalog.furthest();
                    (catalog, is_damaged) = (catalog.without(|it| Some(*it) == damaged), true);
                }
                resumed => break resumed?,
            }
        };
        let end = track.as_ref().map(Track::index).unwrap_or_default();
        // The clocks may have been set back after the entry that the reach was of.
        let last_time = track.as_ref().and_then(Track::cursor).map(Cursor::wall);
        if end.0 > head.index {
            head.reach = head.reach.min(last_time.unwrap_or_default().0);
        }
        (head.index, head.log) = (head.index.max(end.0), track.clone());
        (head.archiver, head.interval_ms) = (own.to_owned(), Some(interval.as_millis() as u64));
        head.heartbeat = head.heartbeat.wrapping_add(1);
        let follower = Follower::new(cluster, track, WallTime(head.reach));
        let mut chores = Chores::new(&place, cluster, plan, &head, &listing);
        chores.review(&listing, end, &follower, world)?;
        chores.needs_backup |= is_damaged || last_time.is_none();
        if let Err(failure) = head.write(&place) {
            // The volume may be full.
            chores.deletion()().and_then(|()| head.write(&place)).map_err(|_| failure)?;
        }
        let after = head.log.as_ref().map(|it| format!(", resuming after {}", it.mark().position));
        log::info!("archiving to {place}{}", after.unwrap_or_default());
        log::info!("{}", retention::describe(plan.keep, world.wall()));
        Ok(Session {
            history,
            place,
            _lock: lock,
            own: own.to_owned(),
            interval,
            follower,
            merger: Merger::default(),
            chores,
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

    /// Reads once, and does the chores that are due.
    pub fn follow(
        &mut self,
        counts: &mut Counts,
        world: &mut dyn World,
    ) -> Result<Finding, Unread> {
        self.chores.collect(&self.follower, counts, world);
        self.chores.start(self.head.log.as_ref().map(Track::index).unwrap_or_default(), world);
        if self.confirm_backup(world)? == Finding::OtherHistory {
            return Ok(Finding::OtherHistory);
        }
        // A search for trimmed entries would close the connection that vouches for the backup.
        let finding = if self.follower.track.is_none()
            || (self.follower.is_in_gap && self.chores.has_backup_under_way())
        {
            self.read(None, world).map(|_| Finding::Nothing)?
        } else if self.follower.unstored_bytes() >= BUFFERED {
            Finding::Nothing
        } else {
            self.read_log(counts, world)?
        };
        if finding == Finding::OtherHistory || self.failure.is_some() {
            return Ok(finding);
        }
        if self.chores.wants_backup(&self.follower, world.now()) {
            let connection = self.read(None, world)?.0.connection;
            self.chores.fetch(connection, world);
        } else if let Some(hole) =
            self.chores.hole.filter(|_| self.chores.is_idle() && finding == Finding::CaughtUp)
        {
            self.refill(hole, world)?;
        }
        self.chores.check_next_backup(world);
        if world.now() >= self.next_digest {
            self.read_digest(world);
        }
        Ok(finding)
    }

    /// Notes the cluster's newest digest for drills, if it is of the history that is followed.
    fn read_digest(&mut self, world: &mut dyn World) {
        self.next_digest = world.now() + DIGEST_INTERVAL;
        let last_read = self.follower.track.as_ref().map(Track::index);
        if let Some((digest, connection)) = world.digest()
            && self.follower.verified == Some(connection)
            && Some(LogIndex(digest.index)) <= last_read
        {
            self.digest = Some(digest);
            self.chores.on_digest(digest);
        }
    }

    fn read(
        &self,
        after: Option<LogIndex>,
        world: &mut dyn World,
    ) -> Result<(Read, Vec<Entry>), Unread> {
        let read = world.read(after)?;
        if read.excerpt.cluster != self.history.cluster {
            return Err(Unread::OtherCluster);
        }
        let newer = || Unread::Unavailable("the log needs a newer version of this program".into());
        let entries = read.excerpt.entries().ok_or_else(newer)?;
        Ok((read, entries))
    }

    fn read_log(&mut self, counts: &mut Counts, world: &mut dyn World) -> Result<Finding, Unread> {
        match self.read(self.follower.next_read(), world) {
            Ok((read, entries)) => {
                self.last_read = read.excerpt.bytes.len();
                Ok(self.follower.on_read(read, &entries, world.now()))
            }
            Err(Unread::Short) => Ok(self.follower.on_short_log(world.now())),
            Err(Unread::Trimmed) => {
                if !mem::replace(&mut self.follower.is_in_gap, true) {
                    counts.gaps += 1;
                    log::warn!(
                        "gap: no reachable node has the next entries, so the archive continues \
                         with a full backup; see storage.retention"
                    );
                }
                Ok(Finding::Nothing)
            }
            Err(unread) => Err(unread),
        }
    }

    /// Finds out whether the staged backup is of the history that is followed, once the log has
    /// reached it or cannot.
    fn confirm_backup(&mut self, world: &mut dyn World) -> Result<Finding, Unread> {
        let Some(staged) = self.chores.staged.as_ref().filter(|it| !it.is_confirmed) else {
            return Ok(Finding::Nothing);
        };
        let (full, fetched_beside) = (staged.cursor(), staged.connection);
        let (index, is_stuck) = (full.position().index, self.follower.is_stuck());
        let (mut connection, mut is_same) = (self.read(None, world)?.0.connection, true);
        if connection != fetched_beside {
            match self.read(Some(LogIndex(index.0.saturating_sub(1))), world) {
                Ok((read, entries)) => {
                    (connection, is_same) =
                        (read.connection, entries.first().map(Mark::of) == Some(full.mark));
                }
                Err(Unread::Short | Unread::Trimmed) => is_same = false,
                Err(unread) => return Err(unread),
            }
        }
        let is_verified = self.follower.verified == Some(connection);
        match &mut self.follower.track {
            _ if !is_same => self.chores.discard(world.now()),
            Some(track) if !is_stuck => match is_verified && track.index() >= index {
                true => track.learn_from(full),
                false => return Ok(Finding::Nothing),
            },
            _ => match self.follower.skip_to(full, connection) {
                Finding::Behind => self.chores.resume_at(index),
                Finding::OtherHistory => return Ok(Finding::OtherHistory),
                _ => self.chores.discard(world.now()),
            },
        }
        self.chores.staged.iter_mut().for_each(|staged| staged.is_confirmed = true);
        (self.next_round, self.next_digest) = Default::default();
        Ok(Finding::Nothing)
    }

    /// Asks the nodes for entries whose files were lost.
    fn refill(&mut self, hole: [LogIndex; 2], world: &mut dyn World) -> Result<(), Unread> {
        match self.read_hole(hole, world) {
            Ok((connection, _)) if Some(connection) != self.follower.verified => {}
            Ok((_, found)) => self.chores.refill(found, world),
            Err(Unread::Short | Unread::Trimmed) => self.chores.refill(None, world),
            Err(unread) => return Err(unread),
        }
        Ok(())
    }

    /// Returns the first entries of a hole, and the connection that they came from. They need an
    /// anchor like all others, since a late upload may have put another history before the hole.
    fn read_hole(
        &self,
        [after, last]: [LogIndex; 2],
        world: &mut dyn World,
    ) -> Result<(u64, Option<Unstored>), Unread> {
        let (_, from_anchor) = self.read(Some(LogIndex(after.0.saturating_sub(1))), world)?;
        let (read, mut entries) = self.read(Some(after), world)?;
        entries.retain(|entry| entry.position.index <= last);
        let anchor = from_anchor.first().map(Mark::of).filter(|it| it.position.index == after);
        let (cluster, kind) = (self.history.cluster, Kind::Log(after.next()));
        let found = anchor.zip(entries.last()).map(|(anchor, last)| Unstored {
            piece: Piece { cluster, last: last.position, kind },
            anchor,
            excerpts: vec![Excerpt::encode(cluster, read.excerpt.after, &entries).into()],
        });
        Ok((read.connection, found))
    }

    /// Takes the result of a round that has ended, and begins the next if it is due. The `last` one
    /// is due at once, and leaves the archive to the next archiver. Returns whether that is done.
    pub fn store(&mut self, is_last: bool, world: &mut dyn World) -> Result<bool, Failure> {
        let now = world.now();
        match self.storing.finished() {
            None => {}
            Some(Ok(())) => {
                let (round, _) = self.round.take().expect("it was under way");
                self.head = round.head.clone();
                self.chores.delete_later(&round.covered);
                if self.failure.take().is_some() {
                    log::info!("resumed archiving to {}", self.place);
                    self.next_round = now;
                }
                if self.head.archiver.is_empty() {
                    return Ok(true);
                }
            }
            Some(Err(failure)) => {
                if failure.code() == exit::STORAGE {
                    self.chores.discard(now); // it may take the room that the log needs
                }
                (self.next_round, self.failure) =
                    (now + self.interval.min(RETRY_INTERVAL), Some(failure.clone()));
                return Err(failure);
            }
        }
        let is_pressed =
            self.failure.is_none() && (is_last || self.follower.unstored_bytes() >= BUFFERED);
        if self.storing.is_idle() && (is_pressed || now >= self.next_round) {
            let (round, since) =
                self.round.take().unwrap_or_else(|| (self.plan_round(is_last).into(), now));
            (self.round, self.next_round) =
                (Some((Arc::clone(&round), since)), now + self.interval);
            let (place, own, reserve) =
                (self.place.clone(), self.own.clone(), self.chores.reserve());
            self.storing.start(world, move || round.store(&place, &own, reserve));
        }
        Ok(false)
    }

    fn plan_round(&mut self, is_last: bool) -> Round {
        let unstored = mem::take(&mut self.follower.unstored).into_iter();
        let (pieces, covered): (_, Vec<_>) =
            unstored.map(|it| self.merger.add(it, self.chores.can_delete)).unzip();
        let (log, read) = (self.follower.track.clone(), self.follower.reach.0);
        let head = Head {
            index: log.as_ref().map_or(0, |track| track.index().0).max(self.head.index),
            reach: if self.is_restorable() { read } else { read.min(self.head.reach) },
            archiver: if is_last { String::new() } else { self.own.clone() },
            heartbeat: self.head.heartbeat.wrapping_add(1),
            backups: self.chores.backups.clone(),
            fulls: self.chores.fulls.clone(),
            damage: self.chores.damage.clone(),
            digest: self.digest,
            log,
            ..self.head.clone()
        };
        Round { pieces, covered: covered.concat(), head }
    }

    /// Takes what a drill has found.
    pub fn on_damage(&mut self, report: Report) {
        self.chores.on_damage(report);
    }

    /// Returns whether a full backup and its log lead to the last entry that was read.
    pub fn is_restorable(&self) -> bool {
        self.chores.restorable_from.is_some()
    }

    /// Returns whether it waits for the next attempt to end a gap.
    pub fn is_waiting(&self) -> bool {
        self.follower.is_in_gap && !self.chores.has_backup_under_way()
    }

    pub fn stored(&self) -> LogIndex {
        LogIndex(self.head.index)
    }

    pub fn status(&self, now: Duration) -> ArchiveStatus {
        let reach = self.head.restorable_until().0;
        let Chores { failure, failed_backup, is_broken, is_disputed, .. } = &self.chores;
        let failures =
            [&self.failure, failed_backup, failure].map(|it| it.as_ref().map(Failure::to_string));
        let is_overdue = self.round.as_ref().is_some_and(|(_, since)| now - *since > OVERDUE);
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
            restorable_us: self.chores.restorable_from.map(|from| [from.0, reach]),
            problem: failures.into_iter().chain(states).flatten().next(),
            cannot_delete: !self.chores.can_delete,
            supported_level: messages::Level::NEWEST.0,
            known_damage: self.chores.damage.reports.clone(),
        }
    }
}
