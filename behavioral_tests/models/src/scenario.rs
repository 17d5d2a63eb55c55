//! Explores the scenarios of the models with larger steps: [`directories`], [`witnesses`] and
//! [`takeovers`].

use std::fmt::Debug;
use std::hash::Hash;

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::{directories, takeovers, witnesses};

const SAFE: &str = "no rule is broken";
const GOAL: &str = "the goal is met";

/// A state of a model.
pub(crate) trait State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static {
    type Scenario: Sync;
    type Action: Clone + Debug + PartialEq + Send + Sync;
    /// What the checks of all states share, so as not to repeat work.
    type Cache: Default + Send + Sync;

    /// Describes a situation that must come up, or the scenario's bounds are too tight.
    const GOAL: &str;

    fn new(scenario: &Self::Scenario) -> Self;

    /// Adds the actions that may be possible next.
    fn possible(&self, scenario: &Self::Scenario, actions: &mut Vec<Self::Action>);

    /// Returns the checked state after an action, or `None` if it is not to be explored.
    fn next(
        &self,
        scenario: &Self::Scenario,
        cache: &Self::Cache,
        action: Self::Action,
    ) -> Option<Self>;

    /// Describes the rule that is broken, if one is.
    fn broken(&self) -> Option<&str>;

    fn is_goal(&self, scenario: &Self::Scenario) -> bool;
}

/// A scenario of any model.
pub struct Exploration {
    /// Its name for `explore --config`.
    pub name: &'static str,
    /// What it is about.
    pub about: &'static str,
    run: Box<dyn FnOnce(usize) -> Result<usize, String>>,
}

impl Exploration {
    /// Returns the scenarios of all models.
    pub fn all() -> impl Iterator<Item = Exploration> {
        directories::explorations()
            .chain(witnesses::explorations())
            .chain(takeovers::explorations())
    }

    /// Returns the scenario of this name.
    pub fn named(name: &str) -> Option<Exploration> {
        Exploration::all().find(|exploration| exploration.name == name)
    }

    pub(crate) fn of<S: State>(
        name: &'static str,
        about: &'static str,
        scenario: &'static S::Scenario,
    ) -> Exploration {
        Exploration { name, about, run: Box::new(move |threads| explore::<S>(scenario, threads)) }
    }

    /// Explores all states within the bounds. Returns their number.
    ///
    /// # Errors
    /// The path to a broken rule; or that the bounds are too tight for the model's goal.
    pub fn run(self, threads: usize) -> Result<usize, String> {
        (self.run)(threads)
    }
}

/// Explores the scenario of this name, for a test.
///
/// # Panics
/// If [`Exploration::run`] fails.
pub fn holds(name: &str, threads: usize) {
    match Exploration::named(name).expect("a scenario").run(threads) {
        Ok(states) => println!("{name}: {states} states"),
        Err(why) => panic!("{name}: {why}"),
    }
}

fn explore<S: State>(scenario: &'static S::Scenario, threads: usize) -> Result<usize, String> {
    let builder = Explorer::<S> { scenario, cache: Default::default() }.checker().threads(threads);
    let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    if let Some(path) = checker.discovery(SAFE) {
        let broken = path.last_state().broken().unwrap_or_default().to_owned();
        return Err(format!("{broken}, after {:?}", path.into_actions()));
    }
    checker.discovery(GOAL).ok_or(format!("never met: {}", S::GOAL))?;
    Ok(checker.unique_state_count())
}

struct Explorer<S: State> {
    scenario: &'static S::Scenario,
    cache: S::Cache,
}

impl<S: State> Model for Explorer<S> {
    type State = S;
    type Action = S::Action;

    fn init_states(&self) -> Vec<S> {
        vec![S::new(self.scenario)]
    }

    fn actions(&self, state: &S, actions: &mut Vec<S::Action>) {
        if state.broken().is_none() {
            state.possible(self.scenario, actions);
        }
    }

    fn next_state(&self, state: &S, action: S::Action) -> Option<S> {
        state.next(self.scenario, &self.cache, action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAFE, |_, state: &S| state.broken().is_none()),
            Property::sometimes(GOAL, |model: &Self, state: &S| state.is_goal(model.scenario)),
        ]
    }
}
