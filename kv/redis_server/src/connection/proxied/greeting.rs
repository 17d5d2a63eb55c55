//! Finds out whether a new connection comes from a proxy, and what that wants.

use std::io;
use std::time::Duration;

use servers::net::socket::Socket;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use crate::client_quota::ClientPermit;
use crate::proxy_protocol::{self, GREETING, HEADER_BYTES, Header, Kind, Open};

/// Maximum time from a proxy's first byte to the end of its first frame.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);

/// What a proxy wants from a new connection.
pub enum Greeting {
    Watch,
    /// A stay for the connection with this number.
    Open(u32, Box<Open>),
}

/// Waits for the first byte. Returns `None`, and reads nothing, unless that is a proxy's.
pub async fn read_greeting(
    socket: &mut Socket,
    permit: &ClientPermit,
) -> io::Result<Option<Greeting>> {
    let first = tokio::select! {
        biased;
        first = socket.first_byte() => first?,
        () = permit.server.stopped() => return Ok(None),
    };
    if first != GREETING[0] {
        return Ok(None);
    }
    timeout(GREETING_TIMEOUT, read_first_frame(socket, permit)).await?.map(Some)
}

async fn read_first_frame(socket: &mut Socket, permit: &ClientPermit) -> io::Result<Greeting> {
    let mut head = [0; GREETING.len() + HEADER_BYTES];
    socket.read_exact(&mut head).await?;
    let header = head.strip_prefix(GREETING).and_then(<[u8]>::first_chunk);
    let header = Header::decode(header.ok_or_else(proxy_protocol::violation)?)?;
    match header.kind {
        Kind::Watch => Ok(Greeting::Watch),
        Kind::Open if permit.charge_memory(header.length, || true) => {
            let mut payload = vec![0; header.length];
            socket.read_exact(&mut payload).await?;
            Ok(Greeting::Open(header.connection, proxy_protocol::decode_message(&payload)?))
        }
        _ => Err(proxy_protocol::violation()),
    }
}
