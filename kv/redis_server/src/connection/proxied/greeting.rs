//! Finds out whether a new connection comes from a proxy, and what that wants.

use std::io;
use std::time::Duration;

use servers::net::socket::Socket;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use crate::client_quota::ClientPermit;
use crate::proxy_protocol::link::Channel;
use crate::proxy_protocol::{self, GREETING, HEADER_BYTES, Header, Kind, Open};

/// Maximum time from a proxy's first byte to the end of its first frame.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);

/// What a proxy wants from a new connection.
pub enum Greeting {
    Watch,
    Link,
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
    timeout(GREETING_TIMEOUT, read_first_frame(socket)).await?.map(Some)
}

async fn read_first_frame(socket: &mut Socket) -> io::Result<Greeting> {
    let mut head = [0; GREETING.len() + HEADER_BYTES];
    socket.read_exact(&mut head).await?;
    let mut purposes = [(Kind::Watch, Greeting::Watch), (Kind::Link, Greeting::Link)].into_iter();
    let found = purposes.find(|(kind, _)| proxy_protocol::greeting(*kind) == head);
    found.map(|(_, greeting)| greeting).ok_or_else(proxy_protocol::violation)
}

/// Reads the first frame of a channel.
pub async fn read_open(channel: &mut Channel, permit: &ClientPermit) -> io::Result<Open> {
    let read = async {
        let mut head = [0; HEADER_BYTES];
        channel.read_exact(&mut head).await?;
        let header = Header::decode(&head)?;
        if header.kind != Kind::Open || !permit.charge_memory(header.length, || true) {
            return Err(proxy_protocol::violation());
        }
        let mut payload = vec![0; header.length];
        channel.read_exact(&mut payload).await?;
        proxy_protocol::decode_message(&payload)
    };
    timeout(GREETING_TIMEOUT, read).await?
}
