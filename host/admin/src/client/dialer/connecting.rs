//! Opens a TCP connection to a host with several addresses. Must never let an address that drops
//! packets hold up the others, so the attempts overlap, as in RFC 8305.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use servers::net::dns::{self, Lookup};
use socket2::{Domain, Socket, Type};

/// Time after which the next address is tried as well.
const HEAD_START: Duration = Duration::from_millis(250);
/// Maximum time between two checks whether the connection is still wanted.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A connection that is being opened.
struct Attempt {
    address: SocketAddr,
    socket: Socket,
    began: Instant,
}

/// Connects to `HOST:PORT`, at the first of the host's addresses that answers within `timeout`.
pub fn connect(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    connect_while(address, timeout, || Ok(()))
}

/// Like [`connect`], but gives up as soon as `is_wanted` fails.
pub(super) fn connect_while(
    address: &str,
    timeout: Duration,
    is_wanted: impl Fn() -> io::Result<()>,
) -> io::Result<TcpStream> {
    let mut untried = resolve(address, &is_wanted)?.into_iter().peekable();
    let (mut attempts, mut silent) = (Vec::<Attempt>::new(), Vec::new());
    let mut last = io::Error::from(io::ErrorKind::NotFound);
    while !attempts.is_empty() || untried.peek().is_some() {
        is_wanted()?;
        let is_due = attempts.last().is_none_or(|newest| newest.began.elapsed() >= HEAD_START);
        if let Some(next) = untried.next_if(|_| is_due) {
            match Attempt::begin(next) {
                Ok(attempt) => attempts.push(attempt),
                Err(error) => last = error,
            }
        } else if let Some(ended) = wait(&attempts, timeout.min(CHECK_INTERVAL))? {
            match attempts.remove(ended).finish() {
                Ok(stream) => return Ok(stream),
                Err(error) => last = error,
            }
        } else {
            let overdue = attempts.extract_if(.., |attempt| attempt.began.elapsed() >= timeout);
            silent.extend(overdue.map(|attempt| attempt.address.ip().to_string()));
        }
    }
    // A refusal is the host's own answer, and says more than the silence of another address.
    if silent.is_empty() || last.kind() == io::ErrorKind::ConnectionRefused {
        Err(last)
    } else if address.parse::<SocketAddr>().is_ok() {
        Err(io::ErrorKind::TimedOut.into())
    } else {
        let text = format!("no answer in time from {}", silent.join(" or "));
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    }
}

fn resolve(address: &str, is_wanted: impl Fn() -> io::Result<()>) -> dns::LookupResult {
    let (mut lookup, began) = (Lookup::start(address), Instant::now());
    while began.elapsed() < dns::LOOKUP_TIMEOUT {
        is_wanted()?;
        if let Some(found) = lookup.wait(CHECK_INTERVAL) {
            return found;
        }
    }
    Err(dns::timeout_error())
}

/// Waits for an attempt to succeed or fail. Returns its index, or `None` if none has yet.
fn wait(attempts: &[Attempt], timeout: Duration) -> io::Result<Option<usize>> {
    let mut sockets =
        Vec::from_iter(attempts.iter().map(|it| PollFd::new(&it.socket, PollFlags::OUT)));
    let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
    match poll(&mut sockets, Some(&timeout)) {
        Ok(_) | Err(Errno::INTR) => Ok(sockets.iter().position(|it| !it.revents().is_empty())),
        Err(error) => Err(error.into()),
    }
}

impl Attempt {
    fn begin(address: SocketAddr) -> io::Result<Attempt> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        match socket.connect(&address.into()) {
            Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => Err(error),
            _ => Ok(Attempt { address, socket, began: Instant::now() }),
        }
    }

    fn finish(self) -> io::Result<TcpStream> {
        match self.socket.take_error()? {
            Some(error) => Err(error),
            None => self.socket.set_nonblocking(false).map(|()| self.socket.into()),
        }
    }
}
