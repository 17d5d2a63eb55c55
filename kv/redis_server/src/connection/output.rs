//! Sends a connection's replies, and closes it after the last.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

use super::{Connection, CounterGuard, MAX_READ_AHEAD_WHILE_STALLED};
use crate::backend::Backend;

/// Capacity of the reply buffer that is kept for the next batch, in bytes.
const KEPT: usize = 16 << 10;

/// Maximum time that a connection is still read after its last reply. Closing at once could discard
/// that reply, which says why the connection closes.
const LINGER: Duration = Duration::from_secs(1);
/// Maximum number of bytes that are still read after the last reply.
const LINGER_BYTES: usize = 64 << 20;
/// Factor on both after a request that is only too large. Its client reads when it has sent all.
const AFTER_OVERSIZED: u8 = 8;

impl<B: Backend> Connection<B> {
    /// Sends `reply_buffer` to the client, and reads ahead meanwhile. Returns whether it had to wait.
    pub(super) async fn write(&mut self) -> io::Result<bool> {
        let server = Rc::clone(&self.permit.server);
        let stall = server.settings.write_stall;
        let _counted = CounterGuard::new(&server.unsent, self.reply_buffer.len());
        let (mut written, mut has_waited) = (0, false);
        loop {
            // Most steps need no timer.
            let wrote = match poll_fn(|cx| Poll::Ready(self.poll_write(cx, written))).await {
                Poll::Ready(wrote) => wrote?,
                Poll::Pending => {
                    has_waited = true;
                    self.expect_change(None);
                    self.publish_info_and_charge_memory();
                    let step = poll_fn(|cx| self.poll_write(cx, written));
                    Box::pin(tokio::time::timeout(stall, step)).await??
                }
            };
            if wrote == 0 {
                break;
            }
            written += wrote;
            server.statistics.borrow_mut().sent_bytes += wrote as u64;
            self.client_session.client.traffic.borrow_mut().sent += wrote as u64;
        }
        self.reply_buffer.clear();
        self.reply_buffer.shrink_to(KEPT);
        self.publish_info_and_charge_memory();
        Ok(has_waited)
    }

    /// Sends more of `reply_buffer`. Returns the number of bytes, or 0 when all have left.
    fn poll_write(&mut self, cx: &mut Context, written: usize) -> Poll<io::Result<usize>> {
        let stream = Pin::new(&mut self.stream);
        let wrote = match &self.reply_buffer[written..] {
            [] => stream.poll_flush(cx).map_ok(|()| 0),
            rest => stream.poll_write(cx, rest),
        };
        if wrote.is_ready() {
            return wrote;
        }
        let most = MAX_READ_AHEAD_WHILE_STALLED.max(self.requests.admission.limit.bytes);
        let most = if self.client_session.login.is_stranger() { 0 } else { most };
        while !self.has_read_eof && self.unparsed_input.bytes < most {
            ready!(self.poll_read(cx, true))?;
            self.publish_info_and_charge_memory();
        }
        Poll::Pending
    }

    /// Closes the connection, but reads on for a moment, so that the client can still get the last
    /// reply.
    pub(super) async fn linger(&mut self) -> io::Result<()> {
        self.client_session.client.inbox.end();
        self.permit.server.leave_hub(self.client_session.client.id);
        tokio::time::timeout(LINGER, self.stream.shutdown()).await??;
        let factor = if self.requests.parser.is_oversized() { AFTER_OVERSIZED } else { 1 };
        let mut discarded = 0;
        let drain = poll_fn(|cx| {
            while discarded < LINGER_BYTES * usize::from(factor) {
                let mut buffer = self.permit.server.buffer.borrow_mut();
                let mut buffer = ReadBuf::new(&mut buffer);
                ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
                match buffer.filled().len() {
                    0 => break,
                    bytes => discarded += bytes,
                }
            }
            Poll::Ready(Ok(()))
        });
        tokio::time::timeout(LINGER * u32::from(factor), drain).await?
    }
}
