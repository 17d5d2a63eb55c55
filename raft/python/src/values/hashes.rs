//! Computes the [`FieldHashes`] of encoded values, without the GIL. Nodes store these hashes, so they
//! must never change for a value.
//!
//! Which occurrence of a shared container the encoding spells out depends on the order of fields, and
//! on fields that another program lacks. So a container is hashed by its content once at *each* path
//! that leads to it. Its further occurrences at that path are hashed by the place of that one. Paths
//! are [shortened](MAX_NESTED_RECORDS), so the classes bound their number, whatever the state's size.

use std::collections::hash_map::Entry;
use std::mem;

use raft::untyped::{FieldHashes, FieldPath, hash_bytes, hash_float, hash_integer};
use rmp::{Marker, decode};
use rustc_hash::{FxHashMap, FxHashSet};

use super::containers::{Container, Containers};
use super::{
    DATACLASS, FIRST_TEXT, FROZENSET, MAX_STATE_DEPTH, RECORD, REFERENCE, SET, TUPLE, extension,
    skip_header,
};

/// The path component that stands for all elements of a collection.
const ELEMENTS: u64 = 1;
/// The path component that stands for all keys of a dict.
const KEYS: u64 = 2;
/// The path component that stands for the names that a deep path leaves out.
const OMITTED: u64 = 3;
/// Number of nested records that have full paths. The path of a *deep* record, which is below them,
/// names only the attribute and the field that holds the record.
const MAX_NESTED_RECORDS: u32 = 3;
/// The field in which `_records.py` stores the private attributes of a pydantic model, as a dict.
const PRIVATE_ATTRIBUTES: &[u8] = b"__private__";

/// Placeholder hashes for values that have no hash of their own. Python distinguishes empty values
/// by their types.
#[derive(Clone, Copy)]
enum Token {
    None = 1,
    False,
    Zero,
    Text,
    Bytes,
    List,
    Tuple,
    Dict,
    Element,
    Reference,
    Raised,
    Set,
}

/// Returns the field hashes of an encoded state, or empty hashes if the bytes are not a valid
/// state.
pub fn of_state(bytes: &[u8]) -> FieldHashes {
    let mut hashes = FieldHashes::default();
    add_attributes(bytes, &mut hashes).map(|()| hashes).unwrap_or_default()
}

fn add_attributes(mut rest: &[u8], hashes: &mut FieldHashes) -> Option<()> {
    let containers = Containers::of_state(rest)?;
    hashes.add(FieldPath::ROOT, 0);
    (0..decode::read_map_len(&mut rest).ok()?).try_for_each(|_| {
        let root = FieldPath::ROOT.field(hash_bytes(text(&mut rest)?));
        rest = Walker::new(rest, &containers, hashes, root, true).walk(MAX_STATE_DEPTH + 1)?;
        Some(())
    })
}

/// Adds the hashes of a command's result. The order of lists and dicts is ignored, because they may
/// have been built from sets.
pub fn add_result(bytes: &[u8], place: FieldPath, hashes: &mut FieldHashes) {
    Walker::new(bytes, &Containers::default(), hashes, place, false).walk(MAX_STATE_DEPTH);
}

/// Adds a command's exception by its class name only, since its message may contain a memory
/// address.
pub fn add_exception(class: &str, place: FieldPath, hashes: &mut FieldHashes) {
    hashes.add(place.at(Token::Raised as u64), hash_bytes(class.as_bytes()));
}

#[derive(Clone, Copy)]
struct Place {
    path: FieldPath,
    /// The hash of the innermost field's name and class.
    field: u64,
    /// Number of records around this place.
    records: u32,
    is_default: bool,
}

impl Place {
    fn at(self, key: u64) -> Place {
        Place { path: self.path.at(key), ..self }
    }

    fn part(self, name: u64) -> Place {
        Place { path: self.path.field(name), ..self }
    }

    fn default_if(self, is_default: bool) -> Place {
        Place { is_default: self.is_default || is_default, ..self }
    }

    fn is_deep(self) -> bool {
        self.records > MAX_NESTED_RECORDS
    }

    fn hash(self) -> u64 {
        self.path.hash(Token::Reference as u64)
    }
}

/// Hashes one attribute or result.
struct Walker<'a, 'h> {
    rest: &'a [u8],
    containers: &'h Containers<'a>,
    hashes: &'h mut FieldHashes,
    root: FieldPath,
    /// Whether the order of lists and dicts counts.
    keeps_order: bool,
    /// The hashes at deep paths.
    deep: FieldHashes,
    /// The paths at which records were found.
    record_paths: FxHashSet<u32>,
    /// Occurrences of containers that may be shared. Recursion could exhaust the stack on a chain.
    pending: Vec<(Place, &'a [u8])>,
}

impl<'a, 'h> Walker<'a, 'h> {
    fn new(
        rest: &'a [u8],
        containers: &'h Containers<'a>,
        hashes: &'h mut FieldHashes,
        root: FieldPath,
        keeps_order: bool,
    ) -> Walker<'a, 'h> {
        let (deep, record_paths, pending) = Default::default();
        Walker { rest, containers, hashes, root, keeps_order, deep, record_paths, pending }
    }

