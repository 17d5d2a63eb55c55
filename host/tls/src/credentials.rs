//! The settings of rustls for a node's files. Must never take a certificate that nodes with the
//! same authorities would refuse. Sessions are not resumed, so that each connection shows a valid
//! certificate.

use std::path::PathBuf;
use std::sync::Arc;

use config::tls::{Mode, Tls};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ServerConfig};

use crate::pem::Pem;
use crate::{describe, name_of};

/// Checks the files of the node of this name, if it uses TLS. The error names the file and the
/// cause.
pub fn check(settings: &Tls, name: &str) -> Result<(), String> {
    if settings.is_on() {
        Files::read(settings)?.credentials(settings, name)?;
    }
    Ok(())
}

/// The content of a node's files.
#[derive(PartialEq, Eq)]
pub struct Files {
    certificate: Pem,
    key: Pem,
    authority: Pem,
}

/// The settings for each kind of connection.
pub struct Credentials {
    pub for_clients: Arc<ServerConfig>,
    pub for_peers: Arc<ServerConfig>,
    pub outgoing: Arc<ClientConfig>,
}

impl Files {
    pub fn read(settings: &Tls) -> Result<Files, String> {
        let read = |path: &Option<PathBuf>| Pem::read(&path.clone().unwrap_or_default());
        Ok(Files {
            certificate: read(&settings.certificate)?,
            key: read(&settings.key)?,
            authority: read(&settings.authority)?,
        })
    }

    pub fn credentials(&self, settings: &Tls, name: &str) -> Result<Credentials, String> {
        let authorities = self.authority.authorities()?;
        let unusable = |error| self.authority.blame(error);
        let of_clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&authorities), ring())
                .build()
                .map_err(unusable)?;
        let of_servers = WebPkiServerVerifier::builder_with_provider(authorities, ring())
            .build()
            .map_err(unusable)?;

        let chain = self.certificate.certificates()?;
        let (own, between, now) = (&chain[0], &chain[1..], UnixTime::now());
        let invalid = |error| self.certificate.blame(describe(&error));
        for member in [None, Some(name)] {
            of_servers
                .verify_server_cert(own, between, &name_of(member)?, &[], now)
                .map_err(invalid)?;
        }
        if settings.peers != Mode::Off || settings.client_certificates {
            of_clients.verify_client_cert(own, between, now).map_err(invalid)?;
        }

        let for_peers = self.incoming(of_clients)?;
        let for_clients = match settings.client_certificates {
            true => Arc::clone(&for_peers),
            false => self.incoming(WebPkiClientVerifier::no_client_auth())?,
        };
        let outgoing = outgoing(&self.authority, Some((&self.certificate, &self.key)))?;
        Ok(Credentials { for_clients, for_peers, outgoing })
    }

    fn incoming(&self, verifier: Arc<dyn ClientCertVerifier>) -> Result<Arc<ServerConfig>, String> {
        let mut config = ServerConfig::builder_with_provider(ring())
            .with_safe_default_protocol_versions()
            .expect("ring has them")
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.certificate.certificates()?, self.key.key()?)
            .map_err(|error| self.key.blame(describe(&error)))?;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }
}

/// Returns the settings for connections to nodes. `own` is a certificate and its key.
pub fn outgoing(authority: &Pem, own: Option<(&Pem, &Pem)>) -> Result<Arc<ClientConfig>, String> {
    let builder = ClientConfig::builder_with_provider(ring())
        .with_safe_default_protocol_versions()
        .expect("ring has them")
        .with_root_certificates(authority.authorities()?);
    let mut config = match own {
        Some((certificate, key)) => builder
            .with_client_auth_cert(certificate.certificates()?, key.key()?)
            .map_err(|error| key.blame(describe(&error)))?,
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

#[allow(deprecated, reason = "the post-quantum provider needs all of AWS-LC built")]
fn ring() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
