//! What monitoring sees of an archiver.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use admin::http::{self, Monitored};
use admin::metrics::Page;
use servers::net::listen::Claimed;

#[derive(Default)]
pub struct Metrics {
    /// In microseconds since 1970; zero until it is known.
    reach: AtomicU64,
    pub gaps: AtomicU64,
    pub failed_backups: AtomicU64,
}

impl Metrics {
    pub fn note_reach(&self, reach: u64) {
        self.reach.store(reach, Relaxed);
    }

    /// Answers requests in a local task.
    pub fn serve(self: Arc<Self>, port: Claimed) -> std::io::Result<()> {
        tokio::task::spawn_local(http::serve(port.listen()?, self));
        Ok(())
    }
}

impl Monitored for Metrics {
    async fn metrics(&self) -> String {
        let mut page = Page::default();
        page.gauge("raft_archive_reach_timestamp_seconds", "The latest time that can be restored.")
            .is(self.reach.load(Relaxed) as f64 / 1e6);
        page.counter("raft_archive_gaps_total", "Times that no node had the next entry any more.")
            .is(self.gaps.load(Relaxed));
        page.counter("raft_archive_failed_backups_total", "Full backups that have failed.")
            .is(self.failed_backups.load(Relaxed));
        page.text
    }

    async fn read(&self) -> bool {
        true
    }

    fn is_stopping(&self) -> bool {
        false
    }

    fn why_not_ready(&self) -> Option<String> {
        (self.reach.load(Relaxed) == 0).then(|| "nothing is archived yet".to_owned())
    }
}
