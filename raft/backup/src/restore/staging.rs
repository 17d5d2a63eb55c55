//! Stages the state for a restore in the data directory of a stopped node. One rename commits it,
//! and the node does [the rest](super::pending). Must never change any of the node's own files.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, fchown, lchown};
use std::path::{Path, PathBuf};

use config::Member;
use config::local_node::NodeDirectory;
use console::exit::{self, Failure};
use console::text;
use console::units::rounded_size;
use messages::{NodeKind, SnapshotMeta};
use rustix::fs::fstatvfs;
use rustix::process::geteuid;
use servers::lifecycle::restored_roles;
use servers::storage::{self, DirectoryDisk, OpenError, Superblock};

use super::destination::{self, Staged};
use super::pending::PENDING;
use crate::formats::content::Content;
use crate::output::with_unchanged_note;
use crate::ownership;

/// The temporary name of the file while it is written. Opening a data directory removes files with
/// this suffix.
const TEMPORARY_FILE_NAME: &str = "restore.unfinished";

/// The stopped node on this host that is to be restored.
pub struct RestoreTarget {
    data: PathBuf,
    /// The kind of the node, by its directory or else by its settings.
    pub kind: NodeKind,
    /// The members listed in the node's settings, if any.
    pub members: Vec<Member>,
}

impl RestoreTarget {
    /// Opens the target. Fails at once if the node is running, before the source has been read.
    pub fn stopped(settings: NodeDirectory) -> Result<RestoreTarget, Failure> {
        let NodeDirectory { data, mut kind, members, .. } = settings;
        if data.is_dir() {
            let disk = DirectoryDisk::open_read_only(&data).map_err(refusal)?;
            if let Ok(superblock) = Superblock::read(&disk) {
                kind = if superblock.kind.holds_data() { kind } else { superblock.kind };
            }
        }
        ownership::require_directory(&data)?;
        Ok(RestoreTarget { data, kind, members })
    }

    /// Says who will vote once all listed hosts have restored this state.
    pub fn describe_voters(&self, meta: &SnapshotMeta) -> String {
        let listed = BTreeSet::from_iter(self.members.iter().map(|member| member.name.clone()));
        let with = |kind| {
            let names =
                listed.iter().filter(|it| restored_roles::kind_of(meta, it, &listed) == kind);
            text::plain(&Vec::from_iter(names.map(String::as_str)).join(", "))
        };
        let [voters, standbys, others] =
            [Some(NodeKind::Data), Some(NodeKind::Standby), None].map(with);
        let mut parts = Vec::new();
        if !voters.is_empty() {
            parts.push(format!("{voters} will vote, as in the source"));
        }
        if !standbys.is_empty() {
            parts.push(format!("{standbys} will be standbys"));
        }
        if !others.is_empty() || listed.is_empty() {
            let others = if listed.is_empty() { "all members" } else { &others };
            let own = match self.kind {
                NodeKind::Standby if voters.is_empty() => ", as this one does",
                _ if voters.is_empty() => "",
                _ => " while those voters do not",
            };
            parts.push(format!("{others} will vote, except hosts that set RAFT_STANDBY=true{own}"));
        }
        parts.join("; ")
    }

    /// Stages the content, replacing any that was staged earlier. A witness needs none, and gets an
    /// empty file. Returns the operator's next steps.
    pub fn stage(&self, content: Option<&mut Content>, staged: &Staged) -> Result<String, Failure> {
        let (data, owner) = (&self.data, self.owner());
        let archive = content.as_ref().and_then(|content| content.archive.clone());
        let lock = data.join(storage::LOCK);
        let is_missing = |path: &&Path| **path != *"" && !path.exists();
        let created = Vec::from_iter(lock.ancestors().take_while(is_missing));
        let _locked = DirectoryDisk::create(data).map_err(refusal)?;
        let (unfinished, pending) = (data.join(TEMPORARY_FILE_NAME), data.join(PENDING));
        let write = || {
            let file = storage::private_file().create_new(true).open(&unfinished)?;
            if let Some((user, group)) = owner {
                for path in created.into_iter().chain([&*lock]) {
                    lchown(path, Some(user), Some(group))?;
                }
                fchown(&file, Some(user), Some(group))?;
            }
            let size =
                content.map_or(Ok(0), |content| destination::write(content, &file, staged))?;
            file.sync_all()?;
            require_room(&file, size)?;
            fs::rename(&unfinished, &pending)
        };
        let failed = |error| {
            Failure::new(exit::STORAGE, format!("cannot write {}: {error}", pending.display()))
        };
        if let Err(error) = write() {
            let _ = fs::remove_file(&unfinished); // otherwise the next start removes it
            return Err(with_unchanged_note(failed(error)));
        }
        storage::sync_directory(data).map_err(failed)?;
        destination::expect_archiver(archive.as_deref(), data, owner);
        let next = match &self.members[..] {
            [_] => "start the node".to_owned(),
            [] => "run the same restore on every other node, and then start the nodes".to_owned(),
            all => format!(
                "run the same restore on each of {}, and then start the nodes",
                Vec::from_iter(all.iter().map(|member| &*member.name)).join(", ")
            ),
        };
        Ok(format!(
            "next, {next}\nwhen it starts, this node moves any old data to {}\nto cancel before \
             that, delete {}",
            data.join("aside-N").display(),
            pending.display()
        ))
    }

    /// If running as root, returns the user and group to own new files: those of the node's files,
    /// or else of the directory or its volume.
    fn owner(&self) -> Option<(u32, u32)> {
        let identity = std::path::absolute(self.data.join(storage::superblock::FILE)).ok()?;
        let nearest = identity.ancestors().find_map(|path| path.metadata().ok())?;
        geteuid().is_root().then(|| (nearest.uid(), nearest.gid()))
    }
}

/// Fails if the node could not turn the staged file into a snapshot.
fn require_room(file: &File, size: u64) -> io::Result<()> {
    let free = fstatvfs(file).map_or(u64::MAX, |it| it.f_bavail.saturating_mul(it.f_frsize));
    if free >= size {
        return Ok(());
    }
    let needed = rounded_size(2 * size);
    Err(io::Error::other(format!(
        "the volume needs {needed} of free space in addition to the old data"
    )))
}

fn refusal(error: OpenError) -> Failure {
    with_unchanged_note(match error {
        OpenError::Locked { folder: directory } => Failure::new(
            exit::CANNOT_CREATE,
            format!("{directory} is in use by a running node or another command; stop that first"),
        ),
        other => other.into(),
    })
}
