//! Repairs a follower whose state differs: it asks its leader for a snapshot until it has one. The
//! leader first checks itself, and then sends a snapshot that is ahead of the follower's state. A
//! follower that cannot tell by the digests gets the snapshot of a check in the same way.

use std::collections::{BTreeMap, BTreeSet};

use messages::outcomes::{Fitness, OutcomeMessage, OutcomeRecord};
use messages::{Content, LogIndex, NodeId, SnapshotMeta};
use states::{Micros, Time};

use super::{Deploys, decides_outcomes};
use crate::group::apply::applier::Applier;
use crate::group::outbox::Outbox;
use crate::group::outcomes::records::before;
use crate::group::outcomes::verifier::{DifferenceKind, Verifier};
use crate::group::snapshots::SnapshotState;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;
use crate::os::log::{info, warn};

/// Interval at which a follower repeats its request.
const REQUEST_INTERVAL: Micros = Micros(250_000);
/// Time without a request after which a leader forgets a repair.
const TIMEOUT: Micros = Micros(2_000_000);
/// The pause after a repair doubles up to this, so that a program which keeps differing does not
/// keep its leader busy. After twice as long without a repair, there is no pause again.
const MAX_BACKOFF: Micros = Micros(30_000_000);
const INITIAL_BACKOFF: Micros = Micros(50_000);

/// A leader's progress in repairing one follower.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RepairStage {
    /// The leader has to check itself against the follower's digest.
    Claimed(OutcomeRecord),
    /// The leader has passed its check, and needs a later entry than the follower has applied.
    Checked,
    /// The leader has proposed an entry to get ahead of the follower.
    Proposed,
    /// The leader is taking a snapshot.
    Snapshotting,
    Sending,
    /// The follower has the whole file. Requests that were under way meanwhile are ignored.
    Sent,
}

#[derive(Debug)]
struct Repair {
    /// How far the follower has applied the log.
    applied: LogIndex,
    stage: RepairStage,
    heard: Time,
}

/// The repairs that a leader has in progress.
#[derive(Debug, Default)]
pub struct Repairs {
    followers: BTreeMap<NodeId, Repair>,
    /// The leader is replaying its own files.
    pub is_checking: bool,
}

impl Repairs {
    pub fn on_request(&mut self, from: NodeId, applied: LogIndex, claim: OutcomeRecord, now: Time) {
        match self.followers.get_mut(&from).filter(|repair| repair.applied == applied) {
            Some(repair) if repair.stage == RepairStage::Sent => {}
            Some(repair) => repair.heard = now,
            None => {
                let stage = if claim.has_digest() {
                    RepairStage::Claimed(claim)
                } else {
                    RepairStage::Checked
                };
                self.followers.insert(from, Repair { applied, stage, heard: now });
            }
        }
    }

    /// Returns whether a follower has asked for a snapshot.
    pub fn includes(&self, follower: NodeId) -> bool {
        self.followers.contains_key(&follower)
    }

    /// Forgets all repairs. The followers ask again.
    pub fn clear(&mut self) {
        self.followers.clear();
    }

    pub fn expire(&mut self, now: Time) {
        self.followers.retain(|_, repair| now < repair.heard + TIMEOUT);
    }

    /// Returns whether the leader's state is in question, so that it must take no snapshot.
    pub fn has_claims(&self) -> bool {
        self.is_checking
            || self.followers.values().any(|it| matches!(it.stage, RepairStage::Claimed(_)))
    }

    /// Returns a digest that the leader has to check, and counts it as checked.
    pub fn take_claim(&mut self) -> Option<OutcomeRecord> {
        self.followers.values_mut().find_map(|repair| match &mut repair.stage {
            RepairStage::Claimed(claim) => {
                let claim = std::mem::take(claim);
                repair.stage = RepairStage::Checked;
                Some(claim)
            }
            _ => None,
        })
    }

    /// Returns the followers to which a snapshot is to be sent.
    pub fn recipients(&self) -> BTreeSet<NodeId> {
        let sending =
            self.followers.iter().filter(|(_, repair)| repair.stage == RepairStage::Sending);
        sending.map(|(node, _)| *node).collect()
    }

    pub fn on_sent(&mut self, to: NodeId) {
        if let Some(repair) =
            self.followers.get_mut(&to).filter(|it| it.stage == RepairStage::Sending)
        {
            repair.stage = RepairStage::Sent;
        }
    }
}

