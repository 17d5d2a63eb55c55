//! `SCAN` and `RANDOMKEY`. They go through keys in the order of their cursors, which depend only on
//! the key and the replicated seed of the hash. So every node can go on from a cursor. Also
//! the scans of collections.

use messages::Level;

use super::arguments::Arguments;
use super::collection::{Element, Kind};
use super::command::{Command, Handled, Keys, fallible, integer, read, since};
use super::pair::{self, Pair};
use super::reply::{self, SYNTAX_ERROR};
use super::view::View;
use super::{MAX_REPLY, glob, is_due, scores, work};

pub const COMMANDS: &[Command] = &since(
    Level::EIGHTH,
    [
        read("scan", -2, Keys::Unnamed, fallible!(scan)),
        read("randomkey", 1, Keys::Unnamed, randomkey),
    ],
);

/// Bits of a key's rank that its cursor lacks, since clients in JavaScript hold it in a double.
pub const DROPPED_BITS: u32 = 16;

const DEFAULT_COUNT: usize = 10;

/// Maximum number of keys that one `SCAN` visits, so that it holds up nobody.
const MAX_COUNT: i64 = 1000;

/// Number of neighbours among which `RANDOMKEY` chooses. The first alone would favour keys behind
/// wide gaps.
const NEIGHBOURS: usize = 16;

/// Iterates over the pairs from a cursor on, expired ones too, each with its cursor.
fn pairs_from(view: View<'_>, first: u64) -> impl Iterator<Item = (u64, &Pair)> {
    let rank = first << DROPPED_BITS;
    view.database().pairs.buckets_from(rank).flat_map(move |bucket| {
        let ranked = bucket.map(|pair| (view.store.hasher.hash(pair.key()).reverse_bits(), pair));
        let mut ranked: Vec<_> = ranked.filter(|(own, _)| *own >= rank).collect();
        ranked.sort_unstable_by_key(|(rank, pair)| (*rank, pair.key()));
        ranked.into_iter().map(|(rank, pair)| (rank >> DROPPED_BITS, pair))
    })
}

/// Parses a cursor. Like Redis, takes an empty one, and one that a client has made negative.
fn cursor(argument: &[u8]) -> Handled<u64> {
    let text = String::from_utf8_lossy(argument);
    let negative = || Some(text.strip_prefix('-')?.parse::<u64>().ok()?.wrapping_neg());
    if text.is_empty() {
        Ok(0)
    } else {
        text.parse().ok().or_else(negative).ok_or("ERR invalid cursor")
    }
}

/// The options of a scan.
struct Scan<'a> {
    count: usize,
    pattern: Option<&'a [u8]>,
    type_name: Option<&'a [u8]>,
}

impl<'a> Scan<'a> {
    fn parse(arguments: &mut Arguments<'a>, of_keys: bool) -> Handled<Scan<'a>> {
        let (mut count, mut pattern, mut type_name) = (DEFAULT_COUNT, None, None);
        while let Some(option) = arguments.next() {
            let value = arguments.next().ok_or(SYNTAX_ERROR)?;
            match &option.to_ascii_uppercase()[..] {
                b"COUNT" if integer(value)? > 0 => count = integer(value)?.min(MAX_COUNT) as usize,
                b"MATCH" => pattern = Some(value).filter(|pattern| pattern != b"*"),
                b"TYPE" if of_keys => type_name = Some(value),
                _ => return Err(SYNTAX_ERROR),
            }
        }
        Ok(Scan { count, pattern, type_name })
    }

    fn matches(&self, name: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, name))
    }

    /// Begins the reply with the next cursor, and returns the items before that.
    fn page<T: Copy>(
        &self,
        items: impl Iterator<Item = (u64, T)>,
        size: fn(T) -> usize,
        reply: &mut Vec<u8>,
    ) -> Vec<T> {
        let (mut page, mut bytes, mut last, mut next) = (Vec::new(), 0, None, 0);
        for (cursor, item) in items {
            // Items that share a cursor must come in the same reply.
            if last.replace(cursor) != Some(cursor)
                && (page.len() >= self.count || bytes > MAX_REPLY / 2)
            {
                next = cursor;
                break;
            }
            bytes += size(item);
            page.push(item);
        }
        reply::array(reply, 2);
        reply::bulk(reply, next.to_string().as_bytes());
        page
    }
}

fn scan(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (first, scan) = (cursor(arguments.shift())?, Scan::parse(arguments, true)?);
    let mut pairs = scan.page(pairs_from(view, first), |pair| pair.key().len(), reply);
    pairs.retain(|pair| {
        !is_due(pair, view.now)
            && scan.matches(pair.key())
            && scan
                .type_name
                .is_none_or(|name| name.eq_ignore_ascii_case(pair.type_name().as_bytes()))
    });
    reply::array(reply, pairs.len());
    pairs.iter().for_each(|pair| reply::bulk(reply, pair.key()));
    Ok(())
}

/// `HSCAN`, `SSCAN` and `ZSCAN`.
pub fn scan_elements(
    view: View,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    kind: Kind,
) -> Handled {
    let (key, first) = (arguments.shift(), cursor(arguments.shift())?);
    let all = view.collection(key, kind)?;
    if all.is_empty() {
        *arguments = Arguments::none(); // Redis does not check them then
    }
    let scan = Scan::parse(arguments, false)?;
    let mut elements = scan.page(all.scan(first), Element::size, reply);
    let pattern = scan.pattern.map_or(0, <[u8]>::len);
    view.afford(elements.iter().map(|each| 1 + each.member.len() * pattern / work::BYTES).sum())?;
    elements.retain(|element| scan.matches(element.member));
    reply::array(reply, elements.len() * if kind == Kind::Set { 1 } else { 2 });
    for element in elements {
        reply::bulk(reply, element.member);
        match kind {
            Kind::Hash => reply::bulk(reply, element.value),
            Kind::SortedSet => reply::bulk(
                reply,
                scores::print_scanned(element.score(), all.is_large()).as_bytes(),
            ),
            Kind::List | Kind::Set => {}
        }
    }
    Ok(())
}

fn randomkey(view: View, _: &mut Arguments, reply: &mut Vec<u8>) {
    let drawn = if view.store.level >= Level::NINTH {
        view.draw()
    } else {
        view.store.hasher.hash(&pair::fold(view.now.time.0, view.store.revision).to_le_bytes())
    };
    let first = drawn >> DROPPED_BITS;
    let before = pairs_from(view, 0).take_while(|(cursor, _)| *cursor < first);
    let all = pairs_from(view, first).chain(before).filter(|(_, pair)| !is_due(pair, view.now));
    let keys: Vec<&[u8]> = all.take(NEIGHBOURS).map(|(_, pair)| pair.key()).collect();
    let chosen = usize::from(drawn as u16).checked_rem(keys.len());
    reply::optional_bulk(reply, chosen.map(|chosen| keys[chosen]));
}
