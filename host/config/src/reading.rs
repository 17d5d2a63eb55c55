//! Takes each key's value from its first source, and checks how the values go together.

use std::path::{Path, PathBuf};

use crate::create::SENTINEL_PORT_OFFSET;
use crate::document::{Document, Value};
use crate::extended::Extended;
use crate::secret::Secret;
use crate::{Address, Config, ConfigError, KEYS, Key, Loaded, MEMBERS_VARIABLE, Member, OFF};
use crate::{Origin, Setting, Unavailable};
#[cfg(feature = "libzmq")]
use crate::{Transport, tls};
use crate::{address, environment, members, secret};

/// Returns the address at which a node with this address for clients answers as a sentinel.
pub(crate) fn sentinel_beside(client_listen: &str) -> String {
    let beside = |address: Address| {
        Some(address.with_port(address.port().checked_add(SENTINEL_PORT_OFFSET)?).to_string())
    };
    Address::read(client_listen).ok().and_then(beside).unwrap_or_else(|| OFF.to_owned())
}

/// A configuration that is being read.
pub(crate) struct Reading {
    folder: PathBuf,
    file: String,
    pub config: Extended,
    /// One for each of [`KEYS`].
    origins: Vec<Origin>,
}

impl Reading {
    /// `own` tells which of the members this host is, if the node has no name.
    pub fn of(
        file: &Path,
        document: &Document,
        environment: impl Fn(&str) -> Option<String>,
        flags: &[(&str, String)],
        own: fn(&[Member]) -> Option<String>,
    ) -> Result<Reading, ConfigError> {
        let mut reading = Reading {
            folder: file.parent().unwrap_or(Path::new("")).to_owned(),
            file: document.file.clone(),
            config: Config::default().into(),
            origins: Vec::new(),
        };
        for key in KEYS {
            reading.take(key, document, &environment, flags)?;
        }
        let listed = environment(MEMBERS_VARIABLE).and_then(|text| crate::unquoted(&text));
        members::read(&mut reading.config, document, listed)?;
        if reading.config.forms_itself {
            reading.complete_forming(own)?;
        }
        reading.listen_at_own_addresses();
        reading.check_required()?;
        reading.complete_secrets()?;
        reading.check_relations()?;
        Ok(reading)
    }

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
            "tls.public_certificate" => self.config.public_certificate.as_mut(),
            "tls.public_key" => self.config.public_key.as_mut(),
            "cluster.secret_file" => self.config.secret.file.as_mut(),
            "cluster.second_secret_file" => self.config.second_secret.file.as_mut(),
            _ => None,
        };
        if let (Some(path), Origin::File(_)) = (path, origin) {
            *path = self.folder.join(&*path);
        }
        Ok(())
    }

    /// Gives a node that forms its cluster its name, and the defaults that `raft init` would write.
    fn complete_forming(
        &mut self,
        own: fn(&[Member]) -> Option<String>,
    ) -> Result<(), ConfigError> {
        let missing = |text: &str| ConfigError::new(&self.file, text);
        if self.is_unsaid("node.name") {
            let names = Vec::from_iter(self.config.members.iter().map(|member| &*member.name));
            let text = format!(
                "node.name is missing, and neither the name nor an address of this host tells which \
                 member it is; set RAFT_NAME to one of {}",
                names.join(", ")
            );
            self.config.name = own(&self.config.members).ok_or_else(|| missing(&text))?;
        }
        if self.config.secret == Secret::default() {
            return Err(missing(
                "cluster.secret is missing; nodes that form their cluster themselves need one, the \
                 same on all, and `openssl rand -hex 32` draws it",
            ));
        }
        self.config.protected |= self.is_unsaid("client.protected");
        if self.is_unsaid("client.unavailable") {
            self.config.unavailable = Unavailable::Loading;
        }
        Ok(())
    }

    fn is_unsaid(&self, name: &str) -> bool {
        self.key(name).1 == Origin::Default
    }

    /// Makes the node listen at its own addresses among the members, unless others were given.
    fn listen_at_own_addresses(&mut self) {
        let Some(mut me) = self.config.me().cloned() else { return };
        if self.config.forms_itself {
            [me.client, me.peer] =
                [&me.client, &me.peer].map(|at| members::line::listening_for(at));
        }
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
            let is_found_out = self.config.forms_itself && key.name != "node.data";
            if key.required && *origin == Origin::Default && !is_found_out {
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

    fn complete_secrets(&mut self) -> Result<(), ConfigError> {
        let [first, second] =
            [secret::FIRST, secret::SECOND].map(|keys| keys.map(|name| self.key(name).1));
        let Extended { secret, second_secret, .. } = &mut self.config;
        secret.prefer_variable(first);
        second_secret.prefer_variable(second);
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
        #[cfg(feature = "libzmq")]
        for (keys, secret) in
            [(secret::FIRST, &config.secret), (secret::SECOND, &config.second_secret)]
        {
            if config.transport == Transport::LibZmq && secret.get().is_some() {
                let key = keys[usize::from(secret.file.is_some())];
                return Err(self.wrong(key, "\"\", since libzmq has no TLS; \"zeromq\" has"));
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

    fn wrong(&self, name: &str, expected: &str) -> ConfigError {
        let (key, origin) = self.key(name);
        let value = Value::Source((key.show)(&self.config));
        ConfigError::value(origin.place(&self.file), key.name, &value, expected)
    }

    fn key(&self, name: &str) -> (&'static Key, Origin) {
        let position = KEYS.iter().position(|key| key.name == name).expect("a known key");
        (&KEYS[position], self.origins[position])
    }

    pub fn finish(self, document: &Document) -> Loaded {
        let settings = KEYS
            .iter()
            .zip(self.origins)
            .map(|(key, origin)| Setting { key: key.name, value: (key.show)(&self.config), origin })
            .collect();
        let member_lines = document.members.iter().map(|member| member.line).collect();
        Loaded { config: self.config.config, settings, member_lines, file: self.file }
    }
}
