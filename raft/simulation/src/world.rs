//! One simulated cluster: nodes, network, clients and faults on one thread and virtual time. Must
//! never read a real clock, nor generate random numbers from anything but the seed.

use std::collections::{BTreeMap, VecDeque};

use rand::RngExt;
use servers::group::api::Batch;
use servers::lifecycle::HostAnswer;
use servers::transport::Change;
use states::Time;
use states::random::SplitMix64;

use crate::Plan;
use crate::bandwidth::Traffic;
use crate::checks::{SafetyChecker, Violation};
use crate::clients::{Clients, LowerBounds, MAX_READ_AGE, Outcomes, PendingBatch};
use crate::counters::Tally;
use crate::coverage::{Coverage, STARVED, STRANDED, min_commits};
use crate::duplicate_ids::Twins;
use crate::faulty_minority::{MinorityFaults, OpenChange};
use crate::final_recovery::SETTLE_TIMEOUT;
use crate::hanging_disks::HangingDisks;
use crate::lifecycle::{Omissions, StatusRequest};
use crate::logged_membership::LoggedMemberships;
use crate::network::{LinkId, Network};
use crate::node::{Cluster, Node};
use crate::observe::Observations;
use crate::offline_damage::DamageVerdict;
use crate::overload::AbandonedBatches;
use crate::profiles::Scenario;
use crate::scenarios::LATE_START;
use crate::settings::{Conditions, Kind};
use crate::small_mtu::SmallMtu;
use crate::trace;
use crate::workload::{Checked, Workload};

/// A seed that commits too little keeps all its faults for up to this many times its steps.
const MAX_EXTENSION: u64 = 4;

/// Something that happens at a moment of virtual time.
pub(crate) enum Event {
    Frame { to: usize, frame: Vec<u8>, corrupt: bool },
    Connection { node: usize, run: u32, change: Change },
    Turn { node: usize, run: u32 },
    Sync { node: usize, run: u32 },
    Ask { client: usize },
    GiveUp { client: usize, moment: u64 },
    Fault,
    AdminRequest,
    CutOff { is_deaf: bool },
    EmptyDisk,
    Flip,
    Heal { partition: u64 },
    Flap { partition: u64 },
    Unstick { link: LinkId },
    Restart { node: usize },
    Resume { node: usize },
    KeepAlive { node: usize },
    LongCommand { node: usize },
    Free { node: usize },
    Keep { node: usize, run: u32 },
    Inject { near: Option<usize> },
    Shutdown { node: usize, run: u32, deadline: u64 },
    Unthrottle { node: usize },
    EndTwins,
    Tick { process: u64 },
    Join { process: u64 },
    Repair,
    Question { node: usize, question: StatusRequest },
    Answer { question: StatusRequest, answer: Box<HostAnswer>, is_sound: bool },
}

impl Event {
    /// The host at which it happens.
    pub(crate) fn host(&mut self) -> Option<&mut usize> {
        match self {
            Event::Frame { to: node, .. }
            | Event::Connection { node, .. }
            | Event::Turn { node, .. }
            | Event::Sync { node, .. }
            | Event::Restart { node }
            | Event::Resume { node }
            | Event::KeepAlive { node }
            | Event::Free { node }
            | Event::Keep { node, .. }
            | Event::Question { node, .. }
            | Event::Shutdown { node, .. }
            | Event::Unthrottle { node } => Some(node),
            _ => None,
        }
    }
}

/// Statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Turns of servers.
    pub turns: u64,
    /// Inputs into servers.
    pub steps: u64,
    /// Committed entries.
    pub commits: u64,
    /// Terms that had a leader.
    pub elections: u64,
    /// Crashes of nodes, whatever the reason.
    pub crashes: u64,
    /// Faults that happened, by kind.
    pub faults: Tally<Kind>,
    /// Results of starts on damaged disks.
    pub damaged: Tally<DamageVerdict>,
    /// Situations that came up.
    pub coverage: Coverage,
    /// Result of the workload's own checks.
    pub judged: Checked,
    /// Frames handed to the network, except those that carry only parts of snapshots or of replies.
    pub frames: u64,
    /// Batches of clients by outcome.
    pub outcomes: Outcomes,
    /// Hash over the nodes' states after each turn: equal for equal runs.
    pub digest: u64,
}

impl Report {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Report) {
        self.turns += other.turns;
        self.steps += other.steps;
        self.commits += other.commits;
        self.elections += other.elections;
        self.crashes += other.crashes;
        self.faults.merge(&other.faults);
        self.damaged.merge(&other.damaged);
        self.coverage.merge(&other.coverage);
        self.judged.good += other.judged.good;
        self.judged.undecided += other.judged.undecided;
        self.frames += other.frames;
        self.outcomes.done += other.outcomes.done;
        self.outcomes.refused += other.outcomes.refused;
        self.outcomes.uncertain += other.outcomes.uncertain;
        self.digest = self.digest.wrapping_add(other.digest); // seeds finish in any order
    }
}

