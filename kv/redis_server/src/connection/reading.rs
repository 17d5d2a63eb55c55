//! Reads from a client's socket: collects the next batch of requests, and reads ahead while a batch
//! is in flight.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use super::Connection;
use crate::backend::Backend;

/// Limit of the read-ahead buffer while a batch is in flight, in bytes. Reading from the socket
/// pauses at this size.
const MAX_READ_AHEAD_BYTES: usize = 256 << 10;

/// A read of fewer bytes than this is assumed to have drained the socket, so the batch is submitted
/// without another read.
const SHORT_READ_THRESHOLD_BYTES: usize = 4 << 10;

impl<B: Backend> Connection<B> {
    /// Collects the next batch: reads until there is a complete request, and then on until the
    /// socket is drained or the batch is full. Completes with `requests` empty if, before any
    /// request arrives, the client closes the connection, the server stops, a push message is
    /// queued for the client, or its proxy needs attention.
    ///
    /// `has_slept` is true on every poll but the first. Other tasks have run in between, so the
    /// connection's data is prefetched into the CPU cache again.
    pub(super) fn poll_collect_batch(
        &mut self,
        cx: &mut Context,
        has_slept: bool,
    ) -> Poll<io::Result<()>> {
        if has_slept {
            self.prefetch_cpu_cache();
        }
        while !self.permit.server.stopping.get()
            && !self.requests.is_full()
            && !self.input.is_closed()
        {
            match self.poll_read_requests(cx)? {
                Poll::Pending if self.requests.is_empty() => {
                    self.expect_change(None);
                    if self.requests.size() == 0 {
                        self.buffers.return_to_pool(&mut self.requests, &mut self.output.buffer);
                    }
                    if self.requests.size() + self.requests.parser.buffered() > 0 {
                        self.publish_info_and_charge_memory();
                    }
                    let inbox = &self.client_session.client.inbox;
                    inbox.register_waker(cx.waker());
                    let is_needed = inbox.bytes() > 0 || self.has_work_for_proxy();
                    return if is_needed { Poll::Ready(Ok(())) } else { Poll::Pending };
                }
                Poll::Ready(count)
                    if self.requests.is_empty() || count >= SHORT_READ_THRESHOLD_BYTES => {}
                Poll::Ready(_) | Poll::Pending => break,
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Reads once from the socket, and parses the bytes until the batch is full. Returns their
    /// number.
    fn poll_read_requests(&mut self, cx: &mut Context) -> Poll<io::Result<usize>> {
        let (server, client) = (&*self.permit.server, &*self.client_session.client);
        self.input.poll_read(cx, &mut self.stream, (server, client), |bytes, now| {
            self.buffers.take_from_pool(&mut self.requests, &mut self.output.buffer);
            self.timing.note_read(now, server.poll_due.get());
            self.requests.read(bytes, now);
        })
    }

    /// Reads from the socket without parsing. Is ready when the client has closed its side, or
    /// `limit` bytes wait to be parsed.
    pub(super) fn poll_read_ahead(
        &mut self,
        cx: &mut Context,
        limit: usize,
    ) -> Poll<io::Result<()>> {
        while !self.input.is_closed() && self.input.unparsed_bytes() < limit {
            let (server, client) = (&*self.permit.server, &*self.client_session.client);
            ready!(self.input.poll_read(cx, &mut self.stream, (server, client), |_, _| {}))?;
            self.publish_info_and_charge_memory();
        }
        Poll::Ready(Ok(()))
    }

    /// Polls `awaited`. While it is pending, reads from the socket into the read-ahead buffer, up
    /// to `MAX_READ_AHEAD_BYTES` bytes. Nothing is read ahead for a client that has not authenticated.
    pub(super) fn poll_while_reading_ahead<F: Future>(
        &mut self,
        cx: &mut Context,
        awaited: Pin<&mut F>,
    ) -> Poll<io::Result<F::Output>> {
        if let Poll::Ready(output) = awaited.poll(cx) {
            return Poll::Ready(Ok(output));
        }
        if !self.client_session.login.is_unauthenticated() {
            ready!(self.poll_read_ahead(cx, MAX_READ_AHEAD_BYTES))?;
        }
        Poll::Pending
    }

    /// Awaits a future, and [reads ahead](Self::poll_while_reading_ahead) meanwhile.
    pub(super) async fn read_ahead_until<T>(
        &mut self,
        awaited: impl Future<Output = T>,
    ) -> io::Result<T> {
        let mut awaited = pin!(awaited);
        poll_fn(|cx| self.poll_while_reading_ahead(cx, awaited.as_mut())).await
    }
}
