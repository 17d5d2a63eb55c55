//! The lifecycle of a node: decides when its data directory is created or quarantined, when the
//! node starts, and when it serves clients and reports ready.
//!
//! This is a pure state machine without I/O. A driver (the program, the library or the simulator)
//! passes in [`LifecycleEvent`]s and performs the returned [`Action`]s. The lifecycle must never
//! count a node towards a quorum; only the `states` crate does that. A stale fact can therefore
//! cost availability, but never an acknowledged write.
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
//! - `probe_round`: one round of status requests
//! - `host_reachability`: how long each host takes to answer
//! - `empty_directory`, `startup_checks`, `runtime_checks`, `quarantine`: the decisions in each
//!   phase
//! - `neighbours`: when a listed host in another cluster keeps a node from serving
//! - `stray_calls`: when calls from another cluster stop a running node
//! - `rebuild`: the restart of a node whose data is disputed
//! - `bootstrap`: how empty nodes agree on a new cluster
//! - `restore_time`: where the log of a restored application begins
//! - `restored_roles`: who votes after a restore
//! - `members`: which members a new directory starts with
//! - `roles`: which nodes may be a witness (a voter that keeps only recent writes) or a standby (a
//!   learner at a second site)
//! - `takeover`: the only use of the package [`succession`], which decides how a forced takeover, a
//!   restore or a recovery replaces a cluster
//!
//! All drivers share the operations on a data directory: [`directory`] performs the actions,
//! [`creation`] fills a new directory, and [`offline_replay`] reads the directory of a stopped
//! node. [`settings_checks`] has the limits of a node's times.

mod api;
pub mod bootstrap;
pub mod creation;
pub mod directory;
mod empty_directory;
mod host_reachability;
mod members;
mod neighbours;
pub mod offline_replay;
mod probe_round;
mod quarantine;
mod rebuild;
pub mod restore_time;
pub mod restored_roles;
mod roles;
mod runtime_checks;
pub mod settings_checks;
mod startup_checks;
mod stray_calls;
pub mod takeover;

use std::collections::BTreeSet;

use messages::{ClusterId, LogIndex, Term};
use states::{Micros, Time, WallTime};

pub use self::api::*;
use self::host_reachability::HostResponseTimes;
use self::probe_round::ProbeRound;
use self::runtime_checks::Running;
use self::startup_checks::StartupChecks;
use crate::lifecycle::bootstrap::Bootstrapper;
use crate::os::log::Level::Warn;
use crate::storage::OpenError;

/// Default delay between the end of one round of status requests to other hosts and the next tick.
const PROBE_ROUND_INTERVAL: Micros = Micros(100_000);
/// How long the node must wait for the same reason before that reason is logged.
const LOG_WAIT_REASON_AFTER: Micros = Micros(200_000);
/// A node that cannot start exits if no other host answers for this long plus two election
/// timeouts, because its configuration may be wrong.
const STARTUP_GIVE_UP_BASE_TIMEOUT: Micros = Micros(3_000_000);

/// The state machine that decides when a process creates its data directory, starts its node,
/// quarantines damaged files, or exits. It does no I/O: a driver calls [`Lifecycle::step`] with
/// each event, and performs the returned actions. The first event must be
/// [`LifecycleEvent::Directory`].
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
    InspectingDirectory,
    /// The data directory is empty. The node has to bootstrap a cluster, join one, or be readmitted
    /// as the member that it was.
    EmptyDirectory(Option<Bootstrapper>),
    /// The data directory belongs to this node. Before starting, the node checks with other hosts
    /// that it is in the right cluster, is no outdated copy, and is not already running elsewhere.
    IntactDirectory(StartupChecks),
    /// The node has been started.
    Running(Running),
    /// The data directory cannot be opened, because of this error. Its files are quarantined once a
    /// quorum of healthy voters is known to continue without this node.
    DamagedDirectory(OpenError),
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
    /// The cluster that this process last found running while its directory was empty.
    last_found_cluster: Option<ClusterId>,
    /// The listed hosts that were removed from the cluster while this process ran. The member list
    /// is read only at startup, so it still names them.
    removed_hosts: BTreeSet<String>,
    /// When the directory was last found empty.
    emptied_at: WallTime,
    /// Whether this process has bootstrapped its cluster, and so has heard from all listed hosts.
    has_bootstrapped: bool,
    /// Whether the data directory disagrees with other nodes but may hold the only correct data. If
    /// such a directory is damaged, the process exits instead of quarantining it. See
    /// [`InspectedNode::is_suspect`].
    has_disputed_data: bool,
    /// When the node was last restarted to rebuild disputed data.
    rebuilt_at: Option<Time>,
    /// The leader's term, and its last log index when it first reported a logged membership in that
    /// term. Once the leader has committed this index, that membership is committed too, and a new
    /// data directory can rely on it.
    awaited_membership_commit: Option<(Term, LogIndex)>,
    /// The monotonic time of the current step.
    now: Time,
    /// The wall-clock time of the current step.
    wall_time: WallTime,
    /// The round of status requests to other hosts that is in progress, if any.
    current_probe_round: Option<ProbeRound>,
    /// Number of rounds of status requests started so far, which is also the id of the latest.
    probe_rounds_started: u64,
    /// The response times seen from each host, so that later rounds wait longer for slow hosts.
    host_response_times: HostResponseTimes,
    /// When the next [`LifecycleEvent::Tick`] is due. While a round of status requests is in
    /// progress, that round's deadline applies instead.
    next_tick_at: Option<Time>,
    /// When another node last answered a status request, or when the current phase began if that is
    /// later.
    last_probe_answer_at: Time,
    /// When the cluster that this node is to join after a forced takeover was last seen with a
    /// leader, or when the current phase began if that is later. After a timeout, the node returns
    /// to its earlier files.
    successor_leaderless_since: Time,
    /// The reason why the node is waiting, and since when. The time is cleared once the reason has
    /// been logged.
    wait_reason: (String, Option<Time>),
    /// Whether it was logged that a host rejected this node's credentials. That is logged only
    /// once.
    has_logged_auth_failure: bool,
    /// The actions that the current step will return.
    actions: Vec<Action>,
}

