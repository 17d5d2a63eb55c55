//! Chooses how a batch is executed, and submits it to the node.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;

use messages::Operation;
use servers::group::api::{Batch, Outcome};

use super::audit::Audit;
use super::{Connection, CounterGuard, large_requests, monitors};
use crate::backend::{Backend, Batching};

/// How a batch is executed.
pub enum Submission {
    /// The node executes the batch as it is.
    Ordinary(Batch),
    /// The server answers all requests itself.
    NotNeeded,
    Special(SpecialBatch),
}

/// A batch that needs extra handling around its submission.
pub enum SpecialBatch {
    /// The batch blocks or changes subscriptions, so the hub executes it.
    ForHub,
    /// The client tracks the keys that it reads, or the calls of its scripts are traced.
    Observed { batch: Batch, is_traced: bool },
    /// The batch only reads, and blocked clients may be about to change its keys.
    AfterBlockedClients(Batch),
    /// Another node has executed the batch, with this outcome.
    Replayed(Box<Outcome>),
}

impl<B: Backend> Connection<B> {
    /// Makes a batch of the collected requests. Shows them to monitors, unless that has to wait for
    /// their traces.
    #[inline]
    pub(super) fn plan_submission(&mut self) -> Submission {
        if self.stay.is_some()
            && let Some(outcome) = self.replay()
        {
            return Submission::Special(SpecialBatch::Replayed(Box::new(outcome)));
        }
        let (server, is_traced) = (&self.permit.server, self.needs_traces());
        if !is_traced && monitors::any_connected(server) {
            monitors::send_to_monitors(
                server,
                &self.client_session.client,
                &self.requests,
                &monitors::Traces::new(),
            );
        }
        self.plan_without_monitors(is_traced)
    }

    /// Returns what the node may do with the batch.
    ///
    /// Requests with large replies are not merged, since all replies would be held at once. Dividing
    /// gives other clients their turn within a long pipeline of reads, but monitors would be shown
    /// the rest twice.
    #[inline]
    pub(super) fn batching(&self) -> Batching {
        if !self.output.expects_large_replies() && self.requests.is_mergeable() {
            Batching::MayMerge
        } else if self.requests.are_several_reads() && !monitors::any_connected(&self.permit.server)
        {
            Batching::MayDivide
        } else {
            Batching::Fixed
        }
    }

    /// Like [`plan_submission`](Self::plan_submission), but does not show the requests to monitors.
    #[inline]
    pub(super) fn plan_without_monitors(&mut self, is_traced: bool) -> Submission {
        let stale = self.staleness();
        if self.requests.hub_request().is_some() {
            return Submission::Special(SpecialBatch::ForHub);
        }
        let Some(batch) = self.requests.batch(stale) else { return Submission::NotNeeded };
        if is_traced || self.is_tracking() {
            Submission::Special(SpecialBatch::Observed { batch, is_traced })
        } else if self.is_read_with_blocked_clients(&batch) {
            Submission::Special(SpecialBatch::AfterBlockedClients(batch))
        } else {
            Submission::Ordinary(batch)
        }
    }

    /// Submits a batch that the node must execute as it is, and waits for its outcome.
    pub(super) fn submit(&mut self, batch: Batch) -> impl Future<Output = io::Result<Outcome>> {
        self.submit_as(batch, Batching::Fixed)
    }

    /// Submits a batch to the node, waits for its outcome, and counts failures in the statistics.
    /// Keeps reading from the socket meanwhile, so that later requests get accurate arrival times.
    pub(super) async fn submit_as(
        &mut self,
        mut batch: Batch,
        mut batching: Batching,
    ) -> io::Result<Outcome> {
        batch.arrived = self.timing.start_of_timeout(batch.arrived);
        let backend = Rc::clone(&self.backend);
        let server = Rc::clone(&self.permit.server);
        let writes = batch.operations.iter().any(Operation::is_command);
        let mut audit = None;
        if writes && self.requests.admission.audit.has_candidate() {
            (audit, batching) = (Audit::of(&self.requests, &mut batch), Batching::Fixed);
        }
        if writes && self.stay.is_some() {
            batch.arrived = batch.arrived + Box::pin(self.wait_for_acknowledgement()).await?;
            self.request_record(&mut batch);
        }
        if self.client_session.client.no_touch.get() {
            server.memory.apply_no_touch(&mut batch);
        }
        let _counted = CounterGuard::new(&server.batches_in_flight, 1);
        let mut refusal = None;
        if let Some(mut check) = self.outage.fail_fast(&batch, &*backend, &server) {
            refusal = poll_fn(|cx| self.poll_while_reading_ahead(cx, check.as_mut())).await?;
        }
        let mut outcome = match refusal {
            Some(refusal) => refusal,
            None if let Some(large) = large_requests::find(&batch, &server) => {
                Box::pin(self.submit_large(batch, large)).await?
            }
            None => {
                let hang_up = writes.then(|| self.input.hang_up());
                let mut outcome = pin!(backend.submit_as(batch, batching, hang_up));
                poll_fn(|cx| self.poll_while_reading_ahead(cx, outcome.as_mut())).await?
            }
        };
        if self.stay.is_some() {
            self.leave_after_failure(&outcome)?;
        }
        if let Some(audit) = audit {
            audit.finish_for(&self.requests, &mut outcome, &server);
        }
        if writes {
            // A client that has disconnected never sees the error, so drop its later writes, which
            // would otherwise overtake the refused ones.
            self.client_session.should_close |= outcome == Outcome::Busy && self.input.is_closed();
            (self.client_session.last_write_index, self.client_session.expects_master) =
                (None, true);
        }
        match outcome {
            Outcome::Done { position: Some(position), .. } if writes => {
                self.client_session.last_write_index = Some(position.index);
            }
            Outcome::Done { .. } => {}
            _ if writes => server.statistics.borrow_mut().failed_proposals += 1,
            _ => server.statistics.borrow_mut().failed_reads += 1,
        }
        self.outage.record(&outcome, &server);
        Ok(outcome)
    }

    pub(super) async fn submit_special(&mut self, special: SpecialBatch) -> io::Result<Outcome> {
        match special {
            SpecialBatch::ForHub => Box::pin(self.submit_to_hub()).await,
            SpecialBatch::Observed { batch, is_traced } => {
                Box::pin(self.submit_observed(batch, is_traced)).await
            }
            SpecialBatch::AfterBlockedClients(batch) => {
                Box::pin(self.read_after_blocked_clients(batch)).await
            }
            SpecialBatch::Replayed(outcome) => Ok(*outcome),
        }
    }
}
