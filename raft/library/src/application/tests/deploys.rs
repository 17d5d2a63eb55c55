//! What counts as a difference between two programs, and as a loss of stored data.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use messages::field_hashes::Agreement;
use serde::de::DeserializeOwned;
use serde::ser::{SerializeSeq, SerializeStruct};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use crate::application::losses::Loss;
use crate::application::stored_fields::{LoadVerdict, StoredFields};
use crate::application::{codec, field_hashes};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Row {
    id: u64,
    tags: HashSet<String>,
}

#[derive(Serialize, Deserialize)]
struct Flattened {
    #[serde(flatten)]
    row: Row,
}

#[derive(Serialize, Deserialize)]
struct Enabled {
    #[serde(default = "yes")]
    enabled: bool,
}

fn yes() -> bool {
    true
}

fn loss<T: Serialize + DeserializeOwned>(stored: Value) -> Option<Loss> {
    codec::read_and_compare::<T>(&rmp_serde::to_vec(&stored).unwrap(), false).unwrap().1
}

#[test]
fn only_empty_fields_may_be_dropped() {
    let lost = |name: &str| Some(Loss::Field(name.to_owned()));
    assert_eq!(loss::<Row>(json!({"id": 1, "tags": ["a", "b", "c", "d"], "old": []})), None);
    assert_eq!(loss::<Row>(json!({"id": 1, "old": 2})), lost("old"));
    assert_eq!(loss::<Flattened>(json!({"id": 1, "old": 2})), lost("old"));
    assert_eq!(loss::<Vec<Row>>(json!([{"id": 1}, {"old": {"key": null}}])), lost("old"));
    assert_eq!(loss::<(Row, Enabled)>(json!([{"id": 1}, {"enabled": true, "id": 0}])), None);
    assert_eq!(loss::<(Row, Enabled)>(json!([{"id": 1}, {"enabled": true, "id": 1}])), lost("id"));
    assert_eq!(loss::<Enabled>(json!({"active": false})), Some(Loss::Replaced("active".into())));
}

#[test]
fn a_narrower_type_must_keep_each_value() {
    assert_eq!(loss::<BTreeMap<String, f32>>(json!({"rate": 0.5})), None);
    let changed = Some(Loss::Value("rate".to_owned()));
    assert_eq!(loss::<BTreeMap<String, f32>>(json!({"rate": 0.1})), changed);
    assert!(loss::<HashSet<u64>>(json!([1, 1])).is_some());
}

#[test]
fn hashes_ignore_types_and_the_order_of_sets() {
    let row = || Row { id: 1, tags: ('a'..='z').map(String::from).collect() };
    assert_eq!(field_hashes::of_state(&row()), field_hashes::of_state(&Flattened { row: row() }));
    let list = field_hashes::of_state(&vec![1_u8, 2]);
    assert_eq!(list, field_hashes::of_state(&vec![1.0, 2.0]));
    assert_ne!(field_hashes::of_state(&[1, 2]), field_hashes::of_state(&[2, 1]));
    let map = |key: [u8; 2]| field_hashes::of_state(&BTreeMap::from([(key.to_vec(), 1)]));
    assert_ne!(map([1, 2]), map([2, 1]));
}

#[test]
fn an_empty_value_must_stay_empty() {
    #[derive(Serialize, Deserialize)]
    #[serde(from = "u32")]
    struct AtLeastOne(u32);

    impl From<u32> for AtLeastOne {
        fn from(number: u32) -> AtLeastOne {
            AtLeastOne(number.max(1))
        }
    }

    let changed = Some(Loss::Value("count".to_owned()));
    assert_eq!(loss::<BTreeMap<String, AtLeastOne>>(json!({"count": 0})), changed);
    assert_eq!(loss::<BTreeMap<String, Option<f64>>>(json!({"count": 0, "none": null})), None);
}

#[test]
fn the_order_counts_in_each_list_that_a_state_holds() {
    #[derive(Serialize)]
    struct Holder<T> {
        held: T,
    }

    fn check<T: Serialize>(hold: fn(Vec<u8>) -> T) {
        let hashes = |list| field_hashes::of_state(&Holder { held: hold(list) });
        let agreement = hashes(vec![1, 2]).compare(&hashes(vec![2, 1]));
        assert_eq!(agreement, Agreement::Different, "{}", std::any::type_name::<T>());
    }
    check(|list| list);
    check(VecDeque::from);
    check(Vec::into_boxed_slice);
    check(|list| Some(Box::new(Holder { held: list })));
    check(|list| (0, Ok::<_, ()>(list)));
    check(|list| HashMap::from([(0, vec![list])]));
    check(|list| BTreeMap::from([(list, 1)]));
}

#[test]
fn a_list_that_only_one_program_sees_as_held_is_no_difference() {
    let (list, set) = (|| vec![2_u32, 1], || Listed::<0>([1, 2].into()));
    let held = field_hashes::of_state(&(list(), list()));
    assert_eq!(held.compare(&field_hashes::of_state(&(set(), set()))), Agreement::Equal);
    assert_eq!(held.compare(&field_hashes::of_state(&(list(), set()))), Agreement::Unknown);
}

/// A set that is serialized through a list, in one of several ways.
struct Listed<const WAY: u8>(HashSet<u32>);

impl<const WAY: u8> Serialize for Listed<WAY> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let list = Vec::from_iter(self.0.iter().copied());
        match WAY {
            0 => list.serialize(to),
            1 => (list,).serialize(to),
            2 => BTreeMap::from([(0, list)]).serialize(to),
            3 => (&Vec::from_iter(self.0.iter()),).serialize(to),
            4 => Box::new((list,)).serialize(to),
            5 => {
                let (rows, mut sequence) = (Vec::from([list]), to.serialize_seq(Some(1))?);
                rows.iter().try_for_each(|row| sequence.serialize_element(row))?;
                sequence.end()
            }
            _ => {
                let mut fields = to.serialize_struct("Listed", 1)?;
                fields.serialize_field("members", &&list)?;
                fields.end()
            }
        }
    }
}

impl<'de> Deserialize<'de> for Listed<4> {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <(HashSet<u32>,)>::deserialize(from).map(|(set,)| Listed(set))
    }
}

#[test]
fn the_order_does_not_count_in_a_list_that_serialize_builds() {
    let state = || {
        let set = || HashSet::from_iter(0..50);
        let direct = (Listed::<0>(set()), Listed::<1>(set()), Listed::<2>(set()));
        (direct, Listed::<3>(set()), Listed::<4>(set()), Listed::<5>(set()), Listed::<6>(set()))
    };
    assert_eq!(field_hashes::of_state(&state()), field_hashes::of_state(&state()));
}

#[test]
fn a_program_loads_its_own_state_even_if_its_order_varies() {
    let state = Listed::<4>(HashSet::from_iter(0..50));
    let (bytes, stored) = (rmp_serde::to_vec(&state).unwrap(), StoredFields::of(&state).unwrap());
    assert_eq!(codec::read_and_check::<Listed<4>>(&bytes, &stored, false).unwrap().1, None);
}

#[test]
fn a_list_beside_an_equal_set_has_not_become_one() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Items {
        List { items: Vec<u8> },
        Set { items: BTreeSet<u8> },
    }

    let state = vec![Items::List { items: vec![2, 1] }, Items::Set { items: [1, 2].into() }];
    let [stored, own] = [(); 2].map(|()| StoredFields::of(&state).unwrap());
    assert!(matches!(stored.check(&own, false), LoadVerdict::Kept));
}
