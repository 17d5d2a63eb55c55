//! The lifecycle of a node: when its data directory is created, started, and quarantined, and when
//! the node serves and is ready. A pure state machine: the program, the library and the simulator supply
//! [`Fact`]s and perform [`Action`]s. Must never count a node towards a quorum; `states` does that,
//! so a stale fact can cost availability, but no acknowledged write.
//!
//! ```text
//!         bootstrap, join or readmission           no twin, right cluster
//!  Empty ───────────────────────────────▶ Intact ────────────────────────▶ Running
//!    ▲                                      │ does not open                   │ wrong data or
//!    │                                      ▼                                 │ damaged log
//!    └───────────── quarantine ◀──────── Damaged ◀────────────────────────────┘
//! ```
//!
//! In reading order: `api`, the facts and actions; `probe_round`, one round of questions to the other
//! nodes; `host_reachability`, how long these take to answer;
//! `empty_directory`, `startup_checks`, `runtime_checks` and `quarantine`, the decisions in each phase; `bootstrap`,
//! how empty nodes agree on a new cluster; `members`, which members a new directory begins with;
//! `roles`, who may be a witness or a standby; `takeover`, how a cluster gets a successor.
//!
//! All drivers share the operations on a data directory: [`directory`] performs the actions,
//! [`creation`] fills a new directory, and [`offline_replay`] reads that of a stopped node. [`settings_checks`]
//! says which settings a node accepts.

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

/// Time between two rounds of a node that cannot start yet.
const RETRY_INTERVAL: Micros = Micros(100_000);
/// Time for which a reason to wait must last to be logged.
const LOG_AFTER: Micros = Micros(200_000);
/// Time, besides two election timeouts, after which a node that cannot start exits if nobody
/// answers: its configuration may be wrong.
const GIVE_UP_AFTER: Micros = Micros(3_000_000);

/// The lifecycle of one process. Its first fact is [`Fact::Directory`].
#[derive(Debug)]
pub struct Lifecycle {
    phase: Phase,
    context: Context,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a process has one phase")]
enum Phase {
    Inspecting,
    Empty(Option<Bootstrapper>),
    Intact(Intact),
    Running(Running),
    Damaged(OpenError),
    Exited,
}

/// What all phases share.
#[derive(Debug)]
struct Context {
    settings: LifecycleSettings,
    /// The node's cluster, once the configuration or the directory has named it.
    cluster: Option<ClusterId>,
    /// This process has seen itself as a member, and so never joins as a new one.
    was_member: bool,
    /// See [`Found::is_suspect`].
    is_suspect: bool,
    /// The end of a leader's log when it first reported a membership from the log.
    awaited_commit: Option<(Term, LogIndex)>,
    now: Time,
    wall: WallTime,
    round: Option<Round>,
    rounds: u64,
    hosts: Hosts,
    /// When the next tick is due, unless a round is open.
    wakes: Option<Time>,
    /// When the phase began, or another node last answered in it.
    answered: Time,
    /// When the phase began, or a node that is to join a successor last found its leader.
    leaderless_since: Time,
    /// Why the node waits, and since when; no time once that is logged.
    waits: (String, Option<Time>),
    has_logged_denial: bool,
    actions: Vec<Action>,
}

impl Lifecycle {
    /// Creates the lifecycle of a process that has not looked at its directory yet.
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

    /// Returns when [`Fact::Tick`] is due.
    pub fn deadline(&self) -> Option<Time> {
        self.context.round.as_ref().map(Round::deadline).or(self.context.wakes)
    }

    /// Handles a fact. The driver performs the actions in order, before it passes the next fact.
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

    fn enter(&mut self, phase: Phase) {
        let context = &mut self.context;
        context.wakes = matches!(phase, Phase::Running(_)).then_some(context.now);
        (context.round, context.answered, context.waits) = (None, context.now, Default::default());
        context.leaderless_since = context.now;
        self.phase = phase;
    }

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
    fn wake_in(&mut self, span: Micros) {
        self.wakes = Some(self.now + span);
    }

    /// Returns whether nobody has answered for so long that waiting seems pointless.
    fn has_waited_too_long(&self) -> bool {
        self.now >= self.answered + self.patience() && !self.hosts.is_any_pending(self.now)
    }

    fn patience(&self) -> Micros {
        Micros(GIVE_UP_AFTER.0 + 2 * self.settings.election.0)
    }

    /// Logs why the node waits, once, and only if the reason lasts.
    fn wait(&mut self, why: String) {
        if self.waits.0 != why {
            self.waits = (why, Some(self.now));
        } else if self.waits.1.take_if(|since| self.now >= *since + LOG_AFTER).is_some() {
            self.actions.push(Action::Log(Warn, why));
        }
    }

    fn change_directory(&mut self, change: Action) -> Phase {
        self.actions.extend([change, Action::Inspect]);
        Phase::Inspecting
    }

    fn exit(&mut self, why: Exit) -> Phase {
        self.actions.push(Action::Exit(why));
        Phase::Exited
    }
}
