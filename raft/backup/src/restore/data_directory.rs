//! Recognizes the data directory of a node, and describes the reasons not to trust it.

use std::collections::BTreeSet;
use std::path::Path;

use config::Member;
use messages::{ClusterId, Contact, Item, Payload};
use runtime::takeover::read_marks;
use servers::group::apply::sessions::Sessions;
use servers::group::snapshots::restore_with;
use servers::lifecycle::directory;
use servers::machine::StateMachine;
use servers::os::clock;
use servers::storage::{self, DirectoryDisk, Inspection, OpenError, Superblock};
use store::Store;
use store::snapshot_scan::SnapshotScan;
use store::users::Users;
use store::users::mirror::UserMirror;
use succession::{Claim, Lineage, RestoreFacts};

/// Returns whether a directory contains any of a node's files.
pub fn is_data_directory(path: &Path) -> bool {
    let files = path.read_dir().into_iter().flatten().flatten();
    files.filter_map(|file| file.file_name().into_string().ok()).any(|name| storage::is_ours(&name))
}

/// Returns the cluster of a stopped data node, and the users that the node would presume at its
/// start. It applies no entry and keeps no key, since either may be what ends that node.
pub fn users(path: &Path) -> Option<(ClusterId, Users)> {
    let disk = DirectoryDisk::open_read_only(path).ok()?;
    let (cluster, found) = (storage::cluster_of(&disk)?, storage::inspect(&disk).ok()?);
    let (mirror, mut scan) = (UserMirror::default(), SnapshotScan::default());
    let mut state = (Store::with_user_mirror(mirror.clone()), Sessions::default());
    // Damage must not prevent a restore, so whatever is readable counts.
    if let Some(meta) = &found.snapshot
        && let Ok(mut reader) = storage::snapshot(&disk, cluster, meta.position)
    {
        drop(restore_with(&mut reader, &mut state, |store, chunk| scan.restore(store, chunk)));
    }
    drop(found.visit::<OpenError>(&disk, |entry, _| {
        if let Payload::Batch(items) = &entry.payload {
            items
                .iter()
                .filter_map(Item::command)
                .for_each(|it| state.0.hosting().on_recovered(it));
        }
        Ok(())
    }));
    Some((cluster, Users::clone(&mirror.users())))
}

/// What the directory of a stopped node says about the cluster that a restore replaces.
pub struct OldData {
    /// The directory's lineage.
    pub lineage: Lineage,
    /// The other members that the restored cluster's list lacks, or has at another address.
    pub omitted: Vec<Contact>,
}

impl OldData {
    /// Reads a directory as far as its files allow, unless it has none. With an empty list of members,
    /// none counts as omitted.
    pub fn read(path: &Path, listed: &[Member]) -> Option<OldData> {
        let disk = DirectoryDisk::of_running_node(path);
        let state = read_marks(path).map(|it| it.0).unwrap_or_default();
        let lineage = directory::lineage(&disk, storage::cluster_of(&disk)?, &state);
        let identity = Superblock::read(&disk).ok().map(|superblock| superblock.identity);
        let first = identity.iter().flat_map(|identity| identity.members.clone());
        let first =
            Vec::from_iter(first.map(|(node, name)| Contact { node, name, ..Contact::default() }));
        let found = storage::inspect(&disk).ok();
        let logged = found.as_ref().and_then(|found| {
            found.logged_members().or(found.snapshot.as_ref().map(|meta| &*meta.membership))
        });
        let members = logged.filter(|it| it.version > 0).map_or(first.clone(), |members| {
            let contact = |node| members.contact(node).or(first.iter().find(|it| it.node == node));
            members.all().filter_map(contact).cloned().collect()
        });
        let is_listed = |member: &Contact| {
            let is_there = |it: &Member| member.client.is_empty() || it.client == member.client;
            identity.as_ref().is_some_and(|own| own.node == member.node)
                || listed.iter().any(|it| it.name == member.name && is_there(it))
        };
        let omitted = members.into_iter().filter(|it| !listed.is_empty() && !is_listed(it));
        Some(OldData { lineage, omitted: omitted.collect() })
    }

    /// Returns the claim of a host that restores over this data, if it has any. `superseded` is the
    /// cluster that `--supersede` is to stop.
    ///
    /// # Errors
    /// See [`Claim::of_restore`].
    pub fn claim(old: Option<&OldData>, superseded: Option<&Lineage>) -> Result<Claim, String> {
        let omitted = old.iter().flat_map(|old| &old.omitted).map(|it| it.name.clone());
        Claim::of_restore(RestoreFacts {
            directories: old.map(|old| std::slice::from_ref(&old.lineage)).unwrap_or_default(),
            omitted: &BTreeSet::from_iter(omitted),
            names_omitted: false,
            superseded,
            clock: clock::wall().0,
        })
    }
}

/// Returns the reason not to trust the data in a directory, if there is one.
pub fn reason_to_distrust(inspection: &Inspection) -> Option<&'static str> {
    if inspection.is_wrong {
        Some("wrong data: a majority of the nodes was confirmed to hold different data")
    } else if inspection.hard_state.halted_by_split_brain {
        Some(
            "diverged: it holds committed entries that its leader did not have, and may be their \
             only copy",
        )
    } else if inspection.is_suspect() {
        Some("suspect: its data differed from that of a majority, and may be wrong")
    } else if inspection.is_disputed {
        Some("disputed: its data differed from that of another node, and either may be wrong")
    } else {
        None
    }
}

/// Describes damage that only shortens point-in-time recovery.
pub fn lost_history(inspection: &Inspection) -> Option<String> {
    inspection.lost_history.as_ref().map(|why| format!("older history cannot be used: {why}"))
}
