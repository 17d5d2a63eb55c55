//! The takeover state that a data directory stores, and how an operator's requests change it.

use std::collections::BTreeSet;

use messages::{ClusterId, LogIndex, LogPosition, Mandate, Sites};

use crate::{Lineage, Plan, Upload};

/// The state of takeovers and restores that a data directory stores next to the node's files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TakeoverState {
    /// The latest mandate that the node has been given or has heard of, if its epoch is above 0.
    pub mandate: Mandate,
    /// Set if the node has stopped taking part in its cluster, with the reason.
    pub stop: Option<Stop>,
    /// The node's last move to another cluster. It is kept afterwards, and overrides a pinned id.
    pub succession: Option<Succession>,
    /// The plan that the node has accepted, or by which it has entered its cluster.
    pub plan: Option<Plan>,
    /// The successors of plans that the node has given up without storing any of their entries. It
    /// never accepts these plans again, so a plan that a majority has given up can commit nothing.
    pub withdrawn: BTreeSet<ClusterId>,
    /// The highest epoch of those plans.
    pub withdrawn_epoch: u64,
    /// Pairs of a cluster, and a [predecessor](Lineage::predecessors) that its log may not name.
    pub abandoned: BTreeSet<(ClusterId, ClusterId)>,
    /// The sites, if version 0.5.0 has recorded them here instead of in the log.
    pub unlogged_sites: Sites,
    /// The addresses of hosts that are no members, but may have a directory of this service.
    pub old_hosts: BTreeSet<String>,
    /// The cluster that this standby has agreed to restore. It joins no other.
    pub agreed: Option<ClusterId>,
    /// The node's cluster, if that was restored without asking the other listed hosts, and they
    /// have not answered since. They may have restored clusters of their own.
    pub unconfirmed: Option<ClusterId>,
}

/// Records that a node ignores the other members of its cluster, but keeps its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Stop {
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The cluster that serves instead; `None` while a forced takeover is being prepared.
    pub successor: Option<ClusterId>,
}

/// Records a node's move from one cluster to another.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Succession {
    /// The cluster that the node leaves.
    pub from: ClusterId,
    /// The cluster that the node enters.
    pub to: ClusterId,
    /// Whether the node is a voter in the new cluster, as opposed to a standby.
    pub votes: bool,
    /// How far the move has got.
    pub stage: Stage,
    /// The node's last log position in the old cluster, as long as it may return there.
    pub left_at: Option<LogPosition>,
    /// Addresses of the two clusters, which the node's list may lack.
    pub hosts: Vec<String>,
}

/// How far a node has moved to another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    /// The node has yet to create its directory as an initial voter. No node has run on that
    /// directory.
    Entering,
    /// The node has yet to create its directory, for which it needs the leader.
    Joining,
    /// The node has its directory in the new cluster.
    Settled,
    /// The node will return to its earlier cluster, unless its log has entries once it has stopped.
    Leaving,
    /// The node has yet to take its earlier files out of quarantine.
    Returning,
}

/// A step that an operator asks of a node. Each names the cluster that the node must be in.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the fields are described with their variants")]
#[expect(clippy::large_enum_variant, reason = "a command sends few requests")]
pub enum Request {
    /// Stop following, and accept a plan.
    Prepare(Plan),
    /// Become an initial member of the successor in the accepted plan.
    Enter { from: ClusterId, to: ClusterId },
    /// Join a cluster that has a leader, unless the node's log is newer than `up_to`.
    Join {
        from: ClusterId,
        to: ClusterId,
        votes: bool,
        up_to: Option<LogPosition>,
        hosts: Vec<String>,
    },
    /// Give up the accepted plan, and stay stopped.
    Withdraw { from: ClusterId, to: ClusterId },
    /// Go back to the previous cluster. A node that has entries of `cluster` does so only if
    /// `is_void` says that none was committed, or that the operator has abandoned them.
    Return { cluster: ClusterId, is_void: bool },
    /// Take part in the cluster again, under this mandate.
    Resume { cluster: ClusterId, mandate: Mandate },
    /// Learn a mandate from a node of another cluster of the service, which runs at these addresses.
    Yield { cluster: ClusterId, mandate: Mandate, hosts: Vec<String> },
}

