//! Checks whether a history of operations is linearizable: whether every operation can be given one
//! moment, between its call and its answer, at which it took effect.
//!
//! Shares no code with what it checks. If the search takes too long, the verdict is
//! [`Linearizability::Unknown`], never that the history is good.
//!
//! In reading order: [`check`] (any [`Model`]) · `timing` (what must come before what) · `single_object_search`
//! (the search) · [`kv`] (the model of a key-value store, key by key).

pub mod bits;
pub mod kv;
mod report;
mod single_object_search;
mod timing;

use std::collections::HashMap;
use std::hash::Hash;

use crate::single_object_search::{Budget, BudgetExhausted, ObjectSearch, Slot};

/// The specification of the checked system.
pub trait Model {
    /// All that later answers depend on.
    type State: Clone + Eq + Hash;
    /// A request, with its answer if that is known.
    type Operation;

    /// The state before the first operation.
    fn initial(&self) -> Self::State;

    /// The state after the operation; `None` if it could not have had its outcome in this state.
    fn step(&self, state: &Self::State, operation: &Self::Operation) -> Option<Self::State>;

    /// Whether the operation, with the outcome it had, never changes a state in which it is
    /// possible. `false` is always correct, but slower.
    fn only_reads(&self, _operation: &Self::Operation) -> bool {
        false
    }

    /// Whether two operations of unknown outcome do the same in every state. `false` is always
    /// correct, but slower.
    fn same_effect(&self, _one: &Self::Operation, _other: &Self::Operation) -> bool {
        false
    }

    /// The operation in words, for verdicts.
    fn describe(&self, _operation: &Self::Operation) -> String {
        String::from("an operation")
    }

    /// The state in words, for verdicts.
    fn describe_state(&self, _state: &Self::State) -> String {
        String::from("a state")
    }
}

/// One operation of a history. Times are any rising numbers; equal times overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event<O> {
    /// The connection. Its operations that returned take effect in the order listed, even if their
    /// times overlap.
    pub process: u64,
    /// When it was called.
    pub invoked: u64,
    /// When it was answered. `None`: outcome unknown, it may take effect at any time after
    /// `invoked`, or never.
    pub returned: Option<u64>,
    /// The request and its answer.
    pub operation: O,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Linearizability {
    /// There is an order that explains every answer.
    Linearizable,
    /// No order explains every answer. The text shows what cannot be placed, in about thirty lines
    /// at most.
    NotLinearizable(String),
    /// The search used up its budget of steps.
    Unknown,
}

/// Checks a history against a model. `budget` is the maximum number of steps of the search; a step
/// tries one operation in one state, and remembers at most one state. Operations of different
/// processes are ordered by time only: one comes before another if it returned before the other was
/// invoked.
pub fn check<M: Model>(model: &M, history: &[Event<M::Operation>], budget: u64) -> Linearizability {
    let spans = timing::spans(history.iter().map(|one| (one.process, one.invoked, one.returned)));
    let mut slots: Vec<Slot<&M::Operation>> = Vec::new();
    let mut latest = HashMap::new();
    for (event, (one, span)) in history.iter().zip(spans).enumerate() {
        let is_known = span.deadline.is_some();
        // A read without a known answer proves nothing.
        if !is_known && model.only_reads(&one.operation) {
            continue;
        }
        let previous = is_known.then(|| latest.insert(one.process, slots.len())).flatten();
        let (after, variants) = (previous.into_iter().collect(), vec![&one.operation]);
        slots.push(Slot { event, span, after, variants, is_shared: false, is_joint: false });
    }
    let mut object = ObjectSearch::new(Borrowed(model), slots);
    match object.is_completable(object.root(), &mut Budget(budget)) {
        Ok(true) => Linearizability::Linearizable,
        Ok(false) => Linearizability::NotLinearizable(report::describe_object(
            &object,
            |event| report::line(history, event, model.describe(&history[event].operation)),
            |state| model.describe_state(state),
        )),
        Err(BudgetExhausted) => Linearizability::Unknown,
    }
}

/// The same model for references to operations, so that these need not be copied from the history.
struct Borrowed<'a, M>(&'a M);

impl<'a, M: Model> Model for Borrowed<'a, M> {
    type State = M::State;
    type Operation = &'a M::Operation;

    fn initial(&self) -> M::State {
        self.0.initial()
    }

    fn step(&self, state: &M::State, operation: &Self::Operation) -> Option<M::State> {
        self.0.step(state, operation)
    }

    fn only_reads(&self, operation: &Self::Operation) -> bool {
        self.0.only_reads(operation)
    }

    fn same_effect(&self, one: &Self::Operation, other: &Self::Operation) -> bool {
        self.0.same_effect(one, other)
    }
}
