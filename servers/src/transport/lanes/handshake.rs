//! An inbound connection until it has identified itself. Must never read beyond its hello.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use super::protocol::{Hello, Protocol, Said};
use super::security::Security;
use crate::net::SLOW_CONNECTION;
use crate::net::socket::{Handshake, Socket};

/// A connection that has not sent its whole hello.
pub struct Arrival {
    pub from: Option<SocketAddr>,
    /// Number of connections accepted up to this one.
    pub accepted: u64,
    pub hello: Pin<Box<dyn Future<Output = Arrived> + Send>>,
}

/// The result of waiting for an inbound connection's hello.
pub enum Arrived {
    Hello(Socket, Hello),
    /// The other end sent no bytes: it has only tested whether the node listens.
    Silent,
    /// The other end sent bytes of another protocol, or was too slow.
    Nonsense,
    /// The other end lacks the encryption or the certificate that this node requires.
    Insecure(io::Error),
}

impl Arrival {
    pub fn new<P: Protocol>(stream: TcpStream, security: &Security, accepted: u64) -> Arrival {
        let from = stream.peer_addr().ok();
        Arrival { from, accepted, hello: Box::pin(hear_hello::<P>(security.accept(stream))) }
    }
}

async fn hear_hello<P: Protocol>(handshake: Handshake) -> Arrived {
    let mut limit = pin!(sleep(SLOW_CONNECTION));
    let mut socket = match before(limit.as_mut(), handshake).await {
        Some(Ok(socket)) => socket,
        Some(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
            return Arrived::Insecure(error);
        }
        Some(Err(_)) | None => return Arrived::Silent,
    };
    let (mut said, mut greeting) = (Vec::new(), P::GREETING);
    loop {
        let heard = said.len();
        match P::hear_hello(&said) {
            Said::Missing(missing) => said.resize(heard + missing, 0),
            Said::Whole(hello) => return Arrived::Hello(socket, hello),
            Said::Nonsense => return Arrived::Nonsense,
        }
        if heard > 0 {
            socket.say(std::mem::take(&mut greeting));
        }
        match before(limit.as_mut(), socket.read(&mut said[heard..])).await {
            Some(Ok(count @ 1..)) => said.truncate(heard + count),
            _ if heard == 0 => return Arrived::Silent,
            _ => return Arrived::Nonsense,
        }
    }
}

/// Returns the result of a step, or `None` if the time for all steps is over first.
async fn before<T>(limit: Pin<&mut Sleep>, step: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = step => Some(result),
        () = limit => None,
    }
}
