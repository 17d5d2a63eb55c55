//! The server's special handling of [witnesses](states::extensions::witness), both on a witness and
//! on its leader.

use bytes::Bytes;
use messages::{Content, MembersByKind, NodeId, NodeKind, SnapshotPart, WitnessDiskBudget};
use states::Input;

use super::Server;
use crate::group::snapshots::witness_file;
use crate::machine::StateMachine;

/// Disk space that a witness needs besides its budget: for uncommitted entries, for the next
/// segment, and for released entries that it has not deleted yet.
const DISK_HEADROOM: u64 = 256 << 20;

/// The smallest budget, as in the configuration.
const SMALLEST_BUDGET: u64 = 1 << 20;

impl<M: StateMachine> Server<M> {
    /// Returns the kind of a member, as far as this node knows it. A witness and its leader know
    /// that before the log states it.
    pub(crate) fn kind_of(&self, node: NodeId) -> NodeKind {
        let replica = self.replica();
        if (node == replica.id && replica.is_witness()) || self.state().is_witness(replica, node) {
            return NodeKind::Witness;
        }
        replica.log().roles().kind_of(replica.membership(), node)
    }

    /// Returns the kind of this node.
    pub(crate) fn kind(&self) -> NodeKind {
        self.kind_of(self.replica().id)
    }

    /// Returns the members with their kinds.
    pub(crate) fn roster(&self) -> MembersByKind<'_, impl Fn(NodeId) -> NodeKind + Copy> {
        MembersByKind::new(self.replica().membership(), |node| self.kind_of(node))
    }

    /// Returns the witness's disk budget, if this node is the witness or a leader that hears from
    /// it.
    pub(crate) fn budget(&self) -> Option<WitnessDiskBudget> {
        self.replica().witness_budget().or_else(|| self.state().witness_disk_budget(self.replica()))
    }

    /// Lowers a witness's budget to what its disk can hold, or raises it again, given the free
    /// space in bytes. A full disk would stop writes without the leader ever applying
    /// `witness.abandon_after`.
    pub fn fit_budget_to_disk(&mut self, available: u64) {
        let Some(budget) = self.replica().witness_budget() else { return };
        let room = available.saturating_add(budget.used);
        let fitting = (room - DISK_HEADROOM.min(room / 2)).max(SMALLEST_BUDGET);
        self.raft.replica.set_witness_byte_limit(self.settings.witness_log.min(fitting));
    }

    /// Returns the configured budget of a witness, if its disk is too small for that.
    pub(crate) fn unattainable_budget(&self) -> Option<u64> {
        let configured = self.settings.witness_log;
        (self.replica().witness_budget()?.limit < configured).then_some(configured)
    }

    /// Takes the snapshot that is due, if there is one, and updates a witness's budget.
    pub(super) fn take_snapshot_if_due(&mut self) {
        let has_leader = self.state().leader(self.replica()).is_some();
        let (own, replica) = (&mut self.snapshots.local, &mut self.raft.replica);
        self.outbox.tasks.extend(match &mut self.snapshots.witness_compaction_candidates {
            None => {
                own.take_if_due((self.now, self.wall_time), replica, has_leader, &mut self.applier)
            }
            Some(points) => {
                points.advance(replica, &mut self.applier);
                replica.set_witness_bytes_used(points.unreleased(replica, &self.applier));
                own.take_witness_snapshot(self.now, points.next(replica))
            }
        });
    }

    /// Sends a witness the metadata of the newest snapshot, so that it skips ahead. This must not
    /// wait behind a transfer to a data node, since commits may need the witness.
    pub(super) fn skip_witness_ahead(&mut self, witness: NodeId) {
        let Some(meta) = self.replica().snapshot().cloned() else { return };
        let (term, bytes) = (self.replica().term(), Bytes::new());
        let part = SnapshotPart { term, meta, file_size: u64::MAX, offset: 0, bytes };
        self.send(witness, Content::SnapshotPart(part));
        self.snapshots
            .witness_ack_deadlines
            .insert(witness, self.now + self.replica().config.election);
    }

    /// Reports a failed snapshot for each witness that has not acknowledged its metadata in time,
    /// so that the Raft core tries again.
    pub(super) fn expire_witness_snapshots(&mut self) {
        let late =
            self.snapshots.witness_ack_deadlines.extract_if(.., |_, until| *until <= self.now);
        for (witness, _) in Vec::from_iter(late) {
            self.step(Input::SnapshotFailed(witness));
        }
    }

    /// Returns what this node stores for a part of its leader's snapshot. A witness stores a
    /// complete snapshot without state. It lacks the snapshot's last entry, so that entry was
    /// committed without it.
    pub(super) fn part_to_store(&self, part: SnapshotPart) -> SnapshotPart {
        if !self.replica().is_witness() {
            return part;
        }
        let bytes = Bytes::from(witness_file(self.settings.cluster, &part.meta));
        SnapshotPart { file_size: bytes.len() as u64, offset: 0, bytes, ..part }
    }
}
