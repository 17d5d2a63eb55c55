//! The lifecycle phase of a running node. It asks other hosts whether it was removed, whether a
//! listed host belongs to another cluster, whether a successor has taken over, and whether it may
//! quarantine its files. A healthy member with a correct member list asks nobody.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Contact, NodeId};
use states::{Micros, Time};
use succession::TakeoverState;

use super::host_reachability::MAX_SLOW_HOST_WAIT;
use super::neighbours::{Conflict, Neighbours};
use super::probe_round::ProbeRound;
use super::stray_calls::StrayCalls;
use super::takeover::Rivals;
use super::{
    Action, Context, InspectedNode, LifecycleStatus, ListedHost, Origin, Phase, Report,
    ServiceState, Warning, bootstrap, quarantine, rebuild,
};
use crate::group::integrity::local_state::Integrity;
use crate::os::log::Level::Warn;
use crate::storage::identity::has_hashed_ids;

/// Interval at which the node checks its own report.
const POLL_INTERVAL: Micros = Micros(500_000);
/// Interval at which a node without a leader asks whether it is still a member.
const REMOVAL_INTERVAL: Micros = Micros(5_000_000);
/// Time that listed hosts have to join before the node warns of them.
const JOIN_GRACE: Micros = Micros(10_000_000);
/// Time that a node has to learn of removals before it warns of members that its list omits.
const REMOVAL_GRACE: Micros = Micros(2_000_000);

const REMOVED_WARNING: &str = "this node is not a member of the cluster: it was removed while it was \
                       offline; stop it, and delete its configuration and its data directory";

#[derive(Debug)]
pub(super) struct Running {
    /// When the node first reported.
    started: Option<Time>,
    joining: Joining,
    /// The report of the last leader that answered, while this node follows none.
    leader: Option<Report>,
    next_removal_check: Time,
    /// The names of the listed hosts that have been members while this process ran. The list is
    /// read only at startup, so it does not reflect later removals.
    seen_members: BTreeSet<String>,
    /// The members when the node started. The list does not reflect later joins either.
    members_at_start: BTreeSet<NodeId>,
    neighbours: Neighbours,
    rivals: Rivals,
    /// Whether a round has completed that began after this node started answering others. So of two
    /// clusters that start at the same time, at least one finds the other.
    has_probed: bool,
    /// Whether the last round did not count, because a possible successor was slow to answer.
    awaits_successor: bool,
    /// Whether another voter was already serving before this node started.
    has_serving_peer: bool,
    /// Whether the startup checks found a cluster that may have replaced this node's.
    may_be_superseded: bool,
    next_successor_check: Time,
    /// See [`LifecycleStatus::unmigrated`]. Only `Node::builder` nodes answer status requests.
    unmigrated: BTreeMap<NodeId, String>,
    pub stray_calls: StrayCalls,
    lifecycle_status: LifecycleStatus,
}

#[derive(Debug, PartialEq)]
enum Joining {
    No,
    Due,
    Asked,
}

impl Running {
    pub fn new(context: &mut Context, found: &InspectedNode, round: &ProbeRound) -> Running {
        let identity = &found.identity;
        let is_pinned = context.settings.origin.pinned_cluster().is_some();
        let leader = round.leader().cloned();
        let is_member = leader.as_ref().is_none_or(|leader| leader.member(identity.node).is_some());
        // Only the node's log tells whether it has to look for a successor first.
        let may_have_stopped =
            context.settings.has_credentials() || context.settings.takeover_state.stop.is_some();
        let is_open = is_pinned && is_member && !may_have_stopped;
        let service = if is_open { ServiceState::Open } else { ServiceState::Pending };
        let migrates =
            matches!(context.settings.origin, Origin::Bootstrap(_)) && has_hashed_ids(identity);
        let mut unmigrated = identity.members.clone();
        unmigrated.retain(|node, _| migrates && *node != identity.node);
        context.learn_old_hosts(&found.lineage, round);
        let lifecycle_status = LifecycleStatus {
            service,
            warning: None,
            unmigrated: unmigrated.values().cloned().collect(),
            takeover_state: context.settings.takeover_state.clone(),
            notices: None,
        };
        context.actions.push(Action::Publish(lifecycle_status.clone()));
        let has_serving_peer =
            round.reports().any(|it| it.voters.contains(&it.node) && !it.takeover.is_closed);
        Running {
            started: None,
            joining: Joining::No,
            leader,
            next_removal_check: context.now + REMOVAL_INTERVAL,
            seen_members: BTreeSet::new(),
            members_at_start: BTreeSet::new(),
            neighbours: Neighbours::new(bootstrap::began_empty(identity)),
            has_probed: false,
            awaits_successor: false,
            has_serving_peer,
            may_be_superseded: round.is_superseded(&found.lineage),
            next_successor_check: context.now,
            rivals: Rivals::new(),
            unmigrated,
            stray_calls: StrayCalls::new(&context.settings, found, has_serving_peer),
            lifecycle_status,
        }
    }

