//! The settings of an archiver.

use std::time::Duration;

/// When an archiver stores files, and how long it keeps them.
#[derive(Clone, Copy, Debug)]
pub struct ArchiverSettings {
    /// How far back a restore must be possible.
    pub keep: Duration,
    /// Interval between full backups.
    pub full_every: Duration,
    /// Interval at which new entries are stored, unless it is the
    /// [default](ArchiverSettings::interval()).
    pub interval: Option<Duration>,
    /// Bytes to keep free on a local volume, or `None` for the default.
    pub reserve: Option<u64>,
}

impl ArchiverSettings {
    /// Returns how often new entries are stored. Object stores charge for each request.
    pub fn interval(&self, is_remote: bool) -> Duration {
        self.interval.unwrap_or(Duration::from_secs(if is_remote { 5 } else { 1 }))
    }
}
