//! Creates the data directories of a new cluster. One process writes the identities of all nodes
//! offline, so that they cannot differ. Must never overwrite anything.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{io, slice};

use messages::{
    Boot, ClusterId, Level, LogIndex, LogPosition, MemberRoles, Membership, NodeId, SnapshotMeta,
    Term,
};
use rand::Rng;
use succession::{INDEX_GAP, Lineage, Plan, restored_index};

use crate::lifecycle::{restore_time, restored_roles};
use crate::machine::Chunks;
use crate::os::clock;
use crate::storage::format::snapshot;
use crate::storage::identity::by_names;
use crate::storage::{
    self, DirectoryDisk, Disk, Identity, OpenError, Options, Superblock, Wal, WalError,
    snapshot_files,
};

/// A node whose data directory is to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewNode {
    /// The name that people use for the node.
    pub name: String,
    /// The node's data directory; created if it does not exist.
    pub directory: PathBuf,
}

/// The state with which all nodes of a new cluster begin, taken from another cluster.
pub struct Origin<'a> {
    /// The snapshot's metadata. The new cluster gets its own members, and a later position.
    pub meta: SnapshotMeta,
    /// Returns the chunks of the state.
    pub chunks: &'a mut dyn FnMut() -> Box<dyn Chunks>,
}

/// Returns the metadata of another cluster's snapshot for a cluster with new members and roles.
/// Drops the fences, which concern only the old members.
fn meta_with_members(meta: &SnapshotMeta, members: Membership, roles: MemberRoles) -> SnapshotMeta {
    let (fences, roles) = (Default::default(), Arc::new(roles));
    SnapshotMeta { membership: members.into(), fences, roles, ..*meta }
}

/// Gap between the last term of a backup and the first term of the cluster restored from it.
/// Applications send terms to other systems as fencing tokens, so the new cluster must begin above
/// any term that the old one has reached since. This many elections take years.
const TERM_GAP: u64 = 1_000_000_000;

/// Creates a cluster at the newest level, with random ids and one directory for each node. Returns
/// the identities in the order of the nodes.
///
/// # Panics
/// If two nodes have the same name.
pub fn create_cluster(nodes: &[NewNode], options: &Options) -> Result<Vec<Identity>, OpenError> {
    create_cluster_from(None, nodes, options)
}

/// Creates a cluster like [`create_cluster`], but with this state and at its level.
///
/// # Panics
/// If two nodes have the same name.
pub fn create_cluster_from(
    mut origin: Option<Origin>,
    nodes: &[NewNode],
    options: &Options,
) -> Result<Vec<Identity>, OpenError> {
    let mut random = rand::rng();
    if let Some(Origin { meta, .. }) = &mut origin {
        let LogPosition { term, index: LogIndex(index) } = meta.position;
        let index = index.saturating_add(INDEX_GAP).saturating_add(random.next_u64() % INDEX_GAP);
        meta.position = LogPosition { term: restored_term(term), index: LogIndex(index) };
    }
    let cluster = ClusterId(random.next_u64());
    let ids: Vec<NodeId> = nodes.iter().map(|_| NodeId(random.next_u64())).collect();
    let names = nodes.iter().map(|new| new.name.clone());
    let members: BTreeMap<NodeId, String> = ids.iter().copied().zip(names).collect();
    let (mut identities, mut disks) = (Vec::new(), Vec::new());
    for (new, node) in nodes.iter().zip(&ids) {
        let identity = Identity { cluster, node: *node, members: members.clone(), joined: false };
        assert_eq!(identity.member(&new.name), Some(*node), "names differ");
        let mut disk = DirectoryDisk::create(&new.directory)?;
        match origin {
            None => create_at(Level::NEWEST, &mut disk, &identity, options, random.next_u64())?,
            Some(_) => disks.push(disk),
        }
        identities.push(identity);
    }
    if let (Some(Origin { meta, chunks }), Some(first)) = (origin, identities.first()) {
        let meta = meta_with_members(&meta, first.membership(), MemberRoles::default());
        write_initial_state(&mut disks, &identities, &meta, &mut *chunks(), options)?;
    }
    Ok(identities)
}

