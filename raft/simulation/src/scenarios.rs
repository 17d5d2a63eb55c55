//! Injects the faults of a profile, at random moments and right after events whose windows last
//! only milliseconds. Must never follow a fixed schedule.

use messages::Level;
use messages::{Content, Payload};
use rand::RngExt;
use servers::group::admin::requests::Order;
use servers::group::background::BackgroundTask;
use states::{Decision, Role};

use crate::bootstrap;
use crate::checks::Violation;
use crate::counters::Named;
use crate::node::{Node, TurnResult};
use crate::profiles::{Fault, Profile, Trigger};
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::{Event, World};

/// The time at which a late node starts at the earliest.
pub(crate) const LATE_START: u64 = 4_000_000;
/// Number of runs of [`bootstrap`] in a seed of [`Profile::Bootstrap`].
const BOOTSTRAPS: usize = 20;
/// Time for a bootstrap under faults, and then without them.
const LONGEST_BOOTSTRAP: u64 = 15_000_000;
/// Time for which a leader tries to tell a node of its removal.
const FAREWELL: u64 = 3_000_000;
/// Interval between two steps of a shutdown.
const SHUTDOWN_POLL: u64 = 10_000;
/// Time after which a shutdown abandons the requests under way.
const SHUTDOWN_TIMEOUT: u64 = 3_500_000;

impl<W: Workload> World<W> {
    /// Runs until empty hosts have formed their cluster. Lost disks and wrong lists would give it other
    /// ids than the seed has generated, so those meet in worlds of their own.
    pub(crate) fn bootstrap(&mut self) -> Result<(), Violation> {
        if self.conditions.scenario.profile == Some(Profile::Bootstrap) {
            (0..BOOTSTRAPS).try_for_each(|_| bootstrap::run(self.thief.random()).map(drop))?;
        }
        let is_formed = |world: &World<W>| !world.is_bootstrap_pending();
        if is_formed(self) || self.run_until(LONGEST_BOOTSTRAP, is_formed)? {
            return Ok(());
        }
        // It needs rounds in which all hosts answer.
        let calm = self.conditions.without_faults();
        let conditions = std::mem::replace(&mut self.conditions, calm);
        self.events.retain(|_, event| !matches!(event, Event::Inject { .. }));
        if !self.run_until(LONGEST_BOOTSTRAP, is_formed)? {
            return Err("liveness: empty hosts form no cluster".to_owned());
        }
        self.conditions = conditions;
        self.schedule_injection();
        Ok(())
    }

    /// Sets the clocks wrong with which a cluster begins.
    pub(crate) fn set_first_clocks(&mut self) {
        if self.conditions.scenario.faults.contains(&Fault::MinorityClock) {
            for node in 0..self.nodes.len() {
                if self.may_inject(Fault::MinorityClock, node) {
                    self.nodes[node].toggle_wall_clock_skew(&mut self.thief);
                }
            }
        }
    }

    pub(crate) fn schedule_injection(&mut self) {
        if !self.conditions.scenario.faults.is_empty() {
            let at = self.now + self.thief.random_range(1..2 * self.conditions.scenario.interval);
            self.schedule(at, Event::Inject { near: None });
        }
    }

    /// Lets faults follow some of the events of a turn.
    pub(crate) fn fire_triggers(&mut self, node: usize, turn: &TurnResult) {
        let mut sent = turn.sends.iter().flat_map(|(_, _, envelopes)| envelopes);
        let forwards = sent.any(|envelope| matches!(envelope.content, Content::Forward(_)));
        let decided = turn.decisions.iter().filter_map(|decision| match decision {
            Decision::Became(Role::Leader, _) => Some(Trigger::Elected),
            Decision::NeedsSnapshot(_) => Some(Trigger::Lagging),
            Decision::Installed(_) => Some(Trigger::Installed),
            Decision::Distrusts(_) => Some(Trigger::Distrusted),
            Decision::Trusted => Some(Trigger::Readmitted),
            Decision::ChangesVoters(_) => Some(Trigger::Changing),
            Decision::Raises(_) => Some(Trigger::Raising),
            _ => None,
        });
        let written = || turn.jobs.iter().flat_map(|job| &job.write).flat_map(|it| &it.entries);
        let fences = written().any(|entry| matches!(entry.payload, Payload::Fence { .. }));
        let states_roles = written().any(|entry| matches!(entry.payload, Payload::Roles(_)));
        let restores = turn.tasks.iter().any(|task| matches!(task, BackgroundTask::Restore(_)));
        for trigger in decided
            .chain(forwards.then_some(Trigger::Forwarded))
            .chain(fences.then_some(Trigger::Fencing))
            .chain(states_roles.then_some(Trigger::Roles))
            .chain(turn.lends_from_disk().then_some(Trigger::Lending))
            .chain(restores.then_some(Trigger::Restoring))
        {
            self.fire_trigger(node, trigger);
        }
    }

