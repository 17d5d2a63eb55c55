//! Ten free ports for the unit tests, which include this file by its path, as they do not depend on
//! the test bed.

#[path = "../../raft/testbed/src/ports.rs"]
pub mod any_number;

use std::net::SocketAddr;

/// Ten consecutive client ports, with the peer ports that belong to them. No other cluster takes
/// them while this lives.
#[derive(Debug)]
pub struct Ports(any_number::Ports);

impl Ports {
    /// Claims the next ports that are free.
    pub fn claim() -> Ports {
        Ports(any_number::Ports::claim(10).expect("ten free ports in a row"))
    }

    /// Returns the client port with this number, 0 to 9.
    pub fn port(&self, number: u16) -> u16 {
        assert!(number < 10);
        self.0.port(number)
    }

    /// Returns the address of that client port on the loopback interface.
    pub fn address(&self, number: u16) -> SocketAddr {
        self.0.address(number)
    }
}
