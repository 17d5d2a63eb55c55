//! Empty nodes bootstrap a cluster while processes and disks fail, answers are late or come from
//! the wrong node, and lists differ. Lifecycles and directories are those of production. A cluster
//! that runs is a stand-in, which takes nodes in while most of its initial members' places are
//! filled.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::ErrorKind;

use messages::{ClusterId, Contact, Level, LogIndex, NodeId, NodeKind, Term};
use rand::RngExt;
use servers::group::integrity::local_state::Integrity;
use servers::lifecycle::bootstrap::Offer;
use servers::lifecycle::{
    self, Action, HostAnswer, Lifecycle, LifecycleEvent, LifecycleSettings, ListedHost, Origin,
    directory,
};
use servers::storage::{self, Disk, Identity, OpenError, Options, Superblock};
use states::random::SplitMix64;
use states::{Config, Micros, Time, WallTime};

use crate::checks::Violation;
use crate::{Fate, SimulatedDisk};

/// Number of events before the faults stop.
const EVENTS: usize = 3_000;
/// Number of rounds after that within which all must be members.
const CALM_ROUNDS: usize = 20;
const OPTIONS: Options = Options { first_segment: 16 << 10, segment: 16 << 10, ..Options::DEFAULT };

/// What has happened in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    /// Number of clusters that were bootstrapped, each when no directory had the one before.
    pub clusters: usize,
    /// Number of nodes that a running cluster has taken in.
    pub joined: usize,
    /// Number of disks that were lost, or whose files were quarantined.
    pub emptied: usize,
}

#[derive(Default)]
enum Process {
    #[default]
    Down,
    Asking(Box<Asking>),
    Member(Identity),
}

/// A process whose node has not started yet.
struct Asking {
    lifecycle: Lifecycle,
    now: Time,
    offer: Option<Offer>,
    actions: VecDeque<Action>,
    /// Facts on their way to the lifecycle.
    facts: VecDeque<LifecycleEvent>,
}

#[derive(Default)]
struct Node {
    disk: SimulatedDisk,
    process: Process,
    pinned: Option<ClusterId>,
    /// The cluster whose data the disk has, perhaps quarantined.
    holds: Option<ClusterId>,
}

struct World {
    random: SplitMix64,
    nodes: Vec<Node>,
    /// The node whose list lacks the next one.
    mistaken: Option<usize>,
    /// The ids under which a node has run, and may have promised something.
    have_run: BTreeSet<NodeId>,
    clusters: BTreeSet<ClusterId>,
    report: Report,
}

/// Runs the bootstrap that a seed generates.
///
/// # Errors
/// The property that did not hold.
pub fn run(seed: u64) -> Result<Report, Violation> {
    let mut random = SplitMix64::new(seed);
    let nodes = (0..random.random_range(2..=5)).map(|_| Node::default()).collect();
    let (have_run, clusters, report) = Default::default();
    let mut world = World { random, nodes, mistaken: None, have_run, clusters, report };
    let (faults, loses_disks) = (world.random.random_range(1..15), world.random.random_bool(0.7));
    for _ in 0..EVENTS {
        let node = world.random.random_range(0..world.nodes.len());
        match world.random.random_range(0..200) < faults {
            true => world.fault(node, loses_disks),
            false => world.step(node, true)?,
        }
        world.check()?;
    }
    world.recover()?;
    Ok(Report { clusters: world.clusters.len(), ..world.report })
}

fn name(node: usize) -> String {
    format!("n{node}")
}

impl World {
    fn list(&self, node: usize) -> Vec<usize> {
        let lacks = self.mistaken.filter(|it| *it == node).map(|_| (node + 1) % self.nodes.len());
        (0..self.nodes.len()).filter(|other| Some(*other) != lacks).collect()
    }

