//! Addresses and connections: looking up names, listening at all addresses of a name, the ports
//! that the system uses for outgoing connections, and connections that may be encrypted.

pub mod dns;
pub mod ephemeral_ports;
pub mod listen;
pub mod socket;

use std::time::Duration;

/// Maximum time that a node allows for opening a connection to another node, and again for the
/// handshake on it.
pub const MAX_CONNECT_TIME: Duration = Duration::from_secs(10);