    /// Adds the next value and all that it refers to, and returns the bytes after it.
    fn walk(mut self, depth: usize) -> Option<&'a [u8]> {
        self.value(Place { path: self.root, field: 0, records: 0, is_default: false }, depth)?;
        let (rest, mut first_places) = (self.rest, FxHashMap::default());
        while !self.pending.is_empty() {
            let mut round = mem::take(&mut self.pending);
            // The order of fields must not decide which occurrence is the first.
            round.sort_by_cached_key(|(place, _)| place.hash());
            for (place, start) in round {
                match first_places.entry((start.len(), place.path.path())) {
                    Entry::Occupied(first) => self.add(place, *first.get()),
                    Entry::Vacant(first) => {
                        first.insert(place.hash());
                        self.rest = start;
                        self.content(place, depth)?;
                    }
                }
            }
        }
        // A new field that holds records may lead to existing deep paths, and change their hashes.
        for field in &mut self.deep.fields {
            field.count += self.record_paths.len() as u64;
        }
        self.hashes.add_all(&self.deep);
        Some(rest)
    }

    /// Returns the hashes of the next value alone.
    fn walk_apart(&mut self, depth: usize) -> Option<FieldHashes> {
        let mut hashes = FieldHashes::default();
        let walker = Walker::new(self.rest, self.containers, &mut hashes, FieldPath::ROOT, false);
        self.rest = walker.walk(depth)?;
        Some(hashes)
    }

    fn add(&mut self, place: Place, hash: u64) {
        let hashes = if place.is_deep() { &mut self.deep } else { &mut *self.hashes };
        hashes.add(if place.is_default { place.path.holding_default() } else { place.path }, hash);
    }

    /// Adds a value by its hash, or by the token of its type if it is empty.
    fn leaf(&mut self, place: Place, hash: u64, empty: Token) {
        self.add(place.default_if(hash == 0), if hash == 0 { empty as u64 } else { hash });
    }

    fn value(&mut self, place: Place, depth: usize) -> Option<()> {
        use Marker::*;
        let (depth, rest) = (depth.checked_sub(1)?, &mut self.rest);
        let (hash, empty) = match Marker::from_u8(*rest.first()?) {
            Null => decode::read_nil(rest).ok().map(|()| (0, Token::None))?,
            True | False => (decode::read_bool(rest).ok()?.into(), Token::False),
            FixPos(_) | FixNeg(_) | U8 | U16 | U32 | U64 | I8 | I16 | I32 | I64 => {
                (hash_integer(decode::read_int(rest).ok()?), Token::Zero)
            }
            F64 => (hash_float(decode::read_f64(rest).ok()?), Token::Zero),
            FixStr(_) | Str8 | Str16 | Str32 => (hash_bytes(text(rest)?), Token::Text),
            Bin8 | Bin16 | Bin32 => {
                let length = decode::read_bin_len(rest).ok()?;
                (hash_bytes(rest.split_off(..length as usize)?), Token::Bytes)
            }
            FixArray(_) | Array16 | Array32 | FixMap(_) | Map16 | Map32 => {
                return self.nested(place, depth);
            }
            _ => match extension(rest)? {
                (REFERENCE, number) => {
                    let after = mem::replace(rest, self.containers.numbered(number)?.start);
                    return self.nested(place, MAX_STATE_DEPTH).map(|()| self.rest = after);
                }
                // Ignore the text after a tab, which depends on the host, as time zone names do.
                (FIRST_TEXT.., text) => {
                    (hash_bytes(text.split(|it| *it == b'\t').next()?), Token::Zero)
                }
                (_, digits) => (hash_bytes(digits), Token::Zero),
            },
        };
        self.leaf(place, hash, empty);
        Some(())
    }

    /// Adds an occurrence of a value that contains others.
    fn nested(&mut self, place: Place, depth: usize) -> Option<()> {
        let place = match class_of(self.rest) {
            Some(class) => self.enter_record(place, class),
            None => place,
        };
        // A small container is always hashed by its content. A constant that commands store is one
        // object until a restart, and may be two afterwards.
        match self.containers.starting_at(self.rest).filter(|it| !it.is_small()) {
            Some(Container { start, end, .. }) => {
                self.pending.push((place, start));
                self.rest = end;
                Some(())
            }
            None => self.content(place, depth),
        }
    }

    /// Adds the class of a record, and returns the place of its content.
    fn enter_record(&mut self, place: Place, class: u64) -> Place {
        self.add(place, class);
        self.record_paths.insert(place.path.path());
        let inner = Place { records: place.records.saturating_add(1), ..place };
        if !inner.is_deep() {
            return inner;
        }
        Place { path: self.root.field(OMITTED).field(place.field).at(place.hash()), ..inner }
    }

