//! What an archiver does besides storing the log: it lists the archive to see what that really holds,
//! deletes what is obsolete, takes full backups, and reads those that it has no record of. It does one
//! at a time, so that no listing misses a file. A chore that fails must never hold up the log.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use admin::backup_file::Target;
use console::exit::{self, Failure};
use messages::{ClusterId, LogIndex, LogTime};
use states::WallTime;

use super::continuity::{Follower, Unstored};
use super::environment::{Fetched, Task, World};
use super::retention::{self, Garbage, Pruning};
use super::settings::Plan;
use crate::formats::catalog::{Catalog, Kind, Piece, Stored};
use crate::formats::content::Keys;
use crate::formats::damage::{KnownDamage, Report};
use crate::formats::digest::RecordedDigest;
use crate::formats::full_backups::{FullBackups, Quality};
use crate::formats::head::Head;
use crate::formats::pieces;
use crate::formats::timeline::Cursor;
use crate::full::comparison::Comparison;
use crate::storage::place::{Listing, Place, Reserve, UNFINISHED};

/// Limits of the pause after a full backup, which doubles while they follow each other closely.
/// Otherwise a target that is too small or too slow would keep a node writing snapshots.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(600)];
/// S3 charges for each this many names of a listing.
const PAGE: usize = 1_000;
/// Time between two listings for each page, in a directory and through rclone.
const LISTING_INTERVALS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(150)];
/// Time between two checks that the newest full backup exists, which need no listing.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// Time after which a listing that has failed is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A full backup that is not in the archive yet.
pub struct Staged {
    file: Target,
    fetched: Fetched,
    /// The connection that was open before it was fetched.
    pub connection: u64,
    /// It is known to be of the archive's history.
    pub is_confirmed: bool,
}

impl Staged {
    pub fn cursor(&self) -> Cursor {
        Cursor::after(&self.fetched.meta)
    }
}

enum Done {
    /// The log was stored up to this index when the listing began.
    Listed(Result<Listing, Failure>, LogIndex),
    /// Whether the newest full backup is there.
    Probed(bool),
    Deleted(Result<(), Failure>),
    Fetched(Result<Box<Staged>, Failure>),
    Published(Result<(Fetched, u64), Failure>),
    Checked(Stored, Result<(), Failure>),
    Refilled(Result<Piece, Failure>),
}

/// What an archiver has counted since it started.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    pub gaps: u64,
    pub failed_backups: u64,
    pub failed_deletions: u64,
}

pub struct Chores {
    place: Place,
    cluster: ClusterId,
    plan: Plan,
    task: Task<Done>,
    pub staged: Option<Box<Staged>>,
    newest: Option<Stored>,
    /// The log time of each full backup, by its index.
    pub backups: BTreeMap<u64, u64>,
    pub fulls: FullBackups,
    pub damage: KnownDamage,
    /// What the nodes have passed on from drills since the last listing.
    reported: Vec<Report>,
    /// The full backups that do not count until they were read, the newest last.
    unchecked: Vec<Stored>,
    /// An unverified backup was repeated early, and no good one has followed.
    has_repeated_backup: bool,
    /// The nodes held different data when the newest backup was taken.
    pub is_disputed: bool,
    /// The beginning of the range that leads to the last stored entry, if there is one.
    pub restorable_from: Option<WallTime>,
    /// The index after which the log was last taken up anew. No earlier range leads to its end.
    resumed: LogIndex,
    /// The next full backup cannot wait until it is due.
    pub needs_backup: bool,
    /// Lost entries that the nodes may still have.
    pub hole: Option<[LogIndex; 2]>,
    /// The end of the last hole that they were asked for.
    tried_hole: Option<LogIndex>,
    garbage: Garbage,
    next_listing: Duration,
    next_probe: Duration,
    backup_ended: Option<Duration>,
    backup_pause: Duration,
    is_fetching: bool,
    pub is_broken: bool,
    pub failure: Option<Failure>,
    pub failed_backup: Option<Failure>,
    pub can_delete: bool,
}

