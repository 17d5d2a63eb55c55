//! The secrets, the password and the certificates of a deployment.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use config::tls::Tls;
use tls::Connector;
use tls::testing::CertificateAuthority;

use super::application::Login;
use super::shape::Protection;

/// The file on each host with its certificate and key.
const CERTIFICATE: &str = "node.pem";
/// The file on each host with the CAs that it trusts.
const TRUSTED: &str = "trusted.pem";

pub struct Credentials {
    pub secret: Option<String>,
    pub second_secret: Option<String>,
    pub password: Option<String>,
    /// The passwords that must no longer work.
    pub former_passwords: Vec<String>,
    /// The CA that signs the certificates, and the one that it alternates with.
    pub authorities: Option<[CertificateAuthority; 2]>,
    generated: u32,
}

impl Credentials {
    pub fn new(protection: Protection) -> Credentials {
        let authorities = (protection >= Protection::Tls).then(Default::default);
        let (secret, second_secret, password, former_passwords, generated) = Default::default();
        let mut new = Credentials {
            secret,
            second_secret,
            password,
            former_passwords,
            authorities,
            generated,
        };
        new.secret = (protection >= Protection::Secret).then(|| new.generate());
        new.password = (protection >= Protection::Users).then(|| new.generate());
        new
    }

    /// Returns a value for a secret or a password that was not used before.
    pub fn generate(&mut self) -> String {
        self.generated += 1;
        format!("3f9c1e7a5b2d48c6a0e4f7b1d9c3{:04x}", self.generated)
    }

    /// Chooses another password, and returns it.
    pub fn replace_password(&mut self) -> String {
        let new = self.generate();
        self.former_passwords.extend(self.password.replace(new.clone()));
        new
    }

    /// Returns the settings of the host with this directory.
    pub fn settings(&self, host: &Path) -> Vec<(&'static str, String)> {
        let file = |name| self.authorities.as_ref().map(|_| host.join(name).display().to_string());
        let mode = self.authorities.as_ref().map(|_| "required".to_owned());
        let settings = [
            ("RAFT_CLUSTER_SECRET", self.secret.clone()),
            ("RAFT_CLUSTER_SECOND_SECRET", self.second_secret.clone()),
            ("RAFT_CLIENT_PASSWORD", self.password.clone()),
            ("RAFT_TLS_CLIENTS", mode.clone()),
            ("RAFT_TLS_PEERS", mode),
            ("RAFT_TLS_CERTIFICATE", file(CERTIFICATE)),
            ("RAFT_TLS_KEY", file(CERTIFICATE)),
            ("RAFT_TLS_AUTHORITY", file(TRUSTED)),
        ];
        settings.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// Gives a host a new certificate, if the cluster uses TLS.
    pub fn certify(&self, host: &Path, name: &str) -> Result<()> {
        let Some([signing, _]) = &self.authorities else { return Ok(()) };
        replace(&host.join(CERTIFICATE), &fs::read(signing.member(name))?)
    }

    /// Makes a host trust the signing CA, and the other one too if `both` is set.
    pub fn trust(&self, host: &Path, both: bool) -> Result<()> {
        let Some(authorities) = &self.authorities else { return Ok(()) };
        let trusted = authorities.iter().take(if both { 2 } else { 1 });
        let files = trusted.map(|authority| fs::read(authority.file()));
        replace(&host.join(TRUSTED), &files.collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// Returns the file with the CAs that a client with this directory trusts, if the cluster uses TLS.
    pub fn authority(&self, directory: &Path) -> Option<PathBuf> {
        self.authorities.as_ref().map(|_| directory.join(TRUSTED))
    }

    /// Returns the login of a client that keeps its trusted CAs in this directory.
    pub fn login(&self, directory: &Path, trusts_both: bool) -> Result<Login> {
        self.trust(directory, trusts_both)?;
        let authority = self.authority(directory);
        let tls = Connector::of_node(&Tls { authority, ..Tls::default() });
        Ok(Login { tls: tls.map_err(|why| anyhow!(why))?, is_user: self.password.is_some() })
    }
}

/// Replaces a file atomically, with one that only its owner can read.
pub fn replace(file: &Path, content: &[u8]) -> Result<()> {
    let new = tempfile::NamedTempFile::new_in(file.parent().unwrap_or(file))?;
    fs::write(&new, content)?;
    Ok(new.persist(file).map(drop)?)
}
