//! The budget of a Lua run at each level, and the errors for exceeding it.

use messages::Level;
use scripting::{AbortReason, Budget, MAX_STEPS};

use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::error::{Error, Result};

/// The budget of one run, by the rules of the store's level.
pub struct RunBudget {
    pub budget: Budget,
    /// The request's total steps if the run uses up its budget.
    step_limit: usize,
    /// The memory that the request held before the run, in bytes.
    held: usize,
    is_write: bool,
}

impl RunBudget {
    pub fn new(view: View, is_write: bool) -> Result<RunBudget> {
        let store = view.store;
        let budget = match metered(store, view.steps_left() as u32) {
            Some(budget) => budget,
            None => store.request.allowance.grant(is_write)?,
        };
        let (step_limit, held) =
            (store.meter().steps() + budget.steps_left() as usize, store.meter().held());
        Ok(RunBudget { step_limit, held, budget, is_write })
    }

    /// Returns the seed of `math.random`. Below level 15, the reads of a batch share one.
    pub fn seed(&self, view: View) -> u64 {
        let state = &view.store.state;
        let spent = match state.level {
            level if level >= Level::FIFTEENTH => return view.random_u64(),
            _ if view.store.is_metered() => view.steps_left() as u64,
            _ => view.store.request.allowance.spent(self.is_write),
        };
        let parts = [view.now.time.0, state.revision, spent].map(u64::to_le_bytes);
        state.hasher.hash(parts.as_flattened())
    }

    pub fn settle(&self, view: View) {
        view.store.meter().hold(self.held);
        match view.store.is_metered() {
            true => {
                view.store.meter().set_steps(self.step_limit - self.budget.steps_left() as usize)
            }
            false => view.store.request.allowance.settle(self.is_write, &self.budget),
        }
        if self.budget.is_exhausted() && view.store.state.level >= Level::FIFTEENTH {
            // The run has cost the engine its programs, and their next calls do not pay for that.
            let scripts = &view.store.state.scripts;
            view.charge(scripts.libraries.load_cost().map_or(0, |it| it.steps));
            view.charge(scripts.cache.price_of_compiling());
        }
    }
}

/// Returns a budget by the rules of the store's level; `None` at level 9.
pub fn metered(store: &Store, steps: u32) -> Option<Budget> {
    let bytes = store.state.limits.scratch;
    let left = bytes.saturating_sub(store.meter().held());
    store.is_metered().then(|| match store.state.level {
        level if level >= Level::FOURTEENTH => Budget::for_level_14(steps, left),
        _ if store.has_strict_limits() => Budget::for_level_12(steps, left),
        Level::ELEVENTH => Budget::for_level_11(steps, bytes),
        _ => Budget::for_level_10(steps, bytes),
    })
}

/// Returns the error for a run that was aborted.
pub fn error(view: View, ended: AbortReason) -> Error {
    if let Some(command_error) = view.store.meter().refusal() {
        return command_error;
    }
    let stays = "what it wrote before stays";
    match (ended, view.store.is_metered()) {
        (AbortReason::Invalid(text), _) => text.into(),
        (AbortReason::Nesting(text), false) => format!("{text}; {stays}").into(),
        (AbortReason::Steps | AbortReason::Memory, false) => format!(
            "ERR script exceeded its limit of {MAX_STEPS} steps of work and memory; {stays}"
        )
        .into(),
        (AbortReason::Nesting(text), true) => Error::over_limit(text + " Not applied."),
        (AbortReason::Memory, true) => view.out_of_scratch(),
        (AbortReason::Steps, true) => view.out_of_steps(),
    }
}
