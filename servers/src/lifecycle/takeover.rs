//! Forced takeover. The standbys stop following, and all accept one [`Plan`]. The standby with the
//! newest log then *founds* the successor cluster with its state, and the others enter it as voters
//! with empty logs. So Raft itself lets the successor serve only once most of them have the data. A
//! node of the old cluster stops when it finds the successor.
//!
//! A restore of a whole cluster and a recovery follow the same steps, except that every data node
//! is first sent the state, and all hosts take part.
//!
//! All decisions are pure functions, so that they can be model-checked: a node's decisions are
//! methods of [`TakeoverState`], and those of `raft takeover` are in [`command`]. This file
//! connects a node's decisions to the lifecycle. Must never act on a step before it is durable in
//! the takeover state.

pub mod command;
mod old_hosts;
mod peer_reports;
mod plan;
mod takeover_state;

use std::collections::BTreeSet;

use messages::{ClusterId, Contact, Level, LogIndex, LogPosition, NodeId, NodeKind, Supersession};
use states::Micros;

pub use self::peer_reports::RunningNodeFacts;
pub(super) use self::peer_reports::supersedes;
pub use self::plan::{Plan, Upload};
pub use self::takeover_state::{Move, Receiver, Request, Stage, Stop, Succession, TakeoverState};
use super::probe_round::ProbeRound;
use super::{
    Action, Context, CreateParameters, HostAnswer, Lifecycle, Lineage, Origin, Phase, Report,
};
pub use crate::group::health::report::TakeoverSummary as Summary;
use crate::os::log::Level::Warn;

/// If a member has been silent this long, its host may run a successor. Members report once a
/// second.
pub(super) const SUSPICIOUS_SILENCE: Micros = Micros(1_500_000);

/// The node that gets a request, as its driver sees it.
#[derive(Clone, Copy, Debug)]
pub enum RequestTarget<'a> {
    /// The node is running, and has this report and last log position.
    Running(&'a Report, LogPosition),
    /// The node is waiting with an empty directory, and offers this ticket.
    Empty(NodeId),
}

impl Lifecycle {
    /// Handles a takeover request. `uploads` identifies the states that the node has been sent. The
    /// first returned action makes the request durable.
    ///
    /// # Errors
    /// The reason why the request is refused.
    pub fn request(
        &mut self,
        request: Request,
        request_target: RequestTarget,
        uploads: BTreeSet<u64>,
    ) -> Result<Vec<Action>, &'static str> {
        let settings = &self.context.settings;
        let (cluster, own, last) = match (request_target, &self.phase) {
            (RequestTarget::Running(own, last), _) => (own.cluster, Some(own), Some(last)),
            (RequestTarget::Empty(ticket), Phase::EmptyDirectory(_)) => {
                (ClusterId(ticket.0), None, None)
            }
            (RequestTarget::Empty(_), _) => return Err("this node is starting"),
        };
        let receiver = Receiver {
            name: &settings.name,
            cluster,
            last,
            has_leader: own.is_some_and(|own| own.leader.is_some()),
            is_witness: settings.kind == NodeKind::Witness,
            hosts: own.map(addresses).unwrap_or_default(),
            uploads,
        };
        let takeover_state = settings.takeover_state.after_request(request, &receiver)?;
        self.context.actions.push(Action::Mark(takeover_state.clone()));
        self.context.settings.takeover_state = takeover_state;
        if self.context.settings.takeover_state.is_moving(cluster) {
            self.context.adopt_succession();
            let phase = self.context.request_directory_change_and_reinspect(Action::Stop);
            self.enter_phase(phase);
        } else if let (Phase::Running(running), Some(own)) = (&mut self.phase, own) {
            running.publish(&mut self.context, own);
        }
        Ok(std::mem::take(&mut self.context.actions))
    }
}

fn addresses(report: &Report) -> Vec<String> {
    report.members.iter().map(|member| member.client.clone()).filter(|it| !it.is_empty()).collect()
}

fn neighbour(report: &Report, has_leader: bool) -> RunningNodeFacts<'_> {
    let Report { cluster, superseded, inherited, voters, takeover: summary, .. } = report;
    RunningNodeFacts {
        cluster: *cluster,
        superseded,
        inherited,
        voters: voters.len(),
        has_leader,
        summary,
    }
}

impl Context {
    pub(super) fn set_takeover_state(&mut self, takeover_state: TakeoverState) {
        if takeover_state != self.settings.takeover_state {
            self.settings.takeover_state = takeover_state.clone();
            self.actions.push(Action::Mark(takeover_state));
        }
    }

