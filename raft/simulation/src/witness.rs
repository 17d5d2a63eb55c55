//! A cluster with a witness: its settings, the checks of each of its turns, and a last outage in
//! which its budget is used up.

mod outages;
mod promotion;

use messages::{Content, LogIndex};
use rand::RngExt;
use servers::group::api::Outcome;
use states::random::SplitMix64;
use states::{Decision, Micros, Replica, Role};

use crate::checks::Violation;
use crate::coverage::{ABANDONED, BUDGET_HELD, WITNESS_SKIPPED};
use crate::final_recovery::SETTLE_TIMEOUT;
use crate::node::{Node, TurnResult};
use crate::profiles::Witness;
use crate::settings::Conditions;
use crate::workload::Workload;
use crate::world::World;

/// Longest outage at the end of a run, in microseconds.
const OUTAGE: u64 = 60_000_000;
/// Time for which the cluster is watched once the budget is used up, in microseconds.
const WATCHED: u64 = 1_500_000;

impl Conditions {
    /// Generates 2+1 or 4+1, with a budget that an outage of a second or a few uses up, and
    /// sometimes with slow links.
    pub(crate) fn generate_witness(&mut self, random: &mut SplitMix64) {
        self.nodes = [3, 3, 5][random.random_range(0..3)];
        (self.think, self.batch) = (100_000, 3);
        self.resident_bytes = [0, 1_000, usize::MAX][random.random_range(0..3)];
        if random.random_bool(0.5) {
            self.kept_bytes = 0; // so that a short outage is enough to need a snapshot
        }
        self.scenario.bandwidth =
            random.random_bool(0.3).then(|| random.random_range(2_000..20_000));
        self.scenario.witness = Some(Witness {
            host: random.random_range(0..self.nodes),
            budget: random.random_range(1_000..10_000),
            abandon_after: random
                .random_bool(0.5)
                .then(|| Micros(random.random_range(1..1_000_000))),
        });
    }
}

impl<W: Workload> World<W> {
    pub(crate) fn is_witness(&self, host: usize) -> bool {
        self.conditions.scenario.witness.is_some_and(|it| it.host == self.member(host))
    }

    /// All members but the witness, one bit each.
    pub(crate) fn data_hosts(&self) -> u32 {
        !self.conditions.scenario.witness.map_or(0, |it| 1 << it.host)
    }

    /// Checks after each turn of a witness that it neither leads nor passes on a state, and that the
    /// data nodes' disks hold all that it may drop.
    pub(crate) fn check_witness(
        &mut self,
        node: usize,
        turn: &TurnResult,
    ) -> Result<(), Violation> {
        let own = &self.nodes[node];
        let Some(server) = own.server().filter(|_| self.is_witness(node)) else { return Ok(()) };
        let mut sent = turn.sends.iter().flat_map(|(_, _, envelopes)| envelopes);
        if turn.role != Role::Follower {
            return Err(format!("witness: {} stands for election", own.id));
        }
        if server.machine().seen().length > 0
            || sent.any(|it| matches!(it.content, Content::SnapshotPart(_)))
            || turn.replies.iter().any(|(_, outcome)| matches!(outcome, Outcome::Done { .. }))
        {
            return Err(format!("witness: {} acts as if it had a state", own.id));
        }
        if turn.decisions.iter().any(|it| matches!(it, Decision::Installed(_))) {
            self.report.coverage.add_extra(WITNESS_SKIPPED);
        }
        let committed = |index| self.checks.committed_term(index);
        let abandons =
            self.stated.committed_roles(committed).is_some_and(|it| !it.abandoned.is_empty());
        if abandons && self.may_not_abandon() {
            return Err("witness: a data node is abandoned without permission".to_owned());
        }
        // A replaced directory of the witness may have helped to commit what this one has skipped.
        if own.durable_state().may_have_lost_data() || node != self.member(node) {
            return Ok(());
        }
        let dropped = dropped_by(server.replica());
        // A lost disk is a failure that has already happened.
        let holds = |node: &Node<_>| {
            let disk = node.durable_state();
            disk.may_have_lost_data()
                || disk.covers(dropped)
                || disk.term_at(dropped) == committed(dropped)
        };
        let holds = |id| {
            self.cluster.current_host_of(id).is_none_or(|member| {
                !self.is_witness(member) && self.hosts(member).any(|host| holds(&self.nodes[host]))
            })
        };
        self.stated.on_dropped(dropped, holds, committed)
    }

    fn may_not_abandon(&self) -> bool {
        self.conditions.scenario.witness.is_some_and(|it| it.abandon_after.is_none())
    }

    fn witness(&self) -> Option<&Replica> {
        self.nodes[self.conditions.scenario.witness?.host].replica()
    }

    /// Whether the log of the witness is as large as its budget.
    fn is_at_budget(&self) -> bool {
        let budget = self.conditions.scenario.witness.map(|it| it.budget);
        self.witness().is_some_and(|it| Some(it.log().total_bytes() as u64) >= budget)
    }

