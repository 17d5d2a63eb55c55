//! `LCS`: the longest common subsequence of two strings.

use crate::commands::row::Price::By;
use crate::commands::row::{Call, NINTH, PriceInput, Row, row};
use crate::keyspace::view::View;
use crate::protocol::categories::STRING;
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{READS, keys};
use crate::protocol::keys::Keys::Two;
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("lcs", -3, NINTH, &[STRING], keys(Two, READS), By(price), "K K")
        .reads(lcs),
];

/// Maximum product of the two lengths.
const MAX_CELLS: usize = 1 << 24;

fn price(input: PriceInput) -> usize {
    let cells = input.string_lengths().map(|length| length + 1).fold(1, usize::saturating_mul);
    // Cap the price, so that oversized inputs get the specific error from `lcs` instead of running
    // out of steps.
    (if input.view.store.is_metered() { cells.min(MAX_CELLS) } else { cells }) / 2
}

fn lcs(view: View, call: &mut Call) -> Result {
    let [Ok(one), Ok(other)] =
        call.arguments.shift_array().map(|key| view.string(key).map(Option::unwrap_or_default))
    else {
        return Err("ERR The specified keys must contain string values".into());
    };
    let (mut wants_length, mut wants_runs, mut with_lengths, mut shortest) =
        (false, false, false, 0);
    while let Some(option) = call.arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"LEN" => wants_length = true,
            b"IDX" => wants_runs = true,
            b"WITHMATCHLEN" => with_lengths = true,
            b"MINMATCHLEN" => shortest = integer(call.arguments.next().ok_or(SYNTAX_ERROR)?)?,
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    if wants_length && wants_runs {
        return Err("ERR If you want both the length and indexes, please just use IDX.".into());
    }
    if one.len().saturating_mul(other.len()) > MAX_CELLS {
        let text = "ERR strings too long for LCS: the product of their lengths exceeds 16777216";
        return Err(Error::over_limit(text));
    }
    // The memory charge must not change within a level, so it is still that of a table with one
    // `u16` per cell.
    view.check_scratch((one.len() + 1) * (other.len() + 1) * size_of::<u16>())?;
    let common = common_indexes(one, other);
    if wants_runs {
        put_runs(&common, shortest, with_lengths, call.reply);
    } else if wants_length {
        reply::count(call.reply, common.len());
    } else {
        let bytes: Vec<u8> = common.iter().rev().map(|[at, _]| one[*at]).collect();
        reply::bulk(call.reply, &bytes);
    }
    Ok(())
}

/// Returns a row of bits for each byte of `one`, with a bit for each byte of `other`. A bit is zero
/// where that byte of `other` makes the subsequence of the two prefixes longer. This is the
/// bit-parallel algorithm of Crochemore, Iliopoulos, Pinzon and Reid (2001).
fn compute_bit_rows(one: &[u8], other: &[u8], words: usize) -> Vec<u64> {
    // For each distinct byte of `one`, a bitmap of the positions at which it occurs in `other`.
    let (mut starts, mut matches) = ([None; 256], Vec::new());
    for byte in one {
        starts[usize::from(*byte)].get_or_insert_with(|| {
            matches.resize(matches.len() + words, 0_u64);
            matches.len() - words
        });
    }
    for (column, byte) in other.iter().enumerate() {
        if let Some(start) = starts[usize::from(*byte)] {
            matches[start + column / 64] |= 1 << (column % 64);
        }
    }
    let (mut rows, mut row) = (Vec::with_capacity(one.len() * words), vec![u64::MAX; words]);
    for start in one.iter().filter_map(|byte| starts[usize::from(*byte)]) {
        let mut carry = false;
        for (word, matching) in row.iter_mut().zip(&matches[start..]) {
            let sum;
            (sum, carry) = word.carrying_add(*word & matching, carry);
            *word = sum | (*word & !matching);
        }
        rows.extend_from_slice(&row);
    }
    rows
}

/// Returns where each byte of the subsequence is in both strings, the last byte first.
fn common_indexes(one: &[u8], other: &[u8]) -> Vec<[usize; 2]> {
    let words = other.len().div_ceil(64);
    let rows = compute_bit_rows(one, other, words);
    let lengthens =
        |row: usize, column: usize| rows[row * words + column / 64] >> (column % 64) & 1 == 0;
    let (mut row, mut column, mut places) = (one.len(), other.len(), Vec::new());
    while row > 0 && column > 0 {
        if one[row - 1] == other[column - 1] {
            (row, column) = (row - 1, column - 1);
            places.push([row, column]);
        } else if lengthens(row - 1, column - 1) {
            row -= 1;
        } else {
            column -= 1;
        }
    }
    places
}

/// Appends the parts of the subsequence that have no gap in either string.
fn put_runs(common: &[[usize; 2]], shortest: i64, with_lengths: bool, reply: &mut Vec<u8>) {
    let runs = common.chunk_by(|later, earlier| *later == earlier.map(|at| at + 1));
    let runs: Vec<_> = runs.filter(|run| run.len() as i64 >= shortest).collect();
    reply::map(reply, 2);
    reply::bulk(reply, b"matches");
    reply::array(reply, runs.len());
    for run in runs {
        reply::array(reply, 2 + usize::from(with_lengths));
        for last in run[0] {
            reply::array(reply, 2);
            reply::count(reply, last + 1 - run.len());
            reply::count(reply, last);
        }
        if with_lengths {
            reply::count(reply, run.len());
        }
    }
    reply::bulk(reply, b"len");
    reply::count(reply, common.len());
}