impl Chores {
    /// `leftovers` is the listing at the start, in which unfinished files are a dead archiver's.
    pub fn new(
        place: &Place,
        cluster: ClusterId,
        plan: Plan,
        head: &Head,
        leftovers: &Listing,
    ) -> Chores {
        let names = leftovers.iter().map(|(name, _)| name.clone());
        let unfinished = names.filter(|name| name.ends_with(UNFINISHED));
        Chores {
            place: place.clone(),
            cluster,
            plan,
            task: Task::IDLE,
            staged: None,
            newest: None,
            backups: head.backups.clone(),
            fulls: head.fulls.clone(),
            damage: head.damage.clone(),
            reported: Vec::new(),
            unchecked: Vec::new(),
            has_repeated_backup: false,
            is_disputed: false,
            restorable_from: None,
            resumed: LogIndex(1),
            needs_backup: false,
            hole: None,
            tried_hole: None,
            garbage: Garbage { fulls: Vec::new(), rest: unfinished.collect() },
            next_listing: Duration::ZERO,
            next_probe: Duration::ZERO,
            backup_ended: None,
            backup_pause: Duration::ZERO,
            is_fetching: false,
            is_broken: false,
            failure: None,
            failed_backup: None,
            can_delete: true,
        }
    }

    pub fn reserve(&self) -> Reserve {
        Reserve { given: self.plan.reserve, backup_size: self.newest.map_or(0, |(_, size)| size) }
    }

    pub fn is_idle(&self) -> bool {
        self.task.is_idle()
    }

    pub fn has_backup_under_way(&self) -> bool {
        self.is_fetching || self.staged.is_some()
    }

    /// Notes that the log continues after the staged backup, and so needs it.
    pub fn resume_at(&mut self, index: LogIndex) {
        (self.resumed, self.restorable_from) = (index, None);
    }

    pub fn delete_later(&mut self, pieces: &[Piece]) {
        self.garbage.rest.extend(pieces.iter().map(Piece::name));
    }

    /// Takes what a drill has found. It counts from the next listing on, which is then due.
    pub fn on_damage(&mut self, report: Report) {
        if !self.damage.reports.contains(&report.id) && !self.reported.contains(&report) {
            self.reported.push(report);
            self.next_listing = Duration::ZERO;
        }
    }

    /// Notes the reports of drills. Returns the markers that were noted before, and can be deleted.
    fn note_damage(&mut self, listing: &Listing, catalog: &Catalog) -> Vec<String> {
        let marked = Vec::from_iter(listing.iter().filter_map(|(name, _)| Report::of_marker(name)));
        let known = marked.iter().filter(|report| self.damage.reports.contains(&report.id));
        let obsolete = known.filter_map(Report::marker).collect();
        for report in mem::take(&mut self.reported).into_iter().chain(marked) {
            if self.damage.note(report) {
                let what = report.file.map_or("that files are missing".into(), |file| {
                    format!("damage in {}", file.name())
                });
                log::warn!("a drill has found {what}, so a new full backup is taken");
                (self.needs_backup, self.tried_hole) = (true, None);
            }
        }
        self.damage.retain(catalog);
        obsolete
    }

