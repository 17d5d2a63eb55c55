//! A backstop on the process's resident memory. Must never decide the effect of a log entry: the
//! store learns of memory pressure only through the log.

use std::cell::Cell;

use console::units::rounded_size;
use log::{info, warn};
use servers::group::api::Trouble;
use states::Time;
use tokio::sync::Notify;

/// Memory pressure begins above this percentage of a node's memory. A snapshot alone may take the
/// process to seven eighths.
const PRESSURE_START_PERCENT: u64 = 88;
/// Memory pressure ends below this percentage.
const PRESSURE_END_PERCENT: u64 = 82;

/// Number of additional clients that are admitted under pressure, so that someone can delete data.
const EXTRA_CLIENTS_UNDER_PRESSURE: usize = 64;

/// A sample of the process's memory usage.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemorySample {
    /// The resident memory, in bytes.
    pub resident: u64,
    /// The memory limit of the process, in bytes.
    pub allowed: u64,
}

impl MemorySample {
    /// Returns whether the measured memory use is high enough for memory pressure to begin.
    pub fn is_critical(self) -> bool {
        self.exceeds(PRESSURE_START_PERCENT)
    }

    fn exceeds(self, percent: u64) -> bool {
        self.resident > self.allowed / 100 * percent
    }
}

/// Tracks whether this node, or any voter, is short of memory.
#[derive(Default)]
pub struct MemoryPressure {
    last: Cell<MemorySample>,
    /// While under pressure: when it began, and how many clients may be connected.
    onset: Cell<Option<(Time, usize)>>,
    /// The log says that some voter is under pressure.
    pub is_logged: Cell<bool>,
    /// Wakes the task that reports memory pressure through the log.
    pub changed: Notify,
}

impl MemoryPressure {
    pub fn record_sample(&self, measured: MemorySample, connected: usize, now: Time) {
        self.last.set(measured);
        if measured.exceeds(if self.is_active() {
            PRESSURE_END_PERCENT
        } else {
            PRESSURE_START_PERCENT
        }) == self.is_active()
        {
            return;
        }
        self.onset
            .set((!self.is_active()).then_some((now, connected + EXTRA_CLIENTS_UNDER_PRESSURE)));
        self.changed.notify_one();
        match self.warning(now) {
            Some(warning) => warn!("{}", warning.text),
            None => info!("this node has enough memory again"),
        }
    }

    pub fn is_active(&self) -> bool {
        self.onset.get().is_some()
    }

    /// Returns whether writes that need memory are kept out of the log.
    #[inline]
    pub fn refuses_growth(&self) -> bool {
        self.is_active() || self.is_logged.get()
    }

    pub fn max_clients(&self) -> usize {
        self.onset.get().map_or(usize::MAX, |(_, most)| most)
    }

    pub fn warning(&self, now: Time) -> Option<Trouble> {
        let ((since, _), MemorySample { resident, allowed }) = (self.onset.get()?, self.last.get());
        let [resident, allowed] = [resident, allowed].map(rounded_size);
        let text = format!(
            "this node uses {resident} of its {allowed} memory limit, so writes that add data are \
             refused, and large clients are disconnected: delete keys, or give it more memory"
        );
        Some(Trouble { kind: "memory-pressure", about: None, lasts: (now - since).0, text })
    }
}
