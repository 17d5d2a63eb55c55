//! How every driver makes a server from an opened data directory.

use std::collections::BTreeMap;

use messages::{Boot, ClusterId, Item, LogPosition, Payload, SnapshotMeta};
use states::{Config, HardState, Log, Replica};

use crate::group::apply::disk_machine::{self, OnDisk};
use crate::group::apply::sessions::Sessions;
use crate::group::server::{Server, ServerSettings};
use crate::group::snapshots::{ReplicatedState, restore};
use crate::machine::StateMachine;
use crate::node::turn::Moment;
use crate::os::log::warn;
use crate::peers::addresses::{Addresses, ConfiguredAddresses};
use crate::peers::gate::Gate;
use crate::peers::registry::PeerRegistry;
use crate::storage::format::snapshot::{self, Reader};
use crate::storage::identity::has_hashed_ids;
use crate::storage::{
    Disk, Fetcher, Identity, OUTCOMES, OpenError, OpenedDirectory, Wal, WalError,
};

/// A node before its first turn.
pub struct LoadedServer<M, D: Disk> {
    /// The server of the node's group.
    pub server: Server<M>,
    /// The gate for frames of other nodes.
    pub gate: Gate,
    /// The node's incarnation, which identifies this run of the data directory.
    pub incarnation: Boot,
    /// The log on disk.
    pub wal: Wal<D>,
    /// The node's identity.
    pub identity: Identity,
}

/// A snapshot that was restored while the data directory was being opened.
pub(super) struct Preloaded {
    position: LogPosition,
    sessions: Sessions,
    /// The size of the snapshot's file, or the error that restoring it has caused.
    size: Result<u64, OpenError>,
}

impl Preloaded {
    /// Restores a snapshot that recovery has not chosen yet.
    pub fn restore<M: StateMachine>(
        disk: &impl Disk,
        (cluster, position): (ClusterId, LogPosition),
        mut replicated: ReplicatedState<M>,
    ) -> (M, Preloaded) {
        let size = Reader::open(disk, &snapshot::name(position), cluster)
            .and_then(|mut reader| restore(&mut reader, &mut replicated).map(|()| reader.size()));
        (replicated.0, Preloaded { position, sessions: replicated.1, size })
    }
}

/// Restores the snapshot, or opens the database. Returns the size of the snapshot's file.
fn load_machine<M: StateMachine, D: Disk>(
    replicated: &mut ReplicatedState<M>,
    wal: &mut Wal<D>,
    log: &Log,
    snapshot: Option<&SnapshotMeta>,
    preloaded: Option<Preloaded>,
) -> Result<u64, OpenError> {
    if let Some(disk) = OnDisk::of(&mut replicated.0) {
        return disk_machine::open(disk, &mut replicated.1, wal, log);
    }
    disk_machine::refuse_directory(wal.disk())?;
    let chosen = snapshot.map(|meta| meta.position);
    let size = match preloaded {
        Some(preloaded) if chosen == Some(preloaded.position) => {
            replicated.1 = preloaded.sessions;
            preloaded.size?
        }
        other => {
            if other.is_some() {
                replicated.0 = replicated.0.fresh();
            }
            let Some(position) = chosen else { return Ok(0) };
            let mut reader = wal.open_snapshot(position)?;
            restore(&mut reader, replicated)?;
            reader.size()
        }
    };
    replicated.0.hosting().on_installed();
    Ok(size)
}

/// Creates a server from the content of its directory, and from the addresses of the listed
/// members. The incarnation in `settings` is replaced by that of the directory. `seed` must be
/// random, and different at each start.
///
/// # Errors
/// If the state machine cannot restore the snapshot in the directory, or its database does not fit.
pub fn load_server<M: StateMachine, D: Disk>(
    opened: OpenedDirectory<D>,
    settings: ServerSettings,
    configured: BTreeMap<String, ConfiguredAddresses>,
    config: Config,
    seed: u64,
    machine: M,
    moment: Moment,
) -> Result<LoadedServer<M, D>, OpenError> {
    load_preloaded(opened, settings, configured, config, seed, (machine, None), moment)
}

