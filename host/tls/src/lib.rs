//! TLS for clients and between nodes, by rustls (`docs/tls.md`). Must never show a private key, and
//! never fall back to a plain connection when a handshake fails.
//!
//! - `pem`: reads the files; `credentials`: checks them, and makes the settings of rustls;
//! - [`Node`]: the ports of a node, and the renewal of its files;
//! - [`Connector`], [`Stream`]: connections of subcommands, without a runtime.

mod credentials;
mod node;
mod pem;
mod stream;
#[cfg(feature = "testing")]
pub mod testing;

use std::io;

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError};

pub use credentials::check;
pub use node::Node;
pub use stream::{Connector, Stream};

/// The name in the certificate of every node, and of no client. It is never looked up.
const ANY_NODE: &str = "raft.internal";

/// Returns the name that the certificate of this member has, or that of any node.
fn name_of(member: Option<&str>) -> Result<ServerName<'static>, String> {
    let name = member.map_or(ANY_NODE.to_owned(), |member| format!("{member}.{ANY_NODE}"));
    ServerName::try_from(name.clone()).map_err(|_| format!("no certificate can name {name}"))
}

/// Describes an error of rustls for people.
fn describe(error: &rustls::Error) -> String {
    use {AlertDescription as Alert, CertificateError as Invalid};
    let text = match error {
        rustls::Error::InvalidCertificate(invalid) => match invalid {
            Invalid::ExpiredContext { .. } => "the certificate has expired",
            Invalid::NotValidYetContext { .. } => "the certificate is not valid yet",
            Invalid::UnknownIssuer | Invalid::BadSignature => {
                "the certificate is of another authority"
            }
            Invalid::NotValidForNameContext { expected, .. } => {
                &format!("the certificate does not name {}", expected.to_str())
            }
            other => &format!("the certificate is invalid: {other}"),
        },
        rustls::Error::NoCertificatesPresented => "it has no certificate",
        rustls::Error::InconsistentKeys(_) => "the key belongs to another certificate",
        rustls::Error::AlertReceived(Alert::CertificateRequired) => {
            "the other end asks for a certificate"
        }
        rustls::Error::AlertReceived(Alert::CertificateExpired) => {
            "the other end says that this one's certificate has expired"
        }
        rustls::Error::AlertReceived(Alert::UnknownCA | Alert::DecryptError) => {
            "the other end does not trust the authority of this one's certificate"
        }
        other => &other.to_string(),
    };
    console::text::plain(text)
}

/// Turns an error of TLS into a refusal in plain words. Those of the network stay as they are.
fn explain(error: io::Error) -> io::Error {
    error.downcast().map_or_else(|other| other, |error| refusal(&describe(&error)))
}

fn refusal(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("TLS: {why}"))
}
