//! Completes a [staged](super::staging) restore when a node starts. After a crash, the file names
//! show how far it got. Must never move the old data before the new data is verified, and never run
//! while the staged state still exists: after a quarantine, the node would start from it again.
//!
//! | files | step |
//! |---|---|
//! | `PENDING` | quarantine the old data, and rename the file |
//! | `UNDER_WAY` | bootstrap with all listed members, which must have the same state |
//! | that, and a superblock | remove the file |

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Context;
use config::{Config, Member};
use console::exit::{self, Failure};
use messages::{ClusterId, Level, MemberRoles, NodeKind};
use runtime::{Restore, takeover};
use servers::group::api::Trouble;
use servers::lifecycle::bootstrap::{self, Bootstrapper};
use servers::lifecycle::{CreateParameters, creation, directory, offline_replay};
use servers::storage::{self, DirectoryDisk, Disk, Identity, Options, Superblock, WalError};
use store::Store;
use succession::command::check_memory;
use succession::{Plan, TakeoverState};

use super::data_directory::OldData;
use super::destination::Staged;
use super::upload;
use crate::formats::content::{CheckedBackup, Content, KeyLocation};

/// The name of the staged backup while the directory may still hold data of the old cluster.
pub const PENDING: &str = "restore-pending";
/// The name of the staged backup once the old data has been quarantined.
const UNDER_WAY: &str = "restore-under-way";
/// The prefix of an empty file named `restored-OLD-as-NEW`, which maps a pinned cluster id OLD to
/// NEW.
const SUCCESSOR_PREFIX: &str = "restored-";

/// A restore that waits for the other members.
pub struct PendingRestore {
    /// The state; `None` at a witness.
    content: Option<Content>,
    file: File,
    path: String,
    pinned: Option<ClusterId>,
}

impl PendingRestore {
    /// Continues the restore in a node's directory, if there is one, and adjusts `config` to match.
    /// `capacity` is the amount of data that the node's memory allows.
    pub fn resume(config: &mut Config, capacity: u64) -> anyhow::Result<Option<PendingRestore>> {
        let data = &config.data;
        let found = match [PENDING, UNDER_WAY].into_iter().find(|name| data.join(name).exists()) {
            Some(name) => PendingRestore::open(config, name, capacity)?,
            None => None,
        };
        if found.is_some() {
            (config.cluster, config.forms_itself) = (ClusterId(0), true);
        } else if let Some(new) = successor(data, config.cluster) {
            config.cluster = new;
        }
        Ok(found)
    }

    fn open(config: &Config, name: &str, capacity: u64) -> anyhow::Result<Option<PendingRestore>> {
        let (data, kind, pinned) = (&config.data, config.kind(), config.pinned());
        let (mut disk, path) = (DirectoryDisk::open(data)?, data.join(name));
        let shown = path.display().to_string();
        let failed = || format!("cannot restore {shown}");
        let names = disk.list().with_context(failed)?;
        if name == UNDER_WAY && names.iter().any(|name| name == storage::superblock::FILE) {
            bootstrap::remove_ticket(&mut disk)?;
            remove_staged(data).with_context(failed)?;
            return Ok(None);
        }
        let file = File::options().read(true).write(true).open(&path).with_context(failed)?;
        let content = match kind {
            NodeKind::Witness => None,
            NodeKind::Data | NodeKind::Standby if file.metadata()?.len() == 0 => {
                let text = format!(
                    "{shown} was prepared for a witness: turn node.witness on, or empty the directory \
                     and run `raft restore` again"
                );
                return Err(Failure::new(exit::DATA, text).into());
            }
            NodeKind::Data | NodeKind::Standby => {
                log::info!("checking {shown}");
                Some(
                    CheckedBackup::read(file.try_clone()?, &shown, KeyLocation::InFile)?
                        .into_store_content(&shown)?,
                )
            }
        };
        // The command has checked this too, but could not know the limits of the node's service.
        check_memory("this node", capacity, content.as_ref().map_or(0, Content::needed_capacity))
            .map_err(|why| {
            let text = format!("{why}, or delete {shown} to cancel the restore");
            Failure::new(exit::CONFIGURATION, text)
        })?;
        let under_way = data.join(UNDER_WAY);
        if name == PENDING {
            let supersedes = content.as_ref().is_none_or(|it| Staged::of(it).supersedes);
            // The command has checked this too, but may not have known the node's list.
            let old = OldData::read(data, &config.members).filter(|_| !supersedes);
            OldData::claim(old.as_ref(), None).map_err(|why| {
                let text = format!("{why}. Run `raft restore` again, or delete {shown} to cancel");
                Failure::new(exit::CONFIGURATION, text)
            })?;
            if storage::is_half_quarantined(data) || names.iter().any(|name| storage::is_ours(name))
            {
                bootstrap::remove_ticket(&mut disk)?;
                let quarantined = storage::quarantine_locked(data)?;
                log::warn!(
                    "the data from before the restore is in {}; delete it when you no longer need it",
                    quarantined.display()
                );
            }
            let superseding = content.iter().filter(|_| supersedes);
            let old = superseding.flat_map(|content| &content.meta.membership.contacts);
            let mut old_hosts =
                takeover::read_marks(data).map(|it| it.0.old_hosts).unwrap_or_default();
            old_hosts.extend(old.map(|it| it.client.clone()).filter(|it| !it.is_empty()));
            let kept = TakeoverState { old_hosts, ..TakeoverState::default() };
            takeover::write_marks(data, kept)?;
            let renamed = fs::rename(&path, &under_way);
            renamed.and_then(|()| storage::sync_directory(data)).with_context(failed)?;
        }
        Ok(Some(PendingRestore { content, file, path: under_way.display().to_string(), pinned }))
    }

