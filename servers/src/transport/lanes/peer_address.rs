//! Resolves a peer's host name. Must never have more than one look-up in progress, nor forget the
//! last known addresses because no name server answers.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

use crate::net::dns::{self, LookupResult};
use crate::transport::{Lane, LinkFailure};

/// Maximum time that an attempt waits for a look-up if earlier addresses are known, and if none
/// are. The look-up continues, and the next attempt uses its result.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);
const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_millis(1_000);

/// Number of addresses of one peer whose lookups are remembered.
const MAX_RECENT_ADDRESSES: usize = 8;

/// An address that the lanes to a peer share.
pub type SharedAddress = Arc<Mutex<PeerAddress>>;

/// The addresses at which a peer was recently dialled, the current one last. A node may try several
/// in turn, and a slow lookup must not start over each time.
#[derive(Default)]
pub struct RecentAddresses(Vec<(String, SharedAddress)>);

impl RecentAddresses {
    /// Returns whether this is the peer's current address.
    pub fn is_current(&self, address: &str) -> bool {
        self.0.last().is_some_and(|(present, _)| present == address)
    }

    /// Makes an address the current one, and returns its shared state.
    pub fn select(&mut self, address: &str) -> SharedAddress {
        let known = self.0.extract_if(.., |(known, _)| known == address).next();
        let new = || Arc::new(Mutex::new(PeerAddress::new(address.to_owned())));
        let shared = known.map_or_else(new, |(_, shared)| shared);
        self.0.push((address.to_owned(), Arc::clone(&shared)));
        self.0.drain(..self.0.len().saturating_sub(MAX_RECENT_ADDRESSES));
        shared
    }
}

/// A peer's address, `host:port`, and the result of looking it up.
pub struct PeerAddress {
    address: String,
    /// The last known addresses.
    known: Vec<SocketAddr>,
    /// The address at which the peer was last reached.
    preferred: Option<SocketAddr>,
    /// The addresses that have answered, but late.
    slow: BTreeSet<SocketAddr>,
    asked: Option<oneshot::Receiver<LookupResult>>,
    /// Reason why the last look-up found nothing.
    failure: Option<LinkFailure>,
}

impl PeerAddress {
    /// Creates an address that has not been looked up yet.
    fn new(address: String) -> PeerAddress {
        let (known, slow) = Default::default();
        PeerAddress { address, known, preferred: None, slow, asked: None, failure: None }
    }

    /// Returns the addresses to try; there may be none. The control lane also looks them up for the
    /// other lanes.
    pub async fn addresses(&mut self, lane: Lane) -> Vec<SocketAddr> {
        if lane == Lane::Control || self.known.is_empty() {
            self.look_up().await;
        }
        let mut addresses = self.known.clone();
        addresses.sort_by_key(|address| Some(*address) != self.preferred);
        addresses
    }

    async fn look_up(&mut self) {
        let time_limit = if self.known.is_empty() { FIRST_LOOKUP_TIMEOUT } else { REFRESH_TIMEOUT };
        let asked = self.asked.get_or_insert_with(|| dns::resolve_async(&self.address));
        let found = match timeout(time_limit, asked).await {
            Ok(answer) => {
                self.asked = None;
                answer.unwrap_or_else(|_| Err(dns::timeout_error()))
            }
            Err(_) => Err(dns::timeout_error()),
        };
        self.failure = None;
        match found {
            Ok(addresses) => {
                self.slow.retain(|address| addresses.contains(address));
                self.known = addresses;
            }
            Err(error) => {
                let (address, why) = (self.address.clone(), error.to_string());
                self.failure = Some(LinkFailure::Unresolved { address, why });
            }
        }
    }

    /// Sets the address that is tried first.
    pub fn prefer(&mut self, address: Option<SocketAddr>) {
        self.preferred = address;
    }

    /// Returns whether an attempt should wait longer at this address.
    pub fn is_slow(&self, address: SocketAddr) -> bool {
        self.slow.contains(&address)
    }

    /// Notes whether an address answers late.
    pub fn set_slow(&mut self, address: SocketAddr, is_slow: bool) {
        if is_slow {
            self.slow.insert(address);
        } else {
            self.slow.remove(&address);
        }
    }

    /// Returns the reason why the peer was not reached. If its name cannot be looked up now, that
    /// is the reason, since errors of old addresses say little.
    pub fn failure(&self, of_addresses: Option<LinkFailure>) -> LinkFailure {
        let nowhere = || LinkFailure::Silent { address: self.address.clone() };
        self.failure.clone().or(of_addresses).unwrap_or_else(nowhere)
    }

    /// Formats an address for messages: the configured name, and the IP address that it resolved
    /// to.
    pub fn describe(&self, address: SocketAddr) -> String {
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
