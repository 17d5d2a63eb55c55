//! A node stops serving when another cluster keeps connecting to it as one of its own members (a
//! *stray call*). That happens if the hosts in an outdated list have lost their disks, or were
//! restored, and have bootstrapped a cluster without the members that joined later. Must never let
//! a leftover host of a leaderless cluster stop a cluster that has served.

use messages::NodeKind;
use states::{Micros, Time};

use super::{Context, InspectedNode, LifecycleSettings, Report, ServiceState, bootstrap};
use crate::transport::StrayCall;

/// How long a starting node listens for stray calls before it serves. Nodes call an absent member
/// at least twice a second.
const LISTEN_PERIOD: Micros = Micros(1_000_000);
/// Time without a call after which the callers count as stopped.
const QUIET_PERIOD: Micros = Micros(3_000_000);
/// Number of election timeouts within which the nodes of a stopping cluster all give up their
/// leader.
const STEP_DOWN_ELECTION_TIMEOUTS: u64 = 3;

/// Whether a node serves, and the kind and text of its most serious problem.
type Assessment = (ServiceState, Option<(&'static str, String)>);

#[derive(Debug)]
pub(super) struct StrayCalls {
    /// Whether stray calls can stop this node: it is an initial member of a cluster that no
    /// operator has vouched for by pinning its id.
    may_yield: bool,
    /// Whether the node listens for calls before it serves. If a peer already serves, that would
    /// only prolong a rolling restart.
    listens: bool,
    /// Whether the cluster has just begun without data, and has not served yet. Even callers
    /// without a leader may then hold all the data that clients expect here.
    is_new_and_empty: bool,
    /// When the node first reported.
    started: Option<Time>,
    /// The calls since the last report.
    unchecked: Vec<StrayCall>,
    /// When the last relevant call arrived.
    last_call: Option<Time>,
    /// When the present series of calls from a cluster with a leader began.
    leader_calls_since: Option<Time>,
    /// Whether the calling cluster is known to serve. Silence then does not end the conflict, or
    /// both clusters would serve during a partition.
    is_conflict_permanent: bool,
}

impl StrayCalls {
    pub fn new(
        settings: &LifecycleSettings,
        found: &InspectedNode,
        has_serving_peer: bool,
    ) -> StrayCalls {
        let may_yield = settings.has_credentials()
            && settings.origin.pinned_cluster().is_none()
            && settings.kind != NodeKind::Witness
            && !found.identity.joined;
        StrayCalls {
            may_yield,
            // No cluster grows from a standalone node.
            listens: !has_serving_peer && !settings.is_standalone,
            is_new_and_empty: found.kind.is_none()
                && !found.is_replacement
                && bootstrap::began_empty(&found.identity),
            started: None,
            unchecked: Vec::new(),
            last_call: None,
            leader_calls_since: None,
            is_conflict_permanent: false,
        }
    }

    pub fn push(&mut self, call: StrayCall) {
        self.unchecked.push(call);
    }

    /// Returns the `given` assessment, restricted if stray calls show that the node must not serve.
    pub fn restrict(&mut self, context: &Context, own: &Report, given: Assessment) -> Assessment {
        let calls = std::mem::take(&mut self.unchecked);
        if !self.may_yield || own.lineage.is_chosen() {
            return given;
        }
        // Within one cluster, a stray call only shows that an address has changed.
        let is_foreign =
            |call: &&StrayCall| own.member(call.from).or(own.member(call.to)).is_none();
        calls.iter().filter(is_foreign).for_each(|call| self.count(context, own, call.is_led));
        if self.last_call.take_if(|last| context.now >= *last + QUIET_PERIOD).is_some() {
            self.leader_calls_since = None;
        }
        let started = *self.started.get_or_insert(context.now);
        match given {
            (ServiceState::Open | ServiceState::Pending, _)
                if self.is_conflict_permanent || self.last_call.is_some() =>
            {
                (ServiceState::OtherCluster, Some(("other-cluster", conflict_warning(own))))
            }
            (ServiceState::Open, problem)
                if self.listens && context.now < started + LISTEN_PERIOD =>
            {
                (ServiceState::Pending, problem)
            }
            (service, problem) => {
                self.is_new_and_empty &= service != ServiceState::Open;
                (service, problem)
            }
        }
    }

    fn count(&mut self, context: &Context, own: &Report, is_led: bool) {
        if is_led || self.is_new_and_empty {
            self.last_call = Some(context.now);
        }
        if is_led {
            let since = *self.leader_calls_since.get_or_insert(context.now);
            let has_lasted = context.now
                >= since + Micros(STEP_DOWN_ELECTION_TIMEOUTS * context.settings.election.0);
            self.is_conflict_permanent |= has_lasted && own.leader.is_some();
        }
    }
}

fn conflict_warning(own: &Report) -> String {
    format!(
        "another cluster counts this address as one of its members, so this node is not serving \
         clients. To return to that cluster, add its members to cluster.members, empty the data \
         directory, and restart this node. To keep this cluster, stop the other one and restart \
         this node, or set cluster.id to {:016x}",
        own.cluster.0
    )
}
