//! Takes each key's value from its first source, and checks how the values go together.

use std::cell::LazyCell;
use std::path::{Path, PathBuf};

use crate::address::SENTINEL_PORT_OFFSET;
use crate::document::{Document, Value};
use crate::members::this_host::Identify;
use crate::secret::Secret;
use crate::{
    Address, Config, ConfigError, KEYS, Key, MEMBERS_VARIABLE, Member, OFF, Origin, Password,
    Unavailable, address, environment, key, members, password, placeholders, secret, standalone,
};
#[cfg(feature = "files")]
use crate::{Loaded, Setting};
#[cfg(feature = "libzmq")]
use crate::{Transport, tls};

/// The data directory that the package's service sets, so its env file need not.
pub(crate) const PACKAGE_DATA: &str = "/var/lib/raft";
/// The port of an `http.listen` that names none.
const HTTP_PORT: u16 = 9001;

/// Returns the address at which a node with this address for clients answers as a sentinel.
pub(crate) fn sentinel_beside(client_listen: &str) -> String {
    let beside = |address: Address| {
        Some(address.with_port(address.port().checked_add(SENTINEL_PORT_OFFSET)?).to_string())
    };
    Address::read(client_listen).ok().and_then(beside).unwrap_or_else(|| OFF.to_owned())
}

/// A configuration that is being read.
pub(crate) struct Reading {
    directory: PathBuf,
    file: String,
    pub config: Config,
    /// An application embeds the node, and has its own rule for when it needs a secret.
    pub is_embedded: bool,
    /// One for each of [`KEYS`].
    origins: Vec<Origin>,
}

impl Reading {
    /// `own` tells which of the members this host is, if the node has no name. `check` sees the values
    /// as they were given, so that a misspelt variable is named rather than what is then missing.
    #[cfg(feature = "files")]
    pub fn of(
        file: &Path,
        document: &Document,
        environment: impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
        own: Identify,
        check: impl FnOnce(&Config) -> Result<(), ConfigError>,
    ) -> Result<Reading, ConfigError> {
        let mut reading = Reading::new(file, document);
        reading.take_all(|_| true, document, &environment, flags)?;
        check(&reading.config)?;
        reading.take_members(document, &environment)?;
        reading.complete(own)?;
        Ok(reading)
    }

    /// Derives what no source has stated, and checks how the values go together.
    pub fn complete(&mut self, own: Identify) -> Result<(), ConfigError> {
        self.complete_secrets()?;
        self.complete_password()?;
        if let Some((key, expected)) = placeholders::find(&self.config) {
            return Err(self.wrong(key, &expected));
        }
        if self.config.forms_itself {
            self.complete_forming(own)?;
        }
        self.complete_addresses(members::line::may_use_ipv6);
        self.check_required()?;
        self.check_relations()
    }

    /// Begins with the defaults.
    pub fn new(file: &Path, document: &Document) -> Reading {
        let (directory, data) = match document.is_env_file {
            true => (None, PACKAGE_DATA),
            false => (file.parent(), ""),
        };
        Reading {
            directory: directory.unwrap_or(Path::new("")).to_owned(),
            file: document.file.clone(),
            config: Config { data: data.into(), ..Config::default() },
            is_embedded: false,
            origins: vec![Origin::Default; KEYS.len()],
        }
    }

    /// Takes the values of the keys whose names are `wanted`.
    pub fn take_all(
        &mut self,
        wanted: impl Fn(&str) -> bool,
        document: &Document,
        environment: &impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
    ) -> Result<(), ConfigError> {
        for (position, key) in KEYS.iter().enumerate().filter(|(_, key)| wanted(key.name)) {
            self.origins[position] = self.take(key, document, environment, flags)?;
        }
        if wanted(key::RETIRED.name) {
            self.take(key::RETIRED, document, environment, flags)?;
        }
        Ok(())
    }

    pub fn take_members(
        &mut self,
        document: &Document,
        environment: &impl Fn(&str) -> Option<String>,
    ) -> Result<(), ConfigError> {
        let listed = environment(MEMBERS_VARIABLE).and_then(|text| crate::unquoted(&text));
        members::read(&mut self.config, document, listed)?;
        if !self.config.is_standalone {
            return Ok(());
        }
        if !self.config.members.is_empty() {
            let expected =
                format!("either this or cluster.members (${MEMBERS_VARIABLE}), not both");
            return Err(self.wrong("node.standalone", &expected));
        }
        standalone::apply_defaults(&mut self.config);
        Ok(())
    }

