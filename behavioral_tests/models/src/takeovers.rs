//! A model of forced takeovers over the production decisions: those of the command
//! (`Command::next`) and those of the nodes (`Marks`). Every order of its actions is explored,
//! within the bounds of a [`Scenario`].
//!
//! - *Hosts:* the voter `a`, which stands for the first site, and the standbys `d`, `e` and `f`.
//! - *A scenario* is a list of events, such as crashes and commands. They happen in their order, but
//!   each at any moment between the actions of nodes and commands, unless it waits for those.
//! - *A command* reads all nodes at one moment, and then delivers its requests one at a time, so
//!   these may be outdated. Two commands can run at once.
//! - *A node* moves its files and records that in two steps, between which it may crash.
//! - *Raft* is abstract: an election is one step, and so is the copying of a leader's log to one
//!   node. A write stands for any entry, also for a change of the users.
//!
//! The rules that are checked are in `checks`. Not covered: planned takeovers, witnesses, successors
//! of version 0.4.0, nodes without a secret, and the file operations themselves.

mod checks;
mod node;
mod operator;
mod scenarios;
mod world;

use stateright::{Checker, HasDiscoveries, Model, Property};

pub use self::scenarios::{SCENARIOS, Scenario};
use self::world::{Action, World};

const SAFE: &str = "no rule is broken";
const COMPLETED: &str = "the end of the scenario, after a successor has served if one should";

impl Scenario {
    /// Explores all states within the bounds. Returns their number.
    ///
    /// # Errors
    /// The path to a broken rule; or that no path has both a takeover and all events.
    pub fn explore(&'static self, threads: usize) -> Result<usize, String> {
        let builder = Explorer(self).checker().threads(threads);
        let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        if let Some(path) = checker.discovery(SAFE) {
            let broken = path.last_state().broken.clone().unwrap_or_default();
            return Err(format!("{broken} after {:?}", path.into_actions()));
        }
        checker.discovery(COMPLETED).ok_or(format!("never met: {COMPLETED}"))?;
        Ok(checker.unique_state_count())
    }
}

struct Explorer(&'static Scenario);

impl Model for Explorer {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self.0)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.broken.is_none() {
            actions.extend(world.own_actions());
            actions
                .extend(self.0.events.get(world.past).into_iter().flat_map(|it| world.ways(*it)));
        }
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        world.after(action)
    }

    fn properties(&self) -> Vec<Property<Explorer>> {
        vec![
            Property::always(SAFE, |_, world: &World| world.broken.is_none()),
            Property::sometimes(COMPLETED, |model: &Explorer, world: &World| {
                let is_replaced = world.established.len() > 1;
                world.past == model.0.events.len() && (is_replaced || model.0.expects_refusal())
            }),
        ]
    }
}
