//! Health reports, which nodes exchange to detect diverged data and to show that they are alive.
//! The leader requests a digest (checksum) of the state at some log index, and the nodes compare
//! their results. Requires [`Level::TENTH`](crate::Level::TENTH).

use std::fmt;

use crate::outcomes::Fitness;
use crate::{LogIndex, NodeId};

/// How thoroughly a consistency check examines a node's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CheckDepth {
    /// Uses the cheap digest that the state machine maintains incrementally.
    Quick,
    /// Computes a digest over every byte of the state.
    Deep,
    /// Computes a digest over every byte of the state, and also scrubs the node's files: reads them
    /// back from disk to detect corruption.
    DeepAndScrubFiles,
}

/// The leader's request that every node compute a digest of its state at a given log index, so that
/// the nodes can compare their data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ConsistencyCheck {
    /// Distinguishes this check from other checks at the same log index.
    pub number: u64,
    /// The digest covers the state just after the entry with this index was applied.
    pub index: LogIndex,
    /// How thoroughly the nodes examine their data.
    pub depth: CheckDepth,
}

/// The digest (checksum) of its state that a node computed for a [`ConsistencyCheck`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StateDigest {
    /// The request that this digest answers.
    pub check: ConsistencyCheck,
    /// The checksum, which is equal on nodes that have the same state.
    pub value: u64,
}

/// The integrity of a node's data, as diagnosed by the node itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DataCondition {
    /// No damage or divergence has been detected.
    #[default]
    Healthy,
    /// The node's log on disk is corrupt, so it could not restart. Its state in memory is still
    /// correct.
    DamagedLog,
    /// The node's state differs from that of a majority.
    DivergedState,
}

/// Whether a node agrees that the cluster raises its level by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum UpgradeConsent {
    /// The node has nothing to say: its log is at a level that it does not serve, or already at the
    /// highest that it supports.
    #[default]
    Unknown,
    /// The node agrees once it has run for this many more microseconds. This is not a point in
    /// time, which would also be reached while the node is off.
    After(u64),
    /// The node's configuration turns automatic upgrades off.
    HeldBySetting,
    /// An archiver of an older version reports to the node.
    HeldByArchiver,
}

/// A password's hash, salted with the cluster's id. It is never shown, because guesses could be
/// tested against it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PasswordFingerprint(pub u64);

/// Whom a node's own settings admit at its client port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ClientAccess {
    /// The node serves no clients of the store, or does not say.
    #[default]
    Unknown,
    /// All clients.
    Everyone,
    /// The clients that connect over loopback.
    Loopback,
    /// The clients that have this password.
    Password(PasswordFingerprint),
}

/// The settings of a node's client port. They count only until the cluster has an access policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PortSettings {
    /// Whom they admit.
    pub access: ClientAccess,
    /// Whether clients must use TLS.
    pub requires_tls: bool,
}

/// Which of the clients that its cluster admits a node refuses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RefusedClients {
    /// None, or the node does not say.
    #[default]
    None,
    /// Some of them. This also occurs while a rolling restart changes the settings, so the other
    /// nodes must be free to restart.
    Some,
    /// Those that at least half of the data voters admit, while the cluster has no access policy.
    Most,
    /// All of them, since it cannot provide the protection that the cluster requires.
    All,
}

/// The gravest reason why a node that is otherwise healthy would make a poor leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Handicap {
    /// The node knows of none, or does not say.
    #[default]
    None,
    /// Its disk has lagged behind those of a majority, and has not proved since that it keeps up.
    SlowDisk,
    /// It has lately given up leadership, because the links between the others are much faster.
    SlowLinks,
    /// Its snapshots fail, or have long kept it from applying entries.
    HeldUp,
    /// It needs long to apply the entries that it has stored.
    Behind,
}

/// The health report that a node periodically sends to all other members. Each report replaces the
/// sender's previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct HealthReport {
    /// If the sender is the leader, its latest requests for a quick digest and for a deep digest.
    pub requested_checks: Vec<ConsistencyCheck>,
    /// The latest quick digest and the latest deep digest of the sender's state.
    pub digests: Vec<StateDigest>,
    /// Whether peers have verified the sender's data: since it last started or installed a
    /// snapshot, its deep digest has matched those of two confirmed nodes, or of all members. Only
    /// a confirmed node's digest counts towards discarding another node's data.
    pub is_data_verified_by_peers: bool,
    /// Whether the sender has found its own data to be damaged or diverged.
    pub data_condition: DataCondition,
    /// Whether the sender asks the leader for a deep check, because it missed the last one or has
    /// never had one.
    pub wants_deep_check: bool,
    /// Whether the sender is currently computing a deep digest or scrubbing its files.
    pub is_deep_check_running: bool,
    /// The address at which the sender serves Redis Sentinel clients: `host:port`, `off` if
    /// disabled, or empty for the default port, which is derived from its client address.
    pub sentinel_address: String,
    /// The other voters that the sender has recently heard from.
    /// A follower adds the learners that are to be promoted, and omits its leader if the requests
    /// that it forwards keep timing out.
    pub recently_heard_voters: Vec<NodeId>,
    /// The version of the application that embeds the sender; zero unless the node was started
    /// through the library's builder.
    pub application_version: u32,
    /// Whether the sender agrees that the cluster raises its level by itself.
    pub upgrade_consent: UpgradeConsent,
    /// Whether the sender is fit to serve clients and to lead.
    pub fitness: Fitness,
    /// The settings of the sender's client port.
    pub port_settings: PortSettings,
    /// Why the sender would rather not lead.
    pub handicap: Handicap,
    /// Which clients the sender refuses because of its settings.
    pub refused_clients: RefusedClients,
}

impl fmt::Debug for PasswordFingerprint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("<hidden>")
    }
}

impl ClientAccess {
    /// Returns the node's password, if it has one.
    pub fn password(self) -> Option<PasswordFingerprint> {
        if let ClientAccess::Password(password) = self { Some(password) } else { None }
    }
}

impl ConsistencyCheck {
    /// Returns whether the check computes a digest over every byte of the state.
    pub fn is_deep(self) -> bool {
        self.depth >= CheckDepth::Deep
    }
}
