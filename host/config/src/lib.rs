//! The configuration of a node, and the source of each value. Precedence: flag, environment
//! variable, file, default. Every mistake is an error that names file, line and key, and says what
//! was expected.

mod address;
pub mod create;
mod document;
mod environment;
pub mod file;
mod keys;
pub mod limits;
mod members;
mod password;
mod template;
#[cfg(test)]
mod tests;
pub mod tls;
mod unavailable;
mod values;

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

pub use console::logging::LogFormat;
pub use log::LevelFilter;
use messages::ClusterId;
use states::Micros;

pub use address::{Address, NoAddress};
pub use environment::{PASSWORD_VARIABLE, USER_VARIABLE, strangers, unquoted};
pub use keys::{KEYS, Key, OFF};
pub use password::Password;
pub use template::template;
pub use unavailable::Unavailable;

use create::SENTINEL_PORT_OFFSET;
use document::{Document, Value};

/// The configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The name of this node, which is one of the members.
    pub name: String,
    /// The node's data folder.
    pub data: PathBuf,
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The cluster's initial members, this node included.
    pub members: Vec<Member>,
    /// Whether the node takes part again if its data folder is empty.
    pub readmit: bool,
    /// Address at which the node accepts peers, `HOST:PORT`.
    pub peer_listen: String,
    /// Protocol between the nodes.
    pub transport: Transport,
    /// Address at which the node accepts clients, `HOST:PORT`.
    pub client_listen: String,
    /// The password that this node asks its clients for.
    pub password: Option<Password>,
    /// Whether clients of other hosts are refused while they would need no password.
    pub protected: bool,
    /// Maximum time until a request is answered.
    pub client_timeout: Duration,
    /// Maximum size of a request, in bytes.
    pub max_request: u64,
    /// Maximum number of connected clients.
    pub max_clients: u64,
    /// Maximum size of all requests that wait for an answer, in bytes.
    pub max_waiting: u64,
    /// Time after which a client that does not read its replies is disconnected.
    pub stall: Duration,
    /// First word of the errors while there is no leader.
    pub unavailable: Unavailable,
    /// Address at which clients of Redis Sentinel find the leader, `HOST:PORT`, or [`OFF`].
    pub sentinel: String,
    /// The name by which they ask for it.
    pub sentinel_name: String,
    /// Address of `/metrics`, `/livez` and `/readyz`, `HOST:PORT`, or [`OFF`].
    pub http_listen: String,
    /// Encryption.
    pub tls: tls::Tls,
    /// Interval of a leader's heartbeats.
    pub heartbeat: Duration,
    /// Election timeouts are drawn from `[election, 1.5 × election)`.
    pub election: Duration,
    /// Maximum size of the entries that a leader has appended and no majority has stored, in bytes.
    pub max_uncommitted: u64,
    /// Maximum size of the entries on their way to one follower, in bytes.
    pub max_in_flight: u64,
    /// Size of a file of the log, in bytes.
    pub segment: u64,
    /// Minimum growth of the log before a snapshot is taken, in bytes.
    pub snapshot: u64,
    /// Maximum rate at which a snapshot is sent, in bytes per second.
    pub snapshot_rate: u64,
    /// The log level.
    pub log_level: LevelFilter,
    /// The format of log lines.
    pub log_format: LogFormat,
}

/// An initial member of the cluster. Its id is not here but in every data folder, next to this
/// name. So the part of the file that describes the cluster is the same on all nodes, and can be
/// copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's name.
    pub name: String,
    /// The member's address for clients, `HOST:PORT`.
    pub client: String,
    /// The member's address for peers, `HOST:PORT`.
    pub peer: String,
}

/// Protocol between the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    /// ZeroMQ's protocol.
    #[cfg(feature = "zeromq")]
    #[default]
    ZeroMq,
    /// ZeroMQ's protocol, in the implementation of ZeroMQ's own library.
    #[cfg(feature = "libzmq")]
    LibZmq,
    /// Plain TCP.
    #[cfg_attr(not(feature = "zeromq"), default)]
    Tcp,
}

