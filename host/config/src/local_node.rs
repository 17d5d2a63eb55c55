//! The settings of the node on this host, for the subcommands. Each is read when it is needed, so a
//! subcommand never fails for a file that only the node may read, or for a key that it does not use.

use std::path::{Path, PathBuf};

use messages::{ClusterId, NodeKind};

use crate::environment::variable;
use crate::loading::Sources;
use crate::resolution::Reading;
use crate::tls::{Mode, Tls};
use crate::{
    Address, Config, ConfigError, LogFormat, Member, Password, members, password, secret, unquoted,
};

/// The variable that names the node's configuration file.
pub const CONFIG_VARIABLE: &str = "RAFT_CONFIG";
/// The variable that names a file with the password of the subcommands.
pub const PASSWORD_FILE_VARIABLE: &str = "RAFT_PASSWORD_FILE";

/// The variables of the package's service.
pub(crate) const PACKAGE_SETTINGS: &str = "/etc/raft/raft.env";
pub(crate) const DATA_VARIABLE: &str = "RAFT_DATA";
/// The variable with the service's flags.
const OPTIONS: &str = "OPTIONS";

/// Returns the path in a variable of this process.
pub fn path_in(name: &str) -> Option<PathBuf> {
    unquoted(&variable(name)?).map(PathBuf::from)
}

/// Returns the package's settings, unless this process's variables describe another node.
fn package_settings() -> Option<PathBuf> {
    let is_told = [DATA_VARIABLE, "RAFT_STANDALONE"].iter().any(|it| path_in(it).is_some());
    Some(PathBuf::from(PACKAGE_SETTINGS)).filter(|it| !is_told && it.try_exists().unwrap_or(true))
}

/// What the settings say about a node's data.
pub struct NodeDirectory {
    /// The data directory, which is empty if no setting names one.
    pub data: PathBuf,
    /// The kind of the node.
    pub kind: NodeKind,
    /// The listed members.
    pub members: Vec<Member>,
    /// The value of `cluster.id`.
    pub pinned: Option<ClusterId>,
    /// The value of `node.name`, which may be empty.
    pub name: String,
    /// The value of `node.memory`, or 0.
    pub memory: u64,
}

/// Where the settings of a host say that its cluster is.
#[derive(Clone, Debug, Default)]
pub struct HostAddresses {
    /// The name of this host's node.
    pub name: String,
    /// Where this host reaches its node. Empty if it has none, or several.
    pub own: Vec<String>,
    /// The other listed members.
    pub others: Vec<Member>,
}

/// The variables of this process, and the file that they name.
#[derive(Default)]
pub struct LocalNode {
    sources: Sources,
    /// The file is the package's, and was not asked for.
    pub is_packaged: bool,
    /// Why the package's file is not used, although it exists.
    pub unread: Option<ConfigError>,
}

impl LocalNode {
    /// Reads the file, if there is one.
    pub fn open() -> Result<LocalNode, ConfigError> {
        LocalNode::of(path_in(CONFIG_VARIABLE))
    }

    /// Like [`open`](LocalNode::open), but falls back on the package's settings if it can read them.
    pub fn find() -> Result<LocalNode, ConfigError> {
        let Some(file) = package_settings().filter(|_| path_in(CONFIG_VARIABLE).is_none()) else {
            return LocalNode::open();
        };
        Ok(match LocalNode::of(Some(file)) {
            Ok(node) => LocalNode { is_packaged: true, ..node },
            Err(error) => LocalNode { unread: Some(error), ..LocalNode::open()? },
        })
    }

    /// Reads this file, or else does as [`find`](LocalNode::find).
    pub fn at(file: Option<&Path>) -> Result<LocalNode, ConfigError> {
        file.map_or_else(LocalNode::find, |file| LocalNode::of(Some(file.to_owned())))
    }

    fn of(file: Option<PathBuf>) -> Result<LocalNode, ConfigError> {
        Ok(LocalNode { sources: Sources::open(file.as_deref())?, ..Self::default() })
    }

