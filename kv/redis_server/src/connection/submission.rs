//! Chooses how a batch gets its outcome, and submits the batches that need more than
//! [`Connection::submit`].

use std::io;

use servers::group::api::{Batch, Outcome};

use super::requests::is_spent;
use super::{Connection, monitors};
use crate::backend::Backend;

/// Maximum size of a client's last replies if its next request is to share a batch, in bytes.
const SMALL_REPLY: usize = 4 << 10;

/// How a batch gets its outcome.
pub enum Submission {
    /// The node executes the batch as it is.
    Ordinary(Batch),
    /// The server answers all requests itself.
    NotNeeded,
    Special(SpecialBatch),
}

/// A batch that needs more than being submitted.
pub enum SpecialBatch {
    /// Its request blocks, or changes subscriptions.
    ForHub,
    /// The client tracks the keys that it reads, or the calls of its scripts are traced.
    Observed { batch: Batch, is_traced: bool },
    /// It only reads, and blocked clients may be about to change its keys.
    BehindWaiters(Batch),
}

impl<B: Backend> Connection<B> {
    /// Makes a batch of the collected requests. Shows them to monitors, unless that has to wait for
    /// their traces.
    #[inline]
    pub(super) fn plan_submission(&mut self) -> Submission {
        let (server, is_traced) = (&self.permit.server, self.needs_traces());
        if !is_traced && monitors::exist(server) {
            monitors::show(
                server,
                &self.client_session.client,
                &self.requests,
                &monitors::Traces::new(),
            );
        }
        self.plan_again(is_traced)
    }

    /// Returns whether the request may be executed in one batch with those of other clients. Large
    /// replies would all be held at once.
    #[inline]
    pub(super) fn may_share(&self) -> bool {
        self.last_reply_bytes <= SMALL_REPLY && self.requests.is_one_plain_command()
    }

    /// Returns whether the node may answer only the first requests, and leave the rest to the next
    /// batch. Other clients then get their turn within a long pipeline of reads. Monitors have already
    /// been shown the whole batch.
    #[inline]
    pub(super) fn may_divide(&self) -> bool {
        self.requests.are_several_reads() && !monitors::exist(&self.permit.server)
    }

    /// Returns whether a request of a shared batch had no effect because the others have used up the
    /// batch's limits.
    #[inline]
    pub(super) fn is_crowded_out(&self, outcome: Option<&Outcome>) -> bool {
        matches!(outcome, Some(Outcome::Done { replies, .. }) if replies.first().is_some_and(|it| is_spent(it)))
    }

    /// Submits requests that had no effect once more, in a batch of their own.
    pub(super) async fn submit_again(&mut self) -> io::Result<Option<Outcome>> {
        let since = self.waiting_since();
        self.restart_queued_request_timeouts();
        self.latency_before_recorded_arrival
            .add(self.request_timeouts_start_no_earlier_than - since);
        match self.plan_again(self.needs_traces()) {
            Submission::Ordinary(batch) => self.submit(batch).await.map(Some),
            Submission::Special(special) => self.submit_special(special).await.map(Some),
            Submission::NotNeeded => Ok(None),
        }
    }

    /// Like [`plan_submission`](Self::plan_submission), for requests that monitors have seen.
    #[inline]
    fn plan_again(&mut self, is_traced: bool) -> Submission {
        let stale = self.staleness();
        if self.requests.for_the_hub().is_some() {
            return Submission::Special(SpecialBatch::ForHub);
        }
        let Some(batch) = self.requests.batch(stale) else { return Submission::NotNeeded };
        if is_traced || self.is_tracking() {
            Submission::Special(SpecialBatch::Observed { batch, is_traced })
        } else if self.reads_beside_waiters(&batch) {
            Submission::Special(SpecialBatch::BehindWaiters(batch))
        } else {
            Submission::Ordinary(batch)
        }
    }

    pub(super) async fn submit_special(&mut self, special: SpecialBatch) -> io::Result<Outcome> {
        match special {
            SpecialBatch::ForHub => Box::pin(self.ask_hub()).await,
            SpecialBatch::Observed { batch, is_traced } => {
                Box::pin(self.submit_observed(batch, is_traced)).await
            }
            SpecialBatch::BehindWaiters(batch) => Box::pin(self.read_behind_waiters(batch)).await,
        }
    }
}