impl Transport {
    /// All transports with their names.
    pub const NAMES: &[(&str, Transport)] = &[
        #[cfg(feature = "zeromq")]
        ("zeromq", Transport::ZeroMq),
        #[cfg(feature = "libzmq")]
        ("libzmq", Transport::LibZmq),
        ("tcp", Transport::Tcp),
    ];
}

/// A configuration, and the source of each value.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The configuration in force.
    pub config: Config,
    /// All values as TOML, in the order of [`KEYS`].
    pub settings: Vec<Setting>,
    /// Line numbers of the members in the file, in the members' order.
    pub member_lines: Vec<usize>,
    /// Path of the file.
    pub file: String,
}

/// One value and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The key, such as `client.timeout`.
    pub key: &'static str,
    /// The value as TOML.
    pub value: String,
    /// The source of the value.
    pub origin: Origin,
}

/// The source of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// This flag, without its dashes.
    Flag(&'static str),
    /// This key's variable in the environment.
    Environment(&'static Key),
    /// This line of the file.
    File(usize),
    /// This node's entry among the members.
    Member,
    /// The default, as there is no other source.
    Default,
}

/// A mistake in the configuration, and its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    place: String,
    text: String,
}

impl Default for Config {
    /// All defaults; names, addresses and members are empty.
    fn default() -> Config {
        Config {
            name: String::new(),
            data: PathBuf::new(),
            cluster: ClusterId(0),
            members: Vec::new(),
            readmit: true,
            peer_listen: String::new(),
            transport: Transport::default(),
            client_listen: String::new(),
            password: None,
            protected: false,
            client_timeout: Duration::from_millis(2_500),
            max_request: 16 << 20,
            max_clients: 10_000,
            max_waiting: 64 << 20,
            stall: Duration::from_secs(30),
            unavailable: Unavailable::default(),
            sentinel: OFF.to_owned(),
            sentinel_name: "mymaster".to_owned(),
            http_listen: OFF.to_owned(),
            tls: tls::Tls::default(),
            heartbeat: Duration::from_millis(50),
            election: Duration::from_millis(300),
            max_uncommitted: 64 << 20,
            max_in_flight: 4 << 20,
            segment: 64 << 20,
            snapshot: 16 << 20,
            snapshot_rate: 12 << 20,
            log_level: LevelFilter::Info,
            log_format: LogFormat::Text,
        }
    }
}

impl Config {
    /// Returns this node's entry among the members.
    pub fn me(&self) -> Option<&Member> {
        self.members.iter().find(|member| member.name == self.name)
    }

    /// Returns the settings of the consensus rules (crate `states`).
    pub fn rules(&self) -> states::Config {
        let bytes = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        states::Config {
            heartbeat: Micros::from(self.heartbeat),
            election: Micros::from(self.election),
            window_bytes: bytes(self.max_in_flight),
            uncommitted_bytes: bytes(self.max_uncommitted),
            kept_bytes: bytes(self.snapshot / 4),
            pinned_bytes: bytes(4 * self.snapshot),
            ..states::Config::default()
        }
    }
}

/// Reads a file and this process's environment. `flags` are pairs of a flag's name without dashes,
/// which is a key's [`Key::short`], and its value.
pub fn load(file: &Path, flags: &[(&str, String)]) -> Result<Loaded, ConfigError> {
    let text = file::read(file).map_err(|why| ConfigError::new(file.display(), why))?;
    read(file, &text, environment::variable, flags)
}

