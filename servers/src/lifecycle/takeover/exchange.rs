//! How a running node exchanges mandates with the other hosts of its service. An old node asks only
//! its own members, and so would never find a successor at new addresses. The successor therefore
//! keeps calling the *old hosts*, and tells them.

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, Level, Mandate};
use states::{Micros, Time};
use succession::{Lineage, Request, TakeoverState};

use super::{SUSPICIOUS_SILENCE, addresses};
use crate::lifecycle::probe_round::ProbeRound;
use crate::lifecycle::{Action, Context, HostAnswer, Notices, Report};

/// Time within which an old host stops once it was told of its successor.
const TIME_TO_STOP: Micros = Micros(8_000_000);

/// The old hosts that serve another cluster, with its id and the time when that was first seen.
pub(in crate::lifecycle) type Rivals = BTreeMap<String, (ClusterId, Time)>;

impl Context {
    /// Returns whether this node must look for a successor before it serves, since a standby may
    /// have taken over.
    pub(in crate::lifecycle) fn expects_successor(&self, own: &Report) -> bool {
        self.settings.has_credentials() && !(own.standbys.is_empty() && own.heirs.is_empty())
    }

    /// Asks the silent members that may have taken over by force, or `all` silent members.
    pub(in crate::lifecycle) fn ask_for_successor(&mut self, own: &Report, all: bool) {
        if !self.settings.has_credentials() {
            return;
        }
        for member in &own.members {
            let is_wanted = all || !own.heirs.is_empty() || own.standbys.contains(&member.node);
            if is_wanted && !own.has_heard(member.node, SUSPICIOUS_SILENCE) {
                self.ask(member.client.clone());
                // An address change in the successor is not in this cluster's log, but may be in
                // the list.
                let listed = self.settings.others.iter().find(|host| host.name == member.name);
                if let Some(host) = listed {
                    self.ask(host.address.clone());
                }
            }
        }
    }

    /// Adds the old hosts to the round. Without credentials, a stranger could answer there.
    pub(in crate::lifecycle) fn ask_old_hosts(&mut self, rivals: &Rivals) {
        if self.settings.has_credentials() {
            let mut addresses = self.settings.takeover_state.old_hosts.clone();
            addresses.extend(rivals.keys().cloned());
            for address in addresses {
                self.ask(address);
            }
        }
    }

    /// Stores the latest mandate that a host has proved in this round, and returns the node's
    /// lineage after that. With a secret, all reports come from hosts that have proved it.
    pub(in crate::lifecycle) fn listen(&mut self, own: &Lineage, round: &ProbeRound) -> Lineage {
        // The node may have been told a later one since its report was taken.
        let mut own = own.clone();
        own.mandate = own.mandate.max(self.settings.takeover_state.mandate);
        for answer in round.answers() {
            let state = &self.settings.takeover_state;
            let next = match answer {
                HostAnswer::Notice(mandate) => state.after_notice(&own, *mandate),
                HostAnswer::Report(its) if self.settings.has_secret => {
                    state.after_hearing(&own, its.announced())
                }
                _ => continue,
            };
            own.mandate = own.mandate.max(next.mandate);
            self.set_takeover_state(next);
        }
        own
    }

    /// Tells the nodes of other clusters that know only an earlier mandate. Returns whether one of
    /// them may still serve.
    pub(in crate::lifecycle) fn tell(&mut self, own: &Report, round: &ProbeRound) -> bool {
        let mut is_any_serving = false;
        let is_behind = |its: &Report| {
            its.cluster != own.cluster
                && its.lineage.after_hearing(&own.lineage) > its.lineage.mandate
        };
        for (address, its) in round.reports_by_address().filter(|(_, its)| is_behind(its)) {
            let mut mandate = its.lineage.after_hearing(&own.lineage);
            let stops = its.lineage.successor().is_none() && mandate.cluster != its.cluster;
            let mut hosts = addresses(own);
            let is_outdated = its.supported < Level::FIFTEENTH;
            if is_outdated {
                // Version 0.6.0 can only be told the id of its successor.
                (mandate, hosts) =
                    (Mandate { cluster: mandate.cluster, ..Mandate::default() }, Vec::new());
            }
            is_any_serving |= stops;
            if self.settings.has_credentials()
                && own.announced().is_some()
                && (stops || !is_outdated)
            {
                let request = Request::Yield { cluster: its.cluster, mandate, hosts };
                self.actions.push(Action::Tell(address.clone(), request));
            }
        }
        is_any_serving && self.settings.has_credentials()
    }

