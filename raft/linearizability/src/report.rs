//! Describes why a history is not linearizable, in a few lines.

use std::collections::BTreeSet;

use crate::single_object_search::ObjectSearch;
use crate::{Event, Model};

/// Maximum number of operations or states in one list.
const SHOWN: usize = 6;
/// Only states at most this many operations before the end of the longest order are shown.
const NEAR: usize = 64;
/// Maximum number of characters in a line.
const WIDTH: usize = 160;

/// Describes why an object's operations have no order. `describe` turns the `event` of a slot into
/// a line.
pub fn describe_object<M: Model>(
    object: &ObjectSearch<M>,
    describe: impl Fn(usize) -> String,
    describe_state: impl Fn(&M::State) -> String,
) -> String {
    let (count, ids) = object.furthest();
    let mut lines = vec![format!(
        "{count} of {} operations that returned can be put in order, no more. This one cannot:",
        object.returned_count()
    )];
    let waiting: BTreeSet<(u64, usize)> = ids.iter().flat_map(|id| object.waiting(*id)).collect();
    let mut waiting = waiting.into_iter().map(|(_, event)| event);
    let unplaced = waiting.next();
    extend(&mut lines, unplaced.map(&describe));
    lines.push(String::from("At the moments it could have taken effect, the state could be:"));
    let mut states: Vec<String> = (object
        .configurations_allowing(count.saturating_sub(NEAR), unplaced))
    .map(|id| describe_state(object.state(id)))
    .collect();
    states.sort();
    states.dedup();
    extend(&mut lines, states);
    let mut others = waiting.peekable();
    if others.peek().is_some() {
        lines.push(String::from("Nor could these come next after the longest order:"));
        extend(&mut lines, others.map(describe));
    }
    lines.join("\n")
}

/// A line about one operation: its place in the history, process, times and description.
pub fn line<O>(history: &[Event<O>], event: usize, described: String) -> String {
    let Event { process, invoked, returned, .. } = &history[event];
    let returned = returned.map_or(String::from("never"), |returned| returned.to_string());
    format!("#{event} of process {process}, {invoked}..{returned}: {described}")
}

/// Adds the first of these lines, indented and shortened, and the number of the others.
pub fn extend(lines: &mut Vec<String>, more: impl IntoIterator<Item = String>) {
    let mut more = more.into_iter();
    lines.extend(more.by_ref().take(SHOWN).map(|line| match line.char_indices().nth(WIDTH) {
        Some((end, _)) => format!("  {}...", &line[..end]),
        None => format!("  {line}"),
    }));
    let left = more.count();
    if left > 0 {
        lines.push(format!("  and {left} more"));
    }
}