    /// Adds the state to the node's bootstrap offer. Returns the function that fills the directory
    /// once all members agree.
    pub fn offer(self, bootstrapper: &mut Bootstrapper, data: &Path) -> Restore {
        let (PendingRestore { mut content, file, path, pinned }, data) = (self, data.to_owned());
        let state = content.as_ref().map_or_else(|| "as a witness".to_owned(), describe);
        let advice = format!(
            "Every member needs the same `raft restore`. To join a running cluster instead, delete \
             {path} and restart this node"
        );
        let claim = content.as_ref().map(|it| Staged::of(it).claim).unwrap_or_default();
        bootstrapper.restore_only(state.clone(), claim, advice);
        content.iter().for_each(|content| bootstrapper.adopt_role(&content.meta));
        Box::new(move |disk, identity| {
            let failed = |error| WalError::new(path.clone(), "restore", error);
            note_successor(disk, pinned, identity.cluster).map_err(failed)?;
            match &mut content {
                Some(content) => {
                    // By now, the lifecycle has stored the latest claim of all members.
                    let stored = takeover::read_marks(&data);
                    let stored = stored.map_err(|it| failed(io::Error::other(it.to_string())))?;
                    let lineage = stored.0.lineage(identity.cluster, &MemberRoles::default());
                    detach_from_old_cluster(content, identity, false);
                    let (mut chunks, meta) = (content.chunks(), &content.meta);
                    creation::create_restored(disk, identity, meta, &mut *chunks, lineage)?;
                    admin::server::audit::restored(meta.position.index);
                }
                None => {
                    let new = CreateParameters {
                        identity: identity.clone(),
                        level: Level::NEWEST,
                        replaces: None,
                    };
                    directory::create(disk, &new, &Options::default(), creation::seed())?;
                }
            }
            remove_staged(&data).map_err(failed)?;
            // Truncate the file to free its space, since a `Content` never closes it.
            if file.metadata().is_ok_and(|it| it.nlink() == 0) {
                file.set_len(0).map_err(failed)?;
            }
            log::info!("restored {state}");
            Ok(())
        })
    }
}

/// Returns the data that an unfinished restore has already quarantined. A restore that takes the place
/// of that one replaces the same data, although the directory looks empty.
pub fn replaced_data(data: &Path, listed: &[Member]) -> Option<OldData> {
    let file = File::open(data.join(UNDER_WAY)).ok()?;
    let old = OldData::read(&takeover::newest_quarantine(data)?, listed)?;
    let backup = CheckedBackup::read(file, UNDER_WAY, KeyLocation::InFile).ok()?;
    let staged = Staged::of(&backup.into_store_content(UNDER_WAY).ok()?);
    staged.claim.predecessors.contains(&old.lineage.cluster).then_some(old)
}

