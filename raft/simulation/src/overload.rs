//! Bursts of load on equal, healthy hosts, from clients that give up and retry. Load alone must never
//! change the term, and a light client must be served soon after each burst. While the links are
//! overloaded, most of what they carry must be answered.

use std::collections::BTreeMap;

use rand::RngExt;
use servers::group::api::Outcome;
use states::Micros;
use states::random::SplitMix64;

use crate::checks::Violation;
use crate::clients::{PendingBatch, check_outcome};
use crate::coverage::{ABANDONED_REFUSED, SERVED_AFTER_OVERLOAD, SERVED_DURING_OVERLOAD};
use crate::final_recovery::{ONE_ENTRY, SETTLE_TIMEOUT};
use crate::node::Node;
use crate::settings::Conditions;
use crate::workload::Workload;
use crate::world::{Event, World};

/// Time after a burst within which a write must succeed, in microseconds.
const RECOVERY: u64 = 5_000_000;
/// Time in which admission adapts to a sustained overload once the first writes have drained, and
/// the time for which its rate is measured then, in microseconds.
const SUSTAINED: u64 = 10_000_000;
/// Number of clients in a sustained overload, and in a burst.
const CLIENTS: usize = 120;
const BURST_CLIENTS: usize = 40;
/// About the size of an entry with one command, without its padding.
const ENTRY_BYTES: u64 = 180;
/// Abandoned batches are numbered like clients, from here on.
const FIRST_ABANDONED: usize = usize::MAX / 2;

/// The batches whose clients have given up, while their nodes still have them.
#[derive(Default)]
pub(crate) struct AbandonedBatches {
    /// How long clients wait for an outcome at present, if that is limited.
    patience: Option<u64>,
    pub abandoned: BTreeMap<usize, PendingBatch>,
    count: usize,
}

impl Conditions {
    /// Generates a cluster without faults. In half of the seeds, its links are the bottleneck.
    pub(crate) fn generate_overload(&mut self, random: &mut SplitMix64) {
        (self.scenario.has_overload, self.scenario.is_reckless) = (true, false);
        self.scenario.bandwidth =
            random.random_bool(0.5).then(|| random.random_range(1_000..5_000));
        self.scenario.forward_window = Some(random.random_range(300..1_500));
        (self.nodes, self.clients) = ([3, 3, 5][random.random_range(0..3)], BURST_CLIENTS);
        (self.batch, self.apply_budget, self.waiting_bytes, self.sessions) = (1, 1, 1 << 20, 0);
        (self.loss, self.duplication, self.earlier_incarnations) = (0, 0, 0);
        (self.reorder, self.clock_drift, self.crash_in_start) = (false, 0, 0);
        (self.window, self.snapshot_bytes) = (16, 1 << 20);
        if self.scenario.bandwidth.is_some() {
            // Appends are scaled down as the commands are.
            (self.clients, self.append_bytes) = (CLIENTS, ONE_ENTRY);
        }
        (self.transfers, self.leases, self.stale) = (false, false, 0);
    }
}

impl<W: Workload> World<W> {
    /// Runs one burst, and further ones until the servers have taken `steps` inputs.
    pub(crate) fn run_bursts(&mut self, steps: u64) -> Result<(), Violation> {
        self.clients.active = 1;
        self.run_until(SETTLE_TIMEOUT, |world| world.nodes.iter().all(Node::is_up))?;
        self.await_leader()?;
        self.await_all_counting()?;
        let term = self.await_leader()?;
        if self.conditions.scenario.bandwidth.is_some() {
            self.overload_links()?;
        }
        loop {
            self.run_burst()?;
            let later = self.await_leader()?;
            if later != term {
                return Err(format!(
                    "stability: load alone raised the term from {term} to {later}"
                ));
            }
            if self.report.steps >= steps {
                return Ok(());
            }
        }
    }

    /// Lets patient clients keep more writes in flight than the links carry within a timeout.
    fn overload_links(&mut self) -> Result<(), Violation> {
        let (padding, rate) = (self.thief.random_range(200..600), self.thief.random_range(5..25));
        let limit = rate * (padding + ENTRY_BYTES);
        let bandwidth = self.conditions.scenario.bandwidth.replace(limit);
        (self.clients.padding, self.clients.only_writes) = (padding as usize, true);
        self.clients.active = self.conditions.clients;
        self.trace(|| format!("a sustained overload of links that carry {rate} writes a second"));
        self.resume_requests();
        self.run_until(self.conditions.clients as u64 * 1_000_000 / rate + SUSTAINED, |_| false)?;
        let totals = |world: &World<W>| {
            [world.clients.answered_writes, world.checks.committed(), world.traffic.entry_bytes()]
        };
        let before = totals(self);
        self.run_until(SUSTAINED, |_| false)?;
        let [answered, committed, bytes] = std::array::from_fn(|it| totals(self)[it] - before[it]);
        let capacity = (self.conditions.nodes as u64 - 1) * limit * SUSTAINED / 1_000_000;
        let percent = 100 * answered * bytes / (committed * capacity).max(1);
        // Each node always admits one write. If those alone take long, some of them time out.
        let is_very_slow = rate < 3 * self.conditions.nodes as u64;
        if percent < if is_very_slow { 25 } else { 60 } {
            return Err(format!("liveness: answered writes use {percent} % of overloaded links"));
        }
        (self.conditions.scenario.bandwidth, self.clients.only_writes) = (bandwidth, false);
        self.report.coverage.add_extra(SERVED_DURING_OVERLOAD);
        Ok(())
    }

