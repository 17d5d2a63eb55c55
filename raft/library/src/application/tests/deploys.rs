//! What counts as a difference between two programs, and as a loss of stored data.

use std::collections::{BTreeMap, HashSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::application::losses::Loss;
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
fn hashes_ignore_types_and_the_order_of_sets_but_not_that_of_lists() {
    let row = || Row { id: 1, tags: ('a'..='z').map(String::from).collect() };
    assert_eq!(field_hashes::of_state(&row()), field_hashes::of_state(&Flattened { row: row() }));
    let list = field_hashes::of_state(&vec![1_u8, 2]);
    assert_eq!(list, field_hashes::of_state(&vec![1.0, 2.0]));
    assert_ne!(list, field_hashes::of_state(&vec![2_u8, 1]));
}
