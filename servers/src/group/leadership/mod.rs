//! Lets the best voter lead.
//!
//! [`choice`] decides, from facts about each voter. `contenders` gathers those facts, and
//! [`slow_disk`], `apply_lag`, `link_trials` and `priority` detect some of them. A node tells the others its own [`Handicap`], so
//! that every leader ranks the voters alike.

mod apply_lag;
pub mod choice;
pub(super) mod contenders;
pub(super) mod link_trials;
pub(super) mod priority;
pub mod slow_disk;

use messages::health::Handicap;
use messages::{Content, Level, NodeId, Term};
use states::{Micros, Time};

use self::apply_lag::ApplyLag;
use self::choice::{Attempts, Drawback};
use self::link_trials::LinkTrials;
use self::priority::Offers;
use self::slow_disk::SlowDisk;
use crate::group::health::assessment::Assessment;
use crate::group::outbox::Outbox;
use crate::group::settings::ServerSettings;
use crate::group::view::ClusterView;
use crate::os::log::{info, warn};

/// How long a node reports slow links after it has lost its trials. Only a leader holds any, so it
/// cannot find out sooner that they have recovered.
const SLOW_LINKS_MEMORY: Micros = Micros(60_000_000);

/// What a node remembers in order to decide who should lead.
pub(super) struct LeadershipTables {
    pub offers: Offers,
    pub slow_disk: SlowDisk,
    pub apply_lag: ApplyLag,
    pub trials: LinkTrials,
    /// The handicap in this node's health reports.
    reported_handicap: Handicap,
    /// This leader cannot serve writes, and does not reach the only nodes that could take over.
    must_step_down: bool,
    max_busy: Micros,
    /// Since when backpressure has kept this node from applying entries, if it does.
    throttled_since: Option<Time>,
    is_held_up: bool,
    has_slow_links_until: Time,
    attempts: (Term, Attempts),
}

impl LeadershipTables {
    pub fn new(settings: &ServerSettings) -> LeadershipTables {
        LeadershipTables {
            offers: Offers::new(settings.priority),
            slow_disk: SlowDisk::default(),
            apply_lag: ApplyLag::default(),
            trials: LinkTrials::new(settings),
            reported_handicap: Handicap::None,
            must_step_down: false,
            max_busy: settings.max_busy,
            throttled_since: None,
            is_held_up: false,
            has_slow_links_until: Time(0),
            attempts: Default::default(),
        }
    }

    /// Notes whether this node waits for a snapshot before it applies entries, and whether its
    /// snapshots have failed for so long that it refuses writes.
    pub fn observe_snapshots(&mut self, is_throttled: bool, lacks_snapshots: bool, now: Time) {
        self.throttled_since = is_throttled.then(|| self.throttled_since.unwrap_or(now));
        self.is_held_up = lacks_snapshots
            || self.throttled_since.is_some_and(|since| now > since + self.max_busy);
    }

    /// Advances the link trials. If this leader has lost them, returns the voters whose links are
    /// much faster.
    #[inline]
    pub fn advance_trials(
        &mut self,
        view: ClusterView,
        outbox: &mut Outbox,
    ) -> Option<Vec<NodeId>> {
        let faster = self.trials.advance(view.raft, view.now);
        if faster.is_some() {
            self.has_slow_links_until = view.now + SLOW_LINKS_MEMORY;
        }
        self.send_trial_messages(view, outbox);
        faster
    }

    pub fn send_trial_messages(&mut self, view: ClusterView, outbox: &mut Outbox) {
        for (to, message) in self.trials.take_messages() {
            if view.replica().log().level() >= Level::FOURTEENTH {
                outbox.send(to, Content::LinkTrial(message));
            }
        }
    }

    /// Returns the leader if the requests that this node forwards to it keep timing out.
    pub fn unresponsive_leader(&self, view: ClusterView) -> Option<NodeId> {
        let leader = view.state().leader(view.replica());
        leader.filter(|_| self.trials.forwards_time_out(view.now))
    }

    /// Updates the handicap that this node reports. Returns whether it has changed.
    pub fn update_handicap(&mut self, now: Time) -> bool {
        let handicap = self.handicap(now);
        std::mem::replace(&mut self.reported_handicap, handicap) != handicap
    }

    pub fn reported_handicap(&self) -> Handicap {
        self.reported_handicap
    }

    /// Finds out whether this node must step down, although no transfer can succeed.
    #[inline]
    pub fn update_step_down(&mut self, members: Assessment) {
        self.must_step_down = self.is_held_up && contenders::has_only_cut_off_successors(members);
    }

    pub fn must_step_down(&self) -> bool {
        self.must_step_down
    }

    /// Returns what the others should hold against this node. A slow disk or link counts for a
    /// while after it was last seen, or one that comes and goes would move the leadership each time.
    fn handicap(&self, now: Time) -> Handicap {
        match () {
            () if self.is_held_up => Handicap::HeldUp,
            () if now < self.has_slow_links_until => Handicap::SlowLinks,
            () if self.apply_lag.is_behind() => Handicap::Behind,
            () if self.slow_disk.is_in_doubt() => Handicap::SlowDisk,
            () => Handicap::None,
        }
    }

    /// Returns the gravest fault of the disk, the snapshots or the state that this node has right now.
    fn present_fault(&self) -> Option<Drawback> {
        let slow_disk = self.slow_disk.lags().then_some(Drawback::SlowDisk);
        let behind = self.apply_lag.is_behind().then_some(Drawback::NotReady);
        self.is_held_up.then_some(Drawback::HeldUp).or(behind).or(slow_disk)
    }

    /// Records and logs that a transfer begins.
    pub fn on_transfer(&mut self, term: Term, to: NodeId, reason: Drawback, now: Time) {
        if self.attempts.0 != term {
            self.attempts = (term, Attempts::default());
        }
        self.attempts.1.record(to, reason, now);
        match reason {
            Drawback::LowerPriority => info!("giving way to a node with a higher priority"),
            Drawback::NewerVersion => info!("giving way to a node that runs an older version"),
            Drawback::NotReady => info!("giving way to a node that has applied more of the log"),
            Drawback::SlowLinks => warn!(
                "giving up leadership, because writes time out and the links between the other nodes \
                 are much faster: check the speed and the MTU of this host's links"
            ),
            _ => {} // the fault has a message of its own
        }
    }
}
