//! Tells a leader's Raft core what the server knows about the other voters: which of them may not
//! lead, and which are running although they do not answer the leader.

use messages::NodeId;
use messages::health::DataCondition;
use states::{Micros, PeerObservations, Role, Time};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Updates a leader's observations: when it is elected, after each health report, and otherwise
    /// once in each heartbeat interval.
    pub(super) fn update_observations(&mut self) {
        if self.state().role() != Role::Leader {
            self.health.next_observation = Time(0);
        } else if self.now >= self.health.next_observation {
            let replica = self.replica();
            let voters = || replica.membership().others(replica.id);
            let observations = PeerObservations {
                cannot_lead: voters()
                    .filter(|it| self.reports_wrong_data(*it) || self.has_better_leader_than(*it))
                    .collect(),
                running_but_unreachable: voters().filter(|voter| self.is_cut_off(*voter)).collect(),
                receiving_snapshot: self.snapshots.sending.advancing_voter(replica.membership()),
                is_data_disputed: self.is_disputed(),
            };
            self.health.next_observation = self.now + replica.config.heartbeat;
            self.raft.set_voter_health_observations(observations);
        }
    }

    fn reports_wrong_data(&self, voter: NodeId) -> bool {
        self.peers
            .current_report(voter)
            .is_some_and(|it| it.data_condition == DataCondition::DivergedState)
    }

    /// Returns whether a voter has stopped answering this leader, and has been heard since then,
    /// either here or by another voter.
    pub(super) fn is_cut_off(&self, voter: NodeId) -> bool {
        let replica = self.replica();
        let led_since = self.health.led_since.unwrap_or(self.now);
        let last_answer = self.peers.last_answered_at(voter).unwrap_or_default().max(led_since);
        let silent_from = last_answer + replica.config.election;
        if self.peers.last_heard_at(voter) > Some(silent_from) && self.hears(voter, REPORT_GAP) {
            return true;
        }
        // A report lists the voters that its sender has heard within this time. So it can list a
        // voter that has just died, but not for long.
        let memory = Micros(replica.config.election.0 * 3 / 2 + REPORT_GAP.0);
        let is_conclusive = |at: Time| at > silent_from + memory && self.now < at + memory;
        replica.membership().others(replica.id).any(|reporter| {
            self.peers.reported_at(reporter).is_some_and(is_conclusive)
                && self
                    .peers
                    .current_report(reporter)
                    .is_some_and(|it| it.recently_heard_voters.contains(&voter))
        })
    }
}
