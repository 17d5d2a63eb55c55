//! Suspends a connection during a `CLIENT PAUSE` and in `WAIT`. Must never count that time against
//! a request's timeout, and never keep the connection of a client that has disconnected.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, ready};
use std::time::Duration;

use servers::group::api::Outcome;
use states::Micros;
use store::arguments::Arguments;

use super::transactions::Transaction;
use super::{Connection, CounterGuard, MAX_READ_AHEAD_WHILE_STALLED};
use crate::backend::Backend;
use crate::fetch::catch_up::last_acknowledged_index;
use crate::handlers::durability::WaitRequest;
use crate::route_target::RouteTarget;
use crate::server::client_list::{Pause, Suspension};

/// The interval at which `WAIT` counts the nodes that have a write. It starts at this value and
/// doubles up to `MAX_POLL_INTERVAL`.
const INITIAL_POLL_INTERVAL: Micros = Micros(500);
const MAX_POLL_INTERVAL: Micros = Micros(50_000);

/// Returns what a request waits for, if it is a valid `WAIT` or `WAITAOF`.
pub(super) fn parse_wait_request((target, request): (RouteTarget, &[u8])) -> Option<WaitRequest> {
    let RouteTarget::Server(command) = target else { return None };
    command
        .is_wait_command()
        .then(|| WaitRequest::parse(command.arguments(Arguments::decode_unchecked(request))).ok())?
}

impl<B: Backend> Connection<B> {
    /// Waits until no `CLIENT PAUSE` applies to the batch.
    pub(super) async fn wait_out_pause(&mut self) -> io::Result<()> {
        let server = Rc::clone(&self.permit.server);
        let _counted = CounterGuard::new(&server.suspended_clients, 1);
        while let Some(pause) = server.pause.get().filter(|pause| self.is_paused_by(*pause)) {
            let now = (server.settings.clock)();
            if now >= pause.until || server.stopping.get() {
                server.pause.set(None);
                break;
            }
            self.client_session.client.suspension.set(Suspension::ByPause);
            self.sleep_while_serving(pause.until - now).await?;
        }
        self.client_session.client.suspension.take();
        // Clear an expired pause, so that later requests skip this check.
        server.pause.update(|pause| pause.filter(|it| (server.settings.clock)() < it.until));
        Ok(())
    }

    fn is_paused_by(&self, pause: Pause) -> bool {
        let is_paused = |(target, _)| match target {
            RouteTarget::Store(command) => command.is_write() || !pause.writes_only,
            RouteTarget::Session(_) => true,
            RouteTarget::Server(command) => !(pause.writes_only || command.ignores_pauses()),
            RouteTarget::Exec | RouteTarget::Watch => !pause.writes_only,
            RouteTarget::Invalid | RouteTarget::Denied { .. } | RouteTarget::FixedReply(_) => false,
        };
        self.requests.iter_batch().any(is_paused)
            || self.requests.transactions_in_batch().any(Transaction::writes)
    }

    /// Returns the number of data nodes that hold every acknowledged write.
    pub(super) fn guaranteed_copies(&self) -> usize {
        let (server, backend) = (&self.permit.server, &self.backend);
        match server.has_data(|| backend.status()) {
            true => server.members(&backend.status()).guaranteed_copies(),
            false => 1,
        }
    }

    /// Waits until as many data nodes have the connection's last write as the batch's `WAIT` asks
    /// for, or until it times out, and returns their number. A `WAIT` in a transaction does not
    /// block.
    pub(super) async fn wait_for_replication(&mut self) -> io::Result<Result<usize, Outcome>> {
        let (server, backend) = (Rc::clone(&self.permit.server), Rc::clone(&self.backend));
        let (client, clock) = (Rc::clone(&self.client_session.client), server.settings.clock);
        let begin = clock();
        let wanted = self
            .requests
            .iter_batch()
            .filter_map(parse_wait_request)
            .max_by_key(|it| it.durable_copy_count);
        let wanted = wanted.unwrap_or(WaitRequest { durable_copy_count: 0, timeout: Micros(0) });
        // A follower is not told the index of its client's write, so it uses the index of the
        // latest acknowledged write as an upper bound.
        let index = match self.client_session.last_write_index {
            Some(index) => index,
            None => match last_acknowledged_index(&*backend, begin).await {
                Ok(index) => *self.client_session.last_write_index.insert(index),
                Err(outcome) => return Ok(Err(outcome)),
            },
        };
        let (guaranteed, mut counted) = (self.guaranteed_copies(), None);
        let (mut interval, end) =
            (INITIAL_POLL_INTERVAL, (wanted.timeout > Micros(0)).then(|| begin + wanted.timeout));
        loop {
            let (durable_copy_count, now) =
                (backend.durable_copy_count(index).await.max(guaranteed), clock());
            let is_ended = matches!(client.suspension.get(), Suspension::Unblocked { .. })
                || server.stopping.get();
            if durable_copy_count >= wanted.durable_copy_count
                || is_ended
                || end.is_some_and(|end| now >= end)
            {
                return Ok(Ok(durable_copy_count));
            }
            client.suspension.set(Suspension::ByWait);
            counted.get_or_insert_with(|| CounterGuard::new(&server.suspended_clients, 1));
            self.sleep_while_serving(end.map_or(interval, |end| interval.min(end - now))).await?;
            interval = Micros(2 * interval.0).min(MAX_POLL_INTERVAL);
        }
    }

    /// Sleeps for at most `span`, while sending push messages and reading ahead. Fails if the
    /// client has disconnected.
    async fn sleep_while_serving(&mut self, span: Micros) -> io::Result<()> {
        let (server, inbox) =
            (Rc::clone(&self.permit.server), Rc::clone(&self.client_session.client.inbox));
        self.expect_change(None);
        let span = Duration::from_micros(span.0);
        let mut woken = pin!(tokio::time::timeout(span, server.resume_suspended.notified()));
        let sleeping = poll_fn(|cx| {
            inbox.register_waker(cx.waker());
            if woken.as_mut().poll(cx).is_ready() || inbox.bytes() > 0 || server.stopping.get() {
                return Poll::Ready(io::Result::Ok(()));
            }
            ready!(self.poll_read_ahead(cx, MAX_READ_AHEAD_WHILE_STALLED))?;
            if self.input.is_closed() {
                Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()))
            } else {
                Poll::Pending
            }
        });
        sleeping.await?;
        self.send_messages().await?;
        let (client, now) = (&self.client_session.client, (server.settings.clock)());
        match client.suspension.get() {
            Suspension::No | Suspension::ByPause => self.timing.restart_after_delay(client, now),
            _ => self.timing.restart(now),
        }
        // Time spent suspended must not count towards the slow log or latency spikes.
        client.last_request_at.set(now);
        Ok(())
    }
}
