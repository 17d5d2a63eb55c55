//! Performs the effects of a node's turns and syncs, one after the other. Between any two of them
//! the node may crash or pause.

use std::collections::VecDeque;

use rand::RngExt;
use servers::group::api::Outcome;
use servers::group::background::BackgroundTask;
use servers::group::outbox::{Job, Parcel};
use servers::machine::StateMachine;
use states::Role;

use crate::checks::Violation;
use crate::coverage::Mark;
use crate::hanging_disks::DiskThread;
use crate::node::TurnResult;
use crate::recording_machine::work_clock;
use crate::settings::{Kind, QUICK_SYNC};
use crate::trace;
use crate::workload::Workload;
use crate::world::{Event, World};

/// One action that a turn or a sync asks for.
pub(crate) enum Effect {
    /// Sends a frame, which may contain promises.
    Send(Parcel),
    /// Gives a job to the writer.
    Queue(Job),
    /// Answers the client with this number.
    Reply(usize, Outcome),
    /// Gives a task to the node's background worker.
    Keep(BackgroundTask),
}

impl TurnResult {
    pub(crate) fn lends_from_disk(&self) -> bool {
        self.role != Role::Leader
            && self.tasks.iter().any(|task| matches!(task, BackgroundTask::Fetch(_)))
    }

    /// The turn's effects, in the order in which they are performed.
    fn effects(self) -> VecDeque<Effect> {
        let sends = self.sends.into_iter().map(Effect::Send);
        let jobs = self.jobs.into_iter().map(Effect::Queue);
        let replies = self.replies.into_iter().map(|(client, reply)| Effect::Reply(client, reply));
        let tasks = self.tasks.into_iter().map(Effect::Keep);
        tasks.chain(sends).chain(jobs).chain(replies).collect()
    }
}

impl<W: Workload> World<W> {
    pub(crate) fn schedule_turn(&mut self, node: usize, at: u64) {
        if let Some(run) = self.nodes[node].request_turn(at) {
            self.schedule(at, Event::Turn { node, run });
        }
    }

    pub(crate) fn on_turn(&mut self, node: usize, run: u32) -> Result<(), Violation> {
        if !self.nodes[node].is_due(run, self.now) {
            return Ok(());
        }
        self.trace_all(|| trace::describe_mailbox(&self.nodes[node]));
        if self.occurs_with_chance(self.conditions.pause_at_clock)
            && self.nodes[node].gather_early()
        {
            self.report.faults.add(Kind::PauseAtClock);
            self.pause(node);
        }
        self.before_turn(node);
        let begun = work_clock();
        let Some(turn) = self.nodes[node].turn(self.now)? else { return Ok(()) };
        let work = work_clock() - begun;
        if let Some(why) = self.nodes[node].server().and_then(|it| it.machine().failure()) {
            self.nodes[node].defer_effects(turn.effects());
            return self.on_disk_error(node, format!("state machine: {why}"));
        }
        if let Some(error) = self.nodes[node].server().and_then(|it| it.check_replay().err()) {
            self.nodes[node].defer_effects(turn.effects());
            return match self.nodes[node].has_corrupt_file() {
                true => self.kill(node),
                false => self.on_disk_error(node, error.to_string()),
            };
        }
        for peer in self.nodes[node].redial(self.now) {
            self.look_up(node, peer);
        }
        self.report.turns += 1;
        self.report.steps += turn.inputs;
        self.check(node, &turn)?;
        self.check_sites(node)?;
        self.check_rollback(node, &turn)?;
        self.fire_triggers(node, &turn);
        let pauses = self.occurs_with_chance(self.conditions.pause_in_turn);
        let interruption = if pauses { Kind::PauseInTurn } else { Kind::CrashInTurn };
        let interrupted = pauses || self.occurs_with_chance(self.conditions.crash_in_turn);
        self.perform(node, turn.effects(), interrupted.then_some(interruption))?;
        self.run_internal_clients(node)?;
        if let Some(at) = self.nodes[node].deadline() {
            // A turn takes time, even if the next one is due at once.
            let at = at.max(self.now + self.random.random_range(5..200));
            self.schedule_turn(node, at);
        }
        self.spend_apply_time(node, work.0);
        Ok(())
    }

    /// Performs the effects in order. An interruption crashes or pauses the node before one of
    /// them, or after all.
    pub(crate) fn perform(
        &mut self,
        node: usize,
        mut effects: VecDeque<Effect>,
        interruption: Option<Kind>,
    ) -> Result<(), Violation> {
        let cut = interruption.map(|_| self.random.random_range(0..=effects.len()));
        let undone = effects.split_off(cut.unwrap_or(effects.len()));
        let mut jobs = false;
        for effect in effects {
            match effect {
                Effect::Send(parcel) => self.send(node, parcel)?,
                Effect::Queue(job) => {
                    self.nodes[node].queue_write(job);
                    jobs = true;
                }
                Effect::Reply(client, outcome) => self.reply(node, client, outcome)?,
                Effect::Keep(task) => {
                    self.check_task(node, &task)?;
                    self.nodes[node].queue_background_task(task);
                    self.schedule_background_step(node);
                }
            }
        }
        let Some(kind) = interruption else {
            return if jobs { self.begin_sync(node) } else { Ok(()) };
        };
        self.report.faults.add(kind);
        if kind == Kind::CrashInSync {
            self.note_unsent(&undone);
        }
        self.nodes[node].defer_effects(undone);
        if jobs && self.random.random_bool(0.5) {
            self.begin_sync(node)?; // the writer is another thread
        }
        if kind == Kind::PauseInTurn {
            self.pause(node);
            return Ok(());
        }
        self.crash(node)
    }

