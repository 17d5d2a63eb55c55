//! Sets up the encryption of new connections, and keeps track of the clients that lack it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::IpAddr;

use config::tls::ENCODED_PROBE;
use servers::net::socket::Socket;
use states::{Micros, Time};
use tokio::net::TcpStream;

use super::RedisServer;

/// Minimum time between two warnings about the refused handshakes of one host.
const WARNING_INTERVAL: Micros = Micros(60_000_000);
/// Maximum number of hosts that are named within that time.
const MAX_WARNED_HOSTS: usize = 16;

/// How a connection is encrypted.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Tls {
    Yes,
    No,
    /// Encrypted only with the cluster's secret, which nodes and subcommands use unless they need
    /// certificates.
    Secret,
    /// The client has sent nothing yet, or is in its handshake.
    #[default]
    Unknown,
}

impl Tls {
    pub const ALL: [Tls; 4] = [Tls::Yes, Tls::No, Tls::Secret, Tls::Unknown];

    pub fn of(socket: &Socket) -> Tls {
        match (socket.has_certificates(), socket.knows_secret()) {
            (true, _) => Tls::Yes,
            (false, true) => Tls::Secret,
            (false, false) => Tls::No,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Tls::Yes => "yes",
            Tls::No => "no",
            Tls::Secret => "secret",
            Tls::Unknown => "unknown",
        }
    }
}

/// The hosts whose refusal was logged lately, and when.
#[derive(Default)]
pub struct RefusedHosts(RefCell<BTreeMap<IpAddr, Time>>);

impl RefusedHosts {
    /// Records a refused handshake, and returns whether it should be logged.
    fn should_log(&self, host: IpAddr, now: Time) -> bool {
        let mut hosts = self.0.borrow_mut();
        hosts.retain(|_, logged| now < *logged + WARNING_INTERVAL);
        let is_new = hosts.len() < MAX_WARNED_HOSTS && !hosts.contains_key(&host);
        hosts.extend(is_new.then_some((host, now)));
        is_new
    }
}

impl RedisServer {
    /// Sets up the encryption of a new connection. Returns `None` if that fails, or the server
    /// stops.
    pub(crate) async fn set_up_encryption(&self, stream: TcpStream) -> Option<Socket> {
        let socket = self.tls_handshake(stream).await?;
        if Tls::of(&socket) == Tls::No && !socket.begins_with(ENCODED_PROBE) {
            self.statistics.borrow_mut().plaintext_connections += 1;
        }
        Some(socket)
    }

    async fn tls_handshake(&self, stream: TcpStream) -> Option<Socket> {
        let Some(encryption) = &self.settings.access.encryption else { return Some(stream.into()) };
        let from = stream.peer_addr().ok()?.ip().to_canonical();
        let accepted = tokio::select! {
            accepted = encryption.accept(stream) => accepted,
            () = self.stopped() => return None,
        };
        if let Err(error) = &accepted
            && error.kind() == ErrorKind::PermissionDenied
        {
            self.count_refused();
            if self.refused_hosts.should_log(from, (self.settings.clock)()) {
                log::warn!(
                    "refused a client at {from}: {error}; further refusals of this host are \
                     counted but not logged for one minute"
                );
            }
        }
        accepted.ok()
    }
}