    /// Lets a node start, perform one action, or learn some facts.
    fn step(&mut self, node: usize, has_faults: bool) -> Result<(), Violation> {
        let process = match &mut self.nodes[node].process {
            Process::Member(_) => return Ok(()),
            Process::Down => {
                self.launch(node);
                return Ok(());
            }
            Process::Asking(process) => process,
        };
        // Meanwhile, the answers grow old.
        if process.actions.is_empty() && has_faults && self.random.random_bool(0.7) {
            return Ok(());
        }
        while process.actions.is_empty() {
            let fact = process.facts.pop_front().unwrap_or_else(|| {
                process.now = process.lifecycle.deadline().expect("it waits for something");
                LifecycleEvent::Tick(None)
            });
            process.actions.extend(process.lifecycle.step((process.now, WallTime(0)), fact));
        }
        match process.actions.pop_front().expect("there is one") {
            Action::Create(new)
                if new.replaces.is_none() && self.have_run.contains(&new.identity.node) =>
            {
                return Err(format!(
                    "founding: {} begins again, and forgets its promises",
                    new.identity
                ));
            }
            action @ (Action::Exit(_) | Action::Quarantine) => {
                return Err(format!(
                    "founding: nothing is damaged, and n{node} decides {action:?}"
                ));
            }
            action => self.perform(node, action, has_faults).unwrap_or_else(|_| self.crash(node)),
        }
        Ok(())
    }

    fn launch(&mut self, node: usize) {
        let others = self.list(node).into_iter().filter(|other| *other != node);
        let Config { heartbeat, election, .. } = Config::default();
        let lifecycle = Lifecycle::new(LifecycleSettings {
            name: name(node),
            kind: NodeKind::Data,
            has_secret: false,
            has_peer_tls: false,
            takeover_state: Default::default(),
            directory: name(node),
            others: others
                .map(|other| ListedHost { name: name(other), address: name(other) })
                .collect(),
            origin: Origin::Bootstrap(self.nodes[node].pinned),
            readmits: true,
            joins: false,
            capacity: u64::MAX,
            is_standalone: false,
            replacement_interval: Micros(0),
            heartbeat,
            election,
        });
        let (actions, facts) = ([Action::Inspect].into(), VecDeque::new());
        let process = Asking { lifecycle, now: Time(0), offer: None, actions, facts };
        self.nodes[node].process = Process::Asking(Box::new(process));
    }

    fn perform(
        &mut self,
        number: usize,
        action: Action,
        has_faults: bool,
    ) -> Result<(), OpenError> {
        let answer = match &action {
            Action::Ask { address, .. } => self.answer(address, has_faults),
            _ => None,
        };
        let (node, seed) = (&mut self.nodes[number], self.random.random());
        let Process::Asking(process) = &mut node.process else { return Ok(()) };
        match action {
            Action::Inspect => {
                let found = directory::inspect(&mut node.disk, process.lifecycle.settings(), seed)?;
                process.facts.push_front(LifecycleEvent::Directory(found));
            }
            Action::Ask { round, address, .. } => {
                process.facts.extend(answer.map(|answer| LifecycleEvent::Answer {
                    round,
                    address,
                    answer,
                }));
            }
            Action::Offer(offer, _) => process.offer = Some(offer),
            Action::Create(new) => {
                process.offer = None;
                self.report.joined += usize::from(new.replaces.is_some());
                directory::create(&mut node.disk, &new, &OPTIONS, seed)?;
                node.holds = Some(new.identity.cluster);
            }
            Action::Start(start) => {
                self.have_run.insert(start.identity.node);
                node.holds = Some(start.identity.cluster);
                node.process = Process::Member(start.identity);
            }
            _ => {}
        }
        Ok(())
    }

    /// The answer from an address, unless it is lost.
    fn answer(&mut self, address: &str, has_faults: bool) -> Option<HostAnswer> {
        let reached = match has_faults && self.random.random_bool(0.03) {
            true => self.random.random_range(0..self.nodes.len()),
            false => (0..self.nodes.len()).find(|node| name(*node) == address)?,
        };
        match &self.nodes[reached].process {
            _ if has_faults && self.random.random_bool(0.05) => None,
            Process::Down => Some(HostAnswer::Down),
            Process::Asking(it) => {
                Some(it.offer.clone().map_or(HostAnswer::Down, HostAnswer::Empty))
            }
            Process::Member(it) => Some(HostAnswer::Report(self.report_of(it))),
        }
    }

    fn report_of(&self, own: &Identity) -> lifecycle::Report {
        let contact = |(node, name): (&NodeId, &String)| Contact {
            node: *node,
            name: name.clone(),
            client: name.clone(),
            peer: name.clone(),
        };
        lifecycle::Report {
            sites: Default::default(),
            cluster: own.cluster,
            node: own.node,
            term: Term(1),
            leader: self.leader(own.cluster, None),
            level: Level::NEWEST,
            supported: Level::NEWEST,
            integrity: Integrity::Intact,
            is_disputed: false,
            is_recovering: false,
            last: LogIndex(0),
            commit: LogIndex(0),
            members: own.members.iter().map(contact).collect(),
            voters: own.members.keys().copied().collect(),
            witnesses: Default::default(),
            standbys: BTreeSet::new(),
            heirs: BTreeSet::new(),
            lineage: succession::Lineage::first(own.cluster),
            takeover: Default::default(),
            members_version: 0,
            is_changing: false,
            healthy: BTreeSet::new(),
            peers: BTreeMap::new(),
            emptied_ago: BTreeMap::new(),
            needed_capacity: 0,
        }
    }