    /// Judges the archive by a listing, which began when the log was stored up to `end`.
    pub fn review(
        &mut self,
        listing: &Listing,
        end: LogIndex,
        follower: &Follower,
        world: &dyn World,
    ) -> Result<(), Failure> {
        let interval = LISTING_INTERVALS[usize::from(self.place.is_remote)];
        let pages = listing.len().div_ceil(PAGE).max(1) as u32;
        self.next_listing = world.now() + (interval * pages).min(self.plan.full_every);
        self.next_probe = world.now() + PROBE_INTERVAL;
        let catalog = Catalog::new(&self.place, listing, Some(self.cluster))?;
        self.date_backups(&catalog, follower);
        self.fulls.retain(&catalog);
        let markers = self.note_damage(listing, &catalog);
        let listed = catalog.fulls().map(|(full, _)| full);
        self.unchecked = listed.filter(|full| self.fulls.quality(*full).is_none()).collect();
        let Pruning { fulls, rest, kept } = self.plan_pruning(&catalog, follower, world.wall());
        let range = kept.newest_range(end).filter(|it| it.last >= end && end >= self.resumed);
        let from = range.map(|range| range.from);
        let was_restorable = mem::replace(&mut self.restorable_from, from);
        self.newest = kept.fulls().next_back().map(|(full, _)| full);
        self.hole = kept.last_hole(end).filter(|[_, last]| self.tried_hole != Some(*last));
        if self.restorable_from.is_some() {
            self.is_broken = false;
        } else if was_restorable.is_some() {
            log::warn!(
                "files in {} are missing or damaged, so the archive needs a new full backup",
                self.place
            );
            self.is_broken = true;
        }
        if self.restorable_from.is_some() && !self.is_backup_needed(follower) {
            self.failed_backup = None; // the archive was repaired in another way
        }
        self.garbage.fulls = fulls;
        self.garbage.rest.retain(|name| name.ends_with(UNFINISHED));
        self.garbage.rest.extend(markers);
        self.delete_later(&rest);
        Ok(())
    }

    fn plan_pruning(&self, catalog: &Catalog, follower: &Follower, here: WallTime) -> Pruning {
        let keep = self.plan.keep;
        let count = keep.div_duration_f64(self.plan.full_every) as usize;
        let is_old = |full| self.is_old(full, keep, follower, here);
        let pruning = Pruning::of(catalog, &self.fulls, &self.damage, is_old, count);
        if !pruning.fulls.is_empty() && self.can_delete {
            log::info!("pruning older files: {}", retention::describe(keep, here));
        }
        pruning
    }

    /// Forgets the backups that are gone, and estimates the log time of those that another version
    /// has stored.
    fn date_backups(&mut self, catalog: &Catalog, follower: &Follower) {
        let dated = catalog.fulls().filter_map(|((full, _), at)| {
            let age = follower.reach.0.saturating_sub(at.0);
            let estimate = || Some(follower.log_time()?.0.saturating_sub(age));
            Some((
                full.last.index.0,
                self.backups.get(&full.last.index.0).copied().or_else(estimate)?,
            ))
        });
        self.backups = dated.collect();
    }

    /// Returns the age of a full backup, by log time if that is known.
    fn age(&self, full: Piece, follower: &Follower) -> Duration {
        let by_log = follower.log_time().zip(self.backups.get(&full.last.index.0));
        Duration::from_micros(match (by_log, full.kind) {
            (Some((LogTime(now), taken)), _) => now.saturating_sub(*taken),
            (None, Kind::Full(taken)) => follower.reach.0.saturating_sub(taken.0),
            (None, _) => 0,
        })
    }

    /// Log time jumps if a whole cluster starts with wrong clocks, so this host's must not object.
    fn is_old(&self, full: Piece, keep: Duration, follower: &Follower, here: WallTime) -> bool {
        let is_recent_here = matches!(full.kind, Kind::Full(at) if at <= here && here.0 - at.0 < keep.as_micros() as u64);
        self.age(full, follower) >= keep && !is_recent_here
    }

