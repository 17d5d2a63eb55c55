//! Explores a small world, breadth first. Reports how far it went, and whether anything within the
//! bounds is left.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::action::{self, Action};
use crate::checks::Rule;
use crate::marks::{MARKS, Mark, Met};
use crate::prelude::Prelude;
use crate::quiet::Recovering;
use crate::settings::Setting;
use crate::world::{Step, World, actions};
use crate::{quiet, script, stage};

/// Limits of an exploration.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of actions in a row; `None`: unlimited.
    pub depth: Option<usize>,
    /// Maximum number of states to generate, repeats included.
    pub states: usize,
    /// Number of threads.
    pub threads: usize,
}

/// The result of an exploration.
pub struct Explored {
    /// The small world.
    pub setting: &'static Setting,
    /// Number of different states.
    pub unique: usize,
    /// Number of states generated, repeats included.
    pub generated: usize,
    /// Largest number of actions in a row.
    pub depth: usize,
    /// Whether nothing within the bounds is left.
    pub exhausted: bool,
    /// How long it took.
    pub took: Duration,
    /// The situations that came up.
    pub met: Arc<Met>,
    /// The broken rule, if one was found, with what happened, and the shortest path there as a
    /// golden script.
    pub broken: Option<(Rule, String, String)>,
}

impl Explored {
    /// The situations that the setting requires and that never came up.
    pub fn missing(&self) -> Vec<Mark> {
        let is_missing = |mark: &&Mark| self.met.count(**mark) == 0;
        self.setting.marks.iter().filter(is_missing).copied().collect()
    }

    /// The situations that came up, and how often.
    pub fn marks(&self) -> impl Iterator<Item = (Mark, u64)> {
        MARKS.into_iter().map(|mark| (mark, self.met.count(mark))).filter(|(_, count)| *count > 0)
    }
}

/// Explores a small world until a rule is broken, a limit is reached, or nothing is left.
///
/// # Panics
///
/// If an assert of the rules does not hold; see [`underway`].
pub fn explore(setting: &'static Setting, limits: Limits) -> Explored {
    let met = Arc::new(Met::default());
    let begun = Instant::now();
    let builder = SmallWorld { setting, met: Arc::clone(&met), recovering: Recovering::default() }
        .checker()
        .threads(limits.threads)
        .target_state_count(limits.states)
        .finish_when(HasDiscoveries::AnyFailures);
    // Several threads may first reach a state on a path that is not the shortest. With a limit on
    // the depth, what follows that state would then be missed.
    let builder = match limits.depth {
        Some(depth) => builder.target_max_depth(depth).threads(1),
        None => builder,
    };
    let checker = builder.spawn_bfs().join();
    let took = begun.elapsed();
    let (generated, depth) = (checker.state_count(), checker.max_depth());
    let broken = checker.discovery(UNBROKEN).and_then(|path| {
        let world = path.last_state();
        let broken = world.broken()?;
        Some((
            broken.rule,
            broken.what.clone(),
            script::tell(setting, &actions(world.path.as_ref())),
        ))
    });
    let exhausted = broken.is_none()
        && generated < limits.states
        && limits.depth.is_none_or(|limit| depth < limit);
    let unique = checker.unique_state_count();
    Explored { setting, unique, generated, depth, exhausted, took, met, broken }
}

const UNBROKEN: &str = "no rule is broken";

/// A setting as a model for `stateright`.
struct SmallWorld {
    setting: &'static Setting,
    met: Arc<Met>,
    recovering: Recovering,
}

impl Model for SmallWorld {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![Prelude::of(self.setting)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        action::possible(self.setting, world, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        UNDERWAY.set(Some((self.setting, world.path.clone(), action.clone())));
        let next = stage::act(self.setting, &self.met, world, &action)?;
        Some(quiet::check(self.setting, &self.met, &self.recovering, next))
    }

    fn properties(&self) -> Vec<Property<SmallWorld>> {
        vec![Property::always(UNBROKEN, |_, world: &World| world.broken().is_none())]
    }
}

/// An action that is being performed, and the path to it.
type Underway = (&'static Setting, Option<Arc<Step>>, Action);

thread_local! {
    static UNDERWAY: RefCell<Option<Underway>> = const { RefCell::new(None) };
}

/// The path to the action that this thread performs, as a golden script, and the action itself: for
/// reports of a failed assert in the rules.
pub fn underway() -> Option<(String, Action)> {
    let (setting, path, action) = UNDERWAY.take()?;
    Some((script::tell(setting, &actions(path.as_ref())), action))
}
