//! The lifecycle's typed [`Report`] within the reply to `RAFT.STATUS`. What the other fields do not
//! say is under the key `lifecycle`.

use std::collections::{BTreeMap, BTreeSet};

use messages::{
    Boot, ClusterId, Contact, Level, LogIndex, MemberRoles, NodeId, NodeKind, Sites, Supersession,
    Term,
};
use serde::{Deserialize, Serialize};
use servers::group::api::Status;
use servers::group::health::member_health::SelfCheck;
use servers::group::integrity::local_state::Integrity;
use servers::lifecycle::takeover::Summary;
use servers::lifecycle::{PeerReport, Report};
use states::Micros;
use succession::{Lineage, Stop, TakeoverState};

use crate::protocol::standby;
use crate::protocol::status::{ClusterStatus, MemberStatus, Name, Names};
use crate::protocol::takeover::recorded::{Id, Inherited, RecordedMandate, ids, predecessors};

/// The kinds of the members, by name.
pub type Kinds = BTreeMap<String, NodeKind>;

/// The key `lifecycle` in the reply to `RAFT.STATUS`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    #[serde(with = "IntegrityName")]
    integrity: Integrity,
    recovering: bool,
    /// By the ids of members.
    emptied_ago_ms: BTreeMap<String, u64>,
    /// Likewise; in hexadecimal.
    counted_boots: BTreeMap<String, String>,
    /// By the ids of members. Version 0.6.0 does not report these.
    #[serde(default)]
    counted_generations: BTreeMap<String, u64>,
    /// The ids of members.
    one_way: Vec<String>,
    needed_capacity: u64,
    /// The ids of the voters, as log or data directory state them.
    voters: Vec<String>,
    /// The ids of the witnesses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    witnesses: Vec<String>,
    /// The ids of the clusters that this one has replaced.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    superseded: BTreeSet<Id>,
    takeover: Takeover,
}

/// A [`Summary`], the mandate and the sites, in JSON. Version 0.6.0 has no mandate, and goes by
/// `stopped`, `successor` and `abandoned`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Takeover {
    tentative: bool,
    mandate: Option<RecordedMandate>,
    stopped: bool,
    successor: Option<Id>,
    closed: bool,
    configured_standby: bool,
    #[serde(default)]
    standby_site: bool,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    old_hosts: BTreeSet<String>,
    abandoned: BTreeSet<Id>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    inherited: Inherited,
    sites: Sites,
}

