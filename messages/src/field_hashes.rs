//! Hashes of a value that let two programs compare it although one of them has more fields.
//!
//! Each *path* of field names, such as `accounts.*.balance`, has a hash of its own: the sum over all
//! values at that path, each mixed with its *context*, which is the keys and positions that lead to it.
//! Nodes store and exchange these hashes, so the functions here must never change.
//!
//! Different fields may share a path, so a new field may change an existing hash. Each hash therefore
//! comes with the number of values that went into it. Between two programs, differing hashes prove a
//! changed value only if these counts are equal.

use std::cmp::Ordering;

/// Maximum number of paths. A value with more has only one hash. Python's linked records have
/// paths for each route to them, and the hashes of a value must fit into one page of outcome records.
const MAX_PATHS: usize = 8192;
/// Maximum number of names in a path, which recursive types would exceed. Of the deeper names, the
/// last one extends the path, and the others join the context.
const MAX_PATH_LENGTH: u32 = 16;

/// The path of a digest that the application computes, and that may change with its version.
const UNSTABLE_DIGEST: u32 = 0;
/// The only path of a value that has too many.
const COLLAPSED: u32 = 1;
/// The path of a whole value.
const ROOT: u32 = 2;

/// The hash of all values at one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FieldHash {
    /// The hash of the path.
    pub path: u32,
    /// The sum of the hashes of the values. Empty values add nothing.
    pub hash: u64,
    /// How many values the hash depends on, including empty ones and those in the keys that lead to
    /// them. It is zero unless they were [counted](FieldPath::counting).
    pub count: u64,
    /// All these values are empty, or are the field's default.
    pub is_default: bool,
}

/// The hashes of a state or of replies, one for each path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct FieldHashes {
    /// The version of the program that has computed them.
    pub version: u32,
    /// The hashes, ordered by path. There are none if they could not be computed.
    pub fields: Vec<FieldHash>,
}

/// The result of comparing two [`FieldHashes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// The values are equal, apart from added fields.
    Equal,
    /// They are not.
    Different,
    /// No difference shows, but a part of the values could not be compared.
    Unknown,
}

/// The place of a part within a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldPath {
    path: u32,
    /// The path of the first [`MAX_PATH_LENGTH`] names.
    stem: u32,
    length: u32,
    context: u64,
    count: u64,
    is_default: bool,
}

impl FieldPath {
    /// The place of the whole value.
    pub const ROOT: FieldPath =
        FieldPath { path: ROOT, stem: ROOT, length: 0, context: 0, count: 0, is_default: false };

    /// Returns the place of the field whose name has this [`hash_bytes`].
    #[must_use]
    pub fn field(self, name: u64) -> FieldPath {
        let path = (mix(self.stem.into(), name) as u32).max(ROOT + 1);
        match self.is_folded() {
            true => FieldPath { path, ..self.at(self.path.into()) },
            false => FieldPath { path, stem: path, length: self.length + 1, ..self },
        }
    }

    /// Returns the place of the element with this position, or with this hash of a key.
    #[must_use]
    pub fn at(self, key: u64) -> FieldPath {
        FieldPath { context: mix(self.context, key), ..self }
    }

    /// Returns this place, with each value in it adding `more` to its [`FieldHash::count`].
    #[must_use]
    pub fn counting(self, more: u64) -> FieldPath {
        FieldPath { count: self.count + more, ..self }
    }

    /// Returns what a value at this place adds to its [`FieldHash::count`].
    pub fn count(self) -> u64 {
        self.count
    }

    fn is_folded(self) -> bool {
        self.length == MAX_PATH_LENGTH
    }

    /// Returns the hash of the path, as in [`FieldHash::path`].
    pub fn path(self) -> u32 {
        self.path
    }

    /// Returns the hash of a value at this place.
    pub fn hash(self, value: u64) -> u64 {
        mix(mix(self.context, self.path.into()), value)
    }

    /// Marks the value at this place as the default of its field, which another program may lack.
    #[must_use]
    pub fn holding_default(self) -> FieldPath {
        FieldPath { is_default: true, ..self }
    }
}

impl FieldHashes {
    /// Returns the hashes of a state of which only the application's own digest is known.
    pub fn of_digest(digest: u64, is_stable: bool) -> FieldHashes {
        let path = if is_stable { ROOT } else { UNSTABLE_DIGEST };
        FieldHashes {
            version: 0,
            fields: vec![FieldHash { path, hash: digest, count: 0, is_default: false }],
        }
    }

