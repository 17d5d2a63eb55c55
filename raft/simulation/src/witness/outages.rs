//! The ways in which data nodes are missing while the witness's budget is used up, and the failover
//! after that.

use rand::RngExt;

use super::OUTAGE;
use crate::checks::Violation;
use crate::coverage::{LENT_SLOWLY, STUCK_IN_SNAPSHOT};
use crate::final_recovery::SETTLE_TIMEOUT;
use crate::hanging_disks::DiskThread;
use crate::node::Node;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::World;

/// Number of seconds that a slow link takes to carry the witness's log once.
const LENDING_SECONDS: u64 = 3;
/// Time for a snapshot, or for a restarted node to be probed, in microseconds.
const A_MOMENT: u64 = 300_000;

impl<W: Workload> World<W> {
    /// Keeps these data nodes from storing entries: they crash, or stay connected with a hanging disk.
    pub(super) fn disable_data_nodes(&mut self, nodes: &[usize]) -> Result<(), Violation> {
        match self.thief.random_range(0..4) {
            0 => self.crash_for_long(nodes)?,
            1 => nodes.iter().for_each(|node| self.hang_disk(*node, u64::MAX)),
            _ => self.get_stuck_in_snapshot(nodes)?,
        }
        Ok(())
    }

    pub(super) fn crash_for_long(&mut self, nodes: &[usize]) -> Result<(), Violation> {
        let back = self.now + 3 * OUTAGE;
        nodes.iter().try_for_each(|node| self.take_down_until(Kind::Crash, *node, back))
    }

    /// Lets these nodes miss a few entries, which the others then cover by a snapshot. When they
    /// return, their disks hang. Clients pause meanwhile, so that the budget lasts until then.
    fn get_stuck_in_snapshot(&mut self, nodes: &[usize]) -> Result<(), Violation> {
        self.crash_for_long(nodes)?;
        let missed = self.longest_log() + 2;
        self.run_until(SETTLE_TIMEOUT, |world| world.checks.committed() >= missed)?;
        self.asking = false;
        for node in self.asked.clone() {
            self.nodes[node].server_mut().map(|server| server.request_snapshot());
            self.wake(node);
        }
        self.run_until(A_MOMENT, |_| false)?;
        for node in nodes {
            self.hang_thread(*node, DiskThread::Worker, u64::MAX);
            self.restart(*node)?;
        }
        let is_stuck = |world: &World<W>| {
            let mut states = world.nodes.iter().filter_map(Node::server).map(|it| it.state());
            states.any(|state| nodes.iter().all(|node| state.needs_snapshot(world.nodes[*node].id)))
        };
        if self.run_until(3 * A_MOMENT, is_stuck)? {
            self.report.coverage.add_extra(STUCK_IN_SNAPSHOT);
        }
        nodes.iter().for_each(|node| self.hang_thread(*node, DiskThread::Writer, u64::MAX));
        self.resume_requests();
        Ok(())
    }

    /// Stops the `present` data nodes. The `absent` ones must then borrow all that they lack from the
    /// witness, over slow links, on which [`bandwidth`](crate::bandwidth) allows few copies.
    pub(super) fn fail_over_by_lending(
        &mut self,
        present: &[usize],
        absent: &[usize],
    ) -> Result<(), Violation> {
        self.crash_for_long(present)?;
        self.crash_for_long(absent)?;
        self.hanging_disks.clear();
        let bytes = self.witness().map_or(0, |witness| witness.log().total_bytes() as u64);
        self.conditions.scenario.bandwidth = Some(bytes.div_ceil(LENDING_SECONDS).max(1));
        absent.iter().try_for_each(|node| self.restart(*node))?;
        if !self.run_until(SETTLE_TIMEOUT, |world| world.nodes.iter().any(Node::is_leader))? {
            return Err("liveness: no leader by the entries of the witness".to_owned());
        }
        self.conditions.scenario.bandwidth = None;
        self.report.coverage.add_extra(LENT_SLOWLY);
        self.run_until(self.under_way_for(), |_| false).map(drop)
    }
}