/// The state of a follower's requests to be repaired.
#[derive(Debug, Default)]
pub struct RepairRequests {
    next: Time,
    /// The pause after the last repair, and when that repair ended.
    last_pause: Option<(Micros, Time)>,
    /// The program cannot read the snapshot that the leader has sent.
    pub has_failed: bool,
    /// The first difference after which this node's state was replaced.
    pub repaired: Option<String>,
    /// The present leader has repaired this node's state.
    is_repaired: bool,
    /// A difference that this node has found after that.
    pub repeated: Option<String>,
}

impl RepairRequests {
    /// Returns whether a request may be sent now, and if so counts it as sent.
    pub fn may_request(&mut self, now: Time) -> bool {
        let may = now >= self.next;
        if may {
            self.next = now + REQUEST_INTERVAL;
        }
        may
    }

    /// Notes the end of a repair, whether it has succeeded or not.
    pub fn on_ended(&mut self, has_failed: bool, now: Time) {
        let pause = match self.last_pause {
            Some((pause, at)) if now < at + MAX_BACKOFF + MAX_BACKOFF => Micros(2 * pause.0),
            _ => INITIAL_BACKOFF,
        };
        let pause = pause.min(MAX_BACKOFF);
        (self.last_pause, self.next, self.has_failed) =
            (Some((pause, now)), now + pause, has_failed);
    }

    /// Clears the backoff, so that a new leader is asked at once. It may run a different program.
    pub fn on_new_leader(&mut self) {
        (self.next, self.last_pause, self.has_failed) = (Time(0), None, false);
        (self.is_repaired, self.repeated) = (false, None);
    }
}

impl Deploys {
    /// Returns whether this leader needs another entry, to get ahead of a follower.
    pub(super) fn advance_repairs<M: StateMachine>(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<M>,
        snapshots: &mut SnapshotState<M>,
        outbox: &mut Outbox,
    ) -> bool {
        let mut needs_entry = false;
        if decides_outcomes(applier) {
            self.repairs.expire(view.now);
            self.begin_self_check(view, applier, outbox);
            if !self.repairs.has_claims() {
                for node in Vec::from_iter(self.repairs.followers.keys().copied()) {
                    needs_entry |= self.advance_repair_of(view, applier, snapshots, node);
                }
            }
        } else {
            self.request_repair(view, applier, snapshots, outbox);
        }
        snapshots.sending.repairs = self.repairs.recipients();
        needs_entry
    }

    fn advance_repair_of<M: StateMachine>(
        &mut self,
        view: ClusterView,
        applier: &Applier<M>,
        snapshots: &mut SnapshotState<M>,
        node: NodeId,
    ) -> bool {
        let Some(repair) = self.repairs.followers.get_mut(&node) else { return false };
        let (needed, applied) = (repair.applied.next(), applier.applied());
        let covered = view.replica().snapshot().map_or(LogIndex(0), |it| it.position.index);
        match (&repair.stage, &mut snapshots.on_disk_machine_exports) {
            (RepairStage::Checked, _) if applied < needed => {
                repair.stage = RepairStage::Proposed;
                return true;
            }
            (RepairStage::Checked | RepairStage::Proposed | RepairStage::Snapshotting, None)
                if covered >= needed =>
            {
                repair.stage = RepairStage::Sending;
                snapshots.sending.restart(node);
                snapshots.sending.add(vec![node]);
            }
            (RepairStage::Checked | RepairStage::Proposed, Some(exports)) if applied >= needed => {
                repair.stage = RepairStage::Sending;
                snapshots.sending.restart(node);
                exports.add_followers(vec![node], needed.max(covered), view.now);
            }
            (RepairStage::Checked | RepairStage::Proposed | RepairStage::Snapshotting, None)
                if applied >= needed =>
            {
                repair.stage = RepairStage::Snapshotting;
                if !snapshots.local.is_in_progress() {
                    snapshots.request(view, applier.applied());
                }
            }
            // The transfer has failed.
            (RepairStage::Sending, exports)
                if !snapshots.sending.includes(node)
                    && exports.as_ref().is_none_or(|it| !it.has_followers()) =>
            {
                repair.stage = RepairStage::Checked;
            }
            _ => {}
        }
        false
    }

