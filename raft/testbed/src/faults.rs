//! Generates random faults and applies them to a cluster of real processes. Must never leave a
//! fault behind: at the end everything is healed, whatever happened.
//!
//! There are three sorts of fault: of links, of processes, and those that only some clusters offer.
//! They occur side by side, but at most one of each sort at a time. Each fault lasts for a while
//! and is healed; then its sort pauses for a while. The same seed generates the same faults as long
//! as the cluster reacts in the same way; their effects differ from run to run.

mod active;
mod generator;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::links::Links;
use active::ActiveFault;
use generator::{ClusterFacts, Fault, FaultAction, FaultCategory};

pub use generator::{KINDS, between};

/// Maximum number of draws to find a fault whose kind is not excluded. After that, a later round
/// tries again.
const DRAWS: usize = 20;
/// Time between two rounds, which look for faults to begin or heal and for nodes that have failed.
const MOMENT: Duration = Duration::from_millis(5);

/// The operations that faults need of a cluster, whose nodes are numbered from 1. Each method
/// returns when its work is done; an error ends the run.
pub trait FaultTarget {
    /// Returns the number of nodes.
    fn nodes(&self) -> usize;

    /// Returns the leader, if there is one.
    fn leader(&mut self) -> Option<usize>;

    /// Returns the links between the nodes.
    fn links(&self) -> &Links;

    /// Sends SIGKILL to all these nodes, as nearly at the same time as possible. Ignores nodes that
    /// are not running.
    fn kill(&mut self, nodes: &[usize]) -> Result<()>;

    /// Starts a node with its existing data. Does nothing if it is running.
    fn restart(&mut self, node: usize) -> Result<()>;

    /// Sends SIGSTOP. Does nothing if the node is not running.
    fn pause(&mut self, node: usize) -> Result<()>;

    /// Sends SIGCONT. Does nothing if the node is not running or not paused.
    fn resume(&mut self, node: usize) -> Result<()>;

    /// Sends SIGTERM, waits until the node has exited successfully, and starts it again. Does
    /// nothing if the node is not running.
    fn restart_gently(&mut self, node: usize) -> Result<()>;

    /// Returns the names of further faults that this cluster offers.
    fn further(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns whether a kind of fault can begin now. `node` is the target of a further fault, or
    /// one of those to kill or restart, which is left out if this is refused.
    fn allows(&self, name: &'static str, node: Option<usize>) -> bool {
        let _ = (name, node);
        true
    }

    /// Begins one of the further faults on a node.
    fn begin(&mut self, name: &'static str, node: usize) -> Result<()> {
        let _ = (name, node);
        Ok(())
    }

    /// Undoes one of the further faults, even if [`begin`](FaultTarget::begin) has failed.
    fn end(&mut self, name: &'static str, node: usize) -> Result<()> {
        let _ = (name, node);
        Ok(())
    }

    /// Fails if something has happened that no fault explains, such as a node that ended by itself.
    fn check(&mut self) -> Result<()> {
        Ok(())
    }
}

/// The duration of faults and of the pauses between them, each chosen from a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultTiming {
    /// Duration of a fault.
    pub lasts: Range<Duration>,
    /// Pause of a sort after one of its faults.
    pub quiet: Range<Duration>,
}

impl Default for FaultTiming {
    /// Returns a pace at which some faults last longer than elections (0.3 s) or clients' time-outs
    /// (2.5 s), and others are shorter than both.
    fn default() -> FaultTiming {
        let millis = Duration::from_millis;
        FaultTiming { lasts: millis(100)..millis(3_000), quiet: millis(200)..millis(1_500) }
    }
}

/// Generates random faults, and counts them by kind.
#[derive(Debug)]
pub struct Faults {
    random: StdRng,
    pace: FaultTiming,
    without: BTreeSet<&'static str>,
    counts: BTreeMap<&'static str, u64>,
}

impl Faults {
    /// Creates a source of faults. The same seed generates the same faults.
    pub fn new(seed: u64, pace: FaultTiming) -> Faults {
        let random = StdRng::seed_from_u64(seed);
        Faults { random, pace, without: BTreeSet::new(), counts: BTreeMap::new() }
    }

