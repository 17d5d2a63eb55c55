//! The batches that a workload submits from inside the nodes. They are checked like those of
//! clients, and have the numbers after theirs.

use messages::Operation;
use servers::group::api::Outcome;
use states::Time;

use crate::checks::Violation;
use crate::clients::{PendingBatch, check_outcome};
use crate::random::Chance;
use crate::recording_machine::RecordedReply;
use crate::workload::{Inside, Workload};
use crate::world::World;

impl<W: Workload> World<W> {
    pub(crate) fn run_internal_clients(&mut self, node: usize) -> Result<(), Violation> {
        let own = &self.nodes[node];
        let Some(server) = own.server().filter(|_| own.is_awake()) else { return Ok(()) };
        let inside = Inside {
            node: (node, own.start_count()),
            server,
            now: Time(own.clock(self.now)),
            is_asked: self.asking,
            chance: Chance(&mut self.random),
        };
        for (tag, mut batch) in self.clients.workload.inside(inside)? {
            for operation in &mut batch.operations {
                if let Operation::Command(command) = operation {
                    *command = self.clients.assign_number(command);
                }
            }
            let client = self.conditions.clients + tag as usize;
            let asked = PendingBatch {
                operations: batch.operations.clone(),
                stale: batch.stale.is_some(),
                floor: if batch.stale.is_some() {
                    0
                } else {
                    self.checks.committed_command_count()
                },
                moment: 0,
            };
            self.own_batches.insert(client, asked);
            self.nodes[node].submit_batch(client, batch);
            self.wake(node);
        }
        Ok(())
    }

    pub(crate) fn on_own_outcome(
        &mut self,
        client: usize,
        asked: &PendingBatch,
        mut outcome: Outcome,
    ) -> Result<(), Violation> {
        check_outcome(asked, &outcome, &mut self.checks)?;
        if let Outcome::Done { replies, .. } = &mut outcome {
            *replies =
                replies.iter().filter_map(RecordedReply::decode).map(|shown| shown.own).collect();
        }
        self.own_outcomes += 1;
        self.clients.workload.on_own_outcome((client - self.conditions.clients) as u64, outcome)
    }
}
