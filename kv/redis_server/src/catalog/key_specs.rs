//! Key specifications, by which clients find the keys in a request.

use store::commands::Keys;
use store::reply;
use store::rows::{KeyFlags, KeyUses, READS};

use super::rows::CommandInfo;

/// A key specification: the positions of some of a command's keys, and how it uses them.
pub struct KeySpec {
    positions: KeyPositions,
    pub usage: KeyFlags,
}

/// The positions of keys in a request. The command's name is word 0.
#[derive(Clone, Copy)]
enum KeyPositions {
    /// Every `step`th word from `first` to `last`, which counts from the end if it is negative.
    Range { first: i64, last: i64, step: i64 },
    /// The word at this index is the number of keys, and the keys follow it.
    Counted(i64),
    /// Word 1 is the number of keys, and key-value pairs follow it.
    CountedPairs,
    /// The key follows this keyword, which is searched for from the given index on.
    AfterKeyword(&'static str, i64),
    /// The first half of the words after `STREAMS`, which is searched for from this index on.
    Streams(i64),
    /// The positions cannot be described, so clients must use `COMMAND GETKEYS`.
    Unknown,
}

use KeyPositions::{AfterKeyword, Counted, CountedPairs, Range, Streams, Unknown};

const LAST_WORD: i64 = -1;

/// Returns the positions of the keys that do not belong to an optional keyword.
fn positional_keys(row: &CommandInfo) -> Vec<KeyPositions> {
    // The index of the first word after the command's name.
    let at = row.name.split('|').count() as i64;
    let range = |first, last| Range { first, last, step: 1 };
    match row.keys.places {
        Keys::None | Keys::Unnamed => vec![],
        Keys::First | Keys::Sort | Keys::Radius => vec![range(at, at)],
        Keys::Two => vec![range(at, at + 1)],
        Keys::Rest => vec![range(at + 1, LAST_WORD)],
        Keys::All => vec![range(at, LAST_WORD)],
        Keys::Pairs => vec![Range { first: at, last: LAST_WORD, step: 2 }],
        Keys::AllButLast => vec![range(at, LAST_WORD - 1)],
        Keys::CountedPairs => vec![CountedPairs],
        Keys::Streams => vec![Streams(i64::from(-row.arity) - 3)],
        Keys::Counted => vec![Counted(at)],
        Keys::FirstAndCounted => vec![range(at, at), Counted(at + 1)],
        Keys::Declared => vec![Counted(at + 1)],
    }
}

/// Returns a command's key specifications.
pub fn of(row: &CommandInfo) -> Vec<KeySpec> {
    let KeyUses { places: keys, first: of_first, others: of_others, .. } = row.keys;
    let mut places = positional_keys(row);
    if let [Range { first, last, step }] = places[..]
        && first != last
        && of_first != of_others
    {
        places = vec![Range { first, last: first, step }, Range { first: first + 1, last, step }];
    }
    let targets =
        |from| ["STORE", "STOREDIST"].map(|option| (AfterKeyword(option, from), of_others));
    let optional: &[(KeyPositions, KeyFlags)] = match keys {
        // Options begin after the mandatory arguments.
        Keys::Radius => &targets(row.arity.abs().into()),
        Keys::Sort if row.is_write => &[(Unknown, READS), (Unknown, of_others)],
        Keys::Sort => &[(Unknown, READS)],
        _ => &[],
    };
    let all = places.into_iter().zip([of_first, of_others]).chain(optional.iter().copied());
    all.map(|(positions, usage)| KeySpec { positions, usage }).collect()
}

/// Returns the first index, the last index and the step of the keys at fixed positions.
pub fn fixed_range(specs: &[KeySpec]) -> [i64; 3] {
    let ranges = specs.iter().filter_map(|spec| match spec.positions {
        Range { first, last, step } => Some([first, last, step]),
        _ => None,
    });
    ranges.reduce(|[first, _, step], [_, last, _]| [first, last, step]).unwrap_or_default()
}

impl KeySpec {
    pub fn is_movable(&self) -> bool {
        !matches!(self.positions, Range { .. })
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        reply::map(out, 3);
        reply::bulk(out, b"flags");
        put_words(self.usage, out);
        reply::bulk(out, b"begin_search");
        match self.positions {
            Range { first: at, .. } | Counted(at) => put_search("index", &[("index", at)], out),
            CountedPairs => put_search("index", &[("index", 1)], out),
            AfterKeyword(option, from) => put_keyword(option, from, out),
            Streams(from) => put_keyword("STREAMS", from, out),
            Unknown => put_search("unknown", &[], out),
        }
        reply::bulk(out, b"find_keys");
        let range = |last, step| [("lastkey", last), ("keystep", step), ("limit", 0)];
        let counted = |step| [("keynumidx", 0), ("firstkey", 1), ("keystep", step)];
        match self.positions {
            Range { last: last @ ..0, step, .. } => put_search("range", &range(last, step), out),
            Streams(_) => {
                put_search("range", &[("lastkey", LAST_WORD), ("keystep", 1), ("limit", 2)], out)
            }
            Range { first, last, step } => put_search("range", &range(last - first, step), out),
            AfterKeyword(..) => put_search("range", &range(0, 1), out),
            Counted(_) => put_search("keynum", &counted(1), out),
            CountedPairs => put_search("keynum", &counted(2), out),
            Unknown => put_search("unknown", &[], out),
        }
    }
}

fn put_keyword(option: &str, from: i64, out: &mut Vec<u8>) {
    begin_search("keyword", 2, out);
    ["keyword", option, "startfrom"].iter().for_each(|word| reply::bulk(out, word.as_bytes()));
    reply::integer(out, from);
}

fn begin_search(kind: &str, fields: usize, out: &mut Vec<u8>) {
    reply::map(out, 2);
    ["type", kind, "spec"].iter().for_each(|word| reply::bulk(out, word.as_bytes()));
    reply::map(out, fields);
}

fn put_search(kind: &str, fields: &[(&str, i64)], out: &mut Vec<u8>) {
    begin_search(kind, fields.len(), out);
    for (name, number) in fields {
        reply::bulk(out, name.as_bytes());
        reply::integer(out, *number);
    }
}

pub fn put_words(words: impl IntoIterator<Item: AsRef<str>>, out: &mut Vec<u8>) {
    let words = Vec::from_iter(words);
    reply::set(out, words.len());
    words.iter().for_each(|word| reply::status(out, word.as_ref()));
}
