//! The chunks of a snapshot that hold collections, from level 9 on. After the mark and the database come
//! records: key, kind and form, encoded elements, version, deadline. A large collection may take several
//! records in a row. Only the last has its deadline, or an expired one would begin anew with each.

use super::{CHUNK, with_version};
use crate::arguments::{self, Arguments};
use crate::collection::{Collection, Element, End, Kind};
use crate::{Pair, Store};

pub const MARK: &[u8] = b"collections";

/// Collections of one database that are still to be written, the last one first.
#[derive(Default)]
pub struct Unwritten {
    pub database: u8,
    pub pairs: Vec<Pair>,
    /// Number of elements of the last one that are written.
    done: usize,
}

impl Unwritten {
    pub fn next_chunk(&mut self) -> Option<Vec<u8>> {
        let mut parts = vec![MARK.to_vec(), vec![self.database]];
        while let Some(pair) = self.pairs.last() {
            let (all, mut encoded) = (pair.collection().expect("no strings"), Vec::new());
            let mut left = all.elements(self.done..all.len(), End::Front);
            while encoded.len() < CHUNK.max(all.key().len())
                && let Some(element) = left.next()
            {
                element.encode(&mut encoded);
                self.done += 1;
            }
            drop(left);
            let is_whole = self.done == all.len();
            let deadline = pair
                .deadline()
                .filter(|_| is_whole)
                .map(|deadline| deadline.number().to_le_bytes());
            parts.extend([
                all.key().into(),
                vec![all.kind() as u8, all.is_large().into()],
                encoded,
            ]);
            parts.extend([
                pair.version.to_le_bytes().into(),
                deadline.map(Vec::from).unwrap_or_default(),
            ]);
            if !is_whole {
                break;
            }
            self.done = 0;
            self.pairs.pop();
        }
        (parts.len() > 2).then(|| arguments::encode(parts.iter().map(Vec::as_slice)))
    }
}

pub fn read_record(store: &mut Store, key: &[u8], parts: &mut Arguments) -> Option<()> {
    let &[kind, is_large @ (0 | 1)] = parts.shift() else { return None };
    let (kind, encoded) = (*Kind::ALL.get(usize::from(kind))?, parts.shift());
    let (mut rest, mut elements) = (encoded, Vec::new());
    while elements.is_empty() || !rest.is_empty() {
        elements.push(Element::take(&mut rest)?);
    }
    with_version(store, parts, |store, deadline| {
        if is_large == 0 {
            let small = Collection::small(kind, key, elements.len().try_into().ok()?, encoded);
            store.set_collection(key, small, deadline);
            return Some(());
        }
        let extended = store.edit(key, kind, |all| {
            all.unpack();
            all.extend(elements);
            all.len()
        });
        extended.ok().map(|_| store.change(key, |pair| pair.set_deadline(deadline)))
    })
}
