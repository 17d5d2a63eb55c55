//! HyperLogLog: estimates of the number of different members. Hash, format and estimator are those
//! that Redis uses, so the strings can move between the two.

pub mod registers;
mod union;

use registers::{INDEX_BITS, REGISTERS, Register};
use union::{COUNTED_BITS, Union};

use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, row};
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::typed::WRONG_TYPE;
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, HYPERLOGLOG};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{INSERTS, KeyFlags, READS, key, keys, mixed_keys};
use crate::protocol::keys::Keys::All;
use crate::protocol::reply;
use crate::types::value::Value;

/// The HyperLogLog commands.
#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("pfadd", -2, NINTH, &[HYPERLOGLOG, FAST], key(INSERTS), PerArgument, "p N")
        .grows(pfadd),
    row("pfmerge", -2, NINTH, &[HYPERLOGLOG], mixed_keys(All, PFMERGE_TARGET_USE, READS), PerArgument, "q p")
        .event_name("pfadd").grows(pfmerge),
    row("pfcount", -2, NINTH, &[HYPERLOGLOG], keys(All, &["RW", "access"]), PerArgument, "p q")
        .reads(pfcount),
];

/// The key flags of `PFMERGE`'s destination key.
const PFMERGE_TARGET_USE: KeyFlags = &["RW", "access", "insert"];

/// Number of registers whose merging is one unit of work.
const REGISTERS_PER_WORK_UNIT: usize = 16;

/// Austin Appleby's MurmurHash64A, with the seed of Redis.
pub fn hash(bytes: &[u8]) -> u64 {
    let multiply = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let shift = |word: u64| word ^ word >> 47;
    let mixed = bytes.chunks(8).fold(0xadc8_3b19 ^ multiply(bytes.len() as u64), |hash, chunk| {
        let word = chunk.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
        multiply(hash ^ if chunk.len() == 8 { multiply(shift(multiply(word))) } else { word })
    });
    shift(multiply(shift(mixed)))
}

fn register(member: &[u8]) -> Register {
    let hash = hash(member);
    (hash as usize % REGISTERS, 1 + (hash >> INDEX_BITS | 1 << COUNTED_BITS).trailing_zeros() as u8)
}

/// Charges for merging a string into a union that has `used` nonzero registers.
fn pay_for_merging(view: View, string: &[u8], used: impl FnOnce() -> usize) -> Result {
    if !view.pays_per_visit() {
        return Ok(());
    }
    // A byte holds at most four registers.
    let own = 4 * string.len();
    let visited = if own < REGISTERS { own + used() } else { own };
    view.try_spend(visited.min(REGISTERS) / REGISTERS_PER_WORK_UNIT + 1)
}

/// Below level 11, charges the price of a dense HyperLogLog for each key, whatever it holds.
fn pay_for_keys(view: View, count: usize) -> Result {
    if view.pays_per_visit() {
        Ok(())
    } else {
        view.try_spend(count * REGISTERS / REGISTERS_PER_WORK_UNIT)
    }
}

fn union(view: View, keys: Arguments) -> Result<Union> {
    pay_for_keys(view, keys.len())?;
    let mut union = Union::new();
    for key in keys {
        if let Some(string) = view.string(key)? {
            pay_for_merging(view, string, || union.count_used())?;
            union.add(string)?;
        }
    }
    Ok(union)
}

fn pfadd(store: &mut Store, call: &mut Call) -> Result {
    let (key, mut added) = (call.shift(), Vec::from_iter(call.arguments.by_ref().map(register)));
    match store.string(key)? {
        Some(dense) if registers::is_dense(dense)? => {
            added.retain(|(index, value)| registers::get(dense, *index) < *value);
            reply::boolean(call.reply, !added.is_empty());
            for register in added {
                for (offset, bytes) in
                    registers::raised(store.get(key).unwrap_or_default(), register)
                {
                    store.write_at(key, offset, &bytes);
                }
            }
        }
        sparse => {
            store.view().spend(sparse.map_or(0, <[u8]>::len) / REGISTERS_PER_WORK_UNIT);
            let changed =
                match sparse.and_then(|sparse| registers::merge_by_splicing(sparse, &added)) {
                    Some(changed) => changed,
                    None => registers::merge_by_rewriting(sparse, &added)?,
                };
            if let Some(string) = &changed {
                store.set(key, string, Lifetime::Keep);
            }
            reply::boolean(call.reply, changed.is_some());
        }
    }
    Ok(())
}

fn pfmerge(store: &mut Store, call: &mut Call) -> Result {
    let all = union(store.view(), call.arguments.clone())?;
    store.set(call.shift(), &all.encode(), Lifetime::Keep);
    reply::ok(call.reply);
    Ok(())
}

fn pfcount(view: View, call: &mut Call) -> Result {
    let count = match call.arguments.len() {
        1 => count_one(view, call.shift())?,
        _ => union(view, call.arguments.clone())?.estimate(),
    };
    reply::integer(call.reply, count);
    Ok(())
}

/// Estimates the cardinality of one key. Redis caches the count in the string's header, but a read
/// must not change replicated state, so a long string caches it outside its bytes. The price does
/// not depend on whether the cache is filled.
fn count_one(view: View, key: &[u8]) -> Result<i64> {
    pay_for_keys(view, 1)?;
    let Some(pair) = view.pair(key) else { return Ok(0) };
    let string = pair.as_string().ok_or(WRONG_TYPE)?;
    pay_for_merging(view, string, || 0)?;
    match pair.full_value() {
        Some(Value::String(long)) => long.cached_count(|| union::estimate_one(string)),
        _ => union::estimate_one(string),
    }
}

/// Returns the registers of a string that are not zero, if it is a HyperLogLog.
pub fn registers_of(string: &[u8]) -> Option<Vec<(usize, u8)>> {
    registers::decode(string).ok()
}
