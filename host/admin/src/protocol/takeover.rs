//! The arguments of `RAFT.TAKEOVER`, and its reply: the state of one node in a
//! [forced takeover](succession).

pub mod arguments;
mod empty;
pub(crate) mod recorded;
pub mod transfer;

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, Contact, MemberRoles, NodeId, NodeKind, Sites};
use serde::{Deserialize, Serialize};
use states::WallTime;
use succession::TakeoverState;
use succession::command::{Host, Role};

pub use self::empty::EmptyState;
pub use self::recorded::Recorded;
use self::recorded::{Id, Inherited, RecordedMandate, position, predecessors};
use self::transfer::Uploads;
use crate::protocol::report;
use crate::protocol::status::{ClusterStatus, MemberStatus};

/// The name of the command.
pub const COMMAND: &str = "RAFT.TAKEOVER";

/// The reply to every step, from a node that belongs to a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct State {
    /// The cluster as the node sees it.
    pub status: ClusterStatus,
    /// The names of the nodes with which it may take over, its own included. Only the command of
    /// 0.6.0 needs them: it refuses a reply without this field.
    #[serde(default)]
    pub(crate) heirs: BTreeSet<String>,
    /// The clusters that its own has replaced.
    pub(crate) superseded: BTreeSet<Id>,
    #[serde(default, skip_serializing)]
    pub(crate) inherited: Inherited,
    /// The mandate in its log. Version 0.6.0 sends none.
    pub(crate) mandate: Option<RecordedMandate>,
    /// The term and the index of its last entry.
    pub(crate) last: (u64, u64),
    /// The time of that entry, in microseconds since 1970.
    pub written_us: u64,
    /// No check has found its data corrupt.
    pub(crate) intact: bool,
    /// It has stopped, and all of its log is durable.
    pub(crate) settled: bool,
    /// What its directory records.
    #[serde(rename = "marks")]
    pub(crate) takeover_state: Recorded,
    pub(crate) details: Details,
}

/// See the fields of [`Host`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Details {
    pub(crate) groups: Vec<BTreeSet<String>>,
    pub(crate) standbys: BTreeSet<String>,
    pub(crate) witnesses: BTreeSet<String>,
    /// The addresses of the other listed hosts, by name.
    pub(crate) listed: BTreeMap<String, String>,
    pub(crate) serves: bool,
    pub(crate) supported_level: u64,
    pub(crate) clock_us: u64,
    pub(crate) free_bytes: Option<u64>,
    pub(crate) size_bytes: u64,
    pub(crate) kind: String,
    pub(crate) sites: Sites,
    pub(crate) uploads: Option<Uploads>,
    pub(crate) unknown_callers: Vec<(Id, String)>,
}

impl State {
    /// Returns the node's uploads, unless it cannot take any.
    pub fn uploads(&self) -> Option<&Uploads> {
        self.details.uploads.as_ref()
    }

    /// Returns the names and addresses of the members in the node's log, and of its listed hosts.
    pub fn neighbours(&self) -> impl Iterator<Item = (&String, &String)> {
        let members = self.status.members.iter().map(|member| (&member.name, &member.address));
        members.chain(&self.details.listed).filter(|(_, address)| !address.is_empty())
    }

    /// Returns the addresses at which further nodes may answer.
    pub fn addresses(&self) -> Vec<String> {
        let TakeoverState { succession, plan, old_hosts, .. } = self.takeover_state.clone().into();
        let planned = plan.into_iter().flat_map(|plan| plan.voters).map(|voter| voter.client);
        let recorded =
            succession.into_iter().flat_map(|it| it.hosts).chain(planned).chain(old_hosts);
        let neighbours = self.neighbours().map(|(_, address)| address.clone());
        neighbours.chain(recorded.filter(|address| !address.is_empty())).collect()
    }

