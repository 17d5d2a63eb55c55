//! An application's node compares its state and takes a snapshot when it stops, so that the next
//! program continues from the state that was acknowledged, instead of applying its commands again.

use messages::LogIndex;
use messages::outcomes::Fitness;
use states::{Micros, Time, quorum};

use super::Deploys;
use super::checks::{has_drained, makes_checks, successors};
use crate::group::apply::applier::Applier;
use crate::group::integrity::local_state::{Integrity, OwnHealth};
use crate::group::snapshots::SnapshotState;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

/// Maximum time that a stopping node waits for entries or for a leader.
const MAX_WAIT: Micros = Micros(1_000_000);
/// Maximum time that a stopping node waits for another node to compare their states.
pub(crate) const MAX_CHECK_WAIT: Micros = Micros(15_000_000);

/// The progress of a clean stop.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stop {
    began: Time,
    /// The last entry that this node must save, unless it leads and applies more.
    acknowledged: LogIndex,
    /// The node applies no more entries, and waits for its snapshot.
    is_saving: bool,
    /// A majority knows of this leader's last check, though no other node with data runs.
    is_witnessed: bool,
}

/// What a stopping node does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopStep {
    Exit,
    /// It goes on applying entries.
    Wait,
    /// It applies nothing more, and exits once its snapshot is complete.
    Save,
}

impl Deploys {
    /// Advances the last step of a shutdown, and requests the check and the snapshot when they are
    /// due. `is_busy` says that entries can be applied, or that this leader is handing over.
    pub fn advance_stop<M: StateMachine>(
        &mut self,
        view: ClusterView,
        own: &OwnHealth,
        applier: &mut Applier<M>,
        snapshots: &mut SnapshotState<M>,
        is_busy: bool,
    ) -> StopStep {
        let deployment = &applier.deployment;
        let can_save = deployment.verifier().is_some()
            && !deployment.is_halted()
            && own.integrity() == Integrity::Intact
            && !own.is_disputed();
        if !can_save {
            self.stop = None;
            return StopStep::Exit;
        }
        let (last, began) = (view.replica().log().last().index, view.now);
        let acknowledged = self.handed_over_at.unwrap_or(last);
        let new = Stop { began, acknowledged, is_saving: false, is_witnessed: false };
        let mut stop = self.stop.unwrap_or(new);
        if last > stop.acknowledged && view.now < stop.began + MAX_WAIT && is_last_follower(view) {
            (stop.acknowledged, stop.is_saving) = (last, false);
        }
        if !makes_checks(view, applier) && stop.is_saved(applier, snapshots) {
            let last_change = stop.last_change(applier);
            applier.deployment.verifier_mut().into_iter().for_each(|it| it.vouch_for(last_change));
        }
        if stop.is_saving {
            return StopStep::Save;
        }
        let is_on_disk = snapshots.on_disk_machine_exports.is_some();
        let must_wait = applier.is_within_entry()
            | match makes_checks(view, applier) {
                true => self.must_leader_wait(view, applier, snapshots, &mut stop, is_busy),
                false => must_follower_wait(view, applier, stop, is_busy, is_on_disk),
            };
        // An on-disk state machine needs no snapshot: its database already holds the state.
        stop.is_saving = !must_wait && !is_on_disk && !stop.is_saved(applier, snapshots);
        self.stop = Some(stop);
        match stop.is_saving {
            true => snapshots.request(view, stop.last_change(applier)).map(|_| StopStep::Save),
            false => must_wait.then_some(StopStep::Wait),
        }
        .unwrap_or(StopStep::Exit)
    }

    /// A leader that nobody has relieved finishes its own check, so that no node leads without its
    /// state.
    fn must_leader_wait<M: StateMachine>(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<M>,
        snapshots: &SnapshotState<M>,
        stop: &mut Stop,
        is_busy: bool,
    ) -> bool {
        let (last_change, waited) = (applier.deployment.last_change, view.now - stop.began);
        stop.acknowledged = last_change;
        let is_draining = !has_drained(view, applier) && waited < MAX_WAIT;
        if is_draining || (is_busy && waited < MAX_CHECK_WAIT) {
            return true;
        }
        let (is_saved, successors) = (stop.is_saved(applier, snapshots), successors(view));
        let Some(verifier) = applier.deployment.verifier_mut() else { return false };
        // Each of them may be the last to stop, with nobody left to compare its state with.
        let are_compared = successors.iter().all(|it| self.checks.has_confirmed(*it, last_change));
        if !(self.checks.covers(last_change) || (are_compared && is_saved)) {
            verifier.wants_check = true;
            return waited < MAX_CHECK_WAIT || snapshots.local.is_in_progress();
        }
        let patience = if verifier.agreed_at() >= last_change { MAX_WAIT } else { MAX_CHECK_WAIT };
        if self.checks.is_under_way() || (!are_compared && waited < patience) {
            return true;
        }
        self.finish_check(verifier, snapshots);
        let is_reached = |node| node == view.replica().id || view.answers_heartbeats(node);
        stop.is_witnessed =
            successors.is_empty() && quorum::is_quorum(view.replica().membership(), is_reached);
        false
    }

