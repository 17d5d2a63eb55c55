//! The nodes' own commands about the events of keys, from level 10 on: one sets what is told, one says
//! which client has written, and one asks what scripts call. They have no rows, so no client can send them.

use messages::Level;

use crate::capacity::{number, word};
use crate::events::keys::Classes;
use crate::feed::Feed;
use crate::keyspace::store::Store;
use crate::memory::deadline::Scale;
use crate::memory::sorted_map::{numbers, of_numbers};
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::scope::Scope;
use crate::scripts::trace::TRACED;
pub use crate::scripts::trace::Trace;
use crate::state_machine::subscriber_counts::encode;

const SET: &[u8] = b"raft.tell";
pub(super) const SIGNED: &[u8] = b"raft.by";

/// Marks the chunk of a snapshot with the settings, and with where the feed stands.
pub(super) const MARK: &[u8] = b"telling";

/// `notify-keyspace-events` and `changes-max-bytes`, as far as somebody has stated them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Telling {
    /// The events that subscribers get.
    pub notified: Option<Classes>,
    /// The size of the feed; with 0 it is off.
    pub feed_bytes: Option<u64>,
}

impl Telling {
    /// Takes from `other` what this does not state.
    pub fn or(self, other: Telling) -> Telling {
        let (notified, feed_bytes) =
            (self.notified.or(other.notified), self.feed_bytes.or(other.feed_bytes));
        Telling { notified, feed_bytes }
    }

    /// Returns the command that changes what this states.
    pub fn command(self) -> Vec<u8> {
        let numbers = [self.notified.map(|classes| classes.0.into()), self.feed_bytes];
        let [notified, feed_bytes] = numbers.map(|number| number.map_or_else(Vec::new, word));
        encode([SET, &notified, &feed_bytes])
    }
}

/// Returns a command that does the same, and whose events bear this mark.
pub fn signed(author: u64, command: &[u8]) -> Vec<u8> {
    encode([SIGNED, &author.to_le_bytes(), command])
}

/// Returns a command or a query that does the same from level 11 on, and whose reply has a [`Trace`].
pub fn traced(request: &[u8]) -> Vec<u8> {
    Scope { level: Level::ELEVENTH, ..Scope::default() }
        .around(&arguments::encode([TRACED, request]))
}

/// Begins the trace of such a request, and returns the one within it.
#[inline]
pub(super) fn begin_trace<'a>(
    store: &Store,
    scope: Scope,
    request: &Arguments<'a>,
) -> Option<&'a [u8]> {
    if scope.level < Level::ELEVENTH || store.request.tracer.is_on() {
        return None;
    }
    request.behind_name(TRACED)?.next().inspect(|_| store.request.tracer.begin())
}

/// Executes the command that changes the settings; `None` if the request is none.
pub(super) fn set(store: &mut Store, request: &Arguments) -> Option<()> {
    let [notified, feed_bytes] = request.behind_name(SET)?.several().map(number);
    store.set_telling(
        notified.map_or(store.state.notified, |bits| Classes(bits as u16)),
        feed_bytes.unwrap_or(store.state.feed.most),
        store.state.now.millis(Scale::Wall).max(0) as u64,
    );
    Some(())
}

/// The chunk of a snapshot; none while all is as in a new store.
pub(super) fn chunk(notified: Classes, feed: &Feed) -> Option<Vec<u8>> {
    let numbers = [notified.0.into(), feed.most, feed.lineage, feed.next];
    (numbers != [0; 4]).then(|| arguments::encode([MARK, &of_numbers(&numbers)]))
}

pub(super) fn read(store: &mut Store, chunk: &[u8]) -> Option<()> {
    let [notified, most, lineage, next] = numbers(chunk);
    store.state.notified = Classes(notified.try_into().ok()?);
    let is_valid = store.state.feed.memory() == 0 && next < 1 << 62;
    is_valid.then(|| {
        (store.state.feed.most, store.state.feed.lineage, store.state.feed.next) =
            (most, lineage, next)
    })
}
