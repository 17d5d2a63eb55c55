//! A small server for requests of the Redis protocol: an embedded node's administrative port, and
//! that of any node during bootstrap. Strangers must never keep others out, or make it hold more
//! than one request for each connection.

use std::io::{ErrorKind, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use servers::net::listen::Listeners;
use servers::net::socket::{Encryption, Socket};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::protocol::resp::{self, FULL, Reply};
use crate::server::audit::{Actor, User};

/// Maximum number of connections. One more closes the oldest that is not admitted.
const MAX_CONNECTIONS: usize = 128;
/// Maximum time for a handshake, a request or a reply, until a connection is admitted.
const STRANGER_TIMEOUT: Duration = Duration::from_secs(5);
/// The same afterwards.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum size of a request, in bytes.
const MAX_REQUEST: usize = 64 << 10;
/// Pause after a connection could not be accepted, as for lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A connection after its handshake.
pub struct Connection {
    socket: Socket,
    input: Vec<u8>,
    pub(crate) max_request: usize,
    /// It has sent plain text, as a browser does, so nothing that follows may be a command.
    is_text: bool,
    is_admitted: Arc<AtomicBool>,
}

/// Hands each connection to `answer`. Never returns; when it is dropped, all are closed.
pub async fn serve<F: Future<Output = Option<()>> + Send + 'static>(
    mut listeners: Listeners,
    encryption: Option<Arc<dyn Encryption>>,
    answer: impl Fn(Connection) -> F + Send + Sync + 'static,
) {
    let (answer, mut tasks) = (Arc::new(answer), JoinSet::new());
    let mut open: Vec<(AbortHandle, Arc<AtomicBool>)> = Vec::new();
    loop {
        let Ok(stream) = listeners.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while tasks.try_join_next().is_some() {}
        open.retain(|(task, _)| !task.is_finished());
        if open.len() == MAX_CONNECTIONS {
            let Some(oldest) =
                open.iter().position(|(_, admitted)| !admitted.load(Ordering::Relaxed))
            else {
                let refusal = format!("-{FULL}\r\n");
                let _ = stream.into_std().and_then(|mut it| it.write_all(refusal.as_bytes()));
                continue;
            };
            open.remove(oldest).0.abort();
            tasks.join_next().await; // a descriptor is free only then
        }
        let (answer, encryption) = (Arc::clone(&answer), encryption.clone());
        let is_admitted = Arc::<AtomicBool>::default();
        let shared = Arc::clone(&is_admitted);
        let task = tasks.spawn(async move {
            stream.set_nodelay(true).ok()?;
            let socket = match encryption {
                Some(encryption) => {
                    timeout(STRANGER_TIMEOUT, encryption.accept(stream)).await.ok()?.ok()?
                }
                None => stream.into(),
            };
            let (input, max_request) = (Vec::new(), MAX_REQUEST);
            answer(Connection { socket, input, max_request, is_text: false, is_admitted }).await
        });
        open.push((task, shared));
    }
}

impl Connection {
    /// Returns whether the other end has proved the cluster's secret.
    pub fn knows_secret(&self) -> bool {
        self.socket.knows_secret()
    }

    /// Returns the other end, for the audit trail.
    pub fn actor(&self) -> Actor {
        let user = if self.knows_secret() { User::Secret } else { User::Anonymous };
        Actor { user, address: self.socket.tcp().peer_addr().ok() }
    }

    /// Returns whether the other end is on this host.
    pub fn is_local(&self) -> bool {
        self.socket.tcp().peer_addr().is_ok_and(|peer| peer.ip().to_canonical().is_loopback())
    }

    /// Keeps the connection open when others arrive, and while it is idle for a while. From now on,
    /// its requests may have this size in bytes.
    pub fn admit(&mut self, max_request: usize) {
        self.max_request = max_request;
        self.is_admitted.store(true, Ordering::Relaxed);
    }

    fn timeout(&self) -> Duration {
        if self.is_admitted.load(Ordering::Relaxed) { TIMEOUT } else { STRANGER_TIMEOUT }
    }

    /// Returns the words of the next request, or `None` if the connection is to be closed. A line
    /// of plain text has no words.
    pub async fn request(&mut self) -> Option<Vec<Vec<u8>>> {
        timeout(self.timeout(), self.receive()).await.ok()?
    }

    /// Sends a reply. Returns `None` if the connection is to be closed.
    pub async fn reply(&mut self, reply: &Reply) -> Option<()> {
        let (mut bytes, limit) = (Vec::new(), self.timeout());
        reply.encode(&mut bytes);
        let sending = async {
            self.socket.write_all(&bytes).await?;
            self.socket.flush().await
        };
        timeout(limit, sending).await.ok()?.ok()
    }

    async fn receive(&mut self) -> Option<Vec<Vec<u8>>> {
        let violation = loop {
            match self.take_request() {
                Ok(None) if self.input.len() >= self.max_request => break "too big request",
                Ok(None) => {}
                Ok(words) => return words,
                Err(violation) => break violation,
            }
            let mut room = (&mut self.socket).take((self.max_request - self.input.len()) as u64);
            room.read_buf(&mut self.input).await.ok().filter(|count| *count > 0)?;
        };
        self.reply(&Reply::Error(format!("ERR Protocol error: {violation}"))).await;
        None
    }

    /// Removes a request from the input, if that has a complete one.
    fn take_request(&mut self) -> Result<Option<Vec<Vec<u8>>>, &'static str> {
        const EXPECTED: &str = "expected an array of strings";
        let Some(first) = self.input.first() else { return Ok(None) };
        self.is_text |= first.is_ascii_alphabetic();
        if !self.is_text && *first != b'*' {
            return Err(EXPECTED);
        }
        let mut line_ends = (0..self.input.len()).filter(|at| self.input[*at] == b'\n');
        let Some(end) = (if self.is_text { line_ends.next() } else { line_ends.next_back() })
        else {
            return Ok(None);
        };
        let (mut lines, mut words) = (&self.input[..=end], Vec::new());
        if self.is_text {
            lines = &[];
        } else {
            let parts = match resp::read(&mut lines) {
                Ok(Reply::Array(parts)) => parts,
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
                Ok(_) | Err(_) => return Err(EXPECTED),
            };
            for part in parts {
                let Reply::Bulk(word) = part else { return Err(EXPECTED) };
                words.push(word);
            }
        }
        let used = end + 1 - lines.len();
        self.input.drain(..used);
        Ok(Some(words))
    }
}