impl Lifecycle {
    /// Creates the lifecycle of a process that has not inspected its data directory yet.
    pub fn new(settings: LifecycleSettings) -> Lifecycle {
        let mut context = Context {
            cluster: settings.origin.pinned_cluster(),
            settings,
            was_member: false,
            last_found_cluster: None,
            removed_hosts: BTreeSet::new(),
            emptied_at: WallTime(0),
            has_bootstrapped: false,
            has_disputed_data: false,
            rebuilt_at: None,
            awaited_membership_commit: None,
            now: Time(0),
            wall_time: WallTime(0),
            current_probe_round: None,
            probe_rounds_started: 0,
            host_response_times: HostResponseTimes::default(),
            next_tick_at: None,
            last_probe_answer_at: Time(0),
            successor_leaderless_since: Time(0),
            wait_reason: Default::default(),
            has_logged_auth_failure: false,
            actions: Vec::new(),
        };
        context.adopt_succession();
        Lifecycle { phase: Phase::InspectingDirectory, context }
    }

    /// Returns the settings.
    pub fn settings(&self) -> &LifecycleSettings {
        &self.context.settings
    }

    /// Returns whether a listed host was removed from the cluster after the list was read.
    pub fn was_removed(&self, name: &str) -> bool {
        self.context.removed_hosts.contains(name)
    }

    /// Returns when the driver must next pass [`LifecycleEvent::Tick`], or `None` if no timer is
    /// set.
    pub fn deadline(&self) -> Option<Time> {
        self.context
            .current_probe_round
            .as_ref()
            .map(ProbeRound::deadline)
            .or(self.context.next_tick_at)
    }

    /// Advances the state machine by one event, and returns the resulting actions. The driver must
    /// perform them in order before it passes the next event.
    pub fn step(&mut self, (now, wall): (Time, WallTime), fact: LifecycleEvent) -> Vec<Action> {
        (self.context.now, self.context.wall_time) = (now, wall);
        match fact {
            LifecycleEvent::Directory(directory) => self.on_directory_inspected(directory),
            LifecycleEvent::Tick(own) if self.context.current_probe_round.is_none() => {
                self.on_tick(own)
            }
            LifecycleEvent::Tick(_) => {}
            LifecycleEvent::Answer { round, address, answer } => {
                self.context.on_answer(round, address, answer)
            }
            LifecycleEvent::StrayCall(call) => {
                if let Phase::Running(running) = &mut self.phase {
                    running.stray_calls.push(call);
                }
            }
            LifecycleEvent::Joined(result) => {
                if let Phase::Running(running) = &mut self.phase {
                    running.on_joined(&mut self.context, result);
                }
            }
        }
        self.finish_probe_round_if_over();
        std::mem::take(&mut self.context.actions)
    }

    /// Enters the phase that fits the reported state of the data directory, and runs its first
    /// tick.
    fn on_directory_inspected(&mut self, directory: Directory) {
        let context = &mut self.context;
        let phase = match directory {
            Directory::Empty(bootstrapper) => empty_directory::enter(context, bootstrapper),
            Directory::Intact(found) => Phase::IntactDirectory(StartupChecks::new(context, found)),
            Directory::Diverged(error) => context.exit(ExitReason::Storage(error)),
            Directory::Damaged { error, .. } if context.has_disputed_data => {
                context.exit(ExitReason::Storage(error))
            }
            Directory::Damaged { cluster, error } => quarantine::enter(context, cluster, error),
            Directory::Succeeded(last) => context.continue_succession(last),
            Directory::HalfQuarantined => {
                context.request_directory_change_and_reinspect(Action::Quarantine)
            }
        };
        self.enter_phase(phase);
        self.on_tick(None);
    }