/// Like [`load`], with the file's text and the environment given by the caller.
pub fn read(
    file: &Path,
    text: &str,
    environment: impl Fn(&str) -> Option<String>,
    flags: &[(&str, String)],
) -> Result<Loaded, ConfigError> {
    let document = document::parse(&file.display().to_string(), text)?;
    let mut reading = Reading {
        folder: file.parent().unwrap_or(Path::new("")).to_owned(),
        file: document.file.clone(),
        config: Config::default(),
        origins: Vec::new(),
    };
    for key in KEYS {
        reading.take(key, &document, &environment, flags)?;
    }
    members::read(&mut reading.config, &document)?;
    reading.listen_at_own_addresses();
    reading.check_required()?;
    reading.check_relations()?;
    Ok(reading.finish(&document))
}

/// Returns the address at which a node with this address for clients answers as a sentinel.
fn sentinel_beside(client_listen: &str) -> String {
    let beside = |address: Address| {
        Some(address.with_port(address.port().checked_add(SENTINEL_PORT_OFFSET)?).to_string())
    };
    Address::read(client_listen).ok().and_then(beside).unwrap_or_else(|| OFF.to_owned())
}

/// A configuration that is being read.
struct Reading {
    folder: PathBuf,
    file: String,
    config: Config,
    /// One for each of [`KEYS`].
    origins: Vec<Origin>,
}

impl Reading {
    /// Takes one key's value from the first source that has it.
    fn take(
        &mut self,
        key: &'static Key,
        document: &Document,
        environment: &impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
    ) -> Result<(), ConfigError> {
        let flag = flags.iter().find(|(name, _)| *name == key.short);
        let in_file = document.settings.iter().find(|found| found.name == key.name);
        let (value, origin) = if let Some((_, value)) = flag {
            (Value::Given(value.clone()), Origin::Flag(key.short))
        } else if let Some(value) = environment::value(key, environment) {
            (Value::Given(value), Origin::Environment(key))
        } else if let Some(found) = in_file {
            (found.value.clone(), Origin::File(found.line))
        } else {
            self.origins.push(Origin::Default);
            return Ok(());
        };
        self.origins.push(origin);
        (key.read)(&mut self.config, &value).map_err(|expected| {
            ConfigError::value(origin.place(&self.file), key.name, &value, &expected)
        })?;
        let path = match key.name {
            "node.data" => Some(&mut self.config.data),
            "tls.certificate" => self.config.tls.certificate.as_mut(),
            "tls.key" => self.config.tls.key.as_mut(),
            "tls.authority" => self.config.tls.authority.as_mut(),
            _ => None,
        };
        if let (Some(path), Origin::File(_)) = (path, origin) {
            *path = self.folder.join(&*path);
        }
        Ok(())
    }

    /// Makes the node listen at its own addresses among the members, unless others were given.
    fn listen_at_own_addresses(&mut self) {
        let Some(me) = self.config.me().cloned() else { return };
        for (position, key) in KEYS.iter().enumerate() {
            let unsaid = self.origins[position] == Origin::Default;
            match key.name {
                "client.listen" if unsaid => self.config.client_listen = me.client.clone(),
                "peer.listen" if unsaid => self.config.peer_listen = me.peer.clone(),
                "client.sentinel" if unsaid => {
                    self.config.sentinel = sentinel_beside(&self.config.client_listen);
                }
                _ => continue,
            }
            if unsaid {
                self.origins[position] = Origin::Member;
            }
        }
    }

    fn check_required(&self) -> Result<(), ConfigError> {
        for (key, origin) in KEYS.iter().zip(&self.origins) {
            if key.required && *origin == Origin::Default {
                let text = format!("{} is missing; it is {}", key.name, key.comment);
                return Err(ConfigError::new(&self.file, text));
            }
        }
        if self.config.members.is_empty() {
            let text = "[[cluster.members]] is missing: expected one for each node, with name, \
                        client and peer";
            return Err(ConfigError::new(&self.file, text));
        }
        Ok(())
    }

