//! Sockets that listen at every address of a name. If another program has the port at one address,
//! it must never listen at the others only. A name that cannot be looked up *yet* must never be an
//! error: machines start before their networks.

use std::future::{Future, poll_fn};
use std::io;
use std::net::{self, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::net::dns::{self, Lookup, LookupResult};
use crate::os::log::{info, warn};

/// Maximum time that startup waits for a name to resolve.
const STARTUP_LOOKUP_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Number of times that a start tries a port in use, and the pause between two of them.
const BIND_ATTEMPTS: u32 = 50;
const BIND_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Pause between two later attempts to look up a name.
const LOOKUP_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Number of connections that may wait to be accepted, as many as in Redis. Further ones are
/// delayed by a second or more, for example while a script runs.
const BACKLOG: i32 = 511;

/// A function that sets options on a listening socket; accepted connections inherit them.
pub type ConfigureSocket = fn(&net::TcpListener) -> io::Result<()>;

/// An address at which the process listens before there is a runtime to accept connections.
#[derive(Debug)]
pub struct BoundAddress {
    address: String,
    prepare: ConfigureSocket,
    /// Empty while the name cannot be looked up.
    sockets: Vec<net::TcpListener>,
    /// The first lookup, if it is still in progress.
    lookup: Option<oneshot::Receiver<LookupResult>>,
}

/// Accepts connections at every address of a name, once that is known.
pub struct Listeners {
    sockets: Vec<TcpListener>,
    /// Index of the socket that accepted or was tried last.
    turn: usize,
    /// Looks up the name and listens, if that was not possible at the start.
    opening: Option<Pin<Box<dyn Future<Output = Vec<TcpListener>> + Send>>>,
}

impl BoundAddress {
    /// Listens at all addresses of `host:port`. If the port is in use, tries again for a moment,
    /// since the system may have given it to an outgoing connection. A name that cannot be looked
    /// up yet is no error.
    ///
    /// # Errors
    /// `InvalidInput` if `address` is not `host:port`. Otherwise the system's error if another
    /// program has the port, or if no address can be used.
    pub fn bind(address: &str, prepare: ConfigureSocket) -> io::Result<BoundAddress> {
        BoundAddress::claim_by(address, prepare, bind_with_retries)
    }

    /// Like [`BoundAddress::bind`], but does not wait for a port in use.
    ///
    /// # Errors
    /// As for [`BoundAddress::bind`].
    pub fn bind_if_free(address: &str) -> io::Result<BoundAddress> {
        BoundAddress::claim_by(address, |_| Ok(()), bind)
    }

    /// Like [`BoundAddress::bind_if_free`], but waits for the name, so that it listens when it
    /// returns.
    ///
    /// # Errors
    /// As for [`BoundAddress::bind`], and if the name cannot be looked up.
    pub fn bind_without_retry(address: &str) -> io::Result<BoundAddress> {
        let prepare: ConfigureSocket = |_| Ok(());
        let sockets = bind(&dns::resolve_within(address, dns::LOOKUP_TIMEOUT)?, prepare)?;
        Ok(BoundAddress { address: address.to_owned(), prepare, sockets, lookup: None })
    }

    fn claim_by(
        address: &str,
        prepare: ConfigureSocket,
        bind: fn(&[SocketAddr], ConfigureSocket) -> io::Result<Vec<net::TcpListener>>,
    ) -> io::Result<BoundAddress> {
        if !dns::is_address(address) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let mut lookup = Lookup::start(address);
        let found = lookup.wait(STARTUP_LOOKUP_TIMEOUT);
        let lookup = found.is_none().then(|| lookup.into_answer());
        let sockets = match found.unwrap_or_else(|| Err(dns::timeout_error())) {
            Ok(addresses) => bind(&addresses, prepare)?,
            Err(error) => {
                warn!(
                    "cannot resolve the listen address {address}: {error}; retrying until it \
                     resolves"
                );
                Vec::new()
            }
        };
        Ok(BoundAddress { address: address.to_owned(), prepare, sockets, lookup })
    }

    /// Moves the sockets to a tokio runtime.
    ///
    /// # Errors
    /// If the runtime does not accept the sockets.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O and time enabled.
    pub fn listen(self) -> io::Result<Listeners> {
        let BoundAddress { address, prepare, sockets, lookup } = self;
        let opening = sockets.is_empty().then(|| Box::pin(open(address, prepare, lookup)) as _);
        Ok(Listeners { sockets: adopt(sockets)?, turn: 0, opening })
    }
}

impl Listeners {
    /// Returns the first address at which the process listens.
    ///
    /// # Errors
    /// If there is none yet, or the system fails.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        self.sockets.first().ok_or(io::ErrorKind::NotFound)?.local_addr()
    }

    /// Polls for the next connection at any address.
    pub fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<TcpStream>> {
        if let Some(opening) = &mut self.opening
            && let Poll::Ready(sockets) = opening.as_mut().poll(context)
        {
            self.sockets = sockets;
            self.opening = None;
        }
        for _ in 0..self.sockets.len() {
            self.turn = (self.turn + 1) % self.sockets.len();
            if let Poll::Ready(accepted) = self.sockets[self.turn].poll_accept(context) {
                return Poll::Ready(accepted.map(|(stream, _)| stream));
            }
        }
        Poll::Pending
    }

    /// Accepts the next connection at any address. Can be cancelled without losing a connection.
    ///
    /// # Errors
    /// If the system has no file descriptor for the connection.
    pub async fn accept(&mut self) -> io::Result<TcpStream> {
        poll_fn(|context| self.poll_accept(context)).await
    }
}

