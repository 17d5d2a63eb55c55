//! The decisions of `raft takeover`, `raft restore --cluster` and `raft recover`: from what the
//! nodes report to the next [`Step`]. All progress is stored at the nodes, so a command can be
//! repeated wherever an earlier one has stopped.

mod force;
mod liveness;
mod rejoin;
mod replace;
mod roles;
mod undo;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, Contact, LogPosition, NodeId, NodeKind, Sites};
use states::WallTime;

use self::view::View;
use crate::{Lineage, Plan, Request, TakeoverState};

/// Maximum number of plans that one command makes. A second one is needed if a log advances before
/// its node has stopped.
const MAX_PLANS: usize = 3;

/// What the operator wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Goal {
    /// The standbys start a new cluster.
    Force,
    /// The standbys follow again, after an unfinished forced takeover.
    Cancel,
    /// The nodes of replaced clusters join the one that serves.
    Rejoin,
    /// A superseded cluster serves again.
    Resume,
    /// All hosts start a new cluster from a [`HeldState`].
    Restore,
    /// All hosts start a new cluster from the newest log among them.
    Recover,
}

impl Goal {
    /// Returns whether all hosts take part, and are sent the state.
    pub fn replaces_all(self) -> bool {
        matches!(self, Goal::Restore | Goal::Recover)
    }
}

/// A state that the command holds, and can send to the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct HeldState {
    /// The hash that identifies the state.
    pub state: u64,
    /// The size of the state, in bytes.
    pub size: u64,
    /// The [capacity](Host::capacity) that a node needs for the state, in bytes.
    pub needed_capacity: u64,
    /// The place to which its cluster was archived, if that is known.
    pub archive: Option<String>,
    /// The cluster that the state comes from.
    pub cluster: ClusterId,
    /// The position of the last entry that the state includes.
    pub last: LogPosition,
    /// The hosts at the voting site and at the other site, as recorded in the state.
    pub sites: Sites,
    /// For a recovery, the cluster and the last entry of the newest log that was read.
    pub read_at: Option<(ClusterId, LogPosition)>,
    /// For `--supersede`, the lineage of the cluster to stop.
    pub superseded: Option<Lineage>,
    /// The addresses of that cluster's nodes.
    pub old_hosts: BTreeSet<String>,
}

/// The role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// A data node that votes.
    Voter,
    /// A standby.
    Standby,
    /// A witness or a plain learner, which belongs to neither site.
    Other,
}

/// The status that one node has reported to the command.
#[derive(Clone, Debug, Default)]
pub struct Host {
    /// The node's name and addresses.
    pub contact: Contact,
    /// The node's id in its cluster, unless it is empty or was removed.
    pub id: Option<NodeId>,
    /// The nodes of its cluster that it hears, but that its log does not name, with their addresses
    /// for peers.
    pub unknown_callers: BTreeMap<NodeId, String>,
    /// The configured kind of node.
    pub kind: NodeKind,
    /// Whether the node's data directory is empty.
    pub is_empty: bool,
    /// The node's cluster, or its bootstrap ticket if the directory is empty.
    pub cluster: ClusterId,
    /// The hosts at both sites, as far as its cluster has recorded them.
    pub sites: Sites,
    /// The hashes of the states that the node has been sent, or `None` if it cannot accept uploads.
    pub uploads: Option<BTreeSet<u64>>,
    /// The node's lineage. An empty node's is of no service.
    pub lineage: Lineage,
    /// The position of the node's last log entry.
    pub last: LogPosition,
    /// The takeover state that is stored in the node's data directory.
    pub takeover_state: TakeoverState,
    /// The members and their roles, according to the node's log.
    pub members: BTreeMap<String, Role>,
    /// The members' addresses. For an empty directory, the addresses of the listed hosts.
    pub addresses: Vec<String>,
    /// The [groups](messages::MemberRoles::members_after_forced_takeover) that may take over,
    /// according to the node's log.
    pub groups: Vec<BTreeSet<String>>,
    /// The names in the node's configured member list.
    pub listed: BTreeSet<String>,
    /// The name of the leader, if the node knows one.
    pub leader: Option<String>,
    /// Whether the node leads a healthy majority, and the voters are not changing.
    pub serves: bool,
    /// Whether the node's data has failed no check.
    pub is_intact: bool,
    /// Whether the node has stopped following, and its whole log is durable.
    pub is_settled: bool,
    /// Whether the node's version is too old to support plans, or the cluster's level.
    pub is_outdated: bool,
    /// Whether the node's version is too old to store a mandate.
    pub lacks_mandates: bool,
    /// Microseconds by which the node's clock is ahead of the command's.
    pub clock_ahead: i64,
    /// The free space on the node's disk, in bytes.
    pub free: Option<u64>,
    /// The amount of data that fits into the node's memory, in bytes.
    pub capacity: Option<u64>,
    /// The space that a copy of the node's data may need, in bytes.
    pub size: u64,
}

