//! Recognizes the data directory of a node, and describes the reasons not to trust it.

use std::collections::BTreeSet;
use std::path::Path;

use messages::{ClusterId, Item, Membership, Payload, Supersession};
use runtime::takeover::read_marks;
use servers::group::apply::sessions::Sessions;
use servers::group::snapshots::restore_with;
use servers::lifecycle::directory;
use servers::machine::StateMachine;
use servers::storage::{self, DirectoryDisk, Inspection, OpenError};
use store::Store;
use store::snapshot_scan::SnapshotScan;
use store::users::Users;
use store::users::mirror::UserMirror;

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

/// Returns the superseded clusters that a restore inherits from the directory which it replaces.
pub fn supersessions(path: &Path) -> BTreeSet<Supersession> {
    let Ok(disk) = DirectoryDisk::open_read_only(path) else { return BTreeSet::new() };
    directory::supersessions(&disk, &read_marks(path).map(|it| it.0).unwrap_or_default())
}

/// Returns the client addresses that a stopped node has recorded, as far as its files can be read:
/// those of its members, and those from a takeover or a restore.
pub fn addresses(path: &Path) -> BTreeSet<String> {
    let state = read_marks(path).map(|it| it.0).unwrap_or_default();
    let mut all = state.old_hosts;
    all.extend(state.succession.into_iter().flat_map(|it| it.hosts));
    if let Ok(disk) = DirectoryDisk::open_read_only(path)
        && let Ok(found) = storage::inspect(&disk)
    {
        let of = |members: &Membership| {
            Vec::from_iter(members.contacts.iter().map(|member| member.client.clone()))
        };
        let mut newest = found.snapshot.as_ref().map(|meta| of(&meta.membership));
        drop(found.visit::<OpenError>(&disk, |entry, _| {
            if let Payload::Members(members) = &entry.payload {
                newest = Some(of(members));
            }
            Ok(())
        }));
        all.extend(newest.into_iter().flatten());
    }
    all.retain(|address| !address.is_empty());
    all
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