    fn run_burst(&mut self) -> Result<(), Violation> {
        let (random, has_slow_links) =
            (&mut self.thief, self.conditions.scenario.bandwidth.is_some());
        self.clients.padding = random.random_range(100..400);
        self.clients.cost = if has_slow_links { 0 } else { random.random_range(20_000..500_000) };
        self.impatience.patience =
            random.random_bool(0.6).then(|| random.random_range(500_000..2_000_000));
        let length = random.random_range(3_000_000..10_000_000);
        self.clients.active = BURST_CLIENTS;
        self.trace(|| format!("a burst of commands that take {} µs", self.clients.cost));
        self.report.faults.add_extra("burst of load");
        self.resume_requests();
        self.run_until(length, |_| false)?;

        self.trace(|| "the burst ends".to_owned());
        (self.clients.active, self.clients.padding, self.clients.cost) = (1, 0, 0);
        (self.impatience.patience, self.clients.only_writes) = (None, true);
        (0..self.conditions.clients).try_for_each(|client| self.give_up(client))?;
        // What is on a link cannot be taken back, and only its bytes are limited.
        let recovery =
            if has_slow_links { self.under_way_for() + SETTLE_TIMEOUT } else { RECOVERY };
        let before = self.clients.answered_writes;
        if !self.run_until(recovery, |world| world.clients.answered_writes > before)? {
            return Err("liveness: an overload has ended, and no write succeeds".to_owned());
        }
        self.clients.only_writes = false;
        self.report.coverage.add_extra(SERVED_AFTER_OVERLOAD);
        Ok(())
    }

    /// Returns the cost of a client's next commands, and how long they have waited behind its
    /// earlier ones, in microseconds. In a burst of slow commands, every other client mixes quick
    /// ones with slow ones that have little time left, so that its commands could pass each other.
    pub(crate) fn draw_cost_and_wait(&mut self, client: usize) -> (u32, u64) {
        match self.clients.cost {
            cost if cost == 0 || client.is_multiple_of(2) => (cost, 0),
            _ if self.thief.random_bool(0.5) => (0, 0),
            cost => (cost, self.thief.random_range(1_500_000..2_500_000)),
        }
    }

    /// Lets a client that has just asked give up later, if clients are impatient.
    pub(crate) fn schedule_client_timeout(&mut self, client: usize) {
        if let Some((patience, asked)) =
            self.impatience.patience.zip(self.clients.pending_batch(client))
        {
            self.schedule(self.now + patience, Event::GiveUp { client, moment: asked.moment });
        }
    }

    pub(crate) fn on_give_up(&mut self, client: usize, moment: u64) -> Result<(), Violation> {
        match self.clients.pending_batch(client) {
            Some(asked) if asked.moment == moment => self.give_up(client),
            _ => Ok(()),
        }
    }

    /// Lets a client close its connection, and send another request.
    fn give_up(&mut self, client: usize) -> Result<(), Violation> {
        let Some(asked) = self.clients.pending_batch(client).cloned() else { return Ok(()) };
        let number = FIRST_ABANDONED + self.impatience.count;
        if self.nodes.iter_mut().any(|node| node.hand_over_batch(client, number)) {
            self.trace(|| format!("client {client} gives up"));
            self.impatience.count += 1;
            self.impatience.abandoned.insert(number, asked);
            self.clients.on_batch_lost(client)?;
            self.schedule(self.now, Event::Ask { client });
        }
        Ok(())
    }

    /// Checks the outcome of a batch whose client has given up. A refused one must never be applied.
    pub(crate) fn on_abandoned_outcome(
        &mut self,
        asked: &PendingBatch,
        outcome: &Outcome,
    ) -> Result<(), Violation> {
        if *outcome == Outcome::Busy {
            self.report.coverage.add_extra(ABANDONED_REFUSED);
        }
        check_outcome(asked, outcome, &mut self.checks)
    }

    /// Lets a node be busy for as long as the commands of its turn have taken.
    pub(crate) fn spend_apply_time(&mut self, node: usize, work: u64) {
        if work > 0 && self.nodes[node].is_awake() {
            self.nodes[node]
                .server_mut()
                .into_iter()
                .for_each(|it| it.add_apply_time(Micros(work)));
            self.stay_busy(node, self.now + work);
        }
    }
}

/// Returns whether this is the number of a batch whose client has given up.
pub(crate) fn is_abandoned(number: usize) -> bool {
    number >= FIRST_ABANDONED
}
