//! Sends a connection's replies, and closes it after the last.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

use super::{Connection, CounterGuard, MAX_READ_AHEAD_WHILE_STALLED, Stream};
use crate::backend::Backend;
use crate::proxy_protocol::End;

/// Capacity of the reply buffer that is kept for the next batch, in bytes.
const RETAINED_BUFFER_BYTES: usize = 16 << 10;

/// Size up to which the replies to a batch count as small, in bytes.
const SMALL_REPLY_BYTES: usize = 4 << 10;

/// Maximum time that a connection is still read after its last reply. Closing at once could discard
/// that reply, which says why the connection closes.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of bytes that are still read after the last reply.
const LINGER_BYTES: usize = 64 << 20;
/// Multiplies `LINGER_TIMEOUT` and `LINGER_BYTES` after an oversized request, whose client reads the error
/// only once it has sent everything.
const OVERSIZED_LINGER_FACTOR: u8 = 8;

/// The replies that a connection has not sent yet.
#[derive(Default)]
pub struct Output {
    /// The encoded replies.
    pub buffer: Vec<u8>,
    /// Number of bytes of `buffer` that have been written to the socket.
    written: usize,
    /// Whether the replies to the last batch were larger than `SMALL_REPLY_BYTES`.
    was_large: bool,
}

impl Output {
    /// Notes that the buffer holds the replies to a whole batch.
    #[inline]
    pub fn end_batch(&mut self) {
        self.was_large = self.buffer.len() > SMALL_REPLY_BYTES;
    }

    /// Returns whether the next replies are likely to be large, as the last ones were.
    #[inline]
    pub fn expects_large_replies(&self) -> bool {
        self.was_large
    }

    /// Returns whether no part of the buffer has been written yet.
    pub fn is_between_frames(&self) -> bool {
        self.written == 0
    }

    /// Writes more of the buffer. Returns the number of bytes written, or 0 once everything is
    /// flushed.
    #[inline]
    fn poll_write(&mut self, cx: &mut Context, socket: &mut Stream) -> Poll<io::Result<usize>> {
        let wrote = ready!(match &self.buffer[self.written..] {
            [] => Pin::new(socket).poll_flush(cx).map_ok(|()| 0),
            rest => Pin::new(socket).poll_write(cx, rest),
        })?;
        self.written += wrote;
        Poll::Ready(Ok(wrote))
    }

    #[inline]
    fn clear(&mut self) {
        self.buffer.clear();
        self.buffer.shrink_to(RETAINED_BUFFER_BYTES);
        self.written = 0;
    }
}

impl<B: Backend> Connection<B> {
    /// Sends the output to the client, and reads ahead meanwhile. Returns whether it had to wait.
    pub(super) async fn write(&mut self) -> io::Result<bool> {
        if let Some(stay) = &mut self.stay {
            stay.frame(self.requests.parsed, &mut self.output.buffer);
        }
        let server = Rc::clone(&self.permit.server);
        let stall = server.settings.write_stall_timeout;
        let _counted = CounterGuard::new(&server.unsent_reply_bytes, self.output.buffer.len());
        let mut has_waited = false;
        loop {
            // Try without a timer first, since most writes do not block.
            let wrote = match poll_fn(|cx| Poll::Ready(self.poll_write(cx))).await {
                Poll::Ready(wrote) => wrote?,
                Poll::Pending => {
                    has_waited = true;
                    self.expect_change(None);
                    self.publish_info_and_charge_memory();
                    let step = poll_fn(|cx| self.poll_write(cx));
                    Box::pin(tokio::time::timeout(stall, step)).await??
                }
            };
            if wrote == 0 {
                break;
            }
            server.statistics.borrow_mut().sent_bytes += wrote as u64;
            self.client_session.client.traffic.borrow_mut().sent += wrote as u64;
        }
        self.output.clear();
        self.publish_info_and_charge_memory();
        Ok(has_waited)
    }

    /// Returns whether the replies can be sent together with those of the next batch: they are
    /// small, and the next request has arrived and needs nothing from the node. This saves a system
    /// call per request in a pipeline of commands that each end a batch.
    pub(super) fn may_delay_flush(&mut self) -> bool {
        let may_continue =
            !self.client_session.should_close && self.permit.server.pause.get().is_none();
        may_continue && self.output.buffer.len() < RETAINED_BUFFER_BYTES / 2 && {
            self.input.parse(&mut self.requests);
            self.requests.needs_only_server()
        }
    }

    /// Like [`Output::poll_write`], but reads ahead while the socket is not writable.
    fn poll_write(&mut self, cx: &mut Context) -> Poll<io::Result<usize>> {
        let wrote = self.output.poll_write(cx, &mut self.stream);
        if wrote.is_pending() && !self.client_session.login.is_unauthenticated() {
            let limit = MAX_READ_AHEAD_WHILE_STALLED.max(self.requests.admission.limit.bytes);
            ready!(self.poll_read_ahead(cx, limit))?;
        }
        wrote
    }

    /// Closes the connection, but reads on for a moment, so that the client can still get the last
    /// reply.
    pub(super) async fn linger(&mut self) -> io::Result<()> {
        self.client_session.client.inbox.mark_closing();
        self.permit.server.leave_hub(self.client_session.client.id);
        let stay = self.stay.as_mut().filter(|_| self.output.is_between_frames());
        if let Some(frame) = stay.and_then(|it| it.last_frame(End::Finished)) {
            let stall = self.permit.server.settings.write_stall_timeout;
            tokio::time::timeout(stall, self.stream.write_all(&frame)).await??;
        }
        tokio::time::timeout(LINGER_TIMEOUT, self.stream.shutdown()).await??;
        let factor = if self.requests.parser.is_oversized() { OVERSIZED_LINGER_FACTOR } else { 1 };
        let mut discarded = 0;
        let drain = poll_fn(|cx| {
            while discarded < LINGER_BYTES * usize::from(factor) {
                let mut buffer = self.permit.server.read_buffer.borrow_mut();
                let mut buffer = ReadBuf::new(&mut buffer);
                ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
                match buffer.filled().len() {
                    0 => break,
                    bytes => discarded += bytes,
                }
            }
            Poll::Ready(Ok(()))
        });
        tokio::time::timeout(LINGER_TIMEOUT * u32::from(factor), drain).await?
    }
}
