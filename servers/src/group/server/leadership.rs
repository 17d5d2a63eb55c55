//! Gathers the facts from which [`choose`](crate::group::leadership::choice::choose) decides who
//! should lead, and carries out its choice. The server begins no other transfer by itself.

use messages::health::Handicap;
use messages::outcomes::Fitness;
use messages::{Content, Level, NodeId};
use states::Role;

use super::Server;
use crate::group::admin::requests::Order;
use crate::group::health::member_health::Integrity;
use crate::group::leadership::choice::{Choice, Contender, Drawback};
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Updates the facts about this node, and transfers leadership if a better node could lead. It
    /// must come before requests are dispatched, so that a new leader which should give way to an
    /// older version appends none.
    pub(super) fn advance_leadership(&mut self) {
        let disk = self.leadership.slow_disk.input(self.now, &self.raft.replica);
        self.step(disk);
        let (is_throttled, lacks) =
            (self.snapshots.is_apply_paused_for_memory, self.lacks_snapshots());
        self.leadership.observe_snapshots(is_throttled, lacks, self.now);
        let faster = self.leadership.trials.advance(&self.raft, self.now);
        if faster.is_some() {
            self.leadership.observe_slow_links(self.now);
        }
        self.send_trial_messages();
        let handicap = self.leadership.handicap(self.now);
        if std::mem::replace(&mut self.leadership.reported_handicap, handicap) != handicap {
            self.health.digests.repeat_report();
            self.bookkeeping_schedule.interrupt();
        }
        self.compare_client_access();
        self.leadership.offers.forget_old(&self.raft, self.now);
        self.leadership.must_step_down =
            handicap == Handicap::HeldUp && self.has_only_cut_off_successors();
        if self.transfer_if_outranked(faster.as_deref()) {
            self.step_admin_requests();
        }
        self.offer_to_lead();
    }

    /// Begins a transfer if one is due, and returns whether it has. `faster` are the voters to which
    /// this leader has just lost its link trials.
    pub(super) fn transfer_if_outranked(&mut self, faster: Option<&[NodeId]>) -> bool {
        let Choice::Transfer(to, reason) = self.choose_leader(faster) else { return false };
        self.leadership.on_transfer(self.replica().term(), to, reason, self.now);
        let (requests, timeout) = (&mut self.admin.requests, self.settings.client_timeout);
        match reason {
            // The successor may never catch up over these links.
            Drawback::SlowLinks => requests.add_resignation(to, self.now, timeout),
            _ => drop(requests.add(Order::HandOver(Some(to)), self.now, timeout)),
        }
        true
    }

    /// Returns whether this node should begin a transfer now.
    pub(super) fn choose_leader(&self, faster: Option<&[NodeId]>) -> Choice {
        let (state, replica) = (self.state(), self.replica());
        if state.role() != Role::Leader || self.admin.requests.has_transfer() {
            return Choice::Stay;
        }
        // In a dispute, the other node is about to restart as well.
        let is_stopping = self.admin.is_retiring && !self.health.own.awaits_rebuild();
        let fault = (self.leadership.present_fault())
            .max(is_stopping.then_some(Drawback::Stopping))
            .max(faster.map(|_| Drawback::SlowLinks))
            .max(self.refuses_clients(replica.id).then_some(Drawback::RefusesClients));
        let leader = Contender {
            id: replica.id,
            fault,
            versions_ahead: self.versions_ahead(self.settings.version),
            priority: self.settings.priority,
            has_offered_steadily: true,
            matched: replica.log().last().index,
        };
        // This runs in every turn, and nearly always nobody can rank higher.
        if fault.is_none() && leader.versions_ahead == 0 && !self.leadership.offers.has_higher() {
            return Choice::Stay;
        }
        let eligible =
            self.roster().data_voters().filter(|it| state.is_eligible_successor(replica, *it));
        let others = Vec::from_iter(eligible.filter_map(|voter| self.contender(voter, faster)));
        self.leadership.choose(replica.term(), &leader, &others, self.now)
    }

    /// Returns what this leader knows about another voter.
    fn contender(&self, id: NodeId, faster: Option<&[NodeId]>) -> Option<Contender> {
        let (vitals, report) = (self.vitals_of(id)?, self.peers.current_report(id));
        // A new leader has not had the time to see who keeps up.
        let answers = vitals.health().is_ok()
            || (self.outcomes.exchange.has_answered(id) && !self.has_led_for_a_timeout());
        let is_ready = answers && report.is_none_or(|it| it.fitness == Fitness::Fit);
        let reported = report.and_then(|it| Drawback::of(it.handicap));
        let handicap = match faster {
            None => reported,
            Some(faster) if !faster.contains(&id) => reported.max(Some(Drawback::SlowLinks)),
            // The trials have just shown that its links have recovered.
            Some(_) => reported.filter(|it| *it != Drawback::SlowLinks),
        };
        let fault = handicap
            .max((!vitals.is_intact).then_some(Drawback::Damaged))
            .max((!is_ready).then_some(Drawback::NotReady))
            .max(self.refuses_clients(id).then_some(Drawback::RefusesClients));
        let (priority, has_offered_steadily) = self.leadership.offers.of(id, &self.raft);
        let version = report.map_or(self.settings.version, |it| it.application_version);
        Some(Contender {
            id,
            fault,
            versions_ahead: self.versions_ahead(version),
            priority,
            has_offered_steadily,
            matched: self.state().match_index(id)?,
        })
    }

    fn offer_to_lead(&mut self) {
        let is_fit = !self.admin.is_retiring
            && !self.refuses_clients(self.replica().id)
            && !self.replica().is_witness()
            && self.applier.is_trusted()
            && self.integrity() == Integrity::Intact
            && !self.replica().is_in_election_backoff(self.now)
            && self.leadership.reported_handicap == Handicap::None;
        if let Some(leader) =
            self.leadership.offers.make(self.now, &self.raft, self.applier.applied(), is_fit)
        {
            self.send(leader, Content::OfferToLeadWithPriority(self.settings.priority));
        }
    }

    /// Returns whether this node leads and no transfer can succeed, but a data voter is running that
    /// it cannot reach. That voter can be elected with a witness's vote once the leader has stepped
    /// down.
    fn has_only_cut_off_successors(&self) -> bool {
        let others = || self.roster().data_voters().filter(|voter| *voter != self.replica().id);
        self.health.led_since.is_some()
            && others().any(|voter| self.is_cut_off(voter))
            && others().all(|voter| self.is_healthy(voter) != Some(true))
    }

    pub(super) fn send_trial_messages(&mut self) {
        for (to, message) in self.leadership.trials.take_messages() {
            if self.replica().log().level() >= Level::FOURTEENTH {
                self.send(to, Content::LinkTrial(message));
            }
        }
    }

    /// Returns the leader if the requests that this node forwards to it keep timing out.
    pub(crate) fn unresponsive_leader(&self) -> Option<NodeId> {
        let leader = self.state().leader(self.replica());
        leader.filter(|_| self.leadership.trials.forwards_time_out(self.now))
    }
}
