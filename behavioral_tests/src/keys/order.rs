//! Proposes an order for a history from the order of commits. The checker verifies the proposal, so
//! a mistake here only costs a search.

use std::collections::BTreeMap;

use linearizability::Event;
use linearizability::kv::{Command, Operation};

/// Returns indexes into `history`. `places` has, for each answered batch, the place of each of its
/// commands among those committed; `writes` has the committed writes by place.
pub fn propose(
    history: &[Event<Operation>],
    places: &[Vec<u64>],
    mut writes: BTreeMap<u64, &Command>,
) -> Vec<usize> {
    let writes_of =
        |index: usize| history[index].operation.commands.iter().filter(|it| it.is_write());
    let (mut answered, mut unknown): (Vec<_>, Vec<_>) =
        (0..history.len()).partition(|index| history[*index].returned.is_some());
    // A read has the place of the write before it.
    answered.sort_by_key(|&index| {
        (places[index].last(), writes_of(index).next().is_none(), history[index].invoked)
    });
    let mut deadlines = vec![u64::MAX; answered.len() + 1];
    for (at, &index) in answered.iter().enumerate().rev() {
        deadlines[at] = deadlines[at + 1].min(history[index].returned.unwrap_or(u64::MAX));
        for (command, place) in history[index].operation.commands.iter().zip(&places[index]) {
            if command.is_write() {
                writes.remove(place);
            }
        }
    }
    // The other writes belong to batches of unknown outcome. The longest that fits is the likeliest.
    unknown.retain(|index| writes_of(*index).next().is_some());
    unknown.sort_by_key(|index| std::cmp::Reverse(writes_of(*index).count()));
    let mut order = Vec::new();
    for (next, deadline) in answered.into_iter().zip(deadlines) {
        let gap =
            Vec::from_iter(writes.extract_if(..=places[next][0], |_, _| true).map(|(_, it)| it));
        let mut rest = &gap[..];
        while !rest.is_empty() {
            let fits = |index: &usize| {
                history[*index].invoked <= deadline
                    && writes_of(*index).enumerate().all(|(at, it)| rest.get(at) == Some(&it))
            };
            let found = unknown.iter().position(fits).map(|at| unknown.remove(at));
            rest = &rest[found.map_or(1, |index| writes_of(index).count())..];
            order.extend(found);
        }
        order.push(next);
    }
    order
}
