//! The configuration of a node that an application embeds. The builder's setters take the place of
//! flags, so defaults, ranges and checks are those of `raft serve`.

use std::path::{Path, PathBuf};

use servers::os::log;
use servers::storage::identity::by_names;

use crate::document::{Document, Value};
use crate::members::{self, line, this_host};
use crate::resolution::Reading;
use crate::tls::Tls;
use crate::{
    Address, Config, ConfigError, KEYS, Member, Origin, Transport, environment, password,
    placeholders, values,
};

/// The beginnings of the keys that only `raft serve` uses. Files and variables may have them.
pub(crate) const OF_THE_PROGRAM: [&str; 10] = [
    "client.max_clients",
    "client.max_request",
    "client.mode",
    "client.protected",
    "client.sentinel",
    "client.stall",
    "client.unavailable",
    "log.",
    "storage.maxmemory",
    "storage.retention",
];

/// With less memory, the buffers would be smaller than their keys allow.
const LEAST_MEMORY: u64 = 16 << 20;

/// What the builder was told.
#[derive(Clone, Default)]
pub struct Sources {
    /// Of two values for one key, the later one counts.
    pub values: Vec<Given>,
    /// The data directory.
    pub data: Option<PathBuf>,
    /// This node's entry among the members.
    pub address: Option<String>,
    /// The members.
    pub members: Option<Vec<String>>,
    /// The members with which `Node::start` has created the cluster.
    pub first_members: Option<Vec<String>>,
    /// A configuration file.
    #[cfg(feature = "files")]
    pub file: Option<PathBuf>,
    /// The variables of this process count.
    pub reads_environment: bool,
}

/// The value that a setter has given to a key.
#[derive(Clone)]
pub struct Given {
    /// The method of the builder, for errors.
    pub setter: &'static str,
    /// The key, such as `client.timeout`.
    pub key: String,
    /// The value, as in a variable.
    pub value: String,
}

/// Checks the name of an application, which becomes part of a file name.
pub fn check_application(name: &str) -> Result<(), ConfigError> {
    // Without a dot, the file cannot look like one that storage removes.
    if values::name(&Value::Given(name.to_owned())).is_ok_and(|read| read == name)
        && !name.contains('.')
    {
        return Ok(());
    }
    let text =
        format!("the application's name {name:?}: expected 1 to 32 letters, digits, '-' or '_'");
    Err(ConfigError::new("Node::builder", text))
}

impl Sources {
    /// Returns the configuration, and logs warnings about the sources.
    pub fn read(&self) -> Result<Config, ConfigError> {
        let latest_first = || self.values.iter().rev();
        let flags = latest_first().map(Given::flag).collect::<Result<Vec<_>, _>>()?;
        self.read_with(&flags).map_err(|error| {
            let places = flags.iter().map(|(flag, _)| Origin::Flag(flag).place(""));
            match places.zip(latest_first()).find(|(place, _)| *place == error.place) {
                Some((_, given)) => wrong(given.setter, error.text),
                None => error,
            }
        })
    }

    fn read_with(&self, flags: &[(&str, String)]) -> Result<Config, ConfigError> {
        let (file, document) = self.document()?;
        document.warnings.iter().for_each(|warning| log::warn!("{warning}"));
        let variable = |name: &str| self.reads_environment.then(|| environment::variable(name))?;
        let mut reading = Reading::new(file, &document);
        reading.is_embedded = true;
        // These defaults depend on Cargo features, and on the package of the program.
        (reading.config.transport, reading.config.data) = (Transport::Tcp, PathBuf::new());
        reading.take_all(applies, &document, &variable, flags)?;
        #[cfg(feature = "files")]
        {
            use crate::protective_variables::{check_file, check_process};
            if self.reads_environment {
                check_process(&reading.config)?;
                crate::strangers(std::env::vars_os()).iter().for_each(|line| log::warn!("{line}"));
            }
            check_file(&document.file, &document.variables, &reading.config)?;
        }
        if let Some(data) = &self.data {
            reading.config.data.clone_from(data);
        }
        if reading.config.data.as_os_str().is_empty() {
            return Err(wrong("data", "the data directory is missing"));
        }
        if self.members.is_none() {
            reading.take_members(&document, &variable)?;
        }
        let is_alone = self.take_members(&mut reading.config)?;
        reading.complete(this_host::identify)?;
        if reading.config.password.is_some() {
            let expected = "no password, because an embedded node is protected by cluster.secret";
            let is_in_file = reading.config.password_file.is_some();
            let key = if is_in_file { password::FILE_KEY } else { password::KEY };
            return Err(reading.wrong(key, expected));
        }
        if (1..LEAST_MEMORY).contains(&reading.config.memory) {
            return Err(
                reading.wrong("node.memory", &format!("at least {} MiB", LEAST_MEMORY >> 20))
            );
        }
        reading.config.is_standalone |= is_alone;
        check_exposure(&reading.config)?;
        placeholders::rotation_warning(&reading.config).inspect(|line| log::warn!("{line}"));
        fix_paths(&mut reading.config)?;
        Ok(reading.config)
    }

