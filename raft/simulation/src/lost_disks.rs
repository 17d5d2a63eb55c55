//! Nodes that lose their disks, and start with empty ones or with older copies. `exemptions` says
//! which.

use rand::RngExt;

use crate::checks::Violation;
use crate::coverage::REPAIRED;
use crate::node::Node;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::{Event, World};

/// Interval at which an operator looks after nodes with hashed ids.
const REPAIR_INTERVAL: u64 = 700_000;

impl<W: Workload> World<W> {
    pub(crate) fn schedule_lost_disk(&mut self) {
        if self.conditions.empty_every > 0 {
            let at = self.now + self.thief.random_range(1..2 * self.conditions.empty_every);
            self.schedule(at, Event::EmptyDisk);
        }
    }

    pub(crate) fn on_lost_disk(&mut self) -> Result<(), Violation> {
        self.schedule_lost_disk();
        if self.conditions.empty_every == 0 {
            return Ok(());
        }
        let ends = self.now + self.thief.random_range(10_000..self.conditions.fault_length);
        let has_older = |node: &usize| self.informants(*node) != 0 && self.is_dispensable(*node);
        let older = (0..self.nodes.len()).find(has_older);
        if let Some(node) = older {
            return self.put_older_disk_back(node, ends);
        }
        let node = self.thief.random_range(0..self.nodes.len());
        if self.conditions.older_disks {
            self.nodes.iter_mut().for_each(Node::copy_disk);
        }
        if !self.is_dispensable(node) {
            return Ok(());
        }
        self.empty_disk(node, ends)
    }

    pub(crate) fn schedule_repair(&mut self) {
        if self.conditions.scenario.has_hashed_ids && self.has_flips() {
            self.schedule(self.now + REPAIR_INTERVAL, Event::Repair);
        }
    }

    /// The library quarantines nothing, so an operator empties the nodes that report damage.
    pub(crate) fn on_repair(&mut self) -> Result<(), Violation> {
        self.schedule_repair();
        for node in 0..self.conditions.nodes {
            if self.nodes[node].needs_repair() && !self.risks_blank_majority(node) {
                self.report.coverage.add_extra(REPAIRED);
                self.empty_disk(node, self.now)?;
            }
        }
        Ok(())
    }

    /// Stops `node` until the time `ends`, and discards its files.
    pub fn empty_disk(&mut self, node: usize, ends: u64) -> Result<(), Violation> {
        self.report.faults.add(Kind::EmptiedDisk);
        self.take_down_until(Kind::EmptiedDisk, node, ends)?;
        self.trace(|| format!("n{} loses its disk", self.nodes[node].id));
        self.discard_files(node);
        Ok(())
    }

    pub(crate) fn discard_files(&mut self, node: usize) {
        self.nodes[node].lose_disk();
        self.nodes.iter_mut().for_each(|other| other.lose_informant(node));
    }

    /// Ends the node, and mostly all others, so that only their disks can tell that its disk is
    /// older.
    pub(crate) fn put_older_disk_back(&mut self, node: usize, ends: u64) -> Result<(), Violation> {
        if self.informants(node) == 0 {
            return Ok(());
        }
        self.report.faults.add(Kind::OlderDisk);
        if self.thief.random_bool(0.7) {
            self.crash_all(ends)?;
        }
        self.take_down_until(Kind::OlderDisk, node, ends)?;
        let informants = self.informants(node);
        self.trace(|| {
            format!("n{} gets an older disk, as {informants:b} know", self.nodes[node].id)
        });
        self.nodes[node].take_older_disk(informants);
        self.nodes.iter_mut().for_each(|other| other.lose_informant(node));
        Ok(())
    }

    /// The members whose disks can tell that the copy of a node's disk is out of date.
    fn informants(&self, node: usize) -> u32 {
        self.members_where(|other| self.nodes[node].has_older_disk_for(other))
    }
}
