//! Passes writes through the gates of [admission](crate::group::admission).

use messages::{LogIndex, Operation};
use states::{Micros, RequestId, Role, Time};

use super::Server;
use crate::group::admission::costs::{Costs, Lane, Stopwatch, WriteCost, kind_of};
use crate::group::admission::{self, Overload};
use crate::group::api::{Outcome, Token};
use crate::group::requests::pending::{Grouping, Request, Requester};
use crate::group::requests::proposals::refused;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Lets the server measure how long entries take. Without a stopwatch, every write counts as
    /// light.
    pub fn set_stopwatch(&mut self, stopwatch: Stopwatch) {
        self.applier.costs = Some(Costs::new(stopwatch, self.work_budget()));
    }

    fn work_budget(&self) -> Micros {
        admission::budget(self.settings.client_timeout)
    }

    fn estimate(&self, id: RequestId) -> WriteCost {
        let Some(costs) = &self.applier.costs else { return WriteCost::NONE };
        let request = &self.requests.pending[id];
        let machine = &self.applier.machine;
        let commands = || request.operations.iter().filter_map(Operation::command);
        let kinds = commands().map(|command| kind_of(machine, command));
        let mut work = costs.estimate(kinds, request.grouping == Grouping::Shared);
        if work.lane == Lane::Unknown
            && commands().any(|command| machine.scheduling().runs_script(command))
        {
            work.lane = Lane::UnknownScript;
        }
        work
    }

    /// Admits a new write of this node's client, or makes it wait.
    pub(super) fn admit_from_client(&mut self, id: RequestId) {
        let work = self.estimate(id);
        if work.lane != Lane::Light && self.requests.pending[id].grouping == Grouping::Shared {
            // The batch could be far above the budget, and would hold up its light commands.
            return self.split(id, Vec::new());
        }
        let is_open = self.admission.of_clients.is_open(work.lane);
        self.admit_from_client_if(is_open, id, work);
    }

    fn admit_from_client_if(&mut self, is_admitted: bool, id: RequestId, work: WriteCost) {
        self.requests.pending.set_held(id, !is_admitted);
        if is_admitted {
            self.admission.of_clients.charge(work);
            self.requests.pending.set_admitted(id, work);
        } else {
            self.admission.of_clients.enqueue(work.lane, id);
        }
    }

    /// Returns the estimate for a write that this leader may append now. Otherwise makes it wait, or
    /// refuses it.
    pub(super) fn admit_to_log(&mut self, id: RequestId) -> Option<WriteCost> {
        // Full disks also hold up the entries before this one. Raft's refusal names that cause.
        if self.admission.oldest_unapplied().is_some()
            && self.state().lacks_space_for_commands(self.replica())
        {
            return Some(WriteCost::NONE);
        }
        let request = &self.requests.pending[id];
        if matches!(request.requester, Requester::Peer { .. }) && self.is_replication_behind() {
            // A queued write would still use the network after its client had given up.
            self.admission.last_overload = Some((self.now, Overload::Replicating));
            self.reply(id, Outcome::Busy);
            return None;
        }
        let work = request.admitted.unwrap_or_else(|| self.estimate(id));
        if let Requester::Peer { copy, .. } = request.requester
            && !self.peers.revokes_writes(copy.node)
        {
            // In a queue, the write could be passed by the next one of the same client.
            if self.is_log_backlogged() {
                self.reply(id, Outcome::Busy);
                return None;
            }
            return Some(work);
        }
        let is_open = self.admission.of_log.is_open(work.lane) && !self.is_log_backlogged();
        self.admit_to_log_if(is_open, id, work)
    }

    fn admit_to_log_if(
        &mut self,
        is_admitted: bool,
        id: RequestId,
        work: WriteCost,
    ) -> Option<WriteCost> {
        self.requests.pending.set_held(id, !is_admitted);
        if !is_admitted {
            self.admission.of_log.enqueue(work.lane, id);
        }
        is_admitted.then_some(work)
    }

    /// Returns whether the node that forwarded a write has revoked it. Its client's next write may
    /// then be in the log already.
    pub(super) fn is_revoked(&self, request: &Request) -> bool {
        let Requester::Peer { copy, origin: Some(origin), .. } = request.requester else {
            return false;
        };
        self.peers.is_revoked(&origin, copy.number)
    }

    /// Returns whether an entry has outlasted the client timeout. A new one would do so too, whether
    /// an estimate was wrong or replication is slow.
    fn is_log_backlogged(&self) -> bool {
        let oldest = self.admission.oldest_unapplied();
        oldest.is_some_and(|appended| self.now > appended + self.settings.client_timeout)
    }

    fn is_replication_behind(&self) -> bool {
        self.is_log_backlogged()
            && !self.has_entries_to_apply()
            && self.now >= self.requests.no_timeout_until
    }

    /// Admits the waiting writes for which there is room by now. Their estimates may have changed.
    pub(super) fn admit_waiting_writes(&mut self) {
        let prefers_newest = self.now < self.admission.prefers_newest_until;
        while let Some(id) = self.admission.of_clients.dequeue(prefers_newest) {
            if self.requests.pending.get(id).is_some() {
                let work = self.estimate(id);
                self.admit_from_client_if(self.admission.of_clients.has_room(work.lane), id, work);
            }
        }
        while !self.is_log_backlogged()
            && let Some(id) = self.admission.of_log.dequeue(false)
        {
            if self.requests.pending.get(id).is_some() {
                let work = self.estimate(id);
                let has_room = self.admission.of_log.has_room(work.lane);
                if let Some(work) = self.admit_to_log_if(has_room, id, work) {
                    self.submit_admitted(id, Some(work));
                }
            }
        }
    }

    /// Empties the leader's gate, because the leader or the term has changed.
    pub(super) fn reset_log_admission(&mut self) {
        self.admission.on_applied(LogIndex(u64::MAX));
        for (_, id) in Vec::from_iter(self.admission.of_log.waiting()) {
            if self.requests.pending.get(id).is_some() {
                self.requests.pending.set_held(id, false);
                self.redispatch_or_reject_unappended(id);
            }
        }
        self.admission.of_log.retain(|_| false);
    }

    /// Lets the followers apply slow entries while the leader does. Otherwise they would begin only
    /// when the next entries arrive, and acknowledge those late, which halves the throughput.
    pub(super) fn announce_slow_commits(&mut self) {
        if self.admission.of_log.has_much_work() {
            self.raft.announce_commit();
        }
    }

    /// Tells the estimates whether writes of unknown kinds wait. Called before entries are applied.
    pub(super) fn note_waiting_unknown(&mut self) {
        let gates = [&self.admission.of_clients, &self.admission.of_log];
        let has_waiting =
            Lane::UNKNOWN.into_iter().any(|lane| gates.iter().any(|it| it.has_waiting_in(lane)));
        if let Some(costs) = &mut self.applier.costs {
            costs.set_waiting_unknown(has_waiting, self.now);
        }
    }

    /// Releases the admission budget of the entries that have been applied.
    pub(super) fn release_applied_work(&mut self) {
        let has_applied = self.admission.on_applied(self.applier.applied());
        self.requests.place_again |= has_applied && self.admission.of_log.has_waiting();
    }

    /// Refuses the writes that overload has delayed, and whose clients have left meanwhile. The driver
    /// calls this before each turn, and `has_left` tells whether nobody waits for a batch's outcome.
    pub fn discard_abandoned_writes(&mut self, has_left: impl Fn(Token) -> bool) {
        let gates = [&self.admission.of_clients, &self.admission.of_log];
        if !gates.iter().any(|gate| gate.has_waiting()) || self.now < self.admission.next_sweep {
            return;
        }
        let mut abandoned = Vec::new();
        let mut overload = None;
        for (lane, id) in gates.into_iter().flat_map(|gate| gate.waiting()) {
            let Some(request) = self.requests.pending.get(id) else { continue };
            let is_delayed = self.now >= request.arrived + self.work_budget();
            let Some(reason) = self.overload_in(lane).filter(|_| is_delayed) else { continue };
            overload = Some((self.now, reason));
            if matches!(request.requester, Requester::Client(token) if has_left(token)) {
                abandoned.push(id);
            }
        }
        for id in abandoned {
            self.on_client_gave_up();
            self.reply(id, refused(&self.requests.pending[id], Outcome::Busy));
        }
        let is_pending = |id| self.requests.pending.get(id).is_some();
        self.admission.of_clients.retain(is_pending);
        self.admission.of_log.retain(is_pending);
        self.admission.last_overload = overload.or(self.admission.last_overload);
        self.admission.next_sweep = self.now + Micros(self.work_budget().0 / 4);
    }

    /// Lets the newest waiting writes go first for a while. In arrival order, each would be applied
    /// just as its client gives up on it.
    pub(super) fn on_client_gave_up(&mut self) {
        self.admission.prefers_newest_until = self.now + self.settings.client_timeout;
    }

    fn overload_in(&self, lane: Lane) -> Option<Overload> {
        self.requests.led_by?;
        if self.is_replication_behind() {
            return Some(Overload::Replicating);
        }
        let is_overloaded = self.applier.costs.as_ref().is_some_and(|it| it.is_overloaded(lane));
        (is_overloaded || self.is_log_backlogged()).then_some(Overload::Applying)
    }

    /// Returns why writes have lately had to wait outside the log, if they have.
    pub fn overload(&self) -> Option<Overload> {
        let (at, reason): (Time, Overload) = self.admission.last_overload?;
        let is_current = reason == Overload::Applying || self.state().role() == Role::Leader;
        (is_current && self.now < at + self.settings.client_timeout).then_some(reason)
    }
}