    pub fn on_tick(&mut self, context: &mut Context, own: Report) {
        self.join(context, &own);
        if self.started.is_none() {
            let members = self.leader.iter().chain([&own]).flat_map(|report| &report.members);
            self.members_at_start = members.map(|member| member.node).collect();
            self.started = Some(context.now);
        }
        self.publish(context, &own);
        if own.integrity == Integrity::RemovedDamage {
            context.actions.push(Action::ClearRemovedDamage); // no earlier round is open any more
        }
        let checks_removal = own.leader.is_none() && context.now >= self.next_removal_check;
        if checks_removal || own.integrity.needs_quarantine() {
            self.next_removal_check = context.now + REMOVAL_INTERVAL;
            context.ask_listed(context.probe_timeout());
        } else {
            context.begin_round(context.probe_timeout(), false);
            for host in context.settings.others.clone() {
                let is_unknown = |node| self.unmigrated.contains_key(&node);
                if host.member_in(&own).is_none_or(is_unknown) || !has_precedence(context, &own) {
                    context.ask(host.address);
                }
            }
        }
        // A restore on any member's host may have superseded this cluster. That is rare, so this
        // check does not delay the start.
        let is_due =
            (self.has_probed || self.may_be_superseded) && context.now >= self.next_successor_check;
        if is_due {
            self.next_successor_check = context.now + REMOVAL_INTERVAL;
        }
        context.ask_for_successor(&own, is_due);
        if is_due || !self.has_probed {
            context.ask_old_hosts(&self.rivals);
        }
        context.add_own_report(own);
    }

    fn join(&mut self, context: &mut Context, own: &Report) {
        // A node that was removed has a log, which names voters, and must not come back by itself.
        let is_new = matches!(context.settings.origin, Origin::Bootstrap(_))
            && !context.was_member
            && own.voters.is_empty();
        if self.started.is_none() && (std::mem::take(&mut context.settings.joins) || is_new) {
            self.joining = Joining::Due;
        }
        let is_member = own.member(own.node).is_some();
        context.was_member |= is_member;
        if is_member && own.leader.is_some() {
            self.joining = Joining::No;
        } else if self.joining == Joining::Due {
            self.joining = Joining::Asked;
            context.actions.push(Action::Join);
        }
    }

    pub fn on_joined(&mut self, context: &mut Context, result: Result<(), String>) {
        match result {
            Err(why) if self.joining == Joining::Asked => {
                self.joining = Joining::Due;
                context.log_wait_reason_if_persistent(format!("not a member yet, retrying: {why}"));
            }
            Ok(()) | Err(_) => self.joining = Joining::No,
        }
    }