/// Like [`load_server`], for a machine that may hold a snapshot already.
pub(super) fn load_preloaded<M: StateMachine, D: Disk>(
    opened: OpenedDirectory<D>,
    settings: ServerSettings,
    configured: BTreeMap<String, ConfiguredAddresses>,
    config: Config,
    seed: u64,
    (machine, preloaded): (M, Option<Preloaded>),
    (now, wall): Moment,
) -> Result<LoadedServer<M, D>, OpenError> {
    let OpenedDirectory {
        identity,
        first_level,
        incarnation,
        known_incarnations,
        is_replacement,
        outdated_up_to,
        is_wrong,
        is_disputed,
        kind,
        mut wal,
        recovered,
    } = opened;
    let config = Config { first_level, ..config };
    let mut replicated = (machine, Sessions::new(settings.sessions));
    let log = Log::recovered_with_evicted(
        recovered.snapshot.as_ref(),
        recovered.evicted,
        recovered.entries,
    );
    let (mut fetcher, mut size) = (Fetcher::default(), 0);
    if kind.holds_data() {
        let loaded =
            load_machine(&mut replicated, &mut wal, &log, recovered.snapshot.as_ref(), preloaded);
        // Check the version first: it explains why a state from a later version could not be read.
        let (own, needed) = (settings.program().version, replicated.1.version());
        if own < needed {
            return Err(WalError::outdated(own, needed).into());
        }
        size = loaded?;
        let resident = log.entries_within_bytes(log.last_evicted().index.next(), usize::MAX);
        fetcher.visit::<OpenError>(wal.disk(), log.evicted(), resident, |entry| {
            if let Payload::Batch(items) = &entry.payload {
                items
                    .iter()
                    .filter_map(Item::command)
                    .for_each(|each| replicated.0.hosting().on_recovered(each));
            }
            Ok(())
        })?;
    } else if let Some(disk) = OnDisk::of(&mut replicated.0) {
        disk.is_unused = true;
    }
    let is_unused = log.last() == LogPosition::ZERO && recovered.hard_state == HardState::default();
    let mut replica = Replica::from_persisted_state(
        identity.node,
        identity.membership(),
        config,
        seed,
        recovered.hard_state,
        recovered.snapshot,
        log,
    );
    let is_older = outdated_up_to >= Some(replica.directory_generation());
    if is_older {
        warn!(
            "the data directory is older than this node's state when it last ran: the node will not \
             vote until it has caught up with a leader"
        );
    }
    if is_older || (is_replacement && is_unused) || replica.is_recovering() {
        replica.init_as_recovering(!is_older && has_hashed_ids(&identity));
    }
    known_incarnations.committed().for_each(|position| replica.init_commit_index(position));
    if let Some(disk) = OnDisk::of(&mut replicated.0) {
        replica.init_commit_index(disk.position());
    }
    let is_original = !is_replacement && !has_hashed_ids(&identity);
    let initial_voters = is_original.then(|| identity.membership().voters);
    let addresses = Addresses::of(configured, &identity.members);
    let address = addresses.dialed_address(identity.node).unwrap_or_default().to_owned();
    let settings = ServerSettings {
        incarnation,
        known_incarnations,
        cluster: identity.cluster,
        is_wrong,
        is_disputed,
        kind,
        initial_voters,
        address,
        first_members: identity.members.keys().copied().collect(),
        ..settings
    };
    let has_outcomes = settings.is_application();
    let mut server = Server::new(settings, replica, replicated, size, now, wall);
    server.replay_sessions(|piece| fetcher.read(wal.disk(), piece))?;
    if has_outcomes {
        // Without the file, the node relies on the records of its peers.
        server.load_outcomes(&wal.disk().read(OUTCOMES).unwrap_or_default());
    }
    server.has_unreported_tail_truncation = recovered.truncated_tail.is_some();
    let mut gate = Gate::new(identity.cluster, identity.node);
    gate.directory = PeerRegistry::of(identity.members.clone());
    gate.directory.addresses = addresses;
    Ok(LoadedServer { server, gate, incarnation, wal, identity })
}
