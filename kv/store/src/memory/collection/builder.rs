//! Builds a collection from a sequence of elements. The result is the same as with
//! [`Collection::put`], but that would copy a small collection for each element.

use std::sync::Arc;

use super::index::Index;
use super::large::Large;
use super::packed::{MAX_BYTES, MAX_ELEMENTS};
use super::tree::Appender;
use super::{Collection, Form};
use crate::memory::element::{Element, Kind, set_order};
use crate::protocol::scores;

/// A collection that is being made.
pub struct Builder<'a> {
    /// The kind of collection that is being built.
    pub kind: Kind,
    /// The key of the collection.
    pub key: &'a [u8],
    /// The elements so far, until they are too many for the small form.
    encoded: Vec<u8>,
    index: Index,
    /// Number of elements, and their size when they are encoded.
    len: usize,
    size: usize,
    /// The elements so far, once they have outgrown the small form.
    large: Option<LargeBuilder>,
}

enum LargeBuilder {
    List(Box<Appender>),
    Keyed(Large),
}

impl LargeBuilder {
    fn put(&mut self, element: Element) -> bool {
        match self {
            LargeBuilder::List(list) => list.push(element),
            LargeBuilder::Keyed(large) => return large.put(element),
        }
        true
    }
}

impl<'a> Builder<'a> {
    /// Starts an empty collection for `key`.
    pub fn new(kind: Kind, key: &'a [u8]) -> Builder<'a> {
        let (encoded, index) = (Vec::with_capacity(512), Index::new());
        Builder { kind, key, encoded, index, len: 0, size: 0, large: None }
    }

    fn elements(&self) -> impl Iterator<Item = Element<'_>> {
        let mut rest = &self.encoded[..];
        std::iter::from_fn(move || Element::take(&mut rest))
    }

    /// Returns the number of elements and their encoded size, if the collection is large.
    pub fn totals_if_large(&self) -> Option<(usize, usize)> {
        self.large.is_some().then_some((self.len, self.size))
    }

    /// Adds an element. Returns false if its member is there already, unless this is a list.
    pub fn put(&mut self, new: Element) -> bool {
        let is_new = match &mut self.large {
            Some(large) => large.put(new),
            None => self.put_small(new),
        };
        if is_new {
            (self.len, self.size) = (self.len + 1, self.size + new.encoded_size());
        }
        is_new
    }

    fn put_small(&mut self, new: Element) -> bool {
        let found = (self.kind != Kind::List).then(|| self.index.find(&self.encoded, new.member));
        let vacant = match found {
            Some(Ok(_)) => return false,
            Some(Err(vacant)) => Some(vacant),
            None => None,
        };
        if self.len == MAX_ELEMENTS || self.size + new.encoded_size() > MAX_BYTES {
            let mut large = match self.kind {
                Kind::List => LargeBuilder::List(Box::default()),
                kind => LargeBuilder::Keyed(Large::new(kind, self.key)),
            };
            self.elements().for_each(|element| _ = large.put(element));
            return self.large.insert(large).put(new);
        }
        if let Some(vacant) = vacant {
            self.index.insert(vacant, self.size);
        }
        new.encode(&mut self.encoded);
        true
    }

    /// Returns the collection with all added elements.
    pub fn finish(mut self) -> Collection {
        if let Some(large) = self.large.take() {
            return Collection(Form::Large(Arc::new(match large {
                LargeBuilder::List(list) => Large::list(self.key, list.finish(), self.size),
                LargeBuilder::Keyed(large) => large,
            })));
        }
        let small =
            |encoded: &[u8]| Collection::small(self.kind, self.key, self.len as u8, encoded);
        if matches!(self.kind, Kind::Hash | Kind::List) {
            return small(&self.encoded);
        }
        let mut elements = Vec::with_capacity(self.len);
        elements.extend(self.elements());
        match self.kind {
            Kind::Set => elements.sort_by_cached_key(|each| set_order(each.member)),
            _ => elements.sort_unstable_by(|one, other| {
                scores::compare(one.score(), other.score())
                    .then_with(|| one.member.cmp(other.member))
            }),
        }
        let mut encoded = Vec::with_capacity(self.encoded.len());
        elements.into_iter().for_each(|element| element.encode(&mut encoded));
        small(&encoded)
    }
}
