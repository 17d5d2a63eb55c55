//! The life of an archiver: which directory it writes to, when it takes that over, and when it gives
//! up. It moves in steps, and reaches the outside only through its [`World`] and its [`Place`].

use std::mem;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use admin::protocol::archives::{ArchiveStatus, Damage};
use console::exit::{self, Failure};
use console::text;

use super::continuity::Finding;
use super::environment::{Unread, World};
use super::maintenance::Counts;
use super::session::{Found, Session};
use super::settings::Plan;
use super::writer::busy;
use crate::formats::catalog::{History, Piece};
use crate::formats::damage::Report;
use crate::formats::head::Head;
use crate::storage::place::{self, Place};

/// Pause between two reads. It shrinks so that a read gets about `READ_BYTES`, which the node still
/// has in memory.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const READ_BYTES: u32 = 512 << 10;
/// Number of intervals for which the heartbeat of an archiver is watched before it counts as dead.
const WATCHED: u32 = 4;
/// Minimum time between two warnings about one outage.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Time for which the cluster must be unreadable before the nodes are told.
const BRIEF: Duration = Duration::from_secs(10);
/// Times for which the cluster, and the place, may refuse the credentials. The archiver then exits,
/// since only a new process gets new variables.
const REFUSALS: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(60)];
/// Time for which a stopping archiver tries to read the last writes, if the cluster does not answer.
const LAST_READ: Duration = Duration::from_secs(3);
/// Times after which it stores what it has, and after which it gives that up, too.
pub const STOP_TIMEOUTS: [Duration; 2] = [Duration::from_secs(15), Duration::from_secs(25)];

/// The end of an archiver, or the pause until its next step.
pub type Step = ControlFlow<Result<(), Failure>, Duration>;

enum Phase {
    /// The next history, unless it is the cluster's latest.
    Starting(Option<History>),
    Watching(Box<Watch>),
    Writing(Box<Session>),
    /// The last round is under way.
    Leaving(Box<Session>, Then),
}

enum Then {
    Start(Option<History>),
    Exit(Result<(), Failure>),
}

/// The head of a directory without locks names another archiver.
struct Watch {
    history: History,
    place: Place,
    head: Head,
    interval: Duration,
    next: Duration,
    looks: u32,
    changes: u32,
}

/// Something that has failed since a time.
struct Outage {
    since: Duration,
    warned: Duration,
    /// Since when the reason has been a refusal of the credentials.
    refused: Option<Duration>,
    text: String,
}

impl Outage {
    /// Notes one more failure. Returns for how long the credentials have been refused.
    fn note(
        outage: &mut Option<Outage>,
        text: String,
        is_refusal: bool,
        now: Duration,
    ) -> Duration {
        let known = outage.take();
        let is_told = |it: &&Outage| {
            now - it.warned < WARNING_INTERVAL && (it.refused.is_some() || !is_refusal)
        };
        let warned = known.as_ref().filter(is_told).map(|it| it.warned);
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
    /// What other archivers call this one.
    name: String,
    root: Place,
    plan: Plan,
    phase: Phase,
    /// Login and place have worked once, so their errors are not those of a wrong setting.
    has_started: bool,
    of_cluster: Option<Outage>,
    of_place: Option<Outage>,
    stopping_since: Option<Duration>,
    read_at: Duration,
    pub(crate) counts: Counts,
}

impl Archiver {
    /// Creates an archiver that writes below `root`. Other archivers know it by `name`.
    pub fn new(name: String, root: Place, plan: Plan) -> Archiver {
        Archiver {
            name,
            root,
            plan,
            phase: Phase::Starting(None),
            has_started: false,
            of_cluster: None,
            of_place: None,
            stopping_since: None,
            read_at: Duration::ZERO,
            counts: Counts::default(),
        }
    }

    /// Lets the archiver end, once it has stored every write that was acknowledged before now.
    pub fn stop(&mut self, now: Duration) {
        self.stopping_since.get_or_insert(now);
    }

    /// Returns what the nodes are told, once there is an archive.
    pub fn status(&self, now: Duration) -> Option<ArchiveStatus> {
        let (Phase::Writing(session) | Phase::Leaving(session, _)) = &self.phase else {
            return None;
        };
        let mut status = session.status(now);
        let outage = self.of_cluster.as_ref().filter(|outage| now - outage.since > BRIEF);
        status.problem = status.problem.or(outage.map(|outage| outage.text.clone()));
        Some(status)
    }

    /// Takes damage that a drill has found. The nodes repeat it until the status shows it as known.
    pub fn on_damage(&mut self, damage: &Damage) {
        if let Phase::Writing(session) = &mut self.phase {
            let file = damage.file.as_deref().and_then(Piece::parse);
            session.on_damage(Report { id: damage.id, file });
        }
    }

