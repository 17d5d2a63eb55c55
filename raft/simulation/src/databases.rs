//! The faults and checks that only state machines on disk have.

use rand::RngExt;
use servers::group::apply::disk_machine::OnDisk;
use servers::machine::StateMachine;

use crate::checks::Violation;
use crate::disk::databases::OperatorMistake;
use crate::node::Node;
use crate::workload::Workload;
use crate::world::World;

/// Time in which a node at rest removes its exports and old databases, in microseconds.
const TIDIED: u64 = 15_000_000;

impl<W: Workload> World<W> {
    /// Lets half of the planned damage hit the database instead of the node's own files.
    pub(crate) fn damage_database(&mut self, node: usize) {
        let other = self.nodes[(node + 1) % self.nodes.len()].database();
        let Some(other) = other.filter(|_| self.nodes.len() > 1) else { return };
        let (name, mistake) = match self.thief.random_range(0..6) {
            0 => ("deleted database", OperatorMistake::Delete),
            1 => ("older copy of a database", OperatorMistake::RestoreOlderCopy),
            2 => ("another node's database", OperatorMistake::ReplaceBy(other)),
            _ => return,
        };
        if self.nodes[node].damage_database(&mistake) {
            self.trace(|| format!("n{}: {name}", self.nodes[node].id));
            self.report.faults.add_extra(name);
        }
    }

    /// At rest, each data node has one database, which equals the reference, and no export.
    pub(crate) fn check_databases(&mut self) -> Result<(), Violation> {
        let Some(expected) = digest(&mut *self.checks.reference)? else { return Ok(()) };
        let servers = self.nodes.iter_mut().filter_map(Node::server_mut);
        for server in servers.filter(|server| !server.replica().is_witness()) {
            if digest(server.machine_mut())? != Some(expected) {
                let id = server.replica().id;
                return Err(format!("state-machine safety: {id}'s database differs at rest"));
            }
        }
        match self.run_until(TIDIED, |world| !world.nodes.iter().any(Node::has_spare_copies))? {
            true => Ok(()),
            false => {
                Err("storage: at rest, a node keeps an export or a second database".to_owned())
            }
        }
    }
}

/// The digest of a machine, if it is on disk.
fn digest(machine: &mut impl StateMachine) -> Result<Option<u64>, Violation> {
    let Some(machine) = OnDisk::of(machine) else { return Ok(None) };
    let sum = machine.deep_digest().fold(0, u64::wrapping_add);
    machine.digest_error().map_or(Ok(Some(sum)), |why| Err(format!("state machine: {why}")))
}
