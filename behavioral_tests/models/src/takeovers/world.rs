//! A state of the model, and what the nodes and the events do to it.

use std::collections::BTreeSet;

use messages::{ClusterId, LogIndex, LogPosition, Term, site_votes};
use succession::command::{Goal, Role};
use succession::{Claim, Stage, TakeoverState};

use super::node::{Bits, Files, HOSTS, NAMES, Node, bits, has, place};
use super::operator::Operator;
use super::scenarios::{Event, Scenario};
use crate::scenario::State;

pub(super) const FIRST_CLUSTER: ClusterId = ClusterId(1);
const DAY: i64 = 86_400_000_000;
/// The time at which a scenario begins. Each event takes a second.
const START: u64 = 20_000 * DAY as u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// A node moves its files, and stores its takeover state.
    Move(usize),
    /// An empty node joins the leader that it reaches, or gives that up.
    Join(usize),
    /// A node asks the others.
    Ask(usize),
    Elect(usize),
    /// A node gets the log of its leader.
    Follow(usize),
    /// A command reads the nodes, or delivers its next request.
    Command(usize),
    /// The scenario's next event, and the host that it strikes if it leaves a choice.
    Event(Event, usize),
    /// The same for a node that has just moved its files, but not stored its takeover state.
    EventDuringMove(Event, usize),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct World {
    pub nodes: [Node; 4],
    pub operators: [Option<Operator>; 2],
    pub suspended: Option<Operator>,
    /// The hosts on one side of a partition.
    pub cut_off: Bits,
    /// The number of events so far.
    pub past: usize,
    pub writes: usize,
    /// The number of days by which all clocks have been set back.
    pub days_back: u64,
    pub backup: Option<Files>,
    /// The settings name the first cluster, so an empty node joins no other unless it is told to.
    pub is_pinned: bool,
    /// The clusters that have committed an entry.
    pub established: BTreeSet<ClusterId>,
    /// The clusters that an operator has given up.
    pub abandoned: BTreeSet<ClusterId>,
    /// Those of them that a `--cancel` without `--without` has given up.
    pub cancelled: BTreeSet<ClusterId>,
    pub broken: Option<String>,
}

impl State for World {
    type Scenario = Scenario;
    type Action = Action;
    type Cache = ();

    const GOAL: &str = "the end of the scenario, after a successor has served if one should";

    fn new(scenario: &Scenario) -> World {
        let role = |host| if host < scenario.voters { Role::Voter } else { Role::Standby };
        let count = scenario.voters + scenario.standbys;
        let members = [0, 1, 2, 3].map(|host| (host < count).then(|| role(host)));
        let last = LogPosition { term: Term(1), index: LogIndex(1) };
        let files = Files { cluster: FIRST_CLUSTER, term: 1, last, members, ..Files::default() };
        let node = |host: usize| Node {
            is_up: members[host].is_some(),
            files: members[host].map(|_| files.clone()),
            leads: host == 0,
            has_asked: members[host].is_some(),
            clock_ahead: if scenario.wrong_clock == Some(host) { DAY } else { 0 },
            ..Node::default()
        };
        let nodes = [0, 1, 2, 3].map(node);
        let is_pinned = scenario.is_pinned;
        World { nodes, is_pinned, established: [FIRST_CLUSTER].into(), ..World::default() }
    }

    fn possible(&self, scenario: &Scenario, actions: &mut Vec<Action>) {
        actions.extend(self.own_actions());
        actions.extend(scenario.events.get(self.past).into_iter().flat_map(|it| self.ways(*it)));
    }

    fn next(&self, _: &Scenario, (): &(), action: Action) -> Option<World> {
        self.after(action)
    }

    fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }

    fn is_goal(&self, scenario: &Scenario) -> bool {
        let is_replaced = self.established.len() > 1;
        self.past == scenario.events.len() && (is_replaced || scenario.expects_refusal())
    }
}

impl World {
    pub fn clock(&self) -> u64 {
        START + 1_000_000 * self.past as u64 - self.days_back * DAY as u64
    }

    pub fn reaches(&self, one: usize, other: usize) -> bool {
        has(self.cut_off, one) == has(self.cut_off, other)
    }

    /// Returns the nodes with which a node exchanges messages, itself included.
    fn peers(&self, host: usize) -> Bits {
        let cluster = self.nodes[host].running().map(|files| files.cluster);
        let takes_part = |host: usize| cluster.is_some_and(|it| self.nodes[host].takes_part_in(it));
        bits(
            HOSTS.filter(|peer| takes_part(host) && takes_part(*peer) && self.reaches(host, *peer)),
        )
    }

    pub fn leader_of(&self, host: usize) -> Option<usize> {
        let peers = self.peers(host);
        let has_it = |leader: usize| self.files(leader).members[host].is_some();
        HOSTS.into_iter().find(|it| has(peers, *it) && self.nodes[*it].leads && has_it(*it))
    }

    pub fn files(&self, host: usize) -> &Files {
        self.nodes[host].files.as_ref().expect("the node has files")
    }