impl Host {
    /// Returns the node's name.
    pub fn name(&self) -> &str {
        &self.contact.name
    }

    fn role(&self) -> Option<Role> {
        self.members.get(self.name()).copied()
    }

    fn with_role(&self, role: Role) -> BTreeSet<String> {
        self.members.iter().filter(|(_, its)| **its == role).map(|(name, _)| name.clone()).collect()
    }

    fn has_entries(&self) -> bool {
        self.takeover_state.has_entries(self.cluster, self.last.index)
    }

    fn has_log(&self) -> bool {
        self.last != LogPosition::ZERO
    }

    fn has_accepted(&self, plan: &Plan) -> bool {
        self.takeover_state
            .accepted_plan(self.cluster)
            .is_some_and(|accepted| accepted.to == plan.to)
    }

    /// Returns whether the node has accepted this plan, with at least its epoch.
    fn is_prepared_for(&self, plan: &Plan) -> bool {
        let accepted = self.takeover_state.accepted_plan(self.cluster);
        accepted.is_some_and(|it| {
            it.to == plan.to && (it.epoch() >= plan.epoch() || self.lacks_mandates)
        })
    }

    fn is_moving(&self) -> bool {
        match self.is_empty {
            true => self.takeover_state.succession.as_ref().is_some_and(|it| it.is_under_way()),
            false => self.takeover_state.is_moving(self.cluster),
        }
    }

    fn is_stopped(&self) -> bool {
        self.takeover_state.stop_of(self.cluster).is_some()
    }

    fn stopped_for(&self) -> Option<ClusterId> {
        self.takeover_state.successor_of(self.cluster)
    }

    /// Returns the cluster that the node has left, if it can return there.
    fn came_from(&self) -> Option<ClusterId> {
        self.takeover_state.succession.as_ref().filter(|it| it.left_at.is_some()).map(|it| it.from)
    }
}

/// What a command does next.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Send these requests to the named nodes, in order, and stop at the first that fails.
    Order(Vec<(String, Request)>),
    /// Read the state, and [provide](Command::set_source) it. A recovery replays the files of the
    /// named nodes. A restore reads its source, and asks them for the current users.
    Read(Vec<String>),
    /// Send the state of this plan to the named nodes, which verify it.
    Upload(Box<Plan>, Vec<String>),
    /// Wait until the described event has happened.
    Wait(String),
    /// A required node does not answer, but may be starting. The text says what else to do.
    Unanswered(String),
    /// The command cannot continue with the nodes that answer. The text says what the operator can
    /// do.
    Blocked(String),
    /// The command has finished, with the described result.
    Done(String),
}

/// One run of a command.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Command {
    goal: Goal,
    /// The node at which the operator has pointed the command.
    at: String,
    without: BTreeSet<String>,
    /// The cluster that is replaced or kept, or for [`Goal::Rejoin`] joined.
    cluster: ClusterId,
    /// The lowest epoch for a choice that replaces absent hosts: the time at which the command began,
    /// unless a node knew a later epoch then.
    forced_epoch: u64,
    /// The nodes that have been sent a request. They do not answer while they move their files.
    requested_nodes: BTreeSet<String>,
    /// The successors that this command has planned. For `--cancel` and `--resume`, the successors
    /// that may be abandoned.
    successors: BTreeSet<ClusterId>,
    /// The successor that this command has planned most recently.
    planned: Option<ClusterId>,
    source: Option<HeldState>,
    /// The hosts that run, but do not tell their state, with the reasons.
    unreadable: BTreeMap<String, String>,
    /// Whether a recovery keeps only a part of the log.
    is_partial: bool,
}

