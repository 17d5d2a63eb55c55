//! Which edits of a state's type a program may make, and which states count as equal.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use library::testing::check_deploy;
use library::{Application, At, Builder, MemoryMachine, Node};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cluster::{Site, assert_contains, leader, read, wait_until, write};

trait Data: Clone + Default + Serialize + DeserializeOwned + Send + 'static {}
impl<T: Clone + Default + Serialize + DeserializeOwned + Send + 'static> Data for T {}

/// A state machine whose command replaces its state.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent, bound = "T: Data")]
struct Program<T, const VERSION: u32> {
    state: T,
}

impl<T: Data, const VERSION: u32> Application for Program<T, VERSION> {
    type Command = T;
    type Reply = ();
    type Query = ();
    type Answer = T;

    const VERSION: u32 = VERSION;
}

impl<T: Data, const VERSION: u32> MemoryMachine for Program<T, VERSION> {
    fn apply(&mut self, _: At, state: T) {
        self.state = state;
    }

    fn query(&self, (): ()) -> T {
        self.state.clone()
    }
}

fn program<T: Data, const VERSION: u32>() -> Builder<Program<T, VERSION>> {
    Node::builder("program", Program::default)
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Old<T> {
    old: T,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct New<T> {
    #[serde(default)]
    new: T,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Both<T, U> {
    old: T,
    #[serde(default)]
    new: U,
}

#[derive(Clone, Default, Serialize, Deserialize)]
enum Mode {
    #[default]
    Open,
    Closed,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct AtLeastOne(#[serde(deserialize_with = "at_least_one")] u32);

fn at_least_one<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
    Ok(u32::deserialize(from)?.max(1))
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Queue(Vec<u32>);

type Cells = HashMap<(u32, u32), u32>;

/// A hash map that is serialized as a list of pairs.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Pairs(#[serde(serialize_with = "to_pairs", deserialize_with = "from_pairs")] Cells);

fn to_pairs<S: Serializer>(cells: &Cells, to: S) -> Result<S::Ok, S::Error> {
    Vec::from_iter(cells).serialize(to)
}

fn from_pairs<'de, D: Deserializer<'de>>(from: D) -> Result<Cells, D::Error> {
    Ok(Vec::deserialize(from)?.into_iter().collect())
}

/// A hash set that is converted to a struct with a list.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Old<Vec<u32>>", into = "Old<Vec<u32>>")]
struct Converted(HashSet<u32>);

impl From<Converted> for Old<Vec<u32>> {
    fn from(set: Converted) -> Self {
        Old { old: Vec::from_iter(set.0) }
    }
}

impl From<Old<Vec<u32>>> for Converted {
    fn from(list: Old<Vec<u32>>) -> Self {
        Converted(HashSet::from_iter(list.old))
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Six<T> {
    a: T,
    b: T,
    c: T,
    d: T,
    e: T,
    f: T,
}

/// A value with thousands of paths of field names.
type Wide = Six<Box<Six<Box<Six<Six<Six<u8>>>>>>>;

/// Stores a state, stops cleanly, and returns whether a program with the state `U` loads it.
async fn load<T: Data, U: Data>(state: T) -> Result<(), String> {
    let site = Site::new(1);
    let node = site.start_all(|_| program::<T, 1>()).await.remove(0);
    write(&node, state).await;
    node.shutdown().await.unwrap();
    check_deploy(program::<U, 1>(), site.data(0)).map(drop).map_err(|error| error.to_string())
}

/// Restarts a follower with the state `U` at version 2, after it has missed a write. It then
/// compares its state with the leader's. Returns whether it has needed a repair.
async fn differs<T: Data, U: Data>(state: T) -> bool {
    let site = Site::new(3);
    let nodes = site.start_all(|_| program::<T, 1>()).await;
    write(&nodes[0], state.clone()).await;
    let leader = leader(&nodes).await;
    let follower = (leader + 1) % 3;
    read(&nodes[follower]).await;
    nodes[follower].shutdown().await.unwrap();
    write(&nodes[leader], state).await;
    let node = site.start(follower, program::<U, 2>()).await;
    read(&node).await;
    // The warning of a repair, which had to come before the read, is published with the next status.
    let applied = node.status().unwrap().applied_index;
    write(&nodes[leader], T::default()).await;
    let later = async || node.status().filter(|status| status.applied_index > applied);
    wait_until("a later status", later).await.troubles.iter().any(|it| it.kind == "result-differed")
}

#[tokio::test]
async fn a_program_that_would_change_an_empty_value_or_an_order_is_refused() {
    let list = || Old { old: vec![3_u32, 1, 2] };
    let results = [
        load::<_, New<Option<u32>>>(Old { old: Some(0) }).await,
        load::<_, New<Option<bool>>>(Old { old: Some(false) }).await,
        load::<_, New<Option<String>>>(Old { old: Some(String::new()) }).await,
        load::<_, Old<AtLeastOne>>(Old { old: 0 }).await,
        load::<_, Old<BTreeSet<u32>>>(list()).await,
        load::<_, Both<BTreeSet<u32>, Wide>>(Both { old: list().old, new: Wide::default() }).await,
    ];
    assert!(results.iter().all(Result::is_err), "{results:?}");
    results.into_iter().for_each(|result| assert_contains(result.unwrap_err(), r#""old""#));
}

#[tokio::test]
async fn a_program_that_keeps_all_values_may_change_their_types() {
    let results = [
        load::<_, Both<Option<u64>, Mode>>(Old { old: 0_u32 }).await,
        load::<_, Both<Queue, Mode>>(Old { old: vec![3, 1, 2] }).await,
        load::<_, Both<BTreeSet<u32>, Mode>>(Old { old: HashSet::<u32>::from_iter(0..20) }).await,
        load::<_, Both<Vec<u32>, Mode>>(Old { old: HashSet::<u32>::from_iter(0..20) }).await,
        load::<_, Old<Vec<u32>>>(Old { old: [3, 1, 2] }).await,
    ];
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

#[tokio::test]
async fn a_deep_state_may_gain_a_field_but_not_lose_one() {
    type Four<T> = Old<Old<Old<Old<T>>>>;
    type Deep<T> = Four<Four<Four<Four<T>>>>;
    load::<_, Deep<Both<u32, Mode>>>(Deep::<Old<u32>>::default()).await.unwrap();
    let mut state = Deep::<Old<Mode>>::default();
    state.old.old.old.old.old.old.old.old.old.old.old.old.old.old.old.old.old = Mode::Closed;
    assert_contains(load::<_, Deep<New<u32>>>(state).await.unwrap_err(), "no place");
}

#[tokio::test]
async fn a_field_of_any_type_may_be_deleted_once_it_holds_its_default() {
    async fn delete<T: Data>(old: T) -> Result<(), String> {
        load::<_, New<u32>>(Both { old, new: 7 }).await
    }
    let results = [
        delete(Six::<String>::default()).await,
        delete(Duration::ZERO).await,
        delete(((0, 0), [0; 3])).await,
        delete(Mode::Open).await,
    ];
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_contains(delete(Mode::Closed).await.unwrap_err(), "no place");
    assert_contains(delete(BTreeMap::from([(0, 0)])).await.unwrap_err(), "no place");
    // Another field may be added in the same release, or before the next snapshot.
    load::<_, New<u32>>(Old { old: Mode::Open }).await.unwrap();
}

#[tokio::test]
async fn going_back_from_a_deletion_needs_a_default_for_the_deleted_field() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct WithDefault {
        #[serde(default)]
        old: Mode,
        new: u32,
    }
    load::<_, WithDefault>(New { new: 7 }).await.unwrap();
    assert_contains(load::<_, Both<Mode, u32>>(New { new: 7 }).await.unwrap_err(), "missing field");
}

#[tokio::test]
async fn a_hash_map_that_is_serialized_as_a_list_is_equal_on_all_nodes() {
    let cells = Pairs((0..20).map(|n| ((n, n), n)).collect());
    assert!(!differs::<_, (Pairs, Converted)>((cells, Converted((0..20).collect()))).await);
}

#[tokio::test]
async fn a_wide_state_may_gain_a_field_with_a_default() {
    assert!(!differs::<_, Both<Wide, Mode>>(Old::<Wide>::default()).await);
}

#[tokio::test]
async fn a_new_field_may_share_its_hash_with_another_field() {
    type Edited = (Both<u32, Mode>, New<Mode>);
    let state = (Old { old: 1 }, New { new: Mode::Closed });
    load::<_, Edited>(state.clone()).await.unwrap();
    assert!(!differs::<_, Edited>(state).await);
}
