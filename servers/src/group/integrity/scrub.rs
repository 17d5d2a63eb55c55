//! Decides when the node's files are scrubbed. Must never have two scrubs under way.

use messages::LogPosition;
use states::{Micros, Time};

use crate::group::background::BackgroundTask;

/// Interval at which the node checks that its files are still there.
const PROBE_INTERVAL: Micros = Micros(1_000_000);

/// The schedule for scrubbing all files.
#[derive(Debug)]
pub(crate) struct ScrubSchedule {
    /// Time from the end of one scrub to the next; zero if there are none unless asked for.
    interval: Micros,
    next: Option<Time>,
    is_under_way: bool,
    /// An operator has requested a scrub, which must begin after the request.
    is_wanted: bool,
    next_probe: Time,
}

impl ScrubSchedule {
    /// Creates the schedule. Startup has just read the files, so the first scrub is one interval
    /// away.
    pub fn new(interval: Micros, now: Time) -> ScrubSchedule {
        let mut scrub = ScrubSchedule {
            interval,
            next: None,
            is_under_way: true,
            is_wanted: false,
            next_probe: now + PROBE_INTERVAL,
        };
        scrub.on_read(None, now);
        scrub
    }

    pub fn request(&mut self) {
        self.is_wanted = true;
    }

    pub fn is_busy(&self) -> bool {
        self.is_under_way || self.is_wanted
    }

    pub fn task(&mut self, now: Time) -> Option<BackgroundTask> {
        if self.is_under_way || !(self.is_wanted || self.next.is_some_and(|next| next <= now)) {
            return self.probe(now);
        }
        (self.is_under_way, self.is_wanted) = (true, false);
        Some(BackgroundTask::Scrub(None))
    }

    fn probe(&mut self, now: Time) -> Option<BackgroundTask> {
        (self.interval > Micros(0) && self.next_probe <= now).then(|| {
            self.next_probe = now + PROBE_INTERVAL;
            BackgroundTask::Probe
        })
    }

    /// Notes the end of a task, which may have been for one snapshot only.
    pub fn on_read(&mut self, only: Option<LogPosition>, now: Time) {
        if only.is_none() {
            self.is_under_way = false;
            self.next = (self.interval > Micros(0)).then(|| now + self.interval);
        }
    }
}
