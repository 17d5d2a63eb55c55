//! Decides which snapshot a follower gets, and sends it.
//!
//! - A state machine on disk installs checkpoints, which must never leave the node. Its followers
//!   get exports.
//! - A [witness](states::extensions::witness) gets only the metadata.
//! - An application's empty node starts from the leader's current state, not from the log. Its
//!   program may differ from the one that applied the old commands, and need not reproduce them.

use bytes::Bytes;
use messages::{Content, LogIndex, LogPosition, NodeId, SnapshotPart};
use states::{Micros, Raft, Time};

use super::{SnapshotState, meta_at_applied_index};
use crate::group::apply::applier::Applier;
use crate::group::background::BackgroundTask;
use crate::group::outbox::Outbox;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

/// An export is only started for a follower that was heard within this time.
const HEARD_WITHIN: Micros = Micros(2_000_000);

impl<M: StateMachine> SnapshotState<M> {
    /// Adds followers that need a snapshot.
    pub fn queue_followers(
        &mut self,
        view: ClusterView,
        applier: &Applier<M>,
        outbox: &mut Outbox,
        mut followers: Vec<NodeId>,
    ) {
        let needs_no_data = |node: &mut NodeId| !view.kind_of(*node).holds_data();
        for witness in Vec::from_iter(followers.extract_if(.., needs_no_data)) {
            self.skip_witness_ahead(view, outbox, witness);
        }
        let covered = view.replica().snapshot().map_or(LogIndex(0), |it| it.position.index);
        for follower in followers {
            let needed = self.first_snapshot_index(view, applier, follower).max(covered);
            match &mut self.on_disk_machine_exports {
                Some(exports) => exports.add_followers(vec![follower], needed, view.now),
                None if needed > covered && applier.deployment.is_trusted() => {
                    self.request(view, applier.applied());
                    self.awaiting_new_snapshot.push(follower);
                }
                None => self.sending.add(vec![follower]),
            }
        }
    }

    /// Returns the index that a follower's snapshot must cover if it is empty, and otherwise zero.
    fn first_snapshot_index(
        &mut self,
        view: ClusterView,
        applier: &Applier<M>,
        follower: NodeId,
    ) -> LogIndex {
        let is_empty = view.state().match_index(follower) == Some(LogIndex(0));
        if !is_empty || !view.replica().starts_followers_from_snapshot {
            return LogIndex(0);
        }
        *self.first_snapshot_indexes.entry(follower).or_insert(applier.deployment.last_change)
    }

    /// Tells the Raft core whether empty followers need a snapshot, and starts sending to those
    /// that have waited for a new one. If that has failed, they get the previous one.
    pub fn advance_empty_followers(&mut self, raft: &mut Raft, applier: &Applier<M>) {
        let can_send = self.on_disk_machine_exports.is_some() || self.local.newest().is_some();
        raft.replica.starts_followers_from_snapshot = can_send && applier.deployment.has_history();
        let state = raft.state();
        self.first_snapshot_indexes.retain(|node, _| state.match_index(*node) == Some(LogIndex(0)));
        if !self.local.is_requested() {
            self.sending.add(std::mem::take(&mut self.awaiting_new_snapshot));
        }
    }

    /// Sends a witness the metadata of the newest snapshot, so that it skips ahead. This must not
    /// wait behind a transfer to a data node, since commits may need the witness.
    fn skip_witness_ahead(&mut self, view: ClusterView, outbox: &mut Outbox, witness: NodeId) {
        let Some(meta) = view.replica().snapshot().cloned() else { return };
        let (term, bytes) = (view.replica().term(), Bytes::new());
        let part = SnapshotPart { term, meta, file_size: u64::MAX, offset: 0, bytes };
        outbox.send(witness, Content::SnapshotPart(part));
        self.witness_ack_deadlines.insert(witness, view.now + view.replica().config.election);
    }

    /// Returns the witnesses that have not acknowledged their metadata in time.
    pub fn take_late_witnesses(&mut self, now: Time) -> Vec<NodeId> {
        let late = self.witness_ack_deadlines.extract_if(.., |_, until| *until <= now);
        late.map(|(witness, _)| witness).collect()
    }

    /// Discards an export that is missing, or that a follower has found damaged.
    pub fn discard_export(
        &mut self,
        view: ClusterView,
        applier: &Applier<M>,
        outbox: &mut Outbox,
        position: LogPosition,
    ) {
        let Some(task) = self.on_disk_machine_exports.as_mut().and_then(|it| it.discard(position))
        else {
            return;
        };
        outbox.tasks.push(task);
        let followers = self.sending.take_waiting();
        self.queue_followers(view, applier, outbox, followers);
    }

    /// Begins an export if one is wanted, starts sending to the followers that have one, and
    /// removes unused exports. Returns the followers that are silent, and so get none.
    pub fn advance_exports(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<M>,
        outbox: &mut Outbox,
    ) -> Vec<NodeId> {
        let Some(exports) = &mut self.on_disk_machine_exports else { return Vec::new() };
        let (now, peers, sending) = (view.now, view.peers, &mut self.sending);
        let is_heard = |node| peers.last_heard_at(node).is_some_and(|at| now < at + HEARD_WITHIN);
        let served = exports.take_served(|node| sending.is_needed_by(node, view.state()));
        sending.add(served);
        let awaited = exports.newest().filter(|_| sending.has_more()).map(|it| it.meta.position);
        let is_sent = |position| awaited == Some(position) || sending.is_sending(position);
        outbox.tasks.extend(exports.expire(now, is_sent));
        let silent = exports.take_silent(now, is_heard);
        if exports.is_due(now, applier.applied(), is_heard)
            && applier.deployment.is_trusted()
            && view.raft.effects().restored_snapshot_to_activate.is_none()
            && let Some(meta) = meta_at_applied_index(view.replica().log(), applier)
            && !meta.membership.voters.is_empty()
        {
            exports.on_begun(now);
            outbox.tasks.push(BackgroundTask::Take { meta, chunks: applier.export() });
        }
        silent
    }

    /// Begins and continues the transfers to followers.
    pub fn advance_sending(&mut self, view: ClusterView, outbox: &mut Outbox) {
        let (term, is_urgent) = (view.replica().term(), self.is_urgent(view));
        let newest = match &self.on_disk_machine_exports {
            Some(exports) => exports.newest().map(|whole| (&whole.meta, whole.size)),
            None => self.local.newest().map(|(meta, size)| (meta, *size)),
        };
        for (to, part) in self.sending.probe_offsets(view.now, term, newest) {
            outbox.send(to, Content::SnapshotPart(part));
        }
        while let Some(read) =
            self.sending.next_read(view.now, is_urgent, view.replica().membership())
        {
            outbox.tasks.push(read);
        }
    }
}
