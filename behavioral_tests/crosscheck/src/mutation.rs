//! Changes a history as a faulty store or a lost reply would. Some results are still linearizable.

use std::mem;

use linearizability::kv::Reply;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::History;

/// Returns a copy with one to three changes. The last operation stays, since it joins the keys.
pub fn mutate(history: &History, random: &mut StdRng) -> History {
    let mut copy = history.clone();
    for _ in 0..random.random_range(1..=3) {
        let index = random.random_range(0..copy.len() - 1);
        match random.random_range(0..6) {
            0 => drop(copy.remove(index)),
            1 => (copy[index].returned, copy[index].operation.replies) = (None, None),
            2 => change_number(&mut copy, index, random),
            3 => take_reply_of_same_command(&mut copy, index, random),
            4 => shrink_to_an_instant(&mut copy, index, random),
            _ => swap_with_next(&mut copy, index),
        }
    }
    copy
}

fn change_number(history: &mut History, index: usize, random: &mut StdRng) {
    if let Some([Reply::Integer(number)]) = history[index].operation.replies.as_deref_mut() {
        *number += if random.random() { 1 } else { -1 };
    }
}

/// Makes a reply stale or premature.
fn take_reply_of_same_command(history: &mut History, index: usize, random: &mut StdRng) {
    let own = &history[index].operation;
    let same =
        history.iter().map(|event| &event.operation).filter(|it| it.commands == own.commands);
    let replies = Vec::from_iter(same.filter_map(|it| it.replies.clone()));
    if own.replies.is_some() {
        history[index].operation.replies =
            Some(replies[random.random_range(0..replies.len())].clone());
    }
}

/// Removes overlaps that an explanation may need, and makes times equal.
fn shrink_to_an_instant(history: &mut History, index: usize, random: &mut StdRng) {
    let event = &mut history[index];
    if let Some(returned) = event.returned {
        let instant = if random.random() { event.invoked } else { returned };
        (event.invoked, event.returned) = (instant, Some(instant));
    }
}

/// Exchanges two answered operations, but not their times and connections.
fn swap_with_next(history: &mut History, index: usize) {
    if let [first, second, _, ..] = &mut history[index..]
        && first.returned.is_some()
        && second.returned.is_some()
    {
        mem::swap(&mut first.operation, &mut second.operation);
    }
}