    /// Excludes these kinds of fault.
    pub fn without(self, kinds: BTreeSet<&'static str>) -> Faults {
        Faults { without: kinds, ..self }
    }

    /// Returns how many faults of each kind were begun.
    pub fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.counts
    }

    /// Applies faults for the given time, then heals all of them, even after an error. `say`
    /// receives a line of text for each fault and each healing.
    ///
    /// # Errors
    /// The first error of `victims`.
    pub fn run(
        &mut self,
        victims: &mut impl FaultTarget,
        time: Duration,
        say: &mut dyn FnMut(&str),
    ) -> Result<()> {
        let start = Instant::now();
        let mut say = |text: &str| say(&format!("{:5.1} s  {text}", start.elapsed().as_secs_f64()));
        let mut begun = Vec::new();
        let harmed = self.harm(victims, start + time, &mut begun, &mut say);
        let healed = begun.into_iter().map(|begun| heal(begun, victims, &mut say));
        let healed = healed.fold(Ok(()), Result::and);
        harmed.and(healed)
    }

    fn harm(
        &mut self,
        victims: &mut impl FaultTarget,
        end: Instant,
        begun: &mut Vec<ActiveFault>,
        say: &mut dyn FnMut(&str),
    ) -> Result<()> {
        let mut quiet = FaultCategory::ALL.map(|sort| (sort, Instant::now() + self.draw_quiet()));
        while Instant::now() < end {
            victims.check()?;
            for (sort, quiet) in &mut quiet {
                match begun.iter().position(|begun| begun.fault.sort == *sort) {
                    Some(at) if begun[at].until <= Instant::now() => {
                        heal(begun.remove(at), victims, say)?;
                        *quiet = Instant::now() + self.draw_quiet();
                    }
                    Some(at) => begun[at].advance(victims)?,
                    None if *quiet <= Instant::now() => {
                        *quiet = Instant::now() + self.pace.quiet.start; // in case none can begin
                        self.begin(*sort, victims, begun, say)?;
                    }
                    None => {}
                }
            }
            thread::sleep(MOMENT);
        }
        Ok(())
    }

    fn begin(
        &mut self,
        sort: FaultCategory,
        victims: &mut impl FaultTarget,
        begun: &mut Vec<ActiveFault>,
        say: &mut dyn FnMut(&str),
    ) -> Result<()> {
        let Some(fault) = self.draw(sort, victims) else { return Ok(()) };
        say(&fault.to_string());
        *self.counts.entry(fault.kind).or_default() += 1;
        let lasts = self.random.random_range(self.pace.lasts.clone());
        let mut fault = ActiveFault::new(fault, lasts);
        let done = fault.begin(victims);
        begun.push(fault); // before the error is returned, so that it is healed
        done
    }

    fn draw(&mut self, sort: FaultCategory, victims: &mut impl FaultTarget) -> Option<Fault> {
        let (nodes, leader, further) = (victims.nodes(), victims.leader(), victims.further());
        let facts = ClusterFacts { nodes, leader, further };
        (0..DRAWS).find_map(|_| {
            let mut fault = generator::generate(&mut self.random, sort, &facts)?;
            let allowed = match &mut fault.deed {
                _ if self.without.contains(fault.kind) => false,
                FaultAction::Further(name, node) => victims.allows(name, Some(*node)),
                FaultAction::Kill(nodes) | FaultAction::RestartGently(nodes) => {
                    nodes.retain(|node| victims.allows(fault.kind, Some(*node)));
                    !nodes.is_empty()
                }
                _ => victims.allows(fault.kind, None),
            };
            allowed.then_some(fault)
        })
    }

    fn draw_quiet(&mut self) -> Duration {
        self.random.random_range(self.pace.quiet.clone())
    }
}

fn heal(
    begun: ActiveFault,
    victims: &mut impl FaultTarget,
    say: &mut dyn FnMut(&str),
) -> Result<()> {
    say(&format!("healed {}", begun.fault.kind));
    begun.end(victims)
}

#[cfg(test)]
mod tests;
