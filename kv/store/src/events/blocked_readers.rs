//! The blocked `XREAD` commands of a node. The store runs each one right after the request that
//! adds a matching entry, because the next request may remove that entry.

use std::collections::{BTreeMap, BTreeSet};

use crate::events::keys::Key;
use crate::memory::stream::Id;

/// A blocked `XREAD`.
#[derive(Debug)]
pub struct BlockedReader {
    /// The encoded query that produces the reply.
    pub query: Vec<u8>,
    /// Each stream with the id after which it is read.
    pub streams: Vec<(Key, Id)>,
    /// The revision at which the read began. A lagging node must not answer from an older state.
    pub since: u64,
}

#[derive(Debug, Default)]
pub(super) struct BlockedReaders {
    all: BTreeMap<u64, BlockedReader>,
    by_stream: BTreeSet<(Key, Id, u64)>,
    /// The watched keys that the current request has changed.
    pub changed: BTreeSet<Key>,
}

impl BlockedReaders {
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn add(&mut self, number: u64, reader: BlockedReader) {
        self.by_stream.extend(reader.streams.iter().map(|(key, id)| (key.clone(), *id, number)));
        self.all.insert(number, reader);
    }

    /// Removes a reader, and returns its query.
    pub fn remove(&mut self, number: u64) -> Option<Vec<u8>> {
        let BlockedReader { query, streams, .. } = self.all.remove(&number)?;
        for (key, id) in streams {
            self.by_stream.remove(&(key, id, number));
        }
        Some(query)
    }

    /// Removes a reader that has not seen the entry `newest`, and returns its number and query.
    pub fn take(&mut self, key: &Key, newest: Id, revision: u64) -> Option<(u64, Vec<u8>)> {
        let behind = self.by_stream.range((key.clone(), Id::ZERO, 0)..(key.clone(), newest, 0));
        let number = behind.map(|it| it.2).find(|number| self.all[number].since < revision)?;
        Some((number, self.remove(number)?))
    }
}
