//! A new field is no difference and no loss, wherever it is, and does not hide one.

use std::collections::BTreeMap;
use std::fmt::Debug;

use messages::digests::{Agreement, Digest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::application::codec::{self, Encoding};
use crate::application::losses::{Loss, MayDrop};
use crate::application::state_digest;
use crate::application::stored_fields::StoredFields;

trait Data: Clone + Ord + Serialize + DeserializeOwned {}
impl<T: Clone + Ord + Serialize + DeserializeOwned> Data for T {}

macro_rules! data {
    ($($item:item)+) => {
        $(#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)] $item)+
    };
}

data! {
    struct Old<T = u32> { value: T }
    struct New<D, T = u32> { value: T, #[serde(default)] limit: D }
    struct Without<D> { #[serde(default)] limit: D }
    /// A neighbour of the edited struct, which already has a field with the new name.
    struct Other<T> { limit: T }

    struct Hundred(u32);
    struct Names(Vec<String>);
    /// A number that changes when it is loaded.
    #[serde(from = "u32")]
    struct Raised(u32);

    struct Tree<T> { leaf: Option<T>, children: Vec<Tree<T>> }
    struct Flattened<T> { id: u32, #[serde(flatten)] rest: T }
    enum External<T, U> { Edited(T), Other(U) }
    #[serde(tag = "type")]
    enum Tagged<T, U> { Edited(T), Other(U) }
    #[serde(tag = "type", content = "content")]
    enum Adjacent<T, U> { Edited(T), Other(U) }
    #[serde(untagged)]
    enum Untagged<T, U> { Edited(T), Other(U) }
}

impl Default for Hundred {
    fn default() -> Hundred {
        Hundred(100)
    }
}

impl Default for Names {
    fn default() -> Names {
        Names(vec!["a".to_owned(), "b".to_owned()])
    }
}

impl From<u32> for Raised {
    fn from(number: u32) -> Raised {
        Raised(number + 1)
    }
}

fn deep<T>(leaf: T) -> Tree<T> {
    let tree = Tree { leaf: Some(leaf), children: Vec::new() };
    (0..12).fold(tree, |child, _| Tree { leaf: None, children: vec![child] })
}

/// A place of the edited struct within a state, next to another struct.
trait Position {
    type State<T: Data, U: Data>: Data;

    fn state<T: Data, U: Data>(edited: T, other: U) -> Self::State<T, U>;
}

macro_rules! positions {
    ($($name:ident: $state:ty = |$edited:ident, $other:ident| $make:expr;)+) => {
        $(#[test]
        fn $name() {
            struct Here;

            impl Position for Here {
                type State<T: Data, U: Data> = $state;

                fn state<T: Data, U: Data>($edited: T, $other: U) -> $state {
                    $make
                }
            }

            check::<Here, u32>(true);
            check::<Here, Option<u32>>(true);
            check::<Here, Hundred>(false);
            check::<Here, Names>(false);
        })+
    };
}

positions! {
    in_a_struct: New<Option<U>, T> = |a, b| New { value: a, limit: Some(b) };
    in_a_tuple: (T, U) = |a, b| (a, b);
    in_an_option: Option<(Option<T>, U)> = |a, b| Some((Some(a), b));
    in_a_list: Vec<(T, U)> = |a, b| vec![(a, b); 2];
    in_a_variant: Vec<External<T, U>> = |a, b| vec![External::Edited(a), External::Other(b)];
    in_a_tagged_variant: Vec<Tagged<T, U>> = |a, b| vec![Tagged::Edited(a), Tagged::Other(b)];
    in_an_adjacently_tagged_variant: Vec<Adjacent<T, U>> = |a, b| vec![Adjacent::Edited(a), Adjacent::Other(b)];
    in_an_untagged_variant: Vec<Untagged<T, U>> = |a, b| vec![Untagged::Edited(a), Untagged::Other(b)];
    in_a_flattened_struct: (Flattened<T>, U) = |a, b| (Flattened { id: 1, rest: a }, b);
    in_a_value_of_a_map: BTreeMap<u32, (T, U)> = |a, b| [(0, (a, b))].into();
    in_a_key_of_a_map: BTreeMap<T, U> = |a, b| [(a, b)].into();
    in_a_nested_key: BTreeMap<(u32, T), BTreeMap<u32, U>> = |a, b| [((1, a), [(2, b)].into())].into();
    deep_in_a_tree: Tree<(T, U)> = |a, b| deep((a, b));
    deep_in_two_trees: (Tree<T>, Tree<U>) = |a, b| (deep(a), deep(b));
}

fn digest(state: &impl Serialize) -> Digest {
    state_digest::of(state).digest
}

/// Returns the digest of `state` after a program with the state `T` has loaded it.
fn loaded<T: Data>(state: &impl Serialize) -> Digest {
    digest(&codec::read::<T>(&rmp_serde::to_vec_named(state).unwrap()).unwrap())
}

/// Returns what a program with the state `T` loses of `state`, in both encodings.
fn load<T: Data>(state: &impl Serialize, is_going_back: bool) -> [Option<Loss>; 2] {
    let stored = rmp_serde::to_vec(&StoredFields::of(state).unwrap()).unwrap();
    [Encoding::MessagePack, Encoding::Exact].map(|encoding| {
        let mut bytes = Vec::new();
        encoding.write(state, &mut bytes).unwrap();
        codec::read_and_check::<T>(
            &bytes,
            &codec::read(&stored).unwrap(),
            MayDrop { all: is_going_back, named: &[] },
        )
        .unwrap()
        .1
    })
}

#[track_caller]
fn assert_lost(losses: [Option<impl Debug>; 2]) {
    assert!(losses.iter().all(Option::is_some), "{losses:?}");
}

/// Adds a field of the type `D` at the position `P`.
fn check<P: Position, D: Data + Default>(is_empty: bool) {
    println!("with a new {}", std::any::type_name::<D>());
    let old = |value, limit| P::state(Old::<u32> { value }, Other::<u32> { limit });
    let new =
        |value: u32, limit: u32| P::state(New { value, limit: D::default() }, Other { limit });
    let stored = old(1, 7);

    assert_eq!(digest(&stored).compare(digest(&new(1, 7))), Agreement::Unknown);
    let upgraded = loaded::<P::State<New<D>, Other<u32>>>(&stored);
    assert_eq!(upgraded, digest(&new(1, 7)));
    assert_eq!(loaded::<P::State<Old, Other<u32>>>(&new(1, 7)), digest(&stored));
    for changed in [new(0, 7), new(2, 7), new(1, 0), new(1, 2)] {
        assert_ne!(upgraded.compare(digest(&changed)), Agreement::Equal);
    }

    assert_eq!(load::<P::State<New<D>, Other<u32>>>(&stored, false), [None, None]);
    assert_eq!(load::<P::State<Old, Other<u32>>>(&new(1, 7), true), [None, None]);
    assert_lost(load::<P::State<New<D, Raised>, Other<u32>>>(&stored, false));
    assert_lost(load::<P::State<New<D>, Other<Raised>>>(&stored, false));
    assert_lost(load::<P::State<Old, Other<Raised>>>(&new(1, 7), true));
    assert_lost(load::<P::State<Without<D>, Other<u32>>>(&stored, false));
    let deleted = load::<P::State<Old, Other<u32>>>(&new(1, 7), false);
    assert_eq!(deleted.map(|loss| loss.is_none()), [is_empty; 2]);
}

#[test]
fn elements_may_not_exchange_the_values_of_a_field() {
    let rows = |limits: [u32; 2]| [0, 1].map(|value| New { value, limit: limits[value] });
    let list = |limits| digest(&Vec::from(rows(limits)));
    assert_eq!(list([0, 1]).compare(list([1, 0])), Agreement::Different);
}
