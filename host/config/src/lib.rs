//! The configuration of a node, and the source of each value. Precedence: flag, environment
//! variable, file, default. Every mistake is an error that names file, line and key, and says what
//! was expected.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

mod address;
pub mod agreement;
mod config;
#[cfg(feature = "files")]
pub mod create;
mod document;
pub mod embedded;
#[cfg(feature = "files")]
mod env_file;
mod environment;
mod exposure;
pub mod file;
mod key;
mod keys;
pub mod limits;
#[cfg(feature = "files")]
mod loading;
#[cfg(feature = "files")]
pub mod local_node;
mod members;
#[cfg(feature = "files")]
mod misspelled_variables;
#[cfg(feature = "files")]
mod parsing;
mod password;
mod placeholders;
#[cfg(feature = "files")]
mod protective_variables;
#[cfg(feature = "files")]
pub mod redis_conf;
mod resolution;
pub mod secret;
mod standalone;
#[cfg(feature = "files")]
pub mod systemd;
#[cfg(feature = "files")]
mod template;
#[cfg(test)]
mod tests;
pub mod tls;
mod unavailable;
mod values;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

pub use console::log_format::LogFormat;
pub use log::LevelFilter;
use servers::net::socket::Encryption;
use servers::transport::{self, Network};

pub use address::{Address, NoAddress, PEER_PORT_OFFSET};
pub use config::{ClientMode, Config, POLICIES};
pub use environment::{MEMBERS_VARIABLE, PASSWORD_VARIABLE, USER_VARIABLE, unquoted};
pub use key::Key;
pub use keys::KEYS;
#[cfg(feature = "files")]
pub use loading::{check, load, read};
#[cfg(feature = "files")]
pub use misspelled_variables::strangers;
pub use password::Password;
#[cfg(feature = "files")]
pub use template::template;
pub use unavailable::Unavailable;
pub use values::OFF;

use document::Value;

/// An initial member of the cluster. Its id is not here but in every data directory, next to this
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

    /// Returns whether nodes can authenticate each other over it with `cluster.secret`.
    pub fn supports_secret(self) -> bool {
        match self {
            #[cfg(feature = "libzmq")]
            Transport::LibZmq => false,
            _ => true,
        }
    }

    /// Returns a network of this kind. `peers` has the members' addresses by their names.
    pub fn network(
        self,
        listen: String,
        peers: BTreeMap<String, String>,
        encryption: Option<Arc<dyn Encryption>>,
    ) -> Network {
        match self {
            #[cfg(feature = "zeromq")]
            Transport::ZeroMq => transport::zeromq::ZeroMq::network(listen, peers, encryption),
            #[cfg(feature = "libzmq")]
            Transport::LibZmq => transport::libzmq::network(listen, peers),
            Transport::Tcp => transport::tcp::Tcp::network(listen, peers, encryption),
        }
    }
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
    /// Warnings, such as about unknown variables.
    pub warnings: Vec<String>,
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
    is_temporary: bool,
}

impl Setting {
    /// Returns whether the value is a password or a secret, and so is not shown.
    pub fn is_hidden(&self) -> bool {
        self.value == document::quoted(password::HIDDEN)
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
        ConfigError { place: place.to_string(), text: text.into(), is_temporary: false }
    }

    fn value(place: String, key: &str, value: &Value, expected: &str) -> ConfigError {
        let is_hidden = [password::KEY, secret::FIRST[0], secret::SECOND[0]].contains(&key);
        let value = if is_hidden { String::new() } else { format!(" = {value}") };
        ConfigError::new(place, format!("{key}{value}: expected {expected}"))
    }

    /// The description of the mistake, without its place.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns whether the same settings may be valid once a name resolves.
    pub fn is_temporary(&self) -> bool {
        self.is_temporary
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
