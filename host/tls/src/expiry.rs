//! When certificates end. rustls checks dates only in a handshake, and those of an authority never,
//! so nothing else would tell before connections fail.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rustls::pki_types::{CertificateDer, UnixTime};
use servers::group::api::Trouble;

const DAY: u64 = 24 * 60 * 60;
/// Maximum time before its end from which a certificate causes a warning, in seconds.
const LONGEST_NOTICE: u64 = 28 * DAY;

/// The first and the last second of a certificate, since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    first: u64,
    pub(crate) last: u64,
}

impl Validity {
    pub fn of(certificate: &CertificateDer) -> Option<Validity> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let dates = [parsed.validity().not_before, parsed.validity().not_after];
        let [first, last] = dates.map(|date| u64::try_from(date.timestamp()).unwrap_or(0));
        Some(Validity { first, last })
    }

    /// Returns when a renewal is overdue. cert-manager and ACME clients renew with a third of the
    /// lifetime left, or 30 days ahead, which must cause no warning.
    fn overdue_from(self) -> u64 {
        self.last - (self.last.saturating_sub(self.first) / 4).min(LONGEST_NOTICE)
    }
}

/// The end of the certificates in one of a node's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// The key that names the file, such as `tls.authority`.
    pub key: &'static str,
    file: PathBuf,
    /// When the first of them ends, in seconds since 1970.
    pub at: u64,
    /// A long-lived intermediate certificate can be overdue before a short-lived one that ends sooner.
    certificates: Vec<Validity>,
}

/// Returns the warning about the ends that are near or past, if there are any.
pub fn warning(ends: &[End]) -> Option<Trouble> {
    warning_at(ends, UnixTime::now().as_secs())
}

fn warning_at(ends: &[End], now: u64) -> Option<Trouble> {
    let near = Vec::from_iter(ends.iter().filter_map(|end| Some((end, end.overdue(now)?))));
    let lasts = near.iter().map(|(_, it)| (now - it.overdue_from()) * 1_000_000).max()?;
    let text =
        Vec::from_iter(near.iter().map(|(end, it)| end.describe(it.last, now))).join(", and ");
    let text = console::text::plain(&format!("{text}; renew it, or new connections will fail"));
    Some(Trouble { kind: "certificate", about: None, lasts, text })
}

impl End {
    pub(crate) fn of(key: &'static str, file: &Path, certificates: Vec<Validity>) -> Option<End> {
        let at = certificates.iter().map(|it| it.last).min()?;
        Some(End { key, file: file.to_owned(), at, certificates })
    }

    /// Returns the overdue certificate that ends first.
    fn overdue(&self, now: u64) -> Option<Validity> {
        let overdue = self.certificates.iter().filter(|it| it.overdue_from() < now);
        overdue.min_by_key(|it| it.last).copied()
    }

    fn describe(&self, last: u64, now: u64) -> String {
        let when = match last.checked_sub(now).map(|left| left / DAY) {
            None => "has expired".to_owned(),
            Some(0) => "expires within a day".to_owned(),
            Some(days) => format!("expires within {} days", days + 1),
        };
        let at = Timestamp::from_second(last.cast_signed()).unwrap_or(Timestamp::MAX);
        format!("the certificate in {} ({}) {when}, at {at}", self.file.display(), self.key)
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    const HOUR: u64 = DAY / 24;

    fn text_at(now: u64, chain: &[(u64, u64)]) -> Option<String> {
        let chain = chain.iter().map(|&(first, last)| Validity { first, last }).collect();
        let end = End::of("tls.certificate", Path::new("n1.crt"), chain)?;
        warning_at(&[end], now).map(|warning| warning.text)
    }

    #[test]
    fn the_warning_begins_with_a_quarter_of_the_lifetime_or_28_days_left() {
        for (lifetime, notice) in
            [(HOUR, HOUR / 4), (DAY, 6 * HOUR), (90 * DAY, 540 * HOUR), (365 * DAY, 28 * DAY)]
        {
            let (first, last) = (1000 * DAY, 1000 * DAY + lifetime);
            let warns = |now| text_at(now, &[(first, last)]).is_some();
            let moments = [first, last - notice, last - notice + 1, last + 1];
            assert_eq!(moments.map(warns), [false, false, true, true], "{lifetime}");
        }
    }

    #[test]
    fn a_fresh_short_lived_certificate_does_not_hide_its_expiring_issuer() {
        let text = text_at(1000 * DAY, &[(1000 * DAY, 1001 * DAY), (0, 1010 * DAY - 1)]);
        assert!(text.as_ref().is_some_and(|it| it.contains("within 10 days")), "{text:?}");
    }

    #[test]
    fn both_dates_are_read_from_a_certificate() {
        for (year, first) in [(1970, 0), (1971, 365 * DAY)] {
            let mut content = CertificateParams::default();
            content.not_before = date_time_ymd(year, 1, 1);
            content.not_after = date_time_ymd(1972, 1, 1);
            let signed = content.self_signed(&KeyPair::generate().expect("a key")).expect("signed");
            assert_eq!(Validity::of(signed.der()), Some(Validity { first, last: 730 * DAY }));
        }
    }
}
