//! The settings of the node on this host, for the subcommands. Each is read when it is needed, so a
//! subcommand never fails for a file that only the node may read, or for a key that it does not use.

use std::path::PathBuf;

use crate::document::Document;
use crate::environment::variable;
use crate::reading::Reading;
use crate::tls::{Mode, Tls};
use crate::{Address, ConfigError, Password, members, password, secret, unquoted};

/// The variable that names the node's configuration file.
pub const CONFIG_VARIABLE: &str = "RAFT_CONFIG";
/// The variable that names a file with the password of the subcommands.
pub const PASSWORD_FILE_VARIABLE: &str = "RAFT_PASSWORD_FILE";

/// Returns the path in a variable of this process.
pub fn path_in(name: &str) -> Option<PathBuf> {
    unquoted(&variable(name)?).map(PathBuf::from)
}

/// The variables of this process, and the file that they name.
pub struct LocalNode {
    file: PathBuf,
    document: Document,
}

impl LocalNode {
    /// Reads the file, if there is one.
    pub fn open() -> Result<LocalNode, ConfigError> {
        let file = path_in(CONFIG_VARIABLE);
        Ok(LocalNode { document: Document::open(file.as_deref())?, file: file.unwrap_or_default() })
    }

    fn read(&self, wanted: impl Fn(&str) -> bool) -> Result<Reading, ConfigError> {
        let mut reading = Reading::new(&self.file, &self.document);
        reading.take_all(wanted, &self.document, &variable, &[])?;
        Ok(reading)
    }

    /// Returns where this host reaches its node. If it has none, or several, returns all members.
    pub fn addresses(&self) -> Result<Vec<String>, ConfigError> {
        let keys = ["node.name", "node.standalone", "client.listen", "tls.clients", "tls.peers"];
        let mut reading = self.read(|name| keys.contains(&name))?;
        reading.take_members(&self.document, &variable)?;
        if reading.config.name.is_empty() {
            reading.config.name =
                members::line::on_this_host(&reading.config.members).unwrap_or_default();
        }
        reading.complete_addresses();
        let config = &reading.config;
        // A certificate that only clients see may name nothing but the member's host.
        let needs_name = config.tls.clients != Mode::Off && config.tls.peers == Mode::Off;
        Ok(match (config.me(), Address::read(&config.client_listen)) {
            (Some(own), _) if needs_name => vec![own.client.clone()],
            (_, Ok(listening)) => vec![listening.on_this_host().to_string()],
            _ => config.members.iter().map(|member| member.client.clone()).collect(),
        })
    }

    /// Returns `client.password`.
    pub fn password(&self) -> Result<Option<Password>, ConfigError> {
        let mut reading = self.read(|name| [password::KEY, password::FILE_KEY].contains(&name))?;
        reading.complete_password()?;
        Ok(reading.config.password.take())
    }

    /// Returns `cluster.secret`.
    pub fn secret(&self) -> Result<Option<Password>, ConfigError> {
        let mut reading = self.read(|name| secret::FIRST.contains(&name))?;
        reading.complete_secrets()?;
        Ok(reading.config.secret.value)
    }

    /// Returns the settings of TLS.
    pub fn tls(&self) -> Result<Tls, ConfigError> {
        Ok(self.read(|name| name.starts_with("tls."))?.config.config.tls)
    }
}