/// A cluster in the middle of its run.
pub struct World<W: Workload> {
    /// The simulated time, in microseconds.
    pub now: u64,
    pub(crate) sequence: u64,
    pub(crate) events: BTreeMap<(u64, u64), Event>,
    pub(crate) random: SplitMix64,
    /// Chooses what people order.
    pub(crate) operator: SplitMix64,
    /// Chooses when disks are lost, and the faults of a profile.
    pub(crate) thief: SplitMix64,
    /// The parameters of this run.
    pub conditions: Conditions,
    /// The cluster's identity, and the node ids of its hosts.
    pub cluster: Cluster,
    /// The nodes, indexed by host.
    pub nodes: Vec<Node<W::Machine>>,
    pub(crate) twins: Option<Twins>,
    /// Two bits for each listed host of another cluster: it is down (0), is busy (1), or answers.
    pub(crate) foreign: u32,
    pub(crate) omissions: Omissions,
    /// The simulated network between the nodes.
    pub network: Network,
    pub(crate) small_mtus: Vec<SmallMtu>,
    pub(crate) sickness: MinorityFaults,
    pub(crate) impatience: AbandonedBatches,
    pub(crate) open_change: Option<OpenChange>,
    pub(crate) traffic: Traffic,
    pub(crate) hanging_disks: HangingDisks,
    pub(crate) clients: Clients<W>,
    /// The batches under way that nodes have submitted themselves, and how many have ended.
    pub(crate) own_batches: BTreeMap<usize, PendingBatch>,
    pub(crate) own_outcomes: u64,
    pub(crate) checks: SafetyChecker<W::Machine>,
    pub(crate) stated: LoggedMemberships,
    pub(crate) observed: Observations,
    /// Nodes that clients send requests to.
    pub asked: Vec<usize>,
    /// Whether bits still flip.
    pub flipping: bool,
    /// Whether clients send new requests.
    pub(crate) asking: bool,
    /// When clients asked lately, and how many commands were committed then.
    lengths: VecDeque<(u64, u64)>,
    pub(crate) report: Report,
    pub(crate) traced: bool,
}

impl<W: Workload> World<W> {
    /// Creates the cluster that the plan's seed generates.
    pub fn new(workload: W, plan: &Plan, traced: bool) -> World<W> {
        let mut random = SplitMix64::new(plan.seed);
        let mut drawn = Conditions::generate(&mut random);
        // Generators of their own, so that these draws change nothing else that a seed generates.
        let mut operator = SplitMix64::new(plan.seed.rotate_left(32));
        drawn.draw_admin_requests(&mut operator);
        let mut thief = SplitMix64::new(plan.seed.rotate_left(16));
        drawn.draw_lost_disks(&mut thief);
        drawn.generate_leases(&mut SplitMix64::new(plan.seed.rotate_left(48)));
        drawn.generate_health_checks(&mut SplitMix64::new(plan.seed.rotate_left(8)));
        match workload.profile() {
            Some(profile) => drawn = profile.apply(&drawn, &mut thief),
            None => drawn.generate_snapshots(&mut SplitMix64::new(!plan.seed)),
        }
        drawn.generate_status_requests(&mut SplitMix64::new(plan.seed.rotate_left(24)));
        let mut conditions =
            plan.without.iter().fold(drawn, |conditions, kind| conditions.without(*kind));
        conditions.nodes = plan.nodes.unwrap_or(conditions.nodes);
        let cluster = Cluster::generate(&mut random, conditions.nodes);
        let cluster = if conditions.scenario.has_hashed_ids { cluster.hashed() } else { cluster };
        let nodes = cluster
            .ids()
            .map(|id| {
                Node::bootstrap(
                    &cluster,
                    &conditions,
                    id,
                    random.random_range(0..=conditions.clock_drift),
                )
            })
            .collect();
        let network = Network::new(conditions.nodes, conditions.uneven, &mut random);
        let clients = Clients::new(conditions.clients, workload);
        let checks = SafetyChecker::new(clients.workload.machine(), conditions.session_limits);
        let stated = LoggedMemberships::new(cluster.ids().collect());
        let observed = Observations::new(conditions.nodes, conditions.clients);
        let mut world = World {
            now: 1_000_000,
            sequence: 0,
            events: BTreeMap::new(),
            random,
            operator,
            thief,
            conditions,
            cluster,
            nodes,
            twins: None,
            foreign: 0,
            omissions: Omissions::default(),
            network,
            small_mtus: Vec::new(),
            sickness: MinorityFaults::default(),
            impatience: AbandonedBatches::default(),
            open_change: None,
            traffic: Traffic::default(),
            hanging_disks: HangingDisks::new(),
            clients,
            own_batches: BTreeMap::new(),
            own_outcomes: 0,
            checks,
            stated,
            observed,
            asked: Vec::new(),
            flipping: true,
            asking: true,
            lengths: VecDeque::new(),
            report: Report::default(),
            traced,
        };
        for node in 0..world.nodes.len() {
            let is_late = node == 0 && world.conditions.scenario.starts_late;
            let at = match is_late {
                true => LATE_START + world.random.random_range(0..3_000_000),
                false => world.now + world.random.random_range(0..100_000),
            };
            world.schedule(at, Event::Restart { node });
        }
        for client in 0..world.conditions.clients {
            world.schedule(world.now, Event::Ask { client });
        }
        world.asked = (0..world.nodes.len()).collect();
        world.set_first_clocks();
        world.schedule_fault();
        world.schedule_admin_request();
        world.schedule_lost_disk();
        world.schedule_flip();
        world.schedule_injection();
        world.schedule_repair();
        world.note_size();
        for kind in world.conditions.permanent_faults() {
            world.report.faults.add(kind);
        }
        world
    }

