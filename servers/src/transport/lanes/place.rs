//! A peer's address by its host name. Must never have more than one look-up under way, nor forget
//! the last known addresses because no name server answers.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::net::names::{self, Found};
use crate::transport::{Lane, LinkFailure};

/// Maximum time that an attempt waits for a look-up if earlier addresses are known, and if none
/// are. The look-up continues, and the next attempt uses its result.
const SHORT: Duration = Duration::from_millis(200);
const LONG: Duration = Duration::from_millis(1_000);

/// A peer's address, `host:port`, and the result of looking it up.
pub struct PeerAddress {
    address: String,
    /// The last known addresses. The one at which the peer was reached comes first.
    known: Vec<SocketAddr>,
    asked: Option<oneshot::Receiver<Found>>,
    /// Reason why the last look-up found nothing.
    failure: Option<LinkFailure>,
}

impl PeerAddress {
    /// Creates a place that was not looked up yet.
    pub fn new(address: String) -> PeerAddress {
        PeerAddress { address, known: Vec::new(), asked: None, failure: None }
    }

    /// Returns the addresses to try; there may be none. The control lane also looks them up for the
    /// other lanes.
    pub async fn addresses(&mut self, lane: Lane) -> Vec<SocketAddr> {
        if lane == Lane::Control || self.known.is_empty() {
            self.look_up().await;
        }
        self.known.clone()
    }

    async fn look_up(&mut self) {
        let time_limit = if self.known.is_empty() { LONG } else { SHORT };
        let asked = self.asked.get_or_insert_with(|| names::ask(&self.address));
        let found = match timeout(time_limit, asked).await {
            Ok(answer) => {
                self.asked = None;
                answer.unwrap_or_else(|_| Err(names::silent()))
            }
            Err(_) => Err(names::silent()),
        };
        self.failure = None;
        match found {
            Ok(addresses) => {
                let (mut known, new): (Vec<_>, Vec<_>) =
                    addresses.into_iter().partition(|address| self.known.first() == Some(address));
                known.extend(new);
                self.known = known;
            }
            Err(error) => {
                let (address, why) = (self.address.clone(), error.to_string());
                self.failure = Some(LinkFailure::Unresolved { address, why });
            }
        }
    }

    /// Notes that the peer was reached at this address, which is tried first from now on.
    pub fn met(&mut self, address: SocketAddr) {
        self.known.sort_by_key(|known| *known != address);
    }

    /// Returns the reason why the peer was not reached. If its name cannot be looked up now, that
    /// is the reason, since errors of old addresses say little.
    pub fn failure(&self, of_addresses: Option<LinkFailure>) -> LinkFailure {
        let nowhere = || LinkFailure::Silent { address: self.address.clone() };
        self.failure.clone().or(of_addresses).unwrap_or_else(nowhere)
    }

    /// Returns an address for people: the configured name, and the address that it stood for.
    pub fn words(&self, address: SocketAddr) -> String {
        match self.address.parse() == Ok(address) {
            true => self.address.clone(),
            false => format!("{} ({})", self.address, address.ip()),
        }
    }
}

/// Returns what an error of a connection says about the peer.
pub fn failure(address: String, error: &io::Error) -> LinkFailure {
    use io::ErrorKind::{
        BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset, TimedOut, UnexpectedEof,
    };
    match error.kind() {
        ConnectionRefused => LinkFailure::Refused { address },
        TimedOut => LinkFailure::Silent { address },
        UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe => {
            LinkFailure::Closed { address }
        }
        _ => LinkFailure::Other { address, why: error.to_string() },
    }
}
