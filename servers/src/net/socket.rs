//! A TCP connection that may be encrypted. The encryption is handed in, so that a program without
//! it builds no cryptography.

use std::fmt;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};

use bytes::BytesMut;
use rustix::net::{RecvFlags, Shutdown, recv, shutdown};
use tokio::io::{
    AsyncBufRead, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest, ReadBuf,
};
use tokio::net::TcpStream;
use tokio::task::coop::unconstrained;

/// A connection that is being set up. The error tells people why it was refused.
pub type Handshake = Pin<Box<dyn Future<Output = io::Result<Socket>> + Send>>;

/// Decides which connections of a port are encrypted, and sets them up.
pub trait Encryption: fmt::Debug + Send + Sync {
    /// Sets up a connection that was accepted.
    fn accept(&self, stream: TcpStream) -> Handshake;

    /// Sets up a connection to the member of this name, or to any node if the name is not known.
    fn connect(&self, stream: TcpStream, member: Option<&str>) -> Handshake;
}

/// A stream of bytes in both directions.
pub trait Duplex: AsyncBufRead + AsyncWrite + Unpin {}

impl<T: AsyncBufRead + AsyncWrite + Unpin> Duplex for T {}

/// An encrypted connection after its handshake.
pub trait Encrypted: Send + Sync {
    /// Returns the stream of plain bytes.
    fn stream(&mut self) -> &mut dyn Duplex;

    /// Returns the underlying TCP connection.
    fn tcp(&self) -> &TcpStream;

    /// Returns whether the other end has proved to be the member of this name; for `None`, to be a
    /// node.
    fn is_member(&self, member: Option<&str>) -> bool;

    /// Returns whether the other end has proved the cluster's secret.
    fn knows_secret(&self) -> bool {
        false
    }

    /// Returns whether this layer, or one below it, is TLS with certificates.
    fn has_certificates(&self) -> bool;

    /// Turns an error of the stream into a human-readable one.
    fn explain(&self, error: io::Error) -> io::Error {
        error
    }
}

/// A connection. It is used either as a stream, which must be flushed, or by readiness and `try_…`,
/// as a [`TcpStream`] is. Then `poll_read_ready` sends what is left over.
pub struct Socket(Kind);

enum Kind {
    Plain(TcpStream),
    /// An encrypted connection, with the waker of the task that last waited for readiness, which
    /// `try_…` must not displace.
    Encrypted(Box<dyn Encrypted>, Waker),
}

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Socket {
        Socket(Kind::Plain(stream))
    }
}

impl Socket {
    /// Creates a socket from an encrypted connection.
    pub fn encrypted(stream: impl Encrypted + 'static) -> Socket {
        Socket(Kind::Encrypted(Box::new(stream), Waker::noop().clone()))
    }

    /// Returns the TCP connection, for its addresses and options.
    pub fn tcp(&self) -> &TcpStream {
        match &self.0 {
            Kind::Plain(stream) => stream,
            Kind::Encrypted(session, _) => session.tcp(),
        }
    }

    /// Like [`Encrypted::is_member`]. A peer that was let in without encryption may be any node.
    pub fn may_be_member(&self, member: Option<&str>) -> bool {
        match &self.0 {
            Kind::Plain(_) => true,
            Kind::Encrypted(session, _) => session.is_member(member),
        }
    }

    /// Returns whether the other end has proved to be a node, by the secret or a certificate.
    pub(crate) fn is_member(&self) -> bool {
        matches!(&self.0, Kind::Encrypted(session, _) if session.is_member(None))
    }

    /// Like [`Encrypted::knows_secret`].
    pub fn knows_secret(&self) -> bool {
        matches!(&self.0, Kind::Encrypted(session, _) if session.knows_secret())
    }

    /// Like [`Encrypted::has_certificates`].
    pub fn has_certificates(&self) -> bool {
        matches!(&self.0, Kind::Encrypted(session, _) if session.has_certificates())
    }

    /// Returns whether these bytes have arrived in clear text, and leaves them to be read.
    pub fn begins_with(&self, bytes: &[u8]) -> bool {
        let Kind::Plain(stream) = &self.0 else { return false };
        let mut first = vec![0; bytes.len()];
        recv(stream, &mut first[..], RecvFlags::PEEK)
            .is_ok_and(|(count, _)| first[..count] == *bytes)
    }

    /// Waits for the next byte, and leaves it to be read.
    pub async fn first_byte(&mut self) -> io::Result<u8> {
        let first = poll_fn(|context| match &mut self.0 {
            Kind::Plain(stream) => {
                let mut byte = [0];
                let peeked = stream.poll_peek(context, &mut ReadBuf::new(&mut byte));
                peeked.map_ok(|count| (count > 0).then_some(byte[0]))
            }
            Kind::Encrypted(session, _) => {
                Pin::new(session.stream()).poll_fill_buf(context).map_ok(|all| all.first().copied())
            }
        });
        first.await?.ok_or(io::ErrorKind::UnexpectedEof.into())
    }

