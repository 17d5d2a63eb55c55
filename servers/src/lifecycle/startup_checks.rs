//! The checks before a node starts on an intact directory: does the directory belong to this
//! cluster, is it an outdated copy, and does another process run as this node? Must never wait long
//! for silent hosts, since the first node of a stopped cluster has to start.

use std::collections::BTreeSet;

use messages::{NodeKind, Term};
use states::{Micros, Time};
use succession::TakeoverState;

use super::probe_round::ProbeRound;
use super::runtime_checks::Running;
use super::{Action, Context, ExitReason, InspectedNode, Origin, Phase, StartParameters, roles};

/// Number of heartbeat intervals within which a leader hears a running follower.
const TWIN_CHECK_HEARTBEATS: u64 = 3;
/// How long the leader must keep hearing from a twin that does not answer status requests, before
/// this node refuses to start. On a slow network, the frames of a process that has exited keep
/// arriving for seconds.
const TWIN_CONFIRMATION_TIME: Micros = Micros(20_000_000);

#[derive(Debug)]
pub(super) struct StartupChecks {
    found: InspectedNode,
    twin: Option<Twin>,
}

/// A suspected twin: the leader has just received frames under this node's id.
#[derive(Debug)]
struct Twin {
    since: Time,
    address: String,
    term: Term,
    frames: u64,
}

impl StartupChecks {
    pub fn new(context: &mut Context, found: InspectedNode) -> StartupChecks {
        context.cluster = Some(found.identity.cluster);
        context.was_member |= !found.identity.joined || found.is_replacement;
        context.has_disputed_data = found.is_suspect;
        context.record_admission(true);
        StartupChecks { found, twin: None }
    }

    pub fn ask(&self, context: &mut Context) {
        context.ask_listed(context.probe_timeout().min(Micros(2 * context.settings.election.0)));
        if let Some(twin) = &self.twin {
            context.ask(twin.address.clone());
        }
    }

    pub fn has_heard_enough(&self, round: &ProbeRound) -> bool {
        round.leader().is_some()
            && self.twin.as_ref().is_none_or(|twin| round.answer(&twin.address).is_some())
    }

    pub fn decide(&mut self, context: &mut Context, round: &ProbeRound) -> Option<Phase> {
        if let Some(exited) = context.refuse_outdated(round, Some(self.found.level)) {
            return Some(exited);
        }
        let pause = Micros(TWIN_CHECK_HEARTBEATS * context.settings.heartbeat.0);
        self.twin = self.watch_twin(context.now, round, pause);
        let refusal = match context.settings.origin {
            _ if context.settings.is_standalone => self.refuse_member(context),
            Origin::Bootstrap(_) => self.refuse_foreign(context, round),
            Origin::Created(_) | Origin::Hashed(_) => self.refuse_list(context, round),
        };
        let refusal = self.refuse_role(context, round).or(refusal);
        if let Some(why) = refusal.or_else(|| self.refuse_twin(context, round)) {
            return Some(context.exit(ExitReason::Refused(why)));
        }
        if self.twin.is_some() {
            context.schedule_tick_in(pause);
            return None;
        }
        Some(self.start(context, round))
    }

    fn start(&self, context: &mut Context, round: &ProbeRound) -> Phase {
        let InspectedNode { identity, incarnation, .. } = self.found.clone();
        let outdated_up_to = round.generation_counted_after(identity.node, incarnation);
        // The peers decide whether this node may exceed a later incarnation, which may belong to
        // its replacement.
        let above = incarnation;
        let members = round.leader().map(|leader| leader.members.clone());
        let members = members.unwrap_or_else(|| context.planned_members(identity.cluster));
        context.listen(&self.found.lineage, round);
        if self.found.is_newly_restored
            && !context.has_bootstrapped
            && context.settings.origin.pinned_cluster().is_none()
        {
            let unconfirmed = Some(identity.cluster);
            context.set_takeover_state(TakeoverState {
                unconfirmed,
                ..context.settings.takeover_state.clone()
            });
        }
        let running = Running::new(context, &self.found, round);
        let is_detached = context.settings.takeover_state.detaches(identity.cluster);
        let start = StartParameters { identity, above, outdated_up_to, is_detached, members };
        context.actions.push(Action::Start(start));
        Phase::Running(running)
    }

