//! The backstop on the memory that the process really uses. Must never decide what an entry does:
//! the store learns of pressure only through the log.

use std::cell::Cell;

use console::units::rounded_size;
use log::{info, warn};
use servers::group::api::Trouble;
use states::Time;
use tokio::sync::Notify;

/// The percentage of a node's memory at which pressure begins, and that below which it ends. A
/// snapshot may take the process to seven eighths by itself.
const BEGINS: u64 = 88;
const ENDS: u64 = 82;

/// Number of further clients that get in under pressure, so that somebody can delete data.
const FURTHER_CLIENTS: usize = 64;

/// One look at the process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Measured {
    /// The bytes that it uses.
    pub resident: u64,
    /// The bytes that it may use.
    pub allowed: u64,
}

impl Measured {
    /// Returns whether the measured memory use is high enough for memory pressure to begin.
    pub fn is_critical(self) -> bool {
        self.exceeds(BEGINS)
    }

    fn exceeds(self, percent: u64) -> bool {
        self.resident > self.allowed / 100 * percent
    }
}

#[derive(Default)]
pub struct Pressure {
    last: Cell<Measured>,
    /// Since when it lasts, and how many clients may be connected meanwhile.
    onset: Cell<Option<(Time, usize)>>,
    /// The log says that some voter is under pressure.
    pub is_logged: Cell<bool>,
    /// Wakes the task that tells the log.
    pub changed: Notify,
}

impl Pressure {
    pub fn note(&self, measured: Measured, connected: usize, now: Time) {
        self.last.set(measured);
        if measured.exceeds(if self.is_on() { ENDS } else { BEGINS }) == self.is_on() {
            return;
        }
        self.onset.set((!self.is_on()).then_some((now, connected + FURTHER_CLIENTS)));
        self.changed.notify_one();
        match self.warning(now) {
            Some(warning) => warn!("{}", warning.text),
            None => info!("this node has enough memory again"),
        }
    }

    pub fn is_on(&self) -> bool {
        self.onset.get().is_some()
    }

    /// Returns whether writes that need memory are kept out of the log.
    #[inline]
    pub fn refuses_growth(&self) -> bool {
        self.is_on() || self.is_logged.get()
    }

    pub fn max_clients(&self) -> usize {
        self.onset.get().map_or(usize::MAX, |(_, most)| most)
    }

    pub fn warning(&self, now: Time) -> Option<Trouble> {
        let ((since, _), Measured { resident, allowed }) = (self.onset.get()?, self.last.get());
        let [resident, allowed] = [resident, allowed].map(rounded_size);
        let text = format!(
            "this node uses {resident} of its {allowed} memory limit, so writes that add data are \
             refused, and large clients are disconnected: delete keys, or give it more memory"
        );
        Some(Trouble { kind: "memory-pressure", about: None, lasts: (now - since).0, text })
    }
}
