//! Snapshots restore the state that was taken, or fail. Large ones need little memory.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use messages::Level;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::model::{Draw, Value};
use crate::application::snapshot::LARGE;
use crate::application::{Host, InMemory};
use crate::{Application, At, MemoryMachine, StateMachine};

trait State: Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static {}
impl<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static> State for T {}

/// Its query says whether it holds its setting, the state that it must be restored to.
#[derive(Clone, Serialize, Deserialize)]
#[serde(bound = "T: State")]
struct Holder<T> {
    held: Option<(T,)>,
    #[serde(skip)]
    expected: Option<(T,)>,
}

impl<T: State> Application for Holder<T> {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = bool;
}

impl<T: State> MemoryMachine for Holder<T> {
    fn apply(&mut self, _: At, (): ()) {}

    fn query(&self, (): ()) -> bool {
        self.held.is_some() && self.held == self.expected
    }

    fn on_restored(&mut self, initial: &Self) {
        self.expected.clone_from(&initial.expected);
    }
}

fn machine<T: State>(
    held: Option<&T>,
    expected: Option<&T>,
    level: Level,
) -> impl StateMachine + use<T> {
    let [held, expected] = [held, expected].map(|it| it.cloned().map(|it| (it,)));
    let mut machine = InMemory::new(Holder { held, expected }, Host::node());
    machine.raise_level(level);
    machine
}

/// Takes a snapshot and restores it. Returns the most memory that this thread took for the first.
fn survives<T: State>(state: &T, level: Level) -> Result<usize, String> {
    let mut taken = machine(Some(state), None, level);
    let mut chunks = taken.snapshot();
    let peak = allocation_counter::measure(|| while chunks.next().is_some() {}).bytes_max;
    chunks.take_read_error().map_or(Ok(()), |error| Err(error.to_string()))?;
    let (mut chunks, mut restored) = (taken.snapshot(), machine(None, Some(state), level));
    std::iter::from_fn(|| chunks.next()).for_each(|chunk| restored.restore(&chunk).unwrap());
    let mut answer = Vec::new();
    restored.query(&[0xc0], &mut answer);
    assert_eq!(answer, [0xc3], "another state was restored");
    Ok(peak as usize)
}

fn blob(size: usize) -> Bytes {
    vec![7; size].into()
}

/// Returns a state just above the size from which it is streamed, with one value of another type.
fn large<T>(odd: T, place: usize) -> Vec<(Bytes, Option<(T,)>)> {
    let (blob, mut odd) = (blob(LARGE / 100), Some((odd,)));
    (0..101).map(|index| (blob.clone(), odd.take_if(|_| index == place))).collect()
}

#[test]
fn every_value_of_the_data_model_survives() {
    let values: Vec<Value> = (0..300).map(|seed| Draw(seed).value(4)).collect();
    for value in &values {
        survives(value, Level::TWELFTH).unwrap();
    }
    assert!(survives(&(values, blob(LARGE)), Level::TWELFTH).unwrap() < LARGE / 3);
}

#[test]
fn a_large_state_is_not_copied() {
    let level = Level::TWELFTH;
    let map = BTreeMap::from_iter((0..20).map(|key| (key, blob(LARGE / 19))));
    for peak in [
        survives(&large(Some(None::<u8>), 37), level),
        survives(&large(5, 0), Level::ELEVENTH),
        survives(&vec![map], level),
        survives(&"é".repeat(LARGE / 2 + 1), level),
    ] {
        assert!(peak.as_ref().is_ok_and(|peak| *peak < LARGE / 3), "{peak:?}");
    }
}

#[test]
fn a_state_that_would_change_fails_wherever_the_value_is() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Amount {
        Single(f32),
        Double(f64),
    }
    for place in [0, 15, 100] {
        let why = survives(&large(Amount::Double(0.1), place), Level::TWELFTH).unwrap_err();
        assert!(why.contains("another value"), "{why}");
    }
    let some_none = Some(None::<u8>);
    for failed in
        [survives(&some_none, Level::ELEVENTH), survives(&large(some_none, 9), Level::ELEVENTH)]
    {
        assert!(failed.as_ref().is_err_and(|why| why.contains("raft upgrade")), "{failed:?}");
    }
}

#[test]
fn a_large_state_that_accepts_no_share_of_itself_survives() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(from = "(usize, Vec<Bytes>)")]
    struct Counted(usize, Vec<Bytes>);

    impl From<(usize, Vec<Bytes>)> for Counted {
        fn from((count, items): (usize, Vec<Bytes>)) -> Counted {
            assert_eq!(count, items.len());
            Counted(count, items)
        }
    }
    survives(&Counted(20, vec![blob(LARGE / 19); 20]), Level::TWELFTH).unwrap();
}
