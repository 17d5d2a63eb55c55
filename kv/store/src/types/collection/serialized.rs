//! Collections in Redis's RDB format. Writes the plain types, which every Redis reads, and reads
//! those of all its versions.

use std::rc::Rc;

use super::memory_of_large;
use crate::memory::collection::Collection;
use crate::memory::collection::builder::Builder;
use crate::memory::element::{Element, Kind};
use crate::protocol::arguments::take_argument;
use crate::protocol::scores;
use crate::types::decoder::{DecodeError, Decoded, Decoder};
use crate::types::packed::{self, PackedEntries, PackedEntry, Packing};
use crate::types::rdb::{put_length, put_string};

const LIST: u8 = 1;
const SET: u8 = 2;
pub const HASH: u8 = 4;
const SORTED_SET: u8 = 5;

/// How the elements of a type of RDB are laid out.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// A count, followed by that many elements.
    Plain,
    /// Like `Plain`, with scores as text.
    TextScores,
    Packed(Packing),
    /// A number of ziplists.
    Ziplists,
    /// A count, followed by that many quicklist nodes, each preceded by its container type.
    Nodes,
    /// The fields of a hash, or the id of a template with the fields, followed by the values.
    /// Packed values begin with a template id in either case.
    Template {
        is_shared: bool,
        is_packed: bool,
    },
}

// The container types of a quicklist node.
const ONE_MEMBER: u64 = 1;
const LISTPACK: u64 = 2;

// The encodings of the fields in a hash that has its own template.
const PACKED_FIELDS: u64 = 0;
const PLAIN_FIELDS: u64 = 1;

/// The types that level 9 reads.
const LEVEL_9_TYPES: [u8; 8] = [LIST, SET, HASH, SORTED_SET, 11, 16, 17, 18];

fn layout(form: u8, decoder: &Decoder) -> Option<(Kind, Layout)> {
    Some(match form {
        LIST => (Kind::List, Layout::Plain),
        SET => (Kind::Set, Layout::Plain),
        3 => (Kind::SortedSet, Layout::TextScores),
        HASH => (Kind::Hash, Layout::Plain),
        SORTED_SET => (Kind::SortedSet, Layout::Plain),
        9 => (Kind::Hash, Layout::Packed(Packing::Zipmap)),
        10 => (Kind::List, Layout::Packed(Packing::Ziplist)),
        11 => (Kind::Set, Layout::Packed(Packing::Integers)),
        12 => (Kind::SortedSet, Layout::Packed(Packing::Ziplist)),
        13 => (Kind::Hash, Layout::Packed(Packing::Ziplist)),
        14 => (Kind::List, Layout::Ziplists),
        16 => (Kind::Hash, Layout::Packed(Packing::Listpack)),
        17 => (Kind::SortedSet, Layout::Packed(Packing::Listpack)),
        18 => (Kind::List, Layout::Nodes),
        20 => (Kind::Set, Layout::Packed(Packing::Listpack)),
        29..=32 if decoder.has_templates() => (
            Kind::Hash,
            Layout::Template { is_shared: matches!(form, 30 | 32), is_packed: form < 31 },
        ),
        _ => return None,
    })
}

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

