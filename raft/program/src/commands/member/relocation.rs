//! `raft member move`: checks that a member is running at its new addresses before the other nodes
//! are told to use them.

use std::io::ErrorKind;
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use config::Address;
use config::create::PEER_PORT_OFFSET;
use console::exit::{self, Failure};
use console::text;

use crate::options::{self, MemberMove};

/// Timeout for connecting to the peer port.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The new addresses of a member.
pub struct Relocation {
    pub node: String,
    pub client: Address,
    pub peer: Address,
}

impl Relocation {
    /// Parses the addresses given on the command line.
    pub fn read(options: &MemberMove) -> Result<Relocation, Failure> {
        let wrong = |why: String| Failure::new(exit::USAGE, why);
        let read = |text: &str, port| {
            let address = Address::read_at(text, port).and_then(Address::callable);
            address.map_err(|what| wrong(format!("'{}': expected {what}", text::plain(text))))
        };
        let client = read(&options.client, Address::DEFAULT_PORT)?;
        let peer = match &options.peer {
            Some(peer) => read(peer, client.port().saturating_add(PEER_PORT_OFFSET))?,
            None => {
                let port = options::client_port(&client.port().to_string()).map_err(wrong)?;
                client.with_port(port + PEER_PORT_OFFSET)
            }
        };
        if peer.is_same(&client) {
            return Err(wrong(
                "--peer: expected an address other than the client address".to_owned(),
            ));
        }
        Ok(Relocation { node: options.node.clone(), client, peer })
    }

    /// Checks the new addresses, and returns a line that shows the old and the new ones.
    pub fn check_addresses(&self, status: &ClusterStatus) -> Result<String, Failure> {
        let Relocation { node, client, peer } = self;
        let old = super::named(status, node)?;
        for other in status.members.iter().filter(|other| other.name != *node) {
            let is_new = |taken: &Address| taken.is_same(client) || taken.is_same(peer);
            let taken = other.peer.iter().chain([&other.address]);
            if let Some(taken) = taken.filter_map(|each| Address::read(each).ok()).find(is_new) {
                let text = format!("node {} already has the address {taken}", other.name);
                return Err(Failure::new(exit::FAILED, text));
            }
        }
        self.check_identity(status)?;
        if refuses_connections(peer) {
            return Err(
                self.not_running_error(&format!("nothing is listening on the peer address {peer}"))
            );
        }
        let (old_client, old_peer) = (&old.address, old.peer.as_deref().unwrap_or_default());
        Ok(format!(
            "node {node} moves: client address from {old_client} to {client}, peer address from \
             {old_peer} to {peer}"
        ))
    }

    fn check_identity(&self, status: &ClusterStatus) -> Result<(), Failure> {
        let there = status::ask(&mut Cluster::new(Some(&self.client.to_string()))?);
        let there = there.map_err(|failure| match failure.code() {
            exit::UNAVAILABLE => self.not_running_error(&failure.to_string()),
            _ => failure,
        })?;
        if (&there.cluster, &there.node) == (&status.cluster, &self.node) {
            return Ok(());
        }
        let text = format!(
            "the process at {} is node {} of cluster {}, not node {} of {}",
            self.client, there.node, there.cluster, self.node, status.cluster
        );
        Err(Failure::new(exit::FAILED, text::plain(&text)))
    }

    fn not_running_error(&self, why: &str) -> Failure {
        let text = format!(
            "{why}; nothing was changed. First start node {} there, with the new addresses in \
             cluster.members, client.listen, client.sentinel and peer.listen in its configuration \
             file",
            self.node
        );
        Failure::new(exit::UNAVAILABLE, text)
    }
}

/// Returns whether it is certain that nothing listens at an address. A timeout proves nothing,
/// because a firewall should let only nodes reach the peer ports.
fn refuses_connections(address: &Address) -> bool {
    let Ok(mut places) = address.to_string().to_socket_addrs() else { return true };
    places.all(|place| {
        let connected = TcpStream::connect_timeout(&place, TIMEOUT);
        connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    })
}
