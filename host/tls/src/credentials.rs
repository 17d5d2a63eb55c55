//! The settings of rustls for a node's files. Must never take a certificate that nodes with the
//! same authorities would refuse. Sessions are not resumed, so that each connection shows a valid
//! certificate.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use config::tls::Mode;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};

use crate::expiry::{self, End, Validity};
use crate::pem::Pem;
use crate::{describe, name_of};

/// Checks the files of a node, if it uses TLS. Returns a warning if a certificate ends soon. The
/// error names the file and the cause.
pub fn check(config: &Config) -> Result<Option<String>, String> {
    if !config.tls.is_on() {
        return Ok(None);
    }
    let credentials = Files::read(config)?.credentials(config)?;
    Ok(expiry::warning(&credentials.ends).map(|warning| warning.text))
}

/// The content of a node's files.
#[derive(PartialEq, Eq)]
pub struct Files {
    own: Pair,
    public: Option<Pair>,
    authority: Pem,
}

#[derive(PartialEq, Eq)]
struct Pair {
    certificate: Pem,
    key: Pem,
}

/// The settings for each kind of connection.
pub struct Credentials {
    pub for_clients: Arc<ServerConfig>,
    /// For clients that are neither nodes nor subcommands, if they get another certificate.
    pub for_public: Option<Arc<ServerConfig>>,
    pub for_peers: Arc<ServerConfig>,
    pub outgoing: Outgoing,
    /// The node's certificates and key.
    pub own: Arc<CertifiedKey>,
    pub ends: Vec<End>,
}

/// The settings for connections to nodes.
#[derive(Clone, Debug)]
pub struct Outgoing {
    pub settings: Arc<ClientConfig>,
    verifier: Arc<WebPkiServerVerifier>,
    /// The certificate of the node on this host, if it is known.
    local: Option<CertificateDer<'static>>,
}

/// Takes what the usual verifier does, and one more kind of certificate.
#[derive(Debug)]
struct Lenient(Arc<WebPkiServerVerifier>, Also);

#[derive(Debug)]
enum Also {
    /// Also accepts a certificate for the dialed host, because public CAs do not certify node
    /// names. The certificate of the node on this host may have any name, since a standalone node is
    /// dialed at a loopback address.
    ForHost { host: Option<ServerName<'static>>, local: Option<CertificateDer<'static>> },
    /// Also accepts any of these certificates, whoever has signed it, and even if it is marked as a
    /// CA.
    Pinned(Vec<CertificateDer<'static>>),
}

impl Files {
    pub fn read(config: &Config) -> Result<Files, String> {
        let read = |path: &Option<PathBuf>| Pem::read(&path.clone().unwrap_or_default());
        let pair = |certificate, key| {
            Ok::<_, String>(Pair { certificate: read(certificate)?, key: read(key)? })
        };
        let key = &config.public_certificate_key;
        Ok(Files {
            own: pair(&config.tls.certificate, &config.tls.key)?,
            public: key.is_some().then(|| pair(&config.public_certificate, key)).transpose()?,
            authority: read(&config.tls.authority)?,
        })
    }