    fn document(&self) -> Result<(&Path, Document), ConfigError> {
        #[cfg(feature = "files")]
        if let Some(file) = &self.file {
            return Ok((file, Document::open(Some(file))?));
        }
        Ok((Path::new(""), Document { file: "Node::builder".to_owned(), ..Document::default() }))
    }

    /// Completes the members, and names this node. Returns whether nobody has listed any.
    fn take_members(&self, config: &mut Config) -> Result<bool, ConfigError> {
        let own =
            self.address.as_ref().map(|address| self.parse("address", address)).transpose()?;
        let mut listed = std::mem::take(&mut config.members);
        config.forms_itself |= listed.is_empty();
        if let Some(members) = &self.members {
            listed = self.parse("members", &members.join(","))?;
        }
        if let Some(first) = &self.first_members {
            let parsed = self.parse("migrate_from", &first.join(","))?;
            if first.iter().any(|member| Address::read(member).is_err()) {
                return Err(wrong("migrate_from", "expected HOST:PORT for each member"));
            }
            config.cluster = by_names(first, &first[0]).cluster;
            if listed.is_empty() {
                listed = parsed;
            }
        }
        let is_alone = listed.is_empty();
        if is_alone {
            listed =
                own.clone().ok_or_else(|| wrong("address", "this node's address is missing"))?;
        }
        for member in listed {
            members::add(config, self.migrated(member), "Builder::members")?;
        }
        if let Some(own) = own {
            config.name = name_among(&config.members, &own)?;
        }
        Ok(is_alone)
    }

    fn parse(&self, setter: &str, text: &str) -> Result<Vec<Member>, ConfigError> {
        line::parse_with(text, |address| self.first_member(address))
            .map_err(|why| wrong(setter, why))
    }

    /// Corrects a member of a file or a variable, if it is one of `Node::start`.
    fn migrated(&self, member: Member) -> Member {
        Address::read(&member.client).ok().and_then(|it| self.first_member(&it)).unwrap_or(member)
    }

    /// A member of `Node::start` is named by its address, at which its peers still reach it. So its
    /// two ports are swapped.
    fn first_member(&self, address: &Address) -> Option<Member> {
        let is_it = |name: &&String| Address::read(name).is_ok_and(|it| it.is_same(address));
        let name = self.first_members.iter().flatten().find(is_it)?.clone();
        let client = address.with_port(members::peer_port(address.port())).to_string();
        Some(Member { name, client, peer: address.to_string() })
    }
}

impl Given {
    fn flag(&self) -> Result<(&'static str, String), ConfigError> {
        let why = match KEYS.iter().find(|key| key.name == self.key) {
            None => "there is no such key",
            Some(key) if !applies(key.name) => "this key is supported only by `raft serve`",
            // An unset variable of the application must not turn protection off.
            Some(_) if crate::unquoted(&self.value).is_none() => "the value is empty",
            Some(key) => return Ok((key.short, self.value.clone())),
        };
        Err(wrong(self.setter, format!("{}: {why}", self.key)))
    }
}

/// The administrative port has no password, so it needs the same protection as the peer port.
fn check_exposure(config: &Config) -> Result<(), ConfigError> {
    let address = if config.exposes(&config.client_listen, config.tls.client_certificates) {
        &config.client_listen
    } else if config.exposes_peer_port() {
        &config.peer_listen
    } else {
        return Ok(());
    };
    let text = format!(
        "other hosts could read and change all data at {address}. Require a secret or \
         certificates (feature `tls`), or call Builder::insecure on a trusted network"
    );
    Err(wrong("secret", text))
}

/// Makes the paths absolute that a node uses while it runs, since the application may change its
/// working directory.
fn fix_paths(config: &mut Config) -> Result<(), ConfigError> {
    let Config { tls, data, public_certificate, public_certificate_key, .. } = config;
    let Tls { certificate, key, authority, .. } = tls;
    let files = [certificate, key, authority, public_certificate, public_certificate_key];
    for path in files.into_iter().flatten().chain([data]) {
        *path = std::path::absolute(&*path)
            .map_err(|error| wrong("start", format!("cannot find {}: {error}", path.display())))?;
    }
    Ok(())
}

fn name_among(members: &[Member], own: &[Member]) -> Result<String, ConfigError> {
    let [own] = own else { return Err(wrong("address", "expected one address")) };
    let found = members.iter().find(|it| crate::address::are_same(&it.client, &own.client));
    let text = "this address is not among the members; a joining node must also list itself";
    Ok(found.ok_or_else(|| wrong("address", text))?.name.clone())
}

fn applies(key: &str) -> bool {
    !OF_THE_PROGRAM.iter().any(|beginning| key.starts_with(beginning))
}

fn wrong(setter: &str, text: impl Into<String>) -> ConfigError {
    ConfigError::new(format!("Builder::{setter}"), text)
}
