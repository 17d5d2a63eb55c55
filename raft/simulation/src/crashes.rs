//! Crashes, pauses and restarts of simulated nodes.

use rand::RngExt;
use servers::lifecycle::StartParameters;
use servers::transport::Lane;

use crate::checks::Violation;
use crate::coverage::Mark;
use crate::node::StartResult;
use crate::offline_damage::DamageVerdict;
use crate::settings::{DAMAGES, Kind, pick};
use crate::workload::Workload;
use crate::world::{Event, World};

impl<W: Workload> World<W> {
    /// The node's host loses power.
    pub(crate) fn crash(&mut self, node: usize) -> Result<(), Violation> {
        if self.nodes[node].renames_snapshot() {
            self.report.coverage.add(Mark::CrashAfterRename);
        }
        self.nodes[node].lose_power(&mut self.random);
        self.kill(node)
    }

    /// The node's process ends. What it wrote stays in the host's memory.
    pub fn kill(&mut self, node: usize) -> Result<(), Violation> {
        let had_process = self.nodes[node].process.take().is_some();
        if !self.nodes[node].is_up() {
            if had_process {
                self.schedule_restart(node);
            }
            return Ok(());
        }
        self.trace(|| format!("n{} crashes", self.nodes[node].id));
        self.report.crashes += 1;
        if self.nodes[node].has_background_work() {
            self.report.coverage.add(Mark::CrashInSnapshot);
        }
        self.note_crash(node);
        self.close_connections(node);
        self.network.forget_queues(node);
        for client in self.nodes[node].kill() {
            if self
                .own_batches
                .remove(&client)
                .or(self.impatience.abandoned.remove(&client))
                .is_some()
            {
                continue;
            }
            self.clients.on_batch_lost(client)?;
            let at = self.now + self.random.random_range(0..50_000);
            self.schedule(at, Event::Ask { client });
        }
        self.schedule_restart(node);
        Ok(())
    }

    pub(crate) fn schedule_restart(&mut self, node: usize) {
        let at = self.now + self.random.random_range(1_000..1_000_000);
        self.schedule(at, Event::Restart { node });
    }

    /// Ends the node by a fault of this kind, and keeps it down until `ends`.
    pub(crate) fn take_down_until(
        &mut self,
        kind: Kind,
        node: usize,
        ends: u64,
    ) -> Result<(), Violation> {
        if self.nodes[node].process.is_none() {
            return Ok(());
        }
        match kind {
            Kind::Kill => self.kill(node)?,
            _ => self.crash(node)?,
        }
        self.events
            .retain(|_, event| !matches!(event, Event::Restart { node: other } if *other == node));
        self.schedule(ends, Event::Restart { node });
        Ok(())
    }

    pub(crate) fn restart(&mut self, node: usize) -> Result<(), Violation> {
        if self.nodes[node].process.is_some() {
            return Ok(());
        }
        self.try_damage(node)?;
        self.damage_database(node);
        if let Some(verdict) = self.nodes[node].damage(&self.cluster, &mut self.thief)? {
            self.trace(|| {
                format!("the files of n{} are damaged: {verdict:?}", self.nodes[node].id)
            });
            self.report.damaged.add(verdict);
        }
        self.launch(node)
    }

