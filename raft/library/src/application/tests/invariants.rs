//! Seeded values whose `Deserialize` checks or changes them, mostly by relating distant elements.
//! Each kind is generated both valid and with one flaw, inside layers of serde's attributes.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::model::Rng;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Constrained {
    Unique(Unique),
    Deduplicated(Deduplicated),
    Asserted(Asserted),
    Events(BTreeMap<Millis, u64>),
    Balanced(#[serde(deserialize_with = "balanced")] Vec<i64>),
    Recent(#[serde(deserialize_with = "last_hundred")] Vec<u64>),
    Tree(Tree),
    Amounts(Vec<Amount>),
    Extensible {
        id: u64,
        #[serde(flatten)]
        others: BTreeMap<String, u64>,
    },
    Layer(Box<Layer>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Layer {
    OptionalField {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        inner: Option<Constrained>,
    },
    RenamedField {
        #[serde(rename = "x")]
        inner: Constrained,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Vec<u64>")]
pub struct Unique(Vec<u64>);

impl TryFrom<Vec<u64>> for Unique {
    type Error = &'static str;

    fn try_from(all: Vec<u64>) -> Result<Unique, &'static str> {
        (BTreeSet::from_iter(&all).len() == all.len()).then_some(Unique(all)).ok_or("a duplicate")
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "BTreeSet<u64>")]
pub struct Deduplicated(Vec<u64>);

impl From<BTreeSet<u64>> for Deduplicated {
    fn from(all: BTreeSet<u64>) -> Deduplicated {
        Deduplicated(Vec::from_iter(all))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<u64>")]
pub struct Asserted(Vec<u64>);

impl From<Vec<u64>> for Asserted {
    fn from(all: Vec<u64>) -> Asserted {
        Asserted(Unique::try_from(all).expect("no duplicates").0)
    }
}

/// Milliseconds, which are serialized as the text of whole seconds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Millis(u64);

impl Serialize for Millis {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&(self.0 / 1000))
    }
}

impl<'de> Deserialize<'de> for Millis {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Millis, D::Error> {
        String::deserialize(value)?.parse().map(|it: u64| Millis(it * 1000)).map_err(Error::custom)
    }
}

fn balanced<'de, D: Deserializer<'de>>(value: D) -> Result<Vec<i64>, D::Error> {
    let all = Vec::deserialize(value)?;
    (all.iter().sum::<i64>() == 0).then_some(all).ok_or_else(|| Error::custom("unbalanced"))
}

fn last_hundred<'de, D: Deserializer<'de>>(value: D) -> Result<Vec<u64>, D::Error> {
    Vec::deserialize(value).map(|mut all| all.split_off(all.len().saturating_sub(100)))
}

/// The index of each element's parent.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(transparent)]
pub struct Tree(Vec<u64>);

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Tree, D::Error> {
        let parents = Vec::<u64>::deserialize(value)?;
        let is_closed = parents.iter().all(|parent| *parent < parents.len() as u64);
        is_closed.then_some(Tree(parents)).ok_or_else(|| Error::custom("a parent is missing"))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Amount {
    Small(u8),
    Large(u64),
}

impl Constrained {
    pub const KINDS: u64 = 9;

    /// Returns a value, and whether it can be read back.
    pub fn draw(draw: &mut Rng) -> (Constrained, bool) {
        let (length, is_valid) = (20 + draw.below(80), draw.below(2) == 0);
        let flaw = (!is_valid).then(|| draw.below(length));
        let numbers = Vec::from_iter((0..length).chain(flaw));
        let mut value = match draw.below(Constrained::KINDS) {
            0 => Constrained::Unique(Unique(numbers)),
            1 => Constrained::Deduplicated(Deduplicated(numbers)),
            2 => Constrained::Asserted(Asserted(numbers)),
            3 => {
                let times = (0..length).map(|it| it * 1000).chain(flaw.map(|it| it * 1000 + 250));
                Constrained::Events(times.map(|time| (Millis(time), time)).collect())
            }
            4 => {
                let transfers = (0..length.cast_signed()).flat_map(|it| [it, -it]);
                Constrained::Balanced(transfers.chain(flaw.map(|_| 1)).collect())
            }
            5 => Constrained::Recent((0..flaw.map_or(length, |it| 101 + it)).collect()),
            6 => Constrained::Tree(Tree((0..length).chain(flaw.map(|_| length + 1)).collect())),
            7 => {
                let large = (0..length).map(|it| if Some(it) == flaw { it } else { 256 + it });
                Constrained::Amounts(large.map(Amount::Large).collect())
            }
            _ => {
                let names = (0..length).map(|it| it.to_string()).chain(flaw.map(|_| "id".into()));
                Constrained::Extensible { id: length, others: names.zip(0..).collect() }
            }
        };
        for _ in 0..draw.below(3) {
            value = Constrained::Layer(Box::new(match draw.below(2) {
                0 => Layer::OptionalField { inner: Some(value) },
                _ => Layer::RenamedField { inner: value },
            }));
        }
        (value, is_valid)
    }

    /// Returns the name of the variant inside the layers.
    pub fn kind(&self) -> String {
        match self {
            Constrained::Layer(layer) => match &**layer {
                Layer::OptionalField { inner } => inner.iter().map(Constrained::kind).collect(),
                Layer::RenamedField { inner } => inner.kind(),
            },
            other => format!("{other:?}").chars().take_while(char::is_ascii_alphabetic).collect(),
        }
    }
}
