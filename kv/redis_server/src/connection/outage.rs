//! Fails a client's later requests quickly during an outage, so that each does not wait for its full
//! timeout.

use std::pin::Pin;
use std::time::Duration;

use servers::group::api::{Batch, Outcome};
use states::Time;

use crate::backend::Backend;
use crate::server::RedisServer;

/// Delay before such a request is rejected. Without it, clients would retry in a tight loop.
const REPLY_DELAY: Duration = Duration::from_millis(100);

/// A connection's record of its last failure during an outage.
#[derive(Default)]
pub struct Outage {
    /// When a batch last failed for lack of a leader, or ended with an unknown outcome.
    last_failure: Option<Time>,
}

impl Outage {
    /// Records the time if a batch's outcome indicates an outage.
    #[inline]
    pub fn record(&mut self, outcome: &Outcome, server: &RedisServer) {
        if let Outcome::NoLeader { .. } | Outcome::Refused(_) | Outcome::Uncertain { .. } = outcome
        {
            self.last_failure = Some((server.settings.clock)());
        }
    }

    /// Returns a check to await before a batch is submitted, if an outage may still last. The check
    /// refuses the batch if no leader has been known since the last failure, and no majority of the
    /// voters is reachable, both before and after `REPLY_DELAY`.
    #[inline]
    pub fn fail_fast<'a, B: Backend>(
        &self,
        batch: &Batch,
        backend: &'a B,
        server: &'a RedisServer,
    ) -> Option<Pin<Box<impl Future<Output = Option<Outcome>> + use<'a, B>>>> {
        let failed =
            self.last_failure.filter(|_| batch.stale.is_none() && !server.is_leader_known())?;
        Some(Box::pin(async move {
            let refusal = || server.no_leader_refusal(failed, || backend.status());
            refusal()?;
            tokio::time::sleep(REPLY_DELAY).await;
            refusal()
        }))
    }
}
