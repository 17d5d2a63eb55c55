//! The lifecycle phase of a node with an empty directory: it bootstraps a cluster, joins one, or is
//! readmitted as the member that it was. Must never take the place of a member that the leader
//! still hears from, nor undo a removal.

use messages::{Boot, Level, NodeId, NodeKind};
use states::Micros;
use succession::{Claim, TakeoverState};

use super::probe_round::ProbeRound;
use super::{
    Action, Context, CreateParameters, ExitReason, HostAnswer, Origin, Phase, Report, members,
    roles,
};
use crate::lifecycle::bootstrap::{self, Bootstrapper, Offer, Step};
use crate::os::log::Level::{Info, Warn};
use crate::storage::{Identity, OpenError};

/// How far a replacement's incarnations begin above all known ones: 1,024 restarts. Peers accept
/// the highest incarnation, so this keeps the old host from displacing the new one by restarting
/// unnoticed.
const INCARNATION_HEAD_START: u64 = 1024 << 32;

#[expect(clippy::large_enum_variant, reason = "a round has one verdict")]
enum RoundVerdict {
    /// Create the directory, and perform this log action.
    Create(CreateParameters, Action),
    Wait(String),
    Refuse(String),
}

pub(super) fn enter(context: &mut Context, mut bootstrapper: Option<Bootstrapper>) -> Phase {
    if let Some(bootstrapper) = &mut bootstrapper {
        bootstrapper.set_agreed_cluster(context.settings.takeover_state.agreed);
    }
    context.emptied_at = context.wall_time;
    match (&context.settings.origin, &bootstrapper) {
        (Origin::Hashed(identity), _) => {
            let (identity, level) = (identity.clone(), Level::NEWEST);
            // No peer is asked for this node's earlier incarnations, so the clock must exceed them.
            let replaces = Some(Boot::at(context.wall_time.0).max(Boot(INCARNATION_HEAD_START)));
            return context.request_directory_change_and_reinspect(Action::Create(
                CreateParameters { identity, level, replaces },
            ));
        }
        (_, None) if !context.settings.readmits => {
            return context.exit(ExitReason::Storage(empty_directory_error(context)));
        }
        _ => offer(context, bootstrapper.as_ref(), "this node has no cluster yet".to_owned()),
    }
    Phase::EmptyDirectory(bootstrapper)
}

pub(super) fn decide(
    context: &mut Context,
    mut bootstrapper: Option<&mut Bootstrapper>,
    mut round: ProbeRound,
) -> Option<Phase> {
    if let Some(phase) = context.give_up_joining(&round) {
        return Some(phase);
    }
    let verdict = match &mut bootstrapper {
        Some(bootstrapper) => bootstrap(context, bootstrapper, &mut round),
        None => decide_readmission(context, &round),
    };
    match verdict {
        RoundVerdict::Create(creation, log) => {
            context.actions.push(log);
            context.record_admission(false);
            let restoring =
                bootstrapper.filter(|it| it.is_restore_only() && creation.is_initial_member());
            let claim = restoring.as_ref().map(|it| &it.offer().claim);
            context.record_claim(creation.identity.cluster, &round, claim);
            Some(context.request_directory_change_and_reinspect(Action::Create(creation)))
        }
        RoundVerdict::Refuse(why) => Some(context.exit(ExitReason::Refused(why))),
        RoundVerdict::Wait(why) => {
            let why =
                format!("{} is empty, and this node waits: {why}", context.settings.directory);
            offer(context, bootstrapper.as_deref(), why.clone());
            context.log_wait_reason_if_persistent(why);
            None
        }
    }
}

/// Publishes the offer with which the node tells others that it is empty. A node created by `raft
/// init` never bootstraps a cluster, but also makes an offer, so that it can take part in a
/// recovery.
fn offer(context: &mut Context, bootstrapper: Option<&Bootstrapper>, why: String) {
    if let Some(agreed) = bootstrapper.and_then(Bootstrapper::agreed_cluster) {
        context.set_takeover_state(TakeoverState {
            agreed: Some(agreed),
            ..context.settings.takeover_state.clone()
        });
    }
    let settings = &context.settings;
    let offer = bootstrapper.map(|it| it.offer().clone()).unwrap_or_else(|| Offer {
        name: settings.name.clone(),
        members: settings.names().into_iter().map(str::to_owned).collect(),
        level: Level::NEWEST,
        ticket: NodeId(context.emptied_at.0),
        seen: None,
        objection: Some("`raft init` has created its cluster".to_owned()),
        restores: None,
        kind: settings.kind,
        claim: Claim::default(),
    });
    context.actions.push(Action::Offer(offer, why));
}