    /// Does the next piece of work. Returns the pause before the next call, or the final result.
    pub fn step(&mut self, world: &mut dyn World) -> Step {
        match mem::replace(&mut self.phase, Phase::Starting(None)) {
            Phase::Writing(session) => self.write(session, world),
            Phase::Leaving(session, then) => self.leave(session, then, world),
            // The other one has the duty.
            Phase::Watching(watch) if self.stopping_since.is_some() && watch.changes > 0 => {
                Break(Ok(()))
            }
            _ if self.stopping_since.is_some() => {
                Break(Err(incomplete("archiving had not started yet")))
            }
            Phase::Starting(next) => {
                self.phase = Phase::Starting(next);
                let cluster = match world.read(None) {
                    Ok(read) => read.excerpt.cluster,
                    Err(unread) => {
                        return self
                            .on_unread(unread, world.now())
                            .map_or(Continue(POLL_INTERVAL), |it| Break(Err(it)));
                    }
                };
                let history = match (History::parse(self.root.name()), next) {
                    (Some(named), _) if named.cluster == cluster => Ok(named),
                    (_, Some(next)) if next.cluster == cluster => Ok(next),
                    _ => self.root.list().map(|listing| History::latest(&listing, cluster)),
                };
                let opened = history.and_then(|history| self.open(history, None, world));
                self.enter(opened, world.now())
            }
            Phase::Watching(watch) => {
                let watched = self.watch(watch, world);
                self.enter(watched, world.now())
            }
        }
    }

    fn enter(&mut self, phase: Result<Phase, Failure>, now: Duration) -> Step {
        match phase {
            Ok(phase) => {
                self.has_started |= matches!(phase, Phase::Writing(_));
                (self.phase, self.of_place) = (phase, None);
                Continue(POLL_INTERVAL)
            }
            Err(failure) if !self.has_started => Break(Err(failure)),
            Err(failure) => {
                self.on_failure(failure, now).map_or(Continue(BRIEF), |it| Break(Err(it)))
            }
        }
    }

    /// Takes a history's directory over, unless an archiver other than `dead` may be alive.
    fn open(
        &self,
        history: History,
        dead: Option<&str>,
        world: &dyn World,
    ) -> Result<Phase, Failure> {
        let is_named = self.root.name() == history.name();
        let place = if is_named { self.root.clone() } else { self.root.join(&history.name()) };
        let lock =
            place.lock(|| busy(&place, &Head::peek(&place).ok().flatten().unwrap_or_default()))?;
        let listing = place.list()?;
        if listing.is_empty() && Head::peek(&place).is_ok_and(|head| head.is_some()) {
            return Err(place.listed_nothing());
        }
        let is_other =
            |head: &Head| !["", &self.name, dead.unwrap_or_default()].contains(&&*head.archiver);
        match Head::read(&place, &listing)? {
            Some(head) if lock.is_none() && is_other(&head) => {
                log::info!("checking whether {} is still archiving", text::plain(&head.archiver));
                let usual = Plan { interval: None, ..self.plan }.interval(place.is_remote);
                let interval = head.interval_ms.map_or(usual, Duration::from_millis).max(usual);
                let next = world.now() + interval;
                Ok(Phase::Watching(
                    Watch { history, place, head, interval, next, looks: 0, changes: 0 }.into(),
                ))
            }
            head => {
                let found = Found { history, place, lock, listing, head };
                Ok(Phase::Writing(Session::open(found, &self.name, self.plan, world)?.into()))
            }
        }
    }

    fn watch(&self, mut watch: Box<Watch>, world: &dyn World) -> Result<Phase, Failure> {
        if world.now() >= watch.next {
            let head = Head::peek(&watch.place)?.unwrap_or_else(|| watch.head.clone());
            watch.changes += u32::from(mem::replace(&mut watch.head, head) != watch.head);
            (watch.looks, watch.next) = (watch.looks + 1, world.now() + watch.interval);
        }
        if watch.looks >= WATCHED && watch.changes <= 1 || watch.head.archiver.is_empty() {
            self.open(watch.history, Some(&watch.head.archiver), world)
        } else if watch.changes > 1 {
            // One upload may outlive its archiver, but not two.
            Err(busy(&watch.place, &watch.head))
        } else {
            Ok(Phase::Watching(watch))
        }
    }

