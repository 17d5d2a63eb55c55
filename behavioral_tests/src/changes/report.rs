//! The result of a run, and whether it passed.

use std::fmt;
use std::time::Duration;

use linearizability::Verdict;
use testbed::{history, load};

use crate::counts;

/// Something that was done with the cluster.
#[derive(Clone, Debug)]
pub struct Step {
    /// Description of the change.
    pub what: String,
    /// How long it took.
    pub took: Duration,
    /// Longest time without an answered write, from the beginning of the step until the cluster had
    /// come to rest. `None` if no client wrote.
    pub pause: Option<Duration>,
    /// The last error of a command that had to be repeated.
    pub refused: Option<String>,
}

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// Outcomes of the writes at fixed times.
    pub writes: load::Report,
    /// Outcomes of commands of all kinds.
    pub others: load::Report,
    /// Longest time without an answered write.
    pub longest_pause: Duration,
    /// The number of writes that the final data holds, as read through each member. Empty if it
    /// could not be read.
    pub sums: Vec<i64>,
    /// Result of the check of the history.
    pub findings: history::Findings,
    /// Everything that went wrong, one sentence each. Empty if the run passed.
    pub failures: Vec<String>,
}

impl Report {
    /// Adds a failure if an answered write is lost, a write was applied twice, or the history is
    /// not linearizable.
    pub(super) fn check(&mut self) {
        let before = std::mem::take(&mut self.failures);
        match &self.findings.checked.verdict {
            Verdict::Linearizable => {}
            Verdict::NotLinearizable(why) => self.failures.push(format!("not linearizable: {why}")),
            Verdict::Unknown => self.failures.push("the history is too large to check".into()),
        }
        match counts::without_reply(&self.writes.outcomes) {
            Ok([_, uncertain]) if !self.sums.is_empty() => {
                let lost = counts::out_of_bounds(self.answered(), uncertain, &self.sums);
                self.failures.extend(lost);
            }
            Ok(_) => {}
            Err(error) => self.failures.push(error.to_string()),
        }
        self.failures.extend(before); // last, as they may follow from the others
    }

    /// Returns the number of answered writes, with those that were under way at the end.
    fn answered(&self) -> i64 {
        self.writes.outcomes.get("ok").map_or(0, |count| *count as i64)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:38} {:>6.2} s", self.what, self.took.as_secs_f64())?;
        if let Some(pause) = self.pause {
            write!(f, "   {:>6} ms without an answered write", pause.as_millis())?;
        }
        match &self.refused {
            Some(error) => write!(f, "\n    at the second try or later; before: {error}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [failed, uncertain] = counts::without_reply(&self.writes.outcomes).unwrap_or_default();
        let (answered, seconds) = (self.answered(), self.writes.time.as_secs_f64());
        let rate = answered as f64 / seconds;
        writeln!(f, "writes        {answered} answered, {failed} failed, {uncertain} uncertain")?;
        writeln!(f, "rate          {rate:.0} answered writes a second, for {seconds:.1} s")?;
        writeln!(f, "longest pause {} ms", self.longest_pause.as_millis())?;
        writeln!(f, "replies       {}", self.writes)?;
        writeln!(f, "others        {}", self.others)?;
        let (checked, took) = (&self.findings.checked, self.findings.took.as_secs_f64());
        write!(f, "checked       {} operations, {} keys, ", checked.operations, checked.keys)?;
        write!(f, "the last in {took:.2} s")
    }
}
