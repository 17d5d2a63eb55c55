//! Finds free ports for the nodes of a cluster. Parallel tests and other clusters do not use them.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixListener};

use config::create::PEER_PORT_OFFSET;

/// The first client port to try.
const FIRST: u16 = 7001;
/// Limit of the client ports: the peer ports above them must stay below those that the system
/// assigns itself (32768 and up).
const LAST: u16 = 22000;

/// Consecutive client ports, with their peer ports. No other cluster takes them until this is
/// dropped, even while a node is down.
#[derive(Debug)]
pub struct Ports {
    first: u16,
    _claims: Vec<UnixListener>,
}

impl Ports {
    /// Claims the first free ports from 7001 on. Returns `None` if there are not `count` in a row.
    pub fn claim(count: u16) -> Option<Ports> {
        (FIRST..=LAST - count).find_map(|first| {
            let claims = (first..first + count).map(claim_one).collect::<Option<_>>()?;
            Some(Ports { first, _claims: claims })
        })
    }

    /// Returns the first client port.
    pub fn first(&self) -> u16 {
        self.first
    }

    /// Returns a client port by its number, from 0.
    pub fn port(&self, number: u16) -> u16 {
        self.first + number
    }

    /// Returns a client port, by its number, on the loopback address.
    pub fn address(&self, number: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port(number)).into()
    }
}

/// Claims a port for this process if it and its peer port are free. The claim is the name of an
/// abstract socket, which the system releases even after SIGKILL.
fn claim_one(port: u16) -> Option<UnixListener> {
    let name = net::SocketAddr::from_abstract_name(format!("raft demo {port}")).ok()?;
    let claim = UnixListener::bind_addr(&name).ok()?;
    let free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (free(port) && free(port + PEER_PORT_OFFSET)).then_some(claim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_runs_never_overlap() {
        let one = Ports::claim(3).expect("free ports");
        let two = Ports::claim(3).expect("free ports");
        let distance = two.first().abs_diff(one.first());
        assert!(distance >= 3, "{one:?} {two:?}");
    }

    #[test]
    fn a_port_in_use_is_passed_over() {
        let one = Ports::claim(1).expect("free ports");
        let port = one.first();
        let peer = (Ipv4Addr::LOCALHOST, port + PEER_PORT_OFFSET);
        let peer = TcpListener::bind(peer).expect("just free");
        drop(one);
        let two = Ports::claim(1).expect("free ports");
        assert_ne!(two.first(), port);
        drop(peer);
    }
}