    /// Takes one key's value from the first source that has it.
    fn take(
        &mut self,
        key: &'static Key,
        document: &Document,
        environment: &impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
    ) -> Result<Origin, ConfigError> {
        let flag = flags.iter().find(|(name, _)| *name == key.short);
        let in_file = document.settings.iter().find(|found| found.name == key.name);
        let (value, origin) = if let Some((_, value)) = flag {
            (Value::Given(value.clone()), Origin::Flag(key.short))
        } else if let Some(value) = environment::value(key, environment) {
            (Value::Given(value), Origin::Environment(key))
        } else if let Some(found) = in_file {
            (found.value.clone(), Origin::File(found.line))
        } else {
            return Ok(Origin::Default);
        };
        (key.read)(&mut self.config, &value).map_err(|expected| {
            ConfigError::value(origin.place(&self.file), key.name, &value, &expected)
        })?;
        let path = match key.name {
            "node.data" => Some(&mut self.config.data),
            "tls.certificate" => self.config.tls.certificate.as_mut(),
            "tls.key" => self.config.tls.key.as_mut(),
            "tls.authority" => self.config.tls.authority.as_mut(),
            "tls.public_certificate" => self.config.public_certificate.as_mut(),
            "tls.public_certificate_key" => self.config.public_certificate_key.as_mut(),
            password::FILE_KEY => self.config.password_file.as_mut(),
            "cluster.secret_file" => self.config.secret.file.as_mut(),
            "cluster.second_secret_file" => self.config.second_secret.file.as_mut(),
            _ => None,
        };
        if let (Some(path), Origin::File(_)) = (path, origin) {
            *path = self.directory.join(&*path);
        }
        Ok(origin)
    }

    /// Gives a node that forms its cluster its name, and the defaults that `raft init` would write.
    fn complete_forming(&mut self, own: Identify) -> Result<(), ConfigError> {
        if self.config.name.is_empty() {
            self.config.name =
                own(&self.config).map_err(|why| why.error(&self.file, &self.config.members))?;
        }
        if self.config.secret == Secret::default()
            && !self.config.is_standalone
            && !self.is_embedded
        {
            return Err(ConfigError::new(
                &self.file,
                "cluster.secret is missing; all nodes need the same one to bootstrap a cluster; \
                 generate it with `openssl rand -hex 32`",
            ));
        }
        if self.is_unsaid("client.unavailable") {
            self.config.unavailable = Unavailable::Loading;
        }
        Ok(())
    }

    fn is_unsaid(&self, name: &str) -> bool {
        self.key(name).1 == Origin::Default
    }

    /// Makes the node listen at its own addresses among the members, as far as no others were given.
    pub fn complete_addresses(&mut self, may_use_ipv6: fn(&[Member]) -> bool) {
        let Some(Member { mut client, mut peer, .. }) = self.config.me().cloned() else { return };
        if self.config.is_standalone {
            [client, peer] = standalone::listen_addresses(&self.config);
        } else if self.config.forms_itself {
            let is_open = self.is_unsaid("client.listen") || self.is_unsaid("peer.listen");
            let needs_ipv6 = LazyCell::new(|| is_open && may_use_ipv6(&self.config.members));
            [client, peer] =
                [&client, &peer].map(|at| members::line::listening_for(at, || *needs_ipv6));
        }
        self.complete_address("client.listen", |config| &mut config.client_listen, client);
        self.complete_address("peer.listen", |config| &mut config.peer_listen, peer);
        let sentinel = sentinel_beside(match self.config.is_standalone {
            true => &self.config.members[0].client,
            false => &self.config.client_listen,
        });
        if !self.is_embedded {
            self.complete_address("client.sentinel", |config| &mut config.sentinel, sentinel);
        }
        add_port(&mut self.config.http_listen, HTTP_PORT);
    }

    fn complete_address(
        &mut self,
        name: &str,
        field: fn(&mut Config) -> &mut String,
        default: String,
    ) {
        let (address, origin) = (field(&mut self.config), &mut self.origins[position(name)]);
        if *origin == Origin::Default {
            (*address, *origin) = (default, Origin::Member);
        } else if let Ok(default) = Address::read(&default) {
            add_port(address, default.port());
        }
    }

    fn check_required(&self) -> Result<(), ConfigError> {
        if self.config.members.is_empty() {
            if matches!(self.key("node.standalone").1, Origin::Environment(_)) {
                let expected = "true, since cluster.members is missing";
                return Err(self.wrong("node.standalone", expected));
            }
            let text = format!(
                "cluster.members is missing; list all nodes in it or in ${MEMBERS_VARIABLE}, or \
                 set node.standalone = true for a single node"
            );
            return Err(ConfigError::new(&self.file, text));
        }
        for (key, origin) in KEYS.iter().zip(&self.origins) {
            let is_found_out = match key.name {
                "node.data" => !self.config.data.as_os_str().is_empty(),
                _ => self.config.forms_itself,
            };
            if key.required && *origin == Origin::Default && !is_found_out {
                let text = format!("{} is missing; it is {}", key.name, key.comment);
                return Err(ConfigError::new(&self.file, text));
            }
        }
        Ok(())
    }

