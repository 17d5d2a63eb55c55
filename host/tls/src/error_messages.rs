//! The errors of rustls in plain words, each with its cure.

use rustls::{AlertDescription as Alert, CertificateError as Invalid, Error, PeerIncompatible};

/// The kinds of keys that rustls with *ring* can use.
const KEYS: &str = "use a key of type P-256, P-384, Ed25519, or RSA with 2048 to 4096 bits";

/// Describes an error for people.
pub fn describe(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(invalid) => &format!("the certificate {}", fault(invalid)),
        Error::AlertReceived(alert) => &format!("the other end {}", complaint(*alert)),
        Error::NoCertificatesPresented => {
            "it has no certificate; give it one signed by a CA in tls.authority"
        }
        Error::InconsistentKeys(_) => "the key belongs to another certificate",
        Error::General(text) if text.contains("private key") => {
            &format!("this kind of key cannot be used; {KEYS}")
        }
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => {
            "the other end cannot check this kind of key; use P-256 or RSA"
        }
        Error::PeerIncompatible(_) => {
            "the other end has no version or cipher in common with this one; it needs TLS 1.3, or \
             1.2 with ECDHE and AES-GCM or ChaCha20"
        }
        Error::InvalidMessage(_)
        | Error::InappropriateMessage { .. }
        | Error::InappropriateHandshakeMessage { .. }
        | Error::PeerMisbehaved(_) => {
            "what the other end sends is not TLS; is that its port for TLS?"
        }
        other => &other.to_string(),
    };
    console::text::plain(text)
}

fn fault(invalid: &Invalid) -> String {
    let text = match invalid {
        Invalid::ExpiredContext { .. } | Invalid::Expired => "has expired; renew it",
        Invalid::NotValidYetContext { .. } => "is not valid yet; compare the clocks",
        Invalid::UnknownIssuer | Invalid::BadSignature => {
            "is signed by an unknown CA; trust that CA, or append the intermediate certificates"
        }
        Invalid::NotValidForNameContext { expected, .. } => {
            &format!("does not name {}; add that to its subjectAltName", expected.to_str())
        }
        Invalid::InvalidPurposeContext { .. } | Invalid::InvalidPurpose => {
            "is not for this use; its extendedKeyUsage needs serverAuth to accept connections, and \
             clientAuth to open them"
        }
        Invalid::UnsupportedSignatureAlgorithmContext { .. }
        | Invalid::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => &format!(
            "has a kind of key or signature that cannot be checked; {KEYS}, also for its CA, and \
             sign with -sha256"
        ),
        Invalid::BadEncoding => "is damaged; reissue it",
        Invalid::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "is marked as a CA; make it with -addext basicConstraints=CA:FALSE"
            }
            Some(webpki::Error::EndEntityUsedAsCa | webpki::Error::PathLenConstraintViolated) => {
                "was signed by a certificate that may not sign it; check the basicConstraints of \
                 its issuers"
            }
            Some(webpki::Error::UnsupportedCertVersion) => {
                "is of X.509 version 1, and needs version 3; make it with an extension, such as \
                 basicConstraints=CA:FALSE"
            }
            Some(webpki::Error::UnsupportedCriticalExtension) => {
                "has an unknown extension that is marked as critical; make it without that mark"
            }
            Some(webpki::Error::NameConstraintViolation) => {
                "has a name that the nameConstraints of its CA forbid; use another CA"
            }
            Some(webpki::Error::ExtensionValueInvalid | webpki::Error::MalformedExtensions) => {
                "has an extension twice, or a damaged one; reissue it"
            }
            _ => &format!("breaks a rule of X.509 ({other}); reissue it"),
        },
        other => &format!("breaks a rule of X.509 ({other}); reissue it"),
    };
    text.to_owned()
}

fn complaint(alert: Alert) -> String {
    let text = match alert {
        Alert::CertificateRequired => {
            "asks for a certificate; subcommands take one from $RAFT_CERT and $RAFT_KEY"
        }
        Alert::CertificateExpired => "says that our certificate has expired; renew it",
        Alert::UnknownCA | Alert::DecryptError => {
            "does not trust the CA of our certificate; give it that CA's certificate"
        }
        Alert::BadCertificate
        | Alert::CertificateUnknown
        | Alert::UnsupportedCertificate
        | Alert::DecodeError => "refuses our certificate; its own log says why",
        Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity => {
            "has no version, cipher or kind of key in common with this one"
        }
        other => &format!("closed the connection with alert {}", u8::from(other)),
    };
    text.to_owned()
}