    /// Lets a recorded move to another cluster override the configuration, and forgets what was
    /// known about the old cluster.
    pub(super) fn adopt_succession(&mut self) {
        let Some(Succession { to, votes, .. }) = self.settings.takeover_state.succession else {
            return;
        };
        self.settings.origin = Origin::Bootstrap(Some(to));
        self.settings.kind = match self.settings.kind {
            NodeKind::Witness => NodeKind::Witness,
            NodeKind::Data | NodeKind::Standby if votes => NodeKind::Data,
            NodeKind::Data | NodeKind::Standby => NodeKind::Standby,
        };
        (self.cluster, self.awaited_membership_commit) = (Some(to), None);
        (self.was_member, self.has_disputed_data) = (false, false);
    }

    /// Continues a move to another cluster for a directory whose log ends at `last`.
    pub(super) fn continue_succession(&mut self, last: LogIndex) -> Phase {
        let (work, takeover_state) =
            self.settings.takeover_state.next_move(&self.settings.name, last);
        match work {
            None => {}
            Some(Move::Found(from, identity)) => self.actions.push(Action::Found(from, identity)),
            Some(Move::Enter(identity)) => {
                let creation =
                    CreateParameters { identity, level: Level::OLDEST_SERVED, replaces: None };
                self.actions.extend([Action::Quarantine, Action::Create(creation)]);
            }
            Some(Move::Quarantine) => self.actions.push(Action::Quarantine),
            Some(Move::Return(cluster)) => self.actions.push(Action::Return(cluster)),
        }
        self.set_takeover_state(takeover_state);
        self.adopt_succession();
        self.actions.push(Action::Inspect);
        Phase::InspectingDirectory
    }

    /// Updates the takeover state when an empty node is about to create its directory, or a joining
    /// node has created it.
    pub(super) fn record_admission(&mut self, has_directory: bool) {
        let is_joining =
            self.settings.takeover_state.succession.as_ref().map(|it| it.stage == Stage::Joining);
        if is_joining == Some(has_directory) {
            self.set_takeover_state(self.settings.takeover_state.after_admission());
        }
    }

    /// Lets an empty node go back to its quarantined files, if it was told to join a cluster that
    /// has had no leader for a while.
    pub(super) fn give_up_joining(&mut self, round: &ProbeRound) -> Option<Phase> {
        if round.leader().is_some() {
            self.successor_leaderless_since = self.now;
        }
        let is_late = self.now >= self.successor_leaderless_since + self.startup_give_up_timeout();
        let takeover_state =
            self.settings.takeover_state.after_failed_join().filter(|_| is_late)?;
        let text = "the cluster that this node was to join has no leader, so the node is switching \
             back to its earlier files";
        self.actions.push(Action::Log(Warn, text.to_owned()));
        self.set_takeover_state(takeover_state);
        self.adopt_succession();
        self.actions.push(Action::Inspect);
        Some(Phase::InspectingDirectory)
    }

    /// Returns the initial members of `cluster`, if this node holds the plan that created it.
    pub(super) fn planned_members(&self, cluster: ClusterId) -> Vec<Contact> {
        let plan = self.settings.takeover_state.plan.as_ref().filter(|plan| plan.to == cluster);
        plan.into_iter().flat_map(Plan::members).cloned().collect()
    }

    /// Returns whether an operator has made this node's cluster take the place of another.
    pub(super) fn is_successor(own: &Report) -> bool {
        !Supersession::not_inherited(&own.superseded, &own.inherited).is_empty()
    }

    /// Records superseded clusters that the cluster which is being restored inherits.
    pub(super) fn inherit(&mut self, inherited: &BTreeSet<Supersession>) {
        let mut takeover_state = self.settings.takeover_state.clone();
        takeover_state.inherited.extend(inherited);
        self.set_takeover_state(takeover_state);
    }

    /// Returns whether this node must look for a successor before it serves, since a standby may
    /// have taken over.
    pub(super) fn expects_successor(&self, own: &Report) -> bool {
        self.settings.has_credentials() && !(own.standbys.is_empty() && own.heirs.is_empty())
    }

    /// Returns whether a round before the start has found a cluster that may stop this one.
    pub(super) fn may_be_replaced(&self, cluster: ClusterId, round: &ProbeRound) -> bool {
        let left = self.settings.takeover_state.succession.as_ref().map(|it| it.from);
        let abandoned = self.settings.takeover_state.abandoned_for(cluster).collect();
        round.answers().any(|answer| {
            let HostAnswer::Report(its) = answer else { return false };
            let may_be_rival = left.is_some_and(|left| its.superseded.contains(&left));
            supersedes(&its.superseded, &its.inherited, cluster, &abandoned)
                || (its.cluster != cluster
                    && (may_be_rival || its.takeover.abandoned.contains(&cluster)))
        })
    }

