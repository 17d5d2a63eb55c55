//! The check that every node passes before it listens: whoever reaches an unprotected peer port can
//! read and change all data. Reading a configuration does not include it, so that tools can still
//! read the files of such a node.

use servers::net::dns;

use crate::tls::Mode;
use crate::{Address, Config};

impl Config {
    /// Fails if other hosts could reach the peer port without a secret or a certificate, unless
    /// `cluster.insecure` allows that. The error names the ways on.
    pub fn check_exposure(&self) -> Result<(), String> {
        if !self.exposes_peer_port() {
            return Ok(());
        }
        let remedy = match (self.secret.get(), self.transport.supports_secret()) {
            (Some(_), _) => "Remove \"none\" from cluster.second_secret",
            (None, true) => "Set cluster.secret or tls.peers = \"required\"",
            (None, false) => "Use a transport that supports cluster.secret",
        };
        Err(format!(
            "other hosts could read and change all data at the peer port {}. {remedy}. On a \
             trusted network, or while you enable a secret node by node, set cluster.insecure = \
             true (RAFT_CLUSTER_INSECURE=true)",
            self.peer_listen
        ))
    }

    pub(crate) fn exposes_peer_port(&self) -> bool {
        self.exposes(&self.peer_listen, self.tls.peers == Mode::Required)
    }

    /// Returns whether a port at this address is open to other hosts by accident.
    pub(crate) fn exposes(&self, address: &str, needs_certificate: bool) -> bool {
        !(self.insecure || self.needs_secret() || needs_certificate || is_loopback(address))
    }
}

fn is_loopback(address: &str) -> bool {
    Address::read(address).is_ok_and(|it| it.is_loopback())
        || dns::resolve_within(address, dns::LOOKUP_TIMEOUT)
            .is_ok_and(|found| found.iter().all(|socket| socket.ip().is_loopback()))
}