impl Request {
    fn cluster(&self) -> ClusterId {
        match *self {
            Request::Prepare(Plan { from, .. })
            | Request::Enter { from, .. }
            | Request::Join { from, .. }
            | Request::Withdraw { from, .. } => from,
            Request::Return { cluster, .. }
            | Request::Resume { cluster, .. }
            | Request::Yield { cluster, .. } => cluster,
        }
    }
}

/// The state of the node that receives a [`Request`].
#[derive(Clone, Debug)]
pub struct Receiver<'a> {
    /// The node's name.
    pub name: &'a str,
    /// The node's lineage. If the directory is empty, its bootstrap ticket stands for the cluster.
    pub lineage: Lineage,
    /// The node's last log position, or `None` if its directory is empty.
    pub last: Option<LogPosition>,
    /// Whether the node knows a leader.
    pub has_leader: bool,
    /// Whether the node is a witness.
    pub is_witness: bool,
    /// The addresses of the cluster's members.
    pub hosts: Vec<String>,
    /// The hashes of the states that the node has received and verified.
    pub uploads: BTreeSet<u64>,
}

/// What to do with the files of a node that moves to another cluster. Safe to repeat after a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Move {
    /// Quarantine the files, and create a directory in the successor. It begins with the plan's
    /// upload, or else with the state that the node had in the given cluster.
    Found(ClusterId),
    /// Quarantine the files, and create a directory in the successor, with an empty log.
    Enter,
    /// Only quarantine the files.
    Quarantine,
    /// Quarantine the files, and bring back the files that the node had in this cluster.
    Return(ClusterId),
}

impl TakeoverState {
    /// Returns the recorded stop, if it applies to `cluster`.
    pub fn stop_of(&self, cluster: ClusterId) -> Option<Stop> {
        self.stop.filter(|stop| stop.cluster == cluster)
    }

    /// Returns the successor for which the node has stopped taking part in `cluster`.
    pub fn successor_of(&self, cluster: ClusterId) -> Option<ClusterId> {
        self.stop_of(cluster)?.successor
    }

    /// Returns the plan that a node of this cluster has accepted, and not yet carried out.
    pub fn accepted_plan(&self, cluster: ClusterId) -> Option<&Plan> {
        self.plan.as_ref().filter(|plan| plan.from == cluster)
    }

    /// Returns the hosts at both sites. `logged` are the sites in the log of the node's cluster,
    /// which has none if version 0.5.0 created that cluster.
    pub fn sites<'a>(&'a self, cluster: ClusterId, logged: &'a Sites) -> &'a Sites {
        let planned = self.plan.iter().filter(|plan| plan.to == cluster).map(|plan| &plan.sites);
        let mut all = [logged].into_iter().chain(planned);
        all.find(|sites| !sites[0].is_empty()).unwrap_or(&self.unlogged_sites)
    }

    /// Returns the clusters that were abandoned in favour of `cluster`.
    pub fn abandoned_for(&self, cluster: ClusterId) -> impl Iterator<Item = ClusterId> {
        self.abandoned.iter().filter(move |(kept, _)| *kept == cluster).map(|(_, other)| *other)
    }

    /// Returns whether a node of this cluster must ignore the others: it has stopped, or is
    /// leaving.
    pub fn detaches(&self, cluster: ClusterId) -> bool {
        self.stop_of(cluster).is_some() || self.is_moving(cluster)
    }

    /// Returns whether the files of a node of this cluster have yet to
    /// [move](TakeoverState::next_move).
    pub fn is_moving(&self, cluster: ClusterId) -> bool {
        self.succession.as_ref().is_some_and(|it| it.from == cluster || it.is_under_way())
    }

    /// Returns whether a log that ends at `last` holds an entry from a leader of `cluster`. A node
    /// without such an entry has not helped to commit anything there.
    pub fn has_entries(&self, cluster: ClusterId, last: LogIndex) -> bool {
        let plan = self.plan.as_ref().filter(|plan| plan.to == cluster);
        last > plan.map_or(LogIndex(0), Plan::first_index)
    }

