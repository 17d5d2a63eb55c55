//! The demo commands `load`, `chaos` and `verify`. Must never report unchecked replies as
//! linearizable.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use console::print;
use linearizability::Linearizability;
use testbed::builder;
use testbed::cluster::Cluster;
use testbed::faults::{FaultTarget, FaultTiming, Faults};
use testbed::history::CheckResult;
use testbed::load::{Keys, Load, Mix, Plan, Report};

use super::formatting;
use super::session::{LineResult, Session};

/// Maximum number of operations in the history.
const MAX_HISTORY_OPERATIONS: usize = 200_000;
/// Maximum operations per second during `chaos`. Low, because the nodes share the machine with the
/// clients and the checker.
const CHAOS_RATE: u64 = 2_000;

impl Session {
    /// Starts a load in the background that increments counters.
    pub(super) fn load_on(&mut self) -> anyhow::Result<String> {
        if self.load.is_some() {
            return Ok("load is already on".to_owned());
        }
        self.load = Some(self.start_load("load", Mix::Counts, 16, None));
        Ok("incrementing a counter in the background; 'load off' shows the rate and the longest \
             gap"
        .to_owned())
    }

    /// Stops the load in the background and returns its results.
    pub(super) fn load_off(&mut self) -> anyhow::Result<String> {
        let Some(load) = self.load.take() else { return Ok("load is already off".to_owned()) };
        let report = load.stop();
        let rate = report.acknowledged as f64 / report.time.as_secs_f64();
        let time = formatting::duration(report.time);
        let mut text = format!("{} increments in {time}, {rate:.0}/s", report.acknowledged);
        if report.slowed {
            text.push_str(" (throttled: the history for 'verify' is full)");
        }
        Ok(format!("{text}\n{}", format_outcomes(&report)))
    }

    /// Injects random faults under load, for this time or until Ctrl-C. Afterwards all links are
    /// healed and all nodes run.
    pub(super) fn chaos(&mut self, time: Duration) -> anyhow::Result<String> {
        let committed = self.cluster.highest_commit_index();
        repair_all_faults(&mut self.cluster)?;
        self.cluster.wait_until_applied(committed)?;
        for number in 1..=self.cluster.nodes.len() {
            self.disconnect(number);
        }
        let load = self.start_load("chaos", Mix::Everything, 4, Some(CHAOS_RATE));
        let mut faults = Faults::new(rand::random(), self.fault_pace());
        let watched = io::stdout().is_terminal();
        // Ignore errors: if the output is closed, printing the final result will fail too.
        let mut say = |line: &str| drop(watched.then(|| print::line(line)));
        let start = Instant::now();
        let run = faults.run(&mut self.cluster, time, &mut say);
        let stopped = self.cluster.interrupt.take().then(|| start.elapsed());
        let report = load.stop();
        if stopped.is_none() {
            run?;
        }
        let committed = self.cluster.highest_commit_index();
        self.cluster.wait_for_leader(Instant::now())?;
        self.cluster.wait_until_applied(committed)?;

        let kinds = faults.counts().iter().map(|(kind, count)| format!("{kind} {count}"));
        let kinds: Vec<String> = kinds.collect();
        let text = match &kinds[..] {
            [] => "no faults were injected in so short a time".to_owned(),
            _ => format!("faults: {}", kinds.join(" · ")),
        };
        let stopped =
            stopped.map(|after| format!("stopped after {}\n", formatting::duration(after)));
        let stopped = stopped.unwrap_or_default();
        Ok(format!(
            "{stopped}{text}\n{}\nhealed; all nodes run and have applied entry {committed}",
            format_outcomes(&report)
        ))
    }

    /// Checks whether the replies to all commands so far, including those of `load` and `chaos`,
    /// were linearizable.
    pub(super) fn verify(&mut self) -> LineResult {
        format_verdict(&self.history.verify())
    }