    /// Asks the silent members that may have taken over by force, or `all` silent members.
    pub(super) fn ask_for_successor(&mut self, own: &Report, all: bool) {
        if !self.settings.has_credentials() {
            return;
        }
        for member in &own.members {
            let is_wanted = all || !own.heirs.is_empty() || own.standbys.contains(&member.node);
            if is_wanted && !own.has_heard(member.node, SUSPICIOUS_SILENCE) {
                self.ask(member.client.clone());
                // An address change in the successor is not in this cluster's log, but may be in
                // the list.
                let listed = self.settings.others.iter().find(|host| host.name == member.name);
                if let Some(host) = listed {
                    self.ask(host.address.clone());
                }
            }
        }
    }

    /// Updates the takeover state from what the other nodes of this cluster report about takeovers.
    pub(super) fn learn_from_peers(&mut self, cluster: ClusterId, round: &ProbeRound) {
        if self.settings.has_secret {
            let peers = round.reports().map(|report| &report.takeover);
            self.set_takeover_state(self.settings.takeover_state.after_peers(cluster, peers));
        }
    }

    /// Stops this node if another cluster has taken the place of its own. With a secret, all
    /// answers come from hosts that have proved it.
    pub(super) fn yield_to_successor(
        &mut self,
        own: &Report,
        round: &ProbeRound,
        has_served: bool,
    ) {
        if !self.settings.has_secret {
            return;
        }
        let others = Vec::from_iter(round.answers().filter_map(|answer| match answer {
            HostAnswer::Report(its) => Some(neighbour(its, its.leader.is_some())),
            _ => None,
        }));
        let own = neighbour(own, has_served && own.leader.is_some());
        self.set_takeover_state(self.settings.takeover_state.after_round(own, &others));
    }

    /// Stops this node if a host with other credentials has proved that it runs a successor.
    pub(super) fn yield_to_proof(&mut self, own: &Report, round: &ProbeRound) {
        for answer in round.answers() {
            if let HostAnswer::Successor(successor) = answer {
                self.set_takeover_state(
                    self.settings.takeover_state.after_proof(own.cluster, *successor),
                );
            }
        }
    }

    /// Returns what this node must be able to prove. It announces its cluster only when its report
    /// would stop the superseded ones, too.
    pub(super) fn lineage(&self, own: &Report) -> Option<Lineage> {
        let summary = self.settings.takeover_state.summary(own.cluster, own.last);
        // An old node can recognize an undone takeover only by its successor. A notice has room for
        // one, so if there were several, this cluster stands for them.
        let successor =
            |old| match Vec::from_iter(own.inherited.iter().filter(|it| it.old == old))[..] {
                [only] => only.successor,
                _ => own.cluster,
            };
        let announced =
            own.superseded.iter().filter(|_| !summary.is_tentative && !summary.is_superseded);
        let superseded = announced.map(|old| (*old, successor(*old))).collect();
        (self.expects_successor(own) || !own.superseded.is_empty())
            .then_some(Lineage { cluster: own.cluster, superseded })
    }

    /// Returns the kind and text of the warning for a node that is stopped, or whose successor does
    /// not serve yet. The text names the step that the takeover has reached, and the next one.
    pub(super) fn takeover_warning(&self, own: &Report) -> Option<(&'static str, String)> {
        let takeover_state = &self.settings.takeover_state;
        let text = match takeover_state.stop_of(own.cluster) {
            Some(Stop { successor: Some(successor), .. }) => {
                let next = match own.witnesses.contains(&own.node) {
                    true => "a start with an empty data directory",
                    false => "`raft takeover --rejoin`",
                };
                let text = format!(
                    "cluster {:016x} has superseded this one, so this node has stopped, and keeps \
                     its files. Next, {next} makes it a member there; see docs/sites.md",
                    successor.0
                );
                return Some(("superseded", text));
            }
            Some(_)
                if let Some(plan) =
                    takeover_state.accepted_plan(own.cluster).filter(|it| it.upload.is_some()) =>
            {
                let command = if plan.continues_log() { "recover" } else { "restore --cluster" };
                format!(
                    "this node has stopped following for `raft {command}`. If that is no longer \
                     running, repeat it, or use `raft takeover --cancel`"
                )
            }
            Some(_) => "forced takeover, step 1 of 3: this node has stopped following. Next, \
                        finish with `raft takeover --force`, or use `raft takeover --cancel`"
                .to_owned(),
            None => {
                let plan = takeover_state.plan.as_ref().filter(|plan| plan.to == own.cluster);
                let plan = plan.filter(|plan| own.last <= plan.first_index())?;
                let (step, command) = match plan.upload {
                    Some(_) => ("", "complete the switch with `raft recover`"),
                    None => ("forced takeover, step 2 of 3: ", "repeat `raft takeover --force`"),
                };
                let voters = BTreeSet::from_iter(plan.voters.iter().map(|voter| &*voter.name));
                format!(
                    "{step}this node is in the new cluster, which becomes available once a majority \
                     of {} have its data. If the command is no longer running, {command}",
                    Vec::from_iter(voters).join(", ")
                )
            }
        };
        Some(("takeover", text))
    }
}
