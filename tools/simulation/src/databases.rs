//! The faults and checks that only state machines on disk have.

use rand::RngExt;
use servers::machine::{DigestSteps, StateMachine};

use crate::checks::Violation;
use crate::disk::databases::Mistake;
use crate::node::Node;
use crate::workload::Workload;
use crate::world::World;

/// Time in which a node at rest removes its exports and old databases, in microseconds.
const TIDIED: u64 = 15_000_000;

impl<W: Workload> World<W> {
    /// Lets half of the planned damage hit the database instead of the node's own files.
    pub(crate) fn mishandle_database(&mut self, node: usize) {
        let other = self.nodes[(node + 1) % self.nodes.len()].database();
        let Some(other) = other.filter(|_| self.nodes.len() > 1) else { return };
        let (name, mistake) = match self.thief.random_range(0..6) {
            0 => ("deleted database", Mistake::Delete),
            1 => ("older copy of a database", Mistake::RestoreOlderCopy),
            2 => ("another node's database", Mistake::ReplaceBy(other)),
            _ => return,
        };
        if self.nodes[node].mishandle_database(&mistake) {
            self.note(|| format!("n{}: {name}", self.nodes[node].id));
            self.report.faults.add_extra(name);
        }
    }

    /// At rest, each node has one database, which equals the reference, and no export.
    pub(crate) fn check_databases(&mut self) -> Result<(), Violation> {
        let Some(expected) = self.checks.reference.on_disk_digest().map(sum) else { return Ok(()) };
        for node in &mut self.nodes {
            let id = node.id;
            let Some(machine) = node.server_mut().map(|server| server.machine_mut()) else {
                continue;
            };
            if machine.on_disk_digest().map(sum) != Some(expected) {
                let why = machine.failure().unwrap_or("it has another digest".to_owned());
                return Err(format!(
                    "state-machine safety: {id}'s database differs at rest: {why}"
                ));
            }
        }
        match self.happen_until(TIDIED, |world| !world.nodes.iter().any(Node::has_spare_copies))? {
            true => Ok(()),
            false => {
                Err("storage: at rest, a node keeps an export or a second database".to_owned())
            }
        }
    }
}

fn sum(steps: DigestSteps) -> u64 {
    steps.fold(0, u64::wrapping_add)
}
