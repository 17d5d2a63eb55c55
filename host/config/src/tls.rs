//! The settings of TLS.

use std::path::PathBuf;

use crate::Config;

/// Variables with the files by which subcommands connect over TLS: authority, certificate and key.
pub const VARIABLES: [&str; 3] = ["RAFT_CACERT", "RAFT_CERT", "RAFT_KEY"];

/// The request by which a subcommand finds out what a node requires, and its bytes. A node does not
/// report its sender as a client without TLS.
pub const PROBE: [&str; 2] = ["PING", "raft-probe"];
/// See [`PROBE`].
pub const ENCODED_PROBE: &[u8] = b"*2\r\n$4\r\nPING\r\n$10\r\nraft-probe\r\n";

/// Which connections of a node are encrypted, and with which files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// The mode of the ports for clients and for clients of Redis Sentinel.
    pub clients: Mode,
    /// The mode of the port for nodes.
    pub peers: Mode,
    /// The file with the node's certificate.
    pub certificate: Option<PathBuf>,
    /// The file with its private key.
    pub key: Option<PathBuf>,
    /// The file with the certificates of trusted authorities.
    #[doc(alias = "ca")]
    pub authority: Option<PathBuf>,
    /// Whether clients need a certificate.
    pub client_certificates: bool,
}

/// How far a port uses TLS. Nodes in neighbouring modes understand each other, so a running cluster
/// can go from the first to the last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// No TLS.
    #[default]
    Off,
    /// The node accepts connections with and without TLS, and connects without.
    Allowed,
    /// The node accepts connections with and without TLS, and connects with TLS.
    Preferred,
    /// Only TLS.
    Required,
}

impl Mode {
    pub(super) const NAMES: &[(&str, Mode)] = &[
        ("off", Mode::Off),
        ("allowed", Mode::Allowed),
        ("preferred", Mode::Preferred),
        ("required", Mode::Required),
    ];

    pub(super) fn name(self) -> &'static str {
        Mode::NAMES[self as usize].0
    }
}

impl Tls {
    /// Returns whether any port uses TLS.
    pub fn is_on(&self) -> bool {
        self.clients.max(self.peers) > Mode::Off
    }

    /// Returns a key that contradicts the others, and what was expected of it. Settings must never
    /// look as if they protected what they leave open.
    pub(super) fn contradiction(&self) -> Option<(&'static str, &'static str)> {
        let files = [
            ("tls.certificate", &self.certificate),
            ("tls.key", &self.key),
            ("tls.authority", &self.authority),
        ];
        match files.iter().find(|(_, file)| file.is_some() != self.is_on()) {
            Some((key, None)) => Some((key, "the path of a file, since TLS is on")),
            Some((key, Some(_))) => {
                Some((key, "\"\", since tls.clients and tls.peers are \"off\""))
            }
            None if self.client_certificates && self.clients != Mode::Required => {
                Some(("tls.client_certificates", "false, unless tls.clients is \"required\""))
            }
            None => None,
        }
    }
}

impl Config {
    /// Like [`Tls::contradiction`], for the certificate that applications get.
    pub(super) fn public_contradiction(&self) -> Option<(&'static str, &'static str)> {
        match (&self.public_certificate, &self.public_certificate_key) {
            (Some(_), None) => {
                Some(("tls.public_certificate", "tls.public_certificate_key to be set as well"))
            }
            (None, Some(_)) => {
                Some(("tls.public_certificate_key", "tls.public_certificate to be set as well"))
            }
            (Some(_), Some(_)) if self.tls.clients == Mode::Off => {
                Some(("tls.public_certificate", "\"\", since tls.clients is \"off\""))
            }
            _ => None,
        }
    }
}
