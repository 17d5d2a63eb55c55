//! The registers of a HyperLogLog as a string, in the format of Redis: a header, then six bits for
//! each register (dense) or runs of equal ones (sparse). Clients can store any bytes there.

use std::cmp::Reverse;
use std::ops::Range;

use crate::protocol::error::Result;

/// Number of bits of a hash that select its register.
pub const INDEX_BITS: u32 = 14;
/// Number of registers in a HyperLogLog.
pub const REGISTERS: usize = 1 << INDEX_BITS;

const HEADER: usize = 16;
/// Size in bytes of the dense encoding: the header, and six bits for each register.
pub const DENSE_SIZE: usize = HEADER + REGISTERS * 6 / 8;
const MAX_SPARSE_SIZE: usize = 3000;
const MAX_SPARSE_VALUE: u8 = 32;
/// A HyperLogLog with more nonzero registers than this cannot be sparse, because a byte encodes at
/// most four.
pub const MAX_SPARSE_REGISTERS: usize = 4 * MAX_SPARSE_SIZE;

/// Number of registers beyond which one rewrite is faster than a splice for each.
pub const MAX_SPLICES: usize = 4;

/// This bit in the header's last byte marks the cardinality that Redis caches there as stale.
const STALE_COUNT_FLAG: u8 = 0x80;
// The ranges of a run's first byte. Values below `LONG_ZEROS` encode a short run of zeros.
const LONG_ZEROS: u8 = 0x40;
const VALUES: u8 = 0x80;

/// A register that is not zero: its index and its value.
pub type Register = (usize, u8);

/// Returns whether `string` has the dense encoding, or an error if it is not a HyperLogLog.
pub fn is_dense(string: &[u8]) -> Result<bool> {
    match (string.strip_prefix(b"HYLL"), string.len()) {
        (Some([0, ..]), DENSE_SIZE) => Ok(true),
        (Some([1, ..]), HEADER..) => Ok(false),
        _ => Err("WRONGTYPE Key is not a valid HyperLogLog string value.".into()),
    }
}

/// Locates a register in a dense string, where every three bytes hold four registers. Returns the
/// offset of those bytes, their bits, and the register's shift within them.
fn locate_register(dense: &[u8], index: usize) -> (usize, u32, usize) {
    let at = HEADER + index / 4 * 3;
    (at, u32::from_le_bytes([dense[at], dense[at + 1], dense[at + 2], 0]), index % 4 * 6)
}

/// Returns the value of the register `index` in a densely encoded string.
pub fn get(dense: &[u8], index: usize) -> u8 {
    let (_, bits, shift) = locate_register(dense, index);
    (bits >> shift & 63) as u8
}

/// Returns the writes, as offsets and bytes, that raise a register of a dense string and mark its
/// cached count as stale.
pub fn raised(dense: &[u8], (index, value): Register) -> [(usize, [u8; 3]); 2] {
    let (at, bits, shift) = locate_register(dense, index);
    let more = u32::from(value.saturating_sub(get(dense, index)));
    let [group @ .., _] = (bits + (more << shift)).to_le_bytes();
    let end_of_header =
        [dense[HEADER - 3], dense[HEADER - 2], dense[HEADER - 1] | STALE_COUNT_FLAG];
    [(at, group), (HEADER - 3, end_of_header)]
}

/// Returns the registers in order.
pub fn decode(string: &[u8]) -> Result<Vec<Register>> {
    if is_dense(string)? {
        let all = (0..REGISTERS).map(|index| (index, get(string, index)));
        return Ok(all.filter(|(_, value)| *value > 0).collect());
    }
    decode_runs(&string[HEADER..], 0..REGISTERS)
}

/// Sets each of `values` to the maximum of itself and the corresponding register of a dense string.
pub fn merge_dense(dense: &[u8], values: &mut [u8; REGISTERS]) {
    let mut own = [0; 64];
    for (bytes, values) in
        dense[HEADER..].as_chunks::<48>().0.iter().zip(values.as_chunks_mut::<64>().0)
    {
        // Spreads eight registers at a time over the bytes of a word.
        for (&[a, b, c, d, e, f], own) in bytes.as_chunks().0.iter().zip(own.as_chunks_mut().0) {
            let bits = u64::from_le_bytes([a, b, c, 0, d, e, f, 0]);
            let bits = (bits & 0x0000_0fff_0000_0fff) | (bits << 4 & 0x0fff_0000_0fff_0000);
            *own = ((bits & 0x003f_003f_003f_003f) | (bits << 2 & 0x3f00_3f00_3f00_3f00))
                .to_le_bytes();
        }
        values.iter_mut().zip(own).for_each(|(value, own)| *value = own.max(*value));
    }
}