    /// Returns the timing of faults, which is ten times slower in a cluster with slow elections.
    fn fault_pace(&self) -> FaultTiming {
        let FaultTiming { lasts, quiet } = FaultTiming::default();
        match self.cluster.pace {
            builder::Timing::Usual => FaultTiming { lasts, quiet },
            builder::Timing::Slow => FaultTiming {
                lasts: lasts.start * 10..lasts.end * 10,
                quiet: quiet.start * 10..quiet.end * 10,
            },
        }
    }

    fn start_load(&mut self, name: &str, mix: Mix, pipeline: usize, rate: Option<u64>) -> Load {
        self.loads += 1;
        let prefix = format!("{name}:{}", self.loads);
        let plan = Plan {
            clients: 2 * self.cluster.nodes.len().min(3),
            pipeline,
            keys: Keys { prefix, groups: 8, fresh_after: 10_000 },
            rate,
            most: MAX_HISTORY_OPERATIONS,
            patience: self.cluster.pace.client_timeout(),
            seed: rand::random(),
            ..Plan::new(mix, "", 1)
        };
        Load::start(&self.history, self.cluster.addresses(), plan)
    }
}

fn format_outcomes(report: &Report) -> String {
    let gap = formatting::duration(report.longest_gap);
    format!("operations: {report}\nlongest time without an acknowledged write: {gap}")
}

/// Returns the verdict, with the number of operations and keys that it is based on.
fn format_verdict(findings: &CheckResult) -> LineResult {
    let checked = &findings.checked;
    let (operations, keys) = (checked.operations, checked.keys);
    let plural = |count: usize| if count == 1 { "" } else { "s" };
    let (ops, ks) = (plural(operations), plural(keys));
    let mut basis = format!("{operations} operation{ops} over {keys} key{ks}");
    if findings.unchecked_keys > 0 {
        let out = findings.unchecked_keys;
        basis.push_str(&format!(
            "; {out} keys skipped, because commands that the checker does not support changed them"
        ));
    }
    match &checked.verdict {
        _ if operations == 0 => LineResult::Refused(format!(
            "nothing to check ({basis}); run 'chaos 10s' to generate operations"
        )),
        Linearizability::Linearizable => LineResult::Text(format!(
            "linearizable: {basis}, checked in {}",
            formatting::duration(findings.took)
        )),
        Linearizability::NotLinearizable(why) => {
            LineResult::Refused(format!("NOT linearizable: {basis}\n{why}"))
        }
        Linearizability::Unknown => {
            LineResult::Refused(format!("undecided: {basis}; the checker gave up"))
        }
    }
}

/// Heals all links, and resumes or starts all nodes that are paused or down.
fn repair_all_faults(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.links.heal();
    for number in 1..=cluster.nodes.len() {
        cluster.resume(number)?;
        cluster.restart(number)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use linearizability::kv::Checked;

    use super::*;

    fn verdict(verdict: Linearizability, operations: usize, unchecked_keys: usize) -> LineResult {
        let checked = Checked { verdict, operations, keys: 3, components: 2 };
        format_verdict(&CheckResult { checked, unchecked_keys, took: Duration::from_millis(20) })
    }

    #[test]
    fn only_what_was_found_linearizable_is_called_so() {
        let LineResult::Text(text) = verdict(Linearizability::Linearizable, 7, 0) else {
            panic!("it is")
        };
        assert_eq!(text, "linearizable: 7 operations over 3 keys, checked in 20 ms");
        let LineResult::Text(text) = verdict(Linearizability::Linearizable, 7, 2) else {
            panic!("it is")
        };
        assert!(text.contains("2 keys skipped"), "{text}");
        let why = || Linearizability::NotLinearizable("GET a -> nil".to_owned());
        for (verdict, begin) in [
            (verdict(why(), 7, 0), "NOT linearizable: 7 operations over 3 keys\nGET a -> nil"),
            (verdict(Linearizability::Unknown, 7, 0), "undecided: 7 operations"),
            (verdict(Linearizability::Linearizable, 0, 0), "nothing to check"),
        ] {
            let LineResult::Refused(text) = verdict else { panic!("not a failed line: {begin}") };
            assert!(text.starts_with(begin), "{text}");
        }
    }
}
