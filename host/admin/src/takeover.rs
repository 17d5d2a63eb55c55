//! `RAFT.TAKEOVER`: the steps of a [forced takeover](servers::lifecycle::takeover) at one node, which
//! need no leader. Must never decide whether a step is allowed: the node's lifecycle does.

pub mod arguments;
pub(crate) mod recorded;

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, Contact, Level, NodeId, NodeKind};
use serde::{Deserialize, Serialize};
use servers::group::api::Status;
use servers::group::health::vitals::Integrity;
use servers::lifecycle::takeover::command::{Host, Role};
use servers::lifecycle::takeover::{Marks, Request, Summary};
use servers::lifecycle::{LifecycleSettings, Service};
use servers::os::clock;
use servers::storage::Options;
use states::WallTime;
use tokio::sync::{mpsc, oneshot};

pub use self::recorded::Recorded;
use self::recorded::{Id, ids, pair, position};
use crate::node::Admin;
use crate::resp::Reply;
use crate::status::{ClusterStatus, MemberStatus};
use crate::{report, standby};

/// The name of the command.
pub const COMMAND: &str = "RAFT.TAKEOVER";

/// Where a node's driver is asked for its marks, after a request if there is one.
pub type Requests = mpsc::UnboundedSender<Asked>;

/// A request, and the channel for the settings with the marks after it, or for its refusal.
pub type Asked = (Option<Request>, oneshot::Sender<Result<LifecycleSettings, &'static str>>);

/// The reply to every form of the command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct State {
    /// The cluster as the node sees it.
    pub status: ClusterStatus,
    /// The names of the nodes with which it may take over, its own included.
    heirs: BTreeSet<String>,
    /// The clusters that its own has replaced.
    superseded: BTreeSet<Id>,
    /// The term and the index of its last entry.
    last: (u64, u64),
    /// The time of that entry, in microseconds since 1970.
    pub written_us: u64,
    /// Nothing is known against its data.
    intact: bool,
    /// It has stopped, and all of its log is durable.
    settled: bool,
    /// What its directory records.
    marks: Recorded,
    /// Missing in version 0.4.0.
    details: Option<Details>,
}

/// See the fields of [`Host`].
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Details {
    groups: Vec<BTreeSet<String>>,
    standbys: BTreeSet<String>,
    witnesses: BTreeSet<String>,
    /// The addresses of the other listed hosts, by name.
    listed: BTreeMap<String, String>,
    serves: bool,
    supported_level: u64,
    clock_us: u64,
    free_bytes: Option<u64>,
    size_bytes: u64,
}

impl State {
    /// Returns the addresses at which further nodes may answer.
    pub fn addresses(&self) -> Vec<String> {
        let Marks { succession, plan, .. } = self.marks.clone().into();
        let members = self.status.members.iter().map(|member| member.address.clone());
        let listed = self.details.iter().flat_map(|it| it.listed.values().cloned());
        let planned = plan.into_iter().flat_map(|plan| plan.voters).map(|voter| voter.client);
        let recorded = succession.into_iter().flat_map(|it| it.hosts).chain(planned);
        members.chain(listed).chain(recorded).filter(|address| !address.is_empty()).collect()
    }

    /// Returns the node as the command's decisions see it. It has answered at `address` and `now`,
    /// and `level` is the highest that any node has reached.
    pub fn host(&self, address: &str, now: WallTime, level: Option<u64>) -> Option<Host> {
        let (status, details) = (&self.status, self.details.as_ref());
        let role = |row: &MemberStatus| {
            let (name, shown) = (&row.name, row.role.as_deref());
            let is_standby = match details {
                Some(details) => details.standbys.contains(name),
                None => {
                    !row.voter
                        && (self.heirs.contains(name) || shown == Some(NodeKind::Standby.name()))
                }
            };
            match details
                .map_or(shown == Some(NodeKind::Witness.name()), |it| it.witnesses.contains(name))
            {
                false if row.voter => Role::Voter,
                false if is_standby => Role::Standby,
                _ => Role::Other,
            }
        };
        // Without a log, a status shows the configured hosts.
        let members = if self.last.1 == 0 { &[] } else { &status.members[..] };
        let own = status.members.iter().find(|row| row.name == status.node);
        let client = own.map(|own| &*own.address).filter(|it| !it.is_empty()).unwrap_or(address);
        let leads = status.role == "leader" && status.survives >= Some(0) && !status.changing;
        let listed = details.into_iter().flat_map(|it| it.listed.keys()).chain([&status.node]);
        let heirs = || Vec::from_iter(Some(self.heirs.clone()).filter(|it| !it.is_empty()));
        let ahead = |it: &Details| it.clock_us.checked_signed_diff(now.0);
        Some(Host {
            contact: Contact {
                node: NodeId::default(),
                name: status.node.clone(),
                peer: own.and_then(|own| own.peer.clone()).unwrap_or_default(),
                client: client.to_owned(),
            },
            cluster: ClusterId(report::id(&status.cluster)?),
            superseded: ids(&self.superseded),
            last: position(self.last),
            marks: self.marks.clone().into(),
            members: members.iter().map(|row| (row.name.clone(), role(row))).collect(),
            addresses: members.iter().map(|row| row.address.clone()).collect(),
            groups: details.map_or_else(heirs, |it| it.groups.clone()),
            listed: listed.cloned().collect(),
            leader: status.leader.clone(),
            serves: leads && details.is_none_or(|it| it.serves),
            is_intact: self.intact,
            is_settled: self.settled,
            is_outdated: details.is_none_or(|it| Some(it.supported_level) < level),
            clock_ahead: details.and_then(ahead).unwrap_or_default(),
            free: details.and_then(|it| it.free_bytes),
            size: details.map_or(0, |it| it.size_bytes),
        })
    }
}

