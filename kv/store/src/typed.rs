//! Access to a key's value as a certain type. An absent key is an empty collection, and a collection that
//! becomes empty is removed.

use std::sync::LazyLock;

use super::collection::{Collection, Kind};
use super::command::Handled;
use super::deadline::Deadline;
use super::pair::Pair;
use super::view::View;
use super::{Store, is_due};

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

impl<'a> View<'a> {
    pub fn string(self, key: &[u8]) -> Handled<Option<&'a [u8]>> {
        self.pair(key).map(|pair| pair.as_string().ok_or(WRONG_TYPE)).transpose()
    }

    pub fn collection(self, key: &[u8], kind: Kind) -> Handled<&'a Collection> {
        self.any_of(key, &[kind])
    }

    pub fn any_of(self, key: &[u8], kinds: &[Kind]) -> Handled<&'a Collection> {
        static EMPTY: LazyLock<[Collection; 4]> =
            LazyLock::new(|| Kind::ALL.map(|kind| Collection::new(kind, &[])));
        let Some(pair) = self.pair(key) else { return Ok(&EMPTY[kinds[0] as usize]) };
        pair.collection().filter(|found| kinds.contains(&found.kind())).ok_or(WRONG_TYPE)
    }
}

impl Store {
    pub(crate) fn string(&self, key: &[u8]) -> Handled<Option<&[u8]>> {
        self.view().string(key)
    }

    pub(crate) fn collection(&self, key: &[u8], kind: Kind) -> Handled<&Collection> {
        self.view().collection(key, kind)
    }

    /// Changes a collection. `change` returns a count, which is passed on; 0 must mean that nothing has
    /// changed, and then `WATCH` notices nothing.
    pub(crate) fn edit(
        &mut self,
        key: &[u8],
        kind: Kind,
        change: impl FnOnce(&mut Collection) -> usize,
    ) -> Handled<usize> {
        let Store { hasher, now, revision, .. } = *self;
        let found = self.database().pairs.find_mut(hasher.hash(key), |pair| pair.key() == key);
        let Some(pair) = found.filter(|pair| !is_due(pair, now)) else {
            let mut new = Collection::new(kind, key);
            let count = change(&mut new);
            if !new.is_empty() {
                self.set_collection(key, new, None);
            }
            return Ok(count);
        };
        let collection =
            pair.collection_mut().filter(|found| found.kind() == kind).ok_or(WRONG_TYPE)?;
        let count = change(collection);
        if collection.is_empty() {
            self.remove(key);
        } else if count > 0 {
            pair.version = revision;
        }
        Ok(count)
    }

    /// Replaces whatever a key holds by a collection that was made for it. Returns its length.
    pub(crate) fn set_collection(
        &mut self,
        key: &[u8],
        collection: Collection,
        deadline: Option<Deadline>,
    ) -> usize {
        let len = collection.len();
        if len == 0 {
            self.remove(key);
        } else {
            self.change(key, |pair| *pair = Pair::holding(collection, deadline));
        }
        len
    }
}