    /// Returns the suspected twin, as long as one leader keeps receiving new frames from it.
    fn watch_twin(&self, now: Time, round: &ProbeRound, within: Micros) -> Option<Twin> {
        let node = self.found.identity.node;
        let leader = round.leader().filter(|leader| leader.has_heard(node, within))?;
        let (term, frames) = (leader.term, leader.peers.get(&node)?.frames);
        let since = match &self.twin {
            Some(twin) if twin.term != term || twin.frames >= frames => return None,
            Some(twin) => twin.since,
            None => now,
        };
        Some(Twin { since, address: leader.member(node)?.client.clone(), term, frames })
    }

    /// Refuses a configured role that differs from the directory's. A directory from `raft init`
    /// has no role yet.
    fn refuse_role(&self, context: &Context, round: &ProbeRound) -> Option<String> {
        let (settings, node) = (&context.settings, self.found.identity.node);
        match self.found.kind {
            Some(kind) => roles::refuse_change(&settings.name, kind, settings.kind),
            None if settings.kind == NodeKind::Witness
                && matches!(settings.origin, Origin::Created(_)) =>
            {
                // Before its first commit, a leader reports the first level.
                roles::refuse_witness(round.leader().filter(|it| it.commit.0 > 0)?, node)
            }
            None => None,
        }
    }

    fn refuse_twin(&self, context: &Context, round: &ProbeRound) -> Option<String> {
        let node = self.found.identity.node;
        let address = match round.reports().find(|report| report.node == node) {
            Some(twin) => &twin.member(node)?.client,
            None => {
                &self
                    .twin
                    .as_ref()
                    .filter(|twin| context.now >= twin.since + TWIN_CONFIRMATION_TIME)?
                    .address
            }
        };
        Some(format!(
            "node {} of this cluster is already running, and clients reach it at {address}: {} \
             is a copy of its directory. That node is not affected; to add this host, see \"Add \
             a node\" in docs/members.md",
            context.settings.name, context.settings.directory
        ))
    }

    /// Refuses the directory if most listed hosts belong to one other cluster, unless that is of
    /// the same service. The mandates then decide which of the two serves.
    fn refuse_foreign(&self, context: &Context, round: &ProbeRound) -> Option<String> {
        let others = &context.settings.others;
        let foreign = || others.iter().filter_map(|host| round.foreign_cluster_at(&host.address));
        let theirs = foreign()
            .find(|id| 2 * foreign().filter(|other| other == id).count() > others.len() + 1)?;
        let (own, has_secret) = (&self.found.lineage, context.settings.has_secret);
        let mut lineages =
            round.any_reports().filter(|it| it.cluster == theirs).map(|it| &it.lineage);
        // Without the secret, this node would not believe that it has been superseded.
        let is_settled = |its| own.replaces(its) || (has_secret && own.is_of_same_service(its));
        if lineages.any(|its| is_settled(its) || round.is_superseded(its)) {
            return None;
        }
        Some(format!(
            "{} belongs to cluster {:016x}, but most members belong to cluster {:016x}; give \
             this node its own volume, or an empty one",
            context.settings.directory, self.found.identity.cluster.0, theirs.0
        ))
    }

    /// Refuses to run a member of a cluster as a standalone node, which would never have a quorum.
    fn refuse_member(&self, context: &Context) -> Option<String> {
        self.found.contradicts_list.then(|| {
            format!(
                "{} belongs to a cluster of several nodes, so this node cannot run standalone. Start \
                 it with cluster.members; if the others are lost, see `raft recover --help`",
                context.settings.directory
            )
        })
    }

    /// Refuses a list that somebody has edited in the belief that this changes the members.
    fn refuse_list(&self, context: &Context, round: &ProbeRound) -> Option<String> {
        if !self.found.contradicts_list || round.reports().any(|report| report.members_version > 0)
        {
            return None;
        }
        let list = |names: BTreeSet<&str>| Vec::from_iter(names).join(", ");
        Some(format!(
            "{} was created with the members {}, but the configuration names {}; expected the same",
            context.settings.directory,
            list(self.found.identity.members.values().map(String::as_str).collect()),
            list(context.settings.names())
        ))
    }
}