impl Command {
    /// Finds out which cluster the operator means. The first host is the one that was named, and
    /// some others may be [unreadable](Command::set_unreadable). `now` is the command's clock.
    ///
    /// # Errors
    /// If there is no such cluster, or an unknown node is left out.
    pub fn new(
        goal: Goal,
        without: BTreeSet<String>,
        hosts: &[Host],
        unreadable: BTreeMap<String, String>,
        now: WallTime,
    ) -> Result<Command, String> {
        let reasons = String::from_iter(unreadable.values().map(|why| format!(". {why}")));
        let replaces_all = goal.replaces_all();
        let first = hosts.iter().find(|host| replaces_all || !host.is_empty);
        let first = first.ok_or_else(|| {
            format!("no node that answers has any data; see docs/disasters.md{reasons}")
        })?;
        let known = hosts.iter().flat_map(|host| {
            let planned = host.takeover_state.plan.iter().flat_map(|plan| &plan.sites);
            let sites = planned.chain(&host.sites).flatten();
            host.members.keys().chain(&host.listed).chain(sites)
        });
        let known = BTreeSet::from_iter(known.chain(unreadable.keys()).cloned());
        if let Some(unknown) = without.difference(&known).next() {
            return Err(format!(
                "--without {unknown}: there is no such node; the names are {}",
                join_names(&known)
            ));
        }
        let (at, requested_nodes) = (first.name().to_owned(), BTreeSet::new());
        let planned = hosts.iter().filter_map(|host| Some(host.takeover_state.plan.as_ref()?.to));
        let found = planned.chain(hosts.iter().map(|host| host.cluster));
        let successors = found.filter(|_| goal != Goal::Force && !replaces_all).collect();
        let (cluster, planned, source) = (first.cluster, None, None);
        let ahead = agreed_clock(hosts.iter().map(|host| host.clock_ahead).chain([0]));
        let later = hosts.iter().map(|host| host.lineage.mandate.epoch.saturating_add(1));
        let mut command = Command {
            goal,
            at,
            without,
            cluster,
            forced_epoch: later.fold(now.0.saturating_add_signed(ahead), u64::max),
            requested_nodes,
            successors,
            planned,
            source,
            unreadable,
            is_partial: false,
        };
        let hosts = &Vec::from_iter(hosts.iter().filter(|host| !host.is_empty).cloned());
        command.cluster = match goal {
            Goal::Restore | Goal::Recover => cluster,
            Goal::Rejoin => rejoin::target(hosts).map_err(|why| why + &reasons)?,
            Goal::Force | Goal::Cancel | Goal::Resume => command.old_cluster(first, hosts),
        };
        Ok(command)
    }

    /// Returns the cluster that is replaced, kept or joined.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns what the operator wants.
    pub fn goal(&self) -> Goal {
        self.goal
    }

    /// Returns the successor that this command has planned last.
    pub fn planned(&self) -> Option<ClusterId> {
        self.planned
    }

    /// Sets the result of [`Step::Read`].
    pub fn set_source(&mut self, source: HeldState) {
        self.source = Some(source);
    }

    /// Sets the hosts that accept connections but do not tell their state, by name, with the reasons.
    pub fn set_unreadable(&mut self, hosts: BTreeMap<String, String>) {
        self.unreadable = hosts;
    }

    /// Notes that the recovery keeps only a part of the log, so that no earlier one can stand for it.
    pub fn set_partial(&mut self) {
        self.is_partial = true;
    }

