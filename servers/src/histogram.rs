//! Counts durations in buckets that double in width.

use states::Micros;

/// Number of buckets. Their bounds are the powers of two from 1 µs to 18 minutes; longer durations
/// count towards the last.
const BUCKETS: usize = 31;

/// A distribution of durations.
#[derive(Clone, Debug, Default)]
pub struct Histogram {
    buckets: [u64; BUCKETS],
    /// The sum of all durations, in microseconds.
    pub sum: u64,
}

impl Histogram {
    /// Counts a duration.
    #[inline]
    pub fn record(&mut self, Micros(took): Micros) {
        self.sum += took;
        self.buckets[(took.next_power_of_two().ilog2() as usize).min(BUCKETS - 1)] += 1;
    }

    /// Adds all durations of another histogram.
    pub fn add(&mut self, other: &Histogram) {
        self.sum += other.sum;
        self.buckets.iter_mut().zip(other.buckets).for_each(|(sum, more)| *sum += more);
    }

    /// Returns what was added since an earlier copy.
    pub fn since(&self, earlier: &Histogram) -> Histogram {
        let buckets = std::array::from_fn(|at| self.buckets[at] - earlier.buckets[at]);
        Histogram { buckets, sum: self.sum - earlier.sum }
    }

    /// Returns the number of durations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Returns the mean duration in microseconds, if there are any durations.
    pub fn mean(&self) -> Option<u64> {
        self.sum.checked_div(self.count())
    }

    /// Returns the count of each bucket, up to the last that is not empty.
    pub fn counts(&self) -> &[u64] {
        &self.buckets[..self.buckets.iter().rposition(|count| *count > 0).map_or(0, |at| at + 1)]
    }

    /// Returns each bucket's bound in microseconds, with the number of durations up to that bound.
    pub fn cumulative(&self) -> impl Iterator<Item = (u64, u64)> {
        self.buckets.iter().enumerate().scan(0, |sum, (power, count)| {
            *sum += count;
            Some((1 << power, *sum))
        })
    }
}
