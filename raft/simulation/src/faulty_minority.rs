//! A minority of the nodes has persistent faults, while the others restart and the members change.
//! The healthy majority must commit writes before any of those faults is repaired.
//!
//! A node that is down is the easiest case. A sick node still answers heartbeats, or still leads.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use states::random::SplitMix64;
use states::{Decision, Role, Space};

use crate::checks::Violation;
use crate::counters::{Named, named};
use crate::coverage::SERVED_BESIDE_SICK;
use crate::final_recovery::SETTLE_TIMEOUT;
use crate::network::LinkId;
use crate::node::{Node, TurnResult};
use crate::settings::{Conditions, Kind};
use crate::workload::Workload;
use crate::world::{Event, World};

/// Time between the last fault and the check, in microseconds. Wrong data is found in this time.
const CHECK_DELAY_MICROS: u64 = 2_500_000;
/// Number of election timeouts after which a leader must have committed or rolled back its change.
const LONGEST_CHANGE: u64 = 3;

named! {
    /// A fault that lasts until the majority has proved that it serves.
    Ailment {
        /// No sync and no background task finishes.
        HangingDisk = "sick: hanging disk",
        /// Syncs take up to two seconds.
        SlowDisk = "sick: slow disk",
        /// The disk has no space for commands.
        FullDisk = "sick: full disk",
        /// The state machine has wrong data, and the node cannot heal.
        WrongData = "sick: wrong data",
        /// The node's links lose large frames.
        SmallMtu = "sick: small MTU",
        /// The node's links carry a few bytes a second, from it or also to it.
        SlowLink = "sick: slow link",
        /// Some of the node's links are cut in both directions.
        CutLinks = "sick: cut links",
        /// Some of the node's links are cut in one direction.
        OneWayLinks = "sick: one-way links",
        /// The state machine keeps the node busy nearly all the time.
        SlowMachine = "sick: slow state machine",
        /// The state machine applies nothing.
        StuckMachine = "sick: stuck state machine",
        /// The host has lost power.
        Outage = "sick: outage",
    }
}

impl Ailment {
    /// Returns whether a node can have both. A machine that applies nothing is never busy.
    fn fits(self, other: Ailment) -> bool {
        let is_of_machine = |it| matches!(it, Ailment::SlowMachine | Ailment::StuckMachine);
        self != other && !(is_of_machine(self) && is_of_machine(other))
    }
}

/// One step of an episode.
#[derive(Clone, Copy)]
enum Step {
    Sicken(usize, Ailment),
    Restart(usize),
    Remove(usize),
    ChangeMembers,
    Transfer,
}

/// The faults of the present episode.
#[derive(Default)]
pub(crate) struct MinorityFaults {
    ailments: Vec<(usize, Ailment)>,
    partitions: Vec<u64>,
    /// The bytes that each lane of a slow link carries in a second.
    slow_links: BTreeMap<LinkId, u64>,
}

impl MinorityFaults {
    pub fn bandwidth(&self, link: LinkId) -> Option<u64> {
        self.slow_links.get(&link).copied()
    }

    pub fn has(&self, node: usize, ailment: Ailment) -> bool {
        self.ailments.contains(&(node, ailment))
    }
}

/// A change of the voters that its leader has neither committed nor rolled back.
#[derive(Clone, Copy)]
pub(crate) struct OpenChange {
    node: usize,
    run: u32,
    joint_entry: messages::LogPosition,
    /// The leader's clock when it began the change.
    began: u64,
}

impl Conditions {
    /// Generates the settings of a cluster with a sick minority, often with very small limits.
    pub(crate) fn draw_sick_minority(&mut self, random: &mut SplitMix64) {
        (self.scenario.has_sick_minority, self.scenario.is_reckless) = (true, false);
        self.nodes = [3, 5][random.random_range(0..2)];
        self.waiting_bytes = [150, 2 << 10, 1 << 20][random.random_range(0..3)];
        (self.clients, self.think, self.verify_every) = (3, 400_000, 1_000_000);
        // Clock rates and lost frames are faults of the healthy nodes too.
        (self.loss, self.clock_drift) = (0, self.clock_drift.min(1_000));
    }
}