/// Initializes an empty directory for an initial member of a cluster that begins with another
/// cluster's state. All initial members compute the same starting position.
pub fn create_restored(
    disk: &mut impl Disk,
    identity: &Identity,
    meta: &SnapshotMeta,
    chunks: &mut dyn Chunks,
    lineage: Lineage,
) -> Result<(), OpenError> {
    let mandate = Some(lineage.mandate).filter(|it| it.epoch > 0).unwrap_or_default();
    let superseded = lineage.predecessors;
    let roles = MemberRoles { mandate, superseded, ..restored_roles(meta, identity) };
    create_with_state(disk, identity, (identity.membership(), roles), meta, chunks)
}

/// Like [`create_restored`], but for a copy of an application's state. Its fencing tokens must also
/// exceed those of earlier restores. If the clocks are behind the restored state, they only exceed
/// those of the source.
pub fn create_restored_application(
    disk: &mut impl Disk,
    identity: &Identity,
    meta: &SnapshotMeta,
    chunks: &mut dyn Chunks,
) -> Result<(), OpenError> {
    let Some(position) = restore_time::position(meta.position, identity) else {
        return create_restored(disk, identity, meta, chunks, Lineage::first(identity.cluster));
    };
    let roles = restored_roles(meta, identity);
    let meta = SnapshotMeta { position, ..meta_with_members(meta, identity.membership(), roles) };
    write_initial_state(
        slice::from_mut(disk),
        slice::from_ref(identity),
        &meta,
        chunks,
        &Options::default(),
    )
}

/// Like [`create_restored`], but for a node that carries the state of the cluster `from` into its
/// successor. `plan` is `None` for a takeover state written by version 0.4.0.
pub fn create_successor(
    disk: &mut impl Disk,
    identity: &Identity,
    meta: &SnapshotMeta,
    chunks: &mut dyn Chunks,
    (from, plan): (ClusterId, Option<&Plan>),
) -> Result<(), OpenError> {
    let first = match plan {
        Some(plan) => plan.first_members((&meta.membership, &meta.roles)),
        None => {
            let superseded = meta.roles.predecessors().into_iter().chain([from]).collect();
            (identity.membership(), MemberRoles { superseded, ..MemberRoles::default() })
        }
    };
    create_with_state(disk, identity, first, meta, chunks)
}

fn restored_roles(meta: &SnapshotMeta, identity: &Identity) -> MemberRoles {
    MemberRoles { sites: restored_roles::sites(meta, identity), ..MemberRoles::default() }
}

fn create_with_state(
    disk: &mut impl Disk,
    identity: &Identity,
    (members, mut roles): (Membership, MemberRoles),
    meta: &SnapshotMeta,
    chunks: &mut dyn Chunks,
) -> Result<(), OpenError> {
    // A copy has no mandate, and stops nobody.
    if roles.mandate.epoch > 0 {
        roles.inherit_from(&meta.roles);
    }
    let mut meta = meta_with_members(meta, members, roles);
    meta.position.term = restored_term(meta.position.term);
    meta.position.index = restored_index(meta.position.index, identity.cluster);
    write_initial_state(
        slice::from_mut(disk),
        slice::from_ref(identity),
        &meta,
        chunks,
        &Options::default(),
    )
}

/// Returns the first term of a cluster that is restored from a state whose last term is `last`.
pub fn restored_term(last: Term) -> Term {
    let gap = if restore_time::follows_clock(last) { restore_time::TERM_GAP } else { TERM_GAP };
    Term(last.0.saturating_add(gap))
}

/// Removes the snapshot of an interrupted [`create_restored`], which its position identifies. The
/// directory must still have its ticket, so that no node has run on it.
pub(super) fn remove_interrupted_restore(disk: &mut impl Disk) -> Result<(), OpenError> {
    let Some(cluster) = storage::cluster_of(disk) else { return Ok(()) };
    for position in snapshot::all(disk)? {
        let follows_gap =
            position.index.0 >= INDEX_GAP && position.index.0 % INDEX_GAP == cluster.0 % INDEX_GAP;
        if follows_gap || restore_time::is_first_of(cluster, position) {
            let name = snapshot::name(position);
            disk.remove(&name)
                .map_err(|error| WalError::new(disk.describe(&name), "remove", error))?;
        }
    }
    Ok(())
}

fn write_initial_state(
    disks: &mut [impl Disk],
    identities: &[Identity],
    meta: &SnapshotMeta,
    chunks: &mut dyn Chunks,
    options: &Options,
) -> Result<(), OpenError> {
    disks.iter_mut().try_for_each(clear_interrupted)?;
    snapshot_files::put(disks, identities[0].cluster, meta, chunks)?;
    for (disk, identity) in disks.iter_mut().zip(identities) {
        Wal::create_after_snapshot(meta.position, disk, identity.owner(), options, seed())?;
        Superblock::create(disk, identity, meta.level, Boot(0))?;
    }
    Ok(())
}