fn bootstrap(
    context: &mut Context,
    bootstrapper: &mut Bootstrapper,
    round: &mut ProbeRound,
) -> RoundVerdict {
    let answers = context.settings.others.iter().filter_map(|host| {
        let silence =
            |why: &str| bootstrap::MemberAnswer::Silence(format!("{}: {why}", host.address));
        let answer = match round.answer(&host.address)? {
            HostAnswer::Report(report) if round.is_superseded(&report.lineage) => {
                silence("its cluster has been superseded")
            }
            HostAnswer::Report(report) => {
                bootstrap::MemberAnswer::Member(report.cluster, report.names())
            }
            HostAnswer::Empty(offer) => bootstrap::MemberAnswer::Empty(offer.clone()),
            HostAnswer::Busy => silence("it has no free connection"),
            HostAnswer::Notice(_) => silence("it has other credentials"),
            HostAnswer::Down => silence("connection refused"),
            HostAnswer::Denied(why) | HostAnswer::Outdated(why) | HostAnswer::Silent(why) => {
                silence(why)
            }
        };
        Some((host.name.clone(), answer))
    });
    let step = match &context.settings.takeover_state.succession {
        Some(succession) => Step::Join(succession.to),
        None => bootstrapper.decide(&answers.collect()),
    };
    let is_all_empty = round.answers().all(|answer| matches!(answer, HostAnswer::Empty(_)));
    let cluster = match step {
        Step::Wait(why)
            if context.settings.is_standalone
                && (!context.settings.kind.holds_data()
                    || bootstrapper.offer().objection.is_some()) =>
        {
            return RoundVerdict::Refuse(format!("{}: {why}", context.settings.directory));
        }
        Step::Wait(why) if bootstrapper.offer().objection.is_some() && is_all_empty => {
            return RoundVerdict::Wait(format!(
                "{why}. If all disks are lost, see docs/disasters.md"
            ));
        }
        Step::Wait(why) => return RoundVerdict::Wait(why),
        Step::Join(cluster) if context.cluster.is_none_or(|own| own == cluster) => cluster,
        Step::Join(_) => {
            return RoundVerdict::Wait(
                "it was a member of another cluster than the one that answers".to_owned(),
            );
        }
        Step::Bootstrap(identity) => {
            context.has_bootstrapped = true;
            let text = format!(
                "all members were empty, and have bootstrapped a cluster: this is {identity}"
            );
            let creation = CreateParameters { identity, level: Level::NEWEST, replaces: None };
            return RoundVerdict::Create(creation, Action::Log(Info, text));
        }
    };
    round.cluster = Some(cluster);
    // The node may have waited for readmission to a cluster that has been replaced since.
    context.was_member &=
        context.last_found_cluster.replace(cluster).is_none_or(|it| it == cluster);
    let Some(leader) = round.leader() else {
        return RoundVerdict::Wait(format!(
            "cluster {:016x} runs, but {}",
            cluster.0,
            round.why_no_leader()
        ));
    };
    match members::named(round, leader, &context.settings.name) {
        Some(node) => replace(context, round, leader, node),
        None => join(context, round, leader, bootstrapper.id_for_joining()),
    }
}

/// Decides whether a node whose directory was created by `raft init` can be readmitted.
fn decide_readmission(context: &mut Context, round: &ProbeRound) -> RoundVerdict {
    let settings = &context.settings;
    let why = match round.leader().map(|it| (it, members::named(round, it, &settings.name))) {
        Some((leader, Some(node))) => return replace(context, round, leader, node),
        Some((_, None)) => format!(
            "node {} is not a member of the cluster any more; create a new node with `raft init \
             --join`",
            settings.name
        ),
        None if settings.others.is_empty() => {
            let missing = empty_directory_error(context);
            return RoundVerdict::Refuse(format!(
                "{missing}. If others have joined it, name one with --join"
            ));
        }
        None if !context.has_timed_out_waiting_for_peers() => {
            return RoundVerdict::Wait(round.why_no_leader().to_owned());
        }
        None if let Some(denial) = round.denial() => {
            format!("the other members reject this node: {denial}")
        }
        None => format!(
            "none of {} answers. If the members have changed, correct `cluster.members`. A new \
             cluster gets its directories from `raft init`",
            Vec::from_iter(settings.others.iter().map(|host| &*host.address)).join(", ")
        ),
    };
    RoundVerdict::Refuse(format!("{} is empty, and {why}", settings.directory))
}