    /// Adds a value by its hash, which must be zero if the value is empty.
    pub fn add(&mut self, place: FieldPath, value: u64) {
        let FieldPath { path, count, is_default, .. } = place;
        // A new field that shares its path with others must not change their hash.
        let is_ignored = value == 0 || (is_default && place.is_folded());
        let hash = if is_ignored { 0 } else { place.hash(value) };
        self.add_field(FieldHash { path, hash, count, is_default: is_default || value == 0 });
    }

    /// Adds all values of `other`.
    pub fn add_all(&mut self, other: &FieldHashes) {
        other.fields.iter().for_each(|field| self.add_field(*field));
    }

    /// Adds hashes that an equal value may lack, or may have of fewer parts. They are left out if
    /// they would leave the value with a single hash.
    pub fn add_optional(&mut self, optional: &FieldHashes) {
        let is_collapsed = self.is_collapsed() || optional.is_collapsed();
        if !is_collapsed && self.fields.len() + optional.fields.len() <= MAX_PATHS {
            for field in &optional.fields {
                self.add_field(FieldHash { is_default: true, ..*field });
            }
        }
    }

    fn add_field(&mut self, new: FieldHash) {
        match self.fields.binary_search_by_key(&new.path, |field| field.path) {
            Ok(place) => {
                let field = &mut self.fields[place];
                field.hash = field.hash.wrapping_add(new.hash);
                field.count = field.count.wrapping_add(new.count);
                field.is_default &= new.is_default;
            }
            Err(_) if self.is_collapsed() || new.path == COLLAPSED || self.is_full() => {
                let hash = self.total().wrapping_add(new.hash);
                self.fields =
                    vec![FieldHash { path: COLLAPSED, hash, count: 0, is_default: false }];
            }
            Err(place) => self.fields.insert(place, new),
        }
    }

    fn is_full(&self) -> bool {
        self.fields.len() >= MAX_PATHS
    }

    fn is_collapsed(&self) -> bool {
        self.fields.first().is_some_and(|field| field.path == COLLAPSED)
    }

    /// Returns one hash of the whole value, which empty fields do not change.
    pub fn total(&self) -> u64 {
        self.fields.iter().fold(0, |sum, field| sum.wrapping_add(field.hash))
    }

    /// Marks the fields that are still as in the program's initial state.
    pub fn mark_defaults(&mut self, initial: &FieldHashes) {
        for field in &mut self.fields {
            field.is_default |= initial.get(field.path).is_some_and(|it| it.hash == field.hash);
        }
    }

    fn get(&self, path: u32) -> Option<&FieldHash> {
        let place = self.fields.binary_search_by_key(&path, |field| field.path).ok()?;
        Some(&self.fields[place])
    }

    /// Compares two values. Fields that only one of them has must hold their defaults, or belong to
    /// the higher version, whose defaults may be unknown. A hash that includes such fields along with
    /// others shows neither a difference nor an agreement.
    pub fn compare(&self, other: &FieldHashes) -> Agreement {
        if self.fields.is_empty() || other.fields.is_empty() {
            return Agreement::Unknown;
        }
        if self.is_collapsed() || other.is_collapsed() {
            return match (self.total() == other.total(), self.version == other.version) {
                (true, _) => Agreement::Equal,
                (false, true) => Agreement::Different,
                (false, false) => Agreement::Unknown,
            };
        }
        let own = self.fields.iter().map(|field| self.compare_field(field, other));
        let theirs = other.fields.iter().map(|field| other.compare_field(field, self));
        own.chain(theirs).fold(Agreement::Equal, |all, one| match (all, one) {
            (Agreement::Different, _) | (_, Agreement::Equal) => all,
            _ => one,
        })
    }

    fn compare_field(&self, field: &FieldHash, other: &FieldHashes) -> Agreement {
        if field.path == UNSTABLE_DIGEST && self.version != other.version {
            return Agreement::Unknown;
        }
        let Some(theirs) = other.get(field.path) else {
            let is_added = field.is_default || self.version > other.version;
            return if is_added { Agreement::Equal } else { Agreement::Different };
        };
        let more = field.count.cmp(&theirs.count);
        let may_be_added = more != Ordering::Equal
            && (more == self.version.cmp(&other.version)
                || (field.is_default && theirs.is_default));
        match (field.hash == theirs.hash, may_be_added) {
            (true, _) => Agreement::Equal,
            (false, true) => Agreement::Unknown,
            (false, false) => Agreement::Different,
        }
    }

    /// Returns the approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        20 * self.fields.len()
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
fn mix(hash: u64, word: u64) -> u64 {
    let sum = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(word).wrapping_add(1);
    let sum = (sum ^ (sum >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let sum = (sum ^ (sum >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    sum ^ (sum >> 31)
}
