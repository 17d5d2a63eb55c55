//! Seeded values of serde's whole data model, with enums in all four representations.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

type Inner = Box<Value>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    Unit,
    Integers(i8, i16, i32, i64, u8, u16, u32, u64),
    Wide(i128, u128),
    Floats(f32, f64),
    Text(bool, char, String, Bytes),
    Options(Option<Option<Inner>>, Option<()>, Option<Marker>, Option<Newtype>),
    Json(Option<serde_json::Value>),
    Address(IpAddr),
    List(Vec<Value>),
    Set(BTreeSet<Option<Option<u8>>>),
    Map(BTreeMap<(u8, Option<()>), Value>),
    Structs { pair: Pair, fields: Fields, array: [u8; 2] },
    Flattened(Flattened),
    Internal(Internal),
    Adjacent(Adjacent),
    Untagged(Untagged),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Marker;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Newtype(Option<u8>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pair(Inner, Marker);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fields {
    value: Inner,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    change: Option<Option<u8>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Flattened {
    #[serde(flatten)]
    fields: Fields,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub enum Internal {
    Unit,
    Newtype(Fields),
    Struct { value: Inner },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", content = "content")]
pub enum Adjacent {
    Unit,
    Newtype(Option<Option<Inner>>),
    Tuple(Inner, u8),
    Struct { value: Inner },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Untagged {
    Unit,
    Newtype(u64),
    Tuple(u8, Inner),
    Struct { value: Inner },
}

/// A seeded random number generator (SplitMix64).
pub struct Rng(pub u64);

impl Rng {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    /// Returns a number next to a power of two, or its negative.
    fn edge(&mut self) -> i128 {
        let near = (1_i128 << self.below(128)).wrapping_sub(self.below(2).into());
        if self.below(2) == 0 { near } else { near.wrapping_neg() }
    }

    fn option<T>(&mut self, some: impl FnOnce(&mut Rng) -> T) -> Option<T> {
        (self.below(3) > 0).then(|| some(self))
    }

    fn several<T, C: FromIterator<T>>(&mut self, mut one: impl FnMut(&mut Rng) -> T) -> C {
        (0..self.below(4)).map(|_| one(self)).collect()
    }

    fn change(&mut self) -> Option<Option<u8>> {
        self.option(|it| it.option(|it| it.edge() as u8))
    }

    fn text(&mut self) -> String {
        self.several(|it| ['a', '\0', 'é', '🦀'][it.below(4) as usize])
    }

    pub fn value(&mut self, depth: u32) -> Value {
        match self.below(16) {
            0 => Value::Wide(self.edge(), self.edge().cast_unsigned()),
            1 => Value::List(self.several(|it| it.value(depth.saturating_sub(1)))),
            _ => self.narrow(depth),
        }
    }

    /// Returns a value without integers of 128 bits, which serde cannot buffer.
    fn narrow(&mut self, depth: u32) -> Value {
        let inner = |it: &mut Rng| Box::new(it.narrow(depth - 1));
        let fields = |it: &mut Rng| Fields { value: inner(it), change: it.change() };
        match self.below(if depth == 0 { 7 } else { 24 }) {
            0 => Value::Unit,
            1 => {
                let [a, b, c, d, e, f, g, h] = [(); 8].map(|()| self.edge());
                Value::Integers(a as _, b as _, c as _, d as _, e as _, f as _, g as _, h as _)
            }
            2 => Value::Floats(1.0 / self.below(9) as f32, self.edge() as f64 / 3.0),
            3 => Value::Text(
                self.below(2) == 0,
                'ß',
                self.text(),
                self.several(|it| it.edge() as u8),
            ),
            4 => Value::Json(self.option(|it| match it.below(3) {
                0 => serde_json::Value::Null,
                _ => serde_json::json!({ it.text(): [null, it.edge() as i64, 0.1] }),
            })),
            5 => Value::Address([10, 0, 0, self.edge() as u8].into()),
            6 => Value::Set(self.several(Rng::change)),
            7 => Value::Options(
                self.option(|it| it.option(inner)),
                self.option(|_| ()),
                self.option(|_| Marker),
                self.change().map(Newtype),
            ),
            8 => Value::List(self.several(|it| *inner(it))),
            9 => Value::Map(self.several(|it| ((it.edge() as u8, it.option(|_| ())), *inner(it)))),
            10 => Value::Structs {
                pair: Pair(inner(self), Marker),
                fields: fields(self),
                array: [1, 200],
            },
            11 => Value::Flattened(Flattened {
                fields: fields(self),
                others: self.several(|it| (it.text(), *inner(it))),
            }),
            12 => Value::Internal(Internal::Unit),
            13 => Value::Internal(Internal::Newtype(fields(self))),
            14 => Value::Internal(Internal::Struct { value: inner(self) }),
            15 => Value::Adjacent(Adjacent::Unit),
            16 => Value::Adjacent(Adjacent::Newtype(self.option(|it| it.option(inner)))),
            17 => Value::Adjacent(Adjacent::Tuple(inner(self), 7)),
            18 => Value::Adjacent(Adjacent::Struct { value: inner(self) }),
            19 => Value::Untagged(Untagged::Unit),
            20 => Value::Untagged(Untagged::Newtype(self.edge() as u64)),
            21 => Value::Untagged(Untagged::Tuple(7, inner(self))),
            _ => Value::Untagged(Untagged::Struct { value: inner(self) }),
        }
    }
}