/// Visits the registers of a sparse string in order. If it is damaged, the last indexes may lie
/// beyond the end.
pub fn visit_sparse(string: &[u8], visit: impl FnMut(Register)) -> Result {
    visit_runs(&string[HEADER..], 0..REGISTERS, visit)
}

fn decode_runs(runs: &[u8], indexes: Range<usize>) -> Result<Vec<Register>> {
    let mut registers = Vec::new();
    visit_runs(runs, indexes, |register| registers.push(register)).map(|()| registers)
}

/// Decodes runs that must cover exactly `indexes`.
fn visit_runs(runs: &[u8], indexes: Range<usize>, mut visit: impl FnMut(Register)) -> Result {
    const DAMAGED: &str = "INVALIDOBJ Corrupted HLL object detected";
    let (mut runs, mut index) = (runs.iter().copied(), indexes.start);
    while index < indexes.end {
        index += match runs.next().ok_or(DAMAGED)? {
            short @ ..LONG_ZEROS => 1 + usize::from(short),
            high @ LONG_ZEROS..VALUES => {
                1 + usize::from(u16::from_be_bytes([
                    high - LONG_ZEROS,
                    runs.next().ok_or(DAMAGED)?,
                ]))
            }
            run => {
                let (value, length) = (1 + (run - VALUES) / 4, 1 + usize::from(run % 4));
                (index..index + length).for_each(|index| visit((index, value)));
                length
            }
        };
    }
    if index == indexes.end && runs.len() == 0 { Ok(()) } else { Err(DAMAGED.into()) }
}

/// Encodes registers that are in order.
pub fn encode(registers: &[Register]) -> Vec<u8> {
    encode_sparse(&[], registers, 0..REGISTERS, &[]).unwrap_or_else(|| {
        let mut values = [0; REGISTERS];
        registers.iter().for_each(|&(index, value)| values[index] = value);
        encode_dense(&values)
    })
}

/// Encodes the values of all registers.
pub fn encode_dense(values: &[u8; REGISTERS]) -> Vec<u8> {
    let mut dense = header(0);
    dense.resize(DENSE_SIZE, 0);
    for (bytes, four) in dense[HEADER..].as_chunks_mut().0.iter_mut().zip(values.as_chunks::<4>().0)
    {
        let bits = four.iter().rfold(0, |bits, value| bits << 6 | u32::from(*value));
        let [group @ .., _] = bits.to_le_bytes();
        *bytes = group;
    }
    dense
}

/// Returns a header for `encoding`, with the cached cardinality marked as outdated.
pub fn header(encoding: u8) -> Vec<u8> {
    [&b"HYLL"[..], &[encoding], &[0; 10], &[STALE_COUNT_FLAG]].concat()
}

/// Encodes the registers in `indexes` as sparse runs, between the already encoded runs `before` and
/// `after`. Returns `None` if the result is too large for the sparse encoding.
fn encode_sparse(
    before: &[u8],
    registers: &[Register],
    indexes: Range<usize>,
    after: &[u8],
) -> Option<Vec<u8>> {
    let put_zeros = |string: &mut Vec<u8>, count: usize| match count {
        0 => {}
        1..=64 => string.push(count as u8 - 1),
        _ => string.extend([LONG_ZEROS | ((count - 1) >> 8) as u8, (count - 1) as u8]),
    };
    let (mut string, mut next) = (header(1), indexes.start);
    string.reserve(before.len() + 3 * registers.len() + 2 + after.len());
    string.extend(before);
    for run in
        registers.chunk_by(|one, next| (one.0 + 1, one.1) == *next).flat_map(|run| run.chunks(4))
    {
        let (index, value @ ..=MAX_SPARSE_VALUE) = run[0] else { return None };
        put_zeros(&mut string, index - next);
        string.push(VALUES + (value - 1) * 4 + (run.len() as u8 - 1));
        next = index + run.len();
    }
    put_zeros(&mut string, indexes.end - next);
    string.extend(after);
    (string.len() <= MAX_SPARSE_SIZE).then_some(string)
}

/// Keeps the highest value of each register, in order.
fn merge_registers(one: &[Register], other: &[Register]) -> Vec<Register> {
    let mut both = [one, other].concat();
    both.sort_by_key(|(index, value)| (*index, Reverse(*value)));
    both.dedup_by_key(|(index, _)| *index);
    both
}

/// The updated string, or `None` if no register changed.
type Changed = Option<Vec<u8>>;

/// Returns `string` with the registers `added` merged in, or `None` if that changes nothing.
pub fn merge_by_rewriting(string: Option<&[u8]>, added: &[Register]) -> Result<Changed> {
    let old = string.map(decode).transpose()?;
    let new = merge_registers(old.as_deref().unwrap_or_default(), added);
    Ok((old.as_ref() != Some(&new)).then(|| encode(&new)))
}

