//! How a running node exchanges mandates with the other hosts of its service. An old node asks only
//! its own members, and so would never find a successor at new addresses. The successor therefore
//! keeps calling the *old hosts*, and tells them.

use std::collections::BTreeSet;

use messages::{Level, Mandate};
use succession::{Lineage, Request, TakeoverState};

use super::{SUSPICIOUS_SILENCE, addresses};
use crate::lifecycle::probe_round::ProbeRound;
use crate::lifecycle::{Action, Context, HostAnswer, Notices, Report};
use crate::os::log::Level::Warn;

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
    pub(in crate::lifecycle) fn ask_old_hosts(&mut self) {
        if self.settings.has_credentials() {
            for address in self.settings.takeover_state.old_hosts.clone() {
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
            let stops =
                its.lineage.successor().is_none() && own.lineage.mandate.cluster != its.cluster;
            let (mut mandate, mut hosts) = (own.lineage.mandate, addresses(own));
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

    /// Forgets the old hosts that no longer have a directory of this service, and adds the members
    /// that the others name.
    pub(in crate::lifecycle) fn update_old_hosts(&mut self, own: &Report, round: &ProbeRound) {
        let mut old_hosts = BTreeSet::new();
        for address in &self.settings.takeover_state.old_hosts {
            match round.answer(address) {
                Some(HostAnswer::Report(its)) if !its.lineage.is_of_same_service(&own.lineage) => {
                    let text = format!(
                        "the host at {address} runs cluster {:016x}, which is not known to have a \
                         common history with this one, and so does not stop for it",
                        its.cluster.0
                    );
                    self.actions.push(Action::Log(Warn, text));
                }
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
