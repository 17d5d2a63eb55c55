//! The lifecycle's operations on a data directory, for real and simulated disks. Must never decide
//! anything.

use std::io;
use std::path::Path;

use messages::{Boot, ClusterId, LogIndex, NodeKind};
use states::Config;
use succession::{Lineage, Stage, TakeoverState};

use super::{
    Action, CreateParameters, Directory, ExitReason, InspectedNode, Lifecycle, LifecycleEvent,
    LifecycleSettings, Origin, REPLACEMENT_INTERVAL, StartParameters,
};
use crate::lifecycle::bootstrap::{self, Bootstrapper};
use crate::lifecycle::creation;
use crate::os::clock;
use crate::storage::application::{self, Application};
use crate::storage::format::snapshot;
use crate::storage::{
    self, DirectoryDisk, Disk, ExpectedOwner, Identity, OpenError, Options, Superblock, Wal,
    WalError,
};

/// Performs [`Action::Inspect`]. An empty directory that may bootstrap gets a ticket from `random`,
/// and one on which no node has run gets the configured role.
///
/// # Errors
/// If the disk fails, or the directory belongs to another node or a newer program.
pub fn inspect(
    disk: &mut impl Disk,
    settings: &LifecycleSettings,
    random: u64,
) -> Result<Directory, OpenError> {
    if let Some(succession) = &settings.takeover_state.succession
        && (succession.is_under_way() || storage::cluster_of(disk) == Some(succession.from))
    {
        let last = if succession.stage == Stage::Leaving { end_of_log(disk) } else { LogIndex(0) };
        return Ok(Directory::Succeeded(last));
    }
    if let Origin::Bootstrap(pinned) = settings.origin {
        if bootstrap::is_empty(disk)? {
            let names = settings.names().into_iter().map(str::to_owned).collect();
            let mut bootstrapper =
                Bootstrapper::open(disk, (&settings.name, names), pinned, random)?;
            bootstrapper.offer_kind(settings.kind);
            return Ok(Directory::Empty(Some(bootstrapper)));
        }
        bootstrap::remove_ticket(disk)?;
    }
    let mut superblock = match (Superblock::read(disk), &settings.origin) {
        (Ok(superblock), _) => superblock,
        (Err(OpenError::Empty { .. }), Origin::Hashed(_)) => return Ok(Directory::Empty(None)),
        (Err(OpenError::Empty { .. }), Origin::Created(_)) if is_unused(disk) => {
            return Ok(Directory::Empty(None));
        }
        (Err(error @ (OpenError::Empty { .. } | OpenError::Damaged(_))), _) => {
            let has_halted =
                storage::inspect(disk).is_ok_and(|found| found.hard_state.halted_by_split_brain);
            if has_halted || storage::is_disputed(disk)? {
                return Ok(Directory::Diverged(error));
            }
            return Ok(Directory::Damaged { cluster: storage::cluster_of(disk), error });
        }
        (Err(error), _) => return Err(error),
    };
    let cluster = settings.origin.pinned_cluster().unwrap_or(superblock.identity.cluster);
    superblock.check(disk, &ExpectedOwner { cluster, name: settings.name.clone() })?;
    let kind = superblock.has_started().then_some(superblock.kind);
    if kind.is_none() && superblock.kind != settings.kind.data_directory_kind() {
        superblock.assign(disk, settings.kind)?;
    }
    let Superblock { identity, first_level, incarnation, began, known_incarnations, .. } =
        superblock;
    let is_suspect = (known_incarnations.is_suspect() || storage::is_disputed(disk)?)
        && !storage::has_wrong_data(disk)?;
    let contradicts_list = if settings.is_standalone {
        has_other_voters(disk, &identity)?
    } else {
        matches!(settings.origin, Origin::Created(_))
            && !identity.joined
            && settings.names() != identity.members.values().map(String::as_str).collect()
            && !may_have_changed_members(disk)?
    };
    let is_replacement = began != Boot(0);
    let is_newly_restored = kind.is_none() && !snapshot::all(disk)?.is_empty();
    Ok(Directory::Intact(InspectedNode {
        lineage: lineage(disk, identity.cluster, &settings.takeover_state),
        identity,
        level: first_level.max(known_incarnations.level()),
        incarnation,
        kind,
        is_replacement,
        is_newly_restored,
        is_suspect,
        contradicts_list,
    }))
}

/// Returns the lineage of a directory of `cluster`, as far as its files can be read. A cluster gets
/// its mandate and its predecessors with its first snapshot, so any snapshot has them.
pub fn lineage(disk: &impl Disk, cluster: ClusterId, takeover_state: &TakeoverState) -> Lineage {
    let read = |position| snapshot::Reader::open(disk, &snapshot::name(position), cluster).ok();
    let reader = snapshot::all(disk).unwrap_or_default().into_iter().find_map(read);
    takeover_state.lineage(cluster, &reader.map(|it| it.meta().roles.clone()).unwrap_or_default())
}

