//! The settings with which a server is created.

use std::collections::BTreeSet;

use messages::health::PortSettings;
use messages::{Boot, ClusterId, GroupId, NodeId, NodeKind};
use states::Micros;

use crate::group::apply::sessions::Limits;
use crate::group::integrity::local_state::Dispute;
use crate::group::outcomes::Program;
use crate::storage::KnownIncarnations;

/// The default of [`ServerSettings::witness_log`].
pub const WITNESS_LOG: u64 = 1 << 30;

/// Configuration of a server.
#[derive(Clone, Debug)]
pub struct ServerSettings {
    /// The cluster of the data directory.
    pub cluster: ClusterId,
    /// The Raft group that the server belongs to.
    pub group: GroupId,
    /// The node's incarnation, which identifies this run of the data directory.
    pub incarnation: Boot,
    /// The incarnations that the data directory has recorded.
    pub known_incarnations: KnownIncarnations,
    /// Maximum time from the arrival of a batch to its reply.
    pub client_timeout: Micros,
    /// Maximum time by which `client_timeout` is extended while a node is busy.
    pub max_busy: Micros,
    /// Maximum size of the batches that wait, in bytes. Further ones are refused as `Busy`.
    pub waiting_bytes: usize,
    /// Maximum number of operations that one call of `Server::apply` executes, approximately.
    pub apply_budget: usize,
    /// Growth of the log, in bytes, after which the next snapshot is taken. If the last snapshot is
    /// larger than this, its size counts instead.
    pub snapshot_bytes: u64,
    /// Size budget for the log after the newest snapshot, in bytes, or twice that snapshot's size
    /// if that is more. At twice the budget, writes are refused. Also limits the memory for long
    /// replies to other nodes.
    pub log_bytes: u64,
    /// Size of the log in memory above which applied entries are evicted, in bytes.
    pub resident_bytes: usize,
    /// If a received snapshot has at least this many bytes, the old state machine is dropped before
    /// the new one is restored.
    pub unloads_from: u64,
    /// Maximum rate at which a snapshot is sent, in bytes per second; 0 for none.
    pub snapshot_rate: u64,
    /// Size of one part of a snapshot, in bytes; at least one.
    pub snapshot_part: u64,
    /// Size above which the reply to another node's batch is sent in parts, and the size of a part,
    /// in bytes; at least one.
    pub reply_part: usize,
    /// Once a follower's unanswered forwarded requests reach this many bytes, it forwards no more
    /// long ones. They would overflow the connection, and be encoded again and again.
    pub forward_window_bytes: usize,
    /// Size of the smallest probe in a trial of the voters' links, in bytes.
    pub first_probe_bytes: u64,
    /// Interval at which all data is compared with the other nodes', and all files are scrubbed.
    /// Zero disables both.
    pub verify_every: Micros,
    /// The data directory says that a majority holds other data.
    pub is_wrong: bool,
    /// A lifecycle watches the running node, and may quarantine its files.
    pub may_be_quarantined: bool,
    /// The data directory says that its data is [disputed](crate::storage::DISPUTED_DATA).
    pub is_disputed: bool,
    /// The stage in which a dispute begins. [`Dispute::Found`] needs a lifecycle that can restart
    /// the node.
    pub first_dispute_stage: Dispute,
    /// The kind of the data directory. Whether a data node is a standby is in the log.
    pub kind: NodeKind,
    /// The node takes no part in its cluster, because of a forced takeover.
    pub is_detached: bool,
    /// A witness's budget, in bytes.
    pub witness_log: u64,
    /// How long after the witness's budget is used up a leader may abandon a data node.
    pub abandon_after: Option<Micros>,
    /// The initial members, if a leader may log them. `None` in a directory that has replaced
    /// another, and with hashed ids, where such an entry ends the migration from `Node::start`.
    pub initial_voters: Option<BTreeSet<NodeId>>,
    /// The configured address at which other nodes reach this one, `host:port`; may be empty.
    pub address: String,
    /// The members when the directory was created. The node contacts them until its log names
    /// members.
    pub first_members: Vec<NodeId>,
    /// Limits that decide when sessions end. They must be the same on all nodes, forever.
    pub sessions: Limits,
    /// How long this node must have supported the newest level before the cluster raises its level
    /// by itself. `None` holds the level back.
    pub auto_upgrade: Option<Micros>,
    /// The last archiver that has reported to this node cannot read entries of the newest level.
    pub has_outdated_archiver: bool,
    /// This node's leadership priority. Of the voters that keep up, the one with the highest leads.
    pub priority: u64,
    /// What the node tells the others of its port for clients of Redis Sentinel: see
    /// [`HealthReport::sentinel_address`](messages::health::HealthReport::sentinel_address).
    pub sentinel: Option<String>,
    /// What the node tells the others of the settings of its client port.
    pub port_settings: PortSettings,
    /// See
    /// [`HealthReport::application_version`](messages::health::HealthReport::application_version).
    pub version: u32,
    /// See [`Program::oldest_version`].
    pub oldest_version: u32,
    /// See [`Program::accepts_differences`].
    pub accepts_differences: bool,
}

impl ServerSettings {
    /// Returns whether the node belongs to an application, whose program may change between starts.
    pub fn is_application(&self) -> bool {
        self.version > 0
    }

    pub(crate) fn program(&self) -> Program {
        let ServerSettings { oldest_version, accepts_differences, .. } = *self;
        Program { version: self.version.max(1), oldest_version, accepts_differences }
    }
}

impl Default for ServerSettings {
    fn default() -> ServerSettings {
        ServerSettings {
            cluster: ClusterId(0),
            group: GroupId(0),
            incarnation: Boot(0),
            known_incarnations: KnownIncarnations::default(),
            client_timeout: Micros(2_500_000),
            max_busy: Micros(10_000_000),
            waiting_bytes: 64 << 20,
            apply_budget: 256,
            snapshot_bytes: 16 << 20,
            log_bytes: u64::MAX,
            resident_bytes: usize::MAX,
            unloads_from: u64::MAX,
            snapshot_rate: 0,
            snapshot_part: 256 << 10,
            reply_part: 256 << 10,
            forward_window_bytes: 4 << 20,
            first_probe_bytes: 16 << 10,
            verify_every: Micros(0),
            is_wrong: false,
            may_be_quarantined: false,
            is_disputed: false,
            first_dispute_stage: Dispute::Tolerated,
            kind: NodeKind::Data,
            is_detached: false,
            witness_log: WITNESS_LOG,
            abandon_after: None,
            initial_voters: None,
            address: String::new(),
            first_members: Vec::new(),
            sessions: Limits::default(),
            auto_upgrade: None,
            has_outdated_archiver: false,
            priority: 0,
            sentinel: None,
            port_settings: PortSettings::default(),
            version: 0,
            oldest_version: 1,
            accepts_differences: false,
        }
    }
}
