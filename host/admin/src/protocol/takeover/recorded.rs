//! The state of a takeover in JSON, for the data directory and for `RAFT.TAKEOVER`. The files of
//! every release must stay readable, so no field changes its meaning.

use std::collections::BTreeSet;

use messages::{ClusterId, Contact, LogIndex, LogPosition, Mandate, NodeId, Sites, Term};
use serde::{Deserialize, Serialize};
use succession::{Plan, Stage, Stop, Succession, TakeoverState, Upload};

use crate::protocol::report;

/// An id in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Id(pub u64);

impl TryFrom<String> for Id {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Id, &'static str> {
        report::id(&text).map(Id).ok_or("expected a hexadecimal id")
    }
}

impl From<Id> for String {
    fn from(id: Id) -> String {
        format!("{:016x}", id.0)
    }
}

impl From<ClusterId> for Id {
    fn from(cluster: ClusterId) -> Id {
        Id(cluster.0)
    }
}

impl From<Id> for ClusterId {
    fn from(id: Id) -> ClusterId {
        ClusterId(id.0)
    }
}

/// A [`Mandate`] in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedMandate {
    epoch: u64,
    cluster: Id,
    service: Id,
}

impl From<Mandate> for RecordedMandate {
    fn from(Mandate { epoch, cluster, service }: Mandate) -> RecordedMandate {
        RecordedMandate { epoch, cluster: cluster.into(), service: service.into() }
    }
}

impl From<RecordedMandate> for Mandate {
    fn from(RecordedMandate { epoch, cluster, service }: RecordedMandate) -> Mandate {
        Mandate { epoch, cluster: cluster.into(), service: service.into() }
    }
}

/// Pairs of a cluster that version 0.6.0 has only copied from the source of a restore, and its
/// successor.
pub(crate) type Inherited = BTreeSet<(Id, Id)>;

/// Returns the `superseded` clusters whose place a cluster has taken itself.
pub(crate) fn predecessors(
    superseded: &BTreeSet<Id>,
    inherited: &Inherited,
) -> BTreeSet<ClusterId> {
    ids(&(superseded - &inherited.iter().map(|(old, _)| *old).collect()))
}

/// Converts a set of ids in either direction.
pub(crate) fn ids<A: Copy, B: From<A> + Ord>(ids: &BTreeSet<A>) -> BTreeSet<B> {
    ids.iter().copied().map(B::from).collect()
}

pub(crate) fn pair(position: LogPosition) -> (u64, u64) {
    (position.term.0, position.index.0)
}

pub(super) fn position((term, index): (u64, u64)) -> LogPosition {
    LogPosition { term: Term(term), index: LogIndex(index) }
}

