//! `SCAN`, `RANDOMKEY`, and the scans of collections. Keys are visited in cursor order. A key's
//! cursor depends only on the key and the replicated hash seed, so a scan can continue on any node.

use crate::commands::keys::price_of_match;
use crate::commands::row::Price::By;
use crate::commands::row::{Call, NINTH, PriceInput, Row, TENTH, THIRTEENTH, row};
use crate::keyspace::field_expiry::LiveElements;
use crate::keyspace::pair::Pair;
use crate::keyspace::store::WRITTEN_BYTES_PER_STEP;
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::memory::element::{Element, Kind};
use crate::memory::hasher::DROPPED_BITS;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::KEYSPACE;
use crate::protocol::error::Result;
use crate::protocol::key_uses::ANY_KEY;
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("scan", -2, NINTH, &[KEYSPACE], ANY_KEY, By(price_of_scan), "0")
        .reads(scan),
    row("randomkey", 1, NINTH, &[KEYSPACE], ANY_KEY, By(price_of_randomkey), "")
        .reads(randomkey),
];

const DEFAULT_COUNT: usize = 10;

/// The maximum number of keys that one `SCAN` visits, so that it does not delay other clients.
const MAX_COUNT: i64 = 1000;

/// The number of consecutive keys from which `RANDOMKEY` chooses. Always taking the first would
/// favour keys that follow large gaps in the hash space.
const RANDOMKEY_CANDIDATES: usize = 16;

/// Replaces each pair's rank with its cursor, and charges for hashing its key.
fn with_cursors<'a>(
    view: View<'a>,
    ranked: impl Iterator<Item = (u64, &'a Pair)>,
) -> impl Iterator<Item = (u64, &'a Pair)> {
    view.charge_if_strict(|| view.database().bucket_hash_steps());
    ranked.map(move |(rank, pair)| {
        view.charge(work_costs::STEPS_PER_UNIT + pair.key().len() / WRITTEN_BYTES_PER_STEP);
        (rank >> DROPPED_BITS, pair)
    })
}

/// Parses a cursor. Like Redis, accepts an empty cursor, and a negative one from a client that
/// treats cursors as signed.
fn parse_cursor(argument: &[u8]) -> Result<u64> {
    let text = String::from_utf8_lossy(argument);
    let negative = || Some(text.strip_prefix('-')?.parse::<u64>().ok()?.wrapping_neg());
    if text.is_empty() {
        Ok(0)
    } else {
        Ok(text.parse().ok().or_else(negative).ok_or("ERR invalid cursor")?)
    }
}

/// The options of a scan.
struct ScanOptions<'a> {
    count: usize,
    pattern: Option<&'a [u8]>,
    type_name: Option<&'a [u8]>,
    has_values: bool,
}

