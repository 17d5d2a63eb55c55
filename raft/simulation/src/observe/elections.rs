//! Observes elections, and checks that those who win them have the votes. Must never change what
//! happens.

use messages::LogIndex;
use states::{Decision, Role};

use super::FAR;
use crate::checks::Violation;
use crate::coverage::Mark;
use crate::node::TurnResult;
use crate::workload::Workload;
use crate::world::World;

impl<W: Workload> World<W> {
    pub(super) fn note_election(
        &mut self,
        node: usize,
        turn: &TurnResult,
    ) -> Result<(), Violation> {
        let Some(replica) = self.nodes[node].replica() else { return Ok(()) };
        let (id, term, log) = (replica.id, replica.term(), replica.log());
        let coverage = &mut self.report.coverage;
        if replica.is_voter() && std::mem::take(&mut self.observed.nodes[node].learnt) {
            coverage.add(Mark::LearnerPromoted);
        }
        for decision in &turn.decisions {
            match decision {
                Decision::Became(Role::Candidate, term) => {
                    let stood = self.observed.candidates.entry(*term).or_default();
                    if *stood & !(1 << node) != 0 {
                        coverage.add(Mark::SplitVote);
                    }
                    *stood |= 1 << node;
                }
                Decision::Suspects(_) => {
                    self.observed.nodes[node].suspects = Some((term, self.now));
                }
                Decision::HeardAgain(_) => self.observed.nodes[node].suspects = None,
                Decision::HandsOver(to) => {
                    let members = replica.membership();
                    if members.is_joint() && !members.next_voters.contains(&id) {
                        coverage.add(Mark::LeaderRemoved);
                    }
                    let before = self.observed.successor.replace((*to, term));
                    self.observed.transfers += usize::from(before != Some((*to, term)));
                }
                Decision::Installed(_) if !replica.is_voter() => {
                    self.observed.nodes[node].learnt = true;
                }
                Decision::Became(Role::Leader, elected) if *elected == term => {
                    let votes = self
                        .nodes
                        .iter()
                        .filter(|each| each.durable_state().has_durable_vote_for(term, id));
                    let votes = votes.filter_map(|each| self.cluster.current_host_of(each.id));
                    let votes = votes.fold(0, |votes, place| votes | 1 << place);
                    let committed = |index| self.checks.committed_term(index);
                    if !self.stated.voters(log, committed).0.is_quorum(votes) {
                        return Err(format!("election safety: {id} leads {term} without votes"));
                    }
                    if self.nodes.iter().any(|other| other.is_leader() && other.id != id) {
                        coverage.add(Mark::TwoLeaders);
                    }
                    if replica.membership().is_joint() {
                        coverage.add(Mark::JointInherited);
                    }
                    let asked = self.observed.successor.take();
                    if asked.is_some_and(|(to, led)| to == id && led.next() == term) {
                        coverage.add(Mark::HandedOver);
                    }
                    let seen = &mut self.observed.nodes[node];
                    if let Some((suspected, at)) = seen.suspects.take()
                        && suspected.next() == term
                        && self.now < at + self.conditions.election
                    {
                        coverage.add(Mark::ReplacedOnHint);
                    }
                    if std::mem::replace(&mut seen.has_led, true) {
                        coverage.add(Mark::LeadsAgain);
                    }
                    seen.paused = None;
                    let mut last = log.last().index;
                    while last.0 > 0 && log.term_at(last) == Some(term) {
                        last = LogIndex(last.0 - 1);
                    }
                    seen.no_op = last.next();
                    if last.0 > self.checks.committed() {
                        coverage.add(Mark::OldTail);
                    }
                }
                Decision::Became(Role::Leader, lost) => {
                    self.checks.record_unique_leader_of_term((id, turn.run), *lost)?; // deposed in the same turn
                }
                Decision::Mismatched(..) => self.observed.nodes[node].mismatched = Some(term),
                _ => {}
            }
        }
        let (known, commit) = (self.checks.committed(), replica.commit_index());
        let seen = &mut self.observed.nodes[node];
        seen.led_before = seen.role == Some(Role::Leader);
        seen.role = Some(turn.role);
        if turn.role == Role::Leader {
            seen.led_in = term;
        }
        if turn.role == Role::Leader && seen.lines.taken.reads > 0 && commit < seen.no_op {
            coverage.add(Mark::ReadWaited);
        }
        if known > commit.0 + FAR {
            seen.far_behind = true;
        } else if known == commit.0 && std::mem::take(&mut seen.far_behind) {
            coverage.add(Mark::CaughtUp);
        }
        Ok(())
    }
}
