//! The settings of the node on this host, for the subcommands. Each is read when it is needed, so a
//! subcommand never fails for a file that only the node may read, or for a key that it does not use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::document::Document;
use crate::environment::variable;
use crate::reading::{PACKAGE_DATA, Reading};
use crate::tls::{Mode, Tls};
use crate::{Address, ConfigError, Password, env_file, file, members, password, secret, unquoted};

/// The variable that names the node's configuration file.
pub const CONFIG_VARIABLE: &str = "RAFT_CONFIG";
/// The variable that names a file with the password of the subcommands.
pub const PASSWORD_FILE_VARIABLE: &str = "RAFT_PASSWORD_FILE";

/// The variables of the package's service.
const PACKAGE_SETTINGS: &str = "/etc/raft/raft.env";
const DATA_VARIABLE: &str = "RAFT_DATA";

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

    /// Returns the node's data directory, which is empty if no setting names one, and the names of
    /// the members. Unless told otherwise, it reads the settings as the package's service does.
    pub fn directory(
        file: Option<&Path>,
        data: Option<&str>,
    ) -> Result<(PathBuf, Vec<String>), ConfigError> {
        let is_told = data.is_some()
            || [DATA_VARIABLE, "RAFT_STANDALONE"].iter().any(|it| path_in(it).is_some());
        let packaged = Some(PathBuf::from(PACKAGE_SETTINGS))
            .filter(|path| !is_told && path.try_exists().unwrap_or(true));
        let mut file = file.map(Path::to_owned).or_else(|| path_in(CONFIG_VARIABLE)).or(packaged);
        let mut document = Document::open(file.as_deref())?;
        let mut service = BTreeMap::new();
        if let Some(path) = file.as_deref().filter(|_| document.is_env_file) {
            let text = file::read(path).map_err(|why| ConfigError::new(&document.file, why))?;
            service = env_file::variables(&document.file, &text)?;
            service.entry(DATA_VARIABLE.to_owned()).or_insert((PACKAGE_DATA.to_owned(), 0));
        }
        let of_service = |name: &str| unquoted(&service.get(name)?.0);
        if data.is_none() && of_service("OPTIONS").is_some_and(|flags| flags.contains("--data")) {
            return Err(ConfigError::new(
                &document.file,
                "OPTIONS has --data, so give that here, too",
            ));
        }
        if let Some(named) = of_service(CONFIG_VARIABLE) {
            document = Document::open(Some(file.insert(named.into())))?;
        }
        let environment = |name: &str| variable(name).or_else(|| of_service(name));
        let flags = Vec::from_iter(data.map(|data| ("data", data.to_owned())));
        let mut reading = Reading::new(&file.unwrap_or_default(), &document);
        let wanted = |name: &str| ["node.data", "node.standalone"].contains(&name);
        reading.take_all(wanted, &document, &environment, &flags)?;
        reading.take_members(&document, &environment)?;
        let config = reading.config.config;
        Ok((config.data, config.members.into_iter().map(|member| member.name).collect()))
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
            // Containers often have no IPv6 loopback address.
            (_, Ok(listening)) if listening.host() == "[::]" => {
                let other = Address::of_this_machine(listening.port());
                vec![listening.on_this_host().to_string(), other.to_string()]
            }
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
