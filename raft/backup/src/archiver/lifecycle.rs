//! The archiver's lifecycle: which directory it writes to, when it takes ownership of that
//! directory, and when it gives up. It runs in steps, and does I/O only through its [`Environment`]
//! and its [`Place`].

use std::mem;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use admin::protocol::archives::{ArchiveStatus, Damage};
use console::exit::{self, Failure};
use console::text;

use super::continuity::ReadOutcome;
use super::environment::{Environment, ReadError};
use super::maintenance::Counters;
use super::session::{OwnedDirectory, Session, StoreProgress};
use super::settings::ArchiverSettings;
use crate::formats::catalog::{History, Piece};
use crate::formats::damage::Report;
use crate::formats::head::Head;
use crate::storage::place::{self, Place};

/// Maximum interval between reads. Under load it shrinks, so that each read returns about
/// `TARGET_READ_BYTES`, which the node still has in memory.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The amount of log that each read should return, in bytes.
const TARGET_READ_BYTES: u32 = 512 << 10;
/// Number of intervals for which another archiver's heartbeat is watched before it counts as dead.
const HEARTBEAT_CHECKS: u32 = 4;
/// Minimum time between two warnings about one outage.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long the cluster must be unreadable before that is reported to the nodes. Also the delay
/// before opening the archive is retried.
const OUTAGE_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// How long the cluster and the storage, respectively, may refuse the credentials. The archiver
/// then exits, since only a new process gets new environment variables.
const CREDENTIAL_REFUSAL_TIMEOUTS: [Duration; 2] =
    [Duration::from_secs(20), Duration::from_secs(60)];
/// How long a stopping archiver tries to read the last writes if the cluster does not answer.
const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Times after a stop request at which the archiver stops reading and stores what it has, and at
/// which it also gives up storing.
pub const STOP_TIMEOUTS: [Duration; 2] = [Duration::from_secs(15), Duration::from_secs(25)];

/// The result of a step: the archiver's final result, or the delay until its next step.
pub type Step = ControlFlow<Result<(), Failure>, Duration>;

enum Phase {
    /// No archive is open yet. Contains the history to open, or `None` for the cluster's latest.
    Starting(Option<History>),
    Watching(Box<HeartbeatWatch>),
    Writing(Box<Session>),
    /// The session's last round of writes is in progress.
    Finishing(Box<Session>, AfterSession),
}

/// What an archiver does once its session has finished.
enum AfterSession {
    Start(Option<History>),
    Exit(Result<(), Failure>),
}

/// Watches the heartbeat of another archiver that is named in the head, in storage without locks.
struct HeartbeatWatch {
    history: History,
    place: Place,
    head: Head,
    interval: Duration,
    next: Duration,
    checks: u32,
    changes: u32,
}

/// An ongoing failure of the cluster or the storage.
struct Outage {
    since: Duration,
    warned: Duration,
    /// Since when the failure has been a refusal of the credentials, if it is one.
    refused: Option<Duration>,
    text: String,
}

impl Outage {
    /// Records another failure. Returns how long the credentials have been refused.
    fn note(
        outage: &mut Option<Outage>,
        text: String,
        is_refusal: bool,
        now: Duration,
    ) -> Duration {
        let known = outage.take();
        let is_recently_logged = |it: &&Outage| {
            now - it.warned < WARNING_INTERVAL && (it.refused.is_some() || !is_refusal)
        };
        let warned = known.as_ref().filter(is_recently_logged).map(|it| it.warned);
        if warned.is_none() {
            log::warn!("{text}; retrying");
        }
        let since = known.as_ref().map_or(now, |it| it.since);
        let refused = is_refusal.then(|| known.and_then(|it| it.refused).unwrap_or(now));
        *outage = Some(Outage { since, warned: warned.unwrap_or(now), refused, text });
        now - refused.unwrap_or(now)
    }
}

/// Writes the archive of a cluster. Its caller drives it with [`step`](Archiver::step).
pub struct Archiver {
    /// The name by which other archivers identify this one.
    name: String,
    root: Place,
    settings: ArchiverSettings,
    phase: Phase,
    /// Whether the login and the storage have worked once, so that later errors are not
    /// configuration mistakes.
    has_started: bool,
    /// Whether another process may have written despite the lock, as on some network file systems.
    distrusts_lock: bool,
    cluster_outage: Option<Outage>,
    storage_outage: Option<Outage>,
    stopping_since: Option<Duration>,
    read_at: Duration,
    pub(crate) counts: Counters,
}