    /// Whether the budget is used up, and only absent or lost data nodes could change that.
    pub(crate) fn must_refuse_writes(&self, absent: u32) -> bool {
        let present = self.members_where(Node::is_intact) & !absent & self.data_hosts();
        self.may_not_abandon()
            && self.is_at_budget()
            && self.witness().is_some_and(|it| !self.are_majority(present, it.log()))
    }

    /// Takes half of the data nodes out until the budget is used up. Then the witness's log must stop
    /// growing: either writes are refused while reads continue, or it drops entries again.
    pub(crate) fn use_up_budget(&mut self) -> Result<(), Violation> {
        let Some(witness) = self.conditions.scenario.witness else { return Ok(()) };
        self.await_whole_cluster()?;
        let mut data_nodes = Vec::from_iter((0..self.nodes.len()).filter(|it| *it != witness.host));
        data_nodes.rotate_left(self.thief.random_range(0..self.nodes.len() - 1));
        let (absent, present) = data_nodes.split_at(data_nodes.len() / 2);
        let asked = std::mem::replace(&mut self.asked, present.to_vec());
        self.disable_data_nodes(absent)?;

        let first = self.longest_log();
        let is_over = |world: &World<W>| {
            world.witness().is_some_and(|it| {
                it.witness_budget().is_some_and(|budget| budget.is_used_up())
                    || dropped_by(it).0 > first
            })
        };
        self.await_leader()?;
        if !self.run_until(OUTAGE, is_over)? {
            return Err("liveness: the witness's budget is not used up in a minute".to_owned());
        }
        match witness.abandon_after {
            None => self.check_refusal()?,
            Some(_) => self.check_abandonment(witness.budget)?,
        }
        // Then only the witness has what the absent nodes lack.
        if witness.abandon_after.is_none() && self.thief.random_bool(0.5) {
            self.fail_over_by_lending(present, absent)?;
        }
        self.hanging_disks.clear();
        self.asked = asked;
        data_nodes.into_iter().try_for_each(|node| self.restart(node))
    }

    /// Waits until all nodes count, and none is abandoned.
    fn await_whole_cluster(&mut self) -> Result<(), Violation> {
        self.await_all_counting()?;
        let is_whole = |world: &World<W>| {
            world.nodes.iter().all(|node| {
                node.has_recovered()
                    && node.replica().is_some_and(|it| it.log().roles().abandoned.is_empty())
            })
        };
        if !self.catch_up_until(SETTLE_TIMEOUT, is_whole)? {
            return Err("liveness: a data node stays abandoned".to_owned());
        }
        Ok(())
    }

    fn check_refusal(&mut self) -> Result<(), Violation> {
        if !self.is_at_budget() {
            return Err(
                "witness: it drops entries, or reports a budget that it has not used".to_owned()
            );
        }
        self.run_until(WATCHED, |_| false)?;
        let (commands, answers) =
            (self.checks.committed_command_count(), self.clients.outcomes.done);
        self.run_until(WATCHED, |_| false)?;
        if !self.run_until(OUTAGE, |world| world.clients.outcomes.done > answers)? {
            return Err("liveness: no read is answered at the witness's budget".to_owned());
        }
        if self.checks.committed_command_count() > commands {
            return Err("bounds: writes continue beyond the witness's budget".to_owned());
        }
        self.report.coverage.add_extra(BUDGET_HELD);
        Ok(())
    }

    fn check_abandonment(&mut self, budget: u64) -> Result<(), Violation> {
        let last = self.longest_log();
        let has_dropped = |world: &World<W>| {
            world.witness().is_some_and(|it| {
                it.snapshot().is_some_and(|meta| meta.position.index.0 > last)
                    && it.witness_budget().is_some_and(|it| it.used < budget)
            })
        };
        if !self.run_until(SETTLE_TIMEOUT, has_dropped)? {
            return Err("liveness: writes do not continue without the abandoned nodes".to_owned());
        }
        self.report.coverage.add_extra(ABANDONED);
        Ok(())
    }

    /// Checks that the disk of a witness comes to hold less than its budget once all nodes have the
    /// whole log.
    pub(crate) fn check_witness_at_rest(&mut self) -> Result<(), Violation> {
        let Some(Witness { host, budget, .. }) = self.conditions.scenario.witness else {
            return Ok(());
        };
        let is_short = |world: &World<W>| {
            let log = world.nodes[host].read_back(&world.cluster);
            log.is_ok_and(|(_, all)| all.iter().map(|it| it.size() as u64).sum::<u64>() < budget)
                && world.is_at_rest()
        };
        match is_short(self) || self.run_until(SETTLE_TIMEOUT, is_short)? {
            true => Ok(()),
            false => {
                Err("bounds: at rest, the witness keeps entries that all nodes have".to_owned())
            }
        }
    }
}

/// The index up to which a witness has dropped its log, or may do so at any moment.
fn dropped_by(witness: &Replica) -> LogIndex {
    witness
        .witness_discard_index()
        .max(witness.snapshot().map_or(LogIndex(0), |meta| meta.position.index))
}