/// Returns the index of the last log entry, or the maximum index if the log cannot be read, since
/// it may then hold any entry.
fn end_of_log(disk: &impl Disk) -> LogIndex {
    match storage::inspect(disk) {
        Ok(found) if !matches!(found.verdict, storage::LogVerdict::Damaged(_)) => {
            found.last().index
        }
        _ => LogIndex(u64::MAX),
    }
}

/// Returns whether a directory holds at most the files of an interrupted creation.
fn is_unused(disk: &impl Disk) -> bool {
    let is_unused = |name: &String| storage::is_unused(disk, name).unwrap_or(false);
    disk.list().is_ok_and(|names| names.iter().filter(|name| storage::is_ours(name)).all(is_unused))
}

fn has_other_voters(disk: &impl Disk, identity: &Identity) -> Result<bool, OpenError> {
    let found = storage::inspect(disk)?;
    let in_log = found.logged_members();
    Ok(
        match in_log
            .or(found.snapshot.as_ref().map(|meta| &*meta.membership))
            .filter(|it| it.version > 0)
        {
            Some(members) => members
                .voters
                .iter()
                .chain(&members.next_voters)
                .any(|voter| *voter != identity.node),
            None => identity.members.len() > 1,
        },
    )
}

fn may_have_changed_members(disk: &impl Disk) -> Result<bool, OpenError> {
    let found = storage::inspect(disk)?;
    Ok(matches!(found.verdict, storage::LogVerdict::Damaged(_))
        || found.snapshot.as_ref().is_some_and(|meta| meta.membership.version > 0)
        || found.logged_members().is_some())
}

/// Performs [`Action::Create`]. The superblock comes last, so a directory with an identity always
/// has a log. `seed` must be random.
///
/// # Errors
/// If the disk fails, or the directory holds files of a node.
pub fn create(
    disk: &mut impl Disk,
    CreateParameters { identity, level, replaces }: &CreateParameters,
    options: &Options,
    seed: u64,
) -> Result<(), OpenError> {
    creation::clear_interrupted(disk)?;
    Wal::create(disk, identity.owner(), options, seed)?;
    Superblock::create(disk, identity, *level, replaces.unwrap_or_default())
}

/// Runs the lifecycle of a node with [hashed ids](Origin::Hashed) until the node can start. Such a
/// node contacts no other hosts. Damage is returned to the caller, which owns the only state
/// machine.
///
/// # Errors
/// If the directory is damaged, in use, or belongs to another node or to a named application.
pub fn prepare_hashed(
    path: &Path,
    identity: &Identity,
    options: &Options,
) -> Result<StartParameters, OpenError> {
    let Config { heartbeat, election, .. } = Config::default();
    let mut lifecycle = Lifecycle::new(LifecycleSettings {
        name: identity.name().to_owned(),
        directory: path.display().to_string(),
        others: Vec::new(),
        origin: Origin::Hashed(identity.clone()),
        readmits: false,
        is_standalone: false,
        kind: NodeKind::Data,
        has_secret: false,
        has_peer_tls: false,
        takeover_state: TakeoverState::default(),
        replacement_interval: REPLACEMENT_INTERVAL,
        joins: false,
        capacity: u64::MAX,
        heartbeat,
        election,
    });
    if let Some(found @ Application::Named(_)) = application::at(path) {
        let why = io::Error::other(format!("it belongs to {found}. Nothing was changed"));
        return Err(WalError::new(path.display().to_string(), "use", why).into());
    }
    // Check read-only first: opening for writing would remove another owner's unfinished files.
    if let Ok(disk) = DirectoryDisk::open_read_only(path)
        && let Ok(superblock) = Superblock::read(&disk)
    {
        superblock.check(&disk, &identity.expected())?;
    }
    let mut disk = DirectoryDisk::create(path)?;
    loop {
        let found = inspect(&mut disk, lifecycle.settings(), creation::seed())?;
        for action in
            lifecycle.step((clock::now(), clock::wall()), LifecycleEvent::Directory(found))
        {
            match action {
                Action::Create(new) => create(&mut disk, &new, options, creation::seed())?,
                Action::Start(start) => return Ok(start),
                Action::Exit(ExitReason::Storage(error)) => return Err(error),
                Action::Exit(ExitReason::Refused(why)) => {
                    return Err(WalError::new(
                        path.display().to_string(),
                        "use",
                        io::Error::other(why),
                    )
                    .into());
                }
                Action::Inspect | Action::Publish(_) => {}
                other => unreachable!("{other:?} needs other hosts"),
            }
        }
    }
}
