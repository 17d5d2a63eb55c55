//! The result of a run, and whether it passed. A run with too few operations must never pass.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use linearizability::Verdict;
use testbed::{history, load};

use super::cluster::Ends;

/// Minimum number of acknowledged operations per second. A run with fewer proves nothing.
const LEAST_RATE: f64 = 100.0;
/// Maximum time without an acknowledged write while a healthy majority is connected.
const LONGEST_STALL: Duration = Duration::from_secs(10);

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// Outcomes of the clients' operations.
    pub load: load::Report,
    /// Number of faults of each kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// How often nodes reacted to a fault or a signal as they must.
    pub ends: Ends,
    /// Longest time with a connected healthy majority between two acknowledged writes.
    pub longest_stall: Duration,
    /// Time after the last fault until all nodes served clients again. `None` if they never did.
    pub back: Option<Duration>,
    /// Result of the check of the history.
    pub findings: history::CheckResult,
    /// Everything that went wrong, one sentence each. Empty if the run passed.
    pub failures: Vec<String>,
}

impl Report {
    /// Adds a failure if the history is not linearizable or could not be checked, if a majority
    /// has stalled, or if too few operations were acknowledged.
    pub fn check(&mut self) {
        match &self.findings.checked.verdict {
            Verdict::Linearizable => {}
            Verdict::NotLinearizable(why) => {
                // Comes first, as the other failures may follow from it.
                self.failures.insert(0, format!("not linearizable: {why}"));
            }
            Verdict::Unknown => self.failures.push("the history is too large to check".into()),
        }
        if self.longest_stall > LONGEST_STALL {
            let stall = self.longest_stall;
            self.failures.push(format!("a healthy majority acknowledged no write for {stall:.1?}"));
        }
        let acknowledged = self.load.outcomes.get("ok").copied().unwrap_or(0);
        let rate = acknowledged as f64 / self.load.time.as_secs_f64();
        if rate < LEAST_RATE {
            let text = format!(
                "only {rate:.0} operations a second were acknowledged, {LEAST_RATE} at least"
            );
            self.failures.push(text);
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |time: Duration| format!("{:.1} s", time.as_secs_f64());
        let faults = self.faults.iter().map(|(kind, count)| format!("{kind} {count}"));
        let checked = &self.findings.checked;
        writeln!(f, "operations      {}, in {}", self.load, seconds(self.load.time))?;
        writeln!(f, "faults          {}", faults.collect::<Vec<_>>().join(" · "))?;
        let Ends { storage, stopped, full, refilled } = self.ends;
        writeln!(f, "ends            {storage} by a disk, with 74 · {stopped} by SIGTERM, with 0")?;
        writeln!(f, "full disks      {full} found no room and went on")?;
        writeln!(f, "refilled        {refilled} nodes that were emptied, damaged or replaced")?;
        writeln!(f, "without service {} at most", seconds(self.load.longest_gap))?;
        writeln!(f, "with a majority {} at most", seconds(self.longest_stall))?;
        writeln!(f, "healed          {}", self.back.map_or("never".into(), seconds))?;
        writeln!(
            f,
            "checked         {} operations, {} keys in {} components, in {:.2} s",
            checked.operations,
            checked.keys,
            checked.components,
            self.findings.took.as_secs_f64()
        )?;
        let verdict = match &checked.verdict {
            Verdict::Linearizable => "linearizable",
            Verdict::NotLinearizable(_) => "NOT linearizable",
            Verdict::Unknown => "unknown",
        };
        write!(f, "verdict         {verdict}")
    }
}
