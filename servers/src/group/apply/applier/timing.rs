//! Times entries, so that [admission](crate::group::admission) knows what commands cost.

use messages::{Entry, Operation};
use states::Time;

use super::items::items_of;
use super::{Applier, Progress};
use crate::group::admission::costs::{Costs, Lane, SMALL_COMMAND_BYTES, WriteCost, kind_of};
use crate::group::requests::pending::{Grouping, Request};
use crate::machine::StateMachine;

impl<M: StateMachine> Applier<M> {
    /// Estimates how long a write will take to apply, and chooses its lane.
    pub(in crate::group) fn estimate(&self, request: &Request) -> WriteCost {
        let Some(costs) = &self.costs else { return WriteCost::NONE };
        let commands = || request.operations.iter().filter_map(Operation::command);
        let is_shared = request.grouping == Grouping::Shared;
        let cost = costs.estimate(commands().map(|it| kind_of(&self.machine, it)), is_shared);
        let lane = match cost.lane {
            Lane::Light if !is_shared && request.bytes >= SMALL_COMMAND_BYTES => Lane::Large,
            Lane::Unknown if commands().any(|it| self.machine.scheduling().runs_script(it)) => {
                Lane::UnknownScript
            }
            lane => lane,
        };
        WriteCost { lane, ..cost }
    }

    pub(super) fn read_stopwatch(&self) -> Time {
        self.costs.as_ref().map_or(Time(0), Costs::now)
    }

    /// Adds the time since `begun` to the entry's total. If the entry is `done`, updates the cost
    /// estimates of its commands.
    pub(super) fn record_time(&mut self, entry: &Entry, begun: Time, done: Option<&Progress>) {
        let Some(costs) = &mut self.costs else { return };
        let mut took = costs.now() - begun;
        match (done, &mut self.progress) {
            (Some(done), _) if done.items > 0 => {
                took.0 += done.took.0;
                // A refusal that took long is still a cost.
                let skipped = if costs.is_light(took) { &done.refused[..] } else { &[] };
                let items = items_of(entry).iter().enumerate();
                let commands = items
                    .filter(|(place, _)| skipped.binary_search(place).is_err())
                    .filter_map(|(_, item)| item.command());
                costs.record(commands.map(|command| kind_of(&self.machine, command)), took);
            }
            (None, Some(progress)) => progress.took.0 += took.0,
            _ => {}
        }
    }
}