impl From<TcpListener> for Listeners {
    fn from(socket: TcpListener) -> Listeners {
        Listeners { sockets: vec![socket], turn: 0, opening: None }
    }
}

/// Tries until the name is known and its addresses can be used.
async fn open(
    address: String,
    prepare: ConfigureSocket,
    mut lookup: Option<oneshot::Receiver<LookupResult>>,
) -> Vec<TcpListener> {
    let mut last = String::new();
    loop {
        let lookup = lookup.take().unwrap_or_else(|| dns::resolve_async(&address));
        let found = lookup.await.unwrap_or_else(|_| Err(dns::timeout_error()));
        match found.and_then(|addresses| adopt(bind(&addresses, prepare)?)) {
            Ok(sockets) => {
                info!("listening on {address}, which now resolves");
                return sockets;
            }
            Err(error) => {
                let error = error.to_string();
                if error != last {
                    warn!("cannot listen on {address} yet: {error}");
                }
                last = error;
            }
        }
        sleep(LOOKUP_RETRY_INTERVAL).await;
    }
}

fn adopt(sockets: Vec<net::TcpListener>) -> io::Result<Vec<TcpListener>> {
    sockets.into_iter().map(TcpListener::from_std).collect()
}

fn bind_with_retries(
    addresses: &[SocketAddr],
    prepare: ConfigureSocket,
) -> io::Result<Vec<net::TcpListener>> {
    for _ in 1..BIND_ATTEMPTS {
        match bind(addresses, prepare) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                std::thread::sleep(BIND_RETRY_INTERVAL)
            }
            result => return result,
        }
    }
    bind(addresses, prepare)
}

/// Binds one address. `[::]` stands for all addresses, even on a host without IPv6.
fn bind_one(address: SocketAddr) -> io::Result<net::TcpListener> {
    if address.ip() != Ipv6Addr::UNSPECIFIED {
        return net::TcpListener::bind(address);
    }
    bind_both_families(address).or_else(|error| match error.kind() {
        io::ErrorKind::AddrInUse => Err(error),
        _ => net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())),
    })
}

/// Binds an IPv6 socket that also accepts IPv4. Unlike the standard library, this overrides
/// `net.ipv6.bindv6only`.
fn bind_both_families(address: SocketAddr) -> io::Result<net::TcpListener> {
    let socket = TcpSocket::new_v6()?;
    rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    rustix::net::listen(&socket, BACKLOG)?; // Tokio's own needs a runtime
    Ok(socket.as_fd().try_clone_to_owned()?.into())
}

/// Listens at all addresses except those that this machine does not have. Fails if another program
/// uses the port at one of them, or if no address is left.
fn bind(addresses: &[SocketAddr], prepare: ConfigureSocket) -> io::Result<Vec<net::TcpListener>> {
    let mut sockets = Vec::new();
    let mut failure = io::Error::from(io::ErrorKind::NotFound);
    for address in addresses {
        match bind_one(*address) {
            Ok(socket) => {
                socket.set_nonblocking(true)?;
                prepare(&socket)?;
                sockets.push(socket);
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => failure = error,
        }
    }
    if sockets.is_empty() { Err(failure) } else { Ok(sockets) }
}
