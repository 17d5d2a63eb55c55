//! Measures the nodes throughout a run, and fails if a resource grows steadily.
//!
//! - `timeline`: the measurements; `plot`: their picture; `trend`: the verdict on them.

mod plot;
mod timeline;
mod trend;

use anyhow::Result;

pub use timeline::Timeline;

use super::{Round, Run, Workload};
use crate::chaos::locked;
use crate::chaos::profiles::{Length, PHASE};

/// The budget for retained log.
pub const RETENTION: &str = "64MiB";
/// The node that no random fault ends in the first three quarters of a run, so that a leak adds up.
const SPARED: usize = 1;

pub struct Growth;

pub fn start(run: &mut Run) -> Growth {
    let directory = &run.plan.directory;
    println!("plots     {}", directory.join(timeline::PLOTS).display());
    timeline::record(&mut run.threads, &run.timeline, &run.cluster.processes, directory);
    Growth
}

impl Workload for Growth {
    fn begin_round(&mut self, run: &mut Run, round: &Round) -> Result<()> {
        if let Length::Time(duration) = run.plan.profile.length {
            run.cluster.spared = (round.left > PHASE.max(duration / 4)).then_some(SPARED);
        }
        Ok(())
    }

    fn conclude(&mut self, run: &mut Run) -> Result<()> {
        let timeline = locked(&run.timeline);
        let saved = timeline.save(&run.plan.directory);
        timeline.judge().and(saved)
    }
}
