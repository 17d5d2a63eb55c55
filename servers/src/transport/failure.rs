//! Human-readable reasons why a peer cannot be reached. Must never claim more than a transport has
//! observed.

use std::fmt;

use messages::NodeId;

/// The reason why a peer cannot be reached, with the peer's address, `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkFailure {
    /// The host responds that nothing listens at the port.
    Refused {
        /// The peer's address.
        address: String,
    },
    /// Nothing answers: the host does not exist, is down or hangs, or something on the way drops
    /// packets.
    Silent {
        /// The peer's address.
        address: String,
    },
    /// The name cannot be looked up, or has no address.
    Unresolved {
        /// Name and port.
        address: String,
        /// The system's error.
        why: String,
    },
    /// Another node answers at the address.
    AnotherNode {
        /// The peer's address.
        address: String,
        /// The id that the other node has sent.
        node: NodeId,
    },
    /// The program that answers is not a node, or is a node with another transport.
    AnotherService {
        /// The peer's address.
        address: String,
    },
    /// The other end has closed the connection: the peer has ended, or refuses connections from
    /// this node. The peer's own log says more.
    Closed {
        /// The peer's address.
        address: String,
    },
    /// Any other error.
    Other {
        /// The peer's address.
        address: String,
        /// The system's error.
        why: String,
    },
}

impl fmt::Display for LinkFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkFailure::Refused { address } => write!(f, "nothing listens at {address}"),
            LinkFailure::Silent { address } => write!(f, "nobody answers at {address}"),
            LinkFailure::Unresolved { address, why } => {
                write!(f, "the address {address} cannot be looked up: {why}")
            }
            LinkFailure::AnotherNode { address, node } => {
                write!(f, "another node answers at {address}: the one with the id {:016x}", node.0)
            }
            LinkFailure::AnotherService { address } => {
                write!(f, "the process that answers at {address} is not a node with this transport")
            }
            LinkFailure::Closed { address } => write!(
                f,
                "the process listening at {address} closes the connection; is the node down behind \
                 a proxy, or does it use a different transport, secret or TLS setting?"
            ),
            LinkFailure::Other { address, why } => write!(f, "{address} cannot be reached: {why}"),
        }
    }
}