    /// The settings that the seed generated.
    pub fn conditions(&self) -> &Conditions {
        &self.conditions
    }

    /// Number of inputs that the servers have taken.
    pub fn steps(&self) -> u64 {
        self.report.steps
    }

    /// One line about each node.
    pub fn nodes(&self) -> Vec<String> {
        self.nodes.iter().map(Node::describe).collect()
    }

    /// Runs until the servers have taken `steps` inputs, then stops all faults and checks that the
    /// cluster recovers.
    pub fn run(&mut self, steps: u64) -> Result<Report, Violation> {
        self.checks.reference.check()?;
        self.bootstrap()?;
        match self.conditions.scenario {
            Scenario { has_sick_minority: true, .. } => self.run_sick_episodes(steps)?,
            Scenario { has_overload: true, .. } => self.run_bursts(steps)?,
            _ => self.happen_up_to(steps)?,
        }
        let least = min_commits(&self.conditions, steps);
        let is_starved = |world: &World<W>| {
            world.checks.committed() < least
                && world.conditions.fault_every > 0
                && !world.is_stranded()
        };
        for times in 2..=MAX_EXTENSION {
            if is_starved(self) {
                self.happen_up_to(times * steps)?;
            }
        }
        // A seed may generate so many outages that a majority is hardly ever connected.
        let was_starved = is_starved(self);
        self.end_faults()?;
        if was_starved {
            self.report.coverage.add_extra(STARVED);
            self.run_until(SETTLE_TIMEOUT, |world| world.checks.committed() >= least)?;
        }
        if !self.check_cluster_recovers()? {
            self.report.coverage.add_extra(STRANDED);
            (0..self.conditions.clients)
                .try_for_each(|client| self.clients.on_batch_lost(client))?;
        } else {
            let commits = self.checks.committed();
            if commits < least {
                return Err(format!("vacuous: {commits} committed entries, {least} at least"));
            }
        }
        self.report.commits = self.checks.committed();
        self.report.elections = self.checks.election_count() as u64;
        self.report.outcomes = self.clients.outcomes;
        self.clients.abandon_pending()?;
        self.report.judged = self.clients.workload.finish()?;
        Ok(self.report.clone())
    }

    fn happen_up_to(&mut self, steps: u64) -> Result<(), Violation> {
        // Without a leader, nodes that have lost their disks never start, and take no steps.
        let asks = self.conditions.scenario.asks_peers && self.nodes.len() > 1;
        let may_start = |node: &Node<_>| node.is_up() || node.is_intact() || !asks;
        while self.report.steps < steps
            && self.report.turns < 4 * steps
            && self.nodes.iter().any(may_start)
        {
            self.process_next_event()?;
        }
        Ok(())
    }

    pub(crate) fn schedule(&mut self, at: u64, event: Event) {
        self.sequence += 1;
        self.events.insert((at, self.sequence), event);
    }

