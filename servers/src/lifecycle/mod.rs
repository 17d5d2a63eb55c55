//! The lifecycle of a node: decides when its data directory is created or quarantined, when the
//! node starts, and when it serves clients and reports ready.
//!
//! This is a pure state machine without I/O. A driver (the program, the library or the simulator)
//! passes in [`Fact`]s and performs the returned [`Action`]s. The lifecycle must never count a node
//! towards a quorum; only the `states` crate does that. A stale fact can therefore cost
//! availability, but never an acknowledged write.
//!
//! ```text
//!         bootstrap, join or readmission           no twin, right cluster
//!  Empty ───────────────────────────────▶ Intact ────────────────────────▶ Running
//!    ▲                                      │ does not open                   │ wrong data or
//!    │                                      ▼                                 │ damaged log
//!    └───────────── quarantine ◀──────── Damaged ◀────────────────────────────┘
//! ```
//!
//! A *twin* is another process that runs as the same node. Decisions are based on *rounds*: in
//! each, the node asks other hosts for their status, and waits for their answers or a timeout.
//!
//! In reading order:
//!
//! - `api`: the facts and actions
//! - `round`: one round of status requests
//! - `hosts`: how long each host takes to answer
//! - `empty`, `intact`, `running`, `quarantine`: the decisions in each phase
//! - `bootstrap`: how empty nodes agree on a new cluster
//! - `members`: which members a new directory starts with
//! - `roles`: which nodes may be a witness (a voter that keeps only recent writes) or a standby (a
//!   learner at a second site)
//! - `takeover`: how standbys create a successor cluster in a forced takeover
//!
//! All drivers share the operations on a data directory: [`directory`] performs the actions,
//! [`creation`] fills a new directory, and [`offline_replay`] reads the directory of a stopped node.
//! [`settings_checks`] validates a node's settings.

mod api;
#[doc(hidden)]
pub mod bootstrap;
pub mod creation;
pub mod directory;
mod empty_directory;
mod host_reachability;
mod members;
pub mod offline_replay;
mod probe_round;
mod quarantine;
mod roles;
mod runtime_checks;
pub mod settings_checks;
mod startup_checks;
#[doc(hidden)]
pub mod takeover;

use messages::{ClusterId, LogIndex, Term};
use states::{Micros, Time, WallTime};

pub use self::api::*;
use self::host_reachability::Hosts;
use self::probe_round::Round;
use self::runtime_checks::Running;
use self::startup_checks::Intact;
use crate::lifecycle::bootstrap::Bootstrapper;
use crate::os::log::Level::Warn;
use crate::storage::OpenError;

/// Default delay between the end of one round of status requests to other hosts and the next tick.
const RETRY_INTERVAL: Micros = Micros(100_000);
/// How long the node must wait for the same reason before that reason is logged.
const LOG_AFTER: Micros = Micros(200_000);
/// A node that cannot start exits if no other host answers for this long plus two election
/// timeouts, because its configuration may be wrong.
const GIVE_UP_AFTER: Micros = Micros(3_000_000);

/// The state machine that decides when a process creates its data directory, starts its node,
/// quarantines damaged files, or exits. It does no I/O: a driver calls [`Lifecycle::step`] with
/// each event, and performs the returned actions. The first event must be [`Fact::Directory`].
#[derive(Debug)]
pub struct Lifecycle {
    phase: Phase,
    context: Context,
}

/// The states of the lifecycle.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a process has one phase")]
enum Phase {
    /// Waiting for the driver to report the state of the data directory.
    Inspecting,
    /// The data directory is empty. The node has to bootstrap a cluster, join one, or be readmitted
    /// as the member that it was.
    Empty(Option<Bootstrapper>),
    /// The data directory belongs to this node. Before starting, the node checks with other hosts
    /// that it is in the right cluster, is no outdated copy, and is not already running elsewhere.
    Intact(Intact),
    /// The node has been started.
    Running(Running),
    /// The data directory cannot be opened, because of this error. Its files are quarantined once a
    /// quorum of healthy voters is known to continue without this node.
    Damaged(OpenError),
    /// The driver was told to end the process.
    Exited,
}

