//! A run of `raft takeover`, `raft restore --cluster` or `raft recover`.

use std::collections::BTreeSet;

use states::WallTime;
use succession::Request;
use succession::TakeoverState;
use succession::command::{Command, Goal, HeldState, Host, Role, Step};

use super::node::{Bits, HOSTS, NAMES, bits, has, place};
use super::world::World;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Operator {
    command: Command,
    pub goal: Goal,
    /// The host on whose side of a partition it runs.
    at: usize,
    pub without: Bits,
    /// The nodes that have answered at first. Only these are asked again.
    pub found: Bits,
    /// Those, and the standbys that they have named.
    pub known: Bits,
    /// The requests that it has yet to deliver.
    orders: Vec<(String, Request)>,
}

impl World {
    /// Returns the nodes that answer a command at this host.
    pub fn answering(&self, at: usize) -> Bits {
        bits(HOSTS.filter(|it| self.reaches(at, *it) && self.nodes[*it].answers()))
    }

    /// Returns the reports of these nodes, that of `at` first.
    fn reports(&self, at: usize, hosts: Bits) -> Vec<Host> {
        let asked = [at].into_iter().chain(HOSTS.filter(|host| *host != at));
        let report =
            |it: usize| self.nodes[it].report(NAMES[it], self.leader_of(it), self.serves(it));
        asked.filter(|it| has(hosts & self.answering(at), *it)).filter_map(report).collect()
    }

    /// Starts a command, or returns why it refuses to start.
    pub fn operator(
        &self,
        goal: Goal,
        at: usize,
        without: Bits,
        supersedes: bool,
    ) -> Result<Operator, String> {
        let found = self.answering(at) & !self.nodes[at].unlisted;
        let names = HOSTS.filter(|host| has(without, *host)).map(|host| NAMES[host].to_owned());
        let (without_names, now) = (BTreeSet::from_iter(names), WallTime(self.clock()));
        let mut command =
            Command::new(goal, without_names, &self.reports(at, found), [].into(), now)?;
        if goal == Goal::Restore {
            let backup = self.backup.as_ref().expect("the scenario takes one");
            let superseded = supersedes.then(|| backup.lineage(&TakeoverState::default()));
            command.set_source(HeldState { superseded, ..backup.as_source() });
        }
        let files = HOSTS.filter(|it| has(found, *it)).filter_map(|it| self.nodes[it].running());
        let named = files.map(|files| files.with_role(Role::Standby));
        let known = named.fold(found, |known, standbys| known | standbys);
        let without = without | self.nodes[at].unlisted;
        Ok(Operator { command, goal, at, without, found, known, orders: Vec::new() })
    }

    /// Starts a command at this host, unless two are running.
    pub fn begin_command(
        &mut self,
        goal: Goal,
        at: usize,
        omits_silent: bool,
        supersedes: bool,
    ) -> Option<()> {
        let listed = bits(HOSTS) & !self.nodes[at].unlisted;
        let without = if omits_silent { listed & !self.answering(at) } else { 0 };
        let free = self.operators.iter().position(Option::is_none)?;
        self.operators[free] = self.operator(goal, at, without, supersedes).ok();
        Some(())
    }

    /// Returns the next step of a command that has delivered its requests.
    pub fn next_step(&self, operator: &mut Operator) -> Step {
        operator.command.next(&self.reports(operator.at, operator.found))
    }

    pub fn advance_command(&mut self, slot: usize) {
        let Some(mut operator) = self.operators[slot].take() else { return };
        let goes_on = if operator.orders.is_empty() {
            match self.next_step(&mut operator) {
                Step::Order(orders) => {
                    operator.orders = orders;
                    true
                }
                Step::Read(names) => {
                    let files = self.files(place(&names[0]));
                    let read_at = Some((files.cluster, files.last));
                    operator.command.set_source(HeldState { read_at, ..files.as_source() });
                    true
                }
                Step::Upload(plan, names) => {
                    let state = plan.upload.expect("only such a plan has a state to send").state;
                    self.nodes[place(&names[0])].uploads.insert(state);
                    true
                }
                Step::Wait(_) | Step::Unanswered(_) | Step::Blocked(_) => true,
                Step::Done(result) => {
                    self.check_done(&operator, &result);
                    false
                }
            }
        } else {
            let (name, request) = operator.orders.remove(0);
            // The real command tries again for a while, which is like a repeated one.
            self.deliver(&operator, &name, request).is_some()
        };
        self.operators[slot] = goes_on.then_some(operator);
    }

    fn deliver(&mut self, operator: &Operator, name: &str, request: Request) -> Option<()> {
        let host = Some(place(name)).filter(|host| self.reaches(operator.at, *host))?;
        let receiver = self.nodes[host].receiver(name, self.leader_of(host).is_some())?;
        let takeover_state =
            self.nodes[host].takeover_state.after_request(request.clone(), &receiver).ok()?;
        self.check_request(host, &request);
        let before = self.nodes[host].lineage(name);
        let node = &mut self.nodes[host];
        node.takeover_state = takeover_state;
        let is_restore =
            node.takeover_state.plan.as_ref().is_some_and(|plan| !plan.continues_log());
        if node.is_moving() {
            node.stop();
        }
        match request {
            Request::Join { .. } if operator.goal == Goal::Rejoin => node.promised = 0,
            Request::Enter { .. } if is_restore => node.promised = 0,
            Request::Return { cluster, .. } if self.abandoned.contains(&cluster) => {
                node.promised = 0
            }
            Request::Resume { cluster, .. } => {
                let withdrawn = node.takeover_state.withdrawn.iter().copied();
                let given_up = withdrawn.chain(before.successor()).filter(|it| *it != cluster);
                let given_up = BTreeSet::from_iter(given_up);
                if operator.goal == Goal::Cancel && operator.without == 0 {
                    self.cancelled.extend(given_up.difference(&self.abandoned));
                }
                self.abandoned.extend(given_up);
                if operator.goal == Goal::Resume {
                    self.abandoned.extend(self.established.iter().filter(|it| **it != cluster));
                }
            }
            _ => {}
        }
        Some(())
    }
}