impl<W: Workload> World<W> {
    /// Runs one episode, and further ones until the servers have taken `steps` inputs.
    pub(crate) fn run_sick_episodes(&mut self, steps: u64) -> Result<(), Violation> {
        let is_healthy = |world: &World<W>| world.nodes.iter().all(Node::is_correct);
        loop {
            self.run_until(SETTLE_TIMEOUT, |world| world.nodes.iter().all(Node::is_up))?;
            self.call_all_back()?;
            self.await_leader()?;
            // The checks at the end of the run deal with a node that does not heal.
            if !self.run_until(SETTLE_TIMEOUT, is_healthy)? {
                break;
            }
            self.run_sick_episode()?;
            if self.report.steps >= steps {
                break;
            }
        }
        Ok(())
    }

    fn run_sick_episode(&mut self) -> Result<(), Violation> {
        // Nodes must have confirmed each other's data before they can prove one of them wrong.
        let warm_up = self.thief.random_range(0..2 * self.conditions.verify_every);
        self.run_until(warm_up, |_| false)?;
        let (sick, steps) = self.draw_episode();
        for step in steps {
            self.take_step(step)?;
            let longest = [1, 1, 300_000, 2_500_000][self.thief.random_range(0..4)];
            let pause = self.thief.random_range(0..longest);
            self.run_until(pause, |_| false)?;
        }
        self.run_until(CHECK_DELAY_MICROS, |_| false)?;
        if self.check_majority_serves(sick)? {
            self.report.coverage.add_extra(SERVED_BESIDE_SICK);
            self.check_change_ends(sick)?;
        }
        self.cure()
    }

    /// Returns the sick nodes, one bit each, and the steps in their order.
    fn draw_episode(&mut self) -> (u32, Vec<Step>) {
        let count = self.conditions.nodes;
        let data_nodes = (0..count).filter(|node| !self.is_witness(*node)).count();
        let witness = self.conditions.scenario.witness.map(|it| it.host);
        let leader = self.nodes.iter().position(Node::is_leader).unwrap_or(0);
        let random = &mut self.thief;
        let mut nodes = Vec::from_iter((0..count).filter(|node| *node != leader));
        nodes.shuffle(random);
        nodes.insert(if random.random_bool(0.7) { 0 } else { count - 1 }, leader);
        let (sick, healthy) = nodes.split_at((count - 1) / 2);

        // Wrong data has no effect unless a majority with the right data finds it.
        let is_found = 2 * (data_nodes - sick.len()) > count;
        let draw = |random: &mut SplitMix64| *Ailment::ALL.choose(random).expect("some ailments");
        let shared = random.random_bool(0.4).then(|| draw(random));
        let mut steps = Vec::new();
        for node in sick {
            let first = shared.unwrap_or_else(|| draw(random));
            let second = random.random_bool(0.6).then(|| draw(random)).filter(|it| first.fits(*it));
            let applies =
                |it: &Ailment| *it != Ailment::WrongData || (is_found && Some(*node) != witness);
            let ailments = [first].into_iter().chain(second).filter(applies);
            steps.extend(ailments.map(|ailment| Step::Sicken(*node, ailment)));
        }
        // An arbitrary change could leave only nodes with wrong data as voters.
        let has_wrong_data =
            steps.iter().any(|it| matches!(it, Step::Sicken(_, Ailment::WrongData)));
        let other = *healthy.choose(random).expect("a majority");
        steps.extend(random.random_bool(0.5).then_some(Step::Restart(other)));
        steps.extend(match random.random_range(0..10) {
            0..2 => Some(Step::Remove(leader)),
            2..4 => Some(Step::Remove(random.random_range(0..count))),
            4 if !has_wrong_data => Some(Step::ChangeMembers),
            5 => Some(Step::Transfer),
            _ => None,
        });
        steps.shuffle(random);
        (sick.iter().fold(0, |bits, node| bits | 1 << node), steps)
    }

