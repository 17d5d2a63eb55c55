//! Results of a load.

use std::collections::BTreeMap;
use std::time::Duration;

use benchmark::findings as full;

use super::latencies::Latencies;
use super::machine::Usage;

/// Results of a load.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Number of requests that were answered within the measured time, without those answered by an
    /// error.
    pub operations: u64,
    /// Number of these operations that found nothing: `GET` of a key that does not exist.
    pub nothing: u64,
    /// Length of the measured time. Shorter than requested if the load was stopped or lost all
    /// connections.
    pub time: Duration,
    /// Latencies of the requests that were due within the measured time, in nanoseconds. An
    /// unanswered request counts with its age when it was given up.
    pub latencies: Latencies,
    /// Number of error replies, by first word.
    pub errors: BTreeMap<String, u64>,
    /// Text of the first error reply, with control characters escaped.
    pub first_error: Option<String>,
    /// Number of requests that had no answer when the load ended or their connection was lost.
    pub unanswered: u64,
    /// Number of lost connections, by reason.
    pub lost: BTreeMap<String, u64>,
    /// Use of the machine during the measured time. `None` until the load has ended.
    pub usage: Option<Usage>,
}

impl Findings {
    /// Returns the operations per second.
    pub fn rate(&self) -> f64 {
        self.to_full().rate()
    }

    /// Returns the user and system time of the servers per operation, if it is known.
    pub fn cpu_per_operation(&self) -> Option<Duration> {
        self.to_full().cpu_per_operation()
    }

    /// Returns what went wrong, if it makes these findings unrepresentative of the servers.
    #[doc(alias = "problem")]
    pub fn trouble(&self) -> Option<String> {
        self.to_full().trouble()
    }

    pub(super) fn from_full(full: full::Findings) -> Findings {
        Findings {
            operations: full.operations,
            nothing: full.nothing,
            time: full.time,
            errors: full.errors,
            first_error: full.first_error,
            unanswered: full.unanswered,
            lost: full.lost,
            usage: full.usage,
            latencies: Latencies(full.latencies),
        }
    }

    pub(super) fn to_full(&self) -> full::Findings {
        let own = self.clone();
        full::Findings {
            operations: own.operations,
            nothing: own.nothing,
            time: own.time,
            errors: own.errors,
            first_error: own.first_error,
            unanswered: own.unanswered,
            lost: own.lost,
            usage: own.usage,
            latencies: own.latencies.0,
            ..full::Findings::default()
        }
    }
}
