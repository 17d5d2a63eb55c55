//! Summarizes several rounds in which two servers were measured. Must never compare figures of
//! different rounds with each other. Rounds in which the machine did other work are left out.

use serde::Serialize;

use crate::samples::Sample;

/// Samples of both servers in one round.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Round {
    /// Sample of our server.
    pub ours: Sample,
    /// Sample of the other server; `None` if it is not installed.
    pub theirs: Option<Sample>,
}

impl Round {
    /// Returns whether neither sample is noisy.
    pub fn is_clean(&self) -> bool {
        !self.ours.noisy && !self.theirs.is_some_and(|theirs| theirs.noisy)
    }

    fn ratio(&self, figure: fn(&Sample) -> f64) -> Option<f64> {
        let theirs = figure(&self.theirs?);
        (theirs > 0.0).then(|| figure(&self.ours) / theirs)
    }
}

/// Median, minimum and maximum of some numbers.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Spread {
    /// The median.
    pub median: f64,
    /// The lowest number.
    pub min: f64,
    /// The highest number.
    pub max: f64,
}

impl Spread {
    /// Returns the spread of some numbers, or `None` if there are none.
    pub fn of(numbers: impl IntoIterator<Item = f64>) -> Option<Spread> {
        let mut sorted: Vec<f64> = numbers.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        let (low, high) = (sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2]);
        Some(Spread { median: f64::midpoint(low, high), min, max })
    }
}

/// Summary of several rounds.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RoundsSummary {
    /// Our rate divided by theirs in the same round. `None` if too few rounds were clean, or if
    /// there is no other server.
    pub ratio: Option<Spread>,
    /// Our CPU time per operation divided by theirs in the same round. `None` as for `ratio`.
    pub cpu: Option<Spread>,
    /// Number of rounds in which the machine did no other work.
    pub clean: usize,
    /// Number of all rounds.
    pub rounds: usize,
    /// Whether too few rounds were clean.
    pub noisy: bool,
    /// Medians of our samples in the clean rounds, or in all rounds if too few were clean.
    pub ours: Sample,
    /// The same medians for the other server.
    pub theirs: Option<Sample>,
}

/// Summarizes rounds, of which at least `enough` must be clean. Returns `None` if there are no
/// rounds.
pub fn verdict(rounds: &[Round], enough: usize) -> Option<RoundsSummary> {
    let clean: Vec<Round> = rounds.iter().copied().filter(Round::is_clean).collect();
    let noisy = clean.len() < enough;
    let quoted = if noisy { rounds } else { &clean };
    let ratio = |figure: fn(&Sample) -> f64| {
        let ratios: Option<Vec<f64>> = quoted.iter().map(|round| round.ratio(figure)).collect();
        ratios.filter(|_| !noisy).and_then(Spread::of)
    };
    Some(RoundsSummary {
        ratio: ratio(|sample| sample.rate),
        cpu: ratio(|sample| sample.cpu),
        clean: clean.len(),
        rounds: rounds.len(),
        noisy,
        ours: middle(quoted.iter().map(|round| round.ours))?,
        theirs: middle(quoted.iter().filter_map(|round| round.theirs)),
    })
}

/// Returns the median of each figure, but the maximum of `foreign` and `stolen`.
fn middle(samples: impl Iterator<Item = Sample>) -> Option<Sample> {
    let samples: Vec<Sample> = samples.collect();
    let spread = |figure: fn(&Sample) -> f64| Spread::of(samples.iter().map(figure));
    Some(Sample {
        rate: spread(|sample| sample.rate)?.median,
        p50: spread(|sample| sample.p50)?.median,
        p99: spread(|sample| sample.p99)?.median,
        cpu: spread(|sample| sample.cpu)?.median,
        generator: spread(|sample| sample.generator)?.median,
        foreign: spread(|sample| sample.foreign)?.max,
        stolen: spread(|sample| sample.stolen)?.max,
        noisy: samples.iter().any(|sample| sample.noisy),
        ..Sample::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(ours: f64, theirs: f64, noisy: bool) -> Round {
        let sample = |rate| Sample { rate, cpu: 20.0, ..Sample::default() };
        let foreign = if noisy { 0.5 } else { 0.02 };
        Round { ours: sample(ours), theirs: Some(Sample { noisy, foreign, ..sample(theirs) }) }
    }

    #[test]
    fn ratios_are_of_the_same_round() {
        // The machine is twice as fast in the second round, but the ratio is the same.
        let mut rounds =
            [round(50.0, 100.0, false), round(100.0, 200.0, false), round(60.0, 100.0, false)];
        rounds[0].ours.cpu *= 1.5;
        let verdict = verdict(&rounds, 3).expect("rounds");
        assert_eq!(verdict.ratio, Some(Spread { median: 0.5, min: 0.5, max: 0.6 }));
        assert_eq!(verdict.cpu, Some(Spread { median: 1.0, min: 1.0, max: 1.5 }));
        assert_eq!((verdict.ours.rate, verdict.theirs.map(|one| one.rate)), (60.0, Some(100.0)));
    }

    #[test]
    fn noisy_rounds_are_left_out_and_too_few_clean_ones_have_no_ratio() {
        let rounds = [round(50.0, 100.0, false), round(9.0, 1.0, true), round(70.0, 100.0, false)];
        let quoted = verdict(&rounds, 2).expect("rounds");
        assert_eq!((quoted.clean, quoted.rounds, quoted.noisy), (2, 3, false));
        assert_eq!(quoted.ratio, Some(Spread { median: 0.6, min: 0.5, max: 0.7 }));
        assert!(quoted.theirs.is_some_and(|one| one.foreign < 0.1), "of the clean rounds");

        let noisy = verdict(&rounds, 3).expect("rounds");
        assert!(noisy.noisy && noisy.ratio.is_none() && noisy.cpu.is_none());
        assert_eq!(noisy.ours.rate, 50.0, "figures of all, not to be quoted");
        assert!(noisy.theirs.is_some_and(|one| one.foreign == 0.5));
    }

    #[test]
    fn without_the_other_there_is_no_ratio_and_no_noise_of_it() {
        let alone = Round { theirs: None, ..round(50.0, 0.0, false) };
        let verdict = verdict(&[alone], 1).expect("a round");
        assert!(verdict.ratio.is_none() && !verdict.noisy && verdict.theirs.is_none());
        assert!(super::verdict(&[], 1).is_none());
    }

    #[test]
    fn the_median_of_an_even_number_lies_between_two() {
        let spread = Spread { median: 2.5, min: 1.0, max: 9.0 };
        assert_eq!(Spread::of([9.0, 2.0, 1.0, 3.0]), Some(spread));
        assert_eq!(Spread::of([]), None);
    }
}
