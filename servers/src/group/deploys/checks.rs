//! A check is a digest and a snapshot of the state after one entry, with which all
//! nodes compare their own. The leader makes one when a follower asks, before a planned change of
//! leader, at a clean stop, and soon after any write.
//!
//! ```text
//!  hashing ─▶ comparing ─▶ storing ─▶ finished
//! ```
//!
//! Each node writes its snapshot only after the comparison. A follower's program may be faulty, and
//! the leader's memory may be corrupt, in which case its old files are the remedy.

use std::collections::BTreeMap;

use messages::outcomes::DigestKind;
use messages::{LogIndex, NodeId};
use states::{Micros, Time, quorum};

use super::Deploys;
use crate::group::admin::requests::{Clearance, Order};
use crate::group::apply::applier::Applier;
use crate::group::background::BackgroundTask;
use crate::group::outbox::Outbox;
use crate::group::outcomes::records::before;
use crate::group::outcomes::verifier::Verifier;
use crate::group::snapshots::SnapshotState;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

/// Time from a write to the check that covers it, unless `storage.verify` is shorter.
const CHECK_DELAY: Micros = Micros(30_000_000);
/// Periodic checks take at most one part of the time in this many.
const SHARE: u64 = 50;
/// Minimum time for which a snapshot waits for a follower's answer.
const MIN_PATIENCE: Micros = Micros(1_000_000);

struct Check {
    index: LogIndex,
    began: Time,
    stage: Stage,
    /// The task that writes the snapshot, until the comparison has ended.
    snapshot: Option<BackgroundTask>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Hashing,
    /// The digest was sent at this time.
    Comparing(Time),
    /// The snapshot is being written since this time. The digest had taken this long.
    Storing(Time, Micros),
    /// The snapshot is durable or has failed, but not all followers have confirmed the state.
    Stored,
    Finished,
}

/// What a leader knows about the checks of its term, and a follower about its own part in one.
#[derive(Default)]
pub(super) struct Checks {
    latest: Option<Check>,
    /// The task that writes a follower's snapshot of this entry, until the comparison has ended.
    followed: Option<(LogIndex, BackgroundTask)>,
    /// The last entry after which each follower has had this leader's state.
    confirmed: BTreeMap<NodeId, LogIndex>,
    /// When the first write after the latest check was applied.
    unchecked_since: Option<Time>,
    /// The earliest time of the next periodic check.
    next_periodic: Time,
}

impl Checks {
    /// Notes how far a follower has compared its state. A node of 0.6.0 is taken at its word.
    pub fn on_report(&mut self, from: NodeId, first_unchecked: LogIndex) -> LogIndex {
        let is_silent = first_unchecked == LogIndex(0);
        let confirmed = if is_silent { LogIndex(u64::MAX) } else { before(first_unchecked) };
        self.confirmed.insert(from, confirmed);
        confirmed
    }

    /// Forgets what the followers have confirmed to another leader.
    pub fn on_leader_changed(&mut self) {
        self.confirmed.clear();
    }

    /// Returns whether a follower has had this leader's state after this entry, or a later one.
    pub fn has_confirmed(&self, node: NodeId, index: LogIndex) -> bool {
        self.confirmed.get(&node).is_some_and(|confirmed| *confirmed >= index.max(LogIndex(1)))
    }

    /// Returns whether the latest check covers this entry.
    pub fn covers(&self, index: LogIndex) -> bool {
        self.latest.as_ref().is_some_and(|check| check.index >= index)
    }

    /// Returns whether the latest check covers this entry, and has finished.
    fn has_finished(&self, index: LogIndex) -> bool {
        self.latest.as_ref().is_some_and(|it| it.index >= index && it.stage == Stage::Finished)
    }

    /// Returns whether the latest check has not got its snapshot yet.
    pub fn is_under_way(&self) -> bool {
        self.latest.as_ref().is_some_and(|it| !matches!(it.stage, Stage::Stored | Stage::Finished))
    }

    /// Returns whether this leader's snapshot waits for the comparison.
    pub fn holds_snapshot(&self) -> bool {
        self.latest.as_ref().is_some_and(|check| check.snapshot.is_some())
    }

    /// Ends the latest check, and returns the task for its snapshot if that has not begun.
    pub fn abandon(&mut self) -> Option<(LogIndex, BackgroundTask)> {
        self.latest.take().and_then(|check| Some((check.index, check.snapshot?)))
    }
}

