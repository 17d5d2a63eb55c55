//! Turns what a node knows into the [`Contender`]s among which [`choose`] decides.

use messages::NodeId;
use messages::health::Handicap;
use messages::outcomes::Fitness;

use super::LeadershipTables;
use super::choice::{Attempts, Choice, Contender, Drawback, choose};
use crate::group::deploys::Deploys;
use crate::group::health::assessment::Assessment;
use crate::group::integrity::local_state::Integrity;

/// What the other parts of a server know that matters for who should lead.
pub(crate) struct LeadershipFacts<'a> {
    pub members: Assessment<'a>,
    pub(in crate::group) deploys: &'a Deploys,
    /// The application's version that is in force.
    pub version: u32,
    /// This node's state is known to be the recorded one.
    pub is_trusted: bool,
    /// This node is about to stop.
    pub is_retiring: bool,
}

impl LeadershipFacts<'_> {
    /// Returns by how many versions a program is ahead of the one in force, if that matters for who
    /// should lead.
    fn versions_ahead(&self, version: u32) -> u32 {
        let ahead = version.saturating_sub(self.version);
        if ahead > 0 && self.members.view.records_outcomes() { ahead } else { 0 }
    }
}

impl LeadershipTables {
    /// Decides whether this leader should begin a transfer now. `faster` are the voters to which it
    /// has just lost its link trials.
    pub fn choose(&self, facts: &LeadershipFacts, faster: Option<&[NodeId]>) -> Choice {
        let view = facts.members.view;
        let (state, replica) = (view.state(), view.replica());

        // In a dispute, the other node is about to restart as well.
        let is_stopping = facts.is_retiring && !facts.members.own.awaits_rebuild();
        let fault = (self.present_fault())
            .max(is_stopping.then_some(Drawback::Stopping))
            .max(faster.map(|_| Drawback::SlowLinks))
            .max(facts.members.refuses_clients(replica.id).then_some(Drawback::RefusesClients));
        let leader = Contender {
            id: replica.id,
            fault,
            versions_ahead: facts.versions_ahead(view.settings.version),
            priority: view.settings.priority,
            has_offered_steadily: true,
            matched: replica.log().last().index,
        };
        // This runs in every turn, and nearly always nobody can rank higher.
        if fault.is_none() && leader.versions_ahead == 0 && !self.offers.has_higher() {
            return Choice::Stay;
        }
        let roster = view.roster();
        let eligible = roster.data_voters().filter(|it| state.is_eligible_successor(replica, *it));
        let others =
            Vec::from_iter(eligible.filter_map(|voter| self.contender(facts, voter, faster)));
        match &self.attempts {
            (term, attempts) if *term == replica.term() => {
                choose(&leader, &others, attempts, view.now)
            }
            _ => choose(&leader, &others, &Attempts::default(), view.now),
        }
    }

    /// Returns what this leader knows about another voter.
    fn contender(
        &self,
        facts: &LeadershipFacts,
        id: NodeId,
        faster: Option<&[NodeId]>,
    ) -> Option<Contender> {
        let view = facts.members.view;
        let (vitals, report) = (facts.members.vitals_of(id)?, view.peers.current_report(id));
        // A new leader has not had the time to see who keeps up.
        let answers = vitals.health().is_ok()
            || (facts.deploys.has_records_of(id) && !view.has_led_for_a_timeout());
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
            .max(facts.members.refuses_clients(id).then_some(Drawback::RefusesClients));
        let (priority, has_offered_steadily) = self.offers.of(id, view.raft);
        let version = report.map_or(view.settings.version, |it| it.application_version);
        Some(Contender {
            id,
            fault,
            versions_ahead: facts.versions_ahead(version),
            priority,
            has_offered_steadily,
            matched: view.state().match_index(id)?,
        })
    }

    /// Returns whether this node would be a good leader, as far as it knows itself.
    pub fn is_fit_to_offer(&self, facts: &LeadershipFacts) -> bool {
        let (view, replica) = (facts.members.view, facts.members.view.replica());
        !facts.is_retiring
            && !facts.members.refuses_clients(replica.id)
            && !replica.is_witness()
            && facts.is_trusted
            && facts.members.own.integrity() == Integrity::Intact
            && !replica.is_in_election_backoff(view.now)
            && self.reported_handicap == Handicap::None
    }
}

/// Returns whether this node leads and no transfer can succeed, but a data voter is running that
/// it cannot reach. That voter can be elected with a witness's vote once the leader has stepped
/// down.
pub(super) fn has_only_cut_off_successors(members: Assessment) -> bool {
    let (view, roster) = (members.view, members.view.roster());
    let others = || roster.data_voters().filter(|voter| *voter != view.replica().id);
    view.led_since.is_some()
        && others().any(|voter| view.is_cut_off(voter))
        && others().all(|voter| members.is_healthy(voter) != Some(true))
}