impl Archiver {
    /// Creates an archiver that writes below `root`. Other archivers know it by `name`.
    pub fn new(name: String, root: Place, settings: ArchiverSettings) -> Archiver {
        Archiver {
            name,
            root,
            settings,
            phase: Phase::Starting(None),
            has_started: false,
            distrusts_lock: false,
            cluster_outage: None,
            storage_outage: None,
            stopping_since: None,
            read_at: Duration::ZERO,
            counts: Counters::default(),
        }
    }

    /// Requests a shutdown, which completes once every write acknowledged before now has been
    /// stored.
    pub fn stop(&mut self, now: Duration) {
        self.stopping_since.get_or_insert(now);
    }

    /// Returns the status to report to the nodes, or `None` if no archive is open.
    pub fn status(&self, now: Duration) -> Option<ArchiveStatus> {
        let (Phase::Writing(session) | Phase::Finishing(session, _)) = &self.phase else {
            return None;
        };
        let mut status = session.status(now);
        let outage =
            self.cluster_outage.as_ref().filter(|outage| now - outage.since > OUTAGE_GRACE_PERIOD);
        status.problem = status.problem.or(outage.map(|outage| outage.text.clone()));
        Some(status)
    }

    /// Handles damage that a drill has found. The nodes repeat the report until the status lists it
    /// as known.
    pub fn on_damage(&mut self, damage: &Damage) {
        if let Phase::Writing(session) = &mut self.phase {
            let file = damage.file.as_deref().and_then(Piece::parse);
            session.on_damage(Report { id: damage.id, file });
        }
    }

    /// Does the next piece of work. Returns the pause before the next call, or the final result.
    pub fn step(&mut self, environment: &mut dyn Environment) -> Step {
        match mem::replace(&mut self.phase, Phase::Starting(None)) {
            Phase::Writing(session) => self.write(session, environment),
            Phase::Finishing(session, then) => self.finish_session(session, then, environment),
            // The other archiver is alive, and responsible for the archive.
            Phase::Watching(watch) if self.stopping_since.is_some() && watch.changes > 0 => {
                Break(Ok(()))
            }
            _ if self.stopping_since.is_some() => {
                Break(Err(incomplete_archive_error("archiving had not started yet")))
            }
            Phase::Starting(next) => {
                self.phase = Phase::Starting(next);
                let cluster = match environment.read(None) {
                    Ok(read) => read.excerpt.cluster,
                    Err(error) => {
                        return self
                            .on_read_error(error, environment.now())
                            .map_or(Continue(POLL_INTERVAL), |it| Break(Err(it)));
                    }
                };
                let history = match (History::parse(self.root.name()), next) {
                    (Some(named), _) if named.cluster == cluster => Ok(named),
                    (_, Some(next)) if next.cluster == cluster => Ok(next),
                    _ => self.root.list().map(|listing| History::latest(&listing, cluster)),
                };
                let opened = history.and_then(|history| self.open(history, None, environment));
                self.enter(opened, environment.now())
            }
            Phase::Watching(watch) => {
                let watched = self.watch(watch, environment);
                self.enter(watched, environment.now())
            }
        }
    }

    fn enter(&mut self, phase: Result<Phase, Failure>, now: Duration) -> Step {
        match phase {
            Ok(phase) => {
                self.has_started |= matches!(phase, Phase::Writing(_));
                (self.phase, self.storage_outage) = (phase, None);
                Continue(POLL_INTERVAL)
            }
            Err(failure) if !self.has_started => Break(Err(failure)),
            Err(failure) => self
                .on_failure(failure, now)
                .map_or(Continue(OUTAGE_GRACE_PERIOD), |it| Break(Err(it))),
        }
    }

