//! Merges HyperLogLogs by taking the maximum of each register, and estimates their cardinality.

use std::f64::consts::LOG2_E;

use super::registers::{self, INDEX_BITS, REGISTERS, Register};
use crate::protocol::error::Result;

/// Bits of a hash in which zeros are counted.
pub const COUNTED_BITS: usize = 64 - INDEX_BITS as usize;

/// Number of registers with each value.
type Histogram = [u32; 64];

/// Registers that are being merged.
pub struct Union {
    values: Box<[u8; REGISTERS]>,
    /// Kept up to date while only sparse strings are added, which have few registers.
    histogram: Option<Histogram>,
}

fn empty_histogram() -> Histogram {
    let mut histogram = [0; 64];
    histogram[0] = REGISTERS as u32;
    histogram
}

impl Union {
    pub fn new() -> Union {
        let values = vec![0; REGISTERS].try_into().expect("it has that length");
        Union { values, histogram: Some(empty_histogram()) }
    }

    /// Merges a string into the union. After an error, the union must be discarded.
    pub fn add(&mut self, string: &[u8]) -> Result {
        if registers::is_dense(string)? {
            self.histogram = None;
            registers::merge_dense(string, &mut self.values);
            return Ok(());
        }
        registers::visit_sparse(string, |(index, value)| {
            let Some(own) = self.values.get_mut(index).filter(|own| **own < value) else { return };
            if let Some(histogram) = &mut self.histogram {
                histogram[usize::from(*own)] -= 1;
                histogram[usize::from(value)] += 1;
            }
            *own = value;
        })
    }

    /// Counts the registers that are not zero.
    pub fn count_used(&self) -> usize {
        let count_zeros = || {
            // Sum in chunks small enough for a `u8`, which the compiler vectorizes.
            let in_part = |part: &[u8]| part.iter().map(|value| u8::from(*value == 0)).sum::<u8>();
            self.values.chunks(128).map(|part| u32::from(in_part(part))).sum()
        };
        REGISTERS - self.histogram.map_or_else(count_zeros, |histogram| histogram[0]) as usize
    }

    pub fn estimate(&self) -> i64 {
        estimate(&self.histogram.unwrap_or_else(|| {
            // Use four histograms. Adjacent registers often have equal values, and consecutive
            // increments of one counter would stall the processor.
            let mut parts = [[0; 64]; 4];
            for values in self.values.as_chunks::<4>().0 {
                for (part, value) in parts.iter_mut().zip(values) {
                    part[usize::from(value % 64)] += 1;
                }
            }
            std::array::from_fn(|value| parts.iter().map(|part| part[value]).sum())
        }))
    }

    pub fn encode(&self) -> Vec<u8> {
        if self.count_used() > registers::MAX_SPARSE_REGISTERS {
            return registers::encode_dense(&self.values);
        }
        let mut used: Vec<Register> = Vec::new();
        for (place, values) in self.values.as_chunks::<8>().0.iter().enumerate() {
            if *values != [0; 8] {
                used.extend((8 * place..).zip(*values).filter(|(_, value)| *value > 0));
            }
        }
        registers::encode(&used)
    }
}

/// Returns the estimate for one string. A sparse one needs no array of all registers for that.
pub fn estimate_one(string: &[u8]) -> Result<i64> {
    if registers::is_dense(string)? {
        let mut union = Union::new();
        return union.add(string).map(|()| union.estimate());
    }
    let mut histogram = [0; 64];
    registers::visit_sparse(string, |(_, value)| histogram[usize::from(value)] += 1)?;
    histogram[0] = REGISTERS as u32 - histogram.iter().sum::<u32>();
    Ok(estimate(&histogram))
}

/// The improved raw estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
/// sketches" (2017), with its series σ and τ. Their terms vanish long before the 64th.
fn estimate(histogram: &Histogram) -> i64 {
    if histogram[0] as usize == REGISTERS {
        return 0;
    }
    let all = REGISTERS as f64;
    let mut power = f64::from(histogram[0]) / all;
    let mut root = 1.0 - f64::from(histogram[COUNTED_BITS + 1]) / all;
    let (mut sigma, mut tau) = (power, 1.0 - root);
    for weight in (0..64).map(|term| (1_u64 << term) as f64) {
        if power == 0.0 && root == 1.0 {
            break;
        }
        (power, root) = (power * power, if root == 1.0 { root } else { root.sqrt() });
        sigma += power * weight;
        tau -= (1.0 - root) * (1.0 - root) / (2.0 * weight);
    }
    let sum = histogram[1..=COUNTED_BITS]
        .iter()
        .rfold(all * (tau / 3.0), |sum, count| (sum + f64::from(*count)) / 2.0);
    (LOG2_E / 2.0 * all * all / (sum + all * sigma)).round() as i64
}
