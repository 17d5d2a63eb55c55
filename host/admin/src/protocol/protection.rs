//! The kinds of protection on which a node insists, as its status names them.

use std::collections::BTreeMap;

use config::Config;
use config::tls::Mode;

/// The lock that all members share by their log: the user `default` has a password or is off, or
/// the cluster requires the nodes' password.
pub const USERS: &str = "users";
/// Clients need a password.
pub const PASSWORD: &str = "client.password";
/// Other nodes need the secret.
pub const SECRET: &str = "cluster.secret";
/// Clients need TLS.
pub const TLS_CLIENTS: &str = "tls.clients";
/// Other nodes need TLS.
pub const TLS_PEERS: &str = "tls.peers";
/// Clients need a certificate.
pub const CERTIFICATES: &str = "tls.client_certificates";

/// The request by which a connection that has proved the secret says that it is no node. During
/// bootstrap, it then gets the reason for waiting instead of the node's offer.
pub const PING_AS_CLIENT: [&str; 2] = ["PING", "client"];

/// Whether a node insists on each kind of protection, as far as that is known.
pub type Locks = BTreeMap<String, bool>;

/// Returns what a node with this configuration insists on.
pub fn of(config: &Config) -> Locks {
    let locks = [
        (PASSWORD, config.password.is_some()),
        (SECRET, config.needs_secret()),
        (TLS_CLIENTS, config.tls.clients == Mode::Required),
        (TLS_PEERS, config.tls.peers == Mode::Required),
        (CERTIFICATES, config.tls.client_certificates),
    ];
    locks.into_iter().map(|(key, is_on)| (key.to_owned(), is_on)).collect()
}