    /// Switches to `phase`, abandons any round of status requests, and resets the per-phase timers.
    fn enter_phase(&mut self, phase: Phase) {
        let context = &mut self.context;
        context.next_tick_at = matches!(phase, Phase::Running(_)).then_some(context.now);
        (context.current_probe_round, context.last_probe_answer_at, context.wait_reason) =
            (None, context.now, Default::default());
        context.successor_leaderless_since = context.now;
        self.phase = phase;
    }

    /// Lets the current phase do its periodic work, which is usually to start a round of status
    /// requests. `own` is this node's status report, if the node is running.
    fn on_tick(&mut self, own: Option<Report>) {
        let context = &mut self.context;
        match (&mut self.phase, own) {
            (Phase::EmptyDirectory(_) | Phase::DamagedDirectory(_), _) => {
                context.ask_listed(context.probe_timeout())
            }
            (Phase::IntactDirectory(intact), _) => intact.ask(context),
            (Phase::Running(running), Some(own)) => running.on_tick(context, own),
            (Phase::Running(_), None) => context.schedule_tick_in(PROBE_ROUND_INTERVAL),
            (Phase::InspectingDirectory | Phase::Exited, _) => {}
        }
    }

    /// If the round of status requests is complete or has timed out, passes its answers to the
    /// current phase, which may choose a new phase. Otherwise does nothing.
    fn finish_probe_round_if_over(&mut self) {
        let context = &mut self.context;
        let is_over = |round: &mut ProbeRound| {
            round.is_over(context.now)
                || matches!(&self.phase, Phase::IntactDirectory(intact) if intact.has_heard_enough(round))
        };
        let Some(mut round) = context.current_probe_round.take_if(is_over) else { return };
        round.explain_silence(&context.host_response_times, context.now);
        context.schedule_tick_in(PROBE_ROUND_INTERVAL);
        let next = match &mut self.phase {
            Phase::EmptyDirectory(bootstrapper) => context
                .refuse_outdated(&round, None)
                .or_else(|| empty_directory::decide(context, bootstrapper.as_mut(), round)),
            Phase::IntactDirectory(intact) => intact.decide(context, &round),
            Phase::Running(running) => running.decide(context, &round),
            Phase::DamagedDirectory(error) => context
                .refuse_outdated(&round, None)
                .or_else(|| quarantine::decide(context, error, &round)),
            Phase::InspectingDirectory | Phase::Exited => None,
        };
        if let Some(next) = next {
            self.enter_phase(next);
        }
    }
}

impl Context {
    /// Schedules the next tick for `delay` from now.
    fn schedule_tick_in(&mut self, delay: Micros) {
        self.next_tick_at = Some(self.now + delay);
    }

    /// Returns whether the node should give up waiting: no other node has answered within the
    /// give-up timeout, and no answer is still expected.
    fn has_timed_out_waiting_for_peers(&self) -> bool {
        self.now >= self.last_probe_answer_at + self.startup_give_up_timeout()
            && !self.host_response_times.is_any_pending(self.now)
    }

    /// Returns how long the node waits for an answer or for a leader before it gives up.
    fn startup_give_up_timeout(&self) -> Micros {
        Micros(STARTUP_GIVE_UP_BASE_TIMEOUT.0 + 2 * self.settings.election.0)
    }

    /// Records why the node cannot proceed. Logs the reason as a warning, once, if it is still the
    /// same after `LOG_WAIT_REASON_AFTER`.
    fn log_wait_reason_if_persistent(&mut self, why: String) {
        if self.wait_reason.0 != why {
            self.wait_reason = (why, Some(self.now));
        } else if self
            .wait_reason
            .1
            .take_if(|since| self.now >= *since + LOG_WAIT_REASON_AFTER)
            .is_some()
        {
            self.actions.push(Action::Log(Warn, why));
        }
    }

    /// Emits an action that modifies the data directory, followed by a request to inspect the
    /// directory again. Returns the phase to enter.
    fn request_directory_change_and_reinspect(&mut self, change: Action) -> Phase {
        self.actions.extend([change, Action::Inspect]);
        Phase::InspectingDirectory
    }

    /// Tells the driver to end the process. Returns the phase to enter.
    fn exit(&mut self, why: ExitReason) -> Phase {
        self.actions.push(Action::Exit(why));
        Phase::Exited
    }
}
