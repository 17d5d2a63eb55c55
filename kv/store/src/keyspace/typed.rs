//! Access to a key's value as a certain type. An absent key is an empty collection, and a
//! collection that becomes empty is removed.

use std::sync::{Arc, OnceLock};

use crate::events::keys::KeyEvent;
use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::state::Replicated;
use crate::keyspace::store::{Store, WRITTEN};
use crate::keyspace::view::View;
use crate::keyspace::work_costs::OF_UNIT;
use crate::memory::collection::Collection;
use crate::memory::deadline::Scale;
use crate::memory::element::Kind;
use crate::memory::stream::Stream;
use crate::memory::stream::groups::Group;
use crate::protocol::error::Result;
use crate::types::value::Value;

pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// Bytes that an element takes besides its own, at most.
pub const OF_ELEMENT: usize = 40;

/// Each change of a small collection copies its key, and pays a step for this many bytes of that.
pub const OF_LONG_KEY: usize = 32;

/// The work of finding a block of a stream, and reading or copying it.
pub const OF_STREAM: usize = 8;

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
        match self.pair(key).map(Pair::held) {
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

    /// Changes a collection. `change` returns a count, which is passed on; 0 must mean that nothing
    /// has changed, and then `WATCH` notices nothing.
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
        let Database { pairs, of_pairs, of_expiring, overcounted, outline, .. } = self.database();
        let hash = hasher.hash(key);
        let found = pairs.find_mut(hash, |pair| pair.key() == key);
        let Some(pair) = found.filter(|pair| !pair.is_due(now)) else {
            let mut new = Collection::new(kind, key);
            let count = change(&mut new);
            return Ok((count, !new.is_empty() && self.set_collection(key, new) > 0));
        };
        let (memory, excess) = (pair.memory(), pair.overcounted());
        let before = pair.outline(hash, memory);
        let collection = match pair.held_mut() {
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
        *of_pairs = *of_pairs - memory + after;
        *overcounted = *overcounted - excess + pair.overcounted();
        if pair.deadline().is_some() {
            *of_expiring = *of_expiring - (memory - excess) + (after - pair.overcounted());
        }
        *outline = outline.wrapping_sub(before).wrapping_add(pair.outline(hash, after));
        self.note_write(key);
        if is_empty || count > 0 {
            self.announce(key);
        }
        if is_empty {
            self.remove(key);
        }
        self.view().charge(removed * OF_UNIT);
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
            if !matches!(pair.held(), Some(Value::Stream(_))) {
                *pair = Pair::holding(Value::Stream(Arc::new(Stream::new(key))), None);
            }
            if let Some(Value::Stream(stream)) = pair.held_mut() {
                let before = stream.map.len();
                result = change(Arc::make_mut(stream));
                removed = before.saturating_sub(stream.map.len());
            }
        });
        self.view().spend(OF_STREAM + 4 * removed);
        result
    }

    /// Tells of a consumer that a read or a claim is about to make.
    pub(crate) fn note_if_new_consumer(&mut self, key: &[u8], group: Group, name: &[u8]) {
        let lacks_it = |stream: &Stream| stream.consumer(group, name).is_none();
        if self.local.noting.is_on && self.view().stream(key).ok().flatten().is_some_and(lacks_it) {
            self.note(KeyEvent::NEW_CONSUMER, key);
        }
    }

    /// Notes that a consumer has asked for entries and got none. Consumers do that all the time, so
    /// only a new one counts as a change of the stream.
    pub(crate) fn mark_consumer_seen(&mut self, key: &[u8], group: Group, name: &[u8]) {
        let now = self.state.now.millis(Scale::Log);
        let stream = self.view().stream(key).ok().flatten();
        match stream.and_then(|stream| stream.consumer(group, name)) {
            None => {
                _ = self.telling(KeyEvent::NEW_CONSUMER, |store| {
                    store.edit_stream(key, |stream| stream.see(group, name, now, None))
                })
            }
            Some(known) if known.seen == now => {}
            Some(_) => self.amend(key, |pair| {
                if let Some(Value::Stream(stream)) = pair.held_mut() {
                    Arc::make_mut(stream).see(group, name, now, None);
                }
            }),
        }
    }

    /// Refuses to build a collection of these elements if there is no room or no time for it.
    pub(crate) fn check_building(&self, kind: Kind, sizes: impl Iterator<Item = usize>) -> Result {
        let (count, bytes) = sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size));
        let trees = if kind == Kind::SortedSet { 2 } else { 1 };
        self.check_room(trees * (bytes + count * OF_ELEMENT))?;
        self.view().pay(trees * (bytes / WRITTEN + count * 3 * OF_UNIT))
    }

    /// Replaces whatever a key holds by a collection that was made for it. Returns its length.
    pub(crate) fn set_collection(&mut self, key: &[u8], collection: Collection) -> usize {
        let len = collection.len();
        self.view().charge(len.min(128) * key.len() / OF_LONG_KEY);
        if len == 0 {
            self.remove(key);
        } else {
            self.put(key, Pair::holding(Value::Collection(collection), None));
        }
        len
    }
}