    /// Returns whether this node is in the last step of a shutdown.
    pub fn is_stopping(&self) -> bool {
        self.stop.is_some()
    }

    /// Returns whether this node applies no more entries, because it takes its last snapshot.
    pub fn is_saving(&self) -> bool {
        self.stop.is_some_and(|stop| stop.is_saving)
    }

    /// Returns why the stop that has ended does not protect the next deploy, if it does not.
    pub fn stop_failure<M: StateMachine>(
        &self,
        view: ClusterView,
        applier: &Applier<M>,
        snapshots: &SnapshotState<M>,
    ) -> Option<String> {
        let stop = self.stop.filter(|_| snapshots.on_disk_machine_exports.is_none())?;
        let (own, roster) = (view.replica().id, view.roster());
        let is_compared = applier.deployment.verifier()?.agreed_at() >= stop.last_change(applier)
            || stop.is_witnessed
            || roster.data_voters().all(|voter| voter == own);
        let why = match (stop.is_saved(applier, snapshots), snapshots.machine_failure()) {
            (false, Some(why)) => format!("its last snapshot has failed: {why}"),
            (true, _) if is_compared => return None,
            _ => "it could not compare its state with that of another node".to_owned(),
        };
        Some(format!(
            "the node has stopped, but {why}. No data is lost, but the next program may apply the last \
             commands again, as after a crash. Start this program again before you deploy another"
        ))
    }
}

impl Stop {
    /// Returns the last entry that has to be compared and saved.
    fn last_change(self, applier: &Applier<impl StateMachine>) -> LogIndex {
        applier.deployment.last_change.min(self.acknowledged)
    }

    fn is_saved<M: StateMachine>(self, applier: &Applier<M>, snapshots: &SnapshotState<M>) -> bool {
        let saved = snapshots.newest().map_or(LogIndex(0), |it| it.position.index);
        self.last_change(applier) <= saved || applier.deployment.is_pristine
    }
}

/// Returns whether the leader has no other follower that stays. It then needs this node to confirm
/// all that the two have committed, as when a whole cluster is stopped.
fn is_last_follower(view: ClusterView) -> bool {
    let Some(leader) = view.other_leader() else { return false };
    let stays = |voter| {
        let report = view.peers.current_report(voter).filter(|_| view.hears(voter, Micros(0)));
        voter != leader && report.is_some_and(|it| it.fitness == Fitness::Fit)
    };
    !view.replica().membership().others(view.replica().id).any(stays)
}

/// A follower applies the entries that it has acknowledged, and has the leader confirm its state.
fn must_follower_wait(
    view: ClusterView,
    applier: &mut Applier<impl StateMachine>,
    stop: Stop,
    is_busy: bool,
    is_on_disk: bool,
) -> bool {
    let (waited, has_leader) = (view.now - stop.began, view.other_leader().is_some());
    let acknowledged = stop.acknowledged.min(view.replica().log().last().index);
    let is_behind = applier.applied() < acknowledged || !applier.deployment.is_trusted();
    let last_change = stop.last_change(applier);
    let Some(verifier) = applier.deployment.verifier_mut() else { return false };
    let is_unchecked = !is_on_disk && view.records_outcomes() && verifier.agreed_at() < last_change;
    verifier.stop_after = Some(acknowledged);
    verifier.wants_check |= is_unchecked;
    let is_member = view.replica().membership().is_member(view.replica().id);
    let patience = if has_leader && is_member { MAX_CHECK_WAIT } else { MAX_WAIT };
    (is_unchecked && waited < patience)
        || (is_behind && (is_busy || has_leader) && waited < MAX_WAIT)
}
