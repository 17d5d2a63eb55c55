//! The whole configuration. [`Config`] is public and cannot get fields, so later keys are here.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::time::Duration;

use messages::{ClusterId, NodeKind};
use servers::group::server::WITNESS_LOG;
use servers::node::start::VERIFY_EVERY;

use crate::resolution::sentinel_beside;
use crate::secret::Secret;
use crate::{Address, Config, OFF};

/// The values of `storage.maxmemory_policy`; the first is the default.
pub const POLICIES: [&str; 8] = [
    "noeviction",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
];

/// What a node tells Redis clients that it is. It serves the same in each mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientMode {
    /// The leader is a master, and the others are its replicas.
    #[default]
    Plain,
    /// Every node is a master.
    Master,
    /// The nodes are a Redis Cluster with one shard.
    Cluster,
}

impl ClientMode {
    /// All values with their names, in the order of the variants.
    pub const NAMES: &[(&str, ClientMode)] = &[
        ("plain", ClientMode::Plain),
        ("master", ClientMode::Master),
        ("cluster", ClientMode::Cluster),
    ];
}

/// A [`Config`], with the keys that it has no fields for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extended {
    pub(crate) config: Config,
    /// The memory that the node may take, in bytes; 0 if it is to find that out.
    pub memory: u64,
    /// Of the voters that keep up, the one with the highest priority leads.
    pub priority: u64,
    /// A cluster that this node bootstraps reaches the newest level by itself. No key sets this.
    pub rises: bool,
    /// Maximum time for which a busy node is waited for.
    pub max_busy: Duration,
    /// The cluster's limit for data, in bytes; 0 if the memory of the voters decides.
    pub maxmemory: u64,
    /// What happens at that limit: one of [`POLICIES`].
    pub maxmemory_policy: &'static str,
    /// What nodes prove to each other.
    pub secret: Secret,
    /// What this node accepts, too.
    pub second_secret: Secret,
    /// The file with the certificate that applications get instead of the node's own.
    pub public_certificate: Option<PathBuf>,
    /// The file with its private key.
    pub(crate) public_certificate_key: Option<PathBuf>,
    /// The same under its older name.
    pub(crate) public_key: Option<PathBuf>,
    /// The file that holds the password.
    pub password_file: Option<PathBuf>,
    /// Interval at which all data is compared and all files are read again; zero for never.
    pub verify: Duration,
    /// How far back the log is retained for point-in-time recovery.
    pub retention: Duration,
    /// The disk space for that, in bytes.
    pub retention_size: u64,
    /// What the node tells Redis clients that it is.
    pub mode: ClientMode,
    /// The members were given in one line: the node fills an empty directory by itself, and needs
    /// no id of its cluster.
    pub forms_itself: bool,
    /// The node is its own list of members.
    pub is_standalone: bool,
    /// The value of `node.witness`. Others ask for the [`kind`](Extended::kind).
    pub(crate) witness: bool,
    /// The value of `node.standby`, which is checked against the former once all keys are read.
    pub(crate) standby: bool,
    /// A witness's budget, in bytes.
    pub witness_log: u64,
    /// The time after which a data node may be abandoned once that budget is used up.
    pub abandon_after: Option<Duration>,
}

impl From<Config> for Extended {
    fn from(config: Config) -> Extended {
        let (max_busy, maxmemory_policy) = (Duration::from_secs(10), POLICIES[0]);
        Extended {
            config,
            memory: 0,
            priority: 0,
            rises: false,
            max_busy,
            maxmemory: 0,
            maxmemory_policy,
            secret: Secret::default(),
            second_secret: Secret::default(),
            public_certificate: None,
            public_certificate_key: None,
            public_key: None,
            password_file: None,
            verify: VERIFY_EVERY,
            retention: Duration::from_secs(3_600),
            retention_size: 2 << 30,
            mode: ClientMode::default(),
            forms_itself: false,
            is_standalone: false,
            witness: false,
            standby: false,
            witness_log: WITNESS_LOG,
            abandon_after: None,
        }
    }
}

impl Extended {
    /// Returns the kind of node that the settings ask for.
    pub fn kind(&self) -> NodeKind {
        match (self.witness, self.standby) {
            (true, _) => NodeKind::Witness,
            (false, true) => NodeKind::Standby,
            (false, false) => NodeKind::Data,
        }
    }

    /// Overrules the configured kind, as a takeover does.
    pub fn set_kind(&mut self, kind: NodeKind) {
        (self.witness, self.standby) = (kind == NodeKind::Witness, kind == NodeKind::Standby);
    }

    /// Returns the id of the cluster, if it is stated.
    pub fn pinned(&self) -> Option<ClusterId> {
        Some(self.cluster).filter(|id| *id != ClusterId(0))
    }

    /// Returns whether nodes without a secret are kept out.
    pub fn needs_secret(&self) -> bool {
        self.secret.get().is_some() && !self.second_secret.says_none()
    }

    /// Returns where clients reach this node's sentinel, for the other nodes. That is empty for the
    /// usual place, which follows the address for clients through a port mapping or a move.
    pub fn sentinel_for_others(&self) -> String {
        let Ok(sentinel) = Address::read(&self.sentinel) else { return OFF.to_owned() };
        let is_on_host = |address: &str| {
            Address::read(address).is_ok_and(|it| it.with_port(sentinel.port()).is_same(&sentinel))
        };
        if sentinel.clone().callable().is_ok() && !is_on_host(&self.client_listen) {
            return sentinel.to_string();
        }
        let usual = Address::read(&sentinel_beside(&self.client_listen));
        if usual.is_ok_and(|usual| usual.port() == sentinel.port()) {
            return String::new();
        }
        let own = self.me().and_then(|own| Address::read(&own.client).ok());
        own.map_or_else(|| OFF.to_owned(), |own| own.with_port(sentinel.port()).to_string())
    }

    /// Returns the configuration for a node with `available` bytes of memory, unless it states
    /// them. Buffers that have their default size shrink to fit.
    #[must_use]
    pub fn fitted(mut self, available: u64) -> Extended {
        if self.memory == 0 {
            self.memory = available;
        }
        let (config, default) = (&mut self.config, Config::default());
        for (size, default, parts) in [
            (&mut config.max_waiting, default.max_waiting, 16),
            (&mut config.max_uncommitted, default.max_uncommitted, 16),
            (&mut config.snapshot, default.snapshot, 32),
        ] {
            if *size == default {
                *size = default.min(self.memory / parts);
            }
        }
        self
    }
}

impl Deref for Extended {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.config
    }
}

impl DerefMut for Extended {
    fn deref_mut(&mut self) -> &mut Config {
        &mut self.config
    }
}
