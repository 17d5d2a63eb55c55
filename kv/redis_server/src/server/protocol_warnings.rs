//! Rate-limited warnings about connections that spoke a protocol other than RESP.

use std::cell::Cell;
use std::net::SocketAddr;

use states::{Micros, Time};

/// Maximum number of connections that are logged in each [`WINDOW`]. The others are counted.
const MAX_LOGGED_PER_WINDOW: u64 = 10;
const WINDOW: Micros = Micros(60_000_000);

/// Logs connections that were closed for speaking another protocol, at a limited rate.
#[derive(Debug, Default)]
pub struct ProtocolWarnings {
    /// Start of the current window.
    window_start: Cell<Option<Time>>,
    /// Number of such connections in the current window.
    count_in_window: Cell<u64>,
}

impl ProtocolWarnings {
    /// Logs a connection that is about to be closed, or only counts it if there were too many.
    pub fn record(&self, now: Time, from: Option<SocketAddr>, protocol: &str, request: &[u8]) {
        if self.window_start.get().is_none_or(|window_start| now - window_start >= WINDOW) {
            let unlogged = self.count_in_window.replace(0).saturating_sub(MAX_LOGGED_PER_WINDOW);
            if unlogged > 0 {
                log::warn!(
                    "closed {unlogged} more connections that did not use the Redis protocol"
                );
            }
            self.window_start.set(Some(now));
        }
        self.count_in_window.update(|count_in_window| count_in_window + 1);
        if self.count_in_window.get() > MAX_LOGGED_PER_WINDOW {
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