    fn request_repair<M: StateMachine>(
        &mut self,
        view: ClusterView,
        applier: &Applier<M>,
        snapshots: &SnapshotState<M>,
        outbox: &mut Outbox,
    ) {
        let (Some(leader), Some(verifier)) = (view.other_leader(), applier.deployment.verifier())
        else {
            return;
        };
        let applied = match verifier.snapshot_to_compare() {
            Some(check) => before(check),
            None if verifier.is_halted() => applier.applied(),
            None => return,
        };
        if verifier.is_halted() && self.repair_requests.is_repaired && is_fault(verifier) {
            self.repair_requests.repeated =
                applier.deployment.describe_difference(applier.machine());
        }
        if !snapshots.receiving.has_file() && self.repair_requests.may_request(view.now) {
            let claim = verifier.claim().unwrap_or_default();
            outbox.send(leader, Content::Outcomes(OutcomeMessage::Repair { applied, claim }));
        }
    }

    /// Returns whether this leader's state is in question, so that it must take no snapshot.
    pub fn is_state_in_question(&self) -> bool {
        self.repairs.has_claims()
    }

    /// Notes that a follower has received a whole snapshot.
    pub fn on_snapshot_sent(&mut self, to: NodeId) {
        self.repairs.on_sent(to);
    }

    /// Notes that the program cannot read the leader's snapshot.
    pub fn on_snapshot_unreadable(&mut self, applier: &mut Applier<impl StateMachine>, now: Time) {
        let Some(verifier) = applier.deployment.verifier_mut() else { return };
        if verifier.snapshot_to_compare().is_some() {
            verifier.on_snapshot_loaded(None);
        }
        if verifier.is_halted() {
            self.repair_requests.on_ended(true, now);
        }
    }

    /// Returns the first difference after which this node's state was replaced.
    pub fn repaired_difference(&self) -> Option<&str> {
        self.repair_requests.repaired.as_deref()
    }

    /// Records and logs a repair, if the state differed. Must be called before a snapshot replaces
    /// the state. `is_first_state` says that the node has had no snapshot, and has never caught up.
    pub fn note_repair(
        &mut self,
        applier: &Applier<impl StateMachine>,
        is_first_state: bool,
        now: Time,
    ) {
        let Some(difference) = applier.deployment.describe_difference(applier.machine()) else {
            return;
        };
        self.repair_requests.on_ended(false, now);
        // A node without a snapshot has applied history that no later program has to reproduce.
        if is_first_state || !applier.deployment.verifier().is_some_and(is_fault) {
            info!("continuing from the leader's snapshot, since {difference}");
        } else {
            warn!("continuing from the leader's snapshot, since {difference}");
            self.repair_requests.repaired.get_or_insert(difference);
            self.repair_requests.is_repaired = true;
        }
    }

    /// Returns why this node's program cannot continue, if no other node can help.
    pub fn refusal(
        &self,
        view: ClusterView,
        applier: &Applier<impl StateMachine>,
    ) -> Option<String> {
        if self.fitness != Fitness::SetAside {
            return None;
        }
        let is_set_aside = |voter| {
            voter == view.replica().id
                || view
                    .peers
                    .current_report(voter)
                    .is_some_and(|it| it.fitness == Fitness::SetAside)
        };
        let why = if self.repair_requests.has_failed {
            "it cannot read the leader's snapshot either"
        } else if view.other_leader().is_none() && view.roster().data_voters().all(is_set_aside) {
            "no node can provide the recorded state"
        } else {
            return None;
        };
        let difference =
            applier.deployment.describe_difference(applier.machine()).or_else(|| {
                let check = applier.deployment.verifier()?.missed_check()?;
                Some(format!(
                    "this program cannot tell whether it has the state after entry {check}"
                ))
            })?;
        Some(format!(
            "{difference}; {why}. The data is unchanged: start the previous program. If the \
             program is the same, a command is not deterministic: correct it, and start once with \
             `accept_differences`"
        ))
    }
}

/// Returns whether a node's difference proves that its state is wrong.
fn is_fault(verifier: &Verifier) -> bool {
    verifier.difference().is_some_and(|it| it.cause != DifferenceKind::Order)
}

/// Returns whether this node needs the snapshot to repair or to compare its state, although its log
/// has the same entries.
pub(crate) fn needs_despite_log(
    view: ClusterView,
    applier: &Applier<impl StateMachine>,
    meta: &SnapshotMeta,
) -> bool {
    let Some(verifier) = applier.deployment.verifier() else { return false };
    let (index, later) = (meta.position.index, applier.applied().next());
    verifier.snapshot_to_compare() == Some(index)
        || (verifier.is_halted() && (later..=view.replica().commit_index()).contains(&index))
}
