//! Rate-limited warnings about connections that spoke a protocol other than RESP.

use std::cell::Cell;
use std::net::SocketAddr;

use states::{Micros, Time};

/// Maximum number of connections that are logged in each [`WINDOW`]. The others are counted.
const LOGGED: u64 = 10;
const SPAN: Micros = Micros(60_000_000);

/// Logs connections that were closed for speaking another protocol, at a limited rate.
#[derive(Debug, Default)]
pub struct Strangers {
    /// Start of the current window.
    since: Cell<Option<Time>>,
    /// Number of such connections in the current window.
    met: Cell<u64>,
}

impl Strangers {
    /// Logs a connection that is about to be closed, or only counts it if there were too many.
    pub fn note(&self, now: Time, from: Option<SocketAddr>, protocol: &str, request: &[u8]) {
        if self.since.get().is_none_or(|since| now - since >= SPAN) {
            let unsaid = self.met.replace(0).saturating_sub(LOGGED);
            if unsaid > 0 {
                log::warn!("closed {unsaid} more connections that did not use the Redis protocol");
            }
            self.since.set(Some(now));
        }
        self.met.update(|met| met + 1);
        if self.met.get() > LOGGED {
            return;
        }
        let from = from.map_or("a client".to_owned(), |address| {
            SocketAddr::new(address.ip().to_canonical(), address.port()).to_string()
        });
        let request = request.trim_ascii_end().escape_ascii();
        log::warn!(
            "closed the connection from {from}, which sent {protocol} instead of the Redis \
             protocol; nothing was executed from this request on: {request}"
        );
    }
}