impl Admin {
    /// Executes `RAFT.TAKEOVER`.
    pub async fn take_over(&self, arguments: &[&[u8]]) -> Reply {
        let words: Option<Vec<&str>> = arguments.iter().map(|it| str::from_utf8(it).ok()).collect();
        let request = match words.as_deref() {
            Some([]) => None,
            Some([step, rest @ ..]) if let Some(request) = arguments::read(step, rest) => {
                Some(request)
            }
            _ => return Reply::Error(arguments::USAGE.into()),
        };
        let Some(requests) = &self.settings.takeover else {
            return Reply::Error("ERR this kind of node takes part in no takeover".into());
        };
        let (to, answer) = oneshot::channel();
        drop(requests.send((request, to)));
        let answer = tokio::select! {
            biased;
            answer = answer => answer.ok(),
            () = self.mailbox.stopping() => None,
        };
        match answer {
            Some(Ok(settings)) => Reply::text(
                serde_json::to_string(&self.state(settings)).expect("plain values only"),
            ),
            Some(Err(why)) => Reply::Error(format!("ERR {why}")),
            None => Reply::Error("TRYAGAIN the node is stopping".into()),
        }
    }

    /// Returns what this node tells others of takeovers.
    pub(crate) fn takeover_summary(&self, status: &Status) -> Summary {
        let summary =
            self.standing.borrow().marks.summary(self.settings.names.cluster, status.last.index);
        Summary { is_configured_standby: self.settings.kind == NodeKind::Standby, ..summary }
    }

    fn state(&self, LifecycleSettings { marks, others, .. }: LifecycleSettings) -> State {
        let (named, (status, check)) = (self.cluster(), self.mailbox.published().checked_status());
        let names = |nodes: &BTreeSet<NodeId>| {
            BTreeSet::from_iter(standby::rows(&named, nodes).map(|(_, row)| row.name.clone()))
        };
        let (members, disk) = (&status.membership, self.mailbox.published().disk_usage());
        let heirs = |node| names(&check.roles.heirs(members, node));
        let groups = BTreeSet::from_iter(members.all().map(heirs).filter(|it| !it.is_empty()));
        let details = Details {
            groups: groups.into_iter().collect(),
            standbys: names(&check.roles.standbys_among(members)),
            witnesses: names(&check.roles.witnesses),
            listed: others.into_iter().map(|host| (host.name, host.address)).collect(),
            serves: marks.has_entries(self.settings.names.cluster, status.commit_index)
                && self.standing.borrow().service == Service::Open,
            supported_level: Level::NEWEST.0,
            clock_us: clock::wall().0,
            // The retained history goes into quarantine, too, and then is never freed.
            free_bytes: disk.volume.map(|volume| volume.available.saturating_sub(disk.retained)),
            size_bytes: status.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes)
                + status.usage.since_snapshot.used
                + 2 * Options::DEFAULT.first_segment,
        };
        State {
            heirs: heirs(status.id),
            superseded: ids(&check.roles.superseded),
            last: pair(status.last),
            written_us: check.last_written.0,
            intact: matches!(check.integrity, Integrity::Intact),
            settled: check.is_detached && status.durable == status.last.index,
            marks: marks.into(),
            details: Some(details),
            status: named,
        }
    }
}