    fn check_relations(&self) -> Result<(), ConfigError> {
        let config = &self.config;
        if config.me().is_none() {
            let names: Vec<&str> = config.members.iter().map(|member| &*member.name).collect();
            let expected = format!("the name of a member: {}", names.join(", "));
            return Err(self.wrong("node.name", &expected));
        }
        if config.election < 2 * config.heartbeat {
            return Err(self.heartbeats_too_rare());
        }
        if address::are_same(&config.client_listen, &config.peer_listen) {
            return Err(self.wrong("peer.listen", "an address other than client.listen"));
        }
        let taken = [&config.client_listen, &config.peer_listen, &config.sentinel];
        if config.http_listen != OFF
            && taken.iter().any(|other| address::are_same(other, &config.http_listen))
        {
            return Err(self.wrong("http.listen", "an address that this node has no other use for"));
        }
        #[cfg(feature = "libzmq")]
        if config.transport == Transport::LibZmq && config.tls.peers != tls::Mode::Off {
            return Err(self.wrong("tls.peers", "\"off\", since libzmq has no TLS"));
        }
        config.tls.contradiction().map_or(Ok(()), |(key, expected)| Err(self.wrong(key, expected)))
    }

    /// Blames the key that was set, rather than one that has its default.
    fn heartbeats_too_rare(&self) -> ConfigError {
        let (heartbeat, _) = self.key("raft.heartbeat");
        let (election, origin) = self.key("raft.election");
        let shown = |key: &Key| format!("{}, which is {}", key.name, (key.show)(&self.config));
        if origin == Origin::Default {
            self.wrong(heartbeat.name, &format!("at most half of {}", shown(election)))
        } else {
            self.wrong(election.name, &format!("at least twice {}", shown(heartbeat)))
        }
    }

    fn wrong(&self, name: &str, expected: &str) -> ConfigError {
        let (key, origin) = self.key(name);
        let value = Value::Source((key.show)(&self.config));
        ConfigError::value(origin.place(&self.file), key.name, &value, expected)
    }

    fn key(&self, name: &str) -> (&'static Key, Origin) {
        let position = KEYS.iter().position(|key| key.name == name).expect("a known key");
        (&KEYS[position], self.origins[position])
    }

    fn finish(self, document: &Document) -> Loaded {
        let settings = KEYS
            .iter()
            .zip(self.origins)
            .map(|(key, origin)| Setting { key: key.name, value: (key.show)(&self.config), origin })
            .collect();
        let member_lines = document.members.iter().map(|member| member.line).collect();
        Loaded { config: self.config, settings, member_lines, file: self.file }
    }
}

impl Origin {
    /// Describes the source, for messages.
    pub fn place(&self, file: &str) -> String {
        match self {
            Origin::Flag(name) => format!("--{name}"),
            Origin::Environment(key) => format!("environment {}", key.variable()),
            Origin::File(line) => format!("{file}:{line}"),
            Origin::Member => format!("{file}: this node's member"),
            Origin::Default => "default".into(),
        }
    }
}

impl ConfigError {
    fn new(place: impl fmt::Display, text: impl Into<String>) -> ConfigError {
        ConfigError { place: place.to_string(), text: text.into() }
    }

    fn value(place: String, key: &str, value: &Value, expected: &str) -> ConfigError {
        let value = if key == password::KEY { String::new() } else { format!(" = {value}") };
        ConfigError::new(place, format!("{key}{value}: expected {expected}"))
    }

    /// The description of the mistake, without its place.
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.text)
    }
}

impl std::error::Error for ConfigError {}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = Transport::NAMES.iter().find(|(_, transport)| transport == self);
        f.write_str(named.map_or("", |(name, _)| name))
    }
}

impl FromStr for Transport {
    type Err = String;

    fn from_str(text: &str) -> Result<Transport, String> {
        values::named(text, Transport::NAMES).ok_or_else(|| {
            let names: Vec<&str> = Transport::NAMES.iter().map(|(name, _)| *name).collect();
            format!("'{text}': expected {}", names.join(" or "))
        })
    }
}
