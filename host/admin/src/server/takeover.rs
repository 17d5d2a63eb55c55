//! Executes `RAFT.TAKEOVER`: the steps of a [forced takeover](succession) at one
//! node, which need no leader. Must never decide whether a step is allowed: the node's lifecycle does.

use std::collections::BTreeSet;

use console::text;
use messages::{Level, NodeId, NodeKind, Sites};
use servers::group::api::Status;
use servers::group::health::member_health::SelfCheck;
use servers::group::integrity::local_state::Integrity;
use servers::lifecycle::takeover::Summary;
use servers::lifecycle::{LifecycleSettings, ServiceState};
use servers::os::clock;
use servers::storage::Options;
use succession::{Lineage, Request};
use tokio::sync::{mpsc, oneshot};

use super::node::Admin;
use crate::protocol::resp::Reply;
use crate::protocol::standby;
use crate::protocol::status::ClusterStatus;
use crate::protocol::takeover::recorded::{Id, Inherited, ids, pair};
use crate::protocol::takeover::transfer::{Transfer, Uploads};
use crate::protocol::takeover::{Details, State, arguments};

/// Where a node's driver is asked.
pub type Requests = mpsc::UnboundedSender<Asked>;

/// A call, and the channel for its answer.
pub type Asked = (Call, Answering);

/// The channel for an answer, or for the reason of a refusal.
pub type Answering = oneshot::Sender<Result<Answer, String>>;

/// What `RAFT.TAKEOVER` asks of a node's driver.
pub enum Call {
    /// Change nothing.
    Look,
    /// Take a step.
    Step(Box<Request>),
    /// Move data.
    Transfer(Transfer),
}

/// What a driver answers.
pub enum Answer {
    /// The node runs with these settings, which include its takeover state, and has these uploads.
    Running(Box<LifecycleSettings>, Option<Uploads>),
    /// This is the whole reply.
    Bytes(Vec<u8>),
}

const STOPPING: &str = "TRYAGAIN the node is stopping";

/// Executes `RAFT.TAKEOVER` at a node's driver. `describe` returns the reply of a running node.
pub async fn call_driver(
    requests: &Requests,
    arguments: &[&[u8]],
    describe: impl FnOnce(LifecycleSettings, Option<Uploads>) -> Option<State>,
) -> Reply {
    let step = || {
        let words = arguments.iter().map(|word| str::from_utf8(word).ok());
        let words: Vec<&str> = words.collect::<Option<_>>()?;
        arguments::read(words.first()?, &words[1..]).map(|request| Call::Step(Box::new(request)))
    };
    let call = match Transfer::read(arguments).map(Call::Transfer).or_else(step) {
        Some(call) => call,
        None if arguments.is_empty() => Call::Look,
        None => return Reply::Error(arguments::USAGE.into()),
    };
    let (to, answer) = oneshot::channel();
    drop(requests.send((call, to)));
    match answer.await {
        Ok(Ok(Answer::Running(settings, uploads))) => match describe(*settings, uploads) {
            Some(state) => Reply::text(serde_json::to_string(&state).expect("plain values only")),
            None => Reply::Error(STOPPING.into()),
        },
        Ok(Ok(Answer::Bytes(bytes))) => Reply::Bulk(bytes),
        Ok(Err(why)) => Reply::Error(format!("ERR {}", text::plain(&why))),
        Err(_) => Reply::Error(STOPPING.into()),
    }
}

impl Admin {
    /// Executes `RAFT.TAKEOVER`.
    pub(crate) async fn take_over(&self, arguments: &[&[u8]]) -> Reply {
        let Some(requests) = &self.settings.takeover else {
            return Reply::Error("ERR this kind of node takes part in no takeover".into());
        };
        let describe = |settings, uploads| Some(self.state(settings, uploads));
        tokio::select! {
            biased;
            reply = call_driver(requests, arguments, describe) => reply,
            () = self.mailbox.stopping() => Reply::Error(STOPPING.into()),
        }
    }

    /// Returns the place of this node's cluster among those of its service.
    pub fn lineage(&self) -> Lineage {
        let (status, check) = self.mailbox.published().checked_status();
        self.takeover_summary(&status, &check).1
    }

    /// Returns what this node tells others of takeovers, and the hosts at both sites.
    pub(crate) fn takeover_summary(
        &self,
        status: &Status,
        check: &SelfCheck,
    ) -> (Summary, Lineage, Sites) {
        let (lifecycle_status, cluster) =
            (self.lifecycle_status.borrow(), self.settings.names.cluster);
        let takeover_state = &lifecycle_status.takeover_state;
        let summary = Summary {
            is_tentative: !takeover_state.has_entries(cluster, status.last.index),
            is_closed: lifecycle_status.service != ServiceState::Open,
            is_configured_standby: self.settings.kind == NodeKind::Standby,
            is_at_standby_site: self.settings.is_at_standby_site,
            old_hosts: takeover_state.old_hosts.clone(),
        };
        let sites = takeover_state.sites(cluster, &check.roles.sites).clone();
        (summary, takeover_state.lineage(cluster, &check.roles), sites)
    }

    fn state(&self, settings: LifecycleSettings, uploads: Option<Uploads>) -> State {
        let LifecycleSettings { takeover_state, others, kind, .. } = settings;
        let (named, (status, check)) = (self.cluster(), self.mailbox.published().checked_status());
        let names = |nodes: &BTreeSet<NodeId>| {
            BTreeSet::from_iter(standby::rows(&named, nodes).map(|(_, row)| row.name.clone()))
        };
        let (members, disk) = (&status.membership, self.mailbox.published().disk_usage());
        let heirs = |node| names(&check.roles.members_after_forced_takeover(members, node));
        let groups = BTreeSet::from_iter(members.all().map(heirs).filter(|it| !it.is_empty()));
        let callers = check.unknown_callers.iter();
        let details = Details {
            groups: groups.into_iter().collect(),
            standbys: names(&check.roles.standbys_among(members)),
            witnesses: names(&check.roles.witnesses),
            listed: others.into_iter().map(|host| (host.name, host.address)).collect(),
            serves: takeover_state.has_entries(self.settings.names.cluster, status.commit_index)
                && self.lifecycle_status.borrow().service == ServiceState::Open,
            supported_level: Level::NEWEST.0,
            clock_us: clock::wall().0,
            // The retained history goes into quarantine, too, and then is never freed.
            free_bytes: disk.volume.map(|volume| volume.available.saturating_sub(disk.retained)),
            size_bytes: status.snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes)
                + status.usage.since_snapshot.used
                + 2 * Options::DEFAULT.first_segment,
            kind: kind.name().to_owned(),
            sites: check.roles.sites.clone(),
            uploads,
            unknown_callers: callers.map(|(node, peer)| (Id(node.0), peer.clone())).collect(),
        };
        State {
            heirs: heirs(status.id),
            superseded: ids(&check.roles.predecessors()),
            inherited: Inherited::new(),
            mandate: Some(check.roles.mandate.into()),
            last: pair(status.last),
            written_us: check.last_written.0,
            intact: matches!(check.integrity, Integrity::Intact),
            settled: check.is_detached && status.durable == status.last.index,
            takeover_state: takeover_state.into(),
            details,
            status: ClusterStatus { archives: self.archives().all(), ..named },
        }
    }
}
