//! Computes the [`FieldHashes`] of encoded values, without the GIL. Nodes store these hashes, so they
//! must never change for a value.

use raft::untyped::{FieldHashes, FieldPath, hash_bytes, hash_float, hash_integer};
use rmp::{Marker, decode};

use super::{
    DATACLASS, FIRST_TEXT, FROZENSET, MAX_STATE_DEPTH, RECORD, REFERENCE, SET, TUPLE, extension,
};

/// The path component that stands for all elements of a collection.
const ELEMENTS: u64 = 1;
/// Size up to which a shared container is hashed by its content at each reference, in bytes. A constant
/// that commands store is one object until a restart, and may be two afterwards.
const MAX_COPIED: usize = 1 << 10;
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
    let mut walker = Walker::new(bytes, &mut hashes, true);
    walker.containers.push(None); // the attributes
    walker.hashes.add(FieldPath::ROOT, 0);
    let walked = walker.fields(FieldPath::ROOT, MAX_STATE_DEPTH + 1, 0, &[]);
    walked.map(|()| hashes).unwrap_or_default()
}

/// Adds the hashes of a command's result. The order of lists and dicts is ignored, because they may
/// have been built from sets.
pub fn add_result(bytes: &[u8], place: FieldPath, hashes: &mut FieldHashes) {
    Walker::new(bytes, hashes, false).value(place, MAX_STATE_DEPTH);
}

/// Adds a command's exception by its class name only, since its message may contain a memory
/// address.
pub fn add_exception(class: &str, place: FieldPath, hashes: &mut FieldHashes) {
    hashes.add(place.at(Token::Raised as u64), hash_bytes(class.as_bytes()));
}

struct Walker<'a, 'h> {
    rest: &'a [u8],
    hashes: &'h mut FieldHashes,
    /// Whether the order of lists and dicts counts.
    keeps_order: bool,
    /// For each container seen so far, its bytes if references to it are hashed as copies.
    containers: Vec<Option<&'a [u8]>>,
    /// Number of dataclasses and references so far.
    objects: usize,
}

impl<'a, 'h> Walker<'a, 'h> {
    fn new(rest: &'a [u8], hashes: &'h mut FieldHashes, keeps_order: bool) -> Walker<'a, 'h> {
        Walker { rest, hashes, keeps_order, containers: Vec::new(), objects: 0 }
    }

    /// Adds a value by its hash, or by the token of its type if it is empty.
    fn leaf(&mut self, place: FieldPath, hash: u64, empty: Token) {
        match hash {
            0 => self.hashes.add(place.holding_default(), empty as u64),
            _ => self.hashes.add(place, hash),
        }
    }

