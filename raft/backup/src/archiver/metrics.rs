//! The archiver's Prometheus metrics and health checks.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use admin::protocol::exposition::{Page, seconds};
use admin::server::http::{self, Monitored};
use servers::net::listen::BoundAddress;

use super::maintenance::Counters;

/// The range that can be restored, in microseconds since 1970, and the counts.
type MetricValues = (Option<[u64; 2]>, Counters);

/// An archiver's metrics, shared between its thread and the HTTP server.
#[derive(Default)]
pub struct Metrics(Mutex<MetricValues>);

impl Metrics {
    pub(crate) fn values(&self) -> MutexGuard<'_, MetricValues> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers requests in a local task.
    pub fn serve(self: Arc<Self>, port: BoundAddress) -> std::io::Result<()> {
        tokio::task::spawn_local(http::serve(port.listen()?, self));
        Ok(())
    }
}

impl Monitored for Metrics {
    async fn metrics(&self) -> String {
        let ((range, counts), mut page) = (*self.values(), Page::default());
        let [begin, reach] = range.unwrap_or_default().map(seconds);
        page.gauge("raft_archive_begin_timestamp_seconds", "The beginning of the unbroken range.")
            .is(begin);
        page.gauge("raft_archive_reach_timestamp_seconds", "The latest time that can be restored.")
            .is(reach);
        page.counter("raft_archive_gaps_total", "Times that the log could not be continued.")
            .is(counts.gaps);
        page.counter("raft_archive_failed_backups_total", "Full backups that have failed.")
            .is(counts.failed_backups);
        page.counter("raft_archive_failed_deletions_total", "Attempts to delete that have failed.")
            .is(counts.failed_deletions);
        page.text
    }

    async fn read(&self) -> bool {
        true
    }

    fn is_stopping(&self) -> bool {
        false
    }

    fn why_not_ready(&self) -> Option<String> {
        self.values().0.is_none().then(|| "the latest writes cannot be restored".to_owned())
    }
}