/// Returns the other voters with data that answer this leader.
pub(super) fn successors(view: ClusterView) -> Vec<NodeId> {
    let (own, roster) = (view.replica().id, view.roster());
    roster.data_voters().filter(|it| *it != own && view.answers_heartbeats(*it)).collect()
}

/// Returns whether this leader has applied all of its log.
pub(super) fn has_drained(view: ClusterView, applier: &Applier<impl StateMachine>) -> bool {
    applier.applied() >= view.replica().log().last().index
}

/// Returns whether this node leads the checks of its cluster.
pub(crate) fn makes_checks(view: ClusterView, applier: &Applier<impl StateMachine>) -> bool {
    view.leads()
        && view.records_outcomes()
        && applier.deployment.verifier().is_some_and(Verifier::makes_checks)
}

impl Deploys {
    /// Advances the latest check, and requests the snapshot of the next one when that is due.
    pub(super) fn advance_checks<M: StateMachine>(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<M>,
        snapshots: &mut SnapshotState<M>,
        outbox: &mut Outbox,
    ) {
        let (leads, applied) = (makes_checks(view, applier), applier.applied());
        let has_drained = applier.deployment.is_handing_over && has_drained(view, applier);
        let last_change = applier.deployment.last_change;
        let is_unchecked = applier.deployment.is_check_outdated();
        let Some(verifier) = applier.deployment.verifier_mut() else { return };
        let goes_on = verifier.is_in_check() && !self.is_saving();
        let followed =
            self.checks.followed.take_if(|(index, _)| verifier.agreed_at() >= *index || !goes_on);
        match followed.or_else(|| if leads { None } else { self.checks.abandon() }) {
            Some((index, task)) if verifier.agreed_at() >= index => outbox.tasks.push(task),
            Some(_) => snapshots.local.cancel(),
            None => {}
        }
        if !leads {
            if view.other_leader().is_some() && snapshots.on_disk_machine_exports.is_none() {
                // This node may have been busy with another snapshot when the check began.
                let compared = verifier.agreed_at().min(verifier.records.last_check());
                snapshots.local.request_in_turn(compared.min(last_change));
                let is_waiting =
                    snapshots.local.is_requested() && !snapshots.local.is_in_progress();
                verifier.wants_check |= is_waiting && !verifier.may_store();
            }
            return;
        }
        self.advance_latest_check(view, verifier, snapshots, outbox);
        let checks = &mut self.checks;
        checks.unchecked_since = is_unchecked.then(|| checks.unchecked_since.unwrap_or(view.now));
        let delay = Some(view.settings.verify_every).filter(|it| it.0 > 0 && *it < CHECK_DELAY);
        let due = checks.unchecked_since.map(|since| since + delay.unwrap_or(CHECK_DELAY));
        verifier.wants_check |= due.is_some_and(|due| view.now >= due.max(checks.next_periodic))
            || (has_drained && !checks.covers(last_change))
            || verifier.has_abandoned_check();
        if verifier.wants_check && snapshots.newest().is_none_or(|it| it.position.index < applied) {
            snapshots.request(view, applied);
        }
    }

    fn advance_latest_check<M: StateMachine>(
        &mut self,
        view: ClusterView,
        verifier: &mut Verifier,
        snapshots: &SnapshotState<M>,
        outbox: &mut Outbox,
    ) {
        let (checks, now) = (&mut self.checks, view.now);
        let is_open = |check: &&Check| check.stage != Stage::Finished;
        let Some(&Check { index, began, mut stage, .. }) = checks.latest.as_ref().filter(is_open)
        else {
            return;
        };
        let (own, members) = (view.replica().id, view.replica().membership());
        let has_confirmed = |node| node == own || checks.has_confirmed(node, index);
        let mut unconfirmed = successors(view);
        unconfirmed.retain(|node| !has_confirmed(*node));
        if stage == Stage::Hashing && verifier.computing().is_none() {
            stage = Stage::Comparing(now);
        }
        if let Stage::Comparing(since) = stage {
            let has_answers = verifier.agreed_at() >= index
                || unconfirmed.iter().all(|node| self.repairs.includes(*node))
                || now >= since + MIN_PATIENCE.max(since - began);
            if has_answers && !self.repairs.has_claims() && verifier.lost_digest.is_none() {
                stage = Stage::Storing(now, since - began);
            }
        }
        let is_written = !checks.holds_snapshot() && !snapshots.local.is_in_progress();
        let is_reached = |node| node == own || view.answers_heartbeats(node);
        let is_confirmed = quorum::is_quorum(members, has_confirmed)
            || (unconfirmed.is_empty() && quorum::is_quorum(members, is_reached));
        if let (Stage::Storing(since, hashing), true) = (stage, is_written) {
            checks.next_periodic = began + Micros(SHARE * (hashing.0 + (now - since).0));
            stage = Stage::Stored;
        }
        let Some(check) = &mut checks.latest else { return };
        check.stage = stage;
        match stage {
            Stage::Storing(..) => outbox.tasks.extend(check.snapshot.take()),
            Stage::Stored if is_confirmed => self.finish_check(verifier, snapshots),
            Stage::Hashing | Stage::Comparing(_) | Stage::Stored | Stage::Finished => {}
        }
    }

