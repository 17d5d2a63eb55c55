//! Lets a successor prove itself to the cluster that it has superseded, although the two no longer
//! share a secret or a CA. Specified in `docs/internals/wire.md`. Must never store an old credential.
//!
//! A node has a key of its own, which serves no other purpose. With each credential that it runs
//! with, it signs an *endorsement* of that key. A *notice* states a mandate, is signed by the key,
//! and includes the endorsement that the asking node can check.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};

use messages::{ClusterId, Mandate};
use ring::rand::{SystemRandom, generate};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use servers::net::socket::Socket;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::credentials::{Outgoing, ring};
use crate::secret::Key;

/// The first byte of a request for a notice, and of no other protocol at a port for peers.
pub(crate) const REQUEST: u8 = 1;
/// Maximum size of a notice, in bytes.
const LONGEST_NOTICE: u64 = 64 << 10;

/// The id of a cluster, and the fingerprint of a secret or zeros for a certificate.
type Subject = [u8; 16];

/// What a notice states.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Mandate,
    /// Only the chosen cluster, as version 0.6.0 asks and answers.
    Successor,
}

/// What a node proves to its peers.
pub(crate) enum Credential {
    Secret(Key),
    Certificate(Arc<CertifiedKey>, Outgoing),
}

/// A node's key, and its endorsements. Each is a signature, followed by the signer's certificates.
#[derive(Clone, PartialEq, Eq)]
pub struct Keyring {
    seed: [u8; 32],
    endorsements: BTreeMap<Subject, Vec<Vec<u8>>>,
}

/// The notices that a port gives out. Its clones share them.
#[derive(Clone, Default)]
pub(crate) struct Notices(Arc<Mutex<BTreeMap<Subject, Vec<u8>>>>);

impl Credential {
    fn subject(&self, cluster: ClusterId) -> Subject {
        let mut subject = [0; 16];
        subject[..8].copy_from_slice(&cluster.0.to_le_bytes());
        if let Credential::Secret(key) = self {
            subject[8..].copy_from_slice(&key.fingerprint());
        }
        subject
    }

    fn chain(&self) -> Vec<Vec<u8>> {
        match self {
            Credential::Secret(_) => Vec::new(),
            Credential::Certificate(own, _) => own.cert.iter().map(|it| it.to_vec()).collect(),
        }
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let (Credential::Secret(Key(own)) | Credential::Certificate(own, _)) = self;
        let schemes = ring().signature_verification_algorithms.supported_schemes();
        own.key.choose_scheme(&schemes)?.sign(message).ok()
    }

    /// Returns whether a member has signed a message, with credentials that this one accepts.
    fn accepts(&self, member: &str, message: &[u8], signature: &[u8], chain: &[&[u8]]) -> bool {
        match self {
            Credential::Secret(key) => is_signed(key.public(), message, signature),
            Credential::Certificate(_, outgoing) => {
                let chain = Vec::from_iter(chain.iter().map(|it| CertificateDer::from(*it)));
                outgoing.is_signed_by(member, &chain, message, signature)
            }
        }
    }

    /// Asks a member's port for peers for the mandate of the service that `known` belongs to. Returns
    /// only a proven answer.
    pub fn ask(
        &self,
        mut port: impl Read + Write,
        member: &str,
        known: ClusterId,
        form: Form,
    ) -> Option<Mandate> {
        port.write_all(&[&[REQUEST][..], &form.request(self.subject(known))].concat()).ok()?;
        let mut notice = Vec::new();
        port.take(LONGEST_NOTICE).read_to_end(&mut notice).ok()?;
        self.check(&notice, member, known)
    }

    fn check(&self, notice: &[u8], member: &str, known: ClusterId) -> Option<Mandate> {
        let parts = split(notice)?;
        let ([content, signature, key, endorsement], chain) = parts.split_first_chunk()?;
        let subject = self.subject(known);
        let is_proven = self.accepts(member, &endorsed(&subject, key), endorsement, chain)
            && is_signed(key, &announced(&subject, content), signature);
        let numbers = content.as_chunks().0;
        let number = |place: usize| numbers.get(place).map_or(0, |it| u64::from_le_bytes(*it));
        let (cluster, service) = (ClusterId(number(0)), ClusterId(number(1)));
        is_proven.then(|| Mandate { epoch: number(2), cluster, service })
    }
}

impl Form {
    /// Returns what a node sends to ask for this form. Version 0.6.0 finds no notice for an inverted id.
    fn request(self, mut subject: Subject) -> Subject {
        if self == Form::Mandate {
            subject[..8].iter_mut().for_each(|byte| *byte = !*byte);
        }
        subject
    }

    fn content(self, Mandate { epoch, cluster, service }: Mandate) -> Vec<u8> {
        let length = if self == Form::Mandate { 3 } else { 1 };
        [cluster.0, service.0, epoch][..length].iter().flat_map(|it| it.to_le_bytes()).collect()
    }
}

impl Keyring {
    /// Creates a random key without endorsements.
    ///
    /// # Panics
    /// If the system has no random numbers.
    pub fn generate() -> Keyring {
        let seed = generate(&SystemRandom::new()).expect("Linux has them").expose();
        Keyring { seed, endorsements: BTreeMap::new() }
    }

    /// Decodes a keyring, unless the bytes are damaged.
    pub fn read(bytes: &[u8]) -> Option<Keyring> {
        let entry = |entry: &&[u8]| {
            let (subject, parts) = entry.split_first_chunk()?;
            let parts = Vec::from_iter(split(parts)?.into_iter().map(<[u8]>::to_vec));
            (!parts.is_empty()).then_some((*subject, parts))
        };
        let (seed, entries) = bytes.split_first_chunk()?;
        let endorsements = split(entries)?.iter().map(entry).collect::<Option<_>>()?;
        Some(Keyring { seed: *seed, endorsements })
    }

