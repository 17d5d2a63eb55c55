//! Drives the production [`Lifecycle`] of each process. Its questions and their answers cross the
//! simulated network, and may be late or lost. Must never tell it more than a real driver could.

mod action_checks;
mod identity;
mod member_lists;

use std::collections::VecDeque;

use admin::protocol::status::Names;
use messages::{ClusterId, Term};
use rand::RngExt;
use servers::group::server::Server;
use servers::lifecycle::bootstrap::Offer;
use servers::lifecycle::{
    Action, Directory, HostAnswer, Lifecycle, LifecycleEvent, Origin, Report, ServiceState,
};
use states::Micros;

use self::action_checks::{Evidence, Round, lists};
pub(crate) use self::member_lists::Omissions;
use crate::checks::Violation;
use crate::coverage::{POSTPONED, QUARANTINED, REMOVED, STAYED_OUT, YIELDED};
use crate::faulty_minority::Ailment;
use crate::network::LinkId;
use crate::node::StartResult;
use crate::profiles::{Profile, Trigger};
use crate::workload::Workload;
use crate::world::{Event, World};

/// Longest delay of a late question or answer, in microseconds.
const LATEST: u64 = 2_000_000;

/// A process, whose server may not have started yet.
pub(crate) struct Process {
    /// Differs from that of all other processes.
    number: u64,
    lifecycle: Lifecycle,
    evidence: Evidence,
    /// What it answers while its directory is empty.
    offer: Option<Offer>,
    /// What its node knows of the members without the log, once that has started.
    names: Option<Names>,
}

/// A question of a process to a listed host.
#[derive(Clone, Copy)]
pub(crate) struct StatusRequest {
    process: u64,
    round: u64,
    member: usize,
}

impl<W: Workload> World<W> {
    /// Starts a process on a host that has none.
    pub(crate) fn launch(&mut self, node: usize) -> Result<(), Violation> {
        self.sequence += 1;
        let process = Process {
            number: self.sequence,
            lifecycle: Lifecycle::new(self.configuration(node)),
            evidence: Evidence::default(),
            offer: None,
            names: None,
        };
        self.act(node, process, vec![Action::Inspect])
    }

    fn host_of(&self, number: u64) -> Option<usize> {
        self.nodes.iter().position(|it| it.process.as_ref().is_some_and(|it| it.number == number))
    }

    fn pass(&mut self, node: usize, fact: LifecycleEvent) -> Result<(), Violation> {
        let Some(mut process) = self.nodes[node].process.take() else { return Ok(()) };
        let actions = process.lifecycle.step(self.nodes[node].moment(self.now), fact);
        self.act(node, process, actions)
    }

    /// Performs actions, and those that follow from them. The process ends if one fails.
    fn act(
        &mut self,
        node: usize,
        mut process: Process,
        actions: Vec<Action>,
    ) -> Result<(), Violation> {
        let mut actions = VecDeque::from(actions);
        while let Some(action) = actions.pop_front() {
            match self.act_once(node, &mut process, action)? {
                Ok(None) => {}
                Ok(Some(found)) => {
                    let moment = self.nodes[node].moment(self.now);
                    actions
                        .extend(process.lifecycle.step(moment, LifecycleEvent::Directory(found)));
                }
                Err(why) => {
                    self.trace(|| format!("n{} exits: {why}", self.nodes[node].id));
                    self.nodes[node].kill();
                    self.nodes[node].note_exit();
                    if !self.flipping
                        && self.nodes[node].is_suspect()
                        && !self.risks_blank_majority(node)
                    {
                        self.report.coverage.add_extra("suspect node emptied by a person");
                        self.discard_files(node);
                    }
                    self.schedule_restart(node);
                    return Ok(());
                }
            }
        }
        if let Some(due) =
            process.lifecycle.deadline().filter(|_| self.conditions.scenario.asks_peers)
        {
            let at = self.nodes[node].world_time(due).max(self.now) + 1;
            self.schedule(at, Event::Tick { process: process.number });
        }
        self.nodes[node].process = Some(process);
        Ok(())
    }