    /// Starts the server of a process.
    pub(crate) fn start(
        &mut self,
        node: usize,
        start: &StartParameters,
    ) -> Result<StartResult, Violation> {
        let dies = self.occurs_with_chance(self.conditions.crash_in_start);
        if dies {
            self.nodes[node].fail_disk(self.random.random_range(0..12));
        }
        let seed = self.random.random();
        let machine = self.clients.workload.machine();
        let is_torn = self.nodes[node].tear_write();
        let listed = self.listed_addresses(node);
        let begun =
            self.nodes[node].start(start, listed, &self.conditions, machine, seed, self.now)?;
        if !self.nodes[node].is_up() {
            self.note_durable(node); // a database is opened after the log
        }
        match begun {
            StartResult::Started { cut, snapshot } => {
                self.trace(|| format!("n{} starts, cut a tail off: {cut}", self.nodes[node].id));
                if snapshot {
                    self.report.coverage.add(Mark::SnapshotStarted);
                }
                if self.nodes[node].has_dropped_segments() {
                    self.report.coverage.add(Mark::SegmentsDropped);
                }
                if cut {
                    self.report.coverage.add(Mark::TailCut);
                    if self.nodes[node].is_log_in_used_file() {
                        self.report.coverage.add(Mark::UsedTailCut);
                    }
                }
                self.note_start(node, cut || is_torn);
                self.schedule_turn(node, self.now + 1);
                self.open_connections(node);
                self.replay_old_frames(node);
            }
            StartResult::Failed(_) if dies => {
                self.report.faults.add(Kind::CrashInStart);
                self.nodes[node].lose_power(&mut self.random);
            }
            StartResult::Failed(_) | StartResult::Damaged(_) => {}
        }
        Ok(begun)
    }

    /// Before a node starts, checks in some cases how it would start on a damaged disk.
    fn try_damage(&mut self, node: usize) -> Result<(), Violation> {
        if !self.occurs_with_chance(self.conditions.damage) {
            return Ok(());
        }
        let random = &mut self.random;
        let Some(kind) = pick(random, &DAMAGES, &self.conditions.damages) else { return Ok(()) };
        if let Some(verdict) = self.nodes[node].try_damage(&self.cluster, kind, random)? {
            self.report.faults.add(kind);
            self.report.damaged.add(verdict);
            if verdict == DamageVerdict::Refused {
                self.report.coverage.add(Mark::DamageRefused);
            }
        }
        Ok(())
    }

    /// Pauses a node for a while, as when its host is suspended. Its clock may stop, too, and what
    /// arrives meanwhile may be lost. With neither, the node is only busy.
    pub(crate) fn pause(&mut self, node: usize) {
        let ends = self.now + self.random.random_range(10_000..self.conditions.fault_length);
        let stands = self.random.random_bool(0.5) && !self.conditions.leases;
        let deaf = self.random.random_bool(0.5);
        self.nodes[node].pause(self.now, stands, deaf);
        self.trace(|| {
            format!("n{} pauses, clock too: {stands}, deaf: {deaf}", self.nodes[node].id)
        });
        self.schedule(ends, Event::Resume { node });
        if !stands && !deaf {
            self.schedule(self.now + 1, Event::KeepAlive { node });
        }
    }

    /// Sends the keep-alive messages of a paused node, as if it were busy, until its pause ends.
    pub(crate) fn keep_alive(&mut self, node: usize) -> Result<(), Violation> {
        let server = self.nodes[node].server().filter(|_| !self.nodes[node].is_awake());
        let Some(server) = server else { return Ok(()) };
        let (sign, heartbeat) = (server.keep_alive_envelope(), server.replica().config.heartbeat);
        for (to, sign) in server.keep_alive_recipients().into_iter().zip(sign.iter().cycle()) {
            self.send(node, (to, Lane::Control, vec![sign.clone()]))?;
        }
        self.schedule(self.now + heartbeat.0, Event::KeepAlive { node });
        self.nodes[node].note_sign_of_life();
        Ok(())
    }

    /// Ends a node's pause. The node continues where it was interrupted.
    pub(crate) fn resume(&mut self, node: usize) -> Result<(), Violation> {
        if !self.nodes[node].resume(self.now) {
            return Ok(());
        }
        self.note_resume(node);
        self.resume_lifecycle(node)?;
        let undone = self.nodes[node].take_deferred_effects();
        self.perform(node, undone, None)?;
        if let Some(run) = self.nodes[node].deferred_sync() {
            self.on_sync(node, run)?;
        }
        self.schedule_turn(node, self.now + 1);
        self.schedule_background_step(node);
        self.begin_sync(node)
    }
}
