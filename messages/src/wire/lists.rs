//! Encoding of lists and sets. The length in a list's header is untrusted, and must not make the
//! decoder preallocate much memory.

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::{Deserializer, SeqAccess, Visitor};

use super::{Decode, Encode, ZeroCopySource, decode_next_element, encoder};

/// The maximum number of elements to preallocate based on the untrusted length in a list's header.
const MAX_PREALLOCATED_ELEMENTS: usize = 1024;

impl<T: Encode> Encode for [T] {
    fn write(&self, out: &mut Vec<u8>) {
        encoder::write_array_header(out, self.len());
        self.iter().for_each(|element| element.write(out));
    }
}

impl<T: Encode> Encode for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.as_slice().write(out);
    }
}

impl<T: Encode> Encode for [T; 2] {
    fn write(&self, out: &mut Vec<u8>) {
        self.as_slice().write(out);
    }
}

impl<T: Decode> Decode for [T; 2] {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        let pair = Vec::read(deserializer, source)?.try_into();
        pair.map_err(|_| serde::de::Error::custom("expected a list of two elements"))
    }
}

impl<T: Encode> Encode for BTreeSet<T> {
    fn write(&self, out: &mut Vec<u8>) {
        encoder::write_array_header(out, self.len());
        self.iter().for_each(|element| element.write(out));
    }
}

impl<T: Decode + Ord> Decode for BTreeSet<T> {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        Vec::read(deserializer, source).map(BTreeSet::from_iter)
    }
}

impl<T: Encode> Encode for Arc<[T]> {
    fn write(&self, out: &mut Vec<u8>) {
        (**self).write(out);
    }
}

impl<T: Decode> Decode for Arc<[T]> {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ListVisitor(source, PhantomData))
    }
}

impl<T: Decode> Decode for Vec<T> {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ListVisitor(source, PhantomData))
    }
}

/// A serde visitor that decodes a MessagePack array of any length into the collection `L`.
struct ListVisitor<'a, L>(ZeroCopySource<'a>, PhantomData<L>);

impl<'de, L: FromElements> Visitor<'de> for ListVisitor<'_, L> {
    type Value = L;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, elements: A) -> Result<L, A::Error> {
        L::take(elements, self.0)
    }
}

/// A collection that can be decoded from the elements of a MessagePack array.
trait FromElements: Sized {
    /// Decodes all elements of the array into a collection.
    fn take<'de, A: SeqAccess<'de>>(
        elements: A,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, A::Error>;
}

impl<T: Decode> FromElements for Vec<T> {
    fn take<'de, A: SeqAccess<'de>>(
        mut elements: A,
        source: ZeroCopySource<'_>,
    ) -> Result<Vec<T>, A::Error> {
        let claimed = elements.size_hint().unwrap_or(0);
        let mut list = Vec::with_capacity(claimed.min(MAX_PREALLOCATED_ELEMENTS));
        while let Some(element) = decode_next_element(&mut elements, source)? {
            list.push(element);
        }
        Ok(list)
    }
}

impl<T: Decode> FromElements for Arc<[T]> {
    fn take<'de, A: SeqAccess<'de>>(
        mut elements: A,
        source: ZeroCopySource<'_>,
    ) -> Result<Arc<[T]>, A::Error> {
        // Fast path: most batches consist of an origin and one command. Building the `Arc` directly
        // avoids allocating and copying a temporary `Vec`.
        if elements.size_hint() == Some(2)
            && let Some(first) = decode_next_element(&mut elements, source)?
            && let Some(second) = decode_next_element(&mut elements, source)?
        {
            return Ok(Arc::new([first, second]));
        }
        Vec::take(elements, source).map(Arc::from)
    }
}
