//! The guarantees of a forced takeover, a restore and a recovery (`docs/guarantees.md`), as the model
//! checks them.

use succession::command::{Goal, Role, Step};
use succession::{Request, TakeoverState};

use super::node::{Bits, HOSTS, NAMES, bits, has, place};
use super::operator::Operator;
use super::world::{FIRST_CLUSTER, World};

/// The number of commands within which an operator who follows their advice must succeed.
const ATTEMPTS: usize = 4;
/// The number of actions within which a command must end.
const ACTIONS: usize = 200;

/// What a scenario demands once nothing happens any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expectation {
    /// A cluster serves, with just these voters.
    Voters(&'static [usize]),
    /// A cluster serves, or does after the operator has run this command and followed its advice.
    NoDeadEnd(Goal),
    /// Just these hosts belong to a cluster that serves, and run.
    Serving(&'static [usize]),
    /// The first cluster still serves.
    Unchanged,
    /// All hosts that run are members of a cluster that serves, and hold its log.
    Complete,
    /// A cluster serves the writes of the backup, and no others.
    Restored,
}

impl World {
    fn require(&mut self, holds: bool, rule: &str) {
        if !holds && self.broken.is_none() {
            self.broken = Some(format!("broken: {rule}"));
        }
    }

    pub fn server(&self) -> Option<usize> {
        HOSTS.into_iter().find(|host| self.serves(*host))
    }

    pub fn check_always(&mut self) {
        let keeps_its_writes = self.nodes.iter().all(|node| {
            let files = node
                .files
                .iter()
                .filter(|it| node.takeover_state.has_entries(it.cluster, it.last.index));
            files.into_iter().all(|files| node.promised & !files.writes == 0)
        });
        self.require(keeps_its_writes, "no node gives up a confirmed write unless it is told to");
        let is_apart = self.cancelled.is_disjoint(&self.established);
        self.require(is_apart, "--cancel gives up no successor that can serve");
        let servers = HOSTS.filter(|host| self.serves(*host));
        let replaces = |new: usize, old: usize| {
            let plan =
                self.nodes[new].takeover_state.plan.as_ref().filter(|plan| plan.upload.is_some());
            plan.is_some_and(|plan| {
                plan.to == self.files(new).cluster && plan.names().contains(NAMES[old])
            }) && self.files(new).superseded.contains(&self.files(old).cluster)
        };
        let is_alone = servers.clone().all(|new| !servers.clone().any(|old| replaces(new, old)));
        self.require(is_alone, "no participant serves the old data beside the new");
    }

    /// Checks a request that a host has accepted.
    pub fn check_request(&mut self, host: usize, request: &Request) {
        if let Request::Enter { to, .. } = request {
            let is_first = !self.nodes[host].forgotten.contains(to);
            self.require(is_first, "a host that has lost its votes enters no successor again");
        }
        let Request::Prepare(plan) = request else { return };
        let Some(upload) = &plan.upload else { return };
        let has_state = |name: &String| {
            let node = &self.nodes[place(name)];
            // A crash, or another command, may have taken it away since the command has looked.
            node.uploads.contains(&upload.state)
                || node.lost_disks > 0
                || node.takeover_state.plan.is_some()
        };
        let is_verified = plan.names().iter().all(has_state);
        self.require(is_verified, "no node stops before all have the state");
    }

    pub fn check_first_commit(&mut self, leader: usize, holders: Bits) {
        let cluster = self.files(leader).cluster;
        let plan =
            self.nodes[leader].takeover_state.plan.as_ref().filter(|plan| plan.to == cluster);
        let holds = |name: &str| HOSTS.into_iter().any(|it| NAMES[it] == name && has(holders, it));
        let has_joined = plan.is_some_and(|plan| plan.has_majority(holds));
        self.require(has_joined, "a successor serves only once most participants have joined it");
    }

    /// A new leader moves the time to what a majority of the voters has reached.
    pub fn check_clocks(&mut self, leader: usize, votes: &[usize]) {
        let ahead = bits(votes.iter().copied().filter(|it| self.nodes[*it].clock_ahead > 0));
        self.require(!self.files(leader).is_majority(ahead), "one wrong clock expires no keys");
    }

    pub fn check_round(&mut self, host: usize, after: &TakeoverState) {
        let (cluster, before) = (self.files(host).cluster, &self.nodes[host].takeover_state);
        if let Some(successor) = before.successor_of(cluster) {
            let holds =
                after.successor_of(cluster).is_some() || self.abandoned.contains(&successor);
            self.require(holds, "a superseded node stays stopped");
        }
    }

    pub fn check_at_rest(&mut self) {
        let servers = Vec::from_iter(HOSTS.filter(|host| self.serves(*host)));
        let lineage = |host: usize| self.nodes[host].lineage(NAMES[host]);
        let are_rivals = |one, other| {
            self.reaches(one, other) && lineage(one).is_of_same_service(&lineage(other))
        };
        let is_alone = |one: &usize| servers.iter().all(|it| it == one || !are_rivals(*one, *it));
        let are_apart = servers.iter().all(is_alone);
        self.require(
            are_apart,
            "of a service's clusters that reach each other, at most one serves",
        );
        let ignores_stop = |(server, peer): (usize, usize)| {
            let (cluster, takeover_state) =
                (self.files(server).cluster, &self.nodes[peer].takeover_state);
            let successor = takeover_state.stop_of(cluster);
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
        if operator.goal == Goal::Recover {
            let included = HOSTS.filter(|host| !has(operator.without, *host));
            let promised = included.fold(0, |all, host| all | self.nodes[host].promised);
            let is_kept = promised & !new.writes == 0;
            self.require(
                is_kept,
                "a recovery keeps the confirmed writes of all that are not left out",
            );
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
            Expectation::Serving(wanted) => {
                let serves = |host: &usize| self.leader_of(*host).is_some_and(|it| self.serves(it));
                let holds = bits(HOSTS.filter(serves)) == bits(wanted.iter().copied());
                self.require(holds, "the cluster that was chosen last serves, and so does a copy");
            }
            Expectation::Unchanged => {
                let holds = self.server().is_some_and(|it| self.files(it).cluster == FIRST_CLUSTER);
                self.require(holds, "the first cluster still serves");
            }
            Expectation::Complete => {
                let log = self.server().map(|leader| self.files(leader));
                let mut running = self.nodes.iter().filter(|node| node.is_up);
                let holds = log.is_some() && running.all(|node| node.files.as_ref() == log);
                self.require(holds, "all hosts that run have joined the cluster that serves");
            }
            Expectation::Restored => {
                let served = self.server().map(|leader| self.files(leader).writes);
                let holds = served.is_some() && served == self.backup.as_ref().map(|it| it.writes);
                self.require(holds, "a cluster serves the writes of the backup");
            }
            Expectation::NoDeadEnd(goal) => {
                if let Err(why) = self.clone().follow_advice(goal) {
                    self.require(false, &format!("there is always a way on ({why})"));
                }
            }
        }
    }

    /// Runs commands without further faults, until a cluster serves.
    fn follow_advice(mut self, wanted: Goal) -> Result<(), String> {
        let running = HOSTS.rev().find(|host| self.nodes[*host].running().is_some());
        let running = running.or(HOSTS.rev().find(|host| self.nodes[*host].answers()));
        let (mut goal, mut at, mut without) = (wanted, running.ok_or("no node runs")?, 0);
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
            goal = if advice.contains("see --resume") { Goal::Resume } else { wanted };
            told.push(advice);
        }
        Ok(())
    }

    /// Returns the last words of a command.
    fn run_to_end(&mut self, goal: Goal, at: usize, without: Bits) -> Result<String, String> {
        match self.operator(goal, at, without, false) {
            Ok(operator) => self.operators[0] = Some(operator),
            Err(refusal) => return Ok(refusal),
        }
        for _ in 0..ACTIONS {
            if let Some(broken) = self.broken.take() {
                return Err(broken);
            }
            let Some(next) = self.any_next() else {
                let step = self.operators[0].take().map(|mut it| self.next_step(&mut it));
                return Ok(if let Some(Step::Blocked(why) | Step::Unanswered(why)) = step {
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
