//! Keys of a file of Redis, for programs that load one: into a store that serves no node yet, or as
//! requests for any server. No log entry comes here.

use machine::{Applied, MAX_PREFETCH};

use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::memory::deadline::{Deadline, Moment, Scale};
use crate::state_machine::dump;
pub use crate::types::decoder::{Decoder, Flaw};
pub use crate::types::rdb::{NEWEST_OF_REDIS, OF_VALKEY};
use crate::types::value::Value;

/// A key with its value and its deadline.
pub struct Loaded(Pair);

impl Loaded {
    /// Decodes the value of a key, which has the type with this number. `until` is its last
    /// millisecond since the UNIX epoch.
    ///
    /// # Errors
    /// What is wrong with it, unless the decoder [notes](Decoder::take_lack) that.
    pub fn read(
        decoder: &mut Decoder,
        form: u8,
        key: &[u8],
        until: Option<i64>,
    ) -> Result<Loaded, Flaw> {
        let at = |millis: i64| Deadline::at(Moment { millis: millis.max(1), scale: Scale::Wall });
        Ok(Loaded(Pair::holding(Value::of_rdb(key, form, decoder)?.settled(), until.and_then(at))))
    }

    /// The key.
    pub fn key(&self) -> &[u8] {
        self.0.key()
    }

    /// States the requests that make the key.
    pub fn requests(&self, put: &mut dyn FnMut(&[&[u8]])) {
        dump::requests(&self.0, Default::default(), put);
    }
}

impl Store {
    /// Adds keys, even those that have expired. It is fastest with [`MAX_PREFETCH`] at a time.
    ///
    /// # Errors
    /// The first key that is there already.
    pub fn adopt<'a>(
        &mut self,
        at: Applied,
        database: u8,
        keys: &'a [Loaded],
    ) -> Result<(), &'a [u8]> {
        let hasher = self.state.hasher;
        self.state.revision = at.revision();
        self.in_database(database, |store| {
            let hash = |place: usize| keys.get(place).map_or(0, |new| hasher.hash(new.key()));
            store.database().pairs.likely::<MAX_PREFETCH>(std::array::from_fn(hash));
            for Loaded(new) in keys {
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
        self.remove_due(usize::MAX);
        self.remove_expired_fields(usize::MAX);
    }
}