    fn take_step(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Sicken(node, ailment) => self.sicken(node, ailment)?,
            Step::Restart(node) => {
                let back = self.now + self.thief.random_range(1_000..1_500_000);
                let kind = if self.thief.random_bool(0.5) { Kind::Kill } else { Kind::Crash };
                self.take_down_until(kind, node, back)?;
            }
            Step::Remove(node) => {
                self.trace(|| format!("remove n{}", self.nodes[node].id));
                self.remove_member(node);
            }
            Step::ChangeMembers => self.change_members(),
            Step::Transfer => self.transfer_leadership(),
        }
        Ok(())
    }

    fn sicken(&mut self, node: usize, ailment: Ailment) -> Result<(), Violation> {
        self.trace(|| format!("n{} is {}", self.nodes[node].id, ailment.name()));
        self.report.faults.add_extra(ailment.name());
        self.sickness.ailments.push((node, ailment));
        match ailment {
            Ailment::HangingDisk => self.hang_disk(node, u64::MAX),
            Ailment::SlowDisk => self.nodes[node].slow_syncs_until(u64::MAX),
            Ailment::FullDisk => self.report_space(node, Space::Full),
            Ailment::WrongData => self.flip_at(node, false),
            Ailment::SmallMtu => self.shrink_mtu_of(node),
            Ailment::SlowLink => self.slow_links_of(node),
            Ailment::CutLinks | Ailment::OneWayLinks => self.cut_links_of(node, ailment),
            Ailment::SlowMachine => self.keep_busy(node),
            Ailment::StuckMachine => self.throttle(node, true),
            Ailment::Outage => self.take_down_until(Kind::Crash, node, u64::MAX)?,
        }
        Ok(())
    }

    fn report_space(&mut self, node: usize, space: Space) {
        self.nodes[node].report_space(space);
        self.wake(node);
    }

    fn slow_links_of(&mut self, node: usize) {
        let (bandwidth, is_symmetric) =
            (self.thief.random_range(10..60), self.thief.random_bool(0.5));
        let links = self.network.all().filter(|it| it.0 == node || (is_symmetric && it.1 == node));
        self.sickness.slow_links.extend(links.map(|link| (link, bandwidth)));
    }

    /// Cuts the links to some other nodes, usually so few that a leader still hears a majority.
    fn cut_links_of(&mut self, node: usize, ailment: Ailment) {
        let random = &mut self.thief;
        let mut peers = Vec::from_iter((0..self.conditions.nodes).filter(|peer| *peer != node));
        peers.shuffle(random);
        let most = if random.random_bool(0.8) { peers.len() / 2 } else { peers.len() };
        peers.truncate(random.random_range(1..=most));
        let mut links: Vec<LinkId> = Vec::new();
        for peer in peers {
            let both = [(node, peer), (peer, node)];
            match ailment {
                Ailment::OneWayLinks => links.extend(both.choose(random)),
                _ => links.extend(both),
            }
        }
        self.trace(|| format!("cut are {links:?}"));
        self.sickness.partitions.push(self.network.cut(links));
    }

    /// Lets a slow state machine execute its next long command. The node only sends keep-alive
    /// messages meanwhile.
    pub(crate) fn keep_busy(&mut self, node: usize) {
        if !self.sickness.has(node, Ailment::SlowMachine) {
            return;
        }
        let ends = self.now + self.thief.random_range(100_000..1_500_000);
        self.stay_busy(node, ends);
        let next = ends + self.thief.random_range(5_000..50_000);
        self.schedule(next, Event::LongCommand { node });
    }

    /// Lets a node send only keep-alive messages until a long command `ends`.
    pub(crate) fn stay_busy(&mut self, node: usize, ends: u64) {
        self.nodes[node].pause(self.now, false, false);
        let is_own = |event: &Event| matches!(event, Event::KeepAlive { node: it } if *it == node);
        if !self.events.values().any(is_own) {
            self.schedule(self.now + self.conditions.election / 6, Event::KeepAlive { node });
        }
        self.schedule(ends, Event::Resume { node });
    }

    /// Returns whether a node with a slow state machine leads.
    pub(crate) fn has_slow_leader(&self) -> bool {
        let mut leaders = (0..self.nodes.len()).filter(|node| self.nodes[*node].is_leader());
        leaders.any(|node| self.sickness.has(node, Ailment::SlowMachine))
    }

    fn cure(&mut self) -> Result<(), Violation> {
        self.trace(|| "all sick nodes are repaired".to_owned());
        let MinorityFaults { ailments, partitions, .. } = std::mem::take(&mut self.sickness);
        partitions.into_iter().for_each(|partition| self.network.heal(partition));
        self.small_mtus.clear();
        self.hanging_disks.clear();
        for (node, ailment) in ailments {
            match ailment {
                Ailment::SlowDisk => self.nodes[node].slow_syncs_until(0),
                Ailment::FullDisk => self.report_space(node, Space::Enough),
                Ailment::StuckMachine => self.throttle(node, false),
                Ailment::Outage => {
                    self.events.retain(|(at, _), _| *at != u64::MAX);
                    self.restart(node)?;
                }
                _ => {}
            }
        }
        self.run_until(self.under_way_for() + 2 * self.conditions.election, |_| false).map(drop)
    }

    /// Checks that no change of the voters stays open. A change with a witness only ends when a
    /// majority of the new voters holds the data, so the witness does not count here.
    fn check_change_ends(&mut self, sick: u32) -> Result<(), Violation> {
        let excluded = sick | !self.data_hosts();
        let has_ended = |world: &World<W>| {
            let leaders =
                world.nodes.iter().filter(|node| node.is_leader()).filter_map(Node::replica);
            let newest = leaders.max_by_key(|replica| replica.term());
            newest.is_some_and(|it| !it.membership().is_joint())
                || !world.must_serve_without(excluded)
        };
        match has_ended(self) || self.await_progress(has_ended)? {
            true => Ok(()),
            false => Err("liveness: a healthy majority runs, and a change stays open".to_owned()),
        }
    }

    /// Checks after each turn that a leader commits the change that it has begun, or rolls it back,
    /// both in time and before it steps down. No later leader may roll the change back.
    pub(crate) fn check_rollback(
        &mut self,
        node: usize,
        turn: &TurnResult,
    ) -> Result<(), Violation> {
        let Some(replica) = self.nodes[node].replica() else { return Ok(()) };
        let (log, clock) = (replica.log(), self.nodes[node].clock(self.now));
        for decision in &turn.decisions {
            if let Decision::ChangesVoters(index) = decision {
                let joint_entry = messages::LogPosition { term: replica.term(), index: *index };
                self.open_change =
                    Some(OpenChange { node, run: turn.run, joint_entry, began: clock });
            }
        }
        let Some(change) = self.open_change.filter(|it| it.node == node) else { return Ok(()) };
        let is_open = (turn.run, replica.term()) == (change.run, change.joint_entry.term)
            && log.membership_index() == change.joint_entry.index
            && replica.commit_index() < change.joint_entry.index
            && replica.disk_space() != Space::Exhausted;
        let is_overdue = clock > change.began + LONGEST_CHANGE * self.conditions.election;
        if !is_open {
            self.open_change = None;
        } else if is_overdue || turn.role != Role::Leader {
            return Err(format!(
                "liveness: {} neither commits nor rolls back its change",
                replica.id
            ));
        }
        Ok(())
    }
}