    pub fn complete_password(&mut self) -> Result<(), ConfigError> {
        let origins = [password::KEY, password::FILE_KEY].map(|name| self.key(name).1);
        let Config { password, password_file, .. } = &mut self.config;
        prefer_variable(origins, password, password_file);
        let read = match (password, password_file) {
            (_, None) => return Ok(()),
            (None, Some(file)) => Password::from_file(file),
            (Some(_), Some(_)) => Err(format!("\"\", since {} is set", password::KEY)),
        };
        self.config.password =
            Some(read.map_err(|expected| self.wrong(password::FILE_KEY, &expected))?);
        Ok(())
    }

    pub fn complete_secrets(&mut self) -> Result<(), ConfigError> {
        let [first, second] =
            [secret::FIRST, secret::SECOND].map(|keys| keys.map(|name| self.key(name).1));
        let Config { secret, second_secret, .. } = &mut self.config;
        prefer_variable(first, &mut secret.value, &mut secret.file);
        prefer_variable(second, &mut second_secret.value, &mut second_secret.file);
        let completed = secret.complete(secret::FIRST).and(second_secret.complete(secret::SECOND));
        completed.map_err(|(key, expected)| self.wrong(key, &expected))
    }

    fn check_relations(&self) -> Result<(), ConfigError> {
        let config = &self.config;
        if config.me().is_none() {
            let names: Vec<&str> = config.members.iter().map(|member| &*member.name).collect();
            let expected = format!("the name of a member: {}", names.join(", "));
            return Err(self.wrong("node.name", &expected));
        }
        if config.standby && (config.witness || config.is_standalone) {
            return Err(self.wrong("node.standby", "false on a witness or a standalone node"));
        }
        if config.sentinel != OFF
            && let Err(expected) = Address::read(&config.sentinel)
        {
            return Err(self.wrong("client.sentinel", &expected));
        }
        if servers::lifecycle::settings_checks::are_heartbeats_too_rare(
            config.heartbeat,
            config.election,
        ) {
            return Err(self.heartbeats_too_rare());
        }
        if address::are_same(&config.client_listen, &config.peer_listen) {
            return Err(self.wrong("peer.listen", "an address other than client.listen"));
        }
        let taken = [&config.client_listen, &config.peer_listen, &config.sentinel];
        if config.http_listen != OFF
            && taken.iter().any(|other| address::are_same(other, &config.http_listen))
        {
            return Err(self.wrong("http.listen", "an address that this node does not already use"));
        }
        #[cfg(feature = "libzmq")]
        if config.transport == Transport::LibZmq && config.tls.peers != tls::Mode::Off {
            return Err(self.wrong("tls.peers", "\"off\", since libzmq does not support TLS"));
        }
        #[cfg(feature = "libzmq")]
        for (keys, secret) in
            [(secret::FIRST, &config.secret), (secret::SECOND, &config.second_secret)]
        {
            if config.transport == Transport::LibZmq && secret.get().is_some() {
                let key = keys[usize::from(secret.file.is_some())];
                return Err(
                    self.wrong(key, "\"\", since libzmq does not support TLS; \"zeromq\" does")
                );
            }
        }
        let contradiction = config.tls.contradiction().or(config.public_contradiction());
        contradiction.map_or(Ok(()), |(key, expected)| Err(self.wrong(key, expected)))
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

    pub fn wrong(&self, name: &str, expected: &str) -> ConfigError {
        let (key, origin) = self.key(name);
        let value = Value::Source((key.show)(&self.config));
        ConfigError::value(origin.place(&self.file), key.name, &value, expected)
    }

    fn key(&self, name: &str) -> (&'static Key, Origin) {
        let position = position(name);
        (&KEYS[position], self.origins[position])
    }

    #[cfg(feature = "files")]
    pub fn finish(self, document: &Document) -> Loaded {
        let settings = KEYS
            .iter()
            .zip(self.origins)
            .map(|(key, origin)| Setting { key: key.name, value: (key.show)(&self.config), origin })
            .collect();
        let member_lines = document.members.iter().map(|member| member.line).collect();
        let mut warnings = document.warnings.clone();
        warnings.extend(placeholders::rotation_warning(&self.config));
        Loaded { config: self.config, settings, member_lines, file: self.file, warnings }
    }
}

fn position(name: &str) -> usize {
    KEYS.iter().position(|key| key.name == name).expect("a known key")
}

/// Gives this port to an address that has none.
fn add_port(address: &mut String, port: u16) {
    if address != OFF
        && let Ok(complete) = Address::read_at(address, port)
    {
        *address = complete.to_string();
    }
}

/// Lets a variable overrule the configuration file, also where one has the text and the other names
/// a file. Takes the origins of the two keys.
fn prefer_variable(origins: [Origin; 2], text: &mut Option<Password>, file: &mut Option<PathBuf>) {
    match origins {
        [Origin::Environment(_), Origin::File(_)] => *file = None,
        [Origin::File(_), Origin::Environment(_)] => *text = None,
        _ => {}
    }
}
