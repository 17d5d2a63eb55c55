//! What a running node knows about the clusters of its listed hosts, and whether one of them may serve
//! the same clients.

use std::collections::BTreeMap;

use messages::ClusterId;

use super::probe_round::ProbeRound;
use super::{Context, HostAnswer, ListedHost, Report, takeover};

#[derive(Debug)]
pub(super) struct Neighbours {
    by_name: BTreeMap<String, Neighbour>,
    /// Whether this cluster began with an empty state, and so is not one of several restored copies.
    began_empty: bool,
}

#[derive(Debug)]
enum Neighbour {
    /// The host is in this cluster, empty, or down.
    Harmless,
    Foreign(ClusterId),
    /// The host is in a cluster whose place this one has taken.
    Superseded,
    /// The host is in another cluster, but as a configured standby, so its clients expect no voter.
    ForeignStandby(ClusterId),
    /// The host runs a node that had no free connection to report its cluster. A harmless host
    /// never becomes busy or denying: a node that starts there later has to ask before it serves.
    Busy,
    /// The host runs a node that refused to report its cluster, for this reason.
    Denying(String),
}

impl Neighbours {
    pub fn new(began_empty: bool) -> Neighbours {
        Neighbours { by_name: BTreeMap::new(), began_empty }
    }

    /// Takes in the answers of a round.
    pub fn update(&mut self, context: &Context, own: &Report, round: &ProbeRound) {
        for ListedHost { name, address } in &context.settings.others {
            let is_new = !self.by_name.contains_key(name);
            let neighbour = match (round.foreign_cluster_at(address), round.answer(address)) {
                (Some(cluster), Some(HostAnswer::Report(its)))
                    if its.takeover.is_configured_standby
                        && !own.lineage.replaces(&its.lineage) =>
                {
                    Neighbour::ForeignStandby(cluster)
                }
                (Some(_), Some(HostAnswer::Report(its))) if own.lineage.replaces(&its.lineage) => {
                    Neighbour::Superseded
                }
                (Some(cluster), _) => Neighbour::Foreign(cluster),
                // A firewall may refuse connections, too.
                (_, Some(HostAnswer::Down)) if is_new && is_unconfirmed(context, own) => {
                    continue;
                }
                (_, Some(HostAnswer::Report(_) | HostAnswer::Empty(_) | HostAnswer::Down)) => {
                    Neighbour::Harmless
                }
                (_, Some(HostAnswer::Busy)) if is_new => Neighbour::Busy,
                (_, Some(HostAnswer::Denied(why) | HostAnswer::Outdated(why))) if is_new => {
                    Neighbour::Denying(why.clone())
                }
                // Silence must not clear a conflict, or both sides of a partition would serve.
                (
                    _,
                    Some(
                        HostAnswer::Busy
                        | HostAnswer::Denied(_)
                        | HostAnswer::Notice(_)
                        | HostAnswer::Outdated(_)
                        | HostAnswer::Silent(_),
                    )
                    | None,
                ) => continue,
            };
            self.by_name.insert(name.clone(), neighbour);
        }
    }

    /// Returns whether the host is known to be in this cluster, empty, or down.
    pub fn is_harmless(&self, host: &ListedHost) -> bool {
        matches!(self.by_name.get(&host.name), Some(Neighbour::Harmless))
    }

    /// Describes why a listed host may serve the same clients for another cluster, if it may.
    pub fn conflict(
        &self,
        context: &Context,
        host: &ListedHost,
        own: &Report,
        serves: bool,
        has_probed: bool,
    ) -> Option<Conflict> {
        let (name, member) = (&host.name, host.member_in(own));
        let other = |stops, text| Some(Conflict { stops, kind: "other-cluster", text });
        let foreign = |cluster: &ClusterId, stops: bool| {
            let text = format!(
                "listed host {name} belongs to cluster {:016x}, and this node to {:016x}{}. Stop the \
                 nodes of the wrong cluster, and empty their data directories",
                cluster.0,
                own.cluster.0,
                if stops { ", so it is not serving clients" } else { "" }
            );
            other(stops, text)
        };
        let unknown = |why: &str| {
            let text = format!(
                "listed host {name} may belong to another cluster, so this node will not serve \
                 clients until that host responds: {why}. If that host is to stay down, remove it \
                 from cluster.members, and restart this node"
            );
            other(true, text)
        };
        let must_answer = !serves && member.is_none() && is_unconfirmed(context, own);
        let Some(neighbour) = self.by_name.get(name) else {
            let why = "it has not answered since this restored node started";
            return unknown(why).filter(|_| must_answer && has_probed);
        };
        match (neighbour, member) {
            (Neighbour::Superseded, None) => {
                let text = format!(
                    "listed host {name} belongs to the cluster that this one has superseded: make it \
                     a member with `raft takeover --rejoin --at {}`",
                    host.address
                );
                other(false, text)
            }
            (Neighbour::Superseded, Some(node))
                if !own.has_heard(node, takeover::SUSPICIOUS_SILENCE) =>
            {
                let (step, command) = match &context.settings.takeover_state.plan {
                    Some(plan) if plan.upload.is_some() => {
                        ("", "complete the switch with `raft recover`")
                    }
                    _ => ("forced takeover, step 3 of 3: ", "repeat `raft takeover --force`"),
                };
                let text = format!(
                    "{step}node {name} has not joined the new cluster yet. If the command is no \
                     longer running, {command}"
                );
                Some(Conflict { stops: false, kind: "takeover", text })
            }
            (Neighbour::Foreign(cluster), _) if !serves || member.is_none() => {
                foreign(cluster, !serves)
            }
            (Neighbour::ForeignStandby(cluster), None) => foreign(cluster, false),
            // A full port suggests a serving cluster. A joining node knows no members yet.
            (Neighbour::Busy, None) if !serves && !own.voters.is_empty() => {
                unknown("it has no free connection")
            }
            // Only a restore creates a cluster on each listed host. In any other cluster, a new
            // standby with a mistyped secret must not stop the voters.
            (Neighbour::Denying(why), None)
                if must_answer || (!serves && own.voters.len() == 1 && !self.began_empty) =>
            {
                unknown(why)
            }
            _ => None,
        }
    }
}

/// A listed host that belongs, or may belong, to another cluster.
pub(super) struct Conflict {
    /// Whether this node stops serving clients because of the conflict.
    pub stops: bool,
    /// The kind of the warning.
    pub kind: &'static str,
    pub text: String,
}

/// Returns whether listed hosts that are not members may have restored clusters of their own.
fn is_unconfirmed(context: &Context, own: &Report) -> bool {
    context.settings.takeover_state.unconfirmed == Some(own.cluster)
}