    /// Records that the latest check has finished, if this node has its snapshot.
    pub(super) fn finish_check<M: StateMachine>(
        &mut self,
        verifier: &mut Verifier,
        snapshots: &SnapshotState<M>,
    ) {
        let Some(check) = self.checks.latest.as_mut().filter(|it| it.stage == Stage::Stored) else {
            return;
        };
        if snapshots.newest().is_some_and(|it| it.position.index >= check.index) {
            verifier.records.finish_check(check.index);
        }
        check.stage = Stage::Finished;
    }

    /// Drops a follower's snapshot that waits for its comparison, before the state is replaced.
    pub fn drop_held_snapshot<M: StateMachine>(&mut self, snapshots: &mut SnapshotState<M>) {
        if self.checks.followed.take().is_some() {
            snapshots.local.cancel();
        }
    }

    /// Takes over the task of a `snapshot` that has just been taken if that is part of a check, and
    /// otherwise returns it. A check that is wanted does without a snapshot if none can be taken.
    pub fn begin_check<M: StateMachine>(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<M>,
        snapshots: &SnapshotState<M>,
        snapshot: Option<BackgroundTask>,
    ) -> Option<BackgroundTask> {
        if snapshot.is_some() && applier.deployment.follows_check_at(applier.applied()) {
            self.checks.followed = snapshot.map(|task| (applier.applied(), task));
            return None;
        }
        if !makes_checks(view, applier) {
            return snapshot;
        }
        let (index, verifier) = (applier.applied(), applier.deployment.verifier()?);
        if snapshot.is_none() {
            let is_free = verifier.may_store() && !snapshots.local.is_in_progress();
            if !verifier.wants_check || !is_free || !applier.is_between_entries() {
                return None;
            }
            applier.deployment.take_digest(&mut applier.machine, index, DigestKind::Check);
        }
        self.checks.latest =
            Some(Check { index, began: view.now, stage: Stage::Hashing, snapshot });
        None
    }

    /// Decides whether this leader may give way as an `order` asks. That needs a successor whose
    /// state is known to be the same, after all that this leader has acknowledged.
    pub fn clear_successor(
        &mut self,
        view: ClusterView,
        applier: &Applier<impl StateMachine>,
        order: &Order,
    ) -> Clearance {
        let (own, members) = (view.replica().id, view.replica().membership());
        let is_heir = |node: &NodeId| {
            order.lets_lead(*node, own, members) && view.kind_of(*node).holds_data()
        };
        let heirs = Vec::from_iter(members.all().filter(is_heir));
        let to = if let Order::HandOver(to) = order { *to } else { None };
        let Some(&first) = heirs.first().filter(|_| makes_checks(view, applier)) else {
            return Clearance::Granted(to); // the Raft core refuses what is impossible
        };
        let last_change = applier.deployment.last_change;
        let candidates = heirs.iter().copied().filter(|it| view.answers_heartbeats(*it));
        let (confirmed, unconfirmed): (Vec<_>, Vec<_>) =
            candidates.partition(|node| self.checks.has_confirmed(*node, last_change));
        // The others have had as long as the snapshot took. A change of members cannot name its
        // successor, so only a finished check keeps them from leading with another state.
        let may_leave_others = match order {
            Order::HandOver(_) => !confirmed.is_empty() && !self.checks.is_under_way(),
            _ => 2 * confirmed.len() > heirs.len() && self.checks.has_finished(last_change),
        };
        let clearance = match unconfirmed.first() {
            None if confirmed.is_empty() => return Clearance::Unheard(first),
            _ if !has_drained(view, applier) => return Clearance::Awaits(first),
            None => Clearance::Granted(to),
            Some(_) if may_leave_others => Clearance::Granted(confirmed.first().copied()),
            Some(unconfirmed) => return Clearance::Awaits(*unconfirmed),
        };
        self.handed_over_at = Some(last_change);
        clearance
    }
}