    /// Returns what was found in the directory, or, as the inner error, why the process exits.
    fn act_once(
        &mut self,
        node: usize,
        process: &mut Process,
        action: Action,
    ) -> Result<Result<Option<Directory>, String>, Violation> {
        let (id, evidence) = (self.nodes[node].id, &mut process.evidence);
        match action {
            Action::Inspect => {
                // The first ticket of an initial member is the id that the seed has generated for
                // it.
                let is_later = matches!(process.lifecycle.settings().origin, Origin::Bootstrap(_))
                    && !self.is_bootstrap_pending();
                let ticket = if is_later { self.thief.random() } else { id.0 };
                let found = self.nodes[node].inspect(process.lifecycle.settings(), ticket)?;
                return Ok(Ok(Some(found)));
            }
            Action::Ask { round, address, timeout } => {
                if evidence.round.number != round {
                    self.begin_round(node, evidence, round, timeout);
                }
                let mut listed = 0..self.conditions.nodes + self.conditions.scenario.foreign_hosts;
                let member = listed.find(|host| self.cluster.address(*host) == address);
                let member = member.ok_or_else(|| format!("lifecycle: {id} asks {address}"))?;
                self.ask_member(node, StatusRequest { process: process.number, round, member });
            }
            Action::Create(creation) => {
                process.offer = None;
                if self.conditions.scenario.asks_peers {
                    self.assign_identity(node, &creation, evidence)?;
                }
                return Ok(self.nodes[node].create(&creation, self.thief.random())?.map(|()| None));
            }
            Action::Start(start) => match self.start(node, &start)? {
                StartResult::Started { .. } => {
                    evidence.on_start();
                    process.names =
                        Some(member_lists::names(&start.identity, process.lifecycle.settings()));
                }
                StartResult::Damaged(found) => return Ok(Ok(Some(*found))),
                StartResult::Failed(error) => return Ok(Err(error)),
            },
            Action::Stop => self.kill(node)?,
            Action::ClearRemovedDamage => {
                self.report.coverage.add_extra("damaged segment removed by compaction");
                self.nodes[node].server_mut().into_iter().for_each(Server::clear_removed_damage);
            }
            Action::Quarantine => {
                self.check_interval(id, &evidence.round)?;
                if !evidence.round.has_majority_without(id) {
                    let sound = &evidence.round.sound;
                    return Err(format!(
                        "quarantine: {id} gives up its files, and only {sound:?} count"
                    ));
                }
                self.trace(|| format!("n{id} quarantines its files"));
                self.report.coverage.add_extra(QUARANTINED);
                self.fire_trigger(node, Trigger::Quarantined);
                self.discard_files(node);
                // Random faults too seldom remove a node just while its directory is empty.
                if self.conditions.scenario.profile == Some(Profile::Joins)
                    && self.flipping
                    && self.thief.random_bool(0.5)
                {
                    self.remove_member(node);
                }
            }
            Action::Log(_, line) => self.trace(|| format!("n{id}: {line}")),
            Action::Exit(why) => return Ok(Err(format!("{why:?}"))),
            Action::Publish(lifecycle_status) => {
                evidence
                    .on_publish(lifecycle_status.service)
                    .map_err(|what| format!("lifecycle: {id} {what}"))?;
                match lifecycle_status.service {
                    ServiceState::Removed => self.report.coverage.add_extra(REMOVED),
                    ServiceState::OtherCluster => self.report.coverage.add_extra(YIELDED),
                    _ => {}
                }
            }
            Action::Mark(_) | Action::Found(..) | Action::Return(_) | Action::Tell(..) => {
                return Err(format!("lifecycle: {id} acts on a forced takeover that nobody began"));
            }
            Action::Offer(offer, _) => process.offer = Some(offer),
            Action::Join
                if evidence.was_member || self.cluster.initial_members.contains_key(&id) =>
            {
                return Err(format!("lifecycle: {id} has been a member, and asks to join"));
            }
            Action::Join => {
                let at = self.now + self.thief.random_range(0..self.conditions.election);
                self.schedule(at, Event::Join { process: process.number });
            }
        }
        Ok(Ok(None))
    }

    fn begin_round(&mut self, node: usize, evidence: &mut Evidence, number: u64, timeout: Micros) {
        let (own, last) = (&self.nodes[node], &evidence.round);
        if !own.is_up() && !own.is_intact() && self.was_just_replaced(own.id, last) {
            self.report.coverage.add_extra(POSTPONED);
        }
        if !own.is_up() && evidence.was_member && last.leaders.iter().any(|it| !lists(it, own.id)) {
            self.report.coverage.add_extra(STAYED_OUT);
        }
        evidence.round = Round {
            number,
            deadline: own.clock(self.now) + timeout.0,
            committed: self.checks.committed(),
            voters: Vec::from_iter(own.replica().map(|it| it.membership().voters.clone())),
            ..Round::default()
        };
    }

    /// Checks that all nodes come to serve clients, once all are members.
    pub(crate) fn await_service(&mut self) -> Result<(), Violation> {
        let serve = |world: &World<W>| {
            let mut processes = world.nodes.iter().flat_map(|node| &node.process);
            processes.all(|it| it.evidence.service == ServiceState::Open)
        };
        match serve(self) || self.run_until(3 * LATEST, serve)? {
            true => Ok(()),
            false => Err("liveness: a member keeps its clients out".to_owned()),
        }
    }