    pub(crate) fn fire_trigger(&mut self, node: usize, trigger: Trigger) {
        // Forwarding is so frequent that it would crowd out the other faults of a profile.
        let is_damped = trigger == Trigger::Forwarded
            && self.conditions.scenario.profile != Some(Profile::Restarts);
        let chance = match trigger {
            Trigger::Restoring => 1.0,
            _ if is_damped => 0.05,
            _ => 0.5,
        };
        if self.conditions.scenario.triggers.contains(&trigger) && self.thief.random_bool(chance) {
            self.report.faults.add_extra(trigger.name());
            let longest = [100, 5_000, 50_000][self.thief.random_range(0..3)];
            let at = self.now + self.thief.random_range(0..longest);
            self.schedule(at, Event::Inject { near: Some(self.member(node)) });
        }
    }

    /// Injects a fault. `near` is the node whose event it follows.
    pub(crate) fn on_injection(&mut self, near: Option<usize>) -> Result<(), Violation> {
        let faults = &self.conditions.scenario.faults;
        if faults.is_empty() {
            return Ok(());
        }
        let fault = faults[self.thief.random_range(0..faults.len())];
        let is_in_restore = near.is_some() && self.conditions.scenario.restore_time > 0;
        let fault = if is_in_restore { Fault::Transfer } else { fault };
        if near.is_none() {
            self.schedule_injection();
        }
        let any = self.thief.random_range(0..self.conditions.nodes);
        let node = near.filter(|_| self.thief.random_bool(0.6)).unwrap_or(any);
        let is_at_leader =
            fault == Fault::Flip && self.conditions.scenario.profile == Some(Profile::Refills);
        let node = self.nodes.iter().position(|it| is_at_leader && it.is_leader()).unwrap_or(node);
        // A late node should find a log that has been compacted.
        let is_early = self.conditions.scenario.starts_late && self.now < LATE_START;
        // Faults before the new twin runs would mostly prevent its fence.
        let has_twins = self.twins.is_some_and(|twins| self.nodes[twins.member].is_up());
        let is_useless = self.conditions.scenario.profile == Some(Profile::Fences)
            && !has_twins
            && (fault != Fault::Replace || self.nodes[node].is_leader());
        // With two nodes down, no leader changes during a restore.
        let is_second_outage = self.conditions.scenario.restore_time > 0
            && fault == Fault::Crash
            && !self.nodes.iter().all(Node::is_up);
        if !is_early && !is_useless && !is_second_outage && self.may_inject(fault, node) {
            self.report.faults.add_extra(fault.name());
            self.trace(|| format!("fault at n{}: {}", self.nodes[node].id, fault.name()));
            self.inject(fault, node)?;
        }
        Ok(())
    }

