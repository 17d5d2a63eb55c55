//! The blocked `XREAD`s of a node. The store runs each right after the request that gives it an
//! entry, since the next request may remove that.

use std::collections::{BTreeMap, BTreeSet};

use crate::events::keys::Key;
use crate::memory::stream::Id;

/// A blocked `XREAD`.
#[derive(Debug)]
pub struct Reader {
    /// Its query.
    pub query: Vec<u8>,
    /// Each stream with the id after which it is read.
    pub streams: Vec<(Key, Id)>,
    /// The revision at which it began. A node that lags must not answer from an older state.
    pub since: u64,
}

#[derive(Debug, Default)]
pub(super) struct Readers {
    all: BTreeMap<u64, Reader>,
    by_stream: BTreeSet<(Key, Id, u64)>,
    /// The watched keys that the present request has changed.
    pub changed: BTreeSet<Key>,
}

impl Readers {
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn add(&mut self, number: u64, reader: Reader) {
        self.by_stream.extend(reader.streams.iter().map(|(key, id)| (key.clone(), *id, number)));
        self.all.insert(number, reader);
    }

    /// Removes a reader, and returns its query.
    pub fn remove(&mut self, number: u64) -> Option<Vec<u8>> {
        let Reader { query, streams, .. } = self.all.remove(&number)?;
        for (key, id) in streams {
            self.by_stream.remove(&(key, id, number));
        }
        Some(query)
    }

    /// Takes a reader to which the entry `newest` is new.
    pub fn take(&mut self, key: &Key, newest: Id, revision: u64) -> Option<(u64, Vec<u8>)> {
        let behind = self.by_stream.range((key.clone(), Id::ZERO, 0)..(key.clone(), newest, 0));
        let number = behind.map(|it| it.2).find(|number| self.all[number].since < revision)?;
        Some((number, self.remove(number)?))
    }
}
