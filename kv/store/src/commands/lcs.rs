//! `LCS`: the longest common subsequence of two strings.

use crate::commands::row::Price::By;
use crate::commands::row::{Bill, Call, NINTH, Row, row};
use crate::keyspace::view::View;
use crate::protocol::categories::STRING;
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{READS, keys};
use crate::protocol::keys::Keys::Two;
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("lcs", -3, NINTH, &[STRING], keys(Two, READS), By(price), "K K")
        .reads(lcs),
];

/// Maximum product of the two lengths.
const MAX_CELLS: usize = 1 << 24;

fn price(bill: Bill) -> usize {
    let cells = bill.lengths().map(|length| length + 1).fold(1, usize::saturating_mul);
    // More cells are refused, with an error that says why.
    (if bill.view.store.is_metered() { cells.min(MAX_CELLS) } else { cells }) / 2
}

fn lcs(view: View, call: &mut Call) -> Result {
    let [Ok(one), Ok(other)] =
        call.arguments.several().map(|key| view.string(key).map(Option::unwrap_or_default))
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
    view.check_scratch((one.len() + 1) * (other.len() + 1) * size_of::<u16>())?;
    let common = common_places(one, other);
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

/// Returns where each byte of the subsequence is in both strings, the last byte first.
fn common_places(one: &[u8], other: &[u8]) -> Vec<[usize; 2]> {
    // For each pair of prefixes, the length of their subsequence.
    let cell = |row: usize, column: usize| row * (other.len() + 1) + column;
    let mut lengths = vec![0_u16; cell(one.len() + 1, 0)];
    for (row, left) in one.iter().enumerate() {
        for (column, right) in other.iter().enumerate() {
            let with_both = lengths[cell(row, column)] + u16::from(left == right);
            let with_one = lengths[cell(row, column + 1)].max(lengths[cell(row + 1, column)]);
            lengths[cell(row + 1, column + 1)] = with_both.max(with_one);
        }
    }
    let (mut row, mut column, mut places) = (one.len(), other.len(), Vec::new());
    while row > 0 && column > 0 {
        if one[row - 1] == other[column - 1] {
            (row, column) = (row - 1, column - 1);
            places.push([row, column]);
        } else if lengths[cell(row - 1, column)] > lengths[cell(row, column - 1)] {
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
