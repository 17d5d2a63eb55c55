//! What keeps strangers out of new nodes, and where it is taken from.

use std::path::Path;

use console::exit::{self, Failure};

use crate::local_node::LocalNode;
use crate::secret::Secret;
use crate::{Config, ConfigError, Password, placeholders};

/// The password and the secrets that are written into the files of new nodes.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// `client.password`.
    pub password: Option<Password>,
    /// `cluster.secret`.
    pub secret: Option<Password>,
    second_secret: Option<Password>,
    /// `cluster.insecure`.
    pub insecure: bool,
    /// It is all that a node's file states, so nothing is missing unknown.
    pub is_of_a_node: bool,
    /// That node uses TLS, for which each node needs files of its own.
    pub had_tls: bool,
}

impl Protection {
    /// Takes the protection of the node with this file, as it would be in this environment.
    pub fn like(file: &Path) -> Result<Protection, ConfigError> {
        crate::load(Some(file), &[]).map(|loaded| loaded.config.into())
    }

    /// Takes what the variables of the keys state.
    pub fn of_environment() -> Result<Protection, ConfigError> {
        let local = LocalNode::open()?;
        Ok(Protection {
            password: local.password()?,
            secret: local.secret()?,
            ..Protection::default()
        })
    }

    /// Makes the nodes require a secret. `generate` provides one if there is none.
    pub fn require_secret(&mut self, generate: impl FnOnce() -> Password) {
        self.secret.get_or_insert_with(generate);
        self.second_secret.take_if(|second| Secret::from(Some(second.clone())).says_none());
        self.insecure = false;
    }

    /// Fails if a node would refuse to start with this protection around its configuration.
    pub(super) fn check(&self, config: Config) -> Result<(), Failure> {
        let config = self.around(config);
        let why = if let Some((key, expected)) = placeholders::find(&config) {
            format!("{key}: expected {expected}")
        } else if !self.had_tls && config.exposes_peer_port() {
            format!(
                "no cluster.secret would protect the peer port {}, so other hosts could read and \
                 change all data. Enable a secret first, or pass --insecure on a trusted network",
                config.peer_listen
            )
        } else {
            return Ok(());
        };
        Err(Failure::new(exit::CONFIGURATION, format!("{why}; nothing was changed")))
    }

    /// Returns a configuration with this protection.
    pub(super) fn around(&self, config: Config) -> Config {
        let (secret, second_secret) =
            (self.secret.clone().into(), self.second_secret.clone().into());
        let (password, insecure) = (self.password.clone(), self.insecure);
        Config { password, secret, second_secret, insecure, ..config }
    }
}

impl From<Config> for Protection {
    fn from(config: Config) -> Protection {
        Protection {
            is_of_a_node: true,
            had_tls: config.tls.is_on(),
            insecure: config.insecure,
            password: config.password,
            secret: config.secret.value,
            second_secret: config.second_secret.value,
        }
    }
}