fn join(context: &Context, round: &ProbeRound, leader: &Report, node: NodeId) -> RoundVerdict {
    if leader.level < Level::OLDEST_SERVED {
        return wait_for_upgrade(leader);
    }
    let settings = &context.settings;
    if context.was_member {
        let why = "it was removed from the cluster. Stop it for good, or restart it to join again";
        return RoundVerdict::Wait(why.to_owned());
    }
    if settings.kind == NodeKind::Witness
        && let Some(why) = roles::refuse_witness(leader, node).or(context.why_witness_waits(leader))
    {
        return RoundVerdict::Wait(why);
    }
    if settings.kind.holds_data() && leader.needed_capacity > settings.capacity {
        return RoundVerdict::Wait(format!(
            "its memory allows only {} MiB of data, and the cluster holds more. Give it more memory",
            settings.capacity >> 20
        ));
    }
    let mut members = members::names(round, leader);
    members.insert(node, settings.name.clone());
    let identity = Identity { cluster: leader.cluster, node, members, joined: true };
    let text =
        format!("this node is new, and is requesting to join cluster {:016x}", leader.cluster.0);
    let creation = CreateParameters { identity, level: leader.level, replaces: None };
    RoundVerdict::Create(creation, Action::Log(Info, text))
}

/// Decides whether this empty directory may replace the one that the member `node` has lost.
fn replace(
    context: &mut Context,
    round: &ProbeRound,
    leader: &Report,
    node: NodeId,
) -> RoundVerdict {
    if leader.level < Level::OLDEST_SERVED {
        return wait_for_upgrade(leader);
    }
    if leader.member(node).is_none() {
        return RoundVerdict::Wait("the leader's cluster.members omits this node".to_owned());
    }
    context.was_member = true;
    let settings = &context.settings;
    let (name, directory) = (&settings.name, &settings.directory);
    if !settings.readmits {
        return RoundVerdict::Refuse(format!(
            "{directory} is empty though this node is a member, and cluster.readmit is off"
        ));
    }
    // A new leader may not have heard a new witness yet, so this is no reason to exit. A learner
    // may have lost its directory before any leader has heard it.
    let kind = leader.kind_of(node);
    if (kind == NodeKind::Witness || leader.voters.contains(&node) || leader.is_changing)
        && let Some(why) = roles::refuse_change(name, kind, settings.kind)
    {
        return RoundVerdict::Wait(why);
    }
    if leader.has_heard(node, Micros(settings.election.0 * 3 / 2)) {
        return RoundVerdict::Wait(format!(
            "until just now, another process was running as node {name}"
        ));
    }
    if context.was_recently_replaced(leader, node) {
        let why = "its directory was empty within the last hour, too. Check the disk; after an \
                   hour this node is readmitted";
        return RoundVerdict::Wait(why.to_owned());
    }
    let identity = match members::replacement_identity(context, round, leader, node) {
        Ok(identity) => identity,
        Err(why) => return RoundVerdict::Wait(why.to_owned()),
    };
    let above = Boot(round.newest_incarnation(node).0.saturating_add(INCARNATION_HEAD_START));
    let text = format!(
        "{} was empty: the cluster is readmitting this node. It will vote once it has caught up",
        context.settings.directory
    );
    let creation = CreateParameters { identity, level: leader.level, replaces: Some(above) };
    RoundVerdict::Create(creation, Action::Log(Warn, text))
}

/// This node could not serve at a lower level, and the oldest levels can neither record a new
/// member's role nor fence a lost directory.
fn wait_for_upgrade(leader: &Report) -> RoundVerdict {
    RoundVerdict::Wait(format!(
        "the cluster is at level {}, and this version needs level {}: run `raft upgrade`",
        leader.level,
        Level::OLDEST_SERVED
    ))
}

fn empty_directory_error(context: &Context) -> OpenError {
    OpenError::Empty { file: context.settings.directory.clone() }
}
