//! Digests of an application's states and replies. Nodes store and exchange them, so the functions
//! here must never change.

use std::borrow::Cow;
use std::ops::Add;

/// The digest of a value, which is built from those of its parts. The default stands for a digest
/// that could not be computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Digest {
    /// The hash of all names, keys, lengths and kinds, without the values. Zero if it is unknown.
    pub shape: u64,
    /// The hash of the value, without the order of its sequences.
    pub content: u64,
    /// The hash of the value with that order. A hash map that is stored as a list has an order too,
    /// so a difference here is never a fault.
    pub order: u64,
}

/// What the digests of two programs say about their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// The values are equal.
    Equal,
    /// They have the same shape, and differ.
    Different,
    /// They differ, but perhaps only because one program has other fields. One program must decode
    /// both to tell.
    Unknown,
}

impl Digest {
    /// Returns the digest of a value without parts, by the number of its kind and its hash.
    #[inline]
    pub fn leaf(kind: u64, value: u64) -> Digest {
        let content = mix(kind, value);
        Digest { shape: kind, content, order: content }
    }

    /// Returns the digest of a value of which only a checksum is known. Two checksums are comparable
    /// if they have the same `shape`, unless that is zero.
    pub fn opaque(shape: u64, checksum: u64) -> Digest {
        Digest { shape, ..Digest::leaf(0, checksum) }
    }

    /// Returns what this value adds to its parent as the part with this hash of a name or key.
    #[inline]
    #[must_use]
    pub fn named(self, name: u64) -> Digest {
        let Digest { shape, content, order } = self;
        Digest { shape: mix(name, shape), content: mix(name, content), order: mix(name, order) }
    }

    /// Returns what this value adds to a sequence, whose content does not depend on `position`.
    #[inline]
    #[must_use]
    pub fn element(self, position: u64) -> Digest {
        Digest { order: mix(position, self.order), ..self.named(0) }
    }

    /// Compares the contents of two values.
    pub fn compare(self, other: Digest) -> Agreement {
        if self.content == other.content {
            Agreement::Equal
        } else if self.shape == other.shape && self.shape != 0 {
            Agreement::Different
        } else {
            Agreement::Unknown
        }
    }

    /// Returns whether the digest could not be computed.
    pub fn is_missing(self) -> bool {
        self == Digest::default()
    }
}

impl Add for Digest {
    type Output = Digest;

    #[inline]
    fn add(self, other: Digest) -> Digest {
        Digest {
            shape: self.shape.wrapping_add(other.shape),
            content: self.content.wrapping_add(other.content),
            order: self.order.wrapping_add(other.order),
        }
    }
}

/// The digest of a state, with what it takes to name the field that differs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateSummary {
    /// The digest of the whole state.
    pub digest: Digest,
    /// The names of its first outermost fields, each with a hash of the name and the content.
    pub fields: Vec<(Cow<'static, str>, u32)>,
}

impl StateSummary {
    /// Maximum number of fields, since each record of a small state has their hashes.
    const MAX_FIELDS: usize = 64;

    /// Notes an outermost field, by what it has added to the digest.
    pub fn add_field(&mut self, name: impl Into<Cow<'static, str>>, added: Digest) {
        if self.fields.len() < Self::MAX_FIELDS {
            self.fields.push((name.into(), added.content as u32));
        }
    }

    /// Returns the hashes of the fields.
    pub fn field_hashes(&self) -> Vec<u32> {
        self.fields.iter().map(|(_, hash)| *hash).collect()
    }

    /// Returns a field that differs in a state of the same type, whose fields have these hashes.
    pub fn differing_field(&self, others: &[u32]) -> Option<String> {
        let differs = |(_, hash): &&(_, u32)| !others.is_empty() && !others.contains(hash);
        self.fields.iter().find(differs).map(|(name, _)| name.to_string())
    }
}

impl From<Digest> for StateSummary {
    fn from(digest: Digest) -> StateSummary {
        StateSummary { digest, fields: Vec::new() }
    }
}

/// Returns the hash of a text or of bytes, which is zero if there are none.
pub fn hash_bytes(bytes: &[u8]) -> u64 {
    if bytes.is_empty() {
        return 0;
    }
    let (words, rest) = bytes.as_chunks();
    let last = rest.iter().fold(1, |word, byte| (word << 8) | u64::from(*byte));
    mix(words.iter().fold(0, |hash, word| mix(hash, u64::from_le_bytes(*word))), last)
}

/// Returns the hash of an integer, which is zero for zero.
pub fn hash_integer(number: i128) -> u64 {
    if number == 0 { 0 } else { mix(mix(1, (number >> 64) as u64), number as u64) }
}

/// Returns the hash of a float. A whole number has that of the integer, so that a field can be widened.
pub fn hash_float(number: f64) -> u64 {
    match number {
        _ if number.is_nan() => mix(2, 0), // its bits differ between processors
        _ if number as i128 as f64 == number => hash_integer(number as i128),
        _ => mix(2, number.to_bits()),
    }
}

/// Combines two hashes. The constants are those of SplitMix64.
#[inline]
pub fn mix(hash: u64, word: u64) -> u64 {
    let sum = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(word).wrapping_add(1);
    let sum = (sum ^ (sum >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let sum = (sum ^ (sum >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    sum ^ (sum >> 31)
}