    /// Performs the next event.
    pub fn process_next_event(&mut self) -> Result<(), Violation> {
        let Some(((at, _), event)) = self.events.pop_first() else {
            return Err("liveness: nothing will ever happen again".to_string());
        };
        self.now = self.now.max(at);
        match event {
            Event::Frame { to, .. } if to >= self.nodes.len() => {}
            Event::Frame { to, frame, corrupt } => self.on_frame(to, &frame, corrupt)?,
            Event::Connection { node, run, change } => self.on_connection(node, run, change)?,
            Event::Turn { node, run } => self.on_turn(node, run)?,
            Event::Sync { node, run } => self.on_sync(node, run)?,
            Event::Ask { client } => self.on_ask(client),
            Event::GiveUp { client, moment } => self.on_give_up(client, moment)?,
            Event::Fault => self.on_fault()?,
            Event::AdminRequest => self.on_admin_request(),
            Event::CutOff { is_deaf } => self.cut_leader_off(is_deaf),
            Event::EmptyDisk => self.on_lost_disk()?,
            Event::Flip => self.on_flip(),
            Event::Heal { partition } => self.network.heal(partition),
            Event::Flap { partition } => self.on_flap(partition),
            Event::Unstick { link } => self.on_unstick(link),
            Event::Restart { node } => self.restart(node)?,
            Event::Resume { node } => self.resume(node)?,
            Event::KeepAlive { node } => self.keep_alive(node)?,
            Event::LongCommand { node } => self.keep_busy(node),
            Event::Free { node } => {
                self.nodes[node].free_disk();
                self.begin_sync(node)?;
            }
            Event::Keep { node, run } => self.on_background_step(node, run)?,
            Event::Inject { near } => self.on_injection(near)?,
            Event::Shutdown { node, run, deadline } => self.on_shutdown(node, run, deadline)?,
            Event::Unthrottle { node } => self.throttle(node, false),
            Event::EndTwins => self.end_twins()?,
            Event::Join { process } => self.on_join(process)?,
            Event::Repair => self.on_repair()?,
            Event::Tick { process } => self.on_tick(process)?,
            Event::Question { node, question } => self.on_status_request(node, question),
            Event::Answer { question, answer, is_sound } => {
                self.on_answer(question, *answer, is_sound)?
            }
        }
        Ok(())
    }

    pub(crate) fn trace(&self, line: impl FnOnce() -> String) {
        if self.traced {
            trace::add(format!("{:>10.3} ms  {}", self.now as f64 / 1000.0, line()));
        }
    }

    pub(crate) fn trace_all(&self, lines: impl FnOnce() -> Vec<String>) {
        if self.traced {
            lines().into_iter().for_each(|line| self.trace(|| line));
        }
    }

    fn on_frame(&mut self, to: usize, frame: &[u8], corrupt: bool) -> Result<(), Violation> {
        let refused = self.nodes[to].refused_frames();
        if self.nodes[to].receive_frame(self.now, frame, corrupt)? {
            self.wake(to);
        } else {
            self.note_refusal(to, &refused);
            if self.nodes[to].refused_frames().older_incarnation > refused.older_incarnation {
                self.wake(to);
            }
        }
        Ok(())
    }

    /// Decides randomly whether something happens that has this chance, out of 10,000.
    pub(crate) fn occurs_with_chance(&mut self, chance: u32) -> bool {
        chance > 0 && self.random.random_range(0..10_000) < chance
    }

    /// Schedules a turn of the node soon. It also takes what arrives until then.
    pub(crate) fn wake(&mut self, node: usize) {
        let at = self.now + self.random.random_range(5..200);
        self.schedule_turn(node, at);
    }

    fn on_ask(&mut self, client: usize) {
        if !self.asking || client >= self.clients.active || self.clients.is_waiting(client) {
            return;
        }
        let choice = self.random.random_range(0..self.asked.len().max(1));
        let Some(node) = self.asked.get(choice).copied().filter(|node| self.nodes[*node].is_up())
        else {
            let at = self.now + 50_000;
            return self.schedule(at, Event::Ask { client });
        };
        let applied = self.nodes[node].server().map_or(0, |server| server.machine().seen().length);
        let all = self.checks.committed_command_count();
        self.lengths.push_back((self.now, all));
        let aged = self.length_at(self.nodes[node].time_before(self.now, MAX_READ_AGE));
        let floor = LowerBounds { all, node: applied, aged };
        let (cost, waited) = self.draw_cost_and_wait(client);
        let usual_cost = std::mem::replace(&mut self.clients.cost, cost);
        let (operations, stale) =
            self.clients.next_batch(client, &mut self.random, &self.conditions, floor);
        self.clients.cost = usual_cost;
        self.trace(|| {
            format!(
                "client {client} asks {}: {}",
                self.nodes[node].id,
                trace::describe_operations(&operations)
            )
        });
        self.observed.on_client_request(client, self.now, &operations, stale.is_some());
        let arrived = Time(self.nodes[node].clock(self.now).saturating_sub(waited));
        self.nodes[node].submit_batch(client, Batch { arrived, operations, stale });
        self.schedule_client_timeout(client);
        self.wake(node);
    }

    /// Number of commands that were committed at this time, as far as that is remembered.
    fn length_at(&mut self, time: u64) -> u64 {
        while self.lengths.get(1).is_some_and(|(at, _)| *at <= time) {
            self.lengths.pop_front();
        }
        self.lengths.front().filter(|(at, _)| *at <= time).map_or(0, |(_, length)| *length)
    }
}