impl<'a> ScanOptions<'a> {
    /// `kind` is that of the collection, or `None` for keys.
    fn parse(
        view: View,
        arguments: &mut Arguments<'a>,
        kind: Option<Kind>,
    ) -> Result<ScanOptions<'a>> {
        let mut has_values = kind != Some(Kind::Set);
        let (mut count, mut pattern, mut type_name) = (DEFAULT_COUNT, None, None);
        while let Some(option) = arguments.next() {
            if view.store.state.level >= TENTH && option.eq_ignore_ascii_case(b"NOVALUES") {
                if kind != Some(Kind::Hash) {
                    return Err("ERR NOVALUES option can only be used in HSCAN".into());
                }
                has_values = false;
                continue;
            }
            if view.store.state.level >= THIRTEENTH && option.eq_ignore_ascii_case(b"NOSCORES") {
                if kind != Some(Kind::SortedSet) {
                    return Err("ERR NOSCORES option can only be used in ZSCAN".into());
                }
                has_values = false;
                continue;
            }
            let value = arguments.next().ok_or(SYNTAX_ERROR)?;
            match &option.to_ascii_uppercase()[..] {
                b"COUNT" if integer(value)? > 0 => count = integer(value)?.min(MAX_COUNT) as usize,
                b"MATCH" => pattern = Some(value).filter(|pattern| pattern != b"*"),
                b"TYPE" if kind.is_none() => type_name = Some(value),
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        Ok(ScanOptions { count, pattern, type_name, has_values })
    }

    /// Keeps the items whose names match.
    fn filter<T>(&self, view: View, items: Vec<T>, name: fn(&T) -> &[u8]) -> Result<Vec<T>> {
        let Some(pattern) = self.pattern else { return Ok(items) };
        let matching = |item| Ok(view.matches(pattern, name(&item))?.then_some(item));
        items.into_iter().map(matching).filter_map(Result::transpose).collect()
    }

    /// Collects one page of items, and starts the reply with the cursor of the next page.
    fn page<T: Copy>(
        &self,
        view: View,
        items: impl Iterator<Item = (u64, T)>,
        size: fn(T) -> usize,
        reply: &mut Vec<u8>,
    ) -> Vec<T> {
        let (mut page, mut bytes, mut last, mut next) = (Vec::new(), 0, None, 0);
        for (cursor, item) in items {
            // Items that share a cursor must come in the same reply.
            if last.replace(cursor) != Some(cursor)
                && (page.len() >= self.count || bytes > view.store.state.limits.reply / 2)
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

fn price_of_scan(PriceInput { view, arguments, .. }: PriceInput) -> usize {
    let count = arguments.clone().skip(1).filter_map(reply::parse_decimal).max().unwrap_or(0);
    let visited = view.database().pairs.len().min(100 + count.clamp(0, MAX_COUNT) as usize);
    visited * (8 + price_of_match(&arguments))
}

fn scan(view: View, call: &mut Call) -> Result {
    let (first, scan) =
        (parse_cursor(call.shift())?, ScanOptions::parse(view, &mut call.arguments, None)?);
    let pairs = with_cursors(view, view.pairs_from(first << DROPPED_BITS));
    let pairs = scan.page(view, pairs, |pair| pair.key().len(), call.reply);
    let mut pairs = scan.filter(view, pairs, |pair| pair.key())?;
    pairs.retain(|pair| {
        !pair.is_expired(view.now)
            && scan
                .type_name
                .is_none_or(|name| name.eq_ignore_ascii_case(pair.value().name().as_bytes()))
    });
    reply::array(call.reply, pairs.len());
    pairs.iter().for_each(|pair| reply::bulk(call.reply, pair.key()));
    Ok(())
}

/// `HSCAN`, `SSCAN` and `ZSCAN`.
pub fn scan_elements(view: View, call: &mut Call, kind: Kind) -> Result {
    let (key, first) = (call.shift(), parse_cursor(call.shift())?);
    let present @ LiveElements { all, .. } = view.live_elements(key, kind)?;
    if all.is_empty() {
        call.arguments = Arguments::none(); // Redis ignores the options for a missing key
    }
    let scan = ScanOptions::parse(view, &mut call.arguments, Some(kind))?;
    let elements = scan.page(view, all.scan(first), Element::size, call.reply);
    let pattern = scan.pattern.map_or(0, <[u8]>::len);
    if !view.store.is_metered() {
        view.try_spend(
            elements
                .iter()
                .map(|each| 1 + each.member.len() * pattern / work_costs::BYTES_PER_UNIT)
                .sum(),
        )?;
    }
    view.charge(
        elements
            .iter()
            .map(|each| work_costs::STEPS_PER_UNIT + each.member.len() / WRITTEN_BYTES_PER_STEP)
            .sum(),
    );
    let mut elements = scan.filter(view, elements, |element| element.member)?;
    elements.retain(|element| !present.has_expired(element.member));
    reply::array(call.reply, elements.len() * if scan.has_values { 2 } else { 1 });
    for element in elements {
        reply::bulk(call.reply, element.member);
        match kind {
            Kind::Hash if scan.has_values => reply::bulk(call.reply, element.value),
            Kind::SortedSet if scan.has_values => {
                view.charge_if_strict(|| scripting::price_of_printing(element.score()));
                let score =
                    scores::print_scanned(view.store.state.level, element.score(), all.is_large());
                reply::bulk(call.reply, score.as_bytes());
            }
            Kind::Hash | Kind::List | Kind::Set | Kind::SortedSet => {}
        }
    }
    Ok(())
}

fn price_of_randomkey(input: PriceInput) -> usize {
    input.view.database().pairs.len().min(100) * 8
}

fn randomkey(view: View, call: &mut Call) -> Result {
    let drawn = view.random_u64();
    let all = with_cursors(view, view.pairs_wrapping_from(drawn >> DROPPED_BITS << DROPPED_BITS));
    let all = all.filter(|(_, pair)| !pair.is_expired(view.now));
    let keys: Vec<&[u8]> = all.take(RANDOMKEY_CANDIDATES).map(|(_, pair)| pair.key()).collect();
    let chosen = usize::from(drawn as u16).checked_rem(keys.len());
    reply::optional_bulk(call.reply, chosen.map(|chosen| keys[chosen]));
    Ok(())
}
