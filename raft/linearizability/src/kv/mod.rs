//! Checks histories of commands on Redis strings, key by key. Written after Redis's documentation;
//! shares no code with the store that it checks.

mod command;
mod conditions;
mod keyspace;
mod multi_key_search;
mod order;
mod order_check;
mod partition;
mod per_key;
mod read_source;
mod reply;
mod semantics;

pub use command::{Bytes, Command};
pub use keyspace::Keyspace;
pub use order_check::is_linearization;
pub use reply::Reply;

use std::fmt;

use crate::single_object_search::{Budget, BudgetExhausted};
use crate::{Event, Linearizability, report};
use multi_key_search::{MultiKeySearch, SearchResult};
use partition::{Component, components};

/// Commands that take effect together, in order, with their replies. An operation whose answer
/// promises that it never takes effect (`CLUSTERDOWN`, `TRYAGAIN`) must be left out of the history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Operation {
    /// The commands.
    pub commands: Vec<Command>,
    /// One reply for each command; `None` if the outcome is unknown.
    pub replies: Option<Vec<Reply>>,
}

/// A verdict, and the size of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The verdict over all components: the first bad one's, else `Unknown` if any is.
    pub verdict: Linearizability,
    /// Number of operations.
    pub operations: usize,
    /// Number of different keys.
    pub keys: usize,
    /// Number of components: sets of keys that no operation connects with each other.
    pub components: usize,
}

/// Maximum number of steps for one component. A history that needs more is too entangled to check.
const BUDGET: u64 = 4_000_000;

/// Steps for each operation while the check assumes that most operations of unknown outcome had no
/// effect.
const EASY: u64 = 100;

/// Maximum number of attempts with that assumption. Each drops it for the keys on which the last
/// one failed.
const ROUNDS: usize = 4;

/// Checks a history that began without keys. Keys that an operation touches together belong to one
/// component, and every component is checked alone. So the order of one connection's operations on
/// different components is checked only as far as it follows from their times.
pub fn check(history: &[Event<Operation>]) -> Checked {
    check_within(history, BUDGET)
}

/// As [`check`], with another maximum number of steps for one component.
pub fn check_within(history: &[Event<Operation>], budget: u64) -> Checked {
    let mut checked = Checked {
        verdict: Linearizability::Unknown,
        operations: history.len(),
        keys: 0,
        components: 0,
    };
    let Some(components) = components(history) else { return checked };
    checked.keys = components.iter().map(|component| component.keys.len()).sum();
    checked.components = components.len();
    checked.verdict = match history.iter().position(|event| !event.operation.is_well_answered()) {
        Some(event) => Linearizability::NotLinearizable(format!(
            "no state could have answered this:\n  {}",
            line(history, event)
        )),
        None => {
            worst(components.iter().map(|component| check_component(component, history, budget)))
        }
    };
    checked
}

fn worst(verdicts: impl Iterator<Item = Linearizability>) -> Linearizability {
    let mut worst = Linearizability::Linearizable;
    for verdict in verdicts {
        match verdict {
            Linearizability::NotLinearizable(_) => return verdict,
            Linearizability::Unknown => worst = Linearizability::Unknown,
            Linearizability::Linearizable => {}
        }
    }
    worst
}

fn check_component(
    component: &Component,
    history: &[Event<Operation>],
    budget: u64,
) -> Linearizability {
    if is_easy(component, budget) {
        return Linearizability::Linearizable;
    }
    let mut joined = MultiKeySearch::new(component);
    match joined.search(&mut Budget(budget)) {
        Ok(SearchResult::Order) => Linearizability::Linearizable,
        Ok(found) => Linearizability::NotLinearizable(explain(component, &joined, &found, history)),
        Err(BudgetExhausted) => Linearizability::Unknown,
    }
}

/// Whether there is an order in which few of the operations of unknown outcome took effect.
fn is_easy(component: &Component, budget: u64) -> bool {
    let mut whole = Vec::new();
    for _ in 0..ROUNDS {
        let likely = component.without_unobserved_writes(&whole);
        if likely.entries.len() == component.entries.len() {
            return false;
        }
        let mut joined = MultiKeySearch::new(&likely);
        let mut budget = Budget(budget.min(EASY * likely.entries.len() as u64));
        match joined.bad_keys(&mut budget) {
            Ok(bad) if bad.is_empty() => {
                return matches!(joined.search(&mut budget), Ok(SearchResult::Order));
            }
            Ok(bad) => whole.extend(bad),
            Err(BudgetExhausted) => return false,
        }
    }
    false
}

fn explain(
    component: &Component,
    joined: &MultiKeySearch<'_>,
    found: &SearchResult,
    history: &[Event<Operation>],
) -> String {
    let event = |index: usize| component.entries[index].event;
    match found {
        SearchResult::Order => String::new(),
        SearchResult::BadKey(key) => {
            let why = report::describe_object(
                &joined.objects[*key],
                |index| line(history, event(index)),
                value,
            );
            format!("key {}: {why}", component.keys[*key].escape_ascii())
        }
        SearchResult::NoOrder(stuck) => {
            let mut lines = vec![format!(
                "{} keys that operations join: {} of {} operations that returned can be put in \
                 order. Then these keys hold:",
                component.keys.len(),
                stuck.placed,
                joined.returned_count()
            )];
            let held = stuck.values.iter();
            let held = held.map(|(key, held)| {
                format!("{} = {}", component.keys[*key].escape_ascii(), value(held))
            });
            report::extend(&mut lines, held);
            lines.push(String::from("and of these, each has to come before another of them:"));
            let mut waiting: Vec<usize> = stuck.waiting.iter().map(|one| event(*one)).collect();
            waiting.sort_by_key(|event| history[*event].returned);
            report::extend(&mut lines, waiting.into_iter().map(|event| line(history, event)));
            lines.join("\n")
        }
    }
}

fn value(value: &semantics::Value) -> String {
    format!("{:?}", value.as_ref().map_or(Reply::Nil, |value| Reply::Value(value.to_vec())))
}

fn line(history: &[Event<Operation>], event: usize) -> String {
    report::line(history, event, history[event].operation.to_string())
}

impl Operation {
    /// Whether there is one reply for each command, and commands without a key were refused.
    fn is_well_answered(&self) -> bool {
        let Some(replies) = &self.replies else { return true };
        let is_possible = |(command, reply): (&Command, &Reply)| {
            !command.keys().is_empty() || *reply == Reply::Error
        };
        replies.len() == self.commands.len() && self.commands.iter().zip(replies).all(is_possible)
    }
}

/// Each command with its reply.
impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, command) in self.commands.iter().enumerate() {
            let separator = if index == 0 { "" } else { "; " };
            write!(f, "{separator}{command:?}")?;
            match self.replies.as_ref().and_then(|replies| replies.get(index)) {
                Some(reply) => write!(f, " -> {reply:?}")?,
                None => write!(f, " -> ?")?,
            }
        }
        Ok(())
    }
}
