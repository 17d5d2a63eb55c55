//! Bits that flip in the memory or the files of running nodes. The nodes must find that out, and
//! must call no node unwell that is not. One that is unwell loses its disk once the others can do
//! without it, as when the program sets its files aside.

use rand::RngExt;

use crate::checks::Violation;
use crate::node::Node;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::{Event, World};

/// Interval at which nodes that are unwell look whether they may heal.
const LOOK: u64 = 200_000;
/// Time in which a flipped bit must be healed without faults, besides the interval of checks.
const HEALED: u64 = 20_000_000;
/// Time in which nodes without faults have compared their data, besides that interval.
const COMPARED: u64 = 4_000_000;
/// Maximum time between two batches of a client meanwhile, since all this takes long.
const SELDOM: u64 = 1_000_000;

impl<W: Workload> World<W> {
    pub(crate) fn has_flips(&self) -> bool {
        self.trouble.flip_every > 0 && self.nodes.len() >= 3
    }

    pub(crate) fn schedule_flips(&mut self) {
        if self.has_flips() {
            self.schedule_flip();
            self.schedule(self.now + LOOK, Event::Cure);
        }
    }

    fn schedule_flip(&mut self) {
        let at = self.now + self.thief.random_range(1..2 * self.trouble.flip_every);
        self.schedule(at, Event::Flip);
    }

    pub(crate) fn on_flip(&mut self) {
        if self.flipping {
            self.schedule_flip();
            self.flip();
        }
    }

    /// Flips a bit at some node. Like lost disks, files rot at one node at a time.
    fn flip(&mut self) {
        let node = self.thief.random_range(0..self.nodes.len());
        let place = match self.thief.random_bool(0.5) && self.may_lose_disk(node) {
            true => self.nodes[node].rot(&mut self.thief),
            false => self.nodes[node].flip(self.thief.random_range(1..u64::MAX)),
        };
        if let Some(place) = place {
            self.report.faults.add(Kind::BitFlip);
            self.note(|| format!("a bit flips in {place} of n{}", self.nodes[node].id));
        }
    }

    pub(crate) fn on_cure(&mut self) -> Result<(), Violation> {
        self.schedule(self.now + LOOK, Event::Cure);
        for node in 0..self.nodes.len() {
            if self.nodes[node].is_unwell() && self.others_suffice(node) {
                self.end_until(Kind::Kill, node, self.now + LOOK)?;
                self.note(|| format!("n{} sets its files aside", self.nodes[node].id));
                self.nodes[node].lose_disk(&self.cluster);
            }
        }
        Ok(())
    }

    /// Without faults, all that has flipped on disks is found and healed. Then one more bit flips:
    /// if all nodes were right before, they must be so again.
    pub(crate) fn heal_flips(&mut self) -> Result<(), Violation> {
        self.flipping = false;
        let think = std::mem::replace(&mut self.trouble.think, SELDOM);
        let are_right = |world: &World<W>| world.nodes.iter().all(Node::is_right);
        // A node that has healed may show another to be wrong.
        for _ in 0..self.nodes.len() / 2 + 1 {
            self.await_health()?;
            self.happen_until(self.trouble.verify_every + COMPARED, |_| false)?;
        }
        self.await_health()?;
        if are_right(self) {
            self.flip();
            if !self.heals(are_right)? {
                return Err("health: one node's data is wrong, and stays so".to_owned());
            }
        }
        self.trouble.think = think;
        self.await_health()
    }

    fn await_health(&mut self) -> Result<(), Violation> {
        let are_well = |world: &World<W>| world.nodes.iter().all(Node::has_recovered);
        match self.heals(are_well)? {
            true => Ok(()),
            false => Err("health: a node stays damaged or unwell".to_owned()),
        }
    }

    fn heals(&mut self, done: impl Fn(&World<W>) -> bool) -> Result<bool, Violation> {
        self.catch_up_until(self.trouble.verify_every + HEALED, done)
    }
}