    pub fn decide(&mut self, context: &mut Context, round: &ProbeRound) -> Option<Phase> {
        context.schedule_tick_in(POLL_INTERVAL);
        let own = round.own.as_ref()?;
        let own = &Report { lineage: context.listen(&own.lineage, round), ..own.clone() };
        let has_served = self.has_probed;
        self.awaits_successor = !has_served && self.must_await_successor(context, own, round);
        let is_starting = self.started.is_some_and(|started| context.now < started + JOIN_GRACE);
        let awaits_old_hosts = context.tell(own, round) && !has_served && is_starting;
        context.find_rivals(own, round, &mut self.rivals);
        context.update_old_hosts(own, round);
        self.has_probed = !self.awaits_successor && !awaits_old_hosts;
        for report in round.reports() {
            self.unmigrated.retain(|node, _| *node != report.node && report.members_version == 0);
        }
        self.leader = round.leader().cloned().or(self.leader.take());
        self.neighbours.update(context, own, round);
        self.confirm_restore(context, own);
        self.publish(context, own);
        if own.integrity == Integrity::RebuildDue {
            return Some(rebuild::restart(context));
        }
        let has_stopped = context.settings.takeover_state.stop_of(own.cluster).is_some();
        if !own.integrity.needs_quarantine() || has_stopped {
            return None;
        }
        if let Some(blocker) = quarantine::find_blocker(context, round) {
            quarantine::log_blocker(context, &blocker);
            return None;
        }
        context.actions.push(Action::Stop);
        Some(context.request_directory_change_and_reinspect(Action::Quarantine))
    }

    /// Records that a restored cluster is the only one in its list, once that is known.
    fn confirm_restore(&self, context: &mut Context, own: &Report) {
        let is_harmless =
            |host: &ListedHost| host.member_in(own).is_some() || self.neighbours.is_harmless(host);
        if context.settings.takeover_state.unconfirmed.is_some()
            && (has_precedence(context, own) || context.settings.others.iter().all(is_harmless))
        {
            let state = context.settings.takeover_state.clone();
            context.set_takeover_state(TakeoverState { unconfirmed: None, ..state });
        }
    }

    /// Returns whether this voter must not begin to serve, because a host that may run a successor
    /// has neither answered nor failed. Its name may be slow to resolve if a name server was lost
    /// with the site. If a peer already serves, waiting would prevent nothing, and would prolong a
    /// rolling restart.
    fn must_await_successor(&self, context: &Context, own: &Report, round: &ProbeRound) -> bool {
        round.has_slow_host
            && own.voters.contains(&own.node)
            && (self.may_be_superseded
                || (context.expects_successor(own) && !self.has_serving_peer))
            && self.started.is_some_and(|started| context.now < started + MAX_SLOW_HOST_WAIT)
    }

    /// Publishes the lifecycle status if it has changed, and logs a new warning.
    pub fn publish(&mut self, context: &mut Context, own: &Report) {
        self.leader.take_if(|_| own.leader.is_some());
        let members = context.settings.others.iter().filter(|host| host.member_in(own).is_some());
        let members = BTreeSet::from_iter(members.map(|it| it.name.clone()));
        context.removed_hosts = &(&context.removed_hosts | &self.seen_members) - &members;
        self.seen_members.extend(members);
        let assessed = self.assess(context, own);
        let (service, problem) = self.stray_calls.restrict(context, own, assessed);
        let problem = problem.or_else(|| rebuild::warning(context, own));
        let warning = problem.map(|(kind, text)| {
            let known = self.lifecycle_status.warning.as_ref().filter(|known| known.text == text);
            if known.is_none() {
                context.actions.push(Action::Log(Warn, text.clone()));
            }
            Warning { kind, since: known.map_or(context.now, |known| known.since), text }
        });
        let unmigrated = self.unmigrated.values().cloned().collect();
        let (takeover_state, notices) =
            (context.settings.takeover_state.clone(), context.notices(own));
        let status = LifecycleStatus { service, warning, unmigrated, takeover_state, notices };
        if status != self.lifecycle_status {
            self.lifecycle_status = status.clone();
            context.actions.push(Action::Publish(status));
        }
    }

