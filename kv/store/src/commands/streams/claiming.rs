//! The option `CLAIM` of `XREADGROUP`, with which a consumer first takes over idle pending entries.
//! Nothing orders these by time, so each use visits all pending entries of the group.

use std::collections::BinaryHeap;

use super::pending::idle;
use super::replies::put_id;
use crate::keyspace::typed::OF_STREAM;
use crate::keyspace::view::View;
use crate::memory::stream::groups::{Group, Pending};
use crate::memory::stream::{Entry, Id, Stream};
use crate::protocol::error::Result;
use crate::protocol::reply;

/// Returns up to `most` pending entries that have been idle for `least_idle` milliseconds, the
/// longest idle first. Those whose message was deleted are left to `XAUTOCLAIM`.
pub fn claimable(
    view: View,
    (stream, group): (&Stream, Group),
    least_idle: i64,
    most: usize,
) -> Result<Vec<Id>> {
    view.afford(stream.count_pending(group, None))?;
    let mut oldest = BinaryHeap::new();
    for (id, pending) in stream.pending_among(group, None, Id::ZERO..=Id::MAX) {
        let rank = (pending.delivered, id);
        let is_better = oldest.len() < most || oldest.peek().is_some_and(|newest| rank < *newest);
        if !is_better || idle(view, pending) < least_idle {
            continue;
        }
        view.afford(OF_STREAM)?;
        oldest.extend(stream.entry(id).map(|_| rank));
        if oldest.len() > most {
            oldest.pop();
        }
        view.check_gathered(oldest.len())?;
    }
    Ok(oldest.into_sorted_vec().into_iter().map(|(_, id)| id).collect())
}

/// For a blocked consumer, returns how many entries are claimable, up to `most`, and in how many
/// milliseconds the next of the others will be.
pub fn outlook(
    view: View,
    (stream, group): (&Stream, Group),
    least_idle: i64,
    most: usize,
) -> (usize, Option<u64>) {
    let (mut count, mut next) = (0, None);
    for (id, pending) in stream.pending_among(group, None, Id::ZERO..=Id::MAX) {
        match least_idle.saturating_sub(idle(view, pending)) {
            _ if count == most => break,
            ..=0 => count += usize::from(stream.entry(id).is_some()),
            left => next = Some(left.unsigned_abs().min(next.unwrap_or(u64::MAX))),
        }
    }
    (count, next)
}

/// Appends an entry with its idle time and its earlier deliveries, which are zero for a new one.
pub fn put_entry(view: View, reply: &mut Vec<u8>, entry: Entry, pending: Option<Pending>) {
    reply::array(reply, 4);
    put_id(reply, entry.id);
    reply::array(reply, entry.words().count());
    entry.words().for_each(|word| reply::bulk(reply, word));
    reply::integer(reply, pending.map_or(0, |pending| idle(view, pending)));
    reply::count(reply, pending.map_or(0, |pending| pending.deliveries as usize));
}