    fn reply(&mut self, node: usize, client: usize, outcome: Outcome) -> Result<(), Violation> {
        self.trace(|| format!("client {client}: {}", trace::kind_of(&outcome)));
        if let Some(asked) = self.own_batches.remove(&client) {
            self.wake(node);
            return self.on_own_outcome(client, &asked, outcome);
        }
        if let Some(asked) = self.impatience.abandoned.remove(&client) {
            return self.on_abandoned_outcome(&asked, &outcome);
        }
        self.note_outcome(node, client, &outcome);
        if let Some((asked, server)) =
            self.clients.pending_batch(client).zip(self.nodes[node].server())
        {
            let connection = (client, server.replica().id, server.incarnation());
            self.checks.check_order(connection, &asked.operations, &outcome)?;
        }
        self.clients.on_outcome(client, outcome, &mut self.checks)?;
        let at = self.now + self.random.random_range(0..self.conditions.think);
        self.schedule(at, Event::Ask { client });
        Ok(())
    }

    /// Schedules the next step of the node's background worker, if it has work.
    pub(crate) fn schedule_background_step(&mut self, node: usize) {
        if let Some(run) = self.nodes[node].request_background_step() {
            let extra =
                u64::from(self.nodes[node].restores_next()) * self.conditions.scenario.restore_time;
            let longest = self.conditions.sync.max(21) + extra;
            let at = self.now + self.random.random_range(20..=longest);
            self.schedule(at, Event::Keep { node, run });
        }
    }

    /// Lets the background worker do one task, or write one chunk of a snapshot.
    pub(crate) fn on_background_step(&mut self, node: usize, run: u32) -> Result<(), Violation> {
        if self.postpone_if_hanging(node, run, DiskThread::Worker) {
            return Ok(());
        }
        match self.nodes[node].go_on_keeping(run) {
            Ok(told) => {
                if let Some(policy) = self.conditions.scenario.retention {
                    self.nodes[node].trim_history(policy, self.now)?;
                }
                if told {
                    self.wake(node);
                }
                self.schedule_background_step(node);
                Ok(())
            }
            Err(error) => self.on_disk_error(node, error),
        }
    }

    /// Lets the writer take all queued jobs, if it is idle.
    pub(crate) fn begin_sync(&mut self, node: usize) -> Result<(), Violation> {
        let queued = self.nodes[node].queued_writes();
        if queued > 0 && self.occurs_with_chance(self.conditions.crash_in_staging) {
            let some = self.random.random_range(0..=queued);
            return match self.nodes[node].stage(some) {
                Ok(None) => Ok(()),
                Ok(Some(_)) => {
                    self.report.faults.add(Kind::CrashInStaging);
                    self.crash(node)
                }
                Err(error) => self.on_disk_error(node, error),
            };
        }
        match self.nodes[node].stage(queued) {
            Ok(None) => {}
            Ok(Some(run)) => {
                if self.nodes[node].take_waited_for_room() {
                    self.report.coverage.add(Mark::FullWaited);
                }
                let (least, longest) = match self.conditions.scenario.slow_disks {
                    _ if self.nodes[node].has_slow_syncs(self.now) => (20, LONGEST_SYNC),
                    Some(slow) if slow >> node & 1 == 1 => {
                        (self.conditions.sync * 4 / 5, self.conditions.sync)
                    }
                    Some(_) => (20, QUICK_SYNC),
                    None => (20, self.conditions.sync.max(21)),
                };
                let least = if self.nodes[node].is_stalled() { POLL_INTERVAL } else { least };
                let at = self.now + self.random.random_range(least..=longest.max(least));
                self.schedule(at, Event::Sync { node, run });
            }
            Err(error) => return self.on_disk_error(node, error),
        }
        Ok(())
    }

    /// Ends the process, since a failed disk operation is never tried again. Writes that were not
    /// synced can still be read, unless the host crashes, too.
    fn on_disk_error(&mut self, node: usize, error: Violation) -> Result<(), Violation> {
        if !self.nodes[node].has_disk_fault() {
            return Err(error);
        }
        self.trace(|| format!("n{}: {error}", self.nodes[node].id));
        if self.nodes[node].disk_is_full() {
            self.report.coverage.add(Mark::DiskFull);
        }
        match self.random.random_bool(0.6) {
            true => self.kill(node),
            false => self.crash(node),
        }
    }

    pub(crate) fn on_sync(&mut self, node: usize, run: u32) -> Result<(), Violation> {
        if self.postpone_if_hanging(node, run, DiskThread::Writer) {
            return Ok(());
        }
        let promises = match self.nodes[node].sync(run) {
            Ok(None) => return Ok(()),
            Ok(Some(promises)) => promises,
            Err(error) => {
                self.report.coverage.add(Mark::SyncFailed);
                return self.on_disk_error(node, error);
            }
        };
        self.note_durable(node);
        let interruption =
            self.occurs_with_chance(self.conditions.crash_in_sync).then_some(Kind::CrashInSync);
        let promises = promises.into_iter().map(Effect::Send).collect();
        self.perform(node, promises, interruption)?;
        self.wake(node);
        self.begin_sync(node)?;
        if self.random.random_bool(0.02)
            && let Err(error) = self.nodes[node].write_sync_marker()
        {
            return self.on_disk_error(node, error);
        }
        Ok(())
    }
}

/// Interval at which a write that waits for disk space is tried again, microseconds.
const POLL_INTERVAL: u64 = 50_000;

/// Longest sync of a disk that is slow by `Kind::GrayDisk`, microseconds.
const LONGEST_SYNC: u64 = 2_000_000;
