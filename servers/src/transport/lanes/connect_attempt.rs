//! One attempt to connect a lane to a peer. Must never let a silent address delay the next attempt
//! for long, nor rule out an address because it is slow.
//!
//! Each step of an attempt has a short time limit, so that a peer is found soon after a network has
//! recovered. A step that exceeds it fails the attempt, but continues as a [`Probe`]. If the probe
//! succeeds, the address is slow rather than dead, and later attempts wait longer for it. The
//! probe's own connection is not used: the peer may have replaced it with that of a later attempt
//! by then.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use messages::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::keep_alive;
use super::peer_address::{self, SharedAddress};
use super::preamble::Preamble;
use super::protocol::{Decoded, Protocol};
use super::security::Security;
use crate::net::MAX_CONNECT_TIME;
use crate::net::socket::Socket;
use crate::transport::{Lane, LinkFailure};

/// Size of the kernel's buffer for the control lane, in bytes. The kernel fits those of the other
/// lanes to the link, unless a size is set.
const CONTROL_BUFFER: u32 = 256 << 10;
/// Maximum time to open a TCP connection, unless the address is known to be slow.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Maximum time until the peer has answered the hello, unless the address is known to be slow.
const HELLO_TIMEOUT: Duration = Duration::from_millis(2_000);
/// Time after which a host that acknowledges nothing counts as dead.
const DEAD_HOST_TIMEOUT: Duration = Duration::from_millis(3_000);

/// A connection attempt in progress. Its result is the connection, and the peer's address for
/// messages.
pub type Attempt = Pin<Box<dyn Future<Output = Result<(Socket, String), FailedAttempt>> + Send>>;

/// A step that has timed out but keeps running. If it succeeds, it returns the address that it has
/// marked as slow.
pub type Probe = Pin<Box<dyn Future<Output = Option<SharedAddress>> + Send>>;

/// The result of a failed attempt: the reason, and the probes that keep running.
pub struct FailedAttempt {
    pub failure: LinkFailure,
    pub probes: Vec<(SocketAddr, Probe)>,
}

/// Creates an attempt to connect to the peer at any of its addresses.
pub fn begin<P: Protocol>(
    target: &SharedAddress,
    security: &Security,
    preamble: Preamble,
) -> Attempt {
    let (target, security) = (Arc::clone(target), security.clone());
    Box::pin(Dialing { target, security, preamble, probes: Vec::new() }.run::<P>())
}

struct Dialing {
    target: SharedAddress,
    security: Security,
    preamble: Preamble,
    probes: Vec<(SocketAddr, Probe)>,
}

/// The state of the timeouts for the steps at one address.
struct Timing {
    address: SocketAddr,
    is_known_slow: bool,
    was_overdue: bool,
}

impl Dialing {
    async fn run<P: Protocol>(mut self) -> Result<(Socket, String), FailedAttempt> {
        let addresses = self.target.lock().await.addresses(self.preamble.lane).await;
        let mut best_failure = None;
        for address in addresses {
            let (description, is_known_slow) = {
                let target = self.target.lock().await;
                (target.describe(address), target.is_slow(address))
            };
            let mut timing = Timing { address, is_known_slow, was_overdue: false };
            let result = self.connect::<P>(&mut timing, &description).await;
            let mut target = self.target.lock().await;
            if is_known_slow && (result.is_err() || !timing.was_overdue) {
                target.set_slow(address, false);
            }
            match result {
                Ok(stream) => {
                    target.prefer(Some(address));
                    return Ok((stream, description));
                }
                // An answer from the wrong node or service says more than no answer.
                Err(failure) if best_failure.is_none() || was_answered(&failure) => {
                    best_failure = Some(failure);
                }
                Err(_) => {}
            }
        }
        let failure = self.target.lock().await.failure(best_failure);
        Err(FailedAttempt { failure, probes: self.probes })
    }

    async fn connect<P: Protocol>(
        &mut self,
        timing: &mut Timing,
        description: &str,
    ) -> Result<Socket, LinkFailure> {
        let failed = |error: io::Error| peer_address::failure(description.to_owned(), &error);
        let (security, preamble) = (self.security.clone(), self.preamble);
        let opening = open(timing.address, preamble.lane);
        let stream = self.step(timing, CONNECT_TIMEOUT, opening).await.map_err(failed)?;
        let greeting = async move {
            let mut stream = security.connect(stream, preamble.to).await?;
            greet::<P>(&mut stream, &preamble).await.map(|answer| (stream, answer))
        };
        let (stream, answer) = self.step(timing, HELLO_TIMEOUT, greeting).await.map_err(failed)?;
        match answer {
            // Nodes of other programs do not tell their ids.
            Decoded::Whole(node) if node.is_none_or(|node| node == preamble.to) => Ok(stream),
            Decoded::Whole(Some(node)) => {
                Err(LinkFailure::AnotherNode { address: description.to_owned(), node })
            }
            _ => Err(LinkFailure::AnotherService { address: description.to_owned() }),
        }
    }

    /// Runs a step. If it exceeds `limit` at an address that is not known to be slow, it fails and
    /// continues as a probe.
    async fn step<T: Send>(
        &mut self,
        timing: &mut Timing,
        limit: Duration,
        step: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let mut step = Box::pin(timeout(MAX_CONNECT_TIME, step));
        if let Ok(result) = timeout(limit, &mut step).await {
            return result?;
        }
        timing.was_overdue = true;
        if timing.is_known_slow {
            return step.await?;
        }
        let (target, address) = (Arc::clone(&self.target), timing.address);
        let probe = async move {
            drop(step.await.ok()?.ok()?);
            target.lock().await.set_slow(address, true);
            Some(target)
        };
        self.probes.push((address, Box::pin(probe)));
        Err(io::ErrorKind::TimedOut.into())
    }
}

fn was_answered(failure: &LinkFailure) -> bool {
    matches!(failure, LinkFailure::AnotherNode { .. } | LinkFailure::AnotherService { .. })
}

async fn open(address: SocketAddr, lane: Lane) -> io::Result<TcpStream> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    if lane == Lane::Control {
        socket.set_send_buffer_size(CONTROL_BUFFER)?;
    }
    let stream = socket.connect(address).await?;
    // If nobody listens, the kernel may have connected the socket to itself.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    stream.set_nodelay(true)?;
    keep_alive(&stream)?;
    crate::os::limit_unacknowledged(&stream, DEAD_HOST_TIMEOUT)?;
    Ok(stream)
}

/// Sends the hello and reads the answer.
async fn greet<P: Protocol>(
    stream: &mut Socket,
    preamble: &Preamble,
) -> io::Result<Decoded<Option<NodeId>>> {
    stream.write_all(&P::hello(preamble)).await?;
    stream.flush().await?;
    let mut received = Vec::new();
    loop {
        let missing = match P::decode_answer(&received) {
            Decoded::Missing(missing) => missing,
            whole => return Ok(whole),
        };
        // Reads no more than the answer, since other code handles what follows.
        let heard = received.len();
        received.resize(heard + missing, 0);
        let count = stream.read(&mut received[heard..]).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        received.truncate(heard + count);
    }
}
