//! What a connection reads from and writes to.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use servers::net::socket::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::proxy_protocol::link::Channel;

/// A client's own socket, or its channel on the socket of a proxy.
pub enum Stream {
    Direct(Socket),
    Proxied(Channel),
}

/// Calls a method of the stream, whichever kind it is.
macro_rules! of_stream {
    ($stream:ident.$($call:tt)*) => {
        match $stream.get_mut() {
            Stream::Direct(socket) => Pin::new(socket).$($call)*,
            Stream::Proxied(channel) => Pin::new(channel).$($call)*,
        }
    };
}

impl AsyncRead for Stream {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context, to: &mut ReadBuf) -> Poll<io::Result<()>> {
        of_stream!(self.poll_read(cx, to))
    }
}

impl AsyncWrite for Stream {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        of_stream!(self.poll_write(cx, bytes))
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        of_stream!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        of_stream!(self.poll_shutdown(cx))
    }
}
