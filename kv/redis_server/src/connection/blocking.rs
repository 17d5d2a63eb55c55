//! Passes a connection's blocking commands and subscriptions to the hub, and sends its push
//! messages. Must send messages only between complete replies.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::Poll;

use hub::Wish;
use messages::Operation;
use servers::group::api::{Batch, Outcome};
use store::arguments::Arguments;

use super::requests::Pipeline;
use super::{Connection, MAX_READ_AHEAD_WHILE_STALLED};
use crate::backend::Backend;
use crate::commands::{Command, Kind};
use crate::replies;
use crate::route_target::Slot;
use crate::server::shared_hub::NO_HUB;

/// Number of bytes of push messages that are written at a time.
const PUSHED: usize = 64 << 10;

/// Maximum number of hub requests that a read waits for.
const MOST_AWAITED: usize = 8;

impl<B: Backend> Connection<B> {
    /// Hands the batch to the hub as a single request, and waits for the outcome. Fails as soon as
    /// the client disconnects, so that no element is popped for it.
    pub(super) async fn ask_hub(&mut self) -> io::Result<Outcome> {
        let mut outcome = self.ask_hub_once().await?;
        if let Outcome::Done { replies, .. } = &mut outcome {
            replies.resize(self.requests.slots().count(), replies[0].clone());
        }
        Ok(outcome)
    }

    async fn ask_hub_once(&mut self) -> io::Result<Outcome> {
        let (server, inbox) =
            (Rc::clone(&self.permit.server), Rc::clone(&self.client_session.client.inbox));
        let (Some(listeners), Some((slot, scope, request))) =
            (&server.listeners, self.requests.for_the_hub())
        else {
            return Ok(Outcome::Done { replies: vec![NO_HUB.into()], position: None });
        };
        let now = (server.settings.clock)();
        let charged = match slot {
            // A subscriber is closed for every temporary failure; see `hub::is_temporary`.
            _ if server.stopping.get() && slot.changes_subscriptions() => {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            _ if server.stopping.get() => return Ok(Outcome::Stopped),
            Slot::Own(&Command { kind: Kind::Listen(audience, adds), .. }) => {
                let changes =
                    self.requests.slots().filter(|(slot, _)| slot.changes_subscriptions());
                let all = Vec::from_iter(changes.map(|(_, request)| Arguments::again(request)));
                self.check_subscription_memory(&all, adds).inspect(|_| {
                    let names = all.into_iter().flat_map(|request| request.skip(1)).collect();
                    let wish = Wish { audience, adds, names };
                    listeners.tell(|hub| hub.listen(&inbox, wish, now));
                })
            }
            _ => {
                let priced = self.price_wait(scope, request).filter(|_| !self.input.is_closed());
                priced.ok_or(io::ErrorKind::UnexpectedEof)?.map(|(wait, bytes)| {
                    listeners.tell(|hub| hub.wait(Rc::clone(&inbox), wait, now));
                    bytes
                })
            }
        };
        match charged {
            Ok(bytes) => self.listening.memory_bytes += bytes,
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
                inbox.on_mail(cx.waker());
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
                self.client_session.client.active.set(now);
                self.client_session.written = None;
                return Ok(outcome);
            }
        }
    }

    /// Sends the push messages that are currently queued for the client.
    pub(super) async fn send_messages(&mut self) -> io::Result<()> {
        let inbox = Rc::clone(&self.client_session.client.inbox);
        for _ in 0..inbox.bytes().div_ceil(PUSHED) {
            inbox.take_pushes(PUSHED, |push| {
                replies::put(push, self.client_session.protocol, &mut self.output.buffer)
            });
            self.write().await?;
        }
        Ok(())
    }

    /// Returns whether a batch has only linearizable reads while a client of this node is blocked.
    pub(super) fn reads_beside_waiters(&self, batch: &Batch) -> bool {
        self.permit.server.listeners.as_ref().is_some_and(|it| it.hub.borrow().has_waiters())
            && batch.stale.is_none()
            && !batch.operations.iter().any(Operation::is_command)
    }

    /// Executes a batch of reads once no blocked client is about to change its keys. Redis serves
    /// blocked clients right after a push, so no other client sees the element in between. A
    /// follower may learn of the push only through the read itself, which is then repeated.
    pub(super) async fn read_behind_waiters(&mut self, mut batch: Batch) -> io::Result<Outcome> {
        let server = Rc::clone(&self.permit.server);
        let Some(listeners) = &server.listeners else { return self.submit(batch).await };
        let (operations, clock, mut left) =
            (batch.operations.clone(), server.settings.clock, MOST_AWAITED);
        let is_early = |requests: &Pipeline| {
            let keys = || Vec::from_iter(requests.stored().flat_map(|stored| stored.keys()));
            listeners.is_astir(clock) && listeners.hub.borrow().may_change(&keys())
        };
        loop {
            while left > 0 && is_early(&self.requests) {
                listeners.progress.notified().await;
                left -= 1;
            }
            let outcome = self.submit(batch).await?;
            if left == 0 || !matches!(outcome, Outcome::Done { .. }) || !is_early(&self.requests) {
                return Ok(outcome);
            }
            batch = Batch { arrived: clock(), operations: operations.clone(), stale: None };
        }
    }
}