    pub fn credentials(&self, config: &Config) -> Result<Credentials, String> {
        let Pair { certificate, key } = &self.own;
        let of_nodes =
            WebPkiClientVerifier::builder_with_provider(self.authority.authorities()?, ring())
                .build()
                .map_err(|error| self.authority.blame(error))?;
        let of_servers = verifier(&self.authority)?;

        let chain = certificate.certificates()?;
        let (own, between, now) = (&chain[0], &chain[1..], UnixTime::now());
        let invalid = |error| certificate.blame(describe(&error));
        let is_for_peers = config.tls.peers != Mode::Off;
        let address = config.me().filter(|_| !is_for_peers).map(|me| &*me.client);
        let host = address.and_then(host);
        let local = (config.is_standalone && !is_for_peers).then(|| own.clone());
        let other_name = host.as_ref().map(|host| host.to_str().into_owned());
        let unfit = |error| match &other_name {
            Some(host) if is_about_name(&error) => certificate.blame(format!(
                "{}, or {host}, which is this node's host in cluster.members",
                describe(&error)
            )),
            _ => invalid(error),
        };
        let of_servers = Lenient(of_servers, Also::ForHost { host, local });
        for member in [None].into_iter().chain(is_for_peers.then_some(Some(&*config.name))) {
            of_servers
                .verify_server_cert(own, between, &name_of(member)?, &[], now)
                .map_err(unfit)?;
        }
        if is_for_peers || config.tls.client_certificates {
            of_nodes.verify_client_cert(own, between, now).map_err(invalid)?;
        }

        let of_clients = match config.tls.client_certificates {
            true => Arc::clone(&of_nodes),
            false => WebPkiClientVerifier::no_client_auth(),
        };
        let public = self.public.as_ref();
        Ok(Credentials {
            for_public: public.map(|pair| pair.incoming(Arc::clone(&of_clients))).transpose()?,
            for_clients: self.own.incoming(of_clients)?,
            for_peers: self.own.incoming(of_nodes)?,
            outgoing: Outgoing::new(&self.authority, Some((certificate, key)))?.beside(certificate),
            ends: self.ends(&chain)?,
            own: CertifiedKey::from_der(chain, key.key()?, &ring())
                .map_err(|error| blame(certificate, key, &error))?
                .into(),
        })
    }

    /// A chain ends with the first of its certificates. Of the authorities, only those count that
    /// vouch for this node, and the last of them: the file may hold all that a system trusts.
    fn ends(&self, chain: &[CertificateDer]) -> Result<Vec<End>, String> {
        let all = |chain: &[CertificateDer]| chain.iter().filter_map(Validity::of).collect();
        let authorities = self.authority.certificates()?;
        let vouching = authorities.iter().filter(|authority| vouches(authority, chain));
        let latest = vouching.filter_map(Validity::of).max_by_key(|it| it.last);
        let mut ends = vec![
            End::of("tls.certificate", &self.own.certificate.path, all(chain)),
            End::of("tls.authority", &self.authority.path, Vec::from_iter(latest)),
        ];
        if let Some(Pair { certificate, .. }) = &self.public {
            let chain = all(&certificate.certificates()?);
            ends.push(End::of("tls.public_certificate", &certificate.path, chain));
        }
        Ok(ends.into_iter().flatten().collect())
    }
}

fn vouches(authority: &CertificateDer, chain: &[CertificateDer]) -> bool {
    let mut alone = RootCertStore::empty();
    alone.add_parsable_certificates([authority.clone()]);
    let algorithms = ring().signature_verification_algorithms.all;
    let verify = rustls::client::verify_server_cert_signed_by_trust_anchor;
    let own = (&chain[0]).try_into();
    own.and_then(|own| verify(&own, &alone, &chain[1..], UnixTime::now(), algorithms)).is_ok()
}

impl Pair {
    fn incoming(&self, verifier: Arc<dyn ClientCertVerifier>) -> Result<Arc<ServerConfig>, String> {
        let mut config = ServerConfig::builder_with_provider(ring())
            .with_safe_default_protocol_versions()
            .expect("ring has them")
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.certificate.certificates()?, self.key.key()?)
            .map_err(|error| blame(&self.certificate, &self.key, &error))?;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }
}

fn blame(certificate: &Pem, key: &Pem, error: &Error) -> String {
    let file = if matches!(error, Error::InvalidCertificate(_)) { certificate } else { key };
    file.blame(describe(error))
}

fn verifier(authority: &Pem) -> Result<Arc<WebPkiServerVerifier>, String> {
    let builder = WebPkiServerVerifier::builder_with_provider(authority.authorities()?, ring());
    builder.build().map_err(|error| authority.blame(error))
}

/// Returns the host of a `HOST:PORT`.
pub fn host(address: &str) -> Option<ServerName<'static>> {
    address.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned().try_into().ok()
}