    /// Returns the next step, given the nodes' current reports.
    pub fn next(&mut self, hosts: &[Host]) -> Step {
        if let Some(moving) = hosts.iter().find(|host| host.is_moving()) {
            return Step::Wait(format!("node {} has moved its files", moving.name()));
        }
        let (empty, hosts): (Vec<_>, Vec<_>) = hosts.iter().cloned().partition(|it| it.is_empty);
        let view = View { command: self, hosts: &hosts, empty: &empty };
        if let Some(why) = view.unreadable_host().or_else(|| view.unknown_caller()) {
            return Step::Unanswered(why);
        }
        let step = match self.goal {
            Goal::Force => view.force(),
            Goal::Rejoin => view.rejoin(),
            Goal::Cancel | Goal::Resume => view.undo(),
            Goal::Restore | Goal::Recover => view.replace(),
        };
        let step = step.unwrap_or_else(Step::Blocked);
        if let Step::Order(orders) = &step {
            if orders.iter().any(|(_, request)| self.conflicts_with_another_command(request)) {
                let why = "another takeover or restore is already running. Wait for it to finish, \
                     then check `raft status`";
                return Step::Blocked(why.to_owned());
            }
            self.requested_nodes.extend(orders.iter().map(|(name, _)| name.clone()));
        }
        step
    }

    /// Returns whether a request suggests that two commands undo each other's steps.
    fn conflicts_with_another_command(&mut self, request: &Request) -> bool {
        match (self.goal, request) {
            (_, Request::Prepare(plan)) => {
                self.planned = Some(plan.to);
                self.successors.insert(plan.to);
                self.successors.len() > MAX_PLANS
            }
            (
                Goal::Cancel | Goal::Resume,
                Request::Withdraw { to, .. } | Request::Return { cluster: to, .. },
            ) => !self.successors.contains(to),
            _ => false,
        }
    }

    /// Returns the cluster that the operator means. For a node that has moved, this is its earlier
    /// cluster, until its current cluster has standbys or is given up in turn.
    fn old_cluster(&self, first: &Host, hosts: &[Host]) -> ClusterId {
        let own = first.cluster;
        let Some(earlier) = first.takeover_state.succession.as_ref().map(|it| it.from) else {
            return own;
        };
        if !first.has_entries() && first.came_from().is_some() {
            return earlier;
        }
        let as_old = Command { cluster: earlier, ..self.clone() };
        let view = View { command: &as_old, hosts, empty: &[] };
        if first.came_from().is_some() && view.may_discard_entries(first) {
            let is_resumed = self.goal == Goal::Resume && first.stopped_for().is_some();
            return if is_resumed { own } else { earlier };
        }
        let is_current = first.lineage.predecessors.contains(&earlier)
            && first.groups.is_empty()
            && !first.is_stopped()
            && !hosts.iter().any(|host| host.lineage.replaces(&first.lineage));
        let is_given_up = match self.goal {
            Goal::Resume => view.old_cluster_hosts().next().is_none(),
            goal => goal == Goal::Force && view.is_left_without_majority(first),
        };
        if is_current && !is_given_up { earlier } else { own }
    }
}

/// Returns the time that a majority of these clocks have reached. A new leader advances the
/// cluster's time no further than that.
pub fn agreed_clock(clocks: impl IntoIterator<Item = i64>) -> i64 {
    let mut clocks = Vec::from_iter(clocks);
    clocks.sort_unstable();
    clocks.get(clocks.len().saturating_sub(1) / 2).copied().unwrap_or_default()
}

/// Checks that a node whose memory allows `capacity` bytes of data can run a state. One that runs
/// out of memory after a restore can neither serve nor go back.
///
/// # Errors
/// If the state needs more. The text calls the node `node`.
pub fn check_memory(node: &str, capacity: u64, needed: u64) -> Result<(), String> {
    if capacity >= needed {
        return Ok(());
    }
    Err(format!(
        "the memory of {node} allows only {} MiB of data, and it needs room for {} MiB. Give it \
         more memory",
        capacity >> 20,
        needed.div_ceil(1 << 20)
    ))
}

pub(crate) fn join_names<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(names.into_iter().map(String::as_str)).join(", ")
}

fn request_step(orders: impl IntoIterator<Item = (String, Request)>) -> Option<Step> {
    Some(Vec::from_iter(orders)).filter(|orders| !orders.is_empty()).map(Step::Order)
}
