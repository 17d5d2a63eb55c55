//! A node with wrong data or a damaged log quarantines its files, and is then readmitted like a
//! node that has lost its disk. Must never do so unless a quorum of healthy voters continues
//! without it, nor while its data is disputed.
//!
//! A running node reports its damage before it asks the others, and a node that cannot start
//! answers no requests. So of two damaged nodes, at least one does not rely on the other.

use messages::{ClusterId, NodeId};
use states::quorum;

use super::probe_round::ProbeRound;
use super::{Action, Context, ExitReason, Phase};
use crate::os::log::Level::Error;
use crate::storage::OpenError;

/// The reason why a node must not quarantine its files.
pub(super) enum QuarantineBlocker {
    /// Waiting does not help.
    Permanent(&'static str),
    Temporary(String),
}

/// Handles a directory on which the node cannot start.
pub(super) fn enter(context: &mut Context, cluster: Option<ClusterId>, error: OpenError) -> Phase {
    context.cluster = context.cluster.or(cluster);
    let is_ours = context.cluster.is_some_and(|own| cluster.is_none_or(|found| found == own));
    if !is_ours || !context.settings.readmits || context.settings.others.is_empty() {
        return context.exit(ExitReason::Storage(error));
    }
    context.actions.push(Action::Log(Error, format!("{error}: this node cannot start")));
    Phase::DamagedDirectory(error)
}

pub(super) fn decide(
    context: &mut Context,
    error: &OpenError,
    round: &ProbeRound,
) -> Option<Phase> {
    match find_blocker(context, round) {
        None => {
            context.was_member = true;
            Some(context.request_directory_change_and_reinspect(Action::Quarantine))
        }
        Some(blocker @ QuarantineBlocker::Temporary(_))
            if !context.has_timed_out_waiting_for_peers() =>
        {
            log_blocker(context, &blocker);
            None
        }
        Some(_) => Some(context.exit(ExitReason::Storage(error.clone()))),
    }
}

/// Returns why the node must keep its files, given one round's answers, or `None` if it may
/// quarantine them.
pub(super) fn find_blocker(context: &Context, round: &ProbeRound) -> Option<QuarantineBlocker> {
    if !context.settings.readmits {
        return Some(QuarantineBlocker::Permanent("cluster.readmit is off"));
    }
    if round.own.as_ref().is_some_and(|own| own.is_disputed) {
        let why = "its data differs from that of another data node, and may be the correct one";
        return Some(QuarantineBlocker::Temporary(why.to_owned()));
    }
    let Some(leader) = round.leader() else {
        return Some(QuarantineBlocker::Temporary(round.why_no_leader().to_owned()));
    };
    let Some(own) = leader.member_named(&context.settings.name) else {
        return Some(QuarantineBlocker::Permanent("it is not a member"));
    };
    // The leader knows who has its log, but only the voter itself knows its current health.
    let is_healthy = |voter: NodeId| {
        let report = round.reports().find(|report| report.node == voter);
        voter != own.node
            && leader.healthy.contains(&voter)
            && report.is_some_and(|report| report.term == leader.term && report.is_intact())
    };
    let why = if !quorum::is_majority(&leader.voters, is_healthy) {
        let healthy = leader.voters.iter().filter(|voter| is_healthy(**voter)).count();
        format!(
            "of {} voters, only {healthy} besides it are healthy and up to date",
            leader.voters.len()
        )
    } else if leader.is_changing {
        "a membership change is in progress".to_owned()
    } else if context.was_recently_replaced(leader, own.node) {
        "it already started from an empty directory within the last hour. Check its disk and its \
         memory"
            .to_owned()
    } else {
        return None;
    };
    Some(QuarantineBlocker::Temporary(why))
}

pub(super) fn log_blocker(context: &mut Context, blocker: &QuarantineBlocker) {
    let why = match blocker {
        QuarantineBlocker::Permanent(why) => why,
        QuarantineBlocker::Temporary(why) => why.as_str(),
    };
    context.log_wait_reason_if_persistent(format!(
        "this node keeps its files for now: {why}. If that lasts, an operator must decide which \
         copy to keep; see \"When a node cannot heal\" in docs/restoring.md"
    ));
}
