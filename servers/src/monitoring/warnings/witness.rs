//! The problems of a cluster with a witness while a data node is missing: the budget runs out,
//! writes are refused, or they have one copy less.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use messages::{MemberRoles, NodeId, WitnessDiskBudget};
use states::{Micros, Time, quorum};

use super::checks::{LONG_DELAY, MEDIUM_DELAY, SHORT_DELAY, View};
use super::log_suppression::Finding;

/// Kind of the problem of a cluster that refuses writes because its witness's budget is used up.
pub const WITNESS_FULL: &str = "witness-full";

/// What an operator can do about a missing data node.
pub const REMEDIES: &str = "start it, with an empty data directory if its disk is lost; or replace it \
                            with `raft member replace`; or set witness.abandon_after at the witness \
                            to continue without it";

/// Time over which the present rate is measured.
const WINDOW: Micros = Micros(30_000_000);

/// What a node knows of the witness at a poll.
#[derive(Clone, Debug, Default)]
pub struct WitnessFacts {
    /// The roles in this node's log.
    pub roles: Arc<MemberRoles>,
    /// The budget, if this node is the witness or hears it as its leader.
    pub budget: Option<WitnessDiskBudget>,
    /// The configured budget, if this node is the witness and its disk is too small for that.
    pub unattainable_budget: Option<u64>,
    /// The data nodes for which writes wait.
    pub awaited: Vec<NodeId>,
}

/// The use of the witness's budget at the recent polls, since it last fell.
#[derive(Debug, Default)]
pub(super) struct BudgetUsage(VecDeque<(Time, u64)>);

impl BudgetUsage {
    pub fn update(&mut self, now: Time, budget: Option<WitnessDiskBudget>) {
        let used = budget.map(|budget| budget.used);
        self.0.retain(|(at, before)| now < *at + WINDOW && Some(*before) <= used);
        self.0.extend(used.map(|used| (now, used)));
    }

    /// Returns for how many seconds the budget lasts at the present rate, if it is being used.
    fn seconds_left(&self, budget: WitnessDiskBudget) -> Option<u64> {
        let ((from, before), (to, used)) = self.0.front().zip(self.0.back())?;
        let work = u128::from(budget.limit.saturating_sub(*used)) * u128::from((*to - *from).0);
        u64::try_from(work.checked_div(u128::from(used - before))? / 1_000_000).ok()
    }
}

fn names(view: &View<'_>, nodes: impl IntoIterator<Item = NodeId>) -> String {
    Vec::from_iter(nodes.into_iter().map(|node| view.node_name(node))).join(" and ")
}

fn roughly(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Finds a leader whose witness may drop nothing, since too few data nodes are healthy.
pub(super) fn check_budget(view: &View<'_>) -> Vec<Finding> {
    let (WitnessFacts { roles, budget, awaited, .. }, members) =
        (&view.facts.witness, &view.status.membership);
    let Some(budget) = budget.filter(|_| view.led_term().is_some()) else { return Vec::new() };
    if !awaited.is_empty() {
        return vec![Finding {
            led_term: view.led_term(),
            what: "writes have been refused".to_owned(),
            why: format!(
                "the witness's budget is used up, and {} lacks its entries: {REMEDIES}",
                names(view, awaited.iter().copied())
            ),
            over: "writes no longer wait for the witness".to_owned(),
            ..Finding::new(WITNESS_FULL, None, SHORT_DELAY)
        }];
    }
    let is_data_node = |node: &NodeId| !roles.witnesses.contains(node);
    let is_missing = |node: &NodeId| *node != view.status.id && !view.status.is_healthy(*node);
    if !roles.abandoned.is_empty()
        || quorum::is_quorum(members, |node| is_data_node(&node) && !is_missing(&node))
    {
        return Vec::new();
    }
    let missing =
        names(view, members.others(view.status.id).filter(is_data_node).filter(is_missing));
    let lasts = view.consumption.seconds_left(budget).map_or_else(
        || "nothing is being written".to_owned(),
        |seconds| format!("the rest will last {} at the current rate", roughly(seconds)),
    );
    let then = if budget.abandon_after > 0 {
        "writes are stored with one copy fewer"
    } else {
        "writes are refused"
    };
    let [used, limit] = [budget.used, budget.limit].map(|bytes| bytes as f64 / f64::from(1 << 20));
    vec![Finding {
        led_term: view.led_term(),
        what: format!("the witness has been retaining new writes for {missing}"),
        why: format!("it has used {used:.1} of {limit:.1} MiB, and {lasts}; after that, {then}"),
        over: "the witness is no longer retaining writes for a data node".to_owned(),
        ..Finding::new("witness-filling", None, MEDIUM_DELAY)
    }]
}

/// Finds the data nodes that a leader has abandoned.
pub(super) fn check_abandoned_nodes(view: &View<'_>) -> Vec<Finding> {
    let finding = |node: &NodeId| {
        let name = view.node_name(*node);
        Finding {
            what: format!("writes have had one copy less, without {name},"),
            why: "the witness has dropped entries that this data node is missing. Until it has \
                 caught up or is replaced, losing another data node may lose acknowledged writes"
                .to_owned(),
            over: format!("writes are no longer missing a copy because of {name}"),
            ..Finding::new("one-copy", Some(*node), Micros(0))
        }
    };
    view.facts.witness.roles.abandoned.iter().map(finding).collect()
}

/// Finds a witness that cannot become a voter, or should not be one.
pub(super) fn check_placement(view: &View<'_>) -> Vec<Finding> {
    let members = &view.status.membership;
    let joining = members.learners.iter().filter(|it| it.joins && it.replaces.is_empty());
    let voters =
        BTreeSet::from_iter(joining.map(|it| it.node).chain(members.voters.iter().copied()));
    let why = quorum::witness_rule_violation(&voters, |node| {
        view.facts.witness.roles.witnesses.contains(&node)
    });
    let finding = why.filter(|_| view.led_term().is_some()).map(|why| Finding {
        led_term: view.led_term(),
        what: "the set of voters has been unsuitable for a witness".to_owned(),
        why: format!("{why}; correct that with `raft member`"),
        over: "the set of voters is suitable for a witness again".to_owned(),
        ..Finding::new("witness-misplaced", None, LONG_DELAY)
    });
    finding.into_iter().collect()
}

/// Finds a witness whose disk cannot hold its configured budget.
pub(super) fn check_disk_size(view: &View<'_>) -> Vec<Finding> {
    let WitnessFacts { budget, unattainable_budget, .. } = &view.facts.witness;
    let finding = budget.zip(*unattainable_budget).map(|(budget, configured)| Finding {
        what: "this witness has had too little disk space for its budget".to_owned(),
        why: format!(
            "witness.log is {} MiB, but it can keep only {} MiB. Free some space, enlarge the volume, \
             or lower witness.log",
            configured >> 20,
            budget.limit >> 20
        ),
        over: "this witness has enough disk space for its budget again".to_owned(),
        ..Finding::new("witness-disk-small", None, Micros(0))
    });
    finding.into_iter().collect()
}
