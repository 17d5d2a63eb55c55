//! Reads from a client's socket: collects the next batch of requests, and reads ahead while a batch
//! is in flight.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use super::{Connection, buffer_pool};
use crate::backend::Backend;

/// Limit of the read-ahead buffer while a batch is in flight, in bytes. Reading from the socket
/// pauses at this size.
const MAX_READ_AHEAD_BYTES: usize = 256 << 10;

/// A read of fewer bytes than this is assumed to have drained the socket, so the batch is submitted
/// without another read.
const SHORT_READ_THRESHOLD_BYTES: usize = 4 << 10;

/// Maximum size of one socket read while the client has not authenticated, in bytes.
const MAX_UNAUTHENTICATED_READ: usize = 1 << 10;

impl<B: Backend> Connection<B> {
    /// Collects the next batch: reads until there is a complete request, and then on until the
    /// socket is drained or the batch is full. Completes with `requests` empty if, before any
    /// request arrives, the client closes the connection, the server stops, or a push message is
    /// queued for the client.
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
        while !self.permit.server.stopping.get() && !self.requests.is_full() && !self.has_read_eof {
            match self.poll_read(cx, false)? {
                Poll::Pending if self.requests.is_empty() => {
                    self.expect_change(None);
                    if self.requests.size() == 0 {
                        self.has_returned_buffers_to_pool |=
                            buffer_pool::put_back(&mut self.requests, &mut self.reply_buffer);
                    }
                    if self.requests.size() + self.requests.parser.buffered() > 0 {
                        self.publish_info_and_charge_memory();
                    }
                    let inbox = &self.client_session.client.inbox;
                    inbox.on_mail(cx.waker());
                    return if inbox.bytes() > 0 { Poll::Ready(Ok(())) } else { Poll::Pending };
                }
                Poll::Ready(count)
                    if self.requests.is_empty() || count >= SHORT_READ_THRESHOLD_BYTES => {}
                Poll::Ready(_) | Poll::Pending => break,
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Reads once from the socket, and returns the number of bytes read; zero means end of stream.
    /// The bytes are parsed into `requests`. If that is full, or `in_flight` says that a batch is
    /// in progress, they are stored unparsed in the read-ahead buffer.
    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context,
        in_flight: bool,
    ) -> Poll<io::Result<usize>> {
        let server = &self.permit.server;
        let mut buffer = server.buffer.borrow_mut();
        let limit = if self.client_session.login.is_stranger() {
            MAX_UNAUTHENTICATED_READ
        } else {
            buffer.len()
        };
        let mut buffer = ReadBuf::new(&mut buffer[..limit]);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        let mut bytes = buffer.filled();
        self.has_read_eof = bytes.is_empty();
        server.statistics.borrow_mut().received_bytes += bytes.len() as u64;
        self.client_session.client.traffic.borrow_mut().received += bytes.len() as u64;
        let now = (server.settings.clock)();
        self.client_session.client.idle_since.set(now);
        if !in_flight {
            if std::mem::take(&mut self.has_returned_buffers_to_pool) && self.requests.size() == 0 {
                buffer_pool::borrow(&mut self.requests, &mut self.reply_buffer);
            }
            self.latency_before_recorded_arrival.note_read(now, server.poll_due.get());
            self.requests.read(&mut bytes, now);
        }
        if !bytes.is_empty() {
            self.unparsed_input.push(now, bytes);
        }
        Poll::Ready(Ok(buffer.filled().len()))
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
        while !self.has_read_eof
            && self.unparsed_input.bytes < MAX_READ_AHEAD_BYTES
            && !self.client_session.login.is_stranger()
        {
            ready!(self.poll_read(cx, true))?;
            self.publish_info_and_charge_memory();
        }
        Poll::Pending
    }
}