    pub(crate) fn on_tick(&mut self, process: u64) -> Result<(), Violation> {
        let Some(node) = self.host_of(process) else { return Ok(()) };
        let own = &self.nodes[node];
        let deadline = own.process.as_ref().and_then(|it| it.lifecycle.deadline());
        if own.is_paused() || deadline.is_none_or(|due| own.clock(self.now) < due.0) {
            return Ok(());
        }
        let round = own.process.as_ref().map(|it| it.evidence.round.number);
        let report = self.own_report(node);
        self.pass(node, LifecycleEvent::Tick(report.clone()))?;
        let is_up = self.nodes[node].is_up();
        if let Some(Process { evidence, lifecycle, .. }) = &mut self.nodes[node].process
            && let Some(own) = report
                .filter(|_| is_up && (!evidence.has_asked || round != Some(evidence.round.number)))
        {
            let checked = evidence.on_round(&own, lifecycle.settings());
            checked.map_err(|what| format!("lifecycle: {} {what}", own.node))?;
        }
        Ok(())
    }

    /// Schedules the tick that a pause may have swallowed.
    pub(crate) fn resume_lifecycle(&mut self, node: usize) -> Result<(), Violation> {
        self.nodes[node].process.take().map_or(Ok(()), |it| self.act(node, it, Vec::new()))
    }

    fn ask_member(&mut self, from: usize, question: StatusRequest) {
        // Without answers, the node never learns that it may give up its data and heal.
        if self.sickness.has(from, Ailment::WrongData) {
            return;
        }
        let member = question.member % self.conditions.nodes;
        // An unanswered question delays the start of a new twin by seconds.
        let is_direct = self.conditions.scenario.profile == Some(Profile::Fences);
        let Some(node) = self.route(from, member).or(is_direct.then_some(member)) else { return };
        if let Some(at) = self.crossing((from, node)) {
            self.schedule(at, Event::Question { node, question });
        }
    }

    pub(crate) fn on_status_request(&mut self, node: usize, question: StatusRequest) {
        let asker = self.host_of(question.process).filter(|_| !self.nodes[node].is_paused());
        let Some(at) = asker.and_then(|asker| self.crossing((node, asker))) else { return };
        let own = &self.nodes[node];
        let report = self.report_for_others(node);
        let answer = if question.member < self.conditions.nodes {
            let offer = || own.process.as_ref()?.offer.clone().map(HostAnswer::Empty);
            report.map(HostAnswer::Report).or_else(offer)
        } else {
            match self.foreign >> (2 * question.member) & 3 {
                0 => None,
                1 => Some(HostAnswer::Busy),
                _ => report.map(foreign),
            }
        };
        let answer = Box::new(answer.unwrap_or(HostAnswer::Down));
        let is_sound =
            own.replica().is_some_and(|it| !it.is_recovering()) && !own.knows_of_damage();
        self.schedule(at, Event::Answer { question, answer, is_sound });
    }

    pub(crate) fn on_answer(
        &mut self,
        question: StatusRequest,
        answer: HostAnswer,
        is_sound: bool,
    ) -> Result<(), Violation> {
        let StatusRequest { process, round, member } = question;
        let node = self.host_of(process).filter(|node| !self.nodes[*node].is_paused());
        let Some(node) = node else { return Ok(()) };
        let (id, clock) = (self.nodes[node].id, self.nodes[node].clock(self.now));
        if let Some(Process { evidence, .. }) = &mut self.nodes[node].process
            && evidence.round.number == round
        {
            if member >= self.conditions.nodes {
                evidence.on_foreign(member, &answer, clock);
            } else if let HostAnswer::Report(report) = &answer {
                evidence.on_report(id, report, is_sound);
            }
        }
        let address = self.cluster.address(member);
        self.pass(node, LifecycleEvent::Answer { round, address, answer })
    }

    /// When a question or an answer arrives, unless it is lost.
    fn crossing(&mut self, link: LinkId) -> Option<u64> {
        let unreliable = self.conditions.scenario.unreliable_answers;
        let mut fails = || self.thief.random_range(0..10_000) < unreliable;
        let (is_lost, is_late) = (fails() || self.network.is_cut(link), fails());
        let jitter = if is_late { LATEST } else { self.conditions.jitter };
        (!is_lost).then(|| self.now + self.conditions.delay + self.thief.random_range(0..=jitter))
    }
}

/// The answer of another cluster that is as misleading as can be: it has the same names and ids, a
/// later term, and no problem.
fn foreign(report: Report) -> HostAnswer {
    let cluster = ClusterId(!report.cluster.0);
    HostAnswer::Report(Report {
        cluster,
        lineage: succession::Lineage::first(cluster),
        term: Term(report.term.0 + 100),
        is_recovering: false,
        healthy: report.voters.clone(),
        peers: Default::default(),
        ..report
    })
}
