//! A state of the model, its actions and its checks. Processes are named by their places.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::{
    Level, LogIndex, Membership, Message, NodeId, PreVote, PreVoteReply, ReplyWithGeneration, Term,
};
use states::{Decision, Input, RequestId, Role, Time};

use super::scenarios::Scenario;
use crate::action::GIVES_UP;
use crate::commits::Commits;
use crate::process::{Process, Sent, message};
use crate::scenario::State;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    /// The second process takes its queue from the first, and they answer each other.
    Exchange(usize, usize),
    /// The second process takes its queue from the first, and its replies are delayed.
    Delay(usize, usize),
    Lose(usize, usize),
    Arrive {
        reply: usize,
        at: usize,
    },
    Restart(usize),
    Campaign(usize),
    Write(usize),
    Change(usize),
    RollBack(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Life {
    Unborn,
    Running,
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Cluster {
    processes: Vec<Arc<Process>>,
    lives: Vec<Life>,
    /// Requests by sender and receiver, oldest first.
    queues: BTreeMap<(usize, usize), Vec<Arc<Sent>>>,
    /// Replies with their senders.
    delayed: Vec<(usize, Arc<Sent>)>,
    /// What is left of the scenario's bounds.
    campaigns: usize,
    writes: u8,
    faults: u8,
    leaders: BTreeMap<Term, usize>,
    commits: Commits,
    broken: Option<String>,
}

impl State for Cluster {
    type Scenario = Scenario;
    type Action = Action;
    type Cache = ();

    const GOAL: &str = "a readmitted directory in the term of a second leader";

    fn new(scenario: &Scenario) -> Cluster {
        let process = |(place, id)| {
            let life = if scenario.is_replacement(place) { Life::Unborn } else { Life::Running };
            (Arc::new(scenario.process(place, id)), life)
        };
        let (processes, lives) = scenario.ids().enumerate().map(process).unzip();
        let mut cluster = Cluster {
            processes,
            lives,
            queues: BTreeMap::new(),
            delayed: Vec::new(),
            campaigns: scenario.candidates.len() + 1,
            writes: scenario.writes,
            faults: scenario.faults,
            leaders: BTreeMap::new(),
            commits: Commits::default(),
            broken: None,
        };
        cluster.perform(scenario, Action::Campaign(0));
        if !scenario.is_new {
            let followers = 1..scenario.voters as usize;
            for follower in followers.clone().chain(followers) {
                cluster.perform(scenario, Action::Exchange(0, follower));
            }
        }
        scenario.prelude.iter().for_each(|action| cluster.perform(scenario, *action));
        cluster
    }

    fn next(&self, scenario: &Scenario, (): &(), action: Action) -> Option<Cluster> {
        let mut next = self.clone();
        next.perform(scenario, action);
        let is_within =
            next.processes.iter().all(|it| it.replica().log().last().index.0 <= scenario.entries);
        (next.broken.is_some() || is_within).then_some(next)
    }

    fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }

    fn is_goal(&self, scenario: &Scenario) -> bool {
        let mut replacements =
            self.processes[scenario.voters as usize..].iter().map(|it| it.replica());
        let second = self.leaders.keys().nth(1);
        replacements.any(|it| !it.is_recovering() && Some(&it.term()) == second)
    }

    fn possible(&self, scenario: &Scenario, actions: &mut Vec<Action>) {
        let is_decided =
            self.campaigns == 0 && self.processes.iter().all(|it| it.role() != Role::Candidate);
        if is_decided && !scenario.outlasts_elections {
            return;
        }
        let candidates = scenario.candidates.get(scenario.candidates.len() - self.campaigns);
        for place in self.running() {
            let (process, replica) = (&self.processes[place], self.processes[place].replica());
            for other in (0..self.lives.len()).filter(|other| self.id(*other) != replica.id) {
                self.possible_between(scenario, place, other, actions);
            }
            let replies = self.delayed.iter().enumerate().filter(|(_, (_, it))| it.0 == replica.id);
            actions.extend(replies.map(|(reply, _)| Action::Arrive { reply, at: place }));
            actions.extend((self.faults > 0).then_some(Action::Restart(place)));
            if candidates.is_some_and(|ids| ids.contains(&replica.id.0))
                && process.raft.state().deadline().is_some()
            {
                actions.push(Action::Campaign(place));
            }
            if process.leads() {
                let members = replica.membership();
                let may_change = !scenario.next_voters.is_empty() && members.version == 0;
                let may_roll_back = members.is_joint() && process.clock == Time(0);
                actions.extend((self.writes > 0).then_some(Action::Write(place)));
                actions.extend(may_change.then_some(Action::Change(place)));
                actions.extend(may_roll_back.then_some(Action::RollBack(place)));
            }
        }
    }
}

impl Cluster {
    fn possible_between(
        &self,
        scenario: &Scenario,
        from: usize,
        to: usize,
        actions: &mut Vec<Action>,
    ) {
        let (sender, receiver) = (&self.processes[from], &self.processes[to]);
        let leads = sender.leads() && sender.replica().term() >= receiver.replica().term();
        let is_queued = self.queues.contains_key(&(from, to));
        match self.lives[to] {
            Life::Stopped => {}
            // Replacements of one id are alike until they start.
            Life::Unborn
                if self.lives[to - 1] == Life::Unborn && self.id(to - 1) == self.id(to) => {}
            // A blank node that meets no commit cannot be told from a node of a new cluster.
            Life::Unborn if scenario.hashed_ids => {
                let shows_commit = leads && sender.replica().commit_index() > LogIndex(0);
                actions.extend(shows_commit.then_some(Action::Exchange(from, to)));
            }
            Life::Unborn | Life::Running if leads || is_queued => {
                actions.push(Action::Exchange(from, to));
                actions.extend((self.faults > 0).then_some(Action::Delay(from, to)));
                actions.extend((self.faults > 0 && is_queued).then_some(Action::Lose(from, to)));
            }
            Life::Unborn | Life::Running => {}
        }
    }

    fn perform(&mut self, scenario: &Scenario, action: Action) {
        match action {
            Action::Exchange(from, to) => {
                self.start(scenario, to);
                self.exchange(from, to);
            }
            Action::Delay(from, to) => {
                self.faults -= 1;
                self.start(scenario, to);
                for reply in [self.beat(from, to), self.deliver(from, to)].concat() {
                    self.delayed.push((to, Arc::new(reply)));
                }
            }
            Action::Lose(from, to) => {
                self.faults -= 1;
                self.queues.remove(&(from, to));
            }
            Action::Arrive { reply, at } => {
                let (_, reply) = &self.delayed[reply];
                self.step(at, reply.1.clone());
            }
            Action::Restart(place) => {
                self.faults -= 1;
                let old = &self.processes[place];
                self.processes[place] = Arc::new(old.restarted(old.seed + 1));
            }
            Action::Campaign(place) => self.campaign(place),
            Action::Write(place) => {
                self.writes -= 1;
                self.step(place, Input::ProposeNoOp(RequestId(0)));
            }
            Action::Change(place) => {
                let wanted = Membership::of(scenario.next_voters.iter().copied().map(NodeId));
                self.step(place, Input::ChangeMembership(RequestId(0), wanted.into()));
            }
            Action::RollBack(place) => {
                let sent = self.act(place, |process, sent| process.wait(GIVES_UP, sent));
                self.post(place, sent, None);
            }
        }
        self.drop_obsolete();
        // Only those that the action has changed are not shared with the previous state.
        self.processes.iter_mut().filter_map(Arc::get_mut).for_each(Process::seal);
        if let Err(why) = self.check() {
            let ids = Vec::from_iter(scenario.ids());
            self.broken = Some(format!("{why} (processes from 0 on have the ids {ids:?})"));
        }
    }

    fn start(&mut self, scenario: &Scenario, place: usize) {
        if self.lives[place] == Life::Unborn && scenario.level == Level::FIRST {
            for old in 0..place {
                if self.id(old) == self.id(place) {
                    self.lives[old] = Life::Stopped;
                }
            }
        }
        self.lives[place] = Life::Running;
    }

    fn exchange(&mut self, from: usize, to: usize) {
        let role = self.processes[from].role();
        let mut replies = [self.beat(from, to), self.deliver(from, to)].concat();
        while !replies.is_empty() {
            for (_, reply) in replies {
                let sent = self.turn(from, reply);
                self.post(from, sent, Some(to));
            }
            if self.processes[from].role() != role {
                return;
            }
            replies = self.deliver(from, to);
        }
    }

    /// Delivers a heartbeat if the sender leads. Returns the replies.
    fn beat(&mut self, from: usize, to: usize) -> Vec<Sent> {
        let heartbeat = self.processes[from].heartbeat.clone();
        heartbeat.map_or_default(|heartbeat| self.turn(to, heartbeat))
    }

    /// Delivers a queue. Returns the replies.
    fn deliver(&mut self, from: usize, to: usize) -> Vec<Sent> {
        let mut replies = Vec::new();
        for request in self.queues.remove(&(from, to)).unwrap_or_default() {
            replies.extend(self.turn(to, request.1.clone()));
        }
        replies
    }

    /// Lets a process stand for election. What it had queued before is lost.
    fn campaign(&mut self, place: usize) {
        self.campaigns -= 1;
        self.queues.retain(|(from, _), _| *from != place);
        if self.processes[place].leads() {
            self.turn(place, Input::Timeout); // it steps down
        }
        for (from, request) in self.turn(place, Input::Timeout) {
            let Input::Message { term, message: Message::PreVote(request), .. } = request else {
                continue;
            };
            let PreVote { proposed, round, .. } = request;
            let reply = Message::PreVoteReply(PreVoteReply { proposed, granted: true, round });
            let stamped =
                ReplyWithGeneration { generation: LogIndex(u64::MAX), reply: reply.into() };
            self.step(
                place,
                Input::Message { from, term, message: Message::ReplyWithGeneration(stamped) },
            );
        }
    }

    fn step(&mut self, place: usize, input: Input) {
        let sent = self.turn(place, input);
        self.post(place, sent, None);
    }

    fn turn(&mut self, place: usize, input: Input) -> Vec<Sent> {
        self.act(place, |process, sent| process.turn(input, sent))
    }

    /// Returns all that a process sends but heartbeats. A leader keeps its last one for exchanges.
    fn act(&mut self, place: usize, act: impl FnOnce(&mut Process, &mut Vec<Sent>)) -> Vec<Sent> {
        let (process, mut sent) = (Arc::make_mut(&mut self.processes[place]), Vec::new());
        act(process, &mut sent);
        let beats = sent.extract_if(.., |it| matches!(message(it), Some(Message::Heartbeat(_))));
        if let Some((_, heartbeat)) = beats.last() {
            process.heartbeat = Some(heartbeat);
        }
        if !process.leads() {
            process.heartbeat = None;
        }
        sent
    }

    /// Queues requests. Those for the id of a `partner` in an exchange reach no other process.
    fn post(&mut self, from: usize, sent: Vec<Sent>, partner: Option<usize>) {
        for request in sent.into_iter().map(Arc::new) {
            // A leader reaches a replacement by its next heartbeat, but a candidate asks only once.
            let waits = matches!(message(&request), Some(Message::RequestVote(_)));
            let partner = partner.filter(|partner| self.id(*partner) == request.0);
            for to in partner.map_or(0..self.lives.len(), |partner| partner..partner + 1) {
                if self.id(to) == request.0 && (waits || self.lives[to] == Life::Running) {
                    let queue = self.queues.entry((from, to)).or_default();
                    queue.retain(|earlier| *earlier != request);
                    queue.push(Arc::clone(&request));
                }
            }
        }
    }

    fn drop_obsolete(&mut self) {
        let Cluster { processes, lives, queues, delayed, .. } = self;
        let reaches = |from: usize, to: usize, (id, input): &Sent| {
            let replica = processes[to].replica();
            ![lives[from], lives[to]].contains(&Life::Stopped)
                && replica.id == *id
                && matches!(input, Input::Message { term, .. } if replica.term() <= *term)
        };
        queues.retain(|(from, to), queue| {
            queue.retain(|request| reaches(*from, *to, request));
            !queue.is_empty()
        });
        delayed.retain(|(from, reply)| (0..lives.len()).any(|to| reaches(*from, to, reply)));
    }

    fn check(&mut self) -> Result<(), &'static str> {
        for process in &self.processes {
            self.commits.record(process.replica())?;
            if process.impossible.contains(Decision::TWO_PASTS) {
                return Err("a leader's log is rejected");
            }
        }
        for (place, leader) in self.processes.iter().enumerate().filter(|(_, it)| it.leads()) {
            if *self.leaders.entry(leader.replica().term()).or_insert(place) != place {
                return Err("two leaders in one term");
            }
            self.commits.check_leader(leader.replica())?;
        }
        Ok(())
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.lives.len()).filter(|place| self.lives[*place] == Life::Running)
    }

    fn id(&self, place: usize) -> NodeId {
        self.processes[place].replica().id
    }
}
