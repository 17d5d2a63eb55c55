//! The values in force on a node, and their defaults.

use std::path::PathBuf;
use std::time::Duration;

use messages::{ClusterId, Level, NodeKind};
use servers::group::server::WITNESS_LOG;
use servers::node::start::VERIFY_EVERY;
use states::Micros;

use crate::resolution::sentinel_beside;
use crate::secret::Secret;
use crate::{Address, LevelFilter, LogFormat, Member, OFF, Password, Transport, Unavailable, tls};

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

/// The configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The name of this node, which is one of the members.
    pub name: String,
    /// The node's data directory.
    pub data: PathBuf,
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The cluster's initial members, this node included.
    pub members: Vec<Member>,
    /// Whether the node takes part again if its data directory is empty.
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
    /// Maximum rate at which a snapshot is sent, in bytes per second; 0 for none.
    pub snapshot_rate: u64,
    /// The log level.
    pub log_level: LevelFilter,
    /// The format of log lines.
    pub log_format: LogFormat,
    /// The memory that the node may take, in bytes; 0 if it is to find that out.
    pub memory: u64,
    /// Of the voters that keep up, the one with the highest priority leads.
    pub priority: u64,
    /// How long this node must have run a new version before the cluster raises its level by itself.
    /// `None` holds the level back.
    pub auto_upgrade: Option<Duration>,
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
    /// Whether other hosts may reach the peer port without a secret or a certificate.
    pub insecure: bool,
    /// The file with the certificate that applications get instead of the node's own.
    pub public_certificate: Option<PathBuf>,
    /// The file with its private key.
    pub public_certificate_key: Option<PathBuf>,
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
    /// The value of `node.witness`. Others ask for the [`kind`](Config::kind).
    pub witness: bool,
    /// The value of `node.standby`, which is checked against the former once all keys are read.
    pub standby: bool,
    /// Whether the node is a standby, if a takeover has decided that.
    pub overruled_standby: Option<bool>,
    /// A witness's budget, in bytes.
    pub witness_log: u64,
    /// The time after which a data node may be abandoned once that budget is used up.
    pub abandon_after: Option<Duration>,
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
            protected: true,
            client_timeout: Duration::from_millis(2_500),
            max_request: 64 << 20,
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
            snapshot_rate: 0,
            log_level: LevelFilter::Info,
            log_format: LogFormat::Text,
            memory: 0,
            priority: 0,
            auto_upgrade: Some(Duration::from_secs(24 * 60 * 60)),
            max_busy: Duration::from_secs(10),
            maxmemory: 0,
            maxmemory_policy: POLICIES[0],
            secret: Secret::default(),
            second_secret: Secret::default(),
            insecure: false,
            public_certificate: None,
            public_certificate_key: None,
            password_file: None,
            verify: VERIFY_EVERY,
            retention: Duration::from_secs(3_600),
            retention_size: 2 << 30,
            mode: ClientMode::default(),
            forms_itself: false,
            is_standalone: false,
            witness: false,
            standby: false,
            overruled_standby: None,
            witness_log: WITNESS_LOG,
            abandon_after: None,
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
            min_level: Level::OLDEST_SERVED,
            ..states::Config::default()
        }
    }

    /// Returns the kind of node that the settings ask for.
    pub fn kind(&self) -> NodeKind {
        match (self.witness, self.overruled_standby.unwrap_or(self.standby)) {
            (true, _) => NodeKind::Witness,
            (false, true) => NodeKind::Standby,
            (false, false) => NodeKind::Data,
        }
    }

    /// Overrules the configured kind, as a takeover does.
    pub fn set_kind(&mut self, kind: NodeKind) {
        self.witness = kind == NodeKind::Witness;
        self.overruled_standby = Some(kind == NodeKind::Standby);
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
    pub fn fitted(mut self, available: u64) -> Config {
        if self.memory == 0 {
            self.memory = available;
        }
        let default = Config::default();
        for (size, default, parts) in [
            (&mut self.max_waiting, default.max_waiting, 16),
            (&mut self.max_uncommitted, default.max_uncommitted, 16),
            (&mut self.snapshot, default.snapshot, 32),
        ] {
            if *size == default {
                *size = default.min(self.memory / parts);
            }
        }
        self
    }
}