    /// Adds the old hosts that other nodes of this service know, so that they outlast any disk and
    /// any move.
    pub(in crate::lifecycle) fn learn_old_hosts(&mut self, own: &Lineage, round: &ProbeRound) {
        let is_related = |its: &&Report| {
            self.settings.has_credentials()
                && (its.cluster == own.cluster || its.lineage.is_of_same_service(own))
        };
        let mut state = self.settings.takeover_state.clone();
        for (_, its) in round.reports_by_address().filter(|(_, its)| is_related(its)) {
            state.old_hosts.extend(its.takeover.old_hosts.iter().cloned());
        }
        self.set_takeover_state(state);
    }

    /// Forgets the old hosts that no longer have a directory of this service, and adds the members
    /// that the others name.
    pub(in crate::lifecycle) fn update_old_hosts(&mut self, own: &Report, round: &ProbeRound) {
        self.learn_old_hosts(&own.lineage, round);
        let mut old_hosts = BTreeSet::new();
        for address in &self.settings.takeover_state.old_hosts {
            match round.answer(address) {
                Some(HostAnswer::Report(its))
                    if !its.lineage.is_of_same_service(&own.lineage)
                        && its.lineage.after_hearing(&own.lineage) == its.lineage.mandate => {}
                Some(HostAnswer::Empty(_)) => {}
                Some(HostAnswer::Report(its)) if its.lineage.successor().is_none() => {
                    old_hosts.extend(addresses(its).into_iter().chain([address.clone()]));
                }
                _ => drop(old_hosts.insert(address.clone())),
            }
        }
        old_hosts.retain(|address| own.members.iter().all(|member| member.client != *address));
        let state = self.settings.takeover_state.clone();
        self.set_takeover_state(TakeoverState { old_hosts, ..state });
    }

    /// Notes which old hosts serve another cluster although this one was to replace it, and since when.
    pub(in crate::lifecycle) fn find_rivals(
        &self,
        own: &Report,
        round: &ProbeRound,
        rivals: &mut Rivals,
    ) {
        let old_hosts = &self.settings.takeover_state.old_hosts;
        for address in BTreeSet::from_iter(old_hosts.iter().chain(rivals.keys()).cloned()) {
            match round.answer(&address) {
                None => {}
                Some(HostAnswer::Report(its))
                    if its.cluster != own.cluster && !its.takeover.is_closed =>
                {
                    rivals.entry(address).or_insert((its.cluster, self.now));
                }
                Some(_) => drop(rivals.remove(&address)),
            }
        }
    }

    /// Returns the warning about an old host that has had the time to stop, and has not.
    pub(in crate::lifecycle) fn rival_warning(&self, rivals: &Rivals) -> Option<String> {
        let (address, (cluster, _)) =
            rivals.iter().find(|(_, it)| self.now >= it.1 + TIME_TO_STOP)?;
        Some(format!(
            "the old host {address} serves cluster {:016x}, which does not stop for this one. Shut it \
             down, or if it has nothing to do with this service, restart this node",
            cluster.0
        ))
    }

    /// Returns what this node must be able to prove to hosts that no longer accept its credentials.
    pub(in crate::lifecycle) fn notices(&self, own: &Report) -> Option<Notices> {
        let mandate = own.announced().map(|it| it.mandate).filter(|it| it.epoch > 0);
        let audience = own.lineage.clusters().collect();
        (self.expects_successor(own) || own.lineage.mandate.epoch > 0).then_some(Notices {
            cluster: own.cluster,
            audience,
            mandate,
        })
    }
}
