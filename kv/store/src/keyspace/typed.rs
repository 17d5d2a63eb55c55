//! Access to a key's value as a certain type. An absent key is an empty collection, and a
//! collection that becomes empty is removed.

use std::sync::{Arc, OnceLock};

use crate::events::keys::KeyEvent;
use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::state::Replicated;
use crate::keyspace::store::{Store, WRITTEN_BYTES_PER_STEP};
use crate::keyspace::view::View;
use crate::keyspace::work_costs::STEPS_PER_UNIT;
use crate::memory::collection::Collection;
use crate::memory::deadline::TimeBase;
use crate::memory::element::Kind;
use crate::memory::stream::Stream;
use crate::memory::stream::groups::Group;
use crate::protocol::error::Result;
use crate::types::value::Value;

pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// The maximum memory of an element in addition to its content, in bytes.
pub const ELEMENT_OVERHEAD: usize = 40;

/// Each change to a small collection copies its key, and is charged one step for this many key
/// bytes.
pub const KEY_BYTES_PER_STEP: usize = 32;

/// The work of finding a block of a stream, and reading or copying it.
pub const STREAM_BLOCK_WORK: usize = 8;

pub fn empty(kind: Kind) -> &'static Collection {
    static HASH: OnceLock<Collection> = OnceLock::new();
    static LIST: OnceLock<Collection> = OnceLock::new();
    static SET: OnceLock<Collection> = OnceLock::new();
    static SORTED_SET: OnceLock<Collection> = OnceLock::new();
    let empty = match kind {
        Kind::Hash => &HASH,
        Kind::List => &LIST,
        Kind::Set => &SET,
        Kind::SortedSet => &SORTED_SET,
    };
    empty.get_or_init(|| Collection::new(kind, &[]))
}

impl<'a> View<'a> {
    pub fn string(self, key: &[u8]) -> Result<Option<&'a [u8]>> {
        Ok(self.pair(key).map(|pair| pair.as_string().ok_or(WRONG_TYPE)).transpose()?)
    }

    pub fn collection(self, key: &[u8], kind: Kind) -> Result<&'a Collection> {
        self.any_of(key, &[kind])
    }

    pub fn stream(self, key: &[u8]) -> Result<Option<&'a Stream>> {
        match self.pair(key).map(Pair::full_value) {
            Some(Some(Value::Stream(stream))) => Ok(Some(stream)),
            Some(_) => Err(WRONG_TYPE.into()),
            None => Ok(None),
        }
    }

    pub fn any_of(self, key: &[u8], kinds: &[Kind]) -> Result<&'a Collection> {
        let Some(pair) = self.pair(key) else { return Ok(empty(kinds[0])) };
        Ok(pair.collection().filter(|found| kinds.contains(&found.kind())).ok_or(WRONG_TYPE)?)
    }
}

impl Store {
    pub(crate) fn string(&self, key: &[u8]) -> Result<Option<&[u8]>> {
        self.view().string(key)
    }

    pub(crate) fn collection(&self, key: &[u8], kind: Kind) -> Result<&Collection> {
        self.view().collection(key, kind)
    }

    /// Changes a collection, and returns the count that `change` returns. A count of 0 must mean
    /// that nothing has changed, so that `WATCH` is not triggered.
    pub(crate) fn edit(
        &mut self,
        key: &[u8],
        kind: Kind,
        change: impl FnOnce(&mut Collection) -> usize,
    ) -> Result<usize> {
        let is_recorded = self.record_key(key);
        let edited = self.edit_recorded(key, kind, change);
        if is_recorded && !matches!(edited, Ok((_, true))) {
            self.forget_record();
        }
        edited.map(|(count, _)| count)
    }