    /// Returns the node as the command's decisions see it. It has answered at `address` and `now`,
    /// and `level` is the highest that any node has reached.
    pub fn host(&self, address: &str, now: WallTime, level: Option<u64>) -> Option<Host> {
        let (status, details) = (&self.status, &self.details);
        let role = |row: &MemberStatus| {
            let name = &row.name;
            // In the middle of a planned takeover, the incoming voters vote too.
            let is_in_group = details.groups.iter().any(|group| group.contains(name));
            match details.witnesses.contains(name) {
                false if row.voter => Role::Voter,
                false if details.standbys.contains(name) => Role::Standby,
                false if is_in_group => Role::Voter,
                _ => Role::Other,
            }
        };
        // Without a log, a status shows the configured hosts.
        let members = if self.last.1 == 0 { &[] } else { &status.members[..] };
        let own = status.members.iter().find(|row| row.name == status.node);
        let client = own.map(|own| &*own.address).filter(|it| !it.is_empty()).unwrap_or(address);
        let leads = status.role == "leader" && status.survives >= Some(0) && !status.changing;
        let listed = details.listed.keys().chain([&status.node]);
        let callers = details.unknown_callers.iter();
        let (cluster, takeover_state) = (
            ClusterId(report::id(&status.cluster)?),
            TakeoverState::from(self.takeover_state.clone()),
        );
        let roles = MemberRoles {
            superseded: predecessors(&self.superseded, &self.inherited),
            mandate: self.mandate.map(Into::into).unwrap_or_default(),
            ..MemberRoles::default()
        };
        Some(Host {
            contact: Contact {
                node: NodeId::default(),
                name: status.node.clone(),
                peer: own.and_then(|own| own.peer.clone()).unwrap_or_default(),
                client: client.to_owned(),
            },
            id: own.and_then(|own| report::id(&own.id)).map(NodeId),
            unknown_callers: callers.map(|(id, peer)| (NodeId(id.0), peer.clone())).collect(),
            kind: NodeKind::of_reported_role(&details.kind),
            is_empty: false,
            cluster,
            sites: takeover_state.sites(cluster, &details.sites).clone(),
            uploads: details.uploads.as_ref().map(|uploads| uploads.states.clone()),
            lineage: takeover_state.lineage(cluster, &roles),
            lacks_mandates: self.mandate.is_none(),
            last: position(self.last),
            takeover_state,
            members: members.iter().map(|row| (row.name.clone(), role(row))).collect(),
            addresses: members.iter().map(|row| row.address.clone()).collect(),
            groups: details.groups.clone(),
            listed: listed.cloned().collect(),
            leader: status.leader.clone(),
            serves: leads && details.serves,
            is_intact: self.intact,
            is_settled: self.settled,
            is_outdated: Some(details.supported_level) < level,
            clock_ahead: details.clock_us.checked_signed_diff(now.0).unwrap_or_default(),
            free: details.free_bytes,
            capacity: details.uploads.as_ref().map(|uploads| uploads.capacity),
            size: details.size_bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn both_sites_vote_in_the_middle_of_a_planned_takeover() {
        let members = [("a", true), ("d", false), ("learner", false)].map(
            |(name, voter)| json!({ "name": name, "address": "h:1", "id": name, "voter": voter }),
        );
        let state = json!({
            "status": {
                "cluster": "1", "node": "d", "role": "", "term": 1, "refused_frames": 0,
                "members": members,
            },
            "heirs": ["d"], "superseded": [], "last": [1, 9], "written_us": 0, "intact": true,
            "settled": false, "marks": {},
            "details": {
                "groups": [["a"], ["d"]], "standbys": [], "witnesses": [], "listed": {},
                "serves": false, "supported_level": 14, "clock_us": 0, "size_bytes": 0,
                "kind": "data", "sites": [[], []], "unknown_callers": [],
            },
        });
        let state: State = serde_json::from_value(state).unwrap();
        let roles = state.host("h:1", WallTime(0), None).unwrap().members;
        assert_eq!(Vec::from_iter(roles.into_values()), [Role::Voter, Role::Voter, Role::Other]);
    }
}
