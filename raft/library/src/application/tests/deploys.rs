//! What counts as a difference between two programs, and as a loss of stored data.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use messages::digests::{Agreement, Digest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use servers::group::outcomes::comparison::{Comparison, SnapshotVerdict};
use servers::machine::hooks::Replies;

use crate::application::commands::ApplyRules;
use crate::application::losses::{Loss, MayDrop};
use crate::application::stored_fields::{LoadVerdict, StoredFields};
use crate::application::{codec, state_digest};
use crate::{Application, Level};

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
    codec::read_and_compare::<T>(&rmp_serde::to_vec(&stored).unwrap(), MayDrop::default())
        .unwrap()
        .1
}

fn digest(value: &impl Serialize) -> Digest {
    state_digest::of(value).digest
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
    assert_eq!(loss::<Enabled>(json!({"active": false})), None);
}

#[test]
fn a_narrower_type_must_keep_each_value() {
    assert_eq!(loss::<BTreeMap<String, f32>>(json!({"rate": 0.5})), None);
    let changed = Some(Loss::Value("rate".to_owned()));
    assert_eq!(loss::<BTreeMap<String, f32>>(json!({"rate": 0.1})), changed);
    assert!(loss::<HashSet<u64>>(json!([1, 1])).is_some());
}

#[test]
fn a_named_field_is_dropped_with_its_data() {
    #[derive(Serialize)]
    struct Old {
        id: u64,
        owner: Option<u8>,
    }
    #[derive(Serialize, Deserialize)]
    struct State<T> {
        rows: Vec<T>,
    }

    let state = State { rows: vec![Old { id: 1, owner: Some(0) }, Old { id: 2, owner: Some(7) }] };
    let (bytes, stored) =
        (rmp_serde::to_vec_named(&state).unwrap(), StoredFields::of(&state).unwrap());
    let cases: [(&[&str], _); 4] =
        [(&[], true), (&["own", "id"], true), (&["owner"], false), (&["rows.owner"], false)];
    for (named, is_lost) in cases {
        let may_drop = MayDrop { all: false, named };
        let of_state = codec::read_and_check::<State<Row>>(&bytes, &stored, may_drop).unwrap().1;
        let of_command = codec::read_and_compare::<State<Row>>(&bytes, may_drop).unwrap().1;
        assert_eq!([of_state.is_some(), of_command.is_some()], [is_lost; 2], "{named:?}");
    }
}

#[test]
fn digests_ignore_widths_and_the_order_of_sets() {
    let row = || Row { id: 1, tags: ('a'..='z').map(String::from).collect() };
    assert_eq!(digest(&row()), digest(&row()));
    assert_eq!(digest(&vec![1_u8, 2]), digest(&vec![1_i64, 2]));
    assert_eq!(digest(&[1, 2]).compare(digest(&[2, 1])), Agreement::Different);
    let map = |key: [u8; 2]| digest(&BTreeMap::from([(key.to_vec(), 1)]));
    assert_ne!(map([1, 2]).content, map([2, 1]).content);
}

#[test]
fn the_outermost_field_that_differs_is_named() {
    let [one, other] = [1, 2].map(|id| state_digest::of(&Row { id, tags: HashSet::new() }));
    assert_eq!(one.differing_field(&other.field_hashes()).as_deref(), Some("id"));
    assert_eq!(one.differing_field(&one.field_hashes()), None);
}

/// Returns how the reply `own` compares with the record that another program has made.
fn compare_replies<T, U>(recorded: T, own: U) -> Option<Agreement>
where
    T: Serialize + DeserializeOwned + Send + 'static,
    U: Serialize + DeserializeOwned + Send + 'static,
{
    struct Replying<R>(R);
    impl<R: Serialize + DeserializeOwned + Send + 'static> Application for Replying<R> {
        type Command = ();
        type Reply = R;
        type Query = ();
        type Answer = ();
    }
    fn add<R: Serialize + DeserializeOwned + Send + 'static>(reply: R, replies: &mut Replies) {
        let rules = ApplyRules { level: Level::NEWEST, version: 1, accepts_losses: false };
        let out = (&mut Vec::new(), Some(replies));
        rules.apply::<Replying<R>, ()>(b"\xc0", out, |()| Ok(reply)).unwrap().unwrap();
    }

    let mut replies = Replies::default();
    add(recorded, &mut replies);
    let Replies::Recording(record) = replies else { unreachable!() };
    replies = Replies::Comparing(record.into(), Agreement::Equal);
    add(own, &mut replies);
    replies.agreement()
}

#[test]
fn a_recorded_reply_is_compared_as_this_program_decodes_it() {
    let row = |id, tags: usize| Row { id, tags: (0..tags).map(|it| it.to_string()).collect() };
    for tags in [0, 30, 200, 9_000] {
        assert_eq!(compare_replies(row(1, tags), row(1, tags)), Some(Agreement::Equal), "{tags}");
        assert_eq!(compare_replies(row(1, tags), row(2, tags)), Some(Agreement::Different));
    }
    assert_eq!(compare_replies(json!({"id": 1}), row(1, 0)), Some(Agreement::Equal));
    assert_eq!(compare_replies(json!({"id": 1, "new": 5}), row(1, 0)), Some(Agreement::Equal));
    assert_eq!(compare_replies(json!({"id": 1}), row(1, 1)), Some(Agreement::Different));
    assert_eq!(compare_replies(json!("no row"), row(1, 0)), Some(Agreement::Different));
    assert_eq!(compare_replies(row(1, 9_000), row(1, 9_001)), Some(Agreement::Unknown));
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
fn another_order_of_a_list_makes_a_node_copy_the_state() {
    fn check<T: Serialize>(hold: fn(Vec<u8>) -> T) {
        let [own, leaders] = [vec![1, 2], vec![2, 1]].map(|list| digest(&hold(list)));
        let (mut comparison, name) = (Comparison::default(), std::any::type_name::<T>());
        assert_eq!(comparison.of_digests(own, leaders), Agreement::Unknown, "{name}");
        assert_eq!(comparison.of_snapshot(own, leaders, leaders), SnapshotVerdict::Reordered);
    }
    check(|list| list);
    check(VecDeque::from);
    check(Vec::into_boxed_slice);
    check(|list| (0, Ok::<_, ()>(Some(Box::new(list)))));
    check(|list| HashMap::from([(0, vec![list])]));
}

/// A set that is serialized through a list.
#[derive(Deserialize)]
struct Listed(HashSet<u32>);

impl Serialize for Listed {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.0.iter().copied()).serialize(to)
    }
}

#[test]
fn an_order_that_changes_when_the_state_is_loaded_does_not_count() {
    let [own, leaders, loaded] = [(); 3].map(|()| digest(&Listed(HashSet::from_iter(0..50))));
    let mut comparison = Comparison::default();
    assert_eq!(comparison.of_snapshot(own, leaders, loaded), SnapshotVerdict::Equal);
    assert_eq!(comparison.of_digests(own, leaders), Agreement::Equal);
}

#[test]
fn a_program_loads_its_own_state_even_if_its_order_varies() {
    let state = Listed(HashSet::from_iter(0..50));
    let (bytes, stored) = (rmp_serde::to_vec(&state).unwrap(), StoredFields::of(&state).unwrap());
    assert_eq!(
        codec::read_and_check::<Listed>(&bytes, &stored, MayDrop::default()).unwrap().1,
        None
    );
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
    assert!(matches!(stored.check(&own, MayDrop::default()), LoadVerdict::Kept));
}
