//! TLS for clients and between nodes, by rustls (`docs/tls.md`). Must never show a private key, and
//! never fall back to a plain connection when a handshake fails.
//!
//! - `pem`: reads the files; `credentials`: checks them, and makes the settings of rustls;
//! - `secret`: the same for the secret of a cluster; [`expiry`]: when certificates end;
//! - [`NodeTls`]: the TLS of a node, and the renewal of its files; `port`: its connections;
//! - [`Connector`], [`Stream`]: connections of subcommands, without a runtime;
//! - `succession`: how a successor proves itself to a cluster with outdated credentials;
//! - `error_messages`: errors for people.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

mod credentials;
mod error_messages;
pub mod expiry;
mod node;
mod pem;
mod port;
mod secret;
mod stream;
mod succession;
#[cfg(feature = "testing")]
pub mod testing;

use std::io;

use rustls::pki_types::ServerName;

pub use credentials::check;
use error_messages::describe;
pub use node::NodeTls;
pub use secret::draw;
pub use stream::{Connector, NO_TLS, Stream};
pub use stream::{FULL, Foreign, full};
pub use succession::Keyring;

/// The name in the certificate of every node, and of no client. It is never looked up.
const ANY_NODE: &str = "raft.internal";

/// Returns the name that the certificate of this member has, or that of any node.
fn name_of(member: Option<&str>) -> Result<ServerName<'static>, String> {
    let name = member.map_or(ANY_NODE.to_owned(), |member| format!("{member}.{ANY_NODE}"));
    ServerName::try_from(name.clone())
        .map_err(|_| format!("{name} is not a valid name for a certificate"))
}

/// Turns an error of TLS into a refusal in plain words. Those of the network stay as they are.
fn explain(error: io::Error) -> io::Error {
    error.downcast().map_or_else(|other| other, |error| refusal(&describe(&error)))
}

fn refusal(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("TLS: {why}"))
}