/// Creates the directory of a node that will join a cluster, with a random id. `members` are the
/// current members. The node votes only once its log makes it a voter.
///
/// # Panics
/// If a member has the same name.
pub fn create_joining(
    new: &NewNode,
    cluster: ClusterId,
    mut members: BTreeMap<NodeId, String>,
    options: &Options,
) -> Result<Identity, OpenError> {
    let mut random = rand::rng();
    let node = NodeId(random.next_u64());
    assert!(members.values().all(|name| *name != new.name), "names differ");
    members.insert(node, new.name.clone());
    let identity = Identity { cluster, node, members, joined: true };
    let mut disk = DirectoryDisk::create(&new.directory)?;
    create(&mut disk, &identity, options, random.next_u64())?;
    Ok(identity)
}

/// Initializes an empty directory for this node, at the first level; see [`create_at`].
pub fn create(
    disk: &mut impl Disk,
    identity: &Identity,
    options: &Options,
    seed: u64,
) -> Result<(), OpenError> {
    create_at(Level::FIRST, disk, identity, options, seed)
}

/// Initializes an empty directory for this node. Writes an empty log first and the superblock last,
/// so that a directory with an identity always has a log. `seed` must be random.
pub fn create_at(
    level: Level,
    disk: &mut impl Disk,
    identity: &Identity,
    options: &Options,
    seed: u64,
) -> Result<(), OpenError> {
    clear_interrupted(disk)?;
    Wal::create(disk, identity.owner(), options, seed)?;
    Superblock::create(disk, identity, level, Boot(0))
}

/// Returns the incarnation that corresponds to the current wall-clock time.
pub fn current_incarnation() -> Boot {
    Boot::at(clock::wall().0)
}

/// Removes a node's identity and log from its directory, and no other files. The identity goes
/// first, so that after an interruption the rest belongs to no node.
pub fn clear(disk: &mut impl Disk) -> io::Result<()> {
    let ours = disk.list()?.into_iter().filter(|name| storage::is_ours(name));
    let (identity, log): (Vec<String>, Vec<String>) =
        ours.partition(|name| storage::is_identity(name));
    for names in [identity, log] {
        for name in names {
            disk.remove(&name)?;
        }
        disk.sync_dir()?;
    }
    Ok(())
}

/// Removes the files of an interrupted creation. Fails if there are other files of a node.
pub(crate) fn clear_interrupted(disk: &mut impl Disk) -> Result<(), OpenError> {
    let list = disk.list();
    let names = list.map_err(|error| WalError::new(disk.describe(""), "list", error))?;
    for name in names.iter().filter(|name| storage::is_ours(name)) {
        let unused = storage::is_unused(disk, name);
        let removed = unused.and_then(|unused| match unused {
            true => disk.remove(name),
            false => Err(io::ErrorKind::AlreadyExists.into()),
        });
        removed.map_err(|error| OpenError::CannotCreate {
            file: disk.describe(name),
            error: Arc::new(error),
        })?;
    }
    Ok(())
}

/// Returns the identity of a node in a demo cluster: [`by_names`], with the client ports as names.
///
/// # Panics
/// If `own` is not among `ports`.
pub fn demo_identity(ports: &[u16], own: u16) -> Identity {
    let names: Vec<String> = ports.iter().map(u16::to_string).collect();
    by_names(&names, &own.to_string())
}

/// Returns a bootstrap ticket for a directory that is found empty now.
pub fn new_ticket() -> u64 {
    restore_time::ticket(clock::wall(), seed())
}

/// Returns a random seed for creating a directory.
pub fn seed() -> u64 {
    rand::rng().next_u64()
}

/// Checks that the directory belongs to this node. If it is empty, initializes it as for a node
/// that has never been a member. `seed` must be random.
///
/// # Errors
/// `Foreign` if the directory belongs to another node or cluster.
pub fn create_if_new(
    directory: &Path,
    identity: &Identity,
    options: &Options,
    seed: u64,
) -> Result<(), OpenError> {
    let mut disk = DirectoryDisk::create(directory)?;
    match Superblock::read(&disk) {
        Err(OpenError::Empty { .. }) => create(&mut disk, identity, options, seed),
        Err(other) => Err(other),
        Ok(superblock) => superblock.check(&disk, &identity.expected()),
    }
}
