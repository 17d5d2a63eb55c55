//! Executes `RAFT.TAKEOVER`: the steps of a [forced takeover](servers::lifecycle::takeover) at one
//! node, which need no leader. Must never decide whether a step is allowed: the node's lifecycle does.

use std::collections::BTreeSet;

use messages::{Level, NodeId, NodeKind};
use servers::group::api::Status;
use servers::group::health::member_health::Integrity;
use servers::lifecycle::takeover::{Request, Summary};
use servers::lifecycle::{LifecycleSettings, Service};
use servers::os::clock;
use servers::storage::Options;
use tokio::sync::{mpsc, oneshot};

use super::node::Admin;
use crate::protocol::resp::Reply;
use crate::protocol::standby;
use crate::protocol::takeover::recorded::{ids, pair};
use crate::protocol::takeover::{Details, State, arguments};

/// Where a node's driver is asked for its marks, after a request if there is one.
pub type Requests = mpsc::UnboundedSender<Asked>;

/// A request, and the channel for the settings with the marks after it, or for its refusal.
pub type Asked = (Option<Request>, oneshot::Sender<Result<LifecycleSettings, &'static str>>);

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
        let standing = self.standing.borrow();
        Summary {
            is_closed: standing.service != Service::Open,
            is_configured_standby: self.settings.kind == NodeKind::Standby,
            ..standing.marks.summary(self.settings.names.cluster, status.last.index)
        }
    }

    fn state(&self, LifecycleSettings { marks, others, .. }: LifecycleSettings) -> State {
        let (named, (status, check)) = (self.cluster(), self.mailbox.published().checked_status());
        let names = |nodes: &BTreeSet<NodeId>| {
            BTreeSet::from_iter(standby::rows(&named, nodes).map(|(_, row)| row.name.clone()))
        };
        let (members, disk) = (&status.membership, self.mailbox.published().disk_usage());
        let heirs = |node| names(&check.roles.members_after_forced_takeover(members, node));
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
            details,
            status: named,
        }
    }
}