    /// Encodes the keyring. The result is as private as the node's data.
    pub fn bytes(&self) -> Vec<u8> {
        let entry = |(subject, parts): (&Subject, &Vec<_>)| [&subject[..], &join(parts)].concat();
        [&self.seed[..], &join(&Vec::from_iter(self.endorsements.iter().map(entry)))].concat()
    }

    fn key(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&self.seed).expect("any seed is a key")
    }

    /// Adds the endorsements that a credential has not given yet. A renewed certificate replaces the
    /// last one only for the node's own cluster, since a superseded one may not know its CA.
    pub(crate) fn endorse(
        &mut self,
        credential: &Credential,
        own: ClusterId,
        audience: &BTreeSet<ClusterId>,
    ) {
        let (key, chain) = (self.key(), credential.chain());
        for &cluster in audience {
            let subject = credential.subject(cluster);
            let known = self.endorsements.get(&subject);
            if known.is_none_or(|parts| cluster == own && parts[1..] != chain)
                && let Some(signature) =
                    credential.sign(&endorsed(&subject, key.public_key().as_ref()))
            {
                self.endorsements.insert(subject, [vec![signature], chain.clone()].concat());
            }
        }
    }
}

impl Notices {
    /// Tells this mandate to the `audience`, and to no other cluster.
    pub fn set(&self, keyring: &Keyring, audience: &BTreeSet<ClusterId>, mandate: Option<Mandate>) {
        let (key, mut notices) = (keyring.key(), BTreeMap::new());
        for (subject, endorsement) in &keyring.endorsements {
            let known = audience.iter().find(|it| subject.starts_with(&it.0.to_le_bytes()));
            let Some((known, mandate)) = known.zip(mandate) else { continue };
            let stop = (mandate.cluster != *known).then_some(Form::Successor);
            for form in stop.into_iter().chain([Form::Mandate]) {
                let content = form.content(mandate);
                let signature = key.sign(&announced(subject, &content));
                let own = [&content[..], signature.as_ref(), key.public_key().as_ref()];
                notices.insert(form.request(*subject), [join(&own), join(endorsement)].concat());
            }
        }
        *self.0.lock().expect("not poisoned") = notices;
    }

    /// Answers a request. Like a handshake, it shows nothing of a secret to one who cannot name it.
    pub async fn answer(&self, mut socket: Socket) -> io::Result<()> {
        let mut request = [0; 1 + size_of::<Subject>()];
        socket.read_exact(&mut request).await?;
        let notice = self.0.lock().expect("not poisoned").get(&request[1..]).cloned();
        socket.write_all(&notice.unwrap_or_default()).await?;
        socket.shutdown().await
    }
}

/// Returns what an endorsement signs. Nothing that TLS signs begins like it.
fn endorsed(subject: &Subject, key: &[u8]) -> Vec<u8> {
    [b"raft-endorsement-1/", &subject[..], key].concat()
}

/// Returns what a notice signs.
fn announced(subject: &Subject, content: &[u8]) -> Vec<u8> {
    [b"raft-successor-1/", &subject[..], content].concat()
}

fn is_signed(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ED25519, key).verify(message, signature).is_ok()
}

/// Puts its length before each part.
fn join(parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let with_length = |part: &[u8]| [&(part.len() as u32).to_le_bytes(), part].concat();
    parts.iter().flat_map(|part| with_length(part.as_ref())).collect()
}

fn split(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let mut parts = Vec::new();
    while !bytes.is_empty() {
        let (length, rest) = bytes.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        parts.push(part);
        bytes = rest;
    }
    Some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draw;

    const OLD: ClusterId = ClusterId(7);
    const NEW: ClusterId = ClusterId(8);

    #[test]
    fn only_an_unchanged_notice_from_one_who_had_the_secret_names_a_successor() {
        let [old, new, other] = [(); 3].map(|()| Credential::Secret(Key::of(&draw())));
        let (mut keyring, notices) = (Keyring::generate(), Notices::default());
        keyring.endorse(&old, OLD, &[OLD].into());
        notices.set(&keyring, &[OLD].into(), None);
        assert!(notices.0.lock().unwrap().is_empty(), "a standby announces nothing");

        let mut keyring = Keyring::read(&keyring.bytes()).unwrap();
        let (audience, mandate) =
            ([OLD, NEW].into(), Mandate { epoch: 5, cluster: NEW, service: OLD });
        keyring.endorse(&new, NEW, &audience);
        notices.set(&keyring, &audience, Some(mandate));
        let [short, notice] = [Form::Successor, Form::Mandate]
            .map(|form| notices.0.lock().unwrap()[&form.request(old.subject(OLD))].clone());
        assert_eq!(
            old.check(&short, "d", OLD),
            Some(Mandate { cluster: NEW, ..Mandate::default() })
        );
        assert_eq!(old.check(&notice, "d", OLD), Some(mandate));
        assert!(!notices.0.lock().unwrap().contains_key(&new.subject(NEW)), "it would stop NEW");
        assert_eq!(old.check(&notice, "d", ClusterId(9)), None);
        assert_eq!(other.check(&notice, "d", OLD), None);
        for place in 0..notice.len() {
            let mut changed = notice.clone();
            changed[place] ^= 1;
            assert_eq!(old.check(&changed, "d", OLD), None);
            assert_eq!(old.check(&notice[..place], "d", OLD), None);
        }
    }
}