    fn write(&mut self, mut session: Box<Session>, world: &mut dyn World) -> Step {
        let followed = session.follow(&mut self.counts, world);
        let now = world.now();
        let span = now - mem::replace(&mut self.read_at, now);
        if followed.is_ok() && self.of_cluster.take().is_some() {
            log::info!("resumed reading the log");
        }
        let stopping_for = self.stopping_since.map(|since| now - since);
        let (mut pause, mut then) = (POLL_INTERVAL, None);
        match followed {
            Ok(Finding::OtherHistory) => then = Some(self.after_rollback(&session)),
            Ok(Finding::CaughtUp) if stopping_for.is_some() && session.is_restorable() => {
                then = Some(Then::Exit(Ok(())));
            }
            Ok(Finding::CaughtUp) => {
                // It grows slowly, since one short read may only have met a slow sync.
                let even = span * READ_BYTES / session.last_read.max(1) as u32;
                pause = even.min(2 * span).clamp(Duration::from_millis(1), POLL_INTERVAL);
            }
            Ok(Finding::Behind) => pause = Duration::ZERO,
            // Each attempt in a gap makes all nodes search their files.
            Ok(Finding::Nothing) if session.is_waiting() => pause = 5 * POLL_INTERVAL,
            Ok(Finding::Nothing) => {}
            Err(Unread::OtherCluster) => {
                log::warn!("the nodes now belong to another cluster, which gets its own archive");
                then = Some(Then::Start(None));
            }
            Err(unread) => then = self.on_unread(unread, now).map(|it| Then::Exit(Err(it))),
        }
        let late = match &self.of_cluster {
            Some(outage) if stopping_for >= Some(LAST_READ) => Some(&*outage.text),
            _ => (stopping_for >= Some(STOP_TIMEOUTS[0])).then_some("it has not caught up"),
        };
        if let Some(then) = then.or(late.map(|why| Then::Exit(Err(incomplete(why))))) {
            return self.leave(session, then, world);
        }
        self.store(&mut session, false, world)?;
        self.phase = Phase::Writing(session);
        Continue(pause)
    }

    fn after_rollback(&mut self, session: &Session) -> Then {
        let (place, History { cluster, number }) = (&session.place, session.history);
        let text =
            format!("the cluster no longer has part of the history that is archived in {place}");
        if History::parse(self.root.name()) == Some(session.history) {
            return Then::Exit(Err(Failure::new(
                exit::DATA,
                text + ". Archive it to a different location",
            )));
        }
        let next = History { cluster, number: number + 1 };
        log::warn!("{text}, so archiving continues in {}", self.root.join(&next.name()));
        self.counts.gaps += 1;
        Then::Start(Some(next))
    }

    /// Returns whether the last round is done.
    fn store(
        &mut self,
        session: &mut Session,
        is_last: bool,
        world: &mut dyn World,
    ) -> ControlFlow<Result<(), Failure>, bool> {
        let stored = session.store(is_last, world);
        self.of_place.take_if(|_| session.failure.is_none());
        match stored {
            Ok(is_done) => Continue(is_done),
            Err(failure) => {
                self.on_failure(failure, world.now()).map_or(Continue(false), |it| Break(Err(it)))
            }
        }
    }

    /// Stores what was read, however long that takes: it may be all that is left of a cluster.
    fn leave(&mut self, mut session: Box<Session>, then: Then, world: &mut dyn World) -> Step {
        let is_done = self.store(&mut session, true, world)?;
        let is_late =
            self.stopping_since.is_some_and(|since| world.now() - since >= STOP_TIMEOUTS[1]);
        match then {
            _ if is_late && !is_done => {
                let why = session
                    .failure
                    .map_or("an upload did not finish in time".into(), |it| it.to_string());
                return Break(Err(incomplete(&why)));
            }
            then if !is_done => self.phase = Phase::Leaving(session, then),
            Then::Start(next) => self.phase = Phase::Starting(next),
            Then::Exit(result) => {
                log::info!("{} ends with entry {}", session.place, session.stored());
                return Break(result);
            }
        }
        Continue(POLL_INTERVAL / 10)
    }

    /// Returns why the archiver must exit, if it must.
    fn on_unread(&mut self, unread: Unread, now: Duration) -> Option<Failure> {
        let is_refusal = matches!(unread, Unread::Denied(_));
        let (Unread::Unreachable(why) | Unread::Denied(why) | Unread::Unavailable(why)) = unread
        else {
            return None;
        };
        let text = format!("cannot read the log: {why}");
        if is_refusal && !self.has_started {
            return Some(Failure::new(exit::FAILED, why));
        }
        let refused_for = Outage::note(&mut self.of_cluster, text, is_refusal, now);
        (refused_for >= REFUSALS[0]).then(|| Failure::new(exit::FAILED, why))
    }

    /// Likewise, for a failure of the place.
    fn on_failure(&mut self, failure: Failure, now: Duration) -> Option<Failure> {
        if failure.code() == exit::CANNOT_CREATE {
            return Some(failure);
        }
        let refused_for =
            Outage::note(&mut self.of_place, failure.to_string(), place::is_refusal(&failure), now);
        (refused_for >= REFUSALS[1]).then_some(failure)
    }
}

fn incomplete(why: &str) -> Failure {
    let text = format!("the archiver has stopped, and the last writes may not be archived: {why}");
    Failure::new(exit::UNAVAILABLE, text)
}
