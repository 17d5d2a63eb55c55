//! Collections in the payload of `DUMP`. Writes the plain types of RDB, which every Redis reads,
//! and reads all that Redis 7.4 writes of them.

use crate::memory::collection::Collection;
use crate::memory::element::{Element, Kind};
use crate::protocol::limits::MAX_VALUE;
use crate::protocol::scores;
use crate::types::forms::Type;
use crate::types::listpack::{self, take_entry, take_integer};
use crate::types::rdb::{put_length, put_string, take, take_length, take_string};

const LIST: u8 = 1;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
const INTEGER_SET: u8 = 11;
const PACKED_HASH: u8 = 16;
const PACKED_SORTED_SET: u8 = 17;
const LIST_OF_NODES: u8 = 18;
const PACKED_SET: u8 = 20;

// What a node of a list holds.
const ONE_MEMBER: usize = 1;
const LISTPACK: usize = 2;

pub fn put(collection: &Collection, payload: &mut Vec<u8>) {
    payload.push(match collection.kind() {
        Kind::Hash => HASH,
        Kind::List => LIST,
        Kind::Set => SET,
        Kind::SortedSet => SORTED_SET,
    });
    put_length(collection.len(), payload);
    for Element { member, value } in collection.iter() {
        put_string(member, payload);
        match collection.kind() {
            Kind::Hash => put_string(value, payload),
            Kind::SortedSet => payload.extend(value),
            Kind::List | Kind::Set => {}
        }
    }
}

/// A collection that is being decoded.
struct Reading {
    all: Collection,
    /// The memory above which decoding stops, in bytes.
    room: usize,
}

/// Decodes a type and its value; `None` if they are invalid, or larger than `DUMP` would write.
/// Returns only a part if that takes more than `room` bytes.
pub fn read(key: &[u8], mut payload: &[u8], room: usize) -> Option<Collection> {
    let rest = &mut payload;
    let [form] = take(rest)?;
    let kind = match form {
        HASH | PACKED_HASH => Kind::Hash,
        LIST | LIST_OF_NODES => Kind::List,
        SET | INTEGER_SET | PACKED_SET => Kind::Set,
        SORTED_SET | PACKED_SORTED_SET => Kind::SortedSet,
        _ => return None,
    };
    let mut all = Reading { all: Collection::new(kind, key), room };
    let is_whole = read_all(&mut all, form, rest).is_some() && !all.all.is_empty();
    (is_whole || all.all.memory() > room).then_some(all.all)
}

fn read_all(all: &mut Reading, form: u8, rest: &mut &[u8]) -> Option<()> {
    match form {
        INTEGER_SET => string(all, rest).and_then(|string| read_integers(all, &string)),
        PACKED_HASH | PACKED_SET | PACKED_SORTED_SET => {
            string(all, rest).and_then(|it| read_listpack(all, &it))
        }
        _ => (0..take_length(rest)?).try_for_each(|_| read_item(all, form, rest)),
    }
}

/// Takes a string. One for which there is no room becomes the last element, and ends the decoding.
fn string(all: &mut Reading, rest: &mut &[u8]) -> Option<Vec<u8>> {
    let string = take_string(rest, all.room)?;
    if string.len() > all.room {
        all.all.put(Element::bare(&string));
        return None;
    }
    Some(string)
}

fn read_item(all: &mut Reading, form: u8, rest: &mut &[u8]) -> Option<()> {
    let content = if form == LIST_OF_NODES { take_length(rest)? } else { ONE_MEMBER };
    let first = string(all, rest)?;
    match (form, content) {
        (HASH, _) => string(all, rest).and_then(|value| add(all, &first, &value)),
        (SORTED_SET, _) => add(all, &first, &take::<8>(rest)?),
        (_, ONE_MEMBER) => add(all, &first, &[]),
        (_, LISTPACK) => read_listpack(all, &first),
        _ => None,
    }
}

fn add(Reading { all, room }: &mut Reading, member: &[u8], value: &[u8]) -> Option<()> {
    let element = Element { member, value };
    let is_new = match all.kind() {
        Kind::SortedSet => !element.score().is_nan() && all.put_scored(member, element.score()),
        Kind::Hash | Kind::List | Kind::Set => all.put(element),
    };
    (is_new && all.size() <= MAX_VALUE && all.memory() <= *room).then_some(())
}

fn read_integers(all: &mut Reading, mut rest: &[u8]) -> Option<()> {
    let [width @ (2 | 4 | 8), 0, 0, 0] = take(&mut rest)? else { return None };
    for _ in 0..u32::from_le_bytes(take(&mut rest)?) {
        add(all, &take_integer(&mut rest, width.into())?, &[])?;
    }
    rest.is_empty().then_some(())
}

fn read_listpack(all: &mut Reading, listpack: &[u8]) -> Option<()> {
    let rest = &mut listpack::entries(listpack)?;
    while !rest.is_empty() {
        let member = take_entry(rest)?;
        match all.all.kind() {
            Kind::Hash => add(all, &member, &take_entry(rest)?),
            Kind::SortedSet => {
                add(all, &member, &scores::parse(&take_entry(rest)?).ok()?.to_le_bytes())
            }
            Kind::List | Kind::Set => add(all, &member, &[]),
        }?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 5_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn garbage_is_refused_or_a_collection_that_can_be_dumped(form in 1..20_u8, mut rest: Vec<u8>) {
            rest.truncate(rest.len() % 12);
            let size = rest.len() as u8 + 7;
            let listpack = [&[size, size, 0, 0, 0, 0, 0][..], &rest, &[0xff]].concat();
            for value in [&rest, &listpack].map(|body| [&[][..], &[1], &[1, 2]].map(|start| [&[form], start, body].concat())).as_flattened() {
                if let Some(all) = read(b"key", value, usize::MAX) {
                    let mut again = Vec::new();
                    put(&all, &mut again);
                    prop_assert!(read(b"key", &again, usize::MAX).unwrap().iter().eq(all.iter()));
                }
            }
        }
    }
}