    /// Returns ready if there may be something to read.
    pub(crate) fn poll_read_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (session, waker) = match &mut self.0 {
            Kind::Plain(stream) => return stream.poll_read_ready(context),
            Kind::Encrypted(session, waker) => (session, waker),
        };
        waker.clone_from(context.waker());
        let result = match Pin::new(session.stream()).poll_flush(context) {
            Poll::Ready(Err(error)) => Err(error),
            _ => ready!(Pin::new(session.stream()).poll_fill_buf(context)).map(|_| ()),
        };
        if result.is_err() {
            let _ = shutdown(session.tcp(), Shutdown::Both); // so that the next read fails, too
        }
        Poll::Ready(result)
    }

    /// Returns ready if there may be room to write.
    pub(crate) fn poll_write_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Kind::Plain(stream) => stream.poll_write_ready(context),
            Kind::Encrypted(session, _) => Pin::new(session.stream()).poll_flush(context),
        }
    }

    /// Reads what is there, or fails with `WouldBlock`.
    pub(crate) fn try_read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match &mut self.0 {
            Kind::Plain(stream) => {
                stream.try_read(bytes).inspect(|count| note_read(stream, *count, bytes.len()))
            }
            Kind::Encrypted(session, waker) => poll_once(waker, session.stream().read(bytes)),
        }
    }

    /// Like `try_read`, into the spare capacity of a buffer.
    pub(crate) fn try_read_buf(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        let room = buffer.capacity() - buffer.len();
        match &mut self.0 {
            Kind::Plain(stream) => {
                stream.try_read_buf(buffer).inspect(|count| note_read(stream, *count, room))
            }
            Kind::Encrypted(session, waker) => poll_once(waker, session.stream().read_buf(buffer)),
        }
    }

    /// Writes what there is room for, or fails with `WouldBlock`.
    pub(crate) fn try_write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &mut self.0 {
            Kind::Plain(stream) => stream.try_write_vectored(slices),
            Kind::Encrypted(session, waker) => {
                poll_once(waker, session.stream().write_vectored(slices))
            }
        }
    }

    /// Writes a few bytes, even before the socket's readiness is known. Returns whether there was
    /// room for all of them.
    pub fn write_short(&mut self, words: &[u8]) -> bool {
        let written = match &mut self.0 {
            _ if words.is_empty() => Some(0),
            Kind::Plain(stream) => rustix::io::write(stream, words).ok(),
            Kind::Encrypted(session, waker) => poll_once(waker, session.stream().write(words)).ok(),
        };
        written == Some(words.len())
    }
}

impl Drop for Socket {
    /// Ends TLS with `close_notify` if there is room for it, whoever drops the connection. Without
    /// it, OpenSSL reports an error of the protocol instead of an end.
    fn drop(&mut self) {
        if let Kind::Encrypted(session, _) = &mut self.0 {
            let _ = poll_once(Waker::noop(), session.stream().shutdown());
        }
    }
}

/// Clears a socket's readiness after a read that has emptied it. The next bytes then set it again,
/// so no read is needed to find out that there are none.
fn note_read(stream: &TcpStream, count: usize, room: usize) {
    if (1..room).contains(&count) {
        let empty = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = stream.try_io(Interest::READABLE, empty);
    }
}

/// Polls an operation once, ignoring the task's cooperative budget. Fails with `WouldBlock` if it
/// is not ready.
fn poll_once<T>(waker: &Waker, operation: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match pin!(unconstrained(operation)).poll(&mut Context::from_waker(waker)) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

/// Calls a method of the stream, whichever kind it is.
macro_rules! of_stream {
    ($socket:ident.$($call:tt)*) => {
        match &mut $socket.get_mut().0 {
            Kind::Plain(stream) => Pin::new(stream).$($call)*,
            Kind::Encrypted(session, _) => Pin::new(session.stream()).$($call)*,
        }
    };
}

impl AsyncRead for Socket {
    /// Many clients close without a TLS `close_notify`. That counts as a normal end of the stream,
    /// since the protocols themselves notice if a message is cut short.
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let session = match &mut self.get_mut().0 {
            Kind::Plain(stream) => return Pin::new(stream).poll_read(context, buffer),
            Kind::Encrypted(session, _) => session,
        };
        match ready!(Pin::new(session.stream()).poll_read(context, buffer)) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            result => Poll::Ready(result.map_err(|error| session.explain(error))),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        of_stream!(self.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        of_stream!(self.poll_write_vectored(context, slices))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        of_stream!(self.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        of_stream!(self.poll_shutdown(context))
    }
}
