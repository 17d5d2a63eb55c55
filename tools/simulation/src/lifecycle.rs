//! Drives the production [`Lifecycle`] of each process. Its questions and their answers cross the
//! simulated network, and may be late or lost. Must never tell it more than a real driver could.

use std::collections::{BTreeSet, VecDeque};

use messages::NodeId;
use rand::RngExt;
use servers::lifecycle::{Action, Answer, Directory, Fact, Lifecycle};

use crate::checks::Violation;
use crate::network::LinkId;
use crate::node::Beginning;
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
}

/// What was true of the nodes that have answered the newest round.
#[derive(Default)]
struct Evidence {
    round: u64,
    /// Those that counted, and knew of no damage.
    sound: BTreeSet<NodeId>,
    /// The voters that each has named.
    voters: Vec<BTreeSet<NodeId>>,
}

/// A question of a process to a member.
#[derive(Clone, Copy)]
pub(crate) struct Question {
    process: u64,
    round: u64,
    member: usize,
}

impl<W: Workload> World<W> {
    /// Starts a process on a host that has none.
    pub(crate) fn launch(&mut self, node: usize) -> Result<(), Violation> {
        self.sequence += 1;
        let lifecycle =
            Lifecycle::new(self.nodes[node].configuration(&self.cluster, &self.trouble));
        let process = Process { number: self.sequence, lifecycle, evidence: Evidence::default() };
        self.act(node, process, vec![Action::Inspect])
    }

    fn host_of(&self, number: u64) -> Option<usize> {
        self.nodes.iter().position(|it| it.process.as_ref().is_some_and(|it| it.number == number))
    }

    fn pass(&mut self, node: usize, fact: Fact) -> Result<(), Violation> {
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
                    actions.extend(process.lifecycle.step(moment, Fact::Directory(found)));
                }
                Err(why) => {
                    self.note(|| format!("n{} exits: {why}", self.nodes[node].id));
                    self.nodes[node].kill();
                    if !self.flipping && self.nodes[node].is_suspect() {
                        self.report.coverage.add_extra("suspect node emptied by a person");
                        self.discard_files(node);
                    }
                    self.schedule_restart(node);
                    return Ok(());
                }
            }
        }
        if let Some(due) = process.lifecycle.deadline().filter(|_| self.trouble.scenario.asks_peers)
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
        let id = self.nodes[node].id;
        match action {
            Action::Inspect => {
                return self.nodes[node]
                    .inspect(process.lifecycle.settings())
                    .map(|it| Ok(Some(it)));
            }
            Action::Ask { round, address, .. } => {
                if process.evidence.round != round {
                    let own = self.nodes[node].replica().map(|it| it.membership().voters.clone());
                    let voters = Vec::from_iter(own);
                    process.evidence = Evidence { round, voters, sound: BTreeSet::new() };
                }
                let member = self.cluster.ids().position(|id| self.cluster.name(id) == address);
                let member = member.ok_or_else(|| format!("lifecycle: {id} asks {address}"))?;
                self.ask_member(node, Question { process: process.number, round, member });
            }
            Action::Create(creation) => {
                return Ok(self.nodes[node].create(&creation, self.thief.random())?.map(|()| None));
            }
            Action::Start(start) => match self.start(node, &start)? {
                Beginning::Started { .. } => {}
                Beginning::Damaged(found) => return Ok(Ok(Some(*found))),
                Beginning::Failed(error) => return Ok(Err(error)),
            },
            Action::Stop => self.kill(node)?,
            Action::Quarantine => {
                let Evidence { sound, voters, .. } = &process.evidence;
                let others = |voters| sound.intersection(voters).filter(|it| **it != id).count();
                if !voters.iter().any(|voters| 2 * others(voters) > voters.len()) {
                    return Err(format!(
                        "quarantine: {id} gives up its files, and only {sound:?} count"
                    ));
                }
                self.note(|| format!("n{id} quarantines its files"));
                self.report.coverage.add_extra("files quarantined");
                self.discard_files(node);
            }
            Action::Log(_, line) => self.note(|| format!("n{id}: {line}")),
            Action::Exit(why) => return Ok(Err(format!("{why:?}"))),
            Action::Publish(_) => {}
            Action::Offer(..) | Action::Join => {
                return Err(format!("lifecycle: {id} is a founder, and acts as a new node"));
            }
        }
        Ok(Ok(None))
    }

    pub(crate) fn on_tick(&mut self, process: u64) -> Result<(), Violation> {
        let Some(node) = self.host_of(process) else { return Ok(()) };
        let own = &self.nodes[node];
        let deadline = own.process.as_ref().and_then(|it| it.lifecycle.deadline());
        if own.is_paused() || deadline.is_none_or(|due| own.clock(self.now) < due.0) {
            return Ok(());
        }
        self.pass(node, Fact::Tick(own.report(&self.cluster)))
    }

    /// Schedules the tick that a pause may have swallowed.
    pub(crate) fn resume_lifecycle(&mut self, node: usize) -> Result<(), Violation> {
        self.nodes[node].process.take().map_or(Ok(()), |it| self.act(node, it, Vec::new()))
    }

    fn ask_member(&mut self, from: usize, question: Question) {
        let Some(node) = self.route(from, question.member) else { return };
        if let Some(at) = self.crossing((from, node)) {
            self.schedule(at, Event::Question { node, question });
        }
    }

    pub(crate) fn on_question(&mut self, node: usize, question: Question) {
        let asker = self.host_of(question.process).filter(|_| !self.nodes[node].is_paused());
        let Some(at) = asker.and_then(|asker| self.crossing((node, asker))) else { return };
        let own = &self.nodes[node];
        let answer = Box::new(own.report(&self.cluster).map_or(Answer::Down, Answer::Report));
        let is_sound = own.replica().is_some_and(|it| !it.is_forgetful()) && !own.is_unwell();
        self.schedule(at, Event::Answer { question, answer, is_sound });
    }

    pub(crate) fn on_answer(
        &mut self,
        question: Question,
        answer: Answer,
        is_sound: bool,
    ) -> Result<(), Violation> {
        let Question { process, round, member } = question;
        let node = self.host_of(process).filter(|node| !self.nodes[*node].is_paused());
        let Some(node) = node else { return Ok(()) };
        if let Some(Process { evidence, .. }) = &mut self.nodes[node].process
            && let Answer::Report(report) = &answer
            && evidence.round == round
        {
            evidence.sound.extend(is_sound.then_some(report.node));
            evidence.voters.push(report.voters.clone());
        }
        let address = self.cluster.name(self.nodes[member].id);
        self.pass(node, Fact::Answer { round, address, answer })
    }

    /// When a question or an answer arrives, unless it is lost.
    fn crossing(&mut self, link: LinkId) -> Option<u64> {
        let unreliable = self.trouble.scenario.unreliable_answers;
        let mut fails = || self.thief.random_range(0..10_000) < unreliable;
        let (is_lost, is_late) = (fails() || self.network.is_cut(link), fails());
        let jitter = if is_late { LATEST } else { self.trouble.jitter };
        (!is_lost).then(|| self.now + self.trouble.delay + self.thief.random_range(0..=jitter))
    }
}
