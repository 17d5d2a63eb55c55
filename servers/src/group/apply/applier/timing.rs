//! Times entries, so that [admission](crate::group::admission) knows what commands cost.

use messages::Entry;
use states::Time;

use super::items::items_of;
use super::{Applier, Progress};
use crate::group::admission::costs::{Costs, kind_of};
use crate::machine::StateMachine;

impl<M: StateMachine> Applier<M> {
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
                // A quick refusal says nothing about what a script costs when it runs. Other commands
                // count, or a full store would admit their refusals only one at a time.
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
