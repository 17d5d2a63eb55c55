//! The prelude of a setting: a fixed series of actions that leads to the state from which it is
//! explored. Must never make a state by hand, which might be one that no actions lead to.

use std::sync::Arc;

use messages::{Message, NodeId};

use crate::action::Action;
use crate::marks::Met;
use crate::settings::Setting;
use crate::stage;
use crate::world::{Used, World};

/// A world during its prelude.
pub struct Prelude {
    setting: &'static Setting,
    met: Met,
    world: World,
    /// Nodes after this one differ only in their ids.
    told_apart: u64,
}

impl Prelude {
    /// The world from which a setting is explored.
    pub(crate) fn of(setting: &'static Setting) -> World {
        let world = World::start(setting);
        let Some(play) = setting.prelude else { return world };
        let told_apart = setting.nodes();
        let mut prelude = Prelude { setting, met: Met::default(), world, told_apart };
        play(&mut prelude);
        let mut world = prelude.world;
        world.used = Used::default();
        world.touched = prelude.told_apart;
        world
    }

    fn act(&mut self, action: &Action) {
        let name = self.setting.name;
        let is_done = self.try_to(action) || self.world.broken().is_some();
        assert!(is_done, "{name}: {action:?} does nothing");
    }

    fn try_to(&mut self, action: &Action) -> bool {
        let next = stage::act(self.setting, &self.met, &self.world, action);
        next.map(|world| self.world = world).is_some()
    }

    /// `node` times out, `asked` would vote for it, and it stands for election.
    pub fn stand(&mut self, node: u64, asked: u64) {
        self.act(&Action::Stand { node: NodeId(node), asked: NodeId(asked) });
    }

    /// `node` times out, and stands for election with the consent of all.
    pub fn campaign(&mut self, node: u64) {
        self.act(&Action::Campaign(NodeId(node)));
    }

    /// `node` times out.
    pub fn timeout(&mut self, node: u64) {
        self.act(&Action::Timeout(NodeId(node)));
    }

    /// Lets time pass until the leader `node` sends heartbeats.
    pub fn wait(&mut self, node: u64) {
        self.act(&Action::GiveUp(NodeId(node)));
    }

    /// Delivers everything under way on this link, in the order in which a node sends it. Returns
    /// whether anything changed.
    pub fn deliver(&mut self, from: u64, to: u64) -> bool {
        let is_meant = |parcel: &&Arc<_>| is_on(parcel, from, to);
        let mut parcels: Vec<_> = self.world.network().iter().filter(is_meant).cloned().collect();
        parcels.sort_by_key(|parcel| place(&parcel.message));
        parcels
            .into_iter()
            .filter(|parcel| self.try_to(&Action::Deliver(Arc::clone(parcel))))
            .count()
            > 0
    }

    /// Delivers everything under way and lets disks write, until nothing changes any more. What is
    /// left is lost.
    pub fn settle(&mut self) {
        let nodes = 1..=self.setting.nodes();
        let links: Vec<(u64, u64)> =
            nodes.clone().flat_map(|from| nodes.clone().map(move |to| (from, to))).collect();
        let mut goes_on = true;
        while goes_on {
            nodes.clone().for_each(|node| self.write(node));
            goes_on = links.iter().filter(|(from, to)| self.deliver(*from, *to)).count() > 0;
        }
        self.lose_all();
    }

    /// All nodes but n1 have the same past, so that it makes no difference which of them is next.
    pub fn others_are_alike(&mut self) {
        self.told_apart = 1;
    }

    /// Everything under way is lost.
    pub fn lose_all(&mut self) {
        self.world.network.clear();
    }

    /// Lets the disk of `node` do all its jobs.
    pub fn write(&mut self, node: u64) {
        while self.world.node(NodeId(node)).is_writing() {
            self.act(&Action::Write(NodeId(node)));
        }
    }

    /// The next request of a client reaches `node`.
    pub fn request(&mut self, client: usize, node: u64) {
        self.act(&Action::Request { client, node: NodeId(node) });
    }
}

fn is_on(parcel: &crate::action::Parcel, from: u64, to: u64) -> bool {
    parcel.from == NodeId(from) && parcel.to == NodeId(to)
}

/// Heartbeats leave before appends, and older appends before newer ones.
fn place(message: &Message) -> (u8, u64) {
    match message {
        Message::AppendEntries(request) => (1, request.previous.index.0),
        _ => (0, 0),
    }
}
