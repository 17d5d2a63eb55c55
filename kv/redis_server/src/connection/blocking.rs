//! Passes a connection's blocking commands and subscriptions to the hub, and sends its push
//! messages. Must send messages only between complete replies.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::Poll;

use hub::SubscriptionChange;
use messages::Operation;
use servers::group::api::{Batch, Outcome};
use store::arguments::Arguments;

use super::pipeline::Pipeline;
use super::{Connection, MAX_READ_AHEAD_WHILE_STALLED};
use crate::backend::Backend;
use crate::commands::{Command, Kind};
use crate::replies;
use crate::route_target::RouteTarget;
use crate::server::shared_hub::NO_HUB;

/// Number of bytes of push messages that are written at a time.
const PUSH_CHUNK_BYTES: usize = 64 << 10;

/// Maximum number of hub requests that a read waits for.
const MAX_HUB_WAITS: usize = 8;

impl<B: Backend> Connection<B> {
    /// Hands the batch to the hub as a single request, and waits for the outcome. Fails as soon as
    /// the client disconnects, so that no element is popped for it.
    pub(super) async fn submit_to_hub(&mut self) -> io::Result<Outcome> {
        let mut outcome = self.submit_to_hub_once().await?;
        self.leave_after_failure(&outcome)?;
        if let Outcome::Done { replies, .. } = &mut outcome {
            replies.resize(self.requests.iter_batch().count(), replies[0].clone());
        }
        Ok(outcome)
    }

    async fn submit_to_hub_once(&mut self) -> io::Result<Outcome> {
        let (server, inbox) =
            (Rc::clone(&self.permit.server), Rc::clone(&self.client_session.client.inbox));
        let (Some(shared_hub), Some((target, scope, request))) =
            (&server.shared_hub, self.requests.hub_request())
        else {
            return Ok(Outcome::Done { replies: vec![NO_HUB.into()], position: None });
        };
        let now = (server.settings.clock)();
        let charged = match target {
            // A subscriber is closed for every temporary failure; see `hub::is_temporary`.
            _ if server.stopping.get() && target.changes_subscriptions() => {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            _ if server.stopping.get() => return Ok(Outcome::Stopped),
            RouteTarget::Server(&Command { kind: Kind::Subscription(audience, adds), .. }) => {
                let changes =
                    self.requests.iter_batch().filter(|(target, _)| target.changes_subscriptions());
                let all = Vec::from_iter(
                    changes.map(|(_, request)| Arguments::decode_unchecked(request)),
                );
                self.check_subscription_memory(&all, adds).inspect(|_| {
                    let names = all.into_iter().flat_map(|request| request.skip(1)).collect();
                    let change = SubscriptionChange { audience, adds, names };
                    shared_hub.with_hub(|hub| hub.change_subscriptions(&inbox, change, now));
                })
            }
            _ => {
                let parsed = self.parse_and_check_wait(scope, request);
                match parsed.ok_or(io::ErrorKind::UnexpectedEof)? {
                    Ok((mut wait, bytes)) => {
                        self.prepare_wait(&mut wait).await?;
                        if self.input.is_closed() {
                            return Err(io::ErrorKind::UnexpectedEof.into());
                        }
                        shared_hub.with_hub(|hub| hub.block_client(Rc::clone(&inbox), wait, now));
                        Ok(bytes)
                    }
                    Err(why) => Err(why),
                }
            }
        };
        match charged {
            Ok(bytes) => self.hub_accounting.memory_bytes += bytes,
            Err(why) => {
                return Ok(Outcome::Done {
                    replies: vec![format!("-{why}\r\n").into()],
                    position: None,
                });
            }
        }
        self.publish_info_and_charge_memory();
        loop {
            let outcome = poll_fn(|cx| {
                inbox.register_waker(cx.waker());
                let outcome = inbox.take_outcome();
                if outcome.is_some() || inbox.bytes() > 0 {
                    return Poll::Ready(io::Result::Ok(outcome));
                }
                // Reading ahead has ended at EOF or at the limit. Beyond the limit a disconnect
                // would go unnoticed, so close the connection in both cases.
                std::task::ready!(self.poll_read_ahead(cx, MAX_READ_AHEAD_WHILE_STALLED))?;
                Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()))
            });
            let outcome = outcome.await?;
            self.send_messages().await?;
            if let Some(outcome) = outcome {
                // Time spent blocked must not count towards the slow log or latency spikes.
                let now = (server.settings.clock)();
                self.timing.restart(now);
                self.client_session.client.last_request_at.set(now);
                self.client_session.last_write_index = None;
                return Ok(outcome);
            }
        }
    }

    /// Sends the push messages that are currently queued for the client.
    pub(super) async fn send_messages(&mut self) -> io::Result<()> {
        let inbox = Rc::clone(&self.client_session.client.inbox);
        for _ in 0..inbox.bytes().div_ceil(PUSH_CHUNK_BYTES) {
            self.stay.iter_mut().for_each(|stay| stay.pin());
            inbox.take_pushes(PUSH_CHUNK_BYTES, |push| {
                replies::put(push, self.client_session.protocol, &mut self.output.buffer)
            });
            self.write().await?;
        }
        Ok(())
    }

    /// Returns whether a batch has only linearizable reads while a client of this node is blocked.
    pub(super) fn is_read_with_blocked_clients(&self, batch: &Batch) -> bool {
        self.permit.server.shared_hub.as_ref().is_some_and(|it| it.hub.borrow().has_waiters())
            && batch.stale.is_none()
            && !batch.operations.iter().any(Operation::is_command)
    }

    /// Executes a batch of reads once no blocked client is about to change its keys. Redis serves
    /// blocked clients right after a push, so no other client sees the element in between. A
    /// follower may learn of the push only through the read itself, which is then repeated.
    pub(super) async fn read_after_blocked_clients(
        &mut self,
        mut batch: Batch,
    ) -> io::Result<Outcome> {
        let server = Rc::clone(&self.permit.server);
        let Some(shared_hub) = &server.shared_hub else { return self.submit(batch).await };
        let (operations, clock, mut left) =
            (batch.operations.clone(), server.settings.clock, MAX_HUB_WAITS);
        let must_wait = |requests: &Pipeline| {
            let keys =
                || Vec::from_iter(requests.store_commands().flat_map(|stored| stored.keys()));
            shared_hub.is_serving_waiters(clock) && shared_hub.hub.borrow().may_change(&keys())
        };
        loop {
            while left > 0 && must_wait(&self.requests) {
                shared_hub.progress.notified().await;
                left -= 1;
            }
            let outcome = self.submit(batch).await?;
            if left == 0 || !matches!(outcome, Outcome::Done { .. }) || !must_wait(&self.requests) {
                return Ok(outcome);
            }
            batch = Batch { arrived: clock(), operations: operations.clone(), stale: None };
        }
    }
}
