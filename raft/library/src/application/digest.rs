//! A digest of any serializable value. It ignores the order within maps and sequences, since equal
//! hash maps and hash sets serialize in different orders.

use std::fmt;

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use siphasher::sip::SipHasher13;

/// Returns the digest, or zero if the value cannot be serialized. Snapshots report that error.
pub fn of(value: &impl Serialize) -> u64 {
    let bytes = rmp_serde::to_vec_named(value).unwrap_or_default();
    rmp_serde::from_slice(&bytes).map_or(0, |Digest(digest)| digest)
}

struct Digest(u64);

/// Hashes bytes. `kind` keeps the values of different types apart.
fn hash(kind: impl Into<u64>, bytes: &[u8]) -> Digest {
    Digest(SipHasher13::new_with_keys(kind.into(), 0).hash(bytes))
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Digest, D::Error> {
        deserializer.deserialize_any(Hashing)
    }
}

struct Hashing;

impl<'de> Visitor<'de> for Hashing {
    type Value = Digest;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Digest, E> {
        Ok(hash(b'n', &[]))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Digest, E> {
        Ok(hash(b'b', &[value.into()]))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Digest, E> {
        Ok(hash(b'i', &value.to_le_bytes()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Digest, E> {
        Ok(hash(b'u', &value.to_le_bytes()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Digest, E> {
        Ok(hash(b'f', &value.to_le_bytes()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Digest, E> {
        Ok(hash(b's', value.as_bytes()))
    }

    fn visit_bytes<E>(self, value: &[u8]) -> Result<Digest, E> {
        Ok(hash(b'x', value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Digest, A::Error> {
        let mut sum = 0_u64;
        while let Some(Digest(element)) = elements.next_element()? {
            sum = sum.wrapping_add(element);
        }
        Ok(hash(b'[', &sum.to_le_bytes()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Digest, A::Error> {
        let mut sum = 0_u64;
        while let Some((Digest(key), Digest(value))) = entries.next_entry()? {
            sum = sum.wrapping_add(hash(key, &value.to_le_bytes()).0);
        }
        Ok(hash(b'{', &sum.to_le_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashMap, HashSet};

    use super::of;

    #[test]
    fn equal_hash_maps_and_sets_have_equal_digests() {
        let state =
            || -> HashMap<_, HashSet<_>> { (0..50).map(|n| (n, (0..n).collect())).collect() };
        assert_eq!(of(&state()), of(&state()));
    }

    #[test]
    fn different_values_have_different_digests() {
        let digests = [
            0,
            of(&None::<u8>),
            of(&false),
            of(&0),
            of(&-1),
            of(&u64::MAX),
            of(&u128::MAX),
            of(&0.5_f32),
            of(&'a'),
            of(&Ok::<u8, u8>(1)),
            of(&Err::<u8, u8>(1)),
            of(&[[1, 2], [3, 4]]),
            of(&[[1, 4], [3, 2]]),
            of(&HashMap::from([("a", 1), ("b", 2)])),
            of(&HashMap::from([("a", 2), ("b", 1)])),
        ];
        assert_eq!(BTreeSet::from(digests).len(), digests.len());
    }
}