impl Lifecycle {
    fn lineage(&self, cluster: ClusterId) -> Lineage {
        let Takeover { mandate, successor, abandoned, inherited, .. } = &self.takeover;
        let predecessors = predecessors(&self.superseded, inherited);
        let pair = |&(old, successor): &(Id, Id)| Supersession {
            old: old.into(),
            successor: successor.into(),
        };
        let inherited = inherited.iter().map(pair).collect();
        if let Some(mandate) = *mandate {
            return Lineage { cluster, mandate: mandate.into(), predecessors, inherited };
        }
        let state = TakeoverState {
            stop: successor.map(|it| Stop { cluster, successor: Some(it.into()) }),
            abandoned: abandoned.iter().map(|other| (cluster, (*other).into())).collect(),
            ..TakeoverState::default()
        };
        let roles = MemberRoles { superseded: predecessors, inherited, ..MemberRoles::default() };
        state.lineage(cluster, &roles)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Integrity", rename_all = "kebab-case")]
enum IntegrityName {
    Intact,
    Suspect,
    // Released programs know no other name for data that is kept but not served.
    #[serde(rename(serialize = "suspect"))]
    Disputed,
    #[serde(rename(serialize = "suspect"))]
    RebuildDue,
    DamagedLog,
    #[serde(rename(serialize = "damaged-log"))]
    RemovedDamage,
    WrongData,
    Diverged,
}

/// Returns the application in a reply to `RAFT.STATUS`, or `None` for the store. The reply may also
/// be the offer of a node that has no cluster yet.
pub fn application(json: &[u8]) -> Option<String> {
    Some(
        serde_json::from_slice::<serde_json::Value>(json)
            .ok()?
            .get("application")?
            .as_str()?
            .to_owned(),
    )
}

/// Returns the reply to `RAFT.STATUS`: `named`, completed with the standbys and the lifecycle.
pub fn write(
    named: ClusterStatus,
    (status, check): (&Status, &SelfCheck),
    (summary, lineage, sites): (Summary, Lineage, Sites),
    needed_capacity: u64,
) -> String {
    let hex = |number: u64| format!("{number:016x}");
    let in_ms = |(node, ago): (&NodeId, &Micros)| (hex(node.0), ago.0 / 1_000);
    let in_hex = |(node, incarnation): (&NodeId, &Boot)| (hex(node.0), hex(incarnation.0));
    let lifecycle = Lifecycle {
        integrity: check.integrity,
        recovering: status.forgetful,
        emptied_ago_ms: check.emptied_ago.iter().map(in_ms).collect(),
        counted_boots: check.counted_incarnations.iter().map(in_hex).collect(),
        counted_generations: (check.counted_generations.iter())
            .map(|(node, generation)| (hex(node.0), generation.0))
            .collect(),
        one_way: check.one_way.iter().map(|node| hex(node.0)).collect(),
        needed_capacity,
        voters: status.membership.voters.iter().map(|node| hex(node.0)).collect(),
        witnesses: check.roles.witnesses.iter().map(|node| hex(node.0)).collect(),
        superseded: (lineage.predecessors.iter().copied())
            .chain(lineage.inherited.iter().map(|it| it.old))
            .map(Id::from)
            .collect(),
        takeover: Takeover {
            tentative: summary.is_tentative,
            mandate: Some(lineage.mandate.into()),
            stopped: lineage.successor().is_some(),
            successor: lineage.successor().map(Id::from),
            closed: summary.is_closed,
            configured_standby: summary.is_configured_standby,
            standby_site: summary.is_at_standby_site,
            old_hosts: summary.old_hosts.clone(),
            abandoned: ids(&(&lineage.predecessors - &check.roles.superseded)),
            inherited: (lineage.inherited.iter())
                .map(|it| (it.old.into(), it.successor.into()))
                .collect(),
            sites,
        },
    };
    let standby_lag_ms = standby::lags(&named, status, check);
    let reply = ClusterStatus { lifecycle: Some(lifecycle), standby_lag_ms, ..named };
    serde_json::to_string(&reply).expect("strings and numbers only")
}

/// Returns the report of a node for its own lifecycle.
pub fn own(names: &Names, status: &Status, check: SelfCheck, state: &TakeoverState) -> Report {
    let contact = |Name { id, name, client, peer }| Contact { node: id, name, peer, client };
    let known = Vec::from_iter(names.members.iter().cloned().map(contact));
    Report::new(names.cluster, status, check, &known, state)
}

/// Reads a reply to `RAFT.STATUS`.
pub fn read(json: &[u8]) -> Option<Report> {
    of(&serde_json::from_slice(json).ok()?)
}

/// Returns the report that a node's status contains.
pub fn of(status: &ClusterStatus) -> Option<Report> {
    let lifecycle = status.lifecycle.as_ref()?;
    let rows = status.members.iter().map(|row| Some((NodeId(id(&row.id)?), row)));
    let rows: BTreeMap<NodeId, &MemberStatus> = rows.collect::<Option<_>>()?;
    let named = |name: &str| rows.iter().find(|(_, row)| row.name == name).map(|(node, _)| *node);
    let nodes = |fits: &dyn Fn(&MemberStatus) -> bool| {
        rows.iter().filter(|(_, row)| fits(row)).map(|(node, _)| *node).collect()
    };
    // A node that was removed has no row of its own.
    let node = named(&status.node).unwrap_or_default();
    let own = rows.get(&node);
    let voters = lifecycle.voters.iter().map(|node| id(node).map(NodeId)).collect::<Option<_>>()?;
    let emptied = lifecycle.emptied_ago_ms.iter();
    let (cluster, takeover) = (ClusterId(id(&status.cluster)?), &lifecycle.takeover);
    Some(Report {
        cluster,
        node,
        term: Term(status.term),
        leader: status.leader.as_deref().and_then(named),
        level: status.level.map_or(Level::FIRST, Level),
        supported: own.and_then(|own| own.level).map_or(Level::FIRST, Level),
        integrity: lifecycle.integrity,
        is_disputed: false,
        is_recovering: lifecycle.recovering,
        last: LogIndex(own.and_then(|own| own.last).unwrap_or(0)),
        commit: LogIndex(own.and_then(|own| own.commit).unwrap_or(0)),
        members: rows.iter().map(|(node, row)| contact(*node, row)).collect(),
        voters,
        witnesses: nodes(&|row| lifecycle.witnesses.contains(&row.id)),
        standbys: nodes(&|row| status.standby_lag_ms.contains_key(&row.name)),
        heirs: BTreeSet::new(),
        lineage: lifecycle.lineage(cluster),
        takeover: Summary {
            // Version 0.6.0 does not name a rival for which it has stopped.
            is_tentative: takeover.tentative || (takeover.stopped && takeover.successor.is_none()),
            is_closed: takeover.closed,
            is_configured_standby: takeover.configured_standby,
            is_at_standby_site: takeover.standby_site,
            old_hosts: takeover.old_hosts.clone(),
        },
        sites: takeover.sites.clone(),
        members_version: status.members_version.unwrap_or(0),
        is_changing: status.changing,
        healthy: nodes(&|row| row.replicates == Some(true)),
        peers: rows
            .iter()
            .filter(|(id, _)| **id != node)
            .map(|(id, row)| (*id, peer(row, lifecycle)))
            .collect(),
        emptied_ago: emptied
            .filter_map(|(node, ms)| Some((NodeId(id(node)?), span(*ms))))
            .collect(),
        needed_capacity: lifecycle.needed_capacity,
    })
}

/// Parses an id or an incarnation, as a status has it.
pub fn id(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

fn contact(node: NodeId, row: &MemberStatus) -> Contact {
    let peer = row.peer.clone().unwrap_or_default();
    let name = if row.name == row.id { String::new() } else { row.name.clone() };
    Contact { node, name, peer, client: row.address.clone() }
}

fn peer(row: &MemberStatus, lifecycle: &Lifecycle) -> PeerReport {
    PeerReport {
        counted_incarnation: lifecycle
            .counted_boots
            .get(&row.id)
            .and_then(|incarnation| id(incarnation))
            .map(Boot),
        counted_generation: lifecycle.counted_generations.get(&row.id).copied().map(LogIndex),
        incarnation: row.boot.as_deref().and_then(id).map(Boot),
        heard_ago: row.lag_ms.map(span),
        frames: row.frames.unwrap_or(0),
        is_one_way: lifecycle.one_way.contains(&row.id),
    }
}

fn span(milliseconds: u64) -> Micros {
    Micros(milliseconds.saturating_mul(1_000))
}
