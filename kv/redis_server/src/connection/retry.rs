//! Submits a batch again if the store has deferred it from its first request on.
//!
//! That happens to a request that was merged with others which used up the limits of the batch, to a
//! slow write behind too much work in the log, and to a write after a single request has added more
//! than 17 MiB to a full cache. The client is slowed down by ordinary backpressure meanwhile. A
//! blocking command that has found nothing goes to the hub.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use servers::group::api::Outcome;
use states::Micros;
use store::Deferral;

use super::Connection;
use super::pipeline::Postponed;
use super::submission::Submission;
use crate::backend::{Backend, Batching};
use crate::background::memory_limit;
use crate::server::RedisServer;

/// Time between two checks of the eviction's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Time without an eviction after which a write stops waiting, and gets `OOM`.
const STALL_TIMEOUT: Micros = Micros(30_000_000);

/// Minimum estimate of the memory that a write adds, once its own size has proved too low, in
/// bytes.
const MIN_ESTIMATE_BYTES: usize = 1 << 20;

impl<B: Backend> Connection<B> {
    /// Returns why the whole batch must be submitted again. If only its later requests were
    /// deferred, leaves them to the next batch.
    #[inline]
    pub(super) fn take_deferral(&mut self, outcome: Option<&Outcome>) -> Option<Postponed> {
        let Some(Outcome::Done { replies, .. }) = outcome else { return None };
        self.requests.cut_at_deferral(replies)
    }

    /// Submits a deferred batch until it has another outcome, or another attempt cannot help.
    pub(super) async fn retry(
        &mut self,
        mut deferral: Postponed,
        mut batching: Batching,
        outcome: &mut Option<Outcome>,
    ) -> io::Result<()> {
        let (server, backend) = (Rc::clone(&self.permit.server), Rc::clone(&self.backend));
        let (mut turn, mut estimate) = (None, self.requests.size());
        loop {
            match deferral {
                Postponed::MustWait => drop(turn.take()),
                Postponed::Deferred(Deferral::BatchSpent) if batching == Batching::MayMerge => {}
                Postponed::Deferred(Deferral::BatchSpent) => return Ok(()),
                Postponed::Deferred(Deferral::Overloaded) if self.has_timed_out() => {
                    *outcome = Some(Outcome::Busy);
                    self.client_session.should_close |= self.input.is_closed();
                    return Ok(());
                }
                Postponed::Deferred(Deferral::Overloaded) => {}
                Postponed::Deferred(Deferral::EvictionBehind) => {
                    // This node's connections take turns, so that they do not compete for the freed
                    // memory.
                    if turn.is_none() {
                        self.expect_change(None);
                        turn =
                            Some(self.read_ahead_until(server.memory.eviction_turn.lock()).await?);
                    }
                    if !self.read_ahead_until(wait_for_room(estimate, &server, &*backend)).await? {
                        return Ok(());
                    }
                    estimate = estimate.saturating_mul(2).max(MIN_ESTIMATE_BYTES);
                    self.limit_waits_after_delay();
                }
            }
            batching = Batching::Fixed;
            // With a new timeout for each attempt, an overload would never end.
            if deferral != Postponed::Deferred(Deferral::Overloaded) {
                let now = (server.settings.clock)();
                self.timing.restart_after_delay(&self.client_session.client, now);
            }
            *outcome = match self.plan_without_monitors(self.needs_traces()) {
                Submission::Ordinary(batch) => Some(self.submit(batch).await?),
                Submission::Special(special) => Some(self.submit_special(special).await?),
                Submission::NotNeeded => None,
            };
            let Some(next) = self.take_deferral(outcome.as_ref()) else { return Ok(()) };
            deferral = next;
        }
    }

    pub(super) fn has_timed_out(&self) -> bool {
        let settings = &self.permit.server.settings;
        let start = self.timing.start_of_timeout(self.requests.arrived().unwrap_or_default());
        (settings.clock)() >= start + Micros::from(settings.client_timeout)
    }
}

/// Waits until a write that adds this many bytes fits. Returns false if eviction makes no progress, or
/// the server stops.
async fn wait_for_room(bytes: usize, server: &RedisServer, backend: &impl Backend) -> bool {
    let clock = server.settings.clock;
    let (mut evicted, mut progressed) = (0, clock());
    while !server.stopping.get() && clock() < progressed + STALL_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(gauge) = memory_limit::read_gauge_if_leader_known(server, backend).await else {
            continue;
        };
        if gauge.capacity.has_evicted_enough_for(bytes, backend.status().level) {
            return true;
        }
        if std::mem::replace(&mut evicted, gauge.capacity.evicted) != evicted {
            progressed = clock();
        }
    }
    false
}