    /// Takes the result of a chore that has ended.
    pub fn collect(&mut self, follower: &Follower, counts: &mut Counts, world: &mut dyn World) {
        let Some(done) = self.task.finished() else { return };
        match done {
            Done::Listed(listing, end) => {
                self.next_listing = world.now() + RETRY_INTERVAL;
                let reviewed =
                    listing.and_then(|listing| self.review(&listing, end, follower, world));
                let known = mem::replace(&mut self.failure, reviewed.err());
                self.failure
                    .iter()
                    .filter(|_| known.is_none())
                    .for_each(|it| log::warn!("{it}; retrying"));
            }
            Done::Probed(true) => {}
            Done::Probed(false) => self.next_listing = Duration::ZERO,
            Done::Refilled(Ok(piece)) => {
                self.damage.forget(piece);
                if self.hole.is_none() {
                    self.next_listing = Duration::ZERO;
                }
            }
            Done::Refilled(Err(failure)) => {
                log::warn!("could not archive the missing entries again: {failure}");
                (self.hole, self.tried_hole) = (None, None);
            }
            Done::Deleted(result) => {
                counts.failed_deletions += u64::from(result.is_err());
                if let (true, Err(failure)) =
                    (mem::replace(&mut self.can_delete, result.is_ok()), result)
                {
                    log::warn!("could not delete old files; archiving continues: {failure}");
                }
            }
            Done::Fetched(Ok(staged)) => (self.staged, self.is_fetching) = (Some(staged), false),
            Done::Checked(full, result) => self.on_checked(full, result),
            Done::Published(Ok((Fetched { cluster, meta, comparison, .. }, size))) => {
                let quality = comparison.doubt().map_or(Quality::Good, |_| Quality::Unverified);
                self.fulls.record((Piece::full(cluster, &meta), size), quality);
                self.damage.forget(Piece::full(cluster, &meta));
                self.backups.insert(meta.position.index.0, meta.time.0);
                self.has_repeated_backup &= quality != Quality::Good;
                self.is_disputed = matches!(comparison, Comparison::Differs(_));
                (self.needs_backup, self.failed_backup, self.next_listing) = Default::default();
                self.backup_ended = Some(world.now());
            }
            Done::Fetched(Err(failure)) | Done::Published(Err(failure)) => {
                log::warn!("the full backup failed and will be retried: {failure}");
                counts.failed_backups += 1;
                (self.is_fetching, self.failed_backup) = (false, Some(failure));
                self.backup_ended = Some(world.now());
                world.disconnect(); // the password may no longer be accepted
            }
        }
    }

    /// Reads the newest full backup of which there is no record, unless another chore is under way.
    pub fn check_next_backup(&mut self, world: &mut dyn World) {
        if let Some(full) = self.unchecked.pop_if(|_| self.task.is_idle()) {
            let place = self.place.clone();
            let read = move || pieces::load(&place, full, Keys::InFile).map(drop);
            self.task.start(world, move || Done::Checked(full, read()));
        }
    }

    fn on_checked(&mut self, full: Stored, result: Result<(), Failure>) {
        match result {
            Ok(()) => self.fulls.record(full, Quality::Good),
            Err(failure) if failure.code() == exit::DATA => {
                log::warn!("ignoring a damaged full backup: {failure}");
                self.fulls.record(full, Quality::Damaged);
            }
            Err(failure) => {
                return log::warn!("{failure}; this backup is ignored until it can be read");
            }
        }
        if self.unchecked.is_empty() || self.restorable_from.is_none() {
            self.next_listing = Duration::ZERO;
        }
    }

    /// Replaces an unverified backup early, once nodes agree on their data again.
    pub fn on_digest(&mut self, digest: RecordedDigest) {
        let is_replaceable = |full @ (piece, _): Stored| {
            self.fulls.is_unverified(full) && piece.last.index.0 <= digest.index
        };
        if digest.nodes > 1 && !self.has_repeated_backup && self.newest.is_some_and(is_replaceable)
        {
            (self.needs_backup, self.has_repeated_backup) = (true, true);
        }
    }

    /// Drops the staged backup, so that another one is taken.
    pub fn discard(&mut self, now: Duration) {
        if self.staged.take().is_some() {
            self.backup_ended = Some(now);
        }
    }

    /// Begins the most urgent chore, but for fetching. The log is stored up to `stored`.
    pub fn start(&mut self, stored: LogIndex, world: &mut dyn World) {
        if !self.task.is_idle() {
            return;
        }
        let (place, now) = (self.place.clone(), world.now());
        // Only then can no later rollback make it a backup of another history than the log's.
        let is_ready =
            |it: &mut Box<Staged>| it.is_confirmed && it.cursor().position().index <= stored;
        if let Some(staged) = self.staged.take_if(is_ready) {
            self.task.start(world, move || Done::Published(publish(&place, *staged)));
        } else if !self.garbage.is_empty() {
            let delete = self.deletion();
            self.task.start(world, move || Done::Deleted(delete()));
        } else if now >= self.next_listing {
            self.task.start(world, move || Done::Listed(place.list(), stored));
        } else if let Some((full, _)) = self.newest.filter(|_| now >= self.next_probe) {
            self.next_probe = now + PROBE_INTERVAL;
            let file = place.join(&full.name());
            self.task.start(world, move || Done::Probed(file.exists() == Ok(true)));
        }
    }

