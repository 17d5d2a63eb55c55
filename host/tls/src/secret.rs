//! TLS among those who know a secret. All derive the same key from it, and each end accepts only
//! that key, which the other must prove in a handshake of TLS 1.3 with raw public keys (RFC 7250).
//! Specified in `docs/internals/wire.md`. Must never show the key to a caller that cannot name it.

use std::io;
use std::num::NonZeroU32;
use std::sync::Arc;

use config::Password;
use ring::rand::SystemRandom;
use ring::{digest, pbkdf2};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::ring::kx_group::X25519;
use rustls::crypto::ring::sign::any_eddsa_type;
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};

use crate::credentials::ring;
use crate::refusal;

/// The beginning of the protocol's name (ALPN) by which a caller tells which secret it has.
pub const PROTOCOL: &str = "raft-secret-1/";
/// Number of rounds of PBKDF2, which make each guess cost as much as a start of a node.
const ROUNDS: NonZeroU32 = NonZeroU32::new(100_000).expect("not zero");
/// What comes before the 32 bytes of a private key of Ed25519 in PKCS #8 (RFC 8410, 7).
const PKCS8: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The key that a secret stands for.
#[derive(Clone, Debug)]
pub struct Key(pub(crate) Arc<CertifiedKey>);

/// The settings of rustls for one secret at one kind of port.
#[derive(Clone)]
pub struct Proof {
    pub incoming: Arc<ServerConfig>,
    pub outgoing: Arc<ClientConfig>,
}

/// Draws a secret, or a password, of 256 bits.
///
/// # Panics
/// If the system has no random numbers.
pub fn draw() -> Password {
    let bytes = ring::rand::generate::<[u8; 32]>(&SystemRandom::new()).expect("Linux has them");
    Password::new(&hex(&bytes.expose())).expect("not empty")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Explains why a handshake by the secret has failed at the end that began it. A node with another
/// secret closes the connection without a word, but so does a proxy whose node is down.
pub fn explain(error: io::Error) -> io::Error {
    use io::ErrorKind::{ConnectionReset, InvalidData, UnexpectedEof};
    match error.kind() {
        ConnectionReset | UnexpectedEof => refusal(
            "the other end closes the connection; the node is down behind a proxy, requires \
             certificates, or does not accept this cluster.secret",
        ),
        InvalidData => refusal(
            "the other end does not accept this cluster.secret; it has none, requires \
             certificates, or is not a node, such as a proxy whose node is down",
        ),
        _ => error,
    }
}

impl Key {
    pub fn of(secret: &Password) -> Key {
        let mut seed = [0; 32];
        let salt = PROTOCOL.as_bytes();
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, salt, secret.expose(), &mut seed);
        let key = any_eddsa_type(&[PKCS8, &seed].concat().into()).expect("any seed is a key");
        let public = key.public_key().expect("Ed25519 has one").to_vec();
        Key(Arc::new(CertifiedKey::new(vec![public.into()], key)))
    }

    /// Returns the name by which a caller tells which secret it has.
    pub fn fingerprint(&self) -> [u8; 8] {
        *digest::digest(&digest::SHA256, &self.0.cert[0]).as_ref().first_chunk().expect("32 bytes")
    }

    /// Returns the public key, with which its SubjectPublicKeyInfo ends.
    pub fn public(&self) -> &[u8] {
        self.0.cert[0].last_chunk::<32>().expect("a key of Ed25519")
    }

    /// The kind of port is part of the handshake, so that nobody on the way can lead a connection
    /// to the other kind.
    pub fn proof(&self, port: &str) -> Proof {
        let name = format!("{PROTOCOL}{port}/{}", hex(&self.fingerprint()));
        let (key, verifier) = (&self.0, Arc::new(self.clone()));

        let mut incoming = ServerConfig::builder_with_provider(ring())
            .with_protocol_versions(&[&TLS13])
            .expect("ring has it")
            .with_client_cert_verifier(Arc::<Key>::clone(&verifier))
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(Arc::clone(key))));
        incoming.session_storage = Arc::new(NoServerSessionStorage {});
        incoming.send_tls13_tickets = 0;
        incoming.alpn_protocols = vec![name.clone().into()];

        let own = AlwaysResolvesClientRawPublicKeys::new(Arc::clone(key));
        // Given the choice, rustls takes P-384, which is far slower, and stronger than the key is.
        let provider = CryptoProvider { kx_groups: vec![X25519], ..Arc::unwrap_or_clone(ring()) };
        let mut outgoing = ClientConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[&TLS13])
            .expect("ring has it")
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(Arc::new(own));
        outgoing.resumption = Resumption::disabled();
        outgoing.alpn_protocols = vec![name.into()];
        Proof { incoming: Arc::new(incoming), outgoing: Arc::new(outgoing) }
    }

    fn check(&self, shown: &CertificateDer) -> Result<(), Error> {
        (*shown == self.0.cert[0]).then_some(()).ok_or(CertificateError::UnknownIssuer.into())
    }
}