    /// Takes ownership of a history's directory, unless an archiver other than `dead` may be alive.
    fn open(
        &self,
        history: History,
        dead: Option<&str>,
        environment: &dyn Environment,
    ) -> Result<Phase, Failure> {
        let is_named = self.root.name() == history.name();
        let place = if is_named { self.root.clone() } else { self.root.join(&history.name()) };
        let lock = place.lock(|| {
            other_archiver_error(&place, &Head::peek(&place).ok().flatten().unwrap_or_default())
        })?;
        let listing = place.list()?;
        if listing.is_empty() && Head::peek(&place).is_ok_and(|head| head.is_some()) {
            return Err(place.empty_listing_error());
        }
        let is_other =
            |head: &Head| !["", &self.name, dead.unwrap_or_default()].contains(&&*head.archiver);
        match Head::read(&place, &listing)? {
            Some(head) if (lock.is_none() || self.distrusts_lock) && is_other(&head) => {
                log::info!("checking whether {} is still archiving", text::plain(&head.archiver));
                let usual =
                    ArchiverSettings { interval: None, ..self.settings }.interval(place.is_remote);
                let interval = head.interval_ms.map_or(usual, Duration::from_millis).max(usual);
                let next = environment.now() + interval;
                Ok(Phase::Watching(
                    HeartbeatWatch { history, place, head, interval, next, checks: 0, changes: 0 }
                        .into(),
                ))
            }
            head => {
                let found = OwnedDirectory { history, place, lock, listing, head };
                Ok(Phase::Writing(
                    Session::open(found, &self.name, self.settings, environment)?.into(),
                ))
            }
        }
    }

    fn watch(
        &self,
        mut watch: Box<HeartbeatWatch>,
        environment: &dyn Environment,
    ) -> Result<Phase, Failure> {
        if environment.now() >= watch.next {
            let head = Head::peek(&watch.place)?.unwrap_or_else(|| watch.head.clone());
            watch.changes += u32::from(mem::replace(&mut watch.head, head) != watch.head);
            (watch.checks, watch.next) = (watch.checks + 1, environment.now() + watch.interval);
        }
        if watch.checks >= HEARTBEAT_CHECKS && watch.changes <= 1 || watch.head.archiver.is_empty()
        {
            self.open(watch.history, Some(&watch.head.archiver), environment)
        } else if watch.changes > 1 {
            // One upload may complete after its archiver has died, but not two, so the other is
            // alive.
            Err(other_archiver_error(&watch.place, &watch.head))
        } else {
            Ok(Phase::Watching(watch))
        }
    }

    fn write(&mut self, mut session: Box<Session>, environment: &mut dyn Environment) -> Step {
        let followed = session.follow(&mut self.counts, environment);
        let now = environment.now();
        let span = now - mem::replace(&mut self.read_at, now);
        if followed.is_ok() && self.cluster_outage.take().is_some() {
            log::info!("resumed reading the log");
        }
        let stopping_for = self.stopping_since.map(|since| now - since);
        let (mut pause, mut then) = (POLL_INTERVAL, None);
        match followed {
            Ok(ReadOutcome::OtherHistory) => then = Some(self.after_rollback(&session)),
            Ok(ReadOutcome::CaughtUp) if stopping_for.is_some() && session.is_restorable() => {
                then = Some(AfterSession::Exit(Ok(())));
            }
            Ok(ReadOutcome::CaughtUp) => {
                // Let the pause at most double, since one small read may be due only to a slow
                // sync.
                let even = span * TARGET_READ_BYTES / session.last_read.max(1) as u32;
                pause = even.min(2 * span).clamp(Duration::from_millis(1), POLL_INTERVAL);
            }
            Ok(ReadOutcome::Behind) => pause = Duration::ZERO,
            // Poll less often during a gap, since each attempt makes all nodes search their files.
            Ok(ReadOutcome::NoProgress) if session.is_waiting() => pause = 5 * POLL_INTERVAL,
            Ok(ReadOutcome::NoProgress) => {}
            Err(ReadError::OtherCluster) => {
                log::warn!("the nodes now belong to another cluster, which gets its own archive");
                then = Some(AfterSession::Start(None));
            }
            Err(error) => {
                then = self.on_read_error(error, now).map(|it| AfterSession::Exit(Err(it)))
            }
        }
        let late = match &self.cluster_outage {
            Some(outage) if stopping_for >= Some(FINAL_READ_TIMEOUT) => Some(&*outage.text),
            _ => (stopping_for >= Some(STOP_TIMEOUTS[0])).then_some("it has not caught up"),
        };
        if let Some(then) =
            then.or(late.map(|why| AfterSession::Exit(Err(incomplete_archive_error(why)))))
        {
            return self.finish_session(session, then, environment);
        }
        if self.store(&mut session, false, environment)? == StoreProgress::Displaced {
            return self.reopen(&session);
        }
        self.phase = Phase::Writing(session);
        Continue(pause)
    }