/// Returns a text that is equal only for members which restore the same state in the same way.
fn describe(content: &Content) -> String {
    let flag = if Staged::of(content).supersedes { " with --supersede" } else { "" };
    format!("{}{flag}", content.describe_fully())
}

/// Invalidates the old cluster's change feed cursors. Also ends its link to another server, unless
/// the new cluster continues its log, in which case that server may still be accepting the writes.
fn detach_from_old_cluster(content: &mut Content, identity: &Identity, continues_log: bool) {
    // A substitute for the current time that is equal on all members, and different for each
    // restore.
    let moment = content.meta.wall / 1000 + identity.cluster.0 % (1 << 24);
    content.replicated.0.restart_feed(moment);
    if !continues_log {
        content.replicated.0.end_link_if_complete();
    }
}

/// Reads the state with which a node enters a successor cluster: the plan's upload, or else the
/// directory of a standby.
pub fn inherit(source: &Path, plan: Option<Plan>) -> Result<Restore, Failure> {
    let mut content = if plan.as_ref().is_some_and(|plan| plan.upload.is_some()) {
        upload::read(source)?
    } else {
        let disk = DirectoryDisk::open_read_only(source)?;
        let cluster = Superblock::read(&disk)?.identity.cluster;
        let found = offline_replay::read(&disk, cluster, Store::new(), None)?;
        Content::unchecked(cluster, found.meta, found.state)
    };
    Ok(Box::new(move |disk, identity| {
        detach_from_old_cluster(
            &mut content,
            identity,
            plan.as_ref().is_none_or(Plan::continues_log),
        );
        let cluster = content.cluster;
        let (mut chunks, origin) = (content.chunks(), (cluster, plan.as_ref()));
        creation::create_successor(disk, identity, &content.meta, &mut *chunks, origin)
    }))
}

/// Ends the restore of a node that has joined the restored cluster, as a standby does.
pub fn finish_at_standby(
    data: &Path,
    old: Option<ClusterId>,
    new: ClusterId,
) -> Result<(), Failure> {
    if !data.join(UNDER_WAY).exists() {
        return Ok(());
    }
    let noted = note_successor(&mut DirectoryDisk::open(data)?, old, new);
    let failed = |error| format!("cannot finish the restore in {}: {error}", data.display());
    noted.and_then(|()| remove_staged(data)).map_err(|it| Failure::new(exit::STORAGE, failed(it)))
}

fn remove_staged(data: &Path) -> io::Result<()> {
    fs::remove_file(data.join(UNDER_WAY)).and_then(|()| storage::sync_directory(data))
}

fn successor_prefix(old: ClusterId) -> String {
    format!("{SUCCESSOR_PREFIX}{:016x}-as-", old.0)
}

fn successor(data: &Path, old: ClusterId) -> Option<ClusterId> {
    let prefix = successor_prefix(old);
    data.read_dir().ok()?.flatten().find_map(|file| {
        admin::protocol::report::id(file.file_name().to_str()?.strip_prefix(&prefix)?)
            .map(ClusterId)
    })
}

fn note_successor(
    disk: &mut DirectoryDisk,
    old: Option<ClusterId>,
    new: ClusterId,
) -> io::Result<()> {
    let Some(prefix) = old.map(successor_prefix) else { return Ok(()) };
    for name in disk.list()?.iter().filter(|name| name.starts_with(&prefix)) {
        disk.remove(name)?;
    }
    disk.create(&format!("{prefix}{:016x}", new.0), 0)?;
    disk.sync_dir()
}

/// Returns the warning for a node that runs in a different cluster than its `cluster.id` names.
pub fn stale_pin(pinned: Option<ClusterId>, cluster: ClusterId) -> Option<Trouble> {
    pinned.filter(|pinned| *pinned != cluster)?;
    let text = format!(
        "cluster.id names the cluster from before the restore or takeover. Set it to {:016x} and restart this \
         node, or it cannot rejoin after losing its disk",
        cluster.0
    );
    Some(Trouble { kind: "stale-cluster-id", about: None, lasts: 0, text })
}
