//! The registers of a HyperLogLog as a string, in the format of Redis: a header, then six bits for
//! each register (dense) or runs of equal ones (sparse). Clients can store any bytes there.

use crate::protocol::error::Result;

pub const INDEX_BITS: u32 = 14;
pub const REGISTERS: usize = 1 << INDEX_BITS;

const HEADER: usize = 16;
const DENSE_SIZE: usize = HEADER + REGISTERS * 6 / 8;
const MAX_SPARSE_SIZE: usize = 3000;
const MAX_SPARSE_VALUE: u8 = 32;

/// The last bit of a header says that the count which Redis keeps there is outdated.
const OUTDATED: u8 = 0x80;
// The first byte of a run. A lower one is a short run of zeros.
const LONG_ZEROS: u8 = 0x40;
const VALUES: u8 = 0x80;

/// A register that is not zero: its index and its value.
pub type Register = (usize, u8);

pub fn is_dense(string: &[u8]) -> Result<bool> {
    match (string.strip_prefix(b"HYLL"), string.len()) {
        (Some([0, ..]), DENSE_SIZE) => Ok(true),
        (Some([1, ..]), HEADER..) => Ok(false),
        _ => Err("WRONGTYPE Key is not a valid HyperLogLog string value.".into()),
    }
}

/// Returns where the three bytes begin that hold a register and three others, their bits, and the
/// register's place among these.
fn group(dense: &[u8], index: usize) -> (usize, u32, usize) {
    let at = HEADER + index / 4 * 3;
    (at, u32::from_le_bytes([dense[at], dense[at + 1], dense[at + 2], 0]), index % 4 * 6)
}

pub fn get(dense: &[u8], index: usize) -> u8 {
    let (_, bits, shift) = group(dense, index);
    (bits >> shift & 63) as u8
}

/// Returns the parts of a dense string that change if a register is raised, each with its offset.
pub fn raised(dense: &[u8], (index, value): Register) -> [(usize, [u8; 3]); 2] {
    let (at, bits, shift) = group(dense, index);
    let more = u32::from(value.saturating_sub(get(dense, index)));
    let [group @ .., _] = (bits + (more << shift)).to_le_bytes();
    let end_of_header = [dense[HEADER - 3], dense[HEADER - 2], dense[HEADER - 1] | OUTDATED];
    [(at, group), (HEADER - 3, end_of_header)]
}

/// Returns the registers in order.
pub fn decode(string: &[u8]) -> Result<Vec<Register>> {
    const DAMAGED: &str = "INVALIDOBJ Corrupted HLL object detected";
    if is_dense(string)? {
        let all = (0..REGISTERS).map(|index| (index, get(string, index)));
        return Ok(all.filter(|(_, value)| *value > 0).collect());
    }
    let (mut runs, mut registers, mut index) = (string[HEADER..].iter().copied(), Vec::new(), 0);
    while index < REGISTERS {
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
                registers.extend((index..index + length).map(|index| (index, value)));
                length
            }
        };
    }
    if index == REGISTERS && runs.len() == 0 { Ok(registers) } else { Err(DAMAGED.into()) }
}

/// Encodes registers that are in order.
pub fn encode(registers: &[Register]) -> Vec<u8> {
    sparse(registers).unwrap_or_else(|| {
        let mut dense = header(0);
        dense.resize(DENSE_SIZE, 0);
        for register in registers {
            for (offset, bytes) in raised(&dense, *register) {
                dense[offset..offset + bytes.len()].copy_from_slice(&bytes);
            }
        }
        dense
    })
}

fn header(encoding: u8) -> Vec<u8> {
    [&b"HYLL"[..], &[encoding], &[0; 10], &[OUTDATED]].concat()
}

fn sparse(registers: &[Register]) -> Option<Vec<u8>> {
    let put_zeros = |string: &mut Vec<u8>, count: usize| match count {
        0 => {}
        1..=64 => string.push(count as u8 - 1),
        _ => string.extend([LONG_ZEROS | ((count - 1) >> 8) as u8, (count - 1) as u8]),
    };
    let (mut string, mut next) = (header(1), 0);
    for run in
        registers.chunk_by(|one, next| (one.0 + 1, one.1) == *next).flat_map(|run| run.chunks(4))
    {
        let (index, value @ ..=MAX_SPARSE_VALUE) = run[0] else { return None };
        put_zeros(&mut string, index - next);
        string.push(VALUES + (value - 1) * 4 + (run.len() as u8 - 1));
        next = index + run.len();
    }
    put_zeros(&mut string, REGISTERS - next);
    (string.len() <= MAX_SPARSE_SIZE).then_some(string)
}
