//! Reads certificates and keys from PEM files. Errors name the file, and never quote it.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The text of a file.
#[derive(PartialEq, Eq)]
pub struct Pem {
    pub path: PathBuf,
    text: String,
}

impl Pem {
    /// Reads a file, without byte order marks, of which joined files may have several.
    pub fn read(path: &Path) -> Result<Pem, String> {
        let text = config::file::read(path);
        let text = text.map_err(|why| format!("the PEM file {} {why}", path.display()))?;
        Ok(Pem { path: path.to_owned(), text: text.replace('\u{feff}', "") })
    }

    /// Returns the certificates, at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        // rustls skips a section whose first line is indented, or joined to the line before.
        let lines = self.text.lines().filter(|line| !line.starts_with('#'));
        let begun = lines.filter(|line| line.contains("-----BEGIN CERTIFICATE-----")).count();
        match Result::<Vec<_>, _>::from_iter(CertificateDer::pem_slice_iter(self.text.as_bytes())) {
            Ok(found) if found.len() < begun => {
                Err(self.blame("each -----BEGIN CERTIFICATE----- must be at the start of a line"))
            }
            Ok(found) if !found.is_empty() => Ok(found),
            Ok(_) => Err(self.blame("expected -----BEGIN CERTIFICATE-----")),
            Err(_) => Err(self.blame("it is damaged or truncated")),
        }
    }

    pub fn authorities(&self) -> Result<Arc<RootCertStore>, String> {
        let mut store = RootCertStore::empty();
        for certificate in self.certificates()? {
            store.add(certificate).map_err(|error| self.blame(crate::describe(&error)))?;
        }
        Ok(Arc::new(store))
    }

    pub fn key(&self) -> Result<PrivateKeyDer<'static>, String> {
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|_| {
            self.blame(match self.text.contains("ENCRYPTED") {
                true => "the key has a passphrase; remove it with: openssl pkey",
                false => "expected a complete key after -----BEGIN PRIVATE KEY-----",
            })
        })
    }

    /// Returns an error about this file.
    pub fn blame(&self, why: impl Display) -> String {
        format!("{}: {why}", self.path.display())
    }
}
