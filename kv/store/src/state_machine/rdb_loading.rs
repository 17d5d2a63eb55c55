//! Loads the keys of a Redis RDB file, either into a store that does not serve a node yet, or as
//! requests for any server. Log entries never use this code.

use machine::{Applied, MAX_PREFETCH};

use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::memory::deadline::{Deadline, Moment, TimeBase};
use crate::state_machine::dump;
pub use crate::types::decoder::{DecodeError, Decoder};
pub use crate::types::rdb::{NEWEST_REDIS_VERSION, VALKEY_VERSION};
use crate::types::value::Value;

/// A key with its value and its deadline.
pub struct LoadedKey(Pair);

impl LoadedKey {
    /// Decodes the value of a key. `form` is its RDB type number, and `until` is its deadline in
    /// milliseconds since the UNIX epoch.
    ///
    /// # Errors
    /// If the value is invalid. Some problems are [recorded](Decoder::take_rejection) in the
    /// decoder instead.
    pub fn read(
        decoder: &mut Decoder,
        form: u8,
        key: &[u8],
        until: Option<i64>,
    ) -> Result<LoadedKey, DecodeError> {
        let at =
            |millis: i64| Deadline::at(Moment { millis: millis.max(1), scale: TimeBase::Wall });
        Ok(LoadedKey(Pair::from_value(
            Value::of_rdb(key, form, decoder)?.normalized(),
            until.and_then(at),
        )))
    }

    /// The key.
    pub fn key(&self) -> &[u8] {
        self.0.key()
    }

    /// Passes to `put` the requests that create the key.
    pub fn requests(&self, put: &mut dyn FnMut(&[&[u8]])) {
        dump::requests(&self.0, Default::default(), put);
    }
}

impl Store {
    /// Adds keys, even those that have expired. It is fastest with [`MAX_PREFETCH`] at a time.
    ///
    /// # Errors
    /// The first key that is there already.
    pub fn insert_loaded<'a>(
        &mut self,
        at: Applied,
        database: u8,
        keys: &'a [LoadedKey],
    ) -> Result<(), &'a [u8]> {
        let hasher = self.state.hasher;
        self.state.revision = at.revision();
        self.in_database(database, |store| {
            let hash = |place: usize| keys.get(place).map_or(0, |new| hasher.hash(new.key()));
            store.database().pairs.prefetch::<MAX_PREFETCH>(std::array::from_fn(hash));
            for LoadedKey(new) in keys {
                let mut is_new = false;
                let first = |pair: &mut Pair, was_there: bool| {
                    (pair.version, is_new) = (at.revision(), !was_there);
                };
                store.database().change(hasher, new.key(), || new.clone(), first);
                is_new.then_some(()).ok_or(new.key())?;
            }
            Ok(())
        })
    }

    /// Removes all keys and fields that have expired.
    pub fn remove_expired(&mut self) {
        self.remove_expired_keys(usize::MAX);
        self.remove_expired_fields(usize::MAX);
    }
}