/// The lifecycle's state that is shared by all phases.
#[derive(Debug)]
struct Context {
    settings: LifecycleSettings,
    /// The id of the node's cluster, once it is known from the configuration or the data directory.
    cluster: Option<ClusterId>,
    /// Whether this process has ever seen its node in the membership. If so, it never joins as a
    /// new member.
    was_member: bool,
    /// Whether the data directory disagrees with other nodes but may hold the only correct data. If
    /// such a directory is damaged, the process exits instead of quarantining it. See
    /// [`Found::is_suspect`].
    is_suspect: bool,
    /// The leader's term, and its last log index when it first reported a logged membership in that
    /// term. Once the leader has committed this index, that membership is committed too, and a new
    /// data directory can rely on it.
    awaited_commit: Option<(Term, LogIndex)>,
    /// The monotonic time of the current step.
    now: Time,
    /// The wall-clock time of the current step.
    wall: WallTime,
    /// The round of status requests to other hosts that is in progress, if any.
    round: Option<Round>,
    /// Number of rounds of status requests started so far, which is also the id of the latest.
    rounds: u64,
    /// The response times seen from each host, so that later rounds wait longer for slow hosts.
    hosts: Hosts,
    /// When the next [`Fact::Tick`] is due. While a round of status requests is in progress, that
    /// round's deadline applies instead.
    wakes: Option<Time>,
    /// When another node last answered a status request, or when the current phase began if that is
    /// later.
    answered: Time,
    /// When the cluster that this node is to join after a forced takeover was last seen with a
    /// leader, or when the current phase began if that is later. After a timeout, the node returns
    /// to its earlier files.
    leaderless_since: Time,
    /// The reason why the node is waiting, and since when. The time is cleared once the reason has
    /// been logged.
    waits: (String, Option<Time>),
    /// Whether it was logged that a host rejected this node's credentials. That is logged only
    /// once.
    has_logged_denial: bool,
    /// The actions that the current step will return.
    actions: Vec<Action>,
}

impl Lifecycle {
    /// Creates the lifecycle of a process that has not inspected its data directory yet.
    pub fn new(settings: LifecycleSettings) -> Lifecycle {
        let mut context = Context {
            cluster: settings.origin.pinned(),
            settings,
            was_member: false,
            is_suspect: false,
            awaited_commit: None,
            now: Time(0),
            wall: WallTime(0),
            round: None,
            rounds: 0,
            hosts: Hosts::default(),
            wakes: None,
            answered: Time(0),
            leaderless_since: Time(0),
            waits: Default::default(),
            has_logged_denial: false,
            actions: Vec::new(),
        };
        context.adopt_succession();
        Lifecycle { phase: Phase::Inspecting, context }
    }

    /// Returns the settings.
    pub fn settings(&self) -> &LifecycleSettings {
        &self.context.settings
    }

    /// Returns when the driver must next pass [`Fact::Tick`], or `None` if no timer is set.
    pub fn deadline(&self) -> Option<Time> {
        self.context.round.as_ref().map(Round::deadline).or(self.context.wakes)
    }

    /// Advances the state machine by one event, and returns the resulting actions. The driver must
    /// perform them in order before it passes the next event.
    pub fn step(&mut self, (now, wall): (Time, WallTime), fact: Fact) -> Vec<Action> {
        (self.context.now, self.context.wall) = (now, wall);
        match fact {
            Fact::Directory(directory) => self.on_directory(directory),
            Fact::Tick(own) if self.context.round.is_none() => self.on_tick(own),
            Fact::Tick(_) => {}
            Fact::Answer { round, address, answer } => {
                self.context.on_answer(round, address, answer)
            }
            Fact::Joined(result) => {
                if let Phase::Running(running) = &mut self.phase {
                    running.on_joined(&mut self.context, result);
                }
            }
        }
        self.end_round();
        std::mem::take(&mut self.context.actions)
    }