    /// Returns the count, and whether the store has changed.
    #[inline]
    fn edit_recorded(
        &mut self,
        key: &[u8],
        kind: Kind,
        change: impl FnOnce(&mut Collection) -> usize,
    ) -> Result<(usize, bool)> {
        let Replicated { hasher, now, revision, .. } = self.state;
        let Database { pairs, pair_bytes, expiring_bytes, overcounted, quick_digest, .. } =
            self.database();
        let hash = hasher.hash(key);
        let found = pairs.find_mut(hash, |pair| pair.key() == key);
        let Some(pair) = found.filter(|pair| !pair.is_expired(now)) else {
            let mut new = Collection::new(kind, key);
            let count = change(&mut new);
            return Ok((count, !new.is_empty() && self.set_collection(key, new) > 0));
        };
        let (memory, excess) = (pair.memory(), pair.overcounted());
        let before = pair.quick_digest(hash, memory);
        let collection = match pair.full_value_mut() {
            Some(Value::Collection(found)) if found.kind() == kind => found,
            _ => return Err(WRONG_TYPE.into()),
        };
        let len = collection.len();
        let count = change(collection);
        let (is_empty, removed) = (collection.is_empty(), len.saturating_sub(collection.len()));
        if count > 0 && !is_empty {
            pair.version = revision;
        }
        let after = pair.memory();
        *pair_bytes = *pair_bytes - memory + after;
        *overcounted = *overcounted - excess + pair.overcounted();
        if pair.deadline().is_some() {
            *expiring_bytes = *expiring_bytes - (memory - excess) + (after - pair.overcounted());
        }
        *quick_digest =
            quick_digest.wrapping_sub(before).wrapping_add(pair.quick_digest(hash, after));
        self.track_write(key);
        if is_empty || count > 0 {
            self.announce(key);
        }
        if is_empty {
            self.remove(key);
        }
        self.view().charge(removed * STEPS_PER_UNIT);
        Ok((count, is_empty || count > 0))
    }

    /// Changes a stream, which is made if the key holds none.
    pub(crate) fn edit_stream<T: Default>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut Stream) -> T,
    ) -> T {
        let (mut result, mut removed) = (T::default(), 0);
        self.change(key, |pair| {
            if !matches!(pair.full_value(), Some(Value::Stream(_))) {
                *pair = Pair::from_value(Value::Stream(Arc::new(Stream::new(key))), None);
            }
            if let Some(Value::Stream(stream)) = pair.full_value_mut() {
                let before = stream.map.len();
                result = change(Arc::make_mut(stream));
                removed = before.saturating_sub(stream.map.len());
            }
        });
        self.view().spend(STREAM_BLOCK_WORK + 4 * removed);
        result
    }

    /// Reports the event for a new consumer, if a read or a claim is about to create one.
    pub(crate) fn notify_if_new_consumer(&mut self, key: &[u8], group: Group, name: &[u8]) {
        let lacks_it = |stream: &Stream| stream.consumer(group, name).is_none();
        if self.local.notifications.is_on
            && self.view().stream(key).ok().flatten().is_some_and(lacks_it)
        {
            self.emit_key_event(KeyEvent::NEW_CONSUMER, key);
        }
    }

    /// Records that a consumer has asked for entries and got none. Consumers poll constantly, so
    /// only a new consumer counts as a change of the stream.
    pub(crate) fn mark_consumer_seen(&mut self, key: &[u8], group: Group, name: &[u8]) {
        let now = self.state.now.millis(TimeBase::Log);
        let stream = self.view().stream(key).ok().flatten();
        match stream.and_then(|stream| stream.consumer(group, name)) {
            None => {
                _ = self.with_event(KeyEvent::NEW_CONSUMER, |store| {
                    store.edit_stream(key, |stream| stream.touch_consumer(group, name, now, None))
                })
            }
            Some(known) if known.seen == now => {}
            Some(_) => self.change_keeping_version(key, |pair| {
                if let Some(Value::Stream(stream)) = pair.full_value_mut() {
                    Arc::make_mut(stream).touch_consumer(group, name, now, None);
                }
            }),
        }
    }

    /// Charges for building a collection of elements with these sizes. Returns an error if the
    /// request lacks the memory or the steps.
    pub(crate) fn check_building(&self, kind: Kind, sizes: impl Iterator<Item = usize>) -> Result {
        let (count, bytes) = sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size));
        let trees = if kind == Kind::SortedSet { 2 } else { 1 };
        self.check_room(trees * (bytes + count * ELEMENT_OVERHEAD))?;
        self.view()
            .try_charge(trees * (bytes / WRITTEN_BYTES_PER_STEP + count * 3 * STEPS_PER_UNIT))
    }

    /// Replaces whatever a key holds by a collection that was made for it. Returns its length.
    pub(crate) fn set_collection(&mut self, key: &[u8], collection: Collection) -> usize {
        let len = collection.len();
        self.view().charge(len.min(128) * key.len() / KEY_BYTES_PER_STEP);
        if len == 0 {
            self.remove(key);
        } else {
            self.put(key, Pair::from_value(Value::Collection(collection), None));
        }
        len
    }
}
