//! Computes the digests of encoded values, without the GIL. Nodes store and exchange them, so they
//! must never change for a value.
//!
//! A reference counts as the value that it leads to, since a constant that commands store is one
//! object until a restart, and may be two afterwards.

use raft::untyped::digests::{Digest, StateSummary, hash_bytes, hash_float, hash_integer, mix};
use rmp::{Marker, decode};

use super::{
    DATACLASS, FIRST_TEXT, FROZENSET, MAX_STATE_DEPTH, RECORD, REFERENCE, SET, TUPLE, extension,
};

/// The field in which `_records.py` stores the private attributes of a pydantic model, as a dict.
const PRIVATE_ATTRIBUTES: &[u8] = b"__private__";

/// The kinds of value. Those of the extension types follow.
#[derive(Clone, Copy)]
enum Kind {
    None = 1,
    Bool,
    Integer,
    Float,
    Text,
    Bytes,
    List,
    Dict,
    Cycle,
    Extension,
}

/// Returns the digest of an encoded state, which is missing if the bytes are not a valid state.
pub fn of_state(bytes: &[u8]) -> StateSummary {
    let (mut walker, mut state) = (Walker::new(bytes, true), StateSummary::default());
    let mut add_attributes = || {
        walker.begin_container();
        state.digest = leaf(Kind::Dict, 0);
        (0..decode::read_map_len(&mut walker.rest).ok()?).try_for_each(|_| {
            let name = walker.text()?;
            let attribute = walker.value(MAX_STATE_DEPTH + 1)?.named(hash_bytes(name));
            state.add_field(String::from_utf8_lossy(name).into_owned(), attribute);
            state.digest = state.digest + attribute;
            Some(())
        })
    };
    if add_attributes().is_none() {
        return StateSummary::default();
    }
    // Where a cycle is cut depends on the order of the fields, which another program may change.
    if walker.has_cycle {
        state.digest.shape = 0;
    }
    state
}

/// Returns the digest of a command's result. The order of lists and dicts is ignored, because they
/// may have been built from sets.
pub fn of_result(bytes: &[u8]) -> Digest {
    Walker::new(bytes, false).value(MAX_STATE_DEPTH).unwrap_or_default()
}

fn leaf(kind: Kind, value: u64) -> Digest {
    Digest::leaf(kind as u64, value)
}

fn extension_leaf(kind: i8, data: &[u8]) -> Digest {
    Digest::leaf(Kind::Extension as u64 + u64::from(kind.cast_unsigned()), hash_bytes(data))
}

struct Walker<'a> {
    rest: &'a [u8],
    /// Whether the order of lists and dicts counts.
    keeps_order: bool,
    /// For references: the digest of each list, dict and record so far, or its depth while it is open.
    containers: Vec<Result<Digest, u64>>,
    open_containers: u64,
    has_cycle: bool,
}

