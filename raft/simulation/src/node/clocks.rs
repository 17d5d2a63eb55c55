//! A simulated node's clocks, and the pauses that may stop them.

use rand::RngExt;
use servers::machine::StateMachine;
use servers::node::turn::Moment;
use states::random::SplitMix64;
use states::{Micros, Time};

use super::Node;
use super::driver_io::moment;

/// A time during which a node takes no turns.
pub(super) struct Pause {
    /// The node's clock when the pause began.
    began: u64,
    /// The simulated time at which the node's clock stopped, if it did.
    frozen: Option<u64>,
    /// Whether frames that arrive are lost.
    pub(super) deaf: bool,
}

impl<M: StateMachine> Node<M> {
    /// Returns the node's clock at this simulated time.
    pub fn clock(&self, now: u64) -> u64 {
        let frozen = self.paused.as_ref().and_then(|pause| pause.frozen);
        let passed = frozen.unwrap_or(now) - self.behind;
        passed + passed * u64::from(self.drift) / 10_000
    }

    /// Returns the simulated time at which the node's clock shows `time`.
    pub fn world_time(&self, time: Time) -> u64 {
        self.behind + time.0.saturating_mul(10_000) / (10_000 + u64::from(self.drift))
    }

    /// Returns a simulated time that lies at least this span in the past by the node's clock, even
    /// if that clock was frozen meanwhile.
    pub fn time_before(&self, now: u64, span: Micros) -> u64 {
        let then = self.clock(now).saturating_sub(span.0);
        self.world_time(Time(then)).saturating_sub(self.behind)
    }

    /// Returns what the node's clocks show at the simulated time `now`.
    pub fn moment(&self, now: u64) -> Moment {
        moment(self.clock(now), self.wall)
    }

    /// Stops the node's turns and syncs. What arrives waits, or is lost if `deaf`. `frozen` stops
    /// its clock, too.
    pub fn pause(&mut self, now: u64, frozen: bool, deaf: bool) {
        if self.is_up() && self.paused.is_none() {
            let began = self.clock(now);
            self.paused = Some(Pause { began, frozen: frozen.then_some(now), deaf });
        }
    }

    /// Records that a keep-alive message was sent for the paused node.
    pub(crate) fn note_sign_of_life(&mut self) {
        self.up.iter_mut().for_each(|up| up.was_busy = true);
    }

    /// Ends a pause. Returns false if the node was not paused.
    pub fn resume(&mut self, now: u64) -> bool {
        let Some(pause) = self.paused.take() else { return false };
        self.behind += pause.frozen.map_or(0, |frozen| now - frozen);
        self.woken = Some(pause.began);
        true
    }

    /// Sets its wall clock wrong by up to an hour.
    pub fn skew_wall_clock(&mut self, random: &mut SplitMix64) {
        self.wall = random.random_range(-3_600_000_000..3_600_000_000);
    }

    /// Corrects its wall clock, or sets it wrong by up to a day.
    pub fn toggle_wall_clock_skew(&mut self, random: &mut SplitMix64) {
        const DAY: i64 = 86_400_000_000;
        self.wall = if self.wall == 0 { random.random_range(-DAY..DAY) } else { 0 };
    }
}