    fn inject(&mut self, fault: Fault, node: usize) -> Result<(), Violation> {
        let soon = self.now + self.thief.random_range(1_000..20_000);
        let ends = self.now + self.thief.random_range(10_000..self.conditions.fault_length);
        let back = if self.thief.random_bool(0.5) { soon } else { ends };
        match fault {
            Fault::Restart => self.take_down_until(Kind::Kill, node, soon)?,
            Fault::Crash => self.take_down_until(Kind::Crash, node, ends)?,
            Fault::Blackout => self.crash_all(soon)?,
            Fault::Shutdown => self.shut_down(node),
            Fault::Isolate => self.partition(Kind::Isolated, node, ends),
            Fault::Split => self.split(node, ends),
            Fault::Empty => self.empty_disk(node, back)?,
            Fault::Replace => self.replace(node),
            Fault::Redeploy => {
                self.nodes[node].copy_initial_disk(&self.cluster, &self.conditions);
                self.put_older_disk_back(node, back)?;
            }
            Fault::RollBack if self.nodes[node].has_copy() => {
                self.put_older_disk_back(node, back)?;
            }
            Fault::RollBack => self.nodes.iter_mut().for_each(|node| node.copy_disk()),
            Fault::Corrupt => {
                self.nodes[node].plan_damage();
                match self.thief.random_bool(0.5) {
                    true => self.shut_down(node),
                    false => self.take_down_until(Kind::Crash, node, back)?,
                }
            }
            Fault::Rot | Fault::Flip => self.flip_at(node, fault == Fault::Rot),
            Fault::WrongClock => {
                self.nodes[node].toggle_wall_clock_skew(&mut self.thief);
                self.take_down_until(Kind::Kill, node, back)?;
            }
            Fault::MinorityClock => self.nodes[node].toggle_wall_clock_skew(&mut self.thief),
            Fault::BadSector => {
                let Some(place) = self.nodes[node].break_sector(&mut self.thief) else {
                    return Ok(());
                };
                self.trace(|| format!("{place} of n{} is unreadable", self.nodes[node].id));
                if self.thief.random_bool(0.5) {
                    self.take_down_until(Kind::Kill, node, back)?;
                }
            }
            Fault::TornWrites => {
                self.nodes.iter_mut().for_each(|node| node.plan_torn_write());
                self.crash_all(soon)?;
            }
            Fault::Throttle => {
                self.throttle(node, true);
                self.schedule(ends, Event::Unthrottle { node });
            }
            Fault::Transfer => self.transfer_leadership(),
            Fault::Change => self.change_members(),
            Fault::Takeover => self.take_over(),
            Fault::Remove => {
                if self.thief.random_bool(0.3) {
                    self.take_down_until(Kind::Crash, node, ends + FAREWELL)?;
                }
                self.remove_member(node);
            }
            Fault::Rejoin => {
                let Some(members) = self.members() else { return Ok(()) };
                let removed = self.cluster.ids().position(|id| !members.is_member(id));
                if let Some(node) = removed {
                    self.empty_disk(node, back)?;
                }
            }
            Fault::SlowDisks => {
                let followers =
                    self.nodes.iter_mut().filter(|it| it.is_intact() && !it.is_leader());
                followers.for_each(|it| it.slow_syncs_until(ends));
            }
            Fault::HangDisk => self.hang_disk(node, ends),
            Fault::EditList => self.edit_list(node, soon)?,
            Fault::SmallMtu => self.shrink_mtu(node),
            Fault::Pause => self.pause(node),
            Fault::RestartTwin => self.restart_twin(soon)?,
            Fault::LongIsolation => self.partition(Kind::Isolated, 0, u64::MAX),
            Fault::Foreign => self.foreign = self.thief.random(),
            Fault::FailDisk if self.nodes[node].is_up() => {
                self.nodes[node].fail_disk(self.thief.random_range(0..8))
            }
            Fault::FailDisk => {}
            Fault::Raise => self.upgrade(soon)?,
        }
        Ok(())
    }

    pub(crate) fn runs_older_program(&self) -> bool {
        self.conditions.min_level < Level::OLDEST_SERVED
    }

    /// Asks the leader to raise the level. A cluster of an older program stops instead, and its nodes
    /// start with this one from `ends` on.
    pub(crate) fn upgrade(&mut self, ends: u64) -> Result<(), Violation> {
        if !self.runs_older_program() {
            self.administer(Order::RaiseLevel);
            return Ok(());
        }
        self.conditions.min_level = Level::OLDEST_SERVED;
        self.crash_all(ends)
    }

    /// Crashes all nodes. They start again one by one, from `ends` on.
    pub(crate) fn crash_all(&mut self, ends: u64) -> Result<(), Violation> {
        (0..self.nodes.len()).try_for_each(|node| {
            let later = self.thief.random_range(0..self.conditions.fault_length);
            self.take_down_until(Kind::Crash, node, ends + later)
        })
    }

    pub(crate) fn throttle(&mut self, node: usize, is_throttled: bool) {
        if let Some(server) = self.nodes[node].server_mut() {
            server.apply_backpressure(is_throttled);
            self.wake(node);
        }
    }

    fn shut_down(&mut self, node: usize) {
        let run = self.nodes[node].start_count();
        let Some(server) = self.nodes[node].server_mut() else { return };
        server.prepare_for_shutdown();
        self.wake(node);
        let deadline = self.now + SHUTDOWN_TIMEOUT;
        self.schedule(self.now + SHUTDOWN_POLL, Event::Shutdown { node, run, deadline });
    }

    /// Takes the next step of a shutdown, in the order of the real driver.
    pub(crate) fn on_shutdown(
        &mut self,
        node: usize,
        run: u32,
        deadline: u64,
    ) -> Result<(), Violation> {
        let own = &mut self.nodes[node];
        let is_same = own.start_count() == run;
        let Some(server) = own.server_mut().filter(|_| is_same) else { return Ok(()) };
        server.stop_accepting_requests();
        if self.now >= deadline {
            server.time_out_all_clients();
        }
        if (server.is_drained() || self.now >= deadline)
            && own.waiting_clients() == 0
            && own.is_at_rest()
        {
            own.close()?;
            return self.kill(node);
        }
        self.wake(node);
        self.schedule(self.now + SHUTDOWN_POLL, Event::Shutdown { node, run, deadline });
        Ok(())
    }
}
