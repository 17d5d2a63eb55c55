//! Identifies the parts of a stored value by the names that lead to them, such as
//! `accounts.*.balance`. Snapshots record these hashes, so they must never change.

use messages::digests::mix;

/// Maximum number of names in a path, which recursive types would exceed. Of the deeper names, the
/// last one extends the path, and the others join the context of keys and positions.
const MAX_PATH_LENGTH: u32 = 16;
/// The path of a whole value.
const ROOT: u32 = 2;

/// The place of a part within a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldPath {
    path: u32,
    /// The path of the first [`MAX_PATH_LENGTH`] names.
    stem: u32,
    length: u32,
    context: u64,
    count: u64,
}

impl FieldPath {
    /// The place of the whole value.
    pub const ROOT: FieldPath =
        FieldPath { path: ROOT, stem: ROOT, length: 0, context: 0, count: 0 };

    /// Returns the place of the field whose name has this hash.
    pub fn field(self, name: u64) -> FieldPath {
        let path = (mix(self.stem.into(), name) as u32).max(ROOT + 1);
        match self.is_folded() {
            true => FieldPath { path, ..self.at(self.path.into()) },
            false => FieldPath { path, stem: path, length: self.length + 1, ..self },
        }
    }

    /// Returns the place of the element with this position, or with this hash of a key.
    pub fn at(self, key: u64) -> FieldPath {
        FieldPath { context: mix(self.context, key), ..self }
    }

    /// Returns this place, with each value in it adding `more` to its count.
    pub fn counting(self, more: u64) -> FieldPath {
        FieldPath { count: self.count + more, ..self }
    }

    /// Returns what a value at this place adds to its count.
    pub fn count(self) -> u64 {
        self.count
    }

    fn is_folded(self) -> bool {
        self.length == MAX_PATH_LENGTH
    }

    /// Returns the hash of the path.
    pub fn path(self) -> u32 {
        self.path
    }

    /// Returns the hash of a value at this place.
    pub fn hash(self, value: u64) -> u64 {
        mix(mix(self.context, self.path.into()), value)
    }
}