    /// Returns the takeover state after a request.
    ///
    /// # Errors
    /// The reason why the request is refused.
    pub fn after_request(
        &self,
        request: Request,
        own: &Receiver,
    ) -> Result<TakeoverState, &'static str> {
        let cluster = own.lineage.cluster;
        if request.cluster() != cluster {
            return Err("this node belongs to another cluster");
        }
        let (mut next, accepted) = (self.clone(), self.accepted_plan(cluster));
        let is_stopped = self.stop_of(cluster).is_some();
        let leave = |to, votes, stage, hosts| match to == cluster {
            true => Err("a cluster cannot succeed itself"),
            false => Ok(Succession { from: cluster, to, votes, stage, left_at: own.last, hosts }),
        };
        match request {
            Request::Prepare(Plan { upload: None, .. }) if own.has_leader && !is_stopped => {
                return Err("this node follows a leader");
            }
            Request::Prepare(plan) => next.accept(plan, own)?,
            Request::Enter { to, .. } => {
                let plan = accepted.filter(|plan| plan.to == to).ok_or(OTHER_PLAN)?;
                let mut succession = leave(to, true, Stage::Entering, own.hosts.clone())?;
                let last = own.last.unwrap_or_default();
                if let Some(upload) = &plan.upload {
                    succession.votes = !plan.sites[1].contains(own.name);
                    succession.left_at = None;
                    next.old_hosts.extend(upload.old_hosts.iter().cloned());
                } else if last > plan.last || (plan.is_founded_by(own.name) && last != plan.last) {
                    return Err("this node's log has changed since the plan was made");
                }
                // The command of version 0.6.0 plans no mandate.
                let known = own.lineage.mandate;
                let following = Mandate { epoch: known.epoch + 1, cluster: to, ..known };
                let mandate = plan.mandate.unwrap_or(following);
                if own.last.is_some() && mandate < known && known.cluster != to {
                    return Err(OTHER_PLAN);
                }
                if plan.upload.is_some() {
                    next.mandate = mandate;
                }
                next.plan = Some(Plan { mandate: Some(mandate), ..plan.clone() });
                (next.succession, next.stop) = (Some(succession), None);
                next.unlogged_sites = Sites::default();
            }
            Request::Join { up_to: Some(up_to), .. } if own.last > Some(up_to) => {
                return Err("this node has writes that the new cluster lacks");
            }
            Request::Join { to, votes, hosts, .. } => {
                next.succession = Some(leave(to, votes, Stage::Joining, hosts)?);
                next.withdraw(cluster);
                (next.stop, next.plan) = (None, None);
            }
            Request::Withdraw { to, .. } if accepted.is_some_and(|plan| plan.to == to) => {
                next.withdraw(cluster);
            }
            Request::Withdraw { .. } => return Err(OTHER_PLAN),
            Request::Return { is_void, .. } => {
                let succession = next.succession.as_mut().filter(|it| it.left_at.is_some());
                succession.ok_or("this node has no earlier files to return to")?.stage =
                    Stage::Leaving;
                if is_void {
                    next.reverse_last_move(None);
                }
            }
            Request::Resume { .. } if accepted.is_some() => {
                return Err("a forced takeover has begun meanwhile");
            }
            Request::Resume { mandate, .. } => {
                if own.lineage.successor().is_some() && mandate <= own.lineage.mandate {
                    return Err("this node has heard of a later choice meanwhile");
                }
                // Version 0.6.0 stops only for a cluster that names it.
                let given_up = self.withdrawn.iter().copied().chain(own.lineage.successor());
                let given_up = given_up.filter(|_| mandate > own.lineage.mandate);
                next.abandoned.extend(given_up.map(|other| (cluster, other)));
                (next.mandate, next.stop) = (mandate.max(own.lineage.mandate), None);
            }
            Request::Yield { mandate, hosts, .. } => {
                next = self.after_notice(&own.lineage, mandate);
                next.old_hosts.extend(hosts);
            }
        }
        Ok(next)
    }

    fn accept(&mut self, plan: Plan, own: &Receiver) -> Result<(), &'static str> {
        let cluster = own.lineage.cluster;
        if !plan.names().contains(own.name) || own.is_witness != plan.is_witness(own.name) {
            return Err("this node has no part in the plan");
        }
        let lacks = |upload: &Upload| !own.is_witness && !own.uploads.contains(&upload.state);
        if plan.upload.as_ref().map_or(own.last.is_none(), lacks) {
            return Err("this node lacks the state for the plan");
        }
        if self.accepted_plan(cluster).is_none_or(|accepted| accepted.to != plan.to) {
            self.withdraw(cluster);
        }
        // Otherwise the successors of an earlier plan and of this one could both serve later.
        if !self.withdrawn.is_subset(&plan.replaces) {
            return Err(OTHER_PLAN);
        }
        // The last plan may be the only record of this cluster's mandate.
        let last = self.plan.as_ref().filter(|last| last.to == cluster);
        self.mandate = self.mandate.max(last.and_then(|last| last.mandate).unwrap_or_default());
        self.stop = self.stop_of(cluster).or(Some(Stop { cluster, successor: None }));
        self.plan = Some(plan);
        Ok(())
    }

    /// Gives up the plan that a node of this cluster has accepted, if there is one.
    pub(crate) fn withdraw(&mut self, cluster: ClusterId) {
        let plan = self.plan.take_if(|plan| plan.from == cluster);
        self.give_up(plan);
    }

    fn give_up(&mut self, plan: Option<Plan>) {
        let Some(plan) = plan else { return };
        self.withdrawn.insert(plan.to);
        self.withdrawn_epoch = self.withdrawn_epoch.max(plan.epoch());
    }

    /// Reverses the last move. The node will be stopped in its earlier cluster.
    fn reverse_last_move(&mut self, successor: Option<ClusterId>) {
        let Some(Succession { from, to, hosts, .. }) = self.succession.take() else { return };
        let plan = self.plan.take().filter(|plan| plan.to == to);
        self.give_up(plan);
        let heard = Some(self.mandate.cluster).filter(|it| self.mandate.epoch > 0 && *it != from);
        self.stop = Some(Stop { cluster: from, successor: heard.or(successor) });
        let (votes, stage, left_at) = (false, Stage::Returning, None);
        self.succession = Some(Succession { from: to, to: from, votes, stage, left_at, hosts });
    }

    /// Returns what a stopped node that [is moving](TakeoverState::is_moving) does with its files,
    /// and its takeover state after that. `last` is the end of its log, and counts only in
    /// [`Stage::Leaving`].
    pub fn next_move(&self, name: &str, last: LogIndex) -> (Option<Move>, TakeoverState) {
        let mut next = self.clone();
        let Some(succession) = &mut next.succession else { return (None, next) };
        let Succession { from, to, stage, .. } = *succession;
        succession.stage = Stage::Settled;
        let work = match stage {
            Stage::Entering => {
                let plan = self.plan.as_ref().filter(|plan| plan.to == to);
                let has_state = plan.is_none_or(|plan| plan.gives_state_to(name));
                Some(if has_state { Move::Found(from) } else { Move::Enter })
            }
            Stage::Joining | Stage::Settled => {
                succession.stage = Stage::Joining;
                Some(Move::Quarantine)
            }
            Stage::Leaving if self.has_entries(to, last) => None,
            Stage::Leaving => {
                next.reverse_last_move(None);
                None
            }
            Stage::Returning => Some(Move::Return(to)),
        };
        (work, next)
    }

    /// Returns the takeover state of a node that has found no leader to join, if it can go back
    /// instead.
    pub fn after_failed_join(&self) -> Option<TakeoverState> {
        let can_return = |it: &&Succession| it.stage == Stage::Joining && it.left_at.is_some();
        let successor = self.succession.as_ref().filter(can_return)?.to;
        let mut next = self.clone();
        next.reverse_last_move(Some(successor));
        Some(next)
    }

    /// Returns the takeover state for a node that creates a directory based on a leader's report.
    /// If that directory replaces one of the same cluster, the node may have stored entries there,
    /// and must never return to its earlier cluster.
    pub fn after_admission(&self) -> TakeoverState {
        let mut next = self.clone();
        if let Some(succession) = &mut next.succession {
            succession.left_at.take_if(|_| succession.stage != Stage::Joining);
            succession.stage = Stage::Settled;
        }
        next
    }
}

impl Succession {
    /// Returns whether the files must move, whichever cluster they belong to now.
    pub fn is_under_way(&self) -> bool {
        matches!(self.stage, Stage::Entering | Stage::Leaving | Stage::Returning)
    }
}

const OTHER_PLAN: &str = "another takeover, restore or cancellation has got there first";
