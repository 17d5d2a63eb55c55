//! Finds free ports for the nodes of a cluster. Parallel tests and other clusters do not use them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;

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
    _claims: Vec<OwnedFd>,
}

impl Ports {
    /// Claims the first free ports from 7001 on. Returns `None` if there are not `count` in a row.
    pub fn claim(count: u16) -> Option<Ports> {
        servers::os::raise_low_file_limit(); // every cluster begins here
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

/// Claims a port for this process if it and its peer port are free.
fn claim_one(port: u16) -> Option<OwnedFd> {
    let claim = lock_port(port).ok()?;
    let free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (free(port) && free(port + PEER_PORT_OFFSET)).then_some(claim)
}

/// Takes a lock on the number of a TCP port, which the system releases even after SIGKILL: the name
/// of an abstract socket, or else the UDP port of that number.
fn lock_port(port: u16) -> io::Result<OwnedFd> {
    #[cfg(target_os = "linux")]
    if servers::os::is_linux() {
        use std::os::linux::net::SocketAddrExt;
        use std::os::unix::net::{SocketAddr, UnixListener};
        let name = SocketAddr::from_abstract_name(format!("raft demo {port}"))?;
        return Ok(UnixListener::bind_addr(&name)?.into());
    }
    // macOS would let a node take 127.0.0.1 away from a program that listens at all addresses.
    let probe = tokio::net::TcpSocket::new_v4()?;
    probe.set_reuseaddr(true)?;
    probe.bind((Ipv4Addr::UNSPECIFIED, port).into())?;
    Ok(UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?.into())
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
