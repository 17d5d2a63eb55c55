//! An inbound connection until it has identified itself. Must never read beyond its hello.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use super::protocol::{Decoded, Hello, Protocol};
use super::security::Security;
use crate::net::MAX_CONNECT_TIME;
use crate::net::socket::{Handshake, Socket};

/// A connection that has not sent its whole hello.
pub struct PendingConnection {
    pub from: Option<SocketAddr>,
    /// Number of connections accepted up to this one.
    pub accepted: u64,
    pub hello: Pin<Box<dyn Future<Output = HelloResult> + Send>>,
}

/// The result of waiting for an inbound connection's hello.
pub enum HelloResult {
    Hello(Socket, Hello),
    /// The other end sent no bytes: it has only tested whether the node listens.
    Silent,
    /// The other end sent bytes of another protocol, or was too slow.
    Invalid,
    /// The other end lacks the encryption or the certificate that this node requires.
    Insecure(io::Error),
}

impl PendingConnection {
    pub fn new<P: Protocol>(
        stream: TcpStream,
        security: &Security,
        accepted: u64,
    ) -> PendingConnection {
        let from = stream.peer_addr().ok();
        PendingConnection {
            from,
            accepted,
            hello: Box::pin(read_hello::<P>(security.accept(stream))),
        }
    }
}

async fn read_hello<P: Protocol>(handshake: Handshake) -> HelloResult {
    let mut limit = pin!(sleep(MAX_CONNECT_TIME));
    let mut socket = match with_deadline(limit.as_mut(), handshake).await {
        Some(Ok(socket)) => socket,
        Some(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
            return HelloResult::Insecure(error);
        }
        Some(Err(_)) | None => return HelloResult::Silent,
    };
    let (mut received, mut greeting) = (Vec::new(), P::GREETING);
    loop {
        let heard = received.len();
        match P::decode_hello(&received) {
            Decoded::Missing(missing) => received.resize(heard + missing, 0),
            Decoded::Whole(hello) => return HelloResult::Hello(socket, hello),
            Decoded::Invalid => return HelloResult::Invalid,
        }
        if heard > 0 {
            socket.write_short(std::mem::take(&mut greeting));
        }
        match with_deadline(limit.as_mut(), socket.read(&mut received[heard..])).await {
            Some(Ok(count @ 1..)) => received.truncate(heard + count),
            _ if heard == 0 => return HelloResult::Silent,
            _ => return HelloResult::Invalid,
        }
    }
}

/// Returns the result of a step, or `None` if the time for all steps is over first.
async fn with_deadline<T>(limit: Pin<&mut Sleep>, step: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = step => Some(result),
        () = limit => None,
    }
}