impl<'a> Walker<'a> {
    fn new(rest: &'a [u8], keeps_order: bool) -> Walker<'a> {
        Walker { rest, keeps_order, containers: Vec::new(), open_containers: 0, has_cycle: false }
    }

    fn value(&mut self, depth: usize) -> Option<Digest> {
        use Marker::*;
        let (depth, rest) = (depth.checked_sub(1)?, &mut self.rest);
        Some(match Marker::from_u8(*rest.first()?) {
            Null => decode::read_nil(rest).ok().map(|()| leaf(Kind::None, 0))?,
            True | False => leaf(Kind::Bool, decode::read_bool(rest).ok()?.into()),
            FixPos(_) | FixNeg(_) | U8 | U16 | U32 | U64 | I8 | I16 | I32 | I64 => {
                leaf(Kind::Integer, hash_integer(decode::read_int(rest).ok()?))
            }
            F64 => leaf(Kind::Float, hash_float(decode::read_f64(rest).ok()?)),
            FixStr(_) | Str8 | Str16 | Str32 => leaf(Kind::Text, hash_bytes(self.text()?)),
            Bin8 | Bin16 | Bin32 => {
                let length = decode::read_bin_len(rest).ok()?;
                leaf(Kind::Bytes, hash_bytes(rest.split_off(..length as usize)?))
            }
            FixArray(_) | Array16 | Array32 => self.array(depth)?,
            FixMap(_) | Map16 | Map32 => self.container(|it| it.dict(depth, it.keeps_order))?,
            _ => match extension(rest)? {
                (REFERENCE, number) => {
                    let number = u32::from_be_bytes(number.try_into().ok()?);
                    self.containers.get(number as usize)?.unwrap_or_else(|depth| {
                        self.has_cycle = true;
                        leaf(Kind::Cycle, depth)
                    })
                }
                // Ignore the text after a tab, which depends on the host, as time zone names do.
                (kind @ FIRST_TEXT.., text) => {
                    extension_leaf(kind, text.split(|it| *it == b'\t').next()?)
                }
                (kind, digits) => extension_leaf(kind, digits),
            },
        })
    }

    fn begin_container(&mut self) {
        self.containers.push(Err(self.open_containers));
        self.open_containers += 1;
    }

    fn container(&mut self, content: impl FnOnce(&mut Self) -> Option<Digest>) -> Option<Digest> {
        let number = self.containers.len();
        self.begin_container();
        let digest = content(self)?;
        self.open_containers -= 1;
        self.containers[number] = Ok(digest);
        Some(digest)
    }

    fn array(&mut self, depth: usize) -> Option<Digest> {
        let length = decode::read_array_len(&mut self.rest).ok()?;
        let items = self.rest;
        match extension(&mut self.rest).filter(|_| length > 0) {
            Some((TUPLE, _)) => self.items(extension_leaf(TUPLE, &[]), length - 1, depth, true),
            Some((SET | FROZENSET, _)) => {
                self.items(extension_leaf(SET, &[]), length - 1, depth, false)
            }
            Some((DATACLASS | RECORD, class)) => {
                // The names of the fields that hold their defaults differ between programs.
                let marks =
                    if length == 3 { decode::read_array_len(&mut self.rest).ok()? } else { 0 };
                (0..marks).try_for_each(|_| self.text().map(drop))?;
                self.container(|it| Some(it.fields(depth)?.named(hash_bytes(class))))
            }
            _ => {
                self.rest = items;
                self.container(|it| it.items(leaf(Kind::List, 0), length, depth, it.keeps_order))
            }
        }
    }

    fn items(
        &mut self,
        empty: Digest,
        length: u32,
        depth: usize,
        is_ordered: bool,
    ) -> Option<Digest> {
        (1..=length).try_fold(empty, |sum, position| {
            Some(sum + at(self.value(depth)?, is_ordered.then_some(position)))
        })
    }

    fn dict(&mut self, depth: usize, is_ordered: bool) -> Option<Digest> {
        let length = decode::read_map_len(&mut self.rest).ok()?;
        (1..=length).try_fold(leaf(Kind::Dict, 0), |sum, position| {
            let key = self.value(depth)?.content;
            Some(sum + at(self.value(depth)?.named(key), is_ordered.then_some(position)))
        })
    }

    fn fields(&mut self, depth: usize) -> Option<Digest> {
        (0..decode::read_map_len(&mut self.rest).ok()?).try_fold(Digest::default(), |sum, _| {
            let name = self.text()?;
            let value = match name == PRIVATE_ATTRIBUTES
                && decode::read_map_len(&mut { self.rest }).is_ok()
            {
                true => self.container(|it| it.dict(depth.checked_sub(1)?, false))?,
                false => self.value(depth)?,
            };
            // The empty name has a model's unset fields, which differ between its versions.
            Some(if name.is_empty() { sum } else { sum + value.named(hash_bytes(name)) })
        })
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = decode::read_str_len(&mut self.rest).ok()?;
        self.rest.split_off(..length as usize)
    }
}

/// Returns what an element adds to its collection. Python's order is never a matter of chance, so it
/// is part of the content.
fn at(element: Digest, position: Option<u32>) -> Digest {
    let content = mix(position.unwrap_or(0).into(), element.content);
    Digest { shape: mix(0, element.shape), content, order: content }
}