impl Outgoing {
    /// `own` is a certificate and its key.
    pub fn new(authority: &Pem, own: Option<(&Pem, &Pem)>) -> Result<Outgoing, String> {
        let verifier = verifier(authority)?;
        let builder = ClientConfig::builder_with_provider(ring())
            .with_safe_default_protocol_versions()
            .expect("ring has them")
            .with_webpki_verifier(Arc::clone(&verifier));
        let mut config = match own {
            Some((certificate, key)) => builder
                .with_client_auth_cert(certificate.certificates()?, key.key()?)
                .map_err(|error| blame(certificate, key, &error))?,
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(Outgoing { settings: Arc::new(config), verifier, local: None })
    }

    /// Returns the settings for a process on the host of the node with this certificate.
    pub fn beside(self, certificate: &Pem) -> Outgoing {
        let chain = certificate.certificates().unwrap_or_default();
        Outgoing { local: chain.into_iter().next(), ..self }
    }

    /// Returns whether a member has signed a message. Its certificate may have expired since.
    pub fn is_signed_by(
        &self,
        member: &str,
        chain: &[CertificateDer],
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let verify = || {
            let (own, between) = chain.split_first()?;
            let second = Validity::of(own)?.last.min(UnixTime::now().as_secs());
            let at = UnixTime::since_unix_epoch(Duration::from_secs(second));
            let name = name_of(Some(member)).ok()?;
            self.verifier.verify_server_cert(own, between, &name, &[], at).ok()?;
            let own = webpki::EndEntityCert::try_from(own).ok()?;
            let mut algorithms = ring().signature_verification_algorithms.all.iter();
            algorithms.find_map(|it| own.verify_signature(*it, message, signature).ok())
        };
        verify().is_some()
    }

    /// Returns the settings for the port for clients at this `HOST:PORT`.
    pub fn to(&self, address: &str) -> Arc<ClientConfig> {
        self.taking(Also::ForHost { host: host(address), local: self.local.clone() })
    }

    /// Returns the settings for a server that may show one of these certificates as its own.
    pub fn pinning(&self, trusted: Vec<CertificateDer<'static>>) -> Arc<ClientConfig> {
        self.taking(Also::Pinned(trusted))
    }

    fn taking(&self, also: Also) -> Arc<ClientConfig> {
        let mut settings = ClientConfig::clone(&self.settings);
        let verifier = Lenient(Arc::clone(&self.verifier), also);
        settings.dangerous().set_certificate_verifier(Arc::new(verifier));
        Arc::new(settings)
    }
}

/// Returns whether a certificate was refused for its place in a chain. Its dates are checked earlier.
fn is_about_chain(error: &Error) -> bool {
    match error {
        Error::InvalidCertificate(CertificateError::Other(other)) => {
            matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
        }
        other => *other == CertificateError::UnknownIssuer.into(),
    }
}

/// Returns whether a certificate was refused for its names. All else is checked earlier.
fn is_about_name(error: &Error) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    matches!(error, Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }))
}

/// Returns whether a certificate was refused because it has no `subjectAltName` at all.
fn is_nameless(error: &Error) -> bool {
    let Error::InvalidCertificate(why) = error else { return false };
    matches!(why, CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty())
}

impl ServerCertVerifier for Lenient {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer,
        between: &[CertificateDer],
        name: &ServerName,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify = |name: &ServerName| self.0.verify_server_cert(shown, between, name, ocsp, now);
        verify(name).or_else(|error| match &self.1 {
            Also::ForHost { local: Some(local), .. } if local == shown && is_about_name(&error) => {
                Ok(ServerCertVerified::assertion())
            }
            Also::ForHost { host: Some(host), .. } => verify(host).or(Err(error)),
            Also::Pinned(all)
                if all.contains(shown) && (is_about_chain(&error) || is_nameless(&error)) =>
            {
                match verify_server_name(&ParsedCertificate::try_from(shown)?, name) {
                    Err(error) if !is_nameless(&error) => Err(error),
                    _ => Ok(ServerCertVerified::assertion()),
                }
            }
            _ => Err(error),
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, shown, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[allow(deprecated, reason = "the post-quantum provider needs all of AWS-LC built")]
pub fn ring() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