    /// Returns the work of deleting the garbage. What is left of it is found again by a listing.
    pub fn deletion(&mut self) -> impl FnOnce() -> Result<(), Failure> + use<> {
        let (place, can_delete) = (self.place.clone(), self.can_delete);
        let garbage = mem::take(&mut self.garbage);
        move || garbage.delete(&place, can_delete)
    }

    fn is_backup_needed(&self, follower: &Follower) -> bool {
        let is_due = |(full, _): Stored| {
            let has_news = follower.track.as_ref().is_some_and(|it| it.index() > full.last.index);
            has_news && self.age(full, follower) >= self.plan.full_every
        };
        let is_lacking = self.restorable_from.is_none() || self.newest.is_none_or(is_due);
        self.needs_backup || follower.is_stuck() || (is_lacking && self.unchecked.is_empty())
    }

    /// Returns whether a full backup should be fetched now.
    pub fn wants_backup(&self, follower: &Follower, now: Duration) -> bool {
        let has_paused = self.backup_ended.is_none_or(|ended| now >= ended + self.backup_pause);
        self.is_backup_needed(follower)
            && has_paused
            && self.task.is_idle()
            && self.staged.is_none()
            && self.failure.is_none()
    }

    /// Fetches a full backup from the node of a connection.
    pub fn fetch(&mut self, connection: u64, world: &mut dyn World) {
        let longest = self.plan.full_every.clamp(PAUSES[0], PAUSES[1]);
        self.backup_pause = match self.backup_ended {
            Some(ended) if world.now() - ended <= 2 * longest => {
                (2 * self.backup_pause).clamp(PAUSES[0], longest)
            }
            _ => PAUSES[0],
        };
        let (place, cluster, reserve) = (self.place.clone(), self.cluster, self.reserve());
        let fetch = world.backup();
        let stage = move || {
            let file = place.stage()?;
            let room = |backup_size| {
                place.require_room_to_stage(&file, Reserve { backup_size, ..reserve })
            };
            let fetched = fetch(&file, &room)?;
            if fetched.cluster != cluster {
                return Err(Failure::new(exit::DATA, "the node now belongs to another cluster"));
            }
            Ok(Box::new(Staged { file, fetched, connection, is_confirmed: false }))
        };
        self.is_fetching = true;
        self.task.start(world, move || Done::Fetched(stage()));
    }

    /// Stores the first entries of the hole again, or gives it up if there are none.
    pub fn refill(&mut self, found: Option<Unstored>, world: &mut dyn World) {
        let Some([_, last]) = self.hole.take() else { return };
        let rest = found.as_ref().map(|found| [found.piece.last.index, last]);
        self.hole = rest.filter(|[after, _]| *after < last);
        self.tried_hole = Some(last).filter(|_| self.hole.is_none());
        let Some(Unstored { piece, anchor, excerpts }) = found else { return };
        let (place, reserve) = (self.place.clone(), self.reserve());
        let store = move || {
            let bytes = pieces::encode(piece.cluster, anchor, &excerpts);
            place.require_room(bytes.len() as u64, reserve)?;
            place.join(&piece.name()).write(&bytes).map(|()| piece)
        };
        self.task.start(world, move || Done::Refilled(store()));
    }
}

/// Also returns the size of the file.
fn publish(place: &Place, Staged { file, fetched, .. }: Staged) -> Result<(Fetched, u64), Failure> {
    let size = file.file().metadata().map_err(|error| file.failed(&error))?.len();
    place.join(&Piece::full(fetched.cluster, &fetched.meta).name()).publish(file)?;
    log::info!("stored a full backup: {}", fetched.description);
    if let Some(doubt) = fetched.comparison.doubt() {
        log::warn!("that backup is unverified: {doubt}");
    }
    Ok((fetched, size))
}