    /// Gives a displaced session up. Opening the directory again shows whether another archiver is
    /// alive, and otherwise resumes at the end of what is there now.
    fn reopen(&mut self, session: &Session) -> Step {
        log::warn!(
            "{} no longer holds what this archiver has written last, so it is opened again; was a \
             volume mounted or unmounted there, or has a second archiver started?",
            session.place
        );
        (self.phase, self.distrusts_lock) = (Phase::Starting(None), true);
        Continue(POLL_INTERVAL)
    }

    fn after_rollback(&mut self, session: &Session) -> AfterSession {
        let (place, History { cluster, number }) = (&session.place, session.history);
        let text =
            format!("the cluster no longer has part of the history that is archived in {place}");
        if History::parse(self.root.name()) == Some(session.history) {
            return AfterSession::Exit(Err(Failure::new(
                exit::DATA,
                text + ". Archive it to a different location",
            )));
        }
        let next = History { cluster, number: number + 1 };
        log::warn!("{text}, so archiving continues in {}", self.root.join(&next.name()));
        self.counts.gaps += 1;
        AfterSession::Start(Some(next))
    }

    /// Lets the session store what it has read.
    fn store(
        &mut self,
        session: &mut Session,
        is_last: bool,
        environment: &mut dyn Environment,
    ) -> ControlFlow<Result<(), Failure>, StoreProgress> {
        let stored = session.store(is_last, environment);
        self.storage_outage.take_if(|_| session.failure.is_none());
        match stored {
            Ok(progress) => Continue(progress),
            Err(failure) => self
                .on_failure(failure, environment.now())
                .map_or(Continue(StoreProgress::Ongoing), |it| Break(Err(it))),
        }
    }

    /// Finishes a session by storing what was read, however long that takes: it may be all that is
    /// left of a cluster.
    fn finish_session(
        &mut self,
        mut session: Box<Session>,
        then: AfterSession,
        environment: &mut dyn Environment,
    ) -> Step {
        let is_done = match self.store(&mut session, true, environment)? {
            StoreProgress::Displaced => return self.reopen(&session),
            progress => progress == StoreProgress::Finished,
        };
        let is_late =
            self.stopping_since.is_some_and(|since| environment.now() - since >= STOP_TIMEOUTS[1]);
        match then {
            _ if is_late && !is_done => {
                let why = session
                    .failure
                    .map_or("an upload did not finish in time".into(), |it| it.to_string());
                return Break(Err(incomplete_archive_error(&why)));
            }
            then if !is_done => self.phase = Phase::Finishing(session, then),
            AfterSession::Start(next) => self.phase = Phase::Starting(next),
            AfterSession::Exit(result) => {
                log::info!("{} ends with entry {}", session.place, session.stored_index());
                return Break(result);
            }
        }
        Continue(POLL_INTERVAL / 10)
    }

    /// Handles a failed read of the log. Returns an error if the archiver must exit.
    fn on_read_error(&mut self, error: ReadError, now: Duration) -> Option<Failure> {
        let is_refusal = matches!(error, ReadError::Denied(_));
        let (ReadError::Unreachable(why) | ReadError::Denied(why) | ReadError::Unavailable(why)) =
            error
        else {
            return None;
        };
        let text = format!("cannot read the log: {why}");
        if is_refusal && !self.has_started {
            return Some(Failure::new(exit::FAILED, why));
        }
        let refused_for = Outage::note(&mut self.cluster_outage, text, is_refusal, now);
        (refused_for >= CREDENTIAL_REFUSAL_TIMEOUTS[0]).then(|| Failure::new(exit::FAILED, why))
    }

    /// Handles a failure of the storage. Returns an error if the archiver must exit.
    fn on_failure(&mut self, failure: Failure, now: Duration) -> Option<Failure> {
        if failure.code() == exit::CANNOT_CREATE {
            return Some(failure);
        }
        let refused_for = Outage::note(
            &mut self.storage_outage,
            failure.to_string(),
            place::is_refusal(&failure),
            now,
        );
        (refused_for >= CREDENTIAL_REFUSAL_TIMEOUTS[1]).then_some(failure)
    }
}

fn other_archiver_error(place: &Place, head: &Head) -> Failure {
    let other = text::plain(&head.archiver);
    let text =
        format!("another archiver writes to {place}: {other}; stop it, or use another place");
    Failure::new(exit::CANNOT_CREATE, text)
}

fn incomplete_archive_error(why: &str) -> Failure {
    let text = format!("the archiver has stopped, and the last writes may not be archived: {why}");
    Failure::new(exit::UNAVAILABLE, text)
}