    fn value(&mut self, place: FieldPath, depth: usize) -> Option<()> {
        use Marker::*;
        let (depth, whole, rest) = (depth.checked_sub(1)?, self.rest, &mut self.rest);
        let (hash, empty) = match Marker::from_u8(*whole.first()?) {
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
            FixArray(_) | Array16 | Array32 => return self.array(place, depth),
            FixMap(_) | Map16 | Map32 => return self.container(whole, |it| it.dict(place, depth)),
            _ => match extension(rest)? {
                (REFERENCE, number) => return self.reference(place, depth, number),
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

    fn reference(&mut self, place: FieldPath, depth: usize, number: &[u8]) -> Option<()> {
        self.objects += 1;
        match *self.containers.get(u32::from_be_bytes(number.try_into().ok()?) as usize)? {
            Some(bytes) => {
                Walker::new(bytes, self.hashes, self.keeps_order).value(place, depth + 1)
            }
            None => {
                self.hashes.add(place, Token::Reference as u64);
                Some(())
            }
        }
    }

    /// Walks the container that starts at `whole`, and records it for later references.
    fn container(
        &mut self,
        whole: &'a [u8],
        walk: impl FnOnce(&mut Self) -> Option<()>,
    ) -> Option<()> {
        let (number, objects) = (self.containers.len(), self.objects);
        self.containers.push(None);
        walk(self)?;
        let bytes = &whole[..whole.len() - self.rest.len()];
        // The size of a dataclass depends on the program, and so must not decide how it is hashed.
        let is_copied = bytes.len() <= MAX_COPIED && self.objects == objects;
        self.containers[number] = is_copied.then_some(bytes);
        Some(())
    }

    fn array(&mut self, place: FieldPath, depth: usize) -> Option<()> {
        let whole = self.rest;
        let length = decode::read_array_len(&mut self.rest).ok()?;
        let items = self.rest;
        match extension(&mut self.rest).filter(|_| length > 0) {
            Some((TUPLE, _)) => self.items(place, depth, length - 1, Token::Tuple),
            Some((SET | FROZENSET, _)) => self.items(place, depth, length - 1, Token::Set),
            Some((DATACLASS | RECORD, name)) => self.container(whole, |walker| {
                walker.objects += 1;
                let class = hash_bytes(name);
                walker.hashes.add(place, class);
                let defaults = if length == 3 { walker.marks()? } else { Vec::new() };
                walker.fields(place, depth, class, &defaults)
            }),
            _ => {
                self.rest = items;
                self.container(whole, |walker| walker.items(place, depth, length, Token::List))
            }
        }
    }

    fn items(&mut self, place: FieldPath, depth: usize, length: u32, kind: Token) -> Option<()> {
        let is_ordered = match kind {
            Token::List => self.keeps_order,
            _ => matches!(kind, Token::Tuple),
        };
        self.leaf(place, 0, kind);
        (1..=u64::from(length)).try_for_each(|position| {
            self.element(place.at(if is_ordered { position } else { 0 }), depth)
        })
    }

    fn dict(&mut self, place: FieldPath, depth: usize) -> Option<()> {
        self.leaf(place, 0, Token::Dict);
        let mut key = FieldHashes::default();
        (0..decode::read_map_len(&mut self.rest).ok()?).try_for_each(|position| {
            let place = if self.keeps_order { place.at(position.into()) } else { place };
            key.fields.clear();
            std::mem::swap(self.hashes, &mut key);
            let walked = self.value(FieldPath::ROOT, depth);
            std::mem::swap(self.hashes, &mut key);
            walked.and_then(|()| self.element(place.at(key.as_key()), depth))
        })
    }

    fn element(&mut self, place: FieldPath, depth: usize) -> Option<()> {
        self.hashes.add(place, Token::Element as u64);
        self.value(place.field(ELEMENTS), depth)
    }

    /// Reads the names of the fields that hold their defaults.
    fn marks(&mut self) -> Option<Vec<&'a [u8]>> {
        (0..decode::read_array_len(&mut self.rest).ok()?).map(|_| text(&mut self.rest)).collect()
    }

    /// Walks the fields of an object. The hash of its `class` is part of their paths, so that a new
    /// field does not change the hash of another class's field with the same name.
    fn fields(
        &mut self,
        place: FieldPath,
        depth: usize,
        class: u64,
        defaults: &[&[u8]],
    ) -> Option<()> {
        (0..decode::read_map_len(&mut self.rest).ok()?).try_for_each(|_| {
            let name = text(&mut self.rest)?;
            if name.is_empty() {
                // Skip the names of a model's unset fields, which differ between its versions.
                let mut ignored = FieldHashes::default();
                let mut walker = Walker::new(self.rest, &mut ignored, false);
                return walker.value(place, depth).map(|()| self.rest = walker.rest);
            }
            let place = place.field(hash_bytes(name) ^ class);
            if name == PRIVATE_ATTRIBUTES && decode::read_map_len(&mut { self.rest }).is_ok() {
                return self.private_attributes(place, depth.checked_sub(1)?);
            }
            self.value(
                if defaults.contains(&name) { place.holding_default() } else { place },
                depth,
            )
        })
    }

    /// Walks a dict of attributes as fields, since a program may add to them.
    fn private_attributes(&mut self, place: FieldPath, depth: usize) -> Option<()> {
        self.container(self.rest, |walker| {
            walker.objects += 1;
            walker.fields(place, depth, 0, &[])
        })
    }
}

fn text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = decode::read_str_len(rest).ok()?;
    rest.split_off(..length as usize)
}
