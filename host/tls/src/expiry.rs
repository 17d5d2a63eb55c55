//! When certificates end. rustls checks dates only in a handshake, and those of an authority never,
//! so nothing else would tell before connections fail.

use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use servers::group::api::Trouble;

const DAY: u64 = 24 * 60 * 60;
/// Time before its end from which a certificate causes a warning, in seconds. Tools for public
/// authorities renew 30 days ahead, which must cause none.
const NOTICE: u64 = 28 * DAY;

/// The end of the certificates in one of a node's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// The key that names the file, such as `tls.authority`.
    pub key: &'static str,
    pub(crate) file: PathBuf,
    /// Seconds since 1970.
    pub at: u64,
}

/// Returns the last second of a certificate. rustls tells it only when it refuses one as expired,
/// which is the first thing that it checks.
pub fn last_second(certificate: &CertificateDer) -> Option<u64> {
    let (parsed, nobody) = (ParsedCertificate::try_from(certificate).ok()?, RootCertStore::empty());
    let never = UnixTime::since_unix_epoch(Duration::MAX);
    match verify_server_cert_signed_by_trust_anchor(&parsed, &nobody, &[], never, &[]) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            Some(not_after.as_secs())
        }
        _ => None,
    }
}

/// Returns the warning about the ends that are near or past, if there are any.
pub fn warning(ends: &[End]) -> Option<Trouble> {
    let now = UnixTime::now().as_secs();
    let near = || ends.iter().filter(|end| end.at < now + NOTICE);
    let lasts = near().map(|end| (now + NOTICE - end.at) * 1_000_000).max()?;
    let text = near().map(|end| end.describe(now)).collect::<Vec<_>>().join(", and ");
    let text = console::text::plain(&format!("{text}; renew it, or new connections fail"));
    Some(Trouble { kind: "certificate", about: None, lasts, text })
}

impl End {
    fn describe(&self, now: u64) -> String {
        let when = match self.at.checked_sub(now).map(|left| left / DAY) {
            None => "has expired".to_owned(),
            Some(0) => "expires within a day".to_owned(),
            Some(days) => format!("expires within {} days", days + 1),
        };
        let at = Timestamp::from_second(self.at.cast_signed()).unwrap_or(Timestamp::MAX);
        format!("the certificate in {} ({}) {when}, at {at}", self.file.display(), self.key)
    }
}
