//! Connects the lifecycle to the decisions in [`succession`]: it passes on an operator's requests,
//! and turns the results into actions. Must never act on a step before it is durable in the
//! takeover state.

mod exchange;

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, Contact, Level, LogIndex, LogPosition, NodeId, NodeKind};
use states::Micros;
use succession::{
    Claim, Lineage, Move, Plan, Receiver, Request, Stage, Stop, Succession, TakeoverState,
};

pub(super) use self::exchange::Rivals;
use super::probe_round::ProbeRound;
use super::{Action, Context, CreateParameters, Lifecycle, Origin, Phase, Report};
pub use crate::group::health::report::TakeoverSummary as Summary;
use crate::os::log::Level::Warn;
use crate::storage::Identity;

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
            lineage: own.map_or_else(|| Lineage::first(cluster), |own| own.lineage.clone()),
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

/// Returns the identity of the node `name` as an initial member of the successor `to`.
fn first_identity(plan: Option<&Plan>, to: ClusterId, name: &str) -> Identity {
    let planned = plan.into_iter().flat_map(Plan::members);
    let mut members = BTreeMap::from_iter(planned.map(|it| (it.node, it.name.clone())));
    // Version 0.4.0 has stored no plan for a successor of one voter.
    let node = members.iter().find(|(_, its)| *its == name).map_or(NodeId(!to.0), |it| *it.0);
    members.insert(node, name.to_owned());
    let joined = plan.is_some_and(|plan| !plan.gives_state_to(name));
    Identity { cluster: to, node, members, joined }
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
        let to = takeover_state.succession.as_ref().map(|it| it.to).unwrap_or_default();
        let plan = takeover_state.plan.as_ref().filter(|plan| plan.to == to);
        let identity = first_identity(plan, to, &self.settings.name);
        match work {
            None => {}
            Some(Move::Found(from)) => self.actions.push(Action::Found(from, identity)),
            Some(Move::Enter) => {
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

    /// Records the claim of the cluster in which an empty node is about to create its directory.
    /// A node that restores that cluster has its `own`, and hears those of the others in their offers,
    /// or merged in a report.
    pub(super) fn record_claim(
        &mut self,
        cluster: ClusterId,
        round: &ProbeRound,
        own: Option<&Claim>,
    ) {
        let offered = round.offers().filter(|_| own.is_some()).map(|it| it.claim.clone());
        let running = round.any_reports().filter(|report| report.cluster == cluster);
        let running = running.filter(|report| report.lineage.successor().is_none());
        let claims = running.map(|report| Claim::of_lineage(&report.lineage)).chain(offered);
        let claim = Claim::merge(&Vec::from_iter(claims.chain(own.cloned())));
        self.set_takeover_state(self.settings.takeover_state.with_claim(cluster, &claim));
    }

    /// Returns why a witness that `--rejoin` has emptied does not join this leader's cluster yet.
    pub(super) fn why_witness_waits(&self, leader: &Report) -> Option<String> {
        let is_told = self.settings.takeover_state.succession.is_some();
        (is_told && !succession::is_witness_useful(leader.voters.len())).then(|| {
            "an odd number of nodes vote, so a witness would add nothing. It joins once that number \
             is even, as after `raft takeover --to`"
                .to_owned()
        })
    }

    /// Returns the kind and text of the warning for a node that is stopped, or whose successor does
    /// not serve yet. The text names the step that the takeover has reached, and the next one.
    pub(super) fn takeover_warning(&self, own: &Report) -> Option<(&'static str, String)> {
        let takeover_state = &self.settings.takeover_state;
        let text = match takeover_state.stop_of(own.cluster) {
            Some(Stop { successor: Some(successor), .. }) => {
                let text = format!(
                    "cluster {:016x} has superseded this one, so this node has stopped, and keeps \
                     its files. If that cluster is the one you want, `raft takeover --rejoin` \
                     replaces this node's data by its data. Otherwise see docs/disasters.md",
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
