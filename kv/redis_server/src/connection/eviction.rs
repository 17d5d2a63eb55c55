//! Retries a write that fits only once more keys are evicted. That happens only
//! after a single request has added more than 17 MiB. The client is slowed down by ordinary
//! backpressure meanwhile.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use servers::group::api::Outcome;
use states::Micros;

use super::Connection;
use crate::backend::Backend;
use crate::background::memory_limit;
use crate::server::RedisServer;

/// Time between two checks of the eviction's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Time without an eviction after which a write stops waiting, and gets `OOM`.
const STALL_TIMEOUT: Micros = Micros(30_000_000);

/// The least that a write is assumed to add once its own size has proved too low an estimate.
const LEAST_ESTIMATE: usize = 1 << 20;

impl<B: Backend> Connection<B> {
    #[inline]
    pub(super) fn awaits_eviction(&self, outcome: Option<&Outcome>) -> bool {
        matches!(outcome, Some(Outcome::Done { replies, .. }) if self.requests.awaits_eviction(replies))
    }

    /// Submits the batch again whenever it should fit, until it has another outcome. This node's
    /// connections do so one at a time, in order, so that their retries do not compete for the room.
    pub(super) async fn submit_after_eviction(
        &mut self,
        outcome: &mut Option<Outcome>,
    ) -> io::Result<()> {
        let (server, backend) = (Rc::clone(&self.permit.server), Rc::clone(&self.backend));
        self.expect_change(None);
        let _turn = self.read_ahead_until(server.memory.eviction_turn.lock()).await?;
        let mut estimate = self.requests.size();
        while self.awaits_eviction(outcome.as_ref())
            && self.read_ahead_until(wait_for_room(estimate, &server, &*backend)).await?
        {
            *outcome = self.submit_again().await?;
            estimate = estimate.saturating_mul(2).max(LEAST_ESTIMATE);
        }
        Ok(())
    }

    async fn read_ahead_until<T>(&mut self, awaited: impl Future<Output = T>) -> io::Result<T> {
        let mut awaited = pin!(awaited);
        poll_fn(|cx| self.poll_while_reading_ahead(cx, awaited.as_mut())).await
    }
}

/// Waits until a write that adds this many bytes fits. Returns false if eviction makes no progress, or
/// the server stops.
async fn wait_for_room(bytes: usize, server: &RedisServer, backend: &impl Backend) -> bool {
    let clock = server.settings.clock;
    let (mut evicted, mut progressed) = (0, clock());
    while !server.stopping.get() && clock() < progressed + STALL_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(gauge) = memory_limit::current(server, backend).await else { continue };
        if gauge.capacity.has_evicted_enough_for(bytes, backend.status().level) {
            return true;
        }
        if std::mem::replace(&mut evicted, gauge.capacity.evicted) != evicted {
            progressed = clock();
        }
    }
    false
}
