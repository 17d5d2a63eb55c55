//! Snapshots restore the state that was taken, or fail.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::invariants::Constrained;
use super::model::{Rng, Value};
use crate::application::{Host, InMemory};
use crate::{Application, At, MemoryMachine, StateMachine};

/// The size of a state that takes many chunks.
const LARGE: usize = 16 << 20;

trait State: Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static {}
impl<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static> State for T {}

/// A state machine that holds one value. Its query returns whether that equals the expected value.
#[derive(Clone, Serialize, Deserialize)]
#[serde(bound = "T: State")]
struct Holder<T, const VERIFIES: bool> {
    held: Option<(T,)>,
    #[serde(skip)]
    expected: Option<(T,)>,
}

impl<T: State, const VERIFIES: bool> Application for Holder<T, VERIFIES> {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = bool;
}

impl<T: State, const VERIFIES: bool> MemoryMachine for Holder<T, VERIFIES> {
    const VERIFY_SNAPSHOTS: bool = VERIFIES;

    fn apply(&mut self, _: At, (): ()) {}

    fn query(&self, (): ()) -> bool {
        self.held.is_some() && self.held == self.expected
    }

    fn on_restored(&mut self, initial: &Self) {
        self.expected.clone_from(&initial.expected);
    }
}

/// Takes a snapshot and restores it. Panics if the restored state differs. Returns the peak memory
/// that this thread allocated for the snapshot.
fn round_trip<T: State, const VERIFIES: bool>(state: &T) -> Result<usize, String> {
    let machine = |held: Option<&T>, expected: Option<&T>| {
        let [held, expected] = [held, expected].map(|it| it.cloned().map(|it| (it,)));
        InMemory::new(Holder::<T, VERIFIES> { held, expected }, Host::simulator())
    };
    let (mut chunks, mut restored) =
        (machine(Some(state), None).snapshot(), machine(None, Some(state)));
    let mut next = None;
    let peak = allocation_counter::measure(|| next = chunks.next()).bytes_max;
    while let Some(chunk) = next {
        restored.restore(&chunk).unwrap();
        next = chunks.next();
    }
    chunks.take_read_error().map_or(Ok(()), |error| Err(error.to_string()))?;
    let mut answer = Vec::new();
    restored.query(&[0xc0], &mut answer);
    assert_eq!(answer, [0xc3], "another state was restored");
    Ok(peak as usize)
}

fn survives<T: State>(state: &T) -> Result<usize, String> {
    round_trip::<T, true>(state)
}

/// Returns a large state that holds this value.
fn large<T>(value: T) -> (Vec<Bytes>, T) {
    (vec![vec![7; LARGE / 100].into(); 101], value)
}

#[test]
fn every_value_of_the_data_model_survives() {
    let values: Vec<Value> = (0..300).map(|seed| Rng(seed).value(4)).collect();
    for value in &values {
        survives(value).unwrap();
        round_trip::<_, false>(value).unwrap();
    }
    survives(&large(values)).unwrap();
}

#[test]
fn a_snapshot_fails_exactly_if_deserialize_would_reject_or_change_the_state() {
    let mut seen = BTreeMap::new();
    for seed in 0..600 {
        let (state, is_valid) = Constrained::draw(&mut Rng(seed));
        let result = survives(&state);
        assert_eq!(result.is_ok(), is_valid, "seed {seed}: {state:?}: {result:?}");
        seen.insert((state.kind(), is_valid), state);
    }
    assert_eq!(seen.len(), 2 * Constrained::KINDS as usize);
    for ((_, is_valid), state) in seen {
        let result = survives(&large(state.clone()));
        assert_eq!(result.is_ok(), is_valid, "in a large state: {state:?}: {result:?}");
    }
}

#[test]
fn an_unverified_snapshot_is_streamed() {
    let peak = round_trip::<_, false>(&large(Some(None::<u8>))).unwrap();
    assert!(peak < LARGE / 10, "{peak}");
}

#[test]
fn an_unverified_snapshot_is_never_too_deep_to_be_read() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Chain {
        End,
        Link { next: Box<Chain> },
    }
    let take = |depth| {
        let chain = (0..depth).fold(Chain::End, |next, _| Chain::Link { next: next.into() });
        crate::application::nesting::on_large_stack(|| round_trip::<_, false>(&chain))
    };
    take(509).unwrap(); // the holder takes three levels
    assert!(take(510).unwrap_err().contains("nested too deeply"));
}
