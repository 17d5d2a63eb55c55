//! Runs many plans at once, and shortens a script that fails.

use std::sync::{Mutex, mpsc};
use std::thread;

use anyhow::Result;

use super::{Plan, Report, Script, Setup, run};

/// Runs the plans, `jobs` at a time, and passes each report to `conclude` as soon as it is ready.
///
/// # Errors
/// If a run cannot be set up.
pub fn run_all(
    setup: &Setup,
    plans: impl Iterator<Item = Plan> + Send,
    jobs: usize,
    mut conclude: impl FnMut(&Plan, Report),
) -> Result<()> {
    let plans = Mutex::new(plans);
    let next = || plans.lock().ok()?.next();
    thread::scope(|scope| {
        let (sender, reports) = mpsc::channel();
        for sender in vec![sender; jobs] {
            scope.spawn(move || {
                while let Some(plan) = next()
                    && sender.send((run(setup, &plan), plan)).is_ok()
                {}
            });
        }
        reports.into_iter().try_for_each(|(report, plan)| report.map(|it| conclude(&plan, it)))
    })
}

/// Returns the shortest script found that has a failure of this [kind](super::Failure::kind).
///
/// # Errors
/// If a run cannot be set up.
pub fn shorten(setup: &Setup, script: Script, kind: &str, jobs: usize) -> Result<Script> {
    shorten_with(script, jobs, |candidates| {
        let mut failing = Vec::new();
        run_all(setup, candidates.iter().cloned().map(Plan::Replay), jobs, |_, report| {
            if report.failure.is_some_and(|failure| failure.kind() == kind) {
                failing.push(report.script);
            }
        })?;
        Ok(failing.into_iter().min_by_key(|script| script.steps.len()))
    })
}

/// Leaves out ever smaller runs of steps before the last one. `find_failing` gets `jobs` candidates
/// at a time, and returns one that still fails.
fn shorten_with(
    mut script: Script,
    jobs: usize,
    mut find_failing: impl FnMut(&[Script]) -> Result<Option<Script>>,
) -> Result<Script> {
    let mut size = script.steps.len().saturating_sub(1);
    'sizes: while size > 0 {
        let removable = script.steps.len().saturating_sub(1);
        let candidates = Vec::from_iter((0..removable).step_by(size).map(|first| {
            let mut candidate = script.clone();
            candidate.steps.drain(first..removable.min(first + size));
            candidate
        }));
        for batch in candidates.chunks(jobs) {
            if let Some(shorter) = find_failing(batch)? {
                script = shorter;
                continue 'sizes;
            }
        }
        size = size.min(removable) / 2;
    }
    Ok(script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_a_failure_needs_are_left() {
        let long = "sites,secret kill:1 add:2 takeover:3 kill:4 repair:5 move:6 backup:7 restore:8";
        let fails = |script: &&Script| {
            ["takeover:3", "backup:7"].iter().all(|step| script.to_string().contains(step))
        };
        let find_failing = |candidates: &[Script]| Ok(candidates.iter().find(fails).cloned());
        let short = shorten_with(long.parse().unwrap(), 2, find_failing).unwrap();
        assert_eq!(short.to_string(), "sites,secret takeover:3 backup:7 restore:8");
    }
}