    fn content(&mut self, place: Place, depth: usize) -> Option<()> {
        if is_map(self.rest) {
            return self.dict(place, depth);
        }
        let length = decode::read_array_len(&mut self.rest).ok()?;
        let items = self.rest;
        match extension(&mut self.rest).filter(|_| length > 0) {
            Some((TUPLE, _)) => self.items(place, depth, length - 1, Token::Tuple),
            Some((SET | FROZENSET, _)) => self.items(place, depth, length - 1, Token::Set),
            Some((DATACLASS | RECORD, name)) => {
                let defaults = if length == 3 { self.marks()? } else { Vec::new() };
                self.fields(place, depth, hash_bytes(name), &defaults)
            }
            _ => {
                self.rest = items;
                self.items(place, depth, length, Token::List)
            }
        }
    }

    fn items(&mut self, place: Place, depth: usize, length: u32, kind: Token) -> Option<()> {
        let is_ordered = match kind {
            Token::List => self.keeps_order,
            _ => matches!(kind, Token::Tuple),
        };
        self.leaf(place, 0, kind);
        (1..=u64::from(length)).try_for_each(|position| {
            self.element(place.at(if is_ordered { position } else { 0 }), depth)
        })
    }

    fn dict(&mut self, place: Place, depth: usize) -> Option<()> {
        self.leaf(place, 0, Token::Dict);
        (0..decode::read_map_len(&mut self.rest).ok()?).try_for_each(|position| {
            if !self.keeps_order {
                return self.unordered_entry(place, depth);
            }
            // The position ties the value to its key, whose fields are compared like any others.
            let place = place.at(position.into());
            self.value(place.part(KEYS), depth)?;
            self.element(place, depth)
        })
    }

    fn unordered_entry(&mut self, place: Place, depth: usize) -> Option<()> {
        let start = self.rest;
        let key = self.walk_apart(depth)?;
        if !has_record(&start[..start.len() - self.rest.len()]) {
            return self.element(place.at(key.total()), depth);
        }
        // No hash of a whole key survives both a new field and a new default. So tie the value to
        // each field of the key separately.
        self.add(place, Token::Element as u64);
        let value = self.walk_apart(depth)?;
        for key in &key.fields {
            let place = place.part(KEYS).part(key.path.into()).at(key.hash);
            for value in &value.fields {
                let path = place.path.field(value.path.into()).counting(key.count + value.count);
                let place = Place { path, ..place };
                self.add(place.default_if(key.is_default || value.is_default), value.hash);
            }
        }
        Some(())
    }

    fn element(&mut self, place: Place, depth: usize) -> Option<()> {
        self.add(place, Token::Element as u64);
        self.value(place.part(ELEMENTS), depth)
    }

    /// Reads the names of the fields that hold their defaults.
    fn marks(&mut self) -> Option<Vec<&'a [u8]>> {
        (0..decode::read_array_len(&mut self.rest).ok()?).map(|_| text(&mut self.rest)).collect()
    }

    /// Walks the fields of an object. The hash of its `class` is part of their paths, so that a new
    /// field does not change the hash of another class's field with the same name.
    fn fields(&mut self, place: Place, depth: usize, class: u64, defaults: &[&[u8]]) -> Option<()> {
        (0..decode::read_map_len(&mut self.rest).ok()?).try_for_each(|_| {
            let name = text(&mut self.rest)?;
            if name.is_empty() {
                // Skip the names of a model's unset fields, which differ between its versions.
                return self.walk_apart(depth).map(drop);
            }
            let field = hash_bytes(name) ^ class;
            let place = Place { field, ..place.part(field) };
            if name == PRIVATE_ATTRIBUTES && is_map(self.rest) {
                // They count as fields, since a program may add to them.
                return self.fields(place, depth.checked_sub(1)?, 0, &[]);
            }
            self.value(place.default_if(defaults.contains(&name)), depth)
        })
    }
}

/// Returns the hash of the class's name if the next value is a record.
fn class_of(mut rest: &[u8]) -> Option<u64> {
    decode::read_array_len(&mut rest).ok().filter(|length| *length > 0)?;
    let (kind, name) = extension(&mut rest)?;
    matches!(kind, DATACLASS | RECORD).then(|| hash_bytes(name))
}

fn has_record(mut value: &[u8]) -> bool {
    std::iter::from_fn(|| skip_header(&mut value)).any(|kind| matches!(kind, DATACLASS | RECORD))
}

fn is_map(mut rest: &[u8]) -> bool {
    decode::read_map_len(&mut rest).is_ok()
}

fn text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = decode::read_str_len(rest).ok()?;
    rest.split_off(..length as usize)
}