    /// Returns the settings of the node's data. Unless told otherwise, it reads them as the package's
    /// service does.
    pub fn directory(
        file: Option<&Path>,
        data: Option<&str>,
    ) -> Result<NodeDirectory, ConfigError> {
        let file = file.map(Path::to_owned).or_else(|| path_in(CONFIG_VARIABLE));
        let file = file.or_else(|| package_settings().filter(|_| data.is_none()));
        let sources = Sources::open(file.as_deref())?;
        let options = sources.service.get(OPTIONS).or(sources.document.variables.get(OPTIONS));
        if data.is_none() && options.is_some_and(|(value, _)| value.contains("--data")) {
            let text = "OPTIONS contains --data, so pass --data to this command as well";
            return Err(ConfigError::new(file.unwrap_or_default().display(), text));
        }
        let flags = Vec::from_iter(data.map(|data| ("data", data.to_owned())));
        let environment = |name: &str| sources.variable(name);
        let mut reading = Reading::new(&sources.file, &sources.document);
        let keys = [
            "node.data",
            "node.standalone",
            "node.witness",
            "node.name",
            "node.memory",
            "cluster.id",
        ];
        reading.take_all(|name| keys.contains(&name), &sources.document, &environment, &flags)?;
        reading.take_members(&sources.document, &environment)?;
        let (kind, pinned) = (reading.config.kind(), reading.config.pinned());
        let Config { data, members, name, memory, .. } = reading.config;
        Ok(NodeDirectory { data, kind, members, pinned, name, memory })
    }

    fn read(&self, wanted: impl Fn(&str) -> bool) -> Result<Reading, ConfigError> {
        let Sources { file, document, .. } = &self.sources;
        let mut reading = Reading::new(file, document);
        reading.take_all(wanted, document, &|name| self.sources.variable(name), &[])?;
        Ok(reading)
    }

    /// Returns where this host reaches its node, and the other members.
    pub fn addresses(&self) -> Result<HostAddresses, ConfigError> {
        let keys = [
            "node.name",
            "node.data",
            "node.standalone",
            "client.listen",
            "tls.clients",
            "tls.peers",
        ];
        let mut reading = self.read(|name| keys.contains(&name))?;
        reading.take_members(&self.sources.document, &|name| self.sources.variable(name))?;
        if reading.config.name.is_empty() {
            reading.config.name = members::this_host::identify(&reading.config).unwrap_or_default();
        }
        // The node is reached at 127.0.0.1 either way, so a subcommand need not look up names.
        reading.complete_addresses(|_| false);
        let config = &reading.config;
        // A certificate that only clients see may name nothing but the member's host.
        let needs_name = config.tls.clients != Mode::Off && config.tls.peers == Mode::Off;
        let own = match (config.me(), Address::read(&config.client_listen)) {
            (Some(own), _) if needs_name => vec![own.client.clone()],
            // Containers often have no IPv6 loopback address.
            (_, Ok(listening)) if listening.host() == "[::]" => {
                let other = Address::of_this_machine(listening.port());
                vec![listening.on_this_host().to_string(), other.to_string()]
            }
            (_, Ok(listening)) => vec![listening.on_this_host().to_string()],
            _ => Vec::new(),
        };
        let is_other = |member: &&Member| own.is_empty() || member.name != config.name;
        let others = config.members.iter().filter(is_other).cloned().collect();
        Ok(HostAddresses { name: config.name.clone(), own, others })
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

    /// Returns `cluster.second_secret`.
    pub fn second_secret(&self) -> Result<secret::Secret, ConfigError> {
        let mut reading = self.read(|name| secret::SECOND.contains(&name))?;
        reading.complete_secrets()?;
        Ok(reading.config.second_secret)
    }

    /// Returns `log.format`.
    pub fn log_format(&self) -> Result<LogFormat, ConfigError> {
        Ok(self.read(|name| name == "log.format")?.config.log_format)
    }

    /// Returns the settings of TLS.
    pub fn tls(&self) -> Result<Tls, ConfigError> {
        Ok(self.read(|name| name.starts_with("tls."))?.config.tls)
    }
}