/// The methods that the verifiers of both ends have. A signature is checked against the secret's
/// key, whichever the other end has shown.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(rustls::PeerIncompatible::Tls12NotOffered.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            _: &CertificateDer,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let key = SubjectPublicKeyInfoDer::from(&*self.0.cert[0]);
            let algorithms = ring().signature_verification_algorithms;
            verify_tls13_signature_with_raw_key(message, &key, signature, &algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for Key {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer,
        _: &[CertificateDer],
        _: &ServerName,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(shown).map(|()| ServerCertVerified::assertion())
    }

    signatures!();
}

impl ClientCertVerifier for Key {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer,
        _: &[CertificateDer],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(shown).map(|()| ClientCertVerified::assertion())
    }

    signatures!();
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConnection, Connection, NamedGroup, ServerConnection};

    use super::*;
    use crate::name_of;

    /// Returns the group of the key exchange, if both ends complete a handshake.
    fn meet(outgoing: Arc<ClientConfig>, incoming: Arc<ServerConfig>) -> Option<NamedGroup> {
        let mut from =
            Connection::from(ClientConnection::new(outgoing, name_of(None).unwrap()).unwrap());
        let mut to = Connection::from(ServerConnection::new(incoming).unwrap());
        while from.wants_write() {
            let mut bytes = Vec::new();
            while from.write_tls(&mut bytes).unwrap() > 0 {}
            to.read_tls(&mut &*bytes).unwrap();
            to.process_new_packets().ok()?;
            (from, to) = (to, from);
        }
        let is_complete = !from.is_handshaking() && !to.is_handshaking();
        Some(to.negotiated_key_exchange_group().filter(|_| is_complete)?.name())
    }

    #[test]
    fn a_handshake_uses_the_fast_curve() {
        let Proof { incoming, outgoing } = Key::of(&draw()).proof("peers");
        assert_eq!(meet(outgoing, incoming), Some(NamedGroup::X25519));
    }

    #[test]
    fn neither_the_name_of_a_key_nor_its_public_half_stands_in_for_the_secret() {
        let (key, other) = (Key::of(&draw()), Key::of(&draw()));
        let ours = key.proof("peers");
        let with_half = CertifiedKey::new(key.0.cert.clone(), Arc::clone(&other.0.key));
        for (shown, is_let_in) in
            [(key.0.clone(), true), (other.0, false), (with_half.into(), false)]
        {
            let (mut caller, mut called) = ((*ours.outgoing).clone(), (*ours.incoming).clone());
            caller.client_auth_cert_resolver =
                Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&shown)));
            called.cert_resolver = Arc::new(AlwaysResolvesServerRawPublicKeys::new(shown));
            assert_eq!(meet(caller.into(), Arc::clone(&ours.incoming)).is_some(), is_let_in);
            assert_eq!(meet(Arc::clone(&ours.outgoing), called.into()).is_some(), is_let_in);
        }
        assert_eq!(meet(ours.outgoing, key.proof("clients").incoming), None);
    }

    /// Nodes of all versions must derive the same key. The name was computed with OpenSSL.
    #[test]
    fn the_key_of_a_secret_never_changes() {
        let key = Key::of(&Password::new("correct horse battery staple").unwrap());
        assert_eq!(
            key.proof("peers").outgoing.alpn_protocols,
            [b"raft-secret-1/peers/583e1e657996a59b"]
        );
    }
}
