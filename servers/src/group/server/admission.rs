//! Passes writes through the gates of [admission](crate::group::admission).

use states::RequestId;

use super::Server;
use crate::group::admission::costs::{Costs, Lane, Stopwatch, WriteCost};
use crate::group::admission::{self, Overload};
use crate::group::api::{Outcome, Token};
use crate::group::requests::pending::{Grouping, Requester};
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Lets the server measure how long entries take. Without a stopwatch, every write counts as
    /// light.
    pub fn set_stopwatch(&mut self, stopwatch: Stopwatch) {
        let budget = admission::budget(self.settings.client_timeout);
        self.applier.costs = Some(Costs::new(stopwatch, budget));
    }

    /// Admits a new write of this node's client, or makes it wait.
    pub(super) fn admit_from_client(&mut self, id: RequestId) {
        let request = &self.requests.pending[id];
        let work = self.applier.estimate(request);
        let budget = admission::budget(self.settings.client_timeout);
        let is_light = work.lane == Lane::Light && work.nanos / 1_000 <= budget.0 / 2;
        if !is_light && request.grouping == Grouping::Shared {
            // The batch could be far above the budget, and would hold up its light commands.
            return self.split(id, Vec::new());
        }
        self.admission.on_write(&mut self.requests.pending, id, work, self.now);
    }

    /// Returns the estimate for a write that this leader may append now. Otherwise makes it wait, or
    /// refuses it.
    pub(super) fn admit_to_log(&mut self, id: RequestId) -> Option<WriteCost> {
        // Full disks also hold up the entries before this one. Raft's refusal names that cause.
        if self.admission.has_unapplied() && self.state().lacks_space_for_commands(self.replica()) {
            return Some(WriteCost::NONE);
        }
        let request = &self.requests.pending[id];
        let work = request.admitted.unwrap_or_else(|| self.applier.estimate(request));
        if let Requester::Peer { copy, .. } = request.requester {
            // Otherwise a write in the queue could be passed by the next one of the same client.
            let may_wait = self.peers.revokes_writes(copy.node);
            // A queued write would still use the network after its client had given up.
            let is_behind = self.is_replication_behind();
            if is_behind {
                self.admission.record_overload(Overload::Replicating, self.now);
            }
            if is_behind || (!may_wait && self.admission.is_log_backlogged(self.now)) {
                self.reply(id, Outcome::Busy);
                return None;
            }
            if !may_wait {
                return Some(work);
            }
        }
        let requests = &mut self.requests.pending;
        self.admission.admits_to_log(requests, id, work.lane, self.now).then_some(work)
    }

    fn is_replication_behind(&self) -> bool {
        self.admission.is_log_backlogged(self.now)
            && !self.has_entries_to_apply()
            && self.now >= self.requests.no_timeout_until
    }

    /// Admits the waiting writes for which there is room by now.
    pub(super) fn admit_waiting_writes(&mut self) {
        let (requests, applier, now) = (&mut self.requests.pending, &self.applier, self.now);
        self.admission.admit_waiting_clients(requests, |it| applier.estimate(it), now);
        while let Some((id, work)) = self.admission.next_for_log(
            &mut self.requests.pending,
            |it| self.applier.estimate(it),
            now,
        ) {
            self.submit_admitted(id, Some(work));
        }
    }

    /// Finds out whether writes wait for long, and whose clients have left meanwhile. The driver calls
    /// this before each turn, and `has_left` tells whether nobody waits for a batch's outcome.
    pub fn check_waiting_writes(&mut self, has_left: impl Fn(Token) -> bool) {
        if self.admission.is_sweep_due(self.now)
            && let Some(reason) =
                self.admission.sweep(&mut self.requests.pending, has_left, self.now)
            && self.has_active_leader()
        {
            let reason = if self.is_replication_behind() { Overload::Replicating } else { reason };
            self.admission.record_overload(reason, self.now);
        }
    }

    /// Returns why writes have lately had to wait outside the log, if they have. Without a leader,
    /// they wait for another reason.
    pub fn overload(&self) -> Option<Overload> {
        self.admission.overload(self.now).filter(|_| self.has_active_leader())
    }
}
