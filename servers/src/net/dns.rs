//! Looking up host names, on threads of their own, since a silent name server can block for long.
//! Must never wait longer than the caller allows, unless the system refuses a thread.

use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::os::threads::{named, refusal, try_start};

/// Maximum time to wait for a lookup whose result is needed. By default, the system's resolver
/// waits 5 s for each name server that is down, tries up to three of them, and does all that twice.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Result of a look-up: at least one address, none twice.
pub type LookupResult = io::Result<Vec<SocketAddr>>;

/// Returns whether this is `host:port`. A host with colons must be in brackets.
pub fn is_address(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || (c == ':' && !is_bracketed);
    !host.is_empty() && !host.contains(is_odd) && port.parse::<u16>().is_ok()
}

/// Looks up the addresses of `host:port` without blocking.
pub fn resolve_async(address: &str) -> oneshot::Receiver<LookupResult> {
    let (sender, answer) = oneshot::channel();
    if let Err((on_result, error)) = look_up(address, |found| drop(sender.send(found))) {
        on_result(Err(io::Error::other(refusal(&error))));
    }
    answer
}

/// Looks up the addresses of `host:port`, and blocks for at most `timeout`.
pub fn resolve_within(address: &str, timeout: Duration) -> LookupResult {
    Lookup::start(address).wait(timeout).unwrap_or_else(|| Err(timeout_error()))
}

/// A lookup that continues when a wait for it has timed out.
pub struct Lookup {
    answer: oneshot::Receiver<LookupResult>,
    /// Disconnects when the lookup has ended.
    end: mpsc::Receiver<Infallible>,
}

impl Lookup {
    /// Begins to look up the addresses of `host:port`. If the system refuses a thread, this one
    /// does the whole lookup.
    pub fn start(address: &str) -> Lookup {
        let ((sender, answer), (running, end)) = (oneshot::channel(), mpsc::channel());
        let on_result = move |found| {
            drop(sender.send(found)); // the receiver may be gone
            drop(running);
        };
        look_up(address, on_result).unwrap_or_else(|(on_result, _)| on_result(resolve(address)));
        Lookup { answer, end }
    }

    /// Blocks for at most `timeout`. Returns `None` if the lookup is still in progress.
    pub fn wait(&mut self, timeout: Duration) -> Option<LookupResult> {
        let has_ended = self.end.recv_timeout(timeout) == Err(RecvTimeoutError::Disconnected);
        has_ended.then(|| self.answer.try_recv().unwrap_or_else(|_| Err(timeout_error())))
    }

    /// Returns a future for the result, which [`wait`](Lookup::wait) must not have returned yet.
    pub fn into_answer(self) -> oneshot::Receiver<LookupResult> {
        self.answer
    }
}

/// Returns the error for a name server that does not answer.
pub fn timeout_error() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "no name server answers")
}

/// Looks up an address on a new thread. A numeric address needs neither a thread nor a name server.
/// Returns `on_result` if the system refuses the thread.
fn look_up<F: FnOnce(LookupResult) + Send + 'static>(
    address: &str,
    on_result: F,
) -> Result<(), (F, io::Error)> {
    if let Ok(address) = address.parse() {
        on_result(Ok(vec![address]));
        return Ok(());
    }
    let address = address.to_owned();
    try_start(on_result, |on_result| {
        named("resolver").spawn(move || on_result.take()(resolve(&address)))
    })
    .map(drop)
}

fn resolve(address: &str) -> LookupResult {
    let mut found: Vec<SocketAddr> = Vec::new();
    for address in address.to_socket_addrs()? {
        // If /etc/hosts has a host twice, the system returns it twice.
        if !found.contains(&address) {
            found.push(address);
        }
    }
    let nothing = || io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    if found.is_empty() { Err(nothing()) } else { Ok(found) }
}
