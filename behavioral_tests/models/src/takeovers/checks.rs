//! The guarantees of a forced takeover (`docs/guarantees.md`), as the model checks them.

use servers::lifecycle::takeover::Marks;
use servers::lifecycle::takeover::command::{Goal, Role, Step};

use super::node::{Bits, HOSTS, NAMES, bits, has};
use super::operator::Operator;
use super::world::World;

/// The number of commands within which an operator who follows their advice must succeed.
const ATTEMPTS: usize = 4;
/// The number of actions within which a command must end.
const ACTIONS: usize = 200;

/// What a scenario demands once nothing happens any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expectation {
    /// A cluster serves, with just these voters.
    Voters(&'static [usize]),
    /// A cluster serves, or does after the operator has run `--force` and followed its advice.
    NoDeadEnd,
}

impl World {
    fn require(&mut self, holds: bool, rule: &str) {
        if !holds && self.broken.is_none() {
            self.broken = Some(format!("broken: {rule}"));
        }
    }

    fn server(&self) -> Option<usize> {
        HOSTS.into_iter().find(|host| self.serves(*host))
    }

    pub fn check_always(&mut self) {
        let keeps_its_writes = self.nodes.iter().all(|node| {
            let files =
                node.files.iter().filter(|it| node.marks.has_entries(it.cluster, it.last.index));
            files.into_iter().all(|files| node.promised & !files.writes == 0)
        });
        self.require(keeps_its_writes, "no node gives up a confirmed write unless it is told to");
        let is_apart = self.cancelled.is_disjoint(&self.established);
        self.require(is_apart, "--cancel gives up no successor that can serve");
    }

    pub fn check_first_commit(&mut self, leader: usize, holders: Bits) {
        let cluster = self.files(leader).cluster;
        let plan = self.nodes[leader].marks.plan.as_ref().filter(|plan| plan.to == cluster);
        let holds = |name: &str| HOSTS.into_iter().any(|it| NAMES[it] == name && has(holders, it));
        let has_joined = plan.is_some_and(|plan| plan.has_majority(holds));
        self.require(has_joined, "a successor serves only once most participants have joined it");
    }

    /// A new leader moves the time to what a majority of the voters has reached.
    pub fn check_clocks(&mut self, leader: usize, votes: &[usize]) {
        let ahead = bits(votes.iter().copied().filter(|it| self.nodes[*it].clock_ahead > 0));
        self.require(!self.files(leader).is_majority(ahead), "one wrong clock expires no keys");
    }

    pub fn check_round(&mut self, host: usize, after: &Marks) {
        let (cluster, before) = (self.files(host).cluster, &self.nodes[host].marks);
        let was_told = |other| before.abandoned.contains(&(cluster, other));
        let (holds, rule) = match (before.successor_of(cluster), after.stop_of(cluster)) {
            (Some(successor), stop) if stop.and_then(|it| it.successor) != Some(successor) => {
                (self.abandoned.contains(&successor), "a superseded node stays stopped")
            }
            (None, Some(stop)) if !stop.is_for_rival => {
                (!stop.successor.is_some_and(was_told), "an abandoned successor stops nobody")
            }
            _ => return,
        };
        self.require(holds, rule);
    }

    pub fn check_at_rest(&mut self) {
        let servers = Vec::from_iter(HOSTS.filter(|host| self.serves(*host)));
        let is_alone = |one: &usize| servers.iter().all(|it| it == one || !self.reaches(*one, *it));
        let are_apart = servers.iter().all(is_alone);
        self.require(are_apart, "of clusters that reach each other, at most one goes on serving");
        let ignores_stop = |(server, peer): (usize, usize)| {
            let (cluster, marks) = (self.files(server).cluster, &self.nodes[peer].marks);
            let successor = marks.stop_of(cluster).filter(|it| !it.is_for_rival);
            self.nodes[peer].running().is_some_and(|files| files.cluster == cluster)
                && self.reaches(server, peer)
                && successor
                    .and_then(|it| it.successor)
                    .is_some_and(|it| !self.abandoned.contains(&it))
        };
        let mut pairs = servers.iter().flat_map(|server| HOSTS.map(|peer| (*server, peer)));
        let stays_stopped = !pairs.any(ignores_stop);
        self.require(stays_stopped, "a cluster stops with a node that has found its successor");
    }

