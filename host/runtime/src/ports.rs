//! Takes a node's ports, with errors that say what to change.

use std::io;

use config::Config;
use console::exit::{self, Failure};
use servers::net::ephemeral_ports;
use servers::net::listen::{BoundAddress, ConfigureSocket};

/// Returns the port of a `HOST:PORT`, or 0 if there is none.
pub fn port(address: &str) -> u16 {
    address.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(0)
}

/// Listens for clients. `prepare` sets the options of the sockets.
pub fn for_clients(config: &Config, prepare: ConfigureSocket) -> Result<BoundAddress, Failure> {
    claim(
        &config.client_listen,
        prepare,
        "clients",
        if config.is_standalone { "--port" } else { "client.listen" },
    )
}

/// Listens at an address. The error says `what` for, and which `key` to change.
pub fn claim(
    address: &str,
    prepare: ConfigureSocket,
    what: &str,
    key: &str,
) -> Result<BoundAddress, Failure> {
    BoundAddress::bind(address, prepare).map_err(|error| {
        let why = match error.kind() {
            io::ErrorKind::AddrInUse => format!(
                "port {} is in use{}; stop the process that is using it, or change {key}",
                port(address),
                ephemeral_ports::port_in_use_hint(address)
            ),
            _ => format!("{error}; change {key}"),
        };
        Failure::new(exit::FAILED, format!("cannot listen for {what} on {address}: {why}"))
    })
}