/// Decodes a value of the type with this number; `None` if that is no collection.
pub fn read(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<Collection>> {
    let (kind, layout) =
        layout(form, decoder).filter(|_| !decoder.is_level_9() || LEVEL_9_TYPES.contains(&form))?;
    let mut all = Builder::new(kind, key);
    let read = read_all(&mut all, layout, decoder);
    Some(
        read.and_then(|()| {
            Some(all.finish()).filter(|all| !all.is_empty()).ok_or(DecodeError::Empty)
        }),
    )
}

fn read_all(all: &mut Builder, layout: Layout, decoder: &mut Decoder) -> Decoded<()> {
    if let Layout::Packed(packing) = layout {
        return read_packed(all, packing, decoder);
    } else if let Layout::Template { is_shared, is_packed } = layout {
        let own = (!is_shared).then(|| read_fields(decoder)).transpose()?;
        return (if is_packed { read_packed_values } else { read_values })(all, own, decoder);
    }
    let mut buffers = [Vec::new(), Vec::new()];
    (0..decoder.number()?).try_for_each(|_| match layout {
        Layout::Ziplists => read_packed(all, Packing::Ziplist, decoder),
        Layout::Nodes => match decoder.number()? {
            ONE_MEMBER => read_element(all, layout, decoder, &mut buffers),
            LISTPACK => read_packed(all, Packing::Listpack, decoder),
            _ => Err(DecodeError::Invalid("a node of the list is of no known kind")),
        },
        _ => read_element(all, layout, decoder, &mut buffers),
    })
}

/// Returns the fields of a template, each prefixed with its length.
fn read_fields(decoder: &mut Decoder) -> Decoded<Rc<[u8]>> {
    let mut fields = Vec::new();
    match decoder.number()? {
        PACKED_FIELDS => packed::read(decoder, Packing::Listpack, |decoder, words| {
            Some(decoder.add_name(&mut fields, &words.word()?.text()))
        })?,
        PLAIN_FIELDS => fields = decoder.names()?,
        _ => return Err(DecodeError::Invalid("the fields of the hash are in no known form")),
    }
    Ok(fields.into())
}

fn read_values(all: &mut Builder, own: Option<Rc<[u8]>>, decoder: &mut Decoder) -> Decoded<()> {
    let fields = own.map_or_else(|| decoder.number().and_then(|id| decoder.template(id)), Ok)?;
    let mut rest = &fields[..];
    while let Some(member) = take_argument(&mut rest) {
        add(all, Element { member, value: &decoder.string()? }, decoder)?;
    }
    Ok(())
}

fn read_packed_values(
    all: &mut Builder,
    own: Option<Rc<[u8]>>,
    decoder: &mut Decoder,
) -> Decoded<()> {
    packed::read(decoder, Packing::Listpack, |decoder, words| {
        let id = words.number()? as u64;
        let fields = match own.clone().map_or_else(|| decoder.template(id), Ok) {
            Ok(fields) => fields,
            Err(flaw) => return Some(Err(flaw)),
        };
        let (mut rest, mut added) = (&fields[..], Ok(()));
        while let Some(member) = take_argument(&mut rest).filter(|_| added.is_ok()) {
            added = add(all, Element { member, value: &words.word()?.text() }, decoder);
        }
        (added.is_err() || words.is_empty()).then_some(added)
    })
}

#[inline]
fn read_element(
    all: &mut Builder,
    layout: Layout,
    decoder: &mut Decoder,
    [member, value]: &mut [Vec<u8>; 2],
) -> Decoded<()> {
    decoder.string_into(member)?;
    match all.kind {
        Kind::Hash => {
            decoder.string_into(value)?;
            add(all, Element { member, value }, decoder)
        }
        Kind::List | Kind::Set => add(all, Element::without_value(member), decoder),
        Kind::SortedSet if layout == Layout::TextScores => {
            add_scored(all, member, text_score(decoder)?, decoder)
        }
        Kind::SortedSet => add_scored(all, member, f64::from_le_bytes(decoder.take()?), decoder),
    }
}

fn text_score(decoder: &mut Decoder) -> Decoded<f64> {
    Ok(match decoder.take()? {
        [255] => f64::NEG_INFINITY,
        [254] => f64::INFINITY,
        [253] => f64::NAN,
        [length] => scores::parse(&decoder.bytes(length.into())?).unwrap_or(f64::NAN),
    })
}

fn read_packed(all: &mut Builder, packing: Packing, decoder: &mut Decoder) -> Decoded<()> {
    packed::read(decoder, packing, |decoder, words| add_packed(all, words, decoder))
}

fn add_packed(
    all: &mut Builder,
    words: &mut PackedEntries,
    decoder: &mut Decoder,
) -> Option<Decoded<()>> {
    let member = &*words.word()?.text();
    Some(match all.kind {
        Kind::Hash => add(all, Element { member, value: &words.word()?.text() }, decoder),
        Kind::List | Kind::Set => add(all, Element::without_value(member), decoder),
        Kind::SortedSet => match words.word()? {
            PackedEntry::Number(score) => add_scored(all, member, score as f64, decoder),
            PackedEntry::Text(score) => {
                add_scored(all, member, scores::parse(score).ok()?, decoder)
            }
        },
    })
}

fn add_scored(all: &mut Builder, member: &[u8], score: f64, decoder: &mut Decoder) -> Decoded<()> {
    if score.is_nan() {
        return Err(DecodeError::Invalid("a score is no number"));
    }
    add(all, Element { member, value: &(score + 0.0).to_le_bytes() }, decoder)
}

fn add(all: &mut Builder, element: Element, decoder: &mut Decoder) -> Decoded<()> {
    decoder.check(all.put(element).then_some(()), "it has a member twice")?;
    let (size, memory) = all
        .totals_if_large()
        .map_or((0, 0), |(len, size)| (size, memory_of_large(all.kind, len, all.key.len() + size)));
    decoder.check_growth(size, memory)
}
