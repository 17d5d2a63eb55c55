//! What a node knows of restore drills. A drill is a short process that Prometheus cannot scrape, so
//! it reports its outcome to every member.

use console::text;
use serde::{Deserialize, Serialize};
use servers::group::api::Trouble;
use states::WallTime;

use crate::protocol::archives::DrillReport;
use crate::protocol::exposition::{Page, seconds};

/// The file in the data directory that keeps [`Drills`].
pub const FILE: &str = "last-drill.json";

/// Times are microseconds since 1970, by this node's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drills {
    last_success_us: u64,
    /// The time and the text of the last drill, if it has failed.
    failure: Option<(u64, String)>,
}

impl Drills {
    pub fn note(&mut self, DrillReport { drilled, failure, .. }: DrillReport, now: WallTime) {
        self.failure = failure.map(|why| {
            (now.0, text::plain(&format!("the last restore drill of {drilled} has failed: {why}")))
        });
        if self.failure.is_none() {
            self.last_success_us = now.0;
        }
    }

    pub fn warning(&self, now: WallTime) -> Option<Trouble> {
        let (at, text) = self.failure.clone()?;
        Some(Trouble { kind: "drill-failed", about: None, lasts: now.0.saturating_sub(at), text })
    }

    /// Adds nothing unless a drill has reported, so that no alert fires where none is scheduled.
    pub fn add_metrics(&self, page: &mut Page) {
        if *self != Drills::default() {
            page.gauge("raft_drill_success_timestamp_seconds", "Unix time of the last good drill.")
                .is(seconds(self.last_success_us));
        }
    }
}