    pub fn check_done(&mut self, operator: &Operator, result: &str) {
        if operator.goal == Goal::Cancel {
            return;
        }
        let is_announced = |leader: &usize| {
            let voters = self.files(*leader).with_role(Role::Voter);
            let names = Vec::from_iter(HOSTS.filter(|it| has(voters, *it)).map(|it| NAMES[it]));
            result.starts_with(&format!("{} vote", names.join(", ")))
        };
        let Some(leader) = HOSTS.filter(|it| self.serves(*it)).find(is_announced) else {
            return self.require(false, "after `done`, the announced voters serve");
        };
        let new = self.files(leader).clone();
        for host in HOSTS.filter(|host| has(operator.known & !operator.without, *host)) {
            let Some(files) = self.nodes[host].files.clone() else { continue };
            if operator.goal == Goal::Force && files.members[host] == Some(Role::Standby) {
                let is_kept = self.nodes[host].promised & !new.writes == 0;
                self.require(is_kept, "the new cluster has the confirmed writes of all standbys");
            }
        }
        if operator.goal == Goal::Rejoin {
            let mut wanted = HOSTS.filter(|host| !has(operator.without, *host));
            let have_joined = wanted.all(|host| new.members[host].is_some());
            self.require(have_joined, "after --rejoin, all hosts are members");
        }
    }

    pub fn check(&mut self, expectation: Expectation) {
        match expectation {
            Expectation::Voters(wanted) => {
                let voters = self.server().map(|it| self.files(it).with_role(Role::Voter));
                let holds = voters == Some(bits(wanted.iter().copied()));
                self.require(holds, "a cluster with the expected voters serves");
            }
            Expectation::NoDeadEnd => {
                if let Err(why) = self.clone().follow_advice() {
                    self.require(false, &format!("there is always a way on ({why})"));
                }
            }
        }
    }

    /// Runs commands without further faults, until a cluster serves.
    fn follow_advice(mut self) -> Result<(), String> {
        let running = HOSTS.rev().find(|host| self.nodes[*host].running().is_some());
        let (mut goal, mut at, mut without) = (Goal::Force, running.ok_or("no node runs")?, 0);
        let mut told = Vec::new();
        while self.server().is_none() {
            if told.len() == ATTEMPTS {
                return Err(told.join("; then "));
            }
            let advice = self.run_to_end(goal, at, without)?;
            let words = Vec::from_iter(advice.split([' ', ',', '.']));
            let follows =
                |word: &str, host: usize| words.windows(2).any(|it| it == [word, NAMES[host]]);
            let names = |word: &str| bits(HOSTS.filter(|host| follows(word, *host)));
            without |= names("--without");
            if advice.contains("with --without for each") {
                without |= bits(HOSTS) & !self.answering(at);
                at = HOSTS.into_iter().find(|it| has(names("node"), *it)).unwrap_or(at);
            }
            goal = if advice.contains("see --resume") { Goal::Resume } else { Goal::Force };
            told.push(advice);
        }
        Ok(())
    }

    /// Returns the last words of a command.
    fn run_to_end(&mut self, goal: Goal, at: usize, without: Bits) -> Result<String, String> {
        match self.operator(goal, at, without) {
            Ok(operator) => self.operators[0] = Some(operator),
            Err(refusal) => return Ok(refusal),
        }
        for _ in 0..ACTIONS {
            if let Some(broken) = self.broken.take() {
                return Err(broken);
            }
            let Some(next) = self.any_next() else {
                let step = self.operators[0].take().map(|mut it| self.next_step(&mut it));
                return Ok(if let Some(Step::Blocked(why)) = step {
                    why
                } else {
                    format!("{step:?}")
                });
            };
            *self = next;
        }
        Err("a command never ends".to_owned())
    }
}
