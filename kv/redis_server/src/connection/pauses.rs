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
use crate::fetch::backup::acknowledged;
use crate::handlers::durability::Wanted;
use crate::route_target::Slot;
use crate::server::client_list::{HeldUp, Pause};

/// The interval at which `WAIT` counts the nodes that have a write. It starts at this value and
/// doubles up to `MAX_POLL_INTERVAL`.
const FIRST_NAP: Micros = Micros(500);
const LONGEST_NAP: Micros = Micros(50_000);

/// Returns what a request waits for, if it is a valid `WAIT` or `WAITAOF`.
pub(super) fn wanted_by((slot, request): (Slot, &[u8])) -> Option<Wanted> {
    let Slot::Own(command) = slot else { return None };
    command
        .awaits_holders()
        .then(|| Wanted::parse(command.arguments(Arguments::again(request))).ok())?
}

impl<B: Backend> Connection<B> {
    /// Waits until no `CLIENT PAUSE` applies to the batch.
    pub(super) async fn sit_out_pause(&mut self) -> io::Result<()> {
        let server = Rc::clone(&self.permit.server);
        let _counted = CounterGuard::new(&server.held_up, 1);
        while let Some(pause) = server.pause.get().filter(|pause| self.is_paused_by(*pause)) {
            let now = (server.settings.clock)();
            if now >= pause.until || server.stopping.get() {
                server.pause.set(None);
                break;
            }
            self.client_session.client.held_up.set(HeldUp::ByPause);
            self.nap(pause.until - now).await?;
        }
        self.client_session.client.held_up.take();
        // Clear an expired pause, so that later requests skip this check.
        server.pause.update(|pause| pause.filter(|it| (server.settings.clock)() < it.until));
        Ok(())
    }

    fn is_paused_by(&self, pause: Pause) -> bool {
        let is_paused = |(slot, _)| match slot {
            Slot::Store(command) => command.is_write() || !pause.spares_reads,
            Slot::Once(_) => true,
            Slot::Own(command) => !(pause.spares_reads || command.ignores_pauses()),
            Slot::Exec | Slot::Watch => !pause.spares_reads,
            Slot::Invalid | Slot::Denied { .. } | Slot::Said(_) => false,
        };
        self.requests.slots().any(is_paused) || self.requests.executed().any(Transaction::writes)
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
    pub(super) async fn await_holders(&mut self) -> io::Result<Result<usize, Outcome>> {
        let (server, backend) = (Rc::clone(&self.permit.server), Rc::clone(&self.backend));
        let (client, clock) = (Rc::clone(&self.client_session.client), server.settings.clock);
        let begin = clock();
        let wanted = self.requests.slots().filter_map(wanted_by).max_by_key(|it| it.holders);
        let wanted = wanted.unwrap_or(Wanted { holders: 0, timeout: Micros(0) });
        // A follower is not told the index of its client's write, so it uses the index of the
        // latest acknowledged write as an upper bound.
        let index = match self.client_session.written {
            Some(index) => index,
            None => match acknowledged(&*backend, begin).await {
                Ok(index) => *self.client_session.written.insert(index),
                Err(outcome) => return Ok(Err(outcome)),
            },
        };
        let (guaranteed, mut counted) = (self.guaranteed_copies(), None);
        let (mut nap, end) =
            (FIRST_NAP, (wanted.timeout > Micros(0)).then(|| begin + wanted.timeout));
        loop {
            let (holders, now) = (backend.holders(index).await.max(guaranteed), clock());
            let is_ended =
                matches!(client.held_up.get(), HeldUp::Unblocked { .. }) || server.stopping.get();
            if holders >= wanted.holders || is_ended || end.is_some_and(|end| now >= end) {
                return Ok(Ok(holders));
            }
            client.held_up.set(HeldUp::ByWait);
            counted.get_or_insert_with(|| CounterGuard::new(&server.held_up, 1));
            self.nap(end.map_or(nap, |end| nap.min(end - now))).await?;
            nap = Micros(2 * nap.0).min(LONGEST_NAP);
        }
    }

    /// Sleeps for at most `span`, while sending push messages and reading ahead. Fails if the
    /// client has disconnected.
    async fn nap(&mut self, span: Micros) -> io::Result<()> {
        let (server, inbox) =
            (Rc::clone(&self.permit.server), Rc::clone(&self.client_session.client.inbox));
        self.expect_change(None);
        let span = Duration::from_micros(span.0);
        let mut woken = pin!(tokio::time::timeout(span, server.release.notified()));
        let napping = poll_fn(|cx| {
            inbox.on_mail(cx.waker());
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
        napping.await?;
        self.send_messages().await?;
        let (client, now) = (&self.client_session.client, (server.settings.clock)());
        match client.held_up.get() {
            HeldUp::No | HeldUp::ByPause => self.timing.restart_after_delay(client, now),
            _ => self.timing.restart(now),
        }
        // Time spent suspended must not count towards the slow log or latency spikes.
        client.active.set(now);
        Ok(())
    }
}
