//! HyperLogLog: estimates of the number of different members. Hash, format and estimator are those
//! that Redis uses, so the strings can move between the two.

pub mod registers;

use std::f64::consts::LOG2_E;

use registers::{INDEX_BITS, REGISTERS, Register, merged};

use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, row};
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, HYPERLOGLOG};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{INSERTS, READS, Use, key, keys, unlike};
use crate::protocol::keys::Keys::All;
use crate::protocol::reply;

/// The HyperLogLog commands.
#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("pfadd", -2, NINTH, &[HYPERLOGLOG, FAST], key(INSERTS), PerArgument, "p N")
        .grows(pfadd),
    row("pfmerge", -2, NINTH, &[HYPERLOGLOG], unlike(All, MERGES, READS), PerArgument, "q p")
        .tells("pfadd").grows(pfmerge),
    row("pfcount", -2, NINTH, &[HYPERLOGLOG], keys(All, &["RW", "access"]), PerArgument, "p q")
        .reads(pfcount),
];

/// What `PFMERGE` does with its first key.
const MERGES: Use = &["RW", "access", "insert"];

/// Bits of a hash in which zeros are counted.
const COUNTED_BITS: usize = 64 - INDEX_BITS as usize;

/// Number of registers whose merging is one unit of work.
const A_UNIT: usize = 16;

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

fn union(view: View, mut keys: Arguments) -> Result<Vec<Register>> {
    if !view.pays_per_visit() {
        view.afford(keys.len() * REGISTERS / A_UNIT)?;
    }
    keys.try_fold(Vec::new(), |all, key| match view.string(key)? {
        Some(string) => {
            if view.pays_per_visit() {
                // A byte holds at most four registers.
                view.afford((all.len() + 4 * string.len()).min(REGISTERS) / A_UNIT + 1)?;
            }
            Ok(merged(&all, &registers::decode(string)?))
        }
        None => Ok(all),
    })
}

/// The improved raw estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
/// sketches" (2017), with its series σ and τ. Their terms vanish long before the 64th.
fn estimate(registers: &[Register]) -> i64 {
    if registers.is_empty() {
        return 0;
    }
    let (all, mut counts) = (REGISTERS as f64, [0.0; 64]);
    registers.iter().for_each(|(_, value)| counts[usize::from(*value)] += 1.0);
    let mut power = 1.0 - registers.len() as f64 / all;
    let mut root = 1.0 - counts[COUNTED_BITS + 1] / all;
    let (mut sigma, mut tau) = (power, 1.0 - root);
    for weight in (0..64).map(|term| (1_u64 << term) as f64) {
        (power, root) = (power * power, f64::sqrt(root));
        sigma += power * weight;
        tau -= (1.0 - root) * (1.0 - root) / (2.0 * weight);
    }
    let sum =
        counts[1..=COUNTED_BITS].iter().rfold(all * (tau / 3.0), |sum, count| (sum + count) / 2.0);
    (LOG2_E / 2.0 * all * all / (sum + all * sigma)).round() as i64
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
            store.view().spend(sparse.map_or(0, <[u8]>::len) / A_UNIT);
            let changed = match sparse.and_then(|sparse| registers::spliced(sparse, &added)) {
                Some(changed) => changed,
                None => registers::rewritten(sparse, &added)?,
            };
            if let Some(string) = &changed {
                store.set(key, string, Lifetime::AsBefore);
            }
            reply::boolean(call.reply, changed.is_some());
        }
    }
    Ok(())
}

fn pfmerge(store: &mut Store, call: &mut Call) -> Result {
    let all = union(store.view(), call.arguments.clone())?;
    store.set(call.shift(), &registers::encode(&all), Lifetime::AsBefore);
    reply::ok(call.reply);
    Ok(())
}

fn pfcount(view: View, call: &mut Call) -> Result {
    union(view, call.arguments.clone()).map(|all| reply::integer(call.reply, estimate(&all)))
}

/// Returns the registers of a string that are not zero, if it is a HyperLogLog.
pub fn registers_of(string: &[u8]) -> Option<Vec<(usize, u8)>> {
    registers::decode(string).ok()
}