    /// Returns whether the node serves, and the kind and text of its most serious problem.
    fn assess(
        &self,
        context: &Context,
        own: &Report,
    ) -> (ServiceState, Option<(&'static str, String)>) {
        if let Some(warning) = context.takeover_warning(own) {
            let successor = context.settings.takeover_state.successor_of(own.cluster);
            let service = successor.map_or(ServiceState::Open, |_| ServiceState::Superseded);
            return (service, Some(warning));
        }
        let is_member = own.member(own.node).is_some();
        let has_removed = |leader: &Report| {
            leader.members_version > own.members_version && leader.member(own.node).is_none()
        };
        if is_member && self.leader.as_ref().is_some_and(has_removed) {
            return (ServiceState::Removed, Some(("no-member", REMOVED_WARNING.to_owned())));
        }
        let serves = has_precedence(context, own);
        let others = || context.settings.others.iter();
        let conflicts = others().filter_map(|host| {
            self.neighbours.conflict(context, host, own, serves, self.has_probed)
        });
        if let Some(Conflict { stops, kind, text }) = conflicts.min_by_key(|it| !it.stops) {
            let service = if stops { ServiceState::OtherCluster } else { ServiceState::Open };
            return (service, Some((kind, text)));
        }
        if self.awaits_successor {
            let text = "a standby's host may run a successor of this cluster, so this node will not \
                        serve clients until that host has answered, or the attempt has timed out";
            return (ServiceState::OtherCluster, Some(("other-cluster", text.to_owned())));
        }
        let names = others().map(|host| host.name.as_str());
        let absent = Vec::from_iter(names.filter(|name| !self.seen_members.contains(*name)));
        let is_late = self.started.is_some_and(|started| context.now >= started + JOIN_GRACE);
        let problem = (is_member && is_late && !absent.is_empty()).then(|| {
            let sites = context.settings.takeover_state.sites(own.cluster, &own.sites);
            let were_left = absent.iter().all(|name| sites.iter().any(|it| it.contains(*name)));
            let advice = match were_left && own.lineage.is_chosen() {
                true => "They were left behind when this cluster replaced another: start them, and \
                     run `raft takeover --rejoin`",
                false => "Check their logs to see why they have not joined",
            };
            let text = format!(
                "cluster.members lists hosts that are not members, and so hold no copy of the data: \
                 {}. {advice}; if they were removed, correct the list",
                absent.join(", ")
            );
            ("listed-no-member", text)
        });
        let problem =
            context.rival_warning(&self.rivals).map(|it| ("other-cluster", it)).or(problem);
        let problem = problem.or_else(|| self.unlisted_warning(context, own).filter(|_| is_member));
        let is_sure = serves && !self.may_be_superseded && !context.expects_successor(own);
        let is_sure = is_sure
            && (self.has_serving_peer || context.settings.takeover_state.old_hosts.is_empty());
        let is_open = is_sure || self.has_probed;
        (if is_open { ServiceState::Open } else { ServiceState::Pending }, problem)
    }

    /// Returns the warning about members that the list omits. A configuration from `raft init` need
    /// not name a member whose address is in the log, since it never bootstraps a cluster.
    fn unlisted_warning(&self, context: &Context, own: &Report) -> Option<(&'static str, String)> {
        let settings = &context.settings;
        let listed = settings.others.iter().filter_map(|host| host.member_in(own));
        let listed = BTreeSet::from_iter(listed.chain([own.node]));
        let bootstraps = matches!(settings.origin, Origin::Bootstrap(_));
        let is_omitted = |member: &&Contact| {
            let is_needed = member.client.is_empty()
                || (bootstraps && self.members_at_start.contains(&member.node));
            is_needed && !member.name.is_empty() && !listed.contains(&member.node)
        };
        let names = BTreeSet::from_iter(own.members.iter().filter(is_omitted).map(|it| &*it.name));
        (!names.is_empty() && context.now >= self.started? + REMOVAL_GRACE).then(|| {
            let text = format!(
                "cluster.members omits members of the cluster: {}. Editing the list does not \
                 remove a member: use `raft member remove`, or correct the list and restart this \
                 node",
                Vec::from_iter(names).join(", ")
            );
            ("unlisted-member", text)
        })
    }
}

/// Returns whether this node may serve even if a listed host is in another cluster: an operator has
/// pinned its id or made it a successor, or its voters are most of the list without standbys.
fn has_precedence(context: &Context, own: &Report) -> bool {
    let settings = &context.settings;
    let listed = settings.others.iter().filter_map(|host| host.member_in(own)).chain([own.node]);
    let among = |nodes: &BTreeSet<NodeId>| listed.clone().filter(|it| nodes.contains(it)).count();
    settings.origin.pinned_cluster().is_some()
        || own.lineage.is_chosen()
        || 2 * among(&own.voters) > settings.others.len() + 1 - among(&own.standbys)
}
