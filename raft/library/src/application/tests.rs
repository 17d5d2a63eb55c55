//! Values arrive as they were sent or are refused, and those of 0.3.0 keep their bytes.

mod deploys;
mod invariants;
mod model;
mod new_fields;
mod snapshots;

use std::collections::HashMap;
use std::fmt::Debug;
use std::marker::PhantomData;

use messages::Level;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use self::model::{Rng, Value};
use super::codec::{self, Encoding};
use super::nesting::MAX_DECODED_DEPTH;
use super::{Application, digest, exact};

const SEEDS: u64 = 2_000;

struct Typed;

impl Application for Typed {
    type Command = Value;
    type Reply = Value;
    type Query = Value;
    type Answer = Value;
}

fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    codec::append(value, &mut bytes).map(|()| bytes)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    codec::read(bytes)
}

fn exactly(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    Encoding::Exact.write(value, &mut bytes).unwrap();
    bytes
}

fn values() -> impl Iterator<Item = Value> {
    (0..SEEDS).map(|seed| Rng(seed).value(4))
}

#[test]
fn every_value_of_the_data_model_arrives() {
    let mut exact = 0;
    for value in values() {
        let bytes = encode(&value).unwrap_or_else(|why| panic!("{value:?}: {why}"));
        exact += u64::from(codec::is_exact(&bytes));
        assert_eq!(decode(&exactly(&value)).as_ref(), Ok(&value));
        assert_eq!(decode(&bytes).as_ref(), Ok(&value));

        let (query, mut answer) =
            (codec::encode_query::<Typed>(value.clone()).unwrap(), Vec::new());
        codec::answer_query::<Typed, ()>(&query, &mut answer, Ok).unwrap();
        assert_eq!(decode(&answer), Ok(value));
    }
    assert!((SEEDS / 20..SEEDS / 2).contains(&exact), "{exact} needed the exact encoding");
}

#[test]
fn below_level_12_a_reply_keeps_its_old_bytes() {
    for value in values() {
        let old = rmp_serde::to_vec_named(&value).unwrap();
        let is_kept = rmp_serde::from_slice::<Value>(&old).is_ok_and(|it| it == value);
        assert!(!is_kept || encode(&value).as_ref() == Ok(&old), "{value:?}");
        let mut reply = Vec::new();
        codec::append_reply::<Typed>(&value, Level::ELEVENTH, &mut reply);
        let mark = if is_kept { &[] } else { servers::machine::typed::ALTERED };
        assert_eq!(reply, [mark, &old].concat());
    }
}

#[test]
fn what_serde_cannot_read_back_is_refused() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Either<A, B> {
        First(A),
        Second(B),
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Meters(u8);
    #[derive(Debug, Serialize, Deserialize)]
    struct Unread(#[serde(skip_deserializing)] u8, u8);
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Buffered {
        Wide { number: u128 },
    }

    #[track_caller]
    fn refused<T: Debug + Serialize + DeserializeOwned>(value: T) {
        assert!(encode(&value).is_err(), "{value:?}");
    }
    refused(Either::<f32, f64>::Second(0.1));
    refused(Either::<f32, f64>::Second(0.5));
    refused(Either::<u8, u64>::Second(5));
    refused(Either::<Vec<i64>, Vec<String>>::Second(Vec::new()));
    refused(Either::<HashMap<u8, u8>, HashMap<u8, String>>::Second(HashMap::new()));
    assert!(encode(&Either::<Vec<i64>, Vec<String>>::First(Vec::new())).is_ok());
    refused(Either::<i64, u64>::Second(5));
    refused(Either::<f64, u64>::Second(5));
    refused(Either::<char, String>::Second("x".into()));
    refused(Either::<String, bytes::Bytes>::Second("x".into()));
    refused(Either::<Vec<u8>, (u8, u8)>::Second((1, 2)));
    refused(Either::<Option<u8>, ()>::Second(()));
    refused(vec![Either::<u8, Meters>::Second(Meters(1))]);
    refused(Unread(1, 2));
    refused(Buffered::Wide { number: u128::MAX });
    assert!(encode(&Either::<u8, u64>::Second(500)).is_ok());
}

#[test]
fn the_exact_encoding_keeps_its_bytes() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Stored {
        Unit,
        Fields {
            a: (Option<Option<()>>, Option<()>, bool, bool),
            b: (u16, i16, f32, f64, bytes::Bytes),
        },
    }
    let fields = Stored::Fields {
        a: (Some(None), Some(()), false, true),
        b: (300, -2, 1.0, 2.0, "x".into()),
    };
    let bytes = b"\xc1\xff\x0b\x09\x04Unit\x0c\x09\x06Fields\x0c\x09\x01a\x0b\x02\x01\x02\x00\x03\x04\x0d\
        \x09\x01b\x0b\x05\xac\x02\x06\x01\x07\0\0\x80\x3f\x08\0\0\0\0\0\0\0\x40\x0a\x01x\x0d\x0d\x0d\x0d";
    let value = vec![Stored::Unit, fields];
    assert_eq!(exactly(&value), bytes);
    assert_eq!(decode(bytes), Ok(value));
}

#[test]
fn the_exact_encoding_allows_new_optional_and_reordered_fields() {
    #[derive(Serialize)]
    struct Old {
        a: u8,
        b: u8,
    }
    #[derive(Debug, PartialEq, Deserialize)]
    struct New {
        b: Option<u64>,
        #[serde(default)]
        c: u8,
        a: u8,
    }
    assert_eq!(decode(&exactly(&Old { a: 1, b: 2 })), Ok(New { b: Some(2), c: 0, a: 1 }));
}

#[test]
fn damaged_bytes_never_cause_a_panic() {
    for seed in 0..SEEDS {
        let mut draw = Rng(seed);
        let mut bytes = exactly(&draw.value(3)).split_off(2);
        let place = draw.below(bytes.len() as u64) as usize;
        assert!(exact::read(&bytes[..place], 99, PhantomData::<Value>).is_err());
        for bound in [14, 256] {
            bytes[place] = draw.below(bound) as u8;
            drop((
                exact::read(&bytes, 99, PhantomData::<Value>),
                exact::read(&bytes, 99, PhantomData::<IgnoredAny>),
            ));
        }
    }
    let deep =
        exact::read(&[2; 100_000], MAX_DECODED_DEPTH, PhantomData::<IgnoredAny>).unwrap_err();
    assert!(deep.to_string().contains("nested too deeply"), "{deep}");
}

#[test]
fn the_default_digest_is_that_of_0_3_0() {
    let sum = values().fold(0, |sum: u64, value| sum.wrapping_add(digest::of(&value).unwrap()));
    assert_eq!(sum, 1_615_663_872_589_034_717);
}