    /// Returns the nodes that hold all of a leader's log.
    fn holders(&self, leader: usize) -> Bits {
        let own = self.files(leader);
        let is_same = |files: &Files| (files.cluster, files.last) == (own.cluster, own.last);
        bits(HOSTS.filter(|host| self.nodes[*host].files.as_ref().is_some_and(is_same)))
    }

    /// Returns whether a node leads, and has committed all of its log.
    pub fn serves(&self, host: usize) -> bool {
        let node = &self.nodes[host];
        node.leads && node.has_asked && self.files(host).is_majority(self.holders(host))
    }

    /// Returns the actions of nodes and commands that may be possible.
    pub fn own_actions(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        for (host, node) in self.nodes.iter().enumerate().filter(|(_, node)| node.is_up) {
            match (node.is_moving(), &node.files, self.leader_of(host)) {
                (true, ..) => actions.push(Action::Move(host)),
                (_, None, _) => actions.push(Action::Join(host)),
                (_, _, Some(leader)) if leader == host => actions.push(Action::Ask(host)),
                (_, _, Some(_)) => actions.extend([Action::Ask(host), Action::Follow(host)]),
                (_, _, None) => actions.extend([Action::Ask(host), Action::Elect(host)]),
            }
        }
        let running = self.operators.iter().enumerate().filter(|(_, it)| it.is_some());
        actions.extend(running.map(|(place, _)| Action::Command(place)));
        actions
    }

    /// Returns the ways in which an event can happen now.
    pub fn ways(&self, event: Event) -> Vec<Action> {
        let spared = match event {
            Event::CrashAny => 0,
            Event::CrashAnyStandby => 1,
            _ => return vec![Action::Event(event, 0)],
        };
        let up = HOSTS.skip(spared).filter(|host| self.nodes[*host].is_up);
        let moving = up.clone().filter(|host| self.nodes[*host].is_moving());
        let torn = moving.map(|host| Action::EventDuringMove(event, host));
        up.map(|host| Action::Event(event, host)).chain(torn).collect()
    }

    /// Returns the state after an action, unless the action is impossible or changes nothing.
    pub fn after(&self, action: Action) -> Option<World> {
        let mut next = self.clone();
        match action {
            Action::Move(host) => next.nodes[host].finish_move(NAMES[host]),
            Action::Join(host) => next.join(host)?,
            Action::Ask(host) => next.ask(host)?,
            Action::Elect(host) => next.elect(host)?,
            Action::Follow(host) => next.copy(self.leader_of(host)?, host),
            Action::Command(place) => next.advance_command(place),
            Action::Event(event, host) => next.suffer(event, host)?,
            Action::EventDuringMove(event, host) => {
                next.nodes[host].move_files(NAMES[host]);
                next.suffer(event, host)?;
            }
        }
        next.update_leaders();
        next.skip_idle_first_rounds();
        next.check_always();
        (next != *self).then_some(next)
    }

    /// Ends a node's first round at once if that would teach it nothing. This divides the number of
    /// states, and later rounds still happen at any moment.
    fn skip_idle_first_rounds(&mut self) {
        for host in HOSTS {
            let node = &self.nodes[host];
            if !node.has_asked
                && self.marks_after_round(host).as_ref() == Some(&node.takeover_state)
            {
                self.nodes[host].has_asked = true;
            }
        }
    }

    /// Lets leaders without a majority step down, and the others commit.
    fn update_leaders(&mut self) {
        for host in HOSTS {
            self.nodes[host].leads &=
                self.peers(host) != 0 && self.files(host).is_majority(self.peers(host));
            let holders = if self.nodes[host].leads { self.holders(host) } else { continue };
            let Files { cluster, writes, .. } = *self.files(host);
            if self.files(host).is_majority(holders) {
                if self.established.insert(cluster) {
                    self.check_first_commit(host, holders);
                }
                HOSTS
                    .filter(|it| has(holders, *it))
                    .for_each(|it| self.nodes[it].promised |= writes);
            }
        }
    }

    fn append(&mut self, leader: usize, change: impl FnOnce(&mut Files)) {
        let files = self.nodes[leader].files.as_mut().expect("a leader has files");
        files.last = LogPosition { term: Term(files.term), index: files.last.index.next() };
        change(files);
    }

    fn copy(&mut self, leader: usize, host: usize) {
        self.nodes[host].files = self.nodes[leader].files.clone();
    }

    fn elect(&mut self, host: usize) -> Option<()> {
        let (own, peers) = (self.files(host), self.peers(host));
        let voters = peers & own.with_role(Role::Voter);
        let grants = |it: &usize| has(voters, *it) && self.files(*it).last <= own.last;
        let votes = Vec::from_iter(HOSTS.filter(grants));
        if !has(voters, host) || !own.is_majority(bits(votes.iter().copied())) {
            return None;
        }
        let term = votes.iter().map(|voter| self.files(*voter).term).max()? + 1;
        self.check_clocks(host, &votes);
        for voter in votes {
            self.nodes[voter].files.as_mut()?.term = term;
        }
        self.nodes[host].leads = true;
        self.append(host, |_| {});
        Some(())
    }

