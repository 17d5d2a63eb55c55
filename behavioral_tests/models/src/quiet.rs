//! Checks recovery: from every state, some nodes that reach each other must come to a leader and to
//! one log if only messages arrive, disks write and time passes.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use messages::NodeId;
use states::{Input, Micros};

use crate::checks::Rule;
use crate::marks::{Mark, Met};
use crate::node::Node;
use crate::settings::Setting;
use crate::stage::Stage;
use crate::world::World;

/// Maximum number of steps until the nodes agree. A step delivers everything under way, or is one
/// timeout.
const TIMEOUT: usize = 60;

/// Digests of worlds whose nodes recover. Most worlds come to one of them after a few steps.
#[derive(Default)]
pub(crate) struct Recovering(Mutex<HashSet<u64>>);

impl Recovering {
    fn holds(&self, world: &World) -> bool {
        self.0.lock().expect("no panic").contains(&world.digest())
    }
}

/// Returns the world as it is, or with a broken rule if the nodes would not recover from here.
pub(crate) fn check(
    setting: &Setting,
    met: &Met,
    recovering: &Recovering,
    mut world: World,
) -> World {
    if setting.recovers.is_empty() || world.broken().is_some() {
        return world;
    }
    let core: Vec<NodeId> = setting.recovers.iter().copied().map(NodeId).collect();
    let unseen = Met::default();
    let mut stage = Stage::new(setting, &unseen, world.clone());
    let mut way = Vec::new();
    for _ in 0..TIMEOUT {
        if recovering.holds(&stage.world) || stage.is_settled(&core) {
            met.add(Mark::Recovered);
            recovering.0.lock().expect("no panic").extend(way);
            return world;
        }
        way.push(stage.world.digest());
        if !stage.settle(&core) {
            stage.pass_time(&core);
        }
    }
    let what = format!("no leader of {core:?} after {TIMEOUT} steps without trouble");
    let mut stage = Stage::new(setting, met, world);
    stage.breaks(Rule::Recovery, what);
    world = stage.world;
    world
}

impl Stage<'_> {
    /// Whether one of the nodes leads, and all of them have committed all of its log and count.
    fn is_settled(&self, core: &[NodeId]) -> bool {
        let mut leaders = core.iter().map(|id| self.world.node(*id)).filter(|node| node.leads());
        let Some(leader) = leaders.next() else { return false };
        let last = leader.log().len() as u64;
        let is_back = |node: &Node| node.commit() == last && !node.replica().is_recovering();
        leaders.next().is_none() && core.iter().all(|id| is_back(self.world.node(*id)))
    }

    /// Delivers everything under way between the nodes, and lets their disks write. Returns whether
    /// anything changed.
    fn settle(&mut self, core: &[NodeId]) -> bool {
        let mut any = false;
        for id in core {
            while self.world.node(*id).is_writing() {
                any |= self.write_one(*id);
            }
        }
        let parcels = std::mem::take(&mut self.world.network);
        for parcel in parcels {
            if core.contains(&parcel.from) && core.contains(&parcel.to) {
                any |= self.deliver(&Arc::clone(&parcel));
            }
        }
        any
    }

    /// Lets the same time pass on all clocks, until the next deadline. Some always passes: a node
    /// that asks in vain may ask again at once, and the others must have their turns.
    fn pass_time(&mut self, core: &[NodeId]) {
        let left = |stage: &Self, id: NodeId| {
            let node = stage.world.node(id);
            node.state().deadline().map(|deadline| deadline - node.clock())
        };
        let next = core.iter().filter_map(|id| Some((left(self, *id)?, *id))).min();
        let Some((span, first)) = next else { return };
        for id in core {
            let node = self.world.node(*id);
            let node = node.at(node.clock() + span.max(Micros(1)));
            self.world.put(node);
        }
        self.input(first, Input::Timeout);
    }
}
