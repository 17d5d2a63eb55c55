//! Internal commands about key events, from level 10 on: one configures notifications, one
//! attributes a write to a client, and one traces the calls of scripts. They are not in the command
//! table, so no client can send them.

use messages::Level;

use crate::capacity::{encode_decimal, parse_decimal};
use crate::events::keys::Classes;
use crate::feed::Feed;
use crate::keyspace::store::Store;
use crate::memory::deadline::TimeBase;
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::scope::Scope;
use crate::scripts::trace::TRACED;
pub use crate::scripts::trace::Trace;
use crate::state_machine::subscriber_counts::encode;

const SET: &[u8] = b"raft.tell";
pub(super) const SIGNED: &[u8] = b"raft.by";

/// Marks the snapshot chunk with the notification settings and the position of the change feed.
pub(super) const MARK: &[u8] = b"telling";

/// The values of `notify-keyspace-events` and `changes-max-bytes`. A field is `None` if it was not
/// set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NotificationSettings {
    /// The events that subscribers get.
    pub notified: Option<Classes>,
    /// The size of the feed; with 0 it is off.
    pub feed_bytes: Option<u64>,
}

impl NotificationSettings {
    /// Fills the unset fields from `other`.
    pub fn or(self, other: NotificationSettings) -> NotificationSettings {
        let (notified, feed_bytes) =
            (self.notified.or(other.notified), self.feed_bytes.or(other.feed_bytes));
        NotificationSettings { notified, feed_bytes }
    }

    /// Returns the command that applies the fields that are set.
    pub fn command(self) -> Vec<u8> {
        let numbers = [self.notified.map(|classes| classes.0.into()), self.feed_bytes];
        let [notified, feed_bytes] =
            numbers.map(|number| number.map_or_else(Vec::new, encode_decimal));
        encode([SET, &notified, &feed_bytes])
    }
}

/// Wraps a command so that its key events are attributed to `author`.
pub fn signed(author: u64, command: &[u8]) -> Vec<u8> {
    encode([SIGNED, &author.to_le_bytes(), command])
}

/// Wraps a command or a query so that its reply includes a [`Trace`]. It needs level 11.
pub fn traced(request: &[u8]) -> Vec<u8> {
    Scope { level: Level::ELEVENTH, ..Scope::default() }.wrap(&arguments::encode([TRACED, request]))
}

/// If the request is [`traced`], starts the trace and returns the wrapped request.
#[inline]
pub(super) fn begin_trace<'a>(
    store: &Store,
    scope: Scope,
    request: &Arguments<'a>,
) -> Option<&'a [u8]> {
    if scope.level < Level::ELEVENTH || store.request.tracer.is_on() {
        return None;
    }
    request.strip_name(TRACED)?.next().inspect(|_| store.request.tracer.begin())
}

/// Executes the command that changes the settings. Returns `None` for any other request.
pub(super) fn set(store: &mut Store, request: &Arguments) -> Option<()> {
    let [notified, feed_bytes] = request.strip_name(SET)?.shift_array().map(parse_decimal);
    store.configure_notifications(
        notified.map_or(store.state.notified, |bits| Classes(bits as u16)),
        feed_bytes.unwrap_or(store.state.feed.max_bytes),
        store.state.now.millis(TimeBase::Wall).max(0) as u64,
    );
    Some(())
}

/// Returns the snapshot chunk, or `None` if the state equals that of a new store.
pub(super) fn chunk(notified: Classes, feed: &Feed) -> Option<Vec<u8>> {
    let numbers = [notified.0.into(), feed.max_bytes, feed.lineage, feed.next];
    (numbers != [0; 4]).then(|| arguments::encode([MARK, &encode_numbers(&numbers)]))
}

pub(super) fn read(store: &mut Store, chunk: &[u8]) -> Option<()> {
    let [notified, most, lineage, next] = decode_numbers(chunk);
    store.state.notified = Classes(notified.try_into().ok()?);
    let is_valid = store.state.feed.memory() == 0 && next < 1 << 62;
    is_valid.then(|| {
        (store.state.feed.max_bytes, store.state.feed.lineage, store.state.feed.next) =
            (most, lineage, next)
    })
}
