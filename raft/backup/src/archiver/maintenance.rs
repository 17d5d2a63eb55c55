//! An archiver's tasks besides storing the log: listing the archive to see what it really holds,
//! deleting obsolete files, taking full backups, and verifying backups of which it has no record.
//! Only one task runs at a time, so that no listing misses a file. A failed task must never delay
//! the log.

mod backup_age;

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use admin::backup_file::Target;
use console::exit::{self, Failure};
use messages::{ClusterId, LogIndex};
use states::WallTime;

use super::continuity::{LogFollower, UnstoredPiece};
use super::environment::{Environment, FetchedBackup, Task};
use super::retention::{self, Garbage, PruningPlan};
use super::settings::ArchiverSettings;
use crate::formats::catalog::{Catalog, ListedPiece, Piece};
use crate::formats::content::KeyLocation;
use crate::formats::damage::{KnownDamage, Report};
use crate::formats::digest::RecordedDigest;
use crate::formats::full_backups::{FullBackups, Quality};
use crate::formats::head::Head;
use crate::formats::pieces;
use crate::formats::timeline::Cursor;
use crate::full::comparison::Comparison;
use crate::storage::place::{Listing, Place, Reserve, UNFINISHED_SUFFIX};

/// Minimum and maximum pause after a full backup. The pause doubles while backups follow each other
/// closely, or storage that is too small or too slow would keep a node writing snapshots.
const BACKUP_PAUSE_LIMITS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(600)];
/// Number of names per page of a listing. S3 charges for each page.
const NAMES_PER_PAGE: usize = 1_000;
/// Interval between listings, per page of names: for a local directory, and through rclone.
const LISTING_INTERVALS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(150)];
/// Interval between checks that the newest full backup exists, which need no listing.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// Delay before a failed listing is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A downloaded full backup that has not been published to the archive yet.
pub struct StagedBackup {
    file: Target,
    fetched: FetchedBackup,
    /// The number of the log connection that was open before the backup was fetched.
    pub connection: u64,
    /// Whether the backup is known to belong to the archive's history.
    pub is_confirmed: bool,
}

impl StagedBackup {
    pub fn cursor(&self) -> Cursor {
        Cursor::after(&self.fetched.meta)
    }
}

/// The result of a maintenance task.
enum TaskResult {
    /// A listing, and the index up to which the log had been stored when the listing began.
    Listed(Result<Listing, Failure>, LogIndex),
    /// Whether the newest full backup exists.
    Probed(bool),
    Deleted(Result<(), Failure>),
    Fetched(Result<Box<StagedBackup>, Failure>),
    Published(Result<(FetchedBackup, u64), Failure>),
    Checked(ListedPiece, Result<(), Failure>),
    Refilled(Result<Piece, Failure>),
}

/// The event counters of an archiver since it started.
#[derive(Clone, Copy, Default)]
pub struct Counters {
    pub gaps: u64,
    pub failed_backups: u64,
    pub failed_deletions: u64,
}

