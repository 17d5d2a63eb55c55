//! The option `CLAIM` of `XREADGROUP`, with which a consumer first takes over idle pending entries.
//! Its first use gives the group an index by delivery time, so that later ones visit only the
//! entries that they take.

use super::pending::{idle, idle_since};
use super::replies::put_id;
use crate::keyspace::typed::STREAM_BLOCK_WORK;
use crate::keyspace::view::View;
use crate::memory::stream::groups::{Group, Pending};
use crate::memory::stream::{Entry, Id, Stream};
use crate::protocol::error::Result;
use crate::protocol::reply;

/// The pending entries that have been idle for long enough.
#[derive(Default)]
pub struct Claimable {
    /// The entries to claim, starting with the one that has been idle longest.
    pub ids: Vec<Id>,
    /// The entries whose message was deleted. They are left for `XAUTOCLAIM` to clean up, but must
    /// be removed from the index, or they would keep waking blocked consumers.
    pub deleted: Vec<Id>,
    /// Number of pending entries that the group's new index will have.
    pub unindexed: usize,
}

/// Finds up to `most` pending entries that have been idle for `min_idle` milliseconds.
pub fn claimable(
    view: View,
    (stream, group): (&Stream, Group),
    min_idle: i64,
    most: usize,
) -> Result<Claimable> {
    let unindexed = if group.has_index { 0 } else { stream.count_pending(group, None) };
    view.try_spend(unindexed * STREAM_BLOCK_WORK)?;
    let mut found = Claimable { unindexed, ..Claimable::default() };
    for (delivered, id) in stream.pending_by_time(group) {
        if found.ids.len() == most || idle_since(view, delivered) < min_idle {
            break;
        }
        view.try_spend(STREAM_BLOCK_WORK)?;
        if stream.entry(id).is_some() { &mut found.ids } else { &mut found.deleted }.push(id);
        view.check_gathered(found.ids.len())?;
    }
    Ok(found)
}

/// For a blocked consumer, returns the number of entries that may be claimable now (at most
/// `most`), and the milliseconds until the next entry becomes claimable.
pub fn forecast_claimable(
    view: View,
    (stream, group): (&Stream, Group),
    min_idle: i64,
    most: usize,
) -> (usize, Option<u64>) {
    if !group.has_index {
        // This check is not metered, so it must not build the index. Wake the consumer, whose
        // command will build it.
        return (stream.count_pending(group, None).min(1), None);
    }
    let mut count = 0;
    for (delivered, _) in stream.pending_by_time(group).take(most) {
        match min_idle.saturating_sub(idle_since(view, delivered)) {
            ..=0 => count += 1,
            left => return (count, Some(left.unsigned_abs())),
        }
    }
    (count, None)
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
