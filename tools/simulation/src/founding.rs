//! Empty nodes found a cluster while processes and disks fail, answers are late or come from the
//! wrong node, and lists differ. The rules and the folders are those of production. A cluster that
//! runs is a stand-in, which takes nodes in while most of its founders' places are filled.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

use messages::{Boot, ClusterId, Level, NodeId};
use rand::RngExt;
use servers::node::creation;
use servers::node::founding::{self, Answer, Founder, Step};
use servers::storage::{self, Disk, Identity, OpenError, Options, Superblock};
use states::random::SplitMix64;

use crate::checks::Violation;
use crate::{Fate, SimulatedDisk};

/// Number of events before the faults stop.
const EVENTS: usize = 1_500;
/// Number of rounds after that within which all must be members.
const CALM_ROUNDS: usize = 6;
const OPTIONS: Options = Options { first_segment: 16 << 10, segment: 16 << 10 };

/// What has happened in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    /// Number of clusters that were founded, each when no folder had the one before.
    pub clusters: usize,
    /// Number of nodes that a running cluster has taken in.
    pub joined: usize,
    /// Number of disks that were lost, or whose files were set aside.
    pub emptied: usize,
}

#[derive(Default)]
enum Process {
    #[default]
    Down,
    Asking(Founder, BTreeMap<String, Answer>),
    Member(Identity),
}

#[derive(Default)]
struct Node {
    disk: SimulatedDisk,
    process: Process,
    pinned: Option<ClusterId>,
    /// The cluster whose data the disk has, perhaps set aside.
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

/// Runs the founding that a seed draws.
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
        match world.random.random_range(0..100) < faults {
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

    /// Lets a node start, get one answer, or end its round.
    fn step(&mut self, node: usize, has_faults: bool) -> Result<(), Violation> {
        let listed = self.list(node);
        let outcome = match &self.nodes[node].process {
            Process::Member(_) => Ok(()),
            Process::Down => self.start(node),
            Process::Asking(_, answers) => {
                let is_open =
                    |other: &usize| *other != node && !answers.contains_key(&name(*other));
                match listed.into_iter().find(is_open) {
                    Some(other) => {
                        self.ask(node, other, has_faults);
                        Ok(())
                    }
                    // Meanwhile, the answers grow old.
                    None if has_faults && self.random.random_bool(0.7) => Ok(()),
                    None => self.decide(node)?,
                }
            }
        };
        if outcome.is_err() {
            self.crash(node);
        }
        Ok(())
    }

    fn start(&mut self, number: usize) -> Result<(), OpenError> {
        let members = self.list(number).into_iter().map(name).collect();
        let node = &mut self.nodes[number];
        node.process = if founding::is_empty(&node.disk)? {
            let (own, random) = ((&*name(number), members), self.random.random());
            Process::Asking(
                Founder::open(&mut node.disk, own, node.pinned, random)?,
                BTreeMap::new(),
            )
        } else {
            founding::void_ticket(&mut node.disk)?;
            let Superblock { identity, .. } = Superblock::read(&node.disk)?;
            self.have_run.insert(identity.node);
            node.holds = Some(identity.cluster);
            Process::Member(identity)
        };
        Ok(())
    }

    fn ask(&mut self, node: usize, other: usize, has_faults: bool) {
        let is_misled = has_faults && self.random.random_bool(0.03);
        let reached = if is_misled { self.random.random_range(0..self.nodes.len()) } else { other };
        let answer = match &self.nodes[reached].process {
            _ if has_faults && self.random.random_bool(0.05) => Answer::Silence("lost".to_owned()),
            Process::Down => Answer::Silence("down".to_owned()),
            Process::Asking(founder, _) => Answer::Empty(founder.offer().clone()),
            Process::Member(it) => Answer::Member(it.cluster, it.members.clone()),
        };
        if let Process::Asking(_, answers) = &mut self.nodes[node].process {
            answers.insert(name(other), answer);
        }
    }

    /// Ends a round. The inner error is that of the disk.
    fn decide(&mut self, number: usize) -> Result<Result<(), OpenError>, Violation> {
        let Process::Asking(founder, answers) = &mut self.nodes[number].process else {
            return Ok(Ok(()));
        };
        let (step, seed) = (founder.decide(&std::mem::take(answers)), self.random.random());
        let mut disk = self.nodes[number].disk.clone();
        let filled = match step {
            Step::Found(identity) if self.have_run.contains(&identity.node) => {
                return Err(format!("founding: {identity} begins again, and forgets its promises"));
            }
            Step::Found(it) => creation::create_at(Level::NEWEST, &mut disk, &it, &OPTIONS, seed),
            Step::Join(cluster) if let Some(it) = self.taken_in(number, cluster) => {
                self.report.joined += 1;
                creation::remake(&mut disk, &it, &OPTIONS, seed, Boot(1))
            }
            Step::Join(_) | Step::Wait(_) => return Ok(Ok(())),
        };
        self.nodes[number].process = Process::Down;
        Ok(filled)
    }

    /// Returns the identity that a cluster gives a node, if it could have a leader without it.
    fn taken_in(&self, number: usize, cluster: ClusterId) -> Option<Identity> {
        let others = self.nodes.iter().enumerate().filter(|(other, _)| *other != number);
        let running = others.filter_map(|(_, node)| match &node.process {
            Process::Member(it) if it.cluster == cluster => Some(it),
            Process::Member(_) | Process::Asking(..) | Process::Down => None,
        });
        let running = Vec::from_iter(running);
        let any = running.first().filter(|any| 2 * running.len() > any.members.len())?;
        Some(Identity { node: any.member(&name(number))?, ..(*any).clone() })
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
            22 if loses_disks && holds.and_then(|it| self.taken_in(number, it)).is_some() => {
                self.set_aside(number);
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

    /// Does to the folder of a running node what healing does.
    fn set_aside(&mut self, number: usize) {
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
