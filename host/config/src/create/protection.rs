//! What keeps strangers out of new nodes, and where it is taken from.

use std::path::Path;

use crate::local_node::LocalNode;
use crate::{Config, ConfigError, Password};

/// The password and the secrets that are written into the files of new nodes.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// `client.password`.
    pub password: Option<Password>,
    /// `cluster.secret`.
    pub secret: Option<Password>,
    second_secret: Option<Password>,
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

    /// Returns a configuration with this protection.
    pub(super) fn around(&self, config: Config) -> Config {
        let (secret, second_secret) =
            (self.secret.clone().into(), self.second_secret.clone().into());
        Config { password: self.password.clone(), secret, second_secret, ..config }
    }
}

impl From<Config> for Protection {
    fn from(config: Config) -> Protection {
        Protection {
            is_of_a_node: true,
            had_tls: config.tls.is_on(),
            password: config.password,
            secret: config.secret.value,
            second_secret: config.second_secret.value,
        }
    }
}
