//! A cluster contacts the hosts of the clusters that it has superseded, until each node there has
//! stopped. An old node asks only its own members, so it would never find a successor at new
//! addresses.

use super::{TakeoverState, supersedes};
use crate::lifecycle::probe_round::ProbeRound;
use crate::lifecycle::{Action, Context, HostAnswer, Report};

impl Context {
    /// Adds the old hosts to the round. Without credentials, a stranger could answer there.
    pub(in crate::lifecycle) fn ask_old_hosts(&mut self) {
        if self.settings.has_credentials() {
            for address in self.settings.takeover_state.old_hosts.clone() {
                self.ask(address);
            }
        }
    }

    /// Stops the old nodes that have answered, and forgets the hosts that have none any more.
    /// Returns whether an old node may still serve.
    pub(in crate::lifecycle) fn stop_old_hosts(
        &mut self,
        own: &Report,
        round: &ProbeRound,
    ) -> bool {
        let takeover_state = &self.settings.takeover_state;
        let may_serve = |its: &Report| {
            supersedes(&own.superseded, &own.inherited, its.cluster, &its.takeover.abandoned)
                && !its.takeover.is_superseded
                && !its.takeover.abandoned.contains(&own.cluster)
        };
        let (mut old_hosts, mut is_any_serving) = (takeover_state.old_hosts.clone(), false);
        for address in takeover_state
            .old_hosts
            .iter()
            .filter(|_| takeover_state.stop_of(own.cluster).is_none())
        {
            match round.answer(address) {
                Some(HostAnswer::Report(its)) if may_serve(its) => {
                    let (cluster, successor) = (its.cluster, own.cluster);
                    let address = address.clone();
                    self.actions.push(Action::Supersede { address, cluster, successor });
                    // Members may have been added since the addresses were recorded.
                    old_hosts.extend(super::addresses(its));
                    is_any_serving = true;
                }
                Some(HostAnswer::Report(_) | HostAnswer::Empty(_)) => {
                    old_hosts.remove(address);
                }
                _ => {}
            }
        }
        old_hosts.retain(|address| own.members.iter().all(|member| member.client != *address));
        self.set_takeover_state(TakeoverState {
            old_hosts,
            ..self.settings.takeover_state.clone()
        });
        is_any_serving
    }
}
