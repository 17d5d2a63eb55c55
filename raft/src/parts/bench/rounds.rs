//! Summarizes several rounds in which two servers were measured.

use benchmark::{Sample as FullSample, rounds as full};
use serde::Serialize;

use super::findings::Findings;

pub type Spread = full::Spread;

/// Figures of one server under one load. There is none if the server failed.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Sample {
    /// Operations per second.
    pub rate: f64,
    /// Median latency, in microseconds.
    pub p50: f64,
    /// 99th percentile of the latencies, in microseconds.
    pub p99: f64,
    /// CPU time of all processes of the server per operation, in microseconds.
    pub cpu: f64,
    /// Share of a core used by the generator.
    pub generator: f64,
    /// Share of a core used by other work.
    pub foreign: f64,
    /// Share of the whole machine taken by a hypervisor.
    pub stolen: f64,
    /// Whether other work or a hypervisor took so much that the sample should not be quoted.
    pub noisy: bool,
}

impl Sample {
    /// Returns the figures of a load, or `None` if the servers' CPU time is not known.
    pub fn of(findings: &Findings) -> Option<Sample> {
        FullSample::of(&findings.to_full()).map(Sample::from_full)
    }

    /// Returns this sample as one that is quoted together with another: it is noisy if either is.
    #[must_use]
    pub fn quoted_with(self, other: &Sample) -> Sample {
        Sample::from_full(self.to_full().quoted_with(&other.to_full()))
    }

    fn from_full(full: FullSample) -> Sample {
        let FullSample { rate, p50, p99, cpu, generator, foreign, stolen, noisy, .. } = full;
        Sample { rate, p50, p99, cpu, generator, foreign, stolen, noisy }
    }

    fn to_full(self) -> FullSample {
        let Sample { rate, p50, p99, cpu, generator, foreign, stolen, noisy } = self;
        FullSample { rate, p50, p99, cpu, generator, foreign, stolen, noisy, ..Default::default() }
    }
}

/// Samples of both servers in one round.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Round {
    /// Sample of our server.
    pub ours: Sample,
    /// Sample of the other server; `None` if it is not installed.
    pub theirs: Option<Sample>,
}

impl Round {
    /// Returns whether neither sample is noisy.
    pub fn is_clean(&self) -> bool {
        self.to_full().is_clean()
    }

    fn to_full(self) -> full::Round {
        full::Round { ours: self.ours.to_full(), theirs: self.theirs.map(Sample::to_full) }
    }
}

/// Summary of several rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Verdict {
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

/// Summarizes rounds, of which at least `enough` must be clean. Returns `None` if there are none.
pub fn verdict(rounds: &[Round], enough: usize) -> Option<Verdict> {
    let rounds: Vec<full::Round> = rounds.iter().copied().map(Round::to_full).collect();
    let full::Verdict { ratio, cpu, clean, rounds, noisy, ours, theirs } =
        full::verdict(&rounds, enough)?;
    let (ours, theirs) = (Sample::from_full(ours), theirs.map(Sample::from_full));
    Some(Verdict { ratio, cpu, clean, rounds, noisy, ours, theirs })
}
