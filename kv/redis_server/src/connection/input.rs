//! The receiving side of a connection: reads from the socket, and keeps what cannot be parsed yet.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use servers::node::request_batching::HangUp;
use states::{Micros, Time};
use tokio::io::{AsyncRead, ReadBuf};

use super::Stream;
use super::pipeline::Pipeline;
use crate::proxy_protocol::{self, Decoder, Kind, Piece};
use crate::server::RedisServer;
use crate::server::client_list::Client;

/// Maximum size of one socket read while the client has not authenticated, in bytes.
const MAX_UNAUTHENTICATED_READ: usize = 1 << 10;

/// Time after the first read of a chunk within which further reads count as the same arrival.
const COALESCE_WINDOW: Micros = Micros(1000);

/// What a client has sent beyond the parsed requests.
#[derive(Default)]
pub struct Input {
    /// Bytes that arrived before they could be parsed, by time of arrival.
    chunks: VecDeque<Chunk>,
    /// Total number of unparsed bytes in `chunks`.
    bytes: usize,
    is_closed: bool,
    hang_up: HangUp,
    /// Set if the bytes come in the frames of a proxy.
    proxy: Option<Box<ProxyInput>>,
}

/// What a proxy's frames say besides the client's bytes.
pub struct ProxyInput {
    decoder: Decoder,
    /// The offset up to which the proxy has the replies.
    pub acknowledged: u64,
    pub stamp: u64,
}

/// Bytes that arrived at about the same time, of which the first `read` have been parsed.
struct Chunk {
    at: Time,
    bytes: Vec<u8>,
    read: usize,
}

impl ProxyInput {
    /// Moves the client's bytes to the front of `frames`. Returns their number, and whether they are
    /// its last.
    #[inline(never)]
    fn remove_headers(&mut self, frames: &mut [u8]) -> io::Result<(usize, bool)> {
        let (mut length, mut read, mut has_ended) = (0, 0, false);
        loop {
            let mut rest = &frames[read..];
            let Some(Piece { header, bytes, is_last }) = self.decoder.next(&mut rest)? else {
                return Ok((length, has_ended));
            };
            if !matches!(header.kind, Kind::Input | Kind::LastInput) {
                return Err(proxy_protocol::violation());
            }
            (self.acknowledged, self.stamp) = (header.offset, header.number);
            has_ended |= is_last && header.kind == Kind::LastInput;
            let count = bytes.len();
            read = frames.len() - rest.len();
            frames.copy_within(read - count..read, length);
            length += count;
        }
    }
}

impl Input {
    /// Returns the number of bytes that were read, but not parsed yet.
    #[inline]
    pub fn unparsed_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the client has closed its side of the connection.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Returns the flag that tells the node when the client has closed its side.
    #[inline]
    pub fn hang_up(&self) -> HangUp {
        self.hang_up.clone()
    }

    /// Makes all further bytes count as the frames of a proxy.
    pub fn expect_frames(&mut self, acknowledged: u64, stamp: u64) {
        let decoder = Decoder::default();
        self.proxy = Some(Box::new(ProxyInput { decoder, acknowledged, stamp }));
    }

    pub fn proxy(&self) -> Option<&ProxyInput> {
        self.proxy.as_deref()
    }

    /// Reads once from the socket, and returns the number of bytes; zero means end of stream. Calls
    /// `parse` with the bytes and their time of arrival, and buffers whatever it does not consume.
    #[inline]
    pub fn poll_read(
        &mut self,
        cx: &mut Context,
        socket: &mut Stream,
        (server, client): (&RedisServer, &Client),
        parse: impl FnOnce(&mut &[u8], Time),
    ) -> Poll<io::Result<usize>> {
        let mut buffer = server.read_buffer.borrow_mut();
        let limit =
            if client.login.is_unauthenticated() { MAX_UNAUTHENTICATED_READ } else { buffer.len() };
        let mut buffer = ReadBuf::new(&mut buffer[..limit]);
        ready!(Pin::new(socket).poll_read(cx, &mut buffer))?;
        let count = buffer.filled().len();
        let (length, has_ended) = match &mut self.proxy {
            None => (count, false),
            Some(proxy) => proxy.remove_headers(buffer.filled_mut())?,
        };
        if has_ended || count == 0 {
            self.is_closed = true;
            self.hang_up.raise();
        }
        let mut bytes = &buffer.filled()[..length];
        server.statistics.borrow_mut().received_bytes += bytes.len() as u64;
        client.traffic.borrow_mut().received += bytes.len() as u64;
        let now = (server.settings.clock)();
        client.idle_since.set(now);
        parse(&mut bytes, now);
        if !bytes.is_empty() {
            self.push(now, bytes);
        }
        Poll::Ready(Ok(count))
    }

    fn push(&mut self, at: Time, bytes: &[u8]) {
        self.bytes += bytes.len();
        match self.chunks.back_mut() {
            Some(last) if at - last.at < COALESCE_WINDOW => last.bytes.extend_from_slice(bytes),
            _ => self.chunks.push_back(Chunk { at, bytes: bytes.to_vec(), read: 0 }),
        }
    }

    /// Moves requests into `requests` until that is full or nothing is left.
    pub fn parse(&mut self, requests: &mut Pipeline) {
        self.feed(requests, |requests| !requests.is_full(), Pipeline::read);
    }

    /// Adds pipelined subscription changes to the batch, so that they share one log entry.
    pub fn parse_subscriptions(&mut self, requests: &mut Pipeline) {
        self.feed(requests, Pipeline::has_room_for_subscription, Pipeline::read_subscription);
    }

    /// Passes buffered bytes to `read`, as long as `has_room` holds.
    fn feed(
        &mut self,
        requests: &mut Pipeline,
        has_room: impl Fn(&Pipeline) -> bool,
        read: impl Fn(&mut Pipeline, &mut &[u8], Time),
    ) {
        while has_room(requests) {
            let Some(chunk) = self.chunks.front_mut() else { return };
            let mut rest = &chunk.bytes[chunk.read..];
            let before = rest.len();
            read(requests, &mut rest, chunk.at);
            self.bytes -= before - rest.len();
            chunk.read = chunk.bytes.len() - rest.len();
            if rest.is_empty() {
                self.chunks.pop_front();
                if self.chunks.is_empty() {
                    self.chunks.shrink_to(4);
                }
            }
        }
    }
}