/// Schedules an archiver's maintenance tasks, and tracks the state of the archive's files.
pub struct Maintenance {
    place: Place,
    cluster: ClusterId,
    settings: ArchiverSettings,
    task: Task<TaskResult>,
    pub staged: Option<Box<StagedBackup>>,
    newest: Option<ListedPiece>,
    /// The log time of each full backup, by its index.
    pub backups: BTreeMap<u64, u64>,
    pub fulls: FullBackups,
    pub damage: KnownDamage,
    /// The drill reports that the nodes have forwarded since the last listing.
    reported: Vec<Report>,
    /// The full backups that must be read and verified before they count, the newest last.
    unchecked: Vec<ListedPiece>,
    /// Whether an unverified backup has been retaken early, with no good backup since.
    has_repeated_backup: bool,
    /// Whether the nodes held different data when the newest backup was taken.
    pub is_disputed: bool,
    /// The start of the restorable range that ends at the last stored entry, if there is one.
    pub restorable_from: Option<WallTime>,
    /// The index at which the log last resumed from a full backup. No earlier range reaches its
    /// end.
    resumed: LogIndex,
    /// Whether a full backup is needed now, even if none is due.
    pub needs_backup: bool,
    /// A range of entries that the archive has lost, but that the nodes may still have.
    pub hole: Option<[LogIndex; 2]>,
    /// The end of the last hole that was requested from the nodes.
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

impl Maintenance {
    /// Creates the maintenance state. `leftovers` is the initial listing, whose unfinished files
    /// were left by a dead archiver.
    pub fn new(
        place: &Place,
        cluster: ClusterId,
        settings: ArchiverSettings,
        head: &Head,
        leftovers: &Listing,
    ) -> Maintenance {
        let names = leftovers.iter().map(|(name, _)| name.clone());
        let unfinished = names.filter(|name| name.ends_with(UNFINISHED_SUFFIX));
        Maintenance {
            place: place.clone(),
            cluster,
            settings,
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
        Reserve {
            given: self.settings.reserve,
            backup_size: self.newest.map_or(0, |(_, size)| size),
        }
    }

    pub fn is_idle(&self) -> bool {
        self.task.is_idle()
    }

    pub fn has_backup_under_way(&self) -> bool {
        self.is_fetching || self.staged.is_some()
    }

    /// Records that the log resumes after the staged backup, and so is restorable only with it.
    pub fn resume_at(&mut self, index: LogIndex) {
        (self.resumed, self.restorable_from) = (index, None);
    }

    pub fn delete_later(&mut self, pieces: &[Piece]) {
        self.garbage.rest.extend(pieces.iter().map(Piece::name));
    }

    /// Handles a drill's damage report. It takes effect at the next listing, which becomes due at
    /// once.
    pub fn on_damage(&mut self, report: Report) {
        if !self.damage.reports.contains(&report.id) && !self.reported.contains(&report) {
            self.reported.push(report);
            self.next_listing = Duration::ZERO;
        }
    }

    /// Records the damage reports of drills. Returns the marker files that were already recorded,
    /// and can be deleted.
    fn note_damage(&mut self, listing: &Listing, catalog: &Catalog) -> Vec<String> {
        let marked =
            Vec::from_iter(listing.iter().filter_map(|(name, _)| Report::from_marker_name(name)));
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

    /// Updates the archive's state from a listing, which began when the log was stored up to `end`.
    pub fn update_from_listing(
        &mut self,
        listing: &Listing,
        end: LogIndex,
        follower: &LogFollower,
        environment: &dyn Environment,
    ) -> Result<(), Failure> {
        let interval = LISTING_INTERVALS[usize::from(self.place.is_remote)];
        let pages = listing.len().div_ceil(NAMES_PER_PAGE).max(1) as u32;
        self.next_listing = environment.now() + (interval * pages).min(self.settings.full_every);
        self.next_probe = environment.now() + PROBE_INTERVAL;
        let catalog = Catalog::new(&self.place, listing, Some(self.cluster))?;
        self.update_backup_times(&catalog, follower);
        self.fulls.retain(&catalog);
        let markers = self.note_damage(listing, &catalog);
        let listed = catalog.full_backups().map(|(full, _)| full);
        self.unchecked = listed.filter(|full| self.fulls.quality(*full).is_none()).collect();
        let PruningPlan { fulls, rest, kept } =
            self.plan_pruning(&catalog, follower, environment.wall());
        let range = kept.newest_range(end).filter(|it| it.last >= end && end >= self.resumed);
        let from = range.map(|range| range.from);
        let was_restorable = mem::replace(&mut self.restorable_from, from);
        self.newest = kept.full_backups().next_back().map(|(full, _)| full);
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
        self.garbage.rest.retain(|name| name.ends_with(UNFINISHED_SUFFIX));
        self.garbage.rest.extend(markers);
        self.delete_later(&rest);
        Ok(())
    }

    fn plan_pruning(
        &self,
        catalog: &Catalog,
        follower: &LogFollower,
        here: WallTime,
    ) -> PruningPlan {
        let keep = self.settings.keep;
        let count = keep.div_duration_f64(self.settings.full_every) as usize;
        let is_old = |full| self.is_old(full, keep, follower, here);
        let pruning = PruningPlan::of(catalog, &self.fulls, &self.damage, is_old, count);
        if !pruning.fulls.is_empty() && self.can_delete {
            log::info!("pruning older files: {}", retention::describe(keep, here));
        }
        pruning
    }

    /// Handles the result of the background task, if it has finished.
    pub fn collect(
        &mut self,
        follower: &LogFollower,
        counts: &mut Counters,
        environment: &mut dyn Environment,
    ) {
        let Some(done) = self.task.finished() else { return };
        match done {
            TaskResult::Listed(listing, end) => {
                self.next_listing = environment.now() + RETRY_INTERVAL;
                let reviewed = listing.and_then(|listing| {
                    self.update_from_listing(&listing, end, follower, environment)
                });
                let known = mem::replace(&mut self.failure, reviewed.err());
                self.failure
                    .iter()
                    .filter(|_| known.is_none())
                    .for_each(|it| log::warn!("{it}; retrying"));
            }
            TaskResult::Probed(true) => {}
            TaskResult::Probed(false) => self.next_listing = Duration::ZERO,
            TaskResult::Refilled(Ok(piece)) => {
                self.damage.forget(piece);
                if self.hole.is_none() {
                    self.next_listing = Duration::ZERO;
                }
            }
            TaskResult::Refilled(Err(failure)) => {
                log::warn!("could not archive the missing entries again: {failure}");
                (self.hole, self.tried_hole) = (None, None);
            }
            TaskResult::Deleted(result) => {
                counts.failed_deletions += u64::from(result.is_err());
                if let (true, Err(failure)) =
                    (mem::replace(&mut self.can_delete, result.is_ok()), result)
                {
                    log::warn!("could not delete old files; archiving continues: {failure}");
                }
            }
            TaskResult::Fetched(Ok(staged)) => {
                (self.staged, self.is_fetching) = (Some(staged), false)
            }
            TaskResult::Checked(full, result) => self.on_checked(full, result),
            TaskResult::Published(Ok((FetchedBackup { cluster, meta, comparison, .. }, size))) => {
                let quality =
                    comparison.why_unverified().map_or(Quality::Good, |_| Quality::Unverified);
                self.fulls.record((Piece::full(cluster, &meta), size), quality);
                self.damage.forget(Piece::full(cluster, &meta));
                self.backups.insert(meta.position.index.0, meta.time.0);
                self.has_repeated_backup &= quality != Quality::Good;
                self.is_disputed = matches!(comparison, Comparison::Differs(_));
                (self.needs_backup, self.failed_backup, self.next_listing) = Default::default();
                self.backup_ended = Some(environment.now());
            }
            TaskResult::Fetched(Err(failure)) | TaskResult::Published(Err(failure)) => {
                log::warn!("the full backup failed and will be retried: {failure}");
                counts.failed_backups += 1;
                (self.is_fetching, self.failed_backup) = (false, Some(failure));
                self.backup_ended = Some(environment.now());
                environment.disconnect(); // the password may no longer be accepted
            }
        }
    }

    /// Starts verifying the newest full backup of which there is no record, unless a task is
    /// running.
    pub fn check_next_backup(&mut self, environment: &mut dyn Environment) {
        if let Some(full) = self.unchecked.pop_if(|_| self.task.is_idle()) {
            let place = self.place.clone();
            let read = move || pieces::load(&place, full, KeyLocation::InFile).map(drop);
            self.task.start(environment, move || TaskResult::Checked(full, read()));
        }
    }

    fn on_checked(&mut self, full: ListedPiece, result: Result<(), Failure>) {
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
        let is_replaceable = |full @ (piece, _): ListedPiece| {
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

    /// Starts the most urgent task other than fetching a backup. The log is stored up to `stored`.
    pub fn start(&mut self, stored: LogIndex, environment: &mut dyn Environment) {
        if !self.task.is_idle() {
            return;
        }
        let (place, now) = (self.place.clone(), environment.now());
        // Wait until the log is stored up to the backup, so that no later rollback can leave the
        // two in different histories.
        let is_ready =
            |it: &mut Box<StagedBackup>| it.is_confirmed && it.cursor().position().index <= stored;
        if let Some(staged) = self.staged.take_if(is_ready) {
            self.task.start(environment, move || TaskResult::Published(publish(&place, *staged)));
        } else if !self.garbage.is_empty() {
            let delete = self.take_deletion_job();
            self.task.start(environment, move || TaskResult::Deleted(delete()));
        } else if now >= self.next_listing {
            self.task.start(environment, move || TaskResult::Listed(place.list(), stored));
        } else if let Some((full, _)) = self.newest.filter(|_| now >= self.next_probe) {
            self.next_probe = now + PROBE_INTERVAL;
            let file = place.join(&full.name());
            self.task.start(environment, move || TaskResult::Probed(file.exists() == Ok(true)));
        }
    }

    /// Returns a function that deletes the garbage. The next listing finds whatever it fails to
    /// delete.
    pub fn take_deletion_job(&mut self) -> impl FnOnce() -> Result<(), Failure> + use<> {
        let (place, can_delete) = (self.place.clone(), self.can_delete);
        let garbage = mem::take(&mut self.garbage);
        move || garbage.delete(&place, can_delete)
    }

    fn is_backup_needed(&self, follower: &LogFollower) -> bool {
        let is_due = |(full, _): ListedPiece| {
            let has_new_entries =
                follower.track.as_ref().is_some_and(|it| it.index() > full.last.index);
            has_new_entries && self.age(full, follower) >= self.settings.full_every
        };
        let is_lacking = self.restorable_from.is_none() || self.newest.is_none_or(is_due);
        self.needs_backup || follower.is_stuck() || (is_lacking && self.unchecked.is_empty())
    }

    /// Returns whether a full backup should be fetched now.
    pub fn wants_backup(&self, follower: &LogFollower, now: Duration) -> bool {
        let has_paused = self.backup_ended.is_none_or(|ended| now >= ended + self.backup_pause);
        self.is_backup_needed(follower)
            && has_paused
            && self.task.is_idle()
            && self.staged.is_none()
            && self.failure.is_none()
    }

    /// Starts downloading a full backup from the node of `connection`.
    pub fn fetch(&mut self, connection: u64, environment: &mut dyn Environment) {
        let longest =
            self.settings.full_every.clamp(BACKUP_PAUSE_LIMITS[0], BACKUP_PAUSE_LIMITS[1]);
        self.backup_pause = match self.backup_ended {
            Some(ended) if environment.now() - ended <= 2 * longest => {
                (2 * self.backup_pause).clamp(BACKUP_PAUSE_LIMITS[0], longest)
            }
            _ => BACKUP_PAUSE_LIMITS[0],
        };
        let (place, cluster, reserve) = (self.place.clone(), self.cluster, self.reserve());
        let fetch = environment.backup();
        let stage = move || {
            let file = place.stage()?;
            let room = |backup_size| {
                place.require_room_to_stage(&file, Reserve { backup_size, ..reserve })
            };
            let fetched = fetch(&file, &room)?;
            if fetched.cluster != cluster {
                return Err(Failure::new(exit::DATA, "the node now belongs to another cluster"));
            }
            Ok(Box::new(StagedBackup { file, fetched, connection, is_confirmed: false }))
        };
        self.is_fetching = true;
        self.task.start(environment, move || TaskResult::Fetched(stage()));
    }

    /// Stores the recovered first entries of the hole, or gives up on the hole if none were found.
    pub fn refill(&mut self, found: Option<UnstoredPiece>, environment: &mut dyn Environment) {
        let Some([_, last]) = self.hole.take() else { return };
        let rest = found.as_ref().map(|found| [found.piece.last.index, last]);
        self.hole = rest.filter(|[after, _]| *after < last);
        self.tried_hole = self.hole.is_none().then_some(last);
        let Some(UnstoredPiece { piece, anchor, excerpts }) = found else { return };
        let (place, reserve) = (self.place.clone(), self.reserve());
        let store = move || {
            let bytes = pieces::encode(piece.cluster, anchor, &excerpts);
            place.require_room(bytes.len() as u64, reserve)?;
            place.join(&piece.name()).write(&bytes).map(|()| piece)
        };
        self.task.start(environment, move || TaskResult::Refilled(store()));
    }
}

/// Publishes a staged backup to the archive. Returns its metadata and the size of its file.
fn publish(
    place: &Place,
    StagedBackup { file, fetched, .. }: StagedBackup,
) -> Result<(FetchedBackup, u64), Failure> {
    let size = file.file().metadata().map_err(|error| file.failed(&error))?.len();
    place.join(&Piece::full(fetched.cluster, &fetched.meta).name()).publish(file)?;
    log::info!("stored a full backup: {}", fetched.description);
    if let Some(doubt) = fetched.comparison.why_unverified() {
        log::warn!("that backup is unverified: {doubt}");
    }
    Ok((fetched, size))
}