    /// Enters the phase that fits the reported state of the data directory, and runs its first
    /// tick.
    fn on_directory(&mut self, directory: Directory) {
        let context = &mut self.context;
        let phase = match directory {
            Directory::Empty(bootstrapper) => empty_directory::enter(context, bootstrapper),
            Directory::Intact(found) => Phase::Intact(Intact::new(context, found)),
            Directory::Diverged(error) => context.exit(Exit::Storage(error)),
            Directory::Damaged { error, .. } if context.is_suspect => {
                context.exit(Exit::Storage(error))
            }
            Directory::Damaged { cluster, error } => quarantine::enter(context, cluster, error),
            Directory::Succeeded(last) => context.succeed(last),
            Directory::HalfQuarantined => context.change_directory(Action::Quarantine),
        };
        self.enter(phase);
        self.on_tick(None);
    }

    /// Switches to `phase`, abandons any round of status requests, and resets the per-phase timers.
    fn enter(&mut self, phase: Phase) {
        let context = &mut self.context;
        context.wakes = matches!(phase, Phase::Running(_)).then_some(context.now);
        (context.round, context.answered, context.waits) = (None, context.now, Default::default());
        context.leaderless_since = context.now;
        self.phase = phase;
    }

    /// Lets the current phase do its periodic work, which is usually to start a round of status
    /// requests. `own` is this node's status report, if the node is running.
    fn on_tick(&mut self, own: Option<Report>) {
        let context = &mut self.context;
        match (&mut self.phase, own) {
            (Phase::Empty(_) | Phase::Damaged(_), _) => context.ask_listed(context.timeout()),
            (Phase::Intact(intact), _) => intact.ask(context),
            (Phase::Running(running), Some(own)) => running.on_tick(context, own),
            (Phase::Running(_), None) => context.wake_in(RETRY_INTERVAL),
            (Phase::Inspecting | Phase::Exited, _) => {}
        }
    }

    /// If the round of status requests is complete or has timed out, passes its answers to the
    /// current phase, which may choose a new phase. Otherwise does nothing.
    fn end_round(&mut self) {
        let context = &mut self.context;
        let is_over = |round: &mut Round| {
            round.is_over(context.now)
                || matches!(&self.phase, Phase::Intact(intact) if intact.has_heard_enough(round))
        };
        let Some(mut round) = context.round.take_if(is_over) else { return };
        round.explain_silence(&context.hosts);
        context.wake_in(RETRY_INTERVAL);
        let next = match &mut self.phase {
            Phase::Empty(bootstrapper) => {
                empty_directory::decide(context, bootstrapper.as_mut(), round)
            }
            Phase::Intact(intact) => intact.decide(context, &round),
            Phase::Running(running) => running.decide(context, &round),
            Phase::Damaged(error) => quarantine::decide(context, error, &round),
            Phase::Inspecting | Phase::Exited => None,
        };
        if let Some(next) = next {
            self.enter(next);
        }
    }
}

impl Context {
    /// Schedules the next tick for `delay` from now.
    fn wake_in(&mut self, delay: Micros) {
        self.wakes = Some(self.now + delay);
    }

    /// Returns whether the node should give up waiting: no other node has answered within the
    /// give-up timeout, and no answer is still expected.
    fn has_waited_too_long(&self) -> bool {
        self.now >= self.answered + self.patience() && !self.hosts.is_any_pending(self.now)
    }

    /// Returns how long the node waits for an answer or for a leader before it gives up.
    fn patience(&self) -> Micros {
        Micros(GIVE_UP_AFTER.0 + 2 * self.settings.election.0)
    }

    /// Records why the node cannot proceed. Logs the reason as a warning, once, if it is still the
    /// same after `LOG_AFTER`.
    fn wait(&mut self, why: String) {
        if self.waits.0 != why {
            self.waits = (why, Some(self.now));
        } else if self.waits.1.take_if(|since| self.now >= *since + LOG_AFTER).is_some() {
            self.actions.push(Action::Log(Warn, why));
        }
    }

    /// Emits an action that modifies the data directory, followed by a request to inspect the
    /// directory again. Returns the phase to enter.
    fn change_directory(&mut self, change: Action) -> Phase {
        self.actions.extend([change, Action::Inspect]);
        Phase::Inspecting
    }

    /// Tells the driver to end the process. Returns the phase to enter.
    fn exit(&mut self, why: Exit) -> Phase {
        self.actions.push(Action::Exit(why));
        Phase::Exited
    }
}
