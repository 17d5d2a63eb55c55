//! Certificates for tests. Errors panic.

use std::fs;
use std::path::PathBuf;

use config::tls::{Mode, Tls};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256,
};
use tempfile::TempDir;

use crate::ANY_NODE;

/// An authority. Its files are removed when it is dropped.
pub struct CertificateAuthority {
    directory: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Default for CertificateAuthority {
    fn default() -> CertificateAuthority {
        CertificateAuthority::until(4000)
    }
}

impl CertificateAuthority {
    /// Creates an authority whose own certificate expires in this year.
    pub fn until(year: i32) -> CertificateAuthority {
        let directory = tempfile::tempdir().expect("a folder");
        let mut own = CertificateParams::default();
        own.not_after = rcgen::date_time_ymd(year, 1, 1);
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        own.distinguished_name.push(DnType::CommonName, directory.path().to_string_lossy());
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key");
        let certificate = own.self_signed(&key).expect("signed");
        let authority = CertificateAuthority { directory, issuer: Issuer::new(own, key) };
        fs::write(authority.file(), certificate.pem()).expect("written");
        authority
    }

    /// Returns the file with the authority's certificate.
    pub fn file(&self) -> PathBuf {
        self.directory.path().join("authority.pem")
    }

    /// Returns a new file with the certificate and the key of a member.
    pub fn member(&self, name: &str) -> PathBuf {
        self.issue(&[ANY_NODE, &format!("{name}.{ANY_NODE}"), "127.0.0.1"], 4000)
    }

    /// Returns a new file with a key and a certificate for these names, which expires in this year.
    pub fn issue(&self, names: &[&str], year: i32) -> PathBuf {
        let names = Vec::from_iter(names.iter().map(ToString::to_string));
        let mut content = CertificateParams::new(names).expect("valid names");
        content.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key");
        let certificate = content.signed_by(&key, &self.issuer).expect("signed");
        let file = tempfile::NamedTempFile::new_in(&self.directory).expect("a file");
        fs::write(&file, certificate.pem() + &key.serialize_pem()).expect("written");
        file.keep().expect("kept").1
    }

    /// Returns the settings of a node that requires TLS, with the certificate and the key in this
    /// file.
    pub fn settings(&self, own: PathBuf) -> Tls {
        Tls {
            clients: Mode::Required,
            peers: Mode::Required,
            certificate: Some(own.clone()),
            key: Some(own),
            authority: Some(self.file()),
            client_certificates: false,
        }
    }
}
