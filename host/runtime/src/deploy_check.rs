//! Runs a program on stored data without a cluster. Must never change that data.

use std::collections::BTreeMap;
use std::path::Path;

use messages::{ClusterId, Entry, Item, LogPosition, NodeId, Payload};
use servers::group::outcomes::Program;
use servers::group::snapshots::all_chunks;
use servers::lifecycle::offline_replay;
use servers::storage::application::{self, Application};
use servers::storage::{DirectoryDisk, Identity, Superblock};

use crate::boxed_machine::Factory;
use crate::restore::{describe, of_backup};

/// Continues the state in a backup or a data directory with this program, up to its own version.
/// Returns the version that was in force, and the number of entries whose replies were compared.
///
/// # Errors
/// Says what the program would refuse, or would compute otherwise.
pub fn check_deploy(
    name: &str,
    program: Program,
    mut factory: Factory,
    source: &Path,
) -> Result<(u32, u64), String> {
    let own = Application::Named(name.to_owned());
    let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
    let disk = if source.is_dir() {
        DirectoryDisk::open_read_only(source).map_err(describe)?
    } else {
        let (.., restore) = of_backup(source, &own, program, factory()).map_err(|it| it.why)?;
        let (node, mut disk) = (NodeId(1), DirectoryDisk::open(scratch.path()).map_err(describe)?);
        let members = BTreeMap::from([(node, "check".to_owned())]);
        let identity = Identity { cluster: ClusterId(1), node, members, joined: false };
        restore(&mut disk, &identity).map_err(describe)?;
        disk
    };
    let owner = application::of(&disk).map_err(describe)?.filter(|_| source.is_dir());
    if let Some(why) = owner.and_then(|owner| own.refusal(&owner, true)) {
        return Err(format!("{} {why}", source.display()));
    }
    let superblock = Superblock::read(&disk).map_err(describe)?;
    if !superblock.kind.holds_data() {
        return Err(format!("{} belongs to a witness, and holds no data", source.display()));
    }
    let cluster = superblock.identity.cluster;
    let (found, compared) =
        offline_replay::read_application(&disk, cluster, factory(), program).map_err(describe)?;
    let (stored_version, last) = (found.state.1.version(), found.meta.position);
    let rise = Entry {
        position: LogPosition { index: last.index.next(), ..last },
        time: found.meta.time,
        payload: Payload::Batch([Item::RaiseApplicationVersion(program.version)].into()),
    };
    let mut upgraded = found.advance(vec![rise]).map_err(describe)?;
    let mut chunks = all_chunks(&mut upgraded.state);
    while chunks.next().is_some() {}
    match chunks.take_read_error() {
        Some(error) => Err(format!("the upgraded state cannot be written as a snapshot: {error}")),
        None => Ok((stored_version, compared)),
    }
}
