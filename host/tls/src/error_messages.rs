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
        Error::InconsistentKeys(_) => "the key does not match the certificate",
        Error::General(text) if text.contains("private key") => {
            &format!("this key type is not supported; {KEYS}")
        }
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => {
            "the other end does not support this key type; use P-256 or RSA"
        }
        Error::PeerIncompatible(_) => {
            "the other end has no version or cipher in common with this one; it needs TLS 1.3, or \
             1.2 with ECDHE and AES-GCM or ChaCha20"
        }
        Error::InvalidMessage(_)
        | Error::InappropriateMessage { .. }
        | Error::InappropriateHandshakeMessage { .. }
        | Error::PeerMisbehaved(_) => {
            "the other end sent data that is not TLS; is this its TLS port?"
        }
        other => &other.to_string(),
    };
    console::text::plain(text)
}

fn fault(invalid: &Invalid) -> String {
    let text = match invalid {
        Invalid::ExpiredContext { .. } | Invalid::Expired => "has expired; renew it",
        Invalid::NotValidYetContext { .. } => "is not valid yet; check the system clocks",
        Invalid::UnknownIssuer | Invalid::BadSignature => {
            "is signed by an unknown CA; trust that CA, or append the intermediate certificates"
        }
        Invalid::NotValidForNameContext { expected, .. } => {
            &format!("does not name {}; add that to its subjectAltName", expected.to_str())
        }
        Invalid::InvalidPurposeContext { .. } | Invalid::InvalidPurpose => {
            "is not valid for this purpose; its extendedKeyUsage needs serverAuth to accept \
             connections, and clientAuth to open them"
        }
        Invalid::UnsupportedSignatureAlgorithmContext { .. }
        | Invalid::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => &format!(
            "has an unsupported key type or signature algorithm; {KEYS}, also for its CA, and sign \
             with -sha256"
        ),
        Invalid::BadEncoding => "is damaged; reissue it",
        Invalid::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "is marked as a CA; reissue it with -addext basicConstraints=CA:FALSE"
            }
            Some(webpki::Error::EndEntityUsedAsCa | webpki::Error::PathLenConstraintViolated) => {
                "was signed by a certificate that is not allowed to sign it; check the \
                 basicConstraints of its issuers"
            }
            Some(webpki::Error::UnsupportedCertVersion) => {
                "is X.509 version 1, but version 3 is required; reissue it with an extension, such \
                 as basicConstraints=CA:FALSE"
            }
            Some(webpki::Error::UnsupportedCriticalExtension) => {
                "has an unknown critical extension; reissue it without the critical flag"
            }
            Some(webpki::Error::NameConstraintViolation) => {
                "has a name that the nameConstraints of its CA forbid; use another CA"
            }
            Some(webpki::Error::ExtensionValueInvalid | webpki::Error::MalformedExtensions) => {
                "has a duplicate or malformed extension; reissue it"
            }
            _ => &format!("violates X.509 ({other}); reissue it"),
        },
        other => &format!("violates X.509 ({other}); reissue it"),
    };
    text.to_owned()
}

fn complaint(alert: Alert) -> String {
    let text = match alert {
        Alert::CertificateRequired => {
            "requires a client certificate; subcommands read it from $RAFT_CERT and $RAFT_KEY"
        }
        Alert::CertificateExpired => "reports that our certificate has expired; renew it",
        Alert::UnknownCA | Alert::DecryptError => {
            "does not trust the CA of our certificate; give it that CA's certificate"
        }
        Alert::BadCertificate
        | Alert::CertificateUnknown
        | Alert::UnsupportedCertificate
        | Alert::DecodeError => "rejected our certificate; see its log for the reason",
        Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity => {
            "has no version, cipher or key type in common with this one"
        }
        other => &format!("closed the connection with alert {}", u8::from(other)),
    };
    text.to_owned()
}