    fn join(&mut self, host: usize) -> Option<()> {
        let takeover_state = self.nodes[host].takeover_state.clone();
        let pinned = takeover_state.succession.as_ref().map(|it| it.to);
        let pinned = pinned.or(self.is_pinned.then_some(FIRST_CLUSTER));
        let is_wanted = |leader: &usize| {
            self.serves(*leader)
                && self.reaches(host, *leader)
                && !has(self.nodes[host].unlisted, *leader)
                && pinned.is_none_or(|pinned| pinned == self.files(*leader).cluster)
        };
        let Some(leader) = HOSTS.into_iter().find(is_wanted) else {
            self.nodes[host].takeover_state = takeover_state.after_failed_join()?;
            return Some(());
        };
        if self.files(leader).members[host].is_none() {
            let voters = self.files(leader).with_role(Role::Voter);
            let sites = &self.files(leader).sites;
            let by_site = site_votes(sites, NAMES[host], |name| has(voters, place(name)));
            let told = takeover_state.succession.as_ref().filter(|it| it.stage == Stage::Joining);
            let votes = by_site.or(told.map(|it| it.votes)).unwrap_or(host == 0);
            let role = if votes { Role::Voter } else { Role::Standby };
            self.append(leader, |files| files.members[host] = Some(role));
            let told = self.peers(leader) & voters;
            HOSTS.filter(|voter| has(told, *voter)).for_each(|voter| self.copy(leader, voter));
        }
        let lineage = self.nodes[leader].lineage(NAMES[leader]);
        self.nodes[host].takeover_state = takeover_state
            .after_admission()
            .with_claim(lineage.cluster, &Claim::of_lineage(&lineage));
        self.nodes[host].uploads.clear();
        self.copy(leader, host);
        Some(())
    }

    fn ask(&mut self, host: usize) -> Option<()> {
        let takeover_state = self.marks_after_round(host)?;
        self.check_round(host, &takeover_state);
        (self.nodes[host].takeover_state, self.nodes[host].has_asked) = (takeover_state, true);
        Some(())
    }

    fn marks_after_round(&self, host: usize) -> Option<TakeoverState> {
        let node = &self.nodes[host];
        let reached = HOSTS.filter(|other| *other != host && self.reaches(host, *other));
        let others = Vec::from_iter(reached.filter_map(|other| self.nodes[other].announced()));
        let own = node.running()?.lineage(&node.takeover_state);
        Some(node.takeover_state.after_hearing(&own, &others))
    }

    fn suffer(&mut self, event: Event, chosen: usize) -> Option<()> {
        match event {
            Event::Write => {
                if let Some(leader) = HOSTS.into_iter().find(|host| self.serves(*host)) {
                    let write = 1 << self.writes;
                    self.append(leader, |files| files.writes |= write);
                    self.writes += 1;
                }
            }
            Event::Backup => self.backup = Some(self.files(self.server()?).clone()),
            Event::Crash(hosts) => hosts.iter().for_each(|host| self.crash(*host)),
            Event::CrashAny | Event::CrashAnyStandby => self.crash(chosen),
            Event::Start(hosts) => hosts.iter().for_each(|host| self.nodes[*host].is_up = true),
            Event::EmptyStopped(hosts) => {
                for host in hosts {
                    if !self.nodes[*host].is_up {
                        self.nodes[*host].replace_disk();
                    }
                }
            }
            Event::CutOff(hosts) => self.cut_off = bits(hosts.iter().copied()),
            Event::Run(goal, at) => self.begin_command(goal, at, false, false)?,
            Event::RunWithoutSilent(goal, at) => self.begin_command(goal, at, true, false)?,
            Event::Supersede(at) => self.begin_command(Goal::Restore, at, true, true)?,
            Event::List(hosts) => {
                let unlisted = bits(HOSTS) & !bits(hosts.iter().copied());
                hosts.iter().for_each(|host| self.nodes[*host].unlisted = unlisted);
            }
            Event::RestoreByHost(hosts) => self.restore_by_host(hosts, false),
            Event::SupersedeByHost(hosts) => self.restore_by_host(hosts, true),
            Event::SetClocksBack => self.days_back += 1,
            Event::KillCommands => self.operators = Default::default(),
            Event::SuspendCommand => self.suspended = self.operators[0].take(),
            Event::ContinueCommand => self.operators[1] = self.suspended.take(),
            Event::Rest => self.rest()?,
            Event::Expect(expectation) => {
                self.rest()?;
                self.check(expectation);
            }
        }
        self.past += 1;
        Some(())
    }

    pub fn crash(&mut self, host: usize) {
        self.nodes[host].is_up = false;
        self.nodes[host].stop();
    }

    /// Returns any next state that needs no event.
    pub fn any_next(&self) -> Option<World> {
        self.own_actions().into_iter().find_map(|action| self.after(action))
    }

    /// Lets the commands that still wait give up, if nothing else can happen.
    fn rest(&mut self) -> Option<()> {
        self.any_next().is_none().then(|| {
            self.operators = Default::default();
            self.check_at_rest();
        })
    }
}