    /// The leader of a cluster, if most of its members run without this node.
    fn leader(&self, cluster: ClusterId, without: Option<usize>) -> Option<NodeId> {
        let others = self.nodes.iter().enumerate().filter(|(other, _)| Some(*other) != without);
        let running = others.filter_map(|(_, node)| match &node.process {
            Process::Member(it) if it.cluster == cluster => Some(it),
            Process::Member(_) | Process::Asking(..) | Process::Down => None,
        });
        let running = Vec::from_iter(running);
        running.first().filter(|any| 2 * running.len() > any.members.len()).map(|it| it.node)
    }

    fn fault(&mut self, number: usize, loses_disks: bool) {
        let holds = self.nodes[number].holds;
        match self.random.random_range(0..40) {
            0..8 => self.nodes[number].process = Process::Down,
            8..14 => self.crash(number),
            14..20 => {
                let after = self.random.random_range(0..12);
                self.nodes[number].disk.fail_after(after, ErrorKind::Other);
            }
            20 if self.nodes.len() > 2 => {
                let before = self.mistaken.take();
                self.mistaken = before.is_none().then_some(number);
                self.nodes[before.unwrap_or(number)].process = Process::Down;
            }
            21 if holds.is_some() && self.random.random_bool(0.2) => {
                self.nodes[number].pinned = holds
            }
            22..30
                if loses_disks && holds.and_then(|it| self.leader(it, Some(number))).is_some() =>
            {
                self.quarantine(number);
            }
            23.. if loses_disks => {
                self.nodes[number] = Node { pinned: self.nodes[number].pinned, ..Node::default() };
                self.report.emptied += 1;
            }
            _ => {}
        }
    }

    fn crash(&mut self, number: usize) {
        let (node, random) = (&mut self.nodes[number], &mut self.random);
        node.disk.crash(|| if random.random() { Fate::Kept } else { Fate::Lost });
        node.process = Process::Down;
    }

    /// Does to the directory of a running node what healing does.
    fn quarantine(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        if matches!(node.process, Process::Member(_)) {
            node.disk.heal();
            let names = node.disk.list().expect("it is healed");
            let mut ours = names.iter().filter(|name| storage::is_ours(name));
            ours.try_for_each(|name| node.disk.rename(name, &format!("aside-{name}")))
                .and_then(|()| node.disk.sync_dir())
                .expect("it is healed");
            node.process = Process::Down;
            self.report.emptied += 1;
        }
    }

    fn check(&mut self) -> Result<(), Violation> {
        let made = |node: &Node| match node.process {
            Process::Down => Some(Superblock::read(&node.disk).ok()?.identity.cluster),
            Process::Asking(..) | Process::Member(_) => None,
        };
        let all = self.nodes.iter().flat_map(|node| [node.holds, node.pinned, made(node)]);
        let present = BTreeSet::from_iter(all.flatten());
        self.clusters.extend(&present);
        match present.len() {
            0 | 1 => Ok(()),
            _ => Err(format!("founding: there are two clusters, {present:?}")),
        }
    }

    /// Ends the faults. All must become members, unless so many disks are lost that nobody can lead.
    fn recover(&mut self) -> Result<(), Violation> {
        if let Some(node) = self.mistaken.take() {
            self.nodes[node].process = Process::Down;
        }
        self.nodes.iter().for_each(|node| node.disk.heal());
        let count = self.nodes.len();
        for node in (0..count).cycle().take(CALM_ROUNDS * count * count) {
            self.step(node, false)?;
            self.check()?;
        }
        let members =
            self.nodes.iter().filter(|it| matches!(it.process, Process::Member(_))).count();
        let is_known = self.nodes.iter().any(|node| node.holds.or(node.pinned).is_some());
        match members == count || (is_known && self.report.emptied > 0 && 2 * members <= count) {
            true => Ok(()),
            false => Err(format!("founding: only {members} of {count} nodes become members")),
        }
    }
}
