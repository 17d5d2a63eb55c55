//! Bits that flip in the memory or the files of running nodes. The nodes must find that out, and
//! must call no node unwell that is not.

use rand::RngExt;

use crate::checks::Violation;
use crate::final_recovery::FAR_BEHIND;
use crate::node::Node;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::{Event, World};

/// Time in which a flipped bit must be healed without faults, besides the interval of checks.
const HEALED: u64 = 20_000_000;
/// Time in which nodes without faults have compared their data, besides that interval.
const COMPARED: u64 = 4_000_000;
/// Maximum time between two batches of a client meanwhile, since all this takes long.
const SELDOM: u64 = 1_000_000;

impl<W: Workload> World<W> {
    pub(crate) fn has_flips(&self) -> bool {
        let checks = self.conditions.scenario.profile.is_some() && self.conditions.verify_every > 0;
        (self.conditions.flip_every > 0 || checks) && self.nodes.len() >= 3
    }

    pub(crate) fn schedule_flip(&mut self) {
        if self.conditions.flip_every > 0 && self.has_flips() {
            let at = self.now + self.thief.random_range(1..2 * self.conditions.flip_every);
            self.schedule(at, Event::Flip);
        }
    }

    pub(crate) fn on_flip(&mut self) {
        if self.flipping {
            self.schedule_flip();
            self.flip();
        }
    }

    fn flip(&mut self) {
        let node = self.thief.random_range(0..self.nodes.len());
        let in_files = self.thief.random_bool(0.5) && self.is_dispensable(node);
        self.flip_at(node, in_files);
    }

    /// Flips a bit on `node`: in its files if `in_files` is set, and otherwise in its memory.
    pub fn flip_at(&mut self, node: usize, in_files: bool) {
        let place = match in_files {
            true => self.nodes[node].corrupt_file(&mut self.thief),
            false => self.nodes[node].flip(self.thief.random_range(1..u64::MAX)),
        };
        if let Some(place) = place {
            self.report.faults.add(Kind::BitFlip);
            self.trace(|| format!("a bit flips in {place} of n{}", self.nodes[node].id));
        }
    }

    /// Without faults, all that has flipped on disks is found and healed. Then one more bit flips:
    /// if all nodes were right before, they must heal that too.
    pub fn heal_flips(&mut self) -> Result<(), Violation> {
        // Episodes with a sick minority corrupt only memory, and that has healed.
        if self.conditions.scenario.has_sick_minority && self.are_right() {
            return Ok(());
        }
        let think = std::mem::replace(&mut self.conditions.think, SELDOM);
        // A node that has healed may show another to be wrong.
        for _ in 0..self.nodes.len() / 2 + 1 {
            self.await_health()?;
            self.run_until(self.conditions.verify_every + COMPARED, |_| false)?;
            self.replace_suspects()?;
            if self.are_right() && self.conditions.scenario.profile.is_some() {
                self.conditions.think = think;
                return Ok(());
            }
        }
        self.await_health()?;
        let installed = self.snapshots_installed();
        self.let_all_compare()?;
        self.replace_suspects()?;
        self.await_health()?;
        if self.are_right() {
            self.flip();
            self.await_healing(installed)?;
        }
        self.conditions.think = think;
        self.await_health()
    }

    /// Runs until all nodes can have taken part in one check. Until then none is confirmed, and a
    /// node that differs is only suspect. One that is far behind answers only checks of long ago.
    pub fn let_all_compare(&mut self) -> Result<(), Violation> {
        if self.entries_behind() >= FAR_BEHIND {
            self.heals(|world| world.entries_behind() == 0)?;
        }
        self.run_until(self.conditions.verify_every + COMPARED, |_| false).map(drop)
    }

    /// Checks that one flipped bit heals. A node whose snapshot may be a copy of wrong data cannot
    /// testify, so if more than `installed` snapshots were installed, it suffices that all nodes
    /// report the difference ("A suspect node" in `docs/restoring.md`).
    pub fn await_healing(&mut self, installed: u64) -> Result<(), Violation> {
        if self.heals(World::are_right)? {
            return Ok(());
        }
        let reports = |node: &Node<_>| {
            node.server().is_some_and(|it| !it.checks().differing_nodes().is_empty())
        };
        if self.snapshots_installed() == installed || !self.nodes.iter().all(reports) {
            return Err("health: one node's data is wrong, and stays so".to_owned());
        }
        self.report.coverage.add_extra("single flip left to a person after a snapshot");
        self.replace_suspects()
    }

    fn are_right(&self) -> bool {
        self.nodes.iter().all(Node::is_correct)
    }

    /// Checks that a majority with the right data stops all others. Those that it cannot prove
    /// wrong are then emptied by the operator.
    fn replace_suspects(&mut self) -> Result<(), Violation> {
        let have_stopped = |world: &World<W>| {
            let serves = |it: &Node<_>| it.has_recovered() && !it.has_right_data();
            let right = world.members_where(Node::is_correct).count_ones() as usize;
            2 * right <= world.nodes.len() || !world.nodes.iter().any(serves)
        };
        if !self.heals(have_stopped)? {
            return Err("health: a node differs from an agreeing majority, and serves".to_owned());
        }
        for node in 0..self.nodes.len() {
            if self.nodes[node].is_suspect()
                && self.report.faults.of(Kind::BitFlip) > 0
                && !self.risks_blank_majority(node)
            {
                self.report.coverage.add_extra("suspect node emptied by a person");
                self.empty_disk(node, self.now)?;
            }
        }
        Ok(())
    }

    fn await_health(&mut self) -> Result<(), Violation> {
        let are_well =
            |world: &World<W>| world.nodes.iter().all(|it| it.has_recovered() || it.is_suspect());
        if self.heals(are_well)? {
            return Ok(());
        }
        self.nodes.iter_mut().for_each(Node::forget_removed_rot);
        self.unblock_healing()?;
        match self.heals(are_well)? {
            true => Ok(()),
            false => Err("liveness: a node stays damaged or unwell".to_owned()),
        }
    }

    /// No node heals without a healthy majority. If an intact node that is suspect prevents
    /// one, the operator intervenes ("When a node cannot heal" in `docs/restoring.md`).
    pub(crate) fn unblock_healing(&mut self) -> Result<(), Violation> {
        if 2 * self.members_where(Node::has_recovered).count_ones() as usize > self.nodes.len() {
            return Ok(());
        }
        let is_outnumbered = |it: &Node<_>| it.is_suspect() && it.is_intact();
        let heals_by_hand = self.nodes.iter().any(is_outnumbered) && !self.is_stranded();
        for node in 0..self.nodes.len() {
            let is_damaged = self.nodes[node].knows_of_damage() && !self.nodes[node].is_intact();
            if is_damaged && heals_by_hand && !self.risks_blank_majority(node) {
                self.report.coverage.add_extra("node beside a suspect one emptied by a person");
                self.empty_disk(node, self.now)?;
            }
        }
        Ok(())
    }

    fn heals(&mut self, done: impl Fn(&World<W>) -> bool) -> Result<bool, Violation> {
        self.catch_up_until(self.conditions.verify_every + HEALED, done)
    }
}