/// A faster version of [`merge_by_rewriting`] that decodes only the runs around each register.
/// Returns `None` unless the string is encoded exactly as [`encode`] would encode it, and stays
/// sparse.
pub fn merge_by_splicing(string: &[u8], added: &[Register]) -> Option<Changed> {
    if !(1..=MAX_SPLICES).contains(&added.len()) || string.len() > MAX_SPARSE_SIZE {
        return None;
    }
    added.iter().try_fold(None, |changed: Changed, register| {
        let runs = &changed.as_deref().unwrap_or(string)[HEADER..];
        let (bytes, indexes) = runs_around(runs, register.0)?;
        let old = decode_runs(&runs[bytes.clone()], indexes.clone()).ok()?;
        let new = merge_registers(&old, &[*register]);
        if new == old {
            return Some(changed);
        }
        encode_sparse(&runs[..bytes.start], &new, indexes, &runs[bytes.end..]).map(Some)
    })
}

/// Returns the byte range and the register range of the runs around register `target`, extended to
/// the nearest run of zeros on each side. Returns `None` if the runs are corrupt or differ from
/// what [`encode`] would write.
fn runs_around(runs: &[u8], target: usize) -> Option<(Range<usize>, Range<usize>)> {
    const STRIDE: usize = 32;
    let previous = previous_bytes(runs);
    // These passes have no branches, so that the compiler can vectorize them.
    let pairs = || previous.iter().zip(runs).map(|(previous, byte)| (*previous, *byte));
    let lengths = Vec::from_iter(pairs().map(registers_covered));
    let sum = |part: &[u16]| part.iter().map(|length| u32::from(*length)).sum::<u32>() as usize;
    let is_wasteful = pairs().fold(false, |any, pair| any | could_be_shorter(pair));
    if is_wasteful || is_long_zero_run(previous[runs.len()]) || sum(&lengths) != REGISTERS {
        return None;
    }
    let (mut at, mut index) = (0, 0);
    for stride in [STRIDE, 1] {
        for length in lengths[at..].chunks(stride).map(sum) {
            if index + length > target {
                break;
            }
            (at, index) = (at + stride, index + length);
        }
    }
    let (mut bytes, mut indexes) = (at..at, index..index);
    let begins_zeros = |at: usize| runs[at] < VALUES && !is_long_zero_run(previous[at]);
    while bytes.start > 0 && !(indexes.start < target && begins_zeros(bytes.start)) {
        bytes.start -= 1;
        indexes.start -= usize::from(lengths[bytes.start]);
    }
    while bytes.end < runs.len() && !(indexes.end > target + 1 && previous[bytes.end] < LONG_ZEROS)
    {
        indexes.end += usize::from(lengths[bytes.end]);
        bytes.end += 1;
    }
    Some((bytes, indexes))
}

fn is_long_zero_run(first: u8) -> bool {
    (LONG_ZEROS..VALUES).contains(&first)
}

/// Returns the predecessor of each byte, followed by the last byte. The second byte of a long run
/// of zeros is replaced with zero, so that it reads as a short run and not as another kind.
fn previous_bytes(runs: &[u8]) -> Vec<u8> {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const EVEN: u64 = 0x00ff_00ff_00ff_00ff;
    let (mut all, mut carried) = ([&[u8::MAX], runs, &[0; 7]].concat(), 0);
    for eight in all[1..].as_chunks_mut().0 {
        let bytes = u64::from_le_bytes(*eight);
        let long = (((bytes >> 6) & !(bytes >> 7) & ONES) * 0xff) & !carried;
        // In a sequence of bytes that all look like the start of a long run, only every other one
        // is. Adding 1 at the start of a sequence clears it.
        let in_odd_rows = long.wrapping_add(long & !(long << 8) & EVEN & ONES);
        let firsts = long & (in_odd_rows ^ EVEN);
        *eight = (bytes & !((firsts << 8) | carried)).to_le_bytes();
        carried = firsts >> 56;
    }
    all
}

/// Returns the number of registers that one byte of the sparse encoding accounts for.
fn registers_covered((previous, byte): (u8, u8)) -> u16 {
    let more = u16::from(byte & if byte < VALUES { LONG_ZEROS - 1 } else { 3 });
    let as_first = 1 + if is_long_zero_run(byte) { more << 8 } else { more };
    if is_long_zero_run(previous) { byte.into() } else { as_first }
}

fn could_be_shorter((previous, byte): (u8, u8)) -> bool {
    let few_zeros = (previous == LONG_ZEROS) & (byte < LONG_ZEROS);
    let split_zeros = (previous < LONG_ZEROS) & (byte < VALUES);
    let split_values = (previous >= VALUES) & (previous % 4 < 3) & (previous / 4 == byte / 4);
    few_zeros | split_zeros | split_values
}