/// [`TakeoverState`] in JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Recorded {
    #[serde(skip_serializing_if = "Option::is_none")]
    mandate: Option<RecordedMandate>,
    stopped: Option<Id>,
    superseded_by: Option<Id>,
    succession: Option<RecordedSuccession>,
    plan: Option<RecordedPlan>,
    withdrawn: BTreeSet<Id>,
    withdrawn_epoch: u64,
    abandoned: BTreeSet<(Id, Id)>,
    sites: Sites,
    #[serde(skip_serializing_if = "Option::is_none")]
    unconfirmed: Option<Id>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    old_hosts: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    agreed: Option<Id>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct RecordedSuccession {
    from: Id,
    to: Id,
    part: Part,
    hosts: Vec<String>,
    /// Missing in files that version 0.4.0 wrote.
    stage: Option<RecordedStage>,
    left_at: Option<(u64, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Part {
    /// It has yet to create a successor of one voter.
    Founder,
    Voter,
    Standby,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct RecordedStage(#[serde(with = "StageName")] Stage);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Stage", rename_all = "lowercase")]
enum StageName {
    Entering,
    Joining,
    Settled,
    Leaving,
    Returning,
}

/// A [`Plan`] in JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RecordedPlan {
    from: Id,
    to: Id,
    mandate: Option<RecordedMandate>,
    last: (u64, u64),
    voters: Vec<RecordedMember>,
    replaces: BTreeSet<Id>,
    sites: Sites,
    #[serde(skip_serializing_if = "Option::is_none")]
    upload: Option<RecordedUpload>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct RecordedUpload {
    state: Id,
    recovery: bool,
    archive: Option<String>,
    learners: Vec<RecordedMember>,
    witnesses: BTreeSet<String>,
    old_hosts: BTreeSet<String>,
    inherited: Inherited,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct RecordedMember {
    id: Id,
    name: String,
    peer: String,
    address: String,
}

impl From<Plan> for RecordedPlan {
    fn from(plan: Plan) -> RecordedPlan {
        let Plan { from, to, mandate, last, voters, replaces, sites, upload } = plan;
        let member = |Contact { node, name, peer, client }| RecordedMember {
            id: Id(node.0),
            name,
            peer,
            address: client,
        };
        let upload = upload.map(|upload| RecordedUpload {
            state: Id(upload.state),
            recovery: upload.is_recovery,
            archive: upload.archive,
            learners: upload.learners.into_iter().map(member).collect(),
            witnesses: upload.witnesses,
            old_hosts: upload.old_hosts,
            inherited: Inherited::new(),
        });
        let (from, to, last) = (from.into(), to.into(), pair(last));
        let (voters, replaces) = (voters.into_iter().map(member).collect(), ids(&replaces));
        RecordedPlan {
            from,
            to,
            mandate: mandate.map(Into::into),
            last,
            voters,
            replaces,
            sites,
            upload,
        }
    }
}

impl From<RecordedPlan> for Plan {
    fn from(recorded: RecordedPlan) -> Plan {
        let RecordedPlan { from, to, mandate, last, voters, replaces, sites, upload } = recorded;
        let inherited = upload.as_ref().map(|it| it.inherited.clone()).unwrap_or_default();
        let replaces = predecessors(&replaces, &inherited);
        let member = |RecordedMember { id, name, peer, address }| Contact {
            node: NodeId(id.0),
            name,
            peer,
            client: address,
        };
        let upload = upload.map(|upload| Upload {
            state: upload.state.0,
            is_recovery: upload.recovery,
            archive: upload.archive,
            learners: upload.learners.into_iter().map(member).collect(),
            witnesses: upload.witnesses,
            old_hosts: upload.old_hosts,
        });
        let (from, to, last) = (from.into(), to.into(), position(last));
        let (voters, mandate) = (voters.into_iter().map(member).collect(), mandate.map(Into::into));
        Plan { from, to, mandate, last, voters, replaces, sites, upload }
    }
}

impl From<TakeoverState> for Recorded {
    fn from(takeover_state: TakeoverState) -> Recorded {
        let TakeoverState {
            stop, succession, plan, withdrawn, abandoned, unconfirmed, agreed, ..
        } = takeover_state;
        let succession = succession.map(|it| RecordedSuccession {
            from: it.from.into(),
            to: it.to.into(),
            part: match (it.stage, it.votes) {
                (Stage::Entering, _) if plan.is_none() => Part::Founder,
                (_, true) => Part::Voter,
                (_, false) => Part::Standby,
            },
            hosts: it.hosts,
            stage: Some(RecordedStage(it.stage)),
            left_at: it.left_at.map(pair),
        });
        Recorded {
            mandate: Some(takeover_state.mandate).filter(|it| it.epoch > 0).map(Into::into),
            withdrawn_epoch: takeover_state.withdrawn_epoch,
            stopped: stop.map(|stop| stop.cluster.into()),
            superseded_by: stop.and_then(|stop| stop.successor).map(Id::from),
            succession,
            plan: plan.map(RecordedPlan::from),
            withdrawn: ids(&withdrawn),
            abandoned: abandoned.into_iter().map(|(kept, it)| (kept.into(), it.into())).collect(),
            sites: takeover_state.unlogged_sites,
            unconfirmed: unconfirmed.map(Id::from),
            old_hosts: takeover_state.old_hosts,
            agreed: agreed.map(Id::from),
        }
    }
}

impl From<Recorded> for TakeoverState {
    fn from(recorded: Recorded) -> TakeoverState {
        let successor = recorded.superseded_by.map(ClusterId::from);
        let succession = recorded.succession.map(|it| Succession {
            from: it.from.into(),
            to: it.to.into(),
            votes: it.part != Part::Standby,
            stage: match (it.stage, it.part) {
                (Some(RecordedStage(stage)), _) => stage,
                (None, Part::Founder) => Stage::Entering,
                (None, Part::Voter | Part::Standby) => Stage::Settled,
            },
            left_at: it.left_at.map(position),
            hosts: it.hosts,
        });
        let abandoned = recorded.abandoned.into_iter();
        TakeoverState {
            mandate: recorded.mandate.map(Into::into).unwrap_or_default(),
            withdrawn_epoch: recorded.withdrawn_epoch,
            stop: recorded.stopped.map(|id| Stop { cluster: id.into(), successor }),
            succession,
            plan: recorded.plan.map(Plan::from),
            withdrawn: ids(&recorded.withdrawn),
            abandoned: abandoned.map(|(kept, other)| (kept.into(), other.into())).collect(),
            unlogged_sites: recorded.sites,
            old_hosts: recorded.old_hosts,
            agreed: recorded.agreed.map(ClusterId::from),
            unconfirmed: recorded.unconfirmed.map(ClusterId::from),
        }
    }
}

impl Recorded {
    /// Returns whether version 0.4.0 has recorded a move, and so not how far that has got.
    pub fn lacks_stage(&self) -> bool {
        self.succession.as_ref().is_some_and(|it| it.stage.is_none())
    }
}
